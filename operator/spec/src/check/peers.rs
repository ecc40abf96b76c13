//! Rules of how a testnet's nodes get their peers.

use super::NodeTable;
use crate::report::Report;
use crate::testnet::Testnet;
use crate::topology::{Graph, Topology};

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
