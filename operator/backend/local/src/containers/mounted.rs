//! Holds the containers of one node in the sandbox.
//!
//! The node's folder of layers has a folder `N-PROCESS` for each mount, and `shared-N` for the shared `/tmp`. A
//! testnet resumes with those that have the highest numbers.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use netsplit_container::image_root::{Entry, Root, remove_layers};
use netsplit_interposer::outside_paths;
use netsplit_shim_protocol::launch::MAIN_PROCESS;

use super::{Container, Site};
use crate::wire::NodeSpec;

const SHARED: &str = "shared-";

/// The mounted containers of a node, by the name of their process. Each keeps its layer while the node restarts.
#[derive(Debug, Default)]
pub(crate) struct Mounted {
    /// A container is `None` once its layer is not to be used again.
    roots: BTreeMap<String, (Option<Container>, Root)>,
    /// The number of each process's layer from an earlier start of the testnet, until it is mounted.
    kept: BTreeMap<String, u64>,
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
        if self.mounts == 0 {
            self.find_kept(&node.layers)
                .map_err(|error| format!("cannot read the layers of {}: {error}", node.name))?;
        }
        self.mounts += 1;
        let kept = self.kept.get(process).copied();
        let site = Site {
            layer: node.layers.join(format!("{}-{process}", kept.unwrap_or(self.mounts))),
            is_kept: kept.is_some(),
            folder: node.directory.clone(),
            shared: has_several.then(|| node.layers.join(format!("{SHARED}{}", self.discards))),
            address: Some(node.address),
        };
        let root = container.mount_in_background(site).await?;
        root.entry()
            .publish(&Self::entries(&node.layers), process)
            .map_err(|error| format!("cannot publish the container of {}: {error}", node.name))?;
        self.kept.remove(process);
        // The old container is dropped only now, so that the published entry is valid at all times.
        self.roots.insert(process.to_owned(), (Some(container.clone()), root));
        Ok(())
    }

    /// Finds the layers that an earlier start of the testnet has used last, and removes the others.
    fn find_kept(&mut self, layers: &Path) -> io::Result<()> {
        let entries = match fs::read_dir(layers) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let names = names.collect::<io::Result<Vec<String>>>()?;
        let layer_of = |name: &str| {
            let (number, process) = name.split_once('-')?;
            Some((number.parse::<u64>().ok()?, process.to_owned()))
        };
        let shared_of = |name: &str| name.strip_prefix(SHARED)?.parse::<u64>().ok();
        for (number, process) in names.iter().filter_map(|name| layer_of(name)) {
            let newest = self.kept.entry(process).or_default();
            *newest = number.max(*newest);
        }
        self.mounts = self.kept.values().copied().max().unwrap_or(0);
        self.discards = names.iter().filter_map(|name| shared_of(name)).max().unwrap_or(0);
        let is_current = |name: &str| {
            layer_of(name).is_some_and(|(number, process)| self.kept[&process] == number)
                || shared_of(name) == Some(self.discards)
        };
        names.iter().filter(|name| !is_current(name)).try_for_each(|name| remove_layers(&layers.join(name)))
    }

    /// See [`Root::save_layer`]. This blocks.
    pub(crate) fn save_layers(&self) -> io::Result<()> {
        self.roots.values().try_for_each(|(_, root)| root.save_layer())
    }

    /// Gives each process an empty layer from the node's next start on.
    pub(crate) fn discard_layers(&mut self) {
        self.roots.values_mut().for_each(|(container, _)| *container = None);
        self.kept.clear();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_layer_of_each_process_is_kept() {
        let layers = tempfile::tempdir().unwrap();
        for name in ["1-node", "2-my-app", "9-node", "10-node", "shared-0", "shared-1", "entries"] {
            fs::create_dir(layers.path().join(name)).unwrap();
        }
        let mut mounted = Mounted::default();
        mounted.find_kept(layers.path()).unwrap();
        assert_eq!(mounted.kept, BTreeMap::from([("my-app".to_owned(), 2), ("node".to_owned(), 10)]));
        assert_eq!((mounted.mounts, mounted.discards), (10, 1));
        let mut left: Vec<_> =
            fs::read_dir(&layers).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["10-node", "2-my-app", "shared-1"]);
    }
}
