//! Reads the progress of a ceremony from the status of its pod.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};

use super::CONTAINER;
use crate::Trouble;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stage {
    /// There is no pod for the current inputs.
    Absent,
    Running,
    /// The ceremony continues once this problem is fixed.
    Blocked(Trouble),
    /// The pod is being deleted or evicted, so the ceremony has to start again.
    Interrupted,
    /// The ceremony has failed. The text contains none of the commands' output.
    Failed(String),
    /// The pod with this address has the result.
    Finished(IpAddr),
}

impl Stage {
    pub(super) fn of(pod: &Pod) -> Self {
        let Some(status) = &pod.status else { return Self::Running };
        let is_disrupted = status
            .conditions
            .iter()
            .flatten()
            .any(|one| one.type_ == "DisruptionTarget" && one.status == "True");
        if is_disrupted || pod.metadata.deletion_timestamp.is_some() {
            return Self::Interrupted;
        }
        if let Some(reason) = &status.reason {
            let why = status.message.as_ref().unwrap_or(reason);
            return Self::Failed(format!("Kubernetes has ended `setup`: {why}"));
        }
        let containers = || status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
        let leader = containers().find(|container| container.name == CONTAINER);
        if leader.is_some_and(|leader| leader.ready)
            && let Some(address) = status.pod_ip.as_ref().and_then(|address| address.parse().ok())
        {
            return Self::Finished(address);
        }
        let failures: Vec<String> = containers().filter_map(failure).collect();
        if failures.is_empty() {
            Trouble::of(pod).map_or(Self::Running, Self::Blocked)
        } else {
            Self::Failed(failures.join("\n"))
        }
    }
}

fn failure(container: &ContainerStatus) -> Option<String> {
    let ended = container.state.as_ref()?.terminated.as_ref().filter(|ended| ended.exit_code != 0)?;
    // In the other containers, a command could have written the message.
    let message = ended.message.clone().filter(|_| container.name == CONTAINER);
    Some(message.unwrap_or_else(|| {
        let reason = ended.reason.as_deref().unwrap_or("Error");
        format!(
            "the container {} of `setup` has exited with code {} ({reason})",
            container.name, ended.exit_code
        )
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn stage(leader: &Value, commands: &Value, is_ready: bool, condition: &str) -> Stage {
        let pod = json!({ "status": {
            "podIP": "10.0.0.1",
            "conditions": [{ "type": condition, "status": "True" }],
            "containerStatuses": [
                { "name": "commands-0", "state": commands, "ready": true },
                { "name": CONTAINER, "state": leader, "ready": is_ready },
            ],
        } });
        Stage::of(&serde_json::from_value(pod).unwrap())
    }

    #[test]
    fn only_the_leading_container_finishes_a_ceremony_or_is_quoted() {
        let runs = json!({ "running": {} });
        let ended =
            |code, reason| json!({ "terminated": { "exitCode": code, "reason": reason, "message": "why" } });
        let done = ended(0, "Completed");
        assert_eq!(stage(&runs, &runs, false, ""), Stage::Running);
        assert_eq!(stage(&runs, &done, false, ""), Stage::Running);
        assert_eq!(stage(&runs, &done, true, ""), Stage::Finished([10, 0, 0, 1].into()));
        assert_eq!(stage(&ended(1, "Error"), &done, false, ""), Stage::Failed("why".to_owned()));
        assert_eq!(stage(&ended(137, "Error"), &done, false, "DisruptionTarget"), Stage::Interrupted);
        let killed = "the container commands-0 of `setup` has exited with code 137 (OOMKilled)";
        assert_eq!(stage(&runs, &ended(137, "OOMKilled"), false, ""), Stage::Failed(killed.to_owned()));
        let unpulled = stage(&runs, &json!({ "waiting": { "reason": "ErrImagePull" } }), false, "");
        assert!(matches!(unpulled, Stage::Blocked(Trouble { reason: "ImageMissing", .. })), "{unpulled:?}");
    }
}
