//! Adds a container for each sidecar that has its own image. `netsplit_container::sidecars` runs in it.
//!
//! They are ordinary containers, which every supported kubelet restarts when an upgrade changes their image.

use k8s_openapi::api::core::v1::{Container, EnvVar, PodTemplateSpec};
use netsplit_shim_protocol::launch::{CONTAINERS_VARIABLE, SIDECAR_FLAG};

use super::{LIMITED, NONROOT};
use crate::config::{NODE_CONTAINER, SHIM_FOLDER, SHIM_PROGRAM, sidecar_container};

const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

/// Adds the containers to a pod that has only the node's. `images` has each sidecar's name and image.
pub(super) fn with_sidecar_containers(
    mut pod: PodTemplateSpec,
    images: &[(String, String)],
) -> PodTemplateSpec {
    let spec = pod.spec.get_or_insert_default();
    let Some(mut node) = spec.containers.pop_if(|_| !images.is_empty()) else { return pod };
    // The kernel shows a process's descriptors only to processes with the same user and group.
    let security = node.security_context.get_or_insert_default();
    security.run_as_non_root = Some(*security.run_as_user.get_or_insert(NONROOT) > 0);
    security.run_as_group = Some(NONROOT);
    node.env.get_or_insert_default().push(EnvVar {
        name: CONTAINERS_VARIABLE.to_owned(),
        value: Some(format!("{SHIM_FOLDER}/sidecars")),
        ..EnvVar::default()
    });
    spec.share_process_namespace = Some(true);
    // The kubelet pulls the images in this order, so the node does not count as running during a pull.
    spec.containers.extend(images.iter().map(|(name, image)| container(&node, name, image)));
    spec.containers.push(node);
    let annotations = pod.metadata.get_or_insert_default().annotations.get_or_insert_default();
    annotations.insert(DEFAULT_CONTAINER.to_owned(), NODE_CONTAINER.to_owned());
    pod
}

fn container(node: &Container, name: &str, image: &str) -> Container {
    // Devices remain with the node.
    let mut resources = node.resources.clone().unwrap_or_default();
    for amounts in resources.limits.iter_mut().chain(&mut resources.requests) {
        amounts.retain(|resource, _| LIMITED.contains(&resource.as_str()));
    }
    Container {
        name: sidecar_container(name),
        image: Some(image.to_owned()),
        command: Some(vec![format!("{SHIM_FOLDER}/{SHIM_PROGRAM}")]),
        args: Some(vec![SIDECAR_FLAG.to_owned(), name.to_owned()]),
        ports: None,
        readiness_probe: None,
        resources: Some(resources),
        ..node.clone()
    }
}
