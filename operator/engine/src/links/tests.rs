//! Tests of the requests for shaped links, and of how their measurements are judged.

use netsplit_backend::{Counters, FASTEST_MEASURED, Proof};
use netsplit_plan::experiment::Lateness;
use netsplit_spec::BaseLinks;

use super::*;

const MS: Duration = Duration::from_millis(1);

fn testnet(fields: &str) -> Testnet {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\nspec: {{consensus: {{bft: \
         {{blockTime: 1s}}}}, {fields}}}"
    );
    match netsplit_spec::parse(&text, "t.yaml").unwrap().remove(0) {
        netsplit_spec::Document::Testnet(testnet) => testnet,
        other => panic!("{other:?}"),
    }
}

/// Returns a book for the nodes a, b and c.
fn book(base: Option<Links>) -> LinkBook {
    let mut testnet = testnet("nodes: [{name: a, role: validator, count: 3}]");
    testnet.links = base.map(|links| BaseLinks { links, ..BaseLinks::default() });
    let names = ["a", "b", "c"].map(str::to_owned).to_vec();
    let indices = names.iter().cloned().enumerate().map(|(index, name)| (name, index)).collect();
    let base_rows = base_links(&Base::of(&testnet)).into_iter().map(|row| entry(&names, row)).collect();
    LinkBook { names, indices, base_rows, ..LinkBook::new(&testnet) }
}

fn latency(ms: u32) -> Links {
    Links { latency: Some(ms * MS), ..Links::default() }
}

fn from_a_to(to: &[&str]) -> Vec<LinkSet<String>> {
    vec![LinkSet { from: vec!["a".into()], to: to.iter().map(|name| (*name).to_owned()).collect() }]
}

/// Returns the evidence for a link on which `percent` of the probes arrived.
fn seen(from: &str, to: &str, ms: i64, percent: u64) -> LinkEvidence {
    LinkEvidence {
        from: from.into(),
        to: to.into(),
        sent: 200,
        received: 2 * percent,
        duplicated: 0,
        reordered: 0,
        latency_us: Some(ms * 1_000),
        samples: 33,
        spread_us: None,
        rate: None,
        late_us: 0,
        counters: Counters::default(),
    }
}

fn evidence(links: Vec<LinkEvidence>) -> LinksEvidence {
    LinksEvidence { links, ..LinksEvidence::default() }
}

#[test]
fn the_evidence_of_a_rate_or_a_jitter_has_what_was_measured_of_it() {
    let book = book(None);
    let words = |links, rates: [Option<u64>; 2]| {
        let link = |(to, rate)| LinkEvidence { rate, spread_us: Some(1_500), ..seen("a", to, 0, 100) };
        let measured = evidence(["b", "c"].into_iter().zip(rates).map(link).collect());
        book.words(&book.fault(&from_a_to(&["b", "c"]), links).unwrap(), &measured)
    };
    let rate = |rate| Links { rate: Some(rate), ..Links::default() };
    let slow = words(rate(10_000_000), [Some(9_873_211), Some(10_020_000)]);
    assert!(slow.contains("one way, a rate of 9.87mbit to 10.02mbit, 400 of 400"), "{slow}");
    assert!(words(rate(1_000_000_000), [None; 2]).contains("a rate above 200mbit is not measured"));
    let uneven = words(Links { jitter: Some(3 * MS), ..latency(20) }, [None; 2]);
    assert!(uneven.contains("one way, a median deviation of 1.50 ms, 400 of 400"), "{uneven}");
}

#[test]
fn a_request_has_the_base_the_faults_and_healing_links() {
    let book = book(None);
    let fault = book.fault(&from_a_to(&["b", "c"]), latency(80)).unwrap();
    let request = book.request(std::slice::from_ref(&fault), &[], MS);
    assert!(request.base.is_empty());
    let names: Vec<_> = request.faulted.iter().map(|link| (link.to.as_str(), link.number)).collect();
    assert_eq!(names, [("b", 1), ("c", 2)]);
    assert!(request.faulted.iter().all(|link| link.state.latency == 80 * MS));
    let healing = book.request(&[], &[fault], MS);
    assert_eq!((healing.base.len(), healing.faulted.len()), (2, 0));
    assert!(healing.base.iter().all(|link| link.state.is_clear()), "measured, not shaped");
    book.fault(&from_a_to(&["unknown"]), latency(1)).unwrap_err();
}

