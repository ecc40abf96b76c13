//! The subcommands with which the test program runs as the sandbox, an agent, a node or a small tool.

use std::{
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use netsplit_backend_local as local;
use netsplit_links::{
    Cut, Family, LinkSet, PeerPorts,
    cuts::{CutTable, Renewal},
};

/// Runs a subcommand. Returns `None` if there is none, in which case the tests should run.
pub(crate) fn run(arguments: &[String]) -> Option<ExitCode> {
    let word = |index: usize| arguments.get(index).map_or("", String::as_str);
    match word(1) {
        local::SANDBOX_COMMAND => local::run_sandbox().unwrap(),
        local::AGENT_COMMAND => local::run_agent().unwrap(),
        local::WATCHDOG_COMMAND => local::run_watchdog().unwrap(),
        local::ORPHAN_KILLER_COMMAND => local::run_orphan_killer().unwrap(),
        local::LAUNCH_COMMAND => return Some(local::run_launcher(&arguments[3..]).unwrap().into()),
        local::LISTENER_COMMAND => {
            return Some(local::run_listener(arguments[3..].iter().map(Into::into).collect()).unwrap());
        }
        "node" => node(),
        "chatter" => chatter(),
        "exit" => return Some(ExitCode::from(word(2).parse::<u8>().unwrap())),
        "tcp" => return Some(tcp(word(2).parse().unwrap())),
        "connect" => return Some(connect(word(2).parse().unwrap())),
        "udp" => udp(word(2).parse().unwrap(), word(3)),
        "echo" => echo(),
        "clear" => clear(word(2)),
        "renewals" => renewals(),
        "tables" => super::one_agent::tables(),
        "other-family" => super::one_agent::other_family(word(2).parse().unwrap()),
        "pod-agent" => super::pods::agent(&arguments[2..]),
        "supervisor" => super::lab::supervisor(word(2)),
        "rootless" => super::scenarios::rootless_child(word(2), word(3)),
        _ => return None,
    }
    Some(ExitCode::SUCCESS)
}

/// Opens a port on all addresses, in both families if the machine has IPv6.
fn everywhere<T>(open: impl Fn(SocketAddr) -> io::Result<T>, port: u16) -> T {
    let any = [IpAddr::V6(Ipv6Addr::UNSPECIFIED), IpAddr::V4(Ipv4Addr::UNSPECIFIED)];
    any.into_iter().find_map(|any| open(SocketAddr::new(any, port)).ok()).unwrap()
}

/// Runs a test node. It answers TCP on the peer and API ports, and logs every datagram to them as
/// `udp PORT TEXT`.
fn node() {
    println!("started");
    for port in [26600, 26601, 26700] {
        let listener = everywhere(TcpListener::bind, port);
        thread::spawn(move || {
            for stream in listener.incoming() {
                stream.unwrap().write_all(b"hello").unwrap();
            }
        });
        let socket = everywhere(UdpSocket::bind, port);
        thread::spawn(move || {
            let mut buffer = [0; 1500];
            loop {
                let length = socket.recv(&mut buffer).unwrap();
                println!("udp {port} {}", String::from_utf8_lossy(&buffer[..length]));
            }
        });
    }
    println!("ready");
    loop {
        thread::park();
    }
}

/// Writes more than the size limit of a log, then a line every 100 ms.
fn chatter() {
    let line = "x".repeat(999);
    for _ in 0..9_000 {
        println!("{line}");
    }
    loop {
        println!("the end");
        thread::sleep(Duration::from_millis(100));
    }
}

fn tcp(address: SocketAddr) -> ExitCode {
    let mut text = String::new();
    let timeout = Duration::from_millis(700);
    let read = TcpStream::connect_timeout(&address, timeout).and_then(|mut stream| {
        stream.set_read_timeout(Some(timeout))?;
        stream.read_to_string(&mut text)
    });
    if read.is_ok() && text == "hello" { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Connects, and exits with the number of milliseconds that this took, or with code 255 if it failed.
fn connect(address: SocketAddr) -> ExitCode {
    let started = Instant::now();
    let connected = TcpStream::connect_timeout(&address, Duration::from_millis(900));
    let took = u8::try_from(started.elapsed().as_millis()).unwrap_or(u8::MAX);
    ExitCode::from(if connected.is_ok() { took.min(254) } else { u8::MAX })
}

fn udp(address: SocketAddr, text: &str) {
    let any =
        if address.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { IpAddr::V6(Ipv6Addr::UNSPECIFIED) };
    let socket = UdpSocket::bind((any, 0)).unwrap();
    socket.send_to(text.as_bytes(), address).unwrap();
}

fn echo() {
    let mut text = String::new();
    io::stdin().read_to_string(&mut text).unwrap();
    print!("{text}{text}");
    eprint!("{}", std::env::var("NETSPLIT_NODE").unwrap());
}

/// Removes the cuts from the network namespace of a process, as another program might.
fn clear(pid: &str) {
    let namespace = std::fs::File::open(format!("/proc/{pid}/ns/net")).unwrap();
    nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
    CutTable::open(PeerPorts::default(), Family::V4, None).unwrap().clear().unwrap();
}

/// Tests both ways to renew a lease with a cut on loopback. The namespace must have no other traffic.
fn renewals() {
    const LEASE: Duration = Duration::from_millis(600);
    let [from, to, other] = [2, 3, 4].map(|host| IpAddr::from([127, 0, 0, host]));
    let receiver = UdpSocket::bind((to, 26600)).unwrap();
    receiver.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    let sender = UdpSocket::bind((from, 0)).unwrap();
    let send = || assert_eq!(sender.send_to(b"x", (to, 26600)).unwrap(), 1);
    let has_arrived = || receiver.recv(&mut [0; 8]).is_ok();
    let arrives = || {
        send();
        has_arrived()
    };
    let cut = |to: &[IpAddr]| Cut {
        id: "c".into(),
        link_sets: vec![LinkSet { from: vec![from], to: to.to_vec() }],
        lease: LEASE,
    };
    // Opening a table detects which kind of renewal works. That must succeed even while others do the same,
    // such as a testnet's agent and `doctor`.
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..50 {
                    CutTable::open(PeerPorts::default(), Family::V4, None).unwrap();
                }
            });
        }
    });
    for renewal in [Renewal::InPlace, Renewal::Replace] {
        let mut table = CutTable::open(PeerPorts::default(), Family::V4, Some(renewal)).unwrap();
        assert!(arrives());
        let mut renewed = Instant::now();
        table.set(&[cut(&[to])]).unwrap();
        let mut longest = Duration::ZERO;
        thread::scope(|scope| {
            let traffic = scope.spawn(|| {
                let started = Instant::now();
                while started.elapsed() < 6 * LEASE {
                    send();
                    thread::sleep(Duration::from_micros(50));
                }
            });
            // Each cut is renewed, and then changed to another one that includes the link.
            for cut in [cut(&[to]), cut(&[to]), cut(&[to, other]), cut(&[to, other])].iter().cycle() {
                let began = Instant::now();
                table.set(std::slice::from_ref(cut)).unwrap();
                longest = longest.max(renewed.elapsed());
                renewed = began;
                if traffic.is_finished() {
                    break;
                }
            }
        });
        // If the machine stopped this process for a whole lease, the result proves nothing.
        if longest < LEASE {
            assert!(!has_arrived(), "{renewal:?} left the link open");
        } else {
            println!("{renewal:?}: stopped for {longest:?}");
        }
        table.set(&[cut(&[to])]).unwrap();
        let before = table.observe().unwrap()[0].drops;
        for _ in 0..10 {
            send();
            table.set(&[cut(&[to])]).unwrap();
        }
        let seen = table.observe().unwrap();
        assert_eq!((seen[0].drops - before, seen[0].rule_missing), (10, false), "{renewal:?}");
        let ends = Instant::now() + Duration::from_secs(2);
        while !arrives() {
            assert!(Instant::now() < ends, "{renewal:?}: the cut outlives its lease");
        }
        table.set(&[]).unwrap();
        assert!(table.observe().unwrap().is_empty());
    }
}
