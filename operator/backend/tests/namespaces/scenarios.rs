//! The list of all scenarios, and the scenarios for a local testnet other than those for processes and shaped
//! links.

use std::{
    fs,
    future::Future,
    io::{BufRead, BufReader, Read, Write},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    pin::Pin,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use netsplit_backend::{Backend, BackendError, CheckStatus, CutState, ExecStdio, Parts as _, Proof};
use netsplit_backend_local::{LocalBackend, LocalConfig, doctor};
use netsplit_links::Family;
use nix::{sys::signal::Signal, unistd::geteuid};
use tokio::io::AsyncReadExt;

use crate::{
    lab::{Lab, artifacts, config, exe, family, holders, is_alive, network, send, set_family, until},
    links::{
        a_restarted_agent_gets_the_links_again, a_shaped_link_can_be_cut,
        faulted_links_expire_with_their_lease, jitter_is_measured_as_the_spread_of_probes,
        latency_applies_from_the_first_packet, links_have_the_configured_latency_each_way,
        lost_packets_are_counted_and_measured, rates_are_measured, shares_of_packets_are_measured,
    },
    pod_links::{
        a_killed_or_hanging_agent_of_a_pod_leaves_links_unshaped_and_is_reported,
        faulted_links_of_pods_expire_with_their_lease, links_of_pods_have_the_configured_latency_each_way,
        shaped_links_survive_a_change_of_leaders_and_follow_a_replaced_pod,
    },
    pods::{
        a_cut_that_an_agent_does_not_confirm_is_undone, a_replaced_pod_is_cut_before_its_first_packet,
        agents_follow_a_later_leader_and_refuse_an_earlier_one, cuts_of_pods_expire_with_their_lease,
        pods_are_cut_proven_and_healed, rules_flushed_in_a_pod_are_noticed,
    },
    processes::{
        a_log_is_rotated_when_it_is_too_large, paused_nodes_are_resumed_even_if_the_sandbox_hangs,
        processes_are_watched_restarted_and_stopped, suspended_nodes_are_ended_paused_and_released,
        suspended_nodes_run_again_when_their_lease_expires,
    },
};

type Scenario = fn() -> Pin<Box<dyn Future<Output = ()>>>;

macro_rules! scenarios {
    ($list:ident: $($name:ident),* $(,)?) => {
        pub(crate) const $list: &[(&str, Scenario)] = &[$((stringify!($name), || Box::pin($name()))),*];
    };
}

scenarios![
    ESSENTIAL:
    a_partition_is_silent_proven_and_healed,
    the_same_without_root,
    a_one_way_cut_is_one_way,
    overlapping_cuts_are_each_proven,
    a_lease_that_is_not_renewed_frees_the_link,
    both_kinds_of_renewal_keep_a_cut,
    a_killed_agent_is_restarted_and_the_cut_stays,
    a_stopped_agent_lets_the_cut_end,
    rules_removed_by_others_are_noticed,
    killing_the_sandbox_leaves_nothing,
    killing_the_supervisor_leaves_nothing,
    processes_are_watched_restarted_and_stopped,
    suspended_nodes_are_ended_paused_and_released,
    suspended_nodes_run_again_when_their_lease_expires,
    paused_nodes_are_resumed_even_if_the_sandbox_hangs,
    a_log_is_rotated_when_it_is_too_large,
    commands_run_in_a_nodes_network,
    as_root_nodes_answer_this_machine_and_cannot_connect_to_it,
    a_dead_testnet_does_not_remove_the_route_of_the_next,
    impossible_requests_are_refused,
    the_doctor_finds_no_problem,
    an_agent_refuses_older_tables,
    pods_are_cut_proven_and_healed,
    cuts_of_pods_expire_with_their_lease,
    agents_follow_a_later_leader_and_refuse_an_earlier_one,
    rules_flushed_in_a_pod_are_noticed,
    a_replaced_pod_is_cut_before_its_first_packet,
    a_cut_that_an_agent_does_not_confirm_is_undone,
    a_cut_includes_the_other_address_family,
];

// These scenarios measure short delays with a precision of a few milliseconds.
scenarios![
    PRECISION:
    links_have_the_configured_latency_each_way,
    jitter_is_measured_as_the_spread_of_probes,
    latency_applies_from_the_first_packet,
    lost_packets_are_counted_and_measured,
    shares_of_packets_are_measured,
    rates_are_measured,
    faulted_links_expire_with_their_lease,
    a_restarted_agent_gets_the_links_again,
    a_shaped_link_can_be_cut,
    links_of_pods_have_the_configured_latency_each_way,
    faulted_links_of_pods_expire_with_their_lease,
    a_killed_or_hanging_agent_of_a_pod_leaves_links_unshaped_and_is_reported,
    shaped_links_survive_a_change_of_leaders_and_follow_a_replaced_pod,
];

// Scenarios that depend on the address family also run with IPv6.
scenarios![
    IPV6:
    a_partition_is_silent_proven_and_healed,
    the_same_without_root,
    a_one_way_cut_is_one_way,
    a_killed_agent_is_restarted_and_the_cut_stays,
    as_root_nodes_answer_this_machine_and_cannot_connect_to_it,
    links_have_the_configured_latency_each_way,
    shares_of_packets_are_measured,
    rates_are_measured,
    a_shaped_link_can_be_cut,
    pods_are_cut_proven_and_healed,
    a_replaced_pod_is_cut_before_its_first_packet,
    links_of_pods_have_the_configured_latency_each_way,
    a_cut_includes_the_other_address_family,
];

const LONG: Duration = Duration::from_secs(15);
pub(crate) const FAMILIES: [Family; 2] = [Family::V4, Family::V6];

async fn a_partition_is_silent_proven_and_healed() {
    partition(&Lab::new(6).await).await;
}

async fn partition(lab: &Lab) {
    for from in 0..6 {
        for to in (0..6).filter(|to| *to != from) {
            assert!(lab.tcp(from, to, 26600).await, "no TCP from {from} to {to}");
            assert!(lab.udp(from, to).await, "no UDP from {from} to {to}");
        }
    }
    let (left, right): (&[usize], &[usize]) = (&[0, 1, 2], &[3, 4, 5]);
    let split = || lab.cut("split", &[(left, right), (right, left)], LONG);
    lab.backend.set_cuts(vec![split()]).await.unwrap();
    assert!(!lab.udp(0, 3).await && !lab.udp(5, 2).await, "the cut leaks");
    assert!(!lab.tcp(1, 4, 26600).await && !lab.tcp(4, 1, 26600).await, "the cut leaks");
    assert!(lab.tcp(0, 1, 26600).await && lab.udp(3, 5).await, "a side is cut from itself");
    assert!(!lab.tcp(1, 4, 26700).await && lab.tcp(0, 1, 26700).await, "the cut takes any other port");
    assert!(lab.tcp(0, 3, 26601).await, "the API port is cut");
    let mut api = lab.backend.connect("n4", 26601).await.unwrap();
    let mut text = String::new();
    api.read_to_string(&mut text).await.unwrap();
    assert_eq!(text, "hello");

    let evidence = lab.until_proven("split").await;
    let probes = evidence.probes;
    assert_eq!((evidence.state, probes.links, probes.probes_received), (CutState::Active, 18, 0));
    assert!(probes.controls_received >= 18 * 3, "{probes:?}");
    assert_eq!(evidence.problems, Vec::<String>::new());
    let drops = evidence.drops;
    until("the drop counter rises", async || lab.evidence("split").await.drops > drops).await;

    lab.backend.set_cuts(Vec::new()).await.unwrap();
    assert!(lab.udp(0, 3).await && lab.tcp(4, 1, 26600).await, "the heal did nothing");
    until("the heal is confirmed", async || lab.evidence("split").await.state == CutState::Open).await;
    let healed = lab.evidence("split").await;
    assert!(healed.proof.is_proven(), "{healed:?}");
    lab.backend.stop().await.unwrap();
}

/// As root, also runs the first scenario as a user without privileges.
async fn the_same_without_root() {
    if !geteuid().is_root() {
        netsplit_testkit::skipped("without root, all other scenarios already run as an ordinary user");
        return;
    }
    // The user cannot read the program that root has built.
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let program = directory.path().join("test-program");
    fs::copy(exe(), &program).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let state = directory.path().join("state");
    let mut command = Command::new(&program);
    command
        .args(["rootless", state.to_str().unwrap(), &family().to_string()])
        .current_dir("/")
        .uid(61_234)
        .gid(61_234);
    let status = tokio::task::spawn_blocking(move || command.status().unwrap()).await.unwrap();
    assert!(status.success(), "the rootless run failed: {status}");
}

pub(crate) fn rootless_child(directory: &str, family: &str) {
    assert!(!geteuid().is_root());
    set_family(FAMILIES.into_iter().find(|known| known.to_string() == family).unwrap());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let lab = Lab::at(directory.into(), 6, &["node"]).await;
        assert!(lab.backend.is_rootless());
        partition(&lab).await;
    });
}

