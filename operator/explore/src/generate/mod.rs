//! Draws ordinary experiments from a seed. The same seed, number, load and history give the same experiment.

mod actions;
mod choice;
mod faults;
mod limits;
mod storm;
#[cfg(test)]
mod tests;
mod timing;
mod upgrades;

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use netsplit_spec::{Expectation, Experiment, Fault, Feature, Interpose, Milestone, Origin, Testnet};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use self::{actions::Actions, faults::Schedule, limits::Limits, timing::Timing};
pub use self::{limits::Refusal, upgrades::UpgradePath};
pub(crate) use self::{limits::time_to_measure, timing::TIME_TO_NOTICE};
use crate::{Case, History, Kind, Pace};

/// The transfers per second for a testnet that has no load. This is enough to give `durability` something to
/// check.
const LIGHT_LOAD: u32 = 20;
/// Only one in this many runs may draw a kind that is known to fail, because its failure hides all others.
const FAILING_KINDS_EVERY: u32 = 7;
pub(crate) const SETTLE: Duration = Duration::from_secs(1);
/// One in this many runs keeps watching after the recovery, to find a chain that soon stops again. So does each
/// run with a kind that has not been tested.
const LONG_SETTLE_EVERY: u32 = 11;
/// The shortest time for which such a run watches.
const LONG_SETTLE: Duration = Duration::from_secs(10);
/// The time without a fault in a run that looks for a node that hangs by itself. An earlier kill could cure it.
const LONG_BASELINE: Duration = Experiment::DEFAULT_BASELINE;
/// How long a run measures a load.
const PROBE: Duration = Duration::from_secs(3);

/// The options that the user has chosen. Missing values are derived from the testnet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub seed: u64,
    /// The kinds of faults to use. An empty list means all that the testnet allows, except torn writes.
    pub kinds: Vec<Kind>,
    pub shortest: Option<Duration>,
    pub longest: Option<Duration>,
    pub recover: Option<Duration>,
    /// The transfers per second in storms. By default, storms use the highest rate that the chain can
    /// sustain.
    pub storm_load: Option<u32>,
    /// The user's checks, which each run must pass in addition to the standard expectations.
    pub checks: Vec<Expectation>,
    /// The folder to which the script paths of those checks are relative.
    pub folder: Option<PathBuf>,
    /// The upgrades to draw from. They do not identify a stored search, because earlier releases drew none.
    #[serde(skip)]
    pub upgrades: Vec<UpgradePath>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Style {
    /// A few faults, which overlap or follow each other closely.
    Mix,
    /// One short fault that repeats many times under a high load.
    Storm,
}

/// One generated experiment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drawn {
    pub case: Case,
    pub style: Style,
    /// The kinds of the experiment's faults.
    pub kinds: BTreeSet<Kind>,
    /// The kinds that were chosen too, but did not fit into the experiment.
    pub(crate) left_out: BTreeSet<Kind>,
}

/// What the verdicts of earlier runs have shown about the chain.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// The highest load that the chain has sustained.
    pub borne_load: Option<u32>,
    /// The kinds of which a single fault fails reliably.
    pub failing: Vec<Kind>,
    /// The kinds that no judged run has had, for example because their first run was Invalid.
    pub untested: Vec<Kind>,
    /// Whether the next run has to show if a node hangs without a fault.
    pub looks_for_hang: bool,
}

/// Makes the experiments for one testnet.
#[derive(Debug)]
pub struct Generator {
    testnet: Testnet,
    settings: Settings,
    limits: Limits,
}

impl Generator {
    /// Creates a generator, or returns an error if the settings do not suit the testnet.
    pub fn new(testnet: &Testnet, settings: Settings) -> Result<Self, Refusal> {
        let limits = Limits::of(testnet, &settings)?;
        Ok(Self { testnet: testnet.clone(), settings, limits })
    }

    /// Returns the checks of a user's experiment that must pass regardless of its faults.
    pub fn checks_in(experiment: &Experiment) -> impl Iterator<Item = &Expectation> {
        experiment.expect.iter().filter(|expectation| match expectation {
            Expectation::Log(log) => log.never.is_some(),
            Expectation::Script(script) => script.runs_at_end(),
            Expectation::Metric(_) | Expectation::Query(_) => true,
            _ => false,
        })
    }

    /// Returns the kinds of faults that the generator draws from.
    pub fn kinds(&self) -> &[Kind] {
        &self.limits.kinds
    }

    /// Returns the testnet with the `interpose` that all kinds need together. A run gets only what it needs.
    pub fn testnet_for_all_kinds(&self) -> Testnet {
        let chain = self.testnet.capabilities();
        let needs = self.kinds().iter().map(|kind| chain.interpose_for(kind.fault_key()));
        Testnet { interpose: needs.fold(self.testnet.interpose, Interpose::with), ..self.testnet.clone() }
    }

