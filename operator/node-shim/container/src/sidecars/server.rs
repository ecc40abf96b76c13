//! The shim of a sidecar's container. It serves one launcher at a time, and kills all its processes when that
//! launcher is gone.
//!
//! It reaps only on request. As with the launcher's own children, a process therefore keeps its id and its
//! entry under `/proc` until the launcher has its status.

use std::{
    fs,
    io::{self, ErrorKind, Write as _},
    os::{
        fd::{AsFd as _, BorrowedFd},
        unix::{net::UnixStream, process::ExitStatusExt as _},
    },
};

use netsplit_interposer::frame;
use netsplit_shim_protocol::{
    files, launch::CONTAINERS_VARIABLE, launch_error::LaunchError, node_log::say, sockets,
};
use nix::{
    poll::{PollFd, PollFlags},
    sys::{
        prctl,
        signal::{SigSet, Signal},
        signalfd::{SfdFlags, SignalFd},
    },
    unistd::{Pid, getpgrp, getppid, setpgid},
};

use super::{
    PID_EXTENSION,
    message::{Message, ProcessId},
};
use crate::{
    command_line::CommandLine,
    kernel, listener, reaper,
    spawn::{self, current_folder},
};

/// Serves launchers until the container is asked to stop and has no other process. The kubelet signals all
/// containers of a pod at once, but the launcher decides the order of the shutdown.
pub fn serve(name: &str) -> io::Result<()> {
    let folder =
        super::folder().ok_or_else(|| io::Error::other(format!("{CONTAINERS_VARIABLE} is not set")))?;
    // An image can name any signal as the one that stops its container.
    let signals = SigSet::all();
    signals.thread_block()?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    prctl::set_child_subreaper(true)?;
    if getpgrp() != Pid::this() {
        setpgid(Pid::this(), Pid::this())?;
    }
    listener::probe()?;
    fs::create_dir_all(&folder)?;
    files::replace(&folder, &format!("{name}.{PID_EXTENSION}"), &Pid::this().to_string())?;
    let listener = sockets::listen(&folder.join(name))?;
    say(&format!("the output of `{name}` is in the log of the container `node`"));
    let mut server = Server { name: name.to_owned(), signals, must_stop: false, may_reap: false };
    while !server.must_stop {
        if server.wait(listener.as_fd())? {
            let served = server.serve(&listener.accept()?.0);
            reaper::kill_descendants()?;
            if let Some(error) = served.err().filter(|error| error.kind() != ErrorKind::UnexpectedEof) {
                say(&format!("lost the connection to the node's launcher: {error}"));
            }
        }
    }
    Ok(())
}

struct Server {
    name: String,
    signals: SignalFd,
    must_stop: bool,
    /// Whether SIGCHLD has arrived since the last request to reap.
    may_reap: bool,
}

impl Server {
    /// Waits for a signal or for this socket, and returns whether the socket is ready.
    fn wait(&mut self, socket: BorrowedFd<'_>) -> io::Result<bool> {
        let mut fds = [socket, self.signals.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        kernel::poll_until(&mut fds, None)?;
        let is_ready = fds[0].any().unwrap_or(true);
        while let Some(signal) = self.signals.read_signal()? {
            match Signal::try_from(signal.ssi_signo.cast_signed()) {
                Ok(Signal::SIGCHLD) => self.may_reap = true,
                Ok(Signal::SIGCONT) => {}
                // A sender outside the pod has no id here. A process of the sidecar must not end the container.
                // A listener above this process forwards the signal.
                _ => self.must_stop |= [0, getppid().as_raw()].contains(&signal.ssi_pid.cast_signed()),
            }
        }
        Ok(is_ready)
    }

    fn serve(&mut self, mut launcher: &UnixStream) -> io::Result<()> {
        let mut has_children = false;
        let mut has_woken = false;
        while has_children || !self.must_stop {
            if self.wait(launcher.as_fd())? {
                let reply = match Message::read(launcher)? {
                    Message::Start { .. } if self.must_stop => break,
                    Message::Start { output, words, environment } => {
                        match start(&self.name, &words, &environment, &output) {
                            Ok(process) => {
                                has_children = true;
                                Message::Started { shim: ProcessId(Pid::this()), process: ProcessId(process) }
                            }
                            Err(error) => Message::NotStarted(error),
                        }
                    }
                    Message::Trace(ProcessId(pid)) => Message::Traced(reaper::trace(pid).is_ok()),
                    Message::Reap => {
                        self.may_reap = false;
                        has_woken = false;
                        let reaped = reaper::reap()?;
                        has_children = !reaped.has_no_children;
                        let exits =
                            reaped.exits.iter().map(|(pid, status)| (ProcessId(*pid), status.into_raw()));
                        Message::Reaped {
                            exits: exits.collect(),
                            has_no_children: reaped.has_no_children,
                            peak_bytes: kernel::peak_bytes_of_children().unwrap_or_default(),
                        }
                    }
                    _ => return Err(ErrorKind::InvalidData.into()),
                };
                launcher.write_all(&frame::encode(&reply))?;
            }
            if self.may_reap && !has_woken {
                has_woken = true;
                launcher.write_all(&frame::encode(&Message::Wake))?;
            }
        }
        Ok(())
    }
}

fn start(
    name: &str,
    words: &[String],
    environment: &[(String, String)],
    output: &str,
) -> Result<Pid, LaunchError> {
    // This also proves that the launcher may inspect and signal the processes of this container.
    let output = fs::File::options().append(true).open(output).map_err(|error| {
        format!(
            "cannot open {output} ({error}): make sure that no policy changes the pod's \
             `shareProcessNamespace`, `runAsUser` or `runAsGroup`"
        )
    })?;
    let mut command = CommandLine::in_folder(words, environment, &current_folder()?).build()?;
    spawn::keep_apart(&mut command);
    spawn::start(command, name, output.as_fd())
}
