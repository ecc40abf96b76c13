//! The entry point of the launcher, which prepares a node's folder and then remains the parent of the node's
//! processes. It works the same way on one machine and in a pod, where it needs no shell.

use std::{
    fs,
    io::{self, ErrorKind, Write as _},
    os::unix::{
        fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
        process::ExitStatusExt as _,
    },
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::Duration,
};

use nix::sys::{
    prctl,
    signal::{self, SigHandler, SigSet, Signal},
};

use crate::{
    BY_SIGNAL,
    command_line::CommandLine,
    containers::Container,
    home, image_root, interposition,
    launch_error::LaunchError,
    launcher,
    member::Member,
    patcher::Patcher,
    patches::{self, PatchedFiles},
    processes, records,
    upgrade::Upgrade,
};

/// The name of the node's own process, as opposed to those of its sidecars.
pub const MAIN_PROCESS: &str = "node";
/// The default time that each process has between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);
/// The least time that a process has from its start until it must listen on its port.
const PORT_LIMIT: Duration = Duration::from_mins(2);
/// The time that a shutdown may take in addition to the grace periods.
const SHUTDOWN_SLACK: Duration = Duration::from_secs(2);
/// The launcher's own folder inside the node's folder.
pub const RECORDS: &str = ".netsplit";
/// The marker file that exists once `init` has succeeded.
const READY: &str = ".netsplit/ready";
/// The folder with a marker file for each sidecar whose `init` has succeeded.
const READY_SIDECARS: &str = ".netsplit/ready-sidecars";
/// The marker file that asks for the node's folder to be emptied, because of a fault or because `init` did
/// not finish.
const WIPE_MARKER: &str = ".netsplit/forget";
/// The folder with a copy of each file as the launch file last specified it.
const SPECIFIED_FILES: &str = ".netsplit/given";
/// The marker file that exists once the whole result of a ceremony has been written.
const RESULT_WRITTEN: &str = ".netsplit/result-written";
pub(crate) const VOLUME_HINT: &str =
    ". In a pod, use a storage class that applies `fsGroup`, or set the Chain's `user` to the volume's owner";

/// Everything that is needed to start a node.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Launch {
    pub files: Vec<File>,
    pub environment: Vec<(String, String)>,
    /// The commands that initialize a new folder.
    pub init: Vec<Vec<String>>,
    /// The patches to apply after `init`, in order.
    pub patches: Vec<Patch>,
    pub sidecars: Vec<Sidecar>,
    pub command: Vec<String>,
    /// The commands that initialize a new folder for the node's own process, after those of the sidecars.
    pub own_init: Vec<Vec<String>>,
    /// The TCP port on which the node's own process listens once it is ready.
    pub own_port: Option<u16>,
    /// The time that the chain allows for its start. See [`Self::port_limit`].
    pub start_within: Option<Duration>,
    /// Whether the backend has already prepared the node's folder, which may then be read-only.
    pub is_laid_out: bool,
    /// Whether the node gets [additions](crate::join) after a `join`.
    pub accepts_join: bool,
    /// The time that each process has between SIGTERM and SIGKILL, or `None` for the default.
    pub grace: Option<Duration>,
}

/// A process that starts before the node's own process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sidecar {
    pub name: String,
    pub command: Vec<String>,
    /// The TCP port on which the sidecar listens once it is ready.
    pub port: Option<u16>,
    /// The image of the sidecar's own container. A node that runs the host's programs ignores it.
    pub image: Option<String>,
    /// The commands that initialize a new folder, after the patches.
    pub init: Vec<Vec<String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    /// The path relative to the node's folder.
    pub path: String,
    /// The permission bits. With `S_IFDIR`, this is a folder.
    pub mode: u32,
    pub contents: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Patch {
    /// Where the user wrote the patch.
    pub place: String,
    /// The file's path relative to the node's folder.
    pub path: String,
    /// The changes, which only a [`Patcher`] can decode.
    pub edits: Vec<u8>,
}

impl Patch {
    pub(crate) fn error(&self, why: impl std::fmt::Display) -> String {
        format!("{}: cannot patch {}: {why}", self.place, self.path)
    }
}

// The files are left out, because they may contain keys.
impl std::fmt::Debug for Launch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Launch").field("command", &self.command).finish_non_exhaustive()
    }
}

