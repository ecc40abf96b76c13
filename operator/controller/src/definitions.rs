//! Checks whether the cluster's custom resource definitions have every field that this program knows. The API
//! server drops any field that is missing from a definition, and Helm 4 can overwrite the definitions with
//! those of an older chart.
//!
//! The schemas come from `/openapi/v3`, which every user may read. Reading the definitions themselves would
//! require a cluster-wide permission.

use anyhow::{Context as _, Result};
use kube::{Client, Resource as _};
use netsplit_spec::crd;
use serde_json::Value;

/// The command that updates the definitions, in the folder of a release.
pub const UPDATE_COMMAND: &str = "kubectl apply --server-side --force-conflicts -f charts/netsplit/crds";
/// The maximum number of missing fields to list. The others are only counted.
const NAMED: usize = 3;

/// How the cluster's definitions compare with this program's.
#[derive(Debug, PartialEq, Eq)]
pub enum Definitions {
    Complete,
    /// Some fields are missing. The text names the first ones.
    Missing(String),
    /// The fields cannot be checked, for this reason.
    Unknown(String),
}

pub async fn examine(client: &Client) -> Definitions {
    match read_and_compare(client).await {
        Ok(comparison) => comparison.result(),
        Err(error) => Definitions::Unknown(format!("{error:#}")),
    }
}

async fn read_and_compare(client: &Client) -> Result<Comparison> {
    let path = format!("/openapi/v3/apis/{}", crd::Testnet::api_version(&()));
    let request =
        http::Request::get(&path).header(http::header::ACCEPT, "application/json").body(Vec::new())?;
    let document = match client.request(request).await {
        Ok(document) => document,
        // The API server publishes a group some seconds after it begins to serve it.
        Err(kube::Error::Api(status)) if status.code == 404 => Value::Null,
        Err(error) => anyhow::bail!("cannot read {path}: {error}"),
    };
    Ok(compare(&known_kinds()?, &document))
}

/// A kind as this program knows it.
struct Kind {
    name: String,
    schema: Value,
}

fn known_kinds() -> Result<Vec<Kind>> {
    let mut kinds = Vec::new();
    for (file, definition) in crd::definitions() {
        let mut versions = definition.spec.versions.into_iter();
        let version = versions.find(|version| version.name == crd::Testnet::version(&()));
        let schema = version.and_then(|version| version.schema?.open_api_v3_schema);
        let schema = schema.with_context(|| format!("the definition {file} has no schema"))?;
        kinds.push(Kind { name: definition.spec.names.kind, schema: serde_json::to_value(schema)? });
    }
    Ok(kinds)
}

/// The fields and kinds that are missing from the cluster's schemas.
#[derive(Debug, Default, PartialEq, Eq)]
struct Comparison {
    /// The paths of the missing fields, such as `Experiment.spec.faults[].disk`. The children of a missing
    /// field are not listed.
    missing_fields: Vec<String>,
    /// The kinds for which the OpenAPI document has no schema.
    unpublished: Vec<String>,
}

/// Compares the spec and status of each kind with the OpenAPI document of its group and version. Fields that
/// only the cluster has are harmless, because they come from a newer release.
fn compare(known: &[Kind], document: &Value) -> Comparison {
    let mut comparison = Comparison::default();
    for kind in known {
        let Some(published) = published_schema(document, &kind.name) else {
            comparison.unpublished.push(kind.name.clone());
            continue;
        };
        for part in ["spec", "status"] {
            let Some(known) = kind.schema["properties"].get(part) else { continue };
            comparison.missing_fields.extend(missing_of_field(&kind.name, part, known, published));
        }
    }
    comparison
}

fn published_schema<'a>(document: &'a Value, kind: &str) -> Option<&'a Value> {
    let is_kind = |entry: &Value| entry["group"] == crd::GROUP && entry["kind"] == kind;
    let describes_kind = |schema: &&Value| {
        schema["x-kubernetes-group-version-kind"].as_array().is_some_and(|all| all.iter().any(is_kind))
    };
    document["components"]["schemas"].as_object()?.values().find(describes_kind)
}

/// Returns the field's own path if the published schema of its parent would drop it. Otherwise returns the
/// paths of its missing children.
fn missing_of_field(parent: &str, name: &str, known: &Value, published_parent: &Value) -> Vec<String> {
    let path = format!("{parent}.{name}");
    match published_parent["properties"].get(name) {
        Some(published) => missing_within(&path, known, published),
        None if keeps_unknown_fields(published_parent) => Vec::new(),
        None => vec![path],
    }
}

fn missing_within(path: &str, known: &Value, published: &Value) -> Vec<String> {
    let mut missing = Vec::new();
    for (name, field) in known["properties"].as_object().into_iter().flatten() {
        missing.extend(missing_of_field(path, name, field, published));
    }
    for (keyword, step) in [("items", "[]"), ("additionalProperties", ".*")] {
        let Some(element) = known.get(keyword) else { continue };
        let path = format!("{path}{step}");
        match published.get(keyword) {
            Some(published) => missing.extend(missing_within(&path, element, published)),
            None if keeps_unknown_fields(published) => {}
            None => missing.push(path),
        }
    }
    missing
}

