//! Starts processes in a container, also from a process other than the one that holds it.

use std::{
    collections::BTreeMap,
    env,
    ffi::{CStr, CString, OsString},
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd as _,
        unix::{ffi::OsStrExt as _, fs::MetadataExt as _, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::Command,
};

use netsplit_interposer::frame;
use netsplit_shim_protocol::{files, launch_error::LaunchError};
use nix::{
    fcntl::{OFlag, open},
    sched::{CloneFlags, setns, unshare},
    sys::stat::Mode,
    unistd::{chdir, getegid, geteuid, write},
};
use serde::{Deserialize, Serialize};

use super::{
    Layout, cannot, libraries, on_thread,
    program::{Program, SearchPath},
    published_folder,
};
use crate::home;

/// The `PATH` that container runtimes give to an image without one.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Describes how to enter a container. It is valid for as long as the [`Root`](super::Root) exists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(
    clippy::unsafe_derive_deserialize,
    reason = "its unsafe block is sound for any values of the fields"
)]
pub struct Entry {
    /// The holder's descriptor of the mount namespace, as a path in `/proc`.
    #[serde(with = "frame::path")]
    namespace: PathBuf,
    /// The namespace's inode number. The path alone may lead to another namespace once its descriptor is closed.
    inode: u64,
    #[serde(with = "frame::path")]
    folder: PathBuf,
    user: (u32, u32),
    environment: Vec<(String, String)>,
}

