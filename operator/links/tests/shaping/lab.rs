//! The test fixture: a namespace whose loopback device carries the links, and packets that carry their send
//! time.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    os::fd::AsRawFd as _,
    process::{Child, Command, Stdio},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU8, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use netsplit_links::{
    Family,
    kernel::Answers,
    shape::{LinkEntry, LinkState, LinkTable, ShapeOptions, Shaper},
};
use nix::{
    sched::{CloneFlags, unshare},
    sys::prctl::set_dumpable,
    sys::socket::{
        AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, bind, recv, send, sendto,
        setsockopt, socket, sockopt,
    },
    sys::time::{TimeVal, TimeValLike as _},
    unistd::{Gid, Uid, getegid, geteuid, setresgid, setresuid},
};

/// The time limit for a single step on a loaded machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);
pub(crate) const A: Host = Host(2);
pub(crate) const B: Host = Host(3);
pub(crate) const C: Host = Host(4);
pub(crate) const OLDEST: &str = "oldest";
const PEER: u16 = 26_600;
const UNPRIVILEGED: (Uid, Gid) = (Uid::from_raw(65_534), Gid::from_raw(65_534));

/// The family of all addresses in this process.
static FAMILY: OnceLock<Family> = OnceLock::new();

/// A host with an address on loopback.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Host(u8);

impl Host {
    pub(crate) fn address(self) -> IpAddr {
        match family() {
            Family::V4 => IpAddr::V4(Ipv4Addr::new(127, 0, 0, self.0)),
            Family::V6 => IpAddr::V6(Ipv6Addr::new(0xfd6e, 0x7350, 0x6c74, 0, 0, 0, 0, self.0.into())),
        }
    }
}

pub(crate) fn family() -> Family {
    *FAMILY.get().unwrap()
}

/// Returns the payload size of a UDP packet whose total length, including the IP header, is `packet`.
pub(crate) fn payload(packet: usize) -> usize {
    packet - if family() == Family::V4 { 28 } else { 48 }
}

pub(crate) fn set_family(name: &str) {
    let family = [Family::V4, Family::V6].into_iter().find(|family| family.to_string() == name);
    FAMILY.set(family.unwrap()).unwrap();
}

fn options() -> ShapeOptions {
    ShapeOptions { family: family(), ..ShapeOptions::default() }
}

/// Returns options that simulate a kernel without any of the optional features.
pub(crate) fn on_the_oldest_kernel() -> ShapeOptions {
    let nothing = Answers { owned_tables: false, long_bursts_v4: false, long_bursts_v6: false };
    ShapeOptions { kernel: Some(nothing), ..options() }
}

/// Drops root's identity: the kernel shows some files to the host's root, also inside a user namespace.
fn drop_root() {
    setresgid(UNPRIVILEGED.1, UNPRIVILEGED.1, UNPRIVILEGED.1).unwrap();
    setresuid(UNPRIVILEGED.0, UNPRIVILEGED.0, UNPRIVILEGED.0).unwrap();
    // Otherwise its files in /proc would still belong to root.
    set_dumpable(true).unwrap();
}

/// Moves this process, which must have a single thread, into a namespace with only the loopback device.
pub(crate) fn enter(mode: &str) {
    if mode == "root" {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
    } else {
        if geteuid().is_root() {
            drop_root();
        }
        let (user, group) = (geteuid(), getegid());
        unshare(CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNET).unwrap();
        fs::write("/proc/self/setgroups", "deny").unwrap();
        fs::write("/proc/self/uid_map", format!("0 {user} 1")).unwrap();
        fs::write("/proc/self/gid_map", format!("0 {group} 1")).unwrap();
    }
    // `RTM_NEWLINK` brings interface 1 up.
    let up = [1u32, 1, 1].map(u32::to_ne_bytes).concat();
    set_up_loopback(16, &[&[0, 0, 0, 0][..], &up].concat());
    for host in [A, B, C] {
        // IPv4 needs no addresses: loopback has 127.0.0.0/8.
        if let IpAddr::V6(address) = host.address() {
            // `RTM_NEWADDR` adds a local address of family 10 with a 128-bit prefix to interface 1.
            let local = [&[20, 0, 2, 0][..], &address.octets()].concat();
            set_up_loopback(20, &[&[10, 128, 0, 0, 1, 0, 0, 0][..], &local].concat());
            until("the address works", || reaches_itself(host.address()));
        }
    }
}

