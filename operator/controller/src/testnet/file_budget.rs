//! Limits the memory that the nodes' files take while testnets are built and applied.
//!
//! The operator holds a copy of each file for every node that gets it, and a second one in the Secrets. A new
//! leader builds all testnets at once, so those with large files take turns.

use std::sync::Arc;

use netsplit_chain_api::{Chain, NodeArtifacts};
use netsplit_plan::TestnetPlan;
use tokio::sync::{Mutex, OwnedMutexGuard};

/// The total size of the files up to which a testnet does not wait for others.
const SMALL: usize = 4 << 20;

/// The permission to hold one testnet's files. Its methods may block, and their errors are for the user.
pub struct FileBudget {
    max_bytes: usize,
    turns: Arc<Mutex<()>>,
    turn: Option<OwnedMutexGuard<()>>,
}

impl FileBudget {
    /// Admits a testnet by what is known before its files are built.
    pub fn new(
        plan: &TestnetPlan,
        chain: &dyn Chain,
        memory_limit: Option<usize>,
        turns: &Arc<Mutex<()>>,
    ) -> Result<Self, String> {
        // Most of the built-in chain's bytes are its genesis, of which the Secrets have only one copy.
        let divisor = if plan.declaration.is_some() { 8 } else { 2 };
        let max_bytes = memory_limit.map_or(usize::MAX, |limit| limit / divisor);
        let mut budget = Self { max_bytes, turns: Arc::clone(turns), turn: None };
        let of_groups = plan.nodes.iter().flat_map(|node| node.software.files.values());
        budget.admit_bytes(of_groups.filter_map(|file| file.text.as_ref()).map(String::len).sum())?;
        if chain.renders_more_than(SMALL) {
            budget.await_turn();
        }
        Ok(budget)
    }

    /// Admits the built files, before the ones that nodes share are copied.
    pub fn admit(&mut self, nodes: &[NodeArtifacts]) -> Result<(), String> {
        self.admit_bytes(nodes.iter().flat_map(|node| &node.files).map(|file| file.bytes.len()).sum())
    }

    /// Admits files of this total size.
    pub fn admit_bytes(&mut self, bytes: usize) -> Result<(), String> {
        if bytes > self.max_bytes {
            return Err(format!(
                "the files of all nodes together need {} MiB of memory, but the operator has room for {} MiB: \
                 put large files into the nodes' image, or raise the operator's memory limit",
                bytes.div_ceil(1 << 20),
                self.max_bytes >> 20
            ));
        }
        if bytes > SMALL {
            self.await_turn();
        }
        Ok(())
    }

    fn await_turn(&mut self) {
        self.turn.get_or_insert_with(|| Arc::clone(&self.turns).blocking_lock_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_files_take_a_turn_and_too_large_ones_are_refused() {
        let turns = Arc::new(Mutex::new(()));
        let mut budget = FileBudget { max_bytes: 2 * SMALL, turns: Arc::clone(&turns), turn: None };
        budget.admit_bytes(SMALL).unwrap();
        assert!(budget.admit_bytes(3 * SMALL).unwrap_err().contains("12 MiB"));
        assert!(turns.try_lock().is_ok());
        for _ in 0..2 {
            budget.admit_bytes(2 * SMALL).unwrap();
            assert!(turns.try_lock().is_err());
        }
    }
}
