//! Tests which entries of `sidecars` a group runs, and how faults name them.

use netsplit_spec::{Document, Experiment, FaultKind, Runtime, Testnet, fits, parse, validate};
use proptest::prelude::*;

/// A Chain without `command`, whose nodes choose one of two execution clients.
const CLIENTS: &str = "ports: {named: {el: {port: 6060, process: execution}, vc: {port: 8081, process: signer}}}, \
    sidecars: [\
    {name: execution, if: parameters.client == 'geth', command: geth, metricsPath: /debug}, \
    {name: execution, if: parameters.client == 'reth', command: reth}, \
    {name: beacon, command: beacon, image: 'beacon:1'}, \
    {name: signer, if: node.role == 'validator', command: signer, metricsPath: /metrics}]";

/// Reads a testnet with the validator `a`, and the full node `b` that has the fields `group`.
fn read(chain: &str, group: &str, experiment: &str) -> Result<(Testnet, Experiment), String> {
    let head = "apiVersion: netsplit.dev/v1alpha1\nmetadata: {name: t}\nkind:";
    let text = format!(
        "{head} Chain\nspec: {{height: h, block: {{id: i}}, parameters: {{\
         client: {{type: string, default: geth, values: [geth, reth]}}, \
         size: {{type: integer, default: 0}}, fast: {{type: boolean, default: true}}}}, {chain}}}\n---\n\
         {head} Testnet\nspec: {{chain: {{name: t, parameters: {{size: 2}}}}, blockTime: 1s, storage: 1Gi, \
         nodes: [{{name: a}}, {{name: b, role: full, {group}}}]}}\n---\n\
         {head} Experiment\nspec: {{testnet: t, {experiment}}}\n"
    );
    match &parse(&text, "t.yaml").map_err(|problems| problems.to_string())?[..] {
        [_, Document::Testnet(testnet), Document::Experiment(experiment)] => {
            assert_eq!(Testnet::from_stored(&serde_json::to_vec(testnet).unwrap()).unwrap(), *testnet);
            Ok((testnet.clone(), experiment.clone()))
        }
        other => unreachable!("{other:?}"),
    }
}

/// Returns the commands of the entries that the groups `a` and `b` run. A `*` marks a node's own process.
fn commands(chain: &str, group: &str) -> Result<[String; 2], String> {
    let (testnet, _) = read(chain, group, "expect: [agreement]")?;
    Ok([0, 1].map(|n| {
        let processes = testnet.processes_of(&testnet.nodes[n]);
        let own = processes.own.map(|own| format!("*{}", own.written.command));
        let sidecars = processes.sidecars.into_iter().map(|entry| entry.written.command);
        sidecars.chain(own).collect::<Vec<_>>().join(" ")
    }))
}

/// Returns whether a condition holds for the group `b`.
fn holds(condition: &str) -> Result<bool, String> {
    let chain = format!("command: node, sidecars: [{{name: app, if: {condition:?}, command: app}}]");
    commands(&chain, "chain: {parameters: {client: reth}}").map(|[_, b]| b == "app")
}

#[test]
fn a_group_runs_the_entries_that_apply_to_it_and_replaces_them_in_their_place() {
    for (group, expected) in [
        ("", "geth *beacon"),
        ("chain: {parameters: {client: reth}}", "reth *beacon"),
        ("sidecars: [{name: execution, command: besu}]", "besu *beacon"),
        ("sidecars: [{name: beacon, command: teku}, {name: execution, command: besu}]", "besu *teku"),
        ("sidecars: [{name: exporter, command: exporter}]", "geth exporter *beacon"),
        ("sidecars: [{name: signer, command: idle}]", "geth beacon *idle"),
        ("sidecars: [{name: execution, if: not parameters.fast, command: besu}]", "geth *beacon"),
    ] {
        assert_eq!(commands(CLIENTS, group).unwrap(), ["geth beacon *signer", expected], "{group}");
    }
    assert_eq!(commands(&format!("command: node, {CLIENTS}"), "").unwrap()[1], "geth beacon");
    let apart = "command: node, sidecars: [{name: x, if: node.group == 'a', command: early}, {name: y, command: y}, \
                 {name: x, if: node.group == 'b', command: late}]";
    assert_eq!(commands(apart, "sidecars: [{name: x, command: own}]").unwrap(), ["early y", "y own"]);
}

#[test]
fn a_condition_compares_the_values_of_the_group() {
    for (condition, expected) in [
        ("parameters.client == 'reth'", true),
        ("'geth' == parameters.client", false),
        ("parameters.client != 'reth'", false),
        ("parameters.size == 2 and parameters.size", true),
        ("parameters.fast and parameters.fast == false", false),
        ("node.role == 'validator' or not (node.group == 'a')", true),
        ("node.role in ['full', 'validator']", true),
        ("node.group not in ['a', 'b']", false),
    ] {
        assert_eq!(holds(condition), Ok(expected), "{condition}");
    }
}

