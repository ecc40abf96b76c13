//! The metrics of the nodes, the chain, the faults and the experiment, as netsplit observes them. They are
//! the same for every chain.

use std::time::Duration;

use netsplit_engine::{RunView, faults::Fault};
use netsplit_metrics::Registry;
use netsplit_observe::{ChainView, NodeView};
use netsplit_plan::PlannedNode;
use prometheus::Result;

use crate::{
    read::title,
    snapshot::{Node, NodeState},
};

pub(super) fn nodes(
    all: &mut Registry,
    planned: &[PlannedNode],
    nodes: &[Node],
    views: &[NodeView],
) -> Result<()> {
    let info = all.gauges("netsplit_node_info", &["node", "group", "role", "region"], "Always 1.")?;
    let up = all.gauges(
        "netsplit_node_up",
        &["node"],
        "1 while the node runs, is not paused, and streams its blocks.",
    )?;
    let height = all.gauges(
        "netsplit_node_final_height",
        &["node"],
        "The height of the last final block that the node has reported.",
    )?;
    let peers = all.gauges("netsplit_node_peers", &["node"], "Peers that the node is connected to.")?;
    let wanted = all.gauges(
        "netsplit_node_wanted_peers",
        &["node"],
        "The number of peers that the node should have, from the topology or from discovery.",
    )?;
    let restarts = all.counters(
        "netsplit_node_restarts_total",
        &["node"],
        "The number of times that the node was restarted.",
    )?;
    for ((planned, node), view) in planned.iter().zip(nodes).zip(views) {
        let (name, region) = (planned.name.as_str(), planned.region.as_deref().unwrap_or_default());
        info.with_label_values(&[name, &planned.group, planned.role.as_str(), region]).set(1);
        up.with_label_values(&[name]).set((node.state == NodeState::Running).into());
        height.with_label_values(&[name]).set(view.held_height() as i64);
        peers.with_label_values(&[name]).set(node.peers.into());
        wanted.with_label_values(&[name]).set(node.peers_wanted.into());
        restarts.with_label_values(&[name]).inc_by(node.restarts.into());
    }
    Ok(())
}

pub(super) fn chain(all: &mut Registry, chain: &ChainView, block_time: Duration) -> Result<()> {
    let newest = chain.blocks.first();
    all.gauge("netsplit_testnet_final_height", "The highest final block of any node.")?
        .set(newest.map_or(0, |block| block.height as i64));
    all.float_gauge(
        "netsplit_testnet_last_block_timestamp_seconds",
        "The Unix time at which the highest final block became final, or 0 if there is none.",
    )?
    .set(newest.map_or(0.0, |block| block.final_at_ms as f64 / 1e3));
    all.float_gauge("netsplit_testnet_block_time_seconds", "The configured time between blocks.")?
        .set(block_time.as_secs_f64());
    all.counter("netsplit_testnet_forks_total", "Heights at which nodes have finalized different blocks.")?
        .inc_by(chain.forks);
    Ok(())
}

pub(super) fn faults(all: &mut Registry, active: &[Fault]) -> Result<()> {
    all.gauge("netsplit_testnet_faults", "Faults in force.")?.set(active.len() as i64);
    let info = all.gauges(
        "netsplit_fault_info",
        &["fault", "kind", "title"],
        "1 for each fault in force. Kinds: cut, link, pause, kill, power off, restart, clock, disk.",
    )?;
    let proven =
        all.gauges("netsplit_fault_proven", &["fault"], "1 while fresh evidence proves the fault.")?;
    let dropped = all.counters(
        "netsplit_fault_dropped_packets_total",
        &["fault"],
        "Packets that the rules of a cut have dropped.",
    )?;
    for fault in active {
        let id = fault.id.as_str();
        info.with_label_values(&[id, fault.effect.label(), &title(&fault.effect)]).set(1);
        proven.with_label_values(&[id]).set(fault.is_proven().into());
        if fault.effect.cut().is_some() {
            dropped.with_label_values(&[id]).inc_by(fault.dropped());
        }
    }
    Ok(())
}

pub(super) fn experiment(all: &mut Registry, run: Option<&RunView>) -> Result<()> {
    let phase = all.gauges(
        "netsplit_experiment_phase_info",
        &["experiment", "phase"],
        "1 for the phase of the running experiment: Pending, Baseline, Running or Recovering.",
    )?;
    let verdict = all.gauges(
        "netsplit_experiment_verdict_info",
        &["experiment", "verdict"],
        "1 for the last experiment's verdict (Passed, Failed, Invalid or Aborted), until the next begins.",
    )?;
    let outcomes = all.gauges(
        "netsplit_experiment_expectation_info",
        &["experiment", "expectation", "outcome"],
        "1 for the outcome of each expectation in the last experiment's verdict.",
    )?;
    let Some(run) = run else { return Ok(()) };
    let current = if run.phase.is_final() { verdict } else { phase };
    current.with_label_values(&[run.name.as_str(), run.phase.as_str()]).set(1);
    for expected in run.verdict.iter().flat_map(|verdict| &verdict.expectations) {
        outcomes.with_label_values(&[&run.name, &expected.text, &expected.outcome.to_string()]).set(1);
    }
    Ok(())
}
