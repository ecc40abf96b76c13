//! What a search has learned from its runs: the chain's pace, the blocks in its storms, and the kinds of faults
//! that cannot be proven on its nodes.

mod heads;
mod review;
mod unprovable;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use netsplit_plan::experiment::{MeasuredPace, Phase, Problem, Reason, Recovery, Verdict};
use netsplit_spec::{CrashPhase, Fault, FaultId, FaultKind};
use serde::{Deserialize, Serialize};

pub use self::heads::{HeadSample, Heads};
use self::review::Review;
use crate::{
    Case, Generator, Job, Kind, Pace, Pairs, Purpose, SeenCalls, SettingsTried, Style, Trial,
    coverage::Tried,
    policy::{Backlog, Standing},
    trial::{is_only_late, silence},
};

/// The number of recent storms that the report lists.
const MOST_STORMS: usize = 100;
/// A kind is no longer drawn once it was unproven this many times more often than it was tested.
const UNPROVEN_TO_DROP: u32 = 2;
/// The launch of a testnet's nodes is seen a little late, so a quick first start may be measured as zero.
const FIRST_START_MARGIN: Duration = Duration::from_secs(1);

/// What one run has measured.
#[derive(Clone, Debug)]
pub struct Measured<'a> {
    pub verdict: &'a Verdict,
    /// The duration of the run, including the start and the removal of its testnet.
    pub lasted: Duration,
    /// The time from the launch of the testnet's nodes to their first block, if it was measured.
    pub first_start: Option<Duration>,
    pub pace: Option<MeasuredPace>,
    pub faults: Vec<MeasuredFault>,
    pub heads: Heads,
    /// The disk calls that the run has listed, which include those of earlier runs on its testnet.
    pub calls: Vec<SeenCalls>,
}

impl Measured<'_> {
    /// Returns the time that the start and the removal of the testnet took.
    pub(crate) fn setup(&self) -> Duration {
        Duration::from_millis((self.lasted.as_millis() as u64).saturating_sub(self.verdict.lasted_ms))
    }

    pub(crate) fn has_had_fault(&self) -> bool {
        self.faults.iter().any(MeasuredFault::is_applied)
    }

    fn has_had_join(&self, case: &Case) -> bool {
        applied(case, self).any(|(fault, _)| {
            matches!(fault.kind, FaultKind::Join { .. })
                || fault.before.as_ref().is_some_and(|point| point.phase == CrashPhase::Join)
        })
    }

    /// Returns whether a node was crashed at the case's crash point.
    pub(crate) fn has_crashed(&self, case: &Case) -> bool {
        applied(case, self).any(|(fault, _)| fault.before.is_some())
    }

    /// Returns whether the run has ended because the call of its crash point did not come.
    pub(crate) fn has_missed_point(&self, case: &Case) -> bool {
        let is_miss = |problem: &Problem| problem.reason == Reason::FaultNotApplied;
        let is_of_crash =
            |problem: &Problem| case.crash().is_some_and(|crash| crash.name == problem.facts.fault);
        let problems = &self.verdict.problems;
        self.verdict.phase == Phase::Invalid
            && problems.iter().all(is_miss)
            && problems.iter().any(is_of_crash)
            && !self.has_crashed(case)
    }
}

/// One occurrence of a fault.
#[derive(Clone, Debug, Default)]
pub struct MeasuredFault {
    pub id: String,
    pub applied_at_ms: Option<u64>,
    pub healed_at_ms: Option<u64>,
    pub is_proven: bool,
    /// Whether a process of its nodes has exited by itself, between this fault and the next one of those nodes.
    pub has_caused_exit: bool,
    pub recovery: Recovery,
}

impl MeasuredFault {
    pub(crate) fn is_applied(&self) -> bool {
        self.applied_at_ms.is_some()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Storm {
    pub experiment: String,
    pub kind: Kind,
    pub load: Option<u32>,
    /// The number of blocks that the chain made between each fault and the next.
    pub blocks_between_faults: Vec<u64>,
    /// Whether the storm has a verdict, and its nodes made progress between the faults.
    pub tested: bool,
}

/// A kind of fault that could not be applied or proven.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unproven {
    /// The number of runs that were Invalid because of it.
    pub runs: u32,
    /// The most recent cause.
    pub why: String,
    /// Whether the search has stopped drawing this kind.
    pub dropped: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct History {
    pub pace: Pace,
    /// The most recent storms, oldest first.
    pub storms: VecDeque<Storm>,
    pub unproven: BTreeMap<Kind, Unproven>,
    pub(crate) tried: Tried,
    #[serde(default)]
    pub settings: SettingsTried,
}

/// Why a run counts as Invalid, whatever its own verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Untested {
    pub reason: Reason,
    pub why: String,
    pub standing: Standing,
}

impl History {
    pub fn has_dropped(&self, kind: Kind) -> bool {
        self.unproven.get(&kind).is_some_and(|unproven| unproven.dropped)
    }

