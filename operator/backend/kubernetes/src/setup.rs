//! Runs a testnet's setup ceremony in a pod, and stores its result in Secrets. The job and the result are opaque
//! bytes here.
//!
//! The pod reads its job from Secrets, and then offers the result until the operator has stored it. All state is
//! in the cluster, so another operator can continue after any request.

pub mod in_pod;
mod secrets;
mod stage;
mod transfer;

use std::{collections::BTreeSet, net::SocketAddr};

use k8s_openapi::{
    api::core::v1::{Pod, Secret},
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{
    Api, Client, ResourceExt as _,
    api::{ListParams, PostParams},
};
use netsplit_backend::BackendError;
use tokio::sync::Mutex;

pub use self::{secrets::Stored, stage::Stage};
use crate::{
    AGENT_PORT, KubernetesConfig, Trouble,
    apply::{api_error, delete_ours},
    config::SETUP_LABEL,
    metadata::MetadataApi,
    setup_pod,
};

/// The name of the container that leads the ceremony.
pub(crate) const CONTAINER: &str = "setup";
/// The annotation with the job's fingerprint, on the pod and on its result.
pub(crate) const FINGERPRINT: &str = "netsplit.dev/setup-fingerprint";

/// What the pod has to do.
#[allow(missing_debug_implementations, reason = "the bytes contain keys")]
pub struct Job<'a> {
    pub bytes: &'a [u8],
    /// The distinct images of the commands.
    pub images: &'a [&'a str],
    /// A text that identifies the job, and is stored with the result.
    pub fingerprint: &'a str,
    pub max_result_bytes: usize,
}

/// The ceremony of one testnet.
#[derive(Debug)]
pub struct Setup {
    pods: Api<Pod>,
    secrets: Api<Secret>,
    owner: OwnerReference,
    /// The name of the pod, with which the names of its Secrets begin.
    pod: String,
}

impl Setup {
    /// `inputs` are the texts from which the pod is built. If they change before a result is stored, a new pod
    /// replaces the old one.
    pub fn new(client: &Client, namespace: &str, owner: &OwnerReference, inputs: &[&str]) -> Self {
        Self {
            pods: Api::namespaced(client.clone(), namespace),
            secrets: Api::namespaced(client.clone(), namespace),
            owner: owner.clone(),
            pod: format!("{}-setup-{}", owner.name, suffix(owner, inputs)),
        }
    }

    pub fn pod_name(&self) -> &str {
        &self.pod
    }

    /// Returns the label selector of the ceremony's pod and Secrets.
    pub fn selector(&self) -> String {
        format!("{SETUP_LABEL}={}", self.owner.name)
    }

    /// Creates the pod, in place of any that had other inputs. Returns the reason if the API server refuses it.
    pub async fn start(
        &self,
        config: &KubernetesConfig,
        job: &Job<'_>,
    ) -> Result<Option<Trouble>, BackendError> {
        let secrets = self.write_job(job.bytes).await?;
        self.delete_all_except(&secrets.iter().chain([&self.pod]).cloned().collect()).await?;
        create(&self.pods, &setup_pod(config, &self.pod, job, &secrets)).await
    }

    /// Returns whether the ceremony has a result, or a pod that does not have to be replaced.
    pub async fn has_begun(&self) -> Result<bool, BackendError> {
        let has_pod = self.find_pod().await?.is_some_and(|pod| Stage::of(&pod) != Stage::Interrupted);
        Ok(has_pod || self.stored().await?.is_some())
    }

    async fn find_pod(&self) -> Result<Option<Pod>, BackendError> {
        let found = self.pods.list(&by_name(&self.pod)).await;
        Ok(found.map_err(|error| api_error(format!("look up the pod {}", self.pod), error))?.items.pop())
    }

    /// Looks at the pod, and stores its result if it has one. This must not be called once a result is
    /// [stored](Self::stored). `memory` is locked while the result is in memory.
    pub async fn advance(&self, max_bytes: usize, memory: &Mutex<()>) -> Result<Stage, BackendError> {
        let Some(pod) = &self.find_pod().await? else { return Ok(Stage::Absent) };
        let address = match Stage::of(pod) {
            Stage::Finished(address) => SocketAddr::new(address, AGENT_PORT),
            Stage::Interrupted => return self.delete_pod().await,
            stage => return Ok(stage),
        };
        let Some(key) = self.key().await? else { return self.delete_pod().await };
        match transfer::fetch(address, &key, max_bytes, memory).await {
            Ok((result, _lock)) => {
                let fingerprint = pod.annotations().get(FINGERPRINT).cloned().unwrap_or_default();
                self.write_result(&result, fingerprint).await?;
                Ok(Stage::Finished(address.ip()))
            }
            Err(error) => Ok(Stage::Blocked(Trouble {
                reason: "SetupUnreachable",
                message: format!(
                    "the operator cannot fetch the result of `setup` from pod {} ({error}): allow it to reach TCP \
                     port {AGENT_PORT} of that pod",
                    self.pod
                ),
            })),
        }
    }

    async fn delete_pod(&self) -> Result<Stage, BackendError> {
        delete_ours(&MetadataApi::of(&self.pods), &self.owner, &self.selector(), &BTreeSet::new()).await?;
        Ok(Stage::Interrupted)
    }

    /// Deletes the pod, its job, and the parts of results that were never completed.
    pub async fn clean_up(&self, stored: &Stored) -> Result<(), BackendError> {
        self.delete_all_except(&stored.secrets().collect()).await
    }

    async fn delete_all_except(&self, kept: &BTreeSet<String>) -> Result<(), BackendError> {
        delete_ours(&MetadataApi::of(&self.pods), &self.owner, &self.selector(), kept).await?;
        delete_ours(&MetadataApi::of(&self.secrets), &self.owner, &self.selector(), kept).await.map(drop)
    }
}

/// Returns the end of an object's name, which differs between owners and between inputs.
pub(crate) fn suffix(owner: &OwnerReference, inputs: &[&str]) -> String {
    blake3::hash(format!("{}{}", owner.uid, inputs.concat()).as_bytes()).to_hex()[..10].to_owned()
}

/// Creates a pod. Returns the reason if the API server refuses it.
pub(crate) async fn create(pods: &Api<Pod>, pod: &Pod) -> Result<Option<Trouble>, BackendError> {
    match pods.create(&PostParams::default(), pod).await {
        Ok(_) => Ok(None),
        Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
            Ok(Some(Trouble::refused(&pod.name_any(), &status.message)))
        }
        Err(error) => Err(api_error(format!("create the pod {}", pod.name_any()), error)),
    }
}

/// Selects one object in a list, because the operator has no permission to `get` pods or Secrets.
fn by_name(name: &str) -> ListParams {
    ListParams::default().fields(&format!("metadata.name={name}"))
}
