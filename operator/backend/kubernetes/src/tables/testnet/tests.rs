//! Tests of the hub's cuts and agents, and helpers that the tests of the other modules share.

use std::collections::BTreeSet;

use netsplit_backend::{BackendError, LinkSet, LinksRequest, Settings};
use netsplit_links::{
    CutState, Proof,
    pod::{CutReport, Inbound, Incoming, Outgoing, Received, Sent, Table},
};

use super::*;

pub(super) const LEASE: Duration = Duration::from_secs(30);

pub(super) fn at(host: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, host])
}

pub(super) fn member(node: &str, uid: &str, host: u8) -> Member {
    Member {
        node: node.to_owned(),
        pod: format!("t-{node}"),
        uid: Some(uid.to_owned()),
        address: Some(at(host)),
        running: true,
    }
}

pub(super) fn newcomer(node: &str, uid: &str, host: u8) -> Newcomer {
    Newcomer {
        pod: format!("t-{node}"),
        uid: uid.to_owned(),
        boot: 1,
        is_outdated: false,
        address: at(host),
        unable: None,
        cannot_shape: None,
        applied: None,
    }
}

fn cut(from: &[&str], to: &[&str]) -> CutRequest {
    let names = |nodes: &[&str]| nodes.iter().map(|node| (*node).to_owned()).collect();
    CutRequest { id: "c".into(), link_sets: vec![LinkSet { from: names(from), to: names(to) }], lease: LEASE }
}

pub(super) type Tables = watch::Receiver<Option<wire::LinkTable>>;

/// Returns a testnet with the nodes a, b and c at the addresses 1, 2 and 3, each with an agent. Its links,
/// suspensions and settings are known to be empty, but its cuts are not known yet.
pub(super) fn three(now: Instant) -> (TestnetState, Vec<Tables>) {
    let mut state = TestnetState::new(7, 1);
    state.set_members(vec![member("a", "ua", 1), member("b", "ub", 2), member("c", "uc", 3)], now);
    let tables = [("a", "ua", 1), ("b", "ub", 2), ("c", "uc", 3)]
        .map(|(node, uid, host)| state.join(node, newcomer(node, uid, host), now).unwrap().1);
    state.set_links(LinksRequest::default(), now).unwrap();
    state.set_settings((Settings::new(), LEASE), now).unwrap();
    state.set_nodes((Vec::new(), LEASE), now).unwrap();
    (state, tables.into())
}

pub(super) fn read(tables: &Tables) -> Table {
    convert::read_table(tables.borrow().as_ref().expect("a table was sent")).unwrap()
}

fn confirm(state: &mut TestnetState, node: &str, stream: u64, tables: &Tables, now: Instant) {
    let table = read(tables);
    let cut = |cut: &Inbound| CutReport {
        id: cut.id,
        drops: 5,
        lease_left_ms: cut.lease.as_millis() as u64,
        rule_missing: false,
        interrupted: None,
    };
    let report = Report {
        applied: Some(table.version),
        cuts: table.cuts.iter().map(cut).collect(),
        ..Report::default()
    };
    state.report(node, stream, convert::report(&report), now);
}

#[test]
fn no_table_is_sent_before_the_cuts_are_known_and_none_is_sent_twice() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    assert!(tables.iter().all(|tables| tables.borrow().is_none()));
    state.set_cuts(Vec::new(), now).unwrap();
    let first = read(&tables[0]);
    assert_eq!((first.version.term, first.known.len(), first.cuts.len()), (7, 3, 0));
    state.evidence(now);
    state.renew(now);
    state.set_members(vec![member("a", "ua", 1), member("b", "ub", 2), member("c", "uc", 3)], now);
    assert_eq!(read(&tables[0]).version, first.version);
}

#[test]
fn receivers_get_the_cut_senders_and_both_ends_get_the_probes() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    let (_, awaited) = state.set_cuts(vec![cut(&["a", "b"], &["b", "c"])], now).unwrap();
    assert_eq!(awaited.tables.keys().collect::<Vec<_>>(), ["b", "c"]);
    let [a, b, c] = [0, 1, 2].map(|place| read(&tables[place]));
    assert!(a.cuts.is_empty());
    assert_eq!((b.cuts[0].from.clone(), b.cuts[0].lease), (vec![at(1)], LEASE));
    assert_eq!(c.cuts[0].from, [at(1), at(2)]);
    assert_eq!((a.probes.len(), b.probes.len(), c.expected.len()), (2, 1, 2));
    assert_eq!(b.expected[0].pair, a.probes.iter().find(|end| end.to == at(2)).unwrap().pair);

    assert_eq!(state.unconfirmed(&awaited, now).len(), 2);
    confirm(&mut state, "b", 2, &tables[1], now);
    assert_eq!(state.unconfirmed(&awaited, now), [("c".to_owned(), None)]);
    // A report over another agent's stream is ignored.
    confirm(&mut state, "c", 2, &tables[2], now);
    assert_eq!(state.unconfirmed(&awaited, now).len(), 1);
    confirm(&mut state, "c", 3, &tables[2], now);
    assert!(state.unconfirmed(&awaited, now).is_empty());
    assert_eq!(state.evidence(now)[0].drops, 10);
}