    /// Learns from a generated experiment, and adds its follow-ups to the backlog. `tested` counts the judged runs
    /// so far.
    pub(crate) fn learn(
        &mut self,
        generator: &Generator,
        job: &Job,
        trial: &Trial,
        run: &Measured<'_>,
        tested: &Pairs,
        backlog: &mut Backlog,
    ) -> Option<Untested> {
        let Purpose::Explore { style, kinds } = &job.purpose else { return None };
        if let Some(untested) = self.unsupported_setting(job, trial, run) {
            self.tried.mixed.count(kinds, -i32::from(*style == Style::Mix));
            return Some(untested);
        }
        if trial.is_judged() || is_only_late(run.verdict) {
            self.measure(&job.case, *style, run);
        }
        // These runs have only the longer limit for recovery, so there is no choice of the search to review.
        if style.is_of_points() {
            let untested = silent_node(trial, run).or_else(|| missed_point(&job.case, run));
            return untested.or_else(|| self.unprovable(generator, job, trial, run, tested, backlog));
        }
        let untested = silent_node(trial, run)
            .or_else(|| wasted_follow_up(job, trial))
            .or_else(|| self.unprovable(generator, job, trial, run, tested, backlog));
        let review = Review { generator, pace: &self.pace, job, trial, run };
        let untested = untested.or_else(|| review.untested(tested));
        if untested.is_none() {
            backlog.extend(review.follow_ups());
        }
        if *style == Style::Storm {
            let counted = untested.as_ref().map(|untested| Trial::Invalid(untested.reason.clone()));
            let idle = self.add_storm(&job.case, kinds, counted.as_ref().unwrap_or(trial), run);
            return untested.or(idle);
        }
        if untested.as_ref().is_some_and(|untested| untested.standing == Standing::Unsuitable) {
            self.tried.mixed.count(kinds, -1);
        }
        untested
    }

    /// Counts a run for the settings that it has tested. Call this only if its verdict stands.
    pub(crate) fn count_settings(
        &mut self,
        generator: &Generator,
        case: &Case,
        trial: &Trial,
        run: &Measured<'_>,
    ) {
        if trial.is_judged() && run.has_had_fault() {
            // A join begins with a shutdown.
            let has_joined = run.has_had_join(case) && !trial.has_crash_in_shutdown();
            self.settings.count_run(&case.variation, |label| has_joined || !generator.needs_join(label));
        }
    }

    /// Records the settings of a run, and detects one that may have kept its testnet from starting.
    fn unsupported_setting(&mut self, job: &Job, trial: &Trial, run: &Measured<'_>) -> Option<Untested> {
        let variation = &job.case.variation;
        match trial {
            _ if trial.is_judged() || run.has_had_fault() => self.settings.record_start(variation),
            Trial::Invalid(reason @ (Reason::TestnetNotStarted | Reason::NodeExited)) => {
                let why = self.settings.record_no_start(variation)?;
                return Some(Untested { reason: reason.clone(), why, standing: Standing::Unsuitable });
            }
            _ => {}
        }
        None
    }

    fn measure(&mut self, case: &Case, style: Style, run: &Measured<'_>) {
        // A testnet for crash points may be old, and its first start is a part of its first run.
        if !style.is_of_points() {
            let first_start = run.first_start.map_or(run.setup(), |time| time + FIRST_START_MARGIN);
            self.pace.add_setup(run.setup(), Duration::from_millis(first_start.as_millis() as u64));
        }
        // A storm's load changes the pace of the blocks.
        if let Some(measured) = run.pace.filter(|_| style == Style::Mix) {
            self.pace.add_blocks(measured);
        }
        for (fault, recovery) in applied(case, run).filter(|(fault, _)| fault.before.is_none()) {
            if fault.kind.of_nodes().is_some_and(|(what, _)| what.is_kill() || what.is_shutdown()) {
                self.pace.add_restart(None, recovery);
            } else if let FaultKind::KillOne { process, .. } | FaultKind::RestartOne { process, .. } =
                &fault.kind
            {
                self.pace.add_restart(Some(process), recovery);
            }
        }
    }

    fn add_storm(
        &mut self,
        case: &Case,
        kinds: &BTreeSet<Kind>,
        trial: &Trial,
        run: &Measured<'_>,
    ) -> Option<Untested> {
        let mut between: Vec<Recovery> = applied(case, run).map(|(_, recovery)| recovery).collect();
        between.pop();
        let has_progress = between.iter().any(|one| one.progress_ms.is_some() && one.blocks > Some(0));
        let is_idle = *trial == Trial::Passed && !has_progress;
        self.storms.push_back(Storm {
            experiment: case.experiment.name.clone(),
            kind: *kinds.first()?,
            load: case.load,
            blocks_between_faults: between.iter().filter_map(|one| one.blocks).collect(),
            tested: trial.is_judged() && has_progress,
        });
        if self.storms.len() > MOST_STORMS {
            self.storms.pop_front();
        }
        is_idle.then(|| Untested {
            reason: Reason::RunTooShort,
            why: "the storm's nodes had no new block between its faults".to_owned(),
            standing: Standing::Harmless,
        })
    }

