//! A Byzantine validator that consists of two unmodified nodes with the same key.
//!
//! This program runs one honest node until the file `$NETSPLIT_BETRAY` appears. It then kills that node,
//! copies its data, and starts two nodes with the same key. The write-ahead log prevents one node from
//! signing twice, but cannot stop two nodes that share a key.
//!
//! Each copy knows only the honest peers of one side (`$NETSPLIT_SIDE_A` and `$NETSPLIT_SIDE_B`, as
//! comma-separated names), and that side's copy of every other Byzantine node. Peers still connect to the
//! original address, where each connection is forwarded to the right copy according to its source address.
//! Neither copy serves the API at the original address, because what a Byzantine node reports about its chain
//! proves nothing.
//!
//! `$NETSPLIT_HONEST_NODE` names the node's program. Signals reach the whole process group, so this program
//! does not forward them.

use std::{
    env, fs, io,
    net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _},
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode},
    thread,
    time::Duration,
};

use anyhow::{Context as _, bail};
use netsplit_config::NodeConfig;

/// How often the file and the children are checked.
const POLL: Duration = Duration::from_millis(20);

/// One of the two copies.
struct Side {
    name: &'static str,
    honest: Vec<String>,
    /// The offset that is added to the peer, API and HTTP ports.
    ports: u16,
}

fn main() -> ExitCode {
    match run() {
        Ok(never) => match never {},
        Err(error) => {
            eprintln!("netsplit-node-byzantine: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<std::convert::Infallible> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [flag, file] = arguments.as_slice() else { bail!("use --config FILE") };
    if flag != "--config" {
        bail!("use --config FILE, not {flag}");
    }
    let file = std::path::absolute(file)?;
    let config = NodeConfig::load(&file)?;
    let sides = [
        Side { name: "a", honest: names("NETSPLIT_SIDE_A")?, ports: 10 },
        Side { name: "b", honest: names("NETSPLIT_SIDE_B")?, ports: 20 },
    ];
    let betray = PathBuf::from(variable("NETSPLIT_BETRAY")?);

    let mut honest = node(&file)?;
    while !betray.try_exists().with_context(|| format!("cannot look for {}", betray.display()))? {
        ensure_running(&mut honest)?;
        thread::sleep(POLL);
    }
    // The node is killed as in a crash. Its write-ahead log records what it has signed, and both copies
    // inherit that.
    honest.kill().context("cannot kill the honest node")?;
    honest.wait().context("cannot wait for the honest node")?;

    let mut copies = Vec::new();
    for side in &sides {
        let own = side.config(&config)?;
        copy(&config.data_dir, &own.data_dir)
            .with_context(|| format!("cannot copy {} for side {}", config.data_dir.display(), side.name))?;
        let own_file = file.with_file_name(format!("node-{}.toml", side.name));
        fs::write(&own_file, own.to_toml())
            .with_context(|| format!("cannot write {}", own_file.display()))?;
        copies.push(node(&own_file)?);
    }
    let routes = routes(&config, &sides)?;
    let listener = TcpListener::bind(config.peer.listen)
        .with_context(|| format!("cannot listen on {}", config.peer.listen))?;
    thread::spawn(move || accept(&listener, &routes));
    loop {
        for copy in &mut copies {
            ensure_running(copy)?;
        }
        thread::sleep(POLL);
    }
}

fn variable(name: &str) -> anyhow::Result<String> {
    env::var(name).with_context(|| format!("${name} is not set"))
}

fn names(name: &str) -> anyhow::Result<Vec<String>> {
    Ok(variable(name)?.split(',').map(str::to_owned).collect())
}

fn node(config: &Path) -> anyhow::Result<Child> {
    let program = variable("NETSPLIT_HONEST_NODE")?;
    let mut command = Command::new(&program);
    command.arg("--config").arg(config);
    command.spawn().with_context(|| format!("cannot start {program}"))
}

/// Fails if the node has exited.
fn ensure_running(node: &mut Child) -> anyhow::Result<()> {
    match node.try_wait().context("cannot wait for a node")? {
        Some(status) => bail!("a node ended: {status}"),
        None => Ok(()),
    }
}

impl Side {
    fn shift(&self, address: SocketAddr) -> SocketAddr {
        SocketAddr::new(address.ip(), address.port() + self.ports)
    }

    /// Returns the configuration of this side's copy. Peers that are on neither side are Byzantine too.
    fn config(&self, config: &NodeConfig) -> anyhow::Result<NodeConfig> {
        let mut own = config.clone();
        own.data_dir.set_file_name(format!("data-{}", self.name));
        // Both copies would use the same socket, and no client needs it.
        own.admin = None;
        for listen in [&mut own.peer.listen, &mut own.api.listen, &mut own.http.listen] {
            *listen = self.shift(*listen);
        }
        own.peer.peers.clear();
        for peer in &config.peer.peers {
            let mut peer = peer.clone();
            if !is_honest(&peer.name)? {
                peer.address = self.shift(resolve(&peer.address)?).to_string();
            } else if !self.honest.contains(&peer.name) {
                continue;
            }
            own.peer.peers.push(peer);
        }
        Ok(own)
    }
}

fn is_honest(peer: &str) -> anyhow::Result<bool> {
    let sides = [names("NETSPLIT_SIDE_A")?, names("NETSPLIT_SIDE_B")?];
    Ok(sides.iter().flatten().any(|name| name == peer))
}

fn resolve(address: &str) -> anyhow::Result<SocketAddr> {
    let mut found = address.to_socket_addrs().with_context(|| format!("cannot resolve {address}"))?;
    found.next().with_context(|| format!("{address} has no address"))
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else if entry.file_type()?.is_file() {
            // Only regular files are copied, because a node that was killed leaves its admin socket behind.
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Returns the address of each honest peer, together with the address of the copy that serves it.
fn routes(config: &NodeConfig, sides: &[Side]) -> anyhow::Result<Vec<(IpAddr, SocketAddr)>> {
    let mut routes = Vec::new();
    for peer in &config.peer.peers {
        for side in sides.iter().filter(|side| side.honest.contains(&peer.name)) {
            routes.push((resolve(&peer.address)?.ip(), side.shift(config.peer.listen)));
        }
    }
    Ok(routes)
}

/// Forwards each connection to its side's copy, for ever. After a failure the peer sees a closed connection
/// and dials again.
fn accept(listener: &TcpListener, routes: &[(IpAddr, SocketAddr)]) {
    for peer in listener.incoming() {
        if let Err(error) = peer.and_then(|peer| forward(&peer, routes)) {
            eprintln!("netsplit-node-byzantine: cannot forward a connection: {error}");
        }
    }
}

fn forward(peer: &TcpStream, routes: &[(IpAddr, SocketAddr)]) -> io::Result<()> {
    let from = peer.peer_addr()?.ip();
    let Some((_, copy)) = routes.iter().find(|(address, _)| *address == from) else {
        return Err(io::Error::other(format!("{from} is on no side")));
    };
    let inner = TcpStream::connect(copy)?;
    for (mut source, mut sink) in
        [(peer.try_clone()?, inner.try_clone()?), (inner.try_clone()?, peer.try_clone()?)]
    {
        source.set_nodelay(true)?;
        thread::spawn(move || {
            // When one direction ends, both are closed, so that each end sees it.
            io::copy(&mut source, &mut sink).ok();
            source.shutdown(Shutdown::Both).ok();
            sink.shutdown(Shutdown::Both).ok();
        });
    }
    Ok(())
}