    /// Returns an experiment for each upgrade that can be drawn, so that the caller can look for its program.
    pub fn upgrade_examples(&self) -> impl Iterator<Item = Experiment> {
        self.limits.upgrades.iter().filter(|_| self.kinds().contains(&Kind::Upgrade)).map(|path| {
            let fault = Fault::timed(Duration::ZERO, Fault::SHORTEST, path.of(path.nodes.clone()));
            self.experiment("upgrade".to_owned(), vec![fault], Vec::new())
        })
    }

    /// Returns whether this kind needs the nodes' system calls to be intercepted.
    pub fn intercepts(&self, kind: Kind) -> bool {
        self.testnet.capabilities().interpose_for(kind.fault_key()).is_on()
    }

    /// Returns whether the machine or the node's program can rule out the proof of this kind.
    pub(crate) fn may_be_unprovable(&self, kind: Kind) -> bool {
        kind == Kind::Upgrade || self.intercepts(kind)
    }

    /// Returns whether the search may drop a kind that cannot be proven. It never drops one that the user has
    /// named.
    pub fn can_do_without_unprovable_kinds(&self) -> bool {
        self.settings.kinds.is_empty() && !self.kinds().iter().all(|kind| self.may_be_unprovable(*kind))
    }

    /// Returns whether the testnet has two honest nodes, whose blocks and states can be compared.
    pub fn compares_nodes(&self) -> bool {
        self.limits.honest.len() > 1
    }

    /// Returns the time within which a chain with this pace must recover.
    pub fn recover(&self, pace: &Pace) -> Duration {
        self.timing(pace).recover
    }

    pub(crate) fn block_time(&self, pace: &Pace) -> Duration {
        self.timing(pace).block_time
    }

    /// Returns the time over which the pace of a recovered node is judged.
    pub(crate) fn pace_window(&self, pace: &Pace) -> Duration {
        self.timing(pace).pace_window()
    }

    pub(crate) fn shortest_slowdown(&self, pace: &Pace) -> Duration {
        self.timing(pace).shortest_slowdown()
    }

    pub(crate) fn honest_nodes(&self) -> &[String] {
        &self.limits.honest
    }

    /// Returns whether a node may halt after a disk error, and so gets a kill.
    pub(crate) fn kills_after_disk_failures(&self) -> bool {
        self.limits.is_declared
    }

    /// Returns the experiments of a search that measures nothing. `borne` is the load of its storms.
    pub fn preview(&self, borne: Option<u32>) -> impl Iterator<Item = Drawn> {
        let mut history = History::default();
        (1..=u32::MAX).map(move |number| {
            let drawn = self.draw(number, &history, &Known { borne_load: borne, ..Known::default() });
            history.tried.add(&drawn);
            drawn
        })
    }

    /// Returns whether a search has to measure the load for storms.
    pub(crate) fn needs_probes(&self) -> bool {
        self.takes_load() && self.settings.storm_load.is_none()
    }

    /// Generates the experiment with this number.
    pub(crate) fn draw(&self, number: u32, history: &History, known: &Known) -> Drawn {
        let Known { borne_load, failing, untested, looks_for_hang } = known;
        let mut random = ChaCha8Rng::seed_from_u64(self.settings.seed);
        random.set_stream(number.into());
        let mut timing = self.timing(&history.pace);
        if self.compares_nodes() && (number == 1 || *looks_for_hang) {
            timing.baseline = timing.baseline.max(LONG_BASELINE);
        }
        if number.is_multiple_of(LONG_SETTLE_EVERY) {
            timing.keep_watching();
        }
        let mut usable: Vec<Kind> =
            self.kinds().iter().copied().filter(|kind| !history.has_dropped(*kind)).collect();
        if !number.is_multiple_of(FAILING_KINDS_EVERY) && usable.iter().any(|kind| !failing.contains(kind)) {
            usable.retain(|kind| !failing.contains(kind));
        }
        let light = (self.takes_load() && self.testnet.load.is_none()).then_some(LIGHT_LOAD);
        if let Some(kind) = choice::storm(number, &usable, timing.window.is_some(), &history.tried) {
            let own = self.testnet.load.map(|load| load.transfers_per_second);
            let load = self.settings.storm_load.or(borne_load.filter(|rate| Some(*rate) > own)).or(light);
            if untested.contains(&kind) {
                timing.keep_watching();
            }
            let faults = storm::draw(Actions { limits: &self.limits, timing: &timing }, kind, &mut random);
            self.allow_for_unseen_blocks(&mut timing, &faults, Duration::ZERO);
            let case = self.case(number, faults, load, &timing);
            return Drawn { case, style: Style::Storm, kinds: [kind].into(), left_out: BTreeSet::new() };
        }
        let mut chosen = choice::mix(&usable, &history.tried, &mut random);
        chosen.sort_by_key(|kind| !kind.needs_working_chain());
        let is_untried = |kind: &Kind| history.tried.lacks(*kind);
        let new: Vec<Kind> =
            chosen.iter().copied().filter(|kind| is_untried(kind) || untested.contains(kind)).collect();
        if !new.is_empty() {
            timing.keep_watching();
        }
        let actions = Actions { limits: &self.limits, timing: &timing };
        let mut schedule = Schedule::new(actions, &new);
        for kind in &chosen {
            schedule.add(*kind, &mut random);
        }
        // In a short window, the kinds that come first would otherwise crowd an untried one out of every run.
        if !schedule.kinds().iter().any(is_untried)
            && let Some(kind) = chosen.iter().copied().find(is_untried)
        {
            schedule = Schedule::new(actions, &new);
            schedule.add(kind, &mut random);
        }
        let kinds = schedule.kinds();
        let faults = schedule.faults();
        let halted = schedule.halted_time();
        self.allow_for_unseen_blocks(&mut timing, &faults, halted);
        let left_out = chosen.into_iter().filter(|kind| !kinds.contains(kind)).collect();
        Drawn { case: self.case(number, faults, light, &timing), style: Style::Mix, kinds, left_out }
    }

