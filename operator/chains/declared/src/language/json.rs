//! Parses JSON into MiniJinja values. Integers keep every digit, because two different balances could look
//! equal after rounding.

use std::{cell::Cell, collections::BTreeMap, fmt, sync::Arc};

use minijinja::{
    Value,
    value::{Enumerator, Object},
};
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::numbers;

/// Parses JSON. An integer beyond 2^127 becomes a string of its digits.
pub(crate) fn parse(bytes: &[u8]) -> serde_json::Result<Value> {
    let may_be_rounded = Cell::new(false);
    // This also limits the depth.
    let mut json = serde_json::Deserializer::from_slice(bytes);
    let value = Builder { may_be_rounded: &may_be_rounded }.deserialize(&mut json)?;
    json.end()?;
    if !may_be_rounded.get() {
        return Ok(value);
    }
    drop(value);
    exact(serde_json::from_slice(bytes)?)
}

/// Builds a map. If a key appears several times, its last value counts.
pub(crate) fn object(mut pairs: Vec<(Value, Value)>) -> Value {
    pairs.reverse();
    pairs.sort_by(|one, other| one.0.cmp(&other.0));
    pairs.dedup_by(|one, other| one.0 == other.0);
    Value::from_object(SortedPairs(pairs.into()))
}

/// A map that takes no more memory than its entries. MiniJinja's own takes 500 bytes even for one entry, and
/// an answer can contain a million small objects.
#[derive(Debug)]
struct SortedPairs(Box<[(Value, Value)]>);

impl Object for SortedPairs {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        self.0.binary_search_by(|pair| pair.0.cmp(key)).ok().map(|index| self.0[index].1.clone())
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let map = Arc::clone(self);
        Enumerator::RevKeyValueIter(Box::new((0..self.0.len()).map(move |index| map.0[index].clone())))
    }

    fn enumerator_len(self: &Arc<Self>) -> Option<usize> {
        Some(self.0.len())
    }
}

#[derive(Clone, Copy)]
struct Builder<'a> {
    /// Whether the parser may have rounded a number. It turns an integer into a float if that exceeds 64 bits
    /// or ends in `.0`.
    may_be_rounded: &'a Cell<bool>,
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(().into())
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        self.may_be_rounded.update(|before| before || numbers::may_be_rounded(&value.into()));
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(self)? {
            items.push(item);
        }
        items.shrink_to_fit();
        Ok(Value::from_object(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut pairs = Vec::with_capacity(1);
        while let Some(pair) = map.next_entry_seed(self, self)? {
            pairs.push(pair);
        }
        Ok(object(pairs))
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
        let fields = fields.into_iter().map(|(name, field)| Ok((name.into(), exact(field)?)));
        fields.collect::<serde_json::Result<_>>().map(object)
    } else if let Some(digits) = large_whole_number(text) {
        Ok(numbers::parse(digits).unwrap_or_else(|| Value::from(digits)))
    } else {
        serde_json::from_str(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parsed_object_behaves_like_a_map_of_minijinja() {
        let text = br#"{"it": {"b": [1, -2, 0.5, null], "a": 1, "\u00e9": {}, "B": true, "a": "last"}}"#;
        let source = "[it, it | list, it | items | list, it | tojson, it | string, it | length, it.a, 'B' in it, \
                      it[1] is defined, it | dictsort, dict(**it), it == dict(it), it['é'] or 0]";
        let expression = crate::language::TEMPLATES.compile_expression(source).unwrap();
        let usual: Value = serde_json::from_slice(text).unwrap();
        assert_eq!(expression.eval(parse(text).unwrap()).unwrap(), expression.eval(usual).unwrap());
        assert!(parse(b"1 2").is_err());
    }
}
