//! The [`Backend`] of a testnet on a cluster.

mod announce;
mod logs;
mod machines;
mod missing;
mod pods;
mod pulls;
mod script;
mod trouble;
mod upgrades;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use futures::future::BoxFuture;
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::{Api, Client, ResourceExt as _, api::DeleteParams};
use netsplit_backend::{
    Applier, Backend, BackendError, Desired, Ends, ExecExit, ExecStdio, LinksEvidence, LogAsks, LogSink,
    NodeArtifacts, NodePlace, NodeSignal, NodeStatus, NodeStream, Observed, ScriptExit, ScriptRequest,
    ScriptSink, SettingsSeen, Upgrade, interposer::points::Orders,
};
use netsplit_spec::crd::{SecretRef, SecretValues};
use parking_lot::Mutex;
use tokio::{net::TcpStream, sync::watch, task::JoinSet, time::timeout};

pub use self::{
    logs::LogLine,
    machines::LostMachine,
    pods::{Pods, address, container, last_exit, restarts, state},
    trouble::Trouble,
};
use self::{missing::Missing, trouble::Debounce, upgrades::Upgrades};
use super::{
    apply::{Applied, apply, delete_ours},
    config::KubernetesConfig,
    metadata::MetadataApi,
    outdated::OutdatedPod,
    render::render,
    secret_store::SecretStore,
    tables::{AgentStatus, TableHub, TestnetLinks},
    versions::{Versions, versions},
};

/// The folder with a node's files.
const NODE_FOLDER: &str = "/netsplit";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of seconds after which every watch is renewed. A lost connection is detected at most 5 s later,
/// which is before a fault's lease expires.
pub const WATCH_SECONDS: u32 = 15;

/// The backend of one testnet. Dropping it leaves the testnet's objects in place, since they belong to the
/// Testnet object.
pub struct KubernetesBackend {
    client: Client,
    config: Mutex<KubernetesConfig>,
    /// The StatefulSets that were applied last.
    sets: Mutex<Vec<StatefulSet>>,
    links: Option<Arc<TestnetLinks>>,
    /// The nodes' upgrades. This is set exactly if `links` is.
    upgrades: Option<Arc<Upgrades>>,
    /// The first word of each node's command, by node name.
    programs: Mutex<BTreeMap<String, String>>,
    applier: Applier,
    pods: watch::Receiver<Pods>,
    config_changed: watch::Sender<KubernetesConfig>,
    lost: watch::Receiver<Option<LostMachine>>,
    _tasks: JoinSet<()>,
}

/// The pods' problems that have been seen so far.
#[derive(Debug, Default)]
pub struct Troubles {
    missing: Missing,
    debounce: Debounce,
}

impl std::fmt::Debug for KubernetesBackend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KubernetesBackend").field("testnet", &self.config().testnet).finish_non_exhaustive()
    }
}

impl KubernetesBackend {
    /// Registers the testnet with the hub and starts watching its pods. It must be called inside a Tokio
    /// runtime.
    ///
    /// The agents get no table until [`apply`](Backend::apply) is called, so that a new leader can first
    /// apply the faults of its predecessor, if there are any.
    pub fn new(client: Client, config: KubernetesConfig, hub: &Arc<TableHub>) -> Result<Self, BackendError> {
        let links = if config.faults {
            let links = hub.testnet(&config.namespace, &config.testnet)?;
            // The names of the nodes are known before any pod exists.
            links.set_members(Pods::default().members(&config))?;
            Some(Arc::new(links))
        } else {
            None
        };
        let (config_changed, configs) = watch::channel(config.clone());
        let (seen, pods) = watch::channel(Pods::default());
        let (found_lost, lost) = watch::channel(None);
        let mut tasks = JoinSet::new();
        if let Some(links) = &links {
            tasks.spawn(announce::follow(pods.clone(), configs.clone(), Arc::clone(links)));
        }
        let upgrades = links
            .clone()
            .map(|links| Arc::new(Upgrades::new(client.clone(), config.clone(), links, pods.clone())));
        if let Some(upgrades) = &upgrades {
            tasks.spawn(Arc::clone(upgrades).reconcile_continuously());
        }
        tasks.spawn(machines::follow(pods.clone(), configs.clone(), links.clone(), found_lost));
        tasks.spawn(script::delete_leftovers(
            Api::namespaced(client.clone(), &config.namespace),
            config.owner.uid.clone(),
        ));
        tasks.spawn(pods::follow(client.clone(), configs, links.clone(), seen));
        Ok(Self {
            client,
            config: Mutex::new(config),
            sets: Mutex::default(),
            links,
            upgrades,
            programs: Mutex::default(),
            applier: Applier::unknown(),
            pods,
            config_changed,
            lost,
            _tasks: tasks,
        })
    }

