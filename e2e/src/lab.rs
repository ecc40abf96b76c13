//! Runs testnets in a temporary folder, and leaves nothing behind.

use std::{
    env, fs,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{
        OnceLock,
        mpsc::{self, RecvTimeoutError},
    },
    time::{Duration, Instant},
};

use netsplit_testkit::{until, until_some};
use nix::{sys::signal::Signal, unistd::geteuid};
use parking_lot::{Mutex, MutexGuard};
use tempfile::TempDir;

use crate::{
    cluster::Cluster,
    exit,
    images::{ImageFile, archive_command, output_of},
    outcome::{Link, Outcome, Status},
    process::{self, Kind, Process, kill},
    programs::{QUIET_HOST, programs},
};

/// The time limit of a single command, so that a hung command does not hang the suite.
const COMMAND_LIMIT: Duration = Duration::from_mins(4);

/// The folder in the working directory to which experiments write their reports.
const REPORT: &str = "report";

/// The folder that comes first in the `PATH` of commands. Its `docker` and `podman` hide those of the machine.
const ENGINES: &str = "engines";

/// The lock that serializes the scenarios of one process. .config/nextest.toml sets how many processes run.
static ALONE: Mutex<()> = Mutex::new(());

/// One scenario's programs, files and testnets. Dropping it kills its processes and deletes its files.
#[derive(Debug)]
pub struct Lab {
    programs: PathBuf,
    /// The lab's directory. Its path is short, because it contains Unix sockets.
    root: TempDir,
    user: Option<u32>,
    /// The kubeconfig and the namespace that commands target, or `None` for this machine.
    on: Option<(PathBuf, String)>,
    /// The environment variables that every command gets.
    environment: Vec<(&'static str, PathBuf)>,
    /// Whether netsplit measures the host, and competes with the busy loops that the scenario starts.
    is_on_the_real_host: bool,
    _alone: MutexGuard<'static, ()>,
}

/// A command that has ended.
#[derive(Clone, Debug)]
pub struct Ended {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
    pub took: Duration,
}

impl Lab {
    /// Creates a lab for the user who runs the tests. Panics if this machine cannot run testnets.
    pub fn new() -> Self {
        static CHECKED: OnceLock<Option<String>> = OnceLock::new();
        let lab = Self::at(programs(), None);
        Self::assert_supported(CHECKED.get_or_init(|| lab.doctor()).as_ref());
        lab
    }

    /// Creates a lab in which netsplit measures the real host. In all other labs it assumes a quiet host, so
    /// that a missed limit is Failed however busy the machine is.
    pub fn on_the_real_host() -> Self {
        let mut lab = Self::new();
        lab.is_on_the_real_host = true;
        lab
    }

    /// Creates a lab with its own programs. `prepare` gets the folder of the original programs, and the
    /// folder in which it must create `netsplit` and `netsplit-node`.
    pub fn with_programs(prepare: impl FnOnce(&Path, &Path)) -> Self {
        let mut lab = Self::new();
        let own = lab.root.path().join("bin");
        fs::create_dir(&own).expect("the lab's directory is writable");
        prepare(&lab.programs, &own);
        lab.programs = own;
        lab
    }

    /// Creates a lab that can run CometBFT, which is built on first use.
    pub fn with_cometbft() -> Self {
        let program = crate::cometbft();
        let mut lab = Self::new();
        lab.set("NETSPLIT_COMETBFT", &program);
        lab.set("NETSPLIT_ABCI_CLI", &program.with_file_name("abci-cli"));
        lab
    }

    /// Lets commands on this machine use images. By default they use none, so that the `image` of a Chain
    /// never leads to a pull. A scenario that calls this names only images that it has made itself.
    #[must_use]
    pub fn with_images(mut self) -> Self {
        self.set("NETSPLIT_IMAGES", Path::new("auto"));
        self
    }

