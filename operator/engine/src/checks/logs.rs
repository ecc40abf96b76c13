//! Matches the nodes' logs against the patterns of `log` checks and of triggers while the logs arrive. Only
//! the unfinished last line of each log is buffered.

use std::{
    collections::{BTreeMap, HashSet},
    hash::BuildHasher as _,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result};
use netsplit_backend::{INCOMPLETE_LOG, LogSink, REMINDER, REPEATING_LOG, TAIL_RESTARTS};
use netsplit_plan::experiment::{Checked, LogLine, LogRead, Observed};
use netsplit_spec::{FaultKind, MAIN_PROCESS, NodeIndex, ValidExperiment, checks::ValidCheck};
use parking_lot::Mutex;
use regex::Regex;
use tokio::{sync::watch, task::JoinSet, time::Instant};

use super::shown;
use crate::{
    Session,
    log_text::{plain, split_tag},
    unix_ms,
};

/// The maximum length of a line. A longer line is matched in pieces, so a match that spans two pieces would
/// be missed.
const MAX_LINE: usize = 1 << 20;
/// How long the baseline waits for the logs.
const OPEN_LIMIT: Duration = Duration::from_secs(15);

/// How much of a log from before the run is read, to find notices and to recognize lines that are printed again.
const BEGINNING_BYTES: u32 = 256 << 10;
/// The same limit if these lines are also searched.
const FIRST_START_BYTES: u32 = 16 << 20;

const START_UNREAD: &str =
    "the log of its first start was rotated, is longer than 16 MiB, or is that of an earlier container";
const RESTARTED: &str = "its container was restarted";
const MUTE: &str = "it has never written to its standard output or error, where netsplit reads its log";

const REPEATED: &str =
    "a matching line may be an old one that `tail` has printed again: use `2>&1 | tee FILE`";
const SKIPPED: &str = "`tail` was restarted, and may have skipped lines: use `2>&1 | tee FILE`";
/// How many matching lines of one pattern are remembered, to recognize those that are printed again.
const MAX_KNOWN_LINES: usize = 1 << 16;

/// The logs that one run follows. Each log is read once, regardless of its number of patterns.
pub(super) struct Logs {
    nodes: BTreeMap<NodeIndex, Arc<Log>>,
    /// The id of the newest request to read every log up to its end.
    flush_request: watch::Sender<u64>,
    /// The id of the flush that each check requested when it became due.
    flush_id_by_check: BTreeMap<usize, u64>,
    began: Instant,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct Log(Mutex<Scan>);

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate fact about the log")]
struct Scan {
    patterns: Vec<Pattern>,
    unfinished: Vec<u8>,
    is_open: bool,
    /// Whether some of the lines from before the run were not read.
    lacks_beginning: bool,
    /// Whether the node has logged anything, before or during the run.
    has_logged: bool,
    has_own_line: bool,
    has_sidecar_line: bool,
    lost: Option<String>,
    restarted_at_ms: Option<u64>,
    replay: Replay,
    /// The id of the newest flush that this log has completed.
    flushed_up_to: u64,
}

/// Whether old lines may appear in a log again.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Replay {
    #[default]
    Never,
    /// The node's output passes through `tail`.
    Possible,
    /// `tail` may have been restarted since the log was opened.
    Announced,
}

/// The part of an experiment that a pattern belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    /// The expectation with this index.
    Check(usize),
    /// The trigger of the fault with this index.
    Fault(usize),
    /// The `halt.resumeLog` of the fault with this index.
    Resume(usize),
}

impl Reader {
    fn forbids_lines(self, valid: &ValidExperiment) -> bool {
        super::of(valid).any(|(index, check)| {
            self == Self::Check(index) && matches!(check, ValidCheck::Log(wanted) if wanted.seen.is_none())
        })
    }
}

struct Pattern {
    reader: Reader,
    regex: Regex,
    /// Whether the lines from before the run count, because they are forbidden and the run has created the testnet.
    covers_first_start: bool,
    /// The only processes whose lines count, if the line has to come from a new version.
    processes: Option<HashSet<String>>,
    /// The processes that have logged a matching line.
    matched_by: HashSet<String>,
    first: Option<LogLine>,
    last: Option<LogLine>,
    /// The hashes of the lines that have matched, including those at the beginning of the log, before the
    /// run.
    known_lines: HashSet<u64>,
    /// Whether a line that is not in `known_lines` counts even after a restart of `tail`. It does not if the
    /// run has missed earlier lines, or if the line has to be from after a fault: `tail` may have been stopped
    /// before it had printed the previous process's last lines.
    can_date_lines: bool,
    /// Whether a matching line was ignored because it may have been an old one.
    has_doubtful_line: bool,
}

