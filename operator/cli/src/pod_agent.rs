//! The entry point of the link agent's container in a pod.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result};
use clap::Args;
use netsplit_backend_kubernetes::{AGENT_PORT, SHIM_PROGRAM, SHIM_SOCKET, agent};
use netsplit_links::{Family, PeerPorts};

use crate::shutdown::{Interrupt, Signal};

/// Rendered into the pod by [`netsplit_backend_kubernetes::render`].
#[derive(Clone, Debug, Args)]
pub struct PodAgentArgs {
    /// The table server
    #[arg(long, value_name = "HOST:PORT")]
    tables: String,
    /// Its certificate authority (PEM)
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,
    /// The pod's service account token for it
    #[arg(long, value_name = "FILE")]
    token: PathBuf,
    /// The nodes' peer port, which during a cut no unknown address reaches
    #[arg(long, value_name = "PORT", default_value_t = PeerPorts::default().peer)]
    peer_port: u16,
    /// Faults also act on the ports of the built-in node's API
    #[arg(long)]
    spare_no_port: bool,
    /// The folder that the node's container mounts, too: its shim is put there
    #[arg(long = "keeper", value_name = "FOLDER")]
    shim: PathBuf,
    /// The node's admin socket, through which faults such as a clock offset are applied; none if it has none
    #[arg(long, value_name = "SOCKET")]
    admin: Option<PathBuf>,
    /// After this time without a table the node may start
    #[arg(long, value_name = "MILLISECONDS")]
    fault_lease_ms: u64,
    #[arg(long, env = "POD_NAME", value_name = "NAME")]
    pod: String,
    #[arg(long, env = "POD_UID", value_name = "UID")]
    uid: String,
    /// All addresses of the pod
    #[arg(long, env = "POD_IPS", value_name = "ADDRESSES", value_delimiter = ',')]
    addresses: Vec<IpAddr>,
    /// The family of those that the testnet uses
    #[arg(long, value_name = "IPv4|IPv6", value_parser = parse_family)]
    ip_family: Family,
}

/// Runs the agent until the container receives SIGTERM. Cuts stay in the kernel until their leases expire.
pub async fn run(args: PodAgentArgs) -> Result<()> {
    let interrupt = Interrupt::catch(&[Signal::Terminate])?;
    let PodAgentArgs {
        tables,
        ca,
        token,
        peer_port,
        spare_no_port,
        shim,
        admin,
        fault_lease_ms,
        pod,
        uid,
        addresses,
        ip_family,
    } = args;
    let address = addresses.iter().copied().find(|address| Family::of(*address) == ip_family);
    let address = address.with_context(|| {
        format!(
            "this pod has no {ip_family} address, only {addresses:?}: give the testnet another `ipFamily`"
        )
    })?;
    install_shim(&shim)?;
    let options = agent::AgentOptions {
        tables,
        ca,
        token,
        pod,
        uid,
        address,
        ports: PeerPorts { peer: peer_port, spares_api: !spare_no_port, ..PeerPorts::default() },
        shim: shim.join(SHIM_SOCKET),
        admin,
        fault_lease: Duration::from_millis(fault_lease_ms),
        // The kubelet probes the pod's first address, whichever family the testnet uses.
        startup: SocketAddr::new(Family::anywhere(addresses.into_iter().map(Family::of)), AGENT_PORT),
    };
    tokio::select! {
        ended = agent::run(options) => ended.context("the link agent failed"),
        _ = interrupt.signalled() => Ok(()),
    }
}

/// Copies the shim, which the node needs in order to start, into the directory that the node's container
/// mounts.
pub fn install_shim(folder: &std::path::Path) -> Result<()> {
    let program = std::env::current_exe().context("cannot find this program")?.with_file_name(SHIM_PROGRAM);
    agent::install_shim(&program, folder).with_context(|| {
        format!(
            "cannot copy {} to {}: the netsplit image must contain both programs (see the Dockerfile)",
            program.display(),
            folder.display()
        )
    })
}

fn parse_family(word: &str) -> Result<Family, String> {
    let all = [Family::V4, Family::V6];
    all.into_iter().find(|family| family.to_string() == word).ok_or_else(|| "write IPv4 or IPv6".to_owned())
}
