//! Reads a testnet's `topology`: a word, one layer, or a list of layers.

use serde_json::json;

use super::{Fields, choice, count, fields, list, unit};
use crate::form::{Form, HasForm, selectors};
use crate::report::Report;
use crate::topology::{Layer, Topology};
use crate::tree::{Node, Value};
use crate::units::{Share, parse_share};

const PATH: &str = "spec.topology";
const MAX_LAYERS: usize = 32;
const MAX_EDGES: usize = 5_000;
const DEFAULT_REWIRE_MILLIONTHS: u32 = 200_000;

/// The name of each kind of layer, with its fields and an example of its value.
pub(crate) const KINDS: [(&str, &[&str], &str); 8] = [
    ("mesh", &["nodes"], "{}"),
    ("full", &["nodes"], "{}"),
    ("ring", &["nodes"], "{}"),
    ("star", &["nodes"], "{}"),
    ("regular", &["nodes", "degree"], "{degree: 4}"),
    ("smallWorld", &["nodes", "degree", "rewire"], "{degree: 4}"),
    ("superPeers", &["nodes", "hubs", "uplinks"], "{hubs: [validator]}"),
    ("edges", &[], "[[validator-0, validator-1]]"),
];

impl HasForm for Topology {
    fn form() -> Form<Self> {
        let schema =
            || json!({ "x-kubernetes-preserve-unknown-fields": true, "pattern": "^(mesh|full|ring|star)$" });
        Form::new(|report, node, _| read(report, node), schema)
    }
}

fn read(report: &mut Report, node: &Node) -> Option<Topology> {
    let layers = match &node.value {
        Value::Map(_) => vec![(PATH.to_owned(), node)],
        Value::List(_) => list(report, node, PATH, "layers", MAX_LAYERS)?,
        Value::Scalar { .. } | Value::Null => return word(report, node),
    };
    let layers: Vec<_> = layers.iter().map(|(path, node)| layer(report, node, path)).collect();
    layers.into_iter().collect::<Option<_>>().map(Topology::Layers)
}

fn word(report: &mut Report, node: &Node) -> Option<Topology> {
    match choice(report, node, PATH, "topology", &KINDS.map(|(kind, _, example)| (kind, (kind, example))))? {
        ("mesh" | "full", _) => Some(Topology::Mesh),
        ("ring", _) => Some(Topology::Ring),
        ("star", _) => Some(Topology::Star),
        (kind, example) => {
            report
                .problem(PATH, format!("`{kind}` takes options: write for example `{{{kind}: {example}}}`"));
            None
        }
    }
}

fn layer(report: &mut Report, node: &Node, path: &str) -> Option<Layer> {
    let before = report.problems.len();
    let outer = fields(report, node, path, &KINDS.map(|(kind, ..)| kind))?;
    let given: Vec<_> =
        KINDS.iter().filter_map(|(kind, known, _)| Some((*kind, *known, outer.get(kind)?))).collect();
    let [(kind, known, node)] = given[..] else {
        if report.problems.len() == before {
            report.problem(
                path,
                "a layer must have one shape, such as `{ring: {}}`: write a list to combine several",
            );
        }
        return None;
    };
    if kind == "edges" {
        return edges(report, node, &outer.path(kind));
    }
    let options = fields(report, node, &outer.path(kind), known)?;
    let nodes = options
        .get("nodes")
        .map_or(Some(Vec::new()), |node| some_nodes().read(report, node, &options.path("nodes")));
    Some(match kind {
        "ring" => Layer::Ring { nodes: nodes? },
        "star" => Layer::Star { nodes: nodes? },
        "regular" => Layer::Regular { degree: degree(report, &options)?, nodes: nodes? },
        "smallWorld" => {
            let share =
                |node| unit(report, node, &options.path("rewire"), "a share such as `20%`", parse_share);
            let rewire =
                options.get("rewire").map_or(Some(Share::millionths(DEFAULT_REWIRE_MILLIONTHS)), share);
            Layer::SmallWorld { degree: degree(report, &options)?, rewire: rewire?, nodes: nodes? }
        }
        "superPeers" => {
            let uplinks =
                options.get("uplinks").map_or(Some(1), |node| count(report, node, &options.path("uplinks")));
            let hubs = options.need(report, "hubs", "hubs: [validator]")?;
            Layer::SuperPeers {
                hubs: some_nodes().read(report, hubs, &options.path("hubs"))?,
                uplinks: uplinks?,
                nodes: nodes?,
            }
        }
        _ => Layer::Mesh { nodes: nodes? },
    })
}

fn degree(report: &mut Report, options: &Fields<'_>) -> Option<u32> {
    let node = options.need(report, "degree", "degree: 4")?;
    count(report, node, &options.path("degree"))
}

/// Returns the form of a list of selectors that must not be empty.
pub(crate) fn some_nodes() -> Form<Vec<String>> {
    let read = |report: &mut Report, node: &Node, path: &str| {
        let nodes = selectors().read(report, node, path)?;
        if nodes.is_empty() {
            report.problem(path, "names no node");
            return None;
        }
        Some(nodes)
    };
    Form::new(read, || selectors().schema())
}

fn edges(report: &mut Report, node: &Node, path: &str) -> Option<Layer> {
    let items = list(report, node, path, "edges such as `[validator-0, validator-1]`", MAX_EDGES)?;
    let edge = |(path, node): (String, &Node)| {
        let ends = <[String; 2]>::try_from(selectors().read(report, node, &path)?);
        ends.map_err(|ends| report.problem(&path, format!("an edge has two ends, not {}", ends.len()))).ok()
    };
    let edges: Vec<_> = items.into_iter().map(edge).collect();
    edges.into_iter().collect::<Option<_>>().map(Layer::Edges)
}
