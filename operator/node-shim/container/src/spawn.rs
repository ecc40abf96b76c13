//! Finds a program, and starts it as a child that is attached to the node's listener.

use std::{
    fs,
    io::{self, ErrorKind, PipeReader, PipeWriter},
    os::{
        fd::BorrowedFd,
        unix::{fs::MetadataExt as _, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::Command,
};

use netsplit_interposer::protocol::Role;
use netsplit_shim_protocol::{interposition, launch::MAIN_PROCESS, launch_error::LaunchError};
use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    sys::{
        prctl,
        signal::{SigSet, Signal},
    },
    unistd::Pid,
};

use crate::image_root;

pub fn current_folder() -> Result<PathBuf, String> {
    std::env::current_dir().map_err(|error| format!("cannot determine the node's folder: {error}"))
}

/// Returns whether a path is a file that at least one user may execute.
pub fn is_program(file: &Path) -> bool {
    fs::metadata(file).is_ok_and(|metadata| metadata.is_file() && metadata.mode() & 0o111 != 0)
}

/// Searches for a program in `PATH` and then in the root directory. An image with a single program may keep
/// it there, outside of `PATH`. A name with a slash is a path.
pub fn search(program: &Path) -> Option<PathBuf> {
    if program.components().count() > 1 {
        return is_program(program).then(|| program.to_owned());
    }
    let search = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&search).chain(["/".into()]);
    folders.map(|folder| folder.join(program)).find(|file| is_program(file))
}

/// Works like [`search`], but leaves it to the attempt to start a missing program to say what is wrong.
pub fn find(program: &str) -> PathBuf {
    search(Path::new(program)).unwrap_or_else(|| program.into())
}

pub fn not_started(program: &str, error: &io::Error) -> LaunchError {
    // The program was checked in its image already, and the host's files say nothing about it.
    if image_root::published_folder().is_some() {
        return format!("cannot start `{program}` in its image: {error}").into();
    }
    let is_not_found = error.kind() == ErrorKind::NotFound;
    if is_not_found && find(program).is_file() {
        return format!("cannot start `{program}`: its interpreter or its dynamic loader is missing").into();
    }
    let code = if is_not_found { LaunchError::NOT_FOUND } else { LaunchError::NOT_STARTED };
    LaunchError { message: format!("cannot start `{program}`: {error}"), code }
}

/// Starts a child with both of its streams going to `output`. The caller reaps it, together with its orphans.
pub fn start(mut command: Command, name: &str, output: BorrowedFd<'_>) -> Result<Pid, LaunchError> {
    tie_to_parent(&mut command);
    if let Some(listener) = interposition::own_listener() {
        let role = if name == MAIN_PROCESS { Role::Node } else { Role::Sidecar };
        listener.attach(&mut command, role, name).map_err(|error| error.to_string())?;
    }
    let started = output
        .try_clone_to_owned()
        .and_then(|output| command.stdout(output.try_clone()?).stderr(output).spawn());
    let child = started.map_err(|error| not_started(&command.get_program().to_string_lossy(), &error))?;
    Ok(Pid::from_raw(child.id().cast_signed()))
}

/// Separates a process from the others of its node. It leads a process group, so that a script's `kill 0` spares them.
/// It also adopts its own orphans, as in a container, so that a fault of this process finds them.
#[allow(unsafe_code, reason = "std offers no other way to make the child a subreaper")]
pub fn keep_apart(command: &mut Command) {
    command.process_group(0);
    // SAFETY: the closure runs in the forked child and only makes a system call: no allocation, no lock.
    unsafe {
        command.pre_exec(|| Ok(prctl::set_child_subreaper(true)?));
    }
}

/// Makes the command start without blocked signals, and be killed when this process exits.
#[allow(unsafe_code, reason = "std offers no other way to unblock signals in the child")]
pub fn tie_to_parent(command: &mut Command) {
    let prepare = || -> io::Result<()> {
        SigSet::empty().thread_set_mask()?;
        Ok(prctl::set_pdeathsig(Signal::SIGKILL)?)
    };
    // SAFETY: the closure runs in the forked child and only makes system calls: no allocation, no lock.
    unsafe {
        command.pre_exec(prepare);
    }
}

/// Returns a pipe whose reading end does not block.
pub fn output_pipe() -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    Ok((reader, writer))
}

/// Sends both output streams into one pipe, which preserves their order. The command keeps the writing end.
pub fn capture_output(command: &mut Command) -> io::Result<PipeReader> {
    let (reader, writer) = output_pipe()?;
    command.stdout(writer.try_clone()?).stderr(writer);
    Ok(reader)
}
