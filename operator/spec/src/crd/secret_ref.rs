//! References to Kubernetes Secrets, which stand in a document for values that not everyone may read.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{Testnet, secrets::Secrets};

const SCHEME: &str = "secret://";

/// One entry of a Secret in the document's namespace, written as `secret://NAME/KEY`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretRef {
    pub name: String,
    pub key: String,
}

/// The values that references stand for.
pub type SecretValues = BTreeMap<SecretRef, String>;

impl SecretRef {
    /// Returns `None` unless the whole text is a reference.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, key) = text.strip_prefix(SCHEME)?.split_once('/')?;
        let is_name = |text: &str| {
            !text.is_empty() && text.chars().all(|one| one.is_ascii_alphanumeric() || "-._".contains(one))
        };
        (is_name(name) && is_name(key)).then(|| Self { name: name.to_owned(), key: key.to_owned() })
    }

    /// Returns the reference under which netsplit stores one value for an object.
    pub fn generated(object: &str, suffix: u64) -> Self {
        Self { name: format!("{object}.secret-{suffix:016x}"), key: "value".to_owned() }
    }

    /// Works like [`Self::generated`], but gives the same reference for the same object and value. It lets others
    /// test guesses, so it is meant for values that they could read anyway.
    pub fn derived(object: &str, uid: &str, value: &str) -> Self {
        Self::generated(object, crate::seed_of(&format!("{uid} {value}")))
    }

    pub fn all_in(document: &impl Serialize) -> serde_json::Result<BTreeSet<Self>> {
        let mut found = BTreeSet::new();
        each_text(&mut serde_json::to_value(document)?, &mut |text| found.extend(Self::parse(text)));
        Ok(found)
    }
}

impl fmt::Display for SecretRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}", self.name, self.key)
    }
}

/// The fields whose values are moved into Secrets, in a testnet and in its Chains and experiments.
#[derive(Debug, Default)]
pub struct SecretFields {
    secrets: Secrets,
    /// The parameters that only choose among alternatives which the Chain lists. They stay, because a spec cannot be
    /// validated without them.
    choices: BTreeSet<String>,
}

impl SecretFields {
    pub fn of(testnet: &Testnet) -> Self {
        let chains = testnet.declarations();
        let of_groups = testnet.nodes.iter().flat_map(|group| &group.software.sidecars);
        let sidecars = chains.iter().flat_map(|chain| &chain.sidecars).chain(of_groups);
        let conditions = sidecars.filter_map(|sidecar| sidecar.condition.as_deref());
        let words: BTreeSet<&str> = conditions
            .flat_map(|text| text.split(|one: char| !one.is_ascii_alphanumeric() && one != '_'))
            .collect();
        let parameters = chains.iter().flat_map(|chain| &chain.parameters);
        let choices = parameters.filter(|(name, it)| !it.values.is_empty() || words.contains(name.as_str()));
        Self { secrets: Secrets::of(testnet), choices: choices.map(|(name, _)| name.clone()).collect() }
    }
}

/// Returns a copy of the document in which a reference from `refer` stands for each secret, and the replaced values.
pub fn with_references<T: Serialize + DeserializeOwned + Clone>(
    document: &T,
    fields: &SecretFields,
    mut refer: impl FnMut(&str) -> SecretRef,
) -> serde_json::Result<(T, SecretValues)> {
    let (mut json, mut values) = (serde_json::to_value(document)?, SecretValues::new());
    fields.secrets.visit(&mut json, &mut |name, value| {
        if let Value::String(text) = value
            && SecretRef::parse(text).is_none()
            && !fields.choices.contains(name)
        {
            let reference = refer(text);
            values.insert(reference.clone(), std::mem::replace(text, reference.to_string()));
        }
    });
    Ok((if values.is_empty() { document.clone() } else { read(&json)? }, values))
}