async fn a_one_way_cut_is_one_way() {
    let lab = Lab::new(2).await;
    lab.backend.set_cuts(vec![lab.cut("way", &[(&[0], &[1])], LONG)]).await.unwrap();
    assert!(!lab.udp(0, 1).await);
    assert!(lab.udp(1, 0).await);
    assert_eq!(lab.until_proven("way").await.probes.links, 1);
}

async fn overlapping_cuts_are_each_proven() {
    let lab = Lab::new(3).await;
    let wide = lab.cut("wide", &[(&[0], &[1, 2])], LONG);
    let narrow = lab.cut("narrow", &[(&[0], &[1])], LONG);
    lab.backend.set_cuts(vec![wide.clone(), narrow.clone()]).await.unwrap();
    lab.until_proven("wide").await;
    lab.until_proven("narrow").await;
    // One cut ends. The other still cuts the common link, and the heal does not wait for its probes.
    lab.backend.set_cuts(vec![narrow]).await.unwrap();
    until("the wide cut has ended", async || lab.evidence("wide").await.state == CutState::Open).await;
    assert!(!lab.udp(0, 1).await && lab.udp(0, 2).await);
}

async fn a_lease_that_is_not_renewed_frees_the_link() {
    let lab = Lab::new(2).await;
    let lease = Duration::from_secs(2);
    lab.backend.set_cuts(vec![lab.cut("short", &[(&[0], &[1])], lease)]).await.unwrap();
    assert!(!lab.udp(0, 1).await);
    until("the link is free", async || lab.udp(0, 1).await).await;
    until("the end is known", async || lab.evidence("short").await.state == CutState::LeaseEnded).await;
    let evidence = lab.evidence("short").await;
    assert!(matches!(evidence.proof, Proof::Unproven(_)), "{evidence:?}");
    let error = lab.backend.renew().await.unwrap_err().to_string();
    assert!(error.contains("short"), "{error}");
}

