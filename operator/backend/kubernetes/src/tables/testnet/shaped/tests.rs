//! Tests of how the hub distributes shaped links to agents, and merges their measurements.

use std::time::Duration;

use netsplit_backend::Settings;
use netsplit_links::{
    pod::{LinkSent, Report, Table},
    shape::{Counters, LinkState},
};

use super::*;
use crate::tables::{
    testnet::tests::{LEASE, Tables, at, member, newcomer, read, three},
    wire as convert,
};

fn link(from: &str, to: &str, number: u32, ms: u64) -> LinkRequest {
    let state = LinkState { latency: Duration::from_millis(ms), ..LinkState::default() };
    LinkRequest { from: from.to_owned(), to: to.to_owned(), number, state }
}

fn request(base: Vec<LinkRequest>, faulted: Vec<LinkRequest>) -> LinksRequest {
    LinksRequest { seed: 5, base: base.into(), faulted, lease: LEASE }
}

/// Returns the links from a to b (number 1), from b to a (3) and from c to b (7).
fn base() -> Vec<LinkRequest> {
    vec![link("a", "b", 1, 20), link("b", "a", 3, 10), link("c", "b", 7, 30)]
}

fn received(link: u32, (first, last): (u64, u64), received: u64, ms: i64) -> LinkReceived {
    let (latency_us, samples) = (Some(ms * 1_000), 33);
    LinkReceived {
        link,
        first,
        last,
        received,
        duplicated: 0,
        reordered: 0,
        latency_us,
        samples,
        spread_us: None,
        rate: None,
        late_us: 0,
        counters: Counters::default(),
    }
}

/// Simulates a report of a node's agent while its newest table is in force.
fn report(
    state: &mut TestnetState,
    (node, stream, tables): (&str, u64, &Tables),
    received: Vec<LinkReceived>,
    sent: Vec<(u32, u64)>,
    now: Instant,
) {
    let sent = sent.into_iter().map(|(link, last)| LinkSent { link, last }).collect();
    let shaped = Some(ShapedReport { received, sent, ..ShapedReport::default() });
    let report = Report { applied: Some(read(tables).version), shaped, ..Report::default() };
    state.report(node, stream, convert::report(&report), now);
}

fn all_report(state: &mut TestnetState, tables: &[Tables], now: Instant) {
    for (place, node) in ["a", "b", "c"].into_iter().enumerate() {
        report(state, (node, place as u64 + 1, &tables[place]), Vec::new(), Vec::new(), now);
    }
}

fn opened(request: LinksRequest, now: Instant) -> (TestnetState, Vec<Tables>) {
    let (mut state, tables) = three(now);
    state.set_cuts(Vec::new(), now).unwrap();
    state.set_links(request, now).unwrap();
    (state, tables)
}

#[test]
fn each_agent_gets_only_its_own_links() {
    let now = Instant::now();
    let fault = vec![link("a", "b", 1, 80)];
    let (_state, tables) = opened(request(base(), fault), now);
    let shaping = |place: usize| read(&tables[place]).shaping;
    let numbers = |links: &[ShapedLink]| links.iter().map(|link| link.number).collect::<Vec<_>>();
    assert_eq!((numbers(&shaping(0).base), numbers(&shaping(0).faulted)), (vec![3], vec![]));
    assert_eq!((numbers(&shaping(1).base), numbers(&shaping(1).faulted)), (vec![1, 7], vec![1]));
    assert_eq!((shaping(1).base[0].from, shaping(1).faulted[0].state.latency.as_millis()), (at(1), 80));
    assert_eq!((shaping(1).seed, shaping(1).lease), (5, LEASE));
    assert!(shaping(2).base.is_empty() && shaping(2).faulted.is_empty());
    let probed = |place: usize| {
        let all = shaping(place).probed;
        all.iter().map(|probed| (probed.link, probed.to)).collect::<Vec<_>>()
    };
    assert_eq!((probed(0), probed(1), probed(2)), (vec![(1, at(2))], vec![(3, at(1))], vec![(7, at(2))]));
    // The sender waits for as long as a packet over the faulted link may take.
    assert_eq!(shaping(0).probed[0].patience, Duration::from_millis(580));
}

