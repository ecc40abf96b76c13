//! A testnet of small helper nodes, with the queries that scenarios need.

use std::{
    fs,
    future::Future,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Mutex,
    time::{Duration, Instant},
};

use netsplit_backend::{
    Backend, CutEvidence, CutRequest, ExecStdio, LinkSet, NodeArtifacts, NodeFile, NodePlace, NodeState,
};
use netsplit_backend_local::{LocalBackend, LocalConfig};
use netsplit_links::Family;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

/// The longest wait for a condition, on a loaded machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

pub(crate) struct Lab {
    pub(crate) backend: LocalBackend,
    pub(crate) places: Vec<NodePlace>,
    pub(crate) directory: Option<tempfile::TempDir>,
}

pub(crate) fn exe() -> String {
    std::env::current_exe().unwrap().to_str().unwrap().to_owned()
}

/// The address family of all labs. It can be global because scenarios run one after the other.
static FAMILY: Mutex<Family> = Mutex::new(Family::V4);

pub(crate) fn set_family(family: Family) {
    *FAMILY.lock().unwrap() = family;
}

pub(crate) fn family() -> Family {
    *FAMILY.lock().unwrap()
}

pub(crate) fn config(directory: PathBuf) -> LocalConfig {
    LocalConfig { family: family(), ..LocalConfig::new(directory).unwrap() }
}

impl Lab {
    pub(crate) async fn new(nodes: usize) -> Self {
        Self::with(nodes, &["node"]).await
    }

    pub(crate) async fn with(nodes: usize, command: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut lab = Self::at(directory.path().to_path_buf(), nodes, command).await;
        lab.directory = Some(directory);
        lab
    }

    pub(crate) async fn at(directory: PathBuf, nodes: usize, command: &[&str]) -> Self {
        Self::launch(config(directory), nodes, command).await
    }

    pub(crate) async fn launch(config: LocalConfig, nodes: usize, command: &[&str]) -> Self {
        let backend = LocalBackend::launch(config).await.expect("this machine runs no testnet");
        let names: Vec<String> = (0..nodes).map(|index| format!("n{index}")).collect();
        let places = backend.places(&names).unwrap();
        let artifacts = names.iter().map(|name| artifacts(name, command)).collect();
        backend.start(artifacts).await.unwrap();
        let lab = Self { backend, places, directory: None };
        if command == ["node"] {
            for node in 0..nodes {
                until("the node is ready", async || lab.log(node).contains("ready")).await;
            }
        }
        lab
    }

    pub(crate) fn log(&self, node: usize) -> String {
        fs::read_to_string(self.backend.log_path(&self.places[node].name)).unwrap_or_default()
    }

    pub(crate) fn name(&self, node: usize) -> &str {
        &self.places[node].name
    }

    pub(crate) fn address(&self, node: usize) -> IpAddr {
        self.places[node].address
    }

    /// Returns a node's `ADDRESS:PORT` for a command line.
    pub(crate) fn port(&self, node: usize, port: u16) -> String {
        SocketAddr::new(self.address(node), port).to_string()
    }

    /// Runs a subcommand of this program in a node's network.
    pub(crate) async fn run(&self, node: usize, arguments: &[&str]) -> Option<i32> {
        let null = || fs::File::options().read(true).write(true).open("/dev/null").unwrap().into();
        let stdio = ExecStdio {
            stdin: null(),
            stdout: null(),
            stderr: std::os::fd::AsFd::as_fd(&std::io::stderr()).try_clone_to_owned().unwrap(),
            tty: false,
        };
        let mut argv = vec![exe()];
        argv.extend(arguments.iter().map(|argument| (*argument).to_owned()));
        self.backend.exec(self.name(node), argv, stdio).await.unwrap().code
    }

    /// Checks whether a TCP connection from one node to another's port carries data.
    pub(crate) async fn tcp(&self, from: usize, to: usize, port: u16) -> bool {
        self.run(from, &["tcp", &self.port(to, port)]).await == Some(0)
    }