    fn config(&self) -> KubernetesConfig {
        self.config.lock().clone()
    }

    /// Renders the nodes with another configuration (scale, images, storage) and applies what changed.
    pub async fn update(
        &self,
        config: KubernetesConfig,
        nodes: &[NodeArtifacts],
    ) -> Result<Applied, BackendError> {
        if config.faults != self.links.is_some() {
            return Err(BackendError::Invalid(
                "`faults` cannot be changed in an existing testnet".to_owned(),
            ));
        }
        let objects = render(&config, nodes).map_err(|error| BackendError::Invalid(error.to_string()))?;
        *self.config.lock() = config.clone();
        self.config_changed.send_replace(config);
        let programs = nodes.iter().filter_map(|node| Some((node.node.clone(), node.program()?)));
        *self.programs.lock() = programs.collect();
        self.sets.lock().clone_from(&objects.stateful_sets);
        apply(&self.client, &objects).await
    }

    /// Returns the current versions of the testnet's objects.
    pub async fn versions(&self) -> Result<Versions, BackendError> {
        let config = self.config();
        versions(&self.client, &config.namespace, &config.selector()).await
    }

    /// Returns the status of every node's link agent. The result is empty with `faults: off`.
    pub fn agents(&self) -> Result<Vec<AgentStatus>, BackendError> {
        self.links.as_ref().map_or_else(|| Ok(Vec::new()), |links| links.agents())
    }

    /// Returns the problem that keeps the first affected pod, in node order, from running its node. This must
    /// be called several times per second.
    pub fn trouble<'a>(&'a self, seen: &'a mut Troubles) -> BoxFuture<'a, Option<Trouble>> {
        Box::pin(async move {
            let missing = self.missing(&mut seen.missing).await;
            let lost = |lost: LostMachine| Trouble { reason: "MachineLost", message: lost.to_string() };
            let trouble = self.lost_machine().map(lost).or(missing);
            let trouble = trouble.or_else(|| self.pods.borrow().trouble(&self.config()));
            seen.debounce.see(trouble, Instant::now())
        })
    }

    /// Returns a machine on which none of the testnet's pods answers, whatever status Kubernetes reports for
    /// them.
    pub fn lost_machine(&self) -> Option<LostMachine> {
        self.lost.borrow().clone()
    }

    /// Returns the UID of each node's pod, which changes when the pod is replaced. Returns `None` until all
    /// pods have been listed.
    pub fn pods(&self) -> Option<BTreeMap<String, String>> {
        let config = self.config();
        let pods = self.pods.borrow();
        pods.listed.then(|| pods.live_uids(&config))
    }

    /// Returns the pods that are kept although they are outdated, or `None` until all pods have been listed.
    pub fn outdated_pods(&self) -> Option<Vec<OutdatedPod>> {
        let (config, sets, pods) = (self.config(), self.sets.lock(), self.pods.borrow());
        let mut outdated = Vec::new();
        for group in config.groups.iter().filter(|_| config.storage.is_none()) {
            let name = config.set_name(&group.name);
            let template = sets.iter().find(|set| set.name_any() == name).map(|set| &set.spec.template);
            let started = (0..group.count).filter_map(|n| pods.started(&format!("{name}-{n}")));
            outdated.extend(started.filter_map(|pod| OutdatedPod::of(pod, group, template)));
        }
        pods.listed.then_some(outdated)
    }

    /// Makes the values of an experiment's references available to its faults. See [`SecretStore::read_for`].
    pub async fn keep_secrets(
        &self,
        wanted: &BTreeSet<SecretRef>,
        written: &SecretValues,
    ) -> Result<(), BackendError> {
        let KubernetesConfig { namespace, owner, .. } = self.config();
        SecretStore::new(&self.client, &namespace).read_for(&owner, wanted, written).await.map(drop)
    }

    /// Returns a receiver that is notified whenever a pod changes.
    pub fn changes(&self) -> watch::Receiver<Pods> {
        self.pods.clone()
    }

