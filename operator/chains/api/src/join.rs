//! Prepares the start of a node after a `join`, with values that only a running chain has.

use std::net::IpAddr;

use async_trait::async_trait;

use crate::{ArtifactFile, ArtifactsError, ClientError, FilePatch};

/// The nodes of a testnet whose Chain has additions for a `join`. Nodes are identified by index.
#[async_trait]
pub trait Joining: Send + Sync {
    fn applies_to(&self, node: usize) -> bool;

    /// Returns whether the node is meant to skip old blocks when it joins.
    fn skips_blocks(&self, node: usize) -> bool;

    /// Reads the values from the first of `peers`, which must run the same Chain. `addresses` has an entry for each node.
    async fn additions(
        &self,
        node: usize,
        peers: &[usize],
        addresses: &[IpAddr],
    ) -> Result<JoinAdditions, JoinError>;
}

/// What a node gets from a `join` until the next one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinAdditions {
    pub args: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub files: Vec<ArtifactFile>,
    pub patches: Vec<FilePatch>,
}

#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error(transparent)]
    Peer(#[from] ClientError),
    #[error(transparent)]
    Template(#[from] ArtifactsError),
    #[error("the templates of `join` were not rendered")]
    Interrupted(#[from] tokio::task::JoinError),
}