#[test]
fn a_wrong_condition_is_refused_even_in_a_branch_that_decides_nothing() {
    for (condition, words) in [
        ("true or parameters.clinet", "did you mean `client`"),
        ("false and parameters.client == 'rteh'", "expected one of `\"geth\"`, `\"reth\"`"),
        ("node.role in ['full', 'validators']", "found `\"validators\"`"),
        ("parameters.size == '2'", "a whole number"),
        ("node.index == 0", "can only compare"),
        ("'a' * 9999999999", "can only compare"),
        ("{{ parameters.fast }}", "without `{{ }}`"),
        ("parameters.fast and", "syntax error"),
        (&"(".repeat(17), "is too long"),
        (&"not ".repeat(200), "is too long"),
    ] {
        let problems = holds(condition).unwrap_err();
        assert!(problems.contains("spec.sidecars[0].if: ") && problems.contains(words), "{problems}");
    }
    assert_eq!(holds(&format!("{}{}true{}", "not ".repeat(118), "(".repeat(16), ")".repeat(16))), Ok(true));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_condition_means_the_same_as_in_a_template(
        condition in r"((not )?(parameters\.(fast|size|size == [12]|client != '(geth|reth)')|node\.group (not )?in \['[ab]', 'c'\]) (and|or) ){1,4}(true|false)"
    ) {
        let values = serde_json::json!({
            "parameters": { "client": "reth", "size": 2, "fast": true },
            "node": { "group": "b" },
        });
        let environment = minijinja::Environment::new();
        let value = environment.compile_expression(&condition).unwrap().eval(minijinja::value::Serde(values));
        prop_assert_eq!(holds(&condition), Ok(value.unwrap().is_true()));
    }
}

#[test]
fn limits_and_unique_names_apply_to_the_active_entries() {
    let many = |condition: &str| {
        let entry = |n| format!("{{name: s{n}, if: \"node.group {condition}\", command: s}}, ");
        format!("command: node, sidecars: [{}]", (0..9).map(entry).collect::<Vec<_>>().concat())
    };
    assert!(commands(&many("== 'c'"), "").is_ok());
    let twice = |first: &str| {
        format!(
            "command: node, sidecars: [{{name: x, {first} command: x}}, {{name: x, if: true, command: x}}]"
        )
    };
    for (chain, group, words) in [
        (&*many("== 'b'"), "", "spec.nodes[1]: the Chain `t` gives the nodes 9 sidecars"),
        (&twice(""), "", "spec.sidecars[1].name: the node has a process `x` already"),
        (&twice("if: node.role == 'full',"), "", "spec.nodes[1]: the nodes would have two processes `x`"),
        (
            CLIENTS,
            "sidecars: [{name: beacon, if: true, command: x}, {name: beacon, if: true, command: y}]",
            "`sidecars[0]` and `sidecars[1]` of the group",
        ),
        ("", "", "spec.command: is missing"),
        (
            "sidecars: [{name: x, if: node.group == 'a', command: x}]",
            "",
            "spec.nodes[1]: the Chain `t` has no `command`",
        ),
        (
            CLIENTS,
            "sidecars: [{name: beacon, command: x, metricsPath: /m}]",
            "sidecars[0].metricsPath: needs a port",
        ),
        (CLIENTS, "sidecars: [{name: signer, command: x, metricsPath: m}]", "begin it with `/`"),
        (
            CLIENTS,
            "sidecars: [{name: beacon, command: sh -c x}], args: [-v]",
            "args: would not reach the node",
        ),
    ] {
        let problems = commands(chain, group).unwrap_err();
        assert!(problems.contains(words), "{words}: {problems}");
    }
}

#[test]
fn a_fault_names_an_entry_only_where_it_runs_and_gets_its_running_name() {
    let killed = |nodes: &str, process: &str| {
        let faults = format!("faults: [{{at: 1s, for: 1s, kill: [{nodes}], process: {process}}}]");
        let (testnet, experiment) = read(CLIENTS, "", &faults)?;
        match validate(&experiment, &testnet).unwrap().faults.remove(0).kind {
            FaultKind::KillOne { process, .. } => Ok::<_, String>(process),
            other => unreachable!("{other:?}"),
        }
    };
    for (nodes, process, running) in [
        ("a, b", "execution", "execution"),
        ("a", "beacon", "beacon"),
        ("b", "beacon", "node"),
        ("a", "signer", "node"),
        ("a, b", "node", "node"),
    ] {
        assert_eq!(killed(nodes, process).unwrap(), running, "{process} of {nodes}");
    }
    assert!(killed("b", "signer").unwrap_err().contains("`b-0`: unknown process `signer`"));
    assert!(killed("a, b", "beacon").unwrap_err().contains("own process of `b-0`, but a sidecar of `a-0`"));
}

#[test]
fn a_metric_check_needs_the_process_and_its_path_on_each_node() {
    let check = |group, port: &str| {
        read(CLIENTS, group, &format!("expect: [metric: {{series: up, atLeast: 1, port: {port}}}]")).err()
    };
    assert_eq!(check("", "el"), None);
    assert!(
        check("chain: {parameters: {client: reth}}", "el")
            .unwrap()
            .contains("needs `ports.named.el.metricsPath`")
    );
    assert!(check("", "vc").unwrap().contains("`b-0` has no process `signer`"));
}

#[test]
fn an_image_must_have_an_effect_where_the_testnet_runs() {
    let is_refused = |place, group, nodes: &str| {
        let faults = format!(
            "faults: [{{at: 1s, upgrade: [{nodes}], process: beacon, to: {{image: new, program: new}}}}]"
        );
        let (testnet, experiment) = read(CLIENTS, group, &faults).unwrap();
        fits(place, &testnet, Some(&experiment)).is_err()
    };
    assert_eq!(["a", "b"].map(|nodes| is_refused(Runtime::Pods, "", nodes)), [false, true]);
    let only_image = "sidecars: [{name: beacon, command: beacon, image: 'beacon:2'}]";
    assert_eq!(["", only_image].map(|group| is_refused(Runtime::OneMachine, group, "a")), [false, true]);
}
