//! Detects whether the host has killed a node because it ran out of memory.

use std::fs;

use netsplit_container::kernel::out_of_memory_kills_in;
use netsplit_plan::experiment::{ExitStatus, Observed, Problem, Reason};

/// The kernel ends a process with SIGKILL when it runs out of memory.
const KILLED: ExitStatus = ExitStatus::Signal(9);

/// The kernel's count of out-of-memory kills at the start of a run.
pub struct OutOfMemory {
    kills_before: Option<u64>,
}

impl OutOfMemory {
    pub fn from_now() -> Self {
        Self { kills_before: kills() }
    }

    /// Returns a problem if a node was killed other than by a fault, and the kernel has made an out-of-memory
    /// kill during the run.
    pub fn problem(&self, observed: &Observed) -> Option<Problem> {
        let mut not_kept_down = observed.nodes.iter().filter(|node| !node.is_kept_down);
        let node = not_kept_down.find(|node| node.ending == Some(KILLED))?;
        (kills()? > self.kills_before?).then(|| {
            let text = format!(
                "the host ran out of memory, and {} was killed: use fewer nodes, or give the machine more",
                node.name
            );
            Problem::new(Reason::HostOutOfMemory, text).on_nodes([&node.name])
        })
    }
}

/// Returns the number of out-of-memory kills in this process's control group, which the nodes share unless
/// they have their own limit. If the group has no such counter, returns the number for the whole machine.
fn kills() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    counter_files(&groups).into_iter().find_map(out_of_memory_kills_in)
}

fn counter_files(groups: &str) -> Vec<String> {
    let file = |line: &str| match line.split_once(':')?.1.split_once(':')? {
        ("", path) => Some(format!("/sys/fs/cgroup{path}/memory.events.local")),
        ("memory", path) => Some(format!("/sys/fs/cgroup/memory{path}/memory.oom_control")),
        _ => None,
    };
    groups.lines().filter_map(file).chain(["/proc/vmstat".to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_is_read_from_either_version_of_control_groups() {
        let files = counter_files("5:cpu:/a\n4:memory:/job\n0::/user/b\n");
        let expected = [
            "/sys/fs/cgroup/memory/job/memory.oom_control",
            "/sys/fs/cgroup/user/b/memory.events.local",
            "/proc/vmstat",
        ];
        assert_eq!(files, expected);
        let counters = tempfile::NamedTempFile::new().unwrap();
        fs::write(&counters, "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n").unwrap();
        assert_eq!(out_of_memory_kills_in(&counters), Some(3));
        let killed = netsplit_backend::NodeState::Exited { code: None, signal: Some(9) };
        assert_eq!(netsplit_engine::exits::status(&killed), KILLED);
    }
}
