//! Tracks whether the current process of a node has received the settings of its faults.
//!
//! A new process starts without them. That is harmless while it is starting up, but not once it serves its
//! API, because it then takes part in the chain.

use netsplit_backend::{NodeState, NodeStatus};

/// A new process may serve its API for this long before it reports its setting. The node opens its admin socket
/// first, so this only has to cover a connection on a busy host.
const GRACE_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ProcessWatch {
    /// Nothing is known yet. The process may have received its setting from an earlier operator.
    #[default]
    Unknown,
    /// No process is running, or a new one has not reported yet. Answers up to `since_ms` came from the old
    /// process.
    Starting { since_ms: u64 },
    /// A new process serves its API, and has not reported.
    Serving { since_ms: u64 },
    /// The process has reported its setting. `restarts` distinguishes it from a successor that started
    /// between two observations.
    Reported { restarts: u32 },
}

impl ProcessWatch {
    /// Records one observation. `answered_at_ms` is the time of the last answer from the node's API. Returns
    /// how long a new process has served without reporting its setting, if that exceeds `GRACE_MS`.
    pub fn see(
        &mut self,
        status: Option<&NodeStatus>,
        reports: bool,
        answered_at_ms: Option<u64>,
        now_ms: u64,
    ) -> Option<u64> {
        let running = status.filter(|status| status.state == NodeState::Running);
        *self = match (*self, running) {
            // A new operator has yet to hear from the pod.
            (Self::Unknown, _) if !reports && status.is_none_or(|status| status.suspension.is_none()) => {
                Self::Unknown
            }
            (_, None) => Self::Starting { since_ms: now_ms },
            (Self::Reported { restarts }, Some(status)) if status.restarts > restarts => {
                Self::Starting { since_ms: now_ms }
            }
            (_, Some(status)) if reports => Self::Reported { restarts: status.restarts },
            (Self::Starting { since_ms }, _) => answered_at_ms
                .filter(|at_ms| *at_ms > since_ms)
                .map_or(*self, |since_ms| Self::Serving { since_ms }),
            (before, _) => before,
        };
        let Self::Serving { since_ms } = *self else { return None };
        Some(answered_at_ms?.saturating_sub(since_ms)).filter(|served_ms| *served_ms >= GRACE_MS)
    }

    /// Returns whether the process must confirm its setting before it is suspended. A process that is still
    /// starting has no setting to lose.
    pub fn must_confirm(self) -> bool {
        matches!(self, Self::Serving { .. } | Self::Reported { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::settings::tests::status;

    /// Plays one observation for each letter, 500 ms apart. The node reports its setting (`r`), only answers
    /// on its API (`a`), is silent (`s`), or is down (`d`). `n` is an answer from a process that was
    /// restarted unnoticed.
    fn after(observations: &str) -> (bool, bool) {
        let mut watch = ProcessWatch::default();
        let mut answered_at_ms = None;
        let mut is_lost = false;
        for (now_ms, letter) in (500..).step_by(500).zip(observations.chars()) {
            answered_at_ms = answered_at_ms.max("ran".contains(letter).then_some(now_ms));
            let state = if letter == 'd' { NodeState::Starting } else { NodeState::Running };
            let status = NodeStatus { state, restarts: (letter == 'n').into(), ..status() };
            is_lost |= watch.see(Some(&status), letter == 'r', answered_at_ms, now_ms).is_some();
        }
        (is_lost, watch.must_confirm())
    }

    #[test]
    fn a_new_process_that_serves_without_its_setting_has_lost_it() {
        assert_eq!(after("rdaaa"), (true, true));
        assert_eq!(after("rnnnn"), (true, true));
        assert_eq!(after("rdaa"), (false, true), "it is within its grace");
        assert_eq!(after("rdssssar"), (false, true), "it was slow to start");
        assert_eq!(after("rdsssss"), (false, false), "it is still starting");
        assert_eq!(after("raaaa"), (false, true), "its next report shows whether it kept the setting");
        assert_eq!(after("daaaa"), (false, false), "the pod's agent has yet to reach a new operator");
    }
}