    /// Makes an image that has these files and their libraries, and imports it with `netsplit images load`.
    pub fn load_image(&self, image: &str, files: &[ImageFile<'_>], user: &str) {
        let archive = self.root.path().join("image.tar").display().to_string();
        output_of(&mut archive_command(&archive, image, files, user));
        self.ok(&["images", "load", &archive]);
        fs::remove_file(archive).expect("the lab's directory is writable");
    }

    /// Returns the folder of the lab's own image cache.
    pub fn image_cache(&self) -> PathBuf {
        self.root.path().join("image-cache")
    }

    /// Returns the only folder in which commands find credentials for registries.
    pub(crate) fn docker_config(&self) -> PathBuf {
        self.root.path().join("docker")
    }

    /// Replaces the lab's `docker` or `podman`, which otherwise has no images, with a script.
    pub(crate) fn replace_engine(&self, engine: &str, script: &str) {
        let path = self.root.path().join(ENGINES).join(engine);
        fs::remove_file(&path)
            .and_then(|()| fs::write(&path, script))
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o755)))
            .expect("the lab's directory is writable");
    }

    /// Sets a variable for every command from now on.
    pub fn set(&mut self, variable: &'static str, value: &Path) {
        self.environment.retain(|(name, _)| *name != variable);
        self.environment.push((variable, value.to_owned()));
    }

    /// Creates a lab for an unprivileged user. Panics if this machine cannot run testnets for such a user.
    pub fn unprivileged() -> Self {
        /// A user id that no system assigns to an account.
        const UNUSED_UID: u32 = 54_321;
        if !geteuid().is_root() {
            return Self::new();
        }
        let mut lab = Self::with_programs(|from, to| {
            // Only root may be able to read the originals.
            let copy = |from: &Path, to: &Path| {
                fs::copy(from, to).unwrap_or_else(|error| panic!("cannot copy {}: {error}", from.display()));
            };
            for program in ["netsplit", "netsplit-node"] {
                copy(&from.join(program), &to.join(program));
            }
            if let Some(library) = rocksdb_of(&from.join("netsplit-node")) {
                let folder = to.join("../lib/netsplit");
                fs::create_dir_all(&folder).expect("the lab's directory is writable");
                copy(&library, &folder.join("librocksdb.so"));
            }
        });
        lab.user = Some(UNUSED_UID);
        for dir in ["state", "work", "bin", ""] {
            let dir = lab.root.path().join(dir);
            fs::set_permissions(&dir, fs::Permissions::from_mode(0o755)).expect("the lab owns its directory");
            std::os::unix::fs::chown(&dir, lab.user, lab.user).expect("root may give a directory away");
        }
        Self::assert_supported(lab.doctor().as_ref());
        lab
    }

    /// Creates a lab whose commands target a namespace of a cluster. Whatever they leave there is deleted
    /// with the namespace.
    pub fn on(cluster: &Cluster, namespace: &str) -> Self {
        let mut lab = Self::at(programs(), None);
        lab.on = Some((cluster.kubeconfig().to_owned(), namespace.to_owned()));
        lab
    }

    fn at(programs: PathBuf, user: Option<u32>) -> Self {
        let alone = ALONE.lock();
        let root = tempfile::Builder::new().prefix("ns-e2e-").tempdir().expect("a temporary directory");
        for dir in ["state", "work", "docker", ENGINES] {
            fs::create_dir(root.path().join(dir)).expect("the lab's directory is writable");
        }
        for engine in ["docker", "podman"] {
            let path = root.path().join(ENGINES).join(engine);
            fs::write(&path, "#!/bin/sh\necho 'No such image' >&2\nexit 1\n")
                .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o755)))
                .expect("the lab's directory is writable");
        }
        Self {
            programs,
            root,
            user,
            on: None,
            environment: Vec::new(),
            is_on_the_real_host: false,
            _alone: alone,
        }
    }

    /// Runs `netsplit doctor`, and returns its output if the machine is missing something.
    fn doctor(&self) -> Option<String> {
        let doctor = self.run(&["doctor"]);
        (doctor.code != Some(0)).then(|| format!("{}{}", doctor.stdout, doctor.stderr))
    }

    fn assert_supported(lacking: Option<&String>) {
        if let Some(lacking) = lacking {
            panic!(
                "\n*** THIS MACHINE CANNOT RUN TESTNETS, SO NOTHING WAS PROVEN ***\n\
                 Run the tests as root or allow user namespaces:\n{lacking}"
            );
        }
    }

    /// Returns the folder in which testnets keep their state.
    pub fn state(&self) -> PathBuf {
        self.root.path().join("state")
    }

    /// Returns the working directory of the commands, which also contains their input files.
    pub fn work(&self) -> PathBuf {
        self.root.path().join("work")
    }

    /// Returns the namespace that commands target, or `None` on one machine.
    pub fn namespace(&self) -> Option<&str> {
        self.on.as_ref().map(|(_, namespace)| namespace.as_str())
    }

    /// Writes a file into the working directory; returns its name.
    pub fn write(&self, name: &str, text: &str) -> String {
        fs::write(self.work().join(name), text)
            .unwrap_or_else(|error| panic!("cannot write {name}: {error}"));
        name.to_owned()
    }

    /// Builds a `netsplit` command.
    pub fn netsplit(&self, arguments: &[&str]) -> Command {
        let mut command = self.command(&self.programs.join("netsplit"));
        if let Some((kubeconfig, namespace)) = &self.on {
            command.args(["--on", "kubernetes", "--namespace", namespace]).env("KUBECONFIG", kubeconfig);
        }
        command.args(arguments);
        command.env("NETSPLIT_WALLET", "wallet.json").env("NETSPLIT_PASSPHRASE", "scenario");
        command
    }

    /// Builds a command for any program that uses the lab's testnets.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.work()).env("NETSPLIT_STATE_DIR", self.state());
        if self.on.is_none() {
            command.env("NETSPLIT_IMAGES", "never");
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        self.hide_images_of_machine(&mut command);
        if let Some(user) = self.user {
            command.uid(user).gid(user).env("HOME", self.work());
        }
        if !self.is_on_the_real_host {
            command.env(QUIET_HOST.0, QUIET_HOST.1);
            process::start_in_own_session(&mut command);
        }
        command
    }

    /// Keeps a command from the machine's image cache, credentials, Docker and podman.
    fn hide_images_of_machine(&self, command: &mut Command) {
        let own = self.environment.iter().find(|(name, _)| *name == "PATH");
        let rest = own.map_or_else(|| env::var_os("PATH").unwrap_or_default(), |(_, path)| path.into());
        let mut path = self.root.path().join(ENGINES).into_os_string();
        path.push(":");
        path.push(rest);
        let config = self.docker_config();
        command.env("PATH", path).env("NETSPLIT_IMAGE_CACHE", self.image_cache());
        command.env("REGISTRY_AUTH_FILE", config.join("auth.json")).env_remove("DOCKER_AUTH_CONFIG");
        command.env("DOCKER_CONFIG", &config).env("XDG_CONFIG_HOME", &config);
    }

    /// Starts a command in the background.
    pub fn start(&self, arguments: &[&str]) -> Background {
        let file = |suffix: &str| {
            tempfile::Builder::new()
                .suffix(suffix)
                .tempfile_in(self.root.path())
                .and_then(|file| file.keep().map_err(|error| error.error))
                .unwrap_or_else(|error| panic!("cannot create a file for output: {error}"))
        };
        let ((out, stdout), (err, stderr)) = (file(".out"), file(".err"));
        let child = self
            .netsplit(arguments)
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {}: {error}", self.programs.display()));
        Background { child, what: arguments.join(" "), stdout, stderr, since: Instant::now(), ended: false }
    }

    /// Runs a command to completion, whatever its exit code is.
    pub fn run(&self, arguments: &[&str]) -> Ended {
        self.start(arguments).wait(COMMAND_LIMIT)
    }

    /// Runs a command that must succeed; returns what it printed.
    pub fn ok(&self, arguments: &[&str]) -> String {
        let ended = self.run(arguments);
        assert_eq!(ended.code, Some(0), "netsplit {}: {ended:#?}", arguments.join(" "));
        ended.stdout
    }

    /// Runs a command with `--json`, which must succeed, and returns its parsed output.
    pub fn json(&self, arguments: &[&str]) -> serde_json::Value {
        let printed = self.ok(&[arguments, &["--json"]].concat());
        serde_json::from_str(&printed).unwrap_or_else(|error| panic!("{arguments:?}: {error}\n{printed}"))
    }

    /// Runs an experiment file; returns its exit code and outcome. Its [report](Self::report) is kept.
    pub fn experiment(&self, file: &str) -> (i32, Outcome) {
        self.start(&["run", file, "--json", "--report", REPORT]).verdict()
    }

    /// Reads a file of the last experiment's report.
    pub fn report(&self, file: &str) -> String {
        let path = self.work().join(REPORT).join(file);
        fs::read_to_string(&path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
    }

    /// Runs an experiment file that must pass.
    pub fn passes(&self, file: &str) -> Outcome {
        let (code, outcome) = self.experiment(file);
        assert_eq!((code, outcome.verdict.phase.as_str()), (exit::PASSED, "Passed"), "{}", outcome.words());
        outcome
    }

    /// Returns the status of a testnet, or `None` if no testnet with this name is running.
    pub fn try_status(&self, testnet: &str) -> Option<Status> {
        let ended = self.run(&["status", "--json", "-t", testnet]);
        (ended.code == Some(0)).then(|| {
            serde_json::from_str(&ended.stdout)
                .unwrap_or_else(|error| panic!("status --json: {error}\n{}", ended.stdout))
        })
    }

    pub fn status(&self, testnet: &str) -> Status {
        self.try_status(testnet).unwrap_or_else(|| panic!("no testnet {testnet} runs"))
    }

    /// Returns the links that `netsplit links` prints.
    pub fn links(&self, testnet: &str) -> Vec<Link> {
        #[derive(serde::Deserialize)]
        struct Links {
            links: Vec<Link>,
        }
        let printed = self.ok(&["links", "-t", testnet, "--json"]);
        let links: Links = serde_json::from_str(&printed)
            .unwrap_or_else(|error| panic!("`netsplit links --json` is malformed ({error}): {printed}"));
        links.links
    }

    /// Waits until every node has a final block above `height`.
    pub fn above(&self, testnet: &str, height: u64, limit: Duration) -> Status {
        until_some(&format!("every node of {testnet} above height {height}"), limit, || {
            Some(self.status(testnet)).filter(|status| status.floor() > height)
        })
    }

    /// Keeps the lab's files, and returns their folder. Its processes are still killed.
    pub fn keep_files(&mut self) -> PathBuf {
        self.root.disable_cleanup(true);
        self.root.path().to_owned()
    }

    /// Returns all processes that run in this lab.
    pub fn processes(&self) -> Vec<Process> {
        process::of_state_dir(&self.state())
    }

    pub fn processes_of(&self, kind: Kind) -> Vec<Process> {
        self.processes().into_iter().filter(|process| process.kind == kind).collect()
    }

    /// Runs `during` while the link agent of the lab's only testnet, and each replacement of it, is stopped.
    pub fn while_agents_hang(&self, during: impl FnOnce()) {
        let sandbox = self.processes_of(Kind::Sandbox)[0].pid;
        let (running, has_ended) = mpsc::channel::<()>();
        std::thread::scope(|scope| {
            // A new agent must be stopped before its first report. This check is cheap enough to make every
            // 2 ms.
            scope.spawn(move || {
                while has_ended.recv_timeout(Duration::from_millis(2)) == Err(RecvTimeoutError::Timeout) {
                    for child in process::children_of(sandbox) {
                        if process::kind_of(child) == Some(Kind::Agent) {
                            kill(child, Signal::SIGSTOP);
                        }
                    }
                }
            });
            during();
            drop(running);
        });
    }

    /// Waits until no process of this lab is left.
    pub fn wait_until_empty(&self, limit: Duration) {
        until("no process is left", limit, || {
            let left = self.processes();
            left.is_empty()
        });
    }

    /// Asserts that no process is running, and that no testnet has left a file.
    pub fn assert_nothing_left(&self) {
        assert!(self.processes().is_empty(), "left running: {:#?}", self.processes());
        let left = self.files_of_testnets();
        assert!(left.is_empty(), "left on disk: {left:?}");
    }

    /// Returns the entries of the state directory, except for the reports of runs that did not pass.
    pub fn files_of_testnets(&self) -> Vec<PathBuf> {
        fs::read_dir(self.state())
            .expect("the lab's directory is readable")
            .map(|entry| entry.expect("the lab's directory is readable").path())
            .filter(|path| !path.ends_with("_reports"))
            .collect()
    }

    /// Returns the supervisors' logs, which are printed after a failure.
    fn logs(&self) -> String {
        let Ok(entries) = fs::read_dir(self.state()) else { return String::new() };
        let logs =
            entries.filter_map(|entry| fs::read_to_string(entry.ok()?.path().join("netsplit.log")).ok());
        logs.collect::<Vec<_>>().join("\n")
    }
}

