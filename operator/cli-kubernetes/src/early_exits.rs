//! Reports nodes that exit while their testnet starts. Kubernetes restarts them, and a sound node may exit
//! until the names of its peers resolve, so the start fails only if the exits continue or a patch is wrong.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, Pod};
use kube::ResourceExt as _;
use netsplit_backend_kubernetes::{last_exit, node_container, patcher::is_wrong_patch};
use netsplit_proto::control::{Node, NodeState, Testnet as State, TestnetState};
use netsplit_report::logs::{Log, summarize};
use tokio::time::Instant;

use super::{
    api::{Cluster, pod_name},
    log_history::Container,
};

/// The start fails if a node exits again this long after its first exit.
const GIVE_UP_AFTER: Duration = Duration::from_mins(1);
/// How long an exit is reported although the node runs again.
const SHOWN_FOR: Duration = Duration::from_secs(5);
/// The number of bytes at the end of a log that are searched for the node's error.
const LOG_BYTES: usize = 64 << 10;

/// The exits of a starting testnet's nodes.
#[derive(Default)]
pub struct EarlyExits {
    was_up: bool,
    nodes: BTreeMap<String, Exits>,
}

/// The exits of one node.
struct Exits {
    /// The time from which [`GIVE_UP_AFTER`] is counted.
    since: Instant,
    last: ContainerStateTerminated,
    last_at: Instant,
    is_down: bool,
    /// The relevant log lines of the last exit, once they have been read.
    lines: Option<String>,
}

impl Exits {
    fn is_persistent(&self) -> bool {
        is_wrong_patch(&self.last) || (self.is_down && self.last_at >= self.since + GIVE_UP_AFTER)
    }

    fn cause(&self) -> String {
        match self.last.reason.as_deref() {
            None | Some("Error" | "Completed") => format!("code {}", self.last.exit_code),
            Some(reason) => format!("code {}, {reason}", self.last.exit_code),
        }
    }
}

impl EarlyExits {
    /// Makes a node's exit the problem of the state, and marks the state as failed if the node keeps exiting.
    /// Changes nothing once the testnet has been up.
    pub async fn report(&mut self, cluster: &Cluster, mut state: State) -> Result<State> {
        self.was_up |= state.state() == TestnetState::Running;
        let is_fine = |node: &Node| {
            node.restarts == 0 && matches!(node.state(), NodeState::Starting | NodeState::Running)
        };
        let has_ended = matches!(state.state(), TestnetState::Failed | TestnetState::Stopping);
        if self.was_up || has_ended || state.nodes.iter().all(is_fine) {
            return Ok(state);
        }
        let have_all_started = self.update(&state, &cluster.pods_of(&state.name).await?);
        let recent =
            self.nodes.iter_mut().filter(|(_, exits)| exits.is_down || exits.last_at.elapsed() < SHOWN_FOR);
        let Some((node, exits)) = recent.min_by_key(|(_, exits)| !exits.is_persistent()) else {
            return Ok(state);
        };
        if exits.lines.is_none() {
            exits.lines = Some(last_lines(cluster, &pod_name(&state.name, node), exits.is_down).await);
        }
        let (cause, lines) = (exits.cause(), exits.lines.as_deref().unwrap_or_default());
        if exits.is_persistent() {
            state.set_state(TestnetState::Failed);
        }
        let problem = if is_wrong_patch(&exits.last) {
            format!("{node} cannot start ({cause}){lines}")
        } else if exits.is_persistent() {
            let seconds = (exits.last_at - exits.since).as_secs();
            format!("{node} has exited ({cause}) at every start for {seconds} s{lines}")
        } else {
            format!("{node} exited ({cause}), and Kubernetes restarts it{lines}")
        };
        // The problem of a pod that has not started may be the cause of the exit.
        let is_only_problem = have_all_started
            || exits.is_persistent()
            || state.problem.is_empty()
            || state.is_connection_refused;
        state.is_connection_refused = false;
        state.problem = if is_only_problem { problem } else { format!("{}\n{problem}", state.problem) };
        Ok(state)
    }

