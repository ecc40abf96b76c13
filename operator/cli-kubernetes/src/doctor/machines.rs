//! Checks whether the UDP probes that prove faults can pass between two machines of the cluster. If a
//! firewall drops them, the chain still works but every run is Invalid. The check uses two short-lived pods
//! with the operator's image.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use k8s_openapi::{
    api::core::v1::{ContainerStateTerminated, Node, Pod, PodSpec},
    jiff::Timestamp,
};
use kube::{
    Api, ResourceExt as _,
    api::{DeleteParams, ListParams},
};
use netsplit_backend_kubernetes::{Trouble, echo, pod_address};
use netsplit_cli_base::targets::{Check, CheckStatus};
use netsplit_engine::unix_ms;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    super::{api::Cluster, operator},
    check,
};

const NAME: &str = "machines";
/// The label of the test pods. Its value identifies one invocation of `doctor`.
const LABEL: &str = "netsplit.dev/doctor";
/// How long to wait for each pod, whose machine may have to pull the image. The waits for both pods together
/// fit within [`echo::LIFE`].
const PATIENCE: Duration = Duration::from_secs(50);
const POLL: Duration = Duration::from_millis(200);
/// The age at which a test pod is assumed to be left over from a `doctor` that was killed.
const LEFT_AFTER: Duration = Duration::from_mins(10);

/// The result of the check.
#[derive(Debug, PartialEq, Eq)]
enum Found {
    OneMachine,
    /// The probes passed. `way` names the source and the destination machine.
    Passes {
        way: String,
    },
    Blocked {
        way: String,
        ports: String,
    },
}

pub async fn examine(cluster: &Cluster) -> Check {
    let all = echo::list(&echo::ports());
    match find(cluster).await {
        Ok(Found::OneMachine) => {
            check(NAME, CheckStatus::Ok, "only one can run pods".to_owned(), String::new())
        }
        Ok(Found::Passes { way }) => {
            check(NAME, CheckStatus::Ok, format!("UDP passes {way} on ports {all}"), String::new())
        }
        Ok(Found::Blocked { way, ports }) => {
            let fix = "open them between pods, in the machines' firewall or security group".to_owned();
            check(NAME, CheckStatus::Fail, format!("UDP does not pass {way} on ports {ports}"), fix)
        }
        Err(error) => {
            let fix = format!("check that it passes between pods on ports {all}");
            check(NAME, CheckStatus::Warn, format!("UDP between them was not tested ({error:#})"), fix)
        }
    }
}

async fn find(cluster: &Cluster) -> Result<Found> {
    // The role `edit` may not list machines. In that case, the scheduler reveals whether there is a second
    // one.
    let machines = Api::<Node>::all(cluster.client.clone()).list(&ListParams::default()).await;
    if machines.is_ok_and(|machines| machines.iter().filter(|machine| is_schedulable(machine)).count() == 1) {
        return Ok(Found::OneMachine);
    }
    let operator =
        operator::pod_spec(cluster).await?.context("you may not see which image the operator has")?;
    let trial = Trial { cluster, operator, id: format!("{:x}-{:x}", unix_ms(), std::process::id()) };
    let found = trial.run().await;
    if let Err(error) = trial.tidy().await {
        eprintln!("warning: cannot delete the pods with the label {LABEL}: {error}");
    }
    found
}

/// Returns whether pods can be scheduled on a machine. Checking the taints also covers machines that are
/// cordoned or not ready.
pub(super) fn is_schedulable(machine: &Node) -> bool {
    let mut taints = machine.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    taints.all(|taint| taint.effect == "PreferNoSchedule")
}

struct Trial<'a> {
    cluster: &'a Cluster,
    operator: PodSpec,
    id: String,
}

