//! Tests which objects the API server refuses by itself, without an operator.

use std::collections::BTreeSet;

use netsplit_e2e::{Cluster, Namespace, until};
use netsplit_spec::crd;
use serde_json::Value;

use crate::{
    alone,
    extended::chart,
    installed::PATIENCE,
    turns::{Operator, Turn},
};

/// A document that is refused, and a part of the message.
struct Refused {
    kind: &'static str,
    name: String,
    spec: String,
    says: &'static str,
}

const CONSENSUS: &str = "consensus: {bft: {blockTime: 1s}}";
const NODES: &str = "nodes: [{name: a, role: validator}]";

fn testnet(more: &str) -> String {
    format!("{{{CONSENSUS}, {NODES}, {more}}}")
}

fn of_nodes(nodes: &str) -> String {
    format!("{{{CONSENSUS}, nodes: [{nodes}]}}")
}

fn fault(kind: &str) -> String {
    format!("{{testnet: net, faults: [{{at: 0s, for: 5s, {kind}}}]}}")
}

fn expects(what: &str) -> String {
    format!("{{testnet: net, expect: [{what}]}}")
}

fn yaml(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n---\n"
    )
}

/// Returns changes to existing objects, each as the kind, the old spec, the new spec, and the reason for its
/// refusal.
fn changes() -> Vec<(&'static str, String, String, &'static str)> {
    vec![
        ("Testnet", testnet("seed: 1"), testnet("seed: 2"), "`consensus` and `seed` cannot be changed"),
        (
            "Testnet",
            testnet(""),
            format!("{{blockTime: 2s, {NODES}}}"),
            "`blockTime`, `consensus` and `seed` cannot",
        ),
        (
            "Testnet",
            format!("{{blockTime: 1s, {NODES}}}"),
            format!("{{blockTime: 1s, consensus: {{bft: {{timeouts: {{propose: 2s}}}}}}, {NODES}}}"),
            "`blockTime`, `consensus` and `seed` cannot",
        ),
        (
            "Testnet",
            testnet(""),
            of_nodes("{name: b, role: validator}"),
            "validators cannot be changed, since the chain's genesis names them",
        ),
        (
            "Testnet",
            of_nodes("{name: a, role: validator}, {name: b, role: validator}"),
            of_nodes("{name: b, role: validator}, {name: a, role: validator}"),
            "validators cannot be changed",
        ),
        (
            "Testnet",
            of_nodes("{name: a, role: validator}, {name: b, role: validator, count: 2}"),
            of_nodes("{name: a, role: validator, count: 2}, {name: b, role: validator}"),
            "validators cannot be changed",
        ),
        (
            "Testnet",
            of_nodes("{name: a, role: validator}, {name: b, role: validator}"),
            of_nodes("{name: a, role: validator}, {name: b, role: full}"),
            "validators cannot be changed",
        ),
        (
            "Testnet",
            of_nodes("{name: a, role: validator}"),
            of_nodes("{name: a, role: validator, stake: 5}"),
            "`stake` is fixed at genesis: use `netsplit stake` to change it on the chain",
        ),
        ("Testnet", of_nodes("{name: a}"), of_nodes("{name: a, count: 2}"), "validators cannot be changed"),
        ("Testnet", testnet(""), testnet("ipFamily: IPv6"), "spec.ipFamily: cannot be changed"),
        (
            "Testnet",
            testnet(""),
            testnet("storage: 1Gi"),
            "spec.storage: the volumes of nodes cannot be changed",
        ),
        (
            "Testnet",
            testnet("storage: 1Gi"),
            testnet("storage: 1Gi, storageClassName: fast"),
            "storageClassName: the volumes of nodes cannot be changed",
        ),
        (
            "Experiment",
            fault("kill: [a]"),
            fault("pause: [a]"),
            "an experiment that has started cannot be changed",
        ),
    ]
}

