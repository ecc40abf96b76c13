//! A real Prometheus scrapes a testnet, and answers the queries of the dashboards and alerts.

use std::{fs, path::Path, process::Command};

use netsplit_e2e::{
    Experiment, Kind, PATIENCE, Testnet, address_in, assert_well_formed, http_get, kill, observe_script,
    until,
};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::{
    everywhere::{Place as _, page, ports},
    here::Here,
};

fn text(value: &Value) -> &str {
    value.as_str().expect("it is a text")
}

/// Counts the series that a query currently returns.
fn series(prometheus: &str, query: &str) -> usize {
    let answer = http_get(address_in(prometheus), &format!("/api/v1/query?query={query}"));
    let answer: Value = answer.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    answer["data"]["result"].as_array().map_or(0, Vec::len)
}

#[test]
fn every_panel_has_data_of_an_experiment() {
    let place = Here::new();
    let lab = place.lab();
    let testnet = Testnet { load: 30, links: "latency: 200ms, rate: 10mbit", ..Testnet::new("seen") };
    let yaml = testnet.yaml().replacen("\nspec:\n", "\nspec:\n  interpose: {disk: true}\n", 1);
    let up = lab.ok(&["up", "-f", &lab.write("seen.yaml", &yaml), "--detach", "--observe"]);
    let addresses = page::addresses(&place);
    for key in ["url", "token", "prometheus", "grafanaCommand", "targetsFile"] {
        assert!(up.contains(text(&addresses[key])), "{key} is not in {up}");
    }
    let prometheus = text(&addresses["prometheus"]);
    let file = text(&addresses["targetsFile"]);
    let targets: Vec<Value> = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let labels = json!({"testnet": "seen", "node": "validator-0", "group": "validator", "role": "validator", "region": ""});
    assert_eq!(targets[1]["labels"], labels);
    until("all targets are scraped", PATIENCE, || series(prometheus, "up==1") == 5);

    let experiment = Experiment::halves("seen").expect("recover: {within: 1m}");
    let mut run = lab.start(&["run", &lab.write("halves.yaml", &experiment.yaml()), "--json"]);
    run.wait_for("fault-proven", PATIENCE);
    for target in &targets[..2] {
        assert_well_formed(&http_get(text(&target["targets"][0]).parse().unwrap(), "/metrics").unwrap());
    }
    let verdict =
        format!("netsplit_experiment_verdict_info%7Bverdict=%22{}%22%7D", run.verdict().1.verdict.phase);
    until("the verdict is scraped", PATIENCE, || series(prometheus, &verdict) == 1);
    assert_eq!(series(prometheus, "netsplit_fault_info"), 0, "a series has outlived its fault");
    let dashboards = lab.state().join("seen/grafana/dashboards");
    observe_script("dashboards.py", &[dashboards.to_str().unwrap(), prometheus, "1"]);

    lab.ok(&["stop"]);
    lab.wait_until_empty(PATIENCE);
    assert!(!Path::new(file).exists(), "a stopped testnet has no targets");
    lab.ok(&["start"]);
    assert_eq!(series(prometheus, "netsplit_fault_info[5m]"), 1, "the data is kept with the testnet's");
    kill(lab.processes_of(Kind::Supervisor)[0].pid, Signal::SIGKILL);
    lab.wait_until_empty(PATIENCE);
}

#[test]
fn prometheus_scrapes_a_named_port_with_the_label_of_its_process() {
    let place = Here::new();
    let lab = place.lab();
    lab.ok(&[
        "up",
        "-f",
        &lab.write("ports.yaml", &ports::testnet("perl", "unused")),
        "--detach",
        "--observe",
    ]);
    let addresses = page::addresses(&place);
    until("both sidecars are scraped", PATIENCE, || {
        series(text(&addresses["prometheus"]), "port%7Bprocess=%22side%22%7D==9596") == 2
    });
    lab.ok(&["down"]);
}

#[test]
fn each_alert_fires_when_it_should() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/netsplit/alerts/tests.yaml");
    let status = Command::new("promtool").args(["test", "rules"]).arg(tests).status();
    assert!(status.expect("promtool is on the PATH: `make setup-observe` installs it").success());
}
