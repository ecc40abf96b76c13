//! What the kernel tells of processes and sockets in `/proc`.

use std::fs;

use nix::unistd::Pid;

/// The fields of a process after its name, which may have any character, also `)`.
fn stat(pid: Pid) -> Option<String> {
    Some(fs::read_to_string(format!("/proc/{pid}/stat")).ok()?.rsplit_once(") ")?.1.to_owned())
}

/// Whether the kernel has stopped a process.
pub fn is_stopped(pid: Pid) -> bool {
    stat(pid).is_some_and(|fields| fields.starts_with('T'))
}

/// A process and all below it, parents first.
pub(crate) fn family(root: Pid) -> Vec<Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).map(Pid::from_raw);
    let with_parent = |pid| Some((pid, Pid::from_raw(stat(pid)?.split(' ').nth(1)?.parse().ok()?)));
    let mut others: Vec<(Pid, Pid)> = pids.filter_map(with_parent).collect();
    let mut family = vec![root];
    let mut next = 0;
    while let Some(known) = family.get(next).copied() {
        family.extend(others.extract_if(.., |(_, parent)| *parent == known).map(|(pid, _)| pid));
        next += 1;
    }
    family
}

/// Whether some socket of this network listens on a TCP port, at any address. A connection would disturb it.
pub(crate) fn listens(port: u16) -> bool {
    const LISTEN: &str = "0A";
    let end = format!(":{port:04X}");
    let is_it = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().take(4).collect();
        matches!(fields[..], [_, local, _, LISTEN] if local.ends_with(&end))
    };
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter().flat_map(fs::read_to_string);
    tables.into_iter().any(|table| table.lines().any(is_it))
}
