//! Runs a user's script in its own pod. No link table names that pod, so no fault keeps it from reaching the
//! nodes' APIs.
//!
//! The pod is deleted when the script has exited or is cancelled. If the operator is gone, the pod terminates
//! at its deadline, and is deleted by the next operator or with its testnet.

use std::{collections::BTreeMap, pin::pin, sync::LazyLock, time::Duration};

use futures::{AsyncReadExt as _, Stream, StreamExt as _};
use k8s_openapi::api::core::v1::{ContainerState, Pod};
use kube::{
    Api, ResourceExt as _,
    api::{DeleteParams, ListParams, LogParams, PostParams},
    runtime::{WatchStreamExt as _, watcher},
};
use netsplit_backend::{BackendError, ScriptExit, ScriptRequest, ScriptSink};
use netsplit_host::error_chain;
use serde_json::json;
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    WATCH_SECONDS,
    pods::failure,
    pulls::{self, FailedPulls},
};
use crate::{
    config::{APP_LABEL, KubernetesConfig, MANAGER},
    metadata::MetadataApi,
};

const APP: &str = "netsplit-script";
const CONTAINER: &str = "script";
/// The label that contains the UID of the script's testnet.
const OWNER_LABEL: &str = "netsplit.dev/script-of";
/// The label that identifies the operator process that supervises the script.
const PROCESS_LABEL: &str = "netsplit.dev/attended-by";
/// The time limit for scheduling the pod and pulling its image.
const START_LIMIT: Duration = Duration::from_mins(2);
/// The time limit for the last output to arrive, and for deleting the pod.
const END_LIMIT: Duration = Duration::from_secs(5);
const CLEANUP_RETRY: Duration = Duration::from_secs(5);
/// The resources for which a quota may require a request or a limit in every container.
const COUNTED: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];

static PROCESS: LazyLock<String> = LazyLock::new(|| format!("{:016x}", rand::random::<u64>()));

pub(super) async fn run(
    api: &Api<Pod>,
    config: &KubernetesConfig,
    script: &ScriptRequest,
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let pod = render(config, script)?;
    let name = pod.name_any();
    let finished = CancellationToken::new();
    let guard = finished.clone().drop_guard();
    let (created_sender, made) = tokio::sync::oneshot::channel();
    let pod_task = manage_pod(api.clone(), pod, created_sender, finished);
    let made = made.await.map_err(|_| BackendError::Gone("the operator is ending".to_owned()))?;
    made.map_err(|error| {
        BackendError::Refused(format!("cannot create the script's pod: {}", error_chain(&error)))
    })?;
    let ended = wait_for_script(api, &name, script.deadline, sink).await;
    drop(guard);
    if !matches!(timeout(END_LIMIT, pod_task).await, Ok(Ok(()))) {
        tracing::warn!(pod = name, "the deletion of a script's pod is not confirmed");
    }
    ended
}

/// Creates the pod, and deletes it once the token is cancelled. A separate task does both, so that a
/// cancelled caller leaves no pod behind.
fn manage_pod(
    api: Api<Pod>,
    pod: Pod,
    created_sender: tokio::sync::oneshot::Sender<kube::Result<()>>,
    finished: CancellationToken,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        // The caller may have been cancelled. The pod may exist even after an error.
        drop(created_sender.send(api.create(&PostParams::default(), &pod).await.map(drop)));
        finished.cancelled().await;
        if let Err(error) = MetadataApi::of(&api).delete(&pod.name_any(), &DeleteParams::default()).await {
            tracing::warn!(pod = pod.name_any(), %error, "cannot delete a script's pod");
        }
    })
}

