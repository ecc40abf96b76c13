//! Checks that an experiment observes a single chain, which requires that the nodes' pods are not replaced.
//! Faults pause, kill and restart a node's process inside its pod, so a replaced pod or an unresponsive
//! machine is never the effect of a fault. Nor is a machine's lack of memory.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use netsplit_backend_kubernetes::{KubernetesBackend, Pods};
use netsplit_plan::experiment::{NodeObserved, Phase, Problem, Reason, State};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::memory;

/// How long a run that has not begun waits for an unreachable machine, whose pods may not have routes yet. It
/// is shorter than the time after which the run gives up on a node without naming the cause.
const AWAITED_FOR: Duration = Duration::from_secs(20);

/// The UID of each node's pod, by node name.
type ByNode = BTreeMap<String, String>;

/// The pods with which a run began. They are stored with the run's state, because a successor may find a new
/// testnet with the same name.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RecordedPods {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pods: Option<ByNode>,
}

pub struct Witness {
    backend: Arc<KubernetesBackend>,
    nodes: Vec<String>,
    changes: watch::Receiver<Pods>,
    began: RecordedPods,
    /// The message about the first replacement that was noticed. It is never cleared.
    replaced: Option<String>,
    /// When the run began, as a Unix time.
    started_ms: Option<u64>,
    /// The first kill for lack of memory that was noticed. It is never cleared, because its pod may be deleted.
    out_of_memory: Option<Problem>,
}

impl Witness {
    /// Creates a witness. `state` is the state from the object's status, if another operator began the run.
    pub fn new(backend: Arc<KubernetesBackend>, nodes: Vec<String>, state: Option<&str>) -> Self {
        let changes = backend.changes();
        let began = state.and_then(|state| serde_json::from_str(state).ok()).unwrap_or_default();
        let mut this =
            Self { backend, nodes, changes, began, replaced: None, started_ms: None, out_of_memory: None };
        this.changes.mark_changed();
        this
    }

    /// Records the pods once the run has left [`Phase::Pending`], and returns the data to store with the
    /// state.
    pub fn see(&mut self, state: &State) -> &RecordedPods {
        self.started_ms = Some(state.started_ms());
        if state.phase() != Phase::Pending && self.began.pods.is_none() {
            // A pod that is already terminating is recorded with an empty UID, which matches no later pod.
            let noted = |mut pods: ByNode| {
                for node in &self.nodes {
                    pods.entry(node.clone()).or_default();
                }
                pods
            };
            self.began.pods = self.backend.pods().map(noted);
            self.changes.mark_changed();
        }
        &self.began
    }

    /// Returns a problem if a machine was lost or ran out of memory, or if a pod was replaced.
    pub fn problem(&mut self, testnet: &str, nodes: &[NodeObserved]) -> Option<Problem> {
        if self.out_of_memory.is_none() {
            let pods = self.changes.borrow();
            self.out_of_memory = nodes.iter().find_map(|node| {
                memory::problem(node, pods.get(&format!("{testnet}-{}", node.name))?, self.started_ms?)
            });
        }
        if self.out_of_memory.is_some() {
            return self.out_of_memory.clone();
        }
        let has_begun = self.began.pods.is_some();
        let lost =
            self.backend.lost_machine().filter(|lost| has_begun || lost.since.elapsed() >= AWAITED_FOR);
        if let Some(lost) = lost {
            return Some(Problem::new(Reason::MachineLost, lost.to_string()));
        }
        if self.replaced.is_none() && self.changes.has_changed().unwrap_or_default() {
            self.changes.mark_unchanged();
            let now = self.backend.pods();
            self.replaced = self.began.pods.as_ref().zip(now).and_then(|(began, now)| replaced(began, &now));
        }
        self.replaced.clone().map(|text| Problem::new(Reason::PodReplaced, text))
    }
}

fn replaced(began: &ByNode, now: &ByNode) -> Option<String> {
    let gone: Vec<&str> = began
        .iter()
        .filter(|(node, pod)| now.get(*node) != Some(pod))
        .map(|(node, _)| node.as_str())
        .collect();
    let (first, others) = gone.split_first()?;
    let others = match others {
        [] => String::new(),
        [other] => format!(" and of {other}"),
        _ => format!(" and of {} other nodes", others.len()),
    };
    Some(format!(
        "the pod of {first}{others} was replaced during the run, and not by a fault: the new pod may have \
         lost its data or belong to another chain"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_pod_of_the_same_name_is_a_replacement() {
        let pods = |all: &[(&str, &str)]| -> ByNode {
            all.iter().map(|(node, pod)| ((*node).to_owned(), (*pod).to_owned())).collect()
        };
        let began = pods(&[("v-0", "a"), ("v-1", "b"), ("v-2", "c")]);
        assert_eq!(replaced(&began, &began), None);
        let one = replaced(&began, &pods(&[("v-0", "a"), ("v-1", "z"), ("v-2", "c")])).unwrap();
        assert!(one.starts_with("the pod of v-1 was replaced during the run"), "{one}");
        let all = replaced(&began, &pods(&[("v-0", "x")])).unwrap();
        assert!(all.starts_with("the pod of v-0 and of 2 other nodes was replaced"), "{all}");
    }

    /// Operators of releases with and without the `pods` key must be able to read each other's states.
    #[test]
    fn pods_are_stored_beside_the_state() {
        let kept = RecordedPods { pods: Some(BTreeMap::from([("v-0".to_owned(), "a".to_owned())])) };
        let text = serde_json::to_string(&kept).unwrap();
        assert_eq!(text, r#"{"pods":{"v-0":"a"}}"#);
        assert!(
            serde_json::from_str::<RecordedPods>(r#"{"phase":"Running","faults":[]}"#)
                .unwrap()
                .pods
                .is_none()
        );
    }
}
