//! Tests of a single pod agent without a server, in the namespace of this process.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::{AsFd, OwnedFd},
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use netsplit_links::{
    Cut, Family, LinkSet, PeerPorts,
    cuts::CutTable,
    frame,
    pod::{Inbound, Moment, Options, PodAgent, Request, Response, Shaping, Table, Version},
};

const LONG: Duration = Duration::from_secs(15);

/// Tests how one agent applies tables, without a server. The peer port must be free in the namespace.
pub(crate) fn tables() {
    let own = IpAddr::from([127, 0, 0, 3]);
    let agent = Agent::start(own);
    let ask = |request: &Request| agent.ask(request);
    let receiver = UdpSocket::bind((own, 26600)).unwrap();
    receiver.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    let arrives = |from: u8| {
        let sender = UdpSocket::bind((IpAddr::from([127, 0, 0, from]), 0)).unwrap();
        sender.send_to(b"x", receiver.local_addr().unwrap()).unwrap();
        receiver.recv(&mut [0; 8]).is_ok()
    };
    let table = |term, sequence, cut: &[u8]| {
        let address = |host: &u8| IpAddr::from([127, 0, 0, *host]);
        let inbound = |from: Vec<IpAddr>| Inbound { id: 1, from, lease: LONG };
        let cuts = Some(cut.iter().map(address).collect::<Vec<_>>()).filter(|from| !from.is_empty());
        Request::Apply(Box::new(Table {
            version: Version { term, sequence },
            session: 1,
            known: vec![address(&2), address(&4)],
            cuts: cuts.map(inbound).into_iter().collect(),
            probes: Vec::new(),
            expected: Vec::new(),
            shaping: Shaping::default(),
            moment: None,
        }))
    };
    let applied =
        |response: &Response| matches!(response, Response::Report(report) if report.applied.is_some());
    assert!(arrives(2) && arrives(5));
    assert!(applied(&ask(&table(2, 5, &[2]))));
    // 5 is an unknown address; 3 is the pod's own, which is never cut.
    assert!(!arrives(2) && arrives(4) && !arrives(5) && arrives(3));
    for (term, sequence) in [(2, 4), (1, 9), (2, 5)] {
        let response = ask(&table(term, sequence, &[]));
        assert!(
            matches!(&response, Response::Refused(why) if why.contains("not newer than 2.5")),
            "{response:?}"
        );
        assert!(!arrives(2), "an older table healed the cut");
    }
    // The same cut over other addresses keeps its counter.
    let Response::Report(report) = ask(&table(2, 6, &[4])) else { panic!("refused") };
    assert_eq!(report.cuts[0].drops, 4);
    assert!(arrives(2) && !arrives(4));
    let Response::Report(report) = ask(&Request::Report { shaped: false }) else { panic!("refused") };
    assert_eq!((report.cuts[0].drops, &report.cuts[0].interrupted), (5, &None));
    assert!(applied(&ask(&table(3, 1, &[]))));
    assert!(arrives(4) && arrives(5));
    // A table with an activation time takes effect then, and not before.
    let Request::Apply(mut later) = table(3, 2, &[4]) else { unreachable!() };
    let at = SystemTime::now() + Duration::from_millis(500);
    let unix_ms = at.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    later.moment = Some(Moment { unix_ms, within: Duration::from_secs(5) });
    agent.send(&Request::Apply(later));
    assert!(arrives(4) || SystemTime::now() >= at, "it was in force too early");
    assert!(applied(&agent.receive()));
    assert!(SystemTime::now() >= at - Duration::from_millis(2) && !arrives(4));
    agent.end();

    // The kernel begins a prepared cut by itself, without a process being scheduled.
    let mut cuts = CutTable::open(PeerPorts::default(), Family::V4, None).unwrap();
    cuts.set(&[]).unwrap();
    let cut = |from| {
        let link_sets = vec![LinkSet { from: vec![IpAddr::from([127, 0, 0, from])], to: vec![own] }];
        Cut { id: "1".to_owned(), link_sets, lease: LONG }
    };
    let at = SystemTime::now() + Duration::from_millis(500);
    cuts.prepare(&[cut(4)], at.duration_since(UNIX_EPOCH).unwrap()).unwrap();
    assert!(arrives(4) || SystemTime::now() >= at, "it was in force too early");
    while SystemTime::now() < at {
        thread::sleep(Duration::from_millis(10));
    }
    assert!(!arrives(4) && arrives(2));
    assert_eq!(cuts.set(&[cut(4)]).unwrap().started, ["1"]);
    assert!(!arrives(4));
    assert_eq!(cuts.observe().unwrap()[0].drops, 2, "packets that were dropped before `set` count");
    cuts.prepare(&[cut(2)], Duration::ZERO).unwrap();
    assert!(!arrives(2) && !arrives(4));
    cuts.withdraw().unwrap();
    assert!(arrives(2) && !arrives(4));
    cuts.prepare(&[cut(2)], Duration::ZERO).unwrap();
    cuts.set(&[]).unwrap();
    assert!(arrives(2) && arrives(4), "a prepared cut outlives a table without it");
    cuts.clear().unwrap();
}