/// Deletes the script pods that an earlier operator has left behind.
pub(super) async fn delete_leftovers(api: Api<Pod>, testnet_uid: String) {
    let left =
        ListParams::default().labels(&format!("{OWNER_LABEL}={testnet_uid},{PROCESS_LABEL}!={}", *PROCESS));
    let once = async || {
        for pod in api.list(&left).await.map_err(|error| error_chain(&error))? {
            if pod.owner_references().iter().any(|owner| owner.uid == testnet_uid) {
                MetadataApi::of(&api)
                    .delete(&pod.name_any(), &DeleteParams::default())
                    .await
                    .map_err(|error| error_chain(&error))?;
            }
        }
        Ok::<(), String>(())
    };
    while let Err(why) = once().await {
        tracing::warn!(why, "cannot delete the scripts of an earlier operator yet");
        sleep(CLEANUP_RETRY).await;
    }
}

async fn wait_for_script(
    api: &Api<Pod>,
    name: &str,
    deadline: Option<Duration>,
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let only = watcher::Config::default().fields(&format!("metadata.name={name}")).timeout(WATCH_SECONDS);
    let mut changes = pin!(watcher(api.clone(), only).default_backoff());
    let mut waits_for = "it was not seen".to_owned();
    let start = async {
        let mut pulls = FailedPulls::default();
        loop {
            match next(&mut changes).await? {
                Stage::Waits(why) => {
                    if pulls.see(pulls::is_retried(&why).then_some(why.as_str())) {
                        return Err(BackendError::Failed(format!("the script's pod: {why}")));
                    }
                    waits_for = why;
                }
                started => return Ok::<_, BackendError>(started),
            }
        }
    };
    let started = timeout(START_LIMIT, start).await;
    let mut stage = started.map_err(|_| {
        BackendError::Failed(format!("the script's pod did not start within {START_LIMIT:?}: {waits_for}"))
    })??;
    sink.started();

    let mut copying = pin!(futures::future::maybe_done(copy(api, name, sink)));
    let end = async {
        loop {
            if let Stage::Ended(code) = stage {
                return Ok(ScriptExit::Code(code));
            }
            stage = next(&mut changes).await?;
        }
    };
    let ended = tokio::select! {
        ended = timeout(deadline.unwrap_or(Duration::MAX), end) => ended,
        never = async { copying.as_mut().await; std::future::pending().await } => never,
    };
    match ended {
        Ok(ended) => {
            if timeout(END_LIMIT, copying).await.is_err() {
                sink.wrote(b"\n(the rest did not arrive)\n");
            }
            ended
        }
        Err(_) => at_deadline(api, name, deadline.unwrap_or_default()).await,
    }
}

/// Determines whether the script exited before its deadline. The kubelet reports an exit a second or two
/// late, but includes the script's own start and end times, in whole seconds.
async fn at_deadline(api: &Api<Pod>, name: &str, deadline: Duration) -> Result<ScriptExit, BackendError> {
    const REPORTED_WITHIN: Duration = Duration::from_secs(2);
    sleep(REPORTED_WITHIN).await;
    let only = ListParams::default().fields(&format!("metadata.name={name}"));
    let unknown = |why: String| BackendError::Failed(format!("the script's exit status is unknown: {why}"));
    let listed = timeout(END_LIMIT, api.list(&only)).await.map_err(|error| unknown(error_chain(&error)))?;
    let pod = listed.map_err(|error| unknown(error_chain(&error)))?.items.pop().ok_or_else(deleted)?;
    let lasted = || {
        let ended = state(&pod)?.terminated.as_ref()?;
        Some(ended.finished_at.as_ref()?.0.duration_since(ended.started_at.as_ref()?.0).unsigned_abs())
    };
    Ok(match Stage::of(&pod)? {
        Stage::Ended(code) if lasted().is_some_and(|lasted| lasted <= deadline) => ScriptExit::Code(code),
        _ => ScriptExit::Late,
    })
}

#[derive(Debug, PartialEq, Eq)]
enum Stage {
    Waits(String),
    Runs,
    Ended(i32),
}

fn deleted() -> BackendError {
    BackendError::Failed("the script's pod was deleted".to_owned())
}

