//! Starts the listener's process.

use std::{
    io::{self, ErrorKind},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use crate::{Client, Config, client::POLL_INTERVAL, failed_to, protocol::Request};

/// A running listener, which outlives the restarts of its node. Dropping it kills the process.
#[derive(Debug)]
pub struct Listener {
    process: Child,
    pub client: Client,
}

impl Listener {
    /// Starts `program`, which must pass the arguments that this appends to [`serve`](crate::serve).
    pub fn start(mut program: Command, config: &Config, timeout: Duration) -> io::Result<Self> {
        let client = Client { socket: config.socket.clone(), timeout };
        if client.request(Request::Status).is_ok() {
            let message = format!("another listener already serves {}", config.socket.display());
            return Err(io::Error::new(ErrorKind::AddrInUse, message));
        }
        let process = program.args(config.to_args()).stdin(Stdio::piped()).spawn();
        let mut listener = Self { process: process.map_err(failed_to("start the listener"))?, client };
        let deadline = Instant::now() + timeout;
        while let Err(error) = listener.client.request(Request::Status) {
            if let Some(exit) = listener.process.try_wait()? {
                return Err(io::Error::other(format!(
                    "the listener did not start ({exit}); see its error output"
                )));
            }
            if Instant::now() >= deadline {
                return Err(error);
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(listener)
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            eprintln!("failed to stop the seccomp listener: {error}");
        }
    }
}