/// The agent's thread, and the socket that it is controlled by.
struct Agent {
    control: OwnedFd,
    thread: thread::JoinHandle<()>,
}

impl Agent {
    fn start(address: IpAddr) -> Self {
        let (control, theirs) = frame::pair().unwrap();
        // The local testnet's own probes use the default ports.
        let ports = PeerPorts { probe: 26613, control: 26614, timed: 26615, ..PeerPorts::default() };
        let options = Options { address, ports, renewal: None };
        let thread = thread::spawn(move || PodAgent::open(options).unwrap().run(&theirs).unwrap());
        Self { control, thread }
    }

    fn send(&self, request: &Request) {
        frame::send(self.control.as_fd(), &frame::encode(request).unwrap(), &[]).unwrap();
    }

    fn receive(&self) -> Response {
        frame::decode(&frame::receive(&self.control).unwrap().unwrap().bytes).unwrap()
    }

    fn ask(&self, request: &Request) -> Response {
        self.send(request);
        self.receive()
    }

    fn end(self) {
        drop(self.control);
        self.thread.join().unwrap();
    }
}

/// Tests that an agent also cuts the address family that its testnet does not use, in a namespace with both.
pub(crate) fn other_family(own: IpAddr) {
    let mut sequence = 0;
    let mut table = |from: Vec<IpAddr>| {
        sequence += 1;
        Request::Apply(Box::new(Table {
            version: Version { term: 1, sequence },
            session: 1,
            known: Vec::new(),
            cuts: vec![Inbound { id: 1, from, lease: LONG }],
            probes: Vec::new(),
            expected: Vec::new(),
            shaping: Shaping::default(),
            moment: None,
        }))
    };
    let (peer, other) = match own {
        IpAddr::V4(_) => (IpAddr::from([192, 0, 2, 1]), IpAddr::V6(Ipv6Addr::LOCALHOST)),
        IpAddr::V6(_) => ("2001:db8::1".parse().unwrap(), IpAddr::V4(Ipv4Addr::LOCALHOST)),
    };
    assert!(passes(own, 26600) && passes(other, 26600));
    let agent = Agent::start(own);
    let Response::Report(report) = agent.ask(&table(vec![peer])) else { panic!("refused") };
    assert_eq!(report.cuts.len(), 1);
    assert!(passes(own, 26600), "a pod is cut from itself");
    assert!(!passes(other, 26600), "nodes can meet over the other family");
    assert!(passes(other, 26601), "only the peer port is closed to the other family");
    let Response::Report(report) = agent.ask(&Request::Report { shaped: false }) else { panic!("refused") };
    assert_eq!(
        (report.cuts[0].drops, report.cuts[0].rule_missing),
        (0, false),
        "packets of the other family do not count as drops"
    );
    let response = agent.ask(&table(vec![peer, other]));
    assert!(matches!(&response, Response::Refused(why) if why.contains(&other.to_string())), "{response:?}");
    agent.end();
}

/// Checks whether an address of this namespace reaches its own port, by TCP and by UDP.
fn passes(address: IpAddr, port: u16) -> bool {
    let at = SocketAddr::new(address, port);
    let listener = TcpListener::bind(at).unwrap();
    let tcp = TcpStream::connect_timeout(&at, Duration::from_millis(300)).is_ok();
    drop(listener);
    let receiver = UdpSocket::bind(at).unwrap();
    receiver.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    UdpSocket::bind((address, 0)).unwrap().send_to(b"x", at).unwrap();
    let udp = receiver.recv(&mut [0; 8]).is_ok();
    assert_eq!(tcp, udp, "{at}");
    tcp
}
