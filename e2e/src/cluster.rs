//! Provides a Kubernetes cluster for the scenarios. It is either the one that `make test` keeps running for
//! all of them, or one that this process starts and that ends with it.

mod namespace;
mod volume;

use std::{
    env,
    ffi::OsString,
    io::{BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Output, Stdio},
    sync::OnceLock,
};

use crate::{
    images::{ImageFile, archive_command},
    programs::{QUIET_HOST, programs},
};

pub use namespace::Namespace;
pub use volume::{Claim, Volume};

/// The variable that names the kubeconfig of an existing cluster to use instead of our own. Unless it is set,
/// no user's cluster is touched.
const THEIRS: &str = "NETSPLIT_KUBECONFIG";
/// The variable that names the registry from which such a cluster pulls the images, such as
/// `registry.example/team`.
const THEIR_IMAGES: &str = "NETSPLIT_IMAGE_REGISTRY";
/// The variable that overrides the images' tag, which defaults to the version, as in the chart. images.sh
/// tags our images with it.
const TAG: &str = "NETSPLIT_IMAGE_TAG";
/// The variable that names the kubeconfig of the cluster that scripts/test.sh keeps running for all tests.
/// That cluster has the images of the binaries under test.
const KEPT: &str = "NETSPLIT_HELD_CLUSTER";
/// The variable that selects the slot of our own cluster on this machine, from 0 (the default) to 15.
const SLOT: &str = "NETSPLIT_CLUSTER_SLOT";
/// The variable that, if set, gives the cluster's pods IPv6 addresses as well.
const IPV6: &str = "NETSPLIT_CLUSTER_IPV6";
/// The variables that choose the cluster's Kubernetes and Helm versions, with the oldest supported values.
const OLDEST: [(&str, &str); 2] = [("NETSPLIT_CLUSTER_VERSION", "1.29"), ("NETSPLIT_CLUSTER_HELM", "3")];

/// A running Kubernetes cluster that has the images of the binaries under test.
#[derive(Debug)]
pub struct Cluster {
    kubeconfig: PathBuf,
    /// The folder that contains kubectl and helm. If it is `None`, they are found on the PATH.
    programs: Option<PathBuf>,
    images: Images,
    /// The cluster's slot on this machine, or `None` for a user's cluster.
    slot: Option<u8>,
    /// The script that owns the cluster, or `None` if scripts/test.sh or a user owns it.
    owner: Option<Owner>,
}

/// The images that the pods run.
#[derive(Clone, Debug)]
pub struct Images {
    pub node: String,
    /// The image of the operator and the link agent.
    pub netsplit: String,
    pub pull_policy: &'static str,
}

impl Images {
    fn of(registry: &str, pull_policy: &'static str) -> Self {
        let tag = env::var(TAG).unwrap_or_else(|_| env!("CARGO_PKG_VERSION").to_owned());
        let image = |name: &str| format!("{registry}/{name}:{tag}");
        Self { node: image("netsplit-node"), netsplit: image("netsplit"), pull_policy }
    }
}

/// The script that keeps our own cluster running until its standard input is closed, which also happens if
/// this process is killed.
#[derive(Debug)]
struct Owner {
    script: Child,
    /// The script's standard input, or `None` once it has been closed.
    stdin: Option<ChildStdin>,
}