impl Logs {
    pub fn follow(session: &Arc<Session>, valid: &ValidExperiment) -> Result<Self> {
        let mut nodes: BTreeMap<NodeIndex, Arc<Log>> = BTreeMap::new();
        let mut add = |reader: Reader, pattern: &str, of: &[NodeIndex], after: Option<usize>| {
            let can_date_lines = after.is_none() && matches!(reader, Reader::Check(_));
            let covers_first_start = valid.begins_with_testnet && reader.forbids_lines(valid);
            let regex = Regex::new(pattern).context("a `log` pattern is not a valid regular expression")?;
            for node in of {
                let processes = match after.map(|fault| &valid.faults[fault].kind) {
                    Some(FaultKind::Upgrade { upgrade, process, .. }) if upgrade.contains(node) => {
                        process.clone().map(|only| HashSet::from([only]))
                    }
                    _ => None,
                };
                let pattern = Pattern {
                    covers_first_start,
                    processes,
                    can_date_lines,
                    ..Pattern::new(reader, regex.clone())
                };
                nodes.entry(*node).or_default().0.lock().patterns.push(pattern);
            }
            anyhow::Ok(())
        };
        for (check, wanted) in super::of(valid) {
            let ValidCheck::Log(wanted) = wanted else { continue };
            add(Reader::Check(check), &wanted.pattern, &wanted.of, wanted.seen.and_then(|seen| seen.after))?;
        }
        for (index, fault) in valid.faults.iter().enumerate() {
            let Some(line) = &fault.line else { continue };
            add(Reader::Fault(index), &line.pattern, &line.of, None)?;
            if let Some(pattern) = &line.resume_pattern {
                add(Reader::Resume(index), pattern, &line.of, None)?;
            }
        }
        let flush_request = watch::Sender::new(0);
        let mut tasks = JoinSet::new();
        for (node, log) in &nodes {
            let backend = Arc::clone(&session.backend);
            let name = valid.nodes[*node].clone();
            let flush_requests = flush_request.subscribe();
            let log = Arc::clone(log);
            tasks.spawn(async move {
                if let Err(error) = backend.follow_log(&name, flush_requests, log.as_ref()).await {
                    log.lost(format!("{:#}", anyhow::Error::from(error)));
                }
            });
        }
        Ok(Self {
            nodes,
            flush_request,
            flush_id_by_check: BTreeMap::new(),
            began: Instant::now(),
            _tasks: tasks,
        })
    }

    /// Returns whether any log is still being opened. A log that takes longer than `OPEN_LIMIT` is marked as
    /// lost.
    pub fn are_opening(&self) -> bool {
        let is_opening = |log: &&Arc<Log>| {
            let scan = log.0.lock();
            !scan.is_open && scan.lost.is_none()
        };
        let mut opening = self.nodes.values().filter(is_opening);
        if self.began.elapsed() > OPEN_LIMIT {
            opening.by_ref().for_each(|log| log.lost(format!("its log did not open within {OPEN_LIMIT:?}")));
        }
        opening.next().is_some()
    }

    /// Returns the current state of each log that this check reads.
    pub fn read(&mut self, check: usize, is_due: bool) -> Vec<Checked> {
        if is_due && !self.flush_id_by_check.contains_key(&check) {
            self.flush_request.send_modify(|id| *id += 1);
            self.flush_id_by_check.insert(check, *self.flush_request.borrow());
        }
        let flush_id = self.flush_id_by_check.get(&check).copied();
        self.reads(Reader::Check(check), flush_id).into_iter().map(Checked::Log).collect()
    }

    /// Adds the current state of the logs in which faults wait for a line.
    pub fn read_for_faults(&self, valid: &ValidExperiment, observed: &mut Observed) {
        for (index, _) in valid.faults.iter().enumerate().filter(|(_, fault)| fault.line.is_some()) {
            observed.trigger_logs.insert(index, self.reads(Reader::Fault(index), None));
            if let Some(read) = self.reads(Reader::Resume(index), None).pop() {
                observed.resume_logs.insert(index, read);
            }
        }
    }

