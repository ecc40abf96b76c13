//! Groups with their own programs, upgrades, and sidecars.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::{fs, os::unix::fs::PermissionsExt as _, process::Command};

use netsplit_e2e::{Edit as _, Lab, PATIENCE, exit, programs};

const TESTNET: &str = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: mixed}
spec:
  consensus: {bft: {blockTime: 100ms, timeouts: {propose: 300ms}}}
  nodes:
    - {name: v, role: validator, count: 4, program: ./old, env: {WORD: group}, files: {note: from the group}}
    - {name: f, role: full, sidecars: [{name: helper, command: sleep 600}]}
";

/// Writes a script that prints its name, `$WORD` and the file `note`, and then runs `then`.
pub fn script(lab: &Lab, name: &str, then: &str) {
    lab.write(name, &format!("#!/bin/sh\necho \"{name} $WORD $(cat note)\"\n{then}\n"));
    fs::set_permissions(lab.work().join(name), fs::Permissions::from_mode(0o755)).unwrap();
}

fn experiment(lab: &Lab, faults: &str, expect: &str) -> String {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\n\
         spec: {{testnet: mixed, settle: 0, faults: [{faults}], expect: [{expect}]}}\n"
    );
    lab.write("e.yaml", &text)
}

#[test]
fn an_upgrade_is_proven_stays_goes_back_and_fails_for_a_version_that_cannot_start() {
    let lab = Lab::new();
    let node = format!("exec {} \"$@\"", programs().join("netsplit-node").display());
    script(&lab, "old", &node);
    script(&lab, "new", &node);
    script(&lab, "newer", "echo 'error: this store has an older format'; exit 1");
    lab.ok(&["up", "-f", &lab.write("mixed.yaml", TESTNET), "--detach"]);
    let runs = |node: &str| lab.status("mixed").node(node).program.rsplit('/').next().unwrap().to_owned();
    let sum = Command::new("sha256sum").arg(lab.work().join("old")).output().unwrap().stdout;
    assert_eq!(
        lab.status("mixed").node("v-0").digest,
        format!("sha256:{}", String::from_utf8_lossy(&sum[..64]))
    );

    let missing =
        lab.run(&["run", &experiment(&lab, "{at: 0, upgrade: [v], to: {program: ./absent}}", "agreement")]);
    assert!(
        missing.code == Some(exit::USAGE) && missing.stderr.contains("there is no program"),
        "{missing:#?}"
    );
    assert!(missing.stderr.contains("e.yaml:4: Experiment/e: spec.faults[0].to.program: "), "{missing:#?}");

    script(&lab, "old", &format!("{node} # built anew"));
    for faults in ["", "{at: 0, upgrade: [v-0], to: {program: ./new}}"] {
        let stale = lab.run(&["run", &experiment(&lab, faults, "agreement")]);
        assert_eq!(stale.code, Some(exit::USAGE), "{stale:#?}");
        assert!(stale.stderr.contains("/old has changed since the nodes started"), "{stale:#?}");
    }
    script(&lab, "old", &node);

    // Each node logs the line only during its own turn.
    let faults = "{name: turns, at: 0, upgrade: [v-3, f], inTurn: 0, to: {program: ./new}}";
    let expect =
        "{log: {seen: ^new, within: 1m, after: turns, of: [v-3, f]}}, {recover: {within: 1m}}, agreement";
    lab.passes(&experiment(&lab, faults, expect));

    let faults = "{name: up, at: 0, upgrade: [v-0, v-1], to: {program: ./new, env: {WORD: upgrade}}}";
    let outcome = lab.passes(&experiment(&lab, faults, "{recover: {within: 1m}}, agreement"));
    let is_reported =
        outcome.faults.iter().any(|fault| fault.evidence.starts_with("v-0, v-1: from old (sha256:"));
    assert!(is_reported, "{:?}", outcome.faults);
    assert!(lab.report("report.html").contains("What the nodes ran"));
    assert!(lab.ok(&["logs", "v-0"]).contains("new upgrade from the group"));

    // A rollback must not start a new build of the program that the other nodes keep running.
    script(&lab, "new", &format!("{node} # built anew"));
    let stale = lab.run(&["run", &experiment(&lab, "{at: 0, upgrade: [v-0], to: {}}", "agreement")]);
    assert!(stale.code == Some(exit::USAGE) && stale.stderr.contains("/new has changed"), "{stale:#?}");

    lab.ok(&["stop", "mixed"]);
    lab.ok(&["start", "mixed"]);
    assert_eq!(["v-0", "v-2", "f-0"].map(runs), ["new", "old", "new"]);
    assert_eq!(lab.json(&["status", "mixed"])["upgraded"], serde_json::json!(["v-0", "v-1", "v-3", "f-0"]));
    let refused = lab.run(&["run", &experiment(&lab, "", "agreement")]);
    assert_eq!(refused.code, Some(exit::USAGE), "{refused:#?}");
    assert!(refused.stderr.contains("an earlier run has upgraded v-0, v-1, v-3"), "{refused:#?}");

    // The second turn finds that `v-2` already runs the requested program.
    let faults = "{at: 0, upgrade: [v-1, v-2], inTurn: 0, to: {}}";
    let (code, outcome) = lab.experiment(&experiment(&lab, faults, "agreement"));
    assert!(
        code == exit::INVALID && outcome.words().contains("no effect: v-2 ran old"),
        "{}",
        outcome.words()
    );
    assert_eq!(runs("v-1"), "old");
    assert_eq!(lab.json(&["status", "mixed"])["upgraded"], serde_json::json!(["v-0", "v-3", "f-0"]));

    let (code, outcome) =
        lab.experiment(&experiment(&lab, "{at: 0, upgrade: [v-3], to: {program: ./newer}}", "agreement"));
    assert!(code == exit::FAILED && outcome.words().contains("v-3 exited"), "{}", outcome.words());
    assert!(lab.report("report.html").contains("this store has an older format"));
    fs::remove_file(lab.work().join("mixed.yaml")).unwrap();
    let (code, outcome) = lab.experiment(&experiment(&lab, "", "agreement"));
    assert!(
        code == exit::INVALID && outcome.words().contains("`netsplit restart v-3`"),
        "{}",
        outcome.words()
    );
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn a_run_refuses_a_testnet_whose_program_it_would_find_elsewhere() {
    let mut lab = Lab::new();
    let node = format!("exec {} \"$@\"", programs().join("netsplit-node").display());
    for (folder, build) in [("first", 1), ("copy", 1), ("second", 2)] {
        fs::create_dir(lab.work().join(folder)).unwrap();
        let file = lab.work().join(folder).join("candidate");
        fs::write(&file, format!("#!/bin/sh\n{node} # build {build}\n")).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let select = |lab: &mut Lab, folder: &str| {
        let path = format!("{}:{}", lab.work().join(folder).display(), std::env::var("PATH").unwrap());
        lab.set("PATH", path.as_ref());
    };
    select(&mut lab, "first");
    lab.ok(&["up", "-f", &lab.write("mixed.yaml", &TESTNET.edited("./old", "candidate")), "--detach"]);
    let file = experiment(&lab, "", "agreement");
    select(&mut lab, "second");
    let refused = lab.run(&["run", &file]);
    assert!(
        refused.code == Some(exit::USAGE) && refused.stderr.contains("`candidate` is now"),
        "{refused:#?}"
    );
    select(&mut lab, "copy");
    lab.passes(&file);
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn a_sidecar_that_crashes_fails_the_run() {
    let lab = Lab::new();
    script(&lab, "old", &format!("exec {} \"$@\"", programs().join("netsplit-node").display()));
    let sign = lab.work().join("crash");
    script(&lab, "helper", &format!("until [ -e {} ]; do sleep 0.1; done; kill -SEGV $$", sign.display()));
    lab.ok(&["up", "-f", &lab.write("mixed.yaml", &TESTNET.edited("sleep 600", "./helper")), "--detach"]);
    // While another process of the node is killed, only a clean exit of the sidecar is excused.
    let file = experiment(&lab, "{at: 0, for: 5s, kill: [f], process: node}", "agreement");
    let mut run = lab.start(&["run", &file, "--json"]);
    run.wait_for("fault-proven", PATIENCE);
    fs::write(sign, "").unwrap();
    let (code, outcome) = run.verdict();
    assert!(code == exit::FAILED && outcome.words().contains("f-0 exited"), "{}", outcome.words());
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn a_sidecar_is_upgraded_and_restarted_alone() {
    crate::everywhere::single_processes::a_sidecar_is_upgraded_and_restarted_alone(
        &crate::here::Here::new(),
        "perl",
        ["unused"; 2],
        serde_json::json!({}),
    );
}

mod extended {
    use super::*;
    #[test]
    fn nodes_are_upgraded_at_their_halt_whether_they_exit_or_not() {
        crate::everywhere::halts::nodes_are_upgraded_at_their_halt_whether_they_exit_or_not(
            &crate::here::Here::new(),
            "perl",
            "unused",
        );
    }

    #[test]
    fn what_the_old_version_does_late_in_its_shutdown_is_its_own() {
        let lab = Lab::new();
        let node = format!("{} \"$@\"", programs().join("netsplit-node").display());
        let shutdown = "sleep 2.5; echo migrated; [ $NETSPLIT_NODE != v-1 ] || kill -ABRT $$";
        script(&lab, "old", &format!("ulimit -c 0; trap '{shutdown}' TERM\n{node}"));
        script(&lab, "new", &format!("exec {node}"));
        lab.ok(&["up", "-f", &lab.write("mixed.yaml", TESTNET), "--detach"]);
        for (node, expect, wanted) in [
            ("v-0", "{log: {seen: migrated, within: 1s, after: up, of: [v-0]}}", "v-0 logged no such line"),
            ("v-1", "agreement", "v-1 crashed in its shutdown"),
        ] {
            let fault = format!("{{name: up, at: 0, upgrade: [{node}], to: {{program: ./new}}}}");
            let (code, outcome) = lab.experiment(&experiment(&lab, &fault, expect));
            assert!(code != exit::PASSED && outcome.words().contains(wanted), "{}", outcome.words());
        }
        lab.ok(&["down"]);
        lab.assert_nothing_left();
    }
}
