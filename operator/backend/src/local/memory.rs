//! The memory that nodes hold, as the kernel counts it.

use std::{collections::BTreeMap, fs};

use crate::{NodeState, NodeStatus};

/// Deeper processes are not counted. It also ends a circle, which ids that were used again can form.
const MAX_DEPTH: usize = 16;

struct Process {
    parent: u32,
    resident_bytes: u64,
}

/// Resident bytes of each node that runs, with all processes that it has started: its program may be a script
/// around the real one. It blocks while it reads `/proc`.
pub(super) fn of(nodes: &[NodeStatus]) -> BTreeMap<String, u64> {
    let running = nodes.iter().filter(|node| node.state == NodeState::Running);
    let names: BTreeMap<u32, &String> = running.filter_map(|node| Some((node.pid?, &node.name))).collect();
    let all = processes();
    let mut bytes = BTreeMap::new();
    for (pid, process) in &all {
        let above = std::iter::successors(Some(*pid), |pid| all.get(pid).map(|process| process.parent));
        if let Some(name) = above.take(MAX_DEPTH).find_map(|pid| names.get(&pid)) {
            *bytes.entry((*name).clone()).or_default() += process.resident_bytes;
        }
    }
    bytes
}

/// Without those that end meanwhile, or hold no memory.
fn processes() -> BTreeMap<u32, Process> {
    let read = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let status = fs::read_to_string(entry.path().join("status")).ok()?;
        let number = |key: &str| -> Option<u64> {
            status.lines().find_map(|line| line.strip_prefix(key))?.split_whitespace().next()?.parse().ok()
        };
        let kibibytes = number("VmRSS:").filter(|held| *held > 0)?;
        Some((pid, Process { parent: number("PPid:")? as u32, resident_bytes: kibibytes << 10 }))
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, os::unix::process::parent_id};

    use super::*;

    fn node(name: &str, state: NodeState, pid: u32) -> NodeStatus {
        let address = Ipv4Addr::LOCALHOST.into();
        NodeStatus {
            runs: crate::Runs::default(),
            name: name.to_owned(),
            state,
            pid: Some(pid),
            address,
            restarts: 0,
            paused: false,
            held: None,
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
