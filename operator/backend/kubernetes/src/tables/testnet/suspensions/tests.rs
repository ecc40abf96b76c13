//! Tests of how the hub sends, confirms and renews the suspensions of nodes.

use std::net::{IpAddr, Ipv4Addr};

use netsplit_backend::{LinksRequest, Settings};

use super::{
    super::{
        Newcomer,
        tests::{LEASE, Tables, member, newcomer, three},
    },
    *,
};
use crate::tables::{PodIdentity, ReviewError, TableHub, TokenReviewer};

fn suspension(node: &str, fault: ProcessFault) -> NodeSuspension {
    NodeSuspension { node: node.to_owned(), fault }
}

fn wanted(suspensions: &[(&str, ProcessFault)]) -> Wanted {
    (suspensions.iter().map(|(node, what)| suspension(node, *what)).collect(), LEASE)
}

/// Returns the status of a running node.
fn runs() -> Status {
    Status {
        state: State::Running,
        pid: Some(7),
        paused: false,
        suspension: None,
        left: Duration::ZERO,
        restarts: 0,
        upgrade: 0,
    }
}

fn killed() -> Status {
    Status { state: State::Killed(9), suspension: Some(ProcessFault::Killed), left: LEASE, ..runs() }
}

fn paused() -> Status {
    Status { paused: true, suspension: Some(ProcessFault::Paused), left: LEASE, ..runs() }
}

/// Simulates a report of the shim's status by the agent with this stream.
fn report(state: &mut TestnetState, (node, stream): (&str, u64), status: Option<&Status>, now: Instant) {
    let message = wire::AgentReport { node: status.map(convert::status), ..wire::AgentReport::default() };
    state.report(node, stream, message, now);
}

/// Returns a testnet whose nodes a, b and c are running, as their agents report over the streams 1, 2 and 3.
fn running(now: Instant) -> (TestnetState, Vec<Tables>) {
    let (mut state, tables) = three(now);
    state.set_cuts(Vec::new(), now).unwrap();
    for agent in [("a", 1), ("b", 2), ("c", 3)] {
        report(&mut state, agent, Some(&runs()), now);
    }
    (state, tables)
}

fn sent_suspension(tables: &Tables) -> Option<(ProcessFault, Duration)> {
    let table = tables.borrow().clone().expect("a table was sent");
    table.hold.as_ref().map(|suspension| convert::read_suspension(suspension).unwrap())
}

fn observed_suspension(state: &mut TestnetState, node: &str, now: Instant) -> Option<ProcessFault> {
    state.observed_nodes(now)[node].suspension
}

fn pod(state: NodeState) -> NodeStatus {
    NodeStatus {
        name: "a".to_owned(),
        state,
        pid: None,
        address: IpAddr::V4(Ipv4Addr::LOCALHOST),
        restarts: 1,
        paused: false,
        suspension: None,
        runs: Runs::default(),
    }
}

#[test]
fn a_suspension_goes_to_the_nodes_own_agent_and_is_in_force_when_the_shim_reports_it() {
    let now = Instant::now();
    let (mut state, tables) = running(now);
    let both =
        wanted(&[("a", ProcessFault::Paused), ("a", ProcessFault::Killed), ("b", ProcessFault::Paused)]);
    let (before, awaited) = state.set_nodes(both, now).unwrap();
    assert_eq!(before, Some((Vec::new(), LEASE)));
    assert_eq!(sent_suspension(&tables[0]), Some((ProcessFault::Killed, LEASE)), "the strongest hold counts");
    assert_eq!(
        (sent_suspension(&tables[1]), sent_suspension(&tables[2])),
        (Some((ProcessFault::Paused, LEASE)), None)
    );
    let waits = |state: &TestnetState| {
        state.unconfirmed(&awaited, now).into_iter().map(|(name, _)| name).collect::<Vec<_>>()
    };
    assert_eq!(waits(&state), ["a", "b"]);
    // The shims have received the suspensions, but have not applied them yet.
    report(&mut state, ("a", 1), Some(&Status { state: State::Running, ..killed() }), now);
    report(&mut state, ("b", 2), Some(&Status { paused: false, ..paused() }), now);
    assert_eq!(waits(&state), ["a", "b"]);
    report(&mut state, ("a", 1), Some(&killed()), now);
    report(&mut state, ("b", 2), Some(&paused()), now);
    assert!(waits(&state).is_empty());

    let nodes = state.observed_nodes(now);
    let a = nodes["a"].merge(pod(NodeState::Running));
    assert_eq!(
        (a.state, a.suspension, a.pid),
        (NodeState::Exited { code: None, signal: Some(9) }, Some(ProcessFault::Killed), Some(7))
    );
    let b = nodes["b"].merge(pod(NodeState::Running));
    assert_eq!((b.state, b.paused, b.suspension), (NodeState::Running, true, Some(ProcessFault::Paused)));
    assert_eq!(
        nodes["c"].merge(pod(NodeState::Running)),
        NodeStatus { pid: Some(7), ..pod(NodeState::Running) }
    );
    // The kubelet's report of the container takes precedence.
    let failed = NodeState::Failed { reason: "no image".to_owned() };
    assert_eq!(nodes["a"].merge(pod(failed.clone())).state, failed);

    // Released nodes are not waited for.
    let (_, awaited) = state.set_nodes(wanted(&[("b", ProcessFault::Paused)]), now).unwrap();
    assert!(state.unconfirmed(&awaited, now).is_empty());
    assert_eq!((sent_suspension(&tables[0]), observed_suspension(&mut state, "a", now)), (None, None));
}

