//! Tests the output of a Chain's templates, and the errors that are found before a node starts.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

#[path = "templates/configuration.rs"]
mod configuration;
#[path = "templates/ethereum_genesis.rs"]
mod ethereum_genesis;
#[path = "templates/lifecycle.rs"]
mod lifecycle;
#[path = "templates/ports.rs"]
mod ports;
#[path = "templates/processes.rs"]
mod processes;

use std::net::Ipv4Addr;

use netsplit_chain_api::{Chain as _, Launch as _, NodeArtifacts, NodeHost};
use netsplit_declared::Declared;
use netsplit_plan::{TestnetPlan, plan_testnet};
use netsplit_spec::{Document, bundled};
use serde_json::{Value, json};

const CLIQUE: &str = include_str!("../../../../docs/reference/findings/clique.yaml");

/// Plans two validators and a full node of the Chain `name`, which the YAML text `chain` defines.
fn plan(chain: &str, name: &str) -> Result<TestnetPlan, String> {
    let parameters = bundled::find(name).map(|chain| json!(chain.declaration().example_parameters()));
    let parameters = parameters.unwrap_or_default();
    let role = if name == "etcd" { "validator" } else { "full" };
    let block_time = if name == "ethereum-devnet" { "2s" } else { "1s" };
    let text = format!(
        "{chain}\n---\napiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: golden}}\nspec:\n  seed: 7\n  \
         chain: {{name: {name}, parameters: {parameters}}}\n  consensus: {{bft: {{blockTime: {block_time}}}}}\n  \
         nodes: [{{name: validator, role: validator, count: 2}}, {{name: full, role: {role}}}]\n"
    );
    let mut documents = netsplit_spec::parse(&text, "c.yaml").map_err(|problems| problems.to_string())?;
    let Some(Document::Testnet(testnet)) = documents.pop() else { unreachable!() };
    Ok(plan_testnet(&testnet))
}

fn validate(chain: &str, name: &str) -> Result<(), String> {
    Declared::new(&plan(chain, name)?, None)
        .and_then(|chain| chain.validate())
        .map_err(|error| error.to_string())
}

fn build(chain: &str, name: &str) -> Result<Vec<NodeArtifacts>, String> {
    let plan = plan(chain, name)?;
    let hosts: Vec<_> =
        (1..=3).map(|n| NodeHost::local(Ipv4Addr::new(10, 77, 0, n).into(), "/n".into())).collect();
    Declared::new(&plan, None).and_then(|chain| chain.build(&plan, &hosts)).map_err(|error| error.to_string())
}

/// Builds the nodes of a minimal Chain, in which `command` is on line 6 and `height` is on line 7.
fn own(command: &str, height: &str) -> Result<Vec<NodeArtifacts>, String> {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Chain\nmetadata: {{name: mine}}\nspec:\n  block: {{id: get('/id')}}\n  \
         command: {command:?}\n  height: {height:?}"
    );
    build(&text, "mine")
}

#[test]
fn each_bundled_chain_renders() {
    for chain in &bundled::ALL {
        assert_eq!(chain.declaration().name, chain.name);
        assert_eq!(build(chain.text, chain.name).unwrap().len(), 3, "{}", chain.name);
        assert_eq!(validate(chain.text, chain.name), Ok(()));
    }
}

/// The file contains what commit 8a47f1d generated for these nodes. Stopped testnets from that commit still
/// contain that chain.
#[test]
fn cometbft_has_the_genesis_keys_and_peers_of_stored_testnets() {
    let nodes = build(bundled::find("cometbft").unwrap().text, "cometbft").unwrap();
    let before: Vec<&str> = include_str!("cometbft-of-8a47f1d.txt").split("##### ").skip(1).collect();
    assert_eq!(before.len(), nodes.len());
    for (node, before) in nodes.iter().zip(before) {
        for file in before.split("=== ").skip(1) {
            let (head, then) = file.split_once('\n').unwrap();
            let (path, mode) = head.split_once(' ').unwrap();
            let file = node.files.iter().find(|file| file.path.to_str() == Some(path)).unwrap();
            let now = str::from_utf8(&file.bytes).unwrap();
            assert_eq!(format!("{:04o}", file.mode), mode, "{path}");
            match path {
                "config/genesis.json" => assert!(then == now || then == "(as above)\n", "{now}"),
                "config/config.toml" => {
                    let peers = then.lines().find(|line| line.starts_with("persistent_peers")).unwrap();
                    assert!(now.contains(peers), "{now}");
                }
                _ => assert_eq!(now.parse::<Value>().unwrap(), then.parse::<Value>().unwrap(), "{path}"),
            }
        }
    }
}

