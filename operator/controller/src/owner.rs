//! Finds the owner of the operator's own objects. The owner is the operator's Deployment, which is deleted
//! when the operator is uninstalled, and not before.

use k8s_openapi::{api::apps::v1::Deployment, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{Api, Client, Resource as _};

/// Returns a reference to the operator's Deployment. Returns `None` if it cannot be read, or if there is none
/// because the operator runs outside the cluster.
pub async fn find(client: &Client, namespace: &str, deployment: Option<&str>) -> Option<OwnerReference> {
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), namespace);
    match deployments.get(deployment?).await {
        Ok(found) => found.controller_owner_ref(&()),
        Err(error) => {
            tracing::warn!(%error, "cannot read this operator's Deployment: its certificate and its Lease will outlive it");
            None
        }
    }
}