#[test]
fn a_fault_is_proven_when_each_of_its_links_is_as_configured() {
    let book = book(Some(latency(10)));
    let fault = book.fault(&from_a_to(&["b", "c"]), latency(80)).unwrap();
    let active = [fault.clone()];
    let judge = |links| book.judge(&fault, &active, &[], &evidence(links));
    assert_eq!(judge(vec![seen("a", "b", 80, 100), seen("a", "c", 81, 99)]), Proof::Proven);
    // The directions are swapped, as they would be by a wrong table.
    assert!(matches!(judge(vec![seen("b", "a", 80, 100), seen("c", "a", 80, 100)]), Proof::Unproven(_)));
    let wrong = judge(vec![seen("a", "b", 80, 100), seen("a", "c", 7, 100)]);
    assert_eq!(wrong, Proof::Unproven("packets from a to c take 7.00 ms, not 80.00 ms".into()));
    let lossy = judge(vec![seen("a", "b", 80, 80), seen("a", "c", 80, 100)]);
    assert!(matches!(lossy, Proof::Unproven(what) if what.starts_with("20.0 % of 200 probes from a to b")));
    let few = LinkEvidence { samples: 3, ..seen("a", "b", 80, 3) };
    assert!(matches!(judge(vec![few, seen("a", "c", 80, 100)]), Proof::Unproven(_)));
}

#[test]
fn a_link_that_loses_most_probes_is_judged_by_the_few_that_arrive() {
    let is_proven = |jitter, ms, samples| {
        let book = book(None);
        let links = Links { loss: Some(netsplit_spec::Share::millionths(900_000)), jitter, ..latency(80) };
        let fault = book.fault(&from_a_to(&["b"]), links).unwrap();
        let link = LinkEvidence { samples, ..seen("a", "b", ms, 10) };
        book.judge(&fault, std::slice::from_ref(&fault), &[], &evidence(vec![link])) == Proof::Proven
    };
    assert!(is_proven(None, 80, 3));
    assert!(!is_proven(None, 80, 2), "half of the expected probes must arrive");
    assert!(!is_proven(None, 40, 3), "the few still show a wrong latency");
    assert!(!is_proven(Some(5 * MS), 80, 24), "a jitter needs all samples");
}

#[test]
fn shares_of_probes_must_be_as_configured() {
    let percent = |percent: u32| netsplit_spec::Share::millionths(percent * 10_000);
    let odd = |links: Links| {
        let book = book(Some(latency(20)));
        let fault = book.fault(&from_a_to(&["b"]), links).unwrap();
        let active = [fault.clone()];
        move |arrived, twice: u64, overtook: u64| {
            let (duplicated, reordered) = (2 * twice, 2 * overtook);
            let link = LinkEvidence { duplicated, reordered, ..seen("a", "b", 20, arrived) };
            book.judge(&fault, &active, &[], &evidence(vec![link]))
        }
    };
    let twice = odd(Links { duplicate: Some(percent(30)), ..Links::default() });
    assert_eq!(twice(100, 33, 0), Proof::Proven);
    for (duplicated, reordered) in [(0, 0), (100, 0), (30, 60)] {
        assert!(matches!(twice(100, duplicated, reordered), Proof::Unproven(_)), "{duplicated} {reordered}");
    }
    let overtaking = odd(Links { reorder: Some(percent(25)), ..Links::default() });
    assert_eq!(overtaking(100, 0, 20), Proof::Proven);
    let none = overtaking(100, 0, 0);
    assert_eq!(none, Proof::Unproven("0.0 % of 200 probes from a to b were reordered, not 25.0 %".into()));
    let damaged = odd(Links { corrupt: Some(percent(50)), ..Links::default() });
    assert_eq!(damaged(52, 0, 0), Proof::Proven);
    assert!(
        matches!(damaged(100, 0, 0), Proof::Unproven(_)),
        "whole packets where damaged ones were configured"
    );
}