#[test]
fn exits_are_passed_on_also_when_the_container_has_ended() {
    let now = Instant::now();
    let (mut state, _tables) = running(now);
    let exits = "exit 19\n7 11 by-itself node".to_owned();
    state.report("a", 1, wire::AgentReport { exits, ..wire::AgentReport::default() }, now);
    let a = state.observed_nodes(now)["a"].merge(pod(NodeState::Exited { code: Some(139), signal: None }));
    assert!(matches!(&a.runs.exits[..], [exit] if exit.id == 7 && exit.is_crash()), "{a:?}");
}

#[test]
fn memory_is_known_only_for_a_running_node_whose_agent_reports_it() {
    let now = Instant::now();
    let (mut state, _tables) = running(now);
    let mut memory = |resident_bytes, node| {
        state.report("a", 1, wire::AgentReport { resident_bytes, ..wire::AgentReport::default() }, now);
        state.observed_nodes(now)["a"].merge(pod(node)).runs.resident_bytes
    };
    assert_eq!(memory(7, NodeState::Running), Some(7));
    assert_eq!(memory(7, NodeState::Exited { code: Some(1), signal: None }), None);
    assert_eq!(memory(0, NodeState::Running), None);
}

#[test]
fn exits_stay_known_when_the_agent_connects_again() {
    let now = Instant::now();
    let (mut state, _tables) = running(now);
    let exits = "exit 19\n7 11 by-itself node".to_owned();
    state.report("a", 1, wire::AgentReport { exits, ..wire::AgentReport::default() }, now);
    state.join("a", Newcomer { boot: 2, ..newcomer("a", "ua", 1) }, now).unwrap();
    assert_eq!(state.observed_nodes(now)["a"].exits.len(), 1);
}

#[test]
fn nodes_without_a_process_or_a_shim_are_refused() {
    let now = Instant::now();
    let (mut state, tables) = three(now);
    state.set_cuts(Vec::new(), now).unwrap();
    let mut refused = |node: &str| {
        let error = state.set_nodes(wanted(&[(node, ProcessFault::Killed)]), now).unwrap_err();
        assert_eq!(sent_suspension(&tables[0]), None);
        error.to_string()
    };
    assert_eq!(refused("z"), "no node is called \"z\"");
    assert!(refused("a").starts_with("a cannot be suspended: it has no shim"), "{}", refused("a"));
    report(&mut state, ("a", 1), Some(&Status { state: State::Starting, pid: None, ..runs() }), now);
    report(&mut state, ("b", 2), Some(&runs()), now);
    state.leave("b", 2);
    let mut refused =
        |node: &str| state.set_nodes(wanted(&[(node, ProcessFault::Killed)]), now).unwrap_err().to_string();
    assert_eq!(refused("a"), "a has no running process");
    assert_eq!(refused("b"), "b cannot be suspended: its link agent is not connected");
    let short = (vec![suspension("a", ProcessFault::Killed)], Duration::from_millis(1));
    assert!(
        state.set_nodes(short, now).unwrap_err().to_string().starts_with("a lease of 1ms is not between")
    );
}

