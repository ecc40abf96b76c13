//! Draws ordinary experiments from a seed. The same seed, number and load give the same experiment.

mod faults;
mod limits;

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use netsplit_spec::{Expectation, Experiment, Fault, Feature, Origin, Testnet};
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

/// One run in so many is a storm.
const STORM_EVERY: u32 = 5;
/// The most faults of any other run. More would mostly hold each other's nodes.
const MOST_FAULTS: usize = 4;
/// Transfers a second where the testnet has no load: enough for `durability` to check something.
const LIGHT_LOAD: u32 = 20;
/// A run waits so many times the time to recover, to tell a slow recovery from none.
const PATIENCE: u32 = 3;
const SETTLE: Duration = Duration::from_secs(1);
/// How long a run measures a load.
const PROBE: Duration = Duration::from_secs(3);

/// What the user has chosen. What is absent follows from the testnet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub seed: u64,
    /// Empty for all that the testnet allows.
    pub kinds: Vec<Kind>,
    pub shortest: Option<Duration>,
    pub longest: Option<Duration>,
    pub recover: Option<Duration>,
    /// Transfers a second in storms, in place of the highest rate that the chain bears.
    pub storm_load: Option<u32>,
    /// Expected of each run, beside what every chain promises.
    pub checks: Vec<Expectation>,
    /// Where the paths of their scripts begin.
    pub folder: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Style {
    /// A few faults, which overlap or follow each other closely.
    Mix,
    /// One quick fault, many times, under a high load.
    Storm,
}

/// One generated experiment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drawn {
    pub case: Case,
    pub style: Style,
    /// The kinds of its faults.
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
    /// Refuses settings that the testnet cannot bear.
    pub fn new(testnet: &Testnet, settings: Settings) -> Result<Self, Refusal> {
        let limits = Limits::of(testnet, &settings)?;
        Ok(Self { testnet: testnet.clone(), settings, limits })
    }

    /// The checks of a user's experiment that hold whatever its faults are.
    pub fn checks_in(experiment: &Experiment) -> impl Iterator<Item = &Expectation> {
        experiment.expect.iter().filter(|expectation| match expectation {
            Expectation::Log(log) => log.never.is_some(),
            Expectation::Script(script) => script.at.is_none(),
            Expectation::Metric(_) | Expectation::Query(_) => true,
            _ => false,
        })
    }

    /// The kinds that it draws from.
    pub fn kinds(&self) -> &[Kind] {
        &self.limits.kinds
    }

    /// The time that the chain has to recover.
    pub fn recover(&self) -> Duration {
        self.limits.recover
    }

    /// Whether a search has to measure the load for storms.
    pub(crate) fn needs_probes(&self) -> bool {
        self.takes_load() && self.settings.storm_load.is_none()
    }

    /// The experiment of this number. `borne` is the highest load that the chain is known to bear.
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
        let mut promises = vec![
            Expectation::Recover { within: self.limits.recover * PATIENCE, after: None },
            Expectation::Recover { within: self.limits.recover, after: None },
            Expectation::Agreement {},
            Expectation::Validity {},
        ];
        if self.lists_transactions() {
            promises.push(Expectation::Durability {});
        }
        let experiment = self.experiment(format!("run-{number}"), schedule.faults(), promises);
        let mut case = Case { experiment, load }.with_fitting_expectations(&self.testnet);
        case.experiment.expect.extend(self.settings.checks.iter().cloned());
        case.experiment.folder.clone_from(&self.settings.folder);
        Drawn {
            case,
            style: if storm.is_some() { Style::Storm } else { Style::Mix },
            kinds: schedule.kinds(),
        }
    }

    /// An experiment without faults that passes if the chain finalizes a quarter of this load. A chain that is
    /// offered more than it takes has full queues, which is what a storm wants.
    pub(crate) fn probe(&self, rate: u32) -> Case {
        let expect = vec![Expectation::Throughput { at_least: rate / 4 }];
        let mut experiment = self.experiment(format!("load-{rate}"), Vec::new(), expect);
        experiment.baseline = Some(self.limits.baseline);
        experiment.settle = Some(PROBE + self.testnet.first_final());
        Case { experiment, load: Some(rate) }
    }

    /// A subset of the kinds: where all come in each run, one that hides a defect always does.
    fn mix(&self, schedule: &mut Schedule<'_>, random: &mut ChaCha8Rng) {
        // Six kinds lose packets. With equal chances, most pairs would be two of those.
        let chances = |kind: Kind| match kind {
            Kind::Kill | Kind::Pause => 3,
            Kind::Restart | Kind::Latency => 2,
            _ => 1,
        };
        let lots = self.limits.kinds.iter().flat_map(|kind| std::iter::repeat_n(*kind, chances(*kind)));
        let mut lots: Vec<Kind> = lots.collect();
        lots.shuffle(random);
        // Mostly few: a short run finds what needs two faults sooner, and is shrunk sooner.
        let count = random.random_range(2..=MOST_FAULTS).min(random.random_range(2..=MOST_FAULTS));
        for kind in lots.iter().cycle().take(count) {
            schedule.add(*kind, random);
        }
    }

    /// Mostly kills: a crash has to hit a moment, while a cut lasts.
    fn storm_kind(&self, random: &mut ChaCha8Rng) -> Option<Kind> {
        let quick = [Kind::Kill, Kind::Kill, Kind::Kill, Kind::Restart, Kind::Pause, Kind::Minority];
        // Cuts in a row add up to one long split.
        let is_borne = |kind: &Kind| *kind != Kind::Minority || self.limits.window.is_none();
        let allowed: Vec<Kind> =
            quick.into_iter().filter(|kind| self.limits.kinds.contains(kind)).filter(is_borne).collect();
        allowed.choose(random).copied()
    }

    fn takes_load(&self) -> bool {
        self.testnet.capabilities().has(Feature::Load)
    }

    fn lists_transactions(&self) -> bool {
        self.testnet.declared().is_none_or(|chain| chain.block.transactions.is_some())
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
