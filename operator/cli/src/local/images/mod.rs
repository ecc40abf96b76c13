//! Runs a declared chain in its images on this machine.
//!
//! * `lookup.rs` finds each image once per command, and `progress.rs` shows that.
//! * `needed.rs` finds the testnets that need a cached image.
//! * `trial.rs` checks that the programs can start in their containers.

mod lookup;
pub mod needed;
pub mod progress;
mod trial;

use std::collections::BTreeSet;

use anyhow::Result;
use netsplit_host::{
    lock,
    paths::{self, TestnetDir},
};
use netsplit_images::Cache;
use netsplit_plan::plan_testnet;
use netsplit_proto::control::Testnet as State;
use netsplit_spec::{Experiment, Runtime, Testnet};
use netsplit_supervisor::images::{Pins, Recipe, demands};

use self::{lookup::Lookup, trial::Trials};
use super::rules::advice_for_host;
use crate::{problem::Usage, targets::Need};

/// What one command knows about images.
#[derive(Default)]
pub(super) struct Images {
    lookup: Lookup,
    trials: Trials,
}

impl Images {
    /// Looks up the needed images, and checks that their programs can start. A name that has a pin in `kept` is not
    /// looked up again. Returns all pins, or `None` if no image is needed.
    pub async fn prepare(
        &self,
        testnet: &Testnet,
        need: Need<'_>,
        kept: Option<Pins>,
    ) -> Result<Option<Pins>> {
        if !is_needed(testnet, need) {
            return Ok(None);
        }
        let usage = |error: anyhow::Error| Usage(format!("{error:#}"));
        let all = list_demands(testnet, need).map_err(usage)?;
        let is_new = kept.is_none();
        let mut pins = match kept {
            Some(kept) => kept,
            None => Pins::new(&Cache::of_user().map_err(|error| usage(error.into()))?),
        };
        for demand in &all {
            let name = &demand.recipe.image;
            let found = match pins.get(name) {
                Some(pin) => self.lookup.restore(&pins.cache(), pin).await,
                None => self.lookup.pin(&pins.cache(), name).await.map(|pin| pins.add(pin)),
            };
            if let Err(why) = found {
                let advice = if is_new { advice_for_host(testnet) } else { String::new() };
                return Err(Usage(format!("{}: {why}{advice}", demand.subject)).into());
            }
        }
        self.trials.run(&all, &pins).await?;
        Ok(Some(pins))
    }

    /// Works like [`Self::prepare`] for a testnet that resumes from its directory.
    pub async fn prepare_resume(&self, dir: &TestnetDir, testnet: &Testnet) -> Result<Option<Pins>> {
        if !testnet.in_images {
            return Ok(None);
        }
        let Some(pins) = self.prepare(testnet, Need::Testnet, Pins::read(dir)?).await? else {
            return Ok(None);
        };
        // Only the supervisor knows which of the other images an upgraded node still runs, and it fails without one.
        for pin in pins.all() {
            if let Err(why) = self.lookup.restore(&pins.cache(), pin).await {
                eprintln!("warning: {why}");
            }
        }
        Ok(Some(pins))
    }

    /// Works like [`Self::prepare`] for a running testnet, and stores the pins for its supervisor.
    pub async fn pin(&self, dir: &TestnetDir, testnet: &Testnet, need: Need<'_>) -> Result<()> {
        if !is_needed(testnet, need) {
            return Ok(());
        }
        let Some(pins) = self.prepare(testnet, need, Pins::read(dir)?).await? else { return Ok(()) };
        let _lock = lock::lock_directory(&paths::make_root()?).await?;
        pins.store(dir)
    }

    /// Fails unless each image that an experiment on a running testnet uses is still the one that its name stands for.
    /// The user would otherwise mistake a verdict about the pinned image for one about the new image.
    pub async fn ensure_unchanged(
        &self,
        state: &State,
        testnet: &Testnet,
        experiment: &Experiment,
    ) -> Result<()> {
        let Some(pins) = Pins::read(&TestnetDir::of(&state.name)?)? else { return Ok(()) };
        let needs =
            [Need::Testnet, Need::Upgrades(experiment)].into_iter().filter(|need| is_needed(testnet, *need));
        let mut used = BTreeSet::new();
        for need in needs {
            let demands = list_demands(testnet, need).map_err(|error| Usage(format!("{error:#}")))?;
            used.extend(demands.into_iter().map(|demand| demand.recipe.image));
        }
        // Earlier upgrades have given the nodes images that no file names any more.
        for node in &state.nodes {
            used.extend(node.processes.iter().map(|process| &process.image).chain([&node.image]).cloned());
        }
        for pinned in pins.all().iter().filter(|pin| used.contains(&pin.name)) {
            let (testnet, image) = (&state.name, &pinned.name);
            let why = match self.lookup.pin(&pins.cache(), image).await {
                Ok(latest) if latest.id == pinned.id => continue,
                Ok(_) => {
                    format!("the image {image} has changed, but testnet `{testnet}` still has the old one")
                }
                Err(why) => {
                    format!("cannot tell whether testnet `{testnet}` has the present image {image}: {why}")
                }
            };
            return Err(Usage(format!(
                "{why}. `netsplit up --fresh` deletes the testnet's data and looks its images up again. To keep the data, \
                 give the new image another tag, or write {image}@{} for the old one, and run `netsplit up`",
                pinned.digest
            ))
            .into());
        }
        Ok(())
    }
}

fn is_needed(testnet: &Testnet, need: Need<'_>) -> bool {
    testnet.in_images && !matches!(need, Need::Upgrades(experiment) if experiment.upgrades().next().is_none())
}

fn list_demands(testnet: &Testnet, need: Need<'_>) -> Result<Vec<demands::Demand>> {
    netsplit_spec::fits(Runtime::Images, testnet, None)?;
    ensure_overlays_exist(testnet)?;
    let plan = plan_testnet(testnet);
    let chain = crate::chains::of(&plan)?;
    match need {
        Need::Testnet => demands::of_testnet(testnet, &*chain, &plan),
        Need::Upgrades(experiment) => demands::of_upgrades(experiment, testnet, &*chain, &plan),
    }
}

fn ensure_overlays_exist(testnet: &Testnet) -> Result<()> {
    let mut problems = Vec::new();
    for (n, group) in testnet.nodes.iter().enumerate().filter(|(_, group)| group.count > 0) {
        for (path, file) in &group.software.overlay {
            let file = Recipe::host_file(testnet.folder.as_deref(), file);
            let why = match file.metadata() {
                Ok(found) if found.is_file() => continue,
                Ok(_) => format!("{} is not a regular file: list each file of a folder", file.display()),
                Err(error) => format!(
                    "there is no file {} ({}): a relative path starts at the folder of the Testnet's file",
                    file.display(),
                    error.kind()
                ),
            };
            let (document, field) =
                (format!("Testnet/{}", testnet.name), format!("spec.nodes[{n}].overlay.{path}"));
            problems.push(testnet.origin.problem(&document, &field, why).to_string());
        }
    }
    anyhow::ensure!(problems.is_empty(), problems.join("\n"));
    Ok(())
}
