//! The processes of each node. Its program may be a script around the real one, so all that it has started count.

use std::{collections::BTreeMap, fs};

use crate::{NodeState, NodeStatus};

/// Deeper processes are not counted. It also ends a circle, which ids that were used again can form.
const MAX_DEPTH: usize = 16;

#[derive(Clone, Copy)]
pub(super) struct Process {
    pub pid: u32,
    parent: u32,
    pub resident_bytes: u64,
}

/// The processes of each node that runs, by its name. It blocks while it reads `/proc`.
pub(super) fn of(nodes: &[NodeStatus]) -> BTreeMap<String, Vec<Process>> {
    let running = nodes.iter().filter(|node| node.state == NodeState::Running);
    let names: BTreeMap<u32, &String> = running.filter_map(|node| Some((node.pid?, &node.name))).collect();
    let all = processes();
    let mut families: BTreeMap<String, Vec<Process>> = BTreeMap::new();
    for process in all.values() {
        let above =
            std::iter::successors(Some(process.pid), |pid| all.get(pid).map(|process| process.parent));
        if let Some(name) = above.take(MAX_DEPTH).find_map(|pid| names.get(&pid)) {
            families.entry((*name).clone()).or_default().push(*process);
        }
    }
    families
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
        Some((pid, Process { pid, parent: number("PPid:")? as u32, resident_bytes: kibibytes << 10 }))
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(read).collect()
}
