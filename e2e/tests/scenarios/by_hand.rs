//! Every command that a person types, on testnets that stay up.

use std::{fs, net::TcpStream, os::unix::fs::PermissionsExt as _};

use netsplit_e2e::{Edit as _, Experiment, Kind, Lab, PATIENCE, Testnet, exit, shape_differences, until};
use nix::sys::signal::Signal;

use crate::{
    everywhere::{Place as _, by_hand},
    here::Here,
};

#[test]
fn a_detached_testnet_is_told_split_cut_healed_and_loaded() {
    let here = Here::new();
    let lab = here.lab();
    let status = by_hand::is_brought_up_once(&here);
    let mut reported: Vec<i32> = status.nodes.iter().map(|node| node.pid).collect();
    let mut real: Vec<i32> = lab.processes_of(Kind::Node).iter().map(|node| node.pid).collect();
    reported.sort_unstable();
    real.sort_unstable();
    assert_eq!(reported, real, "the pids are the nodes'");

    by_hand::a_split_stops_finality_until_healed(&here);
    by_hand::a_split_ends_by_itself(&here);
    by_hand::a_one_way_cut_differs_from_a_two_way_cut(&here);
    by_hand::wrong_arguments_are_usage_errors(&here);
    by_hand::transfers_become_final(&here);
    by_hand::a_command_runs_at_a_node(&here);
    by_hand::a_command_reads_its_input_to_the_end(&here);
    commands_run_in_a_nodes_network(lab);
    output_that_nobody_reads_ends_a_command_in_silence(lab);
    by_hand::a_node_comes_back_with_its_data(&here);
    by_hand::is_taken_down(&here);
}

#[test]
fn a_load_by_hand_goes_before_the_testnets_own() {
    let here = Here::new();
    let lab = here.lab();
    let testnet = Testnet { load: 50, ..Testnet::new("loaded") };
    lab.ok(&["up", "-f", &lab.write("loaded.yaml", &testnet.yaml()), "--detach"]);
    by_hand::a_load_by_hand_goes_first(&here, "loaded");
    lab.ok(&["down"]);
    here.nothing_left();
}

#[test]
fn a_file_that_cannot_start_does_not_end_the_running_testnet() {
    let lab = Lab::new();
    let file = |more_groups: &str| {
        let text = format!(
            "{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: kept}}, spec: {{blockTime: 200ms, \
             nodes: [{{name: validator}}{more_groups}]}}}}"
        );
        lab.write("kept.yaml", &text)
    };
    lab.ok(&["up", "-f", &file(""), "--detach"]);
    let pid = lab.status("kept").nodes[0].pid;
    for (name, text) in [("crlf", "#!/bin/sh\r\n"), ("exits", "#!/bin/sh\nexit 1\n")] {
        fs::set_permissions(lab.work().join(lab.write(name, text)), fs::Permissions::from_mode(0o755))
            .unwrap();
    }
    let running = |program: &str| file(&format!(", {{name: full, role: full, program: ./{program}}}"));
    for (program, cause) in [("missing", "./missing"), ("crlf", "Windows line ends")] {
        let broken = running(program);
        // The first restarts the testnet with its data, and the second replaces it.
        for option in [None, Some("--fresh")] {
            let ended = lab.run(&Vec::from_iter(["up", "-f", &broken, "--detach"].into_iter().chain(option)));
            assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains(cause), "{ended:#?}");
            assert_eq!(lab.status("kept").nodes[0].pid, pid, "{option:?}");
        }
    }
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let ended = lab.run(&["up", "-f", &file(""), "--detach", "--fresh", "--metrics-port", &port]);
    assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains("cannot be used"), "{ended:#?}");
    assert_eq!(lab.status("kept").nodes[0].pid, pid);

    // This failure shows only after the restart.
    let failing = fs::read_to_string(lab.work().join(file("")))
        .unwrap()
        .edited("validator}", "validator, program: ./exits}");
    let ended = lab.run(&["up", "-f", &lab.write("kept.yaml", &failing), "--detach"]);
    assert!(ended.code == Some(exit::INVALID) && ended.stderr.contains("still has its data"), "{ended:#?}");
    lab.ok(&["up", "-f", &file(""), "--detach"]);
    lab.ok(&["down"]);
}

