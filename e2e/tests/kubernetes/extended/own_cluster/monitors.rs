//! Tests the chart together with the Prometheus operator's objects. Only its custom resource definitions are
//! installed, along with objects that have typical selectors. The Prometheus operator itself does not run.

use std::time::Duration;

use netsplit_e2e::{Cluster, Namespace, until};

use crate::extended::chart;

/// The spec of the Prometheus that kube-prometheus-stack creates for a release named `watch`.
const STACK: &str = "{podMonitorSelector: {matchLabels: {release: watch}}, podMonitorNamespaceSelector: {},
  ruleSelector: {matchLabels: {release: watch}}, ruleNamespaceSelector: {}}";
/// The spec of a Prometheus that reads the monitors of all namespaces with a certain label, and no rules.
const TEAM: &str = "{podMonitorNamespaceSelector: {matchExpressions: [{key: watched, operator: Exists}]},
  podMonitorSelector: {matchExpressions: [{key: team, operator: In, values: [a, b]}, {key: old, operator: DoesNotExist}]}}";
/// The spec of a Prometheus that reads only its own namespace.
const PRIVATE: &str = "{podMonitorSelector: {matchLabels: {release: private}}}";

fn add_kinds(cluster: &Cluster) {
    let kinds = [
        ["PodMonitor", "podmonitors"],
        ["PrometheusRule", "prometheusrules"],
        ["Prometheus", "prometheuses"],
    ];
    let definitions = kinds.map(|[kind, plural]| {
        format!(
            "apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: {plural}.monitoring.coreos.com}}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {{kind: {kind}, plural: {plural}}}
  versions:
    - {{name: v1, served: true, storage: true, schema: {{openAPIV3Schema: {{type: object, x-kubernetes-preserve-unknown-fields: true}}}}}}
"
        )
    });
    cluster.apply(&definitions.join("---\n"));
    until("the kinds are served", Duration::from_secs(30), || {
        let list = ["api-resources", "--api-group=monitoring.coreos.com", "--output=name"];
        let listed = cluster.kubectl(&list).output().expect("kubectl can be started");
        String::from_utf8_lossy(&listed.stdout).lines().count() == kinds.len()
    });
}

fn add_prometheus(namespace: &Namespace<'_>, name: &str, spec: &str) {
    let head = "apiVersion: monitoring.coreos.com/v1\nkind: Prometheus";
    namespace.apply(&format!("{head}\nmetadata: {{name: {name}}}\nspec: {spec}\n"));
}

/// Checks the labels of the chart's monitors. This leaves the Prometheus operator's kinds in the cluster.
pub fn get_the_labels_that_prometheus_selects(cluster: &Cluster) {
    add_kinds(cluster);
    let monitoring = cluster.namespace("monitoring");
    let here = cluster.namespace("scraped");
    // The notes must contain each of `texts`. Among the two monitors and the rule, `labelled` objects must
    // match `label`.
    let install = |values: &str, texts: &[&str], label: &str, labelled: usize| {
        let mut helm = cluster.helm(&["upgrade", "--install", "--skip-crds", "--namespace", &here.name]);
        helm.args(["--set", &format!("replicas=0,{values}"), "netsplit"]).arg(chart::path());
        let notes = cluster.ok(helm);
        assert!(texts.iter().all(|text| notes.contains(text)), "{texts:?} are not all in {notes}");
        let found = here.ok(&["get", "podmonitors,prometheusrules", "--selector", label, "--output=name"]);
        assert_eq!(found.lines().count(), labelled, "{label}: {found}");
    };

    add_prometheus(&monitoring, "private", PRIVATE);
    add_prometheus(&monitoring, "team", TEAM);
    install("", &["knows of no Prometheus"], "release=kube-prometheus-stack", 3);

    cluster.ok(cluster.kubectl(&["label", "namespace", &here.name, "watched=yes"]));
    install("", &["/team selects the PodMonitors", "/team DOES NOT select the alerts"], "team=a,!release", 2);

    add_prometheus(&monitoring, "watch", STACK);
    install("", &["/watch selects the PodMonitors", "/watch selects the alerts"], "release=watch,!team", 3);
    install("podMonitor.labels.team=b", &["  team: b\n"], "team=b,!release", 3);
}
