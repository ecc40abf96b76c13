//! Scenarios for the processes and logs of nodes in a local testnet, and for the faults that suspend them.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    time::{Duration, Instant},
};

use netsplit_backend::{
    Backend, BackendError, NodeArtifacts, NodeSignal, NodeState, NodeSuspension, Parts as _, ProcessFault,
};
use nix::sys::signal::Signal;

use crate::lab::{Lab, artifacts, is_alive, send, until};

pub(crate) async fn processes_are_watched_restarted_and_stopped() {
    let lab = Lab::new(2).await;
    let key = lab.places[0].directory.join("keys/node.key");
    assert_eq!(fs::read(&key).unwrap(), b"secret");
    assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);

    lab.backend.signal("n0", NodeSignal::Pause).await.unwrap();
    until("the kernel has stopped it", async || lab.backend.nodes().await.unwrap()[0].paused).await;
    lab.backend.signal("n0", NodeSignal::Resume).await.unwrap();
    lab.backend.signal("n0", NodeSignal::Kill).await.unwrap();
    until("the crash is noticed", async || {
        lab.state(0).await == NodeState::Exited { code: None, signal: Some(9) }
    })
    .await;
    assert!(lab.backend.signal("n0", NodeSignal::Kill).await.is_err());

    fs::write(lab.places[0].directory.join("data"), "kept").unwrap();
    lab.backend.restart("n0").await.unwrap();
    until("it starts a second time", async || lab.log(0).matches("ready").count() == 2).await;
    assert_eq!(fs::read(lab.places[0].directory.join("data")).unwrap(), b"kept");
    until("the restarted node is in its network", async || lab.tcp(1, 0, 26600).await).await;
    let nodes = lab.backend.nodes().await.unwrap();
    assert_eq!((nodes[0].restarts, nodes[1].restarts), (1, 0));
    // A paused node can be stopped.
    lab.backend.signal("n1", NodeSignal::Pause).await.unwrap();
    let pids: Vec<u32> = nodes.iter().filter_map(|node| node.pid).collect();
    lab.backend.stop().await.unwrap();
    assert!(!pids.iter().any(|pid| is_alive(*pid)));

    let lab = Lab::with(1, &["exit", "7"]).await;
    until("the exit code is known", async || {
        lab.state(0).await == NodeState::Exited { code: Some(7), signal: None }
    })
    .await;

    // The launcher has the same exit code in both cases.
    let run = async |words: &[&str]| {
        let command = words.iter().map(|word| (*word).to_owned()).collect();
        lab.backend.start(vec![NodeArtifacts { command, ..artifacts("n0", &[]) }]).await.unwrap();
        until("the node has ended", async || lab.state(0).await != NodeState::Running).await;
        lab.state(0).await
    };
    assert_eq!(run(&["sh", "-c", "exit 127"]).await, NodeState::Exited { code: Some(127), signal: None });
    let state = run(&["/no/such/program"]).await;
    assert!(matches!(state, NodeState::Failed { .. }), "{state:?}");
    assert!(lab.log(0).contains("cannot start `/no/such/program`"), "{}", lab.log(0));
}

fn suspensions<const N: usize>(of: [(&str, ProcessFault); N]) -> Vec<NodeSuspension> {
    of.map(|(node, fault)| NodeSuspension { node: node.to_owned(), fault }).to_vec()
}

pub(crate) async fn suspended_nodes_are_ended_paused_and_released() {
    let lease = Duration::from_mins(1);
    let lab = Lab::new(3).await;
    let nodes = async || lab.backend.nodes().await.unwrap();
    let before = nodes().await;
    let set = async |of| lab.backend.set_nodes(of, lease).await;
    set(suspensions([
        ("n0", ProcessFault::Killed),
        ("n1", ProcessFault::Paused),
        ("n2", ProcessFault::Ended),
    ]))
    .await
    .unwrap();
    until("one is stopped", async || nodes().await[1].paused).await;
    until("one has ended in order", async || !matches!(nodes().await[2].state, NodeState::Running)).await;
    let suspended = nodes().await;
    assert_eq!(suspended[0].state, NodeState::Exited { code: None, signal: Some(9) });
    assert_eq!((&suspended[1].state, suspended[1].pid), (&NodeState::Running, before[1].pid));
    assert_eq!(suspended[2].state, NodeState::Exited { code: None, signal: Some(15) });
    assert_eq!(
        suspended.iter().map(|node| node.suspension).collect::<Vec<_>>(),
        [Some(ProcessFault::Killed), Some(ProcessFault::Paused), Some(ProcessFault::Ended)]
    );

    assert!(lab.backend.restart("n0").await.is_err(), "a restart by hand ended a fault");
    assert!(lab.backend.signal("n1", NodeSignal::Resume).await.is_err());
    let refused = set(suspensions([("n9", ProcessFault::Killed)])).await;
    assert!(matches!(refused, Err(BackendError::UnknownNode(_))), "{refused:?}");

    // If two faults affect one node, the stronger one counts. When one ends, the other stays in force.
    set(suspensions([
        ("n1", ProcessFault::Paused),
        ("n1", ProcessFault::Killed),
        ("n0", ProcessFault::Paused),
    ]))
    .await
    .unwrap();
    until("the third runs again", async || nodes().await[2].state == NodeState::Running).await;
    let suspended = nodes().await;
    assert_eq!(suspended[1].state, NodeState::Exited { code: None, signal: Some(9) });
    assert_eq!((&suspended[0].state, suspended[0].restarts), (&NodeState::Running, 1));
    until("it is stopped as soon as it runs", async || nodes().await[0].paused).await;

    set(Vec::new()).await.unwrap();
    let free = nodes().await;
    assert!(
        free.iter().all(|node| node.state == NodeState::Running && node.suspension.is_none()),
        "{free:?}"
    );
    until("none is stopped", async || nodes().await.iter().all(|node| !node.paused)).await;
    // A node runs before it listens.
    until("the restarted node is in its network", async || lab.tcp(2, 1, 26600).await).await;

    // A fault cannot kill a node that has crashed.
    lab.backend.signal("n0", NodeSignal::Kill).await.unwrap();
    until("the crash is noticed", async || nodes().await[0].state != NodeState::Running).await;
    assert!(set(suspensions([("n0", ProcessFault::Killed), ("n1", ProcessFault::Killed)])).await.is_err());
    assert_eq!(nodes().await[1].state, NodeState::Running, "part of a refused change was applied");
}

