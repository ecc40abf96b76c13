//! Explains to users why a node does not run, and what to do about it.

use std::{
    fmt,
    time::{Duration, Instant},
};

use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{ContainerState, ContainerStatus, Pod},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::ResourceExt as _;

use crate::config::{NODE_CONTAINER, SIDECAR_PREFIX};

/// A problem that keeps a pod from running its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// A one-word reason code for programs.
    pub reason: &'static str,
    /// A sentence that names the pod, the problem and the fix.
    pub message: String,
}

/// The time for which a problem must last to be reported. Shorter ones are normal, such as a volume that is
/// being created or a pod that is being scheduled.
const MIN_DURATION: Duration = Duration::from_secs(2);

/// The reason code of the current problem, and the time since which it has been the same.
#[derive(Debug, Default)]
pub(super) struct Debounce(Option<(&'static str, Instant)>);

impl Debounce {
    /// Returns the problem if its reason has been the same for long enough.
    pub(super) fn see(&mut self, trouble: Option<Trouble>, now: Instant) -> Option<Trouble> {
        let reason = trouble.as_ref().map(|trouble| trouble.reason);
        if self.0.map(|(reason, _)| reason) != reason {
            self.0 = reason.map(|reason| (reason, now));
        }
        let (_, since) = self.0?;
        trouble.filter(|_| now.saturating_duration_since(since) >= MIN_DURATION)
    }
}

impl Trouble {
    fn new(reason: &'static str, pod: &str, what: impl fmt::Display, advice: impl fmt::Display) -> Self {
        Self { reason, message: format!("pod {pod} {what}: {advice}") }
    }

    /// Describes a pod or volume claim that the API server would refuse. `why` is the server's message.
    pub(crate) fn refused(pod: &str, why: &str) -> Self {
        let reason = if why.contains("exceeded quota") { "QuotaExceeded" } else { "PodRefused" };
        let what = if is_of_a_claim(why) { "gets no volume" } else { "is refused" };
        Self::new(reason, pod, format_args!("{what} ({why})"), after_refusal(why))
    }

    /// Describes a pod that the API server would accept, but that its StatefulSet does not create.
    pub(super) fn not_created(pod: &str, set: &StatefulSet) -> Self {
        let describe = kubectl(&set.metadata, &format!("describe statefulset {}", set.name_any()));
        Self::new("PodMissing", pod, "has not been created", format_args!("see {describe}"))
    }

    /// Returns the problem of an existing pod, or `None` if the pod only needs more time.
    pub(crate) fn of(pod: &Pod) -> Option<Self> {
        Self::of_containers(pod).or_else(|| unscheduled(pod))
    }

    /// Returns the problem that keeps one of a pod's containers from running. The pod need not be a node's.
    pub fn of_containers(pod: &Pod) -> Option<Self> {
        containers(pod).find_map(|status| waiting(pod, status))
    }
}

/// Formats a `kubectl` command with the object's namespace, so that it works from any default namespace.
fn kubectl(of: &ObjectMeta, command: &str) -> String {
    match &of.namespace {
        Some(namespace) => format!("`kubectl -n {namespace} {command}`"),
        None => format!("`kubectl {command}`"),
    }
}

fn is_of_a_claim(why: &str) -> bool {
    why.to_lowercase().starts_with("persistentvolumeclaim")
}

/// Returns advice on what to do about a refusal of the API server.
fn after_refusal(why: &str) -> &'static str {
    let says = |text: &str| why.contains(text);
    if let Some((_, quota)) = why.split_once("exceeded quota") {
        // After the requested amounts, the message lists the used amounts and the limits of the same
        // resources.
        let requested = quota.split_once("requested: ").map_or(quota, |(_, requested)| requested);
        let requested = requested.split(", used:").next().unwrap_or_default();
        let exceeds = |resource: &str| requested.contains(resource);
        return if exceeds("cpu") || exceeds("memory") || exceeds("ephemeral-storage") {
            "raise the namespace's ResourceQuota, lower the testnet's `spec.resources`, or use fewer nodes"
        } else if exceeds("storage") {
            "raise the namespace's ResourceQuota, or delete the testnet with its data and create it with less `spec.storage` or fewer nodes"
        } else {
            "raise the namespace's ResourceQuota, or use fewer nodes"
        };
    }
    if says("must specify") {
        "a ResourceQuota requires them: set them in the testnet's `spec.resources`, or give the namespace a LimitRange with defaults"
    } else if is_of_a_claim(why) {
        "delete the testnet with its data, and create it with a `spec.storage` and a `spec.storageClassName` that this namespace allows"
    } else if says(" usage per ") || says("limit to request ratio") {
        "set the testnet's `spec.resources` to what the namespace's LimitRange allows, or change the LimitRange"
    } else if says("PriorityClass") {
        "set the testnet's `spec.priorityClassName` to an existing one that this namespace may use (`kubectl get priorityclasses`)"
    } else {
        "change the policy that refuses it, or use another namespace"
    }
}

/// Returns the statuses of a pod's containers. The agent's comes first, since the node waits for it.
fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let status = pod.status.as_ref();
    let agents = status.and_then(|status| status.init_container_statuses.as_ref());
    let nodes = status.and_then(|status| status.container_statuses.as_ref());
    agents.into_iter().chain(nodes).flatten()
}

