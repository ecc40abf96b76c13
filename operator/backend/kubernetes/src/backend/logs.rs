//! Follows the log of a node's container through the API server, and the log of each container that replaces
//! it.
//!
//! The kubelet rotates a log without notifying its readers, which may then lose lines. It serves only the
//! newest file, so a changed first line reveals a rotation.

use std::time::Duration;

use futures::{AsyncBufReadExt as _, AsyncReadExt as _};
use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use kube::{Api, api::LogParams};
use netsplit_backend::{LogAsks, LogSink};
use netsplit_host::error_chain;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::pods::{Incarnation, Pods};
use crate::config::NODE_CONTAINER;

/// The maximum size of one piece of a line. A longer line is passed on in several pieces.
const PIECE_BYTES: u64 = 64 << 10;
/// The number of bytes that are read to get the timestamp at the start of a line.
const STAMP_BYTES: i64 = 64;
/// The interval between checks for a rotation. The kubelet checks the sizes of logs at the same interval.
const ROTATION_EVERY: Duration = Duration::from_secs(10);
/// The time limit for an API call, and for the stream to reach the line that a call has returned.
const ANSWER_LIMIT: Duration = Duration::from_secs(6);
/// The time within which a container is reported as terminated after its stream has ended.
const ENDED_LIMIT: Duration = Duration::from_secs(5);
/// The time within which the kubelet ends a stream after its container has terminated. It checks once a second.
const STREAM_END_LIMIT: Duration = Duration::from_secs(2);
/// The silence after which clients and proxies may close a stream. The next stream resumes where that one
/// ended.
const IDLE: Duration = Duration::from_secs(50);
const REOPEN_PAUSE: Duration = Duration::from_millis(500);

/// The read position in one container's log. Lines are identified by the timestamps that the container
/// runtime gave them.
#[derive(Clone, Debug)]
struct ReadPosition {
    container: Incarnation,
    first: Option<Timestamp>,
    last: Option<Timestamp>,
}

struct Follower<'a> {
    api: Api<Pod>,
    pod: String,
    pods: watch::Receiver<Pods>,
    /// The read position, or `None` between two containers.
    place: watch::Sender<Option<ReadPosition>>,
    is_streaming: watch::Sender<bool>,
    sink: &'a dyn LogSink,
}

/// Passes the log of a pod's node to `sink` until `asks` is closed.
pub(super) async fn follow(
    api: Api<Pod>,
    pod: String,
    pods: watch::Receiver<Pods>,
    asks: LogAsks,
    sink: &dyn LogSink,
) {
    let follower = Follower {
        api,
        pod,
        pods,
        place: watch::Sender::new(None),
        is_streaming: watch::Sender::new(false),
        sink,
    };
    tokio::select! {
        None = follower.read_all() => sink.lost("its pod is no longer watched".to_owned()),
        () = follower.confirm(asks) => {}
    }
}

/// Returns the lines up to the time `last`, without their timestamps. Later lines arrive through the stream.
fn text_until(log: &[u8], last: Option<Timestamp>) -> Vec<u8> {
    let lines = log.split_inclusive(|byte| *byte == b'\n').filter_map(LogLine::of);
    lines.filter(|line| Some(line.stamp) <= last).flat_map(|line| line.text).copied().collect()
}

