//! Installs the operator as users do, and provides helpers for the scenarios that use it.

use std::{
    net::SocketAddr,
    process::{Command, Output},
    time::Duration,
};

use netsplit_e2e::{
    Cluster, Edit as _, Namespace, http_get, process_of_pod, until, until_some, with_generous_limits,
    without_links,
};
use parking_lot::MutexGuard;

use crate::{
    alone,
    turns::{Operator, SHARED_NAMESPACE, Turn},
};

pub const QUICKSTART: &str = include_str!("../../../examples/quickstart.yaml");
pub const SPLIT_BRAIN: &str = include_str!("../../../examples/split-brain.yaml");

/// Returns the example's testnet without shaped links, and with a light load.
pub fn quickstart() -> String {
    without_links(QUICKSTART).edited("100/s", "10/s")
}

/// Returns the example's experiment with generous limits, and with a split that begins sooner and has the
/// duration `lasts`.
pub fn split_brain(lasts: Duration) -> String {
    with_generous_limits(SPLIT_BRAIN)
        .edited("at: 5s", "at: 2s")
        .edited("for: 15s", &format!("for: {}s", lasts.as_secs()))
        .edited("stall: {within: 5s}", "stall: {within: 2s}")
}

/// A split that is long enough for a test to act while it is proven, and for `stall` to see four block times.
pub const SHORT_SPLIT: Duration = Duration::from_secs(6);

/// The limit of a single step, far above what it takes on an idle machine.
pub const PATIENCE: Duration = Duration::from_mins(3);
/// The time after which a fault expires if no operator renews it.
pub const LEASE: Duration = Duration::from_secs(30);
/// The chart value for scenarios that wait for a fault to expire, and in which no other operator has to adopt
/// it first.
pub const SHORT_LEASE: &str = "operator.faultLease=10s";
/// The time by which a fault with the short lease has expired and the chain has resumed, even on a busy
/// machine.
pub const SHORT_LEASE_OVER: Duration = Duration::from_secs(30);
/// The port on which a node serves its metrics.
pub const HTTP_PORT: u16 = 26602;

/// Another team's objects in the namespace of a testnet. The quota requires every container to have resource
/// requests, and no testnet may touch the other objects.
const NEIGHBOUR: &str = "
apiVersion: v1
kind: ResourceQuota
metadata: {name: team}
spec: {hard: {pods: '20', requests.cpu: '8', requests.memory: 8Gi}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: postgres}, ports: [{name: pg, port: 5432}]}
---
apiVersion: v1
kind: Secret
metadata: {name: db-v}
stringData: {password: theirs}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: db}
data: {max_connections: '100'}
";

/// Another team's objects in a namespace.
pub struct Neighbour<'a> {
    namespace: &'a Namespace<'a>,
    /// The identity and the version of each of its objects.
    objects: String,
}

impl<'a> Neighbour<'a> {
    pub fn create(namespace: &'a Namespace<'a>) -> Self {
        namespace.apply(NEIGHBOUR);
        Self { namespace, objects: Self::objects(namespace) }
    }

    /// Asserts that nobody has written to the objects. An object's version changes with every write.
    pub fn is_unchanged(&self) {
        assert_eq!(Self::objects(self.namespace), self.objects, "the neighbour's objects were changed");
    }

    fn objects(namespace: &Namespace<'_>) -> String {
        let version = "{.kind}/{.metadata.name}/{.metadata.uid}/{.metadata.resourceVersion} ";
        let output = format!("--output=jsonpath={{range .items[*]}}{version}{{end}}");
        namespace.ok(&["get", "service/db", "secret/db-v", "configmap/db", &output])
    }
}

/// A scenario's namespace, and an operator that serves it.
pub struct Installed<'a> {
    pub cluster: &'a Cluster,
    pub namespace: Namespace<'a>,
    operator: Operator,
    _turn: Option<Turn>,
    _alone: MutexGuard<'static, ()>,
}

impl<'a> Installed<'a> {
    /// Uses the operator that is shared by all scenarios that neither stop nor reconfigure it. That operator
    /// serves every namespace, so on a cluster that outlives the tests each scenario gets its own operator
    /// instead.
    pub fn shared(purpose: &str) -> Self {
        let cluster = Cluster::shared();
        if !cluster.is_temporary() {
            return Self::own(purpose, &[]);
        }
        let alone = alone();
        let operator = Operator::Shared;
        let turn = Turn::take(cluster, operator);
        Self { cluster, namespace: cluster.namespace(purpose), operator, _turn: turn, _alone: alone }
    }

    /// Installs an operator in the scenario's namespace. Each of the chart's `values` has the form
    /// `name=value`.
    pub fn own(purpose: &str, values: &[&str]) -> Self {
        let alone = alone();
        Self::on(Cluster::shared(), alone, purpose, values)
    }

