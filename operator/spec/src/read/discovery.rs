//! Reads a testnet's `discovery`.

use super::topology::some_nodes;
use super::{choice, count, fields, list};
use crate::discovery::{Discovery, DiscoveryMethod};
use crate::report::Report;
use crate::tree::Node;

const METHODS: [(&str, DiscoveryMethod); 4] = [
    ("list", DiscoveryMethod::List),
    ("dns", DiscoveryMethod::Dns),
    ("gossip", DiscoveryMethod::Gossip),
    ("udp", DiscoveryMethod::Udp),
];

/// A field that cannot be read is reported, and has its default.
pub(super) fn read(report: &mut Report, node: &Node) -> Option<Discovery> {
    let given = fields(report, node, "spec.discovery", &["seeds", "by", "outbound", "netgroupPrefix"])?;
    let default = Discovery::default();
    let seeds = given.get("seeds").and_then(|node| some_nodes(report, node, &given.path("seeds")));
    let by = given.get("by").and_then(|node| methods(report, node, &given.path("by")));
    let mut number = |name| given.get(name).and_then(|node| count(report, node, &given.path(name)));
    Some(Discovery {
        seeds: seeds.unwrap_or(default.seeds),
        by: by.unwrap_or(default.by),
        outbound: number("outbound").unwrap_or(default.outbound),
        netgroup_prefix: number("netgroupPrefix"),
    })
}

fn methods(report: &mut Report, node: &Node, path: &str) -> Option<Vec<DiscoveryMethod>> {
    let items = list(report, node, path, "methods", METHODS.len())?;
    let methods: Vec<_> =
        items.iter().map(|(path, node)| choice(report, node, path, "method", &METHODS)).collect();
    methods.into_iter().collect()
}
