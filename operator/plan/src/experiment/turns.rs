//! Decides when each check becomes due.

use super::{State, span::Span};
use crate::expectations::{Judge, Turn};

impl State {
    /// Returns the checks that the caller has to work on now, as indices into the expectations. From the next
    /// step on, the caller reports on each of them in [`Observed::checks`](super::Observed::checks).
    ///
    /// The caller starts two kinds of checks before they are due: it follows the logs for log checks, and
    /// samples the metrics of checks with `when: always`.
    pub fn due_checks(&self) -> Vec<usize> {
        let undecided = self.expect.iter().filter(|judge| judge.result.is_none() && self.ending.is_none());
        undecided.filter_map(|judge| judge.check()?.due()).collect()
    }

    /// Returns whether the script of this expectation may keep running after its deadline, because an
    /// overload may excuse the delay.
    pub fn may_overrun(&self, index: usize) -> bool {
        let due_ms = self.expect.get(index).and_then(|judge| judge.check()?.due_ms());
        due_ms.is_some_and(|due_ms| self.pressure.overload_in(Span::new(due_ms, self.last_step_ms)).is_some())
    }

    /// Returns whether a `download` expectation is still undecided, in which case the caller has to keep its
    /// download running.
    pub fn awaits_download(&self) -> bool {
        self.expect.iter().any(Judge::awaits_download)
    }

    /// Tells each script how the previous one has ended.
    fn follow_scripts(&mut self, now_ms: u64) {
        let mut previous = None;
        self.with_all_judges(now_ms, false, |judge, record| {
            let own = judge.result.as_ref().map(|result| result.outcome);
            if let Some(script) = judge.check_mut().filter(|check| check.is_script())
                && let Some(outcome) = std::mem::replace(&mut previous, own)
            {
                script.follow(record, outcome);
            }
        });
    }

    /// Makes checks due when their time has come. The checks of the final audit wait until the nodes have
    /// caught up, or until the run stops waiting for those nodes.
    pub(super) fn begin_checks(&mut self, now_ms: u64) {
        self.follow_scripts(now_ms);
        let turn = |judge: &Judge| Some(judge.check().filter(|_| judge.result.is_none())?.turn());
        let mut may_begin_last = !self.expect.iter().any(|judge| turn(judge) == Some(Turn::FinalAudit));
        let mut may_audit = self.closing.began_ms.is_some() && !self.record(now_ms, false).awaits_blocks();
        may_begin_last &= may_audit;
        self.with_judges(now_ms, false, |judge, record| {
            let Some(check) = judge.check_mut() else { return };
            let is_its_turn = match check.turn() {
                Turn::Own => false,
                Turn::FinalAudit => std::mem::take(&mut may_audit),
                Turn::Last => may_begin_last,
            };
            check.begin(record, is_its_turn);
        });
    }
}
