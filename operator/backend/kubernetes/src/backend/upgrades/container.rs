//! A container whose image an upgrade can replace: the node's, or that of a sidecar with its own image.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt as _;
use netsplit_backend::NodeState;
use serde_json::{Value, json};

use crate::{
    backend::pods::{failure, named_container, state},
    config::NODE_CONTAINER,
};

/// The pod annotation that records the image that was written into the pod. A webhook may have rewritten the
/// image itself since.
const IMAGE: &str = "netsplit.dev/image";
/// The pod annotation that records the restart count of the container when the image was written.
const RESTARTS: &str = "netsplit.dev/restarts-before-image";

pub(super) struct Container<'a> {
    pub name: String,
    /// The image with which a new pod starts.
    pub usual: &'a str,
    pub wanted: &'a str,
}

impl Container<'_> {
    /// Returns the key of an annotation for this container. A sidecar's name goes into the prefix, because the
    /// rest may have only 63 characters.
    fn key(&self, annotation: &str) -> String {
        if self.name == NODE_CONTAINER {
            annotation.to_owned()
        } else {
            format!("{}.{annotation}", self.name)
        }
    }

    fn status<'p>(&self, pod: &'p Pod) -> Option<&'p ContainerStatus> {
        named_container(pod, &self.name)
    }

    fn restarts(&self, pod: &Pod) -> i32 {
        self.status(pod).map_or(0, |status| status.restart_count)
    }

    pub fn state(&self, pod: &Pod) -> NodeState {
        if self.name == NODE_CONTAINER {
            return state(pod);
        }
        match self.status(pod).and_then(|status| status.state.as_ref()) {
            Some(state) if state.running.is_some() => NodeState::Running,
            other => {
                other.and_then(failure).map_or(NodeState::Starting, |reason| NodeState::Failed { reason })
            }
        }
    }

    /// Checks whether the wanted image is the one that was last written into the pod.
    pub fn is_assigned(&self, pod: Option<&Pod>) -> bool {
        let written = pod.and_then(|pod| pod.annotations().get(&self.key(IMAGE)));
        written.map_or(self.usual, String::as_str) == self.wanted
    }

    /// Returns the patch that writes the wanted image into the pod.
    pub fn patch(&self, pod: &Pod) -> Value {
        let annotations =
            json!({ self.key(IMAGE): self.wanted, self.key(RESTARTS): self.restarts(pod).to_string() });
        json!({
            "metadata": { "resourceVersion": pod.resource_version(), "annotations": annotations },
            "spec": { "containers": [{ "name": self.name, "image": self.wanted }] },
        })
    }

    /// Checks whether the container's next start would use an image that is written now, so that the restart
    /// count shows when that image runs. The kubelet may already be restarting an exited container with its old
    /// image. Its process is then kept down, and the image is written once that container is running.
    pub fn can_take_image(&self, pod: &Pod) -> bool {
        let last = self.status(pod).and_then(|status| status.last_state.as_ref());
        match self.state(pod) {
            NodeState::Running => true,
            NodeState::Failed { .. } => last.is_some_and(|last| last.terminated.is_some()),
            NodeState::Starting | NodeState::Exited { .. } => false,
        }
    }

    /// Checks whether the container runs the image that was last written into its pod. The kubelet may report
    /// that image under another of its names.
    pub fn runs_assigned_image(&self, pod: &Pod) -> bool {
        let Some(image) = pod.annotations().get(&self.key(IMAGE)) else { return true };
        let before = pod.annotations().get(&self.key(RESTARTS)).and_then(|count| count.parse::<i32>().ok());
        let is_named = self.status(pod).is_some_and(|status| status.image == *image)
            && self.state(pod) == NodeState::Running;
        is_named || before.is_some_and(|before| self.restarts(pod) > before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_image_is_written_while_the_kubelet_may_be_restarting_the_old_one() {
        let exited = json!({ "terminated": { "exitCode": 1 } });
        let waiting = |reason: &str| json!({ "waiting": { "reason": reason } });
        for (state, expected) in [
            (json!({ "running": {} }), true),
            (waiting("ErrImagePull"), true),
            (waiting("CrashLoopBackOff"), false),
            (exited.clone(), false),
        ] {
            for name in [NODE_CONTAINER, "sidecar-app"] {
                let status = json!({ "name": name, "state": state, "lastState": exited });
                let pod =
                    serde_json::from_value(json!({ "status": { "containerStatuses": [status] } })).unwrap();
                let container = Container { name: name.to_owned(), usual: "old", wanted: "new" };
                assert_eq!(container.can_take_image(&pod), expected, "{name}: {state}");
            }
        }
    }
}
