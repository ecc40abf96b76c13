//! The JSON Schema of a document in a file, for editors. It is derived from the schema of the custom
//! resources, so a new field appears in both. The reader checks more than this schema does: rules that
//! involve several fields, and most limits.

use serde_json::{Map, Value, json};

use crate::API_VERSION;
use crate::form::{TEXT, TEXT_OR_ZERO};
use crate::read::{document::SERVER_METADATA, fault::FAULT_KINDS, topology::KINDS};

/// Returns the schema of one document. It uses draft 7, which most editors support.
pub fn json_schema() -> Value {
    let [mut testnet, mut experiment, chain] = super::definitions().map(|(_, definition)| {
        let definition = serde_json::to_value(definition).expect("a definition is JSON");
        let mut spec =
            definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"].clone();
        translate(&mut spec);
        spec
    });
    // Add what is only allowed in a file, and what a structural schema cannot express.
    testnet["properties"]["links"]["properties"]["matrix"]["type"] = json!(["array", "string", "null"]);
    let by_name = json!({
        "name": { "type": "string" },
        "cometbft": { "const": {} },
        "parameters": { "type": ["object", "null"] },
    });
    let two_chains = json!({ "required": ["name", "cometbft"] });
    let chain_choice = json!([
        { "enum": ["netsplit", null] },
        { "type": "object", "additionalProperties": false, "not": two_chains, "properties": by_name },
    ]);
    testnet["properties"]["nodes"]["items"]["properties"]["chain"]["anyOf"] = chain_choice.clone();
    testnet["properties"]["chain"]["anyOf"] = chain_choice;
    let description = testnet["properties"]["topology"]["description"].take();
    testnet["properties"]["topology"] = topology(&description);
    testnet["anyOf"] = json!([{ "required": ["blockTime"] }, { "required": ["consensus"] }]);
    let one_kind = FAULT_KINDS.map(|kind| json!({ "required": [kind] }));
    experiment["properties"]["faults"]["items"]["oneOf"] = json!(one_kind);
    experiment["anyOf"] = json!([{ "required": ["faults"] }, { "required": ["expect"] }]);
    let expectation = &mut experiment["properties"]["expect"]["items"];
    expectation["type"] = json!(["object", "string"]);
    expectation["pattern"] = json!("^(agreement|validity|progress|durability)$");

    let spec_of = |kind: &str, spec: Value| {
        json!({
            "if": { "properties": { "kind": { "const": kind } }, "required": ["kind"] },
            "then": { "properties": { "spec": spec } },
        })
    };
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "A Testnet, an Experiment or a Chain of netsplit",
        "type": "object",
        "required": ["apiVersion", "kind", "metadata", "spec"],
        "additionalProperties": false,
        "properties": {
            "apiVersion": { "const": API_VERSION },
            "kind": { "enum": ["Testnet", "Experiment", "Chain"] },
            "metadata": metadata(),
            "spec": { "type": "object" },
            "status": { "description": "Written by Kubernetes; ignored in a file." },
        },
        "allOf": [spec_of("Testnet", testnet), spec_of("Experiment", experiment), spec_of("Chain", chain)],
    })
}

fn metadata() -> Value {
    let mut metadata = json!({
        "type": "object",
        "required": ["name"],
        "additionalProperties": false,
        "properties": {
            "name": { "type": "string", "maxLength": 40, "pattern": "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$" },
            "namespace": { "type": "string" },
            "labels": { "type": "object" },
            "annotations": { "type": "object" },
        },
    });
    // The server's fields are given as a pattern, so that editors do not suggest them.
    metadata["patternProperties"][format!("^({})$", SERVER_METADATA.join("|"))] = json!({});
    metadata
}

/// Returns the schema of `topology`, which is a word, a layer, or a list of layers.
fn topology(description: &Value) -> Value {
    let names = json!({ "type": "array", "items": { "type": "string" } });
    let option = |name: &&str| {
        let schema = match *name {
            "nodes" | "hubs" => names.clone(),
            "degree" | "uplinks" => json!({ "type": "integer" }),
            _ => json!({}),
        };
        ((*name).to_owned(), schema)
    };
    let mut layer =
        json!({ "type": "object", "additionalProperties": false, "minProperties": 1, "maxProperties": 1 });
    for (kind, options, _) in KINDS {
        let options: Map<String, Value> = options.iter().map(option).collect();
        layer["properties"][kind] = match kind {
            "edges" => json!({ "type": "array", "items": names }),
            _ => json!({ "type": "object", "additionalProperties": false, "properties": options }),
        };
    }
    json!({
        "description": description,
        "anyOf": [{ "enum": ["mesh", "full", "ring", "star", null] }, layer, { "type": "array", "items": layer }],
    })
}

