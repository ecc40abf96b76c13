//! Adds details to a verdict that reports the exit of a node: the node's last lines, and the kubelet's reason
//! why its container ended. The phase and the reason codes are never changed.

use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, Pod};
use kube::{Api, api::LogParams};
use netsplit_backend_kubernetes::{LogLine, NODE_CONTAINER, Pods};
use netsplit_outcome::{NodeLog, RunOutcome};
use netsplit_plan::experiment::{ExitCause, ExitEvent, Problem};
use tokio::{sync::watch, time::timeout};

use crate::slim::shorten;

/// The longest wait for the kubelet, which reports an exit later than the pod's agent does.
const REPORTED_WITHIN: Duration = Duration::from_secs(3);
const READ_WITHIN: Duration = Duration::from_secs(2);
const MAX_NODES: usize = 10;
const MAX_LINES: i64 = 10;
const MAX_LINE_BYTES: usize = 300;
const MAX_LOG_BYTES: i64 = 256 << 10;
/// The kubelet's reasons that only repeat the exit code.
const PLAIN_REASONS: [&str; 2] = ["Completed", "Error"];

/// What is known about one node's exit.
struct Details {
    log: NodeLog,
    kubelet_reason: Option<String>,
}

pub async fn explain(outcome: &mut RunOutcome, api: &Api<Pod>, pods: watch::Receiver<Pods>) {
    let exited = exited_nodes(outcome);
    let all = join_all(exited.iter().map(|(_, node)| details(outcome, node, api, pods.clone()))).await;
    for ((index, _), Details { log, kubelet_reason }) in exited.into_iter().zip(all) {
        if let Some(reason) = kubelet_reason {
            add_reason(&mut outcome.verdict.problems[index], reason);
        }
        outcome.logs.push(log);
    }
}

/// Returns the nodes whose exits the verdict reports, each with the index of its problem.
fn exited_nodes(outcome: &RunOutcome) -> Vec<(usize, String)> {
    let problems = outcome.verdict.problems.iter().enumerate();
    let nodes =
        problems.filter_map(|(index, problem)| Some((index, problem.facts.exited_node()?.to_owned())));
    nodes.take(MAX_NODES).collect()
}

async fn details(outcome: &RunOutcome, node: &str, api: &Api<Pod>, pods: watch::Receiver<Pods>) -> Details {
    let pod = format!("{}-{node}", outcome.testnet);
    let is_unexpected = |event: &&ExitEvent| {
        event.node == node && (event.exit.crashed || event.exit.cause == ExitCause::ByItself)
    };
    let recorded = outcome.exits.iter().find(is_unexpected).map(|event| &event.exit);
    // A crash in a requested shutdown does not end the container.
    let is_in_shutdown = recorded.is_some_and(|exit| exit.cause != ExitCause::ByItself);
    let ended = if is_in_shutdown { None } else { termination(pods.clone(), &pod, outcome.started_ms).await };
    let mut log = NodeLog { node: node.to_owned(), ..NodeLog::default() };
    if let Some(exit) = recorded {
        log.state = exit.status.to_string();
        let panic = exit.panic.iter().filter(|panic| !exit.lines.contains(panic));
        log.lines = panic.chain(&exit.lines).cloned().collect();
    }
    // No lines are recorded if the node has no launcher, or if the launcher was killed with it.
    if let Some(ended) = ended.as_ref().filter(|_| log.lines.is_empty()) {
        log.state = format!("exited ({})", ended.exit_code);
        match timeout(READ_WITHIN, last_lines(api, &pod, ended)).await {
            Ok(lines) => log.lines = lines,
            Err(error) => tracing::warn!(pod, %error, "cannot read the log of a node that has exited"),
        }
    }
    let of_sidecar =
        recorded.and_then(|exit| pods.borrow().last_termination_of(&pod, &exit.process).cloned());
    let ended = of_sidecar.filter(|ended| has_ended_since(ended, outcome.started_ms)).or(ended);
    Details { log, kubelet_reason: ended.and_then(|ended| ended.reason) }
}

fn has_ended_since(ended: &ContainerStateTerminated, since_ms: u64) -> bool {
    ended.finished_at.as_ref().is_some_and(|at| at.0.as_second() >= (since_ms / 1_000) as i64)
}

/// Waits briefly for the kubelet to report that the node's container has ended since this Unix time.
async fn termination(
    mut pods: watch::Receiver<Pods>,
    pod: &str,
    since_ms: u64,
) -> Option<ContainerStateTerminated> {
    let has_ended =
        |pods: &Pods| pods.last_termination(pod).is_some_and(|ended| has_ended_since(ended, since_ms));
    let pods = timeout(REPORTED_WITHIN, pods.wait_for(has_ended)).await.ok()?.ok()?;
    pods.last_termination(pod).cloned()
}

