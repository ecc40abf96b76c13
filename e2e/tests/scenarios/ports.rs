//! Named ports, HTTPS, and `chain check` with two Chains that differ in their ports.

use netsplit_e2e::{Lab, document, http_get};
use serde_json::{Value, json};

use crate::{
    chains::read,
    everywhere::{Place as _, ports},
    here::Here,
};

#[test]
fn a_named_port_is_called_forwarded_and_scraped() {
    let place = Here::new();
    ports::calls_checks_and_scripts_know_a_named_port(&place, "perl", "unused");
    let lab = place.lab();
    let address = &lab.json(&["status", "ports"])["nodes"][1]["ports"]["beacon"];
    assert_eq!(http_get(address.as_str().unwrap().parse().unwrap(), "/stats").unwrap(), "port 9596\n");
    let targets = std::fs::read_to_string(lab.state().join("ports/targets.json")).unwrap();
    let target = &serde_json::from_str::<Value>(&targets).unwrap()[2];
    assert_eq!(&target["targets"][0], address);
    assert_eq!([&target["labels"]["process"], &target["labels"]["__metrics_path__"]], ["side", "/stats"]);
    lab.ok(&["down", "ports"]);
}

#[test]
fn chain_check_sends_transactions_to_an_idle_chain_over_http_and_https() {
    let lab = Lab::new();
    let chain = |port: u16, arguments: &str| {
        json!({
            "ports": { "api": port },
            "files": { "node.py": { "text": read("e2e/chains/on_demand.py") } },
            "command": format!("python3 node.py {port} {} {arguments}", lab.work().join("ledger").display()),
            "height": "get('/').blocks | length - 1",
            "block": { "get": "get('/').blocks[height]", "id": "it", "transactions": "[it]" },
            "send": "get('/send/' ~ unique).sent",
        })
    };
    let mut secure = chain(8443, "tls.crt tls.key");
    secure["tls"] = json!({ "certificate": "tls.crt", "key": "tls.key", "ports": ["api", "side"] });
    secure["ports"]["named"] = json!({ "side": { "port": 9443 } });
    secure["sidecars"] =
        json!([{ "name": "side", "port": 9443, "command": chain(9443, "tls.crt tls.key")["command"] }]);
    secure["send"] = "get('/send/' ~ unique, port='side').sent".into();
    let nodes = json!([{ "name": "plain" }, { "name": "secure", "chain": { "name": "secure" } }]);
    let documents = [
        document("Chain", "plain", &chain(8080, "")),
        document("Chain", "secure", &secure),
        document(
            "Testnet",
            "idle",
            &json!({ "chain": { "name": "plain" }, "blockTime": "200ms", "nodes": nodes }),
        ),
    ];
    let checked = lab.json(&["chain", "check", &lab.write("idle.yaml", &documents.concat())]);
    assert!(checked["notes"].to_string().contains("so the check sent transactions"), "{checked}");
    for field in ["height", "block.id", "send"] {
        let values = checked["values"].as_array().unwrap().iter();
        assert_eq!(values.filter(|value| value["field"] == field).count(), 2, "{field}: {checked}");
    }
}
