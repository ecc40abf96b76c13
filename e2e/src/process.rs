//! Finds the processes of one lab by the state directory in their environment, which also works for orphaned
//! processes. A process in an image inherits no variable, and is found by its working directory.

use std::{fs, os::unix::process::CommandExt as _, path::Path, process::Command};

use nix::{
    sys::{
        prctl::set_pdeathsig,
        signal::{self, Signal},
    },
    unistd::{Pid, setsid},
};

/// The role of a process, as its command line shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The supervisor of a testnet.
    Supervisor,
    /// The process that owns a testnet's namespaces.
    Sandbox,
    /// The link agent.
    Agent,
    /// The process that resumes paused nodes if the sandbox hangs. It starts when the first node is paused.
    Watchdog,
    /// The process that kills whatever is left in the nodes' network namespaces when the sandbox is gone.
    OrphanKiller,
    /// The seccomp listener of a node.
    Listener,
    /// The parent of a node.
    Launcher,
    Node,
    /// The command line, or a command that `exec` runs.
    Other,
}

impl Kind {
    fn of(arguments: &[String]) -> Option<Self> {
        let program = Path::new(arguments.first()?).file_name()?.to_str()?;
        Some(match arguments.get(1).map(String::as_str) {
            _ if program.starts_with("netsplit-node") => Self::Node,
            Some("__supervisor") => Self::Supervisor,
            Some("__sandbox") => Self::Sandbox,
            Some("agent") => Self::Agent,
            Some("__watchdog") => Self::Watchdog,
            Some("__orphan-killer") => Self::OrphanKiller,
            Some("__listener") => Self::Listener,
            Some("__launch") => Self::Launcher,
            _ => Self::Other,
        })
    }
}

#[derive(Clone, Debug)]
pub struct Process {
    pub pid: i32,
    pub kind: Kind,
    /// The name of the node that this process is, or in whose network namespace it runs.
    pub node: Option<String>,
    pub command: String,
}

/// Returns all processes that were started with this state directory, except zombies.
pub fn of_state_dir(dir: &Path) -> Vec<Process> {
    let entries = fs::read_dir("/proc").expect("this is Linux with /proc");
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(|pid| *pid != std::process::id().cast_signed()).filter_map(|pid| read(pid, dir)).collect()
}

/// Reads a process's details. Returns `None` if it belongs to another lab or has exited in the meantime.
fn read(pid: i32, dir: &Path) -> Option<Process> {
    let wanted = format!("NETSPLIT_STATE_DIR={}", dir.display());
    let environment = fs::read(format!("/proc/{pid}/environ")).ok()?;
    let mut entries = environment.split(|byte| *byte == 0);
    if !entries.clone().any(|entry| entry == wanted.as_bytes()) && !works_in_a_node(pid, dir) {
        return None;
    }
    let node = entries.find_map(|entry| entry.strip_prefix(b"NETSPLIT_NODE="));
    let node = node.map(|name| String::from_utf8_lossy(name).into_owned());
    let arguments = arguments_of(pid)?;
    Some(Process { pid, kind: Kind::of(&arguments)?, node, command: arguments.join(" ") })
}

/// Returns whether a process's working directory is in `TESTNET/nodes` below the state directory.
fn works_in_a_node(pid: i32, dir: &Path) -> bool {
    fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|folder| {
        folder.strip_prefix(dir).is_ok_and(|rest| rest.iter().nth(1).is_some_and(|name| name == "nodes"))
    })
}

fn arguments_of(pid: i32) -> Option<Vec<String>> {
    let arguments = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let arguments = arguments.split(|byte| *byte == 0).filter(|argument| !argument.is_empty());
    Some(arguments.map(|argument| String::from_utf8_lossy(argument).into_owned()).collect())
}

/// Returns the role of a process, or `None` if it has exited.
pub(crate) fn kind_of(pid: i32) -> Option<Kind> {
    Kind::of(&arguments_of(pid)?)
}

/// Returns the children of a process, including those that have exited and are not reaped yet. A process that
/// is gone has no children.
pub(crate) fn children_of(pid: i32) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let lists: Vec<String> =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.iter().flat_map(|list| list.split_whitespace()).filter_map(|child| child.parse().ok()).collect()
}

/// Sends a signal to a process of a lab. It is not an error if the process has exited in the meantime.
pub fn kill(pid: i32, signal: Signal) {
    assert!(pid > 1, "{pid} is no process of a testnet");
    match signal::kill(Pid::from_raw(pid), signal) {
        Ok(()) | Err(nix::errno::Errno::ESRCH) => {}
        Err(errno) => panic!("cannot send {signal} to {pid}: {errno}"),
    }
}

/// Makes a command start in a session of its own. Most distributions divide processor time between sessions
/// first (autogroup scheduling, see sched(7)). In the session of the test runner, all testnets together would
/// get no more than one busy program in another terminal, and a testnet with many threads would starve the
/// others.
///
/// The terminal's Ctrl-C no longer reaches the command, so it gets SIGTERM when the thread that started it
/// ends.
#[allow(unsafe_code, reason = "std offers no stable way to start a session")]
pub(crate) fn start_in_own_session(command: &mut Command) {
    // SAFETY: the closure runs in the forked child and only makes system calls.
    unsafe {
        command.pre_exec(|| {
            setsid()?;
            Ok(set_pdeathsig(Signal::SIGTERM)?)
        });
    }
}