impl Default for Lab {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("supervisors' logs:\n{}", self.logs());
        }
        // A stopped process does not react to a request to exit.
        for process in self.processes() {
            kill(process.pid, Signal::SIGCONT);
        }
        for process in self.processes() {
            kill(process.pid, Signal::SIGKILL);
        }
        let deadline = Instant::now() + Duration::from_secs(10);
        while !self.processes().is_empty() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// A running command, which is killed when this value is dropped.
#[derive(Debug)]
pub struct Background {
    child: Child,
    what: String,
    stdout: PathBuf,
    stderr: PathBuf,
    since: Instant,
    ended: bool,
}

impl Background {
    pub fn signal(&self, signal: Signal) {
        kill(self.child.id().cast_signed(), signal);
    }

    /// Counts the command's children, including those that have exited and are not reaped yet.
    pub fn children(&self) -> usize {
        process::children_of(self.child.id().cast_signed()).len()
    }

    /// Returns what the command has written to standard output so far.
    pub fn printed(&self) -> String {
        read(&self.stdout)
    }

    /// Returns what the command has written to standard error so far.
    pub fn progress(&self) -> String {
        read(&self.stderr)
    }

    /// Waits until the command has written `text` to standard output or standard error.
    pub fn wait_for(&mut self, text: &str, limit: Duration) {
        until(&format!("`{text}` from netsplit {}", self.what), limit, || {
            let found = [&self.stdout, &self.stderr].iter().any(|file| read(file).contains(text));
            if !found && let Some(status) = self.child.try_wait().expect("a child can be waited for") {
                self.ended = true;
                // The text may have been written just before the command exited.
                let (out, err) = (read(&self.stdout), read(&self.stderr));
                assert!(
                    out.contains(text) || err.contains(text),
                    "netsplit {} ended ({status}) without `{text}`:\n{out}\n{err}",
                    self.what
                );
                return true;
            }
            found
        });
    }

