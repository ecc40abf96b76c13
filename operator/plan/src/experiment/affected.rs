//! Whether a fault on nodes does anything to each of them. The backend proves the state of a node, but not
//! which fault has caused it: a node that is dead already looks killed, paused or wiped.

use netsplit_spec::{NodeFault, NodeIndex};

use super::{
    State,
    faults::FaultState,
    reason::{Problem, Reason},
};

impl State {
    /// To be called at each step, after faults were requested.
    pub(super) fn note_affected(&mut self) {
        for n in 0..self.faults.len() {
            if self.faults[n].is_active() {
                let mut left = std::mem::take(&mut self.faults[n].unaffected);
                left.retain(|node| !self.affects(n, *node));
                self.faults[n].unaffected = left;
            }
        }
    }

    fn affects(&self, fault: usize, node: NodeIndex) -> bool {
        let others = || self.faults.iter().enumerate().filter(|(n, other)| *n != fault && other.has(node));
        let is_ended = others().any(|(_, other)| other.ends(node));
        let is_paused = others().any(|(_, other)| !other.ends(node) && other.applied_at_ms.is_some());
        let node = &self.nodes.list[node];
        match self.faults[fault].plan.effect.process().map(|process| process.what) {
            // To keep a node down that another fault has released is an effect, too.
            Some(NodeFault::Kill | NodeFault::Restart | NodeFault::Leave) => {
                node.up || (node.is_down_as_asked() && !is_ended)
            }
            // A running node has to do these itself.
            Some(NodeFault::Join | NodeFault::FullDisk) => node.up && !is_ended,
            Some(NodeFault::Pause) | None => node.up && !is_ended && !is_paused,
        }
    }

    /// A fault whose time is over, and that has left one of its nodes as it was.
    pub(super) fn without_effect(&self) -> Option<Problem> {
        let text = |fault: &FaultState| {
            let node = self.nodes.name(fault.unaffected_node()?);
            Some(format!(
                "fault `{}` had no effect on {node}, which was down or held for its whole time",
                fault.plan.id
            ))
        };
        self.faults.iter().find_map(text).map(|text| Problem::new(Reason::FaultNotProven, text))
    }
}
