//! Pod settings of a testnet: they have the names and types of Kubernetes, and are checked before Kubernetes
//! gets them.

use netsplit_spec::{Document, Testnet, crd, parse};
use serde_json::json;

/// Returns the text of a testnet, in which `more` begins on line 7.
fn text(group: &str, more: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\nspec:\n  consensus: {{bft: {{blockTime: 1s}}}}\n  \
         nodes: [{{name: v, role: validator{group}}}]\n  {more}\n"
    )
}

fn read(text: &str) -> Testnet {
    match parse(text, "a.yaml").unwrap_or_else(|problems| panic!("{text}\n{problems}")).remove(0) {
        Document::Testnet(testnet) => testnet,
        _ => panic!("an experiment"),
    }
}

fn problems(text: &str) -> Vec<String> {
    match parse(text, "a.yaml") {
        Ok(_) => Vec::new(),
        Err(problems) => problems.iter().map(ToString::to_string).collect(),
    }
}

const ALL: &str = "storage: 1Gi
  resources: {requests: {cpu: 0.5, memory: 128Mi}, limits: {cpu: 2}}
  nodeSelector: {disk: ssd, example.com/rack: \"7\"}
  tolerations: [{key: dedicated, value: chain, effect: NoSchedule}, {operator: Exists, tolerationSeconds: 60}]
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 1
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector: {matchExpressions: [{key: netsplit.dev/testnet, operator: In, values: [t]}]}
  topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}]
  priorityClassName: low
  storageClassName: fast
  labels: {team: chain}
  annotations: {example.com/note: \"any text: at all\"}
  imagePullSecrets: [{name: registry}]";

#[test]
fn pod_settings_have_the_names_and_types_of_kubernetes() {
    let testnet = read(&text("", ALL));
    let pods = serde_json::to_value(&testnet.pods).unwrap();
    let term = json!({
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": { "matchExpressions": [{ "key": "netsplit.dev/testnet", "operator": "In", "values": ["t"] }] },
    });
    let zone = "topology.kubernetes.io/zone";
    assert_eq!(
        pods,
        json!({
            "resources": { "requests": { "cpu": "0.5", "memory": "128Mi" }, "limits": { "cpu": "2" } },
            "nodeSelector": { "disk": "ssd", "example.com/rack": "7" },
            "tolerations": [
                { "key": "dedicated", "value": "chain", "effect": "NoSchedule" },
                { "operator": "Exists", "tolerationSeconds": 60 },
            ],
            "affinity": { "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [
                { "weight": 1, "podAffinityTerm": term },
            ] } },
            "topologySpreadConstraints": [{ "maxSkew": 1, "topologyKey": zone, "whenUnsatisfiable": "ScheduleAnyway" }],
            "priorityClassName": "low",
            "storageClassName": "fast",
            "labels": { "team": "chain" },
            "annotations": { "example.com/note": "any text: at all" },
            "imagePullSecrets": [{ "name": "registry" }],
        })
    );
    // The settings survive the conversion to an object, and the JSON that is stored on one machine.
    assert_eq!(crd::Testnet::of(&testnet).unwrap().read().unwrap(), testnet);
    let kept = serde_json::to_vec(&testnet).unwrap();
    assert_eq!(serde_json::from_slice::<Testnet>(&kept).unwrap(), testnet);
    // The API server returns numbers as numbers.
    let object: serde_json::Value = serde_saphyr::from_str(&text("", ALL)).unwrap();
    assert_eq!(serde_json::from_value::<crd::Testnet>(object).unwrap().read().unwrap(), testnet);
}

#[test]
fn settings_of_a_group_override_those_of_all_nodes() {
    let group = ", labels: {team: own, role: a}, resources: {requests: {cpu: 3}}, tolerations: [], storageClassName: slow";
    let all = "storage: 1Gi
  labels: {team: all, cost: b}
  resources: {requests: {cpu: 1, memory: 1Gi}}
  tolerations: [{operator: Exists}]
  storageClassName: fast
  priorityClassName: low";
    let testnet = read(&text(group, all));
    assert_eq!(
        serde_json::to_value(testnet.pods_of(&testnet.nodes[0])).unwrap(),
        json!({
            "labels": { "team": "own", "role": "a", "cost": "b" },
            "resources": { "requests": { "cpu": "3", "memory": "1Gi" } },
            "tolerations": [],
            "storageClassName": "slow",
            "priorityClassName": "low",
        })
    );
    let more =
        problems(&text(", resources: {requests: {memory: 2Gi}}", "resources: {limits: {memory: 1Gi}}"));
    let place = "a.yaml:6: Testnet/t: spec.nodes[0].resources.requests.memory: ";
    assert_eq!(more, [format!("{place}`2Gi` is more than the limit, `1Gi`")]);
}

