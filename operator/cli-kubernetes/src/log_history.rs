//! Puts a node's log together from the logs of all its containers.
//!
//! The kubelet keeps only the current and the previous container of a pod, so a [`Recorder`] copies each
//! container's log when the container ends. It does not follow running containers, because that would take a
//! connection and a file watcher of the kubelet for each node, and would transfer the logs of passing runs.

use std::{
    collections::{HashMap, VecDeque},
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use futures::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, Stream, StreamExt as _, future::ready};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::{
    ResourceExt as _,
    api::LogParams,
    runtime::{WatchStreamExt as _, watcher},
};
use netsplit_backend_kubernetes::{LogLine, NODE_CONTAINER, TESTNET_LABEL, last_exit, node_container};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::api::{Cluster, pod_name};

/// The number of pods whose logs are copied concurrently.
const COPIED_AT_ONCE: usize = 32;
/// The time limit for one log request.
const READ_LIMIT: Duration = Duration::from_mins(1);
/// A longer line is read in several pieces.
const PIECE_BYTES: u64 = 64 << 10;
/// The assumed length of a line, which determines how many lines are requested first.
const LINE_BYTES: usize = 64;

/// The container of a pod whose log is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Container {
    Current,
    Previous,
    /// The current container, which is followed until it exits.
    Stopping,
}

/// The end of one container's log.
#[derive(Clone, Debug, Default)]
struct Excerpt {
    /// The earliest and the latest timestamp that were read.
    span: Option<(Timestamp, Timestamp)>,
    /// The number of lines that were read, including those that were dropped again.
    lines: usize,
    text: VecDeque<u8>,
}

impl Excerpt {
    /// Reads lines with timestamps, and keeps the last `most` bytes of their text, which need not be UTF-8.
    async fn read(&mut self, log: impl AsyncBufRead, most: usize) -> Result<()> {
        let mut log = pin!(log);
        let mut piece = Vec::new();
        let mut begins_line = true;
        loop {
            piece.clear();
            let read = (&mut log).take(PIECE_BYTES).read_until(b'\n', &mut piece).await;
            if read.context("the log stream was interrupted")? == 0 {
                return Ok(());
            }
            let mut text = piece.as_slice();
            if std::mem::replace(&mut begins_line, piece.ends_with(b"\n")) {
                // The kubelet writes its own errors into the stream, without a timestamp.
                let Some(LogLine { stamp: at, text: rest }) = LogLine::of(text) else {
                    bail!("cannot read the log: {}", String::from_utf8_lossy(text).trim());
                };
                self.span = Some(self.span.map_or((at, at), |(first, last)| (first.min(at), last.max(at))));
                self.lines += 1;
                text = rest;
            }
            self.text.extend(text);
            self.keep_last(most);
        }
    }

    fn keep_last(&mut self, most: usize) {
        self.text.drain(..self.text.len().saturating_sub(most));
    }

    /// A response does not name its container, but a node's containers never run at the same time.
    fn is_same_container(&self, other: &Self) -> bool {
        self.span.zip(other.span).is_some_and(|(one, other)| one.0 <= other.1 && other.0 <= one.1)
    }

    /// Returns a key that is greater for the more complete of two excerpts of one container.
    fn completeness(&self) -> (Option<Timestamp>, usize) {
        (self.span.map(|(_, last)| last), self.text.len())
    }
}

/// One excerpt for each container of a node, oldest first.
#[derive(Clone, Debug, Default)]
struct History(Vec<Excerpt>);

impl History {
    /// Adds an excerpt, and drops the oldest text that exceeds `most` bytes.
    fn add(&mut self, mut new: Excerpt, most: usize) {
        if new.text.back().is_some_and(|last| *last != b'\n') {
            new.text.push_back(b'\n');
        }
        if self.0.iter().all(|old| !old.is_same_container(&new) || old.completeness() < new.completeness()) {
            self.0.retain(|old| !old.is_same_container(&new));
            self.0.push(new);
            self.0.sort_by_key(|excerpt| excerpt.span);
        }
        let mut room = most;
        for excerpt in self.0.iter_mut().rev() {
            excerpt.keep_last(room);
            excerpt.text.shrink_to_fit();
            room -= excerpt.text.len();
        }
        self.0.retain(|excerpt| !excerpt.text.is_empty());
    }

    fn into_bytes(self) -> Vec<u8> {
        self.0.into_iter().flat_map(|excerpt| excerpt.text).collect()
    }
}

/// The histories of a testnet's nodes, by the names of their pods.
type Histories = Mutex<HashMap<String, History>>;

/// The logs that the existing recorders have copied, by the name of the testnet.
#[derive(Clone, Default)]
pub struct RecordedLogs(Arc<Mutex<HashMap<String, Weak<Histories>>>>);

impl RecordedLogs {
    fn begin(&self, testnet: &str) -> Arc<Histories> {
        let histories = Arc::default();
        let mut all = self.0.lock();
        all.retain(|_, histories| histories.strong_count() > 0);
        all.insert(testnet.to_owned(), Arc::downgrade(&histories));
        histories
    }

    fn of(&self, testnet: &str, pod: &str) -> Option<History> {
        let histories = self.0.lock().get(testnet)?.upgrade()?;
        histories.lock().get(pod).cloned()
    }
}