impl Cluster {
    /// Returns the cluster that most scenarios use. Panics with the reason if this machine cannot run one.
    pub fn shared() -> &'static Self {
        static SHARED: OnceLock<Result<Cluster, String>> = OnceLock::new();
        SHARED.get_or_init(Self::find).as_ref().unwrap_or_else(|why| {
            panic!(
                "\n*** NO KUBERNETES TO TEST ON, SO NOTHING WAS PROVEN ***\n{why}\n\
                 Run as root after `make setup-cluster`, or name a cluster of yours: {THEIRS}=FILE"
            )
        })
    }

    fn find() -> Result<Self, String> {
        match (their_kubeconfig(), kept_kubeconfig()) {
            (Some(kubeconfig), _) => Self::theirs(kubeconfig),
            (None, Some(kubeconfig)) => Self::kept(kubeconfig),
            (None, None) => Self::up(own_slot()?),
        }
    }

    /// Returns whether the scenarios run on a cluster of our own. Scenarios that need more than the API
    /// server cannot run on a user's cluster, so in that case this reports the scenario as skipped, with the
    /// reason.
    pub fn is_ours_or(why: &str) -> bool {
        let is_ours = their_kubeconfig().is_none();
        if !is_ours {
            netsplit_testkit::skipped(&format!("on your cluster, since {why}"));
        }
        is_ours
    }

    /// Returns whether the cluster was started for these tests, and ends with them. That is not true of a
    /// user's cluster, or of one from `make cluster-up`.
    pub fn is_temporary(&self) -> bool {
        // cluster.sh records the process that will take the cluster down.
        self.slot.is_some() && self.kubeconfig.with_file_name("holder").exists()
    }

    /// Returns the server's minor version, such as 34 for Kubernetes 1.34.
    pub fn minor_version(&self) -> u32 {
        let printed = self.ok(self.kubectl(&["version"]));
        let minor = printed
            .split_once("Server Version: v1.")
            .and_then(|(_, rest)| rest.split('.').next()?.parse().ok());
        minor.unwrap_or_else(|| panic!("kubectl names no version: {printed}"))
    }

    /// Returns whether the server's version is at least 1.`minor`. If not, this reports the scenario as
    /// skipped, with the reason.
    pub fn is_at_least_or(&self, minor: u32, why: &str) -> bool {
        let found = self.minor_version();
        if found < minor {
            netsplit_testkit::skipped(&format!("on 1.{found}, since {why}"));
        }
        found >= minor
    }

    /// Starts a cluster of our own in a slot from 0 to 15. It is taken down when this value is dropped,
    /// unless it was already running.
    pub fn up(slot: u8) -> Result<Self, String> {
        Self::start_owned(slot, Command::new(tool("cluster.sh")).env_remove(IPV6))
    }

    /// Works like [`Self::up`], but the pods have both IPv4 and IPv6 addresses.
    pub fn dual_stack(slot: u8) -> Result<Self, String> {
        Self::start_owned(slot, Command::new(tool("cluster.sh")).env(IPV6, "1"))
    }

    /// Works like [`Self::up`], but uses the oldest Kubernetes and Helm that the docs name. If they cannot be
    /// installed here, this reports the scenario as skipped and returns `None`.
    pub fn oldest(slot: u8) -> Option<Result<Self, String>> {
        let path = env::var_os("PATH").unwrap_or_default();
        if !env::split_paths(&path).any(|folder| folder.join("micromamba").exists()) {
            netsplit_testkit::skipped(
                "Kubernetes 1.29 comes from conda-forge, and micromamba is not installed",
            );
            return None;
        }
        Some(Self::start_owned(slot, Command::new(tool("cluster.sh")).env_remove(IPV6).envs(OLDEST)))
    }

    fn start_owned(slot: u8, script: &mut Command) -> Result<Self, String> {
        let archives = make_images()?;
        let mut script = script
            .arg("hold")
            .args(["netsplit.tar", "netsplit-node.tar"].map(|name| archives.join(name)))
            .env(SLOT, slot.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| format!("cannot start cluster.sh: {error}"))?;
        let stdin = script.stdin.take();
        let answer = BufReader::new(script.stdout.take().expect("standard output is a pipe"));
        let mut cluster = Self {
            kubeconfig: PathBuf::new(),
            programs: None,
            images: Images::of("localhost", "Never"),
            slot: Some(slot),
            owner: Some(Owner { script, stdin }),
        };
        for line in answer.lines() {
            let line = line.map_err(|error| format!("cannot read the output of cluster.sh: {error}"))?;
            match line.split_once('=') {
                Some(("kubeconfig", path)) => cluster.kubeconfig = path.into(),
                Some(("programs", path)) => cluster.programs = Some(path.into()),
                _ if line == "ready" => return Ok(cluster),
                _ => {}
            }
        }
        Err("cluster.sh did not bring the cluster up; its output is above".to_owned())
    }

    fn kept(kubeconfig: PathBuf) -> Result<Self, String> {
        let beside = kubeconfig.with_file_name("folder-of-programs");
        let programs = std::fs::read_to_string(&beside)
            .map_err(|error| format!("{KEPT}: {}: {error}", beside.display()))?;
        let images = Images::of("localhost", "Never");
        Ok(Self {
            kubeconfig,
            programs: Some(programs.trim().into()),
            images,
            slot: Some(own_slot()?),
            owner: None,
        })
    }

    fn theirs(kubeconfig: PathBuf) -> Result<Self, String> {
        let registry = env::var(THEIR_IMAGES).map_err(|_| {
            format!("{THEIRS} is set, so {THEIR_IMAGES} must say where that cluster finds the images (registry.example/team)")
        })?;
        let images = Images::of(&registry, "IfNotPresent");
        let cluster = Self { kubeconfig, programs: None, images, slot: None, owner: None };
        let answer = run(&mut cluster.kubectl(&["get", "--raw", "/readyz"]), None);
        if answer.status.success() {
            Ok(cluster)
        } else {
            Err(format!(
                "the cluster of {THEIRS} does not answer: {}",
                String::from_utf8_lossy(&answer.stderr)
            ))
        }
    }

    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    pub fn images(&self) -> &Images {
        &self.images
    }

    /// Builds a `kubectl` command for this cluster.
    pub fn kubectl(&self, arguments: &[&str]) -> Command {
        self.client("kubectl", arguments)
    }

    /// Builds a `helm` command for this cluster.
    pub fn helm(&self, arguments: &[&str]) -> Command {
        self.client("helm", arguments)
    }

    fn client(&self, name: &str, arguments: &[&str]) -> Command {
        let program = self.programs.as_ref().map_or_else(|| name.into(), |folder| folder.join(name));
        let mut command = Command::new(program);
        command.args(arguments).env("KUBECONFIG", &self.kubeconfig).stdin(Stdio::null());
        // Scenarios start thousands of these short processes; without garbage collection each costs a third
        // less.
        command.env("GOGC", "off");
        command
    }

    /// Runs a command that must succeed; returns what it printed.
    pub fn ok(&self, mut command: Command) -> String {
        checked_stdout(&command_line(&command), &run(&mut command, None))
    }

    /// Applies objects, which must be accepted.
    pub fn apply(&self, yaml: &str) -> String {
        let mut command = self.kubectl(&["apply", "-f", "-"]);
        let ended = run(&mut command, Some(yaml));
        checked_stdout(&format!("kubectl apply of\n{yaml}"), &ended)
    }

    /// Builds a `helm install` or `helm upgrade` command for the chart, which waits for the rollout. Each
    /// value has the form `name=value`. A value that was set earlier and is not repeated returns to its
    /// default.
    pub fn helm_chart(&self, verb: &str, namespace: &str, values: &[&str]) -> Command {
        let (registry, image) = self.images.netsplit.rsplit_once('/').expect("registry/name:tag");
        let (_, tag) = image.rsplit_once(':').expect("name:tag");
        let ours = [
            format!("image.registry={registry}"),
            format!("image.tag={tag}"),
            format!("image.pullPolicy={}", self.images.pull_policy),
            format!("extraEnv[0].name={},extraEnv[0].value={}", QUIET_HOST.0, QUIET_HOST.1),
        ];
        let all = ours.iter().map(String::as_str).chain(values.iter().copied());
        let mut helm = self.helm(&[verb, "netsplit", "--namespace", namespace, "--wait", "--timeout=180s"]);
        helm.args(all.flat_map(|value| ["--set", value]));
        helm.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/netsplit"));
        helm
    }

    /// Returns the path of our own cluster's audit log, which has a line of JSON for each request by a
    /// service account.
    pub fn audit_log(&self) -> PathBuf {
        self.kubeconfig.with_file_name("log").join("audit.log")
    }

    /// Starts one component of our own cluster (`apiserver`, `kubelet`, ...), or stops it abruptly as in a
    /// crash.
    pub fn part(&self, verb: &str, part: &str) {
        self.ok(self.script(&[verb, part]));
    }

    /// Makes an image of one program with its libraries, and loads it into our own cluster. Returns its name.
    pub fn image_of(&self, program: &Path, user: &str) -> String {
        self.image_with(&[program], user)
    }

    /// Works like [`Self::image_of`] for several programs.
    pub fn image_with(&self, programs: &[&Path], user: &str) -> String {
        let name = |program: &&Path| {
            program.file_name().expect("a program has a name").to_string_lossy().into_owned()
        };
        let image = format!("localhost/{}:test", programs.iter().map(name).collect::<Vec<_>>().join("-"));
        let files: Vec<_> = programs.iter().map(|program| (*program, name(program))).collect();
        self.load_image(&image, &files, user);
        image
    }

    /// Makes an image that has each file or folder under the given name in its root folder, and loads it into
    /// our own cluster.
    pub fn load_image(&self, image: &str, files: &[ImageFile<'_>], user: &str) {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let archive = folder.path().join("image.tar").display().to_string();
        self.ok(archive_command(&archive, image, files, user));
        self.ok(self.script(&["import", &archive]));
    }

    /// Gives an image of our own cluster a second name, under which it counts as newly loaded.
    pub fn tag(&self, image: &str, name: &str) {
        self.ok(self.script(&["tag", image, name]));
    }

    /// Starts the deletion of an object. A failure is only printed, because this is called while a scenario
    /// unwinds.
    fn discard(&self, kind: &str, name: &str) {
        let ended = run(&mut self.kubectl(&["delete", kind, name, "--wait=false"]), None);
        if !ended.status.success() {
            eprintln!("cannot delete {kind} {name}: {}", String::from_utf8_lossy(&ended.stderr));
        }
    }

    fn script(&self, arguments: &[&str]) -> Command {
        let slot = self.slot.expect("the parts of a user's own cluster are not ours");
        let mut command = Command::new(tool("cluster.sh"));
        command.args(arguments).env(SLOT, slot.to_string());
        command
    }

    /// Takes down whatever is left of the cluster in a slot.
    pub fn clear(slot: u8) {
        let ended = run(Command::new(tool("cluster.sh")).arg("down").env(SLOT, slot.to_string()), None);
        checked_stdout("cluster.sh down", &ended);
    }

    /// Kills the script that owns the cluster, as happens when a test run is killed. The cluster stays up
    /// until the next run.
    pub fn abandon(mut self) {
        let mut owner = self.owner.take().expect("a user's own cluster has no holder");
        owner.script.kill().expect("the holder runs until its input ends");
        owner.script.wait().expect("a child can be waited for");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(owner) = &mut self.owner {
            // The script exits when its input is closed.
            drop(owner.stdin.take());
            if let Err(error) = owner.script.wait() {
                eprintln!("cannot wait for the end of the cluster: {error}");
            }
        }
    }
}