#[test]
fn suspensions_are_renewed_and_expire_with_their_lease() {
    let now = Instant::now();
    let (mut state, tables) = running(now);
    state.set_nodes(wanted(&[("a", ProcessFault::Killed)]), now).unwrap();
    report(&mut state, ("a", 1), Some(&killed()), now);
    let later = now + LEASE / 2;
    assert!(state.renew(later).is_empty());
    assert_eq!(sent_suspension(&tables[0]), Some((ProcessFault::Killed, LEASE)), "renewed");
    report(&mut state, ("a", 1), Some(&killed()), later);
    assert_eq!(observed_suspension(&mut state, "a", now + LEASE), Some(ProcessFault::Killed));
    // The lease was not renewed.
    let over = later + LEASE;
    assert_eq!(observed_suspension(&mut state, "a", over), None);
    assert_eq!(sent_suspension(&tables[0]), None);
    state.set_nodes(wanted(&[("b", ProcessFault::Paused)]), over).unwrap();
    assert_eq!(state.renew(over + LEASE), ["the suspension of b"]);
    assert!(state.renew(over + LEASE).is_empty(), "it is reported once");
}

#[test]
fn a_node_that_its_shim_released_is_not_suspended_even_if_that_is_desired() {
    let now = Instant::now();
    let (mut state, _tables) = running(now);
    state.set_nodes(wanted(&[("a", ProcessFault::Paused), ("b", ProcessFault::Killed)]), now).unwrap();
    report(&mut state, ("a", 1), Some(&paused()), now);
    report(&mut state, ("b", 2), Some(&Status { left: LEASE / 10, ..killed() }), now);
    report(&mut state, ("a", 1), Some(&Status { restarts: 0, ..runs() }), now);
    assert_eq!(observed_suspension(&mut state, "a", now), None);
    // The agent of b has disconnected, so its lease cannot be renewed.
    state.leave("b", 2);
    assert_eq!(observed_suspension(&mut state, "b", now + LEASE / 20), Some(ProcessFault::Killed));
    assert_eq!(observed_suspension(&mut state, "b", now + LEASE / 10), None);
}

/// A fault follows the node to its new pod.
#[test]
fn the_successor_of_a_suspended_nodes_pod_gets_the_suspension_before_the_node_starts() {
    let now = Instant::now();
    let (mut state, _) = running(now);
    state.set_nodes(wanted(&[("a", ProcessFault::Killed)]), now).unwrap();
    report(&mut state, ("a", 1), Some(&Status { restarts: 3, ..killed() }), now);
    let members = vec![member("a", "ua2", 4), member("b", "ub", 2), member("c", "uc", 3)];
    state.set_members(members, now);
    // No pod is running, and the suspension has not expired.
    let node = state.observed_nodes(now)["a"].clone();
    assert_eq!(node.merge(pod(NodeState::Starting)).suspension, Some(ProcessFault::Killed));
    let (stream, tables) = state.join("a", newcomer("a", "ua2", 4), now).unwrap();
    assert_eq!(sent_suspension(&tables), Some((ProcessFault::Killed, LEASE)));
    report(&mut state, ("a", stream), None, now);
    let started = state.observed_nodes(now)["a"].merge(pod(NodeState::Running));
    assert_eq!(
        (started.state, started.suspension),
        (NodeState::Starting, Some(ProcessFault::Killed)),
        "only the shim runs"
    );
    report(&mut state, ("a", stream), Some(&Status { state: State::Starting, pid: None, ..killed() }), now);
    assert_eq!(observed_suspension(&mut state, "a", now), Some(ProcessFault::Killed));
    // The new shim counts from zero, but the total must not decrease.
    state.set_nodes(wanted(&[]), now).unwrap();
    report(&mut state, ("a", stream), Some(&Status { restarts: 1, ..runs() }), now);
    assert_eq!(state.observed_nodes(now)["a"].merge(pod(NodeState::Running)).restarts, 1 + 3 + 1);
}

#[test]
fn a_restarted_agent_releases_no_node() {
    let now = Instant::now();
    let (mut state, _tables) = running(now);
    state.set_nodes(wanted(&[("a", ProcessFault::Paused)]), now).unwrap();
    report(&mut state, ("a", 1), Some(&paused()), now);
    let again = Newcomer { boot: 2, ..newcomer("a", "ua", 1) };
    let (stream, tables) = state.join("a", again, now).unwrap();
    assert_eq!(sent_suspension(&tables), Some((ProcessFault::Paused, LEASE)));
    // The new agent has not connected to the shim yet.
    report(&mut state, ("a", stream), None, now);
    let status = state.observed_nodes(now)["a"].merge(pod(NodeState::Running));
    assert_eq!(
        (status.state, status.paused, status.suspension),
        (NodeState::Running, true, Some(ProcessFault::Paused))
    );
}

