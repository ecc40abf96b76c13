//! Holds the containers of one node in the sandbox.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use netsplit_node_shim::{
    image_root::{Entry, Root},
    interposer::outside_paths,
    launch::MAIN_PROCESS,
};

use super::{Container, Site};
use crate::wire::NodeSpec;

/// The mounted containers of a node, by the name of their process. Each keeps its layer while the node restarts.
#[derive(Debug, Default)]
pub(crate) struct Mounted {
    /// A container is `None` once its layer is not to be used again.
    roots: BTreeMap<String, (Option<Container>, Root)>,
    /// The number of mounts so far. Each gets a new layer, because a command may still run in the old one.
    mounts: u64,
    /// How often the layers were discarded, and with them the shared `/tmp`.
    discards: u64,
}

impl Mounted {
    /// Returns the folder in which the launcher and the subreaper find a node's containers.
    pub(crate) fn entries(layers: &Path) -> PathBuf {
        layers.join("entries")
    }

    /// Makes a process start in this container from now on. If the node `has_several`, they share `/tmp` as in a pod.
    pub(crate) async fn ensure(
        &mut self,
        node: &NodeSpec,
        process: &str,
        container: &Container,
        has_several: bool,
    ) -> Result<(), String> {
        if self.roots.get(process).is_some_and(|(mounted, _)| mounted.as_ref() == Some(container)) {
            return Ok(());
        }
        self.mounts += 1;
        let site = Site {
            layer: node.layers.join(self.mounts.to_string()),
            folder: node.directory.clone(),
            shared: has_several.then(|| node.layers.join(format!("shared-{}", self.discards))),
            address: Some(node.address),
        };
        let root = container.mount_in_background(site).await?;
        root.entry()
            .publish(&Self::entries(&node.layers), process)
            .map_err(|error| format!("cannot publish the container of {}: {error}", node.name))?;
        // The old container is dropped only now, so that the published entry is valid at all times.
        self.roots.insert(process.to_owned(), (Some(container.clone()), root));
        Ok(())
    }

    /// Gives each process an empty layer from the node's next start on.
    pub(crate) fn discard_layers(&mut self) {
        self.roots.values_mut().for_each(|(container, _)| *container = None);
        self.discards += 1;
    }

    /// Fails if a process would lose data by moving to this container. A new version that starts without the data
    /// proves nothing about an upgrade.
    pub(crate) fn check_replacement(&self, node: &str, process: &str, new: &Container) -> Result<(), String> {
        let replaced = self.roots.get(process).filter(|(old, _)| old.as_ref().is_some_and(|old| old != new));
        let Some((_, root)) = replaced else { return Ok(()) };
        let data =
            root.data_in_layer().map_err(|error| format!("cannot read the layer of {node}: {error}"))?;
        data.map_or(Ok(()), |file| {
            Err(format!("in a new container, {node} would lose {}", outside_paths::describe(&file)))
        })
    }

    /// Returns the container of the node's own process.
    pub(crate) fn main(&self) -> Option<&Entry> {
        self.roots.get(MAIN_PROCESS).map(|(_, root)| root.entry())
    }
}