    fn links(&self) -> Result<&TestnetLinks, BackendError> {
        self.links.as_deref().ok_or_else(|| {
            let sentence =
                "this testnet has `faults: off`: its pods have no link agent and no shim, so a fault cannot \
                 cut or shape links, kill, pause or restart nodes, or shift clocks";
            BackendError::Refused(sentence.to_owned())
        })
    }

    /// Returns the pods once the first listing is complete. Before that, every node would seem to be missing.
    async fn listed(&self) -> Result<Pods, BackendError> {
        let mut pods = self.pods.clone();
        match timeout(LIST_TIMEOUT, pods.wait_for(|pods| pods.listed)).await {
            Ok(Ok(pods)) => Ok(pods.clone()),
            Ok(Err(_)) => Err(BackendError::Gone("the pods are no longer watched".to_owned())),
            Err(_) => Err(BackendError::Failed("the API server does not list the pods".to_owned())),
        }
    }

    fn pod_api(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.config().namespace)
    }

    /// Fails if the node is suspended, so that a user cannot end a fault by accident.
    async fn ensure_not_suspended(&self, node: &str) -> Result<(), BackendError> {
        self.config().known(node)?;
        let is_suspended = |node: &NodeStatus| node.suspension.is_some();
        if self.nodes().await?.iter().any(|status| status.name == node && is_suspended(status)) {
            return Err(BackendError::Invalid(format!("{node} is suspended by a fault: heal it first")));
        }
        Ok(())
    }

    /// Deletes a node's pod, so that its StatefulSet creates another one with the same name and data. The
    /// deletion is graceful: after a forced one, the pod could run alongside its successor, and two nodes
    /// would vote with one key.
    async fn replace(&self, node: &str) -> Result<(), BackendError> {
        self.ensure_not_suspended(node).await?;
        MetadataApi::of(&self.pod_api()).delete(&self.config().pod_name(node), &DeleteParams::default()).await
    }
}

#[async_trait]
impl Backend for KubernetesBackend {
    /// Returns unspecified addresses, since the real ones are unknown until the pods run. Nodes connect to
    /// each other by [`KubernetesConfig::host`].
    fn places(&self, nodes: &[String]) -> Result<Vec<NodePlace>, BackendError> {
        let config = self.config();
        let place = |node: &String| {
            config.known(node)?;
            Ok(NodePlace {
                name: node.clone(),
                address: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
                directory: PathBuf::from(NODE_FOLDER),
            })
        };
        nodes.iter().map(place).collect()
    }

    /// Applies all objects. It is safe to repeat.
    async fn start(&self, nodes: Vec<NodeArtifacts>) -> Result<(), BackendError> {
        self.update(self.config(), &nodes).await.map(drop)
    }

    async fn nodes(&self) -> Result<Vec<NodeStatus>, BackendError> {
        let pods = self.listed().await?.statuses(&self.config());
        let observed = self.links.as_ref().map(|links| links.nodes()).transpose()?.unwrap_or_default();
        let programs = self.programs.lock();
        let merge = |pod: NodeStatus| {
            let mut status = match observed.get(&pod.name) {
                Some(node) => node.merge(pod),
                None => pod,
            };
            status.runs.program = programs.get(&status.name).cloned().unwrap_or_default();
            if let Some(upgrades) = &self.upgrades {
                upgrades.describe(&mut status);
            }
            status
        };
        Ok(pods.into_iter().map(merge).collect())
    }

    async fn cpu_waits(&self) -> Result<BTreeMap<String, netsplit_backend::CpuWait>, BackendError> {
        self.links.as_ref().map_or_else(|| Ok(BTreeMap::new()), |links| links.cpu_waits())
    }

