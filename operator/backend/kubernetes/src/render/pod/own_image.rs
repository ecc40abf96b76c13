//! Adapts the pod to a user's own image, which was not built for netsplit. The shim's program launches the
//! node, so the image needs no shell, and all pods of a group can share one template although their commands
//! differ.

use k8s_openapi::{
    api::core::v1::{
        Container, EmptyDirVolumeSource, Probe, SecurityContext, TCPSocketAction, Volume, VolumeMount,
    },
    apimachinery::pkg::util::intstr::IntOrString,
};
use netsplit_backend::LAUNCH_FILE;

use super::{
    DATA_VOLUME, GroupFiles, OWN_VOLUME, SHIM_VOLUME, confined, helper_resources, restricted, shim_command,
};
use crate::config::{GroupSpec, INSTALL_COMMAND, KubernetesConfig, NODE_FOLDER, SHIM_FOLDER, SHIM_PROGRAM};

pub(super) const TMP_VOLUME: &str = "tmp";
/// The mount path of the launch file. It is outside the node's folder, which belongs entirely to the node.
const LAUNCH_PATH: &str = "/netsplit-launch";

pub(super) fn mount(volume: &str, path: &str) -> VolumeMount {
    VolumeMount { name: volume.to_owned(), mount_path: path.to_owned(), ..VolumeMount::default() }
}

/// Turns the container of a built-in node into that of a launched one.
pub(super) fn adapt(
    node: Container,
    config: &KubernetesConfig,
    group: &GroupSpec,
    files: &GroupFiles<'_>,
) -> Container {
    let launch_file = files.own.iter().map(|(_, key)| VolumeMount {
        sub_path_expr: Some(format!("$(POD_NAME).{key}")),
        read_only: Some(true),
        ..mount(OWN_VOLUME, LAUNCH_PATH)
    });
    let folders =
        [mount(DATA_VOLUME, NODE_FOLDER), mount(TMP_VOLUME, "/tmp"), mount(SHIM_VOLUME, SHIM_FOLDER)];
    let listens = TCPSocketAction { port: IntOrString::Int(config.ports_of(group).api.into()), host: None };
    Container {
        command: Some(launcher_command(config)),
        args: Some(vec!["--launch".to_owned(), LAUNCH_PATH.to_owned()]),
        volume_mounts: Some(launch_file.chain(folders).collect()),
        readiness_probe: node.readiness_probe.map(|probe| Probe {
            http_get: None,
            tcp_socket: Some(listens),
            ..probe
        }),
        security_context: Some(SecurityContext {
            run_as_user: group.user.map(i64::from),
            run_as_non_root: group.user.filter(|user| *user > 0).map(|_| true),
            // The image may expect to write anywhere.
            read_only_root_filesystem: None,
            ..confined(&[])
        }),
        ..node
    }
}

/// Lets the launcher start a built-in node and its sidecars. The node keeps its files and its folders.
pub(super) fn with_sidecars(mut node: Container, config: &KubernetesConfig) -> Container {
    node.volume_mounts
        .get_or_insert_default()
        .extend((!config.faults).then(|| mount(SHIM_VOLUME, SHIM_FOLDER)));
    let args = vec!["--run".to_owned(), format!("{NODE_FOLDER}/{LAUNCH_FILE}")];
    Container { command: Some(launcher_command(config)), args: Some(args), ..node }
}

fn launcher_command(config: &KubernetesConfig) -> Vec<String> {
    let launcher = format!("{SHIM_FOLDER}/{SHIM_PROGRAM}");
    if config.faults { shim_command(&launcher) } else { vec![launcher] }
}

pub(super) fn empty(name: &str) -> Volume {
    Volume { name: name.to_owned(), empty_dir: Some(EmptyDirVolumeSource::default()), ..Volume::default() }
}

/// Returns the volume for the launcher, unless the pod has an agent and therefore has that volume already.
pub(super) fn launcher_volume(config: &KubernetesConfig) -> Option<Volume> {
    (!config.faults).then(|| empty(SHIM_VOLUME))
}

/// Returns the volumes that are needed in addition to those of a built-in node.
pub(super) fn volumes(config: &KubernetesConfig) -> impl Iterator<Item = Volume> {
    [empty(TMP_VOLUME)].into_iter().chain(launcher_volume(config))
}

/// Builds the init container that copies the launcher into a pod that has no agent to do so.
pub(super) fn installer(config: &KubernetesConfig, group: &GroupSpec) -> Container {
    Container {
        name: "install-launcher".to_owned(),
        image: Some(config.images.agent.clone()),
        image_pull_policy: Some(config.images.pull_policy.clone()),
        args: Some(vec![INSTALL_COMMAND.to_owned(), SHIM_FOLDER.to_owned()]),
        volume_mounts: Some(vec![mount(SHIM_VOLUME, SHIM_FOLDER)]),
        resources: Some(helper_resources(config, group)),
        security_context: Some(restricted()),
        ..Container::default()
    }
}

/// Builds the container of the [patcher](crate::patcher). It keeps running, because `init` runs again whenever
/// the node has lost its data.
pub(super) fn patcher(config: &KubernetesConfig, group: &GroupSpec) -> Container {
    Container {
        name: "patcher".to_owned(),
        args: Some(vec![crate::patcher::COMMAND.to_owned(), SHIM_FOLDER.to_owned()]),
        restart_policy: Some("Always".to_owned()),
        ..installer(config, group)
    }
}