/// Reads the last lines of a container. The kubelet may restart it at any moment, which makes it the previous
/// one, so both logs are tried.
async fn last_lines(api: &Api<Pod>, pod: &str, ended: &ContainerStateTerminated) -> Vec<String> {
    for previous in [true, false] {
        let params = LogParams {
            container: Some(NODE_CONTAINER.to_owned()),
            previous,
            timestamps: true,
            tail_lines: Some(MAX_LINES),
            limit_bytes: Some(MAX_LOG_BYTES),
            ..LogParams::default()
        };
        match api.logs(pod, &params).await.map(|log| lines_of(ended, &log)) {
            Ok(lines) if !lines.is_empty() => return lines,
            Ok(_) => {}
            Err(error) => tracing::debug!(pod, previous, %error, "cannot read a container's log"),
        }
    }
    Vec::new()
}

/// Returns the lines whose timestamps are within this container's lifetime, without control characters.
fn lines_of(ended: &ContainerStateTerminated, log: &str) -> Vec<String> {
    let line = |line: &str| {
        let LogLine { stamp, text } = LogLine::of(line.as_bytes())?;
        let lifetime = ended.started_at.as_ref()?.0.as_second()..=ended.finished_at.as_ref()?.0.as_second();
        let mut text = String::from_utf8_lossy(text).replace(char::is_control, " ");
        shorten(&mut text, MAX_LINE_BYTES);
        lifetime.contains(&stamp.as_second()).then_some(text)
    };
    log.lines().filter_map(line).collect()
}

fn add_reason(problem: &mut Problem, reason: String) {
    if let Some(exit) = problem.facts.exit.as_mut().filter(|_| !PLAIN_REASONS.contains(&reason.as_str())) {
        exit.kubelet_reason = Some(reason);
        if let Some(text) = problem.facts.describe_exit() {
            problem.text = text;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::{Request, Response};
    use kube::{Client, client::Body};
    use netsplit_outcome::sample;
    use serde_json::json;

    use super::*;

    fn exit_of(node: &str) -> Problem {
        let exit = json!({"status": "exited (137)", "code": 137, "moment": "duringRun", "atMs": 3_000});
        serde_json::from_value(
            json!({"reason": "NodeExited", "text": "it exited", "nodes": [node], "exit": exit}),
        )
        .unwrap()
    }

    /// Returns a mock API whose pod has logged at 00:05 in its previous container, and at 00:25 in its current
    /// one.
    fn api() -> Api<Pod> {
        let answer = |request: Request<Body>| async move {
            let is_previous = request.uri().query().unwrap().contains("previous=true");
            let line = if is_previous { "05.5Z first" } else { "25.5Z next\u{7}line" };
            Ok::<_, Infallible>(Response::new(Body::from(format!("2026-01-01T00:00:{line}\n").into_bytes())))
        };
        Api::default_namespaced(Client::new(tower::service_fn(answer), "default"))
    }

    #[tokio::test]
    async fn the_lines_come_from_the_container_that_ended() {
        let at = |second: u32| format!("2026-01-01T00:00:{second:02}Z");
        for (start, expected) in [(0, "first"), (10, ""), (20, "next line")] {
            let ended = json!({ "exitCode": 1, "startedAt": at(start), "finishedAt": at(start + 5) });
            let lines = last_lines(&api(), "pod", &serde_json::from_value(ended).unwrap()).await;
            assert_eq!(lines.concat(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_summary_has_the_recorded_lines_even_if_the_kubelet_reports_nothing() {
        let mut outcome = sample::failed();
        let node = outcome.nodes[0].name.clone();
        outcome.verdict.problems = vec![exit_of(&node)];
        let exit = json!({
            "atMs": 3_000, "node": node, "process": "node", "status": "exited (2)", "code": 2, "cause": "byItself",
            "lines": ["one", "two"],
        });
        outcome.exits = vec![serde_json::from_value(exit).unwrap()];
        let (_kubelet, pods) = watch::channel(Pods::default());
        explain(&mut outcome, &api(), pods).await;
        assert!(
            netsplit_report::summary(&outcome)
                .contains(&format!("{node} (exited (2)) logged:\n  one\n  two\n"))
        );
    }

    #[test]
    fn the_kubelets_reason_leaves_the_symptom_unchanged() {
        let mut problem = exit_of("a-0");
        add_reason(&mut problem, "Error".to_owned());
        assert_eq!(problem, exit_of("a-0"));
        add_reason(&mut problem, "OOMKilled".to_owned());
        assert_eq!(
            problem.text,
            "a-0 exited during the run (the kubelet reports OOMKilled), at 3.00s: exited (137)"
        );
    }
}