    fn reads(&self, reader: Reader, flush_id: Option<u64>) -> Vec<LogRead> {
        let read = |(node, log): (&NodeIndex, &Arc<Log>)| {
            let scan = log.0.lock();
            let pattern = scan.patterns.iter().find(|pattern| pattern.reader == reader)?;
            let is_whole = flush_id.is_some_and(|id| scan.flushed_up_to >= id);
            // A node that writes its log to a file of its own would pass every `never`.
            let is_mute = is_whole && scan.is_mute();
            // A halt only needs the lines up to the first exit.
            let has_gap = scan.restarted_at_ms.is_some() && matches!(reader, Reader::Check(_));
            let doubt = has_gap.then_some(RESTARTED).or(is_mute.then_some(MUTE)).or(pattern.doubt(&scan));
            Some(LogRead {
                node: *node,
                first: pattern.first.clone(),
                last: pattern.last.clone(),
                matched_by: pattern.matched_by.iter().cloned().collect(),
                lost: scan.lost.clone().or(doubt.map(str::to_owned)),
                restarted_at_ms: scan.restarted_at_ms,
                is_whole,
            })
        };
        self.nodes.iter().filter_map(read).collect()
    }
}

impl LogSink for Log {
    fn beginning_bytes(&self) -> u32 {
        if self.0.lock().covers_first_start() { FIRST_START_BYTES } else { BEGINNING_BYTES }
    }

    fn opened(&self, beginning: Option<&[u8]>, is_partial: bool) {
        let mut scan = self.0.lock();
        scan.is_open = true;
        scan.has_logged = beginning.is_some();
        // The node's own lines may be in the part that is not read.
        scan.has_own_line = is_partial;
        scan.lacks_beginning = is_partial;
        let mut beginning = beginning.unwrap_or_default();
        // A forbidden line may be only half written yet.
        if scan.covers_first_start() && !is_partial {
            let end = beginning.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
            scan.unfinished = beginning[end..].to_vec();
            beginning = &beginning[..end];
        }
        for (_, line) in scan.take_lines(&plain(beginning.strip_suffix(b"\n").unwrap_or(beginning))) {
            for pattern in scan.patterns.iter_mut().filter(|pattern| pattern.regex.is_match(line)) {
                pattern.remember(line);
                if pattern.covers_first_start && !beginning.is_empty() {
                    pattern.first.get_or_insert_with(|| LogLine { at_ms: 0, text: shown(line.as_bytes()) });
                }
            }
        }
        // What an earlier restart has printed is already in the log.
        scan.replay = scan.replay.min(Replay::Possible);
        if is_partial {
            scan.note_unread_lines();
        }
    }

    fn text(&self, bytes: &[u8]) {
        let mut scan = self.0.lock();
        let mut unfinished = std::mem::take(&mut scan.unfinished);
        scan.has_logged = true;
        unfinished.extend_from_slice(bytes);
        if let Some(after) = bytes.iter().rev().position(|byte| *byte == b'\n') {
            let end = unfinished.len() - after;
            scan.match_lines(&unfinished[..end - 1]);
            unfinished.drain(..end);
        }
        if unfinished.len() > MAX_LINE {
            scan.match_lines(&std::mem::take(&mut unfinished));
            scan.lost.get_or_insert_with(|| format!("a line is longer than {} MiB", MAX_LINE >> 20));
        }
        scan.unfinished = unfinished;
    }

    fn lost(&self, why: String) {
        let mut scan = self.0.lock();
        scan.lost.get_or_insert(why);
        scan.note_unread_lines();
    }

    fn restarted(&self) {
        let mut scan = self.0.lock();
        scan.restarted_at_ms = Some(unix_ms());
        scan.note_unread_lines();
    }

    fn whole(&self, number: u64) {
        let mut scan = self.0.lock();
        // A node's last output may not end with a newline.
        if std::mem::replace(&mut scan.flushed_up_to, number) < number && !scan.unfinished.is_empty() {
            let unfinished = scan.unfinished.clone();
            scan.match_lines(&unfinished);
        }
    }
}

impl Scan {
    fn covers_first_start(&self) -> bool {
        self.patterns.iter().any(|pattern| pattern.covers_first_start)
    }

    /// Records that the node has logged lines which this run has not read.
    fn note_unread_lines(&mut self) {
        for pattern in &mut self.patterns {
            pattern.can_date_lines = false;
        }
    }

