//! Experiments that pass, fail or are invalid.

use std::{fs, process::Command};

use netsplit_e2e::{
    Edit as _, Experiment, Kind, Lab, PATIENCE, Testnet, exit, kill, until, with_generous_limits,
    without_links,
};
use nix::sys::signal::Signal;

use crate::{
    everywhere::{Place as _, by_hand, verdicts},
    here::Here,
};

/// This follows a user's first steps. `extended::precision` runs them with their shaped links and their full
/// load.
#[test]
fn the_example_passes_and_leaves_nothing() {
    let lab = Lab::new();
    lab.ok(&["init"]);
    let read = |file: &str| fs::read_to_string(lab.work().join(file)).unwrap();
    lab.write("quickstart.yaml", &without_links(&read("quickstart.yaml")).edited("100/s", "10/s"));
    lab.write("split-brain.yaml", &with_generous_limits(&read("split-brain.yaml")));
    let outcome = lab.passes("split-brain.yaml");
    assert_eq!((outcome.experiment.as_str(), outcome.testnet.as_str()), ("split-brain", "quickstart"));
    let [fault] = outcome.faults.as_slice() else { panic!("one fault: {:?}", outcome.faults) };
    assert!(fault.proven && fault.dropped > 0, "{fault:?}");
    assert_eq!(fault.links, 18, "3 nodes on each side, both ways");
    assert_eq!(outcome.verdict.expectations.len(), 5, "{}", outcome.words());
    assert_eq!(outcome.nodes.len(), 6);
    lab.assert_nothing_left();
}

/// A split into two pairs of validators, whose disks are too slow to finalize a block right after the heal.
const MISSES: &str = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: misses}
spec:
  consensus: {bft: {blockTime: 200ms}}
  nodes: [{name: v, role: validator, count: 4}]
  load: {transfersPerSecond: 100, accounts: 4}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: misses}
spec:
  testnet: misses
  faults:
    - {name: split, at: 2s, for: 5s, partition: [[v-0, v-1], [v-2, v-3]]}
    - {name: slow, at: 2s, for: 7s, disk: [v], delay: 300ms}
  expect:
    - progress: {within: 2s}
    - converge: {within: 210ms, after: split}
    - latency: {p90: 1s}
    - throughput: {atLeast: 100/s}
    - download: {size: 1MB, within: 2s}
";

fn three_of_four_go_on(lab: &Lab) {
    let mut experiment = Experiment::halves("hand").expect("progress: {within: 1m}");
    "partition: [[validator-0, validator-1, validator-2, full-0], [validator-3]]"
        .clone_into(&mut experiment.fault);
    let experiment = experiment.expect("recover: {within: 1m}").expect("agreement: {}");
    let file = lab.write("progress.yaml", &experiment.yaml());
    let (code, outcome) = lab.experiment(&file);
    assert_eq!(code, exit::PASSED, "three of four have the votes: {}", outcome.words());
}

/// The agent applies and measures the fault. While it and each new agent hang, the fault cannot be proven.
/// The kernel keeps the cut meanwhile, so the chain meets all expectations.
#[test]
fn a_fault_that_cannot_be_measured_makes_the_run_invalid() {
    let lab = Lab::new();
    let experiment = Experiment { lasts: 10, ..Experiment::halves("blind") }.expect_all();
    let file = lab.write("blind.yaml", &experiment.with(&Testnet::new("blind")));
    let mut run = lab.start(&["run", &file, "--json"]);
    run.wait_for("fault-proven", PATIENCE);
    // 2 s until the last measurement is stale, 5 s in which the proof may come back, 5 s in which the heal
    // may be seen.
    lab.while_agents_hang(|| run.wait_for("verdict", PATIENCE));
    let (code, outcome) = run.verdict();
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
    assert!(outcome.words().contains("fault `split` was applied, but not proven"), "{}", outcome.words());
    lab.assert_nothing_left();
}

/// Another program removes the rules during the fault: the halves are connected again, so the run does not
/// test the fault.
#[test]
fn a_fault_that_is_removed_from_outside_makes_the_run_invalid() {
    let lab = Lab::new();
    let experiment = Experiment { lasts: 10, ..Experiment::halves("flushed") }.expect_all();
    let file = lab.write("flushed.yaml", &experiment.with(&Testnet::new("flushed")));
    let mut run = lab.start(&["run", &file, "--json"]);
    run.wait_for("fault-proven", PATIENCE);
    let agents = lab.processes_of(Kind::Agent);
    let [agent] = agents.as_slice() else { panic!("one link agent runs: {agents:?}") };
    let saboteur = env!("CARGO_BIN_EXE_netsplit-saboteur");
    let sabotage = Command::new(saboteur).arg(agent.pid.to_string()).status().unwrap();
    assert!(sabotage.success());
    let (code, outcome) = run.verdict();
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
    assert!(outcome.words().contains("`split`"), "it names the fault: {}", outcome.words());
    assert!(!outcome.faults[0].proven, "{:?}", outcome.faults);
    lab.assert_nothing_left();
}

