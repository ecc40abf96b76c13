//! The scenarios of shaped packets.

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

use netsplit_links::{
    Family, LinkSet,
    shape::{LinkState, LinkTable, Purpose, Share, Stream},
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::lab::{
    A, B, C, Came, DEADLINE, Meter, OLDEST, ask_agent, entry, family, icmp, latency, median,
    on_the_oldest_kernel, payload, shaper, shaper_with, spawn_agent, spawn_agent_on, table, until,
};

pub(crate) type Scenario = fn();

pub(crate) const ALL: [(&str, Scenario); 15] = [
    ("a_link_delays_one_way_only", delay),
    ("a_ping_shows_the_configured_latency", ping),
    ("each_direction_has_its_own_latency", directions),
    ("the_seed_decides_which_packets_are_lost", loss),
    ("the_rate_is_kept_and_the_backlog_is_bounded", rate),
    ("duplicated_packets_arrive_twice_and_corrupt_ones_never", duplicate_and_corrupt),
    ("reordered_packets_overtake_others", reorder),
    ("no_packet_passes_unshaped_during_a_change", changes),
    ("a_cut_drops_queued_packets", cut),
    ("faults_expire_with_their_lease", lease),
    ("packets_lost_while_the_agent_is_stopped_are_reported", losses),
    ("packets_above_a_links_limit_are_reported", excess),
    ("packets_flow_after_the_agent_dies", death),
    ("packets_flow_after_the_agent_hangs", hang),
    ("no_rules_remain_on_a_kernel_without_owned_tables", oldest_kernel),
];

/// The scenarios that count packets, and so do not depend on how soon this machine sends or delivers them.
pub(crate) const UNTIMED: [&str; 3] = [
    "the_seed_decides_which_packets_are_lost",
    "duplicated_packets_arrive_twice_and_corrupt_ones_never",
    "packets_above_a_links_limit_are_reported",
];

const MS: Duration = Duration::from_millis(1);

fn share(percent: u32) -> Share {
    Share::millionths(percent * 10_000)
}

/// Asserts that no packet is early, and that the fastest one is not late. The others may be late because the
/// machine is busy.
fn assert_delay(came: &[Came], configured: Duration) {
    let soonest = came.iter().map(|came| came.took).min().unwrap();
    let middle = median(came);
    println!("    configured {configured:?}: soonest {soonest:?}, median {middle:?}");
    assert!(soonest + MS / 10 >= configured && soonest <= configured + 2 * MS);
}

fn delay() {
    let shaper = shaper(table(vec![entry(A, B, latency(20))]));
    let (mut there, mut back) = (Meter::new(A, B), Meter::new(B, A));
    there.pace(300, 2 * MS, 64);
    assert_delay(&there.wait_for(300), 20 * MS);
    back.pace(100, 2 * MS, 64);
    assert!(back.wait_for(100).iter().any(|came| came.took < MS));
    let report = shaper.report().unwrap();
    assert_eq!(report.links[0].counters.packets, 300);
    assert_eq!((report.queued, report.faults()), (0, vec![]));
}

fn ping() {
    let _shaper = shaper(table(vec![entry(A, B, latency(400))]));
    let (request, reply) = if family() == Family::V4 { (8, 0) } else { (128, 129) };
    for kind in [request, reply] {
        assert!(icmp(A, B, kind) >= 400 * MS);
        assert!(icmp(B, A, kind) < 400 * MS);
    }
    // Neighbour discovery is not shaped. The experimental ICMPv6 type 200 stands in for it here.
    if family() == Family::V6 {
        assert!(icmp(A, B, 200) < 400 * MS);
    }
}

fn directions() {
    let _shaper =
        shaper(table(vec![entry(A, B, latency(30)), entry(B, A, latency(8)), entry(A, C, latency(50))]));
    for (from, to, ms) in [(A, B, 30), (B, A, 8), (A, C, 50)] {
        let mut meter = Meter::new(from, to);
        meter.pace(100, 2 * MS, 64);
        assert_delay(&meter.wait_for(100), ms * MS);
    }
}

fn loss() {
    const PACKETS: u32 = 10_000;
    let link = entry(A, B, LinkState { loss: share(5), ..LinkState::default() });
    let stream = Stream::new(7, link.number);
    let expected: BTreeSet<u32> =
        (0..PACKETS).filter(|n| !stream.hits(Purpose::Loss, u64::from(*n) + 1, share(5))).collect();
    let lost = PACKETS as usize - expected.len();
    assert!((400..600).contains(&lost), "{lost} of {PACKETS}");
    let shaper = shaper(table(vec![link]));
    let mut meter = Meter::new(A, B);
    meter.pace(PACKETS, MS / 10, 64);
    let came: BTreeSet<u32> = meter.wait_for(expected.len()).iter().map(|came| came.number).collect();
    let report = shaper.report().unwrap();
    println!("    {lost} of {PACKETS} lost: {:?}", report.links[0].counters);
    assert_eq!(report.faults(), Vec::<String>::new());
    assert_eq!(report.links[0].counters.lost, lost as u64);
    assert_eq!(came, expected);
}

fn rate() {
    let limited = LinkState { rate: Some(1_000_000), ..LinkState::default() };
    let shaper = shaper(table(vec![entry(A, B, limited), entry(A, C, latency(5))]));
    let (mut slow, mut other) = (Meter::new(A, B), Meter::new(A, C));
    let took = thread::scope(|scope| {
        scope.spawn(|| other.pace(600, MS * 8 / 3, payload(1_000)));
        let started = Instant::now();
        // This is three times the link's rate, since a packet has 8,000 bits.
        slow.pace(600, MS * 8 / 3, payload(1_000));
        started.elapsed()
    });
    until("the link is empty", || shaper.report().unwrap().queued == 0);
    let report = shaper.report().unwrap();
    let came = slow.wait_for(600 - report.links[0].counters.overflowed as usize);
    let most = (took + 120 * MS).as_millis() as usize / 8;
    println!("    {} of at most {most} came in {took:?}", came.len());
    assert!(came.len() <= most && came.len() * 10 >= most * 8);
    assert!(came.iter().all(|came| came.took < Duration::from_secs(2)));
    let other = other.wait_for(600);
    assert_delay(&other, 5 * MS);
    assert!(median(&other) < 50 * MS, "one full link delays another");
}

fn duplicate_and_corrupt() {
    let twice = LinkState { duplicate: Share::ALL, ..LinkState::default() };
    let broken = LinkState { corrupt: Share::ALL, ..LinkState::default() };
    let shaper = shaper(table(vec![entry(A, B, twice), entry(A, C, broken)]));
    let (mut doubled, mut corrupted) = (Meter::new(A, B), Meter::new(A, C));
    corrupted.pace(200, MS, 64);
    doubled.pace(200, MS, 64);
    let came = doubled.wait_for(400);
    assert!((0..200).all(|number| came.iter().filter(|came| came.number == number).count() == 2));
    // A flipped bit changes the ports or the length, or makes the checksum wrong: no such packet arrives.
    assert_eq!(corrupted.came().len(), 0);
    let report = shaper.report().unwrap();
    let corrupted = report.links.iter().map(|link| link.counters.corrupted).sum::<u64>();
    assert_eq!((corrupted, report.faults()), (200, vec![]));
}

fn reorder() {
    let state = LinkState { reorder: share(25), ..latency(20) };
    let _shaper = shaper(table(vec![entry(A, B, state)]));
    let mut meter = Meter::new(A, B);
    meter.pace(400, MS, 64);
    let came = meter.wait_for(400);
    let early = came.iter().filter(|came| came.took < 15 * MS).count();
    assert!((60..=140).contains(&early), "{early} of 400 skipped the latency");
    assert!(came.windows(2).any(|pair| pair[0].number > pair[1].number));
}

fn changes() {
    const PACKETS: u32 = 10_000;
    let shaper = shaper(table(vec![entry(A, B, latency(20))]));
    let mut meter = Meter::new(A, B);
    // Moves the link to an exact queue and back, while another link is added and removed.
    let exact = LinkState { duplicate: Share::millionths(1), ..latency(20) };
    let tables = [vec![entry(A, B, exact), entry(B, A, latency(1))], vec![entry(A, B, latency(20))]];
    let mut changes = 0;
    thread::scope(|scope| {
        let traffic = scope.spawn(|| meter.pace(PACKETS, MS / 5, 64));
        while !traffic.is_finished() {
            for links in &tables {
                shaper.set(table(links.clone())).unwrap();
                changes += 1;
            }
        }
    });
    let came = meter.wait_for(PACKETS as usize);
    let early = came.iter().filter(|came| came.took + MS / 10 < 20 * MS).count();
    println!("    {early} of {PACKETS} packets passed unshaped in {changes} changes");
    assert!(changes > 100 && early == 0);
}

fn cut() {
    let shaper = shaper(table(vec![entry(A, B, latency(300)), entry(A, C, latency(300))]));
    let (mut doomed, mut other) = (Meter::new(A, B), Meter::new(A, C));
    doomed.pace(20, MS, 64);
    other.pace(20, MS, 64);
    shaper.cut(vec![LinkSet { from: vec![A.address()], to: vec![B.address()] }]).unwrap();
    shaper.cut(vec![]).unwrap();
    // The queued packets are dropped, and a packet sent after the heal arrives.
    doomed.send(64);
    let last = doomed.wait_for(1);
    assert_eq!(last.iter().map(|came| came.number).collect::<Vec<_>>(), [20]);
    assert_eq!(other.wait_for(20).len(), 20);
    assert_eq!(shaper.report().unwrap().links[0].counters.cut, 20);
}

fn lease() {
    let (base, faulted) = (vec![entry(A, B, latency(20))], vec![entry(A, B, latency(80))]);
    let shaper = shaper(LinkTable::new(7, base, faulted, 800 * MS));
    let mut meter = Meter::new(A, B);
    for _ in 0..4 {
        shaper.renew(800 * MS).unwrap();
        meter.pace(50, 4 * MS, 64);
    }
    let faulted = meter.wait_for(200);
    assert!(!shaper.report().unwrap().lease_ended);
    assert_delay(&faulted, 80 * MS);
    until("the lease ends", || shaper.report().unwrap().lease_ended);
    shaper.renew(800 * MS).unwrap();
    drop(meter);
    let mut meter = Meter::new(A, B);
    meter.pace(50, 4 * MS, 64);
    assert_delay(&meter.wait_for(50), 20 * MS);
    assert!(shaper.report().unwrap().lease_ended, "an ended fault was renewed");
}

/// The agent is stopped for less than its gate's lease, so no packet passes unshaped.
fn losses() {
    // This is more than a packet queue holds, and an unprivileged receive buffer holds even fewer.
    const PACKETS: u64 = 70_000;
    let mut agent = spawn_agent(DEADLINE);
    let pid = Pid::from_raw(agent.id() as i32);
    let mut meter = Meter::new(A, B);
    kill(pid, Signal::SIGSTOP).unwrap();
    for _ in 0..PACKETS {
        meter.send(64);
    }
    kill(pid, Signal::SIGCONT).unwrap();
    let mut answer = String::new();
    // Without privileges the agent only notices lost packets when a later one arrives.
    until("the agent reads again", || {
        answer = ask_agent(&mut agent);
        !answer.starts_with("0 ")
    });
    // That later packet is lost too while the buffer is still full, so it may take several.
    let mut sent = PACKETS;
    until("every packet has reached its link or is counted as lost", || {
        answer = ask_agent(&mut agent);
        let counted: u64 = answer.split(' ').take(3).map(|count| count.parse::<u64>().unwrap()).sum();
        if counted == sent {
            return true;
        }
        meter.send(64);
        sent += 1;
        false
    });
    println!("    of {PACKETS}: {answer}");
    assert!(answer.contains("packets were lost by a full"), "{answer}");
    assert!(!answer.contains("stalled"), "{answer}");
    agent.kill().unwrap();
    agent.wait().unwrap();
}

fn excess() {
    const PACKETS: u32 = 9_000;
    let shaper = shaper(table(vec![entry(A, B, latency(30_000))]));
    Meter::new(A, B).pace(PACKETS, MS / 10, 64);
    until("all packets have reached the link", || {
        shaper.report().unwrap().links[0].counters.packets == u64::from(PACKETS)
    });
    let report = shaper.report().unwrap();
    let lost = PACKETS as usize - report.queued;
    assert_eq!(report.faults(), [format!("{lost} packets were lost: the link agent cannot queue any more")]);
    assert_eq!(report.links[0].counters.overflowed, 0, "they were not lost to a rate");
}

fn death() {
    flows_after(Signal::SIGKILL);
}

fn hang() {
    flows_after(Signal::SIGSTOP);
}

/// Checks that packets flow unshaped within the gate's lease after the agent has received this signal.
fn flows_after(signal: Signal) {
    let gate = 500 * MS;
    for _ in 0..3 {
        let mut agent = spawn_agent(gate);
        let mut meter = Meter::new(A, B);
        meter.pace(20, MS, 64);
        assert!(meter.wait_for(20).iter().all(|came| came.took >= 100 * MS));
        kill(Pid::from_raw(agent.id() as i32), signal).unwrap();
        let began = Instant::now();
        let is_free = || {
            meter.send(64);
            thread::sleep(2 * MS);
            meter.came().last().is_some_and(|came| came.number >= 20 && came.took < 50 * MS)
        };
        until("packets flow", is_free);
        let took = began.elapsed();
        println!("    {signal}: free after {took:?}");
        // A loaded machine may take longer than the gate's lease.
        assert!(took < gate + 300 * MS, "{took:?}");
        agent.kill().unwrap();
        agent.wait().unwrap();
    }
}

/// If the kernel does not remove a process's rules, the next process replaces them, and removes them when it
/// shuts down gracefully.
fn oldest_kernel() {
    let mut killed = spawn_agent_on(DEADLINE, OLDEST);
    killed.kill().unwrap();
    killed.wait().unwrap();
    let next = shaper_with(on_the_oldest_kernel(), table(vec![entry(A, B, latency(20))]));
    let mut meter = Meter::new(A, B);
    meter.pace(50, 2 * MS, 64);
    assert_delay(&meter.wait_for(50), 20 * MS);
    assert_eq!(next.report().unwrap().faults(), Vec::<String>::new());
    drop(next);
    // An owned table can only be created if no table of that name is left.
    shaper(table(vec![entry(A, B, latency(5))]));
}