#[test]
fn a_value_stays_one_argument() {
    let command = r#"node --a={{ 'x y' }} {{ '"; #' }} {{ '' }} {{ 'no' if false }} 'p {{ node.name }}'"#;
    let nodes = own(command, "1").unwrap();
    assert_eq!(nodes[2].command, ["node", "--a=x y", "\"; #", "", "p full-0"]);
}

#[test]
fn an_error_is_named_with_its_line() {
    for (command, height, words) in [
        ("node {{ node.nmae }}", "1", "c.yaml:6: Chain/mine: spec.command: "),
        ("node | tee log", "1", "no shell runs it"),
        ("node {{ rpc('x') }}", "1", "no node runs yet"),
        (
            "node {% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}",
            "1",
            "spec.command",
        ),
        ("node", "{{ rpc('x') }}", "c.yaml:7: Chain/mine: spec.height: is an expression"),
        ("node {{ [node.nmae, 1] | join }}", "1", "an item of `join` has no value"),
        ("node", "it.number", "`it` is not known here"),
    ] {
        let error = own(command, height).unwrap_err();
        assert!(error.contains(words), "{command}, {height}: {error}");
    }
}

#[test]
fn an_id_that_asks_no_node_is_refused() {
    let etcd = bundled::find("etcd").unwrap().text;
    let error =
        build(&etcd.replace("id: it.mod_revision ~ '/' ~ it.value", "id: height"), "etcd").unwrap_err();
    assert!(error.contains("spec.block.id: uses neither `it` nor a call"), "{error}");
}

#[test]
fn validation_refuses_what_a_stored_testnet_still_starts_with() {
    for (field, words) in [
        ("send: get('/' ~ unique | bech33)", "c.yaml:8: Chain/mine: spec.send: unknown filter `bech33`"),
        ("peers: get('/') | map(atribute='id')", "spec.peers: unknown argument `atribute`"),
        (
            "expectedIdentity: node.nmae is none\n  identity: get('/id')",
            "spec.expectedIdentity: undefined value: the field `nmae` is missing",
        ),
        (
            "init: ['a {{ seed | uper if false }}']",
            "spec.init[0]: unknown filter `uper`, did you mean `upper`?",
        ),
        ("init: ['a {{ rnage(1) if false }}']", "unknown function `rnage`, did you mean `range`?"),
        ("env: {A: \"{{ nodes | sum(attribute='idx') }}\"}", "spec.env.A: undefined value: the field `idx`"),
        ("files: {a: \"a\\nb\\n{{ node.regoin is none }}\"}", "`is defined`, in line 3 of the template"),
        ("setup: {commands: ['a {{ ports.apu is none }}']}", "spec.setup.commands[0]: undefined value"),
    ] {
        let chain = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Chain\nmetadata: {{name: mine}}\nspec:\n  \
             block: {{id: get('/id'), transactions: get('/txs')}}\n  command: node\n  height: get('/')\n  {field}"
        );
        let error = validate(&chain, "mine").unwrap_err();
        assert!(error.contains(words), "{field}: {error}");
        let plan = plan(&chain, "mine").unwrap();
        assert!(Declared::new(&plan, None).unwrap().programs(&plan).is_ok(), "{field}");
    }
}

#[test]
fn a_topology_is_refused_if_the_chain_would_ignore_it() {
    let check = |chain: &str, topology: &str, group: &str| {
        let text = format!(
            "{}\n---\napiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\nspec:\n  \
             chain: {{name: {chain}}}\n  blockTime: 1s\n  topology: {topology}\n  \
             nodes: [{{name: n, count: 4{group}}}]\n",
            bundled::find(chain).unwrap().text
        );
        let Some(Document::Testnet(testnet)) = netsplit_spec::parse(&text, "t.yaml").unwrap().pop() else {
            unreachable!()
        };
        Declared::new(&plan_testnet(&testnet), None).unwrap().validate().map_err(|error| error.to_string())
    };
    for chain in ["etcd", "cometbft-testnet"] {
        let error = check(chain, "star", "").unwrap_err();
        assert!(error.starts_with("Testnet/t: spec.topology: ") && error.contains("would ignore"), "{error}");
        assert_eq!(check(chain, "mesh", ""), Ok(()));
    }
    for chain in ["litecoin", "cometbft"] {
        assert_eq!(check(chain, "ring", ""), Ok(()), "{chain}");
    }
    assert_eq!(check("etcd", "ring", ", env: {PEERS: '{{ node.dials | length }}'}"), Ok(()));
    for unused in
        ["it dials its neighbours", "{# node.dials #}", "{{ node.dials | length if node.index == 3 }}"]
    {
        let error = check("etcd", "ring", &format!(", env: {{NOTE: 'a {unused}'}}")).unwrap_err();
        assert!(error.contains("would ignore"), "{error}");
    }
}

