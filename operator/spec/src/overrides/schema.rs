//! Finds the kinds of document that have a given path. It uses the JSON Schema for editors, so a new field
//! needs no change here.

use std::sync::LazyLock;

use serde_json::Value as Json;

use super::path::{Step, written};
use crate::{crd::json_schema, read::document::Kind, suggest, tree::Value, units::clip};

static SCHEMA: LazyLock<Json> = LazyLock::new(json_schema);
/// The schema that allows any value.
static ANYTHING: Json = Json::Bool(true);

/// A schema that a path has led to, within one kind of document.
#[derive(Clone, Copy)]
struct FieldSchema {
    kind: Kind,
    schema: &'static Json,
}

/// Returns the kinds of document that have this path, of which there is at least one. If a field of the same
/// name is a list in one kind and a word in another, the type of `value` decides.
pub(super) fn kinds_with(steps: &[Step], value: &Value) -> Result<Vec<Kind>, String> {
    if !matches!(steps, [Step::Field(first), _, ..] if first == "spec") {
        return Err(outside_of_spec(steps));
    }
    let mut places = follow(steps)?;
    if places.iter().any(|place| takes(place.schema, value)) {
        places.retain(|place| takes(place.schema, value));
    }
    let mut kinds: Vec<Kind> = places.iter().map(|place| place.kind).collect();
    kinds.dedup();
    Ok(kinds)
}

fn outside_of_spec(steps: &[Step]) -> String {
    let within = [&[Step::Field("spec".to_owned())], steps].concat();
    if follow(&within).is_ok() {
        format!("a path begins with `spec`, did you mean `{}`?", written(&within))
    } else {
        "only fields within `spec` can be set: write for example `spec.links.latency=83ms`".to_owned()
    }
}

/// Follows a path through the schema of every kind of document. The first step must be `spec`.
fn follow(steps: &[Step]) -> Result<Vec<FieldSchema>, String> {
    let mut places: Vec<FieldSchema> = Kind::ALL.into_iter().filter_map(spec_of).collect();
    for (taken, step) in steps.iter().enumerate().skip(1) {
        let next: Vec<FieldSchema> = places.iter().flat_map(|place| place.after(step)).collect();
        if next.is_empty() {
            return Err(dead_end(&written(&steps[..taken]), step, &places));
        }
        places = next;
    }
    Ok(places)
}

fn spec_of(kind: Kind) -> Option<FieldSchema> {
    let mut rules = SCHEMA["allOf"].as_array()?.iter();
    let rule = rules.find(|rule| rule["if"]["properties"]["kind"]["const"] == kind.as_str())?;
    Some(FieldSchema { kind, schema: &rule["then"]["properties"]["spec"] })
}

impl FieldSchema {
    fn after(self, step: &Step) -> Vec<Self> {
        let within = |form: &'static Json| match step {
            _ if is_open(form) => Some(&ANYTHING),
            Step::Field(name) => form["properties"]
                .get(name)
                .or_else(|| form.get("additionalProperties").filter(|any| any.is_object())),
            Step::Items(_) => form.get("items"),
        };
        forms(self.schema).filter_map(within).map(|schema| Self { schema, ..self }).collect()
    }
}

/// Returns the schemas of the alternative ways in which a value can be written.
fn forms(schema: &'static Json) -> impl Iterator<Item = &'static Json> {
    // Some alternatives only say which fields are required.
    let is_form = |other: &&Json| other.get("type").is_some() || other.get("enum").is_some();
    std::iter::once(schema).chain(schema["anyOf"].as_array().into_iter().flatten().filter(is_form))
}

/// Returns whether the schema leaves the contents to the reader, as it does for a pod's `affinity`.
fn is_open(form: &Json) -> bool {
    let says_more = ["properties", "additionalProperties", "items", "anyOf", "enum"]
        .iter()
        .any(|key| form.get(key).is_some());
    !says_more && (may_be(form, "object") || may_be(form, "array"))
}

fn may_be(form: &Json, wanted: &str) -> bool {
    match &form["type"] {
        Json::Array(types) => types.iter().any(|one| one == wanted),
        Json::String(only) => only == wanted,
        _ => true,
    }
}

fn takes(schema: &'static Json, value: &Value) -> bool {
    let types: &[&str] = match value {
        Value::Null => return true,
        Value::Scalar { .. } => &["string", "integer", "number", "boolean"],
        Value::List(_) => &["array"],
        Value::Map(_) => &["object"],
    };
    forms(schema).any(|form| types.iter().any(|wanted| may_be(form, wanted)))
}

fn dead_end(path: &str, step: &Step, places: &[FieldSchema]) -> String {
    let Step::Field(name) = step else { return format!("`{path}` is not a list: put its fields after `.`") };
    let all = || places.iter().flat_map(|place| forms(place.schema));
    let fields = all().filter_map(|form| form["properties"].as_object()).flat_map(serde_json::Map::keys);
    let mut fields: Vec<&str> = fields.map(String::as_str).collect();
    fields.sort_unstable();
    fields.dedup();
    if !fields.is_empty() {
        format!("{path}: {}", suggest::unknown("field", name, &fields))
    } else if all().any(|form| form.get("items").is_some()) {
        format!("`{path}` is a list: write `{path}[0].{}`, with an index, a name, or `*` for all", clip(name))
    } else {
        format!("`{path}` has no fields: write `{path}=VALUE`")
    }
}
