//! Drives one experiment: observe, step the pure state machine, persist, act.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use netsplit_load::LoadReport;
use netsplit_observe::{NodeView, Watch};
use netsplit_outcome::{FaultOutcome, NodeOutcome, RunOutcome};
use netsplit_plan::experiment::{
    self, Action, ExitEvent, FaultState, Observed, Phase, State, TimelineEvent, Verdict, recording::Aim,
};
use netsplit_spec::ValidExperiment;
use tokio::{
    sync::{MutexGuard, mpsc},
    time::{Instant, Interval},
};

use crate::{
    RunView, Session,
    actions::{ActionRunner, by_name},
    checks::Checks,
    collectors::{self, Collector, Snapshot},
    faults::{Adopted, Fault},
    record::Recorder,
    recording::Recording,
    unix_ms,
};

/// The interval between two steps, which is well below the shortest useful `within`.
const STEP_EVERY: Duration = Duration::from_millis(50);
/// The interval before a step that starts the audit or a check.
const STEP_SOON: Duration = Duration::from_millis(5);
/// How long a run that has its verdict waits for the final measurements of its links.
const FINAL_LINKS_TIMEOUT: Duration = Duration::from_secs(3);

/// What a run reports to its caller.
#[derive(Clone, Debug)]
pub enum Progress {
    /// This experiment is waiting, because another one is running.
    Waits,
    /// An event of the timeline. Its `at_ms` counts from the start of the run.
    Event(TimelineEvent),
    /// The outcome of the run, which is the last message.
    Ended(Box<RunOutcome>),
}

/// Stores a run's state for the process that may take over the run.
#[async_trait]
pub trait Journal: Send {
    /// Stores the state before the run acts on it. `acts` is true if the run is about to cause a side effect.
    ///
    /// Returns false if the state was not stored. The run then continues, but does not begin any fault. An
    /// error ends the run, and its faults are healed.
    async fn save(&mut self, state: &State, acts: bool) -> Result<bool>;

    /// Adds the observations that only the journal has: that a user has aborted the run, or that a problem of
    /// the machine has invalidated it.
    fn add_to(&mut self, _observed: &mut Observed) {}
}

/// Runs the experiment until it has a verdict. If `left` is set, the run resumes from that state of another
/// process, whose faults must already have been [adopted](crate::faults::FaultTable::adopt).
///
/// Dropping the receiver of `events` aborts the run. The faults are healed in any case.
pub async fn run(
    session: Arc<Session>,
    mut valid: ValidExperiment,
    left: Option<State>,
    mut journal: impl Journal,
    events: mpsc::Sender<Progress>,
) -> Result<()> {
    // Only one experiment runs at a time, alongside any number of manual faults.
    let is_alone = !valid.is_manual;
    let _turn = if is_alone { take_turn(&session, &events).await } else { None };
    if events.is_closed() {
        return Ok(());
    }
    // Nodes may have finalized blocks between the end of the other process and the start of this one.
    let watch = session.watch(left.as_ref())?;
    if is_alone {
        session.set_experiment(&valid.name).await;
        // Several experiments may have been applied together with the testnet.
        valid.begins_with_testnet &= session.begin_run();
    }
    valid.neighbours = session.plan.fixed_neighbours();
    let is_resumed = left.is_some();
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
    let ended =
        Box::pin(drive(&session, &valid, (state, watch), is_resumed, &mut journal, &events, &mut runner))
            .await;
    runner.finish().await;
    if is_alone {
        session.update_run(RunView::end);
        session.set_experiment("").await;
    }
    // Heal the faults even after an error.
    session.faults.heal(|fault| fault.owner == valid.name).await?;
    ended
}

/// Waits until no other experiment runs on the testnet, and reports the wait to the caller. Returns `None` if
/// the run is aborted meanwhile.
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

/// The sources of a run's observations.
struct Sources<'a> {
    session: &'a Arc<Session>,
    valid: &'a ValidExperiment,
    watch: Watch,
    collectors: Vec<Box<dyn Collector + 'a>>,
}

impl<'a> Sources<'a> {
    fn start(session: &'a Arc<Session>, valid: &'a ValidExperiment, watch: Watch) -> Result<Self> {
        let mut collectors = collectors::all(session, valid);
        collectors.push(Box::new(Checks::start(session, valid)?));
        Ok(Self { session, valid, watch, collectors })
    }

