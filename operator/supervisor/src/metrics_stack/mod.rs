//! Writes a testnet's files for Prometheus and Grafana, and runs its Prometheus server.

mod grafana;
pub mod program;
mod prometheus;
pub mod targets;

use std::path::Path;

use anyhow::{Result, anyhow};
use netsplit_host::disk;

pub use self::{grafana::provision as provision_grafana, prometheus::Prometheus};

/// Returns the scrape interval in seconds. It has to be short enough to show a brief fault, but scraping many
/// nodes and links must not disturb the testnet.
fn scrape_seconds(nodes: usize) -> u32 {
    if nodes <= 16 { 1 } else { 5 }
}

/// Writes JSON to a file. This is also used for YAML files, because JSON is valid YAML and quotes any path
/// correctly.
fn write_json(file: &Path, value: &serde_json::Value) -> Result<()> {
    write(file, &format!("{value:#}\n"))
}

fn write(file: &Path, text: &str) -> Result<()> {
    let folder = file.parent().map_or(Ok(()), std::fs::create_dir_all);
    folder
        .and_then(|()| disk::replace(file, text.as_bytes()))
        .map_err(|error| anyhow!(disk::cannot_write(file, &error)))
}
