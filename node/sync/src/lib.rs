//! How a node learns of the chain without executing every block: questions to a full node whose answers prove
//! themselves (headers, values of the state, snapshots), and the light client that lives on them.
#![allow(missing_debug_implementations, reason = "running parts hold channels and closures, not values")]

mod client;
pub mod light;
mod server;
pub mod snapshot;
pub mod wire;

pub use client::Client;
pub use server::{MAX_FRAMES, serve};
