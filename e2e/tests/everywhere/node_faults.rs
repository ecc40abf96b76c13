//! Nodes that an experiment kills, pauses and restarts.

use std::fs;

use netsplit_e2e::{Testnet, exit, until};

use super::Place;

/// Returns the YAML of a testnet of four validators, and of an experiment on it with these faults.
pub fn experiment(testnet: &str, faults: &[&str], expect: &[&str]) -> String {
    let list = |items: &[&str]| format!("    - {}\n", items.join("\n    - "));
    format!(
        "{}---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: nodes}}\nspec:\n  \
         testnet: {testnet}\n  baseline: 2s\n  settle: 1s\n  faults:\n{}  expect:\n{}",
        Testnet::new(testnet).yaml(),
        list(faults),
        list(expect)
    )
}

/// Returns whether the kernel has stopped a process, or `None` if the process does not exist.
pub fn is_stopped(pid: i32) -> Option<bool> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(stat.rsplit_once(") ")?.1.starts_with('T'))
}

/// Each fault has a run of its own, so that none begins before the chain has recovered from the one before.
pub fn the_chain_goes_on_while_one_validator_is_killed_paused_or_restarted(place: &impl Place) {
    let lab = place.lab();
    lab.ok(&["up", "-f", &lab.write("testnet.yaml", &Testnet::new("nodes").yaml()), "--detach"]);
    let run = |fault: &str, evidence: &str, during: &dyn Fn()| {
        let fault = format!("{{name: one, at: 2s, for: 6s, {fault}}}");
        let expect = ["progress: {within: 1m}", "recover: {within: 1m}", "agreement: {}"];
        let file = lab.write("nodes.yaml", &experiment("nodes", &[&fault], &expect));
        let mut run = lab.start(&["run", &file, "--json"]);
        run.wait_for("one proven", place.limit());
        during();
        let (code, outcome) = run.verdict();
        assert_eq!((code, outcome.verdict.phase.as_str()), (exit::PASSED, "Passed"), "{}", outcome.words());
        let [fault] = outcome.faults.as_slice() else { panic!("one fault: {:?}", outcome.faults) };
        assert_eq!((fault.proven, fault.links, fault.evidence.as_str()), (true, 0, evidence));
        assert!(outcome.verdict.reasons.is_empty(), "an exit by a fault is no reason: {}", outcome.words());
    };
    run("kill: [validator-0]", "validator-0: no process, no stream of blocks, and no answer", &|| {
        assert!(place.find_process("nodes", "validator-0").is_none(), "its process still runs");
        let ended = lab.run(&["restart", "validator-0"]);
        assert!(ended.code == Some(exit::INVALID) && ended.stderr.contains("heal it first"), "{ended:#?}");
    });
    run("pause: [validator-1]", "validator-1: stopped, as the kernel reports, and no answer", &|| {
        assert_eq!(is_stopped(place.process("nodes", "validator-1")), Some(true));
        assert_eq!(lab.status("nodes").node("validator-1").state, "paused");
    });
    run("restart: [validator-2]", "validator-2: no process, no stream of blocks, and no answer", &|| {});

    // A manual fault lasts until it is healed, so the others have all the time that they need to go on
    // without the node.
    for verb in ["kill", "pause"] {
        lab.ok(&[verb, "validator-3"]);
        let height = lab.status("nodes").top();
        until(&format!("blocks after `{verb}`"), place.limit(), || lab.status("nodes").top() > height + 2);
        lab.ok(&["heal"]);
        lab.above("nodes", height, place.limit());
    }
    lab.ok(&["down"]);
    place.nothing_left();
}

pub fn a_storm_hits_a_start_and_a_shutdown_and_waits_for_progress(place: &impl Place) {
    let lab = place.lab();
    let faults = [
        "{name: crash, at: 2s, for: 2s, kill: [validator-0]}",
        "{name: start, after: crash, for: 2s, kill: [validator-0]}",
        "{after: start, awaits: progress, for: 2s, restart: [validator-0], killAfter: 1ms}",
    ];
    let file = lab.write("storm.yaml", &experiment("storm", &faults, &["recover: {within: 1m}"]));
    let outcome = lab.json(&["run", &file]);
    let recovery = &outcome["faults"][1]["recovery"];
    assert!(recovery["progressMs"].is_u64() && recovery["blocks"].as_u64() > Some(0), "{outcome:#}");
    // On a busy machine, the shutdown may be over before the kill.
    let last_exit = outcome["exits"].as_array().and_then(|exits| exits.last()).expect("the node has exited");
    let words = if last_exit["cause"] == "killed" { "SIGKILL hit" } else { "without SIGKILL" };
    assert!(outcome["faults"][2]["evidence"].to_string().contains(words), "{outcome:#}");
    place.nothing_left();
}