/// A task that copies the logs of a testnet's containers as they end. Dropping it discards the copies.
pub struct Recorder {
    _task: AbortOnDropHandle<()>,
}

impl Recorder {
    /// Starts to record as much of each node's log as a report can contain.
    pub fn start(cluster: &Cluster, testnet: &netsplit_spec::Testnet) -> Self {
        let most = netsplit_report::logs::share(netsplit_spec::node_names(testnet).len()) as usize;
        let ours = watcher::Config::default().labels(&format!("{TESTNET_LABEL}={}", testnet.name));
        // The watch retries. A user who may not watch pods still gets the logs that the kubelet has kept.
        let pods = watcher(cluster.pods(), ours).default_backoff().applied_objects().filter_map(|pod| {
            ready(pod.inspect_err(|error| tracing::debug!(%error, "cannot watch the pods")).ok())
        });
        let histories = cluster.recorded_logs.begin(&testnet.name);
        let task = tokio::spawn(record(cluster.clone(), pods.boxed(), histories, most));
        Self { _task: AbortOnDropHandle::new(task) }
    }
}

async fn record(cluster: Cluster, pods: impl Stream<Item = Pod>, histories: Arc<Histories>, most: usize) {
    let mut seen = HashMap::new();
    let mut ending = move |pod: Pod| {
        let status = node_container(&pod)?;
        let exit = last_exit(status).cloned();
        let is_deleted = pod.metadata.deletion_timestamp.is_some();
        if exit.is_none() && !is_deleted {
            return None;
        }
        let state = (pod.uid(), status.restart_count, exit, is_deleted);
        let is_new = seen.insert(pod.name_any(), state.clone()) != Some(state);
        is_new.then(|| (pod.name_any(), if is_deleted { Container::Stopping } else { Container::Current }))
    };
    let (cluster, histories) = (&cluster, &histories);
    let copy = |(pod, newest): (String, Container)| async move {
        for container in [Container::Previous, newest] {
            let (excerpt, read) = cluster.excerpt(&pod, container, most).await;
            histories.lock().entry(pod.clone()).or_default().add(excerpt, most);
            // Often only one of the two containers exists. The log is read again after the next restart.
            if let Err(error) = read {
                tracing::debug!(pod, ?container, %error, "cannot copy a log");
            }
        }
    };
    pods.filter_map(move |pod| ready(ending(pod))).for_each_concurrent(COPIED_AT_ONCE, copy).await;
}

impl Cluster {
    /// Returns at most `most` bytes from the end of a node's log, across its containers. If only earlier
    /// containers can be read, a last line says why the rest is missing.
    pub async fn end_of_log(&self, testnet: &str, node: &str, most: u64) -> Result<Vec<u8>> {
        let pod = pod_name(testnet, node);
        let most = usize::try_from(most).unwrap_or(usize::MAX);
        // In this order, a restart between the two requests does not skip a container.
        let (current, read) = self.excerpt(&pod, Container::Current, most).await;
        let mut excerpts = vec![current];
        if excerpts[0].text.len() < most {
            let (previous, read) = self.excerpt(&pod, Container::Previous, most).await;
            excerpts.push(previous);
            if let Err(error) = read {
                tracing::debug!(pod, %error, "there is no log of a previous container");
            }
        }
        let mut history = self.recorded_logs.of(testnet, &pod).unwrap_or_default();
        for excerpt in excerpts {
            history.add(excerpt, most);
        }
        let mut log = history.into_bytes();
        match read {
            Ok(()) => {}
            Err(error) if log.is_empty() => return Err(error),
            Err(error) => log.extend(format!("netsplit: later lines may be missing: {error:#}\n").bytes()),
        }
        log.drain(..log.len().saturating_sub(most));
        Ok(log)
    }

    /// Returns at most `most` bytes from the end of one container's log.
    pub async fn end_of_container(&self, pod: &str, container: Container, most: usize) -> Result<Vec<u8>> {
        let (excerpt, read) = self.excerpt(pod, container, most).await;
        read.map(|()| excerpt.text.into())
    }

    /// Reads the last `most` bytes of a container's log. After an error, the excerpt has what arrived before.
    async fn excerpt(&self, pod: &str, container: Container, most: usize) -> (Excerpt, Result<()>) {
        // The API server can select the end of a log only by lines.
        let mut lines = most / LINE_BYTES + 1;
        let follow = container == Container::Stopping;
        loop {
            let params = LogParams {
                container: Some(NODE_CONTAINER.to_owned()),
                previous: container == Container::Previous,
                follow,
                tail_lines: i64::try_from(lines).ok().filter(|_| !follow),
                timestamps: true,
                ..LogParams::default()
            };
            let mut excerpt = Excerpt::default();
            let read = async {
                let log = self.pods().log_stream(pod, &params).await;
                excerpt.read(log.map_err(|error| self.explain(error, "cannot read the log"))?, most).await
            };
            let read = timeout(READ_LIMIT, read).await.context("cannot read the log").flatten();
            // The kubelet counts a very long line as several, so slightly fewer lines prove nothing.
            let is_whole = follow || excerpt.lines <= lines / 2;
            if read.is_err() || is_whole || excerpt.text.len() >= most {
                return (excerpt, read);
            }
            lines = lines.saturating_mul(8);
        }
    }
}

#[cfg(test)]
mod tests;
