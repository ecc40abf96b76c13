//! The processes of each node. Its program may be a script around the real one, so all that it has started count.

use std::collections::BTreeMap;

use netsplit_backend::{NodeState, NodeStatus};
use netsplit_node_shim::kernel::ProcessTable;
use nix::unistd::Pid;

/// The processes of each node that runs, by its name. It blocks while it reads `/proc`.
pub(super) fn of(nodes: &[NodeStatus]) -> BTreeMap<String, Vec<Pid>> {
    let table = ProcessTable::read();
    let family = |node: &NodeStatus| {
        let root = Pid::from_raw(node.pid?.cast_signed());
        Some((node.name.clone(), table.families([root])))
    };
    nodes.iter().filter(|node| node.state == NodeState::Running).filter_map(family).collect()
}
