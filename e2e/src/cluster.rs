//! A Kubernetes to run scenarios on: the one that `make test` holds for all of them, or one of this process's
//! own, which ends with the process.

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

use crate::programs::{QUIET_HOST, programs};

pub use namespace::Namespace;
pub use volume::{Claim, Volume};

/// Names an existing cluster to use instead of one of our own. Without it no user's cluster is touched.
const THEIRS: &str = "NETSPLIT_KUBECONFIG";
/// Where such a cluster finds the images, without the image's name: `registry.example/team`.
const THEIR_IMAGES: &str = "NETSPLIT_IMAGE_REGISTRY";
/// The images' tag, unless it is the version as in the chart; images.sh makes ours under it.
const TAG: &str = "NETSPLIT_IMAGE_TAG";
/// The kubeconfig of the cluster that scripts/test.sh holds for all tests, with the images of the binaries
/// under test.
const KEPT: &str = "NETSPLIT_HELD_CLUSTER";
/// The slot of our own cluster on this machine, 0 (the default) to 15.
const SLOT: &str = "NETSPLIT_CLUSTER_SLOT";
/// Set: its pods have addresses of IPv6, too.
const IPV6: &str = "NETSPLIT_CLUSTER_IPV6";
/// The variables that choose its Kubernetes and its Helm, and their oldest values.
const OLDEST: [(&str, &str); 2] = [("NETSPLIT_CLUSTER_VERSION", "1.29"), ("NETSPLIT_CLUSTER_HELM", "3")];

/// A Kubernetes that answers and knows the images of the binaries under test.
#[derive(Debug)]
pub struct Cluster {
    kubeconfig: PathBuf,
    /// Folder of kubectl and helm; `None` takes them from the PATH.
    programs: Option<PathBuf>,
    images: Images,
    /// Which of this machine's clusters it is; `None` for a user's own.
    slot: Option<u8>,
    /// `None` if scripts/test.sh holds it, or a user.
    owner: Option<Owner>,
}

/// What a pod runs.
#[derive(Clone, Debug)]
pub struct Images {
    pub node: String,
    /// The operator's and the agent's.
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

/// The script that keeps our own cluster up until its standard input ends: also when this process is killed.
#[derive(Debug)]
struct Owner {
    script: Child,
    /// `None` once released.
    stdin: Option<ChildStdin>,
}

impl Cluster {
    /// The cluster of most scenarios. Panics, saying why, if this machine can run none.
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

    /// Whether scenarios run on a cluster of our own. On a user's cluster, those that need more than its API
    /// server are left out: this notes the scenario as skipped, with the reason.
    pub fn is_ours_or(why: &str) -> bool {
        let is_ours = their_kubeconfig().is_none();
        if !is_ours {
            netsplit_testkit::skipped(&format!("on your cluster, since {why}"));
        }
        is_ours
    }

    /// Whether it was started for these tests, and ends with them. A user's cluster does not, and neither does one from
    /// `make cluster-up`.
    pub fn is_temporary(&self) -> bool {
        // cluster.sh records the process that will take the cluster down.
        self.slot.is_some() && self.kubeconfig.with_file_name("holder").exists()
    }

    /// Of Kubernetes 1.34, 34.
    pub fn minor_version(&self) -> u32 {
        let printed = self.ok(self.kubectl(&["version"]));
        let minor = printed
            .split_once("Server Version: v1.")
            .and_then(|(_, rest)| rest.split('.').next()?.parse().ok());
        minor.unwrap_or_else(|| panic!("kubectl names no version: {printed}"))
    }

    /// Whether it is 1.`minor` or newer. Otherwise this notes the scenario as skipped, with the reason.
    pub fn is_at_least_or(&self, minor: u32, why: &str) -> bool {
        let found = self.minor_version();
        if found < minor {
            netsplit_testkit::skipped(&format!("on 1.{found}, since {why}"));
        }
        found >= minor
    }

    /// A cluster of our own; each slot from 0 to 15 is one. It ends when this is dropped, unless it was up
    /// before.
    pub fn up(slot: u8) -> Result<Self, String> {
        Self::start_owned(slot, Command::new(tool("cluster.sh")).env_remove(IPV6))
    }

    /// The same with pods of both families.
    pub fn dual_stack(slot: u8) -> Result<Self, String> {
        Self::start_owned(slot, Command::new(tool("cluster.sh")).env(IPV6, "1"))
    }

    /// The same with the oldest Kubernetes and Helm that the docs name. None, and the scenario is noted as
    /// skipped, if they cannot be installed here.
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

    /// `kubectl`, not started yet.
    pub fn kubectl(&self, arguments: &[&str]) -> Command {
        self.client("kubectl", arguments)
    }