impl Entry {
    pub(super) fn new(namespace: &File, layout: Layout) -> io::Result<Self> {
        Ok(Self {
            namespace: format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd()).into(),
            inode: namespace.metadata()?.ino(),
            folder: layout.folder,
            user: layout.user,
            environment: layout.environment,
        })
    }

    /// Makes this the container of all processes that start from now on. `container` is
    /// [`MAIN_PROCESS`](netsplit_shim_protocol::launch::MAIN_PROCESS), or the name of a sidecar that has an image.
    pub fn publish(&self, folder: &Path, container: &str) -> io::Result<()> {
        fs::create_dir_all(folder)?;
        files::replace_bytes(folder, &file_name(container), &frame::to_bytes(self))
    }

    /// Reads the present entry of a container. Returns `None` only if the node does not run in images.
    pub fn published(container: &str) -> Result<Option<Self>, String> {
        let Some(folder) = published_folder() else { return Ok(None) };
        let file = folder.join(file_name(container));
        let error = |why: &dyn std::fmt::Display| {
            format!("cannot find the container of `{container}` in {}: {why}", file.display())
        };
        let bytes = fs::read(&file).map_err(|why| error(&why))?;
        frame::from_bytes(&bytes).map(Some).map_err(|why| error(&why))
    }

    /// Builds a command that runs in the container, with `folder` as its current folder and its home. It inherits no
    /// variable. It gets the image's, and then `environment`.
    ///
    /// The program is looked up in the image's `PATH` and then in `/`. A `pre_exec` that is added to the command
    /// runs in the container, as the image's user.
    pub fn command(
        &self,
        words: &[String],
        environment: &[(String, String)],
        folder: &Path,
    ) -> Result<Command, String> {
        self.command_after(words, environment, folder, |_| {})
    }

    /// Works like [`Self::command`], but lets `prepare` add a `pre_exec` that runs before the process enters. A user
    /// other than root has no capabilities afterwards, and so could not join a network namespace.
    pub fn command_after(
        &self,
        words: &[String],
        environment: &[(String, String)],
        folder: &Path,
        prepare: impl FnOnce(&mut Command),
    ) -> Result<Command, String> {
        self.build(words, environment, folder, prepare).map_err(|error| error.message)
    }

    pub fn build(
        &self,
        words: &[String],
        environment: &[(String, String)],
        folder: &Path,
        prepare: impl FnOnce(&mut Command),
    ) -> Result<Command, LaunchError> {
        let (name, arguments) = words.split_first().ok_or("a command has no program")?;
        let folder =
            folder.canonicalize().map_err(|error| format!("cannot find {}: {error}", folder.display()))?;
        let program = self.inside(&folder, || Program::find(name, &self.search_path(environment)))??;
        let mut command = self.command_for(&program.path, environment, &folder, prepare)?;
        command.args(arguments);
        Ok(command)
    }

    /// Checks that a program can start in the container, without running it. The error says why not, and what to do.
    ///
    /// This runs the image's dynamic loader, and may block for some seconds.
    pub fn check_program(&self, program: &str) -> Result<(), String> {
        self.check_program_with(program, &[])
    }

    /// Works like [`Self::check_program`] for a command with its own variables, such as `LD_LIBRARY_PATH`.
    pub fn check_program_with(&self, program: &str, environment: &[(String, String)]) -> Result<(), String> {
        let found = self.inside(&self.folder, || Program::find(program, &self.search_path(environment)))?;
        let Some(linked) = found.map_err(|error| error.message)?.linked else { return Ok(()) };
        let loader = self.command_for(&linked.loader, environment, &self.folder, |_| {})?;
        libraries::check(loader, &linked.file).map_err(|why| format!("cannot start `{program}`: {why}"))
    }

    /// Fails if one of the [added files](Layout::files) has the name of a program, but another file would run.
    pub fn check_not_shadowed(
        &self,
        program: &str,
        environment: &[(String, String)],
        added: &[&Path],
    ) -> Result<(), String> {
        self.inside(&self.folder, || self.search_path(environment).check_not_shadowed(program, added))?
    }

    /// Returns the path of a program in the container, or its name if it is not found.
    pub fn find(&self, program: &str, environment: &[(String, String)]) -> Result<PathBuf, String> {
        let found = self.inside(&self.folder, || self.search_path(environment).find(program))?;
        Ok(found.unwrap_or_else(|| program.into()))
    }

    /// As in a pod, a command's own `PATH` matters only for a program that the image's does not have.
    fn search_path(&self, environment: &[(String, String)]) -> SearchPath {
        fn path_in(variables: &[(String, String)]) -> Option<&str> {
            variables.iter().rfind(|(name, _)| name == "PATH").map(|(_, value)| value.as_str())
        }
        let lists = [path_in(&self.environment).unwrap_or(DEFAULT_PATH), "/"];
        SearchPath(lists.into_iter().chain(path_in(environment)).flat_map(env::split_paths).collect())
    }

    fn command_for(
        &self,
        program: &Path,
        environment: &[(String, String)],
        folder: &Path,
        prepare: impl FnOnce(&mut Command),
    ) -> Result<Command, String> {
        let pair = |(name, value): &(String, String)| (OsString::from(name), OsString::from(value));
        let mut variables = BTreeMap::from([("PATH".into(), DEFAULT_PATH.into())]);
        let unset = home::unset_variables(folder)?;
        variables.extend(self.environment.iter().filter(|(name, _)| !unset.contains(name)).map(pair));
        variables.insert("HOME".into(), folder.into());
        variables.extend(environment.iter().map(pair));
        let mut command = Command::new(program);
        prepare(command.env_clear().envs(variables));
        let entering =
            self.open().and_then(|namespace| self.enter_before_exec(&mut command, namespace, folder));
        entering.map(|()| command).map_err(|error| error.to_string())
    }

    pub(super) fn open(&self) -> io::Result<File> {
        let is_own = |file: &File| file.metadata().is_ok_and(|metadata| metadata.ino() == self.inode);
        File::open(&self.namespace)
            .and_then(|file| if is_own(&file) { Ok(file) } else { Err(io::Error::other("it has ended")) })
            .map_err(cannot(format!("open the container at {}", self.namespace.display())))
    }

    /// Runs `work` on a thread that sees the container's files, with `folder` as its current folder.
    fn inside<T: Send>(&self, folder: &Path, work: impl FnOnce() -> T + Send) -> Result<T, String> {
        let entered = on_thread(|| {
            setns(self.open()?, CloneFlags::CLONE_NEWNS).map_err(cannot("enter the container"))?;
            chdir(folder).map_err(cannot(format!("change to {} in the container", folder.display())))?;
            Ok(work())
        });
        entered.map_err(|error| error.to_string())
    }

    /// Makes the command enter the container between fork and exec.
    ///
    /// Another user is a user namespace that gives a new number to the caller's ID. That user therefore owns the
    /// image and the node's folder, and the launcher and the listener can still signal and trace the process.
    #[allow(unsafe_code, reason = "std offers no other way to switch namespaces in the child")]
    pub(super) fn enter_before_exec(
        &self,
        command: &mut Command,
        namespace: File,
        folder: &Path,
    ) -> io::Result<()> {
        let folder = CString::new(folder.as_os_str().as_bytes())?;
        let own = (geteuid().as_raw(), getegid().as_raw());
        let maps = (self.user != own)
            .then(|| [format!("{} {} 1", self.user.0, own.0), format!("{} {} 1", self.user.1, own.1)]);
        let enter = move || -> io::Result<()> {
            setns(&namespace, CloneFlags::CLONE_NEWNS)?;
            chdir(folder.as_c_str())?;
            if let Some([users, groups]) = &maps {
                unshare(CloneFlags::CLONE_NEWUSER)?;
                // The kernel accepts a group map from inside the namespace only after setgroups is denied.
                write_setting(c"/proc/self/setgroups", "deny")?;
                write_setting(c"/proc/self/uid_map", users)?;
                write_setting(c"/proc/self/gid_map", groups)?;
            }
            Ok(())
        };
        // SAFETY: the closure runs in the forked child and only makes system calls: no allocation, no lock. It owns
        // the descriptor that it uses.
        unsafe {
            command.pre_exec(enter);
        }
        Ok(())
    }
}

fn file_name(container: &str) -> String {
    format!("{container}.entry")
}

/// Writes to a file in `/proc` with a single call, and without allocating.
fn write_setting(path: &CStr, text: &str) -> nix::Result<()> {
    write(open(path, OFlag::O_WRONLY | OFlag::O_CLOEXEC, Mode::empty())?, text.as_bytes()).map(drop)
}
