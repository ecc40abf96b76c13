//! Reads values whose type is not known in advance: those of patches and parameters.

use serde_json::{Number, Value as Json, json};

use super::declaration::source;
use super::{fields, join, truth, wrong_shape};
use crate::ParameterValue;
use crate::form::{Form, HasForm};
use crate::report::Report;
use crate::tree::{Entry, Node, Value};
use crate::units::clip;

fn any_value() -> Json {
    json!({ "x-kubernetes-preserve-unknown-fields": true })
}

/// Returns the form of any JSON value except `null`, which `kubectl apply` would silently drop.
pub(crate) fn literal() -> Form<Json> {
    Form::new(read, any_value)
}

fn read(report: &mut Report, node: &Node, path: &str) -> Option<Json> {
    match &node.value {
        Value::Null => {
            wrong_shape(report, node, path, "a value");
            None
        }
        Value::Scalar { text, quoted: true } => Some(text.as_str().into()),
        Value::Scalar { text, .. } => {
            unquoted(text).map_err(|why| report.at(Some(node.line), path, why)).ok()
        }
        Value::List(items) => {
            items.iter().enumerate().map(|(n, item)| read(report, item, &format!("{path}[{n}]"))).collect()
        }
        Value::Map(entries) => {
            let entry = |entry: &Entry| {
                Some((entry.key.clone(), read(report, &entry.value, &join(path, &clip(&entry.key)))?))
            };
            entries.iter().map(entry).collect()
        }
    }
}

/// Refuses the words on whose meaning YAML parsers disagree, so that a file means the same to `kubectl`.
fn unquoted(text: &str) -> Result<Json, String> {
    let shown = clip(text);
    if truth(text).is_some() {
        let ambiguous = |_| format!("`{shown}` is ambiguous: write `true`, `false` or `\"{shown}\"`");
        return text.parse().map(Json::Bool).map_err(ambiguous);
    }
    let is_number = text.contains(|one: char| one.is_ascii_digit()) && text.parse::<f64>().is_ok()
        || text.strip_prefix("0x").is_some_and(|digits| u64::from_str_radix(digits, 16).is_ok());
    match text.parse::<Number>() {
        Ok(number) if number.is_i64() => Ok(number.into()),
        Ok(number) if text.contains(['.', 'e', 'E']) => {
            if significant_digits(text) == significant_digits(&number.to_string()) {
                return Ok(number.into());
            }
            Err(format!("`{shown}` would be rounded to {number}: write that, or the string `\"{shown}\"`"))
        }
        // Kubernetes would round a larger number.
        _ if is_number => Err(format!(
            "`{shown}` is not a plain decimal number of at most {}: write one, or the string `\"{shown}\"`. In a \
             patch, the template `\"{{{{ {shown} }}}}\"` gives a larger number",
            i64::MAX
        )),
        _ => Ok(text.into()),
    }
}

fn significant_digits(number: &str) -> String {
    let digits: String =
        number.chars().take_while(|one| !matches!(one, 'e' | 'E')).filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

impl HasForm for ParameterValue {
    fn form() -> Form<Self> {
        let read = |report: &mut Report, node: &Node, path: &str| {
            if matches!(node.value, Value::Map(_)) {
                let given = fields(report, node, path, &["from"])?;
                return given
                    .needed(report, "from", "from: genesis.json", source)
                    .map(|from| Self::Unread { from });
            }
            let value = match read(report, node, path)? {
                Json::Bool(value) => Some(Self::Boolean(value)),
                Json::String(text) => Some(Self::String(text)),
                other => other.as_i64().map(Self::Integer),
            };
            if value.is_none() {
                wrong_shape(report, node, path, "a whole number, `true`, `false` or a string in quotes");
            }
            value
        };
        Form::new(read, any_value)
    }
}