/// Returns the kubeconfig of a user's cluster, if one is to be used.
fn their_kubeconfig() -> Option<PathBuf> {
    env::var_os(THEIRS).filter(|file| !file.is_empty()).map(PathBuf::from)
}

/// Returns the kubeconfig of the cluster that is kept running for all tests, if there is one.
fn kept_kubeconfig() -> Option<PathBuf> {
    env::var_os(KEPT).filter(|file| !file.is_empty()).map(PathBuf::from)
}

/// Returns the slot of this test run's cluster. Concurrent test runs need different slots.
fn own_slot() -> Result<u8, String> {
    match env::var(SLOT) {
        Ok(slot) => slot.parse().map_err(|_| format!("{SLOT}={slot} is no number from 0 to 15")),
        Err(_) => Ok(0),
    }
}

/// Returns the path of a script in this crate's `cluster` folder.
fn tool(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster").join(name)
}

/// Builds the image archives of the binaries under test, next to those binaries, and returns their folder.
fn make_images() -> Result<PathBuf, String> {
    let folder = programs().join("images");
    if kept_kubeconfig().is_some() {
        return Ok(folder);
    }
    let made = run(Command::new(tool("images.sh")).arg(programs()).arg(&folder), None);
    if made.status.success() {
        Ok(folder)
    } else {
        Err(format!("images.sh: {}", String::from_utf8_lossy(&made.stderr)))
    }
}

/// Runs a command to its end. Panics if it cannot be started.
fn run(command: &mut Command, input: Option<&str>) -> Output {
    let line = command_line(command);
    let stdin = if input.is_some() { Stdio::piped() } else { Stdio::null() };
    let mut child = command
        .stdin(stdin)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {line}: {error}"));
    if let (Some(text), Some(mut stdin)) = (input, child.stdin.take()) {
        stdin.write_all(text.as_bytes()).unwrap_or_else(|error| panic!("{line} does not read: {error}"));
    }
    child.wait_with_output().unwrap_or_else(|error| panic!("cannot wait for {line}: {error}"))
}

fn checked_stdout(what: &str, ended: &Output) -> String {
    let (out, err) = (String::from_utf8_lossy(&ended.stdout), String::from_utf8_lossy(&ended.stderr));
    assert!(ended.status.success(), "{what}: {}\n{out}{err}", ended.status);
    out.into_owned()
}

fn command_line(command: &Command) -> String {
    let words: Vec<OsString> =
        std::iter::once(command.get_program()).chain(command.get_args()).map(ToOwned::to_owned).collect();
    words.join(" ".as_ref()).to_string_lossy().into_owned()
}
