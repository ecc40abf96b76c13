//! Performs the checks of a run. The state machine decides when each check is due, and judges the results
//! that are collected here.

mod durability;
mod logs;
mod of_chain;
pub(crate) mod script;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use futures::future::join_all;
use netsplit_chain_api::Inspector;
use netsplit_load::Keeping;
use netsplit_outcome::{RunOutcome, ScriptOutput};
use netsplit_plan::experiment::{Checked, Observed, Round, Sample, State};
use netsplit_spec::{
    ValidExpectation, ValidExperiment,
    checks::{ValidCheck, ValidMetric, ValidQuery, When},
};
use tokio::{sync::mpsc, task::JoinSet, time::sleep};

use self::{logs::Logs, of_chain::Walk, script::Output};
use crate::{
    Session,
    collectors::{Collector, Snapshot},
    network, unix_ms,
};

/// The pause between two samples of a node's metrics. `ROUND_PAUSE` is the pause between two rounds of a
/// query.
const SAMPLE_PAUSE: Duration = Duration::from_millis(500);
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// The number of results that one check can queue between two steps. Its task waits while the queue is full.
const MAX_PENDING_RESULTS: usize = 1_024;

/// The checks of one run. Dropping this cancels all of their tasks.
pub(crate) struct Checks {
    logs: Logs,
    /// The client for metrics and queries, if a check needs it.
    inspector: Option<Arc<dyn Inspector>>,
    /// The record of finalized transactions, if there is a `durability` check.
    finals: Option<Arc<Keeping>>,
    /// The task of each started check, by the check's index among the expectations.
    working: BTreeMap<usize, Work>,
    outputs: BTreeMap<usize, Arc<Output>>,
    /// The lowest final height of any node at the start of the run.
    first_height: u64,
}

struct Work {
    results: mpsc::Receiver<Checked>,
    task: JoinSet<()>,
    has_been_due: bool,
}

/// Returns the checks of an experiment, each with its index among the expectations.
fn of(valid: &ValidExperiment) -> impl Iterator<Item = (usize, &ValidCheck)> {
    let all = valid.expect.iter().enumerate();
    all.filter_map(
        |(index, one)| if let ValidExpectation::Check(check) = one { Some((index, check)) } else { None },
    )
}

impl Checks {
    /// Starts following logs and recording finalized transactions, as far as the checks need that.
    pub fn start(session: &Arc<Session>, valid: &ValidExperiment) -> Result<Self> {
        let asks = of(valid).any(|(_, check)| matches!(check, ValidCheck::Metric(_) | ValidCheck::Query(_)));
        let inspector = asks.then(|| session.chain.inspector(&session.plan, &network(&session.backend)));
        let keeps = of(valid).any(|(_, check)| *check == ValidCheck::Durability);
        Ok(Self {
            logs: Logs::follow(session, valid)?,
            inspector: inspector
                .transpose()
                .context("cannot create the client for metric and query checks")?,
            finals: keeps.then(|| Arc::new(session.load.finals.keep())),
            working: BTreeMap::new(),
            outputs: BTreeMap::new(),
            first_height: session.views().iter().map(|view| view.final_height).min().unwrap_or(0),
        })
    }

    fn begin(&mut self, session: &Arc<Session>, index: usize, check: &ValidCheck) -> Work {
        let (sender, results) = mpsc::channel(MAX_PENDING_RESULTS);
        let session = Arc::clone(session);
        let mut task = JoinSet::new();
        // If a result cannot be sent, nobody is waiting for it any more.
        match (check.clone(), self.inspector.clone(), self.finals.clone()) {
            (ValidCheck::Metric(metric), Some(inspector), _) => {
                task.spawn(sample(inspector, metric, sender));
            }
            (ValidCheck::Query(query), Some(inspector), _) => {
                let reached = session.views().iter().map(|view| view.final_height).max().unwrap_or(0);
                let walk = |node: &usize| {
                    Walk::new(*node, Arc::clone(&session.clients[*node]), self.first_height, reached)
                };
                let walks = query.of.iter().map(walk).collect();
                task.spawn(ask(inspector, query, walks, sender));
            }
            (ValidCheck::Script(wanted), ..) => {
                let output = Arc::clone(self.outputs.entry(index).or_default());
                task.spawn(async move {
                    sender.send(Checked::Script(script::check(&session, &wanted, &output).await)).await.ok();
                });
            }
            (ValidCheck::Durability, _, Some(finals)) => {
                task.spawn(async move {
                    sender.send(Checked::Recount(durability::recount(&session, &finals).await)).await.ok();
                });
            }
            _ => unreachable!("`start` has made what each check needs, and logs are followed by themselves"),
        }
        Work { results, task, has_been_due: false }
    }
}

