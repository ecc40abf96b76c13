//! Tests the genesis time, `join`, the options of `connect`, and a finality depth that grows with the validators.

use netsplit_chain_api::Chain as _;
use netsplit_declared::Declared;
use netsplit_spec::Declaration;

use super::{plan, validate};

fn chain(fields: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Chain\nmetadata: {{name: mine}}\n\
         spec: {{command: node, height: get('/'), block: {{id: get('/id')}}, {fields}}}"
    )
}

#[test]
fn a_field_that_cannot_work_is_refused_before_a_node_starts() {
    for (fields, error) in [
        ("env: {AT: '{{ genesisTime }}'}", "genesisTime"),
        ("mempool: genesisTime", "`genesisTime` is not known"),
        ("start: {within: soon}", "spec.start.within: `soon`"),
        ("start: {within: 2h}", "write 1s to 1h"),
        ("reconnect: {afterHeal: true}", "needs `connect`"),
        ("join: {skipsBlocks: true}", "needs `lowestHeight`"),
        ("join: {if: parameters.absent}", "spec.join.if: undefined"),
        ("join: {values: {top: tpo}}", "spec.join.values.top: `tpo` is not known"),
        ("join: {args: ['{{ values.top | nubmer }}']}", "spec.join.args[0]: unknown filter `nubmer`"),
        (
            "join: {patches: [{file: a.json, set: {a: '{{ values. }}'}}]}",
            "spec.join.patches[0].set.a: syntax error",
        ),
        (
            "background: {ping: {call: get(height), every: 1s}}",
            "spec.background.ping.call: `height` is not known",
        ),
        ("background: {ping: {call: get('/'), every: 2h}}", "spec.background.ping.every"),
        ("connect: get('/') or get(peer.identity)", "needs `identity`"),
    ] {
        let found = validate(&chain(fields), "mine").unwrap_err();
        assert!(found.contains(error), "{fields}: {found}");
    }
    let all = "start: {within: 5s}, env: {AT: '{{ genesisTime }}'}, mempool: genesisTime, identity: get('/'), \
               connect: get(peer.identity)";
    assert_eq!(validate(&chain(all), "mine"), Ok(()));
}

#[test]
fn a_heal_repeats_connect_only_if_the_chain_asks_for_it() {
    let network: netsplit_chain_api::Network =
        std::sync::Arc::new(|_, _| std::sync::Arc::new(|| unreachable!()));
    for (option, pairs) in [("fromRestarted", 0), ("afterHeal", 1)] {
        let plan =
            plan(&chain(&format!("connect: get('/'), reconnect: {{{option}: true}}")), "mine").unwrap();
        let extras = Declared::new(&plan, None).unwrap().extras(&plan, &network).unwrap();
        assert_eq!(extras.hooks.unwrap().healed(&[(0, 1)]), pairs);
    }
}

#[test]
fn a_minority_of_clique_signers_cannot_make_a_final_block() {
    let stored = serde_json::to_string(&plan(crate::CLIQUE, "clique").unwrap().declaration).unwrap();
    let finality = serde_json::from_str::<Declaration>(&stored).unwrap().finality;
    assert_eq!([4, 9, 10, 11, 40].map(|signers| finality.depth(signers)), [4, 4, 5, 5, 20]);
}