/// Returns a copy of the document with these values in place of their references. Other references stay.
pub fn with_values<T: Serialize + DeserializeOwned + Clone>(
    document: &T,
    values: &SecretValues,
) -> serde_json::Result<T> {
    if values.is_empty() {
        return Ok(document.clone());
    }
    let mut json = serde_json::to_value(document)?;
    each_text(&mut json, &mut |text| {
        if let Some(value) = SecretRef::parse(text).and_then(|reference| values.get(&reference)) {
            text.clone_from(value);
        }
    });
    read(&json)
}

/// `from_value` would compile the large parser of each document a second time.
fn read<T: DeserializeOwned>(json: &Value) -> serde_json::Result<T> {
    serde_json::from_str(&json.to_string())
}

fn each_text(within: &mut Value, each: &mut dyn FnMut(&mut String)) {
    match within {
        Value::String(text) => each(text),
        Value::Array(items) => items.iter_mut().for_each(|item| each_text(item, each)),
        Value::Object(fields) => fields.values_mut().for_each(|field| each_text(field, each)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Document, Runtime};

    fn testnet(group: &str) -> Testnet {
        let text = format!(
            "{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: t}}, \
             spec: {{blockTime: 1s, nodes: [{{name: v, {group}}}]}}}}"
        );
        let Document::Testnet(testnet) = crate::parse(&text, "t.yaml").unwrap().remove(0) else { panic!() };
        testnet
    }

    #[test]
    fn secrets_leave_a_document_and_return() {
        let plain = testnet(
            "env: {API_TOKEN: hidden-1, MY_KEY: 'secret://mine/a', COLOUR: red}, \
             files: {a: {text: hidden-2, secret: true}, b: {text: open}}",
        );
        let refer = |value: &str| SecretRef::derived("t", "1", value);
        let (stored, values) = with_references(&plain, &SecretFields::of(&plain), refer).unwrap();
        assert_eq!(values.len(), 2);
        assert!(!serde_json::to_string(&stored).unwrap().contains("hidden"));
        assert_eq!(SecretRef::all_in(&stored).unwrap().len(), 3);
        assert!(with_references(&stored, &SecretFields::of(&stored), refer).unwrap().1.is_empty());
        assert_eq!(with_values(&stored, &values).unwrap(), plain);
    }

    #[test]
    fn a_parameter_that_validation_needs_stays() {
        let text = "{apiVersion: netsplit.dev/v1alpha1, kind: Chain, metadata: {name: c}, spec: {command: n, height: '1', \
                    block: {id: '1'}, sidecars: [{name: s, command: s, if: \"parameters.auth == 'on'\"}], parameters: {\
                    keyType: {type: string, default: a, values: [a, b]}, auth: {type: string, default: 'on'}, \
                    password: {type: string, default: hidden}}}}";
        let Document::Chain(chain) = crate::parse(text, "c.yaml").unwrap().remove(0) else { panic!() };
        let fields = SecretFields::of(&Testnet { declaration: Some(chain.clone()), ..testnet("count: 1") });
        let (_, values) =
            with_references(&chain, &fields, |value| SecretRef::derived("t", "1", value)).unwrap();
        assert_eq!(Vec::from_iter(values.into_values()), ["hidden"]);
    }

    #[test]
    fn a_file_from_a_secret_is_secret_and_needs_a_cluster() {
        for written in
            ["{from: 'secret://keys/a.pem'}", "{text: 'secret://keys/a.pem'}", "'secret://keys/a.pem'"]
        {
            let testnet = testnet(&format!("files: {{a: {written}}}"));
            let file = &testnet.nodes[0].software.files["a"];
            assert!(file.secret && file.from.is_none(), "{written}");
            assert!(crate::fits(Runtime::Pods, &testnet, None).is_ok());
            let refusal = crate::fits(Runtime::OneMachine, &testnet, None).unwrap_err().to_string();
            assert!(refusal.contains("secret://keys/a.pem"), "{refusal}");
        }
    }
}