impl Trial<'_> {
    async fn run(&self) -> Result<Found> {
        let is_running = |pod: &Pod| phase(pod) == Some("Running");
        let echoing = self.start("echo", &["$(POD_IP)"], is_running).await?;
        let address = pod_address(&echoing, None).context("the first pod has no address")?;
        let is_over = |pod: &Pod| end(pod).is_some() || has_no_other_machine(pod);
        let asking = self.start("ask", &["--ask", &address.to_string()], is_over).await?;
        read(&echoing, &asking)
    }

    /// Creates a pod, and waits until `is_wanted` is true for it.
    async fn start(&self, role: &str, args: &[&str], is_wanted: impl Fn(&Pod) -> bool) -> Result<Pod> {
        let pods = self.cluster.pods();
        let name = self.cluster.create(&pods, &self.pod(role, args)?).await?.name_any();
        let deadline = Instant::now() + PATIENCE;
        loop {
            let pod =
                pods.get(&name).await.map_err(|error| self.cluster.explain(error, "cannot read a pod"))?;
            if is_wanted(&pod) {
                return Ok(pod);
            }
            if let Some(trouble) = Trouble::of_containers(&pod) {
                bail!("{}", trouble.message);
            }
            if let Some(why) = unschedulable(&pod) {
                bail!("a pod cannot be scheduled: {why}");
            }
            if let Some(end) = end(&pod) {
                bail!("{}", unexpected(end));
            }
            if Instant::now() >= deadline {
                bail!("a pod did not run within {} s", PATIENCE.as_secs());
            }
            sleep(POLL).await;
        }
    }

    /// Builds a test pod. The pod satisfies the restricted Pod Security Standard, and quotas that require
    /// resource limits.
    fn pod(&self, role: &str, args: &[&str]) -> Result<Pod> {
        let operator = self.operator.containers.first().context("the operator's pod has no container")?;
        let args = [&[echo::COMMAND], args].concat();
        let resources = json!({ "cpu": "100m", "memory": "64Mi" });
        let apart = json!({
            "topologyKey": "kubernetes.io/hostname",
            "labelSelector": { "matchLabels": { LABEL: self.id } },
        });
        let pod = json!({
            "metadata": {
                "name": format!("netsplit-doctor-{}-{role}", self.id),
                // The second label makes NetworkPolicies treat this pod like a testnet's node.
                "labels": { LABEL: self.id, "app.kubernetes.io/name": "netsplit-node" },
            },
            "spec": {
                "restartPolicy": "Never",
                "terminationGracePeriodSeconds": 0,
                "automountServiceAccountToken": false,
                "imagePullSecrets": self.operator.image_pull_secrets,
                "nodeSelector": { "kubernetes.io/os": "linux" },
                "affinity": { "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [apart] } },
                "securityContext": { "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } },
                "containers": [{
                    "name": role,
                    "image": operator.image,
                    "imagePullPolicy": operator.image_pull_policy,
                    "args": args,
                    "env": [{ "name": "POD_IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } }],
                    "terminationMessagePolicy": "FallbackToLogsOnError",
                    "resources": { "requests": resources, "limits": resources },
                    "securityContext": {
                        "allowPrivilegeEscalation": false,
                        "readOnlyRootFilesystem": true,
                        "capabilities": { "drop": ["ALL"] },
                    },
                }],
            },
        });
        serde_json::from_value(pod).context("cannot write a pod")
    }

    /// Deletes the pods of this check, and those that earlier checks left behind.
    async fn tidy(&self) -> kube::Result<()> {
        let pods = self.cluster.pods();
        let found = match pods.list(&ListParams::default().labels(LABEL)).await {
            // A user who may not list pods has not created any.
            Err(kube::Error::Api(status)) if status.code == 403 => return Ok(()),
            found => found?,
        };
        for pod in found {
            let age = pod.creation_timestamp().map(|made| Timestamp::now().duration_since(made.0));
            let is_left = age.is_some_and(|age| age.as_secs_f64() > LEFT_AFTER.as_secs_f64());
            if is_left || pod.labels().get(LABEL) == Some(&self.id) {
                pods.delete(&pod.name_any(), &DeleteParams::default()).await?;
            }
        }
        Ok(())
    }
}

/// Reads the result from the asking pod, which must have terminated or be unschedulable.
fn read(echoing: &Pod, asking: &Pod) -> Result<Found> {
    let Some(end) = end(asking) else { return Ok(Found::OneMachine) };
    let machine = |pod: &Pod| pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default();
    let way = format!("from {} to {}", machine(asking), machine(echoing));
    if end.exit_code == 0 {
        return Ok(Found::Passes { way });
    }
    let blocked = end.message.as_deref().and_then(|log| log.split_once(echo::BLOCKED));
    let (_, ports) = blocked.with_context(|| unexpected(end))?;
    Ok(Found::Blocked { way, ports: ports.trim().to_owned() })
}

fn unexpected(end: &ContainerStateTerminated) -> String {
    let said = end.message.as_deref().and_then(|log| log.lines().next()).unwrap_or_default();
    format!("a pod with the operator's image, which may be older, exited with code {}: {said}", end.exit_code)
}

fn phase(pod: &Pod) -> Option<&str> {
    pod.status.as_ref()?.phase.as_deref()
}

fn end(pod: &Pod) -> Option<&ContainerStateTerminated> {
    pod.status.as_ref()?.container_statuses.as_ref()?.first()?.state.as_ref()?.terminated.as_ref()
}

/// Returns the scheduler's message if it found no machine for the pod.
fn unschedulable(pod: &Pod) -> Option<&str> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let found = conditions.iter().find(|condition| condition.reason.as_deref() == Some("Unschedulable"))?;
    found.message.as_deref()
}

/// Returns whether the first pod's machine is the only one that could run this pod. That is not the case if
/// another machine is merely full, because it could run a testnet's pods later.
fn has_no_other_machine(pod: &Pod) -> bool {
    let is_full = |why: &str| why.contains("Insufficient") || why.contains("Too many pods");
    unschedulable(pod).is_some_and(|why| why.contains("anti-affinity") && !is_full(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(machine: &str, code: i32, log: &str) -> Pod {
        let container = json!({
            "name": "ask", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": { "terminated": { "exitCode": code, "message": log } },
        });
        let spec = json!({ "nodeName": machine, "containers": [] });
        serde_json::from_value(json!({ "spec": spec, "status": { "containerStatuses": [container] } }))
            .unwrap()
    }

    #[test]
    fn only_the_asking_pods_own_words_mean_that_ports_are_blocked() {
        let found = |code, log: &str| read(&ended("a", 0, ""), &ended("b", code, log));
        let way = || "from b to a".to_owned();
        assert_eq!(found(0, "").unwrap(), Found::Passes { way: way() });
        let log = format!("error: {}\n", echo::EchoError::Blocked(vec![26603, 26605]));
        assert_eq!(found(3, &log).unwrap(), Found::Blocked { way: way(), ports: "26603, 26605".to_owned() });
        let older = found(2, "error: unrecognized subcommand 'pod-echo'\n\nUsage").unwrap_err().to_string();
        assert!(older.ends_with("code 2: error: unrecognized subcommand 'pod-echo'"), "{older}");
    }
}
