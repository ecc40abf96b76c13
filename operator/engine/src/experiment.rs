//! Drives one experiment: observe, step the pure state machine, persist, act.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use netsplit_chains::LoadReport;
use netsplit_observe::{NodeView, Watch};
use netsplit_plan::{
    Effect, PlannedFault,
    experiment::{self, Action, FaultState, LoadObserved, Observed, Phase, State, TimelineEvent, Verdict},
};
use netsplit_spec::{ValidExpectation, ValidExperiment};
use tokio::{
    sync::{MutexGuard, mpsc},
    task::JoinHandle,
};

use crate::{
    RunView, Session,
    cost::Meter,
    download::Trial,
    faults::{Adopted, Fault},
    forks::Tree,
    graph::Graph,
    outcome::{FaultOutcome, NodeOutcome, RunOutcome},
    record::Recorder,
    standing::Aim,
    unix_ms,
};

/// Well below the shortest useful `within`.
const STEP_EVERY: Duration = Duration::from_millis(50);
/// How long a run that has its verdict waits for the last figures of its links.
const LAST_LOOK: Duration = Duration::from_secs(3);

/// What a run reports to its caller.
#[derive(Clone, Debug)]
pub enum Progress {
    /// Another experiment runs; this one is next, or later.
    Waits,
    /// `at_ms` counts from the run's start.
    Event(TimelineEvent),
    /// The outcome; nothing follows.
    Ended(Box<RunOutcome>),
}

/// Stores a run's state for the process that may take over the run.
#[async_trait]
pub trait Journal: Send {
    /// Stores the state before the run acts on it. `acts`: the run is about to change something outside. If
    /// it returns false, the state was not stored: the run begins no fault, and continues. An error ends the
    /// run, and its faults are healed.
    async fn save(&mut self, state: &State, acts: bool) -> Result<bool>;

    /// Adds what only the journal knows: that a user ends the run, or that the machine has spoiled it.
    fn add_to(&mut self, _observed: &mut Observed) {}
}

/// Runs the experiment to its verdict, from the beginning or from the state that another process left, whose
/// faults were [adopted](crate::faults::FaultTable::adopt). Dropping the receiver of `events` aborts it. Its
/// faults are healed in any case.
pub async fn run(
    session: Arc<Session>,
    valid: ValidExperiment,
    left: Option<State>,
    mut journal: impl Journal,
    events: mpsc::Sender<Progress>,
) -> Result<()> {
    // Of experiments with expectations one runs at a time, beside any number of faults by hand.
    let is_alone = !valid.expect.is_empty();
    let _turn = if is_alone { take_turn(&session, &events).await } else { None };
    if events.is_closed() {
        return Ok(());
    }
    // Nodes may have finalized blocks between the end of the other process and the start of this one.
    let watch = session.watch(left.as_ref())?;
    if is_alone {
        session.set_experiment(&valid.name).await;
    }
    let state = if let Some(state) = left {
        experiment::resume(state)
    } else {
        session.faults.forget(&valid.name).await;
        experiment::start(&valid, unix_ms())
    };
    if is_alone {
        session.show_run(RunView::new(&valid, &state));
    }
    let mut runner = ActionRunner::default();
    let ended = drive(&session, &valid, (state, watch), &mut journal, &events, &mut runner).await;
    runner.finish().await;
    if is_alone {
        session.update_run(RunView::end);
        session.set_experiment("").await;
    }
    // Also after an error.
    session.faults.heal(|fault| fault.owner == valid.name).await?;
    ended
}

/// One experiment runs per testnet; others report that they wait.
async fn take_turn<'a>(session: &'a Session, events: &mpsc::Sender<Progress>) -> Option<MutexGuard<'a, ()>> {
    if let Some(turn) = session.try_turn() {
        return Some(turn);
    }
    events.send(Progress::Waits).await.ok();
    tokio::select! {
        turn = session.turn() => Some(turn),
        () = events.closed() => None,
    }
}