/// Each row has a text with one problem, the problem's path, and a part of its message.
#[test]
fn each_kind_of_error_in_pod_settings() {
    let rows = [
        ("tolerations: {key: a}", "tolerations", "expected a list of entries, found a map"),
        ("tolerations: [{key: a, operater: Exists}]", "tolerations[0]", "did you mean `operator`?"),
        ("tolerations: [{key: a, effect: NoSchdule}]", "tolerations[0].effect", "did you mean `NoSchedule`?"),
        (
            "tolerations: [{key: a, tolerationSeconds: soon}]",
            "tolerations[0].tolerationSeconds",
            "a whole number",
        ),
        ("tolerations: [{effect: NoSchedule}]", "tolerations[0].key", "is missing"),
        ("tolerations: [{operator: Exists, value: b}]", "tolerations[0].value", "remove one of the two"),
        ("nodeSelector: {gpu: true}", "nodeSelector.gpu", "write `\"true\"`"),
        ("nodeSelector: {rack: 7}", "nodeSelector.rack", "write `\"7\"`"),
        (
            "nodeSelector: [ssd]",
            "nodeSelector",
            "expected names with values, as in `{name: value}`, found a list",
        ),
        (
            "labels: {netsplit.dev/testnet: u}",
            "labels.netsplit.dev/testnet",
            "is reserved, since netsplit finds its pods by it",
        ),
        ("labels: {team: a b}", "labels.team", "`a b` is not a label's value"),
        ("annotations: {a b: c}", "annotations.a b", "`a b` is not a label's name"),
        ("resources: {request: {cpu: 1}}", "resources", "did you mean `requests`?"),
        ("resources: {requests: {cpu: lots}}", "resources.requests.cpu", "`lots` is not a quantity"),
        ("resources: {limits: {memory: 256m}}", "resources.limits.memory", "thousandths of a byte"),
        (
            "resources: {limits: {cpu: 1}, requests: {cpu: 1001m}}",
            "resources.requests.cpu",
            "more than the limit",
        ),
        ("resources: {claims: [{name: gpu}]}", "resources.claims", "remove it"),
        (
            "topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone}]",
            "topologySpreadConstraints[0].whenUnsatisfiable",
            "is missing",
        ),
        ("affinity: {nodeAffinity: {required: []}}", "affinity.nodeAffinity", "unknown field `required`"),
        ("imagePullSecrets: [registry]", "imagePullSecrets[0]", "expected fields (`name`), found `registry`"),
        ("imagePullSecrets: [{}]", "imagePullSecrets[0].name", "is missing"),
        ("priorityClassName: Very High", "priorityClassName", "is not an object's name"),
        ("storageClassName: fast", "storageClassName", "write for example `storage: 1Gi`"),
    ];
    for (written, path, part) in rows {
        let found = problems(&text("", written));
        let place = format!("a.yaml:7: Testnet/t: spec.{path}: ");
        assert!(
            found.len() == 1 && found[0].starts_with(&place) && found[0].contains(part),
            "{written}\n{found:#?}"
        );
    }
}

#[test]
fn an_experiment_can_have_a_time_to_live() {
    let text = |seconds: &str| {
        format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\nspec: {{testnet: t, expect: [{{agreement: {{}}}}], \
             ttlSecondsAfterFinished: {seconds}}}\n"
        )
    };
    let Document::Experiment(read) = parse(&text("600"), "a.yaml").unwrap().remove(0) else {
        panic!("a testnet")
    };
    assert_eq!(read.ttl_seconds_after_finished, Some(600));
    let object = crd::Experiment::of(&read).unwrap();
    assert_eq!(object.spec.ttl_seconds_after_finished(), Some(600));
    assert_eq!(object.read().unwrap(), read);
    for (seconds, part) in
        [("-1", "0 or more"), ("10m", "a whole number"), ("2147483648", "the maximum is 2147483647")]
    {
        let found = problems(&text(seconds));
        assert!(found.len() == 1 && found[0].contains(part), "{found:#?}");
    }
}
