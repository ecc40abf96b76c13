//! A node's identity and versions, which only change when one of its processes is replaced.

use std::{collections::BTreeMap, time::Duration};

use netsplit_chain_api::ClientError;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{Node, With, values};

/// How often a node with sidecars is asked again. It may stay reachable while one process is replaced.
const REFRESH_EVERY: Duration = Duration::from_secs(2);
/// The time limit of a refresh, so that a paused sidecar does not make the whole node seem silent.
const REFRESH_WITHIN: Duration = Duration::from_millis(500);

#[derive(Clone, Default)]
pub(super) struct NodeInfo {
    pub identity: String,
    pub version: String,
    pub sidecar_versions: BTreeMap<String, String>,
    /// When the reading began. It is `None` without sidecars, where a replaced process is noticed.
    read_at: Option<Instant>,
}

impl NodeInfo {
    async fn read(node: &Node) -> Result<Self, ClientError> {
        let expressions = &node.chain.expressions;
        let planned = &node.chain.plan.nodes[node.index];
        let sidecars = &planned.processes.sidecars;
        let mut info = Self { read_at: (!sidecars.is_empty()).then(Instant::now), ..Self::default() };
        if let Some(identity) = &expressions.identity {
            info.identity = node.read(identity, With::default(), values::label).await?.0;
            let mut names = node.chain.names.lock();
            names.retain(|_, name| name != node.name());
            names.insert(info.identity.clone(), node.name().to_owned());
        }
        let of_entry = planned.processes.own.as_ref().and_then(|own| node.chain.version_of(planned, own));
        if let Some(version) = of_entry.or(expressions.version.as_ref()) {
            info.version = node.read(version, With::default(), values::label).await?.0;
        }
        for sidecar in sidecars {
            let Some(expression) = node.chain.version_of(planned, sidecar) else { continue };
            let (version, _) = node.read(expression, With::default(), values::label).await?;
            info.sidecar_versions.insert(sidecar.written.name.clone(), version);
        }
        Ok(info)
    }

    /// Returns for how long these values may have been outdated.
    pub fn age(&self) -> Duration {
        self.read_at.map_or(Duration::ZERO, |at| at.elapsed())
    }
}

/// The latest values, and the time of the last attempt to read them.
#[derive(Default)]
pub(super) struct InfoCache(Mutex<Option<(NodeInfo, Instant)>>);

impl InfoCache {
    /// Forgets the values of a node that is unreachable, because a different process may answer afterwards.
    pub fn clear(&self) {
        *self.0.lock() = None;
    }

    pub async fn get(&self, node: &Node) -> Result<NodeInfo, ClientError> {
        let cached = self.0.lock().clone();
        let info = match cached {
            None => NodeInfo::read(node).await?,
            Some((known, tried_at)) if known.read_at.is_none() || tried_at.elapsed() < REFRESH_EVERY => {
                return Ok(known);
            }
            Some((known, _)) => match timeout(REFRESH_WITHIN, NodeInfo::read(node)).await {
                Ok(Ok(new)) => new,
                // A fault may keep a process from answering. The age of the old values shows that.
                Ok(Err(_)) | Err(_) => known,
            },
        };
        *self.0.lock() = Some((info.clone(), Instant::now()));
        Ok(info)
    }
}
