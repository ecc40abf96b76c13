//! The commands that a user types, step by step, on a testnet that stays up. The testnet is named `hand`, and
//! has four validators and a full node.

use std::{io::Write as _, process::Stdio};

use netsplit_e2e::{Edit as _, Status, Testnet, exit, http_get, until};
use nix::sys::signal::Signal;

use super::Place;

pub const NODES: [&str; 5] = ["validator-0", "validator-1", "validator-2", "validator-3", "full-0"];
const SIDES: [&str; 2] = ["validator-0,validator-1,full-0", "validator-2,validator-3"];

/// Starts the testnet in the background, and returns its status.
pub fn is_brought_up_once(place: &impl Place) -> Status {
    let lab = place.lab();
    let ended = lab.run(&["status"]);
    // On a cluster, the suggested command has to name the cluster too.
    let options = lab.namespace().map(|namespace| format!(" --on kubernetes --namespace {namespace}"));
    let hint = format!("start one with `netsplit{} up", options.unwrap_or_default());
    assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains(&hint), "{ended:#?}");
    let testnet = Testnet { full: 1, ..Testnet::new("hand") }.yaml();
    let file = lab.write("hand.yaml", &testnet.edited("  topology:", "  storage: 64Mi\n  topology:"));
    let up = lab.ok(&["up", "-f", &file, "--detach"]);
    assert!(up.contains("hand is up: first block final after"), "{up}");
    assert!(
        up.lines().any(|line| line.starts_with("next: netsplit ") && line.contains(" load -t hand")),
        "the next command must not start another testnet: {up}"
    );
    let again = lab.run(&["up", "-f", &file, "--detach"]);
    assert!(again.code == Some(exit::INVALID) && again.stderr.contains("runs already"), "{again:#?}");

    let status = lab.status("hand");
    let names: Vec<&str> = status.nodes.iter().map(|node| node.name.as_str()).collect();
    assert_eq!(names, NODES);
    assert_eq!((status.name.as_str(), status.state.as_str()), ("hand", "running"));
    for node in &status.nodes {
        let role = if node.name.starts_with("full") { "full" } else { "validator" };
        assert_eq!((node.role.as_str(), node.state.as_str()), (role, "running"), "{node:?}");
        assert!(node.final_height > 0 && node.height >= node.final_height, "{node:?}");
        assert!(!node.address.is_empty(), "{node:?}");
    }
    until("a full mesh", place.limit(), || lab.status("hand").nodes.iter().all(|node| node.peers == 4));
    status
}

/// During the split no node finalizes a block; after the heal every node does.
pub fn a_split_stops_finality_until_healed(place: &impl Place) {
    let lab = place.lab();
    let printed = lab.ok(&["split", SIDES[0], SIDES[1]]);
    assert!(printed.contains("12 directed links cut, proven"), "{printed}");
    let status = lab.status("hand");
    let [fault] = status.faults.as_slice() else { panic!("one fault: {status:#?}") };
    assert_eq!((fault.state.as_str(), fault.links), ("proven", 12), "{fault:?}");
    let twice = lab.run(&["split", SIDES[1], SIDES[0]]);
    assert!(twice.code == Some(exit::INVALID) && twice.stderr.contains("active already"), "{twice:#?}");
    // One block whose votes were on their way may still become final.
    let before = status.top();
    let ended = lab.run(&["load", "--rate", "20/s", "--for", "2s"]);
    assert_eq!(ended.code, Some(1), "no transfer becomes final in a split: {ended:#?}");
    assert!(ended.stderr.contains("no transfer was finalized"), "{ended:#?}");
    let after = lab.status("hand").top();
    assert!(after <= before + 1, "finality went on in a split: {before} -> {after}");
    super::verdicts::a_chain_that_stood_before_the_fault_is_invalid(place);
    let log = lab.ok(&["logs", "validator-0"]);
    let stall = log.lines().rfind(|line| line.contains("no block is decided"));
    assert!(
        stall.is_some_and(|line| line.contains("validator-2,validator-3")),
        "the votes that it lacks: {log}"
    );
    let printed = lab.ok(&["heal", SIDES[1], SIDES[0]]);
    assert!(printed.starts_with("healed "), "{printed}");
    assert!(lab.above("hand", after, place.limit()).faults.is_empty());
}