#[test]
fn no_table_is_sent_before_every_part_is_known() {
    let now = Instant::now();
    let mut state = TestnetState::new(7, 1);
    state.set_members(vec![member("a", "ua", 1), member("b", "ub", 2)], now);
    let (_, tables) = state.join("a", newcomer("a", "ua", 1), now).unwrap();
    let (_, awaited) = state.set_cuts(Vec::new(), now).unwrap();
    assert!(state.unconfirmed(&awaited, now).is_empty(), "an agent without a table cannot confirm it");
    let (before, awaited) = state.set_links(LinksRequest::default(), now).unwrap();
    assert_eq!(before, None);
    assert!(state.unconfirmed(&awaited, now).is_empty());
    assert!(tables.borrow().is_none());
    let (before, awaited) = state.set_settings((Settings::new(), LEASE), now).unwrap();
    assert_eq!(before, None);
    assert!(state.unconfirmed(&awaited, now).is_empty());
    assert!(tables.borrow().is_none());
    let (before, awaited) = state.set_nodes((Vec::new(), LEASE), now).unwrap();
    assert_eq!(before, None);
    assert!(tables.borrow().is_some());
    assert_eq!(state.unconfirmed(&awaited, now).len(), 2, "both must confirm the leader's first table");
}

#[test]
fn a_change_waits_only_for_its_agents_and_a_renewal_is_sent_only_to_leased_ones() {
    let now = Instant::now();
    let (mut state, tables) = opened(request(base(), Vec::new()), now);
    all_report(&mut state, &tables, now);
    let (before, awaited) = state.set_links(request(base(), vec![link("c", "b", 7, 90)]), now).unwrap();
    assert_eq!(before, Some(request(base(), Vec::new())));
    let waits: Vec<String> = state.unconfirmed(&awaited, now).into_iter().map(|(name, _)| name).collect();
    // The sender, c, is affected too, since it has to wait longer for its probes.
    assert_eq!(waits, ["b", "c"]);
    all_report(&mut state, &tables, now);
    assert!(state.unconfirmed(&awaited, now).is_empty());
    let version = |tables: &Tables| read(tables).version;
    let initial: Vec<_> = tables.iter().map(version).collect();
    let epoch = read(&tables[1]).shaping.epoch;
    let later = now + Duration::from_secs(10);
    assert!(state.renew(later).is_empty());
    let renewed: Vec<_> = tables.iter().map(version).collect();
    assert!(
        renewed[1] > initial[1] && renewed[0] == initial[0] && renewed[2] == initial[2],
        "only b has a lease"
    );
    assert_eq!((read(&tables[1]).shaping.epoch, read(&tables[1]).shaping.lease), (epoch, LEASE));
}

#[test]
fn the_reports_of_both_ends_give_a_links_latency_and_loss() {
    let now = Instant::now();
    let (mut state, tables) = opened(request(base(), Vec::new()), now);
    all_report(&mut state, &tables, now);
    let ours = 4 << 32;
    let b = ("b", 2, &tables[1]);
    report(&mut state, ("a", 1, &tables[0]), Vec::new(), vec![(1, ours + 80), (7, ours + 999)], now);
    report(&mut state, b, vec![received(1, (ours + 10, ours + 70), 58, 20)], Vec::new(), now);
    let seen = |state: &mut TestnetState| {
        let all = state.links(now).unwrap().links;
        all.into_iter().find(|link| (link.from.as_str(), link.to.as_str()) == ("a", "b")).unwrap()
    };
    let found = seen(&mut state);
    assert_eq!((found.sent, found.received, found.latency_us), (70, 58, Some(20_000)));
    // Node a's report about a link of c is ignored, so only b's count is known.
    report(&mut state, b, vec![received(7, (ours + 1, ours + 61), 60, 30)], Vec::new(), now);
    let links = state.links(now).unwrap().links;
    assert_eq!(links.iter().find(|link| link.from == "c").unwrap().sent, 60);
    // The sender was restarted, and no probe has arrived since.
    report(&mut state, ("a", 1, &tables[0]), Vec::new(), vec![(1, (5 << 32) + 40)], now);
    report(&mut state, b, vec![received(1, (ours + 10, ours + 80), 65, 20)], Vec::new(), now);
    assert_eq!(seen(&mut state).sent, 110);
    // A change of the link discards its measurements, and reports under an older table are ignored.
    let stale = read(&tables[1]).version;
    state.set_links(request(base(), vec![link("a", "b", 1, 80)]), now).unwrap();
    let shaped = ShapedReport {
        received: vec![received(1, (ours + 10, ours + 90), 80, 20)],
        ..ShapedReport::default()
    };
    let report = Report { applied: Some(stale), shaped: Some(shaped), ..Report::default() };
    state.report("b", 2, convert::report(&report), now);
    assert_eq!((seen(&mut state).samples, seen(&mut state).latency_us), (0, None));
    assert_eq!(state.links(now).unwrap().links.iter().find(|link| link.from == "c").unwrap().sent, 60);
}

