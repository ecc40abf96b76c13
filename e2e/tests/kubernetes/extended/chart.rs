//! Tests the Helm chart without installing it.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{self, Command},
};

use netsplit_e2e::Cluster;
use serde_json::Value;

use crate::{alone, installed::checked_output};

/// A values file that sets every value except those for PodMonitors, whose kind the test cluster does not
/// know.
const EVERYTHING: &str = "
scope: cluster
replicas: 2
image:
  registry: registry.example:5000
  repository: team/netsplit
  digest: sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
  pullSecrets: [one, two]
nodeImage: {tag: 20260101}
serviceAccount: {name: somebody, annotations: {example.com/role: launcher}}
podLabels: {team: chains, app.kubernetes.io/instance: theirs}
podAnnotations: {example.com/scrape: 'true'}
priorityClassName: high
nodeSelector: {pool: tests}
tolerations: [{key: dedicated, operator: Exists, effect: NoSchedule}]
affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: []}}
resources: {limits: {memory: 1Gi}}
podSecurityContext: {runAsUser: 1000690000}
extraEnv: [{name: HTTPS_PROXY, value: 'http://proxy.example:3128'}]
extraArgs: [--pod-name=named]
networkPolicy: {enabled: true}
metrics: {allLinks: true}
dashboards: {scrapeInterval: 10s, labels: {team: chains}, annotations: {grafana_folder: netsplit}}
";

pub fn path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/netsplit")
}

/// Builds a `helm VERB` command for the chart. Each value has the form `name=value`.
fn helm(cluster: &Cluster, verb: &[&str], values: &[&str]) -> Command {
    let mut helm = cluster.helm(verb);
    helm.arg(path()).args(values.iter().flat_map(|value| ["--set", value]));
    helm
}

#[test]
fn the_chart_passes_lint_and_refuses_invalid_values() {
    let _alone = alone();
    let cluster = Cluster::shared();
    let with = |verb: &[&str], values: &[&str]| helm(cluster, verb, values);
    for values in [&[][..], &["scope=cluster", "replicas=2", "podMonitor.enabled=true", "image.registry=a/b"]]
    {
        cluster.ok(with(&["lint", "--strict"], values));
    }
    let values = ["scope=cluster", "podMonitor.enabled=true", "image.pullSecrets={one,two}"];
    let all = cluster.ok(with(&["template", "net"], &values));
    // A PodMonitor selects pods by these labels; another scenario checks that nodes have them.
    for text in [
        "kind: PodMonitor",
        "port: named-7",
        "matchLabels: {app.kubernetes.io/name: netsplit-node}",
        "--image-pull-secret=two",
    ] {
        assert!(all.contains(text), "{text:?} is not in {all}");
    }
    assert!(!all.contains("--namespace="), "{all}");
    let only_policies = ["template", "net", "--show-only=templates/networkpolicy.yaml"];
    let policies = cluster.ok(with(&only_policies, &["networkPolicy.enabled=true"]));
    for app in ["netsplit-node", "netsplit-script"] {
        let selector = format!("\n  podSelector:\n    matchLabels: {{app.kubernetes.io/name: {app}}}");
        let lets_out = |policy: &str| policy.contains(&selector) && policy.contains("egress: [{}]");
        assert!(policies.split("---").any(lets_out), "{app} may send nothing: {policies}");
    }
    let version = format!("appVersion: {}\n", env!("CARGO_PKG_VERSION"));
    assert!(
        cluster.ok(with(&["show", "chart"], &[])).contains(&version),
        "images have the version as their tag"
    );
    // The notes that helm prints after an installation.
    let notes = cluster.ok(with(&["install", "net", "--dry-run=client", "--namespace=lab"], &[]));
    for text in [
        "wait testnets.netsplit.dev/quickstart",
        "--force-conflicts -f crds",
        "--skip-crds",
        "kubectl -n lab delete testnets.netsplit.dev --all\n",
    ] {
        assert!(notes.contains(text), "{text:?} is not in {notes}");
    }
    for (value, why) in [
        ("scope=everything", "/scope"),
        ("replicas=many", "/replicas"),
        ("image.tga=typo", "'tga'"),
        ("image.digest=latest", "/image/digest"),
    ] {
        let refused = with(&["template", "net"], &[value]).output().expect("helm can be started");
        let said = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && said.contains(why), "{value}: {said}");
    }
}

