//! How much memory an instance may take, and what happens if the machine does not have it.
//!
//! Other nodes may have enough memory, so running out of it must never become the result of a transaction.

use netsplit_core::ledger::{Failure, Revision, StateError};
use wasmi::errors::{ErrorKind, LimiterError, MemoryError, TableError};
use wasmi::{Error, ResourceLimiter, StoreLimits, StoreLimitsBuilder, TrapCode};

use crate::shape::{MAX_PAGES, MAX_TABLE_ENTRIES};

/// Returns the failure for running out of memory. Like an unreadable store, it aborts the execution of the
/// block.
pub(crate) fn exhausted() -> Failure {
    StateError::machine("it has no memory left for a contract; give the node more, and start it again").into()
}

/// Returns whether wasmi failed because the machine ran out of memory. For memories and tables, [`Limiter`]
/// detects this instead.
pub(crate) fn is_exhaustion(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::TrapCode(code) => *code == TrapCode::OutOfSystemMemory,
        // wasmi does not export this type. Its version is pinned.
        ErrorKind::Translation(error) => error.to_string() == "ran out of system memory during translation",
        _ => false,
    }
}

/// The limits of an instance. wasmi reports a failed allocation in the same way as an exceeded limit, and
/// this type distinguishes the two.
pub(crate) struct Limiter {
    limits: StoreLimits,
    /// Whether running out of fuel while growing is reported as such. The first revision reports it like an
    /// exceeded limit.
    tells_lack_of_fuel: bool,
    pub is_exhausted: bool,
}

impl Limiter {
    pub fn new(revision: Revision) -> Self {
        let limits = StoreLimitsBuilder::new()
            .memory_size((MAX_PAGES as usize) << 16)
            .table_elements(MAX_TABLE_ENTRIES as usize)
            .tables(1)
            .trap_on_grow_failure(true)
            .build();
        Self { limits, tells_lack_of_fuel: revision >= Revision::Second, is_exhausted: false }
    }
}

impl ResourceLimiter for Limiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> Result<bool, LimiterError> {
        self.limits.memory_growing(current, desired, maximum)
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> Result<bool, LimiterError> {
        self.limits.table_growing(current, desired, maximum)
    }

    fn memory_grow_failed(&mut self, error: &MemoryError) -> Result<(), LimiterError> {
        self.is_exhausted |= matches!(error, MemoryError::OutOfSystemMemory);
        if self.tells_lack_of_fuel && matches!(error, MemoryError::OutOfFuel { .. }) {
            return Ok(());
        }
        self.limits.memory_grow_failed(error)
    }

    fn table_grow_failed(&mut self, error: &TableError) -> Result<(), LimiterError> {
        self.is_exhausted |= matches!(error, TableError::OutOfSystemMemory);
        if self.tells_lack_of_fuel && matches!(error, TableError::OutOfFuel { .. }) {
            return Ok(());
        }
        self.limits.table_grow_failed(error)
    }

    fn instances(&self) -> usize {
        self.limits.instances()
    }

    fn tables(&self) -> usize {
        self.limits.tables()
    }

    fn memories(&self) -> usize {
        self.limits.memories()
    }
}