async fn drive(
    session: &Arc<Session>,
    valid: &ValidExperiment,
    (mut state, mut watch): (State, Watch),
    journal: &mut impl Journal,
    events: &mpsc::Sender<Progress>,
    runner: &mut ActionRunner,
) -> Result<()> {
    let started_ms = state.started_ms();
    let mut recorder = Recorder::new();
    let (mut before_faults, mut trial) = (None, None);
    let (mut aim, mut tree, mut meter) = (Aim::new(session, valid), Tree::default(), Meter::default());
    let mut tick = tokio::time::interval(STEP_EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let mut observed = session.observe(&mut watch, &valid.name).await;
        if is_about_load(valid) {
            let observe =
                |load: LoadReport| LoadObserved { committed: load.committed, latencies: load.latencies };
            observed.load = session.load.report().await.map(observe);
        }
        journal.add_to(&mut observed);
        let views = session.views();
        let honest: Vec<_> = views
            .iter()
            .zip(&session.plan.nodes)
            .filter(|(view, node)| view.following && node.is_honest())
            .map(|(view, _)| view)
            .collect();
        aim.take(&honest, &mut state, &mut observed);
        let chain =
            session.observer().map(|observer| observer.chain(crate::forks::FINALS)).unwrap_or_default();
        observed.branches = tree.see(&honest, &chain.blocks);
        meter.see(&views);
        if matches!(state.phase(), Phase::Running | Phase::Recovering) {
            observed.downloaded = trial.get_or_insert_with(|| Trial::start(session, valid)).ending();
        }
        if events.is_closed() {
            observed.abort = Some("aborted by the user".to_owned());
        }
        let at_ms = unix_ms().saturating_sub(started_ms);
        if recorder.is_due(at_ms) {
            let load = session.load.report().await;
            recorder.look(at_ms, &views, load.as_ref());
            record_links(session, &valid.name, &mut recorder, at_ms);
        }
        if state.faults().next().is_none() {
            before_faults = Some(views);
        }
        let (next, actions) = experiment::step(&state, unix_ms(), &observed);
        let stored = next == state || journal.save(&next, actions.iter().any(acts)).await?;
        state = next;
        if !valid.expect.is_empty() {
            session.update_run(|run| run.follow(&state));
        }
        for action in actions {
            match action {
                // Both are repeated until their effect is observed, so a busy runner may skip one. A fault
                // must not begin on a state that was not stored: another process could not adopt it.
                Action::ApplyFault(_) if !stored => {}
                Action::ApplyFault(_) | Action::HealFault { .. } => {
                    runner.act(session, &valid.name, action);
                }
                Action::Note(event) => {
                    events.send(Progress::Event(since(event, started_ms))).await.ok();
                }
                Action::Finish(verdict) => {
                    // A user who aborts a run does not wait for figures.
                    if verdict.phase != Phase::Aborted {
                        look_back(session, &valid.name, &mut recorder, started_ms, events).await;
                    }
                    let load = session.load.report().await;
                    let graph = before_faults.map(|views| Graph::of(&session.plan, &views));
                    let outcome = RunOutcome {
                        graph,
                        cost: meter.cost(),
                        mining: tree.outcome(&session.plan, &session.identities),
                        ..outcome(session, valid, &state, recorder, verdict, load)?
                    };
                    events.send(Progress::Ended(Box::new(outcome))).await.ok();
                    return Ok(());
                }
            }
        }
    }
}

/// Records the links after the run. Links that were just healed need some probes until they are known.
async fn look_back(
    session: &Session,
    owner: &str,
    recorder: &mut Recorder,
    started_ms: u64,
    events: &mpsc::Sender<Progress>,
) {
    let until = Instant::now() + LAST_LOOK;
    let mut tick = tokio::time::interval(STEP_EVERY);
    while Instant::now() < until && !events.is_closed() {
        tick.tick().await;
        if record_links(session, owner, recorder, unix_ms().saturating_sub(started_ms)) {
            return;
        }
    }
}

/// Records the measured links. Returns whether all of them have enough probes.
fn record_links(session: &Session, owner: &str, recorder: &mut Recorder, at_ms: u64) -> bool {
    let Some(links) = session.faults.measured_links() else { return false };
    let is_known = links.iter().all(|link| link.awaited.is_none());
    recorder.see_links(at_ms, moment(&session.faults.watch().borrow(), owner), links);
    is_known
}

/// Whether an expectation is about the load.
fn is_about_load(valid: &ValidExperiment) -> bool {
    let is = |expected: &ValidExpectation| {
        matches!(expected, ValidExpectation::Latency(_) | ValidExpectation::Throughput { .. })
    };
    valid.expect.iter().any(is)
}

fn acts(action: &Action) -> bool {
    !matches!(action, Action::Note(_))
}

/// With its time counted from the run's start.
fn since(event: TimelineEvent, started_ms: u64) -> TimelineEvent {
    TimelineEvent { at_ms: event.at_ms.saturating_sub(started_ms), ..event }
}

/// Runs one action at a time beside the steps, so that a link agent that hangs does not delay them.
#[derive(Default)]
struct ActionRunner(Option<JoinHandle<()>>);