impl Follower<'_> {
    fn running(&self) -> Option<Incarnation> {
        self.pods.borrow().incarnation(&self.pod)
    }

    /// Reads the logs of one container after another. Returns only when the pods are no longer watched.
    async fn read_all(&self) -> Option<std::convert::Infallible> {
        let mut pods = self.pods.clone();
        pods.wait_for(|pods| pods.listed).await.ok()?;
        let mut place = None;
        let mut beginning = Vec::new();
        let mut is_partial = pods.borrow().has_earlier_container(&self.pod);
        if let Some(container) = self.running() {
            let ends = tokio::try_join!(self.stamp(None), self.stamp(Some(1)));
            let (first, last) = ends.unwrap_or_else(|why| {
                self.sink.lost(why);
                // Lines from before the run must not count.
                (None, Some(Timestamp::now()))
            });
            let wanted = self.sink.beginning_bytes();
            match self.read(None, wanted.into()).await {
                Ok(bytes) => {
                    is_partial |= bytes.len() >= wanted as usize;
                    beginning = text_until(&bytes, last);
                }
                Err(why) => self.sink.lost(why),
            }
            place = Some(ReadPosition { container, first, last });
        }
        self.sink
            .opened(place.as_ref().and_then(|place| place.last).map(|_| beginning.as_slice()), is_partial);
        loop {
            let before = place.as_ref().map(|place| place.container.clone());
            if let Some(place) = place {
                self.read_container(place).await;
            }
            let is_new =
                |pods: &Pods| pods.incarnation(&self.pod).is_some_and(|now| Some(&now) != before.as_ref());
            let container = pods.wait_for(is_new).await.ok()?.incarnation(&self.pod)?;
            if before.is_some_and(|before| !container.replaces(&before)) {
                self.sink.restarted();
            }
            place = Some(ReadPosition { container, first: None, last: None });
        }
    }

    /// Reads one container's log until the container has terminated.
    async fn read_container(&self, place: ReadPosition) {
        let container = place.container.clone();
        self.place.send_replace(Some(place));
        loop {
            let mut heard = Instant::now();
            self.is_streaming.send_replace(true);
            let ended = self.stream(&mut heard).await;
            self.is_streaming.send_replace(false);
            let is_idle = heard.elapsed() > IDLE;
            let mut pods = self.pods.clone();
            let is_gone = |pods: &Pods| pods.incarnation(&self.pod).as_ref() != Some(&container);
            let patience = if ended.is_ok() { ENDED_LIMIT } else { REOPEN_PAUSE };
            let has_ended = timeout(patience, async { pods.wait_for(is_gone).await.map(drop) }).await.is_ok();
            match ended {
                // The kubelet ends a stream after the last line of its container.
                Ok(()) if has_ended => {}
                _ if is_idle && !has_ended => {}
                Ok(()) => self.sink.lost("the stream of its log ended".to_owned()),
                Err(why) => self.sink.lost(why),
            }
            if has_ended {
                self.place.send_replace(None);
                return;
            }
        }
    }

    /// Passes on the lines after the last one that was read. `heard` is set to the time at which the newest
    /// line arrived.
    async fn stream(&self, heard: &mut Instant) -> Result<(), String> {
        let mut known = self.place.borrow().as_ref().and_then(|place| place.last);
        // The API accepts only whole seconds, and some clients round up, so the time is rounded down here.
        let since_time = known.and_then(|last| Timestamp::from_second(last.as_second()).ok());
        let params = LogParams { follow: true, since_time, ..params() };
        let stream = self.api.log_stream(&self.pod, &params).await.map_err(|error| unread(&error))?;
        let mut stream = std::pin::pin!(stream);
        let mut piece = Vec::new();
        let mut begins_line = true;
        loop {
            piece.clear();
            if (&mut stream)
                .take(PIECE_BYTES)
                .read_until(b'\n', &mut piece)
                .await
                .map_err(|error| unread(&error))?
                == 0
            {
                // Otherwise the first line of the next container would continue this one.
                if !begins_line && known.is_none() {
                    self.sink.text(b"\n");
                }
                return Ok(());
            }
            *heard = Instant::now();
            let mut text = piece.as_slice();
            let mut stamp = None;
            if std::mem::replace(&mut begins_line, piece.ends_with(b"\n")) {
                // The kubelet writes its own errors into the stream.
                let line = LogLine::of(text).ok_or_else(|| kubelet_error(text))?;
                known = known.filter(|known| line.stamp <= *known);
                text = line.text;
                stamp = Some(line.stamp);
            }
            if known.is_none() {
                self.sink.text(text);
                self.place.send_modify(|place| {
                    if let Some(place) = place {
                        place.first = place.first.or(stamp);
                        place.last = place.last.max(stamp);
                    }
                });
            }
        }
    }

    /// Returns the timestamp of the first line that the kubelet has kept, or of the first of the last
    /// `tail_lines` lines.
    async fn stamp(&self, tail_lines: Option<i64>) -> Result<Option<Timestamp>, String> {
        let bytes = self.read(tail_lines, STAMP_BYTES).await?;
        let said = || kubelet_error(&bytes);
        (!bytes.is_empty()).then(|| LogLine::of(&bytes).map(|line| line.stamp).ok_or_else(said)).transpose()
    }

    /// Returns up to `limit_bytes` from the beginning of the log, or of its last `tail_lines` lines.
    async fn read(&self, tail_lines: Option<i64>, limit_bytes: i64) -> Result<Vec<u8>, String> {
        let params = LogParams { tail_lines, limit_bytes: Some(limit_bytes), ..params() };
        let read = async {
            let stream = self.api.log_stream(&self.pod, &params).await.map_err(|error| unread(&error))?;
            let mut bytes = Vec::new();
            std::pin::pin!(stream).read_to_end(&mut bytes).await.map_err(|error| unread(&error))?;
            Ok(bytes)
        };
        timeout(ANSWER_LIMIT, read).await.map_err(|error| unread(&error))?
    }

    /// Completes each flush request, and checks for rotations in between.
    async fn confirm(&self, mut asks: LogAsks) {
        loop {
            tokio::select! {
                changed = asks.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let asked = *asks.borrow_and_update();
                    if let Err(why) = self.catch_up().await {
                        self.sink.lost(why);
                    }
                    self.sink.whole(asked);
                }
                // A failure here loses no line, since the check for the final flush request has to succeed.
                () = sleep(ROTATION_EVERY) => if let Err(why) = self.look_for_rotation().await {
                    tracing::debug!(pod = self.pod, why, "cannot tell whether a log was rotated");
                },
            }
        }
    }

    async fn catch_up(&self) -> Result<(), String> {
        let last = self.stamp(Some(1)).await?;
        let running = self.running();
        let has_it = |place: &Option<ReadPosition>| {
            place
                .as_ref()
                .is_some_and(|place| Some(&place.container) == running.as_ref() && place.last >= last)
        };
        let mut place = self.place.subscribe();
        let reached = timeout(ANSWER_LIMIT, async { place.wait_for(has_it).await.is_ok() }).await;
        if reached != Ok(true) {
            return Err("the stream of its log did not reach the last line".to_owned());
        }
        self.look_for_rotation().await
    }

    async fn look_for_rotation(&self) -> Result<(), String> {
        let Some(ReadPosition { container, first: Some(first), .. }) = self.place.borrow().clone() else {
            return Ok(());
        };
        if self.stamp(None).await? == Some(first) {
            return Ok(());
        }
        // The kubelet serves the log of a new container before the pod's status names that container. The old one's
        // stream ends in that case, and `read_container` decides whether it was complete.
        let mut is_streaming = self.is_streaming.subscribe();
        let goes_on = timeout(STREAM_END_LIMIT, async { is_streaming.wait_for(|is| !is).await.is_ok() });
        if goes_on.await.is_err() && self.running() == Some(container) {
            self.sink.lost("the kubelet rotated its log".to_owned());
        }
        Ok(())
    }
}

