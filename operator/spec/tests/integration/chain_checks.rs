//! The `checks` and the `vary` of a Chain.

use std::time::Duration;

use netsplit_spec::{Document, ValidExpectation, checks::ValidCheck};

const CHECKS: &str = "checks: {pruned: {if: parameters.keep != 0, holds: get('/'), withinBlocks: 10}}";

/// Reads a file whose second node prunes, and returns the expectations or the problems.
fn read(chain: &str, expect: &str) -> Result<Vec<ValidExpectation>, String> {
    let head = "---\napiVersion: netsplit.dev/v1alpha1\nmetadata: {name: c}\nkind:";
    let text = format!(
        "{head} Chain\nspec: {{command: node, height: get('/'), block: {{id: get('/')}}, prepare: get(parameters.id), \
         parameters: {{keep: {{type: integer, default: 0}}, id: {{type: string, default: a}}}}, {chain}}}\n\
         {head} Testnet\nspec: {{chain: {{name: c}}, blockTime: 2s, \
         nodes: [{{name: a}}, {{name: b, chain: {{parameters: {{keep: 5}}}}}}]}}\n\
         {head} Experiment\nspec: {{testnet: c, faults: [{{at: 5s, for: 1s, kill: [a]}}], expect: [{expect}]}}"
    );
    let all = netsplit_spec::parse(&text, "c.yaml").map_err(|problems| problems.to_string())?;
    let [.., Document::Testnet(testnet), Document::Experiment(experiment)] = &all[..] else { panic!() };
    Ok(netsplit_spec::validate(experiment, testnet).map_err(|problems| problems.to_string())?.expect)
}

#[test]
fn a_check_applies_to_the_nodes_that_meet_its_condition() {
    let expect = read(CHECKS, "{check: {name: pruned}}").unwrap();
    let [ValidExpectation::Check(ValidCheck::Query(query))] = &expect[..] else { panic!("{expect:?}") };
    assert_eq!((&query.of[..], query.within), (&[1][..], Duration::from_secs(25)));
    assert_eq!(read(CHECKS, "agreement").unwrap(), [ValidExpectation::Agreement]);
}

#[test]
fn recover_implies_a_check_that_is_part_of_recovery_unless_the_experiment_lists_it() {
    let chain = "checks: {votes: {holds: get('/'), partOfRecovery: true}, other: {holds: get('/')}}";
    let checked = |expect| {
        let nodes =
            |one| if let ValidExpectation::Check(ValidCheck::Query(it)) = one { Some(it.of) } else { None };
        read(chain, expect).unwrap().into_iter().filter_map(nodes).collect::<Vec<_>>()
    };
    assert_eq!(checked("{recover: {within: 9s}}, {recover: {within: 20s}}"), [[0, 1]]);
    assert_eq!(checked("{recover: {within: 9s}}, {check: {name: votes, of: [b]}}"), [[1]]);
    assert!(checked("agreement").is_empty());
}

#[test]
fn recover_on_the_built_in_chain_asks_whether_the_honest_validators_sign() {
    let head = "---\napiVersion: netsplit.dev/v1alpha1\nmetadata: {name: c}\nkind:";
    let text = format!(
        "{head} Testnet\nspec: {{blockTime: 1s, nodes: [{{name: v, count: 4}}, {{name: b, byzantine: equivocate}}, {{name: f, role: full}}]}}\n\
         {head} Experiment\nspec: {{testnet: c, faults: [{{at: 5s, for: 1s, kill: [v-0]}}], expect: [{{recover: {{within: 9m}}}}]}}"
    );
    let all = netsplit_spec::parse(&text, "c.yaml").unwrap();
    let [Document::Testnet(testnet), Document::Experiment(experiment)] = &all[..] else { panic!() };
    let expect = netsplit_spec::validate(experiment, testnet).unwrap().expect;
    let [_, ValidExpectation::Check(ValidCheck::Query(query))] = &expect[..] else { panic!("{expect:?}") };
    assert_eq!((&query.of[..], query.within), (&[0, 1, 2, 3][..], Duration::from_mins(9)));
    assert_eq!(query.of_chain.as_ref().unwrap().witnesses, query.of);
}

#[test]
fn a_mistake_says_what_to_do() {
    for (chain, expect, expected) in [
        (CHECKS, "{check: {name: pruned, of: [a]}}", "holds for none of the nodes"),
        (CHECKS, "{check: {name: prunde}}", "`pruned`"),
        (CHECKS, "check", "needs a name"),
        ("", "{check: {name: pruned}}", "has no `checks`"),
        ("checks: {a: {if: parameters.kep, holds: get('/')}}", "agreement", "spec.checks.a.if"),
        ("checks: {a: {holds: get('/'), askPeers: true, eachBlock: true}}", "agreement", "keep one"),
        ("vary: {parameters: {kep: [1]}}", "agreement", "`keep`"),
        ("vary: {parameters: {keep: []}}", "agreement", "is empty"),
        ("vary: {archive: {keep: all}}", "agreement", "a whole number"),
        ("vary: {joiner: {id: [b]}}", "agreement", "uses it in `prepare`"),
    ] {
        let problems = read(chain, expect).unwrap_err();
        assert!(problems.contains(expected), "{problems}");
    }
}
