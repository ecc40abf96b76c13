//! Records the progress of each node. A *stop* is a time without a new block that is longer than any limit allows.
//!
//! A stop that has ended counts against the fault that was healed last before it, or else a longer `settle` or a later
//! restart could turn a failure into a pass.

mod blame;

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use self::blame::{Blame, Surroundings};
use super::block_time::Fresh;
use crate::{
    experiment::{
        NodeObserved,
        limits::{AUDIT_FINALITIES, FINAL_AUDIT_MS, MUTE_MS},
        record::{faults::history::Condition, step::Settled, view::Record},
        span::Span,
    },
    standstill::Standstill,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stops {
    pub progress: Vec<Progress>,
    /// The value of [`Record::stop_ms`] at the first heal. Repeated stops would otherwise become the usual pause.
    pub least_ms: Option<u64>,
    /// The longest stop that has ended after each fault, by the fault's index.
    pub proven: BTreeMap<usize, EndedStop>,
    /// The same, but including the time in which the node was not read, or which only an unlikely cause excuses.
    pub possible: BTreeMap<usize, EndedStop>,
    /// A node that was allowed to exit, and was down during the final audit. It may have been another node's only
    /// peer, or the only node with the newest blocks.
    pub down_node: Option<NodeIndex>,
    /// When the previous audit ended. An audit waits for the slowest node, so an answer may be as old as that.
    audited_ms: u64,
}

/// What is known about one node since its last block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    since_ms: Option<u64>,
    /// By how much slow polls may have delayed that block, so that the standstill began earlier.
    lag_ms: u64,
    /// When the node last ended an unusual pause, with which it may have delayed the nodes behind it.
    slow_until_ms: Option<u64>,
    /// This is set once the standstill has become a stop.
    surroundings: Option<Surroundings>,
    /// The node's own answers while the chain is further, and no fault can be the reason.
    pub trailing: Option<Standstill>,
    /// Its answers to the final audit, while they are below the height that it has to reach. A node that replays its
    /// blocks shows progress only here.
    pub behind: Option<Standstill>,
    /// The time in which it does not answer at all. That alone proves nothing, because netsplit may be unable to reach the
    /// node, or the host may not run it. The time therefore counts only while both are measured.
    pub silence: Option<Standstill>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndedStop {
    /// The node, unless the whole chain had stopped.
    pub node: Option<NodeIndex>,
    /// The time without a new block that no other fault can explain.
    pub still: Span,
    /// A fault that is an unlikely cause of the stop, but cannot be ruled out.
    pub excuse: Option<usize>,
}

impl Record<'_> {
    /// Returns the longest standstill that is no stop, whatever the limit is. The time to finality includes the
    /// depth of a mined chain, whose individual pauses vary too much.
    pub fn stop_ms(&self) -> u64 {
        FINAL_AUDIT_MS.max(AUDIT_FINALITIES * self.finality_ms())
    }
}

impl Stops {
    pub fn see(&mut self, record: &Record<'_>, step: &Settled<'_, '_>) {
        let (observed, now_ms) = (step.observed, record.now_ms);
        self.progress.resize_with(record.nodes.list.len(), Progress::default);
        self.see_blocks(record, &step.fresh);
        if record.final_audit.began_ms.is_some() {
            let down = record.honest().find(|(_, node)| node.is_known_down());
            self.down_node = self.down_node.or(down.map(|(index, _)| index));
        }
        // If every node is lower, there is no chain left to follow, which fails the run by itself.
        let has_chain = record.final_audit.lost_blocks(record).is_none();
        let has_attackers = record.honest().count() < self.progress.len();
        let gone = NodeObserved::default();
        for (index, node) in record.honest() {
            let seen = observed.node(index, &node.name).unwrap_or(&gone);
            let is_eclipsed = has_attackers && !seen.has_honest_peer;
            let height = record.final_audit.height_if_behind(index, node);
            let height = height.filter(|_| has_chain && !is_eclipsed && !node.is_known_down());
            let one = &mut self.progress[index];
            one.behind = height.map(|height| {
                let highest = one.behind.map_or(height, |before| before.height.max(height));
                let answered_at_ms = observed.audit.as_ref().map(|_| self.audited_ms);
                Standstill::next(one.behind, highest, now_ms, answered_at_ms)
            });
            let trails =
                seen.answered_height < record.nodes.height && !step.is_ending && record.may_audit(index);
            one.trailing = trails
                .then(|| Standstill::next(one.trailing, seen.answered_height, now_ms, seen.answered_at_ms));
            one.silence = is_silent(record, index, seen).then(|| {
                let new = Standstill::next(None, node.height, now_ms, None);
                let is_unreachable = seen.cpu_wait.measured_ms > 0 && !seen.is_reachable;
                if is_unreachable { new } else { one.silence.unwrap_or(new).with_wait(now_ms, seen.cpu_wait) }
            });
        }
        if observed.audit.is_some() {
            self.audited_ms = now_ms;
        }
    }

