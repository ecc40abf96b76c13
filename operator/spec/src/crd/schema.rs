//! Parts of the schema that do not follow from the types.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, ValidationRule,
};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::check::experiment::{MAX_SELECTORS, MAX_SIDES};
use crate::units::MAX_TEXT;

/// A value as the user wrote it; the reader of this crate parses it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum TextOrNumber {
    Number(i64),
    Text(String),
}

/// Rules for a value with a unit. API servers before 1.34 refuse `type(self) != int`: they know no size of a
/// type, and so estimate no bound for the cost of comparing two.
pub(super) const TEXT: &str = "!(type(self) in [int])";
pub(super) const TEXT_OR_ZERO: &str = "!(type(self) in [int]) || self == 0";

/// Spaces, the no-break ones included.
const SPACE: &str = r"[\s\p{Z}]*";
/// With a decimal dot or comma. The reader decides which one it is, and refuses ambiguous numbers.
const NUMBER: &str = "[0-9.,]*[0-9]";

/// Matches `form` in any case, and with spaces around it.
fn pattern(form: &str) -> String {
    format!("(?i)^{SPACE}({form}){SPACE}$")
}

/// Numbers with their units.
fn time() -> String {
    let units = r"d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?|[u\x{b5}\x{3bc}]s|usecs?|microseconds?";
    format!("({NUMBER}{SPACE}({units}){SPACE})+")
}

/// `100MB`, `1GiB`.
pub(super) fn size(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "maxLength": MAX_TEXT, "pattern": pattern(&format!("{NUMBER}{SPACE}([kmg]?b|[kmg]ib?)")) })
}

/// `500ms`, `1m30s`; a bare zero needs no unit.
pub(super) fn duration(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": MAX_TEXT,
        "pattern": pattern(&format!("0|{}", time())),
        "x-kubernetes-validations": [{
            "rule": TEXT_OR_ZERO,
            "message": "a duration needs a unit: write for example 500ms, 20s or 1m30s",
        }],
    })
}

/// `2s`, `-500ms`.
pub(super) fn offset(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": MAX_TEXT,
        "pattern": pattern(&format!(r"[+\x{{2212}}-]?{SPACE}{}", time())),
    })
}

/// `500/s`, `500`, `30/m`.
pub(super) fn rate(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": MAX_TEXT,
        "minimum": 1,
        "pattern": pattern(&format!("{NUMBER}{SPACE}(tps|(/|per ){SPACE}(s|sec|second|m|min|minute))?")),
    })
}

/// `netsplit`, or a chain with its options.
pub(super) fn chain(_: &mut SchemaGenerator) -> Schema {
    // A structural schema has no type for text or a map, so the values are listed.
    json_schema!({
        "x-kubernetes-preserve-unknown-fields": true,
        "enum": ["netsplit", { "cometbft": {} }],
    })
}

/// A word, or layers, which the reader checks.
pub(super) fn topology(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-preserve-unknown-fields": true, "pattern": "^(mesh|full|ring|star)$" })
}

/// An object of a Kubernetes type, which the reader checks.
pub(super) fn object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

pub(super) fn objects(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "array", "maxItems": 100, "items": object(generator) })
}

/// `2%`, `0.05%`; a bare zero needs no unit.
pub(super) fn share(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": MAX_TEXT,
        "pattern": pattern(&format!("0|{NUMBER}{SPACE}(%|percent|pct)")),
        "x-kubernetes-validations": [{
            "rule": TEXT_OR_ZERO,
            "message": "a share needs its sign: write for example 2%",
        }],
    })
}

/// `10mbit`, `10 Mbit/s`.
pub(super) fn bits(_: &mut SchemaGenerator) -> Schema {
    let a_second = format!("(ps|{SPACE}(/s|/sec|/second|per second))");
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": MAX_TEXT,
        "pattern": pattern(&format!("{NUMBER}{SPACE}([kmg]?bits?{a_second}?|[kmg]b{a_second})")),
        "x-kubernetes-validations": [{
            "rule": TEXT,
            "message": "a rate needs a unit: write for example 10mbit",
        }],
    })
}

/// `bridge`, `isolate`, a group, a node, or a side's number.
pub(super) fn rest(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-int-or-string": true, "maxLength": 64, "minimum": 0 })
}

/// Names of nodes or groups, `role:R`, `region:R`, `random:N`.
pub(super) fn selectors(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "minItems": 1,
        "maxItems": MAX_SELECTORS,
        "items": { "type": "string", "maxLength": 64 },
    })
}

/// The sides of a partition.
pub(super) fn sides(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "minItems": 1,
        "maxItems": MAX_SIDES,
        "items": selectors(generator),
    })
}

/// A rule for the whole object: the expression that must hold, and the message if it does not.
pub(super) type Rule = (&'static str, &'static str);

/// Adds rules for the whole object. Only such rules can read its name.
pub(super) fn with_rules(mut crd: CustomResourceDefinition, rules: &[Rule]) -> CustomResourceDefinition {
    let rule = |(rule, message): &Rule| ValidationRule {
        rule: (*rule).to_owned(),
        message: Some((*message).to_owned()),
        ..ValidationRule::default()
    };
    for version in &mut crd.spec.versions {
        let schema = version.schema.get_or_insert_default();
        let root: &mut JSONSchemaProps = schema.open_api_v3_schema.get_or_insert_default();
        root.x_kubernetes_validations.get_or_insert_default().extend(rules.iter().map(rule));
        // The status of an object until the operator observes it. Without it, kstatus, and so Flux, takes a
        // new object for ready.
        if let Some(status) = root.properties.get_or_insert_default().get_mut("status") {
            status.default = Some(JSON(serde_json::json!({ "observedGeneration": -1 })));
        }
    }
    crd
}
