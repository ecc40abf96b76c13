//! The planned ends of faults. Only the leases in the agents' tables are cut short by them: while this leader
//! runs, it heals each fault before.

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

/// The lease for an agent, of a part that the hub keeps until `deadline`.
pub(super) fn lease_left(deadline: Instant, end: Option<&Instant>, now: Instant) -> Duration {
    end.map_or(deadline, |end| deadline.min(*end)).saturating_duration_since(now)
}