#[test]
fn the_rate_must_be_as_configured_where_it_can_be_measured() {
    let judge = |configured: u64, measured: Option<u64>| {
        let book = book(None);
        let links = Links { rate: Some(configured), ..Links::default() };
        let fault = book.fault(&from_a_to(&["b"]), links).unwrap();
        let link = LinkEvidence { rate: measured, ..seen("a", "b", 0, 100) };
        book.judge(&fault, std::slice::from_ref(&fault), &[], &evidence(vec![link]))
    };
    assert_eq!(judge(1_000_000, Some(1_040_000)), Proof::Proven);
    for measured in [None, Some(700_000), Some(9_000_000)] {
        assert!(matches!(judge(1_000_000, measured), Proof::Unproven(_)), "{measured:?}");
    }
    assert_eq!(judge(FASTEST_MEASURED * 2, None), Proof::Proven, "too fast to be measured");
}

/// A delay of up to 5 ms that a busy machine adds is subtracted, and never hides a wrong latency.
#[test]
fn the_delay_of_a_busy_machine_is_no_wrong_latency() {
    let book = book(Some(latency(20)));
    let problem = |ms: i64, late_ms: i64| {
        let link = LinkEvidence { late_us: late_ms * 1_000, ..seen("a", "b", ms, 100) };
        book.contradiction((0, 1), &[], &link, 0.0)
    };
    assert_eq!([(20, 0), (23, 3), (25, 5), (24, 3)].map(|(ms, late)| problem(ms, late)), [const { None }; 4]);
    for (ms, late) in [(23, 0), (20, 3), (13, 3), (30, 3)] {
        let own = ms - late;
        assert_eq!(problem(ms, late), Some(format!("packets from a to b take {own}.00 ms, not 20.00 ms")));
    }
    let busy =
        "packets from a to b take 26.00 ms, not 20.00 ms: the machine is too busy to release them in time";
    assert_eq!(problem(26, 6).as_deref(), Some(busy));
    let both = "packets from a to b take 30.00 ms, not 20.00 ms, and the busy machine delays them by another 45.00 ms";
    assert_eq!(problem(75, 45).as_deref(), Some(both));
}

/// The tolerance is 5 % of 73 ms, which is 3.65 ms.
#[test]
fn a_latency_may_be_off_by_its_tolerance() {
    let book = book(Some(latency(73)));
    let judge = |ms| book.judge_one((0, 1), &[], &seen("a", "b", ms, 100));
    assert_eq!([70, 73, 76].map(judge), [Proof::Proven, Proof::Proven, Proof::Proven]);
    for ms in [7, 69, 77] {
        assert!(matches!(judge(ms), Proof::Unproven(_)), "{ms} ms instead of 73 ms");
    }
}

#[test]
fn a_healed_fault_is_over_when_its_links_are_at_their_base() {
    let book = book(Some(latency(10)));
    let fault = book.fault(&from_a_to(&["b"]), latency(80)).unwrap();
    let judge = |ms| book.judge(&fault, &[], &[], &evidence(vec![seen("a", "b", ms, 100)]));
    assert_eq!(judge(10), Proof::Proven);
    assert!(matches!(judge(80), Proof::Unproven(_)));
}

#[test]
fn an_error_of_the_emulation_leaves_a_fault_unproven() {
    let mut seen = evidence(vec![seen("a", "b", 80, 100)]);
    seen.faults.push("3 packets were lost by a full packet queue of the link agent".into());
    assert!(emulation_fault(&[], &seen).is_some());
    assert_eq!(emulation_fault(&seen.faults, &seen), None, "that was before the fault");
}