impl Collector for Checks {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        let due = state.due_checks();
        let is_running = state.phase().is_after_baseline();
        observed.is_preparing |= self.logs.are_opening();
        self.logs.read_for_faults(snapshot.valid, observed);
        for (index, check) in of(snapshot.valid) {
            let is_due = due.contains(&index);
            if matches!(check, ValidCheck::Log(_)) {
                observed.checks.insert(index, self.logs.read(index, is_due));
                continue;
            }
            let is_sampled = matches!(check, ValidCheck::Metric(metric) if metric.when == When::Always);
            if !self.working.contains_key(&index) && (is_due || is_sampled && is_running) {
                let work = self.begin(snapshot.session, index, check);
                self.working.insert(index, work);
            }
            let Some(work) = self.working.get_mut(&index) else { continue };
            if work.has_been_due && !is_due {
                work.task.abort_all();
            }
            work.has_been_due |= is_due;
            // Check this before reading the results, because a task may send a result and exit in between.
            let has_ended = work.results.is_closed();
            let mut results: Vec<Checked> = std::iter::from_fn(|| work.results.try_recv().ok()).collect();
            if has_ended && results.is_empty() {
                continue;
            }
            if let Some(output) = self.outputs.get(&index) {
                output.allow_overrun(state.may_overrun(index));
                // Check this after reading the results, so that a script that finished late never appears to
                // be on time.
                results.extend(output.overrun());
            }
            observed.checks.insert(index, results);
        }
    }

    fn report(&self, _: &Session, outcome: &mut RunOutcome) {
        let script = |(index, output): (&usize, &Arc<Output>)| {
            Some(ScriptOutput {
                text: outcome.verdict.expectations.get(*index)?.text.clone(),
                output: output.text(),
            })
        };
        let scripts: Vec<ScriptOutput> = self.outputs.iter().filter_map(script).collect();
        outcome.scripts.extend(scripts);
    }
}

/// Samples each node's metrics independently, so that a hung node does not delay the others.
async fn sample(inspector: Arc<dyn Inspector>, metric: ValidMetric, sender: mpsc::Sender<Checked>) {
    let of_node = async |node: usize| {
        loop {
            let at_ms = unix_ms();
            let scrape = inspector.scrape(node, metric.port.as_deref()).await;
            let values =
                scrape.map(|scrape| metric.series.values(&scrape)).map_err(|error| error.with_causes());
            if sender.send(Checked::Sample(Sample { node, at_ms, values })).await.is_err() {
                return;
            }
            sleep(SAMPLE_PAUSE).await;
        }
    };
    let all: Vec<_> = metric.of.iter().map(|node| of_node(*node)).collect();
    join_all(all).await;
}

async fn ask(
    inspector: Arc<dyn Inspector>,
    query: ValidQuery,
    mut walks: Vec<Walk>,
    sender: mpsc::Sender<Checked>,
) {
    loop {
        let at_ms = unix_ms();
        let answers = match &query.of_chain {
            Some(check) => {
                let answers: Vec<_> = walks.iter_mut().map(|walk| walk.answer(&*inspector, check)).collect();
                join_all(answers).await
            }
            None => inspector.evaluate(&query.expression, &query.of).await,
        };
        if sender.send(Checked::Round(Round { at_ms, answers })).await.is_err() {
            return;
        }
        sleep(ROUND_PAUSE).await;
    }
}

/// Prepares a line for use in a message: truncates it, and replaces the control characters that would move a
/// terminal's cursor.
fn shown(line: &[u8]) -> String {
    const MOST: usize = 300;
    let text = String::from_utf8_lossy(&line[..line.len().min(4 * MOST + 4)]);
    let text = text.trim();
    let start: String = text.chars().take(MOST).map(|one| if one.is_control() { ' ' } else { one }).collect();
    if text.chars().nth(MOST).is_some() { start + "..." } else { start }
}
