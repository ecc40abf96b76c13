//! Faults that kill, stop or pause nodes: the requests to the backend, and their proof.
//!
//! Two independent sources must agree. The backend reports the state of the process according to the kernel,
//! and the observer reports whether the node answers. The fault is not proven while a killed or paused node
//! still answers.

use std::collections::BTreeMap;

use netsplit_backend::{CutState, NodeState, NodeStatus, NodeSuspension, ProcessFault, Proof};
use netsplit_observe::NodeView;
use netsplit_plan::{NodeFault, SuspensionFault, seed_of};

use super::{Entries, Fault, evidence::evidence, interposed, joins, processes, upgrades};
use crate::unix_ms;

/// A node counts as silent after this time without an answer. It is polled twice within this time.
const SILENT_MS: u64 = 1_000;
/// The lower bound on that time for short faults, which must be proven before they end.
const LEAST_SILENT_MS: u64 = 650;

/// How long a node that should be paused may be seen running after another fault has kept it down. Such a
/// node is first started, and then paused.
const STOPPING_MS: u64 = 1_000;

/// The nodes of a pause that are not paused yet, because another fault keeps or kept them down. Each node
/// maps to the time at which it was first seen released.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stopping(BTreeMap<String, Option<u64>>);

impl Stopping {
    fn see(&mut self, status: &NodeStatus, now_ms: u64) {
        if status.suspension.is_some_and(ProcessFault::is_down) {
            self.0.insert(status.name.clone(), None);
        } else if let Some(released_ms) = self.0.get_mut(&status.name)
            && (status.paused || now_ms > *released_ms.get_or_insert(now_ms) + STOPPING_MS)
        {
            self.0.remove(&status.name);
        }
    }

    fn contains(&self, node: &str) -> bool {
        self.0.contains_key(node)
    }
}

/// Returns the suspensions of whole nodes that the faults require. `seed` is the testnet's.
pub(super) fn suspensions(entries: &Entries, seed: u64) -> Vec<NodeSuspension> {
    let mut suspensions = Vec::new();
    for fault in &entries.active {
        let Some(effect) = fault.effect.process().filter(|effect| effect.process.is_none()) else { continue };
        for node in &effect.nodes {
            let fault = if effect.is_torn {
                ProcessFault::PoweredOff { torn_seed: Some(torn_seed(seed, &fault.name, node)) }
            } else if let Some(after_ms) = effect.kill_after_ms {
                ProcessFault::Interrupted { after_ms }
            } else {
                process_fault(effect.what)
            };
            suspensions.push(NodeSuspension { node: node.clone(), fault });
        }
    }
    let exposed = entries.healed.iter().flat_map(|fault| fault.aftermath.nodes());
    suspensions
        .extend(exposed.map(|node| NodeSuspension { node: node.clone(), fault: ProcessFault::MayExit }));
    suspensions
}

/// Returns a seed of 32 bits, which every reader of JSON can represent.
fn torn_seed(testnet_seed: u64, fault: &str, node: &str) -> u64 {
    seed_of(&format!("{testnet_seed} {fault} {node}")) >> 32
}

/// Returns whether a fault keeps the node from running. A failing disk does so only once the node has exited.
pub(super) fn is_suspended(status: &NodeStatus) -> bool {
    status
        .suspension
        .is_some_and(|fault| fault != ProcessFault::MayExit || status.state != NodeState::Running)
}

pub(super) fn process_fault(what: NodeFault) -> ProcessFault {
    match what {
        NodeFault::Pause => ProcessFault::Paused,
        NodeFault::FullDisk | NodeFault::Join => ProcessFault::Failed,
        NodeFault::Restart | NodeFault::Upgrade | NodeFault::Leave => ProcessFault::Ended,
        NodeFault::Kill => ProcessFault::Killed,
        NodeFault::PowerOff => ProcessFault::PoweredOff { torn_seed: None },
        NodeFault::FailingDisk => ProcessFault::MayExit,
    }
}