async fn both_kinds_of_renewal_keep_a_cut() {
    // The network of a node that has exited remains, and its peer port is free.
    let lab = Lab::with(1, &["exit", "0"]).await;
    assert_eq!(lab.run(0, &["renewals"]).await, Some(0));
}

async fn an_agent_refuses_older_tables() {
    let lab = Lab::with(1, &["exit", "0"]).await;
    assert_eq!(lab.run(0, &["tables"]).await, Some(0));
}

async fn a_cut_includes_the_other_address_family() {
    let lab = Lab::with(1, &["exit", "0"]).await;
    assert_eq!(lab.run(0, &["other-family", &lab.address(0).to_string()]).await, Some(0));
}

async fn a_killed_agent_is_restarted_and_the_cut_stays() {
    let lab = Lab::new(2).await;
    lab.backend.set_cuts(vec![lab.cut("kept", &[(&[0], &[1])], LONG)]).await.unwrap();
    lab.until_proven("kept").await;
    let first = lab.backend.agent_pid().await.unwrap().unwrap();
    send(first, Signal::SIGKILL);
    assert!(!lab.udp(0, 1).await, "the cut ended with the agent");
    until("there is a new agent", async || {
        lab.backend.agent_pid().await.unwrap().is_some_and(|pid| pid != first)
    })
    .await;
    assert!(!lab.udp(0, 1).await, "the new agent opened the link");
    // The new agent got the cut with the remaining lease, before any renewal.
    let adopted = lab.evidence("kept").await;
    assert_eq!(adopted.state, CutState::Active, "{adopted:?}");
    assert!(adopted.lease_left_ms < LONG.as_millis() as u64);
    let evidence = lab.until_proven("kept").await;
    assert!(evidence.problems.iter().any(|problem| problem.contains("link agent")), "{evidence:?}");
    lab.backend.set_cuts(Vec::new()).await.unwrap();
    assert!(lab.udp(0, 1).await);
}

async fn a_stopped_agent_lets_the_cut_end() {
    let lab = Lab::new(2).await;
    let lease = Duration::from_secs(3);
    lab.backend.set_cuts(vec![lab.cut("hung", &[(&[0], &[1])], lease)]).await.unwrap();
    let started = Instant::now();
    let agent = lab.backend.agent_pid().await.unwrap().unwrap();
    send(agent, Signal::SIGSTOP);
    assert!(!lab.udp(0, 1).await || started.elapsed() > lease);
    until("the link is free", async || lab.udp(0, 1).await).await;
    assert!(started.elapsed() >= lease, "the cut ended before its lease");
    // The query finds that the agent hangs; a new agent does not have the expired cut.
    let evidence = lab.evidence("hung").await;
    assert_eq!(evidence.state, CutState::LeaseEnded, "{evidence:?}");
    until("the hung agent is gone", async || !is_alive(agent)).await;
}

