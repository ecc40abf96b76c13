//! A testnet's status says what keeps its pods from running, and what to do about it; once that is fixed, the
//! testnet starts by itself.

use netsplit_e2e::{Claim, Cluster, exit};

use crate::{
    everywhere::Place as _,
    installed::{Installed, testnet},
    namespaced::Namespaced,
};

/// Waits until the `Ready` condition has this reason. Its message must contain the pod's name and each of
/// `texts`, and an event must have the same message.
pub fn is_reported(here: &Installed<'_>, testnet: &str, reason: &str, texts: &[&str]) {
    let object = format!("testnet/{testnet}");
    let of_ready = "{.status.conditions[?(@.type==\"Ready\")].reason}";
    here.wait_for(&object, &format!("jsonpath={of_ready}={reason}"));
    let message = here.message(&object, "Ready");
    let pod = format!("pod {testnet}-validator-");
    for text in texts.iter().copied().chain([pod.as_str()]) {
        assert!(message.contains(text), "{text:?} is not in: {message}");
    }
    assert_eq!(here.get(&object, ".status.conditions[?(@.type==\"Ready\")].status"), "False");
    assert_eq!(here.get(&object, ".status.problem"), message);
    here.until_event(&message);
}

#[test]
fn an_exceeded_quota_is_reported_until_it_is_raised() {
    let here = Installed::shared("quota");
    // The quota leaves room for only one of the two nodes. On a user's cluster, the operator's pod is in this
    // namespace too.
    let pods = here.namespace.ok(&["get", "pods", "--output=name"]).lines().count() + 1;
    here.namespace.ok(&["create", "quota", "small", &format!("--hard=pods={pods}")]);
    here.namespace.apply(&testnet("net", 2, ""));
    is_reported(
        &here,
        "net",
        "QuotaExceeded",
        &["exceeded quota: small", "raise the namespace's ResourceQuota"],
    );
    here.namespace.ok(&["delete", "quota", "small"]);
    here.wait_for("testnet/net", "condition=Ready");
}

/// The kubelet keeps the logs of only two containers. The node's file is too large to be copied into the status.
#[test]
fn a_run_shows_why_its_node_exits_and_reports_every_start() {
    let Some(place) = Namespaced::new("exits") else { return };
    let lab = place.lab();
    let image = &place.here.cluster.images().node;
    lab.write("genesis", &"x".repeat(700_000));
    let spec = format!(
        r#"apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {{name: ours}}
spec: {{image: "{image}", command: netsplit-node --wrong, height: "get('/')", block: {{id: "get('/' ~ height)"}}}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {{name: net}}
spec:
  chain: {{name: ours}}
  consensus: {{bft: {{blockTime: 500ms}}}}
  nodes: [{{name: v, role: validator, count: 1, files: {{genesis: {{from: genesis}}}}}}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {{name: runs}}
spec: {{testnet: net, expect: [{{progress: {{}}}}]}}
"#
    );
    let ended = lab.run(&["run", &lab.write("spec.yaml", &spec), "--timeout", "50s", "--report", "out"]);
    assert_eq!(ended.code, Some(exit::INVALID), "{ended:#?}");
    assert!(ended.stdout.contains("restarts it. It logged:\n  error: unexpected argument"), "{ended:#?}");
    let log = std::fs::read_to_string(lab.work().join("out/node-logs/v-0.log")).unwrap();
    assert!(log.matches("unexpected argument").count() >= 3, "{log}");
}

/// A guard that leaves the cluster without a default storage class until it is dropped.
struct NoDefaultClass<'a>(&'a Installed<'a>);

impl<'a> NoDefaultClass<'a> {
    fn begin(here: &'a Installed<'a>) -> Self {
        let this = Self(here);
        this.set("false");
        this
    }

    fn set(&self, is_default: &str) {
        let annotation = format!("storageclass.kubernetes.io/is-default-class={is_default}");
        self.0.namespace.ok(&["annotate", "--overwrite", "storageclass/standard", &annotation]);
    }
}

impl Drop for NoDefaultClass<'_> {
    fn drop(&mut self) {
        self.set("true");
    }
}

#[test]
fn a_missing_volume_is_reported_until_there_is_one() {
    if !Cluster::is_ours_or("it changes its storage class") {
        return;
    }
    let here = Installed::shared("volume");
    let _no_default = NoDefaultClass::begin(&here);
    here.namespace.apply(&testnet("net", 1, "  storage: 64Mi\n"));
    is_reported(&here, "net", "VolumePending", &["make a default StorageClass or a PersistentVolume"]);
    let claim =
        Claim { namespace: &here.namespace.name, name: "data-net-validator-0", class: "", size: "64Mi" };
    let _volume = here.cluster.volume(&claim);
    here.wait_for("testnet/net", "condition=Ready");
}
