//! The last step of reconciling a testnet: writes the observations into its status whenever they change.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::ObjectReference;
use kube::{Api, runtime::events::EventType};
use netsplit_backend::NodeState;
use netsplit_backend_kubernetes::{KubernetesBackend, Trouble, Troubles};
use netsplit_engine::{
    Session,
    links::{LinkSummary, SeenLink},
    unix_ms,
};
use netsplit_observe::NodeView;
use netsplit_outcome::Ran;
use netsplit_plan::Hang;
use netsplit_spec::crd::{
    Condition, LinkStatus, LinksStatus, Progress, Testnet, TestnetStatus, set_condition, set_progress,
};
use netsplit_spec::crd::{HangStatus, SoftwareStatus};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior},
};

use super::{
    chain_copy::ChainCopies,
    conditions,
    expressions::ExpressionErrors,
    facts::Facts,
    nodes::{History, Seen},
    outdated,
    refusal::{self, Refusal},
    validate::Valid,
};
use crate::{NO_FIRST_BLOCK, NODES_NOT_LISTENING, PODS_RUN_OTHER_SPEC, PODS_UP_TO_DATE};
use crate::{
    by_hand::LOAD_MADE_WAY,
    context::{Context, Written, write_status},
    fleet::Key,
    object_size,
};

/// How often the nodes are observed.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The interval between writes if only the height has changed. Each write wakes every client that watches
/// testnets.
const HEIGHTS_EVERY: Duration = Duration::from_secs(20);
/// The interval at which the links are summarized, and the interval between writes if only their measurements
/// have changed.
const LINKS_EVERY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// The pause after a failed write.
const PAUSE: Duration = Duration::from_secs(1);

/// The object whose status is written.
pub struct Subject {
    key: Key,
    uid: String,
    reference: ObjectReference,
    status: TestnetStatus,
}

impl Subject {
    pub fn of(valid: &Valid) -> Self {
        Self {
            key: valid.key.clone(),
            uid: valid.uid.clone(),
            reference: valid.reference.clone(),
            status: valid.status.clone(),
        }
    }
}

