//! Whether the current process of a node has been given the settings of its faults.
//!
//! A new process starts without them. That is harmless while it only starts up, but not once it serves its API: it then
//! takes part in the chain.

use netsplit_backend::{NodeState, NodeStatus};

/// A new process may serve its API for this long before it reports its setting. The node opens its admin socket
/// first, so this only has to cover a connection on a busy host.
const GRACE_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ProcessWatch {
    /// It may have its setting from an earlier operator.
    #[default]
    Unknown,
    /// No process runs, or a new one has not reported. Answers until `since_ms` are those of the old one.
    Starting { since_ms: u64 },
    /// A new process serves its API, and has not reported.
    Serving { since_ms: u64 },
    /// `restarts` tells it from a successor that has started between two observations.
    Reported { restarts: u32 },
}

impl ProcessWatch {
    /// Takes in one observation. `answered_at_ms` is that of the node's API. Returns for how long a new process has
    /// served without reporting its setting, if that is too long.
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

    /// Whether it has to confirm its setting before it is held. One that is still starting has none to lose.
    pub fn must_confirm(self) -> bool {
        matches!(self, Self::Serving { .. } | Self::Reported { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::settings::tests::status;

    /// One letter for each observation, 500 ms apart: the node `r`eports, only `a`nswers on its API, is `s`ilent, or is
    /// `d`own. `n` is an answer of a process that was restarted unseen.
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
