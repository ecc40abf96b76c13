//! Estimates how much memory values take.

use minijinja::{Value, value::ValueKind};
use serde_json::Value as Json;

/// The bytes that each value takes in its list or map, including the allocator's overhead.
const SLOT: usize = 32;
/// The bytes that a list and a map take in addition to their values.
const LIST: usize = 64;
const MAP: usize = 64;
/// The bytes of the smallest object of `serde_json` that is not empty.
const JSON_MAP: usize = 640;
/// The maximum nesting of a value. Code that walks a value is recursive. JSON is limited to 128 levels.
const MAX_DEPTH: usize = 200;

/// Returns the size that a value would have if none of its parts were shared or lazy, or `None` if that is
/// above `limit`. This is what printing or copying it costs. The time is bounded by `limit` as well.
pub(super) fn expanded(value: &Value, limit: usize) -> Option<usize> {
    subtract(value, limit, MAX_DEPTH).map(|left| limit - left)
}

fn subtract(value: &Value, budget: usize, depth: usize) -> Option<usize> {
    let budget = budget.checked_sub(SLOT)?;
    let depth = depth.checked_sub(1)?;
    if let Some(bytes) = value.as_bytes() {
        return budget.checked_sub(bytes.len());
    }
    // Unlike `try_iter`, this does not clone each of a block's transactions.
    if let Some(items) = value.downcast_object_ref::<Vec<Value>>() {
        return items.iter().try_fold(budget.checked_sub(LIST)?, |left, item| subtract(item, left, depth));
    }
    match value.kind() {
        ValueKind::Seq | ValueKind::Iterable => value
            .try_iter()
            .ok()?
            .try_fold(budget.checked_sub(LIST)?, |left, item| subtract(&item, left, depth)),
        ValueKind::Map => {
            let mut pairs = value.as_object()?.try_iter_pairs()?;
            pairs.try_fold(budget.checked_sub(MAP)?, |left, (key, item)| {
                subtract(&item, subtract(&key, left, depth)?, depth)
            })
        }
        _ => Some(budget),
    }
}

/// Returns the size that JSON will have once it is parsed, which can be fifty times its length.
/// Punctuation inside strings only makes the estimate higher.
pub(crate) fn when_parsed(text: &[u8]) -> usize {
    // Sums of single bytes over short chunks compile to vector instructions.
    let of_chunk = |chunk: &[u8]| {
        let count = |wanted: u8| {
            usize::from(chunk.iter().fold(0_u8, |sum, byte| sum.wrapping_add(u8::from(*byte == wanted))))
        };
        (count(b',') + count(b':')) * SLOT + count(b'[') * (LIST + SLOT) + count(b'{') * (MAP + SLOT)
    };
    SLOT + text.len() + text.chunks(224).map(of_chunk).sum::<usize>()
}

pub(super) fn of_json(json: &Json) -> usize {
    SLOT + match json {
        Json::String(text) => text.len(),
        Json::Array(items) => LIST + items.iter().map(of_json).sum::<usize>(),
        Json::Object(fields) => {
            JSON_MAP + fields.iter().map(|(name, field)| SLOT + name.len() + of_json(field)).sum::<usize>()
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_part_counts_each_time_it_appears() {
        let doubled = |times| (0..times).fold(Value::from("a"), |part, _| vec![part.clone(), part].into());
        assert!(expanded(&doubled(10), 1 << 20).is_some_and(|size| size > 1_024 * SLOT));
        assert_eq!(expanded(&doubled(100), 1 << 20), None);
    }

    #[test]
    fn the_estimate_from_the_text_covers_the_parsed_value() {
        for item in ["0", "[]", "[[1]]", r#"{"a":{"b":"c"}}"#, r#""a long text, with: [punctuation]""#] {
            let text = format!("[{}]", vec![item; 500].join(","));
            let value = crate::language::json::parse(text.as_bytes()).unwrap();
            let size = expanded(&value, when_parsed(text.as_bytes()));
            assert!(size.is_some_and(|size| size > 500 * SLOT), "{item}");
        }
    }
}
