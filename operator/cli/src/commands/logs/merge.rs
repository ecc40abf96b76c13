//! Merges several logs by timestamp. The lines of each log keep their order.

use std::{cmp::Reverse, collections::BinaryHeap, pin::pin, time::Duration};

use anyhow::Result;
use futures::{Stream, StreamExt as _, future::join_all, stream::select_all};
use jiff::Timestamp;
use tokio::time::{Instant, interval};

use crate::targets::{LogEntry, Updates};

/// How long a new line is buffered, so that earlier lines from other logs can be printed before it.
const REORDER_DELAY: Duration = Duration::from_millis(500);
const RELEASE_EVERY: Duration = Duration::from_millis(100);
/// The maximum number of buffered lines. When it is reached, all of them are released immediately.
const MAX_BUFFERED: usize = 10_000;

/// The receiver of the merged lines. Logs are identified by their index.
pub trait Sink {
    /// Registers the log of a new node, which gets the next index.
    fn add(&mut self, node: String);
    fn line(&mut self, log: usize, line: &str) -> Result<()>;
    /// Reports that a log ended with an error.
    fn failure(&mut self, log: usize, error: anyhow::Error) -> Result<()>;
    fn flush(&mut self) -> Result<()>;
}

/// The log of a node that has joined.
pub struct Added {
    pub node: String,
    pub log: Updates<LogEntry>,
}

/// A log line. The derived ordering compares the fields in the order of their declaration.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Line {
    at: Timestamp,
    log: usize,
    text: String,
}

struct BufferedLine {
    line: Line,
    since: Instant,
}

pub struct Merge {
    /// The logs. An entry is `None` once its log has ended.
    logs: Vec<Option<Updates<LogEntry>>>,
}

impl Merge {
    pub fn new(logs: Vec<Updates<LogEntry>>) -> Self {
        Self { logs: logs.into_iter().map(Some).collect() }
    }

    /// Merges the lines that were already written, in exact order. Keeps only one line of each log in memory.
    pub async fn past(&mut self, sink: &mut impl Sink) -> Result<()> {
        let mut next = BinaryHeap::new();
        // Read the first lines concurrently, because each read may be a request to a cluster.
        let first = join_all(self.logs.iter_mut().map(read)).await;
        for (log, entry) in first.into_iter().enumerate() {
            next.extend(self.take(log, entry, sink)?.map(Reverse));
        }
        while let Some(Reverse(Line { log, text, .. })) = next.pop() {
            sink.line(log, &text)?;
            let entry = read(&mut self.logs[log]).await;
            next.extend(self.take(log, entry, sink)?.map(Reverse));
        }
        Ok(())
    }

    fn take(
        &mut self,
        log: usize,
        entry: Option<Result<LogEntry>>,
        sink: &mut impl Sink,
    ) -> Result<Option<Line>> {
        match entry {
            Some(Ok(LogEntry::Line { at, text })) => return Ok(Some(Line { at, log, text })),
            Some(Ok(LogEntry::UpToDate)) => return Ok(None),
            Some(Err(error)) => sink.failure(log, error)?,
            None => {}
        }
        self.logs[log] = None;
        Ok(None)
    }

    /// Merges new lines until `end` completes or all logs have ended. A line that arrives more than
    /// [`REORDER_DELAY`] late may be out of order.
    pub async fn follow(
        self,
        sink: &mut impl Sink,
        added: impl Stream<Item = Added>,
        end: impl Future,
    ) -> Result<()> {
        let numbered = |(index, log): (usize, Updates<LogEntry>)| log.map(move |entry| (index, entry));
        let mut count = self.logs.len();
        let open = self.logs.into_iter().enumerate().filter_map(|(index, log)| Some((index, log?)));
        let mut entries = select_all(open.map(numbered));
        let mut added = pin!(added.fuse());
        let mut end = pin!(end);
        let mut ticks = interval(RELEASE_EVERY);
        let mut buffered = Vec::new();
        loop {
            tokio::select! {
                entry = entries.next() => match entry {
                    Some((log, Ok(LogEntry::Line { at, text }))) => {
                        buffered.push(BufferedLine { line: Line { at, log, text }, since: Instant::now() });
                        if buffered.len() >= MAX_BUFFERED {
                            release(&mut buffered, Duration::ZERO, sink)?;
                        }
                    }
                    Some((_, Ok(LogEntry::UpToDate))) => {}
                    Some((log, Err(error))) => {
                        release(&mut buffered, Duration::ZERO, sink)?;
                        sink.failure(log, error)?;
                    }
                    None => break,
                },
                Some(Added { node, log }) = added.next() => {
                    sink.add(node);
                    entries.push(numbered((count, log)));
                    count += 1;
                }
                _ = ticks.tick() => release(&mut buffered, REORDER_DELAY, sink)?,
                _ = &mut end => break,
            }
        }
        release(&mut buffered, Duration::ZERO, sink)
    }
}

async fn read(log: &mut Option<Updates<LogEntry>>) -> Option<Result<LogEntry>> {
    log.as_mut()?.next().await
}

/// Passes to the sink the lines that have been buffered for at least `waited`, and all lines with earlier
/// timestamps.
fn release(buffered: &mut Vec<BufferedLine>, waited: Duration, sink: &mut impl Sink) -> Result<()> {
    // The sort is stable, so lines of one log with the same timestamp keep their order.
    buffered.sort_by_key(|one| (one.line.at, one.line.log));
    let due = buffered.iter().rposition(|one| one.since.elapsed() >= waited).map_or(0, |last| last + 1);
    for BufferedLine { line, .. } in buffered.drain(..due) {
        sink.line(line.log, &line.text)?;
    }
    sink.flush()
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use tokio::time::sleep;

    use super::*;

    impl Sink for Vec<String> {
        fn add(&mut self, _: String) {}

        fn line(&mut self, _: usize, line: &str) -> Result<()> {
            self.push(line.to_owned());
            Ok(())
        }

        fn failure(&mut self, log: usize, error: anyhow::Error) -> Result<()> {
            self.push(format!("log {log}: {error}"));
            Ok(())
        }

        fn flush(&mut self) -> Result<()> {
            Ok(())
        }
    }

    fn line(second: i64) -> LogEntry {
        LogEntry::Line { at: Timestamp::from_second(second).unwrap(), text: second.to_string() }
    }

    /// Returns a log that contains a line with the timestamp `past`, gains a line with the timestamp `added`
    /// after `delay`, and then stays open.
    fn log(past: i64, delay: Duration, added: i64) -> Updates<LogEntry> {
        let added = stream::once(async move {
            sleep(delay).await;
            line(added)
        });
        stream::iter([line(past), LogEntry::UpToDate]).chain(added).chain(stream::pending()).map(Ok).boxed()
    }

    #[tokio::test(start_paused = true)]
    async fn late_lines_are_put_in_order_and_a_broken_log_stops_no_other() {
        let broken = stream::iter([Err(anyhow::anyhow!("gone"))]).boxed();
        let logs = vec![
            log(2, Duration::ZERO, 4),
            log(1, REORDER_DELAY / 2, 3),
            broken,
            log(0, REORDER_DELAY * 2, 0),
        ];
        let mut merge = Merge::new(logs);
        let mut printed = Vec::new();
        merge.past(&mut printed).await.unwrap();
        assert_eq!(printed, ["log 2: gone", "0", "1", "2"]);
        printed.clear();
        merge.follow(&mut printed, stream::empty(), sleep(REORDER_DELAY * 5 / 2)).await.unwrap();
        assert_eq!(printed, ["3", "4", "0"], "no line waits for ever, and the end loses none");
    }
}