fn keeps_unknown_fields(schema: &Value) -> bool {
    schema["x-kubernetes-preserve-unknown-fields"] == true
}

impl Comparison {
    fn result(&self) -> Definitions {
        if !self.missing_fields.is_empty() {
            return Definitions::Missing(netsplit_backend::first_few(&self.missing_fields, NAMED));
        }
        if !self.unpublished.is_empty() {
            let kinds = self.unpublished.join(", ");
            return Definitions::Unknown(format!("the cluster publishes no schema of {kinds}, or not yet"));
        }
        Definitions::Complete
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::*;

    /// Returns the OpenAPI document of a cluster that has this program's definitions.
    fn document() -> Value {
        let mut document = json!({});
        for Kind { name, mut schema } in known_kinds().unwrap() {
            schema["x-kubernetes-group-version-kind"] =
                json!([{ "group": "netsplit.dev", "version": "v1alpha1", "kind": name }]);
            document["components"]["schemas"][format!("dev.netsplit.v1alpha1.{name}")] = schema;
        }
        document
    }

    /// Returns the schema at a path such as `Testnet/properties/spec`.
    fn schema<'a>(document: &'a mut Value, path: &str) -> &'a mut Value {
        document.pointer_mut(&format!("/components/schemas/dev.netsplit.v1alpha1.{path}")).unwrap()
    }

    fn remove(document: &mut Value, path: &str, field: &str) {
        schema(document, path)["properties"].as_object_mut().unwrap().remove(field).unwrap();
    }

    fn compared(document: &Value) -> Comparison {
        compare(&known_kinds().unwrap(), document)
    }

    async fn examined(code: u16, body: String) -> Definitions {
        let answer = move |request: Request<Body>| {
            assert_eq!(request.uri().path(), "/openapi/v3/apis/netsplit.dev/v1alpha1");
            let answer = Response::builder().status(code).body(Body::from(body.clone().into_bytes()));
            async move { Ok::<_, Infallible>(answer.unwrap()) }
        };
        examine(&Client::new(tower::service_fn(answer), "default")).await
    }

    #[test]
    fn the_same_and_newer_definitions_lack_nothing() {
        let mut document = document();
        assert_eq!(compared(&document), Comparison::default());
        schema(&mut document, "Testnet/properties/spec")["properties"]["newer"] = json!({ "type": "string" });
        assert_eq!(compared(&document), Comparison::default());
    }

    #[test]
    fn missing_fields_are_found_in_spec_status_and_lists_and_the_first_are_named() {
        let mut document = document();
        remove(&mut document, "Testnet/properties/spec", "consensus");
        remove(&mut document, "Testnet/properties/status", "phase");
        remove(&mut document, "Experiment/properties/spec/properties/faults/items", "disk");
        let named = "Testnet.spec.consensus, Testnet.status.phase, Experiment.spec.faults[].disk";
        assert_eq!(compared(&document).result(), Definitions::Missing(named.to_owned()));
        remove(&mut document, "Experiment", "status");
        assert_eq!(compared(&document).result(), Definitions::Missing(format!("{named} and 1 more")));
    }

    #[test]
    fn the_values_of_a_map_are_compared() {
        let known = json!({ "additionalProperties": { "properties": { "old": {}, "new": {} } } });
        let older = json!({ "additionalProperties": { "properties": { "old": {} } } });
        assert_eq!(missing_within("map", &known, &older), ["map.*.new"]);
        assert_eq!(missing_within("map", &known, &json!({ "type": "object" })), ["map.*"]);
    }

    #[test]
    fn an_object_that_keeps_unknown_fields_lacks_none() {
        let mut document = document();
        *schema(&mut document, "Testnet/properties/spec") =
            json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
        assert_eq!(compared(&document), Comparison::default());
    }

    #[test]
    fn an_unpublished_kind_is_not_fine_and_hides_no_missing_field() {
        let mut document = document();
        *schema(&mut document, "Experiment") = json!({});
        assert_eq!(compared(&document).unpublished, ["Experiment"]);
        assert!(matches!(compared(&document).result(), Definitions::Unknown(_)));
        remove(&mut document, "Testnet/properties/spec", "consensus");
        assert!(matches!(compared(&document).result(), Definitions::Missing(_)));
    }

    #[tokio::test]
    async fn only_a_schema_that_was_read_is_fine() {
        assert_eq!(examined(200, document().to_string()).await, Definitions::Complete);
        for (code, expected) in [
            (404, "no schema of Testnet, Experiment, Chain, or not yet"),
            (200, "cannot read /openapi/v3/apis/"),
            (403, "cannot read /openapi/v3/apis/"),
        ] {
            let found = examined(code, "no JSON".to_owned()).await;
            assert!(matches!(&found, Definitions::Unknown(why) if why.contains(expected)), "{found:?}");
        }
    }
}