impl Launch {
    pub fn read(file: &Path) -> Result<Self, String> {
        let bytes = fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        Self::decode(&bytes).ok_or_else(|| format!("{} is malformed", file.display()))
    }

    /// Returns the time after which a launcher that was asked to shut down is considered to hang.
    pub fn shutdown_limit(&self) -> Duration {
        (self.grace.unwrap_or(GRACE) + crate::relays::OVERTIME) * (self.sidecars.len() as u32 + 1)
            + SHUTDOWN_SLACK
    }

    /// Returns the time that a process has from its start until it must listen on its port. A short start
    /// does not lower it, because a process that has data may take longer than at its first start.
    pub fn port_limit(&self) -> Duration {
        self.start_within.unwrap_or_default().max(PORT_LIMIT)
    }

    /// Returns the launch file. Its format [must not change](records).
    pub fn encode(&self) -> Vec<u8> {
        let mut all = Vec::new();
        let mut record = |word: &str, bytes: &[u8]| records::push(&mut all, word, bytes);
        if self.is_laid_out {
            record("laid-out", &[]);
        }
        if self.accepts_join {
            record("accepts-join", &[]);
        }
        if let Some(grace) = self.grace {
            record("grace-ms", grace.as_millis().to_string().as_bytes());
        }
        // A record without effect is left out, because a changed launch file restarts the node.
        if let Some(within) = self.start_within.filter(|within| *within > PORT_LIMIT) {
            record("start-within-ms", within.as_millis().to_string().as_bytes());
        }
        if let Some(port) = self.own_port {
            record("own-port", port.to_string().as_bytes());
        }
        for command in &self.own_init {
            record("own-init", &[]);
            for word in command {
                record("own-init-word", word.as_bytes());
            }
        }
        for sidecar in &self.sidecars {
            record("sidecar", format!("{} {}", sidecar.port.unwrap_or_default(), sidecar.name).as_bytes());
            sidecar.command.iter().for_each(|word| record("sidecar-word", word.as_bytes()));
            if let Some(image) = &sidecar.image {
                record("sidecar-image", image.as_bytes());
            }
            for command in &sidecar.init {
                record("sidecar-init", &[]);
                for word in command {
                    record("sidecar-init-word", word.as_bytes());
                }
            }
        }
        for file in &self.files {
            record("file", format!("{:o} {}", file.mode, file.path).as_bytes());
            record("contents", &file.contents);
        }
        for (name, value) in &self.environment {
            record("variable", format!("{name}={value}").as_bytes());
        }
        for patch in &self.patches {
            record("patch", patch.path.as_bytes());
            record("patch-place", patch.place.as_bytes());
            record("patch-edits", &patch.edits);
        }
        // The last command is the node's.
        for command in self.init.iter().chain([&self.command]) {
            record("command", &[]);
            for word in command {
                record("word", word.as_bytes());
            }
        }
        all
    }

    /// Parses a launch file, or returns `None` if it is malformed.
    pub fn decode(all: &[u8]) -> Option<Self> {
        let mut launch = Self::default();
        for (word, bytes) in records::split(all)? {
            let text = || str::from_utf8(bytes).ok();
            match word {
                "file" => {
                    let (mode, path) = text()?.split_once(' ')?;
                    let mode = u32::from_str_radix(mode, 8).ok()?;
                    launch.files.push(File { path: path.to_owned(), mode, contents: Vec::new() });
                }
                "contents" => launch.files.last_mut()?.contents = bytes.to_vec(),
                "variable" => launch.environment.push(records::variable(bytes)?),
                "patch" => launch.patches.push(Patch { path: text()?.to_owned(), ..Patch::default() }),
                "patch-place" => launch.patches.last_mut()?.place = text()?.into(),
                "patch-edits" => launch.patches.last_mut()?.edits = bytes.to_vec(),
                "laid-out" => launch.is_laid_out = true,
                "accepts-join" => launch.accepts_join = true,
                "grace-ms" => launch.grace = Some(Duration::from_millis(text()?.parse::<u32>().ok()?.into())),
                "start-within-ms" => launch.start_within = Some(Duration::from_millis(text()?.parse().ok()?)),
                "own-port" => launch.own_port = Some(text()?.parse().ok()?),
                "own-init" => launch.own_init.push(Vec::new()),
                "own-init-word" => launch.own_init.last_mut()?.push(text()?.to_owned()),
                "sidecar" => {
                    let (port, name) = text()?.split_once(' ')?;
                    let port = Some(port.parse().ok()?).filter(|port| *port > 0);
                    launch.sidecars.push(Sidecar { name: name.to_owned(), port, ..Sidecar::default() });
                }
                "sidecar-word" => launch.sidecars.last_mut()?.command.push(text()?.to_owned()),
                "sidecar-image" => launch.sidecars.last_mut()?.image = Some(text()?.to_owned()),
                "sidecar-init" => launch.sidecars.last_mut()?.init.push(Vec::new()),
                "sidecar-init-word" => launch.sidecars.last_mut()?.init.last_mut()?.push(text()?.to_owned()),
                "command" => launch.init.push(Vec::new()),
                "word" => launch.init.last_mut()?.push(text()?.to_owned()),
                _ => return None,
            }
        }
        launch.command = launch.init.pop()?;
        Some(launch)
    }

