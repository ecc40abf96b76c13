//! Renders names and files to Kubernetes objects. Rendering is pure: the same input gives the same objects,
//! byte for byte.

mod budget;
mod files;
mod names;
mod pod;

use std::{collections::BTreeMap, path::Path, time::Duration};

use k8s_openapi::{
    api::{
        apps::v1::{
            StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
            StatefulSetUpdateStrategy,
        },
        core::v1::{
            ConfigMap, PersistentVolumeClaim, PersistentVolumeClaimSpec, Secret, Service, ServicePort,
            ServiceSpec, VolumeResourceRequirements,
        },
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::{
        api::resource::Quantity,
        apis::meta::v1::{LabelSelector, ObjectMeta},
    },
};
use kube::ResourceExt as _;
use netsplit_backend::{Interposition, NodeArtifacts, NodeFile};

pub(crate) use self::files::MAX_OBJECT;
pub(crate) use self::pod::pull_pod;
pub use self::pod::setup_pod;
use self::{
    files::PartNames,
    names::{check_names, key_of},
};
use super::{
    config::{APP, APP_LABEL, GROUP_LABEL, GroupSpec, KubernetesConfig, MANAGER, RULES_LABEL, TESTNET_LABEL},
    outdated,
    parts::Files,
};

/// The mode bit of files that all users may read. Only such files may be put into a ConfigMap.
const PUBLIC: u32 = 0o004;

/// Why the objects cannot be rendered. No request was sent to the API server.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum RenderError {
    #[error(
        "the name {name:?}, made of testnet and group, has {length} characters, but at most {limit} are allowed: shorten one of the two"
    )]
    NameTooLong { name: String, length: usize, limit: usize },
    #[error(
        "{name:?} is not a valid name of Kubernetes objects: use lower case letters, digits and -, starting with a letter"
    )]
    Name { name: String },
    #[error("node {node:?} has no files")]
    Missing { node: String },
    #[error("there are files for {node:?}, which is not a node of testnet {testnet:?}")]
    Unknown { node: String, testnet: String },
    #[error(
        "{node:?} and {other:?} are in the same group, but differ in {what}: a group has one pod template"
    )]
    Uneven { node: String, other: String, what: &'static str },
    #[error("the command of node {node:?} has no program")]
    NoProgram { node: String },
    #[error("the file {path:?} of node {node:?} cannot be a key of a Secret")]
    FileName { node: String, path: String },
    #[error(
        "the files of {whose} have {bytes} bytes, but at most {limit} are allowed: use fewer nodes in a group, or a topology with fewer neighbours"
    )]
    TooLarge { whose: String, bytes: usize, limit: usize },
}

/// All objects of a testnet, in the order in which they must be applied.
#[derive(Debug, Clone, PartialEq)]
pub struct Objects {
    pub service: Service,
    /// The ConfigMap with the files that all nodes share, such as the genesis, and with the certificate
    /// authority of the table server.
    pub config_map: ConfigMap,
    /// One Secret per group with the files of each of its nodes, plus the Secrets for the parts of files that
    /// are too large for one object.
    pub secrets: Vec<Secret>,
    /// The disruption budget for all validators together.
    pub budget: PodDisruptionBudget,
    /// One StatefulSet per group.
    pub stateful_sets: Vec<StatefulSet>,
}