/// Judges faults by the observed state of their nodes, and returns the ids of expired faults.
pub(super) fn judge_nodes(entries: &mut Entries, nodes: &[NodeStatus], views: &[NodeView]) -> Vec<String> {
    let now_ms = unix_ms();
    let seen = Seen { nodes, views, now_ms, silent_ms: SILENT_MS };
    let wanted = processes::suspensions(&entries.active);
    for fault in entries.active.iter_mut().chain(&mut entries.healed).filter(|fault| !fault.is_open()) {
        upgrades::take(fault, nodes, views);
        crate::kubelet_waits::update(fault, nodes);
        processes::take(fault, nodes, &wanted);
        interposed::note_power_losses(fault, nodes);
    }
    let mut expired = Vec::new();
    for fault in &mut entries.active {
        note_crashes(fault, nodes);
        let Some(suspension) = of_whole_nodes(fault) else { continue };
        if let Some(node) = seen.released(&suspension) {
            fault.violate(format!("its lease ended before it was renewed: {node} was released"));
            expired.push(fault.id.clone());
            continue;
        }
        let since_ms = fault.applied_at_ms.unwrap_or(now_ms);
        let lasts_ms = fault.until.map_or(u64::MAX, |(_, until_ms)| until_ms.saturating_sub(since_ms));
        let seen = Seen { silent_ms: (lasts_ms / 2).clamp(LEAST_SILENT_MS, SILENT_MS), ..seen };
        for status in nodes
            .iter()
            .filter(|status| suspension.what == NodeFault::Pause && suspension.nodes.contains(&status.name))
        {
            fault.stopping.see(status, now_ms);
        }
        let is_settled = |node: &str| fault.was_proven && !fault.stopping.contains(node);
        let (proof, measured) = seen.judge(&suspension, since_ms, is_settled);
        fault.measured = measured;
        let proof = interposed::require_power_losses(fault, nodes, proof);
        let proof = joins::require_offers(fault, proof);
        fault.take(evidence(fault, CutState::Active, proof));
    }
    for fault in entries.healed.iter_mut().filter(|fault| !fault.is_open()) {
        let Some(suspension) = of_whole_nodes(fault) else { continue };
        let proof = seen.judge_resumed(&suspension);
        let state = if proof.is_proven() { CutState::Open } else { CutState::Healing };
        fault.evidence = Some(evidence(fault, state, proof));
    }
    expired
}

/// Records the nodes that crashed while this fault shut them down. No such crash is missed, because a fault
/// is not proven before its nodes are seen to be down.
fn note_crashes(fault: &mut Fault, nodes: &[NodeStatus]) {
    let Some(effect) =
        fault.effect.process().filter(|effect| process_fault(effect.what) == ProcessFault::Ended)
    else {
        return;
    };
    // The node may have crashed at its halt. Only its recorded exit tells that from a crash in the shutdown.
    // The same goes for a crash while only one of its processes is shut down.
    if effect.is_at_halt || effect.process.is_some() {
        return;
    }
    for status in nodes.iter().filter(|status| status.state.is_crash() && effect.nodes.contains(&status.name))
    {
        fault.crashes.entry(status.name.clone()).or_insert_with(|| crate::exits::status(&status.state));
    }
}

/// Returns the fault's suspension if it affects whole nodes. Upgrades, failing disks and faults of single
/// processes are excluded, because they have their own proofs.
fn of_whole_nodes(fault: &Fault) -> Option<SuspensionFault<String>> {
    fault
        .effect
        .process()
        .filter(|effect| effect.process.is_none() && effect.to.is_none() && effect.failure.is_none())
        .cloned()
}

struct Seen<'a> {
    nodes: &'a [NodeStatus],
    views: &'a [NodeView],
    now_ms: u64,
    /// How long a node must not answer to count as silent.
    silent_ms: u64,
}