    /// Records new exits, and returns whether every node has been started at least once.
    fn update(&mut self, state: &State, pods: &[Pod]) -> bool {
        let now = Instant::now();
        let containers: BTreeMap<_, _> =
            pods.iter().filter_map(|pod| Some((pod.name_any(), node_container(pod)?))).collect();
        let mut before = std::mem::take(&mut self.nodes);
        let mut have_all_started = true;
        for node in &state.nodes {
            let status = containers.get(&pod_name(&state.name, &node.name)).copied();
            let is_down = status.and_then(|status| status.state.as_ref()?.running.as_ref()).is_none();
            let Some(last) = status.and_then(last_exit) else {
                have_all_started &= !is_down;
                continue;
            };
            let exits = match before.remove(&node.name) {
                Some(known) if known.last.container_id == last.container_id => Exits { is_down, ..known },
                known => {
                    let since = known.map_or(now, |known| known.since);
                    Exits { since, last: last.clone(), last_at: now, is_down, lines: None }
                }
            };
            self.nodes.insert(node.name.clone(), exits);
        }
        // A node may exit for as long as one of its peers waits for a machine or an image.
        if !have_all_started {
            for exits in self.nodes.values_mut() {
                exits.since = now;
            }
        }
        have_all_started
    }
}

/// Returns the errors and the last lines of the container that exited, formatted to follow a sentence.
async fn last_lines(cluster: &Cluster, pod: &str, is_down: bool) -> String {
    let read = |container| cluster.end_of_container(pod, container, LOG_BYTES);
    let (likely, other) = if is_down {
        (Container::Current, Container::Previous)
    } else {
        (Container::Previous, Container::Current)
    };
    let log = match read(likely).await {
        Ok(log) if !log.is_empty() => Ok(log),
        // The container may have been restarted or removed since the pod was read.
        first => read(other).await.or(first),
    };
    let bytes = match log {
        Ok(bytes) => bytes,
        Err(error) => return format!("; {error:#}"),
    };
    let log = Log { node: pod.to_owned(), state: "exited".to_owned(), bytes };
    let lines: Vec<String> = summarize(&[log], false).into_iter().flat_map(|log| log.lines).collect();
    if lines.is_empty() {
        "; its log is empty".to_owned()
    } else {
        format!(". It logged:\n  {}", lines.join("\n  "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::mock, *};

    /// Lets `seconds` pass, and returns the state of a starting testnet in which only `v-0` has a pod.
    async fn after(seconds: u64, exits: &mut EarlyExits, pod: Pod, nodes: usize) -> State {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        let cluster = mock::cluster(move |_, uri, _| {
            if uri.contains("/log?") {
                return (200, b"2026-01-01T00:00:00Z no such option\n".to_vec());
            }
            mock::ok(&json!({ "metadata": {}, "items": [pod] }))
        });
        let node = |index| Node { name: format!("v-{index}"), restarts: 1, ..Node::default() };
        let nodes = (0..nodes).map(node).collect();
        let state =
            State { name: "net".to_owned(), state: TestnetState::Starting.into(), nodes, ..State::default() };
        exits.report(&cluster, state).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_exit_is_shown_and_an_exit_a_minute_later_ends_the_start() {
        let exits = &mut EarlyExits::default();
        let first = after(0, exits, mock::pod(1, true), 1).await;
        assert_eq!(
            first.problem,
            "v-0 exited (code 2), and Kubernetes restarts it. It logged:\n  no such option"
        );
        assert_eq!(after(40, exits, mock::pod(4, false), 1).await.state(), TestnetState::Starting);
        assert_eq!(
            after(30, exits, mock::pod(4, false), 1).await.state(),
            TestnetState::Starting,
            "it gets another start"
        );
        assert_eq!(after(10, exits, mock::pod(4, true), 1).await.problem, "");
        let last = after(1, exits, mock::pod(5, false), 1).await;
        assert_eq!(last.state(), TestnetState::Failed);
        assert!(last.problem.ends_with("at every start for 81 s. It logged:\n  no such option"), "{last:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_patch_ends_the_start_at_once() {
        let mut pod = json!(mock::pod(1, true));
        pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"] = json!(125);
        let state = after(0, &mut EarlyExits::default(), serde_json::from_value(pod).unwrap(), 2).await;
        assert_eq!(state.state(), TestnetState::Failed);
        assert_eq!(state.problem, "v-0 cannot start (code 125). It logged:\n  no such option");
    }

    #[tokio::test(start_paused = true)]
    async fn exits_end_nothing_while_a_peer_has_not_started_or_after_the_testnet_was_up() {
        for (was_up, nodes) in [(false, 2), (true, 1)] {
            let exits = &mut EarlyExits { was_up, ..EarlyExits::default() };
            for count in 1..4 {
                assert_eq!(
                    after(70, exits, mock::pod(count, false), nodes).await.state(),
                    TestnetState::Starting
                );
            }
        }
    }
}
