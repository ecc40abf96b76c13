//! Suspends nodes for faults: it kills them, shuts them down or pauses them, under a lease. When the lease
//! expires, every node runs again. If this process hangs, the watchdog resumes the paused nodes.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use netsplit_backend::{NodeSuspension, ProcessFault};
use netsplit_shim_protocol::Lease;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::timeout};
use tracing::{error, warn};

use super::{
    process::{Node, Nodes, settle},
    watchdog::{Watchdog, Watched},
    wire::Failure,
};

/// The longest wait for nodes to change their state. A graceful shutdown may take longer, and continues in
/// the background.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The suspended nodes, and their lease.
#[derive(Debug, Default)]
pub(super) struct Suspensions {
    active: Mutex<Option<ActiveFaults>>,
    changed: Notify,
    /// The watchdog, which is started when a node is first paused.
    watchdog: Mutex<Option<Watchdog>>,
}

/// The nodes that are under a fault. They share one lease.
#[derive(Debug)]
struct ActiveFaults {
    nodes: Vec<Arc<Node>>,
    lease: Lease,
}

impl Suspensions {
    /// Stores the desired suspensions; all other nodes are to run. Returns the changed nodes, which the
    /// caller passes to [`Self::settle`].
    pub(super) fn set_desired(
        &self,
        nodes: &Nodes,
        suspensions: Vec<NodeSuspension>,
        lasts: Duration,
    ) -> Result<Vec<Arc<Node>>, Failure> {
        for NodeSuspension { node, fault } in &suspensions {
            let found = nodes.get(node)?;
            if matches!(fault, ProcessFault::PoweredOff { .. }) && !found.can_lose_power() {
                return Err(Failure::Invalid(format!(
                    "{node} cannot lose power: set `spec.interpose.disk` in the testnet"
                )));
            }
            // An upgrade keeps a node down that may already have exited at its halt.
            if *fault != ProcessFault::Ended && !found.is_suspended() && !found.is_running() {
                return Err(Failure::Invalid(format!("{node} has no running process")));
            }
        }
        let wanted = NodeSuspension::strongest(suspensions);
        let is_changed = |node: &&Arc<Node>| node.set_suspension(wanted.get(node.name()).copied());
        let changed = nodes.iter().filter(is_changed).cloned().collect();
        let suspended: Vec<_> =
            nodes.iter().filter(|node| wanted.contains_key(node.name())).cloned().collect();
        let lease = Lease::new(lasts, Instant::now());
        *self.active.lock() = (!suspended.is_empty()).then_some(ActiveFaults { nodes: suspended, lease });
        self.changed.notify_one();
        Ok(changed)
    }

    /// Brings nodes into their desired state. The watchdog is sent the nodes to pause before they are paused.
    pub(super) async fn settle(&self, nodes: Vec<Arc<Node>>) -> Result<(), Failure> {
        self.watch()?;
        settle_all(nodes).await?;
        // A node that was down has a new process now.
        self.watch()
    }

    /// Sends the paused processes and their lease to the watchdog.
    fn watch(&self) -> Result<(), Failure> {
        let watched = match &*self.active.lock() {
            Some(active) => Watched {
                paused: active.nodes.iter().filter_map(|node| node.paused_pid()).collect(),
                lease: active.lease.remaining(Instant::now()),
            },
            None => Watched { paused: Vec::new(), lease: Duration::ZERO },
        };
        let mut watchdog = self.watchdog.lock();
        match &*watchdog {
            None if watched.paused.is_empty() => return Ok(()),
            Some(running) if running.watch(&watched).is_ok() => return Ok(()),
            // The watchdog is missing or hangs, so a new one is started.
            None | Some(_) => {}
        }
        let failed = |error: std::io::Error| Failure::Failed(format!("cannot start the watchdog: {error}"));
        let started = Watchdog::start().map_err(failed)?;
        started.watch(&watched).map_err(failed)?;
        *watchdog = Some(started);
        Ok(())
    }

    /// Renews the lease, if there is one that has not expired.
    pub(super) fn renew(&self) -> Result<(), Failure> {
        let now = Instant::now();
        if let Some(active) = self.active.lock().as_mut() {
            active.lease.renew(now);
        }
        self.watch()
    }

    /// Releases all nodes when their lease expires. Runs forever.
    pub(super) async fn release_on_expiry(&self) {
        loop {
            let ends = self.active.lock().as_ref().map(|active| active.lease.expires_at());
            let Some(ends) = ends else {
                self.changed.notified().await;
                continue;
            };
            tokio::select! {
                () = tokio::time::sleep_until(ends.into()) => {}
                () = self.changed.notified() => continue,
            }
            // The lease may have been renewed in the meantime.
            let ended = self.active.lock().take_if(|active| active.lease.is_expired(Instant::now()));
            let Some(ended) = ended else { continue };
            let names: Vec<&str> = ended.nodes.iter().map(|node| node.name()).collect();
            warn!(nodes = names.join(", "), "lease expired: the suspended nodes run again");
            for node in &ended.nodes {
                node.set_suspension(None);
            }
            if let Err(failure) = settle_all(ended.nodes).await {
                error!(?failure, "cannot release a node");
            }
        }
    }
}

/// Settles all nodes concurrently. Each has its own task, which continues if the caller is cancelled.
async fn settle_all(nodes: Vec<Arc<Node>>) -> Result<(), Failure> {
    let settled = nodes.into_iter().map(|node| tokio::spawn(async move { settle(&node).await }));
    // After a timeout, the tasks continue, and their result is observed in the nodes' state.
    let Ok(all) = timeout(SETTLE_TIMEOUT, futures::future::join_all(settled)).await else { return Ok(()) };
    all.into_iter().try_for_each(|one| {
        one.unwrap_or_else(|error| {
            Err(Failure::Failed(format!("the task that suspends a node failed: {error}")))
        })
    })
}
