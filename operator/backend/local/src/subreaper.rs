//! The subreaper is the parent of a user's script. It adopts every process that the script leaves behind,
//! even one in its own session. It kills them all when the script has exited, or when its own standard input
//! is closed. They are therefore also killed when the supervisor exits, whatever the cause.

use std::{
    fs,
    io::{self, Write as _},
    os::fd::AsFd as _,
    process::{Command, Stdio},
};

use netsplit_node_shim::kernel;
use nix::{
    errno::Errno,
    sys::{
        prctl::set_child_subreaper,
        signal::{Signal, kill, killpg},
        wait::{WaitStatus, wait},
    },
    unistd::{Pid, getpid},
};
use serde::{Deserialize, Serialize};

use super::{LocalError, spawn};

/// An event that the subreaper writes as a line to its standard output. Its standard error carries the
/// script's output.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ReaperEvent {
    Started,
    NotStarted(String),
    /// The script has exited with this code, which is 128 plus the number of the signal if one killed it.
    Ended(i32),
}

/// Runs the script with this command line, and then kills all its processes.
pub fn run_subreaper(words: &[String]) -> Result<(), LocalError> {
    let (program, arguments) =
        words.split_first().ok_or_else(|| LocalError::Launch("no command".to_owned()))?;
    set_child_subreaper(true)
        .map_err(|errno| LocalError::system("adopt a script's processes")(errno.into()))?;
    let output = io::stderr().as_fd().try_clone_to_owned().map_err(LocalError::system("share the output"))?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(output);
    spawn::tie_to_parent(&mut command);
    let script = match command.spawn() {
        Ok(child) => Pid::from_raw(child.id().cast_signed()),
        Err(error) => return report(&ReaperEvent::NotStarted(format!("cannot start `{program}`: {error}"))),
    };
    let ended = report(&ReaperEvent::Started).and_then(|()| wait_for_script(script));
    let reported = ended.and_then(|code| report(&ReaperEvent::Ended(code)));
    kill_descendants(script).map_err(LocalError::system("end a script's processes"))?;
    reported
}

fn report(event: &ReaperEvent) -> Result<(), LocalError> {
    let line = serde_json::to_string(event).expect("text and numbers are JSON");
    writeln!(io::stdout(), "{line}").map_err(LocalError::system("report a script's status"))
}

/// Waits for the script and returns its exit code. Orphans that exit in the meantime are reaped.
fn wait_for_script(script: Pid) -> Result<i32, LocalError> {
    let watch = move || {
        // Nothing is ever sent, so both the end of the input and an error mean that the supervisor is gone.
        io::copy(&mut io::stdin(), &mut io::sink()).ok();
        // The script may have just exited.
        kill(script, Signal::SIGKILL).ok();
    };
    std::thread::Builder::new().spawn(watch).map_err(LocalError::system("start a thread"))?;
    loop {
        match wait() {
            Ok(WaitStatus::Exited(pid, code)) if pid == script => return Ok(code),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == script => return Ok(128 + signal as i32),
            // `EINVAL` means that an orphan was killed by a real-time signal, for which `nix` has no name.
            Ok(_) | Err(Errno::EINTR | Errno::EINVAL) => {}
            Err(errno) => return Err(LocalError::system("wait for a script")(errno.into())),
        }
    }
}

/// Kills all remaining processes of the script. The children of each killed process are adopted by this one,
/// and are killed in the next round.
fn kill_descendants(group: Pid) -> io::Result<()> {
    // Usually the group is empty.
    killpg(group, Signal::SIGKILL).ok();
    let own = getpid().to_string();
    // In a PID namespace without its own /proc, the ids there belong to another namespace and must not be
    // signalled.
    if fs::read_link("/proc/self")?.as_os_str() != own.as_str() {
        return Ok(());
    }
    let is_child = |pid: &i32| kernel::parent_of(Pid::from_raw(*pid)) == Some(getpid());
    loop {
        let pids = fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        for child in pids.filter(is_child) {
            kill(Pid::from_raw(child), Signal::SIGKILL)?;
        }
        if wait() == Err(Errno::ECHILD) {
            return Ok(());
        }
    }
}