/// Returns whether an address works. A new IPv6 address can be bound and routed only after a short time.
fn reaches_itself(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok_and(|socket| {
        socket.set_read_timeout(Some(Duration::from_millis(5))).unwrap();
        let sent = socket.send_to(&[0], socket.local_addr().unwrap());
        sent.is_ok() && socket.recv(&mut [0]).is_ok()
    })
}

/// Sends a request to rtnetlink, which must succeed.
fn set_up_loopback(kind: u16, body: &[u8]) {
    let fd =
        socket(AddressFamily::Netlink, SockType::Raw, SockFlag::empty(), SockProtocol::NetlinkRoute).unwrap();
    let mut message = Vec::new();
    message.extend((16 + body.len() as u32).to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend(5u16.to_ne_bytes());
    message.extend([0; 8]);
    message.extend(body);
    send(fd.as_raw_fd(), &message, MsgFlags::empty()).unwrap();
    let mut answer = [0; 256];
    recv(fd.as_raw_fd(), &mut answer, MsgFlags::empty()).unwrap();
    assert_eq!(answer[16..20], [0; 4], "loopback does not come up");
}

pub(crate) fn entry(from: Host, to: Host, state: LinkState) -> LinkEntry {
    let number = u32::from(from.0) << 8 | u32::from(to.0);
    LinkEntry { from: from.address(), to: to.address(), number, state }
}

pub(crate) fn table(base: Vec<LinkEntry>) -> LinkTable {
    LinkTable::new(7, base, Vec::new(), Duration::ZERO)
}

pub(crate) fn latency(ms: u64) -> LinkState {
    LinkState { latency: Duration::from_millis(ms), ..LinkState::default() }
}

pub(crate) fn shaper(links: LinkTable) -> Shaper {
    shaper_with(options(), links)
}

pub(crate) fn shaper_with(options: ShapeOptions, links: LinkTable) -> Shaper {
    let shaper = Shaper::start(options).unwrap();
    shaper.set(links).unwrap();
    shaper
}

/// One packet that has arrived.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Came {
    pub(crate) number: u32,
    pub(crate) took: Duration,
}

/// Sends numbered packets over one link, and records which arrive, and when.
pub(crate) struct Meter {
    sender: UdpSocket,
    to: Host,
    started: Instant,
    came: Arc<Mutex<Vec<Came>>>,
    end: Arc<AtomicBool>,
    receiver: Option<JoinHandle<()>>,
    next: u32,
}

impl Meter {
    pub(crate) fn new(from: Host, to: Host) -> Self {
        let socket = UdpSocket::bind((to.address(), PEER)).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
        let wanted = 8 << 20;
        if setsockopt(&socket, sockopt::RcvBufForce, &wanted).is_err() {
            setsockopt(&socket, sockopt::RcvBuf, &wanted).unwrap();
        }
        let started = Instant::now();
        let came = Arc::new(Mutex::new(Vec::new()));
        let end = Arc::new(AtomicBool::new(false));
        let (all, ended) = (Arc::clone(&came), Arc::clone(&end));
        let receiver = std::thread::spawn(move || {
            let mut buffer = [0; 2048];
            while !ended.load(Ordering::Relaxed) {
                let Ok(length) = socket.recv(&mut buffer) else { continue };
                let now = started.elapsed();
                assert!(length >= 12);
                let sent = Duration::from_nanos(u64::from_be_bytes(buffer[4..12].try_into().unwrap()));
                let number = u32::from_be_bytes(buffer[..4].try_into().unwrap());
                all.lock().unwrap().push(Came { number, took: now.saturating_sub(sent) });
            }
        });
        let sender = UdpSocket::bind((from.address(), 0)).unwrap();
        Self { sender, to, started, came, end, receiver: Some(receiver), next: 0 }
    }

    /// Sends one packet with `length` bytes of payload.
    pub(crate) fn send(&mut self, length: usize) {
        let mut packet = vec![0; length.max(12)];
        packet[..4].copy_from_slice(&self.next.to_be_bytes());
        packet[4..12].copy_from_slice(&(self.started.elapsed().as_nanos() as u64).to_be_bytes());
        self.next += 1;
        self.sender.send_to(&packet, (self.to.address(), PEER)).unwrap();
    }

    /// Sends `count` packets at intervals of `gap`.
    pub(crate) fn pace(&mut self, count: u32, gap: Duration, length: usize) {
        let start = Instant::now();
        for number in 0..count {
            pause_until(start + gap * number);
            self.send(length);
        }
    }

