//! Checks the parameters that a Chain declares, and the values that a testnet gives them.

use serde_json::json;

use super::software::identifiers;
use crate::report::Report;
use crate::units::clip;
use crate::{Chain, Declaration, ParameterType, ParameterValue, Testnet, suggest};

pub(super) fn declared(report: &mut Report, chain: &Declaration) {
    identifiers(report, "spec.parameters", chain.parameters.keys());
    for (name, parameter) in &chain.parameters {
        let path = format!("spec.parameters.{}", clip(name));
        let values = [("default", &parameter.default), ("example", &parameter.example)];
        if values.iter().all(|(field, value)| value.is_none() && report.was_read(&format!("{path}.{field}")))
        {
            report.problem(&path, "needs a `default`, or an `example` if each testnet has to set it");
        }
        for (field, value) in values {
            if matches!(value, Some(ParameterValue::Unread { .. })) {
                report.problem(
                    &format!("{path}.{field}"),
                    "only a Testnet can use `from`: write the value itself",
                );
            } else if let Some(why) = value.as_ref().and_then(|value| mismatch(parameter.kind, value)) {
                report.problem(&format!("{path}.{field}"), why);
            }
        }
    }
}

pub(super) fn given(report: &mut Report, testnet: &Testnet) {
    let chains = testnet.declarations();
    for (field, named) in testnet.chain_fields() {
        if let Some(chain) = chains.iter().find(|chain| chain.name == named.as_str()) {
            values(report, &field, named, chain);
        }
    }
}

fn values(report: &mut Report, field: &str, named: &Chain, chain: &Declaration) {
    let path = |name: &str| format!("{field}.parameters.{}", clip(name));
    let known: Vec<&str> = chain.parameters.keys().map(String::as_str).collect();
    let given = named.parameters();
    for (name, value) in given {
        let why = match chain.parameters.get(name) {
            Some(parameter) => mismatch(parameter.kind, value),
            None if known.is_empty() => {
                Some(format!("the Chain `{}` has no parameters: remove it", chain.name))
            }
            None => Some(suggest::unknown("parameter", name, &known)),
        };
        if let Some(why) = why.filter(|_| report.was_read(&path(name))) {
            report.problem(&path(name), why);
        }
    }
    for (name, example) in chain.example_parameters() {
        if !given.contains_key(name) && report.was_read(&path(name)) {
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

fn mismatch(kind: ParameterType, value: &ParameterValue) -> Option<String> {
    let expected = match (kind, value) {
        (ParameterType::String, ParameterValue::String(_) | ParameterValue::Unread { .. })
        | (ParameterType::Integer, ParameterValue::Integer(_))
        | (ParameterType::Boolean, ParameterValue::Boolean(_)) => return None,
        (ParameterType::String, _) => "a string in quotes",
        (ParameterType::Integer, _) => "a whole number without quotes",
        (ParameterType::Boolean, _) => "`true` or `false`",
    };
    let found = json!(value);
    let found = found.as_str().map_or_else(|| clip(&found.to_string()), |text| format!("\"{}\"", clip(text)));
    Some(format!("expected {expected}, found `{found}`"))
}
