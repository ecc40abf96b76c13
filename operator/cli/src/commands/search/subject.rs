//! Decides what `explore` searches, from its file and its options.

use anyhow::{Context as _, Result};
use netsplit_explore::{Generator, Settings, UpgradePath};
use netsplit_report::search::Folder;
use netsplit_spec::{Document, Experiment, Testnet};
use serde_json::{Value, json};

use crate::{
    cli::{ExploreArgs, TargetKind},
    documents,
    images::choice,
    overrides,
    problem::Usage,
};

/// The highest rate of a testnet's `load`.
const MOST_LOAD: u64 = 1_000_000;

/// The testnet and the settings that `explore` searches with.
pub struct Subject {
    /// The testnet as its user wrote it. [`Generator::testnet`] is the one that runs.
    pub testnet: Testnet,
    pub settings: Settings,
    pub generator: Generator,
    /// The experiments in the file that run on this testnet.
    pub experiments: Vec<Experiment>,
}

impl Subject {
    pub fn read(args: &ExploreArgs) -> Result<Self> {
        let set = args.common.set.overrides();
        let all = documents::read(&args.path, &set)?;
        let testnet = documents::testnet(all.clone(), &documents::name(&args.path), args.name.as_deref())?;
        let own = |document| match document {
            Document::Experiment(experiment) if experiment.testnet == testnet.name => Some(experiment),
            _ => None,
        };
        let experiments: Vec<Experiment> = all.into_iter().filter_map(own).collect();
        overrides::ensure_used(&set, &overrides::origins(&testnet))?;
        let settings = settings(args, &testnet, &experiments)?;
        Self::new(testnet, settings, experiments)
    }

    /// Decides for the whole search whether it runs in images.
    pub fn with_choice(self, place: TargetKind) -> Result<Self> {
        let testnet = choice::for_new(self.testnet, place)?;
        // The generator has a copy of the testnet, and the upgrade between two groups depends on the decision.
        Self::new(testnet, self.settings, self.experiments)
    }

    /// Takes over what an earlier search in the report's folder has decided: the version of a bundled chain, and
    /// that its testnet is not varied.
    pub fn resuming(self, args: &ExploreArgs) -> Result<Self> {
        let Some(stored) = Folder::subject_in(&args.report) else { return Ok(self) };
        let Self { mut testnet, mut settings, experiments, .. } = self;
        if let Ok(earlier) = serde_json::from_value::<Testnet>(stored["testnet"].clone()) {
            let Testnet { in_images, rules, .. } = testnet;
            testnet = Testnet { in_images, rules, ..testnet.inheriting(&earlier) };
        }
        settings.varies &= stored["settings"]["varies"] == true;
        Self::new(testnet, settings, experiments)
    }

    pub fn unvaried(self) -> Result<Self> {
        Self::new(self.testnet, Settings { varies: false, ..self.settings }, self.experiments)
    }

    /// Returns all inputs that determine the search's experiments.
    pub fn identity(&self) -> Value {
        json!({ "testnet": self.testnet, "settings": self.settings })
    }

    fn new(testnet: Testnet, settings: Settings, experiments: Vec<Experiment>) -> Result<Self> {
        let settings = Settings { upgrades: UpgradePath::all(&testnet, &experiments), ..settings };
        let generator =
            Generator::new(&testnet, settings.clone()).map_err(|refusal| Usage(refusal.to_string()));
        let generator = generator.with_context(|| format!("cannot explore {}", testnet.name))?;
        Ok(Self { testnet, settings, generator, experiments })
    }
}

fn settings(args: &ExploreArgs, testnet: &Testnet, experiments: &[Experiment]) -> Result<Settings, Usage> {
    let mut checks = Vec::new();
    for check in experiments.iter().flat_map(Generator::checks_in) {
        if !checks.contains(check) {
            checks.push(check.clone());
        }
    }
    if args.load.is_some_and(|rate| !(1..=MOST_LOAD).contains(&rate.0)) {
        return Err(Usage(format!("--load must be from 1/s to {MOST_LOAD}/s")));
    }
    let names = Vec::from_iter(testnet.optional_checks());
    if let Some(unknown) = args.skip_checks.iter().find(|name| !names.contains(name)) {
        let hint = if names.is_empty() {
            "remove it".to_owned()
        } else {
            format!("write one of {}", names.join(", "))
        };
        let chain = testnet.chain.as_str();
        return Err(Usage(format!(
            "--skip-checks: the chain `{chain}` has no optional check `{unknown}`: {hint}"
        )));
    }
    let mut kinds = args.kinds.clone();
    kinds.sort();
    kinds.dedup();
    Ok(Settings {
        seed: args.seed.unwrap_or_else(|| testnet.seed()),
        kinds,
        shortest: args.lengths.map(|lengths| lengths.shortest.0),
        longest: args.lengths.map(|lengths| lengths.longest.0),
        recover: args.recover.map(|recover| recover.0),
        storm_load: args.load.map(|rate| rate.0 as u32),
        checks,
        folder: experiments.iter().find_map(|experiment| experiment.folder.clone()),
        upgrades: Vec::new(),
        varies: !args.no_vary,
        skipped_checks: args.skip_checks.clone(),
    })
}