    /// Works like [`Self::own`] on the specified cluster.
    pub fn on(cluster: &'a Cluster, alone: MutexGuard<'static, ()>, purpose: &str, values: &[&str]) -> Self {
        let operator = Operator::Own;
        let turn = Turn::take(cluster, operator);
        let here =
            Self { cluster, namespace: cluster.namespace(purpose), operator, _turn: turn, _alone: alone };
        here.helm("install", values);
        here
    }

    /// Installs or upgrades the chart, and waits for the rollout. Values that are not set again return to
    /// their defaults.
    pub fn helm(&self, verb: &str, values: &[&str]) {
        self.cluster.ok(self.cluster.helm_chart(verb, &self.namespace.name, values));
    }

    pub fn get(&self, object: &str, path: &str) -> String {
        self.namespace.ok(&["get", object, &format!("--output=jsonpath={{{path}}}")])
    }

    /// Returns the message of an object's condition.
    pub fn message(&self, object: &str, condition: &str) -> String {
        self.get(object, &format!(".status.conditions[?(@.type==\"{condition}\")].message"))
    }

    pub fn wait_for(&self, object: &str, condition: &str) {
        let limit = format!("--timeout={}s", PATIENCE.as_secs());
        self.namespace.ok(&["wait", &format!("--for={condition}"), object, &limit]);
    }

    /// Deletes the operator's pod, and waits until another one leads.
    pub fn replace_operator(&self) {
        let leader = || self.get("lease/netsplit-operator", ".spec.holderIdentity");
        let before = leader();
        self.namespace.ok(&["delete", "pods", "--selector=app.kubernetes.io/name=netsplit"]);
        until("another operator leads", PATIENCE, || ![before.as_str(), ""].contains(&leader().as_str()));
    }

    /// Deletes the operator's pod without a grace period, and does not wait for the next one.
    pub fn kill_operator(&self) {
        let operator = "--selector=app.kubernetes.io/name=netsplit";
        self.namespace.ok(&["delete", "pods", operator, "--force", "--grace-period=0"]);
    }

    /// Returns how often the first container of a pod was restarted.
    pub fn restarts(&self, pod: &str) -> String {
        self.get(&format!("pod/{pod}"), ".status.containerStatuses[0].restartCount")
    }

    /// Returns the name of the leader's pod, according to the Lease.
    pub fn leader(&self) -> String {
        let holder = self.get("lease/netsplit-operator", ".spec.holderIdentity");
        // The holder's identity is the pod's name followed by a suffix for the process.
        holder.rsplit_once('-').map_or_default(|(pod, _)| pod.to_owned())
    }

    /// Waits until an event has this text.
    pub fn until_event(&self, text: &str) {
        until(&format!("an event says {text:?}"), PATIENCE, || {
            self.namespace.ok(&["get", "events", "--output=jsonpath={.items[*].message}"]).contains(text)
        });
    }

    /// Applies the [testnet](quickstart) and waits until it is ready.
    pub fn quickstart(&self) {
        self.namespace.apply(&quickstart());
        self.wait_for("testnet/quickstart", "condition=Ready");
    }

    /// Waits until an experiment is complete. Returns its phase, and its reasons and whole status for use in messages.
    pub fn verdict(&self, experiment: &str) -> (String, String) {
        let object = format!("experiment/{experiment}");
        self.wait_for(&object, "condition=Complete");
        let [phase, reasons, status] =
            [".status.phase", ".status.reasons", ".status"].map(|path| self.get(&object, path));
        (phase, format!("{reasons}\n{status}"))
    }

    pub fn until_fault_is(&self, experiment: &str, state: &str) {
        let object = format!("experiment/{experiment}");
        until(&format!("the fault of {experiment} is {state}"), PATIENCE, || {
            self.get(&object, ".status.faults[*].state") == state
        });
    }

    /// Returns the final height that a node reports. The request goes through the API server, which can reach
    /// the node on every cluster.
    pub fn height(&self) -> u64 {
        let pod = format!("quickstart-validator-0:{HTTP_PORT}");
        let path = format!("/api/v1/namespaces/{}/pods/{pod}/proxy/metrics", self.namespace.name);
        height_in(&self.namespace.ok(&["get", "--raw", &path])).expect("the node reports its height")
    }

    /// Returns whether the operator is allowed to do something in a namespace, as `yes` or `no`.
    pub fn may(&self, verb: &str, resource: &str, namespace: &str) -> String {
        let account = format!("--as=system:serviceaccount:{}:netsplit", self.namespace.name);
        let question = ["auth", "can-i", verb, resource, "--namespace", namespace, &account];
        // kubectl exits with code 1 if the answer is `no`.
        let answer = self.cluster.kubectl(&question).output().expect("kubectl can be started");
        String::from_utf8_lossy(&answer.stdout).trim().to_owned()
    }

    /// Returns a pod's own HTTP address, which stays reachable while the API server is down.
    pub fn address(&self, pod: &str) -> SocketAddr {
        let address = self.get(&format!("pod/{pod}"), ".status.podIP");
        SocketAddr::new(
            address.parse().unwrap_or_else(|_| panic!("{pod} has the address {address:?}")),
            HTTP_PORT,
        )
    }