#[test]
fn probes_count_as_lost_on_a_link_that_has_never_carried_one() {
    let start = Instant::now();
    let (mut state, tables) = opened(request(base(), Vec::new()), start);
    let mut sent_at = |ms: u64, settled: u64, counted: (u64, u64)| {
        let now = start + Duration::from_millis(ms);
        all_report(&mut state, &tables, now);
        report(&mut state, ("a", 1, &tables[0]), Vec::new(), vec![(1, settled)], now);
        report(&mut state, ("b", 2, &tables[1]), vec![received(1, counted, 0, 20)], Vec::new(), now);
        state.links(now).unwrap().links.into_iter().find(|link| link.from == "a").unwrap().sent
    };
    let ours = 4 << 32;
    assert_eq!(sent_at(0, ours + 500, (0, 0)), 0, "these were sent before the receiver measured");
    assert_eq!(sent_at(400, ours + 520, (0, 0)), 0, "and so may these have been");
    assert_eq!(sent_at(1_000, ours + 550, (0, 0)), 30);
    assert_eq!(sent_at(1_500, (5 << 32) + 9, (0, 0)), 0, "the sender was restarted");
    assert_eq!(sent_at(2_000, ours + 600, (ours + 600, ours + 600)), 0, "the first one has arrived");
}

#[test]
fn a_lease_that_expired_at_one_agent_expires_everywhere_and_is_not_renewed() {
    let now = Instant::now();
    let fault = vec![link("a", "b", 1, 80), link("b", "a", 3, 80)];
    let (mut state, tables) = opened(request(base(), fault.clone()), now);
    all_report(&mut state, &tables, now);
    assert!(!state.links(now).unwrap().lease_ended);
    let lapsed = ShapedReport { lease_ended: true, ..ShapedReport::default() };
    let report =
        Report { applied: Some(read(&tables[1]).version), shaped: Some(lapsed), ..Report::default() };
    state.report("b", 2, convert::report(&report), now);
    assert!(state.links(now).unwrap().lease_ended);
    assert!(tables.iter().all(|tables| read(tables).shaping.faulted.is_empty()));
    assert_eq!(state.renew(now), ["the faulted links"]);
    // The same faults, requested again, have a new epoch.
    let ended = read(&tables[0]).shaping.epoch;
    state.set_links(request(base(), fault), now).unwrap();
    all_report(&mut state, &tables, now);
    let again = read(&tables[0]).shaping;
    assert!(again.epoch > ended && again.faulted.len() == 1);
    assert!(!state.links(now).unwrap().lease_ended);
    let later = now + LEASE;
    all_report(&mut state, &tables, later);
    assert!(state.links(later).unwrap().lease_ended, "the lease was not renewed");
}

#[test]
fn links_are_unknown_while_an_agent_does_not_report() {
    let now = Instant::now();
    let (mut state, tables) = opened(request(base(), Vec::new()), now);
    all_report(&mut state, &tables, now);
    let later = now + FRESH + Duration::from_millis(100);
    for (node, stream, place) in [("a", 1, 0), ("b", 2, 1)] {
        report(&mut state, (node, stream, &tables[place]), Vec::new(), Vec::new(), later);
    }
    let why = state.links(later).unwrap_err().to_string();
    assert_eq!(why, "the link agent of c has not answered for 2.1 s");
    // A deleted pod has no links, and its report is not required.
    let gone = super::super::Member { uid: None, address: None, running: false, ..member("c", "", 0) };
    state.set_members(vec![member("a", "ua", 1), member("b", "ub", 2), gone], later);
    let known = state.links(later).unwrap().links;
    let ends: Vec<_> = known.iter().map(|link| (link.from.as_str(), link.to.as_str())).collect();
    assert_eq!(ends, [("a", "b"), ("b", "a")]);
    assert_eq!(read(&tables[1]).shaping.base.len(), 1);
}

