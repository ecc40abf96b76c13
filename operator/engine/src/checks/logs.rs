//! Matches the nodes' logs against the patterns of `log`, as they arrive. Of a log only its unfinished line is kept.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, Result};
use netsplit_backend::{INCOMPLETE_LOG_NOTICE, LogSink};
use netsplit_plan::experiment::{Checked, LogLine, LogRead};
use netsplit_spec::{NodeIndex, ValidExperiment, checks::ValidCheck};
use regex::bytes::Regex;
use tokio::{sync::watch, task::JoinSet, time::Instant};

use super::shown;
use crate::{Session, unix_ms};

/// A longer line is matched in pieces, and a match across two of them would be lost.
const MAX_LINE: usize = 1 << 20;
/// How long the baseline waits for the logs.
const OPEN_LIMIT: Duration = Duration::from_secs(15);

const MUTE: &str = "it has never written to its standard output or error, which are its log";

/// Colours stand between the words of many logs, where a user does not see them.
static COLOURS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\x1b(\[[0-9;:?]*[A-Za-z]|\(B)").expect("it is a pattern"));

static NOTICE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(&format!("{}(.*)", regex::escape(INCOMPLETE_LOG_NOTICE))).expect("it is a pattern")
});

/// All that one run follows; each once, whatever the number of its patterns.
pub(super) struct Logs {
    nodes: BTreeMap<NodeIndex, Arc<Log>>,
    ask: watch::Sender<u64>,
    /// By check, the number that was asked when it became due.
    asked: BTreeMap<usize, u64>,
    began: Instant,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct Log(Mutex<Scan>);

#[derive(Default)]
struct Scan {
    patterns: Vec<Pattern>,
    unfinished: Vec<u8>,
    is_open: bool,
    /// Also before the run.
    has_logged: bool,
    lost: Option<String>,
    whole: u64,
}

struct Pattern {
    /// The place of its check among the expectations.
    check: usize,
    regex: Regex,
    first: Option<LogLine>,
    last: Option<LogLine>,
}

impl Logs {
    pub fn follow(session: &Arc<Session>, valid: &ValidExperiment) -> Result<Self> {
        let mut nodes: BTreeMap<NodeIndex, Arc<Log>> = BTreeMap::new();
        for (check, wanted) in super::of(valid) {
            let ValidCheck::Log(wanted) = wanted else { continue };
            let regex = Regex::new(&wanted.pattern).context("a pattern of `log` is wrong")?;
            for node in &wanted.of {
                let pattern = Pattern { check, regex: regex.clone(), first: None, last: None };
                nodes.entry(*node).or_default().scan().patterns.push(pattern);
            }
        }
        let ask = watch::Sender::new(0);
        let mut tasks = JoinSet::new();
        for (node, log) in &nodes {
            let backend = Arc::clone(&session.backend);
            let name = valid.nodes[*node].clone();
            let asks = ask.subscribe();
            let log = Arc::clone(log);
            tasks.spawn(async move {
                if let Err(error) = backend.follow_log(&name, asks, log.as_ref()).await {
                    log.lost(format!("{:#}", anyhow::Error::from(error)));
                }
            });
        }
        Ok(Self { nodes, ask, asked: BTreeMap::new(), began: Instant::now(), _tasks: tasks })
    }

    /// Whether a log is neither open nor given up.
    pub fn are_opening(&self) -> bool {
        let is_opening = |log: &&Arc<Log>| {
            let scan = log.scan();
            !scan.is_open && scan.lost.is_none()
        };
        let mut opening = self.nodes.values().filter(is_opening);
        if self.began.elapsed() > OPEN_LIMIT {
            opening.by_ref().for_each(|log| log.lost(format!("its log was not open within {OPEN_LIMIT:?}")));
        }
        opening.next().is_some()
    }

    /// How the logs of one check stand.
    pub fn read(&mut self, check: usize, is_due: bool) -> Vec<Checked> {
        if is_due && !self.asked.contains_key(&check) {
            self.ask.send_modify(|number| *number += 1);
            self.asked.insert(check, *self.ask.borrow());
        }
        let read = |(node, log): (&NodeIndex, &Arc<Log>)| {
            let scan = log.scan();
            let pattern = scan.patterns.iter().find(|pattern| pattern.check == check)?;
            let is_whole = self.asked.get(&check).is_some_and(|asked| scan.whole >= *asked);
            // One that logs into a file of its own would pass every `never`.
            let is_mute = is_whole && !scan.has_logged;
            Some(Checked::Log(LogRead {
                node: *node,
                first: pattern.first.clone(),
                last: pattern.last.clone(),
                lost: scan.lost.clone().or_else(|| is_mute.then(|| MUTE.to_owned())),
                is_whole,
            }))
        };
        self.nodes.iter().filter_map(read).collect()
    }
}

impl Log {
    fn scan(&self) -> MutexGuard<'_, Scan> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LogSink for Log {
    fn opened(&self, beginning: Option<&[u8]>) {
        let mut scan = self.scan();
        scan.is_open = true;
        scan.has_logged = beginning.is_some();
        note_redirection(&mut scan.lost, beginning.unwrap_or_default());
    }