    pub(crate) fn came(&self) -> Vec<Came> {
        self.came.lock().unwrap().clone()
    }

    /// Waits until this many packets have arrived.
    pub(crate) fn wait_for(&self, count: usize) -> Vec<Came> {
        until("all packets arrive", || self.came.lock().unwrap().len() >= count);
        self.came()
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.end.store(true, Ordering::Relaxed);
        if let Some(receiver) = self.receiver.take()
            && receiver.join().is_err()
            && !std::thread::panicking()
        {
            panic!("the receiver failed");
        }
    }
}

/// Sends an ICMP message of this type over a link, and returns how long it took.
pub(crate) fn icmp(from: Host, to: Host, kind: u8) -> Duration {
    // The kernel answers a request by itself, and that answer must not be mistaken for a later message.
    static NEXT_ID: AtomicU8 = AtomicU8::new(1);
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let open = |host: Host| {
        let (family, protocol) = match family() {
            Family::V4 => (AddressFamily::Inet, SockProtocol::Icmp),
            Family::V6 => (AddressFamily::Inet6, SockProtocol::IcmpV6),
        };
        let fd = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol).unwrap();
        bind(fd.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(host.address(), 0))).unwrap();
        fd
    };
    let (sender, receiver) = (open(from), open(to));
    setsockopt(&receiver, sockopt::ReceiveTimeout, &TimeVal::seconds(DEADLINE.as_secs() as i64)).unwrap();
    let sent = Instant::now();
    let to = SockaddrStorage::from(SocketAddr::new(to.address(), 0));
    sendto(sender.as_raw_fd(), &[kind, 0, 0, 0, 0, 0, 0, id], &to, MsgFlags::empty()).unwrap();
    loop {
        let mut packet = [0; 64];
        let length = recv(receiver.as_raw_fd(), &mut packet, MsgFlags::empty()).unwrap();
        // On IPv4 a raw socket also returns the IP header.
        let header = if family() == Family::V4 { 20 } else { 0 };
        if length >= header + 8 && (packet[header], packet[header + 7]) == (kind, id) {
            return sent.elapsed();
        }
    }
}

pub(crate) fn pause_until(at: Instant) {
    std::thread::sleep(at.saturating_duration_since(Instant::now()));
}

pub(crate) fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !condition() {
        assert!(Instant::now() < deadline, "not within {} s: {what}", DEADLINE.as_secs());
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Returns the median of the packets' transit times.
pub(crate) fn median(came: &[Came]) -> Duration {
    let mut times: Vec<Duration> = came.iter().map(|came| came.took).collect();
    times.sort();
    times[times.len() / 2]
}

/// Runs a shaper with a latency of 100 ms from A to B, until standard input is closed. It is meant for a
/// separate process. For each line of input, it prints how many packets reached that link, how many its queue
/// and its buffer lost, and its problems.
pub(crate) fn agent(gate_ms: &str, kernel: &str) {
    let gate = Duration::from_millis(gate_ms.parse().unwrap());
    let options = if kernel == OLDEST { on_the_oldest_kernel() } else { options() };
    let shaper = shaper_with(ShapeOptions { gate, ..options }, table(vec![entry(A, B, latency(100))]));
    println!("ready");
    std::io::stdout().flush().unwrap();
    for line in std::io::stdin().lines() {
        line.unwrap();
        let report = shaper.report().unwrap();
        let came = report.links[0].counters.packets;
        println!("{came} {} {} {}", report.queue_losses, report.buffer_losses, report.faults().join("; "));
    }
}

pub(crate) fn spawn_agent(gate: Duration) -> Child {
    spawn_agent_on(gate, "")
}

/// Starts an agent that uses this kernel's features, or simulates the oldest kernel if `kernel` is
/// [`OLDEST`].
pub(crate) fn spawn_agent_on(gate: Duration, kernel: &str) -> Child {
    let mut child = Command::new("/proc/self/exe")
        .args(["agent", &family().to_string(), &gate.as_millis().to_string(), kernel])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    assert_eq!(read_line(&mut child), "ready\n");
    child
}

pub(crate) fn ask_agent(agent: &mut Child) -> String {
    writeln!(agent.stdin.as_mut().unwrap()).unwrap();
    read_line(agent)
}

/// Reads a line. The buffer loses nothing, since the agent writes no more than that.
fn read_line(agent: &mut Child) -> String {
    let mut line = String::new();
    BufReader::new(agent.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    line
}