async fn next(
    changes: &mut (impl Stream<Item = watcher::Result<watcher::Event<Pod>>> + Unpin),
) -> Result<Stage, BackendError> {
    let mut is_listed = false;
    loop {
        match changes.next().await.ok_or_else(deleted)? {
            Ok(watcher::Event::Init) => is_listed = true,
            Ok(watcher::Event::Apply(pod) | watcher::Event::InitApply(pod)) => return Stage::of(&pod),
            Ok(watcher::Event::InitDone) if !is_listed => {}
            Ok(watcher::Event::Delete(_) | watcher::Event::InitDone) => return Err(deleted()),
            Err(error) => tracing::warn!(%error, "a script's pod cannot be watched"),
        }
    }
}

fn state(pod: &Pod) -> Option<&ContainerState> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    statuses.iter().find(|status| status.name == CONTAINER)?.state.as_ref()
}

impl Stage {
    /// Returns the stage of the script's pod. Fails if the cluster has interfered with the pod, since only
    /// the script's own exit says something about the chain.
    fn of(pod: &Pod) -> Result<Self, BackendError> {
        let failed = |why: &str| Err(BackendError::Failed(format!("the script's pod: {why}")));
        let status = pod.status.clone().unwrap_or_default();
        let conditions = status.conditions.unwrap_or_default();
        let state = state(pod).cloned().unwrap_or_default();
        if pod.metadata.deletion_timestamp.is_some() {
            return Err(deleted());
        }
        if let Some(why) = status.reason.or_else(|| failure(&state)) {
            return if pulls::is_retried(&why) { Ok(Self::Waits(why)) } else { failed(&why) };
        }
        if conditions.iter().any(|one| one.type_ == "DisruptionTarget" && one.status == "True") {
            return failed("the cluster has ended it");
        }
        if let Some(ended) = state.terminated {
            return match ended.reason.as_deref() {
                None | Some("Completed" | "Error") => Ok(Self::Ended(ended.exit_code)),
                Some(other) => {
                    failed(&format!("{other}: {}", ended.message.as_deref().unwrap_or("it was ended")))
                }
            };
        }
        let hindrance = conditions.into_iter().find_map(|one| one.message.filter(|_| one.status == "False"));
        Ok(if state.running.is_some() {
            Self::Runs
        } else {
            Self::Waits(hindrance.unwrap_or_else(|| "it is pending".to_owned()))
        })
    }
}

async fn copy(api: &Api<Pod>, name: &str, sink: &dyn ScriptSink) {
    let params = LogParams { container: Some(CONTAINER.to_owned()), follow: true, ..LogParams::default() };
    let all = async {
        let mut stream = pin!(api.log_stream(name, &params).await.map_err(|error| error_chain(&error))?);
        let mut piece = vec![0; 16 << 10];
        loop {
            match stream.read(&mut piece).await.map_err(|error| error_chain(&error))? {
                0 => return Ok::<(), String>(()),
                read => sink.wrote(&piece[..read]),
            }
        }
    };
    if let Err(why) = all.await {
        sink.wrote(format!("\n(the rest cannot be read: {why})\n").as_bytes());
    }
}

