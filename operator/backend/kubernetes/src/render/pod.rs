//! Renders the pod of a node. The link agent starts first and installs the shim, which then starts the node.
//! Files that come in parts are joined before either starts.

mod joining;
mod listeners;
mod own_image;
mod setup;
mod sidecars;

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{
        Capabilities, ConfigMapProjection, ConfigMapVolumeSource, Container, ContainerPort,
        EmptyDirVolumeSource, EnvVar, EnvVarSource, HTTPGetAction, KeyToPath, LocalObjectReference,
        ObjectFieldSelector, PodSecurityContext, PodSpec, PodTemplateSpec, Probe, ProjectedVolumeSource,
        ResourceRequirements, SeccompProfile, SecretKeySelector, SecretVolumeSource, SecurityContext,
        ServiceAccountTokenProjection, Volume, VolumeMount, VolumeProjection,
    },
    apimachinery::pkg::{
        api::resource::Quantity,
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};
use netsplit_spec::crd::SecretRef;

use self::joining::Joining;
pub use self::setup::{pull_pod, setup_pod};
use super::{
    GroupFiles,
    files::{CA_KEY, PartNames},
    labels, selector,
};
use crate::config::{
    AGENT_CONTAINER, AGENT_PORT, GroupSpec, KubernetesConfig, NODE_CONTAINER, NODE_FOLDER, SHIM_FOLDER,
    SHIM_PROGRAM, SHIM_SOCKET, TOKEN_AUDIENCE,
};
use crate::outdated::FILES;

pub(super) const DATA_VOLUME: &str = "data";
const SHARED_VOLUME: &str = "shared";
const OWN_VOLUME: &str = "own";
const TABLES_VOLUME: &str = "tables";
const SHIM_VOLUME: &str = "keeper";
const TABLES_FOLDER: &str = "/var/run/netsplit";
const CA_FILE: &str = "ca.pem";
const TOKEN_FILE: &str = "token";
/// The user `nonroot` of distroless and many other images.
const NONROOT: i64 = 65_532;
/// The token's lifetime, which is the shortest that Kubernetes allows. The kubelet replaces the token well
/// before it expires.
const TOKEN_SECONDS: i64 = 600;
/// A node's default resource requests. Without load, a node was measured to use 5m to 25m of a processor,
/// depending on the block rate, and 31 MiB of memory, which grows with its store. A node without requests
/// would be the first to be slowed down and evicted.
const NODE_REQUESTS: [(&str, &str); 2] = [("cpu", "25m"), ("memory", "64Mi")];
/// The resources for which a quota may require a limit in every container.
const LIMITED: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
/// The time that a terminated node has to sync its store.
const GRACE_SECONDS: i64 = 10;
/// The timeout of the startup probe. The agent delays a negative answer by up to 8 s, so that a node starts
/// as soon as it may.
const STARTUP_TIMEOUT_SECONDS: i32 = 10;
/// The time allowed for starting the container and reaching the operator, in addition to a whole fault lease.
const STARTUP_SLACK_SECONDS: u64 = 120;

pub(super) fn template(
    config: &KubernetesConfig,
    group: &GroupSpec,
    files: &GroupFiles<'_>,
    parts: &PartNames,
) -> PodTemplateSpec {
    let pod = without_sidecars(config, group, files, parts);
    let mut pod = sidecars::with_sidecar_containers(pod, &files.sidecar_images);
    if let Some(interposition) = files.interposition {
        for container in pod.spec.iter_mut().flat_map(|spec| &mut spec.containers) {
            listeners::interpose(container, config, interposition);
        }
    }
    pod
}

