//! The entry points of the link agent and the other helper containers in a node's pod.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result};
use clap::Args;
use netsplit_backend_kubernetes::{AGENT_PORT, SHIM_PROGRAM, SHIM_SOCKET, agent};
use netsplit_cli_base::shutdown::{Interrupt, Signal};
use netsplit_links::{Family, PeerPorts};

/// The link agent's arguments, which [`netsplit_backend_kubernetes::render`] writes into the pod's spec.
#[derive(Clone, Debug, Args)]
pub struct PodAgentArgs {
    /// The address of the operator's table server, which sends the agent its link tables
    #[arg(long, value_name = "HOST:PORT")]
    tables: String,
    /// The PEM file of the certificate authority with which the table server is verified
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,
    /// The file with the service account token that authenticates this pod to the table server
    #[arg(long, value_name = "FILE")]
    token: PathBuf,
    /// The port of the nodes' peer protocol. During a cut, addresses that are not in the link table cannot
    /// reach it
    #[arg(long, value_name = "PORT", default_value_t = PeerPorts::default().peer)]
    peer_port: u16,
    /// Apply faults also to the ports that the built-in node uses for its API, metrics and DNS, which are
    /// otherwise exempt
    #[arg(long)]
    spare_no_port: bool,
    /// The directory that is shared with the node's container. The agent copies the shim into it, and
    /// connects to the shim's socket there
    #[arg(long = "keeper", value_name = "FOLDER")]
    shim: PathBuf,
    /// The node's admin socket, through which faults such as a clock offset are applied. Omit this option if
    /// the node has no admin socket
    #[arg(long, value_name = "SOCKET")]
    admin: Option<PathBuf>,
    /// Without an admin socket, apply such faults through the listeners in the shared directory
    #[arg(long)]
    listeners: bool,
    /// The lease of faults. If the agent has received no link table this long after it started, it lets the
    /// node start anyway, because all earlier cuts have expired
    #[arg(long, value_name = "MILLISECONDS")]
    fault_lease_ms: u64,
    /// The name of this pod
    #[arg(long, env = "POD_NAME", value_name = "NAME")]
    pod: String,
    /// The Kubernetes UID of this pod
    #[arg(long, env = "POD_UID", value_name = "UID")]
    uid: String,
    /// All IP addresses of this pod, separated by commas
    #[arg(long, env = "POD_IPS", value_name = "ADDRESSES", value_delimiter = ',')]
    addresses: Vec<IpAddr>,
    /// The IP family that the testnet uses. The agent chooses the pod's address of this family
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
        listeners,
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
        listeners: listeners.then_some(shim),
        fault_lease: Duration::from_millis(fault_lease_ms),
        // The kubelet probes the pod's first address, whichever family the testnet uses.
        startup: SocketAddr::new(Family::anywhere(addresses.into_iter().map(Family::of)), AGENT_PORT),
    };
    tokio::select! {
        ended = agent::run(options) => ended.context("the link agent failed"),
        _ = interrupt.signalled() => Ok(()),
    }
}

/// Runs the patcher until the container receives SIGTERM.
pub async fn run_patcher(folder: PathBuf) -> Result<()> {
    let interrupt = Interrupt::catch(&[Signal::Terminate])?;
    let (sender, failed) = tokio::sync::oneshot::channel();
    // Unlike a blocking task, a thread does not keep the runtime from shutting down.
    std::thread::Builder::new()
        .spawn(move || sender.send(netsplit_backend_kubernetes::patcher::serve(&folder)))
        .context("cannot start a thread")?;
    tokio::select! {
        ended = failed => ended?.map(drop).context("the patcher failed"),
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
