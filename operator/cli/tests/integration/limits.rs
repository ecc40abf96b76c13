//! Tests files at the limits of the spec, and small files that would expand beyond those limits. Each must be
//! previewed or rejected within 256 MiB of memory and 15 s of CPU time. That time is for the unoptimized
//! program of the tests on a slow machine.

use std::{fs, process::Command};

use serde_json::Value;
use tempfile::TempDir;

/// The groups of a testnet with 1,000 nodes.
const NODES: &str = "nodes: [{name: v, role: validator, count: 100, regions: &r [n1, n2, n3]}, \
     {name: a, role: full, count: 200, regions: *r}, {name: b, role: full, count: 200, regions: *r}, \
     {name: c, role: full, count: 200, regions: *r}, {name: d, role: full, count: 200, regions: *r}, \
     {name: e, role: light, count: 100, regions: *r}]";
const KILL: &str = "{at: 5s, for: 5s, kill: [v-0]}";

fn testnet(name: &str, fields: &str) -> String {
    format!(
        "---\n{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: {name}}}, \
         spec: {{consensus: {{bft: {{blockTime: 1s}}}}, {fields}}}}}\n"
    )
}

fn experiment(name: &str, faults: &str) -> String {
    format!(
        "---\n{{apiVersion: netsplit.dev/v1alpha1, kind: Experiment, metadata: {{name: {name}}}, \
         spec: {{testnet: t0, faults: [{faults}]}}}}\n"
    )
}

fn times(count: usize, between: &str, one: impl Fn(usize) -> String) -> String {
    (0..count).map(one).collect::<Vec<_>>().join(between)
}

/// Returns `count` testnets, and an experiment on the first one.
fn testnets(count: usize, fields: &str) -> String {
    times(count, "", |n| testnet(&format!("t{n}"), fields)) + &experiment("e0", KILL)
}

/// Returns the testnet of 1,000 nodes with a latency, and `count` experiments on it.
fn experiments(count: usize, faults: &str) -> String {
    testnet("t0", &format!("{NODES}, links: {{latency: 20ms}}"))
        + &times(count, "", |n| experiment(&format!("e{n}"), faults))
}

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn with(self, name: &str, text: &str) -> Self {
        fs::write(self.0.path().join(name), text).unwrap();
        self
    }

    /// Returns the output of a dry run, or the error if the file is rejected. The limit is on CPU time, which
    /// does not depend on other tests.
    fn dry_run(&self, text: &str, flags: &[&str]) -> Result<String, String> {
        fs::write(self.0.path().join("f.yaml"), text).unwrap();
        let ended = Command::new("sh")
            .args(["-c", r#"ulimit -c 0 && ulimit -d 262144 && ulimit -t 15 && exec "$@""#, "sh"])
            .args([env!("CARGO_BIN_EXE_netsplit"), "run", "f.yaml", "--name", "e0", "--dry-run"])
            .args(flags)
            .current_dir(self.0.path())
            .output()
            .unwrap();
        let errors = String::from_utf8(ended.stderr).unwrap();
        match ended.status.code() {
            Some(0) => Ok(String::from_utf8(ended.stdout).unwrap()),
            Some(2) => Err(errors),
            _ => panic!("{}: {errors}", ended.status),
        }
    }

    fn refuses(&self, text: &str, why: &str) {
        let said = self.dry_run(text, &[]).unwrap_err();
        assert!(said.contains(why) && said.lines().count() <= 101, "{why}: {said}");
    }
}

#[test]
fn a_hundred_faults_on_a_thousand_nodes_are_previewed_in_groups() {
    let folder = Folder::new();
    let repeated =
        "{at: 5s, for: 5s, every: 10s, repeat: 100, partition: [[v, a, b-0, b-1, b-2]], rest: isolate}";
    let text = folder.dry_run(&experiments(1, repeated), &[]).unwrap();
    assert!(text.contains("v, a, b-0..b-2 | each of b-3..b-199, c, d, e alone"), "{text}");
    assert!(text.lines().count() < 1_000);

    let link =
        |n| format!("{{at: {n}s, for: 200s, link: {{from: ['random:400'], to: ['random:400'], loss: 1%}}}}");
    let text = folder.dry_run(&experiments(1, &times(100, ", ", link)), &[]).unwrap();
    assert!(text.lines().count() < 2_000);

    let halves = "{at: 5s, for: 5s, every: 10s, repeat: 100, partition: [[v, a, b], [c, d, e]]}";
    let text = folder.dry_run(&experiments(1, halves), &[]).unwrap();
    assert!(text.contains("  v, a, b <-> c, d, e: cut\n  the other 499000 links: latency 20ms\n"), "{text}");
    let json = folder.dry_run(&experiments(1, halves), &["--json"]).unwrap();
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!((&json["grouped"], &json["baseLinks"][0]["asked"]["latency"]), (&true.into(), &"20ms".into()));
    assert_eq!(
        json["phases"][1]["links"][1],
        serde_json::json!({ "from": "c, d, e", "to": "v, a, b", "cut": true })
    );
}

#[test]
fn many_documents_share_what_is_costly() {
    let rows = times(100, "", |a| times(100, "", |b| format!("n{a},n{b},20\n")));
    let folder = Folder::new().with("table.csv", &format!("from,to,rtt_ms\n{rows}"));
    let few = "nodes: [{name: v, role: validator, count: 4, regions: [n1, n2]}]";
    folder.dry_run(&testnets(199, &format!("{few}, links: {{matrix: table.csv}}")), &[]).unwrap();
    folder
        .dry_run(
            &testnets(30, &format!("{NODES}, topology: [{{regular: {{degree: 64}}}}, {{mesh: {{}}}}]")),
            &[],
        )
        .unwrap();
    let churn = "{at: 5s, for: 5s, every: 10s, repeat: 100, leave: ['a/random:20']}";
    folder.dry_run(&experiments(100, churn), &[]).unwrap();
}

#[test]
fn text_that_expands_is_refused() {
    let folder = Folder::new();
    let long = "x".repeat(500_000);
    folder.refuses(&format!("a: &a {long}\nb: [{}]", "*a, ".repeat(20_000)), "32 MiB of text");
    folder.refuses(&format!("a: &a {{? {long}: 1}}\nb: [{}]", "{<<: *a}, ".repeat(5_000)), "32 MiB of text");
    let nested = times(25, "", |n| format!("&n{n} [")) + &"*a, ".repeat(60) + &"]".repeat(25);
    folder.refuses(&format!("a: &a {long}\nb: {nested}\nc: 1"), "32 MiB of text");
    folder.refuses(&format!("{{\"a\": [{}]}}", ",".repeat(1_000_000)), "not valid JSON");
    let group = format!("nodes: [{{name: {long}, role: validator, count: 1000}}]");
    folder.refuses(&testnets(1, &group), "has 500000 characters");
}

#[test]
fn selectors_and_tables_that_multiply_are_refused() {
    let why = "too many to check";
    let picks = times(400, ", ", |_| "'random:1'".to_owned());
    let churn = format!("{{at: 5s, for: 5s, every: 10s, repeat: 100, leave: [{picks}]}}");
    Folder::new().refuses(&experiments(1, &churn), why);

    let folder = Folder::new().with("large.csv", &format!("#{}", " ".repeat(1_000_000)));
    let names = |n| format!("{}large.csv", "./".repeat(n));
    let named = |n| {
        testnet(
            &format!("t{n}"),
            &format!("nodes: [{{name: v, role: validator}}], links: {{matrix: {}}}", names(n)),
        )
    };
    folder.refuses(&times(200, "", named), "4 MiB together");
}
