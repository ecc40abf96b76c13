//! Makes a listener the first process of a container. See [`netsplit_shim_protocol::interposition`].
//!
//! As an ancestor of the node's processes, with the same user, it needs no capability to inspect them.

use std::path::Path;

use k8s_openapi::{
    api::core::v1::{Container, EnvVar, EnvVarSource, ResourceFieldSelector},
    apimachinery::pkg::api::resource::Quantity,
};
use netsplit_interposer::Config;
use netsplit_shim_protocol::interposition::{FLAG, Interposition, MEMORY_VARIABLE, STATE};

use crate::config::{KubernetesConfig, NODE_FOLDER, SHIM_FOLDER, SHIM_PROGRAM, SIDECAR_PREFIX};

/// Changes the container of a node or a sidecar, so that a listener starts its command.
pub(super) fn interpose(container: &mut Container, config: &KubernetesConfig, interposition: Interposition) {
    let name = container.name.strip_prefix(SIDECAR_PREFIX).unwrap_or(&container.name);
    // The listener keeps deleted files as hard links, so its state has to be on the node's volume.
    let folder = Path::new(NODE_FOLDER);
    let volume = if config.own_image.is_some() { folder.to_owned() } else { folder.join("data") };
    let listener = Config {
        is_container: true,
        owner: container.command.iter().flatten().map(Into::into).collect(),
        ..interposition.config(Path::new(SHIM_FOLDER), name, &volume, volume.join(STATE))
    };
    let mut command = vec![format!("{SHIM_FOLDER}/{SHIM_PROGRAM}"), FLAG.to_owned()];
    command.extend(listener.to_args().iter().map(|word| word.to_string_lossy().into_owned()));
    container.command = Some(command);
    container.env.get_or_insert_default().push(memory_limit());
}

/// Returns the variable by which the listener sizes its undo log. The kubelet fills it in, because a LimitRange
/// can add a limit that the Testnet does not show.
fn memory_limit() -> EnvVar {
    let limit = ResourceFieldSelector {
        resource: "limits.memory".to_owned(),
        divisor: Some(Quantity("1".to_owned())),
        container_name: None,
    };
    EnvVar {
        name: MEMORY_VARIABLE.to_owned(),
        value_from: Some(EnvVarSource { resource_field_ref: Some(limit), ..EnvVarSource::default() }),
        ..EnvVar::default()
    }
}