impl Seen<'_> {
    fn status(&self, node: &str) -> Option<&NodeStatus> {
        self.nodes.iter().find(|status| status.name == node)
    }

    /// Returns a node of the fault that the backend does not keep suspended.
    fn released<'h>(&self, suspension: &'h SuspensionFault<String>) -> Option<&'h str> {
        let is_free = |node: &&String| self.status(node).is_none_or(|status| status.suspension.is_none());
        suspension.nodes.iter().find(is_free).map(String::as_str)
    }

    /// Returns whether every node is in the state that a fault applied at `since_ms` requires, and a
    /// description of what was observed.
    fn judge(
        &self,
        suspension: &SuspensionFault<String>,
        since_ms: u64,
        is_settled: impl Fn(&str) -> bool,
    ) -> (Proof, String) {
        let mut unproven = None;
        for node in &suspension.nodes {
            match self.judge_one(node, suspension.what, since_ms) {
                Proof::Proven => {}
                // Until the node has settled, its process may still be exiting or pausing.
                Proof::Violated(what) if is_settled(node) => return (Proof::Violated(what), String::new()),
                Proof::Unproven(what) | Proof::Violated(what) => drop(unproven.get_or_insert(what)),
            }
        }
        (unproven.map_or(Proof::Proven, Proof::Unproven), self.describe(suspension))
    }

    /// Describes the evidence of a proven fault.
    fn describe(&self, suspension: &SuspensionFault<String>) -> String {
        if suspension.ends_processes() {
            let down =
                format!("{}: no process, no stream of blocks, and no answer", suspension.nodes.join(", "));
            return match suspension.kill_after_ms {
                Some(_) => format!("{down}; {}", self.describe_kills(&suspension.nodes)),
                None => down,
            };
        }
        let is_kept_down = |node: &&str| {
            self.status(node).and_then(|status| status.suspension).is_some_and(ProcessFault::is_down)
        };
        let (down, paused): (Vec<&str>, Vec<&str>) =
            suspension.nodes.iter().map(String::as_str).partition(is_kept_down);
        [(paused, "stopped, as the kernel reports, and no answer"), (down, "kept down by another fault")]
            .into_iter()
            .filter(|(nodes, _)| !nodes.is_empty())
            .map(|(nodes, evidence)| format!("{}: {evidence}", nodes.join(", ")))
            .collect::<Vec<_>>()
            .join("; ")
    }

    /// Says which shutdowns were cut short. A node's exits are those since its last start.
    fn describe_kills(&self, nodes: &[String]) -> String {
        let was_hit = |node: &&str| {
            self.status(node).into_iter().flat_map(crate::exits::of).any(|one| one.exit.cause.is_kill())
        };
        let hit: Vec<&str> = nodes.iter().map(String::as_str).filter(was_hit).collect();
        if hit.is_empty() {
            "the shutdown ended without SIGKILL".to_owned()
        } else {
            format!("SIGKILL hit the shutdown of {}", hit.join(", "))
        }
    }

    fn judge_one(&self, node: &str, what: NodeFault, since_ms: u64) -> Proof {
        let (Some(status), Some(view)) =
            (self.status(node), self.views.iter().find(|view| view.name == node))
        else {
            return Proof::Unproven(format!("{node} is not observed"));
        };
        let is_running = status.state == NodeState::Running;
        if what == NodeFault::Pause {
            if status.suspension.is_some_and(ProcessFault::is_down) {
                // Another fault has stopped the process, or has resumed it so that it can exit.
                return Proof::Proven;
            }
            if !is_running {
                return Proof::Violated(format!("{node} should be paused, but is down: {}", status.state));
            }
            if !status.paused {
                return Proof::Violated(format!("{node} should be paused, but its process is not stopped"));
            }
        } else if is_running {
            return Proof::Violated(format!("{node} should be down, but its process runs"));
        } else if view.following {
            return Proof::Unproven(format!("{node} has no process, but still streams blocks"));
        }
        let silent_ms = self.now_ms.saturating_sub(view.answered_at_ms.unwrap_or_default().max(since_ms));
        if view.asked_at_ms > view.answered_at_ms && silent_ms >= self.silent_ms {
            Proof::Proven
        } else {
            Proof::Unproven(format!(
                "{node} has been silent for {silent_ms} of the required {} ms",
                self.silent_ms
            ))
        }
    }

    /// Checks whether the nodes of a healed fault are running again, except those that another fault has
    /// suspended.
    fn judge_resumed(&self, suspension: &SuspensionFault<String>) -> Proof {
        let is_wrong = |node: &&String| {
            self.status(node).is_none_or(|status| {
                status.suspension.is_none() && (status.state != NodeState::Running || status.paused)
            })
        };
        match suspension.nodes.iter().find(is_wrong) {
            None => Proof::Proven,
            Some(node) => Proof::Unproven(format!("{node} has not resumed yet")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SINCE: u64 = 100_000;

    /// Returns the proof of a fault on node `a-0`, `after_ms` after the fault was applied.
    fn seen(status: &NodeStatus, view: &NodeView, what: NodeFault, after_ms: u64, was_proven: bool) -> Proof {
        let suspension = SuspensionFault::new(what, vec!["a-0".to_owned()]);
        let (nodes, views) = (std::slice::from_ref(status), std::slice::from_ref(view));
        Seen { nodes, views, now_ms: SINCE + after_ms, silent_ms: SILENT_MS }
            .judge(&suspension, SINCE, |_| was_proven)
            .0
    }

    fn killed() -> NodeStatus {
        NodeStatus {
            name: "a-0".to_owned(),
            state: NodeState::Exited { code: None, signal: Some(9) },
            pid: Some(7),
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            restarts: 0,
            paused: false,
            suspension: Some(ProcessFault::Killed),
            runs: netsplit_backend::Runs::default(),
        }
    }

    fn paused() -> NodeStatus {
        NodeStatus {
            state: NodeState::Running,
            paused: true,
            suspension: Some(ProcessFault::Paused),
            ..killed()
        }
    }

    fn silent() -> NodeView {
        NodeView {
            name: "a-0".to_owned(),
            answered_at_ms: Some(SINCE - 10),
            asked_at_ms: Some(SINCE + 490),
            ..NodeView::default()
        }
    }

    #[test]
    fn torn_writes_differ_by_testnet_occurrence_and_node() {
        let seeds = [(1, "off/1", "a-0"), (2, "off/1", "a-0"), (1, "off/2", "a-0"), (1, "off/1", "a-1")];
        let seeds = seeds.map(|(seed, fault, node)| torn_seed(seed, fault, node));
        assert_eq!(std::collections::BTreeSet::from(seeds).len(), 4);
    }

    #[test]
    fn a_kill_is_proven_by_no_process_no_stream_and_silence() {
        let judge =
            |status: &NodeStatus, view: &NodeView, after| seen(status, view, NodeFault::Kill, after, false);
        assert_eq!(judge(&killed(), &silent(), 1_000), Proof::Proven);
        let unproven = [
            judge(&killed(), &silent(), 999),
            judge(&killed(), &NodeView { following: true, ..silent() }, 2_000),
            judge(&killed(), &NodeView { answered_at_ms: Some(SINCE + 1_500), ..silent() }, 2_000),
            judge(&NodeStatus { state: NodeState::Running, ..killed() }, &silent(), 2_000),
        ];
        assert!(unproven.iter().all(|proof| matches!(proof, Proof::Unproven(_))), "{unproven:?}");
    }

    /// The stream may stay open, since the kernel acknowledges packets for a stopped process.
    #[test]
    fn a_pause_is_proven_by_a_stopped_process_and_silence() {
        let judge = |status: &NodeStatus, view: &NodeView, proven| {
            seen(status, view, NodeFault::Pause, 2_000, proven)
        };
        assert_eq!(judge(&paused(), &NodeView { following: true, ..silent() }, false), Proof::Proven);
        // A call from before the pause is still pending.
        let open = NodeView { answered_at_ms: None, asked_at_ms: Some(SINCE - 5), ..silent() };
        assert_eq!(judge(&paused(), &open, false), Proof::Proven);
        let answered = NodeView { answered_at_ms: silent().asked_at_ms, ..silent() };
        assert!(matches!(judge(&paused(), &answered, false), Proof::Unproven(_)), "it was not called since");
        let runs = NodeStatus { paused: false, ..paused() };
        assert!(matches!(judge(&runs, &silent(), false), Proof::Unproven(_)), "it may still be stopping");
        assert!(
            matches!(judge(&runs, &silent(), true), Proof::Violated(_)),
            "it was resumed by another program"
        );
        assert!(matches!(judge(&killed(), &silent(), true), Proof::Proven), "there is nothing to pause");
        let joins = NodeStatus { suspension: Some(ProcessFault::Failed), ..runs };
        assert!(matches!(judge(&joins, &silent(), true), Proof::Proven), "it has to run in order to end");
        let exited = NodeStatus { suspension: Some(ProcessFault::Paused), ..killed() };
        assert!(matches!(judge(&exited, &silent(), true), Proof::Violated(_)), "it ended by itself");
    }

    #[test]
    fn the_evidence_says_whether_a_kill_has_hit_the_shutdown() {
        let restart = SuspensionFault::new(NodeFault::Restart, vec!["a-0".to_owned()]);
        let restart = SuspensionFault { kill_after_ms: Some(20), ..restart };
        let evidence = |exits: &str| {
            let mut node = killed();
            node.runs.exits = netsplit_backend::decode_exits(exits);
            Seen { nodes: &[node], views: &[], now_ms: SINCE, silent_ms: SILENT_MS }.describe(&restart)
        };
        assert!(evidence("exit 15\n7 9 killed node").ends_with("SIGKILL hit the shutdown of a-0"));
        assert!(evidence("exit 17\n7 0 shutdown node").ends_with("ended without SIGKILL"));
    }

    #[test]
    fn a_pause_does_not_claim_to_have_stopped_a_killed_node() {
        let nodes = [killed(), NodeStatus { name: "a-1".to_owned(), ..paused() }];
        let pause = SuspensionFault::new(NodeFault::Pause, vec!["a-0".to_owned(), "a-1".to_owned()]);
        assert_eq!(
            Seen { nodes: &nodes, views: &[], now_ms: SINCE, silent_ms: SILENT_MS }.describe(&pause),
            "a-1: stopped, as the kernel reports, and no answer; a-0: kept down by another fault"
        );
    }

    #[test]
    fn a_node_that_another_fault_releases_has_a_moment_to_stop() {
        let runs = NodeStatus { paused: false, ..paused() };
        let is_stopping_after = |statuses: &[(&NodeStatus, u64)]| {
            let mut stopping = Stopping::default();
            for (status, now_ms) in statuses {
                stopping.see(status, *now_ms);
            }
            stopping.contains("a-0")
        };
        assert!(is_stopping_after(&[(&killed(), 0), (&runs, 5_000), (&runs, 6_000)]));
        assert!(!is_stopping_after(&[(&killed(), 0), (&runs, 5_000), (&runs, 6_001)]));
        assert!(!is_stopping_after(&[(&killed(), 0), (&paused(), 100), (&runs, 200)]), "it was resumed");
    }

    #[test]
    fn a_node_that_the_backend_no_longer_suspends_was_released() {
        let free = NodeStatus { suspension: None, ..killed() };
        let suspension = SuspensionFault::new(NodeFault::Kill, vec!["a-0".to_owned()]);
        let of = |nodes: &[NodeStatus]| {
            let seen = Seen { nodes, views: &[], now_ms: SINCE, silent_ms: SILENT_MS };
            (seen.released(&suspension).map(str::to_owned), seen.judge_resumed(&suspension).is_proven())
        };
        assert_eq!(of(&[killed()]), (None, true), "another fault holds it");
        assert_eq!(
            of(std::slice::from_ref(&free)),
            (Some("a-0".to_owned()), false),
            "it has not resumed yet"
        );
        assert_eq!(of(&[NodeStatus { state: NodeState::Running, ..free }]), (Some("a-0".to_owned()), true));
    }
}
