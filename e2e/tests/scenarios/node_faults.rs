//! An experiment kills, pauses and restarts nodes on this machine.

use std::time::Duration;

use netsplit_e2e::{Kind, Lab, PATIENCE, exit, kill, until, until_some};
use nix::sys::signal::Signal;

use crate::{
    everywhere::{
        Place as _,
        node_faults::{self, experiment},
    },
    here::Here,
};

/// A time that is three times the lease of a fault on one machine, and shorter than the scenario's faults.
const LEASE_OVER: Duration = Duration::from_secs(45);

/// Returns whether the kernel has stopped a node's process, or `None` if the node has no process.
fn is_stopped(here: &Here, testnet: &str, node: &str) -> Option<bool> {
    node_faults::is_stopped(here.find_process(testnet, node)?)
}

#[test]
fn the_chain_goes_on_while_one_validator_is_killed_paused_or_restarted() {
    node_faults::the_chain_goes_on_while_one_validator_is_killed_paused_or_restarted(&Here::new());
}

/// Two of four validators have no quorum.
#[test]
fn half_the_validators_paused_stall_the_chain_until_they_are_resumed() {
    let lab = Lab::new();
    let faults = ["{name: hang, at: 2s, for: 5s, pause: [validator-0, validator-1]}"];
    let expect = ["stall: {within: 2s}", "recover: {within: 1m}", "agreement: {}"];
    let file = lab.write("half.yaml", &experiment("half", &faults, &expect));
    lab.passes(&file);
}

#[test]
fn a_paused_node_that_is_resumed_from_outside_makes_the_run_invalid() {
    let here = Here::new();
    let lab = here.lab();
    let faults = ["{name: hang, at: 2s, for: 10s, pause: [validator-1]}"];
    let file = lab.write("freed.yaml", &experiment("freed", &faults, &["agreement: {}"]));
    let mut run = lab.start(&["run", &file, "--json"]);
    run.wait_for("hang proven", PATIENCE);
    kill(here.process("freed", "validator-1"), Signal::SIGCONT);
    let (code, outcome) = run.verdict();
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
    assert!(
        outcome.words().contains("validator-1 should be paused, but its process is not stopped"),
        "{}",
        outcome.words()
    );
    lab.assert_nothing_left();
}

/// A manual restart earlier in the run does not count as an exit.
#[test]
fn a_node_that_exits_without_a_fault_fails_the_run() {
    let lab = Lab::new();
    let faults = ["{at: 2s, for: 60s, cut: {from: [validator-0], to: [validator-1]}}"];
    let file = lab.write("exit.yaml", &experiment("exit", &faults, &["agreement: {}"]));
    lab.ok(&["up", "-f", &file, "--detach"]);
    let mut run = lab.start(&["run", &file, "--json"]);
    run.wait_for("fault-proven", PATIENCE);
    lab.ok(&["restart", "validator-2", "--kill"]);
    run.wait_for("a fault from outside this run began: restart validator-2", PATIENCE);
    kill(lab.status("exit").node("validator-3").pid, Signal::SIGKILL);
    let (code, outcome) = run.verdict();
    let words = outcome.words();
    assert_eq!(code, exit::FAILED, "{words}");
    assert!(words.contains("validator-3 exited during the run") && words.contains("killed (9)"), "{words}");
    assert!(!words.contains("validator-2 exited"), "{words}");
}

/// `status` shows the launcher's id for a node with sidecars.
#[test]
fn a_killed_launcher_leaves_no_process_of_its_node() {
    let lab = Lab::new();
    let script = lab.work().join(lab.write("side.sh", "setsid sleep 654 &\nwait\n"));
    let testnet = format!(
        "{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: one}}, spec: {{blockTime: 200ms, \
         nodes: [{{name: validator, sidecars: [{{name: side, command: sh {}}}]}}]}}}}",
        script.display()
    );
    lab.ok(&["up", "-f", &lab.write("one.yaml", &testnet), "--detach"]);
    let has_worker = || {
        lab.processes()
            .iter()
            .any(|process| process.command.contains("654") && process.command.starts_with("sleep"))
    };
    until("the worker runs", PATIENCE, has_worker);
    kill(lab.status("one").nodes[0].pid, Signal::SIGKILL);
    until("the worker has ended", PATIENCE, || !has_worker());
    lab.ok(&["down"]);
}

mod extended {
    use super::*;

    /// A stopped process only reacts to SIGKILL and SIGCONT.
    #[test]
    fn killing_everything_leaves_no_paused_node() {
        let here = Here::new();
        let lab = here.lab();
        for kind in [Kind::Supervisor, Kind::Sandbox] {
            let faults = ["{name: hang, at: 2s, for: 60s, pause: [validator-0]}"];
            let file = lab.write("gone.yaml", &experiment("gone", &faults, &["agreement: {}"]));
            let mut run = lab.start(&["run", &file, "--json"]);
            run.wait_for("hang proven", PATIENCE);
            let paused = until_some("the paused node", PATIENCE, || here.find_process("gone", "validator-0"));
            for process in lab.processes_of(kind) {
                kill(process.pid, Signal::SIGKILL);
            }
            until("the paused node is gone", PATIENCE, || {
                lab.processes().iter().all(|process| process.pid != paused)
            });
            drop(run);
            lab.run(&["down", "-t", "gone"]);
            lab.wait_until_empty(PATIENCE);
        }
    }

    /// A hung supervisor renews no lease: the faults of its nodes expire without it.
    #[test]
    fn nodes_run_again_when_the_supervisor_hangs() {
        let here = Here::new();
        let lab = here.lab();
        let faults = [
            "{name: hang, at: 2s, for: 60s, pause: [validator-0]}",
            "{name: crash, at: 2s, for: 60s, kill: [validator-1]}",
        ];
        let file = lab.write("hung.yaml", &experiment("hung", &faults, &["agreement: {}"]));
        let mut run = lab.start(&["run", &file, "--json"]);
        run.wait_for("hang proven", PATIENCE);
        run.wait_for("crash proven", PATIENCE);
        let supervisor = lab.processes_of(Kind::Supervisor)[0].pid;
        kill(supervisor, Signal::SIGSTOP);
        until("the nodes run again", LEASE_OVER, || {
            ["validator-0", "validator-1"].iter().all(|node| is_stopped(&here, "hung", node) == Some(false))
        });
        kill(supervisor, Signal::SIGCONT);
        let (code, outcome) = run.verdict();
        assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
        assert!(outcome.words().contains("its lease ended"), "{}", outcome.words());
        lab.assert_nothing_left();
    }
}