async fn rules_removed_by_others_are_noticed() {
    let lab = Lab::new(2).await;
    if lab.backend.is_rootless() {
        netsplit_testkit::skipped("only root can enter the hub from outside");
        return;
    }
    lab.backend.set_cuts(vec![lab.cut("cleared", &[(&[0], &[1])], LONG)]).await.unwrap();
    lab.until_proven("cleared").await;
    let status =
        Command::new(exe()).args(["clear", &lab.backend.sandbox_pid().to_string()]).status().unwrap();
    assert!(status.success());
    let violated = async || matches!(lab.evidence("cleared").await.proof, Proof::Violated(_));
    until("the violation is seen", violated).await;
    // A renewal restores the cut, but the violation stays in the evidence.
    lab.backend.renew().await.unwrap();
    assert!(!lab.udp(0, 1).await);
    assert!(violated().await);
}

async fn killing_the_sandbox_leaves_nothing() {
    let lab = Lab::new(3).await;
    lab.backend.set_cuts(vec![lab.cut("left", &[(&[0], &[1])], LONG)]).await.unwrap();
    let agent = lab.backend.agent_pid().await.unwrap().unwrap();
    let mut pids = vec![lab.backend.sandbox_pid(), agent];
    pids.extend(lab.backend.nodes().await.unwrap().iter().filter_map(|node| node.pid));
    let networks: Vec<String> = pids.iter().filter_map(|pid| network(*pid)).collect();
    assert_eq!(networks.len(), 5);
    assert!(!holders(&networks).is_empty());
    send(lab.backend.sandbox_pid(), Signal::SIGKILL);
    lab.backend.gone().await;
    until("all processes are gone", async || !pids.iter().any(|pid| is_alive(*pid))).await;
    until("nothing holds a namespace", async || holders(&networks).is_empty()).await;
    assert!(matches!(lab.backend.nodes().await, Err(BackendError::Gone(_))));
}

async fn killing_the_supervisor_leaves_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut supervisor = Command::new(exe())
        .args(["supervisor", directory.path().to_str().unwrap()])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(supervisor.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let pids: Vec<u32> = line.split_whitespace().map(|pid| pid.parse().unwrap()).collect();
    assert_eq!(pids.len(), 4);
    let networks: Vec<String> = pids.iter().filter_map(|pid| network(*pid)).collect();
    supervisor.kill().unwrap();
    supervisor.wait().unwrap();
    until("all processes are gone", async || !pids.iter().any(|pid| is_alive(*pid))).await;
    until("nothing holds a namespace", async || holders(&networks).is_empty()).await;
}

async fn commands_run_in_a_nodes_network() {
    let lab = Lab::new(1).await;
    assert_eq!(lab.run(0, &["exit", "3"]).await, Some(3));
    let (stdin, mut to) = std::io::pipe().unwrap();
    let (mut output, stdout) = std::io::pipe().unwrap();
    let (mut errors, stderr) = std::io::pipe().unwrap();
    to.write_all(b"ab").unwrap();
    drop(to);
    let stdio = ExecStdio { stdin: stdin.into(), stdout: stdout.into(), stderr: stderr.into(), tty: false };
    let exit = lab.backend.exec("n0", vec![exe(), "echo".into()], stdio).await.unwrap();
    assert_eq!(exit.code, Some(0));
    let mut texts = [String::new(), String::new()];
    output.read_to_string(&mut texts[0]).unwrap();
    errors.read_to_string(&mut texts[1]).unwrap();
    assert_eq!(texts, ["abab", "n0"]);

    // Dropping the call kills the command, which closes its end of the pipe.
    let (stdin, _keep) = std::io::pipe().unwrap();
    let (mut output, stdout) = std::io::pipe().unwrap();
    let (_errors, stderr) = std::io::pipe().unwrap();
    let stdio = ExecStdio { stdin: stdin.into(), stdout: stdout.into(), stderr: stderr.into(), tty: false };
    let run = lab.backend.exec("n0", vec![exe(), "echo".into()], stdio);
    assert!(tokio::time::timeout(Duration::from_millis(300), run).await.is_err());
    let read = tokio::task::spawn_blocking(move || output.read_to_string(&mut String::new()));
    tokio::time::timeout(crate::lab::DEADLINE, read).await.unwrap().unwrap().unwrap();
}

