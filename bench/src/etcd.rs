//! Measures how many of etcd's writes netsplit sees final, relative to what etcd commits without netsplit.
//! Each round starts a new cluster for each of the two.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::{
    chains::cost,
    harness::{Harness, wait_until},
    report::{Goal, Row, progress},
};

const MEMBERS: usize = 3;
const RATE: u32 = 2_000;
/// The plain load generator has as many connections as netsplit's.
const CLIENTS: u32 = 32 * MEMBERS as u32;

struct Round {
    /// The writes per second that etcd acknowledges to the plain load generator.
    plain: f64,
    /// The writes per second that the load has found in a block, and the observer has read from all members.
    seen: f64,
    percent: f64,
}

pub fn rows(harness: &Harness, rounds: usize, seconds: u64) -> [Row; 2] {
    progress("etcd");
    let rounds: Result<Vec<Round>> = (0..rounds).map(|_| round(harness, seconds)).collect();
    let fill = |row: Row, figure: fn(&Round) -> f64| match &rounds {
        Ok(rounds) => row.median_of(rounds.iter().map(figure).collect()),
        Err(error) => row.failed(error),
    };
    let usage =
        Row::new("offering etcd 2,000 writes/s, and following each", "% of a core", Goal::AtMost, 50.0);
    let ratio =
        Row::new("writes seen final / committed under a plain load generator", "x", Goal::AtLeast, 0.9);
    [fill(usage, |round| round.percent), fill(ratio, |round| round.seen / round.plain)]
}

fn round(harness: &Harness, seconds: u64) -> Result<Round> {
    let plain = plain_writes(Duration::from_secs(seconds))? as f64 / seconds as f64;
    ensure!(plain > 0.0, "etcd acknowledged no write");
    let members = format!("{{name: member, count: {MEMBERS}}}");
    let testnet = harness.launch("bft: {blockTime: 1s}", &members, "chain: {name: etcd}")?;
    let before = testnet.common_height()?;
    let mut committed = 0;
    let used = cost(&testnet, || testnet.load(RATE, seconds).map(|load| committed = load.committed))?;
    let seen = committed.min(testnet.common_height()?.saturating_sub(before)) as f64 / seconds as f64;
    eprintln!("{plain:.0} writes/s under a plain load generator, {seen:.0} seen final by netsplit");
    Ok(Round { plain, seen, percent: used.percent })
}

/// Starts a cluster on the loopback interface, offers it [`RATE`], and returns the acknowledged writes.
fn plain_writes(duration: Duration) -> Result<u64> {
    let folder = tempfile::tempdir()?;
    let ports = free_ports(2 * MEMBERS)?;
    let (api_ports, peer_ports) = ports.split_at(MEMBERS);
    let start = |index: usize| Member::start(folder.path(), api_ports[index], peer_ports[index], peer_ports);
    let _members: Vec<Member> = (0..MEMBERS).map(start).collect::<Result<_>>()?;
    for port in api_ports {
        wait_until("etcd to accept a write", || {
            Ok(Client::connect(*port).and_then(|mut it| it.put()).is_ok())
        })?;
    }
    let began = Instant::now();
    let spawn = |number: u32| {
        let port = api_ports[number as usize % MEMBERS];
        thread::spawn(move || {
            write_paced(port, began + Duration::from_secs(number.into()) / RATE, began + duration)
        })
    };
    let clients: Vec<_> = (0..CLIENTS).map(spawn).collect();
    clients.into_iter().map(|client| client.join().map_err(|_| anyhow!("a client panicked"))?).sum()
}

/// Sends one client's share of [`RATE`], and returns how many writes etcd has acknowledged.
fn write_paced(port: u16, mut due: Instant, end: Instant) -> Result<u64> {
    let mut client = Client::connect(port)?;
    let mut writes = 0;
    while due.max(Instant::now()) < end {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        client.put()?;
        writes += 1;
        due += Duration::from_secs(CLIENTS.into()) / RATE;
    }
    Ok(writes)
}

fn free_ports(count: usize) -> Result<Vec<u16>> {
    let listeners: Vec<_> =
        (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<_, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

/// An etcd process, which is killed when this is dropped.
struct Member(Child);

impl Member {
    fn start(folder: &Path, api_port: u16, peer_port: u16, peer_ports: &[u16]) -> Result<Self> {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let cluster: Vec<_> = peer_ports.iter().map(|port| format!("member-{port}={}", url(*port))).collect();
        let mut command = Command::new(std::env::var_os("NETSPLIT_ETCD").unwrap_or_else(|| "etcd".into()));
        command
            .args(["--name", &format!("member-{peer_port}"), "--initial-cluster", &cluster.join(",")])
            .args(["--listen-peer-urls", &url(peer_port), "--initial-advertise-peer-urls", &url(peer_port)])
            .args(["--listen-client-urls", &url(api_port), "--advertise-client-urls", &url(api_port)])
            .arg("--data-dir")
            .arg(folder.join(peer_port.to_string()))
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command.spawn().map(Self).context("cannot start etcd: install it with `apt-get install etcd-server`")
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("cannot stop etcd: {error}");
        }
    }
}

/// A connection to etcd's HTTP API on the loopback interface.
pub struct Client(BufReader<TcpStream>);

impl Client {
    pub fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_read_timeout(Some(Duration::from_secs(10)))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends one write, and waits until etcd has acknowledged it.
    pub fn put(&mut self) -> Result<()> {
        const BODY: &str = r#"{"key": "a2V5", "value": "dmFsdWU="}"#;
        let request = format!(
            "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{BODY}",
            BODY.len()
        );
        self.0.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(self.0.read_line(&mut head)? > 0, "etcd closed the connection");
        }
        ensure!(head.starts_with("HTTP/1.1 200"), "etcd refused a write: {head}");
        let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
        Ok(self.0.read_exact(&mut vec![0; length.context("etcd's answer has no length")?.parse()?])?)
    }
}
