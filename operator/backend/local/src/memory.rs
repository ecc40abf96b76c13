//! Measures the memory that nodes use, as the kernel counts it.

use std::collections::BTreeMap;

use netsplit_backend::NodeStatus;
use netsplit_container::kernel::resident_bytes;

use super::families;

/// Returns the resident memory of each running node in bytes, including all of its descendants. It blocks
/// while it reads `/proc`.
pub(super) fn of(nodes: &[NodeStatus]) -> BTreeMap<String, u64> {
    let families = families::of(nodes).into_iter();
    let sums = families.map(|(name, family)| (name, family.into_iter().filter_map(resident_bytes).sum()));
    sums.filter(|(_, bytes)| *bytes > 0).collect()
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, os::unix::process::parent_id};

    use super::*;
    use netsplit_backend::NodeState;

    fn node(name: &str, state: NodeState, pid: u32) -> NodeStatus {
        let address = Ipv4Addr::LOCALHOST.into();
        NodeStatus {
            runs: netsplit_backend::Runs::default(),
            name: name.to_owned(),
            state,
            pid: Some(pid),
            address,
            restarts: 0,
            paused: false,
            suspension: None,
        }
    }

    #[test]
    fn a_node_counts_with_its_children_and_only_while_it_runs() {
        const HELD: usize = 128 << 20;
        let held = std::hint::black_box(vec![1u8; HELD]);
        let ended = NodeState::Exited { code: Some(0), signal: None };
        let bytes = of(&[
            node("parent", NodeState::Running, parent_id()),
            node("ended", ended, std::process::id()),
            node("gone", NodeState::Running, u32::MAX),
        ]);
        drop(held);
        assert_eq!(bytes.keys().collect::<Vec<_>>(), ["parent"]);
        assert!(bytes["parent"] > HELD as u64, "{bytes:?}");
    }
}