#[test]
fn an_old_report_proves_nothing() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(vec![cut(&["a"], &["b"])], now).unwrap();
    let pair = read(&tables[1]).expected[0].pair;
    let sent = Report { sent: vec![Sent { pair, probes: 9, controls: 9, errors: 0 }], ..Report::default() };
    state.report("a", 1, convert::report(&sent), now);
    let table = read(&tables[1]);
    let cut = CutReport {
        id: table.cuts[0].id,
        drops: 9,
        lease_left_ms: LEASE.as_millis() as u64,
        rule_missing: false,
        interrupted: None,
    };
    let seen = Report {
        applied: Some(table.version),
        cuts: vec![cut],
        received: vec![Received { pair, probes: 0, controls: 9 }],
        ..Report::default()
    };
    state.report("b", 2, convert::report(&seen), now);
    assert_eq!(state.evidence(now + FRESH)[0].proof, Proof::Proven);
    let later = now + FRESH + Duration::from_millis(100);
    state.report("b", 2, convert::report(&seen), later);
    let proof = state.evidence(later).remove(0).proof;
    let silent = "not measured for 2.1 s: the link agent of a does not answer";
    assert_eq!(proof, Proof::Unproven(silent.to_owned()));
}

#[test]
fn the_first_call_returns_no_earlier_cuts() {
    let now = Instant::now();
    let (mut state, _tables) = three(now);
    let (before, _) = state.set_cuts(vec![cut(&["a"], &["b"])], now).unwrap();
    assert_eq!(before, None, "an earlier leader's cuts may be in force");
    let (before, _) = state.set_cuts(Vec::new(), now).unwrap();
    assert_eq!(before.map(|cuts| cuts.len()), Some(1));
}

#[test]
fn only_a_renewal_extends_leases() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(vec![cut(&["a"], &["b"])], now).unwrap();
    let later = now + Duration::from_secs(10);
    // A new pod changes all tables, which have the remaining lease.
    state.set_members(vec![member("a", "ua", 1), member("b", "ub", 2), member("c", "new", 4)], later);
    assert_eq!(read(&tables[1]).cuts[0].lease, Duration::from_secs(20));
    assert!(state.renew(later).is_empty());
    assert_eq!(read(&tables[1]).cuts[0].lease, LEASE);
    let after = later + LEASE;
    assert_eq!(state.renew(after), ["c"]);
    assert!(read(&tables[1]).cuts.is_empty());
    let evidence = state.evidence(after);
    assert_eq!(evidence.last().unwrap().state, CutState::LeaseEnded);
}

#[test]
fn no_renewal_extends_a_lease_beyond_the_end_of_its_fault() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(vec![cut(&["a"], &["b"])], now).unwrap();
    let seconds = Duration::from_secs;
    state.end_at(Ends { cuts: [("c".to_owned(), now + seconds(7))].into(), ..Ends::default() }, now);
    assert_eq!(read(&tables[1]).cuts[0].lease, seconds(7));
    assert!(state.renew(now + seconds(5)).is_empty());
    assert_eq!(read(&tables[1]).cuts[0].lease, seconds(2));
}

#[test]
fn a_cut_that_expired_at_one_agent_ends_everywhere() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(vec![cut(&["a"], &["b", "c"])], now).unwrap();
    confirm(&mut state, "b", 2, &tables[1], now);
    let cut = read(&tables[2]).cuts[0].id;
    let lapsed = wire::CutReport {
        cut,
        drops: 1,
        lease_left_ms: 0,
        rule_missing: false,
        interrupted: "it slept".to_owned(),
    };
    let report = wire::AgentReport { cuts: vec![lapsed], ..wire::AgentReport::default() };
    state.report("c", 3, report, now);
    let evidence = state.evidence(now).pop().unwrap();
    assert_eq!(evidence.state, CutState::LeaseEnded);
    assert!(evidence.problems.iter().any(|problem| problem == "it slept at c"), "{evidence:?}");
}