/// The first call adopts what the previous leader left in force.
#[test]
fn a_new_leader_adopts_suspensions_before_it_sends_any_table() {
    let now = Instant::now();
    let mut state = TestnetState::new(8, 1);
    state.set_members(vec![member("a", "ua", 1)], now);
    let (stream, tables) = state.join("a", newcomer("a", "ua", 1), now).unwrap();
    state.set_cuts(Vec::new(), now).unwrap();
    state.set_links(LinksRequest::default(), now).unwrap();
    state.set_settings((Settings::new(), LEASE), now).unwrap();
    assert!(tables.borrow().is_none());
    let (before, awaited) = state.set_nodes(wanted(&[("a", ProcessFault::Killed)]), now).unwrap();
    assert_eq!((before, sent_suspension(&tables)), (None, Some((ProcessFault::Killed, LEASE))));
    assert_eq!(state.unconfirmed(&awaited, now).len(), 2, "the table and the hold");
    report(&mut state, ("a", stream), Some(&killed()), now);
    assert_eq!(observed_suspension(&mut state, "a", now), Some(ProcessFault::Killed));
}

#[derive(Debug)]
struct NeverAnswers;

#[async_trait::async_trait]
impl TokenReviewer for NeverAnswers {
    async fn review(&self, _: &str) -> Result<PodIdentity, ReviewError> {
        std::future::pending().await
    }
}

#[tokio::test]
async fn a_node_that_was_killed_by_hand_is_released_at_once_and_faults_stay() {
    let now = Instant::now();
    let (mut state, tables) = running(now);
    state.set_nodes(wanted(&[("b", ProcessFault::Paused)]), now).unwrap();
    report(&mut state, ("b", 2), Some(&paused()), now);
    let hub = TableHub::new(std::sync::Arc::new(NeverAnswers));
    hub.lead(7);
    let links = hub.testnet("ns", "net").unwrap();
    links.with(|testnet| *testnet = state).unwrap();

    let shim = async {
        let mut table = tables[0].clone();
        table.wait_for(|table| table.as_ref().is_some_and(|table| table.hold.is_some())).await.unwrap();
        assert_eq!(sent_suspension(&tables[0]).map(|(fault, _)| fault), Some(ProcessFault::Killed));
        links.with(|testnet| report(testnet, ("a", 1), Some(&killed()), Instant::now())).unwrap();
    };
    let (ended, ()) = tokio::join!(links.kill("a"), shim);
    ended.unwrap();
    assert_eq!(
        (sent_suspension(&tables[0]), sent_suspension(&tables[1]).map(|(fault, _)| fault)),
        (None, Some(ProcessFault::Paused))
    );
}

fn report_listener(state: &mut TestnetState, evidence: &Evidence, now: Instant) {
    let message = wire::AgentReport { interposer: evidence.encode().into(), ..wire::AgentReport::default() };
    state.report("a", 1, message, now);
}

#[test]
fn a_power_loss_needs_a_listener_and_is_in_force_once_the_node_is_down() {
    let now = Instant::now();
    let (mut state, tables) = running(now);
    let fault = ProcessFault::PoweredOff { torn_seed: None };
    let refusal = state.set_nodes(wanted(&[("a", fault)]), now).unwrap_err().to_string();
    assert!(refusal.contains("`spec.interpose.disk`"), "{refusal}");
    assert_eq!(sent_suspension(&tables[0]), None);

    report_listener(&mut state, &Evidence::default(), now);
    let (_, awaited) = state.set_nodes(wanted(&[("a", fault)]), now).unwrap();
    for (process, unconfirmed) in [(State::Running, 1), (State::Killed(9), 0)] {
        report(
            &mut state,
            ("a", 1),
            Some(&Status { state: process, suspension: Some(fault), ..killed() }),
            now,
        );
        assert_eq!(state.unconfirmed(&awaited, now).len(), unconfirmed);
    }
}

#[test]
fn the_evidence_of_listeners_outlasts_the_container_and_the_agent() {
    let now = Instant::now();
    let (mut state, _tables) = running(now);
    let evidence = Evidence { power_losses: 3, ..Evidence::default() };
    report_listener(&mut state, &evidence, now);
    state.join("a", Newcomer { boot: 2, ..newcomer("a", "ua", 1) }, now).unwrap();
    let a = state.observed_nodes(now)["a"].merge(pod(NodeState::Exited { code: Some(1), signal: None }));
    assert_eq!(a.runs.interposed, Some(evidence));
}