fn waiting(pod: &Pod, status: &ContainerStatus) -> Option<Trouble> {
    let ContainerState { waiting: Some(waiting), .. } = status.state.as_ref()? else { return None };
    let name = &pod.name_any();
    let message = waiting.message.as_deref().unwrap_or_default();
    match waiting.reason.as_deref()? {
        "ErrImageNeverPull" => {
            let what = format!("cannot get the image {}", status.image);
            let advice = "the pull policy is `Never`, so load it into the cluster's nodes, set another image, or allow \
                          pulling (`helm upgrade --set image.pullPolicy=IfNotPresent`)";
            Some(Trouble::new("ImageMissing", name, what, advice))
        }
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" => {
            // The kubelet's message is left out: it differs from one attempt to the next.
            let what = format!("cannot get the image {}", status.image);
            let advice = "push it there, load it into the cluster's nodes, or set another image or the pull secrets of its \
                          registry (`helm upgrade --set image.registry=...,image.tag=...,image.pullSecrets={...}`)";
            Some(Trouble::new("ImageMissing", name, what, advice))
        }
        "CrashLoopBackOff" => {
            let what = format!("crashes repeatedly ({})", last_exit(status));
            let container = &status.name;
            let logs = kubectl(&pod.metadata, &format!("logs {name} -c {container} --previous"));
            let is_of_node = container == NODE_CONTAINER || container.starts_with(SIDECAR_PREFIX);
            let reason = if is_of_node { "NodeCrashes" } else { "AgentCrashes" };
            Some(Trouble::new(reason, name, what, format_args!("see {logs}")))
        }
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            let what = format!("cannot be started ({message})");
            let describe = kubectl(&pod.metadata, &format!("describe pod {name}"));
            Some(Trouble::new("NotStarted", name, what, format_args!("see {describe}")))
        }
        _ => None,
    }
}

fn last_exit(status: &ContainerStatus) -> String {
    let last = status.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    match last {
        Some(last) => format!("last exit code {}", last.exit_code),
        None => "exit code unknown".to_owned(),
    }
}

/// Parts of the scheduler's message, and what to do about each. One message can have several of them.
const UNFIT: [(&str, &str); 8] = [
    (
        "untolerated taint",
        "tolerate the taint in the testnet's `spec.tolerations` (`kubectl describe nodes` shows it)",
    ),
    ("node affinity/selector", "make `spec.nodeSelector` and `spec.affinity` match existing machines"),
    ("pod affinity", "relax `spec.affinity`"),
    ("anti-affinity", "relax `spec.affinity`"),
    ("topology spread", "relax `spec.topologySpreadConstraints`"),
    ("were unschedulable", "make the machines schedulable again (`kubectl uncordon`)"),
    ("volume node affinity", "free resources on the machines that can mount the node's volume"),
    (
        "insufficient",
        "give the cluster more resources, lower the testnet's `spec.resources`, or use fewer nodes",
    ),
];

