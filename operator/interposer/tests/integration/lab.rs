//! A listener with a temporary folder, and the programs that run under it.

use std::{
    ffi::OsStr,
    fs::{self, Permissions},
    io::{self, BufRead as _, BufReader, Write as _},
    os::{
        fd::OwnedFd,
        unix::{fs::PermissionsExt as _, net::UnixStream, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::{Child, Command},
    thread,
    time::{Duration, Instant},
};

use netsplit_interposer::{
    Client, Config, Listener, power_off,
    protocol::{Request, Role, Status},
};
use nix::unistd::geteuid;
use tempfile::TempDir;

pub const PATIENCE: Duration = Duration::from_mins(1);
pub const LEASE: Duration = Duration::from_hours(1);
pub const LISTENER: &str = env!("CARGO_BIN_EXE_netsplit-interposer");
pub const OLD: &[u8] = &[b'o'; 8192];
/// What `guests/files.c` writes.
pub const NEW: &[u8] = &[b'n'; 8192];
const NOBODY: u32 = 65534;

/// The disk and the clock are both enabled. Neither the listener nor its guests have privileges.
pub struct Lab {
    pub listener: Listener,
    pub config: Config,
    pub data: PathBuf,
    folder: TempDir,
}

impl Lab {
    pub fn new() -> Self {
        Self::with(|_| {})
    }

    pub fn with(adjust: impl FnOnce(&mut Config)) -> Self {
        let folder = shared_folder(&std::env::temp_dir());
        let path = |name| folder.path().join(name);
        let mut config = Config {
            data: Some(shared_folder(folder.path()).keep()),
            clock: true,
            ..Config::new(path("socket"), path("state"))
        };
        adjust(&mut config);
        // Another user may be unable to reach the build folder. A copy by this process would race with the
        // forks of other tests (ETXTBSY).
        run(Command::new("cp").arg(LISTENER).arg(path("listener")));
        let listener = Listener::start(unprivileged(path("listener")), &config, PATIENCE).unwrap();
        Self { listener, data: config.data.clone().unwrap_or_else(|| path("")), config, folder }
    }

    /// Keeps the node's data in `disk`.
    pub fn on(disk: &Path) -> Self {
        Self::with(|config| {
            config.data = Some(disk.into());
            config.state = disk.join("state");
        })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn compile(&self, name: &str, flags: &[&str]) -> PathBuf {
        let program = self.path(name);
        if !program.exists() {
            run(Command::new("cc")
                .args(flags)
                .args(["-pthread", "-o"])
                .arg(&program)
                .arg(source(&format!("{name}.c"))));
        }
        program
    }

    pub fn start(&self, program: impl AsRef<OsStr>, args: &[&str]) -> Guest {
        let mut command = unprivileged(program);
        command.args(args).current_dir(&self.data);
        Guest::start(command, Some(&self.listener.client))
    }

    /// Starts `guests/files.c`, and runs a script in it.
    pub fn script(&self, script: &str) -> Guest {
        let mut guest = self.start(self.compile("files", &[]), &[]);
        guest.run(script);
        guest
    }

    pub fn request(&self, request: Request) -> Status {
        self.listener.client.request(request).unwrap()
    }

    pub fn status(&self) -> Status {
        self.request(Request::Status)
    }

    pub fn power_off(&self, torn_seed: Option<u64>, kill: impl FnOnce() -> io::Result<()>) -> Status {
        power_off(std::slice::from_ref(&self.listener.client), torn_seed, || kill().unwrap()).unwrap()
    }

    /// Cuts the power without blocking syncs first.
    pub fn cut(&self, guest: &mut Guest, torn_seed: Option<u64>) -> Status {
        guest.kill().unwrap();
        until(|| self.status().attached == 0);
        self.request(Request::PowerLoss { torn_seed })
    }

    pub fn put(&self, name: &str, contents: &[u8]) {
        put(&self.data.join(name), contents);
    }

    pub fn left(&self, name: &str) -> &'static str {
        left(&self.data.join(name))
    }
}

/// A program that answers each line with a number.
pub struct Guest {
    pub process: Child,
    stream: BufReader<UnixStream>,
}

impl Guest {
    pub fn start(command: Command, listener: Option<&Client>) -> Self {
        Self::named("node", command, listener)
    }

    pub fn named(name: &str, mut command: Command, listener: Option<&Client>) -> Self {
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_read_timeout(Some(PATIENCE)).unwrap();
        command.stdin(OwnedFd::from(theirs.try_clone().unwrap())).stdout(OwnedFd::from(theirs));
        if let Some(listener) = listener {
            listener.attach(&mut command, Role::Node, name).unwrap();
        }
        let process = command.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        Self { process, stream: BufReader::new(ours) }
    }

    pub fn send(&mut self, line: &str) {
        writeln!(self.stream.get_mut(), "{line}").unwrap();
    }

    pub fn lines(&mut self) -> impl Iterator<Item = String> {
        (&mut self.stream).lines().map(Result::unwrap)
    }

    pub fn ask(&mut self, line: &str) -> i64 {
        self.send(line);
        self.lines().next().unwrap_or_else(|| panic!("the guest has exited at {line:?}")).parse().unwrap()
    }

    /// Runs commands that are separated by commas. Each must succeed, unless it starts with `!`.
    pub fn run(&mut self, script: &str) {
        for command in script.split(", ") {
            let errno = self.ask(command.trim_start_matches('!'));
            assert_eq!(errno != 0, command.starts_with('!'), "{command} of {script:?} has errno {errno}");
        }
    }

    pub fn kill(&mut self) -> io::Result<()> {
        self.process.kill()?;
        self.process.wait().map(drop)
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.kill().unwrap();
    }
}

pub fn unprivileged(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

/// Returns a folder that the guests can write to.
pub fn shared_folder(parent: &Path) -> TempDir {
    let folder = tempfile::Builder::new().prefix("interposer").tempdir_in(parent).unwrap();
    hand_over(folder.path());
    folder
}

/// Returns a folder in memory, for tests whose syncs would otherwise keep the machine's disk busy.
pub fn memory_folder() -> TempDir {
    shared_folder(Path::new("/dev/shm"))
}

pub fn put(path: &Path, contents: &[u8]) {
    fs::write(path, contents).unwrap();
    hand_over(path);
}

fn hand_over(path: &Path) {
    fs::set_permissions(path, Permissions::from_mode(0o700)).unwrap();
    if geteuid().is_root() {
        std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY)).unwrap();
    }
}

pub fn left(path: &Path) -> &'static str {
    if path.exists() { describe(&fs::read(path).unwrap()) } else { "gone" }
}

pub fn describe(bytes: &[u8]) -> &'static str {
    match bytes {
        OLD => "old",
        NEW => "new",
        [] => "empty",
        _ if bytes == [0; NEW.len()] => "zeros",
        _ => "mixed",
    }
}

pub fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/integration/guests").join(name)
}

pub fn run(command: &mut Command) {
    let exit = command.status().unwrap_or_else(|error| panic!("this test needs {command:?}: {error}"));
    assert!(exit.success(), "{command:?}: {exit}");
}

#[track_caller]
pub fn until(mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "the condition was not met in time");
        thread::sleep(Duration::from_millis(5));
    }
}
