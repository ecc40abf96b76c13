//! Lists and deletes objects of any kind by their metadata.
//!
//! The kind is a value here, and not a type parameter as in [`Api`]. Each request and the parser of its
//! response are therefore compiled once, instead of once for every kind.

use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, Secret, Service},
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client, Resource,
    api::{ApiResource, DeleteParams, DynamicObject, ListParams, Preconditions},
};
use netsplit_backend::BackendError;

use crate::apply::api_error;

/// The number of objects per page of a listing. A namespace may have very many unrelated pods.
const PAGE: u32 = 500;

/// The objects of one kind in one namespace.
pub(crate) struct MetadataApi {
    pub kind: String,
    api: Api<DynamicObject>,
}

impl MetadataApi {
    pub fn new<K>(client: &Client, namespace: &str) -> Self
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        let resource = ApiResource::erase::<K>(&());
        Self { api: Api::namespaced_with(client.clone(), namespace, &resource), kind: resource.kind }
    }

    /// Returns the kind and the namespace of `api`, which must have a namespace.
    pub fn of<K>(api: &Api<K>) -> Self
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone,
    {
        Self::new::<K>(&api.clone().into_client(), api.namespace().unwrap_or_default())
    }

    /// Returns the kinds that are applied for a testnet, in the order in which they are deleted.
    pub fn of_testnet(client: &Client, namespace: &str) -> [Self; 5] {
        [
            Self::new::<PodDisruptionBudget>(client, namespace),
            Self::new::<StatefulSet>(client, namespace),
            Self::new::<Secret>(client, namespace),
            Self::new::<Service>(client, namespace),
            Self::new::<ConfigMap>(client, namespace),
        ]
    }

    /// Returns the object with this name, if it exists. This needs only the permission to list.
    pub async fn find(&self, name: &str) -> Result<Option<ObjectMeta>, BackendError> {
        let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
        let found = self.api.list_metadata(&by_name).await;
        let found = found.map_err(|error| api_error(format!("look up the {} {name}", self.kind), error))?;
        Ok(found.items.into_iter().next().map(|object| object.metadata))
    }

    /// Returns all matching objects, which it reads page by page.
    pub async fn list(&self, which: ListParams) -> Result<Vec<ObjectMeta>, BackendError> {
        let mut all = Vec::new();
        let mut page = which.limit(PAGE);
        loop {
            let found = self.api.list_metadata(&page).await;
            let found = found.map_err(|error| api_error(format!("list every {}", self.kind), error))?;
            all.extend(found.items.into_iter().map(|object| object.metadata));
            match found.metadata.continue_.filter(|more| !more.is_empty()) {
                Some(more) => page = page.continue_token(&more),
                None => return Ok(all),
            }
        }
    }

    /// Deletes an object. Succeeds if it does not exist any more or was replaced by another one.
    pub async fn delete(&self, name: &str, params: &DeleteParams) -> Result<(), BackendError> {
        match self.api.delete(name, params).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            result => {
                result.map(drop).map_err(|error| api_error(format!("delete the {} {name}", self.kind), error))
            }
        }
    }

    /// Deletes the objects that match the selector and the predicate. Returns each as `Kind/name`.
    pub async fn delete_matching(
        &self,
        selector: &str,
        should_delete: impl Fn(&ObjectMeta) -> bool,
    ) -> Result<Vec<String>, BackendError> {
        let found = self.list(ListParams::default().labels(selector)).await?;
        let mut deleted = Vec::new();
        for meta in found.into_iter().filter(|meta| should_delete(meta)) {
            let name = meta.name.unwrap_or_default();
            // The UID protects another object that has replaced this one in the meantime.
            let uid = Some(meta.uid.unwrap_or_default());
            let params =
                DeleteParams::background().preconditions(Preconditions { uid, ..Preconditions::default() });
            self.delete(&name, &params).await?;
            deleted.push(format!("{}/{name}", self.kind));
        }
        Ok(deleted)
    }
}