impl ActionRunner {
    /// Waits for the current action, so that nothing is applied after the end.
    async fn finish(&mut self) {
        if let Some(busy) = self.0.take()
            && let Err(error) = busy.await
        {
            tracing::error!(%error, "an action of the experiment failed");
        }
    }

    /// An error is only logged: the fault stays unproven or unhealed, and the state machine judges that.
    fn act(&mut self, session: &Arc<Session>, owner: &str, action: Action) {
        if self.0.as_ref().is_some_and(|busy| !busy.is_finished()) {
            return;
        }
        let (session, owner) = (Arc::clone(session), owner.to_owned());
        self.0 = Some(tokio::spawn(async move {
            let done = match action {
                Action::ApplyFault(fault) => {
                    let lasts = Duration::from_millis(fault.lasts_ms);
                    session.faults.ensure(&owner, &fault.id, by_name(&session, &fault), lasts).await
                }
                Action::HealFault { id } => {
                    session.faults.heal(|fault| fault.owner == owner && fault.name == id).await.map(drop)
                }
                Action::Note(_) | Action::Finish(_) => Ok(()),
            };
            if let Err(error) = done {
                tracing::error!("cannot apply or heal a fault of the experiment: {error:#}");
            }
        }));
    }
}

/// The faults to [adopt](crate::faults::FaultTable::adopt) from a run that another process began.
pub fn left_by(owner: &str, session: &Session, state: &State) -> Vec<Adopted> {
    let fault = |fault: &FaultState| Adopted {
        owner: owner.to_owned(),
        name: fault.plan.id.clone(),
        effect: by_name(session, &fault.plan),
        lasts: Duration::from_millis(fault.plan.lasts_ms),
        applied_at_ms: fault.applied_at_ms,
        kept_at_ms: state.last_step_ms(),
        proven: fault.was_proven(),
        is_over: fault.heal_requested_at_ms.is_some(),
        healed_at_ms: fault.healed_at_ms,
    };
    state.faults().map(fault).collect()
}

/// The effect of a fault, with the names of the session's nodes.
fn by_name(session: &Session, fault: &PlannedFault) -> Effect<String> {
    let name = |index: &usize| Some(session.plan.nodes.get(*index)?.name.clone());
    fault.effect.rename(|nodes| nodes.iter().filter_map(name).collect())
}

fn outcome(
    session: &Session,
    valid: &ValidExperiment,
    state: &State,
    recorder: Recorder,
    verdict: Verdict,
    load: Option<LoadReport>,
) -> Result<RunOutcome> {
    let started_ms = state.started_ms();
    let (series, links) = recorder.finish();
    let seen = session.faults.watch();
    let fault = |fault: &Fault| FaultOutcome {
        id: fault.id.clone(),
        description: fault.description.clone(),
        applied_at_ms: fault.applied_at_ms.map(|at_ms| at_ms.saturating_sub(started_ms)),
        healed_at_ms: fault.healed_at_ms.map(|at_ms| at_ms.saturating_sub(started_ms)),
        links: fault.links(),
        nodes: fault.nodes().to_vec(),
        dropped: fault.dropped(),
        proven: fault.was_proven,
        evidence: fault.proof_text(),
    };
    let faults = seen.borrow().iter().filter(|f| f.owner == valid.name).map(fault).collect();
    let node = |view: NodeView| NodeOutcome {
        name: view.name,
        final_height: view.final_height,
        final_id: view.final_id.unwrap_or_default(),
    };
    let load = load.map(serde_json::to_value).transpose().context("cannot write the load as JSON")?;
    Ok(RunOutcome {
        experiment: valid.name.clone(),
        testnet: session.plan.name.clone(),
        started_ms,
        verdict,
        faults,
        nodes: session.views().into_iter().map(node).collect(),
        load,
        timeline: state.timeline().iter().map(|event| since(event.clone(), started_ms)).collect(),
        links,
        series,
        logs: Vec::new(),
        graph: None,
        cost: None,
        mining: None,
    })
}

/// The title of the links that are measured now.
fn moment(faults: &[Fault], owner: &str) -> String {
    let of_run = || faults.iter().filter(|fault| fault.owner == owner);
    let active: Vec<&str> =
        of_run().filter(|fault| fault.healed_at_ms.is_none()).map(|fault| fault.name.as_str()).collect();
    let healed = of_run().max_by_key(|fault| fault.healed_at_ms);
    match healed {
        _ if !active.is_empty() => format!("while {} lasted", active.join(" and ")),
        Some(fault) => format!("after {}", fault.name),
        None => "before the first fault".to_owned(),
    }
}
