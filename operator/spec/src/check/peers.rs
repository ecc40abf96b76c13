//! Rules of how a testnet's nodes get their peers.

use super::NodeTable;
use super::testnet::between;
use crate::discovery::DiscoveryMethod;
use crate::report::Report;
use crate::testnet::{Chain, Role, Testnet};
use crate::topology::{Graph, Topology};

/// Each node asks all of them.
const MAX_SEEDS: usize = 16;

/// The size of the testnet must have been checked.
pub(super) fn topology(report: &mut Report, testnet: &Testnet) {
    let Some(layers) = &testnet.topology.as_ref().map(Topology::layers) else { return };
    let table = NodeTable::of(testnet);
    let (graph, problems) = Graph::of(layers, &table);
    let relays = |node| table.role(node) != Role::Light;
    let Some(first) = (0..table.nodes().len()).find(|node| relays(*node)) else { return };
    let unreached = graph.unreached(first, relays);
    let why = if (0..table.nodes().len()).all(relays) { "" } else { " (light nodes relay nothing)" };
    if let Some(node) = unreached.first().filter(|_| problems.is_empty()) {
        let (first, node, count) = (table.name(first), table.name(*node), unreached.len());
        let message = format!(
            "no path leads from {first} to {count} of the nodes, such as {node}{why}: add a layer like `{{edges: [[{first}, {node}]]}}`"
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
    } else if testnet.topology() != Topology::Mesh {
        report.problem(
            "spec.discovery",
            "nodes that find their peers have no `topology`: remove one of the two",
        );
    }
    if !discovery.uses(DiscoveryMethod::List) && !discovery.uses(DiscoveryMethod::Dns) {
        report.problem("spec.discovery.by", "no node would find its first peer: add `list` or `dns`");
    }
    let (table, seeds) = (NodeTable::of(testnet), discovery.seed_nodes(testnet));
    let light = table.find("role:light").unwrap_or_default();
    if let Some(seed) = seeds.iter().flatten().find(|seed| light.contains(seed)) {
        report.problem(
            "spec.discovery.seeds",
            format!("{} is a light node, which takes no calls: name another seed", table.name(*seed)),
        );
    }
    match seeds.map(|seeds| seeds.len()) {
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