    /// `helm`, not started yet.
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
        demand(&command_line(&command), &run(&mut command, None))
    }

    /// Applies objects, which must be accepted.
    pub fn apply(&self, yaml: &str) -> String {
        let mut command = self.kubectl(&["apply", "-f", "-"]);
        let ended = run(&mut command, Some(yaml));
        demand(&format!("kubectl apply of\n{yaml}"), &ended)
    }

    /// `helm install` or `upgrade` of the chart, not started yet; it waits until that is done. Values are
    /// each `name=value`; what was set before and is not set again is as in the beginning.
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

    /// The requests of service accounts to the API server of our own cluster, a line of JSON each.
    pub fn audit_log(&self) -> PathBuf {
        self.kubeconfig.with_file_name("log").join("audit.log")
    }

    /// Starts one part of our own cluster (`apiserver`, `kubelet`, ...), or ends it as a crash does.
    pub fn part(&self, verb: &str, part: &str) {
        self.ok(self.script(&[verb, part]));
    }

    /// Makes an image of one program with its libraries, and loads it into our own cluster. Returns its name.
    pub fn image_of(&self, program: &Path, user: &str) -> String {
        self.image_with(&[program], user)
    }

    /// The same with several programs.
    pub fn image_with(&self, programs: &[&Path], user: &str) -> String {
        let name = |program: &&Path| {
            program.file_name().expect("a program has a name").to_string_lossy().into_owned()
        };
        let image = format!("localhost/{}:test", programs.iter().map(name).collect::<Vec<_>>().join("-"));
        let folder = tempfile::tempdir().expect("a temporary directory");
        let archive = folder.path().join("image.tar").display().to_string();
        let mut make = Command::new("python3");
        make.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/image.py"));
        make.args([&archive, &image]);
        make.args(programs.iter().map(|program| format!("{}=/{}", program.display(), name(program))));
        make.args(["--entry", "/unused", "--user", user]);
        let is_dynamic = Command::new("ldd").args(programs).output().is_ok_and(|ldd| ldd.status.success());
        make.args(is_dynamic.then_some("--libraries"));
        self.ok(make);
        self.ok(self.script(&["import", &archive]));
        image
    }

    /// Gives an image of our own cluster a second name, under which it counts as newly loaded.
    pub fn tag(&self, image: &str, name: &str) {
        self.ok(self.script(&["tag", image, name]));
    }

    /// Starts the deletion of an object. A failure is only printed, because this is called while a scenario unwinds.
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

    /// Takes down what is left of the cluster of a slot, if anything is.
    pub fn clear(slot: u8) {
        let ended = run(Command::new(tool("cluster.sh")).arg("down").env(SLOT, slot.to_string()), None);
        demand("cluster.sh down", &ended);
    }

    /// Kills the cluster's holder, as when a test run is killed: the cluster stays up until the next run.
    pub fn abandon(mut self) {
        let mut owner = self.owner.take().expect("a user's own cluster has no holder");
        owner.script.kill().expect("the holder runs until its input ends");
        owner.script.wait().expect("a child can be waited for");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(owner) = &mut self.owner {
            // The script ends when its input does.
            drop(owner.stdin.take());
            if let Err(error) = owner.script.wait() {
                eprintln!("cannot wait for the end of the cluster: {error}");
            }
        }
    }
}

/// The kubeconfig of a user's cluster, if one is to be used.
fn their_kubeconfig() -> Option<PathBuf> {
    env::var_os(THEIRS).filter(|file| !file.is_empty()).map(PathBuf::from)
}

/// The kubeconfig of the cluster that is held for all tests, if one is.
fn kept_kubeconfig() -> Option<PathBuf> {
    env::var_os(KEPT).filter(|file| !file.is_empty()).map(PathBuf::from)
}

/// The slot of this test run's cluster; a run at the same time needs another one.
fn own_slot() -> Result<u8, String> {
    match env::var(SLOT) {
        Ok(slot) => slot.parse().map_err(|_| format!("{SLOT}={slot} is no number from 0 to 15")),
        Err(_) => Ok(0),
    }
}

/// A script of this crate's `cluster` folder.
fn tool(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster").join(name)
}

/// Archives of the binaries under test, beside them.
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

fn demand(what: &str, ended: &Output) -> String {
    let (out, err) = (String::from_utf8_lossy(&ended.stdout), String::from_utf8_lossy(&ended.stderr));
    assert!(ended.status.success(), "{what}: {}\n{out}{err}", ended.status);
    out.into_owned()
}

fn command_line(command: &Command) -> String {
    let words: Vec<OsString> =
        std::iter::once(command.get_program()).chain(command.get_args()).map(ToOwned::to_owned).collect();
    words.join(" ".as_ref()).to_string_lossy().into_owned()
}
