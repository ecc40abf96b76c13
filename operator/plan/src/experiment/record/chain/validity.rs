//! Compares the states that nodes report after each block.

use serde::{Deserialize, Serialize};

use super::agreement::{Agreement, Conflict};
use crate::experiment::{FinalBlock, Problem, Reason};

/// The comparison of the nodes' states. Only an experiment with `validity` has one, because not every chain
/// reports its states.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Validity {
    roots: Agreement,
    /// The number of blocks whose node did not report the state after them.
    unreported: u64,
}

impl Validity {
    /// Compares the state after one block. `highest` is the highest height that this node has reported
    /// before.
    pub fn see(&mut self, node: usize, highest: u64, block: &FinalBlock) {
        match &block.state_root {
            Some(root) => self.roots.see(node, highest, block.height, root),
            None if block.height > highest => self.unreported += 1,
            None => {}
        }
    }

    /// Compares each node's state after one block, which may be older than the run. Such a block can show a
    /// conflict, but is no evidence for a pass.
    pub fn see_common<'a>(&mut self, mut blocks: impl Iterator<Item = (usize, &'a FinalBlock)>) {
        let Some(first) = blocks.next() else { return };
        let alike = [first].into_iter().chain(blocks).filter(|(_, block)| block.id == first.1.id);
        self.roots.see_earlier(
            alike.filter_map(|(node, block)| Some((node, block.height, block.state_root.as_deref()?))),
        );
    }

    pub fn forget_above(&mut self, height: u64) {
        self.roots.forget_above(height);
    }

    pub fn lost(&mut self, blocks: u64) {
        self.roots.lost(blocks);
    }

    pub fn prune(&mut self, slowest: u64) {
        self.roots.prune(slowest);
    }

    pub fn conflict(&self) -> Option<&Conflict> {
        self.roots.conflict()
    }

    /// Returns how many states were equal to another node's state, or an error unless all states were
    /// compared.
    pub fn compared(&self) -> Result<u64, Problem> {
        let (compared, uncompared) = (self.roots.compared(), self.roots.uncompared());
        let (reason, text) = if self.unreported > 0 {
            let text = format!("{} blocks without a state; {compared} states compared", self.unreported);
            (Reason::StatesNotReported, text)
        } else if uncompared > 0 {
            (Reason::StatesNotCompared, format!("the states after {uncompared} blocks could not be compared"))
        } else if compared == 0 {
            (Reason::StatesNotCompared, "no two nodes reported the state after one block".to_owned())
        } else {
            return Ok(compared);
        };
        Err(Problem::new(reason, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(height: u64, root: Option<&str>) -> FinalBlock {
        FinalBlock {
            height,
            id: "a".to_owned(),
            state_root: root.map(str::to_owned),
            ..FinalBlock::default()
        }
    }

    #[test]
    fn states_are_valid_only_if_all_were_compared() {
        let mut seen = Validity::default();
        assert!(seen.compared().is_err(), "nothing was seen");
        seen.see(0, 0, &block(7, Some("r")));
        assert!(seen.compared().is_err(), "of one node alone");
        seen.see(1, 0, &block(7, Some("r")));
        assert_eq!(seen.compared(), Ok(1));
        let mut lost = seen.clone();
        lost.lost(1);
        assert!(lost.compared().unwrap_err().text.contains("could not be compared"));
        seen.see(1, 7, &block(7, None));
        assert_eq!(seen.compared(), Ok(1));
        seen.see(1, 7, &block(8, None));
        assert_eq!(seen.compared().unwrap_err().text, "1 blocks without a state; 1 states compared");
        assert_eq!(seen.conflict(), None);
    }

    #[test]
    fn two_states_after_one_block_are_a_conflict() {
        let mut seen = Validity::default();
        seen.see(0, 0, &block(7, Some("r")));
        seen.see(2, 0, &block(7, Some("s")));
        let conflict = Conflict {
            height: 7,
            nodes: (0, 2),
            reports: ("r".to_owned(), "s".to_owned()),
            dissenters: Vec::new(),
            is_next: false,
        };
        assert_eq!(seen.conflict(), Some(&conflict));
    }

    #[test]
    fn a_block_from_before_the_run_can_fail_it_but_not_pass_it() {
        let mut seen = Validity::default();
        let of_fork = FinalBlock { id: "b".to_owned(), ..block(1, Some("s")) };
        seen.see_common([block(1, Some("r")), block(1, Some("r")), of_fork].iter().enumerate());
        assert_eq!(seen, Validity::default());
        seen.see_common([block(1, Some("r")), block(1, None), block(1, Some("s"))].iter().enumerate());
        assert_eq!(seen.conflict().map(|conflict| (conflict.height, conflict.nodes)), Some((1, (0, 2))));
    }

    #[test]
    fn states_that_all_nodes_have_reported_are_not_kept() {
        let mut seen = Validity::default();
        seen.see(0, 0, &block(7, Some("r")));
        seen.prune(1_000);
        assert_eq!(seen, Validity::default());
    }
}
