//! Renders the pod of a setup ceremony. A container of our own image leads the ceremony, and one container for
//! each of the commands' images runs those commands. The pods that pull images ahead of it are placed in the same
//! way.

use std::collections::BTreeSet;

use k8s_openapi::{
    api::core::v1::{
        Affinity, Container, LocalObjectReference, Pod, PodSecurityContext, PodSpec, Probe, SecurityContext,
        TCPSocketAction, TopologySpreadConstraint,
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};

use super::{
    DATA_VOLUME, NONROOT, SHIM_VOLUME, field, helper_resources,
    joining::volume_of_secrets,
    own_image::{TMP_VOLUME, empty, installer, mount},
    restricted, seccomp,
};
use crate::{
    config::{
        AGENT_PORT, APP_LABEL, GroupSpec, KubernetesConfig, MANAGER, SETUP_LABEL, SHIM_FOLDER, SHIM_PROGRAM,
    },
    genesis::GENESIS_LABEL,
    setup::{CONTAINER, FINGERPRINT, Job, in_pod},
};

const APP: &str = "netsplit-setup";
const JOB_VOLUME: &str = "job";

/// Builds the pod, which may run on the same machines as the first validator. `secrets` contain the job.
pub fn setup_pod(config: &KubernetesConfig, name: &str, job: &Job<'_>, secrets: &[String]) -> Pod {
    let group = config.setup_group().cloned().unwrap_or_default();
    let (mut metadata, mut spec) = before_nodes(config, &group, name, SETUP_LABEL);
    metadata.annotations.get_or_insert_default().insert(FINGERPRINT.to_owned(), job.fingerprint.to_owned());
    let of_job = volume_of_secrets(JOB_VOLUME.to_owned(), secrets);
    spec.volumes.get_or_insert_default().extend([empty(DATA_VOLUME), empty(TMP_VOLUME), of_job]);
    spec.containers = containers(config, &group, job);
    Pod { metadata, spec: Some(spec), status: None }
}

/// Builds a pod that makes one of a group's machines pull these images, and then exits.
pub fn pull_pod(config: &KubernetesConfig, group: &GroupSpec, name: &str, images: &BTreeSet<&str>) -> Pod {
    let (metadata, mut spec) = before_nodes(config, group, name, GENESIS_LABEL);
    spec.containers.extend(images.iter().enumerate().map(|(number, image)| Container {
        name: format!("image-{number}"),
        image: Some((*image).to_owned()),
        command: Some(vec![format!("{SHIM_FOLDER}/{SHIM_PROGRAM}")]),
        args: Some(vec![netsplit_shim_protocol::setup::EXIT_FLAG.to_owned()]),
        working_dir: Some("/".to_owned()),
        security_context: Some(SecurityContext { run_as_user: Some(NONROOT), ..restricted() }),
        ..installer(config, group)
    }));
    // These pods are so small that they could all land on one machine.
    spec.topology_spread_constraints = Some(vec![TopologySpreadConstraint {
        label_selector: Some(LabelSelector {
            match_labels: metadata.labels.clone(),
            match_expressions: None,
        }),
        max_skew: 1,
        topology_key: "kubernetes.io/hostname".to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        ..TopologySpreadConstraint::default()
    }]);
    Pod { metadata, spec: Some(spec), status: None }
}

impl KubernetesConfig {
    /// Returns the group on whose machines the ceremony runs.
    pub(crate) fn setup_group(&self) -> Option<&GroupSpec> {
        self.groups.iter().find(|group| group.validates && group.count > 0)
    }
}

/// Returns a pod with the shim and no containers, which runs once on one of the group's machines. `label`
/// gets the testnet's name.
fn before_nodes(
    config: &KubernetesConfig,
    group: &GroupSpec,
    name: &str,
    label: &str,
) -> (ObjectMeta, PodSpec) {
    let like = group.pod.spec.clone().unwrap_or_default();
    let of_groups =
        config.groups.iter().filter_map(|group| group.pod.spec.as_ref()?.image_pull_secrets.clone());
    let pull_secrets: BTreeSet<String> =
        of_groups.flatten().map(|secret| secret.name).chain(config.images.pull_secrets.clone()).collect();
    let mut metadata = ObjectMeta {
        name: Some(name.to_owned()),
        owner_references: Some(vec![config.owner.clone()]),
        ..config.pod.metadata.clone().unwrap_or_default()
    };
    let labels = [(APP_LABEL, APP), ("app.kubernetes.io/managed-by", MANAGER), (label, &config.testnet)];
    metadata
        .labels
        .get_or_insert_default()
        .extend(labels.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let spec = PodSpec {
        init_containers: Some(vec![installer(config, group)]),
        volumes: Some(vec![empty(SHIM_VOLUME)]),
        restart_policy: Some("Never".to_owned()),
        termination_grace_period_seconds: Some(1),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        image_pull_secrets: Some(
            pull_secrets.into_iter().map(|name| LocalObjectReference { name }).collect(),
        ),
        security_context: Some(PodSecurityContext {
            fs_group: Some(NONROOT),
            seccomp_profile: Some(seccomp()),
            ..PodSecurityContext::default()
        }),
        service_account_name: like.service_account_name,
        node_selector: like.node_selector,
        tolerations: like.tolerations,
        priority_class_name: like.priority_class_name,
        // An affinity to the nodes' pods could never be met, because they wait for this pod.
        affinity: like
            .affinity
            .map(|all| Affinity { node_affinity: all.node_affinity, ..Affinity::default() }),
        ..PodSpec::default()
    };
    (metadata, spec)
}

fn containers(config: &KubernetesConfig, group: &GroupSpec, job: &Job<'_>) -> Vec<Container> {
    // All containers have the same user, so that each can read the private files of the others.
    let user = config.own_image.as_ref().and_then(|own| own.user).map_or(NONROOT, i64::from);
    let security =
        SecurityContext { run_as_user: Some(user), run_as_non_root: Some(user > 0), ..restricted() };
    let common = |image: &str, own_mount| Container {
        image: Some(image.to_owned()),
        image_pull_policy: Some(config.images.pull_policy.clone()),
        volume_mounts: Some(vec![
            mount(DATA_VOLUME, in_pod::WORK_FOLDER),
            mount(SHIM_VOLUME, SHIM_FOLDER),
            own_mount,
        ]),
        resources: Some(helper_resources(config, group)),
        ..Container::default()
    };
    let mut containers = vec![Container {
        name: CONTAINER.to_owned(),
        args: Some(vec![
            in_pod::COMMAND.to_owned(),
            "$(POD_IP)".to_owned(),
            job.max_result_bytes.to_string(),
        ]),
        env: Some(vec![field("POD_IP", "status.podIP")]),
        // The container listens once it has the result.
        readiness_probe: Some(Probe {
            tcp_socket: Some(TCPSocketAction { port: IntOrString::Int(AGENT_PORT.into()), host: None }),
            period_seconds: Some(1),
            ..Probe::default()
        }),
        security_context: Some(security.clone()),
        ..common(&config.images.agent, mount(JOB_VOLUME, in_pod::JOB_FOLDER))
    }];
    containers.extend(job.images.iter().enumerate().map(|(number, image)| Container {
        name: format!("commands-{number}"),
        command: Some(vec![format!("{SHIM_FOLDER}/{SHIM_PROGRAM}")]),
        args: Some(vec![netsplit_shim_protocol::setup::FLAG.to_owned(), in_pod::socket(number)]),
        // The image's own working directory may be closed to this user.
        working_dir: Some(in_pod::WORK_FOLDER.to_owned()),
        security_context: Some(SecurityContext { read_only_root_filesystem: None, ..security.clone() }),
        ..common(image, mount(TMP_VOLUME, "/tmp"))
    }));
    containers
}
