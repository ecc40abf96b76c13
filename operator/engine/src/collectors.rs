//! The collectors, each of which observes one aspect of a run other than the nodes' blocks and the faults.

use std::{collections::BTreeSet, sync::Arc};

use netsplit_backend::{Evidence, NodeStatus};
use netsplit_load::LoadReport;
use netsplit_observe::NodeView;
use netsplit_outcome::RunOutcome;
use netsplit_plan::experiment::{
    Accepted, BranchBlock, FaultState, LoadObserved, Observed, OtherFault, Phase, Problem, Reason, State,
    recording::Aim,
};
use netsplit_spec::{Feature, ValidExpectation, ValidExperiment};

use crate::{
    Session,
    attacks::Attacks,
    audit::Audit,
    cost::Meter,
    cpu_waits::CpuWaits,
    download::ActiveDownload,
    earlier_blocks::EarlierBlocks,
    earlier_shutdowns::EarlierShutdowns,
    faults::Fault,
    forks::{FINALS, Tree, branch},
    honest_peer,
    memory::PeakMemory,
    standing::LiveSelectors,
};

/// One observation of the testnet, which all collectors share.
pub(crate) struct Snapshot<'a> {
    pub session: &'a Arc<Session>,
    pub valid: &'a ValidExperiment,
    /// The state of each node, in the order of the plan's nodes.
    pub views: Vec<NodeView>,
    /// The report of the testnet's own load, if an expectation needs it.
    pub load: Option<LoadReport>,
    pub accepted: Option<Accepted>,
    /// The evidence of each node's listeners, in the same order. The list is empty without `interpose`.
    pub interposed: Vec<Option<Evidence>>,
}

impl<'a> Snapshot<'a> {
    pub async fn take(session: &'a Arc<Session>, valid: &'a ValidExperiment) -> Self {
        let is_about_load = |expected: &ValidExpectation| {
            matches!(expected, ValidExpectation::Latency(_) | ValidExpectation::Throughput { .. })
        };
        // A report iterates over all pending transfers, and its histograms are stored with the state, so
        // request one only if it is needed.
        let load = if valid.expect.iter().any(is_about_load) { session.load.report().await } else { None };
        let accepted = session.load.accepted().await;
        let interposed = crate::listeners::evidence(session).await;
        Self { session, valid, load, accepted, interposed, views: session.views() }
    }

    /// Returns the honest nodes whose blocks are being followed.
    pub fn honest(&self) -> Vec<&NodeView> {
        let nodes = self.views.iter().zip(&self.session.plan.nodes);
        nodes.filter(|(view, node)| view.following && node.is_honest()).map(|(view, _)| view).collect()
    }
}

pub(crate) trait Collector: Send {
    /// Adds this collector's observations to `observed`. It is called before each step.
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed);

    /// Returns the calls of [`State::aim`] that the last `collect` made. A collector must not change the state
    /// in any other way, because a replay of the run could not repeat that.
    fn take_aims(&mut self) -> Vec<Aim> {
        Vec::new()
    }

    /// Receives the nodes' statuses once, between the verdict and the report.
    fn finish(&mut self, _nodes: &[NodeStatus]) {}

    /// Adds the data that only appears in the report.
    fn report(&self, _session: &Session, _outcome: &mut RunOutcome) {}
}

/// Returns the collectors of a run.
pub(crate) fn all<'a>(session: &'a Session, valid: &'a ValidExperiment) -> Vec<Box<dyn Collector + 'a>> {
    vec![
        Box::new(Notes),
        Box::new(EarlierShutdowns),
        Box::new(crate::genesis::LateNodes),
        Box::new(crate::reconnect::Reconnections(session.reconnections.subscribe())),
        Box::new(FailingHooks::default()),
        Box::new(crate::kubelet_waits::KubeletWaits::default()),
        Box::new(crate::listeners::Listeners::default()),
        Box::new(crate::crash_points::CrashPoints::new(session, &valid.name)),
        Box::new(Load),
        Box::new(crate::background::CallsOfRun::default()),
        Box::new(UnusableAnswers),
        Box::new(crate::load_script::UnderLoadScript),
        Box::<EarlierBlocks>::default(),
        Box::new(OtherFaults),
        Box::new(HonestPeers),
        Box::<crate::validators::Validators>::default(),
        Box::new(Attacks::default()),
        Box::new(LiveSelectors::new(session, valid)),
        Box::new(Tree::default()),
        Box::new(Meter::default()),
        Box::new(PeakMemory::default()),
        Box::new(CpuWaits::default()),
        Box::new(Download::default()),
        Box::new(Audit::default()),
        Box::new(BeforeFaults::default()),
    ]
}

