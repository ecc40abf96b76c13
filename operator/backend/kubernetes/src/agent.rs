//! The link agent in a pod. A thread runs the loop of [`netsplit_links::pod`]. Async tasks follow the
//! operator's stream, call the node shim and admin socket, and answer the kubelet's startup probe.
//!
//! The kernel keeps the cuts in force while the agent restarts, and the new agent adopts them.

mod follow;
mod links;
mod scripts;
mod settings;
mod shim;
mod startup;

use std::{
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use futures::future::LocalBoxFuture;
use netsplit_links::{PeerPorts, pod};
use tokio::sync::watch;

pub use self::shim::install as install_shim;
pub(super) use self::startup::LEADER_REQUEST;
use self::{
    follow::{Follower, Limitations},
    links::Links,
    settings::PodSetting,
    shim::NodeShim,
};

/// The subcommand of `netsplit` that must call [`run`].
pub const COMMAND: &str = "pod-agent";

/// The agent's options, from the pod's environment and arguments.
#[derive(Debug, Clone)]
pub struct AgentOptions {
    /// The `host:port` of the table server. Every address of the host is tried.
    pub tables: String,
    /// The file with the certificate authority (PEM). It and the service account token in `token` are read
    /// for every connection, since both can change.
    pub ca: PathBuf,
    pub token: PathBuf,
    pub pod: String,
    pub uid: String,
    /// The pod's address in the testnet's IP family.
    pub address: IpAddr,
    pub ports: PeerPorts,
    /// The lease of faults. Once an agent has had no table for this long, all earlier cuts have expired.
    pub fault_lease: Duration,
    /// The socket of the node shim.
    pub shim: PathBuf,
    /// The socket on which the node serves `netsplit.admin.v1`, if it does.
    pub admin: Option<PathBuf>,
    /// The folder with the sockets of the pod's listeners, which apply the settings of a node without `admin`.
    pub listeners: Option<PathBuf>,
    /// The address at which `GET /startup` is answered. Port 0 selects any free port.
    pub startup: SocketAddr,
}

#[derive(Debug, thiserror::Error)]
pub enum PodAgentError {
    #[error("cannot answer the kubelet at {address}")]
    Startup {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error("{0:?} is not the host:port of a table server")]
    Tables(String),
    #[error("cannot start the link agent's thread")]
    Thread(#[source] io::Error),
    /// The container must be restarted. The kernel keeps the cuts in force until then.
    #[error("the link agent's thread ended: {0}")]
    Links(String),
}

/// Runs the agent until it meets an error that only a restart can fix. Dropping the future stops the agent.
pub fn run(options: AgentOptions) -> LocalBoxFuture<'static, Result<(), PodAgentError>> {
    Box::pin(async move {
        let (ready, readiness) = watch::channel(false);
        let (announced, leader) = watch::channel(None);
        let startup = startup::serve(options.startup, readiness, announced).await?;
        let AgentOptions { address, ports, .. } = options;
        let opened = Links::start(pod::Options { address, ports, renewal: None }).await;
        // If the agent cannot cut or shape links, the testnet still runs. The operator reports the reason when
        // such a fault is requested.
        let (links, limitations) = match opened {
            Ok((links, cannot_shape)) => {
                if let Some(why) = &cannot_shape {
                    tracing::error!(%why, "this pod's links cannot be shaped");
                }
                (Some(links), Limitations { unable: None, cannot_shape })
            }
            Err(links::StartError::Unable(why)) => {
                tracing::error!(%why, "this pod's links cannot be cut");
                (None, Limitations { unable: Some(why.clone()), cannot_shape: Some(why) })
            }
            Err(links::StartError::Thread(source)) => return Err(PodAgentError::Thread(source)),
        };
        let shim = NodeShim::follow(options.shim.clone());
        let setting = PodSetting::follow(&options);
        let follower = Follower::new(&options, links, shim, setting, limitations, ready, leader)?;
        tokio::select! {
            error = follower.run() => Err(error),
            error = startup => Err(error),
        }
    })
}
