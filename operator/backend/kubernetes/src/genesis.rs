//! The objects behind a testnet's genesis time: the pods that pull its images first, and the ConfigMap that
//! keeps the time.
//!
//! The nodes' own pods cannot pull first, because their files contain the time. The Testnet's status cannot keep
//! the time, because a restore from a backup drops it.

use std::collections::BTreeSet;

use k8s_openapi::{
    api::core::v1::{ConfigMap, ContainerStatus, Pod},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Api, Client, ResourceExt as _, api::ListParams};
use netsplit_backend::BackendError;

use crate::{
    KubernetesConfig, Objects, Trouble,
    apply::{api_error, delete_ours, put},
    metadata::MetadataApi,
    render::pull_pod,
    setup::{create, suffix},
};

/// The label of all these objects. Its value is the testnet's name.
pub(crate) const GENESIS_LABEL: &str = "netsplit.dev/genesis-of";
const ENTRY: &str = "genesis";

#[derive(Debug, PartialEq, Eq)]
pub enum Pulls {
    /// Some pods have not been created.
    Absent,
    Running,
    Blocked(Trouble),
    Finished,
}

#[derive(Debug)]
pub struct GenesisObjects {
    pods: Api<Pod>,
    maps: Api<ConfigMap>,
    owner: OwnerReference,
    /// The start of the pods' names.
    prefix: String,
}

impl GenesisObjects {
    /// `inputs` are the texts from which the testnet is built. If they change, the images are pulled again.
    pub fn new(client: &Client, namespace: &str, owner: &OwnerReference, inputs: &[&str]) -> Self {
        Self {
            pods: Api::namespaced(client.clone(), namespace),
            maps: Api::namespaced(client.clone(), namespace),
            owner: owner.clone(),
            prefix: format!("{}-pull-{}-", owner.name, suffix(owner, inputs)),
        }
    }

    pub fn selector(&self) -> String {
        format!("{GENESIS_LABEL}={}", self.owner.name)
    }

    fn map_name(&self) -> String {
        format!("{}.genesis-{}", self.owner.name, suffix(&self.owner, &[]))
    }

    /// Returns the stored text. If the testnet has none of its own, this takes the newest one without an owner,
    /// as after a restore from a backup.
    pub async fn load(&self) -> Result<Option<String>, BackendError> {
        let found = self.maps.list(&ListParams::default().labels(&self.selector())).await;
        let found = found.map_err(|error| api_error("look up the genesis time".to_owned(), error))?;
        let is_own = |map: &ConfigMap| map.name_any() == self.map_name();
        let maps = found.into_iter().filter(|map| is_own(map) || map.owner_references().is_empty());
        Ok(maps
            .max_by_key(|map| (is_own(map), map.creation_timestamp()))
            .and_then(|map| map.data?.remove(ENTRY)))
    }

    pub async fn store(&self, text: String) -> Result<(), BackendError> {
        let metadata = ObjectMeta {
            name: Some(self.map_name()),
            labels: Some([(GENESIS_LABEL.to_owned(), self.owner.name.clone())].into()),
            owner_references: Some(vec![self.owner.clone()]),
            ..ObjectMeta::default()
        };
        let map =
            ConfigMap { metadata, data: Some([(ENTRY.to_owned(), text)].into()), ..ConfigMap::default() };
        put(&self.maps, &self.owner, &map).await.map(drop)
    }

    /// Returns the progress of the pulls for a testnet with this number of nodes.
    pub async fn pulls(&self, nodes: usize) -> Result<Pulls, BackendError> {
        let pods = self.current_pods().await?;
        let unfinished = || pods.iter().filter(|pod| !has_pulled(pod));
        Ok(match unfinished().find_map(trouble) {
            Some(trouble) => Pulls::Blocked(trouble),
            None if pods.len() < nodes => Pulls::Absent,
            None if unfinished().next().is_some() => Pulls::Running,
            None => Pulls::Finished,
        })
    }

    /// Creates one pod for each node, in place of those that had other inputs. Returns the reason if the API
    /// server refuses one.
    pub async fn start_pulls(
        &self,
        config: &KubernetesConfig,
        objects: &Objects,
        setup_images: &[&str],
    ) -> Result<Option<Trouble>, BackendError> {
        let existing: BTreeSet<String> = self.current_pods().await?.iter().map(Pod::name_any).collect();
        delete_ours(&MetadataApi::of(&self.pods), &self.owner, &self.selector(), &existing).await?;
        for (number, group) in config.groups.iter().enumerate() {
            let mut images = images_of(objects, &config.set_name(&group.name));
            images.remove(config.images.agent.as_str());
            if config.setup_group().is_some_and(|of_setup| of_setup.name == group.name) {
                images.extend(setup_images);
            }
            // A pod needs a container, even if the nodes run in netsplit's own image.
            if images.is_empty() {
                images.insert(&config.images.agent);
            }
            for ordinal in 0..group.count {
                let name = format!("{}{number}-{ordinal}", self.prefix);
                if !existing.contains(&name)
                    && let Some(trouble) =
                        create(&self.pods, &pull_pod(config, group, &name, &images)).await?
                {
                    return Ok(Some(trouble));
                }
            }
        }
        Ok(None)
    }

    pub async fn delete_pulls(&self) -> Result<(), BackendError> {
        delete_ours(&MetadataApi::of(&self.pods), &self.owner, &self.selector(), &BTreeSet::new())
            .await
            .map(drop)
    }

    async fn current_pods(&self) -> Result<Vec<Pod>, BackendError> {
        let found = self.pods.list(&ListParams::default().labels(&self.selector())).await;
        let found = found.map_err(|error| api_error("list the pods that pull images".to_owned(), error))?;
        Ok(found.into_iter().filter(|pod| pod.name_any().starts_with(&self.prefix)).collect())
    }
}

fn images_of<'a>(objects: &'a Objects, set: &str) -> BTreeSet<&'a str> {
    let sets = objects.stateful_sets.iter().filter(|one| one.name_any() == set);
    let pods = sets.filter_map(|set| set.spec.template.spec.as_ref());
    let containers = pods.flat_map(|pod| pod.init_containers.iter().flatten().chain(&pod.containers));
    containers.filter_map(|container| container.image.as_deref()).collect()
}

/// The pod's phase would not show this if a webhook has added a container that keeps running.
fn has_pulled(pod: &Pod) -> bool {
    let has_image = |container: &ContainerStatus| !container.image_id.is_empty();
    let containers = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    containers.is_some_and(|containers| containers.iter().all(has_image))
}

fn trouble(pod: &Pod) -> Option<Trouble> {
    if pod.status.as_ref()?.phase.as_deref() != Some("Failed") {
        return Trouble::of(pod);
    }
    let message =
        format!("pod {} has failed before it pulled the images: delete it to try again", pod.name_any());
    Some(Trouble { reason: "NotStarted", message })
}