    /// Applies an upgrade. A new program also replaces the node's program in `init` and in the sidecars, so
    /// that the same version creates and reads the data. A sidecar with its own image has its own version.
    pub(crate) fn upgrade(&mut self, upgrade: Upgrade) {
        let usual = self.command.first().cloned();
        self.command = upgrade.command(&self.command);
        let sidecars = self.sidecars.iter_mut().filter(|sidecar| sidecar.image.is_none());
        let of_sidecars = sidecars.flat_map(|sidecar| sidecar.init.iter_mut().chain([&mut sidecar.command]));
        let others = self.init.iter_mut().chain(of_sidecars).chain(&mut self.own_init);
        for first in others.filter_map(|command| command.first_mut()) {
            if let Some(program) = upgrade.program.as_ref().filter(|_| usual.as_ref() == Some(first)) {
                first.clone_from(program);
            }
        }
        self.environment.extend(upgrade.environment);
    }

    /// Applies the additions of the node's last `join`, which may be the one that this start completes.
    pub(crate) fn take_join(&mut self, shared: Option<&Path>, folder: &Path) -> io::Result<()> {
        if !self.accepts_join {
            return Ok(());
        }
        if let Some(shared) = shared.filter(|_| folder.join(WIPE_MARKER).exists()) {
            crate::join::accept_offer(shared, folder)?;
        }
        self.add_join(folder)
    }