#[test]
fn a_cut_follows_a_replaced_pod_to_its_new_address() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(vec![cut(&["a", "b"], &["c"])], now).unwrap();
    let before = read(&tables[2]);
    state.set_members(vec![member("a", "ua", 1), member("b", "other", 9), member("c", "uc", 3)], now);
    let after = read(&tables[2]);
    assert_eq!(after.cuts[0].from, [at(1), at(9)]);
    assert_eq!(after.cuts[0].id, before.cuts[0].id);
    assert!(!after.known.contains(&at(2)) && after.known.contains(&at(9)));
    assert!(tables[1].has_changed().is_err(), "the old pod's stream is still open");
    // The new agent's pair has a new number, and the other pair is unchanged.
    let (_, mine) = state.join("b", newcomer("b", "other", 9), now).unwrap();
    assert_eq!(read(&mine).probes.len(), 1);
    let pairs = |table: &Table| table.expected.iter().map(|end| end.pair).collect::<BTreeSet<_>>();
    let (before, after) = (pairs(&before), pairs(&read(&tables[2])));
    assert_eq!((after.len(), before.intersection(&after).count()), (2, 1));
}

/// Packets of the old pod may still arrive, and the new one has no address yet.
#[test]
fn a_cut_stays_in_force_while_its_pod_is_replaced() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(vec![cut(&["b"], &["a", "c"])], now).unwrap();
    let id = read(&tables[0]).cuts[0].id;
    let gone = Member { uid: None, address: None, running: false, ..member("b", "", 0) };
    state.set_members(vec![member("a", "ua", 1), gone, member("c", "uc", 3)], now);
    for tables in [&tables[0], &tables[2]] {
        let table = read(tables);
        assert_eq!((table.cuts[0].id, table.cuts[0].from.len()), (id, 0));
        assert_eq!(table.known, [at(1), at(3)], "packets from all other addresses are dropped");
    }
}

#[test]
fn a_deleted_pod_is_removed_from_the_table() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(Vec::new(), now).unwrap();
    let gone = Member { uid: None, address: None, running: false, ..member("b", "", 0) };
    state.set_members(vec![member("a", "ua", 1), gone, member("c", "uc", 3)], now);
    assert_eq!(read(&tables[0]).known, [at(1), at(3)]);
    // A cut of the deleted pod's links waits for no agent.
    let (_, awaited) = state.set_cuts(vec![cut(&["a"], &["b"])], now).unwrap();
    assert!(awaited.tables.is_empty());
}

#[test]
fn an_agent_with_a_wrong_pod_address_or_leader_does_not_join() {
    let now = Instant::now();
    let (mut state, _tables) = three(now);
    let mut refused = |newcomer: Newcomer| state.join("b", newcomer, now).unwrap_err();
    assert_eq!(refused(newcomer("b", "old", 2)), JoinError::OtherPod("t-b".into()));
    let taken = JoinError::AddressTaken { address: at(1), node: "a".into() };
    assert_eq!(refused(newcomer("b", "ub", 1)), taken);
    let version = Version { term: 8, sequence: 1 };
    let ahead = Newcomer { applied: Some(version), ..newcomer("b", "ub", 2) };
    assert_eq!(refused(ahead), JoinError::LaterLeader(version));
}

#[test]
fn a_restarted_leader_continues_after_the_sequence_of_its_agents() {
    let now = Instant::now();
    let (mut state, _tables) = three(now);
    let applied = Version { term: 7, sequence: 900 };
    let again = Newcomer { applied: Some(applied), ..newcomer("b", "ub", 2) };
    let (_, tables) = state.join("b", again, now).unwrap();
    state.set_cuts(Vec::new(), now).unwrap();
    assert!(read(&tables).version > applied);
}

#[test]
fn invalid_cuts_are_refused() {
    let now = Instant::now();
    let (mut state, _tables) = three(now);
    let mut refused = |request: CutRequest| state.set_cuts(vec![request], now).unwrap_err();
    assert!(
        matches!(refused(cut(&["a"], &["unknown"])), BackendError::UnknownNode(name) if name == "unknown")
    );
    for request in [
        cut(&["a"], &[]),
        CutRequest { id: String::new(), ..cut(&["a"], &["b"]) },
        CutRequest { lease: Duration::from_millis(1), ..cut(&["a"], &["b"]) },
        CutRequest { link_sets: Vec::new(), ..cut(&["a"], &["b"]) },
    ] {
        assert!(matches!(refused(request), BackendError::Invalid(_)));
    }
}

