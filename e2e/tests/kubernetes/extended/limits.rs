//! Checks that both one machine and a cluster accept each list and number up to its limit in docs/reference.
//! The tests of operator/spec check, without a cluster, that no limit of the schema is lower than the
//! parser's.

use netsplit_e2e::{Cluster, Lab};
use netsplit_spec::crd;
use serde_json::{Value, json};

use crate::{
    alone,
    extended::own_operator::admission::install_definitions,
    installed::{Installed, checked_output, testnet},
};

fn document(kind: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "netsplit.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}

fn times(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

/// Returns documents with 100 groups, 1,000 nodes, 128 validators, a group of 200, the longest names, 100
/// faults and 100 expectations.
fn many_nodes() -> [Value; 2] {
    let name = "n".repeat(40);
    let group = |n| match n {
        0 => json!({ "name": "validator-s", "role": "validator", "count": 128, "stake": u32::MAX }),
        1..=4 => json!({ "name": format!("g{n}"), "role": "full", "count": if n == 4 { 177 } else { 200 } }),
        _ => {
            json!({ "name": format!("g{n}"), "role": "full", "tolerations": times(100, |_| json!({ "operator": "Exists" })) })
        }
    };
    let testnet = json!({
        "consensus": { "dpos": { "validators": 128 } },
        "nodes": times(100, group),
        "discovery": { "outbound": 32, "netgroupPrefix": 128, "by": ["list", "dns", "gossip", "udp"] },
        "load": { "transfersPerSecond": 1_000_000, "accounts": 100_000, "offers": 100_000, "mix": { "trades": u32::MAX } },
        "seed": i64::MAX,
    });
    let node = |n: usize| match n {
        0..128 => format!("validator-s-{n}"),
        128..905 => format!("g{}-{}", 1 + (n - 128) / 200, (n - 128) % 200),
        _ => format!("g{}-0", n - 900),
    };
    let fault = |n| match n {
        0 => json!({ "at": "5s", "for": "24h", "partition": times(1000, |n| json!([node(n)])) }),
        1 => json!({ "at": "24h", "for": "1s", "pause": times(1000, |n| node(n).into()) }),
        _ => json!({ "at": format!("{}s", 3 * n), "for": "1s", "kill": [node(n)] }),
    };
    let experiment = json!({
        "testnet": name,
        "faults": times(100, fault),
        "expect": times(100, |n| json!({ "progress": { "within": format!("{}s", n + 5) } })),
        "ttlSecondsAfterFinished": i32::MAX,
    });
    [document("Testnet", &name, &testnet), document("Experiment", &name, &experiment)]
}

/// Returns documents with 64 regions and a matrix row for each pair, a mined chain, and a reference to the
/// last repeat of a fault with the longest name.
fn many_regions() -> [Value; 2] {
    let row = |n| json!({ "from": format!("r{}", n / 64), "to": format!("r{}", n % 64), "latency": "2s" });
    let testnet = json!({
        "consensus": { "pow": { "blockTime": "10m", "finalDepth": 100, "halvingBlocks": u32::MAX } },
        "nodes": [{ "name": "m", "role": "miner", "count": 64, "regions": times(64, |n| format!("r{n}").into()) }],
        "links": { "matrix": times(64 * 64, row) },
    });
    let fault = "f".repeat(40);
    let experiment = json!({
        "testnet": "wide",
        "faults": [{ "name": fault, "at": "5s", "for": "1s", "every": "2s", "repeat": 100, "kill": ["m-0"] }],
        "expect": [{ "converge": { "within": "1h", "after": format!("{fault}/100") } }, { "forks": { "deepest": u32::MAX } }],
    });
    [document("Testnet", "wide", &testnet), document("Experiment", "wide", &experiment)]
}

#[test]
fn both_backends_accept_documents_at_their_limits() {
    let _alone = alone();
    let cluster = Cluster::shared();
    install_definitions(cluster);
    accepts_documents_at_their_limits(cluster);
}

pub fn accepts_documents_at_their_limits(cluster: &Cluster) {
    let namespace = cluster.namespace("limits");
    let lab = Lab::on(cluster, &namespace.name);
    for documents in [many_nodes(), many_regions()] {
        let text = json!({ "apiVersion": "v1", "kind": "List", "items": documents }).to_string();
        let file = lab.work().join(lab.write("limits.json", &text));
        let [testnet, experiment] = netsplit_spec::parse(&text, "limits.json")
            .unwrap_or_else(|problems| panic!("one machine refuses it:\n{problems}"))
            .try_into()
            .expect("two documents");

        let mut create = namespace.kubectl(&["create", "--dry-run=server", "--output=json", "--filename"]);
        let answer = checked_output(create.arg(file));
        let mut objects = serde_json::Deserializer::from_str(&answer).into_iter::<Value>();
        let mut next = || objects.next().expect("an object for each document").expect("it is JSON");
        // The stored objects are read in the same way as the operator reads them.
        let stored: crd::Testnet = serde_json::from_value(next()).expect("it is a Testnet");
        assert_eq!(stored.read().map(netsplit_spec::Document::Testnet).ok(), Some(testnet));
        let stored: crd::Experiment = serde_json::from_value(next()).expect("it is an Experiment");
        assert_eq!(stored.read().map(netsplit_spec::Document::Experiment).ok(), Some(experiment));
    }
}

/// The genesis is a shared file in the testnet of two nodes, and one of the node's own files in the testnet
/// of one.
#[test]
fn nodes_start_from_files_that_outgrow_one_object() {
    let here = Installed::shared("large-files");
    let load = "  load: {transfersPerSecond: 1, accounts: 9000}\n";
    here.namespace.apply(&testnet("pair", 2, load));
    here.namespace.apply(&testnet("single", 1, load));
    here.wait_for("testnet/pair", "condition=Ready");
    here.wait_for("testnet/single", "condition=Ready");
    let secrets = here.namespace.ok(&["get", "secrets", "--output=name"]);
    assert!(secrets.contains("pair.shared-1") && secrets.contains("single-validator.own-1"), "{secrets}");
}