fn params() -> LogParams {
    LogParams { container: Some(NODE_CONTAINER.to_owned()), timestamps: true, ..LogParams::default() }
}

/// Describes an error that the kubelet has written in place of a log line.
fn kubelet_error(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let advice = if text.contains("fsnotify watcher: too many open files") {
        " (raise the sysctl `fs.inotify.max_user_instances` on the pod's machine)"
    } else {
        ""
    };
    format!("the kubelet said: {}{advice}", text.trim())
}

fn unread(error: &dyn std::error::Error) -> String {
    format!("its log could not be read: {}", error_chain(error))
}

/// A line of a pod's log that was requested with timestamps.
#[derive(Debug)]
pub struct LogLine<'a> {
    pub stamp: Timestamp,
    pub text: &'a [u8],
}

impl<'a> LogLine<'a> {
    /// Returns `None` for a line without a timestamp, which is an error message of the kubelet.
    pub fn of(line: &'a [u8]) -> Option<Self> {
        let end = line.iter().position(|byte| *byte == b' ')?;
        Some(Self { stamp: std::str::from_utf8(&line[..end]).ok()?.parse().ok()?, text: &line[end + 1..] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_inotify_instances_names_the_sysctl() {
        let said = kubelet_error(b"failed to create fsnotify watcher: too many open files");
        assert!(said.contains("fs.inotify.max_user_instances"), "{said}");
        assert_eq!(kubelet_error(b"no log\n"), "the kubelet said: no log");
    }
}
