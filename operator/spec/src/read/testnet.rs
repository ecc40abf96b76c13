//! Reads a `Testnet`'s spec.

use serde_json::json;

use super::tables::Tables;
use super::{Fields, choice, fields};
use crate::check::testnet::{MAX_GROUPS, MAX_REGIONS};
use crate::form::{Form, HasForm, Written, list, some_name};
use crate::links::Matrix;
use crate::report::Report;
use crate::testnet::{Chain, NodeGroup, Testnet};
use crate::tree::{Node, Value};

/// A testnet with valid values in place of unreadable ones, so that the rest can still be checked.
pub(crate) struct Draft {
    pub testnet: Testnet,
    /// Whether all nodes were read, so that their names can be looked up.
    pub nodes_known: bool,
}

/// `spec` is `None` if it is missing, which was reported.
pub(crate) fn read(
    report: &mut Report,
    spec: Option<&Node>,
    name: String,
    tables: Option<&Tables<'_>>,
) -> Draft {
    let mut testnet = super::spec::<Testnet>(report, spec);
    testnet.name = name;
    if let Some(Matrix::File(name)) = testnet.links.as_ref().and_then(|links| links.matrix.as_ref())
        && let Some(tables) = tables
    {
        // Its rows are filled in once it is known which of them the testnet needs.
        let path = "spec.links.matrix";
        tables.read(report, report.line(path).unwrap_or_default(), path, name);
    }
    let is_known =
        |n| ["name", "count", "regions"].map(|field| report.was_read(&format!("spec.nodes[{n}].{field}")));
    let nodes_known =
        report.was_read("spec.nodes") && (0..testnet.nodes.len()).flat_map(is_known).all(|is| is);
    Draft { testnet, nodes_known }
}

impl HasForm for Chain {
    fn form() -> Form<Self> {
        // A structural schema has no type for text or a map, so the values are listed.
        let values = || json!(["netsplit", { "cometbft": {} }]);
        Form::new(
            read_chain,
            move || json!({ "x-kubernetes-preserve-unknown-fields": true, "enum": values() }),
        )
    }
}

/// `netsplit`, or a map with another chain and its options. No chain has options yet.
fn read_chain(report: &mut Report, node: &Node, path: &str) -> Option<Chain> {
    if let Value::Scalar { .. } = node.value {
        let chain = choice(report, node, path, "chain", &Chain::ALL.map(|chain| (chain.as_str(), chain)))?;
        if chain != Chain::default() {
            let message = format!("`{0}` takes options: write `{{{0}: {{}}}}`", chain.as_str());
            report.at(Some(node.line), path, message);
        }
        return Some(chain);
    }
    let cometbft = Chain::Cometbft {};
    let named = fields(report, node, path, &[cometbft.as_str()])?;
    let options = named.need(report, cometbft.as_str(), "chain: {cometbft: {}}")?;
    if !matches!(&options.value, Value::Map(entries) if entries.is_empty()) {
        let path = named.path(cometbft.as_str());
        report.at(Some(options.line), &path, "has no options yet: write `{cometbft: {}}`");
    }
    Some(cometbft)
}

pub(crate) fn groups() -> Form<Vec<NodeGroup>> {
    list("node groups", MAX_GROUPS, || NodeGroup::form().or(super::stand_in))
        .with("minItems", 1)
        .with("x-kubernetes-list-type", "map")
        .with("x-kubernetes-list-map-keys", vec!["name"])
}

#[derive(Written)]
pub(crate) struct Regions {
    /// The region of all its nodes.
    #[field(form = region_name())]
    region: Option<String>,
    /// In place of `region`: its nodes take these regions in turn.
    #[field(form = list("regions", MAX_REGIONS, region_name).with("minItems", 1))]
    regions: Option<Vec<String>>,
}

fn region_name() -> Form<String> {
    some_name("a region's name").with("pattern", "^[A-Za-z0-9._:-]+$")
}

/// Reads `region: a` as `regions: [a]`.
pub(crate) fn regions(report: &mut Report, group: &Fields<'_>, read: Regions) -> Option<Vec<String>> {
    match (group.get("region"), group.get("regions")) {
        (None, None) => Some(Vec::new()),
        (Some(_), None) => Some(vec![read.region?]),
        (None, Some(_)) => read.regions.inspect(|regions| {
            if regions.is_empty() {
                report.problem(&group.path("regions"), "names no region");
            }
        }),
        (Some(_), Some(_)) => {
            let message = "conflicts with `region`, which places all nodes in one region: remove one of them";
            report.problem(&group.path("regions"), message);
            None
        }
    }
}

pub(crate) fn rate_or_mix(report: &mut Report, load: &Fields<'_>) {
    if load.get("mix").is_none() {
        load.need(report, "transfersPerSecond", "transfersPerSecond: 100");
    }
}
