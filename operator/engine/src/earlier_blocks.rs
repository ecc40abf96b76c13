//! Chooses the block from before the run that the nodes are compared on.

use netsplit_observe::{NodeView, Observer};
use netsplit_plan::experiment::{Observed, Phase, State};
use netsplit_spec::ValidExpectation;

use crate::collectors::{Collector, Snapshot};

#[derive(Default)]
pub(crate) struct EarlierBlocks {
    /// The highest final height when the baseline ended.
    top: Option<u64>,
    /// The number of nodes that had reached `top` at the last comparison.
    caught_up: usize,
    is_done: bool,
}

impl Collector for EarlierBlocks {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        let Some(followed) = snapshot.session.observer() else { return };
        let is_baseline = state.phase() == Phase::Baseline;
        let height = match state.phase() {
            // Until the baseline is over, a node may still show older blocks that the chain has lost.
            Phase::Baseline if !followed.has_lost_its_chain() => newest_common_height(snapshot),
            Phase::Running | Phase::Recovering => {
                self.lowest_difference(snapshot, followed, observed.loses_recent_blocks)
            }
            _ => None,
        };
        let Some(height) = height else { return };
        for (view, node) in snapshot.views.iter().zip(&snapshot.session.plan.nodes) {
            if node.is_honest()
                && (view.following || !is_baseline)
                && let Some(seen) = observed.nodes.iter_mut().find(|seen| seen.name == node.name)
            {
                seen.common_block = followed.block_at(node.index, height);
            }
        }
    }
}

impl EarlierBlocks {
    /// Returns the lowest height from before the run at which the nodes differ. The ids and states of a declared
    /// chain need not cover the earlier ones, so the blocks of the run can match despite such a difference.
    ///
    /// This reads all kept blocks, so it is done only after the baseline, and again when a node that was
    /// behind has caught up.
    fn lowest_difference(
        &mut self,
        snapshot: &Snapshot<'_>,
        followed: &Observer,
        loses_recent_blocks: bool,
    ) -> Option<u64> {
        let plan = &snapshot.session.plan;
        let is_first = self.top.is_none();
        // One node's lost blocks must not be compared with their replacements on another node.
        self.is_done |= !is_first && loses_recent_blocks && may_have_crashed(snapshot);
        if self.is_done || plan.declaration.is_none() || snapshot.valid.is_manual {
            return None;
        }
        let honest: Vec<usize> =
            plan.nodes.iter().filter(|node| node.is_honest()).map(|node| node.index).collect();
        let top = self.due_height(&snapshot.views, &honest)?;
        followed.lowest_difference(&honest, top, compares_states(snapshot))
    }

    /// Returns the height up to which these nodes have to be compared now. Nodes that the first fault has just
    /// taken down count like the others.
    fn due_height(&mut self, views: &[NodeView], nodes: &[usize]) -> Option<u64> {
        let heights = || nodes.iter().filter_map(|index| views.get(*index)).map(|view| view.final_height);
        let top = *self.top.get_or_insert_with(|| heights().max().unwrap_or(0));
        let caught_up = heights().filter(|height| *height >= top).count();
        (std::mem::replace(&mut self.caught_up, caught_up) < caught_up).then_some(top)
    }
}

/// Returns the highest height that all nodes have reached, if states are compared. A node that computed another
/// state before the run usually stays at that block, so no block of the run would show the difference.
fn newest_common_height(snapshot: &Snapshot<'_>) -> Option<u64> {
    snapshot.honest().iter().map(|view| view.final_height).min().filter(|_| compares_states(snapshot))
}

fn compares_states(snapshot: &Snapshot<'_>) -> bool {
    snapshot.valid.expect.contains(&ValidExpectation::Validity)
}

/// Returns whether a node may have crashed. The faults count too, because a snapshot may miss a short one.
fn may_have_crashed(snapshot: &Snapshot<'_>) -> bool {
    snapshot.views.iter().any(|view| !view.following)
        || snapshot.session.faults.watch().borrow().iter().any(|fault| fault.effect.process().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_nodes_are_compared_and_then_each_node_that_catches_up() {
        let mut earlier = EarlierBlocks::default();
        let due = [[9, 5, 5], [10, 8, 5], [11, 9, 5], [12, 12, 5], [13, 13, 13]].map(|heights| {
            let views = heights.map(|final_height| NodeView {
                final_height,
                following: false,
                ..NodeView::default()
            });
            earlier.due_height(&views, &[0, 1, 2])
        });
        assert_eq!(due, [Some(9), None, Some(9), None, Some(9)]);
    }
}
