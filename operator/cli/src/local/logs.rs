//! Reads a node's log file. This also works for a testnet that has stopped but has not been removed.

use std::{
    collections::VecDeque,
    fs::File,
    io::{self, BufRead as _, BufReader, ErrorKind, Seek as _, SeekFrom},
    path::Path,
    sync::LazyLock,
    time::Duration,
};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, stream};
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use netsplit_engine::log_text::{split_tag, without_colours};
use netsplit_host::paths::{self, TestnetDir};

use super::launch;
use crate::targets::{LogEntry, Logged, Updates};

/// How often a followed log is polled. The file is local, so polling is cheap.
const POLL: Duration = Duration::from_millis(200);
/// How much of a log's end is searched first for its last lines.
const FIRST_WINDOW: u64 = 64 << 10;
/// A line's timestamp begins within this many bytes, as in `ERROR [01-31|12:00:00.500]`.
const LONGEST_LEVEL: usize = 8;

static THIS_YEAR: LazyLock<i16> = LazyLock::new(|| Offset::UTC.to_datetime(Timestamp::now()).year());

pub fn logged(dir: &TestnetDir) -> Result<Logged> {
    let entries = match std::fs::read_dir(dir.nodes()) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Logged::default()),
        entries => entries.map_err(|error| paths::not_ours(&dir.nodes(), error))?,
    };
    let mut nodes: Vec<String> =
        entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
    nodes.retain(|node| dir.node_log(node).exists());
    nodes.sort();
    Ok(Logged { nodes, spec: launch::kept_spec(dir).ok() })
}

pub fn read(testnet: &str, node: &str, lines: Option<usize>) -> Updates<LogEntry> {
    let log = TestnetDir::of(testnet).and_then(|dir| Log::open(&dir, node, lines));
    stream::try_unfold(log, |log| async move {
        let mut log = log?;
        let entry = log.next().await.context("cannot read the log")?;
        anyhow::Ok(Some((entry, Ok(log))))
    })
    .boxed()
}

struct Log {
    /// The buffered last lines, if only those were requested.
    tail: VecDeque<LogEntry>,
    /// The rotated file, until it has been read to its end.
    before: Option<BufReader<File>>,
    file: BufReader<File>,
    /// The latest timestamp so far. A line without a timestamp, such as a line of a backtrace, gets this one.
    at: Timestamp,
    is_up_to_date: bool,
}

impl Log {
    fn open(dir: &TestnetDir, node: &str, lines: Option<usize>) -> Result<Self> {
        let open = |path: &Path| {
            File::open(path).map(BufReader::new).with_context(|| format!("cannot open {}", path.display()))
        };
        let before = dir.node_log_before(node);
        let mut log = Self {
            tail: VecDeque::new(),
            before: before.exists().then(|| open(&before)).transpose()?,
            file: open(&dir.node_log(node))?,
            at: Timestamp::MIN,
            is_up_to_date: false,
        };
        if let Some(count) = lines {
            log.read_last(count).context("cannot read the log")?;
            log.tail.push_back(LogEntry::UpToDate);
            log.is_up_to_date = true;
        }
        Ok(log)
    }

    /// Reads ever more of the log's end until that has enough lines, so the work does not depend on the log's size.
    fn read_last(&mut self, count: usize) -> io::Result<()> {
        let before = self.before.take().map(BufReader::into_inner);
        let length = |file: &File| file.metadata().map(|found| found.len());
        let before_length = before.as_ref().map_or(Ok(0), length)?;
        let mut window = FIRST_WINDOW;
        loop {
            let from = (before_length + length(self.file.get_ref())?).saturating_sub(window);
            self.file.seek(SeekFrom::Start(from.saturating_sub(before_length)))?;
            self.before = before.as_ref().map(File::try_clone).transpose()?.map(BufReader::new);
            if let Some(before) = &mut self.before {
                before.seek(SeekFrom::Start(from))?;
            }
            (self.tail, self.at) = (VecDeque::new(), Timestamp::MIN);
            let mut read = 0;
            while let Some(line) = self.line()? {
                read += 1;
                self.tail.push_back(line);
                self.tail.drain(..self.tail.len().saturating_sub(count));
            }
            // The first line of a window may be only the end of one.
            if from == 0 || read > count {
                return Ok(());
            }
            window *= 4;
        }
    }