/// The message suggests the nearest valid name, and nothing starts.
#[test]
fn a_typo_is_a_usage_error_with_the_nearest_name() {
    let lab = Lab::new();
    let mut experiment = Experiment::halves("typo").expect("stall: {within: 1s}");
    experiment.fault = "partition: [[validator-0, validator-1], [validator-2, validatr-3]]".to_owned();
    let file = lab.write("typo.yaml", &experiment.with(&Testnet::new("typo")));
    let ended = lab.run(&["run", &file]);
    assert_eq!(ended.code, Some(exit::USAGE), "{ended:#?}");
    assert!(ended.stderr.contains("validatr-3") && ended.stderr.contains("validator-3"), "{ended:#?}");
    lab.assert_nothing_left();

    let text = Experiment::halves("typo").expect("stal: {within: 1s}").with(&Testnet::new("typo"));
    let file = lab.write("typo.yaml", &text.edited("topology", "topologi"));
    let ended = lab.run(&["run", &file]);
    assert_eq!(ended.code, Some(exit::USAGE), "{ended:#?}");
    for nearest in ["topology", "stall"] {
        assert!(ended.stderr.contains(nearest), "every mistake at once, {nearest} among them: {ended:#?}");
    }
    lab.assert_nothing_left();
}

/// Ctrl-C ends a run without a verdict, and takes its testnet down.
#[test]
fn an_interrupted_run_is_aborted_and_cleaned_up() {
    let lab = Lab::new();
    let experiment = Experiment { lasts: 30, ..Experiment::halves("broken-off") }.expect_all();
    let file = lab.write("run.yaml", &experiment.with(&Testnet::new("broken-off")));
    let mut run = lab.start(&["run", &file]);
    run.wait_for("fault-proven", PATIENCE);
    run.signal(Signal::SIGINT);
    let ended = run.wait(PATIENCE);
    assert_eq!(ended.code, Some(exit::INVALID), "{ended:#?}");
    until("no testnet's directory is left", PATIENCE, || lab.files_of_testnets().is_empty());
    lab.assert_nothing_left();
}

mod extended {
    use super::*;

    /// A stall during the fault proves nothing if the chain had already stalled before the fault.
    #[test]
    fn a_chain_that_stood_before_the_fault_makes_the_run_invalid() {
        let lab = Lab::new();
        let testnet = lab.write("dead.yaml", &Testnet::new("dead").yaml());
        lab.ok(&["up", "-f", &testnet, "--detach"]);
        for node in ["validator-2", "validator-3"] {
            kill(lab.status("dead").node(node).pid, Signal::SIGSTOP);
        }
        let file =
            lab.write("experiment.yaml", &Experiment::halves("dead").expect("stall: {within: 1s}").yaml());
        let (code, outcome) = lab.experiment(&file);
        assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
        let words = outcome.words();
        assert!(
            words.contains("not making progress in the baseline")
                || words.contains("could not read its newest"),
            "{words}"
        );
        assert!(outcome.faults.is_empty(), "nothing was broken: {:?}", outcome.faults);
        assert!(lab.try_status("dead").is_some(), "a testnet that `run` did not start stays");
    }

    #[test]
    fn a_split_misses_each_expectation_of_speed() {
        let lab = Lab::new();
        let file = lab.write("misses.yaml", MISSES);
        let (code, outcome) = lab.experiment(&file);
        let outcomes: Vec<&str> =
            outcome.verdict.expectations.iter().map(|one| one.outcome.as_str()).collect();
        assert_eq!((code, outcomes), (exit::FAILED, vec!["Failed"; 5]), "{}", outcome.words());
    }

    #[test]
    fn only_a_missed_expectation_fails() {
        let here = Here::new();
        by_hand::is_brought_up_once(&here);
        verdicts::a_split_brain_passes(&here);
        verdicts::a_stall_that_does_not_happen_fails(&here);
        verdicts::a_chain_that_does_not_recover_fails(&here);
        three_of_four_go_on(here.lab());
        by_hand::is_taken_down(&here);
    }

    /// Faults name nodes but act on addresses. When two nodes swap addresses, a fault hits the wrong one, and
    /// measurements by address do not show it. The nodes' keys do.
    #[test]
    fn two_nodes_with_swapped_addresses_make_the_run_invalid() {
        let lab = Lab::new();
        let testnet = lab.write("places.yaml", &Testnet { full: 2, ..Testnet::new("places") }.yaml());
        lab.ok(&["up", "-f", &testnet, "--detach"]);
        let key = |node: &str| lab.state().join("places/nodes").join(node).join("node.key");
        let aside = lab.work().join("node.key");
        for (from, to) in
            [(key("full-0"), aside.clone()), (key("full-1"), key("full-0")), (aside, key("full-1"))]
        {
            fs::rename(&from, &to).unwrap_or_else(|error| panic!("{}: {error}", from.display()));
        }
        for node in ["full-0", "full-1"] {
            lab.ok(&["restart", node]);
        }
        let mut experiment = Experiment::halves("places").expect("progress: {within: 1m}");
        (experiment.fault, experiment.lasts) = ("cut: {from: [full-0], to: [validator-0]}".to_owned(), 8);
        let file = lab.write("experiment.yaml", &experiment.yaml());
        fs::remove_file(lab.work().join("places.yaml")).unwrap();
        let preview = lab.ok(&["run", &file, "--dry-run"]);
        assert!(preview.contains("on places, 6 nodes"), "a dry run takes the testnet that runs: {preview}");
        let (code, outcome) = lab.experiment(&file);
        assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
        assert!(
            outcome.words().contains("full-1 is answering at full-0's address (public key mismatch)"),
            "{}",
            outcome.words()
        );
    }
}
