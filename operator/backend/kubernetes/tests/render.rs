//! Tests of a testnet's rendered objects, as they are sent to the API server.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::time::Duration;

use k8s_openapi::{
    ByteString,
    api::core::v1::{Container, PodTemplateSpec, ResourceRequirements},
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use netsplit_backend::{NodeArtifacts, NodeFile};
use netsplit_backend_kubernetes::{
    Addresses, GroupSpec, Images, KubernetesConfig, NodePorts, Objects, OwnImage, RenderError, TablesAddress,
    render, setup::Job, setup_pod,
};
use netsplit_links::Family;

fn config() -> KubernetesConfig {
    KubernetesConfig {
        namespace: "lab".into(),
        rules: None,
        testnet: "golden".into(),
        owner: OwnerReference {
            api_version: "netsplit.dev/v1alpha1".into(),
            kind: "Testnet".into(),
            name: "golden".into(),
            uid: "0000".into(),
            controller: Some(true),
            block_owner_deletion: Some(true),
        },
        images: Images {
            node: "netsplit-node:test".into(),
            agent: "netsplit:test".into(),
            pull_policy: "IfNotPresent".into(),
            pull_secrets: vec!["registry".into()],
        },
        agent_requests: [("cpu".into(), "10m".into())].into(),
        ports: NodePorts { peer: 26600, api: 26601, http: 26602, named: Vec::new() },
        own_image: None,
        tables: TablesAddress {
            service_dns: "netsplit-tables.netsplit.svc".into(),
            port: 26610,
            ca_pem: "the authority\n".into(),
        },
        scrape_annotations: false,
        faults: true,
        storage: None,
        fault_lease: Duration::from_secs(30),
        pod: Box::default(),
        groups: vec![group("validator", 2), group("full", 1)],
        addresses: Addresses { asked: None, cluster: Family::V4 },
        discovery: false,
    }
}

fn group(name: &str, count: u32) -> GroupSpec {
    GroupSpec { name: name.into(), count, validates: name == "validator", ..GroupSpec::default() }
}

fn file(path: &str, contents: &str, mode: u32) -> NodeFile {
    NodeFile { path: path.into(), contents: contents.into(), mode }
}

fn node(name: &str) -> NodeArtifacts {
    let mut files = vec![
        file("genesis.json", "{}\n", 0o644),
        file("node.toml", &format!("name = \"{name}\"\n"), 0o644),
        file("node.key", &format!("key of {name}\n"), 0o600),
    ];
    if name.starts_with("validator") {
        files.push(file("validator.key", &format!("vote of {name}\n"), 0o600));
    }
    let command = ["netsplit-node", "--config", "node.toml"].map(String::from).to_vec();
    NodeArtifacts {
        node: name.into(),
        files,
        command,
        environment: Vec::new(),
        admin_socket: None,
        is_launched: false,
        interposition: None,
    }
}

fn nodes(config: &KubernetesConfig) -> Vec<NodeArtifacts> {
    let admin_socket = config.admin_socket();
    config
        .node_names()
        .map(|name| NodeArtifacts { admin_socket: admin_socket.clone(), ..node(&name) })
        .collect()
}

fn rendered(config: &KubernetesConfig) -> Objects {
    render(config, &nodes(config)).unwrap()
}

#[test]
fn two_validators_and_a_full_node_are_rendered() {
    let Objects { service, config_map, secrets, budget, stateful_sets } = rendered(&config());
    insta::assert_yaml_snapshot!("service", service);
    insta::assert_yaml_snapshot!("config-map", config_map);
    insta::assert_yaml_snapshot!("secret-validator", secrets[0]);
    insta::assert_yaml_snapshot!("budget", budget);
    insta::assert_yaml_snapshot!("stateful-set-validator", stateful_sets[0]);
    assert_eq!((secrets.len(), stateful_sets.len()), (2, 2));
}

#[test]
fn private_files_of_a_declared_chain_keep_their_mode_on_a_volume() {
    let own_image = Some(OwnImage { user: None, metrics_path: None });
    let config = KubernetesConfig { own_image, storage: Some("1Gi".into()), ..config() };
    let pod = rendered(&config).stateful_sets.remove(0).spec.template.spec.unwrap();
    assert_eq!(pod.security_context.unwrap().fs_group_change_policy.as_deref(), Some("OnRootMismatch"));
}

#[test]
fn a_testnet_with_storage_and_without_faults_is_rendered() {
    let config = KubernetesConfig { faults: false, storage: Some("1Gi".into()), ..config() };
    assert_eq!(config.admin_socket(), None);
    let objects = rendered(&config);
    insta::assert_yaml_snapshot!("stateful-set-restricted", objects.stateful_sets[1]);
    assert!(!objects.config_map.data.unwrap().contains_key("netsplit-tables-ca.pem"));
}

/// The kubelet probes a pod's first address, which may be of the other family.
#[test]
fn a_testnet_has_the_requested_address_family() {
    let with = |requested, cluster| KubernetesConfig {
        addresses: Addresses { asked: requested, cluster },
        ..config()
    };
    let of = |config: &KubernetesConfig| {
        let Objects { service, stateful_sets, .. } = rendered(config);
        let service = service.spec.unwrap();
        let pod = stateful_sets[0].spec.template.spec.clone().unwrap();
        let agent = pod.init_containers.unwrap()[0].args.clone().unwrap();
        let family = agent.iter().position(|word| word == "--ip-family").unwrap() + 1;
        (service.ip_families, service.ip_family_policy, agent[family].clone(), config.bind().to_string())
    };
    let single = |family: &str| (Some(vec![family.to_owned()]), Some("SingleStack".to_owned()));
    for (requested, cluster, service, family, bind) in [
        (None, Family::V4, (None, None), "IPv4", "0.0.0.0"),
        (None, Family::V6, (None, None), "IPv6", "::"),
        (Some(Family::V6), Family::V4, single("IPv6"), "IPv6", "::"),
        (Some(Family::V4), Family::V6, single("IPv4"), "IPv4", "::"),
    ] {
        let expected = (service.0, service.1, family.to_owned(), bind.to_owned());
        assert_eq!(of(&with(requested, cluster)), expected);
    }
}

fn set_of(group: GroupSpec) -> k8s_openapi::api::apps::v1::StatefulSet {
    let config = KubernetesConfig { groups: vec![group], storage: Some("1Gi".into()), ..config() };
    rendered(&config).stateful_sets.remove(0)
}

fn json<T: serde::Serialize>(value: &T) -> serde_json::Value {
    serde_json::to_value(value).unwrap()
}

#[test]
fn the_configured_pod_template_is_merged_with_what_a_node_needs() {
    let pod: PodTemplateSpec = serde_json::from_value(serde_json::json!({
        "metadata": {
            "labels": { "team": "chain", "netsplit.dev/group": "mine" },
            "annotations": { "example.com/note": "ours" },
        },
        "spec": {
            "containers": [],
            "nodeSelector": { "disk": "ssd" },
            "tolerations": [{ "key": "dedicated", "operator": "Exists" }],
            "priorityClassName": "low",
            "imagePullSecrets": [{ "name": "registry" }, { "name": "mine" }],
            "topologySpreadConstraints": [
                { "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway" },
                { "maxSkew": 1, "topologyKey": "host", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {} },
            ],
        },
    }))
    .unwrap();
    let set = set_of(GroupSpec { pod, storage_class: Some("fast".into()), ..group("validator", 4) });
    let claim = &set.spec.volume_claim_templates.as_ref().unwrap()[0];
    assert_eq!(claim.spec.as_ref().unwrap().storage_class_name.as_deref(), Some("fast"));
    let plain = set_of(group("validator", 4)).spec;
    // These two fields cannot be changed in an existing set.
    assert_eq!(set.spec.selector, plain.selector);
    assert_eq!(claim.metadata, plain.volume_claim_templates.unwrap()[0].metadata);

    let (pod, mut expected) = (json(&set.spec.template), json(&plain.template));
    expected["metadata"]["labels"]["team"] = "chain".into();
    expected["metadata"]["annotations"]["example.com/note"] = "ours".into();
    let testnet = serde_json::json!({ "matchLabels": { "app.kubernetes.io/name": "netsplit-node", "netsplit.dev/testnet": "golden" } });
    for (field, value) in [
        ("nodeSelector", serde_json::json!({ "disk": "ssd" })),
        ("tolerations", serde_json::json!([{ "key": "dedicated", "operator": "Exists" }])),
        ("priorityClassName", "low".into()),
        ("imagePullSecrets", serde_json::json!([{ "name": "registry" }, { "name": "mine" }])),
        (
            "topologySpreadConstraints",
            serde_json::json!([
                { "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": testnet },
                { "maxSkew": 1, "topologyKey": "host", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {} },
            ]),
        ),
    ] {
        expected["spec"][field] = value;
    }
    assert_eq!(pod, expected);
}

/// A missing request defaults to the limit. A quota on limits requires a limit in every container.
#[test]
fn a_node_has_small_requests_unless_requests_or_limits_are_configured() {
    let of = |resources: serde_json::Value| {
        let resources: ResourceRequirements = serde_json::from_value(resources).unwrap();
        let pod = set_of(GroupSpec { resources, ..group("validator", 1) }).spec.template.spec.unwrap();
        let resources = |container: &Container| json(&container.resources);
        (resources(&pod.containers[0]), resources(&pod.init_containers.unwrap()[0]))
    };
    let agent = serde_json::json!({ "requests": { "cpu": "10m" } });
    let least = serde_json::json!({ "requests": { "cpu": "25m", "memory": "64Mi" } });
    assert_eq!(of(serde_json::json!({})), (least, agent.clone()));
    let configured = serde_json::json!({ "requests": { "cpu": "2", "memory": "0" } });
    assert_eq!(of(configured.clone()), (configured, agent));
    let limits = serde_json::json!({ "memory": "256Mi", "example.com/device": "1" });
    let node = serde_json::json!({ "limits": limits, "requests": { "cpu": "25m" } });
    let agent = serde_json::json!({ "limits": { "memory": "256Mi" }, "requests": { "cpu": "10m" } });
    assert_eq!(of(serde_json::json!({ "limits": limits })), (node, agent));
}

/// A node with a volume loses no data when it is evicted before it is ready.
#[test]
fn a_budget_counts_the_validators_of_all_groups() {
    let groups =
        vec![group("validator", 4), group("full", 9), GroupSpec { validates: true, ..group("other", 3) }];
    let config = KubernetesConfig { groups, storage: Some("1Gi".into()), ..config() };
    let budget = json(&rendered(&config).budget.spec);
    assert_eq!(budget["maxUnavailable"], 2);
    assert_eq!(budget["unhealthyPodEvictionPolicy"], "AlwaysAllow");
    assert_eq!(
        budget["selector"]["matchExpressions"][0]["values"],
        serde_json::json!(["validator", "other"])
    );
}

/// Nodes read their files only when they start. So changed files replace a group's pods, but a changed number
/// of another group's nodes does not.
#[test]
fn a_group_is_replaced_when_one_of_its_files_changes() {
    let small = config();
    let large = KubernetesConfig { groups: vec![group("validator", 2), group("full", 3)], ..config() };
    let set = |objects: &Objects, group: usize| objects.stateful_sets[group].spec.template.clone();
    let (before, after) = (rendered(&small), rendered(&large));
    assert_eq!(set(&before, 0), set(&after, 0));
    assert_ne!(set(&before, 1), set(&after, 1));

    let mut nodes = nodes(&small);
    nodes[1].files[1].contents.extend(b"peers = 7\n");
    let after = render(&small, &nodes).unwrap();
    assert_ne!(set(&before, 0), set(&after, 0));
    assert_eq!(set(&before, 1), set(&after, 1));
}

#[test]
fn a_pod_mounts_its_own_files() {
    let large = KubernetesConfig { groups: vec![group("validator", 4), group("full", 3)], ..config() };
    let large = rendered(&large);
    let secret = large.secrets[0].data.clone().unwrap();
    assert_eq!(secret["golden-validator-3.validator.key"], ByteString(b"vote of validator-3\n".to_vec()));
    let pod = large.stateful_sets[0].spec.template.spec.clone().unwrap();
    let mounts = pod.containers[0].volume_mounts.clone().unwrap();
    // Keys of the Secret are mounted only by the pod's own name, and the ConfigMap contains no secrets.
    let own: Vec<_> = mounts.iter().filter(|mount| mount.name == "own").collect();
    assert_eq!(own.len(), 3);
    assert!(own.iter().all(|mount| mount.sub_path_expr.as_ref().unwrap().starts_with("$(POD_NAME).")));
    assert!(!large.config_map.data.unwrap().values().any(|text| text.contains("key of")));
}

#[test]
fn invalid_objects_are_refused() {
    let refused = |change: fn(&mut KubernetesConfig, &mut Vec<NodeArtifacts>)| {
        let mut config = config();
        let mut nodes = nodes(&config);
        change(&mut config, &mut nodes);
        render(&config, &nodes).unwrap_err()
    };
    let error = refused(|config, _| config.testnet = "t".repeat(45));
    assert!(matches!(error, RenderError::NameTooLong { length: 55, limit: 52, .. }), "{error}");
    assert!(matches!(refused(|config, _| config.testnet = "Upper".into()), RenderError::Name { .. }));
    assert!(
        matches!(refused(|_, nodes| drop(nodes.remove(1))), RenderError::Missing { node } if node == "validator-1")
    );
    assert!(matches!(refused(|_, nodes| nodes.push(node("light-0"))), RenderError::Unknown { .. }));
    assert!(matches!(refused(|_, nodes| nodes[1].command.push("--fast".into())), RenderError::Uneven { .. }));
    assert!(matches!(refused(|_, nodes| drop(nodes[1].files.pop())), RenderError::Uneven { .. }));
    assert!(matches!(refused(|_, nodes| nodes[1].admin_socket = None), RenderError::Uneven { .. }));
    let other = |_: &mut KubernetesConfig, nodes: &mut Vec<NodeArtifacts>| {
        nodes[1].environment.push(("RUST_LOG".into(), "debug".into()));
    };
    assert!(matches!(refused(other), RenderError::Uneven { .. }));
    assert!(matches!(
        refused(|_, nodes| nodes.iter_mut().for_each(|node| node.files[0].path = "../genesis.json".into())),
        RenderError::FileName { .. }
    ));
    let error = refused(|_, nodes| {
        for node in nodes {
            node.files[0].contents = vec![b' '; 33_000_000];
        }
    });
    assert!(error.to_string().starts_with("the files of all nodes have 33000000 bytes"), "{error}");
}

#[test]
fn large_files_come_in_parts_that_a_pod_joins_first() {
    let config = config();
    let mut nodes = nodes(&config);
    for node in &mut nodes {
        node.files[0].contents = vec![b' '; 1_100_000];
    }
    for validator in &mut nodes[..2] {
        validator.files[1].contents.resize(600_000, b' ');
    }
    let objects = render(&config, &nodes).unwrap();
    let secrets: Vec<_> =
        objects.secrets.iter().filter_map(|secret| secret.metadata.name.as_deref()).collect();
    let parts = ["golden.shared-0", "golden.shared-1", "golden-validator.own-0", "golden-validator.own-1"];
    assert_eq!(secrets, [&parts[..], &["golden-full"]].concat());
    assert!(!objects.config_map.data.unwrap().contains_key("genesis.json"));
    let first = |set: usize| {
        let pod = objects.stateful_sets[set].spec.template.spec.clone().unwrap();
        pod.init_containers.unwrap().into_iter().map(|container| container.name).collect::<Vec<_>>()
    };
    assert_eq!(first(0), ["join-shared", "join-own", "agent"]);
    assert_eq!(first(1), ["join-shared", "agent"]);
}

#[test]
fn the_pod_of_a_ceremony_has_one_user_no_token_and_a_container_for_each_image() {
    let job = Job { bytes: b"", images: &["node", "tool"], fingerprint: "f", max_result_bytes: 1 };
    for (user, expected) in [(None, 65_532), (Some(0), 0)] {
        let config = KubernetesConfig { own_image: Some(OwnImage { user, metrics_path: None }), ..config() };
        let pod = json(&setup_pod(&config, "pod", &job, &["pod.job-0".to_owned()]));
        assert_eq!(pod["metadata"]["labels"]["app.kubernetes.io/name"], "netsplit-setup");
        assert_eq!(pod["spec"]["automountServiceAccountToken"], false);
        assert!(!pod["spec"]["volumes"].to_string().contains("serviceAccountToken"));
        assert_eq!(pod["spec"]["imagePullSecrets"][0]["name"], "registry");
        for (number, image) in ["netsplit:test", "node", "tool"].into_iter().enumerate() {
            let container = &pod["spec"]["containers"][number];
            assert_eq!(container["image"], image);
            assert_eq!(container["securityContext"]["runAsUser"], expected);
            assert_eq!(container["securityContext"]["runAsNonRoot"], expected > 0);
            assert_eq!(container["volumeMounts"].to_string().contains("job"), number == 0);
        }
    }
}

#[test]
fn a_sidecar_with_an_image_shares_the_processes_the_user_and_the_folders_of_its_node() {
    let config =
        KubernetesConfig { own_image: Some(OwnImage { user: None, metrics_path: None }), ..config() };
    let pod = |image: fn(&str) -> Option<String>| {
        let launched = |node: NodeArtifacts| {
            let sidecar = netsplit_backend::Sidecar {
                name: "app".into(),
                image: image(&node.node),
                ..Default::default()
            };
            node.launched(netsplit_backend::Launch { sidecars: vec![sidecar], ..Default::default() }, false)
        };
        let nodes: Vec<_> = nodes(&config).into_iter().map(launched).collect();
        render(&config, &nodes).map(|mut objects| objects.stateful_sets.remove(0).spec.template.spec.unwrap())
    };
    let plain = pod(|_| None).unwrap();
    assert_eq!((plain.containers.len(), plain.share_process_namespace), (1, None));
    assert!(matches!(pod(|node| Some(node.into())), Err(RenderError::Uneven { .. })));

    let shared = pod(|_| Some("app:1".into())).unwrap();
    assert_eq!(shared.share_process_namespace, Some(true));
    let [sidecar, node] = <[Container; 2]>::try_from(shared.containers).unwrap();
    assert_eq!((sidecar.name.as_str(), sidecar.image.as_deref()), ("sidecar-app", Some("app:1")));
    assert_eq!(sidecar.volume_mounts, node.volume_mounts);
    for security in [sidecar, node].map(|container| container.security_context.unwrap()) {
        assert_eq!([security.run_as_user, security.run_as_group], [Some(65_532); 2]);
    }
}

#[test]
fn each_container_gets_its_own_listener_on_the_nodes_volume_and_no_new_right() {
    use netsplit_backend::{Interposition, Sidecar};
    use netsplit_interposer::{Config, model::NameRules, protocol::Features};

    for own_image in [None, Some(OwnImage { user: None, metrics_path: None })] {
        let config = KubernetesConfig { own_image, ..config() };
        let pod = |interposition| {
            let with_sidecar = |node: NodeArtifacts| {
                let sidecar =
                    Sidecar { name: "app".into(), image: Some("app:1".into()), ..Sidecar::default() };
                NodeArtifacts { interposition, ..node.beside(vec![sidecar]) }
            };
            let nodes: Vec<_> = nodes(&config).into_iter().map(with_sidecar).collect();
            render(&config, &nodes).unwrap().stateful_sets.remove(0).spec.template.spec.unwrap()
        };
        let features = Features { disk: true, clock: true };
        let interposed = pod(Some(Interposition { features, names: NameRules::Strict, first_start: false }));
        assert!(json(&interposed.init_containers).to_string().contains("--listeners"));
        let mut names = Vec::new();
        for (container, plain) in interposed.containers.into_iter().zip(pod(None).containers) {
            let listener =
                Config::from_args(container.command.iter().flatten().skip(2).map(Into::into)).unwrap();
            let volume = plain.volume_mounts.iter().flatten().find(|mount| mount.name == "data").unwrap();
            assert_eq!(listener.data, Some(volume.mount_path.clone().into()));
            assert!(listener.state.starts_with(&volume.mount_path));
            let owner = listener.owner.into_iter().map(|word| word.into_string().unwrap()).collect();
            assert_eq!(Container { command: Some(owner), env: plain.env.clone(), ..container }, plain);
            names.push(listener.name);
        }
        assert_eq!(names, ["app", "node"]);
    }
}
