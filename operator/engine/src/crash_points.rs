//! Sends a run's crash points to the nodes' listeners, and passes their reports to the state machine.

mod listing;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use netsplit_backend::{
    Backend, BackendError, Evidence, NodeStatus,
    interposer::points::{self, Orders, Point, Stage, Tally},
};
use netsplit_outcome::{ListedPoints, RunOutcome};
use netsplit_plan::{
    experiment::{
        ArmedPoint, CallTally, DiskCall, Observed, PointObserved, PointStage, Problem, Reason, State,
    },
    seed_of,
};
use netsplit_spec::{CallKind, CrashPhase};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    Session,
    collectors::{Collector, Snapshot},
    faults::RENEWALS,
};

/// The orders of all runs on a testnet, by run and by node. A listener has only one set of orders.
#[derive(Debug)]
pub(crate) struct OrderBook {
    backend: Arc<dyn Backend>,
    lease: Duration,
    by_run: Mutex<BTreeMap<String, BTreeMap<String, Orders>>>,
}

impl OrderBook {
    pub fn new(backend: Arc<dyn Backend>, lease: Duration) -> Self {
        Self { backend, lease, by_run: Mutex::default() }
    }

    /// Replaces the orders of one run, and renews the lease of each node that they concern or have concerned.
    fn set(&self, run: &str, own: BTreeMap<String, Orders>) -> Result<(), BackendError> {
        let mut by_run = self.by_run.lock();
        let mut nodes: BTreeSet<String> = by_run.remove(run).unwrap_or_default().into_keys().collect();
        nodes.extend(own.keys().cloned());
        by_run.extend((!own.is_empty()).then(|| (run.to_owned(), own)));
        let merged = |node: String| {
            let all = || by_run.values().filter_map(|orders| orders.get(&node));
            let points = all().flat_map(|orders| orders.points.iter().cloned()).collect();
            let survey = all().find_map(|orders| orders.survey);
            (node, Orders { points, survey })
        };
        self.backend.set_crash_points(&nodes.into_iter().map(merged).collect(), self.lease)
    }
}

/// Disarms the run's points when it is dropped.
pub(crate) struct CrashPoints<'a> {
    book: &'a OrderBook,
    run: &'a str,
    /// The latest orders, or `None` before the first step.
    sent: Option<(BTreeMap<String, Orders>, Instant)>,
    listed: Vec<ListedPoints>,
}

impl<'a> CrashPoints<'a> {
    pub fn new(session: &'a Session, run: &'a str) -> Self {
        Self { book: &session.order_book, run, sent: None, listed: Vec::new() }
    }

    /// Returns an id that is the same for an operator that takes the run over.
    fn id(&self, state: &State, fault: usize) -> u64 {
        seed_of(&format!("{} {} {fault}", self.run, state.started_ms()))
    }

    fn orders(&self, snapshot: &Snapshot<'_>, state: &State) -> BTreeMap<String, Orders> {
        let valid = snapshot.valid;
        let mut all: BTreeMap<String, Orders> = BTreeMap::new();
        // Each new node waits for its first orders, even if they are empty.
        if snapshot.session.spec.interpose.first_start || valid.lists_crash_points {
            for (node, name) in valid.nodes.iter().enumerate() {
                let survey = valid.lists_crash_points.then(|| listing::survey(snapshot, state, node));
                all.insert(name.clone(), Orders { points: Vec::new(), survey });
            }
        }
        for ArmedPoint { fault, node, process, point, is_closed } in state.armed_points() {
            all.entry(valid.nodes[node].clone()).or_default().points.push(Point {
                id: self.id(state, fault),
                phase: listener_phase(point.phase),
                call: listener_call(point.call),
                pattern: point.pattern().to_owned(),
                count: point.count().into(),
                process: process.map(str::to_owned),
                is_closed,
            });
        }
        all
    }
}