async fn as_root_nodes_answer_this_machine_and_cannot_connect_to_it() {
    if !geteuid().is_root() {
        netsplit_testkit::skipped("without root, this machine's network is out of the testnet's reach");
        return;
    }
    let (one, other) = tokio::join!(Lab::new(2), Lab::new(1));
    assert_eq!((one.backend.answers_host(), other.backend.answers_host()), (Ok(()), Ok(())));
    assert_ne!(one.address(0), other.address(0), "two testnets share an address");
    let mut from = Vec::new();
    for node in [one.address(0), one.address(1), other.address(0)] {
        let mut stream = tokio::net::TcpStream::connect((node, 26600)).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "hello");
        from.push(stream.local_addr().unwrap().ip());
    }
    // Nodes only answer this machine: they cannot connect to its services.
    let here = std::net::TcpListener::bind((from[0], 0)).unwrap();
    let service = here.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in here.incoming() {
            stream.unwrap().write_all(b"hello").unwrap();
        }
    });
    let local = std::net::TcpStream::connect(&service).map(|mut stream| {
        let mut text = String::new();
        stream.read_to_string(&mut text).map(|_| text)
    });
    assert_eq!(local.unwrap().unwrap(), "hello");
    assert_eq!(one.run(0, &["tcp", &service]).await, Some(1), "a node reached a service of this machine");
    let (first, second) = (from[0], from[2]);
    assert_ne!(first, second);
    one.backend.stop().await.unwrap();
    drop(one);
    let gone = async || std::net::TcpListener::bind((first, 0)).is_err();
    until("the route into the ended testnet is removed", gone).await;
    assert!(std::net::TcpListener::bind((second, 0)).is_ok(), "the other testnet also lost its route");
    other.backend.stop().await.unwrap();
}

/// The veth is removed when the sandbox dies, so the next testnet can claim its name before the first one is
/// stopped.
async fn a_dead_testnet_does_not_remove_the_route_of_the_next() {
    // Concurrent tests use the lowest free blocks, so they never reach this one.
    const BLOCK: u8 = 60;
    if !geteuid().is_root() {
        netsplit_testkit::skipped("without root, this machine's network is out of the testnet's reach");
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let launch = async |name: &str| {
        let config = LocalConfig { block: BLOCK, ..config(directory.path().join(name)) };
        Lab::launch(config, 1, &["node"]).await
    };
    let dead = launch("dead").await;
    let host = std::net::TcpStream::connect((dead.address(0), 26600)).unwrap().local_addr().unwrap().ip();
    let is_routed = || std::net::TcpListener::bind((host, 0)).is_ok();
    send(dead.backend.sandbox_pid(), Signal::SIGKILL);
    until("the kernel removes the veth", async || !is_routed()).await;

    let next = launch("next").await;
    assert_eq!(next.backend.block(), dead.backend.block());
    assert!(matches!(dead.backend.stop().await, Err(BackendError::Gone(_))));
    assert!(is_routed(), "stopping the dead testnet removed the veth of the next one");
    next.backend.stop().await.unwrap();
    assert!(!is_routed(), "a testnet that is stopped removes its own veth");
}

async fn impossible_requests_are_refused() {
    let lab = Lab::new(1).await;
    assert!(matches!(lab.backend.connect("unknown", 1).await, Err(BackendError::UnknownNode(_))));
    assert!(matches!(lab.backend.connect("n0", 9).await, Err(BackendError::Connect { .. })));
    assert!(matches!(lab.backend.restart("unknown").await, Err(BackendError::UnknownNode(_))));
    let cut = lab.cut("tiny", &[(&[0], &[0])], Duration::from_millis(1));
    assert!(lab.backend.set_cuts(vec![cut]).await.is_err());

    let directory = tempfile::tempdir().unwrap();
    let backend = LocalBackend::launch(config(directory.path().to_path_buf())).await.unwrap();
    let mut bad = artifacts("x", &["node"]);
    bad.files[0].path = "../escape".into();
    assert!(matches!(backend.start(vec![bad]).await, Err(BackendError::Invalid(_))));
    let mut missing = artifacts("x", &[]);
    missing.command = vec!["no-such-program".into()];
    assert!(matches!(backend.start(vec![missing]).await, Err(BackendError::Invalid(_))));
    assert!(backend.places(&["a/b".into()]).is_err());
}

async fn the_doctor_finds_no_problem() {
    let directory = tempfile::tempdir().unwrap();
    let checks = doctor(config(directory.path().to_path_buf())).await;
    for check in &checks {
        println!("    {:?} {}: {} {}", check.status, check.name, check.detail, check.fix);
    }
    assert!(checks.len() >= 8);
    assert!(checks.iter().all(|check| check.status != CheckStatus::Fail));
}
