//! The shared operator serves every namespace, so it cannot run while a scenario has an operator of its own,
//! or needs a namespace without one. The two kinds of scenario therefore take turns, by file locks, since
//! each is a process of its own. Any order works; .config/nextest.toml chooses one in which the turn seldom
//! changes.

use std::fs::{self, File};

use netsplit_e2e::{Cluster, until};

use crate::installed::PATIENCE;

pub const SHARED_NAMESPACE: &str = "shared-operator";
const INSTALLED: &str = "installed";
const ABSENT: &str = "absent";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Shared,
    /// The scenario installs its own operator, or runs without one.
    Own,
}

/// A lock that lets only scenarios of the same kind begin, until it is dropped.
pub struct Turn {
    _lock: File,
}

impl Turn {
    /// Waits for the scenarios of the other kind to end, then installs or uninstalls the shared operator. A
    /// cluster that outlives the tests never has that operator, so it needs no turns.
    pub fn take(cluster: &Cluster, operator: Operator) -> Option<Self> {
        if !cluster.is_temporary() {
            return None;
        }
        // This folder is removed with the cluster.
        let path = |name: &str| cluster.kubeconfig().with_file_name(name);
        let open = |name: &str| File::create(path(name)).expect("the cluster's folder is writable");
        let (mine, others) = match operator {
            Operator::Shared => (open("shared.lock"), open("own.lock")),
            Operator::Own => (open("own.lock"), open("shared.lock")),
        };
        let entrance = open("entrance.lock");
        entrance.lock().expect("a file can be locked");
        others.lock().expect("a file can be locked");

        // The record is incomplete while helm works, so the next scenario repairs what an interrupted one has
        // left.
        let record = path("shared-operator");
        let write = |state: &str| fs::write(&record, state).expect("the cluster's folder is writable");
        let state = fs::read_to_string(&record).unwrap_or_else(|_| ABSENT.to_owned());
        let wanted = if operator == Operator::Shared { INSTALLED } else { ABSENT };
        if state != wanted {
            write("changing");
            if state != ABSENT {
                uninstall(cluster);
            }
            if wanted == INSTALLED {
                install(cluster);
            }
            write(wanted);
        }
        mine.lock_shared().expect("a file can be locked");
        drop((others, entrance));
        Some(Self { _lock: mine })
    }
}

fn install(cluster: &Cluster) {
    let mut helm = cluster.helm_chart("install", SHARED_NAMESPACE, &["scope=cluster"]);
    helm.arg("--create-namespace");
    cluster.ok(helm);
}

/// Returns when the operator's pod is gone. That is not left to `helm uninstall --wait`: Helm 4.2 can end it
/// with an error long before its timeout, while the Deployment is still terminating.
fn uninstall(cluster: &Cluster) {
    cluster.ok(cluster.helm(&[
        "uninstall",
        "netsplit",
        "--ignore-not-found",
        "--namespace",
        SHARED_NAMESPACE,
    ]));
    let remains = ["get", "deployments,replicasets,pods", "--output=name", "--namespace", SHARED_NAMESPACE];
    until("the shared operator is gone", PATIENCE, || cluster.ok(cluster.kubectl(&remains)).is_empty());
}
