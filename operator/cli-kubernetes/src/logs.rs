//! Reads a node's log from its pod, with the time at which the pod's machine received each line.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use futures::{
    AsyncBufReadExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _, future::ready, stream,
};
use jiff::Timestamp;
use kube::api::LogParams;
use netsplit_backend_kubernetes::NODE_CONTAINER;
use netsplit_cli_base::targets::{LogEntry, Logged, Updates};

use super::api::{Cluster, pod_name};

const REOPEN_AFTER: Duration = Duration::from_secs(1);

pub async fn logged(cluster: &Cluster, testnet: &str) -> Result<Logged> {
    let object = cluster.testnets().get_opt(testnet).await;
    let object = object.map_err(|error| cluster.explain(error, "cannot read the testnet"))?;
    // Pods are listed only as a last resort, because that requires another permission.
    if let Some(spec) = object.and_then(|object| object.running().ok()) {
        return Ok(Logged { nodes: netsplit_spec::node_names(&spec), spec: Some(spec) });
    }
    let prefix = pod_name(testnet, "");
    let pods = cluster.pods_of(testnet).await?;
    let nodes = pods.iter().filter_map(|pod| pod.metadata.name.as_deref()?.strip_prefix(&prefix));
    Ok(Logged { nodes: nodes.map(str::to_owned).collect(), spec: None })
}

/// Returns a node's existing lines, and then follows its log. This takes two requests, because the response
/// to a `follow` request does not show where the existing lines end.
pub fn read(cluster: &Cluster, testnet: &str, node: &str, lines: Option<usize>) -> Updates<LogEntry> {
    let log = Log { cluster: cluster.clone(), testnet: testnet.to_owned(), node: node.to_owned() };
    // Request at least one line, because its timestamp determines where to start following.
    let tail_lines = lines.map(|lines| i64::try_from(lines.max(1)).unwrap_or(i64::MAX));
    let past =
        Past { lines: log.request(&LogParams { tail_lines, ..LogParams::default() }), last: None, log };
    let parts = stream::try_unfold(Some(past), move |past| async move {
        let Some(mut past) = past else { return anyhow::Ok(None) };
        let Some(line) = past.lines.try_next().await? else {
            let added = stream::iter([Ok(LogEntry::UpToDate)]).chain(past.log.after(past.last));
            return Ok(Some((added.boxed(), None)));
        };
        past.last = Some(line.at);
        let shown = (lines != Some(0)).then(|| Ok(line.into()));
        Ok(Some((stream::iter(shown).boxed(), Some(past))))
    });
    parts.try_flatten().boxed()
}

struct Past {
    lines: Updates<Stamped>,
    last: Option<Timestamp>,
    log: Log,
}

struct Log {
    cluster: Cluster,
    testnet: String,
    node: String,
}

impl Log {
    /// Returns the lines after the timestamp `last` as they are written. Continues with later containers and
    /// pods for as long as the node is part of the testnet.
    fn after(self, last: Option<Timestamp>) -> Updates<LogEntry> {
        let lines = Past { lines: self.follow(last), last, log: self };
        let lines = stream::try_unfold(lines, |mut past| async move {
            loop {
                // An error means that the pod is gone or has not started yet, so the log is reopened.
                if let Some(Ok(line)) = past.lines.next().await {
                    past.last = Some(line.at);
                    return Ok(Some((line.into(), past)));
                }
                tokio::time::sleep(REOPEN_AFTER).await;
                if !logged(&past.log.cluster, &past.log.testnet).await?.nodes.contains(&past.log.node) {
                    return Ok(None);
                }
                past.lines = past.log.follow(past.last);
            }
        });
        lines.boxed()
    }

    /// Follows the log after the timestamp `last`, until the container exits.
    fn follow(&self, last: Option<Timestamp>) -> Updates<Stamped> {
        // The API server accepts only whole seconds.
        let since_time =
            last.and_then(|last| k8s_openapi::jiff::Timestamp::from_second(last.as_second()).ok());
        let lines = self.request(&LogParams { follow: true, since_time, ..LogParams::default() });
        lines.try_skip_while(move |line| ready(Ok(Some(line.at) <= last))).boxed()
    }

    /// Returns the lines of one log request. The request is sent when the stream is first polled.
    fn request(&self, params: &LogParams) -> Updates<Stamped> {
        let params = LogParams { container: Some(NODE_CONTAINER.to_owned()), timestamps: true, ..*params };
        let cluster = self.cluster.clone();
        let pod = pod_name(&self.testnet, &self.node);
        let answer = async move {
            let answer = cluster.pods().log_stream(&pod, &params).await;
            let answer = answer.map_err(|error| match error {
                kube::Error::Api(status) if status.code == 404 => {
                    anyhow!("there is no pod {pod}, and so no log")
                }
                error => cluster.explain(error, "cannot read the log"),
            })?;
            anyhow::Ok(answer.lines().map(|line| {
                line.context("the log stream was interrupted").and_then(|line| Stamped::read(&line))
            }))
        };
        answer.try_flatten_stream().boxed()
    }
}

struct Stamped {
    at: Timestamp,
    text: String,
}

impl Stamped {
    /// Parses a line with a timestamp. A line without one comes from the kubelet and explains why there is no
    /// log, so it becomes an error.
    fn read(line: &str) -> Result<Self> {
        let (time, text) = line.split_once(' ').unwrap_or((line, ""));
        let at = time.parse().ok().with_context(|| format!("cannot read the log: {line}"))?;
        Ok(Self { at, text: text.to_owned() })
    }
}

impl From<Stamped> for LogEntry {
    fn from(Stamped { at, text }: Stamped) -> Self {
        Self::Line { at, text }
    }
}
