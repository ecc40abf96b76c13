//! Converts the values of expressions to Rust types.
//!
//! An empty or missing value is an error, because it would be the same on every node and look like agreement.
//! Each error describes what was expected instead.

use minijinja::{Value, value::ValueKind};
use netsplit_chain_api::Id;
use netsplit_plan::TestnetPlan;

use super::shorten;

/// The length above which a [`label`] is abbreviated.
const MAX_LABEL_BYTES: usize = 256;
const MAX_PEERS: usize = 10_000;

/// Returns a text that can be kept for as long as the testnet runs. A long one is replaced by its start and
/// its hash, so two results are still equal only if their texts are.
pub(crate) fn abbreviate(text: String) -> String {
    if text.len() <= MAX_LABEL_BYTES {
        text
    } else {
        format!("{text:.40}...{}", blake3::hash(text.as_bytes()))
    }
}

/// Converts a value that is kept and compared, such as a version or a state root.
pub(super) fn label(value: &Value) -> Result<String, &'static str> {
    text(value).map(abbreviate)
}

/// Returns the conversion of `block.state`. Implementations differ in how they write hex.
pub(super) fn state(plan: &TestnetPlan) -> fn(&Value) -> Result<String, &'static str> {
    if plan.is_mixed() { plain_hex } else { label }
}

/// Works like [`label`], but writes hex in lower case and without `0x`.
fn plain_hex(value: &Value) -> Result<String, &'static str> {
    let text = text(value)?;
    let digits = text.strip_prefix("0x").unwrap_or(&text);
    let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    Ok(abbreviate(if is_hex { digits.to_ascii_lowercase() } else { text }))
}

/// Formats a value for a message.
pub(super) fn shown(value: &Value) -> String {
    match value.kind() {
        ValueKind::Undefined => "nothing".to_owned(),
        ValueKind::None => "null".to_owned(),
        _ => shorten(&serde_json::to_string(value).unwrap_or_else(|_| value.to_string())),
    }
}

pub(super) fn present(value: &Value) -> Result<(), &'static str> {
    if value.is_undefined() || value.is_none() { Err("a block") } else { Ok(()) }
}

pub(super) fn boolean(value: &Value) -> Result<bool, &'static str> {
    (value.kind() == ValueKind::Bool).then(|| value.is_true()).ok_or("`true` or `false`")
}

pub(crate) fn number(value: &Value) -> Result<u64, &'static str> {
    let number = u64::try_from(value.clone()).ok().filter(|number| value.is_number() && *number < 1 << 53);
    number.ok_or(if value.as_str().is_some() { "a whole number: add `| number`" } else { "a whole number" })
}

/// Works like [`number`] for an expression that may give `none`.
pub(crate) fn optional_number(value: &Value) -> Result<Option<u64>, &'static str> {
    if value.is_none() { Ok(None) } else { number(value).map(Some) }
}

pub(crate) fn text(value: &Value) -> Result<String, &'static str> {
    let text = match value.kind() {
        ValueKind::Bytes => hex::encode(value.as_bytes().unwrap_or_default()),
        ValueKind::String | ValueKind::Number => value.to_string(),
        _ => String::new(),
    };
    // `| string` and `~` turn an absent value into one of these strings.
    let is_empty = ["", "0x", "none", "null"].iter().any(|empty| text.trim().eq_ignore_ascii_case(empty));
    if is_empty { Err("a string or a number") } else { Ok(text) }
}

/// Converts a value to an id. A string of 64 hex digits is used as it is, and anything else is hashed.
pub(super) fn id(value: &Value) -> Result<Id, &'static str> {
    let text = text(value).map_err(|_| "an id")?;
    let mut id = [0; 32];
    let is_hash = hex::decode_to_slice(text.strip_prefix("0x").unwrap_or(&text), &mut id).is_ok();
    Ok(Id(if is_hash { id } else { blake3::hash(text.as_bytes()).into() }))
}

/// Converts a list. `null` counts as an empty list, because some APIs write it that way.
fn list<T>(value: &Value, item: fn(&Value) -> Result<T, &'static str>) -> Option<Vec<T>> {
    match value.kind() {
        ValueKind::None => Some(Vec::new()),
        ValueKind::Seq | ValueKind::Iterable => value.try_iter().ok()?.map(|one| item(&one).ok()).collect(),
        _ => None,
    }
}

pub(super) fn items(value: &Value) -> Result<Vec<Value>, &'static str> {
    list(value, |item| Ok(item.clone())).ok_or("a list")
}

/// Converts the ID of one validator, or a list of such IDs.
pub(super) fn validators(value: &Value) -> Result<Vec<String>, &'static str> {
    list(value, label).or_else(|| Some(vec![label(value).ok()?])).ok_or("an ID or a list of IDs")
}

pub(super) fn ids(value: &Value) -> Result<Vec<Id>, &'static str> {
    list(value, id).ok_or("a list of ids")
}

pub(super) fn results(value: &Value) -> Result<Vec<String>, &'static str> {
    let result = |one: &Value| match one.kind() {
        ValueKind::Bool => Ok(one.is_true().to_string()),
        _ => text(one),
    };
    list(value, result).ok_or("a list of numbers, strings or booleans")
}

/// Converts a list of peer names. It skips empty names, which belong to peers that have not introduced
/// themselves yet.
pub(super) fn peers(value: &Value) -> Result<Vec<String>, &'static str> {
    let names = list(value, |one| if one.as_str() == Some("") { Ok(None) } else { label(one).map(Some) });
    let names = names.ok_or("a list of names")?;
    if names.len() > MAX_PEERS {
        return Err("a list of at most 10,000 names");
    }
    Ok(names.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_labels_become_short_and_stay_different() {
        let [one, other] = ["a", "b"].map(|end| label(&("é".repeat(9_000) + end).into()).unwrap());
        assert!(one != other && one.len() <= MAX_LABEL_BYTES);
        assert!(peers(&vec![Value::from("a"); MAX_PEERS + 1].into()).is_err());
    }
}
