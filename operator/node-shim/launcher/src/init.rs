//! Runs the `init` commands of a node and of its sidecars.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind, PipeReader, PipeWriter, Read as _},
    os::fd::AsFd as _,
    path::Path,
    process::ExitStatus,
    thread,
};

use netsplit_container::{
    command_line::CommandLine,
    kernel::TICK,
    sidecars::Container,
    spawn::{not_started, output_pipe},
};
use netsplit_shim_protocol::{
    launch::{Launch, Sidecar},
    launch_error::LaunchError,
};

use crate::{listeners, log_writer};

/// The default capacity of a pipe.
const BUFFER_BYTES: usize = 64 << 10;

pub(crate) type Pipe = (PipeReader, PipeWriter);

/// The output pipes of sidecars, by name. A sidecar takes over the pipe of its `init`, which may have left a process
/// behind that still writes to it.
#[derive(Debug, Default)]
pub(crate) struct Pipes(BTreeMap<String, Pipe>);

impl Pipes {
    /// Returns the pipe for a process's output.
    pub fn take(&mut self, name: &str) -> Result<Pipe, String> {
        let pipe = self.0.remove(name).map_or_else(output_pipe, Ok);
        pipe.map_err(|error| format!("cannot make a pipe for the output of `{name}`: {error}"))
    }
}

/// Runs the commands in turn, until one fails. The log marks the output of a sidecar's commands as that sidecar's.
pub(crate) fn run(
    launch: &Launch,
    commands: &[Vec<String>],
    folder: &Path,
    sidecar: Option<&Sidecar>,
    pipes: &mut Pipes,
) -> Result<(), LaunchError> {
    let mut container = sidecar.and_then(Container::of);
    listeners::settle().map_err(|error| format!("cannot start `init`: {error}"))?;
    for (step, words) in (1..).zip(commands) {
        let command = CommandLine::of(launch, words, folder, sidecar);
        let status = match sidecar {
            Some(Sidecar { name, .. }) => {
                let pipe = pipes.take(name)?;
                let status = run_for_sidecar(name, &command, container.as_mut(), &pipe)?;
                pipes.0.insert(name.clone(), pipe);
                status
            }
            None => command.build()?.status().map_err(|error| not_started(&words[0], &error))?,
        };
        if !status.success() {
            // The arguments may be secret. `compare` identifies this failure by its text.
            return Err(format!("step {step} (`{}`) of `init` has failed ({status})", words[0]).into());
        }
    }
    Ok(())
}

fn run_for_sidecar(
    name: &str,
    command: &CommandLine,
    container: Option<&mut Container>,
    (reader, writer): &Pipe,
) -> Result<ExitStatus, LaunchError> {
    let cannot = |error: io::Error| format!("cannot follow the `init` of `{name}`: {error}");
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut relay = || match (&*reader).read(&mut buffer) {
        Ok(count) => {
            log_writer::write(name, &buffer[..count]);
            Ok(true)
        }
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
        Err(error) => Err(cannot(error)),
    };
    let mut wait = || -> Result<(), LaunchError> {
        if !relay()? {
            thread::sleep(TICK);
        }
        Ok(())
    };
    let status = if let Some(container) = container {
        container.run(command, writer.as_fd(), wait)?
    } else {
        let mut process = command.build()?;
        process.stdout(writer.try_clone().map_err(cannot)?).stderr(writer.try_clone().map_err(cannot)?);
        let mut child = process.spawn().map_err(|error| not_started(&command.words[0], &error))?;
        loop {
            match child.try_wait().map_err(cannot)? {
                Some(status) => break status,
                None => wait()?,
            }
        }
    };
    relay()?;
    log_writer::finish_line(name);
    Ok(status)
}
