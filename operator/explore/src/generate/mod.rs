//! Draws ordinary experiments from a seed. The same seed, number, load and history give the same experiment.

mod actions;
mod choice;
mod faults;
mod limits;
mod points;
mod storm;
#[cfg(test)]
mod tests;
mod timing;
mod upgrades;

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use netsplit_spec::{
    Expectation, Experiment, Fault, Feature, Interpose, Milestone, NamedCheck, Origin, Testnet,
};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use self::{actions::Actions, faults::Schedule, limits::Limits, timing::Timing};
pub use self::{limits::Refusal, upgrades::UpgradePath};
pub(crate) use self::{limits::time_to_measure, points::Setting, timing::TIME_TO_NOTICE};
use crate::{Case, History, Kind, Pace, Variation, variation::Layout};

/// The transfers per second for a testnet that has no load. This is enough to give `durability` something to
/// check.
pub(crate) const LIGHT_LOAD: u32 = 20;
/// The same if the node's own wallet signs them. A wallet slows down as it grows, and then holds up the node's API.
const WALLET_LOAD: u32 = 2;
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
    /// Whether the search may add to the testnet's settings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub varies: bool,
    /// The names of the Chain's checks that are switched off.
    #[serde(skip)]
    pub skipped_checks: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Style {
    /// A few faults, which overlap or follow each other closely.
    Mix,
    /// One short fault that repeats many times under a high load.
    Storm,
    /// A restart and a join, which list the nodes' crash points.
    Survey,
    /// One crash at a crash point.
    Point,
}

impl Style {
    pub(crate) fn is_of_points(self) -> bool {
        matches!(self, Self::Survey | Self::Point)
    }
}

/// The independent sequences of random numbers.
#[derive(Clone, Copy)]
enum Stream {
    Faults,
    Settings,
    Points,
    PointSettings,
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
    layout: Layout,
}

impl Generator {
    /// Creates a generator, or returns an error if the settings do not suit the testnet.
    pub fn new(testnet: &Testnet, settings: Settings) -> Result<Self, Refusal> {
        let (testnet, layout) = Layout::of(testnet, &settings);
        let limits = Limits::of(&testnet, &settings)?;
        Ok(Self { testnet, settings, limits, layout })
    }

    /// Returns the testnet on which the cases run. If the search varies it, it may have more groups than the user's.
    pub fn testnet(&self) -> &Testnet {
        &self.testnet
    }

    /// Returns the names of the Chain's checks that each run must pass, as far as they apply to its nodes.
    pub fn chain_checks(&self) -> impl Iterator<Item = String> {
        let Settings { skipped_checks, checks, .. } = &self.settings;
        let is_listed = |name: &String| {
            checks.iter().any(|it| matches!(it, Expectation::Check(own) if own.name == *name))
        };
        let names = self.testnet.optional_checks().into_iter();
        names.filter(move |name| !skipped_checks.contains(name) && !is_listed(name))
    }

    /// Returns the checks of a user's experiment that must pass regardless of its faults.
    pub fn checks_in(experiment: &Experiment) -> impl Iterator<Item = &Expectation> {
        experiment.expect.iter().filter(|expectation| match expectation {
            Expectation::Log(log) => log.never.is_some(),
            Expectation::Script(script) => script.runs_at_end(),
            Expectation::Metric(_) | Expectation::Query(_) | Expectation::Check(_) => true,
            _ => false,
        })
    }

    /// Returns the kinds of faults that the generator draws from.
    pub fn kinds(&self) -> &[Kind] {
        &self.limits.kinds
    }

    /// Returns the testnet with the `interpose` that all kinds need together. A run gets only what it needs.
    pub fn testnet_for_all_kinds(&self) -> Testnet {
        let needs = self.kinds().iter().map(|kind| self.interpose_for(*kind));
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
        self.interpose_for(kind).is_on()
    }

    fn interpose_for(&self, kind: Kind) -> Interpose {
        let of_point = Interpose { disk: kind.is_of_points(), ..Interpose::default() };
        self.testnet.capabilities().interpose_for(kind.fault_key()).with(of_point)
    }