    async fn connect(&self, node: &str, port: u16) -> Result<NodeStream, BackendError> {
        let config = self.config();
        config.known(node)?;
        let failed = |source| BackendError::Connect { node: node.to_owned(), port, source };
        let address = self.pods.borrow().address(&config.pod_name(node), config.addresses.family());
        let address = address.ok_or_else(|| failed(std::io::ErrorKind::AddrNotAvailable.into()))?;
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port)))
            .await
            .map_err(|_| failed(std::io::ErrorKind::TimedOut.into()))?
            .map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        Ok(Box::new(stream))
    }

    async fn apply(&self, desired: Desired) -> Result<(), BackendError> {
        match &self.links {
            None if desired.is_empty() => Ok(()),
            None => self.links().map(drop),
            Some(links) => {
                // The pods must be known, since the agents of all running pods have to confirm.
                self.listed().await?;
                if let Some(upgrades) = &self.upgrades {
                    upgrades.load().await?;
                }
                links.set_processes(desired.processes.clone(), desired.lease)?;
                self.applier.apply(&**links, desired).await
            }
        }
    }

    async fn observe(&self) -> Observed {
        let nodes = self.nodes().await;
        let Some(links) = &self.links else {
            return Observed { cuts: Ok(Vec::new()), nodes, settings: Ok(SettingsSeen::new()) };
        };
        Observed { cuts: links.evidence(), nodes, settings: links.settings() }
    }

    async fn links(&self) -> Result<LinksEvidence, BackendError> {
        self.links.as_ref().map_or_else(|| Ok(LinksEvidence::default()), |links| links.links())
    }

    async fn renew(&self) -> Result<(), BackendError> {
        self.links()?.renew()
    }

    fn end_at(&self, ends: Ends) -> Result<(), BackendError> {
        self.links.as_ref().map_or(Ok(()), |links| links.end_at(ends))
    }

    async fn exec(
        &self,
        node: &str,
        _argv: Vec<String>,
        _stdio: ExecStdio,
    ) -> Result<ExecExit, BackendError> {
        let config = self.config();
        config.known(node)?;
        Err(BackendError::Refused(format!(
            "use: kubectl exec -n {} {} -c node -- COMMAND",
            config.namespace,
            config.pod_name(node)
        )))
    }

    async fn follow_log(&self, node: &str, asks: LogAsks, sink: &dyn LogSink) -> Result<(), BackendError> {
        self.config().known(node)?;
        logs::follow(self.pod_api(), self.config().pod_name(node), self.pods.clone(), asks, sink).await;
        Ok(())
    }

    async fn run_script(
        &self,
        script: &ScriptRequest,
        sink: &dyn ScriptSink,
    ) -> Result<ScriptExit, BackendError> {
        script::run(&self.pod_api(), &self.config(), script, sink).await
    }

    async fn run_script_in(
        &self,
        node: &str,
        script: &netsplit_backend::Script,
        within: Duration,
        output: &netsplit_backend::ScriptTail,
    ) -> Result<ScriptExit, BackendError> {
        let why = "this testnet has `faults: off`, so its pods have no agent that could start a script";
        let links = self.links.as_ref().ok_or_else(|| BackendError::Refused(why.to_owned()))?;
        links.run_script(node, script, within, output).await
    }

    async fn signal(&self, node: &str, signal: NodeSignal) -> Result<(), BackendError> {
        match signal {
            NodeSignal::Kill => {
                self.ensure_not_suspended(node).await?;
                self.links()?.kill(node).await
            }
            NodeSignal::Terminate => self.replace(node).await,
            NodeSignal::Pause | NodeSignal::Resume => Err(BackendError::Refused(
                "on Kubernetes, only a fault with a lease can pause a node: use `pause` in an experiment"
                    .to_owned(),
            )),
        }
    }

    async fn restart(&self, node: &str) -> Result<(), BackendError> {
        self.replace(node).await
    }

    async fn upgrade(&self, nodes: &[String], to: &Upgrade) -> Result<(), BackendError> {
        match &self.upgrades {
            Some(upgrades) => upgrades.set(nodes, to).await,
            None => self.links().map(drop),
        }
    }

    fn upgraded_nodes(&self) -> BTreeSet<String> {
        self.upgrades.as_ref().map_or_default(|upgrades| upgrades.upgraded_nodes())
    }

    async fn offer_join(&self, node: &str, additions: Vec<u8>) -> Result<(), BackendError> {
        self.links()?.offer_join(node, additions.into())
    }

    fn set_crash_points(
        &self,
        orders: &BTreeMap<String, Orders>,
        lease: Duration,
    ) -> Result<(), BackendError> {
        self.links()?.set_crash_points(orders, lease)
    }

    /// Deletes what [`start`](Backend::start) applied, without waiting for the pods to terminate.
    async fn stop(&self) -> Result<(), BackendError> {
        let KubernetesConfig { namespace, owner, .. } = &self.config();
        let (ours, none) = (self.config().selector(), BTreeSet::new());
        for api in MetadataApi::of_testnet(&self.client, namespace) {
            delete_ours(&api, owner, &ours, &none).await?;
        }
        Ok(())
    }
}
