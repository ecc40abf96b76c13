//! Holds the containers of one node in the sandbox.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use netsplit_node_shim::{
    image_root::{Entry, Root},
    launch::MAIN_PROCESS,
};

use super::Container;
use crate::wire::NodeSpec;

/// The mounted containers of a node, by the name of their process. Each keeps its layer while the node restarts.
#[derive(Debug, Default)]
pub(crate) struct Mounted {
    roots: BTreeMap<String, (Container, Root)>,
    /// The number of mounts so far. Each gets a new layer, because a command may still run in the old one.
    mounts: u64,
}

impl Mounted {
    /// Returns the folder in which the launcher and the subreaper find a node's containers.
    pub(crate) fn entries(layers: &Path) -> PathBuf {
        layers.join("entries")
    }

    /// Makes a process start in this container from now on.
    pub(crate) async fn ensure(
        &mut self,
        node: &NodeSpec,
        process: &str,
        container: &Container,
    ) -> Result<(), String> {
        if self.roots.get(process).is_some_and(|(mounted, _)| mounted == container) {
            return Ok(());
        }
        self.mounts += 1;
        let layer = node.layers.join(self.mounts.to_string());
        let root = container.mount_in_background(layer, &node.directory, Some(node.address)).await?;
        root.entry()
            .publish(&Self::entries(&node.layers), process)
            .map_err(|error| format!("cannot publish the container of {}: {error}", node.name))?;
        // The old container is dropped only now, so that the published entry is valid at all times.
        self.roots.insert(process.to_owned(), (container.clone(), root));
        Ok(())
    }

    /// Returns the container of the node's own process.
    pub(crate) fn main(&self) -> Option<&Entry> {
        self.roots.get(MAIN_PROCESS).map(|(_, root)| root.entry())
    }
}