fn without_sidecars(
    config: &KubernetesConfig,
    group: &GroupSpec,
    files: &GroupFiles<'_>,
    parts: &PartNames,
) -> PodTemplateSpec {
    let PodTemplateSpec { metadata, spec } = group.pod.clone();
    let (metadata, mut spec) = (metadata.unwrap_or_default(), spec.unwrap_or_default());
    let mut all_labels = metadata.labels.unwrap_or_default();
    all_labels.extend(labels(config, Some(group)));
    let mut annotations = metadata.annotations.unwrap_or_default();
    annotations.insert(FILES.to_owned(), files.digest.clone());
    annotations.extend(config.ports_of(group).annotations());
    let pull_secret = |name: &String| LocalObjectReference { name: name.clone() };
    let mut pull_secrets: Vec<_> = config.images.pull_secrets.iter().map(pull_secret).collect();
    for secret in spec.image_pull_secrets.take().into_iter().flatten() {
        // The API server refuses duplicate names.
        if !pull_secrets.contains(&secret) {
            pull_secrets.push(secret);
        }
    }
    for spread in spec.topology_spread_constraints.iter_mut().flatten() {
        // Without a selector the constraint would apply to no pod.
        spread.label_selector.get_or_insert_with(|| LabelSelector {
            match_labels: Some(selector(config, None)),
            ..LabelSelector::default()
        });
    }
    let mut volumes = volumes(config, group);
    let mut first = Vec::new();
    for joining in Joining::all(parts) {
        joining.replace_volume(&mut volumes);
        first.push(joining.container(config, group));
    }
    first.extend(files.has_patches.then(|| own_image::patcher(config, group)));
    first.extend(config.faults.then(|| agent(config, group, files)));
    let mut node = node(config, group, files);
    if config.own_image.is_some() {
        node = own_image::adapt(node, config, group, files);
        volumes.extend(own_image::volumes(config));
        first.extend((!config.faults).then(|| own_image::installer(config, group)));
    } else if files.program.is_empty() {
        node = own_image::with_sidecars(node, config);
        volumes.extend(own_image::launcher_volume(config));
        first.extend((!config.faults).then(|| own_image::installer(config, group)));
    }
    let shutdown_seconds = files.shutdown_limit.map_or(0, |limit| limit.as_secs() as i64);
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(all_labels),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            init_containers: (!first.is_empty()).then_some(first),
            containers: vec![node],
            volumes: Some(volumes),
            // An empty list would change the template, and replace all pods.
            image_pull_secrets: (!pull_secrets.is_empty()).then_some(pull_secrets),
            security_context: Some(PodSecurityContext {
                // The node and the agent are in this group, which may read the node's files and open its
                // admin socket.
                fs_group: Some(NONROOT),
                // By default, each mount opens all files of a volume to that group, and some nodes refuse a
                // key that is not private. The built-in node keeps no key on its volume.
                fs_group_change_policy: (config.own_image.is_some() && config.storage.is_some())
                    .then(|| "OnRootMismatch".to_owned()),
                seccomp_profile: Some(seccomp()),
                ..PodSecurityContext::default()
            }),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            termination_grace_period_seconds: Some(GRACE_SECONDS.max(shutdown_seconds)),
            ..spec
        }),
    }
}

fn volumes(config: &KubernetesConfig, group: &GroupSpec) -> Vec<Volume> {
    let mut volumes = vec![
        Volume {
            name: SHARED_VOLUME.to_owned(),
            config_map: Some(ConfigMapVolumeSource {
                name: config.testnet.clone(),
                default_mode: Some(0o444),
                ..ConfigMapVolumeSource::default()
            }),
            ..Volume::default()
        },
        Volume {
            name: OWN_VOLUME.to_owned(),
            secret: Some(SecretVolumeSource {
                secret_name: Some(config.set_name(&group.name)),
                default_mode: Some(0o440),
                ..SecretVolumeSource::default()
            }),
            ..Volume::default()
        },
    ];
    if config.storage.is_none() {
        volumes.push(Volume {
            name: DATA_VOLUME.to_owned(),
            empty_dir: Some(EmptyDirVolumeSource::default()),
            ..Volume::default()
        });
    }
    if config.faults {
        volumes.push(Volume {
            name: SHIM_VOLUME.to_owned(),
            empty_dir: Some(EmptyDirVolumeSource::default()),
            ..Volume::default()
        });
        volumes.push(Volume {
            name: TABLES_VOLUME.to_owned(),
            projected: Some(ProjectedVolumeSource {
                default_mode: Some(0o400),
                sources: Some(vec![
                    VolumeProjection {
                        service_account_token: Some(ServiceAccountTokenProjection {
                            audience: Some(TOKEN_AUDIENCE.to_owned()),
                            expiration_seconds: Some(TOKEN_SECONDS),
                            path: TOKEN_FILE.to_owned(),
                            ..ServiceAccountTokenProjection::default()
                        }),
                        ..VolumeProjection::default()
                    },
                    VolumeProjection {
                        config_map: Some(ConfigMapProjection {
                            name: config.testnet.clone(),
                            items: Some(vec![KeyToPath {
                                key: CA_KEY.to_owned(),
                                path: CA_FILE.to_owned(),
                                ..KeyToPath::default()
                            }]),
                            optional: None,
                        }),
                        ..VolumeProjection::default()
                    },
                ]),
                ..ProjectedVolumeSource::default()
            }),
            ..Volume::default()
        });
    }
    volumes
}

