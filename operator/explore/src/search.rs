//! Divides the available time between new experiments and the existing findings. The whole state can be
//! stored, so that a search can continue after its process has exited.

mod counts;
mod job;
mod migration;
mod point_runs;
mod programs;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use netsplit_plan::{
    Hang,
    experiment::{ExitCode, Reason},
};
use netsplit_spec::Testnet;
use serde::{Deserialize, Serialize};

use self::point_runs::{LivePointRuns, PointRuns};
pub use self::{
    counts::Counts,
    job::{Job, Purpose},
    programs::Programs,
};
use crate::{
    Case, Drawn, Failure, Finding, Generator, History, Kind, Measured, Pairs, Points, Rate, Signature, Stage,
    Style, Trial,
    concurrency::Concurrency,
    finding::RUNS,
    generate::Known,
    hangs::Hangs,
    history::Untested,
    known::first_new,
    policy::{Backlog, Standing},
    storm_load::StormLoad,
};

/// The maximum number of findings. Further failures are counted, but get no folder.
const MOST_FINDINGS: usize = 50;
/// A round ends if it has had this many runs and all of them were Invalid, or if this many testnets in a row did
/// not start. The testnet or the machine is then at fault.
const INVALID_RUNS_TO_GIVE_UP: u32 = 10;
/// The number of consecutive experiments that are tried in search of one that fits into the remaining time.
const MOST_SKIPPED: u32 = 3;
/// A probe of the load may take one in this many parts of the remaining time, because it injects no fault.
const PROBE_SHARE: u32 = 15;
/// While a crash point has had no run, findings are shrunk in one of this many parts of the time.
const SHRINKING_SHARE: u32 = 3;

/// The resources that a search may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The total time. Repeating and shrinking generated experiments take at most half of it.
    pub time: Duration,
    /// The maximum number of testnets that run at a time.
    pub jobs: usize,
}

/// A change that a run has caused. The caller uses these events to maintain the files of the findings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The run revealed the new finding with this number.
    Found(u32),
    /// The run reproduced this finding with a smaller case.
    Shrunk(u32),
    SeenAgain(u32),
    /// Repeating and shrinking this finding are complete.
    Settled(u32),
    /// After shrinking, `finding` turned out to be the same as the earlier finding `into`, and was removed.
    Merged {
        finding: u32,
        into: u32,
    },
    /// A check failed on a busy host. The run counts as Invalid, and its experiment is repeated alone.
    Unconfirmed,
    /// The number of testnets that run at a time has changed to this value.
    Jobs(usize),
}

/// The state of `netsplit explore` or `netsplit shrink`. Read a stored one with [`Search::from_stored`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Search {
    /// All findings, including dismissed ones.
    pub findings: Vec<Finding>,
    pub counts: Counts,
    /// The kinds and pairs of faults in the judged runs.
    pub pairs: Pairs,
    #[serde(default)]
    pub history: History,
    #[serde(default)]
    pub points: Points,
    /// The number of failures that were not listed because the maximum number of findings had been reached.
    pub unlisted: u32,
    /// The number of runs for repeats, shrinking and probes.
    pub further_runs: u32,
    /// The total duration of all rounds.
    pub lasted: Duration,
    round: Round,
    /// The case to shrink, if the search does not generate experiments.
    given: Option<Case>,
    drawn: u32,
    numbered: u32,
    storm_load: StormLoad,
    #[serde(default)]
    point_runs: PointRuns,
    #[serde(rename = "doubts")]
    backlog: Backlog,
    #[serde(default)]
    hangs: Hangs,
    /// The kinds that need a judged run before the search can pass.
    #[serde(default)]
    required: Vec<Kind>,
    /// The entries of `--known` that have matched a failure, including one that was not the run's finding.
    #[serde(default)]
    matched: BTreeSet<Signature>,
    #[serde(skip)]
    live: Live,
}

/// One period of [`Limits::time`]. An interrupted command resumes its round.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Round {
    lasted: Duration,
    /// The time that all testnets together have spent on repeats and shrinking.
    on_findings: Duration,
    counts: Counts,
    /// The number of consecutive experiments whose testnet did not start. Each of them stays undecided.
    #[serde(default)]
    failed_starts: u32,
    /// Whether a run with a fault of the search's kinds has passed or failed. A survey has none.
    #[serde(default)]
    has_judged_fault: bool,
    is_over: bool,
}