pub fn a_split_ends_by_itself(place: &impl Place) {
    let lab = place.lab();
    lab.ok(&["split", SIDES[0], SIDES[1], "--for", "1s"]);
    until("the fault ended by itself", place.limit(), || lab.status("hand").faults.is_empty());
    let height = lab.status("hand").top();
    lab.above("hand", height, place.limit());
}

/// The chain continues while one node cannot hear another, because gossip goes around the cut.
pub fn a_one_way_cut_differs_from_a_two_way_cut(place: &impl Place) {
    let lab = place.lab();
    let line = ["validator-0", "validator-1", "--one-way", "--for", "10m"];
    let printed = lab.ok(&[&["cut"][..], &line].concat());
    assert!(printed.contains("1 directed links cut, proven"), "{printed}");
    let height = lab.status("hand").top();
    lab.above("hand", height + 1, place.limit());
    let ended = lab.run(&["heal", "validator-0", "validator-1"]);
    assert_eq!(ended.code, Some(exit::USAGE), "the two-way cut was never made: {ended:#?}");
    lab.ok(&[&["heal"][..], &line].concat());
    assert!(lab.status("hand").faults.is_empty());
    assert_eq!(lab.ok(&["heal"]), "no fault was active\n");
}

/// Wrong arguments are usage errors, with a hint.
pub fn wrong_arguments_are_usage_errors(place: &impl Place) {
    let lab = place.lab();
    let wrong = |arguments: &[&str], hint: &str| {
        let ended = lab.run(arguments);
        assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains(hint), "{hint}: {ended:#?}");
    };
    wrong(&["split", "validatr-0", SIDES[1]], "did you mean `validator-0`");
    // `full-0` is on neither side.
    wrong(&["split", "validator-0,validator-1", SIDES[1]], "full-0");
    wrong(&["exec", "ful-0", "--", "true"], "did you mean `full-0`");
    wrong(&["restart", "validator-9"], "did you mean `validator-");
    wrong(&["load", "--for", "0s"], "above zero");
    wrong(&["logs", "validatr-0"], "did you mean `validator-0`");
    wrong(&["heal", "validator-0"], "give all arguments");
}

pub fn transfers_become_final(place: &impl Place) {
    let load = place.lab().ok(&["load", "--rate", "100/s", "--for", "3s", "--json"]);
    let load: serde_json::Value = serde_json::from_str(&load).expect("figures as JSON");
    assert_eq!(load["offered"], 300, "{load:#}");
    assert!(load["committed"].as_u64() > Some(0), "{load:#}");
    assert!(load["latencyMs"]["p50"].as_f64() > Some(0.0), "{load:#}");
}

/// Two loads would use the same nonces, so the testnet's own load waits.
pub fn a_load_by_hand_goes_first(place: &impl Place, testnet: &str) {
    let lab = place.lab();
    let load = lab.start(&["load", "-t", testnet, "--rate", "50/s", "--for", "4s", "--json"]);
    until("the testnet's own load waits", place.limit(), || place.own_load_waits(testnet));
    let second = lab.run(&["load", "-t", testnet, "--for", "1s"]);
    assert!(
        second.code == Some(exit::INVALID) && second.stderr.contains("a load runs already"),
        "{second:#?}"
    );
    let ended = load.wait(place.limit());
    assert_eq!(ended.code, Some(0), "{ended:#?}");
    let load: serde_json::Value = serde_json::from_str(&ended.stdout).expect("figures as JSON");
    assert!(load["committed"].as_u64() > Some(0), "{load:#}");
    let refused = load["refusedByReason"].as_object().expect("a number for each reason");
    let is_of_two = |reason: &String| reason.contains("nonce") || reason.contains("duplicate");
    assert!(!refused.keys().any(is_of_two), "another sender was in the way: {load:#}");

    until("the testnet's own load goes on", place.limit(), || !place.own_load_waits(testnet));
    let node = place.http(lab.status(testnet).node("validator-0"));
    let total = || {
        let metrics = http_get(node, "/metrics")?;
        let total = metrics.lines().find_map(|line| line.strip_prefix("netsplit_chain_transactions_total "));
        total?.trim().parse::<u64>().ok()
    };
    let before = total().expect("the node answers");
    until("its transfers become final", place.limit(), || total().is_some_and(|total| total > before + 10));
}

