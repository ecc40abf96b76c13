//! Moves the secrets of a document into Secrets before its object is written, because the role `view` can read the
//! object. Reads them back to compare a testnet with its files, and to call its nodes.

use anyhow::Result;
use kube::Resource;
use netsplit_backend::BackendError;
use netsplit_backend_kubernetes::{SecretStore, Sources};
use netsplit_spec::{
    Testnet,
    crd::{SecretFields, SecretRef, SecretValues, with_references, with_values},
};
use serde::{Serialize, de::DeserializeOwned};

use super::api::Cluster;

/// Returns the document with references in place of its secrets, and the values that have to be stored for the object
/// `name`. A value in `known` keeps its reference, so that the operator sees no change.
pub fn hidden<T: Serialize + DeserializeOwned + Clone>(
    document: &T,
    name: &str,
    fields: &SecretFields,
    known: &SecretValues,
) -> Result<(T, SecretValues)> {
    let mut all = known.clone();
    let (document, mut values) = with_references(document, fields, |value| {
        let found = all.iter().find(|(_, known)| *known == value).map(|(reference, _)| reference.clone());
        // A name that follows from the value would let others test their guesses.
        let reference = found.unwrap_or_else(|| SecretRef::generated(name, rand::random()));
        all.insert(reference.clone(), value.to_owned());
        reference
    })?;
    values.retain(|reference, _| !known.contains_key(reference));
    Ok((document, values))
}

/// Works like [`hidden`] for a testnet without its Chains, which have objects of their own.
pub fn of_testnet(testnet: &Testnet, known: &SecretValues) -> Result<(Testnet, SecretValues)> {
    let alone = Testnet { declaration: None, group_declarations: Vec::new(), ..testnet.clone() };
    hidden(&alone, &testnet.name, &SecretFields::of(testnet), known)
}

impl Cluster {
    fn secrets(&self) -> SecretStore {
        SecretStore::new(&self.client, &self.namespace)
    }

    /// Returns the values of a document's references. There are none for a user who may not read Secrets.
    pub async fn values_of(&self, document: &impl Serialize, sources: Sources) -> Result<SecretValues> {
        match self.secrets().read(&SecretRef::all_in(document)?, sources).await {
            Err(BackendError::Refused(_)) => Ok(SecretValues::new()),
            values => Ok(values?),
        }
    }

    /// Returns a document with the values that this user can read. With [`Sources::Generated`], that is the
    /// document as it was written.
    pub async fn revealed<T: Serialize + DeserializeOwned + Clone>(
        &self,
        document: &T,
        sources: Sources,
    ) -> Result<T> {
        Ok(with_values(document, &self.values_of(document, sources).await?)?)
    }

    /// Stores the values, and then writes the object that refers to them. They are deleted with that object, or at
    /// once if it is not written. The inner result is that of `write`.
    pub async fn write_with<K: Resource<DynamicType = ()>>(
        &self,
        values: &SecretValues,
        write: impl Future<Output = kube::Result<K>>,
    ) -> Result<kube::Result<K>> {
        let store = self.secrets();
        let written = match store.create(values, None).await {
            Ok(()) => Ok(write.await),
            Err(error) => Err(error),
        };
        if let Some(owner) = written.iter().flatten().find_map(|object| object.owner_ref(&())) {
            for reference in values.keys() {
                store.add_owner(&reference.name, &owner).await?;
            }
        } else if let Err(error) = store.delete(values).await {
            eprintln!("note: a Secret may be left behind: {error}");
        }
        Ok(written?)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kube::api::PostParams;
    use netsplit_spec::crd;
    use parking_lot::Mutex;
    use serde_json::json;

    use super::{super::mock, *};

    #[test]
    fn a_stored_value_keeps_its_reference() {
        let document = |token: &str| json!({ "auth": "me:same", "env": { "API_TOKEN": token } });
        let hide = |token, known: &SecretValues| {
            hidden(&document(token), "net", &SecretFields::default(), known).unwrap()
        };
        let (first, known) = hide("old", &SecretValues::new());
        let (second, new) = hide("new", &known);
        assert_eq!(first["auth"], second["auth"]);
        assert_eq!(Vec::from_iter(new.into_values()), ["new"]);
    }

    #[tokio::test]
    async fn a_secret_belongs_to_its_object_or_is_deleted() {
        for (is_accepted, last) in [(true, "PATCH"), (false, "DELETE")] {
            let methods = Arc::new(Mutex::new(Vec::new()));
            let seen = Arc::clone(&methods);
            let cluster = mock::cluster(move |method, uri, _| {
                seen.lock().push(method.to_owned());
                if uri.contains("/chains") && !is_accepted {
                    return mock::failure(409, "AlreadyExists");
                }
                mock::ok(&json!({ "metadata": { "name": "mine", "uid": "1" }, "spec": {} }))
            });
            let object: crd::Chain = serde_json::from_value(json!({ "metadata": {}, "spec": {} })).unwrap();
            let values = [(SecretRef::generated("mine", 1), "hidden".to_owned())].into();
            let (chains, params) = (cluster.chains(), PostParams::default());
            let written = cluster.write_with(&values, chains.create(&params, &object)).await.unwrap();
            assert_eq!(written.is_ok(), is_accepted);
            assert_eq!(*methods.lock(), ["POST", "POST", last]);
        }
    }
}