    /// Returns whether any kind is drawn for mixed runs and storms.
    pub(crate) fn has_timed_kinds(&self) -> bool {
        !self.kinds().iter().all(|kind| kind.is_of_points())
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

    /// Returns the experiments of a search that measures nothing, and so knows no crash points. `borne` is the load of
    /// its storms.
    pub fn preview(&self, borne: Option<u32>) -> impl Iterator<Item = Drawn> {
        let mut history = History::default();
        (1..=u32::MAX).map(move |number| {
            if !self.has_timed_kinds() {
                let case = self.survey(number, &self.setting(0, &history, borne), &history.pace);
                return Drawn {
                    case,
                    style: Style::Survey,
                    kinds: BTreeSet::new(),
                    left_out: BTreeSet::new(),
                };
            }
            let drawn = self.draw(number, &history, &Known { borne_load: borne, ..Known::default() });
            history.tried.add(&drawn);
            drawn
        })
    }

    /// Returns the first experiments of the [preview](Self::preview), and one testnet for all of them. That has the
    /// settings and the load of the first.
    pub fn suite(&self, count: usize) -> (Testnet, Vec<Experiment>) {
        let count = if self.has_timed_kinds() { count } else { 1 };
        let cases: Vec<Case> = self.preview(None).take(count).map(|drawn| drawn.case).collect();
        let Some(first) = cases.first() else { return (self.testnet.clone(), Vec::new()) };
        let fitted = |case: &Case| {
            let case = Case { variation: first.variation.clone(), ..case.clone() };
            case.with_fitting_expectations(&self.testnet).experiment
        };
        let testnet = Testnet { interpose: self.testnet.interpose, ..first.testnet(&self.testnet) };
        (testnet, cases.iter().map(fitted).collect())
    }

    /// Returns whether the runs get any setting or node that the user has not written.
    pub fn varies(&self) -> bool {
        !self.setting(0, &History::default(), None).variation.is_empty()
    }

    /// Returns the groups whose parameters the search would vary if they had no settings of their own.
    pub fn customized_groups(&self) -> &[String] {
        &self.layout.customized
    }

    pub(crate) fn needs_join(&self, setting: &str) -> bool {
        self.layout.needs_join(setting)
    }

    /// Returns the testnet with one of its variations, so that the caller can see whether the Chain accepts it.
    pub fn varied_example(&self) -> Testnet {
        let Setting { load, variation } = self.setting(0, &History::default(), None);
        Case { experiment: self.experiment(String::new(), Vec::new(), Vec::new()), load, variation }
            .testnet(&self.testnet)
    }

    /// Returns whether a search has to measure the load for storms.
    pub(crate) fn needs_probes(&self) -> bool {
        self.takes_load() && self.settings.storm_load.is_none() && !self.spares_wallet()
    }

    /// Generates the experiment with this number.
    pub(crate) fn draw(&self, number: u32, history: &History, known: &Known) -> Drawn {
        let Known { borne_load, failing, untested, looks_for_hang } = known;
        let mut random = self.random(Stream::Faults, number);
        let variation =
            |style| self.layout.draw(style, 0, &history.settings, &mut self.random(Stream::Settings, number));
        let mut timing = self.timing(&history.pace);
        if self.compares_nodes() && (number == 1 || *looks_for_hang) {
            timing.baseline = timing.baseline.max(LONG_BASELINE);
        }
        if number.is_multiple_of(LONG_SETTLE_EVERY) {
            timing.keep_watching();
        }
        let mut usable: Vec<Kind> = self
            .kinds()
            .iter()
            .copied()
            .filter(|kind| !kind.is_of_points() && !history.has_dropped(*kind))
            .collect();
        if !number.is_multiple_of(FAILING_KINDS_EVERY) && usable.iter().any(|kind| !failing.contains(kind)) {
            usable.retain(|kind| !failing.contains(kind));
        }
        let light = self.light_load();
        if let Some(kind) = choice::storm(number, &usable, timing.window.is_some(), &history.tried) {
            let own = self.testnet.load.map(|load| load.transfers_per_second);
            let load = self.settings.storm_load.or(borne_load.filter(|rate| Some(*rate) > own)).or(light);
            if untested.contains(&kind) {
                timing.keep_watching();
            }
            let faults = storm::draw(Actions { limits: &self.limits, timing: &timing }, kind, &mut random);
            self.allow_for_unseen_blocks(&mut timing, &faults, Duration::ZERO);
            let case = self.case(number, faults, load, variation(Style::Storm), &timing);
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
        let case = self.case(number, faults, light, variation(Style::Mix), &timing);
        Drawn { case, style: Style::Mix, kinds, left_out }
    }

    /// Returns an experiment without faults that passes if the chain finalizes a quarter of this load. A
    /// chain that is offered more than it can process has full queues, which is what a storm needs.
    pub(crate) fn probe(&self, rate: u32, pace: &Pace) -> Case {
        let timing = self.timing(pace);
        let expect = vec![Expectation::Throughput { at_least: rate / 4 }];
        let mut experiment = self.experiment(format!("load-{rate}"), Vec::new(), expect);
        experiment.baseline = Some(timing.baseline);
        experiment.settle = Some(PROBE.max(timing.block_time * 3) + timing.finality * 2);
        Case { load: Some(rate), ..Case::of(experiment) }
    }

    fn case(
        &self,
        number: u32,
        faults: Vec<Fault>,
        load: Option<u32>,
        variation: Variation,
        timing: &Timing,
    ) -> Case {
        let recoveries =
            [timing.give_up, timing.recover].map(|within| Expectation::Recover { within, after: None });
        let mut experiment = self.experiment(format!("run-{number}"), faults, recoveries.into());
        experiment.settle = Some(timing.settle);
        self.with_standard_expectations(Case { experiment, load, variation })
    }

    /// Adds what each run expects besides a recovery.
    fn with_standard_expectations(&self, mut case: Case) -> Case {
        let expect = &mut case.experiment.expect;
        if self.compares_nodes() {
            expect.extend([Expectation::Agreement {}, Expectation::Validity {}]);
        }
        if self.lists_transactions() {
            expect.push(Expectation::Durability {});
        }
        expect.extend(
            self.chain_checks().map(|name| Expectation::Check(NamedCheck { name, within: None, of: None })),
        );
        let mut case = case.with_fitting_expectations(&self.testnet);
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

    fn random(&self, stream: Stream, number: u32) -> ChaCha8Rng {
        let mut random = ChaCha8Rng::seed_from_u64(self.settings.seed);
        random.set_stream((stream as u64) << u32::BITS | u64::from(number));
        random
    }

    /// Returns the load for a testnet that has none of its own.
    fn light_load(&self) -> Option<u32> {
        let rate = if self.spares_wallet() { WALLET_LOAD } else { LIGHT_LOAD };
        (self.takes_load() && self.testnet.load.is_none()).then_some(rate)
    }

    /// Returns whether the load stays light because the node's own wallet signs it. A probe is too short to measure
    /// what a wallet sustains.
    fn spares_wallet(&self) -> bool {
        self.testnet.declarations().iter().any(|chain| chain.signed && chain.send.is_some())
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