fn refused() -> Vec<Refused> {
    let testnets = [
        (testnet("links: {latency: 1ms}, faults: false"), "`faults: off` leaves out the link agents"),
        (
            of_nodes("{name: a, role: full}, {name: b, role: validator, count: 0}"),
            "no node would make blocks",
        ),
        (testnet("links: {latency: 5}"), "a duration needs a unit"),
        (testnet("links: {latency: fast}"), "spec.links.latency in body should match"),
        (testnet("links: {loss: 2}"), "a share needs a % sign"),
        (testnet("links: {loss: some}"), "spec.links.loss in body should match"),
        (testnet("links: {rate: 10}"), "a rate needs a unit"),
        (testnet("links: {rate: 10mb}"), "spec.links.rate in body should match"),
        (testnet("load: {transfersPerSecond: 0}"), "should be greater than or equal to 1"),
        (testnet("load: {transfersPerSecond: many}"), "transfersPerSecond in body should match"),
        (testnet("retention: {blocks: 5}"), "should be greater than or equal to 100"),
        (testnet("storage: 1GB"), "spec.storage in body should match"),
        (testnet("topology: torus"), "mesh|full|ring|star"),
        (testnet("ipFamily: IPv5"), "Unsupported value: \"IPv5\""),
        (testnet("chain: other"), "should match '^netsplit$'"),
        (format!("{{{NODES}}}"), "spec.blockTime: is missing"),
        (format!("{{consensus: {{pow: {{}}}}, {NODES}}}"), "spec.blockTime: is missing"),
        (testnet("blockTime: 1s"), "conflicts with the `blockTime` in `consensus`"),
        (of_nodes(""), "should have at least 1 items"),
        (of_nodes("{name: a, role: archive}"), "Unsupported value: \"archive\""),
        (of_nodes("{name: A, role: validator}"), "spec.nodes[0].name in body should match"),
        (of_nodes("{name: a, role: validator, count: 201}"), "should be less than or equal to 200"),
        (
            of_nodes("{name: a, role: validator, region: here there}"),
            "spec.nodes[0].region in body should match",
        ),
        (of_nodes("{name: a, role: validator}, {name: a, role: full}"), "Duplicate value"),
    ];
    let experiments = [
        ("{testnet: net}".to_owned(), "there is nothing to do"),
        (fault("kill: [a], pause: [a]"), "a fault has one of `partition`"),
        (fault("clock: [a]"), "`clock` and `offset` go together"),
        (fault("disk: [a], delay: 1s, full: true"), "a `disk` has one of `delay`, `full` and `errors`"),
        (fault("kill: [a], every: 9s"), "`every` and `repeat` go together"),
        (fault("kill: [a], rest: bridge"), "only a `partition` has a `rest`"),
        (fault("pause: [a], before: {call: sync, path: a}"), "can begin before a disk call"),
        (
            "{testnet: net, faults: [{for: 1s, kill: [a]}]}".to_owned(),
            "a fault needs `at`, `height`, `log`, `after`, `halt` or `before`",
        ),
        (fault("upgrade: [a]"), "an `upgrade` needs `to`"),
        (fault("kill: [a], every: 9s, repeat: 0"), "should be greater than or equal to 1"),
        (fault("kill: []"), "spec.faults[0].kill in body should have at least 1 items"),
        (fault("partition: []"), "spec.faults[0].partition in body should have at least 1 items"),
        (fault("clock: [a], offset: soon"), "spec.faults[0].offset in body should match"),
        (fault("link: {from: [a], to: [b], loss: 9%}, ramp: {over: 2s, loss: 1}"), "a share needs a % sign"),
        (expects("{}"), "should have at least 1 properties"),
        (expects("{agreement: {}, validity: {}}"), "must have at most 1 item"),
        (expects("{latency: {}}"), "should have at least 1 properties"),
        (
            "{testnet: net, expect: [{agreement: {}}], abort: {}}".to_owned(),
            "should have at least 1 properties",
        ),
    ];
    let of = |kind: &'static str, cases: Vec<(String, &'static str)>| {
        let name = |n| format!("{}-{n}", kind.to_lowercase());
        cases.into_iter().enumerate().map(move |(n, (spec, says))| Refused {
            kind,
            name: name(n),
            spec,
            says,
        })
    };
    let named = |kind, length, spec, says| Refused { kind, name: "n".repeat(length), spec, says };
    let group = format!("{{name: {}, role: validator}}", "g".repeat(32));
    of("Testnet", testnets.into())
        .chain(of("Experiment", experiments.into()))
        .chain([
            named("Testnet", 41, testnet(""), "metadata.name: at most 40 characters are allowed"),
            named("Testnet", 20, of_nodes(&group), "have at most 51 characters together"),
            named("Experiment", 41, fault("kill: [a]"), "metadata.name: at most 40 characters are allowed"),
        ])
        .collect()
}

/// Installs the definitions with the command that the docs give for an upgrade.
pub fn install_definitions(cluster: &Cluster) {
    let mut kubectl = cluster.kubectl(&["apply", "--server-side", "--force-conflicts", "--filename"]);
    kubectl.arg(chart::path().join("crds"));
    cluster.ok(kubectl);
    // `kubectl wait` fails for a definition that has no conditions yet.
    until("both kinds are served", PATIENCE, || {
        let kinds = cluster.kubectl(&["get", "testnets.netsplit.dev,experiments.netsplit.dev"]).output();
        kinds.is_ok_and(|kinds| kinds.status.success())
    });
}

