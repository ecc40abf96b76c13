//! Measures how long the nodes on this machine wait for a processor.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use netsplit_backend::{BackendError, NodeStatus};
use netsplit_launcher::cpu_meter::Meter;
use netsplit_shim_protocol::cpu_wait::CpuWait;
use parking_lot::Mutex;

use super::families;

/// One meter for each node, by its name.
#[derive(Debug, Default)]
pub(super) struct Meters(Arc<Mutex<BTreeMap<String, Meter>>>);

impl Meters {
    /// Takes a sample of each node that runs, and returns its totals.
    pub(super) async fn sample(
        &self,
        nodes: Vec<NodeStatus>,
    ) -> Result<BTreeMap<String, CpuWait>, BackendError> {
        let meters = Arc::clone(&self.0);
        let sample = move || {
            let mut meters = meters.lock();
            let mut totals = BTreeMap::new();
            for (name, family) in families::of(&nodes) {
                let total = meters.entry(name.clone()).or_default().sample(family, Instant::now());
                totals.insert(name, total);
            }
            totals
        };
        let sampled = tokio::task::spawn_blocking(sample).await;
        sampled.map_err(|error| BackendError::Failed(format!("cannot read the nodes' threads: {error}")))
    }
}
