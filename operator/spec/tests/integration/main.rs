//! The integration tests of this crate. They form one program, because each program has to be linked.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod chain_checks;
mod checks;
mod crash_points;
mod crds;
mod documents;
mod hostile;
mod implementations;
mod interpose;
mod meaning;
mod overrides;
mod peers;
mod pods;
mod problems;
mod secrets;
mod short_forms;
mod sidecars;
mod software;
mod tables;
mod units;
