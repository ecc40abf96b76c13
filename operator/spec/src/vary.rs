//! The part of a Chain that tells `netsplit explore` which parameters it may vary.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::declaration::MAX_ITEMS;
use crate::form::{Form, HasForm as _, Written, list};
use crate::read::declaration::named;
use crate::report::Report;
use crate::units::clip;
use crate::{Declaration, ParameterValue, suggest};

/// The values of parameters that must not change any result. `netsplit explore` gives them to different nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct Vary {
    /// The values to try for each parameter, besides its default. They must work in any combination.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(values), or = BTreeMap::new())]
    pub parameters: BTreeMap<String, Vec<ParameterValue>>,
    /// The fixed values of one node, with which it keeps all blocks and serves snapshots.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(ParameterValue::form), or = BTreeMap::new())]
    pub archive: BTreeMap<String, ParameterValue>,
    /// The values that a full node takes in turn, such as its ways to sync. With this field, the search adds such a
    /// node to a testnet that has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = named(values))]
    pub joiner: Option<BTreeMap<String, Vec<ParameterValue>>>,
}

fn values() -> Form<Vec<ParameterValue>> {
    list("values", MAX_ITEMS, ParameterValue::form)
}

pub(crate) fn check_chain(report: &mut Report, chain: &Declaration) {
    let Some(Vary { parameters, archive, joiner }) = &chain.vary else { return };
    for (name, values) in parameters {
        check_values(report, chain, "parameters", name, values);
    }
    for (name, value) in archive {
        check_values(report, chain, "archive", name, std::slice::from_ref(value));
    }
    for (name, values) in joiner.iter().flatten() {
        check_values(report, chain, "joiner", name, values);
    }
}

fn check_values(
    report: &mut Report,
    chain: &Declaration,
    field: &str,
    name: &str,
    values: &[ParameterValue],
) {
    let path = format!("spec.vary.{field}.{}", clip(name));
    let problem = match chain.parameters.get(name) {
        None if !report.was_read("spec.parameters") => None,
        None if chain.parameters.is_empty() => {
            Some(format!("the Chain has no parameter `{}`: declare it in `parameters`", clip(name)))
        }
        None => {
            let known: Vec<&str> = chain.parameters.keys().map(String::as_str).collect();
            Some(suggest::unknown("parameter", name, &known))
        }
        Some(_) if values.is_empty() => Some("is empty: list the values to try, or remove it".to_owned()),
        Some(_) if values.iter().any(|value| matches!(value, ParameterValue::Unread { .. })) => {
            Some("only a Testnet can use `from`: write the value itself".to_owned())
        }
        Some(parameter) => values.iter().find_map(|value| parameter.mismatch(value)).or_else(|| {
            let shared = chain.shared_use_of(name)?;
            Some(format!("cannot differ between nodes, because the Chain uses it in `{shared}`: remove it"))
        }),
    };
    if let Some(problem) = problem.filter(|_| report.was_read(&path)) {
        report.problem(&path, problem);
    }
}