impl Round {
    fn is_hopeless(&self) -> bool {
        self.failed_starts >= INVALID_RUNS_TO_GIVE_UP
            || (self.counts.unexcused() >= INVALID_RUNS_TO_GIVE_UP && self.counts.judged() == 0)
    }
}

/// The state that is not stored, and is lost when the process exits.
#[derive(Debug, Default)]
struct Live {
    running: Vec<Purpose>,
    concurrency: Concurrency,
    /// The programs that were seen last. New findings belong to them.
    programs: Programs,
    point_runs: LivePointRuns,
    /// The entries of `--known`.
    known: Vec<Signature>,
}

impl Search {
    /// Returns a search that only repeats and shrinks this case.
    pub fn shrinking(case: Case) -> Self {
        Self { given: Some(case), ..Self::default() }
    }

    /// Returns the highest load that the chain has sustained, in transfers per second.
    pub fn borne_load(&self) -> Option<u32> {
        self.storm_load.borne
    }

    /// Returns how long the current round has lasted.
    pub fn round_lasted(&self) -> Duration {
        self.round.lasted
    }

    /// Returns whether the last round has used up its time, or has nothing left to do.
    pub fn is_over(&self) -> bool {
        self.round.is_over
    }

    /// Begins another round with new experiments. Findings and undecided experiments stay.
    pub fn go_on(&mut self) {
        self.round = Round::default();
        // The node's program may have changed.
        self.history.unproven.values_mut().for_each(|unproven| unproven.dropped = false);
    }

    /// Adds elapsed time to the search and to its current round.
    pub fn pass(&mut self, time: Duration) {
        self.lasted += time;
        self.round.lasted += time;
    }

    /// Sets the findings that the team has accepted. This also applies to those that the search already has.
    pub fn accept(&mut self, known: Vec<Signature>) {
        for finding in &mut self.findings {
            finding.is_known =
                finding.signatures.iter().all(|own| known.iter().any(|entry| entry.accepts(own)));
        }
        self.live.known = known;
    }

    /// Returns the accepted findings, each with whether it has matched a failure.
    pub fn known_entries(&self) -> impl Iterator<Item = (&Signature, bool)> {
        let seen = || self.findings.iter().flat_map(|finding| &finding.signatures);
        let has_matched = move |entry| self.matched.contains(entry) || seen().any(|own| entry.accepts(own));
        self.live.known.iter().map(move |entry| (entry, has_matched(entry)))
    }

    /// Returns the entries of `--known` that lack only the function or the last line of a crash that was found, each
    /// with the entry that accepts this crash.
    pub fn replacements(&self) -> impl Iterator<Item = (&Signature, Signature)> {
        self.live.known.iter().flat_map(|old| {
            let seen = self.found().flat_map(|finding| &finding.signatures);
            let new: BTreeSet<Signature> = seen.filter_map(|own| old.replacement_for(own)).collect();
            new.into_iter().map(move |new| (old, new))
        })
    }

    fn is_known(&self, failure: &Failure, case: &Case) -> bool {
        let own = Signature::of(failure, case);
        self.live.known.iter().any(|entry| entry.accepts(&own))
    }

    fn note_matches(&mut self, failures: &[Failure], case: &Case) {
        for own in failures.iter().map(|failure| Signature::of(failure, case)) {
            self.matched.extend(self.live.known.iter().filter(|entry| entry.accepts(&own)).cloned());
        }
    }

