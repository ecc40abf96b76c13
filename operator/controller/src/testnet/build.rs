//! The second step of reconciling a testnet: builds everything that is to be applied, from the spec alone.

use std::sync::Arc;

use netsplit_backend::NodeArtifacts;
use netsplit_backend_kubernetes::{
    Addresses, GroupSpec, KubernetesConfig, NODE_FOLDER, NamedPort, NodePorts, Objects, OwnImage, render,
};
use netsplit_ceremony::CeremonyJob;
use netsplit_chain_api::{AdminPlace, ArtifactFile, Chain, NodeHost, Pods, Ports};
use netsplit_engine::{family, for_backend};
use netsplit_links::{Family, PeerPorts};
use netsplit_plan::{Genesis, TestnetPlan, plan_testnet};
use netsplit_spec::{Interpose, NodeGroup, Role, Runtime, Testnet};

use super::{file_budget::FileBudget, validate::Valid};
use crate::context::Context;

pub struct Built {
    pub plan: TestnetPlan,
    pub chain: Arc<dyn Chain>,
    pub config: KubernetesConfig,
    pub nodes: Vec<NodeArtifacts>,
    /// The Kubernetes objects that are rendered from `config` and `nodes`, without the Secrets' data.
    pub objects: Objects,
    /// The chain's ceremony, if it has one. Until it is [complete](Self::complete), nothing may be applied.
    pub ceremony: Option<(CeremonyJob, Vec<netsplit_chain_api::NodeArtifacts>)>,
    pub budget: FileBudget,
    interpose: Interpose,
}

impl Built {
    /// Replaces the files of each node by its part of the ceremony's result.
    pub fn complete(&mut self, result: Vec<Vec<ArtifactFile>>) -> Result<(), String> {
        let nodes = self.ceremony.take().into_iter().flat_map(|(_, nodes)| nodes);
        let with_files =
            |(node, files)| for_backend(netsplit_chain_api::NodeArtifacts { files, ..node }, self.interpose);
        self.nodes = nodes.zip(result).map(with_files).collect();
        self.objects = without_secret_data(&self.config, &self.nodes)?;
        Ok(())
    }
}

fn without_secret_data(config: &KubernetesConfig, nodes: &[NodeArtifacts]) -> Result<Objects, String> {
    let mut objects = render(config, nodes).map_err(|error| error.to_string())?;
    for secret in &mut objects.secrets {
        secret.data = None;
    }
    Ok(objects)
}

fn group_of(testnet: &Testnet, images: &Pods, ports: Option<NodePorts>, group: &NodeGroup) -> GroupSpec {
    let pods = testnet.pods_of(group);
    let own = match images {
        Pods::BuiltIn => None,
        Pods::OwnImage { groups, .. } => groups.get(&group.name),
    };
    GroupSpec {
        name: group.name.clone(),
        count: group.count,
        ports,
        validates: matches!(group.role, Role::Validator | Role::Miner),
        // On the built-in chain, stakes change while the testnet runs.
        stake: group.stake.filter(|_| testnet.declaration.is_some()),
        pod: pods.template(),
        resources: pods.resources.unwrap_or_default(),
        storage_class: pods.storage_class_name,
        image: own.map(|own| &own.image).or(group.software.image.as_ref()).cloned(),
        user: own.and_then(|own| own.user),
        sidecars: [].into(),
        program: group.software.program.clone().filter(|_| group.software.image.is_none()),
        behaviour: super::outdated::behaviour(testnet, group),
    }
}

fn ports_in_pod(ports: &Ports) -> NodePorts {
    // The operator has to reach a node's APIs during a cut, so a peer port that also serves one is not
    // guarded. The probes' port is always guarded, and serves as the fallback.
    let guarded = ports.peer.iter().map(|port| port.number).find(|port| !ports.is_called(*port));
    let named = ports.named.iter().map(|port| NamedPort {
        number: port.number,
        metrics_path: port.metrics_path.clone(),
        process: port.process.clone(),
    });
    NodePorts {
        peer: guarded.unwrap_or(PeerPorts::default().probe),
        api: ports.api,
        http: ports.http,
        named: named.collect(),
    }
}