/// The files of a group's nodes, by the object that contains them.
struct GroupFiles<'a> {
    /// Whether the launcher may apply patches, after `init` or after a `join`.
    has_patches: bool,
    /// The name and the image of each sidecar that has its own container.
    sidecar_images: Vec<(String, String)>,
    /// The path and key of each file in the ConfigMap.
    shared: Vec<(&'a Path, String)>,
    /// The path and key of each file in the group's Secret. The key does not include the pod's name.
    own: Vec<(&'a Path, String)>,
    /// The node's program. It is empty for nodes that the launcher starts.
    program: &'a str,
    args: &'a [String],
    environment: &'a [(String, String)],
    /// The path of the admin socket in the node's container. The agent finds it at the same path.
    admin_socket: Option<&'a Path>,
    /// What the listeners of the pod intercept, if it has any.
    interposition: Option<Interposition>,
    /// The time limit of a shutdown, if the chain has set a grace period.
    shutdown_limit: Option<Duration>,
    /// A digest that changes when a file changes.
    digest: String,
}

/// Renders the nodes' files to objects. `nodes` must have an entry for every node of the configuration.
pub fn render(config: &KubernetesConfig, nodes: &[NodeArtifacts]) -> Result<Objects, RenderError> {
    check_names(config)?;
    let by_name: BTreeMap<&str, &NodeArtifacts> =
        nodes.iter().map(|node| (node.node.as_str(), node)).collect();
    if let Some(node) = nodes.iter().find(|node| config.known(&node.node).is_err()) {
        return Err(RenderError::Unknown { node: node.node.clone(), testnet: config.testnet.clone() });
    }
    let all = config
        .node_names()
        .map(|name| by_name.get(name.as_str()).copied().ok_or(RenderError::Missing { node: name }))
        .collect::<Result<Vec<_>, _>>()?;
    let shared = shared_files(&all)?;
    let shared_parts = files::in_parts(config, None, &shared)?;
    let whole = if shared_parts.is_empty() { &shared } else { &Files::new() };
    let names = |parts: &[Secret]| parts.iter().map(Secret::name_any).collect::<Vec<_>>();
    let shared_names = names(&shared_parts);
    let mut objects = Objects {
        service: service(config),
        config_map: files::config_map(config, whole),
        secrets: shared_parts,
        budget: budget::budget(config),
        stateful_sets: Vec::new(),
    };
    objects.config_map.labels_mut().extend(rules_label(config));
    for group in &config.groups {
        let members: Vec<&NodeArtifacts> = (0..group.count)
            .filter_map(|n| by_name.get(format!("{}-{n}", group.name).as_str()).copied())
            .collect();
        let Some(files) = group_files(&members, &shared, config.discovery)? else { continue };
        let own = own_files(config, &members, &files)?;
        let own_parts = files::in_parts(config, Some(group), &own)?;
        let parts = PartNames { shared: shared_names.clone(), own: names(&own_parts) };
        if own_parts.is_empty() {
            objects.secrets.push(files::secret(config, config.set_name(&group.name), Some(group), &own));
        }
        objects.secrets.extend(own_parts);
        let mut set = stateful_set(config, group, &files, &parts);
        if config.storage.is_none() {
            outdated::keep_pods_of(&mut set, group);
        }
        objects.stateful_sets.push(set);
    }
    Ok(objects)
}

/// Returns the public files that are the same for every node.
fn shared_files<'a>(nodes: &[&'a NodeArtifacts]) -> Result<Files<'a>, RenderError> {
    let Some((first, others)) = nodes.split_first() else { return Ok(BTreeMap::new()) };
    // With a single node, shared files cannot be distinguished from its own, so all go into its Secret.
    let alike = |file: &&NodeFile| {
        !others.is_empty() && file.mode & PUBLIC != 0 && others.iter().all(|node| node.files.contains(file))
    };
    first
        .files
        .iter()
        .filter(alike)
        .map(|file| Ok((key_of(first, file)?, file.contents.as_slice())))
        .collect()
}

/// Splits a group's files into shared files and each node's own. Returns `None` for a group without nodes.
fn group_files<'a>(
    members: &[&'a NodeArtifacts],
    shared: &Files<'_>,
    discovery: bool,
) -> Result<Option<GroupFiles<'a>>, RenderError> {
    let Some((first, others)) = members.split_first() else { return Ok(None) };
    let paths = |node: &'a NodeArtifacts| {
        node.files
            .iter()
            .map(|file| Ok((file.path.as_path(), key_of(node, file)?)))
            .collect::<Result<Vec<_>, _>>()
    };
    let all = paths(first)?;
    let sidecar_images = first.sidecar_images();
    for other in others {
        let uneven = |what| RenderError::Uneven { node: first.node.clone(), other: other.node.clone(), what };
        if paths(other)? != all {
            return Err(uneven("the names of their files"));
        }
        if other.command != first.command {
            return Err(uneven("their commands"));
        }
        if other.environment != first.environment {
            return Err(uneven("their environments"));
        }
        if other.sidecar_images() != sidecar_images {
            return Err(uneven("the images of their sidecars"));
        }
        if other.admin_socket != first.admin_socket {
            return Err(uneven("their admin sockets"));
        }
        if other.interposition != first.interposition {
            return Err(uneven("their listeners"));
        }
    }
    let (shared, own) = all.into_iter().partition(|(_, key)| shared.contains_key(key));
    let (program, args) = match first.command.split_first() {
        Some((program, args)) => (program.as_str(), args),
        None if first.launch().is_some() => ("", &[][..]),
        None => return Err(RenderError::NoProgram { node: first.node.clone() }),
    };
    // With discovery, only the first node's files are digested, so that changing just the count replaces no
    // pod.
    let digest = digest(if discovery { &members[..1] } else { members });
    let environment = first.environment.as_slice();
    let admin_socket = first.admin_socket.as_deref();
    let shutdown_limit =
        first.launch().filter(|launch| launch.grace.is_some()).map(|launch| launch.shutdown_limit());
    let has_patches = first.launch().is_some_and(|launch| !launch.patches.is_empty() || launch.accepts_join);
    Ok(Some(GroupFiles {
        has_patches,
        sidecar_images,
        shared,
        own,
        program,
        args,
        environment,
        admin_socket,
        interposition: first.interposition,
        shutdown_limit,
        digest,
    }))
}

/// Returns a digest of the nodes' files. A node reads its files only when it starts, so a changed digest
/// makes the group's pods outdated. Private files are left out, since they never change alone.
fn digest(members: &[&NodeArtifacts]) -> String {
    let public = members.iter().flat_map(|node| &node.files).filter(|file| file.mode & 0o044 != 0);
    let bytes = public.flat_map(|file| file.path.as_os_str().as_encoded_bytes().iter().chain(&file.contents));
    // FNV-1a gives the same result on every machine and in every release.
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("{hash:016x}")
}

