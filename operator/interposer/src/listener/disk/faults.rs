//! Decides which calls a disk fault delays or fails, and counts them. It is pure.

use std::time::Duration;

use nix::libc;

use crate::protocol::{DiskCounts, DiskFault};

/// What a call needs from the node's disk.
#[derive(Clone, Copy, Default)]
pub struct Needs {
    pub write: bool,
    pub space: bool,
    pub sync: bool,
}

#[derive(Default)]
pub struct Faults {
    fault: DiskFault,
    until: Duration,
    pub stall_until: Duration,
    pub counts: DiskCounts,
}

impl Faults {
    pub fn set(&mut self, fault: DiskFault, until: Duration) {
        self.fault = fault;
        self.until = until;
    }

    pub fn lease(&self, now: Duration) -> Duration {
        self.until.saturating_sub(now)
    }

    pub fn active(&self, now: Duration) -> DiskFault {
        if now < self.until { self.fault } else { DiskFault::default() }
    }

    /// Returns when a sync may begin. No delay outlasts its lease.
    pub fn release_time(&self, arrival: Duration) -> Duration {
        (arrival + self.fault.sync_delay).min(self.until).max(self.stall_until)
    }

    pub fn delays_sync(&mut self, now: Duration) -> bool {
        self.counts.delayed += u64::from(!self.active(now).sync_delay.is_zero());
        self.counts.stalled += u64::from(now < self.stall_until);
        now < self.release_time(now)
    }

    pub fn error(&mut self, needs: Needs, now: Duration) -> Option<i32> {
        let fault = self.active(now);
        if (needs.write && fault.fail_writes) || (needs.sync && fault.fail_syncs) {
            self.counts.io_errors += 1;
            self.counts.failed_syncs += u64::from(needs.sync && fault.fail_syncs);
            Some(libc::EIO)
        } else if needs.space && fault.full {
            self.counts.no_space += 1;
            Some(libc::ENOSPC)
        } else {
            self.counts.writes += u64::from(needs.write);
            self.counts.syncs += u64::from(needs.sync);
            None
        }
    }
}