    /// Prepares the folder, so that the node can start in it.
    pub(crate) fn prepare(&self, folder: &Path, patcher: Patcher) -> Result<(), LaunchError> {
        let cannot = |what: &'static str| {
            move |error: io::Error| {
                let hint = if error.kind() == ErrorKind::PermissionDenied { VOLUME_HINT } else { "" };
                format!("cannot {what} in {}: {error}{hint}", folder.display())
            }
        };
        if folder.join(WIPE_MARKER).exists() {
            wipe(folder).map_err(cannot("delete the node's data"))?;
            eprintln!("netsplit: this node starts without its data");
        }
        home::record_unset_variables(folder).map_err(cannot("create a file"))?;
        let is_new = !folder.join("data").exists();
        let has_result = folder.join(RESULT_WRITTEN).exists();
        let wanted = self.files.iter().filter(|file| !has_result || folder.join(&file.path).exists());
        let (folders, files): (Vec<&File>, Vec<&File>) =
            wanted.partition(|file| file.mode & nix::libc::S_IFDIR != 0);
        for below in folders.into_iter().filter(|_| !has_result) {
            let created = fs::DirBuilder::new()
                .recursive(true)
                .mode(below.mode & 0o777)
                .create(folder.join(&below.path));
            created.map_err(cannot("create a folder"))?;
        }
        for below in [RECORDS, "data"] {
            fs::create_dir_all(folder.join(below)).map_err(cannot("create a folder"))?;
        }
        home::isolate(&self.environment, folder)?;
        let mut patched = PatchedFiles::read(folder).map_err(cannot("read which files are patched"))?;
        for file in files.into_iter().filter(|file| !file.is_kept(folder)) {
            let written = patched.forget(&file.path).and_then(|()| file.write(folder));
            written.map_err(|error| format!("cannot write {}: {error}", file.path))?;
        }
        if !self.init.is_empty() && !folder.join(READY).exists() {
            forget(folder).map_err(cannot("record the start of `init`"))?;
            self.run_init(&self.init, folder, None)?;
            fs::rename(folder.join(WIPE_MARKER), folder.join(READY))
                .map_err(cannot("record the end of `init`"))?;
        }
        patched.update(&self.patches, patcher)?;
        let of_sidecars = self.sidecars.iter().map(|it| (it.name.as_str(), &it.init, Some(it)));
        for (name, init, sidecar) in of_sidecars.chain([(MAIN_PROCESS, &self.own_init, None)]) {
            let ready = folder.join(READY_SIDECARS).join(name);
            if init.is_empty() || ready.exists() {
                continue;
            }
            // A sidecar that is added later must not cost the node its data if its `init` fails.
            if is_new {
                forget(folder).map_err(cannot("record the start of `init`"))?;
            }
            self.run_init(init, folder, sidecar)?;
            write_atomically(folder, &ready, 0o644, &[])
                .and_then(|()| remove(&folder.join(WIPE_MARKER)))
                .map_err(cannot("record the end of `init`"))?;
        }
        Ok(())
    }

    fn run_init(
        &self,
        commands: &[Vec<String>],
        folder: &Path,
        sidecar: Option<&Sidecar>,
    ) -> Result<(), LaunchError> {
        let mut container = sidecar.and_then(Container::of);
        interposition::settle().map_err(|error| format!("cannot start `init`: {error}"))?;
        for (step, words) in (1..).zip(commands) {
            let command = self.command_line(words, folder, sidecar);
            let status = match &mut container {
                Some(container) => container.run(&command)?,
                None => command.build()?.status().map_err(|error| not_started(&words[0], &error))?,
            };
            if !status.success() {
                // The arguments may be secret. `compare` identifies this failure by its text.
                return Err(format!("step {step} (`{}`) of `init` has failed ({status})", words[0]).into());
            }
        }
        Ok(())
    }

    fn command_line(&self, words: &[String], folder: &Path, sidecar: Option<&Sidecar>) -> CommandLine {
        let image_of = sidecar.filter(|sidecar| sidecar.image.is_some()).map(|sidecar| sidecar.name.clone());
        CommandLine { image_of, ..CommandLine::in_folder(words, &self.environment, folder) }
    }

    pub(crate) fn command_of(&self, words: &[String], folder: &Path) -> Result<Command, String> {
        self.command_line(words, folder, None).build().map_err(|error| error.message)
    }
}

impl File {
    /// Returns the marker that follows the files of a ceremony's result. They are the node's first data, such as
    /// a database, so once the marker is written, a file that the node deletes does not come back.
    ///
    /// It is an ordinary file, because the launcher in a pod of an earlier release rejects unknown records.
    pub fn end_of_result() -> Self {
        Self { path: RESULT_WRITTEN.to_owned(), mode: 0o600, contents: Vec::new() }
    }

    /// Returns whether the file in the node's folder stays as it is. Changes that `init` or the node has made
    /// to it are kept until the launch file specifies different contents. A private file is never overwritten,
    /// because it is a key or the record of what the node has signed.
    fn is_kept(&self, folder: &Path) -> bool {
        let specified = folder.join(SPECIFIED_FILES).join(&self.path);
        folder.join(&self.path).exists()
            && (is_private(self.mode) || fs::read(specified).is_ok_and(|before| before == self.contents))
    }

    fn write(&self, folder: &Path) -> io::Result<()> {
        write_atomically(folder, &folder.join(&self.path), self.mode, &self.contents)?;
        if is_private(self.mode) {
            return Ok(());
        }
        write_atomically(folder, &folder.join(SPECIFIED_FILES).join(&self.path), self.mode, &self.contents)
    }
}

pub(crate) fn is_private(mode: u32) -> bool {
    mode.trailing_zeros() >= 6
}

/// Replaces a file below the node's folder. The file never has wider permissions than `mode`.
pub(crate) fn write_atomically(folder: &Path, path: &Path, mode: u32, contents: &[u8]) -> io::Result<()> {
    // This also makes the `init` of a sidecar durable, which is attached if it runs in its own container.
    interposition::settle()?;
    fs::create_dir_all(path.parent().unwrap_or(folder))?;
    let new = folder.join(RECORDS).join("new");
    remove(&new)?;
    fs::File::options().write(true).create_new(true).mode(mode).open(&new)?.write_all(contents)?;
    fs::rename(new, path)
}