/// Scripts depend on these keys. A failure lists the keys that are missing from `shapes.txt` (`+`) and those
/// that are missing from the JSON (`-`).
#[test]
fn json_has_the_keys_of_shapes_txt() {
    let lab = Lab::new();
    // The measurements of links are among the keys.
    let testnet = Testnet { load: 50, links: "latency: 200ms", ..Testnet::new("loaded") };
    lab.ok(&["up", "-f", &lab.write("loaded.yaml", &testnet.yaml()), "--detach"]);
    until("transfers are final and links are measured", PATIENCE, || {
        lab.status("loaded").load.is_some_and(|load| load.committed > 0)
            && lab.links("loaded").iter().all(|link| link.as_asked == Some(true))
    });
    lab.ok(&["cut", "validator-0", "validator-1", "--one-way", "--for", "10m"]);
    let read = |command: &'static str| (command, lab.ok(&command.split(' ').collect::<Vec<_>>()));
    let mut printed = vec![read("status --json"), read("links --json"), read("doctor --json")];
    lab.ok(&["heal"]);

    // A run that does not pass has the nodes' logs, too.
    let mut experiment = Experiment::halves("loaded").expect("progress: {within: 1s}");
    "cut: {from: [validator-0], to: [validator-1]}\n    - {at: 2s, for: 4s, pause: [validator-2, validator-3]}"
        .clone_into(&mut experiment.fault);
    let file = lab.write("shapes.yaml", &experiment.yaml());
    let run = lab.run(&["run", &file, "--json", "--report", "report"]);
    assert_eq!(run.code, Some(exit::FAILED), "{run:#?}");
    printed.extend([("run FILE --json", run.stdout), ("report.json", lab.report("report.json"))]);
    printed.push(read("load --for 1s --json"));

    let mut differences = Vec::new();
    for (command, json) in &printed {
        differences.extend(shape_differences(include_str!("shapes.txt"), command, json));
    }
    // These keys are present only if the session that was cut above has not reconnected yet.
    differences.retain(|line| !line.contains("$.graph.missing.listed"));
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// A command whose output is closed, as by `| head -1`, exits silently with the code that a shell reports for
/// SIGPIPE. It does not die from the signal itself, which a closed socket would raise too.
fn output_that_nobody_reads_ends_a_command_in_silence(lab: &Lab) {
    const CLOSED: i32 = 141;
    for arguments in [&["status"][..], &["logs", "validator-0"]] {
        let (reader, writer) = std::io::pipe().expect("a pipe can be made");
        drop(reader);
        let ended = lab.netsplit(arguments).stdout(writer).output().expect("netsplit can be started");
        assert_eq!(
            (ended.status.code(), ended.stderr.as_slice()),
            (Some(CLOSED), &b""[..]),
            "{arguments:?}: {ended:?}"
        );
    }
}

/// A node's network has one interface beside loopback, and its own address answers.
fn commands_run_in_a_nodes_network(lab: &Lab) {
    let interfaces = lab.ok(&["exec", "full-0", "--", "cat", "/proc/net/dev"]);
    let host = fs::read_to_string("/proc/net/dev").expect("this is Linux with /proc");
    assert_eq!(interfaces.lines().count(), 4, "two lines of headings, lo and the link: {interfaces}");
    assert_ne!(interfaces, host);
    let address = lab.status("hand").node("full-0").address.clone();
    let routes = lab.ok(&["exec", "full-0", "--", "cat", "/proc/net/fib_trie"]);
    assert!(routes.contains(&address), "{address} in {routes}");
    let ended = lab.run(&["exec", "full-0", "--", "sh", "-c", "exit 7"]);
    assert_eq!(ended.code, Some(7), "{ended:#?}");
}

/// A testnet in the foreground is taken down on Ctrl-C, and also if its command ends in any other way.
#[test]
fn a_testnet_in_the_foreground_ends_with_its_command() {
    let lab = Lab::new();
    let file = lab.write("front.yaml", &Testnet::new("front").yaml());
    let mut up = lab.start(&["up", "-f", &file]);
    up.wait_for("is up", PATIENCE);
    up.signal(Signal::SIGINT);
    let ended = up.wait(PATIENCE);
    assert_eq!(ended.code, Some(0), "{ended:#?}");
    lab.assert_nothing_left();

    let mut up = lab.start(&["up", "-f", &file]);
    up.wait_for("is up", PATIENCE);
    up.signal(Signal::SIGKILL);
    assert_eq!(up.wait(PATIENCE).code, None);
    lab.wait_until_empty(PATIENCE);
}

mod extended {
    use super::*;

    /// Two testnets do not affect each other. When they run as root, this machine can reach both, so they must
    /// have different addresses.
    #[test]
    fn two_testnets_stand_side_by_side() {
        let lab = Lab::new();
        for name in ["left", "right"] {
            let file = lab.write(&format!("{name}.yaml"), &Testnet::new(name).yaml());
            lab.ok(&["up", "-f", &file, "--detach"]);
        }
        let ended = lab.run(&["heal"]);
        assert!(ended.code != Some(0) && ended.stderr.contains("-t NAME"), "which one is meant? {ended:#?}");

        let before = (lab.status("left"), lab.status("right"));
        let addresses = [&before.0.nodes[0].address, &before.1.nodes[0].address];
        if nix::unistd::geteuid().is_root() {
            assert_ne!(addresses[0], addresses[1]);
            for address in addresses {
                let api = format!("{address}:26601").parse().unwrap();
                TcpStream::connect_timeout(&api, PATIENCE).unwrap_or_else(|error| panic!("{api}: {error}"));
            }
        }
        lab.ok(&["split", "validator-0,validator-1", "validator-2,validator-3", "-t", "left"]);
        let (left, right) = (lab.status("left").top(), lab.status("right").top());
        lab.above("right", right + 5, PATIENCE);
        assert!(lab.status("left").top() <= left + 1, "the left one is split");
        assert!(lab.status("right").faults.is_empty(), "the right one is not");

        let file = lab.write("left.yaml", &Testnet::new("left").yaml());
        let ended = lab.run(&["up", "-f", &file, "--detach"]);
        assert!(ended.code != Some(0) && ended.stderr.contains("runs already"), "{ended:#?}");

        lab.ok(&["down", "-t", "left"]);
        assert!(lab.try_status("left").is_none());
        lab.above("right", lab.status("right").top(), PATIENCE);
        lab.ok(&["down", "--all"]);
        lab.assert_nothing_left();
    }
}
