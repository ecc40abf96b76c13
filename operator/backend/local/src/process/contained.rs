//! Runs a node's processes in its containers.

use std::process::Command;

use netsplit_container::image_root::FOLDER_VARIABLE;

use super::Node;
use crate::{
    containers::{Container, Mounted},
    wire::Startup,
};

/// The terminal type that container runtimes set.
const DEFAULT_TERMINAL: &str = "xterm";

impl Node {
    /// Mounts the containers of the next start, and returns that start. An upgrade that arrives meanwhile applies
    /// to the start after it, so a process is never reported with a container that it is not in.
    pub(super) async fn mount_containers(&self) -> Result<Startup, String> {
        let mut mounted = self.mounted.lock().await;
        let startup = self.startup();
        for (process, container) in &startup.containers {
            mounted.ensure(&self.spec, process, container, startup.containers.len() > 1).await?;
        }
        Ok(startup)
    }

    /// See [`Mounted::check_replacement`].
    pub(crate) async fn check_replacement(&self, process: &str, new: &Container) -> Result<(), String> {
        self.mounted.lock().await.check_replacement(self.name(), process, new)
    }

    /// See [`Mounted::save_layers`].
    pub(super) async fn save_layers(&self) -> Result<(), String> {
        let saved = self.mounted.lock().await.save_layers();
        saved.map_err(|error| format!("cannot save the layer of {}: {error}", self.name()))
    }

    /// Makes a sidecar start in this container from now on.
    pub(crate) async fn replace_container(
        &self,
        sidecar: String,
        container: Container,
    ) -> Result<(), String> {
        let mut mounted = self.mounted.lock().await;
        mounted.ensure(&self.spec, &sidecar, &container, true).await?;
        self.current.lock().startup.containers.insert(sidecar, container);
        Ok(())
    }

    pub(crate) fn is_in_image(&self) -> bool {
        !self.current.lock().startup.containers.is_empty()
    }

    /// Tells a launcher or a subreaper whether it has to start its children in containers.
    pub(super) fn pass_containers(&self, command: &mut Command) {
        if self.is_in_image() {
            command.env(FOLDER_VARIABLE, Mounted::entries(&self.spec.layers));
        } else {
            command.env_remove(FOLDER_VARIABLE);
        }
    }

    /// Builds a user's command that runs in the node's container. `prepare` acts before the process enters it.
    pub(crate) async fn command_in_image(
        &self,
        argv: &[String],
        tty: bool,
        prepare: impl FnOnce(&mut Command),
    ) -> Result<Command, String> {
        let mut environment = vec![("NETSPLIT_NODE".to_owned(), self.spec.name.clone())];
        let terminal = std::env::var("TERM").ok().or_else(|| tty.then(|| DEFAULT_TERMINAL.to_owned()));
        environment.extend(terminal.map(|terminal| ("TERM".to_owned(), terminal)));
        let mounted = self.mounted.lock().await;
        let entry =
            mounted.main().ok_or_else(|| format!("{} has no container: see its state", self.name()))?;
        entry.command_after(argv, &environment, &self.spec.directory, prepare)
    }
}
