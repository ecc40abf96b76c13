//! Checks a testnet's topology and discovery settings.

use super::NodeTable;
use super::testnet::between;
use crate::capabilities::Feature;
use crate::discovery::DiscoveryMethod;
use crate::report::Report;
use crate::testnet::{Role, Testnet};
use crate::topology::{Reach, Topology};

/// The maximum number of seeds. It is small because each node queries all of them.
const MAX_SEEDS: usize = 16;

pub(super) fn topology(report: &mut Report, testnet: &Testnet, table: &NodeTable) {
    let Some(layers) = &testnet.topology.as_ref().map(Topology::layers) else { return };
    let relays = |node| table.role(node) != Role::Light;
    let Some(first) = (0..table.nodes().len()).find(|node| relays(*node)) else { return };
    let Reach { unreached, problems } = Reach::of(layers, table, first);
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

pub(super) fn discovery(report: &mut Report, testnet: &Testnet, table: &NodeTable) {
    let Some(discovery) = &testnet.discovery else { return };
    if !testnet.capabilities().has(Feature::Discovery) {
        report.problem(
            "spec.discovery",
            "only the chain `netsplit` has discovery: give the nodes a `topology` instead",
        );
    } else if testnet.topology.as_ref().is_some_and(|topology| *topology != Topology::Mesh) {
        report.problem(
            "spec.discovery",
            "discovery cannot be combined with a `topology`: remove one of the two",
        );
    }
    if !discovery.uses(DiscoveryMethod::List) && !discovery.uses(DiscoveryMethod::Dns) {
        report.problem("spec.discovery.by", "no node would find its first peer: add `list` or `dns`");
    }
    let seeds = discovery.seeds_in(table);
    if let Some(seed) = seeds.iter().flatten().find(|seed| table.role(**seed) == Role::Light) {
        report.problem(
            "spec.discovery.seeds",
            format!("{} is a light node, which accepts no connections: name another seed", table.name(*seed)),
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
