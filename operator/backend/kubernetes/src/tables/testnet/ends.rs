//! The planned ends of faults. They only shorten the leases in the agents' tables. As long as this leader
//! runs, it heals each fault itself before its planned end.

use std::time::{Duration, Instant};

use netsplit_backend::Ends;

use super::TestnetState;

impl TestnetState {
    pub(in super::super) fn end_at(&mut self, ends: Ends, now: Instant) {
        let before = std::mem::replace(&mut self.ends, ends);
        if self.ends.shortens(&before) {
            self.publish(now, true);
        }
    }
}

/// Returns the lease to send to an agent for a part that the hub keeps until `deadline`, and that ends at
/// `end` at the latest.
pub(super) fn lease_left(deadline: Instant, end: Option<&Instant>, now: Instant) -> Duration {
    end.map_or(deadline, |end| deadline.min(*end)).saturating_duration_since(now)
}
