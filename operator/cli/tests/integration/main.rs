//! The integration tests of this crate. They form one program, because each program has to be linked.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod common;
mod docs;
mod limits;
mod output;
mod refusals;
mod terminal;
mod workers;