    /// Returns the findings that are neither dismissed nor known.
    pub fn found(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.counts())
    }

    pub fn finding(&self, number: u32) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.number == number)
    }

    /// Counts, by reason code, the experiments whose Invalid run may hide a failure and that no retry has
    /// cleared.
    pub fn undecided(&self) -> BTreeMap<String, u32> {
        let mut counts = self.backlog.undecided();
        // The silences came after faults, so only a proven hang after a fault explains them.
        let explains = |it: &Failure| it.symptom.reason == Reason::NodeHung && !it.is_hang();
        if self.found().any(|one| explains(&one.failure) && !one.is_outdated) {
            counts.remove(&Reason::NodeHung.to_string());
        }
        let others = [
            (Reason::NodeHung, self.hangs.undecided()),
            (Reason::TestnetNotStarted, self.history.settings.unexplained()),
        ];
        for (reason, count) in others.into_iter().filter(|(_, count)| *count > 0) {
            *counts.entry(reason.to_string()).or_default() += count;
        }
        counts
    }

    /// Returns the kinds that the search cannot do without, and that no judged run has had.
    pub fn missing_kinds(&self) -> impl Iterator<Item = Kind> {
        self.required.iter().copied().filter(|kind| self.pairs.lacks(*kind))
    }

    /// Returns whether this round has generated no run whose faults were judged. Earlier rounds do not count, because
    /// they may have run other programs.
    pub fn lacks_judged_fault(&self) -> bool {
        self.given.is_none() && !self.round.has_judged_fault
    }

    /// Returns the exit code of the search. A search without findings still does not pass if it was stopped
    /// early, if most of its runs were Invalid, if it has judged no fault,
    /// if a kind is [missing](Self::missing_kinds), or if an experiment
    /// is [undecided](Self::undecided).
    pub fn exit_code(&self) -> ExitCode {
        if self.found().next().is_some() || self.unlisted > 0 {
            ExitCode::Failed
        } else if !self.round.is_over || self.is_inconclusive() || !self.undecided().is_empty() {
            ExitCode::Invalid
        } else {
            ExitCode::Passed
        }
    }

    /// Returns the run to start now. If this returns `None` while nothing is running, the round is over.
    pub fn next(&mut self, generator: Option<&Generator>, limits: Limits) -> Option<Job> {
        self.live.concurrency.most = limits.jobs;
        let left = limits.time.saturating_sub(self.round.lasted);
        let is_exclusive = self.backlog.needs_exclusive_run(left);
        let most = if is_exclusive { 1 } else { self.live.concurrency.testnets() };
        let life = self.live.point_runs.idle.take().filter(|_| !is_exclusive);
        if self.live.running.len() >= most {
            return None;
        }
        let continued = generator
            .zip(life)
            .and_then(|(generator, life)| self.continue_life(generator, life, limits, left));
        // Crash points tend to show many failures, and the first ones must not use up the time for all of them.
        let may_shrink =
            !self.points.has_new() || self.round.on_findings * SHRINKING_SHARE <= self.round.lasted;
        let job = continued
            .or_else(|| self.backlog.begin(left))
            .or_else(|| self.for_finding(limits, left, may_shrink))
            .or_else(|| match generator {
                Some(generator) => self.generated(generator, left),
                None => self.reproduction(left),
            })
            .or_else(|| self.for_finding(limits, left, true));
        self.live.running.extend(job.iter().map(|job| job.purpose.clone()));
        self.round.is_over = self.live.running.is_empty();
        job
    }

    /// Returns how a run counts, given the nodes that hung before its first fault. Call this once for each run, before
    /// [`Self::record`].
    pub fn weigh_hangs(&mut self, trial: Trial, hangs: &[Hang]) -> Trial {
        self.hangs.weigh(trial, hangs)
    }

    /// Works like [`Self::record`], but first learns from the run. If the run has tested nothing, this makes
    /// `trial` Invalid and also returns the cause.
    pub fn record_measured(
        &mut self,
        generator: &Generator,
        job: Job,
        trial: &mut Trial,
        run: &Measured<'_>,
        testnet: &Testnet,
    ) -> (Vec<Event>, Option<String>) {
        let untested = self.history.learn(generator, &job, trial, run, &self.pairs, &mut self.backlog);
        let standing = untested.as_ref().map_or_else(|| Standing::of(trial), |untested| untested.standing);
        self.record_point_run(generator, &job, trial, standing, run);
        let Some(Untested { reason, why, .. }) = untested else {
            if matches!(job.purpose, Purpose::Explore { .. }) && !self.is_unconfirmed(&job, trial) {
                self.history.count_settings(generator, &job.case, trial, run);
            }
            // A known check can fail before the first fault.
            let may_count = self.round.has_judged_fault || run.has_had_fault();
            let events = self.record(job, trial, run.lasted, testnet);
            self.round.has_judged_fault &= may_count;
            return (events, None);
        };
        let is_unsuitable = standing == Standing::Unsuitable;
        self.counts.unsuitable += u32::from(is_unsuitable);
        self.round.counts.unsuitable += u32::from(is_unsuitable);
        *trial = Trial::Invalid(reason);
        (self.record_as(job, trial, standing, run.lasted, testnet), Some(why))
    }

    /// Records the end of a run. Do not call this for a run that was interrupted.
    pub fn record(&mut self, job: Job, trial: &Trial, lasted: Duration, testnet: &Testnet) -> Vec<Event> {
        self.record_as(job, trial, Standing::of(trial), lasted, testnet)
    }

    fn record_as(
        &mut self,
        job: Job,
        trial: &Trial,
        standing: Standing,
        lasted: Duration,
        testnet: &Testnet,
    ) -> Vec<Event> {
        if let Some(place) = self.live.running.iter().position(|purpose| *purpose == job.purpose) {
            self.live.running.swap_remove(place);
        }
        let mut events = Vec::new();
        let mut failure = match trial {
            Trial::Failed(failures) => {
                self.note_matches(failures, &job.case);
                first_new(failures, |failure| self.is_known(failure, &job.case))
            }
            Trial::Passed | Trial::Invalid(_) => None,
        };
        let is_known = failure.is_some_and(|failure| self.is_known(failure, &job.case));
        let mut rate = Rate { failed: 1, runs: 1, invalid: 0 };
        let is_on_busy_host = failure.is_some_and(|first| first.is_on_busy_host);
        let is_unconfirmed = self.is_unconfirmed(&job, trial);
        match &job.purpose {
            Purpose::Explore { kinds, .. } if is_unconfirmed => {
                self.count(&Trial::Invalid(Reason::HostOverloaded), kinds);
            }
            Purpose::Explore { .. } if is_known && !failure.is_some_and(Failure::is_of_check) => {
                self.count(trial, &BTreeSet::new());
                self.counts.known += 1;
                self.round.counts.known += 1;
            }
            Purpose::Explore { kinds, .. } => self.count(trial, kinds),
            Purpose::Reproduce => {
                self.count(trial, &BTreeSet::new());
                rate.runs += self.counts.passed;
            }
            Purpose::Probe => {
                self.further_runs += 1;
                self.storm_load.record_probe(job.case.load, trial, self.drawn);
                let is_about_load = |failure: &Failure| {
                    matches!(failure.symptom.reason, Reason::ThroughputTooLow | Reason::NoTransferFinalized)
                };
                failure = failure.filter(|first| !is_about_load(first));
            }
            Purpose::Finding(number) => {
                self.further_runs += 1;
                self.round.on_findings += lasted;
                // A different failure in a repeat is as real as the failure of a new experiment.
                let is_own = |first: &Failure| {
                    self.finding(*number)
                        .is_some_and(|own| !own.is_outdated && own.failure.symptom == first.symptom)
                };
                // The user's expectations were written for all of the faults, and need not be met with fewer.
                let is_inapplicable = |first: &Failure| self.given.is_some() && !first.is_unconditional();
                failure = failure.filter(|first| !is_own(first) && !is_inapplicable(first));
                events.extend(self.advance(*number, trial, lasted, testnet));
            }
        }
        if matches!(job.purpose, Purpose::Explore { .. }) {
            self.round.failed_starts =
                if standing == Standing::NotStarted { self.round.failed_starts + 1 } else { 0 };
        }
        let is_storm = matches!(job.purpose, Purpose::Explore { style: Style::Storm, .. });
        // The limits for recovery follow the chain's pace under a light load, which a saturated chain does not keep.
        let may_be_saturated = is_storm && (trial.shows_too_much_load() || standing == Standing::Late);
        let high_load = job.case.load.filter(|_| may_be_saturated);
        let lower_load = high_load.and_then(|load| self.storm_load.lower(load, testnet));
        self.backlog.record(&job, trial, standing, lower_load);
        if job.purpose != Purpose::Probe {
            events.extend(
                self.live.concurrency.record(trial.is_overloaded() || is_on_busy_host).map(Event::Jobs),
            );
        }
        if is_unconfirmed && failure.is_some() {
            // By the time of the second try, a finding may have moved on to another case.
            let purpose =
                if matches!(job.purpose, Purpose::Explore { .. }) { job.purpose } else { Purpose::FOLLOW_UP };
            let overloaded = Trial::Invalid(Reason::HostOverloaded);
            self.backlog.record(&Job { purpose, ..job }, &overloaded, Standing::Doubtful, None);
            events.push(Event::Unconfirmed);
        } else if let Some(failure) = failure {
            let mut finding = Finding::new(0, failure.clone(), job.case, rate, lasted);
            finding.is_known = is_known;
            events.extend(self.add(finding, testnet));
        }
        self.hangs.update_rate(&mut self.findings);
        events
    }

    /// Returns whether a run has failed on a busy host, so that it counts only if it fails alone too.
    fn is_unconfirmed(&self, job: &Job, trial: &Trial) -> bool {
        let Trial::Failed(failures) = trial else { return false };
        // `shrink` reproduces its experiment alone anyway.
        let is_alone = self.backlog.is_second_try() || job.purpose == Purpose::Reproduce;
        let failure = first_new(failures, |failure| self.is_known(failure, &job.case));
        !is_alone && failure.is_some_and(|first| first.is_on_busy_host)
    }

    fn is_inconclusive(&self) -> bool {
        let counts = &self.round.counts;
        let least_runs = if self.given.is_some() { RUNS } else { 1 };
        counts.judged() < least_runs
            || self.lacks_judged_fault()
            || self.missing_kinds().next().is_some()
            || [counts, &self.counts].iter().any(|counts| counts.unexcused() > counts.judged())
    }

    /// Returns the next run for a finding. Repeats take priority over shrinking, and after that the finding
    /// that has had the least time comes first.
    fn for_finding(&self, limits: Limits, left: Duration, may_shrink: bool) -> Option<Job> {
        let share = if self.given.is_some() { Duration::MAX } else { limits.time / 2 };
        let is_running = |finding: &Finding| self.live.running.contains(&Purpose::Finding(finding.number));
        let reserved: Duration =
            self.findings.iter().filter(|one| is_running(one)).map(|one| one.lasted).sum();
        let used = self.round.on_findings + reserved;
        let has_time = |finding: &&Finding| finding.lasted <= left && used + finding.lasted <= share;
        let waiting =
            self.findings.iter().filter(|finding| finding.wanted().is_some() && !is_running(finding));
        let finding = waiting
            .filter(|finding| has_time(finding) && (may_shrink || finding.stage == Stage::Repeating))
            .min_by_key(|finding| (finding.stage != Stage::Repeating, finding.spent))?;
        Some(Job::new(finding.wanted()?.clone(), Purpose::Finding(finding.number)))
    }

    fn reproduction(&self, left: Duration) -> Option<Job> {
        let tried = Rate { failed: 0, runs: self.counts.passed, invalid: self.counts.invalid() };
        let is_wanted = self.counts.failed == 0 && !tried.is_complete() && self.live.running.is_empty();
        let case = self.given.as_ref().filter(|case| is_wanted && self.has_time(case, left))?;
        Some(Job::new(case.clone(), Purpose::Reproduce))
    }

    fn generated(&mut self, generator: &Generator, left: Duration) -> Option<Job> {
        if !generator.can_do_without_unprovable_kinds() {
            self.required = generator.kinds().to_vec();
        }
        if self.round.is_hopeless() {
            return None;
        }
        if generator.needs_probes() && !self.live.running.contains(&Purpose::Probe) {
            let probe = self.storm_load.due(self.drawn).map(|load| generator.probe(load, &self.history.pace));
            if let Some(case) = probe.filter(|case| case.planned() <= left / PROBE_SHARE) {
                return Some(Job::new(case, Purpose::Probe));
            }
        }
        let for_points = self.begin_life(generator, left);
        if for_points.is_some() || !generator.has_timed_kinds() {
            return for_points;
        }
        let reliable = self
            .found()
            .filter(|one| !one.is_outdated && one.rate.failed == one.rate.runs && one.rate.runs > 1);
        let known = Known {
            borne_load: self.borne_load(),
            failing: reliable.filter_map(|finding| finding.case.sole_kind()).collect(),
            untested: generator.kinds().iter().copied().filter(|kind| self.pairs.lacks(*kind)).collect(),
            looks_for_hang: self.hangs.undecided() > 0
                || (self.counts.runs() == 0 && self.live.running.is_empty()),
        };
        let numbers = self.drawn + 1..=self.drawn + MOST_SKIPPED;
        let (number, drawn) =
            numbers
                .map(|number| (number, generator.draw(number, &self.history, &known)))
                .find(|(_, drawn)| self.has_time(&drawn.case, left) || self.needs_to_pass(drawn))?;
        self.drawn = number;
        self.history.tried.add(&drawn);
        let job = Job::new(drawn.case, Purpose::Explore { style: drawn.style, kinds: drawn.kinds });
        self.backlog.add_running(job.clone());
        Some(job)
    }

    /// Returns whether this is the first try of a missing kind, in a search that may still pass.
    fn needs_to_pass(&self, drawn: &Drawn) -> bool {
        drawn.style == Style::Mix
            && self.found().next().is_none()
            && self.missing_kinds().any(|kind| drawn.kinds.contains(&kind) && self.history.tried.lacks(kind))
    }

    /// Returns whether there is enough time left for this case. Each round gets at least one suitable run.
    fn has_time(&self, case: &Case, left: Duration) -> bool {
        let counts = &self.round.counts;
        let waits = self.history.pace.comeback().unwrap_or_default() * case.waits();
        // A survey passes without a fault, and the search could not pass on that alone.
        let surveys = u32::from(self.lacks_judged_fault() && counts.passed > 0);
        let lacks_suitable_run = counts.runs() == counts.unsuitable + surveys;
        case.planned() + waits <= left || (lacks_suitable_run && self.live.running.is_empty())
    }

    fn count(&mut self, trial: &Trial, kinds: &BTreeSet<Kind>) {
        self.counts.count(trial);
        self.round.counts.count(trial);
        if trial.is_judged() {
            self.pairs.count(kinds, 1);
            self.round.has_judged_fault |= !kinds.is_empty();
        }
    }

    fn add(&mut self, mut new: Finding, testnet: &Testnet) -> Option<Event> {
        let families = new.case.families();
        // Before a finding is shrunk, it is not known which of its faults it needs.
        let explains = |old: &&mut Finding| {
            !old.is_outdated
                && old.looks_like(&new)
                && (old.stage != Stage::Done
                    || old.original.is_none() && old.rate.failed == 1
                    || old.case.families().is_subset(&families))
        };
        if let Some(old) = self.findings.iter_mut().find(explains) {
            old.see_again(new);
            return Some(Event::SeenAgain(old.number));
        }
        if self.findings.len() >= MOST_FINDINGS {
            self.unlisted += 1;
            return None;
        }
        self.numbered += 1;
        new.number = self.numbered;
        new.programs.clone_from(&self.live.programs);
        new.advance(testnet);
        self.findings.push(new);
        Some(Event::Found(self.numbered))
    }

    fn advance(&mut self, number: u32, trial: &Trial, lasted: Duration, testnet: &Testnet) -> Vec<Event> {
        let Some(place) = self.findings.iter().position(|one| one.number == number && !one.is_outdated)
        else {
            return Vec::new();
        };
        let finding = &mut self.findings[place];
        let shrunk = finding.record(trial, lasted, testnet).then_some(Event::Shrunk(number));
        let mut events = Vec::from_iter(shrunk);
        if matches!(finding.stage, Stage::Repeating | Stage::Shrinking) {
            return events;
        }
        let finding = finding.clone();
        let is_same = |old: &&mut Finding| {
            old.number != number
                && !old.is_outdated
                && old.stage == Stage::Done
                && finding.counts()
                && old.looks_like(&finding)
                && old.case.families() == finding.case.families()
        };
        if let Some(old) = self.findings.iter_mut().find(is_same) {
            old.see_again(finding);
            events.push(Event::Merged { finding: number, into: old.number });
            self.findings.remove(place);
        } else if finding.wanted().is_none() {
            events.push(Event::Settled(number));
        }
        events
    }
}
