//! Tests what a rejected command leaves behind, and which source its error names.

use std::fs;

use crate::common::Folder;

/// Runs a command that must exit with code 2, and returns its errors.
fn refused(folder: &Folder, line: &str) -> String {
    let ended = folder.netsplit(line.split(' ')).output().unwrap();
    let errors = String::from_utf8(ended.stderr).unwrap();
    assert_eq!(ended.status.code(), Some(2), "{line}: {errors}");
    errors
}

#[test]
fn no_earlier_verdict_stays_in_the_report_folder() {
    let folder = Folder::new();
    folder.ok(["init"]);
    let out = folder.path().join("out");
    fs::create_dir_all(out.join("repeat")).unwrap();
    fs::write(out.join("repeat/spec.yaml"), "kind: [").unwrap();
    let passed = r#"{"experiment": "e", "testnet": "t", "verdict": {"phase": "Passed"}, "about": {}}"#;
    for line in [
        "run missing.yaml",
        "run out/repeat/spec.yaml",
        "run split-brain.yaml --set spec.nodes[validator].count=0",
        "run split-brain.yaml --set spec.unknown=1",
        "run split-brain.yaml --repeat 0",
        "run split-brain.yaml --namespace lab",
        "run split-brain.yaml missing.yaml",
        "sweep missing.yaml --vary spec.links.latency=10ms..2s",
        "explore missing.yaml",
        "shrink missing.yaml",
    ] {
        fs::write(out.join("report.json"), passed).unwrap();
        refused(&folder, &format!("{line} --report out"));
        assert!(!out.join("report.json").exists(), "{line}");
        assert!(out.join("repeat/spec.yaml").exists(), "{line}");
    }
}

#[test]
fn an_error_names_the_option_or_the_line_that_a_value_comes_from() {
    let folder = Folder::new();
    folder.ok(["init"]);
    let file = folder.path().join("quickstart.yaml");
    let testnet = fs::read_to_string(file).unwrap();
    fs::write(folder.path().join("own.yaml"), testnet.replace("count: 4", "program: ./missing")).unwrap();
    let line = testnet.lines().position(|line| line.contains("count: 4")).unwrap() + 1;
    for (command, expected) in [
        (
            "validate quickstart.yaml --set spec.loadScript.run=./missing",
            "--set: Testnet/quickstart: spec.loadScript.run: there is no program",
        ),
        (
            "run split-brain.yaml --repeat 1 --set spec.nodes[validator].program=./missing",
            "--set: Testnet/quickstart: spec.nodes[0].program: there is no program",
        ),
        (
            "run split-brain.yaml --repeat 1 -f own.yaml",
            &format!("own.yaml:{line}: Testnet/quickstart: spec.nodes[0].program: there is no program"),
        ),
        (
            "sweep split-brain.yaml --vary spec.nodes[validator].count=4..1000000",
            "--vary: Testnet/quickstart: spec.nodes[0].count",
        ),
        (
            "sweep split-brain.yaml --vary spec.nodes[other].count=1..4",
            "--vary spec.nodes[other].count=1 changes",
        ),
    ] {
        let errors = refused(&folder, command);
        assert!(errors.contains(expected), "{command}: {errors}");
    }
}

#[test]
fn only_a_chain_that_is_in_no_file_needs_the_cluster() {
    let folder = Folder::new();
    let write = |kind: &str, spec: &str| {
        let text = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: mine}}\nspec: {spec}"
        );
        fs::write(folder.path().join(format!("{kind}.yaml")), text).unwrap();
    };
    write("Testnet", "{chain: {name: mine}, blockTime: 1s, nodes: [{name: v, count: 2}]}");
    write("Experiment", "{testnet: mine, expect: [{agreement: {}}]}");
    let lines = ["--on kubernetes validate Testnet.yaml", "--on kubernetes run Experiment.yaml --dry-run"];
    for line in lines {
        let errors = refused(&folder, line);
        assert!(errors.contains("Testnet.yaml:4") && errors.contains("no cluster is configured"), "{errors}");
    }
    assert!(!refused(&folder, "validate Testnet.yaml").contains("cluster"));
    write("Chain", "{image: 'mine:1', command: node, height: get('/'), block: {id: get('/' ~ height)}}");
    for line in lines {
        folder.ok(line.split(' '));
    }
}