/// Builds a testnet's objects. Even a valid spec fails, with a message for the user, if its chain cannot run
/// in pods, or if the objects' names or files exceed the API's limits. `resolved` is the spec with the values of its
/// secrets.
pub fn build(
    valid: &Valid,
    resolved: &Testnet,
    genesis: Option<Genesis>,
    context: &Context,
) -> Result<Built, String> {
    // Templates and the keys of many accounts take seconds, and the Lease has to be renewed in the meantime.
    let build = || tokio::task::block_in_place(|| build_now(valid, resolved, genesis, context));
    context.failed_builds.with_backoff(&valid.uid, &valid.accepted, build)
}

fn build_now(
    valid: &Valid,
    resolved: &Testnet,
    genesis: Option<Genesis>,
    context: &Context,
) -> Result<Built, String> {
    let sentences = |problems| super::validate::sentences(&problems).join("; ");
    netsplit_spec::fits(Runtime::Pods, &valid.spec, None).map_err(sentences)?;
    let plan = TestnetPlan { genesis, ..plan_testnet(resolved).in_pods() };
    let chain = (context.catalog)(&plan).map_err(|error| error.to_string())?;
    let mut budget = FileBudget::new(&plan, &*chain, context.args.memory_limit, &context.large_files)?;
    if valid.is_new_network() {
        chain.validate().map_err(|error| error.to_string())?;
    }
    let ports = chain.ports(0);
    let mut images = context.args.images();
    let pods = chain.pods()?;
    let own_image = match &pods {
        Pods::BuiltIn => None,
        Pods::OwnImage { default, .. } => {
            images.node.clone_from(&default.image);
            Some(OwnImage { user: default.user, metrics_path: ports.metrics_path.clone() })
        }
    };
    let ports_of = |group: &NodeGroup| {
        let first = plan.nodes.iter().find(|node| node.group == group.name)?;
        Some(ports_in_pod(&chain.ports(first.index)))
    };
    let (namespace, name) = valid.key.clone();
    let mut config = KubernetesConfig {
        namespace,
        testnet: name,
        owner: valid.owner.clone(),
        images,
        own_image,
        agent_requests: context.args.agent_requests.iter().cloned().collect(),
        ports: ports_in_pod(&ports),
        tables: context.tables.clone(),
        scrape_annotations: context.args.scrape_annotations,
        faults: valid.spec.faults,
        discovery: valid.spec.discovery.is_some(),
        rules: valid.spec.rules.filter(|rules| *rules != Testnet::FIRST_RULES),
        storage: valid.spec.storage.clone(),
        fault_lease: context.args.fault_lease,
        pod: Box::new(valid.spec.pods.template()),
        groups: valid
            .spec
            .nodes
            .iter()
            .map(|group| group_of(&valid.spec, &pods, ports_of(group), group))
            .collect(),
        addresses: Addresses {
            asked: valid.spec.ip_family.map(family),
            cluster: Family::of(context.args.pod_ip),
        },
    };
    let host = |name: String| NodeHost {
        bind: config.bind(),
        host: config.host(&name),
        all_nodes: Some(config.service_host()),
        admin: config.admin_socket().map_or(AdminPlace::Nowhere, AdminPlace::Shared),
        folder: NODE_FOLDER.into(),
    };
    let hosts: Vec<NodeHost> = config.node_names().map(host).collect();
    let artifacts = chain.build(&plan, &hosts).map_err(|error| error.to_string())?;
    budget.admit(&artifacts)?;
    let ceremony = chain.ceremony(&plan, &hosts).map_err(|error| error.to_string())?;
    let ceremony = ceremony.map(|ceremony| (CeremonyJob::new(ceremony, &artifacts), artifacts.clone()));
    let interpose = valid.spec.interpose;
    let nodes: Vec<NodeArtifacts> = artifacts.into_iter().map(|node| for_backend(node, interpose)).collect();
    config.note_sidecars(&nodes);
    let objects = without_secret_data(&config, &nodes)?;
    Ok(Built { plan, chain, config, nodes, objects, ceremony, budget, interpose })
}