/// `netsplit exec` passes on the command's own output and exit code.
pub fn a_command_runs_at_a_node(place: &impl Place) {
    let lab = place.lab();
    let program = place.program();
    let version = lab.ok(&["exec", "full-0", "--", &program, "--version"]);
    let begins = concat!("netsplit-node ", env!("CARGO_PKG_VERSION"), " (");
    assert!(version.starts_with(begins) && version.ends_with(")\n"), "{version}");
    let ended = lab.run(&["exec", "full-0", "--", &program, "--nonsense"]);
    assert!(ended.code == Some(2) && ended.stderr.contains("'--nonsense'"), "{ended:#?}");
    assert!(ended.stdout.is_empty(), "{ended:#?}");
    let ended = lab.run(&["exec", "full-0", "--", "no-such-program"]);
    assert!(ended.code == Some(exit::INVALID) && ended.stderr.contains("no-such-program"), "{ended:#?}");
}

pub fn a_command_reads_its_input_to_the_end(place: &impl Place) {
    let mut child = place
        .lab()
        .netsplit(&["exec", "full-0", "--", &place.program(), "--config", "/dev/stdin"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("netsplit can be started");
    child
        .stdin
        .take()
        .expect("it is a pipe")
        .write_all(b"no_such_setting = 1\n")
        .expect("it reads its input");
    let ended = child.wait_with_output().expect("a child can be waited for");
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.code() == Some(1) && said.contains("no_such_setting"), "{ended:?}: {said}");
}

/// Three of the four validators continue, and the fourth comes back with its data.
pub fn a_node_comes_back_with_its_data(place: &impl Place) {
    let lab = place.lab();
    let before = lab.status("hand");
    let mut neighbour = lab.start(&["logs", "validator-0", "-n", "1", "-f"]);
    neighbour.wait_for("\n", place.limit());
    let printed = neighbour.printed().len();
    assert_eq!(lab.ok(&["restart", "validator-3", "--kill"]), "validator-3 was started again\n");
    lab.above("hand", before.top(), place.limit());
    until("the followed log of a neighbour names it", place.limit(), || {
        neighbour.printed()[printed..].contains("validator-3")
    });
    neighbour.signal(Signal::SIGINT);
    let followed = neighbour.wait(place.limit());
    assert!(followed.code == Some(0) && followed.stderr.is_empty(), "{followed:#?}");
    // The node's log may arrive late. A node without its data would start at height 0.
    until("its log shows a start with its data", place.limit(), || {
        let log = lab.ok(&["logs", "validator-3"]);
        let starts = log.lines().rfind(|line| line.contains("node starts")).unwrap_or_default();
        let height = starts.split("height=").nth(1).and_then(|rest| rest.split(' ').next());
        height.is_some_and(|height| height.parse::<u64>().is_ok_and(|height| height > 0))
    });
    assert_eq!(lab.ok(&["logs", "validator-0", "-n", "3"]).lines().count(), 3);
    let merged = lab.ok(&["logs", "validator", "-n", "2"]);
    for node in 0..4 {
        assert_eq!(merged.matches(&format!("validator-{node} | 20")).count(), 2, "{merged}");
    }
}

pub fn is_taken_down(place: &impl Place) {
    let lab = place.lab();
    assert_eq!(lab.ok(&["down"]), "hand is down\n");
    assert!(lab.try_status("hand").is_none());
    place.nothing_left();
}
