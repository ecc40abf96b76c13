//! A namespace of the cluster as a [`Place`] of the shared scenarios.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use netsplit_e2e::{Cluster, Lab, NodeStatus, process_of_pod, until};

use crate::{
    everywhere::Place,
    installed::{HTTP_PORT, Installed, PATIENCE},
};

pub const API_PORT: u16 = 26601;
/// The nodes' user, and their pods' group.
const NODE_USER: u32 = 65_532;

/// A namespace of the cluster, in which the scenarios of the module `everywhere` can run.
pub struct Namespaced<'a> {
    pub here: Installed<'a>,
    lab: Lab,
}

impl Namespaced<'_> {
    /// Uses the shared operator. Returns `None` on a user's cluster, because these scenarios need the pods to
    /// run on this machine.
    pub fn new(purpose: &str) -> Option<Self> {
        Self::of(|| Installed::shared(purpose))
    }

    /// Installs an operator for this scenario. Each of the chart's `values` has the form `name=value`.
    pub fn with_own_operator(purpose: &str, values: &[&str]) -> Option<Self> {
        Self::of(|| Installed::own(purpose, values))
    }

    fn of(install: impl FnOnce() -> Installed<'static>) -> Option<Self> {
        Cluster::is_ours_or("it looks into its pods from this machine").then(|| {
            let here = install();
            let lab = Lab::on(here.cluster, &here.namespace.name);
            Self { here, lab }
        })
    }
}

impl Place for Namespaced<'_> {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn limit(&self) -> Duration {
        PATIENCE
    }

    fn process(&self, testnet: &str, node: &str) -> i32 {
        self.here.process(&format!("{testnet}-{node}"), "netsplit-node").cast_signed()
    }

    fn find_process(&self, testnet: &str, node: &str) -> Option<i32> {
        let uid = self.here.uid(&format!("{testnet}-{node}"))?;
        process_of_pod(&uid, "netsplit-node").map(u32::cast_signed)
    }

    fn http(&self, node: &NodeStatus) -> SocketAddr {
        let address = node.address.parse();
        SocketAddr::new(address.unwrap_or_else(|_| panic!("{} is an address", node.address)), HTTP_PORT)
    }

    fn api(&self, node: &NodeStatus) -> SocketAddr {
        SocketAddr::new(self.http(node).ip(), API_PORT)
    }

    fn admin_socket(&self, testnet: &str, node: &str) -> PathBuf {
        // The path goes through the node's process, because no other path to the socket exists outside the
        // pod.
        let root = format!("/proc/{}/root", self.process(testnet, node));
        PathBuf::from(root).join("var/run/netsplit-keeper/admin.sock")
    }

    fn admin_rights(&self) -> (u32, u32, u32) {
        (0o660, NODE_USER, NODE_USER)
    }

    fn own_load_waits(&self, testnet: &str) -> bool {
        let condition = ".status.conditions[?(@.type==\"LoadMadeWay\")].status";
        self.here.get(&format!("testnet/{testnet}"), condition) == "True"
    }

    fn program(&self) -> String {
        "/netsplit-node".to_owned()
    }

    fn nothing_left(&self) {
        until("nothing is left", PATIENCE, || {
            let kinds = "testnets,experiments,statefulsets,pods,persistentvolumeclaims";
            let ours = "--selector=app.kubernetes.io/name!=netsplit";
            self.here.namespace.ok(&["get", kinds, ours, "--output=name"]).is_empty()
        });
    }
}
