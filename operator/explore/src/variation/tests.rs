use std::time::Duration;

use netsplit_spec::{Expectation, Role};

use super::*;
use crate::{Case, Generator, History, Settings, smaller::Pass, testing::bundled};

/// Returns a testnet of the bundled chain `cosmos`, with these further parameters and fields.
fn cosmos(parameters: &str, fields: &str) -> Testnet {
    bundled(&format!("name: cosmos, parameters: {{binary: wasmd, denom: stake, {parameters}}}"), fields)
}

fn varying(testnet: &Testnet) -> Generator {
    Generator::new(testnet, Settings { varies: true, ..Settings::default() }).unwrap()
}

fn surveys(generator: &Generator) -> impl Iterator<Item = Case> {
    let history = History::default();
    (0..20).map(move |turn| generator.survey(1, &generator.setting(turn, &history, None), &history.pace))
}

fn value(testnet: &Testnet, group: usize, name: &str) -> String {
    testnet.parameters_of(&testnet.nodes[group])[name].to_string()
}

#[test]
fn nodes_get_different_values_and_one_keeps_all_blocks_and_serves_snapshots() {
    let generator = varying(&cosmos("", "nodes: [{name: v, count: 6}]"));
    let groups: Vec<_> =
        generator.testnet().nodes.iter().map(|it| (it.name.as_str(), it.count, it.role)).collect();
    let voter = Role::Validator;
    assert_eq!(
        groups,
        [("v", 2, voter), ("v-b", 2, voter), ("v-c", 1, voter), ("v-d", 1, voter), ("joiner", 1, Role::Full)]
    );
    let mut seen = BTreeSet::new();
    for case in surveys(&generator) {
        let testnet = case.testnet(generator.testnet());
        netsplit_spec::validate_testnet(&testnet).unwrap();
        netsplit_spec::validate(&case.experiment, &testnet).unwrap();
        assert_eq!([value(&testnet, 0, "retainBlocks"), value(&testnet, 0, "snapshotInterval")], ["0", "10"]);
        assert!(case.variation.parameters.values().any(|values| values.len() >= 4), "{:?}", case.variation);
        assert!(testnet.load.unwrap().mix.is_some() && testnet.background.len() == 2);
        seen.insert([value(&testnet, 1, "pruning"), value(&testnet, 4, "sync")]);
    }
    assert_eq!(seen.len(), 4, "{seen:?}");
}

#[test]
fn what_the_user_has_set_or_patched_stays() {
    let nodes = "nodes: [{name: a}, {name: b, chain: {parameters: {retainBlocks: 99}}}, {name: c, count: 2, args: [-x]}], \
                 load: {mix: {transfers: 1}}, background: [{name: queries, every: 1s}]";
    let own = cosmos("pruning: nothing", nodes);
    let generator = varying(&own);
    assert_eq!(generator.customized_groups(), ["c"]);
    for case in surveys(&generator) {
        let testnet = case.testnet(generator.testnet());
        assert!((0..4).all(|group| value(&testnet, group, "pruning") == "nothing"));
        assert_eq!((value(&testnet, 1, "retainBlocks").as_str(), &testnet.nodes[2]), ("99", &own.nodes[2]));
        assert_eq!(
            (testnet.load, &testnet.background[0], testnet.background.len()),
            (own.load, &own.background[0], 2)
        );
    }
}

#[test]
fn a_search_that_does_not_vary_keeps_the_testnet_and_has_the_checks() {
    let own = cosmos("pruning: tight", "nodes: [{name: v, count: 3}], load: {transfersPerSecond: 5}");
    for (skipped, expected) in [("", 2), ("pruning", 1)] {
        let settings = Settings { skipped_checks: vec![skipped.to_owned()], ..Settings::default() };
        let (testnet, experiments) = Generator::new(&own, settings).unwrap().suite(5);
        assert_eq!(testnet, own);
        let checks = |it: &netsplit_spec::Experiment| {
            it.expect.iter().filter(|it| matches!(it, Expectation::Check(_))).count()
        };
        assert!(experiments.iter().all(|experiment| checks(experiment) == expected));
    }
}

#[test]
fn a_parameter_that_is_spared_in_two_groups_is_spared_in_all() {
    let generator = varying(&cosmos("", "nodes: [{name: v, count: 4}]"));
    let with_database = |it: &Variation| it.lines().iter().filter(|line| line.contains("database")).count();
    let mut variation =
        surveys(&generator).map(|case| case.variation).find(|it| with_database(it) == 5).unwrap();
    let mut spared = BTreeSet::new();
    for (node, left) in [("v-b-0", 4), ("joiner-0", 0)] {
        generator.spare(&variation, &[node.to_owned()], &mut spared);
        variation = variation.without(&spared);
        assert_eq!(with_database(&variation), left);
    }
}

#[test]
fn shrinking_keeps_only_the_settings_that_the_failure_needs() {
    let generator = varying(&cosmos("", "nodes: [{name: v, count: 2}]"));
    let own = generator.testnet();
    let fails = |case: &Case| value(&case.testnet(own), 1, "pruning") == "tight";
    let mut case = surveys(&generator).find(fails).unwrap();
    case.experiment.faults.truncate(1);
    case.experiment.faults[0].at = Duration::from_secs(5);
    while let Some(smaller) = { Pass::Settings.candidates(&case, own).find(fails) } {
        case = smaller;
    }
    assert_eq!(case.variation.lines(), ["v-b with pruning: tight"]);
    assert_eq!(case.testnet(own).nodes.len(), 2);
}

#[test]
fn shrinking_keeps_the_snapshots_from_which_a_node_joins() {
    let generator = varying(&cosmos("", "nodes: [{name: v, count: 2}]"));
    let mut variation = surveys(&generator).next().unwrap().variation;
    let joins = |it: &Variation| it.labels().contains("sync: state");
    while let Some(smaller) = variation.smaller(generator.testnet()).into_iter().find(joins) {
        variation = smaller;
        // The joiner's own snapshots are of no use to it.
        let serves =
            |it: &Variation| it.lines().iter().any(|it| it.starts_with("v with") && it.contains("snapshot"));
        assert!(variation.smaller(generator.testnet()).iter().all(|it| !joins(it) || serves(it)));
    }
    assert_eq!(Vec::from_iter(variation.labels()), ["snapshotInterval: 10", "sync: state"]);
}

#[test]
fn a_setting_with_which_the_nodes_do_not_start_is_found_and_dropped() {
    let generator = varying(&cosmos("", "nodes: [{name: v, count: 2}]"));
    for (broken, expected) in [("database: pebbledb", 7), ("snapshotInterval: 10", 3), ("nothing", 8)] {
        let mut history = History::default();
        for run in 0..20 {
            let variation = generator.setting(0, &history, None).variation;
            let labels = variation.labels();
            assert!(labels.contains("snapshotInterval: 10") || !labels.contains("sync: state"), "{labels:?}");
            // The first testnet also fails without a cause among its settings.
            if labels.contains(broken) || run == 0 {
                history.settings.record_no_start(&variation).unwrap();
            } else {
                history.settings.record_start(&variation);
            }
        }
        assert_eq!(generator.setting(0, &history, None).variation.labels().len(), expected, "{broken}");
        assert_eq!(history.settings.unexplained(), u32::from(broken == "nothing"));
    }
}
