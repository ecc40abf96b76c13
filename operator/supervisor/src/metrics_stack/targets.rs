//! The list of scrape targets, in the format of Prometheus's `file_sd_configs` and `http_sd_configs`.

use anyhow::Result;
use netsplit_host::paths::TestnetDir;
use serde_json::{Value, json};

use crate::members::Members;

/// Returns the scrape targets. They are the supervisor at its loopback port, and each port of a node that
/// serves metrics.
pub fn list(testnet: &str, port: u16, members: &Members) -> Value {
    let mut targets =
        vec![json!({ "targets": [format!("127.0.0.1:{port}")], "labels": { "testnet": testnet } })];
    for (node, forwards) in
        members.session.plan.nodes.iter().zip(members.forwards.get().into_iter().flatten())
    {
        let ports = members.session.chain.ports(node.index);
        let usual = ports.metrics_path.map(|path| (&forwards.http, path, None));
        let named = ports.named.into_iter().filter_map(|port| {
            Some((forwards.named.get(&port.name)?, port.metrics_path?, Some(port.process)))
        });
        for (address, path, process) in usual.into_iter().chain(named) {
            let region = node.region.as_deref().unwrap_or_default();
            let mut labels = json!({ "testnet": testnet, "node": node.name, "group": node.group, "role": node.role.as_str(), "region": region });
            if path != "/metrics" {
                labels["__metrics_path__"] = path.into();
            }
            if let Some(process) = process {
                labels["process"] = process.into();
            }
            targets.push(json!({ "targets": [address], "labels": labels }));
        }
    }
    targets.into()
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
