//! Reads a `Testnet`'s spec.

use serde_json::json;

use super::declaration::named;
use super::document::field;
use super::tables::Tables;
use super::{Fields, fields};
use crate::check::testnet::{MAX_GROUPS, MAX_REGIONS};
use crate::form::{Form, HasForm, Written, label, list, some_name};
use crate::links::Matrix;
use crate::parameters::ParameterValue;
use crate::report::Report;
use crate::suggest;
use crate::testnet::{Chain, NodeGroup, Role, Testnet};
use crate::tree::{Node, Value};
use crate::units::clip;

const NO_PARAMETERS: &str = "the built-in chain has no parameters: remove them";

/// A testnet with valid values in place of unreadable ones, so that the rest can still be checked.
pub(crate) struct Draft {
    pub testnet: Testnet,
    /// Whether all nodes were read, so that their names can be looked up.
    pub nodes_known: bool,
}

/// Reads a testnet. `spec` is `None` if it is missing, which has already been reported.
pub(crate) fn read(
    report: &mut Report,
    spec: Option<&Node>,
    name: String,
    tables: Option<&Tables<'_>>,
) -> Draft {
    let mut testnet = super::spec::<Testnet>(report, spec);
    testnet.name = name;
    if testnet.consensus.is_pow() {
        default_to_miners(&mut testnet.nodes, spec);
    }
    if let Some(Matrix::File(name)) = testnet.links.as_ref().and_then(|links| links.matrix.as_ref())
        && let Some(tables) = tables
    {
        // Its rows are filled in once it is known which of them the testnet needs.
        let path = "spec.links.matrix";
        tables.read(report, report.line(path).unwrap_or_default(), path, name);
    }
    name_group_chains(report, &mut testnet);
    for (n, group) in testnet.nodes.iter_mut().enumerate() {
        super::declaration::fill(
            report,
            &format!("spec.nodes[{n}].files"),
            &mut group.software.files,
            tables,
        );
    }
    if let Some(tables) = tables {
        fill_parameters(report, "spec.chain", &mut testnet.chain, tables);
        for (n, group) in testnet.nodes.iter_mut().enumerate() {
            if let Some(chain) = &mut group.chain {
                fill_parameters(report, &format!("spec.nodes[{n}].chain"), chain, tables);
            }
        }
    }
    let is_known =
        |n| ["name", "count", "regions"].map(|field| report.was_read(&format!("spec.nodes[{n}].{field}")));
    let nodes_known =
        report.was_read("spec.nodes") && (0..testnet.nodes.len()).flat_map(is_known).all(|is| is);
    Draft { testnet, nodes_known }
}

/// Gives the name of the Testnet's Chain to each group that only sets parameters.
fn name_group_chains(report: &mut Report, testnet: &mut Testnet) {
    for (n, group) in testnet.nodes.iter_mut().enumerate() {
        let Some(Chain::WithParameters { name, parameters }) = &mut group.chain else { continue };
        if !name.is_empty() {
            continue;
        }
        if testnet.chain.is_declared() && !parameters.is_empty() {
            testnet.chain.as_str().clone_into(name);
            continue;
        }
        if !parameters.is_empty() && report.was_read("spec.chain") {
            report.problem(&format!("spec.nodes[{n}].chain.parameters"), NO_PARAMETERS);
        }
        group.chain = None;
    }
}

/// Replaces each `{from: FILE}` among the parameters by the text of that file.
fn fill_parameters(report: &mut Report, field: &str, chain: &mut Chain, files: &Tables<'_>) {
    let Chain::WithParameters { parameters, .. } = chain else { return };
    for (name, value) in parameters {
        let ParameterValue::Unread { from } = value else { continue };
        match files.text(from) {
            Ok(text) => *value = ParameterValue::String(text.to_owned()),
            Err(why) => {
                let path = format!("{field}.parameters.{}", clip(name));
                report.problem(&format!("{path}.from"), format!("cannot read `{}`: {why}", clip(from)));
                report.not_read(&path);
            }
        }
    }
}

