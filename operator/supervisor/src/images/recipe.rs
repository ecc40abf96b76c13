//! Derives the containers of nodes and of a ceremony from a testnet's plan.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use netsplit_backend_local::{Container, OverlayFile};
use netsplit_chain_api::{CeremonyCommand, Chain, Pods};
use netsplit_images::Image;
use netsplit_plan::{PlannedNode, TestnetPlan};

use super::Pins;

/// A container as the testnet's file describes it, before its image is looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipe {
    pub image: String,
    /// The Chain's `user`, which overrides that of the image.
    user: Option<u32>,
    /// Each path in the image, with its file on the host.
    overlay: Vec<(String, PathBuf)>,
}

impl Recipe {
    /// Returns the container of each node, in the order of the plan.
    pub(crate) fn of_nodes(chain: &dyn Chain, plan: &TestnetPlan) -> Result<Vec<Self>> {
        let Pods::OwnImage { default, groups } = chain.pods().map_err(anyhow::Error::msg)? else {
            bail!("the built-in chain runs in images only on Kubernetes");
        };
        let of_node = |node: &PlannedNode| {
            let own = groups.get(&node.group).unwrap_or(&default);
            let overlay = node.software.overlay.iter();
            let overlay =
                overlay.map(|(path, file)| (path.clone(), Self::host_file(plan.folder.as_deref(), file)));
            Self { image: own.image.clone(), user: own.user, overlay: overlay.collect() }
        };
        Ok(plan.nodes.iter().map(of_node).collect())
    }

    /// Returns the container of a ceremony's command. `nodes` is the result of [`Self::of_nodes`].
    pub(crate) fn of_step(command: &CeremonyCommand, plan: &TestnetPlan, nodes: &[Self]) -> Result<Self> {
        if let Some(owner) = command.image_owner.and_then(|index| nodes.get(index)) {
            return Ok(owner.clone());
        }
        let missing = || format!("`{}` of `setup` has no image: give the step an `image`", command.template);
        let user = plan.declaration.as_ref().and_then(|chain| chain.user);
        Ok(Self { image: command.image.clone().with_context(missing)?, user, overlay: Vec::new() })
    }

    /// Returns the path of a file that an `overlay` names. `folder` contains the Testnet's file.
    pub fn host_file(folder: Option<&Path>, file: &str) -> PathBuf {
        folder.unwrap_or(Path::new("")).join(file).components().collect()
    }

    /// Returns a container of another image, with the same user. The overlay belongs to the old image.
    pub(crate) fn with_image(&self, image: &str) -> Self {
        Self { image: image.to_owned(), user: self.user, overlay: Vec::new() }
    }

    /// Opens the pinned image and reads the overlay's files. The container is valid while the image stays open.
    /// This blocks.
    pub fn container(&self, pins: &Pins) -> Result<(Container, Image)> {
        let (image, digest) = pins.open(&self.image)?;
        let overlay = self.overlay.iter().map(|(path, source)| -> Result<OverlayFile> {
            Ok(OverlayFile::read(path, source, image.open_file(Path::new(path))?)?)
        });
        let container = Container {
            image: self.image.clone(),
            digest,
            root: image.root.clone(),
            user: image.ids(self.user).with_context(|| format!("cannot use the image {}", self.image))?,
            environment: image.environment.clone(),
            overlay: overlay.collect::<Result<_, _>>()?,
            has_own_home: false,
        };
        Ok((container, image))
    }
}
