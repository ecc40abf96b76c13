//! Reads the CPU time and the memory of nodes from the standard `process_*` metrics, which works for any
//! chain on any backend.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use netsplit_engine::{Session, http};
use netsplit_metrics::value_in;
use tokio::time::timeout;

use crate::snapshot::Usage;

const ASKED_AT_ONCE: usize = 16;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    at: Instant,
    cpu_seconds: f64,
    memory_bytes: u64,
}

impl Sample {
    /// Returns the usage between two samples, or `None` if the process was restarted in between.
    pub fn since(self, earlier: Self) -> Option<Usage> {
        let cores = (self.cpu_seconds - earlier.cpu_seconds) / (self.at - earlier.at).as_secs_f64();
        let cpu_percent = (cores * 1e3).round() / 10.0;
        (cores >= 0.0).then_some(Usage { cpu_percent, memory_bytes: self.memory_bytes })
    }
}

/// Returns one sample for each node, or `None` for a node that does not answer.
pub(crate) async fn sample(session: &Session) -> Vec<Option<Sample>> {
    let in_time = |node| async move { timeout(ANSWER_TIMEOUT, sample_node(session, node)).await.ok()? };
    stream::iter(0..session.plan.nodes.len()).map(in_time).buffered(ASKED_AT_ONCE).collect().await
}

async fn sample_node(session: &Session, node: usize) -> Option<Sample> {
    let ports = session.chain.ports(node);
    let path = ports.metrics_path?;
    let stream = session.backend.connect(&session.plan.nodes[node].name, ports.http).await.ok()?;
    let scrape = http::get(stream, &path).await.ok()?;
    Some(Sample {
        at: Instant::now(),
        cpu_seconds: value_in(&scrape, "process_cpu_seconds_total")?,
        memory_bytes: value_in(&scrape, "process_resident_memory_bytes")? as u64,
    })
}
