//! Finds the nodes that keep answering with the same height, although the chain is further.

use netsplit_observe::NodeView;
use netsplit_plan::experiment::limits::STOPPED_MS;

#[derive(Default)]
pub(super) struct StuckNodes(Vec<Option<Behind>>);

#[derive(Clone, Copy)]
struct Behind {
    height: u64,
    since_ms: u64,
    is_due: bool,
    was_taken: bool,
}

impl StuckNodes {
    /// Records one step. A node's time counts only while `counts` accepts its index.
    pub fn see(&mut self, now_ms: u64, views: &[NodeView], counts: impl Fn(usize) -> bool) {
        let top = views.iter().map(|view| view.final_height).max().unwrap_or(0);
        self.0.resize(views.len(), None);
        for (node, (view, behind)) in views.iter().zip(&mut self.0).enumerate() {
            let height = view.told_final_height;
            let new = Behind { height, since_ms: now_ms, is_due: false, was_taken: false };
            let known = behind.filter(|known| known.height == height).unwrap_or(new);
            let is_due = view.answered_at_ms > Some(known.since_ms + STOPPED_MS);
            *behind = (height < top && counts(node)).then_some(Behind { is_due, ..known });
        }
    }

    /// Returns a node that is stuck. It returns that node again only after it has moved.
    pub fn take(&mut self) -> Option<usize> {
        self.0.iter_mut().position(|behind| {
            behind
                .as_mut()
                .is_some_and(|behind| behind.is_due && !std::mem::replace(&mut behind.was_taken, true))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_taken_once_for_each_height_at_which_it_stays_behind() {
        let mut stuck = StuckNodes::default();
        let mut taken = Vec::new();
        for second in 0..30 {
            let view = |told_final_height| NodeView {
                final_height: 50,
                told_final_height,
                answered_at_ms: Some(second * 1_000),
                ..NodeView::default()
            };
            // The nodes are at the top, catching up, stuck twice, and affected by a fault.
            stuck.see(second * 1_000, &[50, second, second / 15, 0].map(view), |node| node != 3);
            taken.extend(stuck.take().map(|node| (second, node)));
        }
        assert_eq!(taken, [(6, 2), (21, 2)]);
    }
}