impl Collector for CrashPoints<'_> {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        for ArmedPoint { fault, node, .. } in state.armed_points() {
            let evidence = snapshot.interposed.get(node).and_then(Option::as_ref);
            observed
                .points
                .extend(evidence.and_then(|it| observe(it, self.id(state, fault))).map(|seen| (fault, seen)));
        }
        let orders = self.orders(snapshot, state);
        let is_due = self.sent.as_ref().map_or(!orders.is_empty(), |(sent, at)| {
            *sent != orders || (!orders.is_empty() && at.elapsed() >= self.book.lease / RENEWALS)
        });
        if is_due {
            self.sent = Some((orders.clone(), Instant::now()));
            if let Err(error) = self.book.set(self.run, orders) {
                let text = format!("{:#}", anyhow::Error::from(error));
                observed.spoiled.get_or_insert(Problem::new(Reason::FaultNotApplied, text));
            }
        }
    }

    fn finish(&mut self, nodes: &[NodeStatus]) {
        let is_listing =
            self.sent.iter().flat_map(|(sent, _)| sent.values()).any(|orders| orders.survey.is_some());
        self.listed = nodes.iter().filter(|_| is_listing).filter_map(listing::points_of).collect();
    }

    fn report(&self, _: &Session, outcome: &mut RunOutcome) {
        outcome.crash_points.clone_from(&self.listed);
    }
}

impl Drop for CrashPoints<'_> {
    fn drop(&mut self) {
        if self.sent.is_some()
            && let Err(error) = self.book.set(self.run, BTreeMap::new())
        {
            tracing::warn!(%error, "cannot disarm the crash points; they expire with their lease");
        }
    }
}

fn observe(evidence: &Evidence, id: u64) -> Option<PointObserved> {
    if evidence.unsupported.is_some() {
        let stage = PointStage::Unsupported;
        return Some(PointObserved { stage, calls: 0, held: None, earlier: Vec::new(), similar: Vec::new() });
    }
    let report = evidence.status.crash.points.iter().find(|report| report.id == id)?;
    let tally = |Tally { call, count }: &Tally| CallTally { call: disk_call(call), count: *count };
    Some(PointObserved {
        stage: match report.stage {
            Stage::Late => PointStage::Late,
            Stage::Lapsed => PointStage::Lapsed,
            Stage::Counting => PointStage::Counting,
            Stage::Held => PointStage::Held,
            Stage::Crashed => PointStage::Crashed,
            Stage::Closed => PointStage::Closed,
        },
        calls: report.calls,
        held: report.held.as_ref().map(disk_call),
        earlier: report.earlier.iter().map(tally).collect(),
        similar: report.similar.iter().map(tally).collect(),
    })
}

fn disk_call(points::DiskCall { process, kind, path, to }: &points::DiskCall) -> DiskCall {
    let call = match kind {
        points::CallKind::Create => CallKind::Create,
        points::CallKind::Write => CallKind::Write,
        points::CallKind::Sync => CallKind::Sync,
        points::CallKind::Truncate => CallKind::Truncate,
        points::CallKind::Rename => CallKind::Rename,
        points::CallKind::Remove => CallKind::Remove,
        points::CallKind::Mkdir => CallKind::Mkdir,
    };
    DiskCall { process: process.clone(), call, path: path.clone(), to: to.clone() }
}

fn listener_call(call: CallKind) -> points::CallKind {
    match call {
        CallKind::Create => points::CallKind::Create,
        CallKind::Write => points::CallKind::Write,
        CallKind::Sync => points::CallKind::Sync,
        CallKind::Truncate => points::CallKind::Truncate,
        CallKind::Rename => points::CallKind::Rename,
        CallKind::Remove => points::CallKind::Remove,
        CallKind::Mkdir => points::CallKind::Mkdir,
    }
}

fn listener_phase(phase: CrashPhase) -> points::Phase {
    match phase {
        CrashPhase::FirstStart => points::Phase::FirstStart,
        CrashPhase::Running => points::Phase::Running,
        CrashPhase::Shutdown => points::Phase::Shutdown,
        CrashPhase::Start => points::Phase::Start,
        CrashPhase::Join => points::Phase::Join,
    }
}
