//! Decides which container each process of a node gets, and reports the one that it was started in.

use std::{collections::BTreeMap, sync::Arc};

use netsplit_backend::{BackendError, NodeStatus, Upgrade};
use netsplit_container::home::wants_own_home;
use netsplit_shim_protocol::launch::{Launch, MAIN_PROCESS};
use parking_lot::Mutex;

use super::{Container, Containers, Images};
use crate::client::io_error;

/// The containers of all nodes, as the supervisor knows them.
#[derive(Debug)]
pub(crate) struct Assigned {
    images: Arc<dyn Images>,
    nodes: Mutex<BTreeMap<String, OfNode>>,
}

#[derive(Debug, Default)]
struct OfNode {
    has_own_home: bool,
    /// The configured image of each sidecar that has one.
    sidecar_images: BTreeMap<String, String>,
    /// The containers in which the processes start next.
    next: Containers,
    /// Every container that a sidecar has had, by the sidecar's name and the id of its upgrade. The launcher
    /// reports that id for the running process.
    of_upgrades: BTreeMap<(String, u64), Container>,
}

impl Assigned {
    pub(crate) fn new(images: Arc<dyn Images>) -> Self {
        Self { images, nodes: Mutex::default() }
    }

    /// Registers a node, and returns the [configuration](Container::configuration) of each of its containers.
    pub(crate) fn place(
        &self,
        node: &str,
        launch: &Launch,
    ) -> Result<BTreeMap<String, String>, BackendError> {
        let main = self.images.of_node(node).map_err(io_error(format!("find the image of {node}")))?;
        let sidecars = launch.sidecars.iter().filter_map(|one| Some((one.name.clone(), one.image.clone()?)));
        let mut configured: BTreeMap<String, String> = sidecars.collect();
        let mut nodes = self.nodes.lock();
        let own = nodes.entry(node.to_owned()).or_default();
        own.has_own_home = wants_own_home(&launch.environment);
        own.sidecar_images.clone_from(&configured);
        configured.insert(MAIN_PROCESS.to_owned(), main.configuration());
        Ok(configured)
    }

    /// Returns the containers of a placed node, after its stored upgrades: that of the `whole` node, and those of
    /// single processes.
    pub(crate) fn restore(
        &self,
        node: &str,
        whole: &Upgrade,
        of_processes: &[Upgrade],
    ) -> Result<Containers, BackendError> {
        let (before, sidecars) =
            self.with_node(node, |own| (std::mem::take(&mut own.next), own.sidecar_images.clone()))?;
        self.upgrade(node, whole)?;
        for process in sidecars.into_keys().map(Some) {
            let stored = of_processes.iter().find(|to| to.process == process).cloned();
            self.upgrade(node, &stored.unwrap_or(Upgrade { process, ..Upgrade::default() }))?;
        }
        self.with_node(node, |own| {
            // Scaling places all nodes again, and must not restart one because a file of its overlay was rebuilt.
            for (process, old) in before {
                if own.next.get(&process).is_some_and(|new| new.configuration() == old.configuration()) {
                    own.next.insert(process, old);
                }
            }
            own.next.clone()
        })
    }

    /// Assigns the container of an upgrade, and returns it with the name of its process. Returns `None` for a
    /// process that shares the node's container. This blocks.
    pub(crate) fn upgrade(
        &self,
        node: &str,
        to: &Upgrade,
    ) -> Result<Option<(String, Container)>, BackendError> {
        let process = to.process.as_deref().unwrap_or(MAIN_PROCESS).to_owned();
        let (has_own_home, usual) =
            self.with_node(node, |own| (own.has_own_home, own.sidecar_images.get(&process).cloned()))?;
        let is_shared = to.process.is_some() && usual.is_none();
        let found = match to.image.as_ref().or(usual.as_ref()) {
            Some(_) if is_shared => {
                return Err(BackendError::Refused(format!(
                    "`{process}` of {node} runs in the node's container: remove `process`, or give it an `image`"
                )));
            }
            None if is_shared => return Ok(None),
            Some(image) => self.images.named(image, node),
            None => self.images.of_node(node),
        };
        let found = found.map_err(io_error(format!("find the image of {node}")))?;
        let container = Container { has_own_home, ..found };
        self.with_node(node, |own| {
            own.next.insert(process.clone(), container.clone());
            if to.process.is_some() {
                own.of_upgrades.insert((process.clone(), to.id), container.clone());
            }
        })?;
        Ok(Some((process, container)))
    }

    /// Adds the image of each of a node's processes. The sandbox has reported that of the node.
    pub(crate) fn describe(&self, status: &mut NodeStatus) {
        let nodes = self.nodes.lock();
        let Some(own) = nodes.get(&status.name) else { return };
        let runs = &mut status.runs;
        for process in runs.processes.iter_mut().filter(|process| process.pid.is_some()) {
            let software = &mut process.software;
            if !own.sidecar_images.contains_key(&process.name) {
                software.image.clone_from(&runs.image);
                software.digest.clone_from(&runs.digest);
                software.overlay.clone_from(&runs.overlay);
                software.files.clone_from(&runs.files);
            } else if let Some(container) = own.of_upgrades.get(&(process.name.clone(), software.upgrade)) {
                container.describe(software);
            }
        }
        runs.show_main_upgrade();
    }

    fn with_node<T>(&self, node: &str, work: impl FnOnce(&mut OfNode) -> T) -> Result<T, BackendError> {
        self.nodes.lock().get_mut(node).map(work).ok_or_else(|| BackendError::UnknownNode(node.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use netsplit_shim_protocol::launch::Sidecar;

    use super::*;

    #[derive(Debug)]
    struct Named;

    impl Images for Named {
        fn of_node(&self, node: &str) -> io::Result<Container> {
            self.named("node:1", node)
        }

        fn named(&self, image: &str, _: &str) -> io::Result<Container> {
            Ok(Container { image: image.to_owned(), ..Container::default() })
        }
    }

    #[test]
    fn an_upgrade_replaces_only_the_container_of_its_process() {
        let sidecar = |name: &str, image: Option<&str>| Sidecar {
            name: name.to_owned(),
            image: image.map(str::to_owned),
            ..Sidecar::default()
        };
        let sidecars = vec![sidecar("app", Some("app:1")), sidecar("shared", None)];
        let assigned = Assigned::new(Arc::new(Named));
        assigned.place("a", &Launch { sidecars, ..Launch::default() }).unwrap();
        let to = |process: Option<&str>, image: Option<&str>| Upgrade {
            process: process.map(str::to_owned),
            image: image.map(str::to_owned),
            ..Upgrade::default()
        };
        let images = |whole: Upgrade, of_processes: &[Upgrade]| -> Vec<String> {
            assigned.restore("a", &whole, of_processes).unwrap().into_values().map(|it| it.image).collect()
        };
        assert_eq!(images(to(None, None), &[]), ["app:1", "node:1"]);
        assert_eq!(images(to(None, Some("node:2")), &[]), ["app:1", "node:2"]);
        assert_eq!(images(to(None, None), &[to(Some("app"), Some("app:2"))]), ["app:2", "node:1"]);
        for process in ["shared", MAIN_PROCESS] {
            assert_eq!(assigned.upgrade("a", &to(Some(process), None)).unwrap(), None);
            assigned.upgrade("a", &to(Some(process), Some("node:2"))).unwrap_err();
        }
    }
}
