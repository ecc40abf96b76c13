//! Processes of netsplit and nodes are killed at the worst moment.

use std::collections::BTreeMap;

use netsplit_e2e::{Experiment, Kind, Lab, PATIENCE, Testnet, exit, kill, until};
use nix::sys::signal::Signal;

/// `netsplit restart` restarts a node either after a graceful shutdown or, with `--kill`, after a crash.
#[test]
fn restart_keeps_a_nodes_identity_and_data() {
    let lab = Lab::new();
    let file = lab.write("again.yaml", &Testnet::new("again").yaml());
    lab.ok(&["up", "-f", &file, "--detach"]);
    for arguments in [&["restart", "validator-1"][..], &["restart", "validator-1", "--kill"]] {
        let before = lab.status("again");
        lab.ok(arguments);
        let after = lab.above("again", before.top(), PATIENCE);
        let (before, after) = (before.node("validator-1"), after.node("validator-1"));
        assert_ne!(before.pid, after.pid);
        assert_eq!(before.address, after.address);
        assert!(after.final_height > before.final_height);
    }
    let ended = lab.run(&["restart", "validatr-1"]);
    assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains("validator-1"), "{ended:#?}");
}

mod extended {
    use super::*;

    /// While a validator is killed under load the others go on. It comes back with its data, and agrees with
    /// them.
    #[test]
    fn killed_validators_come_back_and_agree() {
        const KILLS: usize = 6;
        let lab = Lab::new();
        let testnet = Testnet { load: 100, ..Testnet::new("kills") };
        let file = lab.write("kills.yaml", &testnet.yaml());
        lab.ok(&["up", "-f", &file, "--detach"]);
        // The victim and its downtime are pseudorandom, and the same in every run.
        let mut random = 0x2545_f491_u32;
        for round in 0..KILLS {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let victim = format!("validator-{}", (random >> 16) % 4);
            let status = lab.status("kills");
            kill(status.node(&victim).pid, Signal::SIGKILL);
            until(&format!("{victim} is seen to be dead, round {round}"), PATIENCE, || {
                lab.status("kills").node(&victim).state.contains("killed")
            });
            let target = lab.status("kills").top() + 1 + u64::from((random >> 8) % 4);
            until(&format!("finality without {victim}, round {round}"), PATIENCE, || {
                lab.status("kills").top() >= target
            });
            lab.ok(&["restart", &victim]);
            // A node that passes the height that was final at its restart has caught up, and votes again.
            let top = lab.status("kills").top();
            let back = lab.above("kills", top, PATIENCE);
            assert_eq!(back.node(&victim).state, "running");
        }
        let experiment = Experiment { lasts: 1, ..Experiment::halves("kills") }.expect("agreement: {}");
        let file = lab.write("experiment.yaml", &experiment.yaml());
        let outcome = lab.passes(&file);
        let mut ids: BTreeMap<u64, &str> = BTreeMap::new();
        for node in &outcome.nodes {
            let id = ids.entry(node.final_height).or_insert(&node.final_id);
            assert_eq!(*id, node.final_id, "two blocks at height {}: {:?}", node.final_height, outcome.nodes);
        }
    }

    /// The kernel keeps the cuts when the agent is killed, and the next agent measures them. The run may be
    /// Invalid, since the first agent's measurements are lost, but never Failed.
    #[test]
    fn a_killed_link_agent_neither_ends_the_cut_nor_blames_the_chain() {
        let lab = Lab::new();
        let file = lab.write("agent.yaml", &Testnet::new("agent").yaml());
        lab.ok(&["up", "-f", &file, "--detach"]);
        lab.ok(&["split", "validator-0,validator-1", "validator-2,validator-3"]);
        let height = lab.status("agent").top();
        let first = lab.processes_of(Kind::Agent)[0].pid;
        kill(first, Signal::SIGKILL);
        until("another agent", PATIENCE, || {
            lab.processes_of(Kind::Agent).iter().any(|agent| agent.pid != first)
        });
        // The load lasts seconds: had the cut ended with its agent, its transfers would become final.
        assert_eq!(
            lab.run(&["load", "--rate", "20/s", "--for", "2s"]).code,
            Some(1),
            "nothing becomes final"
        );
        let after = lab.status("agent").top();
        assert!(after <= height + 1, "the cut ended with its agent: {height} -> {after}");
        lab.ok(&["heal"]);
        lab.above("agent", after, PATIENCE);

        let experiment = Experiment::halves("agent").expect_all();
        let file = lab.write("experiment.yaml", &experiment.yaml());
        let mut run = lab.start(&["run", &file, "--json"]);
        run.wait_for("fault-proven", PATIENCE);
        kill(lab.processes_of(Kind::Agent)[0].pid, Signal::SIGKILL);
        let (code, outcome) = run.verdict();
        assert!(code == exit::PASSED || code == exit::INVALID, "{code}: {}", outcome.words());
    }

    /// After any of netsplit's processes gets SIGKILL during a partition, no process is left, and the next `up`
    /// works like the first.
    #[test]
    fn killing_any_process_leaves_nothing_behind() {
        let orders: [&[Kind]; 4] = [
            &[Kind::Supervisor],
            &[Kind::Sandbox],
            &[Kind::Agent, Kind::Sandbox, Kind::Supervisor],
            &[Kind::Supervisor, Kind::Sandbox, Kind::Agent, Kind::Node],
        ];
        let lab = Lab::new();
        let file = lab.write("killed.yaml", &Testnet::new("killed").yaml());
        for order in orders {
            let printed = lab.ok(&["up", "-f", &file, "--detach"]);
            assert!(printed.contains("first block final"), "before {order:?}: {printed}");
            lab.ok(&["split", "validator-0,validator-1", "validator-2,validator-3"]);
            let all = lab.processes();
            assert_eq!(
                all.len(),
                12,
                "supervisor, sandbox, agent, sweeper, four nodes with launchers: {all:#?}"
            );
            for kind in order {
                for process in all.iter().filter(|process| process.kind == *kind) {
                    kill(process.pid, Signal::SIGKILL);
                }
            }
            until(&format!("the nodes' end after SIGKILL of {order:?}"), PATIENCE, || {
                lab.processes().iter().all(|process| process.kind == Kind::Supervisor)
            });
            // A supervisor whose network is gone stays for a while, to report why.
            until("the supervisor has ended, or reports the failure and no running node", PATIENCE, || {
                lab.try_status("killed").is_none_or(|status| {
                    status.state == "failed" && status.nodes.iter().all(|node| node.state != "running")
                })
            });
        }
        lab.ok(&["up", "-f", &file, "--detach"]);
        lab.above("killed", lab.status("killed").top() + 2, PATIENCE);
        lab.ok(&["down"]);
        lab.assert_nothing_left();
    }
}