/// Adds the Chain's notes to the timeline, at the first step of a run.
struct Notes;

impl Collector for Notes {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        if state.timeline().is_empty() {
            observed.notes.extend_from_slice(&snapshot.session.notes);
        }
    }
}

/// Notes each hook that keeps failing, once for each node. This does not change the verdict, because the
/// node may be refusing the call through a defect of its own.
#[derive(Default)]
struct FailingHooks(BTreeSet<(&'static str, usize)>);

impl Collector for FailingHooks {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        let Some(hooks) = &snapshot.session.extras.hooks else { return };
        for ((hook, node), error) in hooks.persistent_failures() {
            if error.at_ms >= state.started_ms() && self.0.insert((hook, node)) {
                let name = &snapshot.session.plan.nodes[node].name;
                observed.notes.push(format!("`{hook}` keeps failing on {name}: {}", error.text));
            }
        }
    }
}

struct Load;

impl Collector for Load {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, observed: &mut Observed) {
        observed.accepted.clone_from(&snapshot.accepted);
        observed.committed_by_height =
            snapshot.load.as_ref().map_or_default(|load| load.committed_by_height.clone());
        observed.load = snapshot.load.as_ref().map(|load| LoadObserved {
            committed: load.committed,
            failed: load.failed,
            failed_as_intended: load.transactions.failed_as_intended,
            latencies: load.latencies.clone(),
            offered: load.offered,
            not_sent: load.not_sent(),
            throttled: load.throttled(),
            waiting: load.waiting.clone(),
            open_calls: load.open_calls.clone(),
            unread_ms: load.unread_ms,
            slow_failures: load.slow_failures.clone(),
            final_before_answer: load.final_before_answer.clone(),
            due_in_hangs: load.due_in_hangs.clone(),
            lost: load.lost.clone(),
            send_errors: load.send_errors.clone(),
            most_frequent_error: load.most_frequent_error.clone(),
        });
    }
}

/// Invalidates a run if a node gives an unusable answer. An empty or missing value must never count as
/// agreement.
struct UnusableAnswers;

impl Collector for UnusableAnswers {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        // A manual fault says nothing about the chain.
        if snapshot.valid.is_manual || observed.spoiled.is_some() {
            return;
        }
        let counts = |(node, view): &(usize, &NodeView)| {
            view.unusable.as_ref().is_some_and(|complaint| !state.excuses_answer(*node, complaint.at_ms))
        };
        let views: Vec<NodeView> =
            snapshot.views.iter().enumerate().filter(counts).map(|(_, view)| view.clone()).collect();
        let mut complaints = snapshot.session.complaints(&views).into_iter();
        let first =
            complaints.find(|complaint| complaint.is_unusable && complaint.at_ms >= state.started_ms());
        observed.spoiled = first.map(|complaint| Problem::new(Reason::AnswerUnusable, complaint.text));
    }
}

struct OtherFaults;

impl Collector for OtherFaults {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, observed: &mut Observed) {
        let other = |fault: &Fault| {
            let impaired =
                fault.effect.process().filter(|it| it.is_partial()).into_iter().flat_map(|it| &it.nodes);
            Some(OtherFault {
                applied_at_ms: fault.applied_at_ms.filter(|_| fault.owner != snapshot.valid.name)?,
                healed_at_ms: fault.healed_at_ms,
                description: fault.description.clone(),
                impaired: impaired.filter_map(|name| Some(snapshot.session.plan.node(name)?.index)).collect(),
            })
        };
        observed.other_faults = snapshot.session.faults.watch().borrow().iter().filter_map(other).collect();
    }
}

