//! Draws ordinary experiments from a seed. The same seed, number and load give the same experiment.

mod faults;
mod limits;

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use netsplit_spec::{Expectation, Experiment, Fault, Feature, Interpose, Origin, Testnet};
use rand::{
    RngExt as _, SeedableRng as _,
    seq::{IndexedRandom as _, SliceRandom as _},
};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

pub use self::limits::Refusal;
pub(crate) use self::limits::time_to_measure;
use self::{faults::Schedule, limits::Limits};
use crate::{Case, Kind};

/// One in this many runs is a storm.
const STORM_EVERY: u32 = 5;
/// The maximum number of faults in a run that is not a storm. More faults would mostly suspend each other's
/// nodes.
const MOST_FAULTS: usize = 4;
/// The transfers per second for a testnet that has no load. This is enough to give `durability` something to
/// check.
const LIGHT_LOAD: u32 = 20;
/// A run waits for this multiple of the recovery time, to distinguish a slow recovery from no recovery.
const RECOVERY_WAIT_FACTOR: u32 = 3;
const SETTLE: Duration = Duration::from_secs(1);
/// How long a run measures a load.
const PROBE: Duration = Duration::from_secs(3);

/// The options that the user has chosen. Missing values are derived from the testnet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub seed: u64,
    /// The kinds of faults to use. An empty list means all that the testnet allows without `interpose`.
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

    /// Returns the time within which the chain must recover.
    pub fn recover(&self) -> Duration {
        self.limits.recover
    }

    /// Returns whether a search has to measure the load for storms.
    pub(crate) fn needs_probes(&self) -> bool {
        self.takes_load() && self.settings.storm_load.is_none()
    }

    /// Generates the experiment with this number. `borne` is the highest load that the chain is known to
    /// sustain.
    pub fn draw(&self, number: u32, borne: Option<u32>) -> Drawn {
        let mut random = ChaCha8Rng::seed_from_u64(self.settings.seed);
        random.set_stream(number.into());
        let mut schedule = Schedule::new(&self.limits);
        let light = (self.takes_load() && self.testnet.load.is_none()).then_some(LIGHT_LOAD);
        let storm = self.storm_kind(&mut random).filter(|_| number.is_multiple_of(STORM_EVERY));
        let mut load = light;
        if let Some(kind) = storm {
            schedule.storm(kind, &mut random);
            let own = self.testnet.load.map(|load| load.transfers_per_second);
            load = self.settings.storm_load.or(borne.filter(|rate| Some(*rate) > own)).or(light);
        } else {
            self.mix(&mut schedule, &mut random);
        }
        let mut expectations = vec![
            Expectation::Recover { within: self.limits.recover * RECOVERY_WAIT_FACTOR, after: None },
            Expectation::Recover { within: self.limits.recover, after: None },
            Expectation::Agreement {},
            Expectation::Validity {},
        ];
        if self.lists_transactions() {
            expectations.push(Expectation::Durability {});
        }
        let experiment = self.experiment(format!("run-{number}"), schedule.faults(), expectations);
        let mut case = Case { experiment, load }.with_fitting_expectations(&self.testnet);
        case.experiment.expect.extend(self.settings.checks.iter().cloned());
        case.experiment.folder.clone_from(&self.settings.folder);
        Drawn {
            case,
            style: if storm.is_some() { Style::Storm } else { Style::Mix },
            kinds: schedule.kinds(),
        }
    }

    /// Returns an experiment without faults that passes if the chain finalizes a quarter of this load. A
    /// chain that is offered more than it can process has full queues, which is what a storm needs.
    pub(crate) fn probe(&self, rate: u32) -> Case {
        let expect = vec![Expectation::Throughput { at_least: rate / 4 }];
        let mut experiment = self.experiment(format!("load-{rate}"), Vec::new(), expect);
        experiment.baseline = Some(self.limits.baseline);
        experiment.settle = Some(PROBE + self.testnet.first_final());
        Case { experiment, load: Some(rate) }
    }

    /// Adds a few faults, using only a subset of the kinds. If every run used all kinds, a kind that masks a
    /// defect would mask it in every run.
    fn mix(&self, schedule: &mut Schedule<'_>, random: &mut ChaCha8Rng) {
        // Six kinds drop packets. With equal weights, most pairs would consist of two of those.
        let chances = |kind: Kind| match kind {
            Kind::Kill | Kind::Pause | Kind::PowerOff | Kind::TornWrites => 3,
            Kind::Restart | Kind::Latency => 2,
            _ => 1,
        };
        let weighted = self.limits.kinds.iter().flat_map(|kind| std::iter::repeat_n(*kind, chances(*kind)));
        let mut weighted: Vec<Kind> = weighted.collect();
        weighted.shuffle(random);
        // Prefer few faults. A short run finds a defect that needs two faults sooner, and is quicker to
        // shrink.
        let count = random.random_range(2..=MOST_FAULTS).min(random.random_range(2..=MOST_FAULTS));
        for kind in weighted.iter().cycle().take(count) {
            schedule.add(*kind, random);
        }
    }

    /// Chooses the kind of fault for a storm. It is usually a kill, because a crash has to hit the right
    /// moment, whereas a cut has a lasting effect.
    fn storm_kind(&self, random: &mut ChaCha8Rng) -> Option<Kind> {
        let crashes = [Kind::Kill, Kind::PowerOff, Kind::TornWrites].repeat(3);
        let quick = crashes.into_iter().chain([Kind::Restart, Kind::Pause, Kind::Minority]);
        // Cuts in a row add up to one long split.
        let is_safe = |kind: &Kind| *kind != Kind::Minority || self.limits.window.is_none();
        let allowed: Vec<Kind> =
            quick.filter(|kind| self.limits.kinds.contains(kind)).filter(is_safe).collect();
        allowed.choose(random).copied()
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
            ttl_seconds_after_finished: None,
            folder: None,
            origin: Origin::default(),
        }
    }
}
