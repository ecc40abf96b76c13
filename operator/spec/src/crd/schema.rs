//! Parts of the schema that do not follow from the types.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, ValidationRule,
};
use schemars::Schema;

use crate::form::HasForm;

/// Returns the schema of a type that a user writes.
pub(super) fn of<T: HasForm + 'static>(about: &str) -> Schema {
    let schema = T::form().with("description", about).schema();
    Schema::try_from(schema).expect("the schema of a form is a map")
}

/// Gives the spec of a resource the schema of the type that it is read as.
macro_rules! schema_of {
    ($spec:ty, $meaning:ty, $about:literal) => {
        impl schemars::JsonSchema for $spec {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($spec).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                super::schema::of::<$meaning>($about)
            }
        }
    };
}
pub(super) use schema_of;

/// A rule for the whole object: an expression that must be true, and the message that is shown if it is
/// false.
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
        // This is the status of an object until the operator observes it. Without it, kstatus, and therefore
        // Flux, would treat a new object as ready.
        if let Some(status) = root.properties.get_or_insert_default().get_mut("status") {
            status.default = Some(JSON(serde_json::json!({ "observedGeneration": -1 })));
        }
    }
    crd
}