    fn unprovable(
        &mut self,
        generator: &Generator,
        job: &Job,
        trial: &Trial,
        run: &Measured<'_>,
        tested: &Pairs,
        backlog: &mut Backlog,
    ) -> Option<Untested> {
        let Trial::Invalid(reason) = trial else { return None };
        let why = &run.verdict.problem(reason)?.text;
        let kind =
            unprovable::cause(&job.case, reason, run).filter(|kind| generator.may_be_unprovable(*kind))?;
        if unprovable::is_suspicious(job, kind, reason, run) {
            return (Standing::of(trial) != Standing::Doubtful).then(|| Untested {
                reason: reason.clone(),
                why: format!("`{kind}` was not proven, which may hide a failure: {why}"),
                standing: Standing::Doubtful,
            });
        }
        backlog.extend(unprovable::follow_up(job, kind, reason, run));
        let is_optional = generator.can_do_without_unprovable_kinds();
        let unproven = self.unproven.entry(kind).or_default();
        unproven.runs += 1;
        unproven.why.clone_from(why);
        unproven.dropped = is_optional && unproven.runs >= UNPROVEN_TO_DROP + tested.runs(kind, kind);
        let result = if unproven.dropped { ", and is no longer drawn" } else { "" };
        is_optional.then(|| Untested {
            reason: reason.clone(),
            why: format!("`{kind}` could not be proven{result}: {why}"),
            standing: Standing::Unsuitable,
        })
    }
}

/// Returns the recovery from each fault that was applied.
fn applied<'a>(case: &'a Case, run: &'a Measured<'_>) -> impl Iterator<Item = (&'a Fault, Recovery)> {
    occurrences(case, run).filter(|(_, seen)| seen.is_applied()).map(|(fault, seen)| (fault, seen.recovery))
}

fn occurrences<'a>(
    case: &'a Case,
    run: &'a Measured<'_>,
) -> impl Iterator<Item = (&'a Fault, &'a MeasuredFault)> {
    case.experiment.faults.iter().enumerate().flat_map(move |(n, fault)| {
        let name = fault.id(n);
        let own = run.faults.iter().filter(move |seen| FaultId::parse(&seen.id).name == name);
        own.map(move |seen| (fault, seen))
    })
}

/// Detects a node that stopped answering after a fault, but that the run could not prove to hang.
fn silent_node(trial: &Trial, run: &Measured<'_>) -> Option<Untested> {
    let problem = silence(run.verdict).filter(|_| run.has_had_fault() && !trial.is_judged())?;
    Some(Untested {
        reason: Reason::NodeHung,
        why: format!("a node may have deadlocked after a fault, so the search cannot pass: {}", problem.text),
        standing: Standing::Silent,
    })
}

/// Detects a run whose crash point did not come. That is harmless unless the node may have hung before the call.
fn missed_point(case: &Case, run: &Measured<'_>) -> Option<Untested> {
    let point = case.crash()?.before.as_ref().filter(|_| run.has_missed_point(case))?;
    let is_healthy = match point.phase {
        CrashPhase::FirstStart => Duration::from_millis(run.verdict.lasted_ms) < point.within(),
        // The run has ended with the shutdown. The next one shows whether the node is back.
        CrashPhase::Shutdown => run.has_had_fault(),
        _ => run.faults.iter().all(|fault| !fault.is_applied() || fault.recovery.progress_ms.is_some()),
    };
    let (why, standing) = if is_healthy {
        ("the node did not make the call", Standing::Unsuitable)
    } else {
        (
            "the node neither made the call nor got to the end of its phase, so it may have hung",
            Standing::Doubtful,
        )
    };
    Some(Untested { reason: Reason::FaultNotApplied, why: why.to_owned(), standing })
}

/// Detects a [follow-up](Review::follow_ups) that has shown nothing.
fn wasted_follow_up(job: &Job, trial: &Trial) -> Option<Untested> {
    let Trial::Invalid(reason) = trial else { return None };
    (job.purpose == Purpose::FOLLOW_UP && Standing::of(trial) == Standing::Harmless).then(|| Untested {
        reason: reason.clone(),
        why: "it has not shown the recovery that its last run left open".to_owned(),
        standing: Standing::Doubtful,
    })
}

#[cfg(test)]
mod tests;