#[test]
fn a_link_that_is_cut_is_not_measured() {
    let book = book(None);
    let fault = book.fault(&from_a_to(&["b", "c"]), latency(80)).unwrap();
    let cut = book.cuts(std::iter::once(from_a_to(&["c"]).as_slice()));
    let seen = evidence(vec![seen("a", "b", 80, 100)]);
    let active = [fault.clone()];
    assert_eq!(book.judge(&fault, &active, &cut, &seen), Proof::Proven);
    assert!(matches!(book.judge(&fault, &active, &[], &seen), Proof::Unproven(_)));
}

#[test]
fn a_link_without_faults_that_is_off_is_named() {
    let book = book(Some(latency(10)));
    let fault = book.fault(&from_a_to(&["b"]), latency(80)).unwrap();
    let problem = |links| book.review(std::slice::from_ref(&fault), &[], &evidence(links)).base_problem;
    assert_eq!(problem(vec![seen("a", "b", 7, 100), seen("b", "a", 10, 100)]), None, "a fault's own");
    let off = problem(vec![seen("b", "c", 10, 100), seen("c", "b", 13, 100)]);
    assert_eq!(off.as_deref(), Some("packets from c to b take 13.00 ms, not 10.00 ms"));
    let few = LinkEvidence { samples: 3, ..seen("c", "b", 13, 100) };
    assert_eq!(problem(vec![few]), None, "too few to tell");
}

/// With a jitter of 10 ms, half of the packets are more than 5 ms off.
#[test]
fn the_jitter_must_be_as_configured() {
    let book = book(Some(Links { jitter: Some(10 * MS), ..latency(20) }));
    let fault = book.fault(&from_a_to(&["b"]), latency(4)).unwrap();
    let problem = |active: &[LinkFault], ms: i64, spread_us: Option<i64>| {
        book.contradiction((0, 1), active, &LinkEvidence { spread_us, ..seen("a", "b", ms, 100) }, 0.0)
    };
    assert_eq!(
        [None, Some(5_000), Some(2_500), Some(8_000)].map(|us| problem(&[], 20, us)),
        [None, None, None, None]
    );
    let none = problem(&[], 20, Some(40));
    assert_eq!(
        none.as_deref(),
        Some("packets from a to b deviate by 0.04 ms in the median, which does not fit a jitter of 10.00 ms")
    );
    assert!(problem(&[], 20, Some(16_000)).is_some());
    // A delay cannot be negative, which limits the jitter of a link with a latency of 4 ms.
    assert_eq!(problem(std::slice::from_ref(&fault), 4, Some(2_000)), None);
    assert!(problem(&[fault], 4, Some(10_000)).is_some());
}

/// The first thirty probes of each link must suffice: later ones take many minutes with so many links.
#[test]
fn one_link_of_9900_that_is_2_ms_off_is_found() {
    let mut testnet = testnet("nodes: [{name: n, role: validator, count: 100}]");
    testnet.links = Some(BaseLinks { links: latency(20), ..BaseLinks::default() });
    let book = LinkBook::new(&testnet);
    let name = |node: usize| format!("n-{node}");
    let ends = (0..100).flat_map(|from| (0..100).map(move |to| (from, to)));
    let mut links: Vec<LinkEvidence> = ends
        .filter(|(from, to)| from != to)
        .map(|(from, to)| LinkEvidence { sent: 30, received: 30, ..seen(&name(from), &name(to), 20, 100) })
        .collect();
    assert_eq!((links.len(), book.review(&[], &[], &evidence(links.clone())).base_problem), (9_900, None));
    links[7_007].latency_us = Some(22_000);
    let wrong = book.review(&[], &[], &evidence(links)).base_problem;
    assert_eq!(wrong.as_deref(), Some("packets from n-70 to n-78 take 22.00 ms, not 20.00 ms"));
}