#[test]
fn prometheus_finds_the_pods_by_monitors_or_else_by_annotations() {
    let _alone = alone();
    let cluster = Cluster::shared();
    let kinds = "--api-versions=monitoring.coreos.com/v1/PodMonitor,monitoring.coreos.com/v1/PrometheusRule";
    let texts =
        ["kind: PodMonitor", "alert: NetsplitFork", "--scrape-annotations", "grafana_dashboard: \"1\""];
    for (verb, values, expected) in [
        (&["template", "net"][..], &[][..], [false, false, true, true]),
        (&["template", "net", kinds], &[], [true, true, false, true]),
        (&["template", "net", kinds], &["podMonitor.enabled=false"], [false, true, true, true]),
        (&["template", "net"], &["metrics.scrapeAnnotations=false", "dashboards.enabled=false"], [false; 4]),
    ] {
        let all = cluster.ok(helm(cluster, verb, values));
        assert_eq!(texts.map(|text| all.contains(text)), expected, "{verb:?} {values:?}");
    }
}

/// Returns the minimum intervals of the panels and queries in the chart's ConfigMap, each as `rate 5s` or
/// `other 5s`.
fn intervals(config_map: &str) -> BTreeSet<String> {
    let mut intervals = BTreeSet::new();
    for (_, quoted) in config_map.lines().filter_map(|line| line.split_once(".json: ")) {
        let text: String = serde_json::from_str(quoted).expect("a dashboard is one quoted line");
        let dashboard: Value = serde_json::from_str(&text).expect("a dashboard is JSON");
        for panel in dashboard["panels"].as_array().expect("it has panels") {
            let kind = if panel.to_string().contains("$__rate_interval") { "rate" } else { "other" };
            for part in panel["targets"].as_array().expect("it has queries").iter().chain([panel]) {
                intervals.insert(format!("{kind} {}", part["interval"].as_str().unwrap_or("of the source")));
            }
        }
    }
    intervals
}

#[test]
fn panels_follow_the_time_between_scrapes_where_the_chart_knows_it() {
    let _alone = alone();
    let cluster = Cluster::shared();
    for (values, expected) in [
        (&["podMonitor.enabled=true"][..], ["other 5s", "rate 5s"]),
        (&["podMonitor.enabled=true", "podMonitor.interval=2s"], ["other 2s", "rate 2s"]),
        (&[], ["other 5s", "rate of the source"]),
        (&["dashboards.scrapeInterval=10s"], ["other 10s", "rate 10s"]),
    ] {
        let template = helm(cluster, &["template", "net", "--show-only=templates/dashboards.yaml"], values);
        assert_eq!(Vec::from_iter(intervals(&cluster.ok(template))), expected, "{values:?}");
    }
}

/// A namespace whose name YAML reads as a number unless it is quoted. It is deleted when this is dropped.
struct Numbered<'a>(&'a Cluster, String);

impl<'a> Numbered<'a> {
    fn new(cluster: &'a Cluster) -> Self {
        let name = process::id().to_string();
        cluster.ok(cluster.kubectl(&["create", "namespace", &name]));
        Self(cluster, name)
    }
}

impl Drop for Numbered<'_> {
    fn drop(&mut self) {
        let delete = ["delete", "namespace", &self.1, "--wait=false"];
        if let Err(error) = self.0.kubectl(&delete).output() {
            eprintln!("cannot delete the namespace {}: {error}", self.1);
        }
    }
}

/// The API server validates strictly: it refuses unknown fields.
#[test]
fn the_api_server_accepts_every_object_of_the_chart() {
    let _alone = alone();
    let cluster = Cluster::shared();
    let namespace = Numbered::new(cluster);
    let name = namespace.1.as_str();
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).expect("a temporary file can be written");
        path
    };
    for (values, count) in [("", 12), (EVERYTHING, 16)] {
        let mut template = helm(cluster, &["template", name, "--namespace", name], &[]);
        let made = checked_output(template.arg("--values").arg(file("values.yaml", values)));
        let mut apply = cluster.kubectl(&["apply", "--dry-run=server", "--validate=strict", "--filename"]);
        let taken = checked_output(apply.arg(file("objects.yaml", &made)));
        assert_eq!(taken.lines().count(), count, "{taken}");
    }
}