    /// Returns the final height of each of these pods that answers.
    pub fn heights(&self, pods: &[&str]) -> Vec<u64> {
        let address = |pod: &&str| {
            let ip = self.namespace.ok(&[
                "get",
                "pod",
                pod,
                "--ignore-not-found",
                "--output=jsonpath={.status.podIP}",
            ]);
            Some(SocketAddr::new(ip.parse().ok()?, HTTP_PORT))
        };
        pods.iter().filter_map(address).filter_map(height_at).collect()
    }

    pub fn nothing_is_left(&self) {
        until("nothing of the testnet is left", PATIENCE, || {
            let kinds = "pods,statefulsets,services,secrets,configmaps,persistentvolumeclaims";
            let selector = "--selector=netsplit.dev/testnet=quickstart";
            self.namespace.ok(&["get", kinds, selector, "--output=name"]).is_empty()
        });
    }

    /// Asserts that the chain currently makes progress, by running an experiment.
    pub fn assert_chain_makes_progress(&self, name: &str) {
        self.namespace.apply(&experiment(name, "expect: [{progress: {within: 1m}}, {agreement: {}}]"));
        let (phase, status) = self.verdict(name);
        assert_eq!(phase, "Passed", "{status}");
    }

    /// Returns the id of a process in a pod. The test cluster's containers are processes of this machine.
    pub fn process(&self, pod: &str, program: &str) -> u32 {
        let uid = self.get(&format!("pod/{pod}"), ".metadata.uid");
        until_some(&format!("{program} of {pod} runs"), PATIENCE, || process_of_pod(&uid, program))
    }

    /// Returns the UID of a pod, which distinguishes it from a later pod with the same name, or `None` if
    /// there is no such pod.
    pub fn uid(&self, pod: &str) -> Option<String> {
        let uid = ["get", "pod", pod, "--ignore-not-found", "--output=jsonpath={.metadata.uid}"];
        Some(self.namespace.ok(&uid)).filter(|uid| !uid.is_empty())
    }

    fn dump(&self, namespace: &str, what: &[&str]) {
        match self.cluster.kubectl(&["--namespace", namespace]).args(what).output() {
            Ok(Output { stdout, .. }) => eprintln!("{what:?}:\n{}", String::from_utf8_lossy(&stdout)),
            Err(error) => eprintln!("{what:?}: {error}"),
        }
    }
}

impl Drop for Installed<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let of_operator = match self.operator {
                Operator::Shared => SHARED_NAMESPACE,
                Operator::Own => &self.namespace.name,
            };
            self.dump(
                of_operator,
                &["logs", "--selector=app.kubernetes.io/name=netsplit", "--tail=100", "--prefix"],
            );
            self.dump(&self.namespace.name, &["describe", "experiments,testnets"]);
        }
        if self.operator == Operator::Shared {
            return;
        }
        // Uninstalling also removes the chart's objects outside the namespace.
        let uninstall =
            self.cluster.helm(&["uninstall", "netsplit", "--namespace", &self.namespace.name]).output();
        if let Err(error) = uninstall {
            eprintln!("cannot uninstall: {error}");
        }
    }
}

/// Returns the final height that a node reports, without using the API server, or `None` if the node does not
/// answer.
pub fn height_at(node: SocketAddr) -> Option<u64> {
    height_in(&http_get(node, "/metrics")?)
}

fn height_in(metrics: &str) -> Option<u64> {
    metrics.lines().find_map(|line| line.strip_prefix("netsplit_chain_height "))?.trim().parse().ok()
}

/// Returns the YAML of a testnet that has only validators. `more` is the rest of its spec.
pub fn testnet(name: &str, count: u32, more: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: {name}}}\nspec:\n  consensus: {{bft: \
         {{blockTime: 500ms}}}}\n  nodes: [{{name: validator, role: validator, count: {count}}}]\n{more}"
    )
}

pub fn experiment(name: &str, spec: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: {name}}}\nspec:\n  testnet: \
         quickstart\n  {spec}\n"
    )
}

/// Returns a manual fault, which is not judged, and which may overlap with other experiments.
pub fn manual_fault(name: &str, spec: &str) -> String {
    experiment(name, spec).replacen("metadata: {", "metadata: {labels: {netsplit.dev/made-by: hand}, ", 1)
}

/// Returns the example's partition as a manual fault.
pub fn partition(name: &str, lasts: &str) -> String {
    manual_fault(
        name,
        &format!(
            "faults: [{{at: 0s, for: {lasts}, partition: [[validator-0, validator-1, full-0], [validator-2, \
             validator-3, full-1]]}}]"
        ),
    )
}

/// Runs a program that must succeed; returns what it printed.
pub fn checked_output(command: &mut Command) -> String {
    let Output { status, stdout, stderr } = command.output().expect("the program can be started");
    assert!(status.success(), "{command:?}: {status}\n{}", String::from_utf8_lossy(&stderr));
    String::from_utf8_lossy(&stdout).into_owned()
}