/// Builds the script's pod. It may run on the same machines as the first group's nodes, and uses their
/// service account, but without its token. Its labels and annotations are those of the whole testnet, since a
/// group's labels are meant to select that group's nodes.
fn render(config: &KubernetesConfig, script: &ScriptRequest) -> Result<Pod, BackendError> {
    let image = script.image.as_ref();
    let image =
        image.ok_or_else(|| BackendError::Invalid("on Kubernetes a script needs `image`".to_owned()))?;
    let group = config.groups.first().cloned().unwrap_or_default();
    let like = group.pod.spec.unwrap_or_default();
    let own_secrets = like.image_pull_secrets.into_iter().flatten().map(|secret| secret.name);
    let secrets: std::collections::BTreeSet<String> =
        config.images.pull_secrets.iter().cloned().chain(own_secrets).collect();
    let counted = |all: Option<BTreeMap<String, _>>| {
        all.into_iter()
            .flatten()
            .filter(|(name, _)| COUNTED.contains(&name.as_str()))
            .collect::<BTreeMap<_, _>>()
    };
    let addresses = script.ports.iter().map(|port| format!("{}:{}", config.host(&port.node), port.number));
    let environment = script.environment(&addresses.collect::<Vec<_>>());
    let metadata = config.pod.metadata.clone().unwrap_or_default();
    let mut labels = metadata.labels.unwrap_or_default();
    let ours = [
        (APP_LABEL, APP),
        ("app.kubernetes.io/managed-by", MANAGER),
        (OWNER_LABEL, config.owner.uid.as_str()),
        (PROCESS_LABEL, PROCESS.as_str()),
    ];
    labels.extend(ours.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let priority_class = config.pod.spec.as_ref().and_then(|spec| spec.priority_class_name.clone());
    let pod = json!({
        "metadata": {
            "name": format!("{}-script-{:08x}", config.testnet, rand::random::<u32>()),
            "labels": labels,
            "annotations": metadata.annotations,
            "ownerReferences": [config.owner],
        },
        "spec": {
            "restartPolicy": "Never",
            "activeDeadlineSeconds": script.deadline.map(|deadline| (deadline + START_LIMIT + 2 * END_LIMIT).as_secs()),
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "serviceAccountName": like.service_account_name,
            "nodeSelector": like.node_selector,
            "tolerations": like.tolerations,
            "priorityClassName": priority_class.or(like.priority_class_name),
            "imagePullSecrets": secrets.iter().map(|name| json!({ "name": name })).collect::<Vec<_>>(),
            "containers": [{
                "name": CONTAINER,
                "image": image,
                "imagePullPolicy": config.images.pull_policy,
                // Without escaping, the kubelet would expand `$(NAME)`, and replace `$$` with `$`.
                "command": script.words.iter().map(|word| word.replace('$', "$$")).collect::<Vec<_>>(),
                "env": environment.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect::<Vec<_>>(),
                "resources": { "requests": config.agent_requests, "limits": counted(group.resources.limits) },
                "securityContext": {
                    "runAsUser": script.user,
                    "runAsNonRoot": script.user.filter(|user| *user > 0).map(|_| true),
                    "allowPrivilegeEscalation": false,
                    "capabilities": { "drop": ["ALL"] },
                    "seccompProfile": { "type": "RuntimeDefault" },
                },
            }],
        },
    });
    // Kubernetes' responses are parsed from text. `from_value` would compile the large parser of pods again.
    serde_json::from_str(&pod.to_string())
        .map_err(|error| BackendError::Invalid(format!("the script cannot be a pod: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stage(reason: Option<&str>, state: &serde_json::Value) -> Result<Stage, String> {
        let container = json!({ "name": CONTAINER, "state": state, "image": "", "imageID": "", "ready": false, "restartCount": 0 });
        let pod = json!({ "status": { "reason": reason, "containerStatuses": [container] } });
        Stage::of(&serde_json::from_value(pod).unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn only_an_end_of_its_own_has_a_code() {
        let ended = |reason, code| json!({ "terminated": { "reason": reason, "exitCode": code } });
        assert_eq!(stage(None, &ended("Completed", 0)), Ok(Stage::Ended(0)));
        assert_eq!(stage(None, &ended("Error", 7)), Ok(Stage::Ended(7)));
        assert!(stage(None, &ended("StartError", 128)).is_err_and(|why| why.contains("StartError")));
        assert!(stage(None, &ended("OOMKilled", 137)).is_err());
        // A script may exit with code 0 on SIGTERM.
        assert!(stage(Some("Evicted"), &ended("Completed", 0)).is_err());
        assert!(stage(None, &json!({ "waiting": { "reason": "ErrImageNeverPull" } })).is_err());
        let retried = stage(None, &json!({ "waiting": { "reason": "ErrImagePull" } }));
        assert_eq!(retried, Ok(Stage::Waits("ErrImagePull".to_owned())));
    }
}
