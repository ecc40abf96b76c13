//! The subreaper is the parent of a user's script. Its standard input is a socket, on which it speaks the
//! [protocol for scripts](netsplit_shim_protocol::script). It adopts every process that the script leaves behind,
//! even one in its own session, and kills them all when the script has exited or the client is gone.
//!
//! Inside a node, the subreaper is a sibling of the launcher. No signal of a fault reaches the script, and the
//! launcher sees neither its output nor its exit. The script does share the node's disk, so a power loss ends it.

use std::{
    io::{self, ErrorKind, PipeReader, Read as _, Write as _},
    os::{
        fd::AsFd as _,
        unix::{
            net::UnixStream,
            process::{CommandExt as _, ExitStatusExt as _},
        },
    },
    process::{Command, Stdio},
    thread,
    time::Instant,
};

use netsplit_container::{
    command_line::CommandLine,
    image_root::Entry,
    kernel::{self, TICK},
    reaper, spawn,
};
use netsplit_interposer::{Client, frame};
use netsplit_shim_protocol::{
    BY_SIGNAL, interposition,
    launch::{Launch, MAIN_PROCESS},
    script::{Event, MAX_OUTPUT_BYTES, Script},
    upgrade::{self, Upgrade},
};
use nix::{
    libc::SIGKILL,
    poll::{PollFd, PollFlags},
    sys::{
        prctl,
        signal::{SigSet, Signal, killpg},
        signalfd::{SfdFlags, SignalFd},
    },
    unistd::Pid,
};

/// The first argument for a script inside a node that has a launch file. The file's path follows.
pub const WITH_LAUNCH_FILE: &str = "launch-file";
/// The first argument for a script inside any other node. The node's program follows.
pub const WITH_PROGRAM: &str = "program";
/// The maximum number of events that are relayed at a time. They empty the largest pipe.
const MAX_RELAYED_EVENTS: usize = 16;

/// Runs one script in the current folder. Without arguments, the script does not belong to a node. Otherwise,
/// [`upgrade::VARIABLE`] contains the node's upgrade.
pub fn run(arguments: &[String]) -> io::Result<()> {
    let mut client = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let signals = SigSet::from_iter([Signal::SIGCHLD, Signal::SIGTERM]);
    signals.thread_set_mask()?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    prctl::set_child_subreaper(true)?;
    let mut command = match command(Script::read(&client)?, arguments) {
        Ok(command) => command,
        Err(why) => return client.write_all(&frame::encode(&Event::NotRun(why))),
    };
    // The command keeps the pipe's writing end, so the pipe is ready only if there is output.
    let output = spawn::capture_output(&mut command)?;
    spawn::tie_to_parent(&mut command);
    let listener = interposition::own_listener().filter(|_| !arguments.is_empty());
    if let Some(Err(error)) = listener.as_ref().map(|listener| attach(listener, &mut command)) {
        return client.write_all(&frame::encode(&Event::NotRun(error.to_string())));
    }
    let earlier_kills = kernel::out_of_memory_kills().filter(|_| !arguments.is_empty());
    let script = match command.stdin(Stdio::null()).process_group(0).spawn() {
        Ok(child) => Pid::from_raw(child.id().cast_signed()),
        Err(error) => {
            let error = spawn::not_started(&command.get_program().to_string_lossy(), &error);
            return client.write_all(&frame::encode(&Event::NotRun(error.message)));
        }
    };
    let mut subreaper = Subreaper { client, signals, script, output, earlier_kills, listener };
    let reported = subreaper.supervise().and_then(|end| subreaper.send(&end));
    // Usually the group is empty.
    killpg(script, Signal::SIGKILL).ok();
    reaper::kill_descendants()?;
    reported?;
    subreaper.relay_output()?;
    subreaper.send(&Event::Finished)
}

/// Attaches the script, after waiting for a power loss that is in progress.
fn attach(listener: &Client, script: &mut Command) -> io::Result<()> {
    while listener.check().map_err(io::Error::other)?.is_stalled {
        thread::sleep(TICK);
    }
    listener.attach_command(script.env_remove(interposition::SOCKET_VARIABLE))
}

