//! JSON as values of the language. Whole numbers keep every digit: rounded, two balances could look equal.

use std::collections::BTreeMap;

use minijinja::{Value, value::ValueKind};
use serde_json::value::RawValue;

/// A whole number beyond 128 bits becomes the text of its digits.
pub(crate) fn parse(bytes: &[u8]) -> serde_json::Result<Value> {
    // This also limits the depth.
    let value: Value = serde_json::from_slice(bytes)?;
    if may_be_rounded(&value) { exact(serde_json::from_slice(bytes)?) } else { Ok(value) }
}

/// The parser makes a float of each whole number beyond 64 bits.
fn may_be_rounded(value: &Value) -> bool {
    let items = || value.try_iter().into_iter().flatten();
    match value.kind() {
        ValueKind::Number if value.is_integer() => false,
        ValueKind::Number => f64::try_from(value.clone()).is_ok_and(|number| number.abs() >= i64::MAX as f64),
        ValueKind::Seq => items().any(|item| may_be_rounded(&item)),
        ValueKind::Map => items().any(|key| value.get_item(&key).is_ok_and(|item| may_be_rounded(&item))),
        _ => false,
    }
}

fn exact(json: &RawValue) -> serde_json::Result<Value> {
    let text = json.get();
    if text.starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(text)?;
        items.into_iter().map(exact).collect::<Result<Vec<_>, _>>().map(Value::from)
    } else if text.starts_with('{') {
        let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
        let fields = fields.into_iter().map(|(name, field)| Ok((name, exact(field)?)));
        fields.collect::<serde_json::Result<BTreeMap<_, _>>>().map(Value::from)
    } else if text.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit()) {
        let number = text.parse::<i64>().map(Value::from).or_else(|_| text.parse::<i128>().map(Value::from));
        Ok(number.unwrap_or_else(|_| Value::from(text)))
    } else {
        serde_json::from_str(text)
    }
}
