//! The set of nodes, which changes when the testnet is scaled.

use std::{collections::BTreeMap, os::fd::OwnedFd, sync::Arc, time::Duration};

use netsplit_backend::NodeStatus;
use tokio::time::timeout;

use super::Node;
use crate::wire::{Failure, NodeSpec};

/// All nodes, by name.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    members: BTreeMap<String, Arc<Node>>,
    /// The nodes that have a namespace, but are currently not part of the testnet.
    spare: BTreeMap<String, Arc<Node>>,
}

impl Nodes {
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.members.contains_key(name) || self.spare.contains_key(name)
    }

    pub(crate) fn add(&mut self, spec: NodeSpec, namespace: OwnedFd) {
        self.spare.insert(spec.name.clone(), Arc::new(Node::new(spec, namespace)));
    }

    pub(crate) fn get(&self, name: &str) -> Result<Arc<Node>, Failure> {
        self.members.get(name).cloned().ok_or_else(|| Failure::UnknownNode(name.to_owned()))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.members.values()
    }

    /// Makes the testnet consist of exactly these nodes, which must have been added. Members whose files and
    /// commands are unchanged are left alone.
    pub(crate) async fn run_only(&mut self, specs: &[NodeSpec]) -> Result<(), Failure> {
        let stays = |node: &Node| {
            let is_same = |spec: &NodeSpec| !spec.is_changed && spec.startup == node.current.lock().startup;
            specs.iter().any(|spec| spec.name == node.spec.name && is_same(spec))
        };
        self.spare.extend(self.members.extract_if(.., |_, node| !stays(node)));
        end_together(self.spare.values()).await?;
        // A node that only restarts keeps its listener, without which a running `exec` could not write.
        for node in self.spare.values() {
            let next = specs.iter().find(|spec| spec.name == node.spec.name);
            if next.and_then(|spec| spec.startup.interposed) != node.startup().interposed {
                node.end_listener().await;
            }
        }
        for spec in specs {
            let Some(node) = self.spare.remove(&spec.name) else { continue };
            node.current.lock().startup = spec.startup.clone();
            self.members.entry(spec.name.clone()).or_insert(node).spawn().await.map_err(Failure::Failed)?;
        }
        Ok(())
    }

    pub(crate) fn statuses(&self) -> Vec<NodeStatus> {
        self.iter().map(|node| node.status()).collect()
    }

    /// Saves the layers of all nodes, which must have ended. A failure for one node does not affect the others.
    pub(crate) async fn save_layers(&self) -> Result<(), Failure> {
        let saves = self.iter().chain(self.spare.values()).map(|node| node.save_layers());
        futures::future::join_all(saves).await.into_iter().collect::<Result<(), _>>().map_err(Failure::Failed)
    }

    /// Shuts all nodes down concurrently. A node that is still running after `limit` is killed, even if its
    /// grace period is not over.
    pub(crate) async fn end_all(&self, limit: Option<Duration>) -> Result<(), Failure> {
        if let Ok(ended) = timeout(limit.unwrap_or(Duration::MAX), end_together(self.iter())).await {
            futures::future::join_all(self.iter().map(|node| node.end_listener())).await;
            return ended;
        }
        let kills = futures::future::join_all(self.iter().map(|node| node.kill_all())).await;
        kills.into_iter().collect::<Result<(), _>>().map_err(Failure::Failed)
    }
}

async fn end_together(nodes: impl Iterator<Item = &Arc<Node>>) -> Result<(), Failure> {
    let ends = futures::future::join_all(nodes.map(|node| node.end())).await;
    ends.into_iter().collect::<Result<(), _>>().map_err(Failure::Failed)
}
