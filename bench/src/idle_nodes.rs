//! Starts nodes that only run `sleep`, so that a measurement shows the cost of their links alone.

use std::net::IpAddr;

use anyhow::{Context as _, Result};
use netsplit_backend::{Backend as _, NodeArtifacts};
use netsplit_backend_local::{LocalBackend, LocalConfig};
use tempfile::TempDir;

#[derive(Debug)]
pub struct IdleNodes {
    pub backend: LocalBackend,
    /// The names of the nodes: `n0`, `n1` and so on.
    pub names: Vec<String>,
    _folder: TempDir,
}

/// The process of a node, which identifies its network namespace, and its address there.
#[derive(Clone, Copy, Debug)]
pub struct NodeLocation {
    pub pid: u32,
    pub address: IpAddr,
}

impl IdleNodes {
    pub async fn start(nodes: usize) -> Result<Self> {
        let folder = tempfile::tempdir().context("cannot make a folder for the nodes")?;
        let names: Vec<String> = (0..nodes).map(|index| format!("n{index}")).collect();
        let backend = LocalBackend::launch(LocalConfig::new(folder.path().into())?).await?;
        let artifacts = |name: &String| NodeArtifacts {
            node: name.clone(),
            files: Vec::new(),
            command: vec!["sleep".to_owned(), "3600".to_owned()],
            environment: Vec::new(),
            admin_socket: None,
            is_launched: false,
            interposition: None,
        };
        backend.start(names.iter().map(artifacts).collect()).await?;
        Ok(Self { backend, names, _folder: folder })
    }

    pub async fn locations(&self) -> Result<Vec<NodeLocation>> {
        let nodes = self.backend.nodes().await?;
        let location = |node: netsplit_backend::NodeStatus| {
            let pid = node.pid.with_context(|| format!("{} does not run", node.name))?;
            Ok(NodeLocation { pid, address: node.address })
        };
        nodes.into_iter().map(location).collect()
    }
}