fn command(mut script: Script, arguments: &[String]) -> Result<Command, String> {
    const EMPTY: &str = "the script has no program";
    let [kind, value] = arguments else {
        let (program, arguments) = script.words.split_first().ok_or(EMPTY)?;
        let mut command = Command::new(program);
        command.args(arguments).envs(script.environment);
        return Ok(command);
    };
    let has_launch_file = kind == WITH_LAUNCH_FILE;
    let mut node = if has_launch_file {
        Launch::read(value.as_ref())?
    } else {
        Launch { command: vec![value.clone()], ..Launch::default() }
    };
    node.upgrade(Upgrade::from_environment()?);
    let entry = Entry::published(MAIN_PROCESS)?;
    let name = node.command.first().ok_or("the node has no program")?;
    let program = match &entry {
        Some(entry) => entry.find(name, &node.environment)?,
        None => spawn::find(name),
    };
    script.environment.push(("NETSPLIT_PROGRAM".to_owned(), program.to_string_lossy().into_owned()));
    script.expand();
    node.environment.extend(script.environment);
    if let Some(entry) = entry {
        return entry.command(&script.words, &node.environment, &spawn::current_folder()?);
    }
    if has_launch_file {
        let command = CommandLine::in_folder(&script.words, &node.environment, &spawn::current_folder()?);
        return command.build().map_err(|error| error.message);
    }
    let (program, arguments) = script.words.split_first().ok_or(EMPTY)?;
    let mut command = Command::new(spawn::find(program));
    command.args(arguments).env_remove(upgrade::VARIABLE).envs(node.environment);
    Ok(command)
}

struct Subreaper {
    client: UnixStream,
    signals: SignalFd,
    script: Pid,
    output: PipeReader,
    /// [`kernel::out_of_memory_kills`] at the start, if the script shares the memory of a node.
    earlier_kills: Option<u64>,
    listener: Option<Client>,
}

impl Subreaper {
    fn send(&mut self, event: &Event) -> io::Result<()> {
        self.client.write_all(&frame::encode(event))
    }

    /// Relays the output until the script has exited or has to be killed, and returns the event for that.
    fn supervise(&mut self) -> io::Result<Event> {
        self.send(&Event::Started)?;
        loop {
            let fds = [self.client.as_fd(), self.signals.as_fd(), self.output.as_fd()];
            let mut fds = fds.map(|fd| PollFd::new(fd, PollFlags::POLLIN));
            kernel::poll_until(&mut fds, self.listener.as_ref().map(|_| Instant::now() + TICK))?;
            // The client sends nothing after the script, so this is the end of its stream.
            let mut must_stop = fds[0].any().unwrap_or(true);
            while let Some(signal) = self.signals.read_signal()? {
                must_stop |= signal.ssi_signo == Signal::SIGTERM as u32;
            }
            if must_stop {
                return Ok(Event::NotRun("the script was stopped before it had finished".to_owned()));
            }
            let exit = reaper::reap()?.exits.into_iter().find(|(pid, _)| *pid == self.script);
            // This follows the reaping, so that an exit counts only if the listener has outlived the script.
            match self.listener.as_ref().map(Client::check) {
                Some(Err(cause)) => return Ok(Event::NotRun(cause.to_string())),
                Some(Ok(status)) if status.is_stalled => {
                    return Ok(Event::NotRun(
                        "the node lost power before the script had finished".to_owned(),
                    ));
                }
                _ => {}
            }
            if let Some((_, status)) = exit {
                let code = status.code().unwrap_or(BY_SIGNAL + status.signal().unwrap_or_default());
                let has_new_kills = |earlier| kernel::out_of_memory_kills() > Some(earlier);
                if code == BY_SIGNAL + SIGKILL && self.earlier_kills.is_some_and(has_new_kills) {
                    return Ok(Event::NotRun("the script was killed for lack of memory".to_owned()));
                }
                return Ok(Event::Exited(code));
            }
            self.relay_output()?;
        }
    }

    fn relay_output(&mut self) -> io::Result<()> {
        let mut buffer = vec![0; MAX_OUTPUT_BYTES];
        for _ in 0..MAX_RELAYED_EVENTS {
            match self.output.read(&mut buffer) {
                Ok(count) => self.send(&Event::Output(buffer[..count].to_vec()))?,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