/// Even with very many links, chance alone raises no alarm.
#[test]
fn a_share_is_off_when_chance_does_not_explain_it() {
    let mut testnet = testnet("nodes: [{name: n, role: validator, count: 100}]");
    let one_percent = Some(netsplit_spec::Share::millionths(10_000));
    testnet.links =
        Some(BaseLinks { links: Links { loss: one_percent, ..latency(20) }, ..BaseLinks::default() });
    let book = LinkBook::new(&testnet);
    let problem = |sent: u64, lost: u64| {
        let link = LinkEvidence { sent, received: sent - lost, ..seen("n-0", "n-1", 20, 100) };
        book.review(&[], &[], &evidence(vec![link])).base_problem
    };
    // One link in 140,000 loses seven of seventy probes. With a hundred nodes, that happens in every
    // fourteenth run.
    assert_eq!([(70, 7), (130, 0), (500, 15)].map(|(sent, lost)| problem(sent, lost)), [None, None, None]);
    assert!(problem(30, 25).is_some());
    assert!(problem(500, 75).is_some());
}

/// Links take turns to measure their rate. A link that is still waiting for its turn raises no alarm.
#[test]
fn a_base_rate_is_judged_once_it_is_known() {
    let book = book(Some(Links { rate: Some(1_000_000), ..latency(10) }));
    let problem = |rate| {
        let link = LinkEvidence { rate, ..seen("b", "c", 10, 100) };
        book.review(&[], &[], &evidence(vec![link])).base_problem
    };
    assert_eq!([None, Some(1_000_000)].map(problem), [None, None]);
    assert!(problem(Some(3_000_000)).is_some());
}

/// The two directions between regions differ, and swapping them is detected.
#[test]
fn each_direction_between_two_regions_has_its_own_latency() {
    let matrix = "[{from: x, to: y, latency: 30ms}, {from: y, to: x, latency: 70ms}]";
    let fields = format!(
        "nodes: [{{name: v, role: validator, count: 3, regions: [x, y]}}], links: {{matrix: {matrix}, loss: 1%}}"
    );
    let book = LinkBook::new(&testnet(&fields));
    let request = book.request(&[], &[], MS);
    let latency = |from: &str, to: &str| {
        let found = request.base.iter().find(|link| link.from == from && link.to == to);
        found.map(|link| (link.state.latency, link.state.loss))
    };
    let loss = Share::millionths(10_000);
    assert_eq!(latency("v-0", "v-1"), Some((30 * MS, loss)));
    assert_eq!(latency("v-1", "v-0"), Some((70 * MS, loss)));
    assert_eq!(latency("v-0", "v-2"), Some((Duration::ZERO, loss)), "both are in x");
    let seen = |forth, back| evidence(vec![seen("v-0", "v-1", forth, 99), seen("v-1", "v-0", back, 99)]);
    assert_eq!(book.review(&[], &[], &seen(30, 70)).base_problem, None);
    let swapped = book.review(&[], &[], &seen(70, 30)).base_problem;
    assert_eq!(swapped.as_deref(), Some("packets from v-1 to v-0 take 30.00 ms, not 70.00 ms"));
}

/// The block time is 1 s.
#[test]
fn a_link_is_only_late_if_nothing_else_is_wrong_with_any_link() {
    let right = book(Some(latency(20)));
    let lateness = |book: &LinkBook, links| book.review(&[], &[], &evidence(links)).base_lateness;
    let late = |ms| seen("a", "b", ms, 100);
    assert_eq!(lateness(&right, vec![LinkEvidence { late_us: 6_000, ..late(26) }]), Some(Lateness::OfAgent));
    let unexplained = Some(Lateness::Unexplained);
    assert_eq!(
        [20, 24, 119, 120, 15].map(|ms| lateness(&right, vec![late(ms)])),
        [None, unexplained, unexplained, None, None]
    );
    let lossy = seen("b", "c", 24, 50);
    assert_eq!(lateness(&right, vec![late(24), lossy.clone()]), None);
    let named = right.review(&[], &[], &evidence(vec![late(24), late(120)])).base_problem.unwrap();
    assert!(named.contains("take 120.00 ms"), "{named}");
    assert_eq!(lateness(&right, vec![lossy, late(24)]), None);
    let wrong_table = LinkBook { base: book(Some(latency(24))).base, ..right };
    assert_eq!(lateness(&wrong_table, vec![late(24)]), None);
}