/// Makes the objects that are to be changed, and returns the changes.
fn changed(namespace: &Namespace<'_>) -> Vec<Refused> {
    let name = |n: usize| format!("there-{n}");
    let changes = changes();
    let before = changes.iter().enumerate().map(|(n, (kind, before, ..))| yaml(kind, &name(n), before));
    namespace.apply(&before.collect::<String>());
    let started = "--patch={\"status\":{\"startedAt\":\"2026-01-01T00:00:00Z\"}}";
    for (n, (kind, ..)) in changes.iter().enumerate().filter(|(_, (kind, ..))| *kind == "Experiment") {
        namespace.ok(&["patch", kind, &name(n), "--subresource=status", "--type=merge", started]);
    }
    let change = |(n, (kind, _, spec, says))| Refused { kind, name: name(n), spec, says };
    changes.into_iter().enumerate().map(change).collect()
}

/// Collects the messages of all validation rules in a schema.
fn messages(schema: &Value, found: &mut BTreeSet<String>) {
    let rules = schema["x-kubernetes-validations"].as_array().into_iter().flatten();
    found.extend(rules.filter_map(|rule| Some(rule["message"].as_str()?.to_owned())));
    match schema {
        Value::Object(fields) => fields.values().for_each(|value| messages(value, found)),
        Value::Array(items) => items.iter().for_each(|value| messages(value, found)),
        _ => {}
    }
}

#[test]
fn invalid_objects_are_refused_with_a_hint() {
    let _alone = alone();
    let cluster = Cluster::shared();
    // An operator would start the testnets that this applies.
    let _turn = Turn::take(cluster, Operator::Own);
    install_definitions(cluster);
    refuses_invalid_objects(cluster);
}

/// Checks that every validation rule of the definitions refuses an invalid object, and that valid objects are
/// accepted.
pub fn refuses_invalid_objects(cluster: &Cluster) {
    let namespace = cluster.namespace("admission");
    let refused: Vec<Refused> = refused().into_iter().chain(changed(&namespace)).collect();

    let documents = refused.iter().map(|Refused { kind, name, spec, .. }| yaml(kind, name, spec));
    // The first is a change: it adds a group before the validators, and spells out their default count.
    // It also uses the short forms, which mean the same as those of the existing object.
    let grown = "{blockTime: 1s, seed: 1, nodes: [{name: f, role: full}, {name: a, count: 1}]}";
    namespace.apply(&yaml("Testnet", "good", &testnet("seed: 1")));
    let good = [yaml("Testnet", "good", grown), yaml("Experiment", "good", &fault("kill: [a]"))];
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    std::fs::write(file.path(), documents.chain(good).collect::<String>()).expect("it can be written");
    let mut kubectl = namespace.kubectl(&["apply", "--dry-run=server", "--filename"]);
    let answer = kubectl.arg(file.path()).output().expect("kubectl can be started");
    let taken = String::from_utf8_lossy(&answer.stdout);
    let said = String::from_utf8_lossy(&answer.stderr);
    assert_eq!(taken.lines().count(), 2, "{taken}\n{said}");
    let missing = |Refused { kind, name, spec, says }: &Refused| {
        let is_it = |line: &&str| line.contains(&format!("\"{name}\" is invalid")) && line.contains(kind);
        let line = said.lines().find(is_it).unwrap_or("nothing");
        (!line.contains(says)).then(|| format!("{kind} {spec}: {says}, but {line}"))
    };
    let missing: Vec<String> = refused.iter().filter_map(missing).collect();
    assert!(missing.is_empty(), "missing messages: {missing:#?}");

    let mut rules = BTreeSet::new();
    for (_, definition) in crd::definitions() {
        messages(&serde_json::to_value(definition).expect("it is JSON"), &mut rules);
    }
    rules.retain(|rule| !refused.iter().any(|refused| rule.contains(refused.says)));
    assert!(rules.is_empty(), "no case breaks these rules: {rules:#?}");

    until("kubectl explains a field", PATIENCE, || {
        let explained = cluster.kubectl(&["explain", "experiment.status.faults.id"]).output();
        explained
            .is_ok_and(|explained| String::from_utf8_lossy(&explained.stdout).contains("The fault's name"))
    });
}