    async fn next(&mut self) -> io::Result<LogEntry> {
        if let Some(entry) = self.tail.pop_front() {
            return Ok(entry);
        }
        loop {
            if let Some(line) = self.line()? {
                return Ok(line);
            }
            if !self.is_up_to_date {
                self.is_up_to_date = true;
                return Ok(LogEntry::UpToDate);
            }
            tokio::time::sleep(POLL).await;
            // After a rotation the log starts at zero again.
            if self.file.stream_position()? > self.file.get_ref().metadata()?.len() {
                self.file.rewind()?;
            }
        }
    }

    fn line(&mut self) -> io::Result<Option<LogEntry>> {
        let mut bytes = Vec::new();
        if let Some(before) = &mut self.before
            && before.read_until(b'\n', &mut bytes)? == 0
        {
            self.before = None;
        }
        if bytes.is_empty() && self.file.read_until(b'\n', &mut bytes)? == 0 {
            return Ok(None);
        }
        let text = String::from_utf8_lossy(&bytes).trim_end_matches(['\n', '\r']).to_owned();
        self.at = self.at.max(time(&text).unwrap_or(Timestamp::MIN));
        Ok(Some(LogEntry::Line { at: self.at, text }))
    }
}

/// Parses the timestamp at the start of a line, which may follow a level or a bracket. If it has no time zone, all
/// nodes of a testnet still use the same one.
fn time(line: &str) -> Option<Timestamp> {
    let line = without_colours(split_tag(line).1);
    let start = line.bytes().take(LONGEST_LEVEL).position(|byte| byte.is_ascii_digit())?;
    let mut words = line[start..].split([' ', '|', ']']);
    let date = words.next()?;
    if let Ok(whole) = date.parse() {
        return Some(whole);
    }
    // geth leaves out the year.
    let year = if date.len() == "01-31".len() { format!("{}-", *THIS_YEAR) } else { String::new() };
    let local: DateTime = format!("{year}{date}T{}", words.next()?).parse().ok()?;
    Offset::UTC.to_timestamp(local).ok()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn the_times_of_cometbft_geth_prysm_and_btcd_are_read() {
        let year = *THIS_YEAR;
        for line in [
            format!("{year}-01-31T12:00:00.5Z INFO a"),
            format!("I[{year}-01-31|12:00:00.500] a"),
            "INFO [01-31|12:00:00.500] a".to_owned(),
            format!("[{year}-01-31 12:00:00.50]  INFO a"),
            format!("{year}-01-31 12:00:00.500 [INF] a"),
        ] {
            assert_eq!(time(&line), Some(format!("{year}-01-31T12:00:00.5Z").parse().unwrap()), "{line}");
        }
        assert_eq!(time("   12: main at 12:00:00"), None);
    }

    #[test]
    fn the_last_lines_are_whole_wherever_they_begin() {
        let lines: Vec<String> = (0..300).map(|n| format!("{n} {}", "x".repeat(999))).collect();
        let file = |lines: &[String]| {
            let mut file = tempfile::tempfile().unwrap();
            writeln!(file, "{}", lines.join("\n")).unwrap();
            BufReader::new(file)
        };
        for count in [0, 1, 65, 66, 100, 101, 299, 300, 400] {
            let (before, file) = (Some(file(&lines[..200])), file(&lines[200..]));
            let mut log =
                Log { tail: VecDeque::new(), before, file, at: Timestamp::MIN, is_up_to_date: false };
            log.read_last(count).unwrap();
            let text = |entry| if let LogEntry::Line { text, .. } = entry { text } else { unreachable!() };
            assert!(
                log.tail
                    .into_iter()
                    .map(text)
                    .eq(lines.iter().skip(300_usize.saturating_sub(count)).cloned()),
                "{count}"
            );
        }
    }
}
