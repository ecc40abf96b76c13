//! Tests what nodes get from conditional and replaced entries of `sidecars`.

use std::time::Duration;

use netsplit_chain_api::{Chain as _, Launch as _, NodeHost, Pods, Start};
use netsplit_declared::Declared;
use netsplit_plan::{TestnetPlan, plan_testnet};
use netsplit_spec::{Document, bundled};

/// Plans the validator `a`, and two full nodes `b` with the fields `group`, of a Chain without `command`.
fn plan(group: &str) -> TestnetPlan {
    let head = "apiVersion: netsplit.dev/v1alpha1\nmetadata: {name: t}\nkind:";
    let text = format!(
        "{head} Chain
spec:
  height: get('/')
  block: {{id: get('/id')}}
  start: {{within: 200s}}
  env: {{CUSTOMIZED: '{{{{ node.customized }}}}'}}
  parameters: {{client: {{type: string, default: geth}}}}
  ports: {{named: {{el: {{port: 6060, process: execution}}, vc: {{port: 8081, metricsPath: /m, process: signer}}}}}}
  sidecars:
    - {{name: execution, if: parameters.client == 'geth', command: geth, image: geth, metricsPath: /debug}}
    - {{name: execution, if: parameters.client == 'reth', command: reth, image: reth, metricsPath: /}}
    - {{name: beacon, command: beacon, image: beacon, init: [beacon init], port: 4000}}
    - {{name: signer, if: node.role == 'validator', command: signer, image: signer}}
---
{head} Testnet
spec: {{chain: {{name: t}}, blockTime: 1s, nodes: [{{name: a}}, {{name: b, role: full, count: 2, {group}}}]}}
"
    );
    plan_of(&text)
}

fn plan_of(text: &str) -> TestnetPlan {
    let Some(Document::Testnet(testnet)) = netsplit_spec::parse(text, "t.yaml").unwrap().pop() else {
        unreachable!()
    };
    plan_testnet(&testnet)
}

#[test]
fn the_last_active_entry_is_the_own_process_with_its_init_and_port() {
    let plan = plan("chain: {parameters: {client: reth}}, program: next, args: [-v]");
    let hosts = vec![NodeHost::local([127, 0, 0, 1].into(), "/n".into()); 3];
    let nodes = Declared::new(&plan, None).unwrap().build(&plan, &hosts).unwrap();
    let sidecars = |n: usize| nodes[n].sidecars.iter().map(|it| it.command.join(" ")).collect::<Vec<_>>();
    assert_eq!([sidecars(0), nodes[0].command.clone()].concat(), ["geth", "beacon", "signer"]);
    assert_eq!([sidecars(1), nodes[1].command.clone()].concat(), ["reth", "next", "-v"]);
    let Start::Launched { own_init, own_port, start_within, .. } = &nodes[1].start else { unreachable!() };
    assert_eq!(*own_init, [["next", "init"]]);
    assert_eq!((*own_port, *start_within), (Some(4000), Some(Duration::from_secs(200))));
}

#[test]
fn only_the_largest_third_of_the_devnet_starts_prysm_without_waiting_for_a_peer() {
    let chain = bundled::find("ethereum-devnet").unwrap().text;
    for (nodes, expected) in [
        ("{name: a}, {name: b, role: full}", "01"),
        ("{name: a, count: 3}", "001"),
        ("{name: a, count: 7}", "0001111"),
        ("{name: a}, {name: b, stake: 3}, {name: c}", "101"),
    ] {
        let text = format!(
            "{chain}---\napiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}
spec: {{chain: {{name: ethereum-devnet}}, blockTime: 2s, nodes: [{nodes}]}}"
        );
        let plan = plan_of(&text);
        let hosts = vec![NodeHost::local([127, 0, 0, 1].into(), "/n".into()); expected.len()];
        let built = Declared::new(&plan, None).unwrap().build(&plan, &hosts).unwrap();
        let commands =
            built.iter().map(|node| node.sidecars.get(1).map_or(&node.command, |beacon| &beacon.command));
        let peers: String = commands
            .map(|words| words.iter().skip_while(|word| *word != "--min-sync-peers").nth(1).unwrap().as_str())
            .collect();
        assert_eq!(peers, expected, "{nodes}");
    }
}

#[test]
fn the_devnet_refuses_a_negative_epoch_and_slots_that_are_too_short_for_prysm() {
    let chain = bundled::find("ethereum-devnet").unwrap().text;
    let validate = |parameters: &str, slot: &str, group: &str| {
        let plan = plan_of(&format!(
            "{chain}---\napiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}
spec: {{chain: {{name: ethereum-devnet, parameters: {{{parameters}}}}}, blockTime: {slot}, nodes: [{{name: a, {group}}}]}}"
        ));
        Declared::new(&plan, None).unwrap().validate().map_err(|error| error.to_string())
    };
    assert!(validate("fuluEpoch: -1", "2s", "").unwrap_err().contains("cannot be negative"));
    assert!(validate("", "1s", "").unwrap_err().contains("set `blockTime` to 2s"));
    assert_eq!(validate("", "1s", "sidecars: [{name: beacon, command: other}]"), Ok(()));
}

#[test]
fn only_active_entries_have_images_programs_and_metrics() {
    let plan = plan("sidecars: [{name: execution, command: besu, image: besu, metricsPath: /besu}]");
    let chain = Declared::new(&plan, None).unwrap();
    assert_eq!(Vec::from_iter(chain.images(&plan).unwrap()), ["beacon", "besu", "geth", "signer"]);
    let programs: Vec<_> = chain.programs(&plan).unwrap().into_iter().map(|program| program.name).collect();
    assert_eq!(programs, ["beacon", "besu", "geth", "signer"]);
    let Ok(Pods::OwnImage { groups, .. }) = chain.pods() else { unreachable!() };
    assert_eq!([&groups["a"].image, &groups["b"].image], ["signer", "beacon"]);
    let paths =
        |node| chain.ports(node).named.into_iter().filter_map(|port| port.metrics_path).collect::<Vec<_>>();
    assert_eq!(paths(0), ["/debug", "/m"]);
    assert_eq!(paths(1), ["/besu"]);
}

#[test]
fn an_error_in_a_replacement_names_its_group() {
    for (fields, error) in [
        ("command: '{{ nod }}'", "sidecars[0].command: "),
        ("command: x, version: gte('/')", "sidecars[0].version: "),
        ("command: x, version: get('/') | uper", "sidecars[0].version: unknown filter"),
        ("command: x, image: '{{ node.name }}'", "sidecars[0].image: differs between the nodes"),
    ] {
        let plan = plan(&format!("sidecars: [{{name: beacon, {fields}}}]"));
        let found = Declared::new(&plan, None).and_then(|chain| chain.validate()).unwrap_err().to_string();
        assert!(found.starts_with(&format!("Testnet/t: group `b`: {error}")), "{found}");
    }
}

#[test]
fn a_replaced_sidecar_customizes_a_node_and_an_added_one_does_not() {
    for (name, expected) in [("execution", "true"), ("exporter", "false")] {
        let plan = plan(&format!("sidecars: [{{name: {name}, command: own}}]"));
        let hosts = vec![NodeHost::local([127, 0, 0, 1].into(), "/n".into()); 3];
        let nodes = Declared::new(&plan, None).unwrap().build(&plan, &hosts).unwrap();
        assert_eq!([&nodes[0].environment[0].1, &nodes[1].environment[0].1], ["false", expected], "{name}");
    }
}