/// Translates a schema from the dialect of Kubernetes to plain JSON Schema. This includes forbidding unknown
/// fields, which an API server does implicitly.
fn translate(schema: &mut Value) {
    let Some(schema) = schema.as_object_mut() else { return };
    let mut types: Vec<Value> = schema.remove("type").into_iter().collect();
    if schema.contains_key("x-kubernetes-int-or-string") {
        types = vec![json!("string")];
        let rule = schema.get("x-kubernetes-validations").and_then(|rules| rules[0]["rule"].as_str());
        if rule != Some(TEXT) {
            types.push(json!("integer"));
        }
        if rule == Some(TEXT_OR_ZERO) {
            // Express the rule as a type, so that editors ask for text rather than for a smaller number.
            schema.insert("if".to_owned(), json!({ "const": 0 }));
            schema.insert("else".to_owned(), json!({ "type": ["string", "null"] }));
        }
    } else if types == ["string"] && !schema.contains_key("enum") && !has_unit(schema) {
        // The reader accepts `region: 1` as text.
        types.push(json!("integer"));
    }
    if types == ["object"] && !schema.contains_key("x-kubernetes-preserve-unknown-fields") {
        schema.entry("additionalProperties").or_insert(json!(false));
    }
    if types == ["boolean"] {
        // Editors read YAML 1.2, in which these words are text.
        types.push(json!("string"));
        schema.insert("enum".to_owned(), json!([true, false, "on", "off", "yes", "no", null]));
    }
    if !types.is_empty() {
        schema.insert("type".to_owned(), types.into());
    }
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    schema.retain(|key, _| !key.starts_with("x-kubernetes-") && key != "nullable" && key != "format");
    for (key, value) in schema {
        match (key.as_str(), value) {
            ("pattern", Value::String(pattern)) => *pattern = portable(pattern),
            ("properties", Value::Object(fields)) => {
                for (name, field) in fields {
                    translate(field);
                    // The reader treats `field:` without a value as absent.
                    if let Some(Value::Array(types)) = field.get_mut("type")
                        && !required.contains(&json!(name))
                    {
                        types.push(json!("null"));
                    }
                }
            }
            ("items" | "additionalProperties", items) => translate(items),
            _ => {}
        }
    }
}

/// Returns whether the schema describes a value with a unit. Only such values have case-insensitive patterns.
fn has_unit(schema: &Map<String, Value>) -> bool {
    schema.get("pattern").and_then(Value::as_str).is_some_and(|pattern| pattern.starts_with("(?i)"))
}

/// Converts a pattern of [`crate::form`] to JavaScript's syntax, which supports neither `(?i)` nor `\x{..}`,
/// and whose `\s` already includes the no-break spaces.
fn portable(pattern: &str) -> String {
    let Some(pattern) = pattern.strip_prefix("(?i)") else { return pattern.to_owned() };
    let pattern = pattern.replace(r"[\s\p{Z}]", r"\s");
    let mut portable = String::new();
    let mut characters = pattern.chars();
    let mut is_in_class = false;
    while let Some(character) = characters.next() {
        let upper = character.to_ascii_uppercase();
        match character {
            '\\' => match characters.next() {
                Some('x') => {
                    let digits: String =
                        characters.by_ref().skip(1).take_while(|digit| *digit != '}').collect();
                    let escape = format!("\\u{digits:0>4}");
                    portable.push_str(&escape);
                }
                escaped => portable.extend(['\\'].into_iter().chain(escaped)),
            },
            'a'..='z' if is_in_class => portable.extend([character, upper]),
            'a'..='z' => portable.extend(['[', character, upper, ']']),
            _ => {
                is_in_class = character == '[' || is_in_class && character != ']';
                portable.push(character);
            }
        }
    }
    portable
}