    fn see_blocks(&mut self, record: &Record<'_>, fresh: &[Fresh]) {
        let heal_ms = record.faults.iter().filter_map(|fault| fault.healed_at_ms).min();
        self.least_ms = heal_ms.map(|_| self.least_ms.unwrap_or_else(|| record.stop_ms()));
        // An attacker, or a peer that was allowed to exit, may have cut a node off.
        let is_fair = record.nodes.list.iter().all(|node| node.is_honest() && node.exit.is_none());
        let least_ms = self.least_ms.filter(|_| is_fair);
        let stop = |one: &Progress, to_ms: u64| {
            let still = Span::new(one.since_ms?, to_ms);
            (still.from_ms >= heal_ms? && still.lasts_ms() + one.lag_ms > least_ms?).then_some(still)
        };
        let unusual_ms = record.fresh_ms();
        for &Fresh { node, time, .. } in fresh {
            let since_ms = self.progress[node].since_ms;
            if let Some(still) = stop(&self.progress[node], time.latest_ms()) {
                self.add(record, node, still, time.earliest_ms());
            }
            let one = &mut self.progress[node];
            if heal_ms.is_some() && since_ms.is_some_and(|at_ms| time.latest_ms() > at_ms + unusual_ms) {
                one.slow_until_ms = Some(time.latest_ms());
            }
            (one.since_ms, one.surroundings) = (since_ms.max(Some(time.latest_ms())), None);
            one.lag_ms = time.read.lasts_ms().min(record.nodes.list[node].polls.lag_ms);
        }
        for (index, node) in record.honest() {
            let Some(still) = stop(&self.progress[index], record.now_ms) else { continue };
            if self.progress[index].surroundings.is_none() {
                self.progress[index].surroundings =
                    Some(Surroundings::of(record, index, still, &self.progress));
            }
            // The audit can end the run before a poll has delivered the block that ends the stop.
            if let Some(read_ms) = node.polls.read_until_ms
                && record.final_audit.audited_height(index) > Some(node.height)
            {
                self.add(record, index, still, read_ms);
            }
        }
    }

    /// Records a stop that has ended. The node certainly had no new block until `read_ms`.
    fn add(&mut self, record: &Record<'_>, node: NodeIndex, still: Span, read_ms: u64) {
        let surroundings = self.progress[node].surroundings.clone().unwrap_or_default();
        let named = (!surroundings.has_chain_stopped).then_some(node);
        let keep_longest = |all: &mut BTreeMap<usize, EndedStop>, fault, still: Span, excuse| {
            if Some(still.lasts_ms()) > all.get(&fault).map(|known| known.still.lasts_ms()).or(self.least_ms)
            {
                all.insert(fault, EndedStop { node: named, still, excuse });
            }
        };
        let Blame { faults, until_ms } = surroundings.certain_blame(record, still);
        for fault in faults {
            keep_longest(&mut self.proven, fault, Span::new(still.from_ms, until_ms.min(read_ms)), None);
        }
        let Blame { faults, until_ms } = surroundings.likely_blame(record, still);
        // The node is not under suspicion for a time in which no operator asked it.
        let asked_ms = until_ms.saturating_sub(record.gaps.of_run(still).map_or(0, Span::lasts_ms));
        let possible = Span::new(still.from_ms.saturating_sub(self.progress[node].lag_ms), asked_ms);
        for fault in faults {
            let excuse = surroundings.unlikely_excuse(record, fault, Span::new(still.from_ms, until_ms));
            keep_longest(&mut self.possible, fault, possible, excuse);
        }
    }
}

/// Returns whether the node does not answer, and nothing else explains that.
fn is_silent(record: &Record<'_>, node: NodeIndex, seen: &NodeObserved) -> bool {
    // A node that hung before the first fault says nothing about the experiment.
    let Some(first_fault_ms) = record.faults.iter().filter_map(|fault| fault.requested_at_ms).min() else {
        return false;
    };
    // A node that was crashed in its first start may never have answered.
    let is_new = || {
        record.faults.iter().any(|fault| fault.is_in_first_start() && fault.plan.effect.touched().eq([node]))
    };
    seen.up
        && seen.is_silent
        && seen.new_blocks.is_empty()
        && seen.answered_at_ms.map_or_else(is_new, |at_ms| at_ms + MUTE_MS >= first_fault_ms)
        && !record.history.is(node, Condition::Affected)
        && record.interference(record.step()).is_none()
}