    /// Records the launcher's notice about this log, if the line ends with one. Returns the part of the line
    /// that the node wrote.
    fn take_notice<'a>(&mut self, line: &'a str) -> &'a str {
        if let Some((own, what)) = line.split_once(INCOMPLETE_LOG) {
            let advice = "let the node write its output directly, or through `2>&1 | tee FILE`";
            self.lost.get_or_insert_with(|| format!("{}: {advice}", what.trim_end_matches(REMINDER)));
            own
        } else if let Some((own, what)) = line.split_once(REPEATING_LOG) {
            let is_restart = what == TAIL_RESTARTS;
            // Both kinds follow a first notice. If that is missing, the log was rotated or replaced.
            if self.replay == Replay::Never && (is_restart || what.ends_with(REMINDER)) {
                self.note_unread_lines();
            }
            self.replay = self.replay.max(if is_restart { Replay::Announced } else { Replay::Possible });
            own
        } else {
            line
        }
    }

    /// Splits text into lines, each with the name of its process and without netsplit's additions. A lone
    /// carriage return also ends a line, as it does in a progress bar.
    fn take_lines<'a>(&mut self, text: &'a str) -> Vec<(&'a str, &'a str)> {
        let mut lines = Vec::new();
        for (sidecar, line) in text.split('\n').map(split_tag) {
            self.has_sidecar_line |= sidecar.is_some();
            self.has_own_line |= sidecar.is_none() && !line.is_empty() && !line.starts_with("netsplit: ");
            let parts = line.strip_suffix('\r').unwrap_or(line).split('\r');
            lines.extend(parts.map(|part| (sidecar.unwrap_or(MAIN_PROCESS), self.take_notice(part))));
        }
        lines
    }

    /// Returns whether the node's own process has never written to the log. A sidecar's `tail` may do it instead.
    fn is_mute(&self) -> bool {
        !self.has_logged || (self.has_sidecar_line && !self.has_own_line && self.replay == Replay::Never)
    }

    /// Matches complete lines against all patterns. `text` does not include the final newline.
    fn match_lines(&mut self, text: &[u8]) {
        let text = plain(text);
        let lines = self.take_lines(&text);
        for index in 0..self.patterns.len() {
            // Only a process that has halted can show that it has resumed.
            if let Reader::Resume(fault) = self.patterns[index].reader {
                let halt = self.patterns.iter().find(|pattern| pattern.reader == Reader::Fault(fault));
                let halted = halt.map_or_default(|halt| halt.matched_by.clone());
                self.patterns[index].processes = Some(halted);
            }
            self.patterns[index].match_lines(&lines, self.replay);
        }
    }
}

impl Pattern {
    fn new(reader: Reader, regex: Regex) -> Self {
        Self {
            reader,
            regex,
            covers_first_start: false,
            processes: None,
            matched_by: HashSet::new(),
            first: None,
            last: None,
            known_lines: HashSet::new(),
            can_date_lines: true,
            has_doubtful_line: false,
        }
    }

    fn match_lines(&mut self, lines: &[(&str, &str)], replay: Replay) {
        let timed = |line: &str| LogLine { at_ms: unix_ms(), text: shown(line.as_bytes()) };
        let mut last = None;
        for &(process, line) in lines {
            if self.processes.as_ref().is_some_and(|only| !only.contains(process))
                || !self.regex.is_match(line)
            {
                continue;
            }
            let is_unknown = self.remember(line);
            let is_new = match replay {
                Replay::Never => true,
                Replay::Possible => is_unknown,
                Replay::Announced => is_unknown && self.can_date_lines,
            };
            if is_new {
                self.first.get_or_insert_with(|| timed(line));
                self.matched_by.insert(process.to_owned());
                last = Some(line);
            } else {
                self.has_doubtful_line = true;
            }
        }
        if let Some(line) = last {
            self.last = Some(timed(line));
        }
    }

    /// Returns why the absence of a line that matches this pattern proves nothing, if that is so.
    fn doubt(&self, scan: &Scan) -> Option<&'static str> {
        let of_tail = self
            .has_doubtful_line
            .then_some(REPEATED)
            .or((scan.replay == Replay::Announced).then_some(SKIPPED));
        of_tail.or((self.covers_first_start && scan.lacks_beginning).then_some(START_UNREAD))
    }

    /// Remembers a line, and returns whether it was unknown.
    fn remember(&mut self, line: &str) -> bool {
        if self.known_lines.len() >= MAX_KNOWN_LINES {
            self.known_lines.clear();
            self.can_date_lines = false;
        }
        let hash = self.known_lines.hasher().hash_one(line);
        self.known_lines.insert(hash)
    }
}

#[cfg(test)]
mod tests;
