//! Reads the Secrets that documents refer to, and writes those that netsplit generates for them.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use k8s_openapi::{
    ByteString,
    api::core::v1::Secret,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{
    Api, Client, ResourceExt as _,
    api::{DeleteParams, ListParams, Patch, PatchParams, PostParams},
};
use netsplit_backend::BackendError;
use netsplit_spec::crd::{SecretRef, SecretValues};
use serde_json::json;

use crate::{apply::api_error, metadata::MetadataApi};

/// The label without which netsplit reads no Secret for a document. Otherwise, the permission to write a Testnet would
/// reveal every Secret of its namespace.
const SOURCE_LABEL: &str = "netsplit.dev/secret-source";
/// The label's value on the Secrets that netsplit has generated.
const GENERATED: &str = "generated";

/// The Secrets that are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sources {
    All,
    /// Only those whose values were written in a document.
    Generated,
}

/// The Secrets of one namespace.
#[derive(Debug)]
pub struct SecretStore(Api<Secret>);

impl SecretStore {
    pub fn new(client: &Client, namespace: &str) -> Self {
        Self(Api::namespaced(client.clone(), namespace))
    }

    /// Returns the values of those references that have one.
    pub async fn read(
        &self,
        wanted: &BTreeSet<SecretRef>,
        sources: Sources,
    ) -> Result<SecretValues, BackendError> {
        Ok(values_in(&self.find(wanted, sources).await?, wanted))
    }

    /// Returns all values that a testnet needs, and refuses if one is missing. It first stores `written`, which are
    /// values from the documents themselves.
    ///
    /// The testnet becomes an owner of the generated Secrets, because it may outlive their Chain or Experiment.
    pub async fn read_for(
        &self,
        testnet: &OwnerReference,
        wanted: &BTreeSet<SecretRef>,
        written: &SecretValues,
    ) -> Result<SecretValues, BackendError> {
        self.create(written, Some(testnet)).await?;
        let found = self.find(wanted, Sources::All).await?;
        let values = values_in(&found, wanted);
        if let Some(missing) = wanted.iter().find(|reference| !values.contains_key(reference)) {
            let (SecretRef { name, key }, namespace) = (missing, self.0.namespace().unwrap_or_default());
            return Err(BackendError::Refused(if found.iter().any(|secret| secret.name_any() == *name) {
                format!("cannot read `{missing}`: the Secret {name} has no entry `{key}` with UTF-8 text")
            } else {
                format!(
                    "cannot read `{missing}`: create the Secret {name}, and allow netsplit to read it with `kubectl -n \
                     {namespace} label secret {name} {SOURCE_LABEL}=true`"
                )
            }));
        }
        for secret in found {
            let is_generated = secret.labels().get(SOURCE_LABEL).is_some_and(|value| value == GENERATED);
            if is_generated && secret.owner_references().iter().all(|owner| owner.uid != testnet.uid) {
                self.add_owner(&secret.name_any(), testnet).await?;
            }
        }
        Ok(values)
    }

    /// Lists each Secret by its name, which needs no permission to `get`.
    async fn find(
        &self,
        wanted: &BTreeSet<SecretRef>,
        sources: Sources,
    ) -> Result<Vec<Secret>, BackendError> {
        let label = match sources {
            Sources::All => SOURCE_LABEL.to_owned(),
            Sources::Generated => format!("{SOURCE_LABEL}={GENERATED}"),
        };
        let mut found = Vec::new();
        for name in wanted.iter().map(|reference| &reference.name).collect::<BTreeSet<_>>() {
            let listed = self
                .0
                .list(&ListParams::default().labels(&label).fields(&format!("metadata.name={name}")))
                .await;
            found.extend(listed.map_err(|error| api_error(format!("read the Secret {name}"), error))?);
        }
        Ok(found)
    }

    /// Creates a Secret for each value, unless it exists. A generated name never stands for two values.
    pub async fn create(
        &self,
        values: &SecretValues,
        owner: Option<&OwnerReference>,
    ) -> Result<(), BackendError> {
        for (SecretRef { name, key }, value) in values {
            let secret = Secret {
                metadata: ObjectMeta {
                    name: Some(name.clone()),
                    labels: Some([(SOURCE_LABEL.to_owned(), GENERATED.to_owned())].into()),
                    owner_references: owner.map(|owner| vec![shared(owner)]),
                    ..ObjectMeta::default()
                },
                data: Some([(key.clone(), ByteString(value.clone().into_bytes()))].into()),
                immutable: Some(true),
                ..Secret::default()
            };
            match self.0.create(&PostParams::default(), &secret).await {
                Ok(_) => {}
                Err(kube::Error::Api(status)) if status.code == 409 => {}
                Err(error) => return Err(api_error(format!("create the Secret {name}"), error)),
            }
        }
        Ok(())
    }

    /// Keeps a Secret for as long as this owner or another one exists.
    pub async fn add_owner(&self, name: &str, owner: &OwnerReference) -> Result<(), BackendError> {
        let patch = Patch::Strategic(json!({ "metadata": { "ownerReferences": [shared(owner)] } }));
        let patched = self.0.patch_metadata(name, &PatchParams::default(), &patch).await;
        patched.map(drop).map_err(|error| api_error(format!("set the owner of the Secret {name}"), error))
    }

    pub async fn delete(&self, values: &SecretValues) -> Result<(), BackendError> {
        let (api, params) = (MetadataApi::of(&self.0), DeleteParams::default());
        try_join_all(values.keys().map(|reference| api.delete(&reference.name, &params))).await.map(drop)
    }
}

/// An object can have only one controller.
fn shared(owner: &OwnerReference) -> OwnerReference {
    OwnerReference { controller: None, block_owner_deletion: None, ..owner.clone() }
}

fn values_in(found: &[Secret], wanted: &BTreeSet<SecretRef>) -> SecretValues {
    let value = |reference: &SecretRef| {
        let secret = found.iter().find(|secret| secret.name_any() == reference.name)?;
        let text = str::from_utf8(&secret.data.as_ref()?.get(&reference.key)?.0).ok()?;
        Some((reference.clone(), text.to_owned()))
    };
    wanted.iter().filter_map(value).collect()
}