/// Tables sent before the activation time also wait for it; renewals and heals do not.
#[test]
fn a_fault_begins_everywhere_at_once() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(Vec::new(), now).unwrap();
    assert!(
        tables.iter().all(|tables| read(tables).moment.is_none()),
        "the first table has no activation time"
    );
    state.set_cuts(vec![cut(&["a"], &["b", "c"])], now).unwrap();
    let moments: Vec<_> = tables.iter().map(|tables| read(tables).moment.unwrap()).collect();
    assert!(moments.iter().all(|moment| *moment == moments[0]), "{moments:?}");
    let within = moments[0].within;
    assert!((Duration::from_millis(30)..=Duration::from_millis(40)).contains(&within), "{within:?}");
    let soon = now + Duration::from_millis(10);
    state.set_members(vec![member("a", "ua", 1), member("b", "ub", 2)], soon);
    let later = read(&tables[1]).moment.unwrap();
    assert_eq!(later.within + Duration::from_millis(10), within);
    state.renew(now + within);
    assert_eq!(read(&tables[1]).moment, None);
    state.set_cuts(Vec::new(), now + within).unwrap();
    assert_eq!(read(&tables[1]).moment, None);
}

/// The test cuts fifty nodes off from the other fifty.
#[test]
fn one_leaking_link_of_thousands_is_found() {
    let now = Instant::now();
    let mut state = TestnetState::new(7, 1);
    let names: Vec<String> = (0..100).map(|number| format!("n{number}")).collect();
    let nodes = || names.iter().zip(1..);
    state.set_members(nodes().map(|(node, host)| member(node, node, host)).collect(), now);
    let tables: Vec<Tables> =
        nodes().map(|(node, host)| state.join(node, newcomer(node, node, host), now).unwrap().1).collect();
    state.set_links(LinksRequest::default(), now).unwrap();
    state.set_settings((Settings::new(), LEASE), now).unwrap();
    state.set_nodes((Vec::new(), LEASE), now).unwrap();
    let halves = [0..50, 50..100].map(|half| names[half].iter().map(String::as_str).collect::<Vec<_>>());
    let mut split = cut(&halves[0], &halves[1]);
    split.link_sets.extend(cut(&halves[1], &halves[0]).link_sets);
    state.set_cuts(vec![split], now).unwrap();

    let sent_tables: Vec<Table> = tables.iter().map(read).collect();
    assert!(sent_tables.iter().all(|table| (table.probes.len(), table.expected.len()) == (50, 50)));
    let mut report = |leaked: u64| {
        for (place, (node, table)) in names.iter().zip(&sent_tables).enumerate() {
            let received = |(link, end): (usize, &Incoming)| {
                let probes = if (place, link) == (99, 49) { leaked } else { 0 };
                Received { pair: end.pair, probes, controls: 5 }
            };
            let sent = |end: &Outgoing| Sent { pair: end.pair, probes: 5, controls: 5, errors: 0 };
            let cut = CutReport {
                id: table.cuts[0].id,
                drops: 250,
                lease_left_ms: LEASE.as_millis() as u64,
                rule_missing: false,
                interrupted: None,
            };
            let report = Report {
                applied: Some(table.version),
                cuts: vec![cut],
                sent: table.probes.iter().map(sent).collect(),
                received: table.expected.iter().enumerate().map(received).collect(),
                shaped: None,
            };
            state.report(node, place as u64 + 1, convert::report(&report), now);
        }
        state.evidence(now).remove(0).proof
    };
    assert_eq!(report(0), Proof::Proven);
    assert!(matches!(report(1), Proof::Violated(_)));
}

/// After a fault is undone no evidence of its links is requested.
#[test]
fn the_probes_of_healing_links_end_even_if_no_evidence_is_requested() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(vec![cut(&["a"], &["b"])], now).unwrap();
    state.set_cuts(Vec::new(), now).unwrap();
    let probed = |tables: &Tables| read(tables).probes.len();
    assert_eq!(probed(&tables[0]), 1);
    let mut report = |later: Duration| state.report("c", 3, wire::AgentReport::default(), now + later);
    report(OBSERVE_EVERY);
    assert_eq!(probed(&tables[0]), 1);
    report(Duration::from_secs(6));
    assert_eq!(probed(&tables[0]), 0);
}