pub(crate) fn current_folder() -> Result<PathBuf, String> {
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
pub(crate) fn find(program: &str) -> PathBuf {
    search(Path::new(program)).unwrap_or_else(|| program.into())
}

pub(crate) fn not_started(program: &str, error: &io::Error) -> LaunchError {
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

pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    }
}

/// Deletes the node's data. The marker that requests this is removed last, so that the next launcher starts
/// over if this one is killed in the middle.
fn wipe(folder: &Path) -> io::Result<()> {
    interposition::settle()?;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name() != RECORDS && entry.file_name() != "lost+found" {
            remove(&entry.path())?;
        }
    }
    [
        READY,
        READY_SIDECARS,
        SPECIFIED_FILES,
        RESULT_WRITTEN,
        patches::RECORD,
        home::UNSET_VARIABLES,
        WIPE_MARKER,
    ]
    .into_iter()
    .try_for_each(|record| remove(&folder.join(record)))
}

/// Makes the node in this folder start without its data the next time.
pub fn forget(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder.join(RECORDS))?;
    fs::write(folder.join(WIPE_MARKER), "")
}

/// Launches the node of a launch file in the current folder. If the node is killed by a signal, this process
/// raises the same signal. Otherwise, the node's exit code is returned.
pub fn run(file: &Path, patcher: Patcher) -> Result<u8, LaunchError> {
    let mut launch = Launch::read(file)?;
    let folder = current_folder()?;
    launch
        .take_join(shared_folder().as_deref(), &folder)
        .map_err(|error| format!("cannot read what the node has got for its `join`: {error}"))?;
    launch.upgrade(Upgrade::from_environment()?);
    if !launch.is_laid_out {
        launch.prepare(&folder, patcher)?;
    }
    let awaited = |port: Option<u16>| port.map(|port| (port, launch.port_limit()));
    let mut members = Vec::new();
    for sidecar in &launch.sidecars {
        let command = launch.command_line(&sidecar.command, &folder, Some(sidecar));
        let mut member = Member::new(&sidecar.name, command, awaited(sidecar.port))?;
        member.container = Container::of(sidecar);
        members.push(member);
    }
    members.push(Member::new(
        MAIN_PROCESS,
        launch.command_line(&launch.command, &folder, None),
        awaited(launch.own_port),
    )?);
    supervise(members, launch.grace.unwrap_or(GRACE))
}

/// Works like [`run`] for a node that needs nothing but its command, and that inherits the environment.
pub fn run_command(words: &[String]) -> Result<u8, LaunchError> {
    let command = CommandLine { words: words.to_vec(), ..CommandLine::default() };
    supervise(vec![Member::new(MAIN_PROCESS, command, None)?], GRACE)
}

fn supervise(members: Vec<Member>, grace: Duration) -> Result<u8, LaunchError> {
    launcher::run(members, grace, shared_folder().as_deref()).map(exit_like)
}

/// Returns the folder that the launcher shares with its backend.
fn shared_folder() -> Option<PathBuf> {
    std::env::var_os(processes::FOLDER_VARIABLE).map(PathBuf::from)
}

/// Mirrors the node's exit status, so that the launcher's parent sees what it would have seen of the node.
fn exit_like(status: ExitStatus) -> u8 {
    if let Some(signal) = status.signal().and_then(|number| Signal::try_from(number).ok()) {
        // The first process of a container survives this, and then exits with a shell's code for the signal.
        die_by(signal).ok();
    }
    let code = status.code().unwrap_or(BY_SIGNAL + status.signal().unwrap_or_default());
    u8::try_from(code).unwrap_or(u8::MAX)
}

#[allow(unsafe_code, reason = "Rust's runtime handles SIGSEGV and SIGBUS, and ignores SIGPIPE")]
fn die_by(signal: Signal) -> nix::Result<()> {
    // The launcher's core dump would replace that of the node.
    prctl::set_dumpable(false)?;
    if signal != Signal::SIGKILL {
        // SAFETY: this installs no handler, and the previous one is not called.
        unsafe { signal::signal(signal, SigHandler::SigDfl) }?;
    }
    SigSet::from_iter([signal]).thread_unblock()?;
    signal::raise(signal)
}

#[cfg(test)]
mod tests;