fn labels(config: &KubernetesConfig, group: Option<&GroupSpec>) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::from([
        (APP_LABEL.to_owned(), APP.to_owned()),
        ("app.kubernetes.io/managed-by".to_owned(), MANAGER.to_owned()),
        (TESTNET_LABEL.to_owned(), config.testnet.clone()),
    ]);
    if let Some(group) = group {
        labels.insert(GROUP_LABEL.to_owned(), group.name.clone());
    }
    labels
}

fn rules_label(config: &KubernetesConfig) -> BTreeMap<String, String> {
    config.rules.iter().map(|rules| (RULES_LABEL.to_owned(), rules.to_string())).collect()
}

/// Returns the labels that select the pods. They must never change, since a StatefulSet's selector is
/// immutable.
fn selector(config: &KubernetesConfig, group: Option<&GroupSpec>) -> BTreeMap<String, String> {
    let mut labels = labels(config, group);
    labels.remove("app.kubernetes.io/managed-by");
    labels
}

fn meta(config: &KubernetesConfig, name: String, group: Option<&GroupSpec>) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(config.namespace.clone()),
        labels: Some(labels(config, group)),
        owner_references: Some(vec![config.owner.clone()]),
        ..ObjectMeta::default()
    }
}

fn service(config: &KubernetesConfig) -> Service {
    let port = |(name, protocol, port): (String, &str, u16)| ServicePort {
        name: Some(name),
        protocol: Some(protocol.to_owned()),
        port: port.into(),
        ..ServicePort::default()
    };
    // The scrape annotations go on the Service, since changing the pods' annotations would replace the pods.
    let path = config.own_image.as_ref().map_or(Some("/metrics/labelled"), |own| own.metrics_path.as_deref());
    let scrape =
        [("scrape", "true"), ("port", &config.ports.http.to_string()), ("path", path.unwrap_or_default())];
    let scrape = scrape.map(|(name, value)| (format!("prometheus.io/{name}"), value.to_owned()));
    let annotations = (config.scrape_annotations && path.is_some()).then(|| scrape.into());
    Service {
        metadata: ObjectMeta { annotations, ..meta(config, config.testnet.clone(), None) },
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            // Nodes connect to each other before they are ready, and while a fault keeps them from becoming
            // ready.
            publish_not_ready_addresses: Some(true),
            selector: Some(selector(config, None)),
            // Without a requested family the cluster decides.
            ip_families: config.addresses.asked.map(|family| vec![family.to_string()]),
            ip_family_policy: config.addresses.asked.map(|_| "SingleStack".to_owned()),
            ports: Some(config.ports.listed().into_iter().map(port).collect()),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

/// Returns a group's files that are not shared. Each key is prefixed with the name of the file's pod.
fn own_files<'a>(
    config: &KubernetesConfig,
    members: &[&'a NodeArtifacts],
    files: &GroupFiles<'_>,
) -> Result<Files<'a>, RenderError> {
    let mut own = Files::new();
    for node in members {
        let pod = config.pod_name(&node.node);
        for (path, key) in &files.own {
            let file = node.files.iter().find(|file| file.path == *path);
            let file = file.ok_or_else(|| RenderError::Missing { node: node.node.clone() })?;
            own.insert(format!("{pod}.{key}"), &file.contents);
        }
    }
    Ok(own)
}

fn stateful_set(
    config: &KubernetesConfig,
    group: &GroupSpec,
    files: &GroupFiles<'_>,
    parts: &PartNames,
) -> StatefulSet {
    let claim = |quantity: &String| PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(pod::DATA_VOLUME.to_owned()),
            labels: Some(selector(config, Some(group)).into_iter().chain(rules_label(config)).collect()),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            resources: Some(VolumeResourceRequirements {
                requests: Some(BTreeMap::from([("storage".to_owned(), Quantity(quantity.clone()))])),
                ..VolumeResourceRequirements::default()
            }),
            storage_class_name: group.storage_class.clone(),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    };
    StatefulSet {
        metadata: meta(config, config.set_name(&group.name), Some(group)),
        spec: StatefulSetSpec {
            replicas: Some(i32::try_from(group.count).unwrap_or(i32::MAX)),
            service_name: Some(config.testnet.clone()),
            // All pods start at once, since no validator becomes ready until most of them run.
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("RollingUpdate".to_owned()),
                ..StatefulSetUpdateStrategy::default()
            }),
            revision_history_limit: Some(2),
            selector: LabelSelector {
                match_labels: Some(selector(config, Some(group))),
                ..LabelSelector::default()
            },
            template: pod::template(config, group, files, parts),
            volume_claim_templates: config.storage.as_ref().map(|quantity| vec![claim(quantity)]),
            // The data is deleted with the testnet, but kept when nodes are scaled down.
            persistent_volume_claim_retention_policy: Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
                when_deleted: Some("Delete".to_owned()),
                when_scaled: Some("Retain".to_owned()),
            }),
            ..StatefulSetSpec::default()
        },
        status: None,
    }
}
