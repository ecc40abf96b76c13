//! Decides what `explore` searches, from its file and its options.

use std::rc::Rc;

use anyhow::{Context as _, Result};
use netsplit_cli_base::rules::Rules;
use netsplit_explore::{Generator, Settings, UpgradePath};
use netsplit_spec::{Document, Experiment, Testnet};
use serde_json::{Value, json};

use crate::{
    cli::ExploreArgs,
    documents::{self, Reader},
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
    /// Reads the subject. `earlier` is the [identity](Self::identity) of the search in the report's folder, whose
    /// decisions still hold: the version of a bundled chain, and that its testnet is not varied.
    pub fn read(rules: Rc<dyn Rules>, args: &ExploreArgs, earlier: Option<Value>) -> Result<Self> {
        let reader = Reader { rules, set: args.common.set.overrides() };
        let all = documents::read(&args.path, &reader)?;
        let testnet = documents::testnet(all.clone(), &documents::name(&args.path), args.name.as_deref())?;
        let own = |document| match document {
            Document::Experiment(experiment) if experiment.testnet == testnet.name => Some(experiment),
            _ => None,
        };
        let experiments: Vec<Experiment> = all.into_iter().filter_map(own).collect();
        overrides::ensure_used(&reader.set, &overrides::origins(&testnet))?;
        let mut settings = settings(args, &testnet, &experiments)?;
        // The upgrade between two groups depends on whether they run in images.
        let mut testnet = reader.rules.resolve(testnet, None)?;
        if let Some(earlier) = earlier {
            if let Ok(kept) = serde_json::from_value::<Testnet>(earlier["testnet"].clone()) {
                let Testnet { in_images, rules, .. } = testnet;
                testnet = Testnet { in_images, rules, ..testnet.inheriting(&kept) };
            }
            settings.varies &= earlier["settings"]["varies"] == true;
        }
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
