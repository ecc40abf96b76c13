//! Reviews how the nodes of a run have recovered. The search chooses the limits, the length of the watch and some
//! kills by itself, and none of these choices may turn a bad recovery into a pass, or a good one into a failure.

use std::{ops::Range, time::Duration};

use netsplit_plan::experiment::{Reason, limits::watch_ms};
use netsplit_spec::{Expectation, Fault, format_duration};

use super::{
    Measured, Untested, applied,
    heads::{LeastPace, Slowdown},
    occurrences,
};
use crate::{
    Case, Generator, Job, Pace, Pairs, Purpose, Style, Trial, case::kill_after_disk_failure,
    policy::Standing, trial::is_only_late,
};

/// A recovered node may be this many times slower than usual, as it may be on a busy host.
const TOLERATED_SLOWDOWN: u32 = 5;
/// The same for a node that may be replaying blocks. A slow replay differs from new blocks only by its pace.
const TOLERATED_SLOWDOWN_IN_REPLAY: u32 = 2;

/// One finished run of a generated experiment.
pub(super) struct Review<'a> {
    pub generator: &'a Generator,
    pub pace: &'a Pace,
    pub job: &'a Job,
    pub trial: &'a Trial,
    pub run: &'a Measured<'a>,
}

impl Review<'_> {
    /// Returns why the run's verdict does not count. `tested` counts the judged runs so far.
    pub fn untested(&self, tested: &Pairs) -> Option<Untested> {
        if *self.trial == Trial::Passed {
            let why = self.late_first_block().or_else(|| self.lasting_slowdown())?;
            let why = format!("{why}; if that is normal for this chain, raise --recover");
            return Some(Untested { reason: Reason::NotRecovered, why, standing: Standing::Doubtful });
        }
        self.halted_node()
            .or_else(|| self.outdated_limit())
            .or_else(|| self.slow_start())
            .or_else(|| self.unseen_blocks(tested))
            .or_else(|| self.late_node())
    }

    /// Returns variants of a passed experiment that show the recoveries which its run has cut short.
    pub fn follow_ups(&self) -> impl Iterator<Item = Job> + use<> {
        let cases =
            (*self.trial == Trial::Passed).then(|| [self.without_needless_kill(), self.with_longer_watch()]);
        let job = |case: Case| Job::new(case, Purpose::FOLLOW_UP);
        cases.into_iter().flatten().flatten().map(job)
    }

    /// Returns the search's current limit for recovery. That of the run may be extended or outdated.
    fn limit(&self) -> Duration {
        self.generator.recover(self.pace)
    }

    /// Returns the longest time that `recover` has measured from a heal to a node's first higher block.
    fn first_block_ms(&self) -> Option<u64> {
        let results = self.job.case.experiment.expect.iter().zip(&self.run.verdict.expectations);
        let recoveries = results.filter(|(expected, _)| matches!(expected, Expectation::Recover { .. }));
        recoveries.filter_map(|(_, result)| result.measured_ms).max()
    }

    /// A limit is extended only for the wait until blocks are certainly new, and not for the first of them.
    fn late_first_block(&self) -> Option<String> {
        let took = Duration::from_millis(self.first_block_ms()?);
        (took > self.limit()).then(|| {
            let [took, limit] = [took, self.limit()].map(format_duration);
            format!("a node needed {took} for its first new block, and the limit for recovery is {limit}")
        })
    }

    fn lasting_slowdown(&self) -> Option<String> {
        let slowdown = self.slowdown_after_last_heal(self.generator.pace_window(self.pace))?;
        Some(format!("a node did not keep up the chain's pace after its recovery: {slowdown}"))
    }

    fn slowdown_after_last_heal(&self, window: Duration) -> Option<Slowdown<'_>> {
        // A storm's load may be more than a correct node can keep up with.
        let Purpose::Explore { style: Style::Mix, .. } = self.job.purpose else { return None };
        let healed_ms = self.run.faults.iter().filter_map(|fault| fault.healed_at_ms).max()?;
        let interval = self.block_interval().max(self.generator.block_time(self.pace)) * TOLERATED_SLOWDOWN;
        self.run.heads.slowdown(
            self.generator.honest_nodes(),
            healed_ms..u64::MAX,
            LeastPace { window, interval },
        )
    }

    fn block_interval(&self) -> Duration {
        let measured = self.run.pace.map(|pace| Duration::from_millis(pace.block_interval_ms));
        measured.unwrap_or_else(|| self.generator.block_time(self.pace))
    }

    /// Extends a run that has ended during a slowdown, before that was long enough to count.
    fn with_longer_watch(&self) -> Option<Case> {
        let window = self.generator.pace_window(self.pace);
        self.slowdown_after_last_heal(self.generator.shortest_slowdown(self.pace))
            .filter(|slowdown| slowdown.lasts_to_end)?;
        let mut case = self.job.case.clone();
        let was_short = case.experiment.settle() <= window;
        case.experiment.settle = Some(window * 2);
        was_short.then_some(case)
    }

    /// Ends an experiment at a disk failure whose node has exited, and then had no block before its kill. That kill
    /// is meant for a node that halts without exiting, and may have cured one that hung in its restart.
    fn without_needless_kill(&self) -> Option<Case> {
        let own = &self.job.case;
        let (disk, _) = occurrences(own, self.run).find(|(fault, seen)| {
            seen.has_caused_exit && seen.recovery.progress_ms.is_none() && own.kill_after(fault).is_some()
        })?;
        let earlier = || own.experiment.faults.iter().filter(|fault| fault.at <= disk.at);
        let kills = earlier().filter(|fault| *fault != disk).filter_map(|fault| own.kill_after(fault));
        let kept: Vec<&Fault> = earlier().chain(kills).collect();
        let mut case = own.clone();
        case.experiment.faults.retain(|fault| kept.contains(&fault));
        Some(case)
    }

    /// Detects a node that has halted instead of exiting, in a run [without its kill](Self::without_needless_kill).
    fn halted_node(&self) -> Option<Untested> {
        let Trial::Failed(failures) = self.trial else { return None };
        let case = &self.job.case;
        let lacks_restart = occurrences(case, self.run).any(|(fault, seen)| {
            kill_after_disk_failure(fault).is_some()
                && case.kill_after(fault).is_none()
                && !seen.has_caused_exit
        });
        let may_have_halted = self.generator.kills_after_disk_failures()
            && lacks_restart
            && failures.iter().all(|failure| failure.symptom.reason == Reason::NotRecovered);
        may_have_halted.then(|| Untested {
            reason: Reason::NotRecovered,
            why: "this time the node did not exit after its disk error, and it may rightly have halted"
                .to_owned(),
            standing: Standing::Doubtful,
        })
    }

    /// Detects a miss of a limit from before the chain's pace was known.
    fn outdated_limit(&self) -> Option<Untested> {
        let shortest = self.job.case.recovery_limits().min().filter(|own| *own < self.limit())?;
        (self.may_be_starting(shortest) || self.has_met_current_limit()).then(|| Untested {
            reason: Reason::RunTooShort,
            why: "its time limit was too short for the measured pace of the chain".to_owned(),
            standing: Standing::Unsuitable,
        })
    }

    /// Detects a hang under a `--recover` that leaves the node too little time to start.
    fn slow_start(&self) -> Option<Untested> {
        self.may_be_starting(self.job.case.recovery_limits().min()?).then(|| Untested {
            reason: Reason::NodeHung,
            why: "a node that did not answer may still have been starting; raise --recover".to_owned(),
            standing: Standing::Silent,
        })
    }

    /// Returns whether the node of a hang was silent for less than twice as long as its first start had taken.
    fn may_be_starting(&self, limit: Duration) -> bool {
        let silent = limit + Duration::from_millis(watch_ms(limit.as_millis() as u64));
        matches!(self.trial, Trial::Failed(failures) if failures[0].symptom.reason == Reason::NodeHung)
            && silent < self.run.first_start.unwrap_or(self.run.setup()) * 2
    }

    fn has_met_current_limit(&self) -> bool {
        let case = &self.job.case;
        let is_slow = match self.trial {
            Trial::Failed(failures) => failures.iter().all(|failure| failure.is_slow_recovery),
            Trial::Passed | Trial::Invalid(_) => is_only_late(self.run.verdict),
        };
        let awaited =
            applied(case, self.run).filter(|_| case.waits() > 0).filter_map(|(_, one)| one.progress_ms);
        let took_ms = self.first_block_ms().map(|first_ms| awaited.fold(first_ms, u64::max));
        is_slow && took_ms.is_some_and(|took_ms| Duration::from_millis(took_ms) <= self.limit())
    }

    /// Detects a run whose shorter limit could not be judged only because a node might have been replaying blocks,
    /// although everything that was seen fits a correct chain. A second try would end in the same way.
    fn unseen_blocks(&self, tested: &Pairs) -> Option<Untested> {
        let Purpose::Explore { kinds, .. } = &self.job.purpose else { return None };
        let answers = applied(&self.job.case, self.run).filter_map(|(_, recovery)| recovery.answer_ms);
        let took = Duration::from_millis(answers.fold(self.first_block_ms()?, u64::max));
        let least = LeastPace {
            window: self.generator.pace_window(self.pace) / 2,
            interval: self.block_interval() * TOLERATED_SLOWDOWN_IN_REPLAY,
        };
        let honest = self.generator.honest_nodes();
        let is_harmless = *self.trial == Trial::Invalid(Reason::NodeNotWatched)
            && is_only_late(self.run.verdict)
            && self.job.case.recovery_limits().chain([self.limit()]).all(|limit| took <= limit)
            && self.calm_periods().all(|calm_ms| self.run.heads.slowdown(honest, calm_ms, least).is_none())
            // A replay at the chain's own pace looks the same, but would leave no run of its kind judged.
            && !kinds.iter().any(|kind| tested.lacks(*kind));
        is_harmless.then(|| Untested {
            reason: Reason::RunTooShort,
            why: "the nodes showed blocks in time and at their usual pace, but the limit was too short to prove that \
                  those were new; raise --recover if this happens often"
                .to_owned(),
            standing: Standing::Harmless,
        })
    }

    /// Returns the periods from a heal to the next fault in which no fault was active.
    fn calm_periods(&self) -> impl Iterator<Item = Range<u64>> {
        let faults = &self.run.faults;
        faults.iter().filter_map(move |fault| {
            let later = faults.iter().filter(|other| other.healed_at_ms > fault.healed_at_ms);
            let end_ms = later.filter_map(|other| other.applied_at_ms).min().unwrap_or(u64::MAX);
            Some(fault.healed_at_ms?..end_ms).filter(|calm_ms| !calm_ms.is_empty())
        })
    }

    /// Explains a run that could not judge the shorter limit for recovery, as with a node that restarts slowly.
    fn late_node(&self) -> Option<Untested> {
        let Trial::Invalid(reason) = self.trial else { return None };
        is_only_late(self.run.verdict).then(|| Untested {
            reason: reason.clone(),
            why: "only the longer limit for recovery was met; if that is normal for this chain, raise --recover"
                .to_owned(),
            standing: match Standing::of(self.trial) {
                Standing::Doubtful => Standing::Late,
                other => other,
            },
        })
    }
}

#[cfg(test)]
mod tests;
