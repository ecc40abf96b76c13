//! The list of scrape targets, in the format of Prometheus's `file_sd_configs` and `http_sd_configs`.

use anyhow::Result;
use netsplit_host::paths::TestnetDir;
use netsplit_plan::PlannedNode;
use serde_json::{Value, json};

/// Returns the scrape targets. They are the supervisor at its loopback port and, if the nodes serve metrics
/// at `path`, each node at its address.
pub fn list<'a>(
    testnet: &str,
    port: u16,
    path: Option<&str>,
    nodes: impl Iterator<Item = (&'a PlannedNode, &'a str)>,
) -> Value {
    let whole = json!({ "targets": [format!("127.0.0.1:{port}")], "labels": { "testnet": testnet } });
    let nodes = nodes.filter(|_| path.is_some()).map(|(node, address)| {
        let region = node.region.as_deref().unwrap_or_default();
        let mut labels = json!({ "testnet": testnet, "node": node.name, "group": node.group, "role": node.role.as_str(), "region": region });
        if let Some(path) = path.filter(|path| *path != "/metrics") {
            labels["__metrics_path__"] = path.into();
        }
        json!({ "targets": [address], "labels": labels })
    });
    std::iter::once(whole).chain(nodes).collect()
}

pub fn write(dir: &TestnetDir, list: &Value) -> Result<()> {
    super::write_json(&dir.targets_file(), list)
}

/// Removes the list of targets, because another testnet may reuse the ports of a stopped one. This also works
/// on a full disk.
pub fn remove(dir: &TestnetDir) {
    match std::fs::remove_file(dir.targets_file()) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            tracing::warn!(%error, "cannot remove the list of targets");
        }
        _ => {}
    }
}