/// The process that renews the lease may have exited, or may hang.
pub(crate) async fn suspended_nodes_run_again_when_their_lease_expires() {
    let lease = Duration::from_secs(4);
    let lab = Lab::new(2).await;
    let nodes = async || lab.backend.nodes().await.unwrap();
    // The first call computes the digest of the program, which can take longer than the lease on a busy
    // machine.
    nodes().await;
    let started = Instant::now();
    lab.backend
        .set_nodes(suspensions([("n0", ProcessFault::Killed), ("n1", ProcessFault::Paused)]), lease)
        .await
        .unwrap();
    while started.elapsed() < 2 * lease {
        lab.backend.renew().await.unwrap();
        let suspended = nodes().await;
        assert!(
            suspended[0].state != NodeState::Running && suspended[1].suspension.is_some(),
            "released although renewed: {suspended:?}"
        );
        tokio::time::sleep(lease / 10).await;
    }
    let renewed = Instant::now();
    until("both run again", async || {
        nodes()
            .await
            .iter()
            .all(|node| node.state == NodeState::Running && !node.paused && node.suspension.is_none())
    })
    .await;
    assert!(renewed.elapsed() >= lease / 2, "released before the lease expired");
    lab.backend.renew().await.unwrap();
    assert!(nodes().await.iter().all(|node| node.suspension.is_none()), "an expired lease was renewed");
}

/// Checks whether the kernel has stopped a process.
fn is_stopped(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    stat.rsplit_once(") ").unwrap().1.starts_with('T')
}

/// Checks whether a process has fully exited. It loses its arguments before it closes its sockets, and only a
/// zombie has done both.
fn has_ended(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_none_or(|(_, state)| state.starts_with('Z'))
}

pub(crate) async fn paused_nodes_are_resumed_even_if_the_sandbox_hangs() {
    let lease = Duration::from_secs(2);
    let lab = Lab::new(2).await;
    let pid = lab.backend.nodes().await.unwrap()[1].pid.unwrap();
    for round in 0..2 {
        lab.backend.set_nodes(suspensions([("n1", ProcessFault::Paused)]), lease).await.unwrap();
        until("it is stopped", async || is_stopped(pid)).await;
        send(lab.backend.sandbox_pid(), Signal::SIGSTOP);
        until("the watchdog resumes it", async || !is_stopped(pid)).await;
        send(lab.backend.sandbox_pid(), Signal::SIGCONT);
        until("the sandbox knows", async || lab.backend.nodes().await.unwrap()[1].suspension.is_none()).await;
        if round == 0 {
            // A killed watchdog is replaced.
            for watchdog in children_of(lab.backend.sandbox_pid(), "__watchdog") {
                send(watchdog, Signal::SIGKILL);
                until("it is gone", async || has_ended(watchdog)).await;
            }
        }
    }
    lab.backend.stop().await.unwrap();
}

/// Returns the children of a process that were started with this argument.
fn children_of(parent: u32, argument: &str) -> Vec<u32> {
    let pids =
        fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let is_meant = |pid: &u32| {
        let read = |file| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let stat = read("stat");
        let of_parent =
            stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(1)) == Some(&parent.to_string());
        of_parent && read("cmdline").split('\0').any(|word| word == argument)
    };
    let found: Vec<u32> = pids.filter(is_meant).collect();
    assert!(!found.is_empty(), "{parent} has no {argument}");
    found
}

pub(crate) async fn a_log_is_rotated_when_it_is_too_large() {
    let lab = Lab::with(1, &["chatter"]).await;
    let log = lab.backend.log_path(lab.name(0));
    let rotated = log.with_extension("log.1");
    let size = |file: &std::path::Path| fs::metadata(file).map_or(0, |metadata| metadata.len());
    until("the log is rotated and continued", async || {
        rotated.exists() && size(&log) < 1 << 20 && lab.log(0).contains("the end")
    })
    .await;
    assert!(size(&rotated) > 8 << 20, "{} bytes were rotated", size(&rotated));
    assert!(
        size(&rotated) + size(&log) >= 9_000_000,
        "of 9 MB {} and {} are left",
        size(&rotated),
        size(&log)
    );
}
