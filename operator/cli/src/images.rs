//! Runs a declared chain in its images on this machine.
//!
//! * `choice.rs` decides whether a testnet runs its images or the host's programs.
//! * `lookup.rs` finds each image once per command, and `progress.rs` shows that.
//! * `needed.rs` finds the testnets that need a cached image.
//! * `trial.rs` checks that the programs can start in their containers.

pub mod choice;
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

use crate::problem::Usage;

/// What needs images.
#[derive(Clone, Copy)]
pub enum Need<'a> {
    /// The nodes, their sidecars and the ceremony.
    Testnet,
    /// The upgrades of this experiment.
    Upgrades(&'a Experiment),
}

impl Need<'_> {
    fn exists(self, testnet: &Testnet) -> bool {
        testnet.in_images
            && !matches!(self, Self::Upgrades(experiment) if experiment.upgrades().next().is_none())
    }
}

/// Looks up the needed images, and checks that their programs can start. A name that has a pin in `kept` is not
/// looked up again. Returns all pins, or `None` if no image is needed.
pub async fn prepare(testnet: &Testnet, need: Need<'_>, kept: Option<Pins>) -> Result<Option<Pins>> {
    if !need.exists(testnet) {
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
            Some(pin) => lookup::restore(&pins.cache(), pin).await,
            None => lookup::pin(&pins.cache(), name).await.map(|pin| pins.add(pin)),
        };
        if let Err(why) = found {
            let advice = if is_new { choice::advice_for_host(testnet) } else { String::new() };
            return Err(Usage(format!("{}: {why}{advice}", demand.subject)).into());
        }
    }
    trial::run(&all, &pins).await?;
    Ok(Some(pins))
}

/// Works like [`prepare`] for a testnet that resumes from its directory.
pub async fn prepare_resume(dir: &TestnetDir, testnet: &Testnet) -> Result<Option<Pins>> {
    if !testnet.in_images {
        return Ok(None);
    }
    let Some(pins) = prepare(testnet, Need::Testnet, Pins::read(dir)?).await? else { return Ok(None) };
    // Only the supervisor knows which of the other images an upgraded node still runs, and it fails without one.
    for pin in pins.all() {
        if let Err(why) = lookup::restore(&pins.cache(), pin).await {
            eprintln!("warning: {why}");
        }
    }
    Ok(Some(pins))
}

/// Works like [`prepare`] for the running testnet of this name, and stores the pins for its supervisor.
pub async fn pin(name: &str, testnet: &Testnet, need: Need<'_>) -> Result<()> {
    if !need.exists(testnet) {
        return Ok(());
    }
    let dir = TestnetDir::of(name)?;
    let Some(pins) = prepare(testnet, need, Pins::read(&dir)?).await? else { return Ok(()) };
    let _lock = lock::lock_directory(&paths::make_root()?).await?;
    pins.store(&dir)
}

/// Fails unless each image that an experiment on a running testnet uses is still the one that its name stands for.
/// The user would otherwise mistake a verdict about the pinned image for one about the new image.
pub async fn ensure_unchanged(state: &State, testnet: &Testnet, experiment: &Experiment) -> Result<()> {
    if !testnet.in_images {
        return Ok(());
    }
    let Some(pins) = Pins::read(&TestnetDir::of(&state.name)?)? else { return Ok(()) };
    let needs = [Need::Testnet, Need::Upgrades(experiment)].into_iter().filter(|need| need.exists(testnet));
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
        let why = match lookup::pin(&pins.cache(), image).await {
            Ok(latest) if latest.id == pinned.id => continue,
            Ok(_) => format!("the image {image} has changed, but testnet `{testnet}` still has the old one"),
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
