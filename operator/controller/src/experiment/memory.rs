//! Detects whether a node was killed because its machine ran out of memory.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use netsplit_backend_kubernetes::{NODE_CONTAINER, last_exit, sidecar_container};
use netsplit_plan::experiment::{ExitObserved, NodeObserved, Problem, Reason};

/// Returns a problem if the kubelet has evicted the node's pod for its machine's lack of memory, or if the kernel
/// has killed one of its processes since this Unix time. In a container with a memory limit, such a kill is taken
/// for the node's own failure, because the kernel does not say whose memory ran out.
pub fn problem(node: &NodeObserved, pod: &Pod, since_ms: u64) -> Option<Problem> {
    let containers = || pod.spec.iter().flat_map(|spec| &spec.containers);
    let is_unlimited = |name: &str| {
        let limits =
            containers().find(|one| one.name == name).and_then(|one| one.resources.as_ref()?.limits.as_ref());
        limits.is_none_or(|limits| !limits.contains_key("memory"))
    };
    // If the kernel kills a single process, the launcher reports that before the kubelet does.
    let is_process_killed = |ExitObserved { id, exit }: &ExitObserved| {
        let own = sidecar_container(exit.child_of.as_ref().unwrap_or(&exit.process));
        let container = if containers().any(|one| one.name == own) { &own } else { NODE_CONTAINER };
        // The id is the time of the exit in microseconds.
        exit.out_of_memory_bytes.is_some() && id / 1_000 >= since_ms && is_unlimited(container)
    };
    let is_container_killed = |status: &ContainerStatus| {
        let killed = last_exit(status).filter(|ended| ended.reason.as_deref() == Some("OOMKilled"));
        let at = killed.and_then(|ended| ended.finished_at.as_ref());
        at.is_some_and(|at| at.0.as_second() >= (since_ms / 1_000) as i64) && is_unlimited(&status.name)
    };
    let status = pod.status.as_ref()?;
    let is_evicted = status.reason.as_deref() == Some("Evicted")
        && status.message.as_ref().is_some_and(|message| message.contains("low on resource: memory"));
    let is_killed = is_evicted
        || node.exits.iter().any(is_process_killed)
        || status.container_statuses.iter().flatten().any(is_container_killed);
    let machine = pod.spec.as_ref()?.node_name.as_deref().filter(|_| is_killed)?;
    let text = format!(
        "machine {machine} ran out of memory, and {} was killed: set `resources.requests.memory` in the testnet to what a \
         node needs",
        node.name
    );
    Some(Problem::new(Reason::HostOutOfMemory, text).on_nodes([&node.name]))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const BEGAN_MS: u64 = 10_000;

    /// Only the container of the sidecar `app` has a memory limit.
    fn is_excused(status: &Value, exits: &Value) -> bool {
        let limited = json!({ "name": "sidecar-app", "resources": { "limits": { "memory": "1Gi" } } });
        let spec = json!({ "nodeName": "m", "containers": [{ "name": "node" }, limited] });
        let pod = serde_json::from_value(json!({ "spec": spec, "status": status })).unwrap();
        let node =
            NodeObserved { exits: serde_json::from_value(exits.clone()).unwrap(), ..NodeObserved::default() };
        problem(&node, &pod, BEGAN_MS).is_some_and(|problem| problem.reason == Reason::HostOutOfMemory)
    }

    #[test]
    fn a_container_that_is_killed_during_the_run_is_excused_unless_it_has_a_limit() {
        for (name, reason, second, expected) in [
            ("node", "OOMKilled", 11, true),
            ("node", "OOMKilled", 9, false),
            ("node", "Error", 11, false),
            ("sidecar-app", "OOMKilled", 11, false),
        ] {
            let ended = json!({ "reason": reason, "finishedAt": format!("1970-01-01T00:00:{second:02}Z") });
            let status =
                json!({ "containerStatuses": [{ "name": name, "lastState": { "terminated": ended } }] });
            assert_eq!(is_excused(&status, &json!([])), expected, "{status}");
        }
    }

    #[test]
    fn so_is_a_single_process() {
        for (process, bytes, at_ms, expected) in [
            ("node", Some(7), 11_000, true),
            ("helper", Some(7), 11_000, true),
            ("node", Some(7), 9_000, false),
            ("node", None, 11_000, false),
            ("app", Some(7), 11_000, false),
        ] {
            let exit = json!({
                "process": process, "status": "killed (9)", "signal": 9, "cause": "byItself", "lines": [], "outOfMemoryBytes": bytes,
            });
            assert_eq!(
                is_excused(&json!({}), &json!([{ "id": at_ms * 1_000, "exit": exit }])),
                expected,
                "{exit}"
            );
        }
    }

    #[test]
    fn an_eviction_counts_only_if_it_is_for_memory() {
        for (resource, expected) in [("memory", true), ("ephemeral-storage", false)] {
            let status = json!({ "reason": "Evicted", "message": format!("The node was low on resource: {resource}. ") });
            assert_eq!(is_excused(&status, &json!([])), expected);
        }
    }
}
