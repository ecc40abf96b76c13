//! Reads the state of processes and sockets from `/proc`, signals processes, and waits for file descriptors.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use netsplit_shim_protocol::{node_log::say, output::printable};
use nix::{
    errno::Errno,
    poll::{PollFd, PollTimeout, poll},
    sys::{
        resource::{UsageWho, getrusage},
        signal::{Signal, kill},
    },
    unistd::Pid,
};

/// The interval at which the launcher reads the suspensions of single processes, repeats SIGKILL, and
/// inspects the outputs during a shutdown.
pub const TICK: Duration = Duration::from_millis(50);

/// Returns the fields of a `stat` file that follow the name, starting with the state. The name may contain
/// any character, including `)`.
pub fn after_name(stat: &str) -> Option<&str> {
    Some(stat.rsplit_once(") ")?.1)
}

/// Reads a file under `/proc` that contains the name or the arguments of a process.
///
/// These need not be UTF-8. The kernel cuts a name after 15 bytes, even in the middle of a character.
pub fn read_lossy(path: impl AsRef<Path>) -> Option<String> {
    Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned())
}

fn stat(pid: Pid) -> Option<String> {
    after_name(&read_lossy(format!("/proc/{pid}/stat"))?).map(str::to_owned)
}

/// Returns whether the kernel reports a process as stopped.
pub fn is_stopped(pid: Pid) -> bool {
    stat(pid).is_some_and(|fields| fields.starts_with('T'))
}

/// Returns whether a process is running or can be woken. After SIGSTOP it is neither, although it may be
/// waiting for a disk or in `vfork` rather than stopped.
pub(crate) fn is_responsive(pid: Pid) -> bool {
    stat(pid).is_some_and(|fields| fields.starts_with(['R', 'S']))
}

/// Returns the parent of a process, or `None` if its `stat` file cannot be read.
pub fn parent_of(pid: Pid) -> Option<Pid> {
    stat(pid)?.split(' ').nth(1)?.parse().ok().map(Pid::from_raw)
}

/// Returns the resident memory of a process in bytes, or `None` if the process has exited.
pub fn resident_bytes(pid: Pid) -> Option<u64> {
    let status = read_lossy(format!("/proc/{pid}/status"))?;
    let value = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(value.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

/// Returns how many processes the kernel has killed for lack of memory, on the whole machine. Unlike the
/// counter of a control group, this one can be read in every container.
pub fn out_of_memory_kills() -> Option<u64> {
    out_of_memory_kills_in("/proc/vmstat")
}

/// Reads the number of out-of-memory kills from a file with the counters of the machine or a control group.
pub fn out_of_memory_kills_in(file: impl AsRef<Path>) -> Option<u64> {
    read_lossy(file)?.lines().find_map(|line| line.strip_prefix("oom_kill "))?.parse().ok()
}

/// Returns the highest resident memory of any descendant that has been reaped, in bytes.
pub fn peak_bytes_of_children() -> Option<u64> {
    Some(u64::try_from(getrusage(UsageWho::RUSAGE_CHILDREN).ok()?.max_rss()).ok()? << 10)
}

/// Waits until a descriptor is ready, a signal interrupts the wait, or the deadline has passed. Returns
/// whether a descriptor is ready.
pub fn poll_until(fds: &mut [PollFd<'_>], deadline: Option<Instant>) -> nix::Result<bool> {
    // The timeout is rounded up to milliseconds, so that the caller does not wake before the deadline.
    let timeout = deadline.map_or(PollTimeout::NONE, |deadline| {
        let left = deadline.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
        PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)
    });
    match poll(fds, timeout) {
        Ok(ready) => Ok(ready > 0),
        Err(Errno::EINTR) => Ok(false),
        Err(errno) => Err(errno),
    }
}

/// Returns whether a process has a handler for this signal.
pub fn catches(pid: Pid, signal: Signal) -> bool {
    let status = read_lossy(format!("/proc/{pid}/status")).unwrap_or_default();
    let mask =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigCgt:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal as u32 - 1)) != 0)
}

