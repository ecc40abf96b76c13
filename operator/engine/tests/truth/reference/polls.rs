//! What netsplit cannot know about a chain that it polls.
//!
//! Polls never justify a pass or a failure that the true history does not allow. They only justify Invalid,
//! if a true time is so close to its limit that the polls cannot tell on which side it is.

use std::ops::Range;

use netsplit_plan::experiment::Reason;

use super::past::Past;
use crate::{direct::RECONNECT_MS, history::Player};

/// The codes for a result that depends on a block whose time is not known.
pub const UNTIMED: [Reason; 2] = [Reason::NodeAnsweredLate, Reason::NodeNotWatched];

impl Past<'_> {
    pub fn is_polled(&self) -> bool {
        self.world.declared.is_some() || self.history.player == Player::Engine && !self.world.reports_times
    }

    /// Returns how long slow polls that began by `until_ms` can take to show a block. The block may just miss
    /// one poll, and then has to wait for the next.
    pub fn poll_lag_ms(&self, until_ms: u64) -> u64 {
        let slow = self.world.declared.as_ref().and_then(|declared| declared.slow_polls.as_ref());
        slow.filter(|slow| slow.during.start <= until_ms).map_or(0, |slow| 2 * slow.delay_ms)
    }

    /// Returns by how much a time that is measured by `until_ms` may differ from the truth, without the fault
    /// with index `except`. The result is 0 for a chain that streams its blocks.
    pub fn uncertainty_ms(&self, until_ms: u64, except: Option<usize>) -> u64 {
        let lag_ms = self.poll_lag_ms(until_ms);
        let faults = (0..self.world.faults.len()).filter(|fault| Some(*fault) != except);
        let begun =
            faults.filter(|fault| self.time_of(*fault).is_some_and(|during| during.start <= until_ms));
        let suspensions = begun.filter(|fault| self.world.faults[*fault].what.is_suspension());
        // `docs/internals/verdicts.md` asks for two steps of finality after each suspension.
        let of_fault = |fault| self.unread_ms(fault) + lag_ms + RECONNECT_MS + 2 * self.world.pause_ms();
        // Slow polls blur both ends of a time.
        2 * lag_ms + suspensions.filter(|_| self.is_polled()).map(of_fault).sum::<u64>()
    }

    /// Returns whether a block that a suspension hides would split this silence into parts of at most `limit_ms`.
    pub fn may_hide_split(&self, silence: &Range<u64>, limit_ms: u64) -> bool {
        let splits = |fault: usize| {
            let from_ms = self.time_of(fault)?.start;
            let before_ms = from_ms.checked_sub(silence.start)?;
            let after_ms = silence.end.checked_sub(from_ms)?.saturating_sub(self.unread_ms(fault));
            Some(self.world.faults[fault].what.is_suspension() && before_ms.max(after_ms) <= limit_ms)
        };
        self.is_polled() && (0..self.world.faults.len()).any(|fault| splits(fault) == Some(true))
    }

    /// Returns how long a fault lets nodes run while their APIs do not show their newest blocks.
    pub fn unread_ms(&self, fault: usize) -> u64 {
        let what = &self.world.faults[fault];
        match () {
            // An API may stay behind for twice as long as it was away.
            () if what.what.is_partial() => 3 * what.lasts_ms,
            () if what.what.is_shutdown() => self.world.shutdown_ms(),
            () => 0,
        }
    }
}
