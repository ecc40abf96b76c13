//! Checks that a node which is meant to join from a snapshot has skipped blocks. A node that fetches them all
//! recovers too, so the run would otherwise pass without having tested a snapshot.

use std::collections::BTreeMap;

use netsplit_spec::{NodeFault, NodeIndex};
use serde::{Deserialize, Serialize};

use crate::experiment::{
    FaultState, Problem, Reason, TimelineKind,
    log::{Log, blocks_text},
    record::{Recorded, step::Step},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Joins {
    /// The latest join of each such node. An earlier one may have been cut short by it.
    latest: BTreeMap<NodeIndex, Join>,
    /// The first join after which a node had the first block.
    pub doubt: Option<Problem>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Join {
    fault: usize,
    /// Whether the node has reported its oldest block since it lost its data.
    has_reported: bool,
}

impl Recorded {
    pub(crate) fn see_joins(&mut self, log: &mut Log, step: &Step<'_>) {
        let observed = step.observed;
        for (index, node) in self.nodes.list.iter().enumerate() {
            let Some(seen) = observed.node(index, &node.name).filter(|seen| seen.must_skip_blocks) else {
                continue;
            };
            let applied_ms = |fault: &FaultState| {
                let is_join =
                    fault.process().is_some_and(|it| it.what == NodeFault::Join && it.nodes.contains(&index));
                fault.applied_at_ms.filter(|_| is_join)
            };
            let joins = self.faults.iter().enumerate().filter_map(|(n, fault)| Some((applied_ms(fault)?, n)));
            let Some((down_ms, fault)) = joins.max() else { continue };
            let new = Join { fault, has_reported: false };
            let join = self.joins.latest.entry(index).or_insert(new);
            if join.fault != fault {
                *join = new;
            }
            let Some(lowest) = seen.lowest_height.filter(|_| seen.answered_at_ms > Some(down_ms)) else {
                continue;
            };
            let id = &self.faults[fault].plan.id;
            if lowest <= 1 {
                let text = format!(
                    "{} was meant to skip blocks in `{id}`, but has fetched them from block 1 on",
                    node.name
                );
                self.joins.doubt.get_or_insert(
                    Problem::new(Reason::FaultNotProven, text).of_fault(id).on_nodes([&node.name]),
                );
            } else if !join.has_reported {
                log.note(
                    TimelineKind::Note,
                    format!("{} has joined without {}", node.name, blocks_text(1, lowest - 1)),
                );
            }
            join.has_reported = true;
        }
    }

    /// Returns a problem if it is not known yet whether a node has skipped blocks.
    pub(crate) fn unproven_skip(&self) -> Option<Problem> {
        let (node, join) = self.joins.latest.iter().find(|(_, join)| !join.has_reported)?;
        let (name, id) = (self.nodes.name(*node), &self.faults[join.fault].plan.id);
        let text =
            format!("{name} was meant to skip blocks in `{id}`, but has not reported its oldest block since");
        Some(Problem::new(Reason::FaultNotProven, text).of_fault(id).on_nodes([name]))
    }
}
