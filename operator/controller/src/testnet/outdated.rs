//! Reports the pods that the operator does not replace, because their nodes' data is on no volume.

use std::collections::BTreeSet;

use netsplit_backend::first_few;
use netsplit_backend_kubernetes::{AgentStatus, OutdatedPod};
use netsplit_spec::{Load, NodeGroup, PodFields, Testnet, Topology, crd::Condition};
use serde_json::json;

use crate::{PODS_RUN_OTHER_SPEC, PODS_UP_TO_DATE, context::condition};

/// The maximum number of pods that a message names.
const NAMED: usize = 5;

/// Returns everything in the spec that decides how a group's nodes behave. Pods keep its digest, so the text of
/// an unchanged spec must stay the same in later releases.
pub fn behaviour(testnet: &Testnet, group: &NodeGroup) -> String {
    let topology = testnet.topology();
    // In a mesh, a node of a declared chain dials the earlier ones, and accepts any further node. A built-in node accepts
    // only the peers that it was given.
    let accepts_further = topology == Topology::Mesh && testnet.chain.is_declared();
    let known = testnet.nodes.iter().take_while(|other| !accepts_further || other.name != group.name);
    let peers: Vec<_> =
        known.filter(|_| testnet.discovery.is_none()).map(|it| (&it.name, it.count)).collect();
    let own = NodeGroup { count: 0, regions: Vec::new(), pods: PodFields::default(), ..group.clone() };
    json!({
        "group": own,
        "limits": testnet.pods_of(group).resources.and_then(|resources| resources.limits),
        "topology": testnet.discovery.is_none().then_some(&topology),
        "peers": peers,
        "accounts": testnet.load.map_or(Load::DEFAULT_ACCOUNTS, |load| load.accounts),
        "discovery": testnet.discovery,
        "dandelion": testnet.dandelion,
        "retention": testnet.retention,
        "snapshotLag": testnet.snapshot_lag,
        "files": testnet.files,
        "faults": testnet.faults,
        "interpose": testnet.interpose,
    })
    .to_string()
}

/// Returns the condition `PodsUpToDate`, which says what is pending and how to force it.
pub fn report(pods: &[OutdatedPod], namespace: &str, generation: Option<i64>) -> Condition {
    let Some(first) = pods.iter().find(|pod| pod.runs_other_spec).or(pods.first()) else {
        return condition(PODS_UP_TO_DATE, true, "UpToDate", "no change is held back from a pod", generation);
    };
    let names: Vec<&str> = pods.iter().map(|pod| pod.name.as_str()).collect();
    let changes: BTreeSet<&str> = pods.iter().flat_map(|pod| &pod.changes).map(String::as_str).collect();
    let (reason, consequence) = if first.runs_other_spec {
        (PODS_RUN_OTHER_SPEC, " Experiments are refused until the nodes run the testnet's spec.")
    } else {
        ("PodsKept", "")
    };
    let message = format!(
        "changes are pending for {}: {}. The operator does not replace these pods, because the testnet has no `storage`, \
         and a node's data is deleted with its pod.{consequence} To force the changes, delete one pod at a time, as in \
         `kubectl -n {namespace} delete pod {}`, and let its node catch up before the next. The chain is lost if no \
         other node has it",
        first_few(&names, NAMED),
        Vec::from_iter(changes).join(", "),
        first.name
    );
    condition(PODS_UP_TO_DATE, false, reason, message, generation)
}

/// Says what to update if a link agent has another version than this operator.
pub fn agents(agents: &[AgentStatus]) -> Option<String> {
    let nodes: Vec<&str> = agents.iter().filter(|it| it.is_outdated).map(|it| it.node.as_str()).collect();
    (!nodes.is_empty()).then(|| {
        format!(
            "the link agents of {} are from another release of netsplit than the operator, so faults and experiments \
             are refused. The condition {PODS_UP_TO_DATE} says how to replace their pods",
            first_few(&nodes, NAMED)
        )
    })
}

#[cfg(test)]
mod tests {
    use netsplit_spec::crd;
    use serde_json::Value;

    use super::*;

    /// Returns the behaviour of the group `v` after these fields have replaced those of a plain spec.
    fn behaviour_with(fields: &[&Value]) -> String {
        let mut spec = json!({ "blockTime": "1s", "nodes": [{ "name": "v", "count": 4 }] });
        for fields in fields {
            spec.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        }
        let object = json!({ "metadata": { "name": "net" }, "spec": spec });
        let testnet = serde_json::from_value::<crd::Testnet>(object).unwrap().read().unwrap();
        behaviour(&testnet, testnet.nodes.iter().find(|group| group.name == "v").unwrap())
    }

    #[test]
    fn only_what_changes_a_node_is_another_behaviour() {
        let (v, f) = (json!({ "name": "v", "count": 4 }), json!({ "name": "f", "role": "full" }));
        let (further, earlier) = (json!({ "nodes": [v, f] }), json!({ "nodes": [f, v] }));
        let (plain, ring, declared) =
            (json!({}), json!({ "topology": "ring" }), json!({ "chain": { "name": "mine" } }));
        for (base, change, is_same) in [
            (&plain, &json!({ "labels": { "team": "a" } }), true),
            (&plain, &json!({ "links": { "latency": "5ms" }, "load": { "transfersPerSecond": 5 } }), true),
            (&plain, &json!({ "resources": { "requests": { "cpu": "1" } } }), true),
            (&plain, &further, false),
            (&json!({ "discovery": {} }), &further, true),
            (&declared, &further, true),
            (&declared, &earlier, false),
            (&json!({ "chain": { "name": "mine" }, "topology": "ring" }), &further, false),
            (&plain, &ring, false),
            (&plain, &json!({ "nodes": [{ "name": "v", "count": 4, "image": "other:1" }] }), false),
            (&plain, &json!({ "resources": { "limits": { "cpu": "1" } } }), false),
            (&plain, &json!({ "interpose": { "disk": true } }), false),
        ] {
            assert_eq!(
                behaviour_with(&[base]) == behaviour_with(&[base, change]),
                is_same,
                "{base} {change}"
            );
        }
    }

    #[test]
    fn the_condition_says_what_is_pending_and_how_to_force_it() {
        let pod = |name: &str, change: &str| OutdatedPod {
            name: name.to_owned(),
            changes: [change.to_owned()].into(),
            runs_other_spec: change == "spec",
        };
        assert_eq!(report(&[], "ns", None).status, true.into());
        assert_eq!(report(&[pod("a", "labels")], "ns", None).reason, "PodsKept");
        let Condition { reason, message, .. } = report(&[pod("a", "labels"), pod("b", "spec")], "ns", None);
        assert_eq!(reason, PODS_RUN_OTHER_SPEC);
        assert!(
            message.contains("for a, b: labels, spec.") && message.contains("-n ns delete pod b`"),
            "{message}"
        );
    }
}
