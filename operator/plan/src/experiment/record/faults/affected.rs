//! Determines whether a fault has any effect. The backend proves the state of a node, but not which fault
//! caused it, so a node that is already dead looks killed, paused or wiped. Likewise, a link that is cut
//! cannot be slow.

use std::collections::BTreeSet;

use netsplit_spec::{NodeFault, NodeIndex};

use crate::{
    LinkSet,
    experiment::{FaultState, record::Recorded},
};

impl Recorded {
    /// Records which nodes and links each active fault has affected.
    pub(crate) fn note_affected(&mut self) {
        self.note_kills();
        for n in 0..self.faults.len() {
            if self.faults[n].is_active() {
                let mut left = std::mem::take(&mut self.faults[n].unaffected);
                left.retain(|node| !self.affects(n, *node));
                self.faults[n].unaffected = left;
                self.faults[n].is_covered = self.faults[n].is_covered && self.are_all_links_cut(n);
            }
        }
    }

    /// Records which nodes have not run since a fault killed them.
    pub(crate) fn note_kills(&mut self) {
        let is_kill = |fault: &FaultState| fault.process().is_some_and(|kill| kill.what.is_kill());
        let suspends_whole_node = |fault: &&FaultState| {
            fault
                .process()
                .is_some_and(|suspension| suspension.process.is_none() && suspension.failure.is_none())
        };
        let faults: Vec<&FaultState> =
            self.faults.iter().filter(|fault| fault.is_outstanding()).filter(suspends_whole_node).collect();
        for (index, node) in self.nodes.list.iter_mut().enumerate() {
            let mut suspending = faults.iter().copied().filter(|fault| fault.suspends_now(index)).peekable();
            if suspending.peek().is_none() {
                node.is_still_killed &= !node.up;
            } else {
                node.is_still_killed |= suspending.any(is_kill);
            }
        }
    }

    /// Records which upgraded nodes have answered or exited. A version that hangs at its start also has a
    /// process and a digest, so these are not enough.
    pub(crate) fn note_answers(&mut self) {
        for n in 0..self.faults.len() {
            if self.faults[n].healed_at_ms.is_some() {
                let mut left = std::mem::take(&mut self.faults[n].unanswered);
                let record = self.record();
                left.retain(|index| {
                    let node = &self.nodes.list[*index];
                    let has_shown = node.is_watched() || (!node.up && node.exit.is_some());
                    !has_shown || record.replaced_at_ms(n, *index).is_some()
                });
                self.faults[n].unanswered = left;
            }
        }
    }

    fn are_all_links_cut(&self, fault: usize) -> bool {
        let cuts = self
            .faults
            .iter()
            .filter(|other| other.is_outstanding())
            .filter_map(|other| other.plan.effect.cut());
        let cuts: Vec<&LinkSet> = cuts.flat_map(|cut| &cut.link_sets).collect();
        let link_sets = self.faults[fault].plan.effect.kind().link_sets();
        link_sets.iter().all(|set| {
            set.from.iter().all(|from| {
                // Calling `LinkSet::covers` for each link would take cubic time in the number of nodes.
                let cut_off: BTreeSet<NodeIndex> =
                    cuts.iter().flat_map(|cut| cut.targets_of(from)).copied().collect();
                set.to.iter().all(|to| to == from || cut_off.contains(to))
            })
        })
    }

    fn affects(&self, fault: usize, node: NodeIndex) -> bool {
        // A node with a failing disk keeps running, so other faults still affect it.
        let stops_node =
            |other: &FaultState| other.suspends_now(node) && other.plan.effect.disk_failure().is_none();
        let others = || self.faults.iter().enumerate().filter(|(n, other)| *n != fault && stops_node(other));
        let is_ended = others().any(|(_, other)| other.keeps_down(node));
        let is_suspended = others().next().is_some();
        let process = self.faults[fault].plan.effect.process();
        let name = |fault: &FaultState| {
            fault.plan.effect.process().and_then(|suspension| suspension.process.clone())
        };
        let own = name(&self.faults[fault]);
        // The fault is masked by another fault on the whole node, or by an earlier one on the same process.
        let hides = |other: &FaultState| {
            name(other).is_none() || (name(other) == own && other.applied_at_ms.is_some())
        };
        let is_hidden = others().any(|(_, other)| hides(other));
        // If two pauses begin together, neither finds the node paused.
        let is_paused = others().any(|(_, other)| other.applied_at_ms.is_some() && name(other).is_none());
        let node = &self.nodes.list[node];
        match process.map(|process| process.what) {
            Some(_) if own.is_some() => node.up && !is_hidden,
            // The program that runs afterwards shows the effect of an upgrade. The listeners prove a power
            // loss, which also takes back the writes of a node that is already down.
            Some(NodeFault::Upgrade | NodeFault::PowerOff) => true,
            // A restart tests a graceful shutdown, which a killed node cannot perform.
            Some(NodeFault::Restart) if node.is_still_killed => false,
            // Keeping a node down after another fault has released it is an effect, too.
            Some(NodeFault::Kill | NodeFault::Restart | NodeFault::Leave) => {
                node.up || (node.is_down_as_asked() && !is_ended)
            }
            // A running node has to do these itself.
            Some(NodeFault::Join | NodeFault::FullDisk) => node.up && !is_ended,
            Some(NodeFault::Pause) => node.up && !is_ended && !is_paused,
            Some(NodeFault::FailingDisk) | None => node.up && !is_suspended,
        }
    }

    /// Returns why a fault whose time is over is not proven, although its nodes or links were in the
    /// requested state.
    pub fn no_effect(&self, fault: &FaultState) -> Option<String> {
        fault.heal_requested_at_ms?;
        let why = if fault.process().is_some_and(|suspension| suspension.what == NodeFault::Restart) {
            "was not running, and so did not shut down gracefully"
        } else {
            "was down or suspended throughout"
        };
        let on_node = fault
            .unaffected
            .first()
            .map(|node| format!("no effect on {}, which {why}", self.nodes.name(*node)));
        on_node.or_else(|| {
            fault.is_covered.then(|| "no effect, because all its links were cut throughout".to_owned())
        })
    }
}
