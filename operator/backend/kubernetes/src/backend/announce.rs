//! Announces the leader's address to agents that are not connected.
//!
//! Agents look the leader up by a DNS name. After the operator's pod is replaced, a cluster's DNS may return
//! the old address for 30 s, which is as long as a fault's lease.

use std::{collections::BTreeSet, io, net::SocketAddr, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use tokio::{
    io::AsyncWriteExt as _,
    net::TcpStream,
    sync::watch,
    time::{sleep, timeout},
};

use super::pods::Pods;
use crate::{
    agent::LEADER_REQUEST,
    config::{AGENT_PORT, KubernetesConfig},
    tables::TestnetLinks,
};

const EVERY: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(1);
const AT_ONCE: usize = 64;

/// Sends announcements until the backend is dropped or another operator becomes the leader.
pub(super) async fn follow(
    mut pods: watch::Receiver<Pods>,
    configs: watch::Receiver<KubernetesConfig>,
    links: Arc<TestnetLinks>,
) {
    if pods.wait_for(|pods| pods.listed).await.is_err() {
        return;
    }
    while let Ok(agents) = links.agents() {
        let away: BTreeSet<String> =
            agents.into_iter().filter(|agent| !agent.connected).map(|agent| agent.node).collect();
        if !away.is_empty() {
            let placed = pods.borrow().placed(&configs.borrow());
            let placed = placed.into_iter().filter(|pod| away.contains(&pod.node));
            let addresses: Vec<_> =
                placed.map(|pod| SocketAddr::new(pod.first_address, AGENT_PORT)).collect();
            stream::iter(addresses).for_each_concurrent(AT_ONCE, announce).await;
        }
        sleep(EVERY).await;
    }
}

/// Announces the leader to one agent. Failures are normal: the agent may not have started yet, or a network
/// policy may block its port. The agent can still use the DNS name.
async fn announce(agent: SocketAddr) {
    let send = async { TcpStream::connect(agent).await?.write_all(LEADER_REQUEST).await };
    if let Err(error) = timeout(TIMEOUT, send).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        tracing::debug!(%agent, %error, "cannot announce the leader to an agent");
    }
}
