//! Finds the nodes that faults have suspended, from the status of the experiments. The pods do not show a
//! suspension, because the container's first process is the shim, which keeps running.

use std::collections::BTreeMap;

use netsplit_engine::faults::Stage;
use netsplit_spec::{NodeFault, Testnet, crd, node_names};

/// Returns the currently proven fault of each affected node in a testnet.
pub fn node_faults(experiments: &[crd::Experiment], testnet: &Testnet) -> BTreeMap<String, NodeFault> {
    let names = node_names(testnet);
    let mut faults = BTreeMap::new();
    for object in experiments {
        let Some(status) = object.status.as_ref().filter(|status| status.finished_at.is_none()) else {
            continue;
        };
        let Ok(spec) = object.read() else { continue };
        if spec.testnet != testnet.name {
            continue;
        }
        let Ok(valid) = netsplit_spec::validate(&spec, testnet) else { continue };
        let is_proven = |id: &str| {
            status.faults.iter().any(|fault| fault.id == id && Stage::of(fault) == Some(Stage::Proven))
        };
        for fault in valid.faults.iter().filter(|fault| is_proven(&fault.id)) {
            let Some((what, nodes)) = fault.kind.of_nodes() else { continue };
            // A declared chain's node may keep running on a full disk.
            if what == NodeFault::FullDisk && testnet.chain.is_declared() {
                continue;
            }
            for name in nodes.iter().filter_map(|node| names.get(*node)) {
                // If several faults affect a node, the strongest one counts.
                let strongest = faults.entry(name.clone()).or_insert(what);
                *strongest = (*strongest).max(what);
            }
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use netsplit_spec::Document;

    use super::*;

    #[test]
    fn only_proven_faults_that_are_not_over_count() {
        let text = include_str!("../../../examples/quickstart.yaml");
        let Document::Testnet(testnet) = netsplit_spec::parse(text, "quickstart.yaml").unwrap().remove(0)
        else {
            panic!("quickstart.yaml starts with its testnet")
        };
        let faults: Vec<_> = ["proven", "proven", "healing"]
            .iter()
            .enumerate()
            .map(|(place, state)| {
                let id = format!("fault-{place}");
                serde_json::json!({ "id": id, "state": state, "links": 0, "dropped": 0, "evidence": "" })
            })
            .collect();
        let mut object: crd::Experiment = serde_json::from_value(serde_json::json!({
            "apiVersion": "netsplit.dev/v1alpha1",
            "kind": "Experiment",
            "metadata": { "name": "held" },
            "spec": {
                "testnet": "quickstart",
                "faults": [
                    { "at": "0", "for": "1h", "pause": ["validator-0", "validator-1"] },
                    { "at": "0", "for": "1h", "kill": ["validator-1"] },
                    { "at": "0", "for": "1h", "restart": ["full"] },
                ],
            },
            "status": { "faults": faults },
        }))
        .unwrap();
        let both = BTreeMap::from([
            ("validator-0".to_owned(), NodeFault::Pause),
            ("validator-1".to_owned(), NodeFault::Kill),
        ]);
        assert_eq!(node_faults(std::slice::from_ref(&object), &testnet), both);
        object.status.as_mut().unwrap().finished_at = Some("2026-01-01T00:00:15Z".to_owned());
        assert!(node_faults(&[object], &testnet).is_empty());
    }
}
