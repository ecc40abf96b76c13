//! Runs contracts with wasmi. Every limit and price here is a rule of the chain: a change needs a new
//! [`Revision`](netsplit_core::ledger::Revision).
//!
//! Each call gets a new instance, so only what it stores outlives it. The fuel that it burns does not depend
//! on the cache.
//!
//! From the second revision on, contracts take at most 64 MiB of memory. The cache takes 12 MiB. One block
//! and one trial (a dry run) take 24 MiB each: 8 instances with 2 MiB of memory and 256 KiB of stack each,
//! and 6 MiB of code. The rest is for compiling.
//!
//! What a contract may do, and at which price, is defined in `shape.rs`, `code.rs` and `host.rs`, and in
//! `contracts/src/abi.rs`.

mod cache;
mod calls;
mod code;
mod host;
mod memory;
mod recent;
mod shape;
mod survey;

use std::sync::{Mutex, PoisonError};

use cache::Cache;
use calls::{Calls, Purpose};
pub use code::config;
use netsplit_core::Address;
use netsplit_core::ledger::{Call, Failure, Machine, Run, Value};

/// The machine for the transactions of blocks.
#[derive(Debug, Default)]
pub struct Vm {
    cache: Cache,
    /// The lock that is held while a trial runs.
    trial: Mutex<()>,
}

impl Vm {
    /// Returns the machine for dry runs, which no account pays for.
    pub fn trial(&self) -> Trial<'_> {
        Trial(self)
    }
}

impl Machine for Vm {
    fn enter(&self, run: &mut Run<'_>, callers: &[Address], call: &Call) -> Result<Option<Value>, Failure> {
        Calls::new(&self.cache, Purpose::Block).enter(run, callers, call)
    }
}

/// The machine for dry runs, which runs one call at a time. Under the first revision, it also refuses code
/// that exceeds a limit of the second.
#[derive(Debug)]
pub struct Trial<'a>(&'a Vm);

impl Machine for Trial<'_> {
    fn enter(&self, run: &mut Run<'_>, callers: &[Address], call: &Call) -> Result<Option<Value>, Failure> {
        let _turn = self.0.trial.lock().unwrap_or_else(PoisonError::into_inner);
        recent::clear(run);
        Calls::new(&self.0.cache, Purpose::Trial).enter(run, callers, call)
    }
}