struct HonestPeers;

impl Collector for HonestPeers {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        let mut wanted = BTreeSet::new();
        for expected in &snapshot.valid.expect {
            if let ValidExpectation::HonestPeer { of, .. } = expected {
                wanted.extend(of.iter().map(|node| &snapshot.valid.nodes[*node]));
            }
        }
        if !wanted.is_empty() && observed.spoiled.is_none() {
            observed.spoiled = honest_peer::shared_identity(&snapshot.views);
        }
        // At the end of a run, a node that attackers have isolated need not catch up.
        if state.wants_audit() && snapshot.session.plan.nodes.iter().any(|node| !node.is_honest()) {
            wanted.extend(&snapshot.valid.nodes);
        }
        let mute = observed.nodes.iter().filter(|seen| seen.is_mute);
        let mute: Vec<String> = mute.map(|seen| seen.name.clone()).collect();
        for view in snapshot.views.iter().filter(|view| wanted.contains(&view.name)) {
            if let Some(seen) = observed.nodes.iter_mut().find(|seen| seen.name == view.name) {
                seen.has_honest_peer = honest_peer::has_one(snapshot.session, view, &mute);
            }
        }
    }
}

impl Collector for LiveSelectors<'_> {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        self.take(&snapshot.honest(), state, observed);
    }

    fn take_aims(&mut self) -> Vec<Aim> {
        std::mem::take(&mut self.aims)
    }
}

impl Collector for Tree {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        // Until the run has recorded blocks, the observer may still be following a chain that the nodes have
        // lost.
        if !state.has_blocks() {
            *self = Self::default();
        }
        let chain = snapshot.session.observer().map_or_default(|observer| observer.chain(FINALS));
        observed.branches = self.see(&snapshot.honest(), &chain.blocks);
        if snapshot.valid.expect.iter().any(|expected| matches!(expected, ValidExpectation::Converge { .. }))
        {
            for view in snapshot.honest() {
                let blocks = branch(view).map(|block| BranchBlock { height: block.height, id: block.id.0 });
                if let Some(seen) = observed.nodes.iter_mut().find(|seen| seen.name == view.name) {
                    seen.branch = blocks.collect();
                    seen.branch_asked_at_ms = view.answered_at_ms;
                }
            }
        }
    }

    fn report(&self, session: &Session, outcome: &mut RunOutcome) {
        outcome.mining = self.outcome(&session.plan, &session.identities);
    }
}

impl Collector for Meter {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, _: &mut Observed) {
        self.see(&snapshot.views);
    }

    fn report(&self, _: &Session, outcome: &mut RunOutcome) {
        outcome.cost = self.cost();
    }
}

/// Runs the expected download, which begins after the baseline.
#[derive(Default)]
struct Download(Option<ActiveDownload>);

impl Collector for Download {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        if !state.awaits_download() {
            self.0 = None;
        } else if state.phase().is_after_baseline() {
            observed.downloaded =
                self.0.get_or_insert_with(|| ActiveDownload::start(snapshot.session, snapshot.valid)).news();
        }
    }
}

/// The nodes as they were before the first fault, or the first exit.
#[derive(Default)]
struct BeforeFaults(Option<Vec<NodeView>>);

impl Collector for BeforeFaults {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, _: &mut Observed) {
        let watched = |views: &[NodeView]| views.iter().filter(|view| view.following).count();
        let has_lost_nodes =
            self.0.as_deref().is_some_and(|before| watched(&snapshot.views) < watched(before));
        // A crash in a first start is over before the nodes have connected.
        let is_calm = state.faults().all(FaultState::is_in_first_start);
        if state.phase() == Phase::Pending || (is_calm && !has_lost_nodes) {
            self.0 = Some(snapshot.views.clone());
        }
    }

    fn report(&self, session: &Session, outcome: &mut RunOutcome) {
        let reports_peers = session.spec.capabilities().has(Feature::Peers);
        outcome.graph =
            self.0.as_ref().filter(|_| reports_peers).map(|views| crate::graph::of(&session.plan, views));
    }
}
