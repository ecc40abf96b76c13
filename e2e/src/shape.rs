//! The shape of the JSON that scripts read: its keys and their types.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// The objects whose keys are data rather than field names. Each maps reasons to counts.
const MAPS: [&str; 3] = ["dropped", "refused", "refusedByReason"];

/// Returns a line `path: type` for each value. An array's elements are merged, and keys that are data, such
/// as the names of nodes, become `*`.
fn shape(value: &Value) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    add(value, "$", &mut lines);
    lines
}

fn add(value: &Value, path: &str, lines: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(elements) => {
            for element in elements {
                add(element, &format!("{path}[]"), lines);
            }
            "array"
        }
        Value::Object(fields) => {
            let is_map = path.rsplit('.').next().is_some_and(|key| MAPS.contains(&key));
            for (key, value) in fields {
                let is_data = is_map || !key.chars().all(|character| character.is_ascii_alphanumeric());
                add(value, &format!("{path}.{}", if is_data { "*" } else { key.as_str() }), lines);
            }
            "object"
        }
    };
    lines.insert(format!("{path}: {kind}"));
}

/// Compares the JSON that `command` printed with `shapes`. Returns the lines that only the JSON has (marked
/// `+`), and those that only `shapes` has (marked `-`).
///
/// In `shapes`, a command's lines follow its name and end with an empty line. The prefix `? ` marks an
/// optional line.
pub fn shape_differences(shapes: &str, command: &str, json: &str) -> Vec<String> {
    let json: Value = serde_json::from_str(json).unwrap_or_else(|error| panic!("{command}: {error}\n{json}"));
    let printed = shape(&json);
    let lines =
        shapes.lines().skip_while(|line| *line != command).skip(1).take_while(|line| !line.is_empty());
    let known: BTreeMap<&str, bool> =
        lines.map(|line| line.strip_prefix("? ").map_or((line, true), |line| (line, false))).collect();
    let new = printed.iter().filter(|line| !known.contains_key(line.as_str()));
    let lost = known.iter().filter(|(line, is_required)| **is_required && !printed.contains(**line));
    let new = new.map(|line| format!("{command} + {line}"));
    new.chain(lost.map(|(line, _)| format!("{command} - {line}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_lost_keys_are_named() {
        let shapes = "a --json\n$.x: string\n\n\
                      b --json\n$.nodes.*: number\n$.nodes: object\n$.x: null\n? $.y: null\n$: object\n";
        let differences = |json| shape_differences(shapes, "b --json", json);
        assert_eq!(differences(r#"{"nodes": {"full-0": 1, "full-1": 2}, "x": null}"#), Vec::<String>::new());
        assert_eq!(
            differences(r#"{"nodes": {"full-0": 1}, "x": [], "y": null}"#),
            ["b --json + $.x: array", "b --json - $.x: null"]
        );
    }
}
