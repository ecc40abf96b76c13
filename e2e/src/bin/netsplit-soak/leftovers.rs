//! Checks that `down` leaves nothing of a testnet on the machine.

use std::{collections::BTreeSet, fs};

use anyhow::Result;
use netsplit_e2e::{Kind, Lab};

use crate::report::Check;

/// Returns the network namespaces of a lab's processes, except this program's own.
pub fn networks(lab: &Lab) -> BTreeSet<String> {
    let network = |pid: &str| {
        fs::read_link(format!("/proc/{pid}/ns/net")).ok().map(|link| link.to_string_lossy().into_owned())
    };
    let own = network("self");
    let theirs = lab.processes().into_iter().filter(|process| process.kind != Kind::Supervisor);
    theirs
        .filter_map(|process| network(&process.pid.to_string()))
        .filter(|found| Some(found) != own.as_ref())
        .collect()
}

/// Checks that no process, namespace or file of the testnet is left.
pub fn nothing_left(lab: &Lab, down: Result<String>, networks: &BTreeSet<String>) -> Check {
    let name = "`down` leaves no process, namespace or file";
    let mut left = Vec::new();
    left.extend(down.err().map(|error| format!("{error:#}")));
    let processes = lab.processes();
    left.extend(processes.iter().map(|process| format!("process {}: {}", process.pid, process.command)));
    for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let held =
            fs::read_link(process.path().join("ns/net")).map(|link| link.to_string_lossy().into_owned());
        if held.is_ok_and(|held| networks.contains(&held)) {
            left.push(format!(
                "a network namespace, held by process {}",
                process.file_name().to_string_lossy()
            ));
        }
    }
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    left.extend(
        networks
            .iter()
            .filter(|network| mounts.contains(*network))
            .map(|network| format!("a mount of {network}")),
    );
    for file in fs::read_dir(lab.state()).into_iter().flatten().flatten() {
        left.push(format!("the file {}", file.path().display()));
    }
    let detail =
        if left.is_empty() { format!("{} namespaces are gone", networks.len()) } else { left.join("; ") };
    Check { name, is_met: left.is_empty() && !networks.is_empty(), detail }
}