#[test]
fn an_agent_that_cannot_shape_gets_no_links_and_a_change_fails_with_the_reason() {
    let now = Instant::now();
    let mut state = TestnetState::new(7, 1);
    state.set_members(vec![member("a", "ua", 1), member("b", "ub", 2)], now);
    let old_kernel =
        super::super::Newcomer { cannot_shape: Some("it has no queue".to_owned()), ..newcomer("b", "ub", 2) };
    state.join("a", newcomer("a", "ua", 1), now).unwrap();
    let (_, tables) = state.join("b", old_kernel, now).unwrap();
    state.set_settings((Settings::new(), LEASE), now).unwrap();
    state.set_nodes((Vec::new(), LEASE), now).unwrap();
    state.set_cuts(Vec::new(), now).unwrap();
    state.set_links(LinksRequest::default(), now).unwrap();
    let (_, awaited) = state.set_links(request(Vec::new(), vec![link("a", "b", 1, 80)]), now).unwrap();
    assert!(read(&tables).shaping.faulted.is_empty());
    assert!(state.is_unconfirmable(&awaited));
    let why = state.unconfirmed(&awaited, now).into_iter().find(|(name, _)| name == "b").unwrap().1;
    assert_eq!(why.as_deref(), Some("it has no queue"));
    // Cuts need no queue.
    let cut = netsplit_backend::CutRequest {
        id: "c".into(),
        link_sets: vec![netsplit_backend::LinkSet { from: vec!["a".into()], to: vec!["b".into()] }],
        lease: LEASE,
    };
    let (_, awaited) = state.set_cuts(vec![cut], now).unwrap();
    assert!(!state.is_unconfirmable(&awaited) && read(&tables).cuts.len() == 1);
}

#[test]
fn restarts_of_shaping_agents_are_reported() {
    let now = Instant::now();
    let (mut state, tables) = opened(request(base(), Vec::new()), now);
    all_report(&mut state, &tables, now);
    assert!(state.links(now).unwrap().faults.is_empty());
    for boot in [2, 3] {
        let again = super::super::Newcomer { boot, ..newcomer("b", "ub", 2) };
        state.join("b", again, now).unwrap();
    }
    let faults = state.links(now).unwrap().faults;
    assert!(faults.len() == 1 && faults[0].contains("of b was restarted (2)"), "{faults:?}");
    // An agent that shapes no link is not reported.
    state.join("c", super::super::Newcomer { boot: 2, ..newcomer("c", "uc", 3) }, now).unwrap();
    assert_eq!(state.links(now).unwrap().faults.len(), 1);
}

#[test]
fn links_follow_a_node_to_its_new_address() {
    let now = Instant::now();
    let (mut state, tables) = opened(request(base(), Vec::new()), now);
    state.set_members(vec![member("a", "ua", 9), member("b", "ub", 2), member("c", "uc", 3)], now);
    // The connected agent's address counts until the pod is replaced.
    assert_eq!(read(&tables[1]).shaping.base[0].from, at(1));
    state.set_members(vec![member("a", "other", 9), member("b", "ub", 2), member("c", "uc", 3)], now);
    assert_eq!(read(&tables[1]).shaping.base[0].from, at(9));
    assert_eq!(read(&tables[1]).shaping.probed[0].to, at(9));
    let (_, mine) = state.join("a", newcomer("a", "other", 9), now).unwrap();
    let Table { shaping, .. } = read(&mine);
    assert_eq!(
        (shaping.base.len(), shaping.probed.len()),
        (1, 1),
        "the new agent has the links before its node starts"
    );
}

#[test]
fn invalid_links_are_refused_and_change_nothing() {
    let now = Instant::now();
    let (mut state, tables) = opened(request(base(), Vec::new()), now);
    let version = read(&tables[1]).version;
    let unknown = state.set_links(request(vec![link("a", "unknown", 1, 1)], Vec::new()), now).unwrap_err();
    assert!(matches!(unknown, BackendError::UnknownNode(name) if name == "unknown"));
    let short = LinksRequest { lease: Duration::from_millis(1), ..request(Vec::new(), base()) };
    assert!(matches!(state.set_links(short, now), Err(BackendError::Invalid(_))));
    assert_eq!(read(&tables[1]).version, version);
}