fn node(config: &KubernetesConfig, group: &GroupSpec, files: &GroupFiles<'_>) -> Container {
    let mount = |volume: &str, path: String| VolumeMount {
        name: volume.to_owned(),
        mount_path: path,
        ..VolumeMount::default()
    };
    let at = |path: &std::path::Path| format!("{NODE_FOLDER}/{}", path.display());
    let shared = files.shared.iter().map(|(path, key)| VolumeMount {
        sub_path: Some(key.clone()),
        read_only: Some(true),
        ..mount(SHARED_VOLUME, at(path))
    });
    // A pod mounts only its own entries of the group's Secret.
    let own = files.own.iter().map(|(path, key)| VolumeMount {
        sub_path_expr: Some(format!("$(POD_NAME).{key}")),
        read_only: Some(true),
        ..mount(OWN_VOLUME, at(path))
    });
    let port = |(name, protocol, port): (String, &str, u16)| ContainerPort {
        name: Some(name),
        protocol: Some(protocol.to_owned()),
        container_port: port.into(),
        ..ContainerPort::default()
    };
    let environment = files.environment.iter().map(|(name, value)| variable(name, value));
    let shim = config.faults.then(|| mount(SHIM_VOLUME, SHIM_FOLDER.to_owned()));
    Container {
        name: NODE_CONTAINER.to_owned(),
        image: Some(config.image_of(group).to_owned()),
        image_pull_policy: Some(config.images.pull_policy.clone()),
        // Without a shim the program is the image's entry point.
        command: if config.faults {
            Some(shim_command(files.program))
        } else {
            group.program.clone().map(|program| vec![program])
        },
        args: Some(files.args.to_vec()),
        working_dir: Some(NODE_FOLDER.to_owned()),
        env: Some([field("POD_NAME", "metadata.name")].into_iter().chain(environment).collect()),
        ports: Some(config.ports_of(group).listed().into_iter().map(port).collect()),
        volume_mounts: Some(
            shared
                .chain(own)
                .chain([mount(DATA_VOLUME, format!("{NODE_FOLDER}/data"))])
                .chain(shim)
                .collect(),
        ),
        readiness_probe: Some(Probe {
            http_get: Some(get("/ready", config.ports_of(group).http)),
            period_seconds: Some(1),
            timeout_seconds: Some(2),
            failure_threshold: Some(3),
            ..Probe::default()
        }),
        resources: Some(node_resources(&group.resources)),
        security_context: Some(restricted()),
        ..Container::default()
    }
}

fn node_resources(configured: &ResourceRequirements) -> ResourceRequirements {
    let mut resources = configured.clone();
    // For a resource with a limit and no request, Kubernetes requests the limit.
    let is_limited = |name: &str| configured.limits.as_ref().is_some_and(|limits| limits.contains_key(name));
    let requests = resources.requests.get_or_insert_default();
    for (name, least) in NODE_REQUESTS.into_iter().filter(|(name, _)| !is_limited(name)) {
        requests.entry(name.to_owned()).or_insert_with(|| Quantity(least.to_owned()));
    }
    resources
}

/// Returns the command that runs the node under the shim. The kubelet restarts a container when its first
/// process exits, so the shim keeps running in order to let faults stop the node.
fn shim_command(program: &str) -> Vec<String> {
    let shim = format!("{SHIM_FOLDER}/{SHIM_PROGRAM}");
    let socket = format!("{SHIM_FOLDER}/{SHIM_SOCKET}");
    [&shim, "--socket", &socket, "--", program].map(str::to_owned).to_vec()
}

