//! The short forms of a testnet mean the same as the long ones.

use netsplit_spec::{Document, Files, Overrides, Role, Testnet, crd, spec_of};
use serde_json::json;

const NODES: &str = "nodes: [{name: a, role: validator}]";
const MINERS: &str = "nodes: [{name: a, role: miner}]";

/// Reads a testnet with these overrides. Each field has its own line, starting at line 5.
fn read_with(fields: &[&str], set: &[&str]) -> Result<Testnet, String> {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\nspec:\n  {}\n",
        fields.join("\n  ")
    );
    let overrides: Overrides = set.iter().map(|text| text.parse().unwrap()).collect();
    let mut documents =
        overrides.parse(&text, "t.yaml", &Files::new(), &[]).map_err(|problems| problems.to_string())?;
    let Document::Testnet(testnet) = documents.remove(0) else { panic!("the text holds a testnet") };
    Ok(testnet)
}

fn read(fields: &[&str]) -> Result<Testnet, String> {
    read_with(fields, &[])
}

#[test]
fn the_block_time_means_the_same_in_both_places() {
    for (short, long, nodes) in [
        ("", "consensus: {bft: {blockTime: 2s}}", NODES),
        ("consensus: {bft: {}}", "consensus: {bft: {blockTime: 2s}}", NODES),
        (
            "consensus: {bft: {timeouts: {propose: 3s}}}",
            "consensus: {bft: {blockTime: 2s, timeouts: {propose: 3s}}}",
            NODES,
        ),
        ("consensus: {dpos: {validators: 1}}", "consensus: {dpos: {validators: 1, blockTime: 2s}}", NODES),
        ("consensus: {pow: {}}", "consensus: {pow: {blockTime: 2s}}", MINERS),
    ] {
        assert_eq!(read(&["blockTime: 2s", short, nodes]).unwrap(), read(&[long, nodes]).unwrap(), "{long}");
    }
}

#[test]
fn both_forms_are_serialized_in_the_long_form() {
    for time in ["blockTime: 2s", "consensus: {bft: {blockTime: 2s}}"] {
        let testnet = read(&[time, NODES]).unwrap();
        let spec = spec_of(&testnet).unwrap();
        assert_eq!(spec["consensus"], json!({ "bft": { "blockTime": "2s" } }));
        assert!(spec.get("blockTime").is_none(), "{spec}");
        assert_eq!(crd::Testnet::of(&testnet).unwrap().read().unwrap(), testnet);
    }
}

#[test]
fn two_block_times_are_refused_even_if_they_are_equal() {
    for (kind, more, nodes) in [("bft", "", NODES), ("dpos", ", validators: 1", NODES), ("pow", "", MINERS)] {
        let consensus = format!("consensus: {{{kind}: {{blockTime: 2s{more}}}}}");
        let expected = format!(
            "t.yaml:6: Testnet/t: spec.blockTime: conflicts with `spec.consensus.{kind}.blockTime`, which also \
             sets the block time: remove one of them"
        );
        assert_eq!(read(&[&consensus, "blockTime: 2s", nodes]).unwrap_err(), expected);
    }
}

#[test]
fn only_dpos_has_a_default_block_time() {
    assert_eq!(
        read(&[NODES]).unwrap_err(),
        "t.yaml:4: Testnet/t: spec.blockTime: is missing: write for example `blockTime: 500ms`"
    );
    assert_eq!(
        read(&["consensus: {pow: {}}", MINERS]).unwrap_err(),
        "t.yaml:5: Testnet/t: spec.consensus.pow.blockTime: is missing: write for example `blockTime: 2s`"
    );
    let staked = read(&["consensus: {dpos: {validators: 1}}", NODES]).unwrap();
    assert_eq!(staked.consensus.block_time().as_millis(), 500);
}

#[test]
fn a_wrong_block_time_is_reported_once_and_where_it_is_written() {
    for (field, problem) in [
        ("blockTime: 1ms", "spec.blockTime: must be between 10ms and 10m"),
        ("blockTime: 500", "spec.blockTime: `500` has no unit: write `500ms` or `500s`"),
        ("blockTme: 1s", "spec: unknown field `blockTme`, did you mean `blockTime`?"),
    ] {
        assert_eq!(read(&[NODES, field]).unwrap_err(), format!("t.yaml:6: Testnet/t: {problem}"));
    }
}

#[test]
fn an_override_of_either_block_time_works_on_both_forms() {
    let expected = read(&["blockTime: 3s", NODES]).unwrap();
    let overrides: [&[&str]; 5] = [
        &["spec.blockTime=3s"],
        &["spec.consensus.bft.blockTime=3s"],
        &["spec.consensus={bft: {blockTime: 3s}}"],
        &["spec.blockTime=1s", "spec.consensus.bft.blockTime=3s"],
        &["spec.consensus.bft.blockTime=1s", "spec.blockTime=3s"],
    ];
    for time in ["blockTime: 2s", "consensus: {bft: {blockTime: 2s}}"] {
        for set in overrides {
            assert_eq!(read_with(&[time, NODES], set).unwrap(), expected, "{time}: {set:?}");
        }
        for path in ["spec.blockTime", "spec.consensus.bft.blockTime"] {
            assert_eq!(
                read_with(&[time, NODES], &[&format!("{path}=1ms")]).unwrap_err(),
                format!("--set: Testnet/t: {path}: must be between 10ms and 10m")
            );
        }
    }
}

#[test]
fn other_overrides_of_the_consensus_keep_the_block_time() {
    for set in ["spec.consensus.bft.timeouts.propose=3s", "spec.consensus={dpos: {validators: 1}}"] {
        let testnet = read_with(&["blockTime: 2s", NODES], &[set]).unwrap();
        assert_eq!(testnet.consensus.block_time().as_secs(), 2, "{set}");
    }
}

#[test]
fn a_group_without_a_role_makes_blocks() {
    let nodes = "nodes: [{name: a}, {name: b, role: full}, {name: c, role: null}]";
    for (consensus, role) in [
        ("", Role::Validator),
        ("consensus: {bft: {}}", Role::Validator),
        ("consensus: {dpos: {validators: 1}}", Role::Validator),
        ("consensus: {pow: {}}", Role::Miner),
    ] {
        let testnet = read(&[nodes, "blockTime: 2s", consensus]).unwrap();
        let roles: Vec<_> = testnet.nodes.iter().map(|group| group.role).collect();
        assert_eq!(roles, [role, Role::Full, role], "{consensus}");
        assert_eq!(spec_of(&testnet).unwrap()["nodes"][0]["role"], role.as_str());
    }
}

#[test]
fn a_written_validator_is_still_refused_under_pow() {
    let problems = read(&["blockTime: 2s", "consensus: {pow: {}}", NODES]).unwrap_err();
    assert!(problems.contains("spec.nodes[0].role: `pow` has only `miner` and `full` nodes"), "{problems}");
}