/// Returns the name of a process, or `None` if it has exited.
pub fn name_of_running(pid: Pid) -> Option<String> {
    stat(pid).filter(|fields| !fields.starts_with('Z'))?;
    // In a verdict, a colon would be mistaken for the end of the name.
    Some(printable(&fs::read(format!("/proc/{pid}/comm")).ok()?).replace(':', ""))
}

/// Returns a process and its descendants. It avoids scanning all processes if there is no child. Most nodes
/// have none, and a scan for each node would slow down the shutdown of a large testnet.
pub fn family_of(pid: Pid) -> Vec<Pid> {
    let mut threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    // Some kernels do not list children.
    let has_no_child =
        threads.all(|thread| fs::read(thread.path().join("children")).is_ok_and(|list| list.is_empty()));
    if has_no_child { vec![pid] } else { ProcessTable::read().families([pid]) }
}

/// A snapshot of all processes, each with its parent.
#[derive(Debug)]
pub struct ProcessTable(Vec<(Pid, Pid)>);

impl ProcessTable {
    pub fn read() -> Self {
        // If this PID namespace has no `/proc` of its own, the ids there belong to another namespace, and
        // must not be signalled.
        let own = std::process::id().to_string();
        if !fs::read_link("/proc/self").is_ok_and(|link| link.as_os_str() == own.as_str()) {
            return Self(Vec::new());
        }
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).map(Pid::from_raw);
        Self(pids.filter_map(|pid| Some((pid, parent_of(pid)?))).collect())
    }

    /// Returns these processes and then their descendants, each once.
    pub fn families(&self, roots: impl IntoIterator<Item = Pid>) -> Vec<Pid> {
        let mut all: Vec<Pid> = roots.into_iter().collect();
        let mut next = 0;
        while let Some(known) = all.get(next).copied() {
            for (pid, parent) in &self.0 {
                if *parent == known && !all.contains(pid) {
                    all.push(*pid);
                }
            }
            next += 1;
        }
        all
    }
}

/// Returns whether any socket in this network namespace listens on this TCP port, at any address. It does not
/// connect, since that would disturb the server.
pub fn listens(port: u16) -> bool {
    listeners().iter().any(|listener| listener.port == port)
}

/// Returns the inodes of the listening TCP sockets in this network namespace.
pub fn listening_sockets() -> Vec<u64> {
    listeners().iter().map(|listener| listener.inode).collect()
}

struct Listener {
    port: u16,
    inode: u64,
}

fn listeners() -> Vec<Listener> {
    const LISTEN: &str = "0A";
    let listener = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().take(10).collect();
        let [_, local, _, LISTEN, _, _, _, _, _, inode] = fields[..] else { return None };
        let port = u16::from_str_radix(local.rsplit_once(':')?.1, 16).ok()?;
        Some(Listener { port, inode: inode.parse().ok()? })
    };
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter().flat_map(fs::read_to_string);
    tables.flat_map(|table| table.lines().filter_map(listener).collect::<Vec<_>>()).collect()
}

/// Sends a signal to each process. A failure is logged, and does not keep the signal from the others.
pub fn send(pids: &[Pid], signal: Signal) {
    for pid in pids {
        match kill(*pid, signal) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(errno) => say(&format!("cannot send {signal} to process {pid}: {errno}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader},
        process::{Command, Stdio},
    };

    use nix::unistd::getpid;

    use super::*;

    #[test]
    fn a_process_is_found_if_its_name_is_cut_within_a_character() {
        let mut child = Command::new("sh")
            .args(["-c", "printf валидатор >/proc/$$/comm; echo renamed; read line"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
        let pid = Pid::from_raw(child.id() as i32);
        let name = fs::read(format!("/proc/{pid}/comm")).unwrap();
        let (family, shown_name) = (family_of(getpid()), name_of_running(pid));
        child.wait().unwrap();

        assert!(str::from_utf8(&name).is_err(), "{name:?}");
        assert!(family.contains(&pid), "{family:?}");
        assert!(shown_name.is_some());
    }
}