fn unscheduled(pod: &Pod) -> Option<Trouble> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let found = conditions.iter().find(|c| c.type_ == "PodScheduled" && c.status == "False")?;
    let message = without_preemption(found.message.as_deref().unwrap_or_default());
    let (name, lower) = (pod.name_any(), message.to_lowercase());
    if lower.contains("persistentvolumeclaim") || lower.contains("persistent volume") {
        let advice = "make a default StorageClass or a PersistentVolume that fits, or delete the testnet with its data and create it with an \
                      existing `spec.storageClassName` (`kubectl get storageclasses`), or without `storage`";
        return Some(Trouble::new(
            "VolumePending",
            &name,
            format!("waits for its volume ({message})"),
            advice,
        ));
    }
    let mut advice: Vec<&str> =
        UNFIT.iter().filter(|(what, _)| lower.contains(what)).map(|(_, advice)| *advice).collect();
    advice.dedup();
    if advice.is_empty() {
        advice.push("give the cluster more resources, or use fewer nodes");
    }
    Some(Trouble::new("Unschedulable", &name, format!("cannot be scheduled ({message})"), advice.join("; ")))
}

/// Removes what the scheduler says about preemption, which does not help users.
fn without_preemption(message: &str) -> &str {
    let rest =
        ["no new claims to deallocate", "preemption:"].iter().filter_map(|text| message.find(text)).min();
    message[..rest.unwrap_or(message.len())].trim_end_matches([' ', ',', '.'])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trouble(status: &serde_json::Value) -> Option<Trouble> {
        let meta = serde_json::json!({ "name": "net-full-0", "namespace": "lab" });
        let pod = serde_json::json!({ "metadata": meta, "status": status });
        Trouble::of(&serde_json::from_value(pod).unwrap())
    }

    fn waits(name: &str, reason: &str, message: &str) -> serde_json::Value {
        serde_json::json!({
            "name": name, "image": "here/it:1", "imageID": "", "ready": false, "restartCount": 3,
            "state": { "waiting": { "reason": reason, "message": message } },
            "lastState": { "terminated": { "exitCode": 2 } },
        })
    }

    fn node(reason: &str) -> serde_json::Value {
        serde_json::json!({ "containerStatuses": [waits("node", reason, "because")] })
    }

    fn pending(message: &str) -> serde_json::Value {
        let no = serde_json::json!({ "type": "PodScheduled", "status": "False", "message": message });
        serde_json::json!({ "conditions": [no] })
    }

    #[test]
    fn every_trouble_names_the_pod_and_what_to_do() {
        let crashed = "(last exit code 2): see `kubectl -n lab logs net-full-0 -c node";
        let cases = [
            (node("ErrImagePull"), "ImageMissing", "cannot get the image here/it:1: push it there"),
            (node("ImagePullBackOff"), "ImageMissing", "cannot get the image here/it:1: push it there"),
            (node("ErrImageNeverPull"), "ImageMissing", "image.pullPolicy=IfNotPresent"),
            (node("CrashLoopBackOff"), "NodeCrashes", crashed),
            (
                node("CreateContainerError"),
                "NotStarted",
                "(because): see `kubectl -n lab describe pod net-full-0`",
            ),
            (pending("unbound immediate PersistentVolumeClaims"), "VolumePending", "default StorageClass"),
            (pending("no available persistent volumes"), "VolumePending", "default StorageClass"),
            (pending("1 Insufficient cpu."), "Unschedulable", "give the cluster more resources"),
        ];
        for (status, reason, text) in cases {
            let trouble = trouble(&status).unwrap();
            assert_eq!(trouble.reason, reason);
            assert!(trouble.message.starts_with("pod net-full-0 "), "{trouble:?}");
            assert!(trouble.message.contains(text), "{trouble:?}");
        }
    }

    #[test]
    fn the_agents_problem_comes_first_and_a_starting_container_has_none() {
        let both = serde_json::json!({
            "initContainerStatuses": [waits("agent", "CrashLoopBackOff", "")],
            "containerStatuses": [waits("node", "PodInitializing", "")],
        });
        assert_eq!(trouble(&both).unwrap().reason, "AgentCrashes");
        assert_eq!(trouble(&node("ContainerCreating")), None);
        assert_eq!(trouble(&serde_json::json!({})), None);
    }

    #[test]
    fn short_problems_are_not_reported() {
        let trouble = |reason, text: &str| Some(Trouble { reason, message: text.to_owned() });
        let start = Instant::now();
        let mut seen = Debounce::default();
        let mut at = |ms: u64, trouble| seen.see(trouble, start + Duration::from_millis(ms));
        assert_eq!(at(0, trouble("VolumePending", "a")), None);
        assert_eq!(at(1_999, trouble("VolumePending", "a")), None);
        assert_eq!(
            at(2_000, trouble("VolumePending", "b")),
            trouble("VolumePending", "b"),
            "the reason is the same"
        );
        assert_eq!(at(2_100, trouble("ImageMissing", "c")), None, "another reason");
        assert_eq!(at(2_200, None), None);
        assert_eq!(at(4_200, trouble("ImageMissing", "c")), None, "it was resolved in between");
        assert_eq!(at(6_200, trouble("ImageMissing", "c")), trouble("ImageMissing", "c"));
    }

    #[test]
    fn an_unscheduled_pods_message_names_the_field_to_change() {
        let scheduler = "0/3 nodes are available: 1 node(s) had untolerated taint(s), 2 Insufficient memory. no new claims to deallocate, \
                    preemption: 0/3 nodes are available: 3 Preemption is not helpful for scheduling.";
        let message = trouble(&pending(scheduler)).unwrap().message;
        assert!(message.contains("taint(s), 2 Insufficient memory): tolerate the taint"), "{message}");
        assert!(message.contains("`spec.tolerations`") && message.contains("`spec.resources`"), "{message}");
        for (scheduler, field) in [
            ("1 node(s) didn't match Pod's node affinity/selector.", "`spec.nodeSelector`"),
            ("1 node(s) didn't match pod anti-affinity rules.", "`spec.affinity`"),
            ("1 node(s) didn't match pod topology spread constraints.", "`spec.topologySpreadConstraints`"),
            ("1 node(s) were unschedulable.", "`kubectl uncordon`"),
            ("1 Too many pods.", "fewer nodes"),
            ("pod has unbound immediate PersistentVolumeClaims.", "`spec.storageClassName`"),
        ] {
            let message = trouble(&pending(scheduler)).unwrap().message;
            assert!(message.contains(field), "{message}");
        }
    }

    /// The messages are those of Kubernetes 1.36.
    #[test]
    fn a_refusal_has_the_servers_message_and_the_field_to_change() {
        let exceeded = |requested: &str| {
            format!(
                "pods \"p\" is forbidden: exceeded quota: q, requested: {requested}, used: storage=4,cpu=4, limited: pods=4"
            )
        };
        for (why, reason, advice) in [
            (
                exceeded("pods=1"),
                "QuotaExceeded",
                "limited: pods=4): raise the namespace's ResourceQuota, or use fewer nodes",
            ),
            (exceeded("requests.cpu=1"), "QuotaExceeded", "`spec.resources`"),
            (
                exceeded("requests.storage=1Gi").replace("pods ", "persistentvolumeclaims "),
                "QuotaExceeded",
                "`spec.storage`",
            ),
            (
                "failed quota: q: must specify limits.cpu for: agent,node".to_owned(),
                "PodRefused",
                "`spec.resources`",
            ),
            (
                "maximum cpu usage per Container is 1, but limit is 2".to_owned(),
                "PodRefused",
                "LimitRange allows",
            ),
            (
                "no PriorityClass with name high was found".to_owned(),
                "PodRefused",
                "`spec.priorityClassName`",
            ),
            ("admission webhook denied the request".to_owned(), "PodRefused", "another namespace"),
        ] {
            let trouble = Trouble::refused("p", &why);
            assert_eq!(trouble.reason, reason, "{trouble:?}");
            assert!(trouble.message.contains(advice), "{advice:?} is not in {trouble:?}");
        }
        let claim =
            Trouble::refused("p", "persistentvolumeclaims \"data-p\" is forbidden: exceeded quota: q");
        assert!(claim.message.starts_with("pod p gets no volume ("), "{claim:?}");
    }
}
