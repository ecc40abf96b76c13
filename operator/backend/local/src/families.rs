//! Finds the processes of each node. A node's program may be a script that wraps the real one, so all of its
//! descendants count.

use std::collections::BTreeMap;

use netsplit_backend::{NodeState, NodeStatus};
use netsplit_container::kernel::ProcessTable;
use nix::unistd::Pid;

/// Returns the processes of each running node, by node name. It blocks while it reads `/proc`.
pub(super) fn of(nodes: &[NodeStatus]) -> BTreeMap<String, Vec<Pid>> {
    let table = ProcessTable::read();
    let family = |node: &NodeStatus| {
        let root = Pid::from_raw(node.pid?.cast_signed());
        Some((node.name.clone(), table.families([root])))
    };
    nodes.iter().filter(|node| node.state == NodeState::Running).filter_map(family).collect()
}
