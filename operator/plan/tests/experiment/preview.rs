//! Tests the preview of what a run would do.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::world::experiment;
use netsplit_plan::{
    Base, LinkDoes, NodeFault, NodeIndex, PlannedFault, Stretch, base_links, faulted_links, preview,
};
use netsplit_spec::{Document, Links};
use proptest::prelude::*;

fn latency(ms: u64) -> Links {
    Links { latency: Some(Duration::from_millis(ms)), ..Links::default() }
}

#[test]
fn each_stretch_lists_the_faults_in_force_and_their_effects_on_links_and_nodes() {
    let faults = "faults: [
        {name: crash, at: 5s, for: 2s, every: 4s, repeat: 2, kill: [validator-1]},
        {name: hang, at: 6s, for: 5s, pause: [validator-1, full-0]},
        {name: slow, at: 6s, for: 5s, link: {from: [validator-0], to: [validator-1, full-1], oneWay: true, latency: 80ms}},
        {name: off, at: 8s, for: 2s, cut: {from: [validator-0], to: [full-1]}}]";
    let valid = experiment(&format!("{faults}\n  expect: [{{agreement: {{}}}}]"));
    let stretches = preview(&valid, &Base::uniform(6, latency(20)));
    let faults: Vec<(u64, u64, String)> =
        stretches.iter().map(|stretch| (stretch.from_ms, stretch.to_ms, stretch.faults.join(" "))).collect();
    let expected = [
        (0, 5_000, ""),
        (5_000, 6_000, "crash/1"),
        (6_000, 7_000, "crash/1 hang slow"),
        (7_000, 8_000, "hang slow"),
        (8_000, 9_000, "hang slow off"),
        (9_000, 10_000, "crash/2 hang slow off"),
        (10_000, 11_000, "crash/2 hang slow"),
        (11_000, 13_000, ""),
    ];
    assert_eq!(faults, expected.map(|(from, to, ids)| (from, to, ids.to_owned())));

    let first = links_of(&stretches[0]);
    assert_eq!((first.len(), stretches[0].nodes.len()), (30, 0));
    assert!(first.values().all(|does| *does == LinkDoes::Shape(latency(20))));
    let both = &stretches[5];
    assert_eq!(both.nodes, [(1, NodeFault::Kill), (4, NodeFault::Pause)], "a killed node is not paused");
    let changed: Vec<_> = links_of(both).into_iter().filter(|(ends, does)| first[ends] != *does).collect();
    let expected = [([0, 1], LinkDoes::Shape(latency(80))), ([0, 5], LinkDoes::Cut), ([5, 0], LinkDoes::Cut)];
    assert_eq!(changed, expected, "a cut link has no other effect");
    assert_eq!(links_of(&stretches[7]), first, "the last heal restores the original links");
}

type AllLinks = BTreeMap<[NodeIndex; 2], LinkDoes>;

/// Returns all links of a stretch with six nodes.
fn links_of(stretch: &Stretch) -> AllLinks {
    let leaving = |from| stretch.links.leaving(from).into_iter().map(move |(to, does)| ([from, to], does));
    (0..6).flat_map(leaving).collect()
}

/// Returns the links that a run would request from its backend.
fn links_of_a_run(base: &Base, faults: &[PlannedFault]) -> AllLinks {
    let changes: Vec<_> = faults.iter().filter_map(|fault| fault.effect.link().cloned()).collect();
    let rows = base_links(base).into_iter().chain(faulted_links(base, &changes));
    let mut links: AllLinks = rows.map(|row| ([row.from, row.to], LinkDoes::Shape(row.links))).collect();
    for set in faults.iter().filter_map(|fault| fault.effect.cut()).flat_map(|cut| &cut.link_sets) {
        links.extend(pairs(&set.from, &set.to).into_iter().map(|ends| (ends, LinkDoes::Cut)));
    }
    links
}

fn pairs(from: &[NodeIndex], to: &[NodeIndex]) -> Vec<[NodeIndex; 2]> {
    from.iter().flat_map(|a| to.iter().map(|b| [*a, *b])).filter(|[a, b]| a != b).collect()
}

fn any_fault_of_links() -> impl Strategy<Value = String> {
    let nodes = || prop::sample::select(vec!["n-0, n-1", "n", "region:a", "n-1, n-2, n-5", "n-3, n-4"]);
    let ends = || {
        (nodes(), nodes(), any::<bool>())
            .prop_map(|(from, to, one_way)| format!("from: [{from}], to: [{to}], oneWay: {one_way}"))
    };
    let change = prop::sample::select(vec!["latency: 5ms", "latency: 80ms", "loss: 2%", "rate: 1mbit"]);
    let rest = prop::sample::select(vec!["bridge", "isolate", "0"]);
    prop_oneof![
        ends().prop_map(|ends| format!("cut: {{{ends}}}")),
        (ends(), change).prop_map(|(ends, change)| format!("link: {{{ends}, {change}}}")),
        rest.prop_map(|rest| format!("partition: [['random:2'], ['random:1']], rest: {rest}")),
    ]
}

proptest! {
    #[test]
    fn the_previewed_links_and_link_groups_match_what_a_run_would_request(
        faults in prop::collection::vec(any_fault_of_links(), 1..4),
        links in prop::sample::select(vec![
            "",
            "links: {latency: 5ms}",
            "links: {matrix: [{from: a, to: b, latency: 5ms}, {from: b, to: a, latency: 9ms}]}",
        ]),
    ) {
        let faults: Vec<String> = faults.iter().map(|fault| format!("{{at: 0s, for: 5s, {fault}}}")).collect();
        let head = "apiVersion: netsplit.dev/v1alpha1\nmetadata: {name: t}\nkind:";
        let text = format!(
            "{head} Testnet\nspec:\n  consensus: {{bft: {{blockTime: 1s}}}}\n  {links}\n  \
             nodes: [{{name: n, role: validator, count: 6, regions: [a, b]}}]\n---\n\
             {head} Experiment\nspec: {{testnet: t, faults: [{}]}}",
            faults.join(", ")
        );
        let documents = netsplit_spec::parse(&text, "t.yaml").unwrap();
        let [Document::Testnet(testnet), Document::Experiment(experiment)] = &documents[..] else { panic!() };
        let valid = netsplit_spec::validate(experiment, testnet).unwrap();
        let base = Base::of(testnet);
        let stretch = &preview(&valid, &base)[0];
        let of_a_run = links_of_a_run(&base, &valid.faults.iter().map(PlannedFault::of).collect::<Vec<_>>());
        prop_assert_eq!(&links_of(stretch), &of_a_run);

        let mut grouped = Vec::new();
        for group in stretch.links.groups().unwrap() {
            let mut own = pairs(&group.from, &group.to);
            if group.both_ways && group.from != group.to {
                own.extend(pairs(&group.to, &group.from));
            }
            prop_assert_eq!(own.len(), group.links);
            grouped.extend(own.into_iter().map(|ends| (ends, group.does)));
        }
        grouped.sort_by_key(|(ends, _)| *ends);
        let changed = of_a_run.into_iter().filter(|([from, to], does)| *does != LinkDoes::Shape(base.link(*from, *to)));
        prop_assert_eq!(grouped, changed.collect::<Vec<_>>());
    }
}
