//! The types that the parts of a running node share: its setup, its clock, its metrics, its final blocks, and
//! the handle to its consensus engine.
//!
//! The node's metrics are defined in `metrics.rs`. Run `make gen` after you change them.
#![allow(missing_debug_implementations, reason = "running parts hold channels and closures, not values")]

pub mod clock;
pub mod engine;
pub mod feed;
pub mod file;
pub mod metrics;
pub mod priority;
pub mod setup;
pub mod tasks;