/// Validates the first Chain in a YAML or Markdown text.
fn validate_first(text: &str) -> Result<(), String> {
    let mut documents = text.split("\n---\n").flat_map(|part| part.split("\n```"));
    let chain = documents.find(|document| document.contains("\nkind: Chain\n")).unwrap();
    let (_, name) = chain.split_once("metadata: {name: ").unwrap();
    validate(&chain[chain.find("apiVersion").unwrap()..], name.split_once('}').unwrap().0)
}

#[test]
fn the_chains_in_the_docs_and_scenarios_are_valid() {
    for text in [
        include_str!("../../../../docs/guides/bring-your-own-node.md"),
        // This test does not read the files that the Chain refers to.
        &include_str!("../../../../e2e/chains/flawed.yaml").replace("{from: flawed.py}", "pass"),
        &include_str!("../../../../e2e/chains/geth.yaml").replace("{from: engine.py}", "pass"),
        CLIQUE,
    ] {
        assert_eq!(validate_first(text), Ok(()));
    }
}

fn chain_with(field: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Chain\nmetadata: {{name: mine}}\nspec:\n  block: {{id: get('/id')}}\n  \
         command: node {{{{ node.index > 0 }}}}\n  height: get('/')\n  {field}"
    )
}

#[test]
fn booleans_are_written_as_configuration_files_spell_them() {
    let chain = chain_with(
        "env: {A: '{% macro is_first(one) %}{{ one.index == 0 }}{% endmacro %}{{ is_first(node) }}'}",
    );
    assert_eq!(validate(&chain, "mine"), Ok(()));
    let nodes = build(&chain, "mine").unwrap();
    assert_eq!([&nodes[0].environment[0].1, &nodes[0].command[1]], ["true", "false"]);
}

#[test]
fn validation_refuses_a_value_that_is_not_there_but_a_stored_testnet_starts() {
    for (field, said) in [
        ("env: {A: '{{ node.region }}'}", "spec.env.A: undefined value: the value is `none`"),
        ("connect: rpc('dial', peer.ip, peer.identity)", "`peer.identity` needs `identity`"),
        ("connect: rpc('dial', peer.enode)", "the field `enode` is missing"),
        ("afterStart: rpc('unlock', node.wallet)", "the field `wallet` is missing"),
    ] {
        let error = validate(&chain_with(field), "mine").unwrap_err();
        assert!(error.contains(said), "{error}");
        build(&chain_with(field), "mine").unwrap();
    }
}

#[test]
fn each_node_is_rendered_from_the_chain_of_its_group() {
    let head = "apiVersion: netsplit.dev/v1alpha1";
    let chain = |name: &str, port: u16, more: &str| {
        let words = "{{ parameters.size }} {{ ports.peer[0] }} {{ node.neighbours[0].chain }} \
                     {{ node.neighbours[0].ports.peer[0] }} {{ nodes[0].keys.p2p.public }}";
        format!(
            "{head}\nkind: Chain\nmetadata: {{name: {name}}}\nspec:\n  command: {name} {words}\n  height: get('/')\n  \
             block: {{id: get('/id')}}\n  ports: {{peer: [{port}]}}\n  \
             parameters: {{size: {{type: integer, default: 1}}}}\n  {more}\n---\n"
        )
    };
    let commands = |more: &str| {
        let text = format!(
            "{}{}{head}\nkind: Testnet\nmetadata: {{name: t}}\nspec:\n  chain: {{name: one}}\n  blockTime: 1s\n  \
             nodes: [{{name: b, chain: {{name: two, parameters: {{size: 5}}}}}}, {{name: a}}]",
            chain("one", 70, "keys: {p2p: ed25519}"),
            chain("two", 80, more)
        );
        let Some(Document::Testnet(testnet)) = netsplit_spec::parse(&text, "c.yaml").unwrap().pop() else {
            unreachable!()
        };
        let plan = plan_testnet(&testnet);
        let hosts = vec![NodeHost::local(Ipv4Addr::LOCALHOST.into(), "/n".into()); 2];
        let nodes = Declared::new(&plan, None).unwrap().build(&plan, &hosts);
        nodes.map(|nodes| nodes.into_iter().map(|node| node.command).collect::<Vec<_>>())
    };
    let both = commands("").unwrap();
    let key = both[0][5].as_str();
    assert_eq!(both, [["two", "5", "80", "one", "70", key], ["one", "1", "70", "two", "80", key]]);
    let error = commands("env: {A: '{{ 1 + }}'}").unwrap_err().to_string();
    assert!(error.contains("Chain/two: spec.env.A"), "{error}");
}
