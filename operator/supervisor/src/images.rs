//! The images of a testnet that runs in them. The command line looks their names up and pins them. The supervisor
//! only opens what is pinned, so it never waits for a registry.

pub mod demands;
mod pins;
mod recipe;

use std::{collections::BTreeMap, io};

use anyhow::{Context as _, Result};
use netsplit_backend_local::{Container, Images};
use netsplit_host::paths::TestnetDir;
use netsplit_images::Image;
use netsplit_plan::TestnetPlan;
use parking_lot::Mutex;

pub use self::{
    pins::{Pin, Pins},
    recipe::Recipe,
};

/// Gives the backend and the ceremony their containers.
#[derive(Debug)]
pub(crate) struct PinnedImages {
    dir: TestnetDir,
    nodes: Mutex<BTreeMap<String, Recipe>>,
    /// The images that were used, by their ID. `netsplit images remove` refuses an open image.
    open: Mutex<BTreeMap<String, Image>>,
}

impl PinnedImages {
    pub(crate) fn new(dir: TestnetDir) -> Self {
        Self { dir, nodes: Mutex::default(), open: Mutex::default() }
    }

    /// Registers the result of [`Recipe::of_nodes`], before those nodes start.
    pub(crate) fn place(&self, plan: &TestnetPlan, recipes: &[Recipe]) {
        self.nodes
            .lock()
            .extend(plan.nodes.iter().map(|node| node.name.clone()).zip(recipes.iter().cloned()));
    }

    /// Reads the pins each time, because an experiment may have added the image of an upgrade.
    pub(crate) fn container(&self, recipe: &Recipe) -> Result<Container> {
        let missing =
            || format!("{} is missing: stop and start the testnet", self.dir.images_file().display());
        let (container, image) = recipe.container(&Pins::read(&self.dir)?.with_context(missing)?)?;
        self.open.lock().entry(image.id.clone()).or_insert(image);
        Ok(container)
    }

    fn for_backend(&self, node: &str, change: impl FnOnce(Recipe) -> Recipe) -> io::Result<Container> {
        let recipe = self.nodes.lock().get(node).cloned().context("the testnet has no such node");
        let container = recipe.and_then(|recipe| self.container(&change(recipe)));
        container.map_err(|error| io::Error::other(format!("{error:#}")))
    }
}

impl Images for PinnedImages {
    fn of_node(&self, node: &str) -> io::Result<Container> {
        self.for_backend(node, |own| own)
    }

    fn named(&self, image: &str, node: &str) -> io::Result<Container> {
        self.for_backend(node, |own| own.with_image(image))
    }
}
