//! The metrics options of `netsplit up` on this machine. They are stored in the testnet's directory, where
//! the supervisor and `netsplit start` read them.

use std::{
    io::ErrorKind,
    net::{Ipv4Addr, TcpListener},
    ops::Range,
};

use anyhow::{Context as _, Result};
use clap::Args;
use netsplit_host::{Usage, paths::TestnetDir};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Observe {
    /// Start a Prometheus server for this testnet, and prepare the Grafana dashboards
    #[arg(long = "observe")]
    pub prometheus: bool,
    /// Serve the live page and the testnet's metrics on this loopback port, and the nodes' metrics on the
    /// ports that follow it
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub metrics_port: Option<u16>,
    /// Export metrics for each link even if a testnet has more than 64 nodes. By default, the links of such a
    /// testnet are aggregated by region or group
    #[arg(long)]
    pub all_link_metrics: bool,
}

impl Observe {
    /// The names of the options, for messages.
    pub const OPTIONS: &str = "--observe, --metrics-port and --all-link-metrics";

    pub fn is_given(self) -> bool {
        self != Self::default()
    }

    pub fn read(dir: &TestnetDir) -> Result<Self> {
        let file = dir.observe_file();
        match std::fs::read(&file) {
            Ok(text) => {
                serde_json::from_slice(&text).with_context(|| format!("{} is malformed", file.display()))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
        }
    }

    pub fn write(self, dir: &TestnetDir) -> Result<()> {
        let file = dir.observe_file();
        std::fs::write(&file, serde_json::to_vec_pretty(&self)?)
            .with_context(|| format!("cannot write {}", file.display()))
    }

    /// Returns the ports that `--metrics-port` takes for a testnet with this number of nodes.
    pub fn ports(self, nodes: usize) -> Range<usize> {
        self.metrics_port.map(usize::from).map_or(0..0, |first| first..first + nodes + 1)
    }

    /// Fails if one of these [ports](Self::ports) is not available, and is not about to be `freed` either.
    pub fn check_ports(self, nodes: usize, freed: &Range<usize>) -> Result<(), Usage> {
        let ports = self.ports(nodes);
        let refused = |why| {
            let (first, last) = (ports.start, ports.end - 1);
            Usage(format!("--metrics-port needs the ports {first} to {last}, but {why}: choose another"))
        };
        for port in ports.clone().filter(|port| !freed.contains(port)) {
            let port = u16::try_from(port).map_err(|_| refused("ports end at 65535".to_owned()))?;
            TcpListener::bind((Ipv4Addr::LOCALHOST, port))
                .map_err(|error| refused(format!("{port} cannot be used ({})", error.kind())))?;
        }
        Ok(())
    }

    /// Returns the metrics port of the node with this index, if `--metrics-port` is set.
    pub fn node_port(self, index: usize) -> Option<u16> {
        u16::try_from(usize::from(self.metrics_port?) + 1 + index).ok()
    }
}