    /// Returns an experiment without faults that passes if the chain finalizes a quarter of this load. A
    /// chain that is offered more than it can process has full queues, which is what a storm needs.
    pub(crate) fn probe(&self, rate: u32, pace: &Pace) -> Case {
        let timing = self.timing(pace);
        let expect = vec![Expectation::Throughput { at_least: rate / 4 }];
        let mut experiment = self.experiment(format!("load-{rate}"), Vec::new(), expect);
        experiment.baseline = Some(timing.baseline);
        experiment.settle = Some(PROBE.max(timing.block_time * 3) + timing.finality * 2);
        Case { experiment, load: Some(rate) }
    }

    fn case(&self, number: u32, faults: Vec<Fault>, load: Option<u32>, timing: &Timing) -> Case {
        let mut expectations = vec![
            Expectation::Recover { within: timing.give_up, after: None },
            Expectation::Recover { within: timing.recover, after: None },
        ];
        if self.compares_nodes() {
            expectations.extend([Expectation::Agreement {}, Expectation::Validity {}]);
        }
        if self.lists_transactions() {
            expectations.push(Expectation::Durability {});
        }
        let mut experiment = self.experiment(format!("run-{number}"), faults, expectations);
        experiment.settle = Some(timing.settle);
        let mut case = Case { experiment, load }.with_fitting_expectations(&self.testnet);
        let compares =
            |check: &Expectation| matches!(check, Expectation::Query(query) if query.equal.is_some());
        let checks = self.settings.checks.iter().filter(|check| self.compares_nodes() || !compares(check));
        case.experiment.expect.extend(checks.cloned());
        case
    }

    /// Extends the limits by the time for which nodes may be `halted`, and by each start of a majority that a fault
    /// may cut short. No peer shows what the nodes did then, so `recover` first waits for all the blocks that they
    /// could have made.
    fn allow_for_unseen_blocks(&self, timing: &mut Timing, faults: &[Fault], halted: Duration) {
        if self.settings.recover.is_some() {
            return;
        }
        let hits_majority = |fault: &&Fault| {
            2 * fault.kind.of_nodes().map_or(1, |(_, nodes)| nodes.len()) > self.limits.honest.len()
        };
        let since_progress = faults.iter().rposition(|fault| fault.awaits == Some(Milestone::Progress));
        let starts = faults[since_progress.unwrap_or(0)..].iter().filter(hits_majority).count();
        let unseen = timing.start * starts.saturating_sub(1) as u32;
        // The chain may be somewhat slower than its block time, which matters after a long halt.
        timing.extend_limits(unseen.min(timing.recover) + halted * 3 / 2);
    }

    fn timing(&self, pace: &Pace) -> Timing {
        Timing::of(&self.testnet, &self.settings, pace)
    }

    fn takes_load(&self) -> bool {
        self.testnet.capabilities().has(Feature::Load)
    }

    fn lists_transactions(&self) -> bool {
        self.testnet.declarations().iter().all(|chain| chain.block.transactions.is_some())
    }

    fn experiment(&self, name: String, faults: Vec<Fault>, expect: Vec<Expectation>) -> Experiment {
        Experiment {
            name,
            testnet: self.testnet.name.clone(),
            faults,
            expect,
            baseline: None,
            settle: Some(SETTLE),
            abort: None,
            allow_exits: false,
            list_crash_points: false,
            ttl_seconds_after_finished: None,
            folder: self.settings.folder.clone().or_else(|| self.testnet.folder.clone()),
            origin: Origin::default(),
        }
    }
}
