//! A real Prometheus and a real browser look at a testnet.

use std::{fs, net::TcpListener, path::Path, process::Command, time::Duration};

use netsplit_e2e::{
    Experiment, Kind, Lab, Testnet, address_in, assert_well_formed, exit, http_get, kill, observe_script,
    until,
};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::{
    everywhere::{Place as _, page},
    here::Here,
};

const LIMIT: Duration = Duration::from_secs(40);

fn text(value: &Value) -> &str {
    value.as_str().expect("it is a text")
}

/// The number of series that a query returns now.
fn series(prometheus: &str, query: &str) -> usize {
    let answer = http_get(address_in(prometheus), &format!("/api/v1/query?query={query}"));
    let answer: Value = answer.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    answer["data"]["result"].as_array().map_or(0, Vec::len)
}

#[test]
fn every_panel_has_data_of_an_experiment() {
    let place = Here::new();
    let lab = place.lab();
    let testnet = Testnet { load: 30, links: "latency: 40ms, rate: 10mbit", ..Testnet::new("seen") };
    let up = lab.ok(&["up", "-f", &lab.write("seen.yaml", &testnet.yaml()), "--detach", "--observe"]);
    let addresses = page::addresses(&place);
    for key in ["url", "token", "prometheus", "grafanaCommand", "targetsFile"] {
        assert!(up.contains(text(&addresses[key])), "{key} is not in {up}");
    }
    let (prometheus, file) = (text(&addresses["prometheus"]), text(&addresses["targetsFile"]));
    let targets: Vec<Value> = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let labels = json!({"testnet": "seen", "node": "validator-0", "group": "validator", "role": "validator", "region": ""});
    assert_eq!(targets[1]["labels"], labels);
    until("all targets are scraped", LIMIT, || series(prometheus, "up==1") == 5);

    let experiment = Experiment::halves("seen").expect("recover: {within: 20s}");
    let mut run = lab.start(&["run", &lab.write("halves.yaml", &experiment.yaml()), "--json"]);
    run.wait_for("fault-proven", LIMIT);
    for target in &targets[..2] {
        assert_well_formed(&http_get(text(&target["targets"][0]).parse().unwrap(), "/metrics").unwrap());
    }
    let verdict =
        format!("netsplit_experiment_verdict_info%7Bverdict=%22{}%22%7D", run.verdict().1.verdict.phase);
    until("the verdict is scraped", LIMIT, || series(prometheus, &verdict) == 1);
    assert_eq!(series(prometheus, "netsplit_fault_info"), 0, "a series has outlived its fault");
    let dashboards = lab.state().join("seen/grafana/dashboards");
    observe_script("dashboards.py", &[dashboards.to_str().unwrap(), prometheus, "1"]);

    lab.ok(&["stop"]);
    lab.wait_until_empty(LIMIT);
    assert!(!Path::new(file).exists(), "a stopped testnet has no targets");
    lab.ok(&["start"]);
    assert_eq!(series(prometheus, "netsplit_fault_info[5m]"), 1, "the data is kept with the testnet's");
    kill(lab.processes_of(Kind::Supervisor)[0].pid, Signal::SIGKILL);
    lab.wait_until_empty(LIMIT);
}

#[test]
fn the_page_breaks_and_heals_a_testnet() {
    let place = Here::new();
    let file = place.lab().write("clicked.yaml", &Testnet::new("clicked").yaml());
    // Below the ports that testnets and the kernel choose.
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let port = (19_000..19_900).find(|first| (*first..first + 5).all(is_free)).unwrap();
    place.lab().ok(&["up", "-f", &file, "--detach", "--metrics-port", &port.to_string()]);
    assert_eq!(place.lab().status("clicked").node("validator-3").http, format!("127.0.0.1:{}", port + 4));
    page::clicks_make_faults_that_the_command_line_heals(
        &place,
        "clicked",
        &format!("http://127.0.0.1:{port}/"),
    );
}

#[test]
fn what_is_missing_is_named_before_anything_starts() {
    let mut lab = Lab::new();
    let file = lab.write("net.yaml", &Testnet::new("net").yaml());
    lab.set("PATH", Path::new("/nowhere"));
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let on_taken = format!("--metrics-port={}", taken.local_addr().unwrap().port());
    for (option, why) in [
        ("--observe", "apt-get install prometheus"),
        (&on_taken, "address in use"),
        ("--metrics-port=65534", "ports end at 65535"),
    ] {
        let ended = lab.run(&["up", "-f", &file, "--detach", option]);
        assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains(why), "{ended:#?}");
    }
    lab.assert_nothing_left();
}

#[test]
fn each_alert_fires_when_it_should() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/netsplit/alerts/tests.yaml");
    let status = Command::new("promtool").args(["test", "rules"]).arg(tests).status();
    assert!(status.expect("promtool is on the PATH: `make setup-observe` installs it").success());
}