    /// Checks whether a datagram from one node reaches another's peer port. A second datagram follows on the
    /// same path to the API port, which is never cut. Once it has arrived, the first one has too, or never
    /// will.
    pub(crate) async fn udp(&self, from: usize, to: usize) -> bool {
        static NEXT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
        let token = format!("token-{}.", NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed));
        // A busy machine may lose one, so both are sent until the second has arrived.
        until("the datagram to the API port arrives", async || {
            for port in [26600, 26601] {
                self.run(from, &["udp", &self.port(to, port), &token]).await;
            }
            self.log(to).contains(&format!("udp 26601 {token}"))
        })
        .await;
        // Two threads write the log, so the first datagram's line may come later.
        let grace = Instant::now() + Duration::from_millis(100);
        while Instant::now() < grace {
            if self.log(to).contains(&format!("udp 26600 {token}")) {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        false
    }

    pub(crate) fn cut(&self, id: &str, link_sets: &[(&[usize], &[usize])], lease: Duration) -> CutRequest {
        let names = |nodes: &[usize]| nodes.iter().map(|node| self.name(*node).to_owned()).collect();
        let link_sets =
            link_sets.iter().map(|(from, to)| LinkSet { from: names(from), to: names(to) }).collect();
        CutRequest { id: id.to_owned(), link_sets, lease }
    }

    /// Returns the latest evidence of a cut.
    pub(crate) async fn evidence(&self, id: &str) -> CutEvidence {
        let all = self.backend.cuts().await.unwrap();
        all.into_iter().rfind(|evidence| evidence.id == id).expect("the cut is known")
    }

    pub(crate) async fn until_proven(&self, id: &str) -> CutEvidence {
        until("the cut is proven", async || {
            self.backend.renew().await.unwrap();
            self.evidence(id).await.proof.is_proven()
        })
        .await;
        self.evidence(id).await
    }

    pub(crate) async fn state(&self, node: usize) -> NodeState {
        self.backend.nodes().await.unwrap()[node].state.clone()
    }
}

pub(crate) fn artifacts(name: &str, command: &[&str]) -> NodeArtifacts {
    let mut argv = vec![exe()];
    argv.extend(command.iter().map(|word| (*word).to_owned()));
    NodeArtifacts {
        node: name.to_owned(),
        files: vec![NodeFile { path: "keys/node.key".into(), contents: b"secret".to_vec(), mode: 0o600 }],
        command: argv,
        environment: Vec::new(),
        admin_socket: None,
        is_launched: false,
        interposition: None,
    }
}

/// Waits for a condition.
pub(crate) async fn until<F: Future<Output = bool>>(what: &str, condition: impl Fn() -> F) {
    let deadline = Instant::now() + DEADLINE;
    while !condition().await {
        assert!(Instant::now() < deadline, "not within {DEADLINE:?}: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Runs the supervisor of a testnet, which prints the ids of its processes and then waits.
pub(crate) fn supervisor(directory: &str) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let lab = Lab::at(directory.into(), 2, &["node"]).await;
        let agent = lab.backend.agent_pid().await.unwrap().unwrap();
        let mut pids = vec![lab.backend.sandbox_pid(), agent];
        pids.extend(lab.backend.nodes().await.unwrap().iter().filter_map(|node| node.pid));
        let words: Vec<String> = pids.iter().map(ToString::to_string).collect();
        println!("{}", words.join(" "));
        std::future::pending::<()>().await;
    });
}

/// Returns the target of the symbolic link to a process's network namespace, which contains its inode number.
pub(crate) fn network(pid: u32) -> Option<String> {
    Some(fs::read_link(format!("/proc/{pid}/ns/net")).ok()?.to_str()?.to_owned())
}

/// Returns all processes, open descriptors and mounts that keep one of the network namespaces alive.
pub(crate) fn holders(networks: &[String]) -> Vec<String> {
    let mut found = Vec::new();
    for process in fs::read_dir("/proc").unwrap().flatten() {
        let name = process.file_name().to_string_lossy().into_owned();
        let Ok(pid) = name.parse::<u32>() else { continue };
        let held = |link: PathBuf| {
            fs::read_link(link)
                .is_ok_and(|target| networks.iter().any(|network| target.as_os_str() == network.as_str()))
        };
        if held(process.path().join("ns/net")) {
            found.push(format!("process {pid}"));
        }
        for fd in fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten() {
            if held(fd.path()) {
                found.push(format!("descriptor of {pid}"));
            }
        }
    }
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    found.extend(networks.iter().filter(|network| mounts.contains(network.as_str())).cloned());
    found
}

/// Checks whether a process exists and is not a zombie.
pub(crate) fn is_alive(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

pub(crate) fn send(pid: u32, signal: Signal) {
    kill(Pid::from_raw(pid.cast_signed()), signal).unwrap();
}
