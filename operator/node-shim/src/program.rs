//! The node's program: where it is, and how it is started.

use std::{
    env,
    ffi::{OsStr, OsString},
    fmt::Display,
    fs, io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use netsplit_container::spawn;
use netsplit_launcher::subreaper;
use netsplit_shim_protocol::{
    launch::Launch,
    launch_error::LaunchError,
    processes,
    upgrade::{self, Upgrade},
};
use nix::{
    errno::Errno,
    sys::{
        prctl,
        signal::{SigSet, Signal},
    },
    unistd::{Pid, getpid, getppid},
};

use super::{Failure, say};

/// The name under which the shim's program runs as a launcher.
const LAUNCHER_NAME: &str = "netsplit-launcher";

#[derive(Debug)]
pub(super) struct Program {
    name: OsString,
    arguments: Vec<OsString>,
    /// The folder in which the pod's agent leaves upgrades and the suspensions of single processes, and in
    /// which the launcher leaves its reports.
    pub(super) folder: PathBuf,
}

/// A launcher that was started.
#[derive(Debug)]
pub(super) struct Started {
    pub pid: Pid,
    pub upgrade: u64,
    pub shutdown_limit: Duration,
}

fn find(name: &OsStr) -> Result<PathBuf, Failure> {
    spawn::search(Path::new(name)).ok_or_else(|| {
        let search = env::var_os("PATH").unwrap_or_default();
        let (name, search) = (name.display(), search.display());
        let why =
            format!("the image has no program {name}: put it at /{name} or into a folder of PATH ({search})");
        Failure::new(LaunchError::NOT_FOUND, why)
    })
}

impl Program {
    /// Finds the node's program. Fails at once if it is missing, unless an upgrade may replace it.
    pub(super) fn find(name: &OsStr, arguments: Vec<OsString>, folder: &Path) -> Result<Self, Failure> {
        let program = Self { name: name.to_owned(), arguments, folder: folder.to_owned() };
        if program.upgrade()?.id == 0 {
            find(name)?;
        }
        Ok(program)
    }

    fn upgrade(&self) -> Result<Upgrade, Failure> {
        let unread = |why: &dyn Display| {
            Failure::new(Failure::SYSTEM, format!("cannot read the node's upgrade: {why}"))
        };
        match fs::read_to_string(self.folder.join(upgrade::FILE)) {
            Ok(text) => Upgrade::decode(&text).ok_or_else(|| unread(&"it is malformed")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Upgrade::default()),
            Err(error) => Err(unread(&error)),
        }
    }

    /// Returns the launch file, if the pod's own command is that of a launcher.
    fn launch_file(&self) -> Option<&Path> {
        match self.arguments.as_slice() {
            [flag, file] if flag == super::LAUNCH || flag == super::RUN => Some(Path::new(file)),
            _ => None,
        }
    }

    /// Builds the command that starts the node's launcher. A launcher that reads a launch file applies the
    /// upgrade itself.
    fn command(&self, upgrade: &Upgrade) -> Result<Command, Failure> {
        let mut command;
        if self.launch_file().is_some() {
            command = Command::new(find(&self.name)?);
            command.args(&self.arguments).env(upgrade::VARIABLE, upgrade.encode());
        } else {
            let name = upgrade.program.as_ref().map_or(self.name.as_os_str(), OsStr::new);
            // Check this here, because a missing program has its own exit code.
            find(name)?;
            command = Command::new("/proc/self/exe");
            command.arg(super::COMMAND).arg(name).args(&self.arguments).args(&upgrade.args);
            command.envs(upgrade.environment.iter().cloned());
        }
        command.arg0(LAUNCHER_NAME).env(processes::FOLDER_VARIABLE, &self.folder);
        Ok(command)
    }

    /// Builds the command that starts the parent of a script inside the node.
    pub(super) fn subreaper(&self) -> Result<Command, Failure> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("netsplit-script").arg(super::SCRIPT).env(upgrade::VARIABLE, self.upgrade()?.encode());
        match self.launch_file() {
            Some(file) => command.arg(subreaper::WITH_LAUNCH_FILE).arg(file),
            None => command.arg(subreaper::WITH_PROGRAM).arg(&self.name),
        };
        // The shim's own output is the node's log.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Ok(command)
    }

    /// Returns whether the launcher owns the node's folder.
    pub(super) fn is_launched(&self) -> bool {
        self.arguments.first().is_some_and(|first| first == super::LAUNCH)
    }

    /// Starts the launcher in its own process group, so that one signal reaches it and its children.
    #[allow(unsafe_code, reason = "std offers no other way to unblock signals in the child")]
    pub(super) fn start(&self) -> Result<Started, Failure> {
        let upgrade = self.upgrade()?;
        let mut command = self.command(&upgrade)?;
        command.process_group(0);
        // A launch file that cannot be read is reported by the launcher.
        let launch = self.launch_file().and_then(|file| Launch::read(file).ok()).unwrap_or_default();
        // Process ids repeat in each new container.
        if let Err(error) = processes::clear_states(&self.folder) {
            say(format_args!("cannot clear the states of the node's earlier processes: {error}"));
        }
        let parent = getpid();
        let prepare = move || -> io::Result<()> {
            SigSet::empty().thread_set_mask()?;
            prctl::set_pdeathsig(Signal::SIGKILL)?;
            // The parent may have died before the signal was set.
            if getppid() == parent { Ok(()) } else { Err(Errno::EPIPE.into()) }
        };
        // SAFETY: the closure runs in the forked child and only makes system calls: no allocation, no lock.
        unsafe {
            command.pre_exec(prepare);
        }
        // `Node::reap` reaps it with its orphans.
        let child = command.spawn().map_err(|error| {
            let why = format!("cannot start {}: {error}", command.get_program().display());
            Failure::new(LaunchError::NOT_STARTED, why)
        })?;
        let pid = Pid::from_raw(child.id().cast_signed());
        Ok(Started { pid, upgrade: upgrade.id, shutdown_limit: launch.shutdown_limit() })
    }
}
