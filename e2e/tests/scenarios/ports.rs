//! Named ports on this machine.

use netsplit_e2e::http_get;
use serde_json::Value;

use crate::{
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