    /// Returns the observations for the next step, and the changes that the collectors made to `state`.
    async fn observe(
        &mut self,
        state: &mut State,
        journal: &mut impl Journal,
        runner: &mut ActionRunner,
    ) -> (Snapshot<'a>, Observed, Vec<Aim>) {
        let snapshot = Snapshot::take(self.session, self.valid).await;
        self.session.strand_transfers(state, &snapshot.views).await;
        let mut observed = self.session.observe(&mut self.watch, &snapshot.views, &self.valid.name).await;
        observed.stranded = snapshot.load.as_ref().map_or_default(|load| load.stranded.clone());
        journal.add_to(&mut observed);
        runner.add_to(&mut observed);
        let mut aims = Vec::new();
        for collector in &mut self.collectors {
            collector.collect(&snapshot, state, &mut observed);
            aims.extend(collector.take_aims());
        }
        (snapshot, observed, aims)
    }

    /// Takes the last measurements of a run that has its verdict, and builds its outcome.
    async fn conclude(
        &mut self,
        state: &State,
        mut recorder: Recorder,
        verdict: Verdict,
        events: &mpsc::Sender<Progress>,
    ) -> Result<RunOutcome> {
        let (session, valid) = (self.session, self.valid);
        // A user who aborts a run does not want to wait for measurements.
        if verdict.phase != Phase::Aborted {
            record_final_links(session, &valid.name, &mut recorder, state.started_ms(), events).await;
        }
        let load = session.load.report().await;
        // The last heal may be more recent than the last regular read.
        session.read_nodes_early().await;
        let mut outcome = outcome(session, valid, state, recorder, verdict, load)?;
        let nodes = session.state().await.nodes;
        for collector in &mut self.collectors {
            collector.finish(&nodes);
            collector.report(session, &mut outcome);
        }
        Ok(outcome)
    }

    /// Keeps recording after the verdict, because a changed judge may want to watch longer than this one.
    async fn record_after_verdict(
        &mut self,
        mut recording: Recording,
        state: &mut State,
        journal: &mut impl Journal,
        runner: &mut ActionRunner,
        events: &mpsc::Sender<Progress>,
    ) -> Result<()> {
        let began = Instant::now();
        let mut tick = step_interval();
        while began.elapsed() < recording.after_verdict && !events.is_closed() {
            tick.tick().await;
            let (_, observed, aims) = self.observe(state, journal, runner).await;
            if observed.abort.is_some() {
                break;
            }
            recording.add_step(unix_ms(), aims, &observed)?;
        }
        recording.flush()
    }
}

