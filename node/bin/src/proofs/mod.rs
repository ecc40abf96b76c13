//! Questions to a full node whose answers prove themselves: headers, values of the state, snapshots.

mod client;
mod server;
pub(crate) mod snapshot;
pub(crate) mod wire;

pub(crate) use client::Client;
pub(crate) use server::{MAX_FRAMES, serve};
