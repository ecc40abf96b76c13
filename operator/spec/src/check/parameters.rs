//! Checks the parameters that a Chain declares, and the values that a testnet gives them.

use serde_json::json;

use super::software::identifiers;
use crate::report::Report;
use crate::units::clip;
use crate::{Chain, Declaration, Parameter, ParameterType, ParameterValue, Testnet, suggest};

pub(super) fn declared(report: &mut Report, chain: &Declaration) {
    identifiers(report, "spec.parameters", chain.parameters.keys());
    for (name, parameter) in &chain.parameters {
        let path = format!("spec.parameters.{}", clip(name));
        let values = [("default", &parameter.default), ("example", &parameter.example)];
        if values.iter().all(|(field, value)| value.is_none() && report.was_read(&format!("{path}.{field}")))
        {
            report.problem(&path, "needs a `default`, or an `example` if each testnet has to set it");
        }
        let values =
            values.into_iter().filter_map(|(field, value)| Some((field.to_owned(), value.as_ref()?)));
        let allowed = parameter.values.iter().enumerate().map(|(n, value)| (format!("values[{n}]"), value));
        for (field, value) in values.chain(allowed) {
            if matches!(value, ParameterValue::Unread { .. }) {
                report.problem(
                    &format!("{path}.{field}"),
                    "only a Testnet can use `from`: write the value itself",
                );
            } else if let Some(why) = parameter.mismatch(value) {
                report.problem(&format!("{path}.{field}"), why);
            }
        }
    }
}

pub(super) fn given(report: &mut Report, testnet: &Testnet) {
    if let Some(chain) = testnet.declared() {
        values(report, "spec.chain", &testnet.chain, &chain);
        required(report, "spec.chain", &testnet.chain, &chain);
    }
    for (n, group) in testnet.nodes.iter().enumerate() {
        let Some(chain) = testnet.declaration_of(group) else { continue };
        let field = format!("spec.nodes[{n}].chain");
        if let Some(named) = &group.chain {
            values(report, &field, named, &chain);
        }
        if let Some(named) = testnet.own_chain(group) {
            required(report, &field, named, &chain);
        }
        shared(report, testnet, n, &chain);
    }
}

/// Refuses a value of the group with this index if another group differs, and all nodes depend on it.
fn shared(report: &mut Report, testnet: &Testnet, index: usize, chain: &Declaration) {
    let group = &testnet.nodes[index];
    let Some(named) = &group.chain else { return };
    let ours = testnet.parameters_of(group);
    // Each difference is reported at a group that sets the parameter, and only at the later one if both do.
    for (n, other) in
        testnet.nodes.iter().enumerate().filter(|(_, it)| testnet.chain_of(it).as_str() == chain.name)
    {
        let theirs = testnet.parameters_of(other);
        let is_set_there =
            |name: &str| other.chain.as_ref().is_some_and(|it| it.parameters().contains_key(name));
        let mut differing = named.parameters().keys().filter(|name| ours.get(*name) != theirs.get(*name));
        let found = differing.find_map(|name| {
            Some((name, chain.shared_use_of(name).filter(|_| n < index || !is_set_there(name))?))
        });
        if let Some((name, field)) = found {
            let message = format!(
                "differs from that of the group `{}`, but the Chain uses it in `{field}`, which all nodes share: give all \
                 groups the same value",
                other.name
            );
            report.problem(&format!("spec.nodes[{index}].chain.parameters.{}", clip(name)), message);
            return;
        }
    }
}

fn values(report: &mut Report, field: &str, named: &Chain, chain: &Declaration) {
    let path = |name: &str| format!("{field}.parameters.{}", clip(name));
    let known: Vec<&str> = chain.parameters.keys().map(String::as_str).collect();
    for (name, value) in named.parameters() {
        let why = match chain.parameters.get(name) {
            Some(parameter) => parameter.mismatch(value),
            None if known.is_empty() => {
                Some(format!("the Chain `{}` has no parameters: remove it", chain.name))
            }
            None => Some(suggest::unknown("parameter", name, &known)),
        };
        if let Some(why) = why.filter(|_| report.was_read(&path(name))) {
            report.problem(&path(name), why);
        }
    }
}

fn required(report: &mut Report, field: &str, named: &Chain, chain: &Declaration) {
    let path = |name: &str| format!("{field}.parameters.{}", clip(name));
    for (name, example) in chain.example_parameters() {
        if !named.parameters().contains_key(name) && report.was_read(&path(name)) {
            let about = chain.parameters[name].about.as_ref().map(|about| format!(" ({about})"));
            let message = format!(
                "is missing{}: write for example `parameters: {{{name}: {}}}`",
                about.unwrap_or_default(),
                json!(example)
            );
            report.problem(&path(name), message);
        }
    }
}

impl Parameter {
    /// Returns why the parameter cannot have this value.
    pub(crate) fn mismatch(&self, value: &ParameterValue) -> Option<String> {
        let shown = |value: &ParameterValue| match value {
            ParameterValue::String(text) => format!("`\"{}\"`", clip(text)),
            other => format!("`{}`", clip(&json!(other).to_string())),
        };
        let expected = match (self.kind, value) {
            (ParameterType::String, ParameterValue::Unread { .. }) => return None,
            (ParameterType::String, ParameterValue::String(_))
            | (ParameterType::Integer, ParameterValue::Integer(_))
            | (ParameterType::Boolean, ParameterValue::Boolean(_)) => {
                if self.values.is_empty() || self.values.contains(value) {
                    return None;
                }
                format!("one of {}", self.values.iter().map(shown).collect::<Vec<_>>().join(", "))
            }
            (ParameterType::String, _) => "a string in quotes".to_owned(),
            (ParameterType::Integer, _) => "a whole number without quotes".to_owned(),
            (ParameterType::Boolean, _) => "`true` or `false`".to_owned(),
        };
        Some(format!("expected {expected}, found {}", shown(value)))
    }
}
