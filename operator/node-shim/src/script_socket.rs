//! Starts a subreaper for each script that the pod's agent runs inside the node.

use std::{
    io::Write as _,
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::net::{UnixListener, UnixStream},
    },
    path::Path,
};

use netsplit_interposer::frame;
use netsplit_shim_protocol::script::{Event, SOCKET};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{Failure, program::Program, socket::listen};

/// The maximum number of scripts that run at the same time.
const MAX_SCRIPTS: usize = 64;

#[derive(Debug)]
pub(super) struct ScriptSocket {
    listener: UnixListener,
    /// The subreapers that have not been reaped, whose ids therefore cannot have been reused.
    pub(super) subreapers: Vec<Pid>,
    is_stopped: bool,
}

impl ScriptSocket {
    pub(super) fn open(folder: &Path) -> Result<Self, Failure> {
        Ok(Self { listener: listen(&folder.join(SOCKET))?, subreapers: Vec::new(), is_stopped: false })
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.listener.as_fd()
    }

    /// Serves the connections that have arrived. Errors go to the client, and never into the node's log.
    pub(super) fn serve(&mut self, program: &Program) {
        while let Ok((mut client, _)) = self.listener.accept() {
            match self.start(program, &client) {
                Ok(pid) => self.subreapers.push(pid),
                // The send buffer is empty, so this cannot block. It fails only if the client is gone.
                Err(why) => drop(client.write_all(&frame::encode(&Event::NotRun(why)))),
            }
        }
    }

    fn start(&self, program: &Program, client: &UnixStream) -> Result<Pid, String> {
        if self.is_stopped {
            return Err("the node's container is shutting down".to_owned());
        }
        if self.subreapers.len() >= MAX_SCRIPTS {
            return Err(format!("{MAX_SCRIPTS} scripts are running in the node already"));
        }
        let mut command = program.subreaper().map_err(|failure| failure.why)?;
        let child = client.try_clone().and_then(|client| command.stdin(OwnedFd::from(client)).spawn());
        let child = child.map_err(|error| format!("cannot start the script's parent process: {error}"))?;
        Ok(Pid::from_raw(child.id().cast_signed()))
    }

    /// Stops all scripts. Call this before the node is shut down for good, which could make a script fail.
    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
        for pid in &self.subreapers {
            // The script ends with the container in any case.
            kill(*pid, Signal::SIGTERM).ok();
        }
    }
}
