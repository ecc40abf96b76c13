//! The supervisor's calls to the sandbox that concern containers.

use std::process::Output;

use netsplit_backend::{BackendError, Upgrade};

use super::{Container, LAYERS, SETUP_LAYERS, setup::SetupCommand};
use crate::{
    LocalBackend,
    client::unexpected,
    wire::{Request, Response},
};

impl LocalBackend {
    /// Runs a command of the ceremony in its image, in a network without any links. Only the end of a long output
    /// is returned. Dropping the future kills the command.
    pub async fn run_setup(&self, command: SetupCommand) -> Result<Output, BackendError> {
        let layers = self.absolute_state_dir()?.join(LAYERS).join(SETUP_LAYERS);
        match self.call(Request::Setup { command: Box::new(command), layers }).await? {
            Response::SetupEnded(ended) => Ok(ended.into()),
            other => Err(unexpected(&other)),
        }
    }

    /// Replaces the containers of upgraded sidecars. If whole nodes are upgraded, it returns each with the container
    /// of its next start. Call this before the upgrade is recorded.
    pub(crate) async fn upgrade_containers(
        &self,
        nodes: &[String],
        to: &Upgrade,
    ) -> Result<Vec<(String, Option<Container>)>, BackendError> {
        // All nodes are checked first, so that a refusal changes none.
        let mut checked = Vec::new();
        for node in nodes {
            let after = self.container_after(node, to).await?;
            if let Some((process, container)) = after.clone() {
                let container = Box::new(container);
                self.done(Request::CheckReplacement { node: node.clone(), process, container }).await?;
            }
            checked.push((node, after));
        }
        let mut whole_nodes = Vec::new();
        for (node, after) in checked {
            match after {
                new if to.process.is_none() => {
                    whole_nodes.push((node.clone(), new.map(|(_, container)| container)));
                }
                // This precedes the record, so that no process reports the upgrade from the old container.
                Some((sidecar, container)) => {
                    let container = Box::new(container);
                    self.done(Request::ReplaceContainer { node: node.clone(), sidecar, container }).await?;
                }
                None => {}
            }
        }
        Ok(whole_nodes)
    }

    /// Returns the container that an upgrade gives to a node or to one of its sidecars, with that process's name.
    async fn container_after(
        &self,
        node: &str,
        to: &Upgrade,
    ) -> Result<Option<(String, Container)>, BackendError> {
        let Some(containers) = self.containers.clone() else { return Ok(None) };
        let (name, to) = (node.to_owned(), to.clone());
        tokio::task::spawn_blocking(move || containers.upgrade(&name, &to))
            .await
            .map_err(|error| BackendError::Failed(format!("cannot find the image of {node}: {error}")))?
    }
}