    /// Waits until the command exits.
    pub fn wait(mut self, limit: Duration) -> Ended {
        let what = format!("the end of netsplit {}", self.what);
        let status = until_some(&what, limit, || self.child.try_wait().expect("a child can be waited for"));
        self.ended = true;
        Ended {
            code: status.code(),
            stdout: read(&self.stdout),
            stderr: read(&self.stderr),
            took: self.since.elapsed(),
        }
    }

    /// Waits for the verdict of `run --json`, and returns the exit code and the outcome.
    pub fn verdict(self) -> (i32, Outcome) {
        let ended = self.wait(COMMAND_LIMIT);
        let outcome = serde_json::from_str(&ended.stdout)
            .unwrap_or_else(|error| panic!("the verdict is malformed ({error}): {ended:#?}"));
        eprintln!("{}", ended.stderr);
        (ended.code.unwrap_or(-1), outcome)
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if !self.ended {
            if std::thread::panicking() {
                eprintln!(
                    "netsplit {} was still running, and had written:\n{}",
                    self.what,
                    read(&self.stderr)
                );
            }
            // Killing fails only if the command has exited, and then it only has to be reaped.
            self.child.kill().ok();
            self.child.wait().ok();
        }
    }
}

fn read(file: &Path) -> String {
    fs::read(file).map_or_default(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the RocksDB library that a node loads, or `None` if RocksDB is linked statically.
fn rocksdb_of(program: &Path) -> Option<PathBuf> {
    let loads = Command::new("ldd").arg(program).output().expect("a machine that links programs has ldd");
    let loads = String::from_utf8_lossy(&loads.stdout).into_owned();
    let path = loads.lines().find_map(|line| line.trim().strip_prefix("librocksdb.so => "))?;
    Some(PathBuf::from(path.split(" (").next()?))
}
