//! Rules of how a testnet's nodes get their peers.

use super::NodeTable;
use super::testnet::between;
use crate::discovery::DiscoveryMethod;
use crate::report::Report;
use crate::testnet::{Chain, Testnet};
use crate::topology::{Graph, Topology};

/// Each node asks all of them.
const MAX_SEEDS: usize = 16;

/// The size of the testnet must have been checked.
pub(super) fn topology(report: &mut Report, testnet: &Testnet) {
    let Topology::Layers(layers) = &testnet.topology else { return };
    let table = NodeTable::of(testnet);
    let (graph, problems) = Graph::of(layers, &table);
    let unreached = graph.unreached();
    if let Some(node) = unreached.first().filter(|_| problems.is_empty()) {
        let (first, node, count) = (table.name(0), table.name(*node), unreached.len());
        let message = format!(
            "no path leads from {first} to {count} of the nodes, such as {node}: add a layer like `{{edges: [[{first}, {node}]]}}`"
        );
        report.problem("spec.topology", message);
    }
    for (place, problem) in problems {
        let path =
            if layers.len() == 1 { "spec.topology".to_owned() } else { format!("spec.topology[{place}]") };
        report.problem(&path, problem);
    }
}

/// The size of the testnet must have been checked.
pub(super) fn discovery(report: &mut Report, testnet: &Testnet) {
    let Some(discovery) = &testnet.discovery else { return };
    if testnet.chain != Chain::Netsplit {
        report.problem(
            "spec.discovery",
            "only the chain `netsplit` has it: give the nodes a `topology` instead",
        );
    } else if testnet.topology != Topology::default() {
        report.problem(
            "spec.discovery",
            "nodes that find their peers have no `topology`: remove one of the two",
        );
    }
    if !discovery.uses(DiscoveryMethod::List) && !discovery.uses(DiscoveryMethod::Dns) {
        report.problem("spec.discovery.by", "no node would find its first peer: add `list` or `dns`");
    }
    match discovery.seed_nodes(testnet).map(|seeds| seeds.len()) {
        Ok(..=MAX_SEEDS) => {}
        Ok(seeds) => report.problem(
            "spec.discovery.seeds",
            format!("names {seeds} nodes, and at most {MAX_SEEDS} are allowed"),
        ),
        Err(problem) => report.problem("spec.discovery.seeds", problem),
    }
    between(report, "spec.discovery.outbound", discovery.outbound.into(), 2, 32);
    if let Some(prefix) = discovery.netgroup_prefix {
        between(report, "spec.discovery.netgroupPrefix", prefix.into(), 1, 128);
    }
}
