//! Decides when a search tries crash points, and on which testnet.
//!
//! Each point is an experiment of its own, so that it has its own verdict and can be repeated alone. These experiments
//! follow each other on one testnet, which thereby grows old. Its *life* ends with the first run that may have damaged
//! it, or after a part of the search's time.

use std::{collections::BTreeSet, time::Duration};

use netsplit_spec::CrashPhase;
use serde::{Deserialize, Serialize};

use super::{Job, Limits, Purpose, Search};
use crate::{
    Case, Generator, Kind, Measured, Style, Trial, Variation, generate::Setting, points::Totals,
    policy::Standing, variation::GroupParameter,
};

/// A life lasts for one in this many parts of the search's time, within [`LIFE_SPANS`].
const LIFE_SHARE: u32 = 4;
const LIFE_SPANS: (Duration, Duration) = (Duration::from_mins(1), Duration::from_mins(30));
/// Each point of a first start needs a new testnet, so they get one in this many parts of the time for points,
/// unless they are the only ones that have had no run.
const FIRST_START_SHARE: u32 = 5;
/// The number of runs that may begin after the time is over, for a kind that the user has named.
const MOST_OVERTIME: u32 = 5;

/// The stored progress of the runs for crash points.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct PointRuns {
    drawn: u32,
    /// The number of lives that have ended by their age. Each is followed by other settings.
    turn: u32,
    /// The settings of the last survey.
    surveyed: Option<Variation>,
    /// The parameters that are no longer varied, because their group has failed without a crash. Such a failure would
    /// end each run before its crash point.
    spared: BTreeSet<GroupParameter>,
    /// Whether a node has crashed in its shutdown without a parameter to spare, since a life last ended by its age.
    #[serde(default)]
    avoids_restarts: bool,
    spent: Duration,
    spent_on_first_starts: Duration,
    /// The time of all other generated runs.
    spent_elsewhere: Duration,
}

/// The testnet on which the points are tried.
#[derive(Debug)]
pub(super) struct Life {
    number: u32,
    age: Duration,
    setting: Setting,
    totals: Totals,
}

/// The part of the state that ends with the process, as a testnet does.
#[derive(Debug, Default)]
pub(super) struct LivePointRuns {
    /// The life that has a run in progress.
    busy: Option<Life>,
    /// The life that the next job may continue.
    pub idle: Option<Life>,
    overtime: u32,
}

impl Search {
    /// Returns whether the points of a start and a join are skipped, because a node crashes in the shutdown before them.
    pub fn avoids_restarts(&self) -> bool {
        self.point_runs.avoids_restarts
    }

    /// Returns the next run on the testnet of the previous one.
    pub(super) fn continue_life(
        &mut self,
        generator: &Generator,
        life: Life,
        limits: Limits,
        left: Duration,
    ) -> Option<Job> {
        if life.age >= (limits.time / LIFE_SHARE).clamp(LIFE_SPANS.0, LIFE_SPANS.1) {
            self.point_runs.turn += 1;
            self.point_runs.avoids_restarts = false;
            return None;
        }
        let (case, kind) = self.crash(generator, &life, |phase| phase != CrashPhase::FirstStart)?;
        self.begin_point_run(case, Some(kind), Some(life), left)
    }

    /// Returns a run on a new testnet, if the points have had less than their share of the time. That is two thirds
    /// while there are new points, and one third after that.
    pub(super) fn begin_life(&mut self, generator: &Generator, left: Duration) -> Option<Job> {
        let runs = &self.point_runs;
        let is_promising = self.points.has_new() || runs.surveyed.is_none();
        let share = if is_promising { runs.spent_elsewhere * 2 } else { runs.spent_elsewhere / 2 };
        // The first of the other runs measures the chain's pace.
        let is_due = runs.spent < share
            || !generator.has_timed_kinds()
            || (left.is_zero() && self.misses_point_kind());
        if !is_due
            || self.point_kinds(generator).is_empty()
            || self.live.running.iter().any(Purpose::is_of_points)
        {
            return None;
        }
        let mut setting = generator.setting(runs.turn, &self.history, self.borne_load());
        setting.variation = setting.variation.without(&runs.spared);
        let life = Life { number: runs.drawn + 1, age: Duration::ZERO, setting, totals: Totals::default() };
        if runs.surveyed.as_ref() != Some(&life.setting.variation) {
            let case = generator.survey(life.number, &life.setting, &self.history.pace);
            return self.begin_point_run(case, None, Some(life), left);
        }
        let later = self.crash(generator, &life, |phase| phase != CrashPhase::FirstStart);
        let is_first_start_due = later.is_none()
            || runs.spent_on_first_starts * FIRST_START_SHARE < runs.spent
            || self.points.new_phases().collect::<BTreeSet<_>>() == [CrashPhase::FirstStart].into();
        match self.crash(generator, &life, |phase| is_first_start_due && phase == CrashPhase::FirstStart) {
            Some((case, kind)) => self.begin_point_run(case, Some(kind), None, left),
            None => later.and_then(|(case, kind)| self.begin_point_run(case, Some(kind), Some(life), left)),
        }
    }