    fn text(&self, bytes: &[u8]) {
        let Scan { patterns, unfinished, lost, has_logged, .. } = &mut *self.scan();
        *has_logged = true;
        unfinished.extend_from_slice(bytes);
        if let Some(after) = bytes.iter().rev().position(|byte| *byte == b'\n') {
            let end = unfinished.len() - after;
            note_redirection(lost, &unfinished[..end]);
            match_lines(patterns, &unfinished[..end - 1]);
            unfinished.drain(..end);
        }
        if unfinished.len() > MAX_LINE {
            match_lines(patterns, &std::mem::take(unfinished));
            lost.get_or_insert_with(|| format!("a line is longer than {} MiB", MAX_LINE >> 20));
        }
    }

    fn lost(&self, why: String) {
        self.scan().lost.get_or_insert(why);
    }

    fn whole(&self, number: u64) {
        let Scan { patterns, unfinished, whole, .. } = &mut *self.scan();
        // A node's last words may lack the end of their line.
        if std::mem::replace(whole, number) < number && !unfinished.is_empty() {
            match_lines(patterns, unfinished);
        }
    }
}

/// Marks the log as incomplete if these lines have the launcher's notice that the node's output goes elsewhere.
fn note_redirection(lost: &mut Option<String>, lines: &[u8]) {
    if let Some(found) = NOTICE.captures(lines) {
        let what = String::from_utf8_lossy(&found[1]);
        lost.get_or_insert_with(|| format!("{what}: remove that redirection, or write `2>&1 | tee FILE`"));
    }
}

/// `lines` lacks the end of the last one.
fn match_lines(patterns: &mut [Pattern], lines: &[u8]) {
    // `.` matches no byte that is not UTF-8.
    let text = String::from_utf8_lossy(lines);
    // The notice is not the node's, and may name a file such as `error.log`.
    let own = NOTICE.replace_all(text.as_bytes(), b"");
    let plain = COLOURS.replace_all(&own, b"");
    // A progress bar ends its lines with a carriage return alone.
    let lines = || {
        let whole = plain.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        whole.flat_map(|line| line.split(|byte| *byte == b'\r'))
    };
    let timed = |line| LogLine { at_ms: unix_ms(), text: shown(line) };
    for pattern in patterns {
        let mut matching = lines().filter(|line| pattern.regex.is_match(line));
        let Some(first) = matching.next() else { continue };
        pattern.first.get_or_insert_with(|| timed(first));
        pattern.last = Some(timed(matching.next_back().unwrap_or(first)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scanned(pattern: &str, pieces: &[&[u8]]) -> Log {
        let log = Log::default();
        log.scan().patterns.push(Pattern {
            check: 0,
            regex: Regex::new(pattern).unwrap(),
            first: None,
            last: None,
        });
        for piece in pieces {
            log.text(piece);
        }
        log
    }

    fn first(log: &Log) -> Option<String> {
        log.scan().patterns[0].first.clone().map(|line| line.text)
    }

    #[test]
    fn a_line_is_matched_whole_and_as_a_user_sees_it() {
        let log = scanned("^ERROR disk$", &[b"fine\n\xff\n\x1b[31mERR", b"OR\x1b[0m di", b"sk\r\nfine\n"]);
        assert_eq!(first(&log).as_deref(), Some("ERROR disk"));
        for line in [&b"50 %\rA B\n"[..], b"A\xffB\n", b"\x1b[38:5:1mA\x1b(B\x1b[m B\n"] {
            assert!(first(&scanned("^A.B$", &[line])).is_some(), "{line:?}");
        }
        assert_eq!(first(&scanned("^$", &[b"a\r\nb\r\n"])), None);
        assert_eq!(first(&scanned(r"a\sb", &[b"a\nb\n"])), None);
    }

    #[test]
    fn a_redirection_before_or_during_the_run_is_a_loss_and_no_line_of_the_node() {
        let notice = format!("starting\n{INCOMPLETE_LOG_NOTICE}output of `node` goes to error.log\n");
        let before = scanned("error", &[]);
        before.opened(Some(notice.as_bytes()));
        for log in [before, scanned("error", &[notice.as_bytes()])] {
            assert_eq!(first(&log), None);
            assert!(log.scan().lost.as_ref().unwrap().starts_with("output of `node` goes to error.log: "));
        }
    }

    #[test]
    fn last_words_without_an_end_count_when_the_log_is_read_to_its_end() {
        let log = scanned("panic", &[b"fine\npanic"]);
        log.whole(0);
        assert_eq!(first(&log), None);
        log.whole(1);
        assert_eq!(first(&log).as_deref(), Some("panic"));
    }

    #[test]
    fn a_line_without_an_end_takes_bounded_memory_and_is_a_loss() {
        let log = scanned("panic", &[&vec![b'x'; MAX_LINE], b"pa", b"nic\n"]);
        assert!(log.scan().lost.is_some() && log.scan().unfinished.is_empty());
    }
}