fn step_interval() -> Interval {
    let mut tick = tokio::time::interval(STEP_EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    tick
}

async fn drive(
    session: &Arc<Session>,
    valid: &ValidExperiment,
    (mut state, watch): (State, Watch),
    is_resumed: bool,
    journal: &mut impl Journal,
    events: &mpsc::Sender<Progress>,
    runner: &mut ActionRunner,
) -> Result<()> {
    let started_ms = state.started_ms();
    let mut recorder = Recorder::new();
    // A replay needs every step, and this process has not seen the first steps of a resumed run.
    let mut recording = if is_resumed { None } else { Recording::begin(valid, started_ms)? };
    let mut sources = Sources::start(session, valid, watch)?;
    let mut tick = step_interval();
    loop {
        tick.tick().await;
        let (snapshot, mut observed, aims) = sources.observe(&mut state, journal, runner).await;
        if events.is_closed() {
            observed.abort = Some("aborted by the user".to_owned());
        }
        let at_ms = unix_ms().saturating_sub(started_ms);
        if recorder.is_due(at_ms) {
            let load = session.load.report().await;
            recorder.add_point(at_ms, &snapshot.views, load.as_ref());
            record_links(session, &valid.name, &mut recorder, at_ms);
        }
        let now_ms = unix_ms();
        if let Some(recording) = &mut recording {
            recording.add_step(now_ms, aims, &observed)?;
        }
        let (next, actions) = experiment::step(&state, now_ms, &observed);
        // A process that takes over has to know which scripts were started.
        let changes_checks = next.due_checks() != state.due_checks();
        let acts = actions.iter().any(acts) || changes_checks;
        if changes_checks || next.wants_audit() != state.wants_audit() {
            tick.reset_after(STEP_SOON);
        }
        let stored = next == state || journal.save(&next, acts).await?;
        state = next;
        if !valid.is_manual {
            session.update_run(|run| run.follow(&state));
        }
        for action in actions {
            match action {
                // The state machine will request this fault again. A fault must not begin unless the state
                // was stored, because another process could not adopt it.
                Action::ApplyFault(_) if !stored => {}
                Action::ApplyFault(fault) => runner.apply(fault),
                Action::HealFault { id } => runner.heal(id),
                Action::Note(event) => {
                    events.send(Progress::Event(since(event, started_ms))).await.ok();
                }
                Action::Finish(verdict) => {
                    if let Some(recording) = &mut recording {
                        recording.add_verdict(&verdict)?;
                    }
                    let outcome = sources.conclude(&state, recorder, verdict, events).await?;
                    // The outcome is complete, so further observations cannot change it.
                    if let Some(recording) = recording.filter(|_| outcome.verdict.phase != Phase::Aborted) {
                        sources.record_after_verdict(recording, &mut state, journal, runner, events).await?;
                    }
                    events.send(Progress::Ended(Box::new(outcome))).await.ok();
                    return Ok(());
                }
            }
        }
        runner.start(session, &valid.name);
    }
}

/// Records the links after the run. Links that were just healed need a few probes before their quality is
/// known.
async fn record_final_links(
    session: &Session,
    owner: &str,
    recorder: &mut Recorder,
    started_ms: u64,
    events: &mpsc::Sender<Progress>,
) {
    let until = Instant::now() + FINAL_LINKS_TIMEOUT;
    let mut tick = tokio::time::interval(STEP_EVERY);
    while Instant::now() < until && !events.is_closed() {
        tick.tick().await;
        if record_links(session, owner, recorder, unix_ms().saturating_sub(started_ms)) {
            return;
        }
        session.faults.measure_links_soon();
    }
}

/// Records the measured links. Returns whether all of them have enough probes.
fn record_links(session: &Session, owner: &str, recorder: &mut Recorder, at_ms: u64) -> bool {
    let Some(links) = session.faults.measured_links() else { return false };
    let is_known = links.iter().all(|link| link.awaited.is_none());
    recorder.see_links(at_ms, moment(&session.faults.watch().borrow(), owner), links);
    is_known
}

fn acts(action: &Action) -> bool {
    !matches!(action, Action::Note(_))
}

/// Returns the event with its time relative to the start of the run.
fn since(event: TimelineEvent, started_ms: u64) -> TimelineEvent {
    TimelineEvent { at_ms: event.at_ms.saturating_sub(started_ms), ..event }
}

/// Returns the faults to [adopt](crate::faults::FaultTable::adopt) from a run that another process began.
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
        earlier_power_losses: state.earlier_power_losses(fault),
    };
    state.faults().map(fault).collect()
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
    let unaffected =
        |fault: &Fault| state.no_effect(state.faults().find(|judged| judged.plan.id == fault.name)?);
    let is_proven = |fault: &Fault| {
        let has_missed_point = |judged: &FaultState| judged.plan.id == fault.name && judged.awaits_crash();
        fault.was_proven && unaffected(fault).is_none() && !state.faults().any(has_missed_point)
    };
    let evidence = |fault: &Fault| match state.crashes().find(|crash| crash.fault == fault.name) {
        Some(crash) if is_proven(fault) => format!("{crash}; {}", fault.proof_text()),
        _ => fault.proof_text(),
    };
    let fault = |fault: &Fault| FaultOutcome {
        id: fault.id.clone(),
        description: fault.description.clone(),
        applied_at_ms: fault.applied_at_ms.map(|at_ms| at_ms.saturating_sub(started_ms)),
        healed_at_ms: fault.healed_at_ms.map(|at_ms| at_ms.saturating_sub(started_ms)),
        links: fault.links(),
        nodes: fault.nodes().to_vec(),
        dropped: fault.dropped(),
        proven: is_proven(fault),
        evidence: unaffected(fault).unwrap_or_else(|| evidence(fault)),
        recovery: state.recovery(&fault.name).unwrap_or_default(),
    };
    let faults = seen.borrow().iter().filter(|f| f.owner == valid.name).map(fault).collect();
    let node = |view: NodeView| NodeOutcome {
        final_height: view.held_height(),
        final_id: view.final_id.filter(|_| !view.has_lost_blocks).unwrap_or_default(),
        name: view.name,
        peak_memory_bytes: None,
        processes: Vec::new(),
    };
    let exit = |exit: &ExitEvent| ExitEvent { at_ms: exit.at_ms.saturating_sub(started_ms), ..exit.clone() };
    let load = load.map(serde_json::to_value).transpose().context("cannot write the load as JSON")?;
    Ok(RunOutcome {
        experiment: valid.name.clone(),
        testnet: session.plan.name.clone(),
        started_ms,
        verdict,
        warnings: Vec::new(),
        faults,
        nodes: session.views().into_iter().map(node).collect(),
        software: session.software(started_ms),
        load,
        timeline: state.timeline().iter().map(|event| since(event.clone(), started_ms)).collect(),
        exits: state.process_exits().iter().map(exit).collect(),
        links,
        series,
        logs: Vec::new(),
        graph: None,
        cost: None,
        mining: None,
        background: std::collections::BTreeMap::new(),
        pace: state.measured_pace(),
        power_losses: state.power_losses().to_vec(),
        crashes: state.crashes().cloned().collect(),
        crash_points: Vec::new(),
        scripts: Vec::new(),
        hangs: Vec::new(),
    })
}

/// Returns the title for the current snapshot of the links.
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
