//! The integration tests of this crate. They form one program, because each program has to be linked.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod admin;
mod hostile;
mod network;
mod proofs;
mod stored;
mod support;
