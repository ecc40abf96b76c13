//! Lets a node follow the chain without executing every block. The node asks full nodes for headers, state
//! values and snapshots, all of which it can verify. This crate also contains the light client, which relies
//! on these answers alone.
#![allow(missing_debug_implementations, reason = "running parts hold channels and closures, not values")]

mod client;
pub mod light;
mod server;
pub mod snapshot;
pub mod wire;

pub use client::Client;
pub use server::{MAX_FRAMES, serve};