    fn point_kinds(&self, generator: &Generator) -> Vec<Kind> {
        let kinds = generator.kinds().iter().copied();
        let usable: Vec<Kind> =
            kinds.filter(|kind| kind.is_of_points() && !self.history.has_dropped(*kind)).collect();
        // A kind that the user has named must not wait for the second pass over the points.
        let missing: Vec<Kind> = self.missing_kinds().filter(|kind| usable.contains(kind)).collect();
        if missing.is_empty() { usable } else { missing }
    }

    fn misses_point_kind(&self) -> bool {
        self.found().next().is_none() && self.missing_kinds().any(Kind::is_of_points)
    }

    fn crash(
        &self,
        generator: &Generator,
        life: &Life,
        is_wanted: impl Fn(CrashPhase) -> bool,
    ) -> Option<(Case, Kind)> {
        let kinds = self.point_kinds(generator);
        let is_reachable =
            |phase| !(self.avoids_restarts() && matches!(phase, CrashPhase::Start | CrashPhase::Join));
        let point = self.points.next(&kinds, |phase| is_wanted(phase) && is_reachable(phase))?;
        let kind = point.next_kind(&kinds)?;
        let number = self.point_runs.drawn + 1;
        Some((generator.crash_at(number, (point, kind), &life.setting, life.age, &self.history.pace), kind))
    }

    /// Hands out a crash of this kind, or else a survey, if there is time for it.
    fn begin_point_run(
        &mut self,
        case: Case,
        kind: Option<Kind>,
        life: Option<Life>,
        left: Duration,
    ) -> Option<Job> {
        if !self.has_time(&case, left) {
            if !self.misses_point_kind() || self.live.point_runs.overtime >= MOST_OVERTIME {
                return None;
            }
            self.live.point_runs.overtime += 1;
        }
        self.point_runs.drawn += 1;
        self.points.record_attempt(&case);
        let style = if kind.is_some() { Style::Point } else { Style::Survey };
        let purpose = Purpose::Explore { style, kinds: kind.into_iter().collect() };
        let job = Job { case, purpose, life: life.as_ref().map(|life| life.number) };
        self.live.point_runs.busy = life;
        self.backlog.add_running(job.clone());
        Some(job)
    }

    /// Learns from a run of any purpose. `standing` says how it counts.
    pub(super) fn record_point_run(
        &mut self,
        generator: &Generator,
        job: &Job,
        trial: &Trial,
        standing: Standing,
        run: &Measured<'_>,
    ) {
        let Purpose::Explore { style, .. } = job.purpose else { return };
        let is_unconfirmed = self.is_unconfirmed(job, trial);
        let runs = &mut self.point_runs;
        if !style.is_of_points() {
            runs.spent_elsewhere += run.lasted;
            return;
        }
        runs.spent += run.lasted;
        if job.life.is_none() {
            runs.spent_on_first_starts += run.lasted;
        }
        let variation = Some(&job.case.variation);
        if style == Style::Survey && (run.has_had_fault() || trial.is_judged()) {
            runs.surveyed = variation.cloned();
            self.points.forget_nodes();
        }
        let mut life = self.live.point_runs.busy.take_if(|life| Some(life.number) == job.life);
        let calls = life.as_mut().map_or_else(|| run.calls.clone(), |life| life.totals.news(&run.calls));
        if runs.surveyed.as_ref() == variation {
            self.points
                .learn(&job.case, calls.iter().filter(|seen| generator.may_crash(&seen.node, seen.phase)));
        }
        let is_missed = run.has_missed_point(&job.case);
        // Such a crash ends the run before the recovery from the crash point is judged.
        let has_bad_shutdown = trial.has_crash_in_shutdown();
        if run.has_crashed(&job.case) && !has_bad_shutdown {
            if !is_unconfirmed {
                self.points.record_crash(&job.case, trial);
            }
        } else if is_missed {
            self.points.record_miss(&job.case);
        } else if let Trial::Failed(failures) = trial {
            let nodes = failures.first().map_or_default(|first| first.facts.nodes.as_slice());
            let has_spared = generator.spare(&job.case.variation, nodes, &mut runs.spared);
            runs.avoids_restarts |= has_bad_shutdown && !has_spared;
        }
        let is_unharmed = *trial == Trial::Passed || (is_missed && standing == Standing::Unsuitable);
        if let Some(mut life) = life {
            life.age += run.lasted;
            self.live.point_runs.idle = is_unharmed.then_some(life);
        }
    }
}

#[cfg(test)]
mod tests;
