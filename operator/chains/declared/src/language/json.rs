//! Parses JSON into MiniJinja values. Integers keep every digit, because two different balances could look
//! equal after rounding.

use std::collections::BTreeMap;

use minijinja::{Value, value::ValueKind};
use serde_json::value::RawValue;

use super::numbers;

/// Parses JSON. An integer beyond 2^127 becomes a string of its digits.
pub(crate) fn parse(bytes: &[u8]) -> serde_json::Result<Value> {
    // This also limits the depth.
    let value: Value = serde_json::from_slice(bytes)?;
    if may_be_rounded(&value) { exact(serde_json::from_slice(bytes)?) } else { Ok(value) }
}

/// Returns whether a value contains a number that the parser may have rounded. The parser turns an integer
/// into a float if it exceeds 64 bits or ends in `.0`.
fn may_be_rounded(value: &Value) -> bool {
    let items = || value.try_iter().into_iter().flatten();
    match value.kind() {
        ValueKind::Seq => items().any(|item| may_be_rounded(&item)),
        ValueKind::Map => items().any(|key| value.get_item(&key).is_ok_and(|item| may_be_rounded(&item))),
        _ => numbers::may_be_rounded(value),
    }
}

/// Returns the digits before the decimal point, if the text is an integer that a float may not represent
/// exactly.
fn large_whole_number(text: &str) -> Option<&str> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = whole.trim_start_matches('-');
    let is_whole =
        digits.bytes().all(|byte| byte.is_ascii_digit()) && fraction.bytes().all(|byte| byte == b'0');
    (is_whole && digits.len() > f64::DIGITS as usize).then_some(whole)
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
    } else if let Some(digits) = large_whole_number(text) {
        Ok(numbers::parse(digits).unwrap_or_else(|| Value::from(digits)))
    } else {
        serde_json::from_str(text)
    }
}
