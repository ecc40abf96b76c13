//! What `netsplit chain check` says about ports that are not served, and about a `produce` that is refused.

use netsplit_e2e::{Edit as _, Lab, document, exit};
use serde_json::{Value, json};

use crate::{chains::read, everywhere::ports};

#[test]
fn a_metrics_port_that_no_node_serves_is_a_problem() {
    let lab = Lab::new();
    let more = r#""named":{"dead":{"port":7000,"metricsPath":"/stats"},"closed":{"port":7001},"#;
    let spec = ports::testnet("perl", "unused").edited(r#""named":{"#, more);
    let ended = lab.run(&["chain", "check", &lab.write("ports.yaml", &spec), "--json"]);
    assert_eq!(ended.code, Some(exit::FAILED), "{ended:#?}");
    let checked: Value = ended.stdout.parse().unwrap();
    assert_eq!(checked["problems"].as_array().unwrap().len(), 1, "{checked}");
    assert!(checked["problems"][0].to_string().contains("spec.ports.named.dead: "), "{checked}");
    assert!(checked["notes"].to_string().contains("does not listen on its port `closed`"), "{checked}");
}

#[test]
fn a_produce_that_is_always_refused_is_a_problem() {
    let lab = Lab::new();
    let chain = json!({
        "files": { "node.py": { "text": read("e2e/chains/on_demand.py") } },
        "command": format!("python3 node.py {{{{ ports.api }}}} {}", lab.work().join("ledger").display()),
        "height": "get('/').blocks | length - 1",
        "block": { "get": "get('/').blocks[height]", "id": "it" },
        // The first call makes a block, and the node does not know the method of the second.
        "produce": "get('/send/' ~ unique) and post('/', {})",
    });
    let testnet = json!({ "chain": { "name": "asked" }, "blockTime": "200ms", "nodes": [{ "name": "v" }] });
    let spec = document("Chain", "asked", &chain) + &document("Testnet", "asked", &testnet);
    let ended = lab.run(&["chain", "check", &lab.write("asked.yaml", &spec)]);
    assert!(ended.code == Some(exit::FAILED) && ended.stdout.contains("spec.produce: "), "{ended:#?}");
}

#[test]
fn a_batch_is_compared_with_the_single_read() {
    let lab = Lab::new();
    let chain = read("operator/spec/chains/etcd.yaml").edited("{name: etcd}", "{name: mine}");
    let testnet = json!({ "chain": { "name": "mine" }, "blockTime": "200ms", "nodes": [{ "name": "v" }] });
    let spec = chain + &document("Testnet", "mine", &testnet);
    let ended = lab.run(&["chain", "check", &lab.write("right.yaml", &spec)]);
    assert!(ended.code == Some(0) && ended.stdout.contains("block.batch.get of v-0"), "{ended:#?}");
    let shifted = spec.edited("it.mod_revision | number - 1", "it.mod_revision | number");
    let ended = lab.run(&["chain", "check", &lab.write("shifted.yaml", &shifted)]);
    assert!(
        ended.code == Some(exit::FAILED) && ended.stdout.contains("check `block.batch.height`"),
        "{ended:#?}"
    );
}

#[test]
fn a_start_that_waits_for_a_port_points_to_the_check() {
    let lab = Lab::new();
    let chain =
        json!({ "command": "sleep 600", "height": "get('/')", "block": { "get": "get('/')", "id": "it" } });
    let testnet = json!({ "chain": { "name": "deaf" }, "blockTime": "200ms", "nodes": [{ "name": "v" }] });
    let spec = document("Chain", "deaf", &chain) + &document("Testnet", "deaf", &testnet);
    let ended = lab.run(&["up", "-f", &lab.write("deaf.yaml", &spec), "--timeout", "15s"]);
    assert!(ended.stderr.contains("deaf waits: a node has not opened its port yet"), "{ended:#?}");
}