/// Keeps the status up to date for as long as the future is polled.
pub async fn publish(
    context: Arc<Context>,
    subject: Subject,
    session: Arc<Session>,
    backend: Arc<KubernetesBackend>,
    mut facts: watch::Receiver<Facts>,
    by_hand: watch::Receiver<Option<String>>,
) {
    let Subject { key: (namespace, name), uid, reference, status: mut last } = subject;
    let api: Api<Testnet> = Api::namespaced(context.client.clone(), &namespace);
    let mut tick = tokio::time::interval(LOOK_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut written = Instant::now();
    let mut troubles = Troubles::default();
    let mut links = Links { status: last.links.clone(), looked: None };
    let mut history = History::new(session.spec.consensus.block_time());
    let mut compared = Arc::clone(&facts.borrow().stored);
    let mut chain_copy = ChainCopies::new(&session.spec, &uid);
    let mut expressions = ExpressionErrors::default();
    let mut kept_pods = pods_up_to_date(&last).cloned();
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            changed = facts.changed() => if changed.is_err() { return },
        }
        let lost = session.refresh_nodes().await.err().map(|error| format!("{error:#}"));
        let known = facts.borrow_and_update().clone();
        // `trouble` also replaces outdated pods, which a paused testnet must keep.
        let trouble = if known.paused { None } else { backend.trouble(&mut troubles).await };
        links.look(&session);
        // Until the spec is applied, there is no template with which the pods could be compared.
        let is_applied = known.applied.is_some() && known.unapplied.is_none();
        if let Some(pods) = backend.outdated_pods().filter(|_| is_applied) {
            kept_pods = Some(outdated::report(&pods, &namespace, known.generation));
        }
        let obstacles = Obstacles { trouble, lost, kept_pods: kept_pods.clone() };
        let seen = look(&session, &backend, &known, obstacles, &mut history, &last).await;
        let mut status = TestnetStatus { links: links.status.clone(), ..seen };
        if session.plan.load.is_some() {
            let made_way = conditions::load_made_way(&known, by_hand.borrow().as_deref());
            set_condition(&mut status.conditions, made_way);
        } else {
            status.conditions.retain(|condition| condition.type_ != LOAD_MADE_WAY);
        }
        let chain = |name: &str| context.fleet.chain(&namespace, name);
        chain_copy.report(chain, &mut status.conditions, known.newest_generation);
        if session.spec.declaration.is_some() {
            expressions.report(session.last_unusable(), unix_ms(), &mut status.conditions, known.generation);
        }
        let figures_alone = same_counts(&status, &last);
        let no_news = TestnetStatus {
            final_height: last.final_height,
            hangs: if same_hangs(&status, &last) { last.hangs.clone() } else { status.hangs.clone() },
            links: if figures_alone { last.links.clone() } else { status.links.clone() },
            ..status.clone()
        };
        let wait = if status.links == last.links { HEIGHTS_EVERY } else { LINKS_EVERY.1 };
        // Each stored status is compared only once, because the watch reports this task's own writes with a
        // delay.
        let is_overwritten =
            !Arc::ptr_eq(&compared, &known.stored) && !same_apart_from_measurements(&known.stored, &last);
        if no_news == last && written.elapsed() < wait && !is_overwritten {
            continue;
        }
        match write_status(&api, &name, &uid, &status).await {
            Ok(Written::Yes) => {
                written = Instant::now();
                compared = known.stored;
                announce(&context, &reference, &last, &status).await;
                last = status;
            }
            Ok(Written::Gone | Written::Changed) => return,
            Err(error) => {
                tracing::warn!(testnet = name, %error, "cannot write the status");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// The last summary of the links.
struct Links {
    status: Option<LinksStatus>,
    looked: Option<Instant>,
}

impl Links {
    fn look(&mut self, session: &Session) {
        if self.looked.is_some_and(|at| at.elapsed() < LINKS_EVERY.0) {
            return;
        }
        // While links are changing, the old measurements are outdated and there are no new ones yet.
        let Some(links) = session.faults.measured_links() else { return };
        self.looked = Some(Instant::now());
        self.status = links_status(LinkSummary::of(links));
    }
}

/// Converts the summary for the status. Returns `None` if no link is configured or cut.
fn links_status(summary: LinkSummary) -> Option<LinksStatus> {
    (summary.measured + summary.cut > 0).then(|| LinksStatus {
        total: summary.total as i64,
        measured: summary.measured as i64,
        as_asked: summary.as_configured as i64,
        cut: summary.cut as i64,
        worst: summary.worst.into_iter().map(link_status).collect(),
    })
}

fn link_status(link: SeenLink) -> LinkStatus {
    let problem = link.doubt().cloned();
    let SeenLink { from, to, configured, measured, cut, .. } = link;
    // Measurements from before the cut are outdated.
    let measured = measured.filter(|_| !cut);
    LinkStatus {
        from,
        to,
        asked: configured,
        cut,
        latency_us: measured.as_ref().and_then(|seen| seen.latency_us),
        sent: measured.as_ref().map_or(0, |seen| seen.sent as i64),
        received: measured.as_ref().map_or(0, |seen| seen.received as i64),
        problem,
    }
}

fn software_status(Ran { nodes, sidecar, version, program, image, digest, .. }: Ran) -> SoftwareStatus {
    SoftwareStatus { nodes, sidecar, version, program, image, digest }
}

fn hang_status(Hang { node, silent, starved, detail }: Hang) -> HangStatus {
    HangStatus { node, silent, starved, detail }
}

/// Returns whether two statuses have the same hangs, ignoring the figures in their texts.
fn same_hangs(one: &TestnetStatus, other: &TestnetStatus) -> bool {
    let facts = |hang: &HangStatus| (hang.node.clone(), hang.silent, hang.starved);
    one.hangs.iter().map(facts).eq(other.hangs.iter().map(facts))
}

/// Returns whether two statuses have the same counts of links.
fn same_counts(one: &TestnetStatus, other: &TestnetStatus) -> bool {
    let counts = |status: &TestnetStatus| {
        status.links.as_ref().map(|links| (links.total, links.measured, links.as_asked, links.cut))
    };
    counts(one) == counts(other)
}

/// Returns whether two statuses are equal, ignoring measurements and the fields that older custom resource
/// definitions drop.
fn same_apart_from_measurements(one: &TestnetStatus, other: &TestnetStatus) -> bool {
    let words = |status: &TestnetStatus| TestnetStatus {
        final_height: 0,
        genesis_time: None,
        hangs: Vec::new(),
        links: None,
        software: Vec::new(),
        upgraded: Vec::new(),
        accepted: None,
        ..status.clone()
    };
    words(one) == words(other)
}

async fn announce(
    context: &Context,
    reference: &ObjectReference,
    last: &TestnetStatus,
    status: &TestnetStatus,
) {
    if last.phase != status.phase && status.phase.as_deref() == Some("Running") {
        let note = format!("all {} nodes are running, answer and have a final block", status.nodes);
        context.publish_event(reference, EventType::Normal, "Ready", note).await;
    }
    if last.problem != status.problem
        && let Some(problem) = &status.problem
    {
        let is_it = |condition: &&Condition| condition.message == *problem;
        let reason = status.conditions.iter().find(is_it).map_or("Problem", |condition| &condition.reason);
        context.publish_event(reference, EventType::Warning, reason, problem.clone()).await;
    }
    if let Some(now) = pods_up_to_date(status).filter(|now| now.status == false.into())
        && pods_up_to_date(last).is_none_or(|before| before.reason != now.reason)
    {
        context.publish_event(reference, EventType::Warning, &now.reason, now.message.clone()).await;
    }
}

fn pods_up_to_date(status: &TestnetStatus) -> Option<&Condition> {
    status.conditions.iter().find(|condition| condition.type_ == PODS_UP_TO_DATE)
}

/// What is known about a testnet's pods.
struct Obstacles {
    trouble: Option<Trouble>,
    /// The reason why the pods cannot be observed.
    lost: Option<String>,
    /// The condition `PodsUpToDate`.
    kept_pods: Option<Condition>,
}

async fn look(
    session: &Session,
    backend: &KubernetesBackend,
    facts: &Facts,
    Obstacles { trouble, lost, kept_pods }: Obstacles,
    history: &mut History,
    last: &TestnetStatus,
) -> TestnetStatus {
    let state = session.state().await;
    let hangs = session.hangs().await.into_iter().map(hang_status).collect();
    let views = session.views();
    let seen = |view: &NodeView| {
        let node = state.nodes.iter().find(|node| node.name == view.name);
        Seen {
            name: view.name.clone(),
            answers: view.following
                && node.is_some_and(|node| node.state == NodeState::Running && !node.paused),
            is_suspended: node.is_some_and(|node| node.suspension.is_some()),
            final_height: view.final_height.max(view.told_final_height),
        }
    };
    let seen: Vec<Seen> = views.iter().map(seen).collect();
    let nodes = history.see(&seen, Instant::now());
    // This is `None` until a node has reported a height to this operator.
    let highest = seen.iter().map(|node| node.final_height).max().filter(|height| *height > 0);
    let agents = backend.agents().unwrap_or_default();
    let as_trouble = |reason| move |message| Trouble { reason, message };
    let blocked = (facts.unapplied.clone().map(as_trouble("NotApplied")))
        .or_else(|| facts.links.clone().map(as_trouble("PodSecurity")))
        .or_else(|| {
            let cannot_shape = conditions::cannot_shape(&agents).filter(|_| session.spec.links.is_some());
            cannot_shape.map(as_trouble("ShapingUnsupported"))
        })
        .or(trouble)
        .or_else(|| lost.map(as_trouble("PodsUnknown")))
        .or_else(|| {
            let obstacle = session.obstacle()?;
            let reason = if obstacle.is_connection_refused {
                NODES_NOT_LISTENING
            } else if obstacle.lacks_first_block {
                NO_FIRST_BLOCK
            } else {
                "NodesNotReady"
            };
            Some(Trouble { reason, message: obstacle.text })
        });
    let late = session.late_for_genesis().map(|why| match &blocked {
        Some(cause) if !matches!(cause.reason, "NodesNotReady" | NODES_NOT_LISTENING | NO_FIRST_BLOCK) => {
            format!("{why}; {}", cause.message)
        }
        _ => why,
    });
    let is_late = late.is_some();
    let blocked = late.map(as_trouble(TestnetStatus::LATE_FOR_GENESIS)).or(blocked);
    let was_ready = last.phase.as_deref().is_some_and(|phase| phase == "Running" || phase == "Degraded");
    let phase = match (nodes.awaited.is_empty(), was_ready) {
        _ if is_late => "Invalid",
        (true, _) => "Running",
        (false, true) => "Degraded",
        (false, false) => "Starting",
    };
    let mut updated = last.conditions.clone();
    let ready = conditions::ready(facts, &nodes, blocked.as_ref());
    match (conditions::progress(facts, ready.clone()), &kept_pods) {
        ((Progress::Current | Progress::Reconciling, _), Some(kept))
            if kept.reason == PODS_RUN_OTHER_SPEC && kept.observed_generation == facts.newest_generation =>
        {
            set_progress(&mut updated, Progress::Stalled, kept);
        }
        ((progress, why), _) => set_progress(&mut updated, progress, &why),
    }
    let conditions = [
        refusal::accepted(facts.refused.as_ref(), facts.newest_generation),
        ready,
        conditions::links_supported(facts, &agents, &last.conditions),
        conditions::paused(facts),
    ];
    for condition in conditions.into_iter().chain(kept_pods) {
        set_condition(&mut updated, condition);
    }
    TestnetStatus {
        phase: Some(phase.to_owned()),
        observed_generation: facts.newest_generation,
        nodes: nodes.total as i32,
        ready: seen.iter().filter(|node| node.answers).count() as i32,
        final_height: highest.map_or(last.final_height, |height| height as i64),
        genesis_time: session.genesis().map(|genesis| genesis.time as i64),
        experiment: (!state.experiment.is_empty()).then_some(state.experiment),
        problem: facts.refused.as_ref().map(Refusal::text).or_else(|| blocked.map(|trouble| trouble.message)),
        links: None,
        software: session.software(u64::MAX).into_iter().map(software_status).collect(),
        upgraded: session.upgraded_nodes(),
        hangs,
        conditions: updated,
        accepted: object_size::for_status(&facts.accepted, facts.annotation_bytes),
    }
}