/// Builds the agent's container. It is a Kubernetes sidecar, which starts before the node and runs alongside
/// it.
fn agent(config: &KubernetesConfig, group: &GroupSpec, files: &GroupFiles<'_>) -> Container {
    let text = |text: &str| text.to_owned();
    let admin = files.admin_socket.map(|socket| [text("--admin"), socket.display().to_string()]);
    let args = [
        text(crate::agent::COMMAND),
        text("--tables"),
        format!("{}:{}", config.tables.service_dns, config.tables.port),
        text("--ca"),
        format!("{TABLES_FOLDER}/{CA_FILE}"),
        text("--token"),
        format!("{TABLES_FOLDER}/{TOKEN_FILE}"),
        text("--peer-port"),
        config.ports_of(group).peer.to_string(),
        text("--keeper"),
        text(SHIM_FOLDER),
        text("--fault-lease-ms"),
        config.fault_lease.as_millis().to_string(),
        text("--ip-family"),
        config.addresses.family().to_string(),
    ];
    Container {
        name: AGENT_CONTAINER.to_owned(),
        image: Some(config.images.agent.clone()),
        image_pull_policy: Some(config.images.pull_policy.clone()),
        restart_policy: Some("Always".to_owned()),
        args: Some(
            args.into_iter()
                .chain(admin.into_iter().flatten())
                .chain(files.interposition.map(|_| text("--listeners")))
                .chain(config.own_image.as_ref().map(|_| text("--spare-no-port")))
                .collect(),
        ),
        env: Some(vec![
            field("POD_NAME", "metadata.name"),
            field("POD_UID", "metadata.uid"),
            field("POD_IPS", "status.podIPs"),
        ]),
        volume_mounts: Some(vec![
            VolumeMount {
                name: TABLES_VOLUME.to_owned(),
                mount_path: TABLES_FOLDER.to_owned(),
                read_only: Some(true),
                ..VolumeMount::default()
            },
            VolumeMount {
                name: SHIM_VOLUME.to_owned(),
                mount_path: SHIM_FOLDER.to_owned(),
                ..VolumeMount::default()
            },
        ]),
        // The node's container starts when this probe has succeeded.
        startup_probe: Some(Probe {
            http_get: Some(get("/startup", AGENT_PORT)),
            period_seconds: Some(1),
            timeout_seconds: Some(STARTUP_TIMEOUT_SECONDS),
            failure_threshold: i32::try_from(config.fault_lease.as_secs() + STARTUP_SLACK_SECONDS).ok(),
            ..Probe::default()
        }),
        resources: Some(helper_resources(config, group)),
        // Only root has effective capabilities.
        security_context: Some(SecurityContext { run_as_user: Some(0), ..confined(&["NET_ADMIN"]) }),
        ..Container::default()
    }
}

/// Returns the resources of a helper container in the node's pod.
fn helper_resources(config: &KubernetesConfig, group: &GroupSpec) -> ResourceRequirements {
    // A quota on limits refuses a pod if any container has none, so this one gets the node's limits, except
    // for devices.
    let limits = group.resources.limits.iter().flatten().filter(|(name, _)| LIMITED.contains(&name.as_str()));
    let limits: BTreeMap<_, _> = limits.map(|(name, most)| (name.clone(), most.clone())).collect();
    ResourceRequirements {
        requests: Some(config.agent_requests.iter().map(quantity).collect()),
        limits: (!limits.is_empty()).then_some(limits),
        ..ResourceRequirements::default()
    }
}

/// Returns a security context that satisfies the restricted Pod Security Standard.
fn restricted() -> SecurityContext {
    SecurityContext {
        run_as_non_root: Some(true),
        run_as_user: Some(NONROOT),
        run_as_group: Some(NONROOT),
        ..confined(&[])
    }
}

fn quantity((resource, quantity): (&String, &String)) -> (String, Quantity) {
    (resource.clone(), Quantity(quantity.clone()))
}

fn confined(capabilities: &[&str]) -> SecurityContext {
    let add: Vec<String> = capabilities.iter().map(|name| (*name).to_owned()).collect();
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".to_owned()]),
            add: (!add.is_empty()).then_some(add),
        }),
        seccomp_profile: Some(seccomp()),
        ..SecurityContext::default()
    }
}

fn seccomp() -> SeccompProfile {
    SeccompProfile { type_: "RuntimeDefault".to_owned(), localhost_profile: None }
}

fn get(path: &str, port: u16) -> HTTPGetAction {
    HTTPGetAction {
        path: Some(path.to_owned()),
        port: IntOrString::Int(port.into()),
        ..HTTPGetAction::default()
    }
}

/// Returns a variable whose value the kubelet reads from a Secret if it is a reference.
fn variable(name: &str, value: &str) -> EnvVar {
    let source = SecretRef::parse(value).map(|SecretRef { name, key }| EnvVarSource {
        secret_key_ref: Some(SecretKeySelector { name, key, optional: None }),
        ..EnvVarSource::default()
    });
    EnvVar { name: name.to_owned(), value: source.is_none().then(|| value.to_owned()), value_from: source }
}

fn field(name: &str, path: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector { field_path: path.to_owned(), api_version: None }),
            ..EnvVarSource::default()
        }),
        ..EnvVar::default()
    }
}