/// Gives the role `miner` to the groups that set no role. The reader of a group cannot do this, because it
/// does not see the consensus.
fn default_to_miners(groups: &mut [NodeGroup], spec: Option<&Node>) {
    let Some(Value::List(items)) = spec.and_then(|spec| field(spec, "nodes")).map(|nodes| &nodes.value)
    else {
        return;
    };
    for (group, item) in groups.iter_mut().zip(items) {
        if field(item, "role").is_none_or(|role| matches!(role.value, Value::Null)) {
            group.role = Role::Miner;
        }
    }
}

impl HasForm for Chain {
    fn form() -> Form<Self> {
        Form::new(
            |report: &mut Report, node: &Node, path: &str| chain(report, node, path, false),
            chain_schema,
        )
    }
}

/// The form of a group's `chain`, whose name is empty if it is omitted.
pub(crate) fn chain_of_group() -> Form<Chain> {
    Form::new(|report: &mut Report, node: &Node, path: &str| chain(report, node, path, true), chain_schema)
}

/// A structural schema has no type for a value that is either text or a map.
fn chain_schema() -> serde_json::Value {
    json!({ "x-kubernetes-preserve-unknown-fields": true, "pattern": "^netsplit$" })
}

/// Reads `netsplit`, `{name: NAME}` with optional `parameters`, or `{cometbft: {}}`.
fn chain(report: &mut Report, node: &Node, path: &str, may_omit_name: bool) -> Option<Chain> {
    const KEYS: [&str; 3] = ["name", "cometbft", "parameters"];
    if let Value::Scalar { text, .. } = &node.value {
        if text == Chain::Netsplit.as_str() {
            return Some(Chain::Netsplit);
        }
        let message = match suggest::nearest(text, [Chain::Netsplit.as_str()]) {
            Some(near) => format!("unknown chain `{}`, did you mean `{near}`?", clip(text)),
            None => format!("a Chain is selected by its name: write `{{name: {}}}`", clip(text)),
        };
        report.at(Some(node.line), path, message);
        return None;
    }
    let given = fields(report, node, path, &KEYS)?;
    let parameters = given.optional(report, "parameters", || named(ParameterValue::form)).unwrap_or_default();
    let chain = match (given.get("name"), given.get("cometbft")) {
        (None, Some(options)) => {
            if !matches!(&options.value, Value::Map(entries) if entries.is_empty()) {
                let message = "has no options: write `{cometbft: {}}`, or edit what `netsplit chain show cometbft` prints";
                report.at(Some(options.line), &given.path("cometbft"), message);
            }
            Some(Chain::Cometbft {})
        }
        (Some(_), Some(_)) => {
            report.problem(path, "names two chains: remove `cometbft`");
            None
        }
        // The unknown field has already been reported.
        _ if given.entries.iter().any(|entry| !KEYS.contains(&entry.key.as_str())) => None,
        (None, None) if may_omit_name && given.get("parameters").is_some() => {
            return Some(Chain::WithParameters { name: String::new(), parameters });
        }
        _ => {
            let name = given.needed(report, "name", "name: litecoin", label)?;
            Some(if name == Chain::Netsplit.as_str() { Chain::Netsplit } else { Chain::Name(name) })
        }
    }?;
    match chain {
        _ if parameters.is_empty() => Some(chain),
        Chain::Netsplit => {
            report.problem(&given.path("parameters"), NO_PARAMETERS);
            Some(chain)
        }
        _ => Some(Chain::WithParameters { name: chain.as_str().to_owned(), parameters }),
    }
}

pub(crate) fn groups() -> Form<Vec<NodeGroup>> {
    list("node groups", MAX_GROUPS, || NodeGroup::form().or(super::placeholder))
        .with("minItems", 1)
        .with("x-kubernetes-list-type", "map")
        .with("x-kubernetes-list-map-keys", vec!["name"])
}

#[derive(Written)]
pub(crate) struct Regions {
    /// The region that all nodes of the group are in.
    #[field(form = region_name())]
    region: Option<String>,
    /// An alternative to `region`. The group's nodes are assigned to these regions round-robin.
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
