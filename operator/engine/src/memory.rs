//! Measures the peak memory usage of each node during a run. No verdict depends on it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use netsplit_backend::NodeStatus;
use netsplit_outcome::{ProcessOutcome, RunOutcome};
use netsplit_plan::experiment::{Observed, State};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    Session,
    collectors::{Collector, Snapshot},
    http,
};

/// The pause between two measurements. A shorter peak may be missed, but each scrape costs the node time.
const PAUSE: Duration = Duration::from_secs(2);
const ASKED_AT_ONCE: usize = 16;
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The standard series of Prometheus's client libraries.
const SERIES: &str = "process_resident_memory_bytes";

/// The memory usage in bytes, by node. A node that was never measured is absent.
type Bytes = BTreeMap<String, u64>;

#[derive(Clone, Default)]
struct Peaks {
    of_nodes: Bytes,
    /// The peaks of single processes, by node and process.
    of_processes: BTreeMap<String, Bytes>,
}

impl Peaks {
    fn raise_processes(&mut self, nodes: &[NodeStatus]) {
        for NodeStatus { name, runs, .. } in nodes {
            let now = runs.processes.iter().map(|process| (process.name.clone(), process.resident_bytes));
            raise(self.of_processes.entry(name.clone()).or_default(), now.collect());
        }
    }
}

/// Measures memory in the background, from the run's first step to its verdict.
#[derive(Default)]
pub(crate) struct PeakMemory {
    measuring: Option<watch::Receiver<Peaks>>,
    result: Option<Peaks>,
}

impl Collector for PeakMemory {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, _: &mut Observed) {
        // Any number of manual faults may be running, and `compare` does not use their figures.
        if !snapshot.valid.is_manual {
            self.measuring.get_or_insert_with(|| start(Arc::clone(snapshot.session)));
        }
    }

    fn finish(&mut self, nodes: &[NodeStatus]) {
        let Some(measuring) = self.measuring.take() else { return };
        // A process that a fault has kept down for most of a short run may be in none of the samples.
        self.result.insert(measuring.borrow().clone()).raise_processes(nodes);
    }

    fn report(&self, _: &Session, outcome: &mut RunOutcome) {
        let Some(peaks) = &self.result else { return };
        for node in &mut outcome.nodes {
            // A process that runs out of memory often grows too quickly for the samples.
            let exits = outcome.exits.iter().filter(|event| event.node == node.name);
            let at_exits = exits.filter_map(|event| event.exit.out_of_memory_bytes);
            node.peak_memory_bytes = at_exits.chain(peaks.of_nodes.get(&node.name).copied()).max();
            let processes = peaks.of_processes.get(&node.name).cloned().into_iter().flatten();
            node.processes = processes
                .map(|(name, peak_memory_bytes)| ProcessOutcome { name, peak_memory_bytes })
                .collect();
        }
    }
}

fn start(session: Arc<Session>) -> watch::Receiver<Peaks> {
    let (sender, receiver) = watch::channel(Peaks::default());
    tokio::spawn(async move {
        let measure_on = async {
            loop {
                let nodes = session.state().await.nodes;
                let now = measure(&session, &nodes).await;
                sender.send_modify(|peaks| {
                    raise(&mut peaks.of_nodes, now);
                    peaks.raise_processes(&nodes);
                });
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = measure_on => {}
            () = sender.closed() => {}
        }
    });
    receiver
}

fn raise(peaks: &mut Bytes, now: Bytes) {
    for (node, bytes) in now {
        let peak = peaks.entry(node).or_default();
        *peak = bytes.max(*peak);
    }
}

/// Measures the nodes' memory through the backend if it can see their processes or their agents report it,
/// and otherwise through their own metrics.
async fn measure(session: &Session, nodes: &[NodeStatus]) -> Bytes {
    if let Some(bytes) = session.backend.memory(nodes).await {
        return bytes;
    }
    let reported = &nodes
        .iter()
        .filter_map(|node| Some((node.name.clone(), node.runs.resident_bytes?)))
        .collect::<Bytes>();
    let ask = |index: usize| async move {
        let node = &session.plan.nodes[index].name;
        let bytes = match reported.get(node) {
            Some(bytes) => *bytes,
            None => timeout(ANSWER_WITHIN, scrape(session, node)).await.ok()??,
        };
        Some((node.clone(), bytes))
    };
    let answers = stream::iter(0..session.plan.nodes.len()).map(ask).buffer_unordered(ASKED_AT_ONCE);
    answers.filter_map(std::future::ready).collect().await
}

/// Returns a node's memory usage from its metrics, or `None` if it does not answer, for example during a
/// fault.
async fn scrape(session: &Session, node: &str) -> Option<u64> {
    let ports = session.chain.ports(session.plan.node(node)?.index);
    let path = ports.metrics_path?;
    let stream = session.backend.connect(node, ports.http).await.ok()?;
    resident_bytes(&http::get(stream, &path).await.ok()?)
}

fn resident_bytes(scrape: &str) -> Option<u64> {
    let value = scrape.lines().find_map(|line| line.strip_prefix(SERIES)?.strip_prefix(' '))?;
    let bytes: f64 = value.split_whitespace().next()?.parse().ok()?;
    // A process that cannot read its own figure reports 0.
    (bytes.is_finite() && bytes >= 1.0).then_some(bytes as u64)
}

#[cfg(test)]
mod tests {
    use netsplit_backend::{NodeState, ProcessStatus, Runs};

    use super::*;

    fn node_with(processes: [(&str, u64); 2]) -> NodeStatus {
        let processes = processes.map(|(name, resident_bytes)| ProcessStatus {
            name: name.to_owned(),
            resident_bytes,
            ..ProcessStatus::default()
        });
        NodeStatus {
            name: "a".to_owned(),
            state: NodeState::Running,
            pid: None,
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            restarts: 0,
            paused: false,
            suspension: None,
            runs: Runs { processes: processes.into(), ..Runs::default() },
        }
    }

    #[test]
    fn a_process_that_was_down_in_every_sample_is_measured_at_the_end() {
        let mut sampled = Peaks::default();
        sampled.raise_processes(&[node_with([("app", 0), ("node", 9)])]);
        let mut memory = PeakMemory { measuring: Some(watch::channel(sampled).1), result: None };
        memory.finish(&[node_with([("app", 4), ("node", 5)])]);
        let expected = Bytes::from([("app".to_owned(), 4), ("node".to_owned(), 9)]);
        assert_eq!(memory.result.unwrap().of_processes["a"], expected);
    }

    #[test]
    fn a_figure_that_is_missing_or_makes_no_sense_is_unknown() {
        assert_eq!(resident_bytes(&format!("{SERIES}_max 7\n{SERIES} 4.5e+07\n")), Some(45_000_000));
        for value in ["0", "NaN", "+Inf", "-1", ""] {
            assert_eq!(resident_bytes(&format!("{SERIES} {value}\n")), None, "{value}");
        }
    }

    #[test]
    fn a_peak_outlasts_a_restart_and_a_node_that_is_down() {
        let of = |bytes: u64| Bytes::from([("a".to_owned(), bytes)]);
        let mut peaks = Bytes::new();
        for now in [of(5), of(9), Bytes::new(), of(2)] {
            raise(&mut peaks, now);
        }
        assert_eq!(peaks, of(9));
    }
}
