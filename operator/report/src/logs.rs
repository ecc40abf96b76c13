//! The nodes' logs of a run that did not pass. They are copied because they are removed with the testnet.

mod excerpt;

use std::collections::BTreeMap;

use netsplit_backend::{UsageText, is_stack_trace, split_tag};
use netsplit_explore::{MAX_PANIC_LINES, go_trace, panic_text, without_backtrace};
use netsplit_outcome::{NodeLog, RunOutcome};
use netsplit_plan::experiment::{ExitCause, ExitEvent, ProcessExit};
use netsplit_spec::MAIN_PROCESS;
use serde_json::Value;

pub(crate) use self::excerpt::excerpt;

/// The subfolder of a report that contains the logs.
pub const FOLDER: &str = "node-logs";

/// The maximum number of bytes that are kept of one log.
const MOST_OF_ONE: u64 = 4 << 20;
/// The maximum number of bytes that are kept of all logs together.
const MOST: u64 = 64 << 20;
/// The maximum number of error lines that are shown per node.
const ERRORS: usize = 5;
/// The number of final lines that are shown for a node that has exited.
const LAST: usize = 5;
/// The maximum number of lines that are shown for all nodes together.
const SHOWN: usize = 60;
/// The maximum number of characters that are shown of one line.
const WIDTH: usize = 300;
/// The number of characters by which a recorded line, which may be truncated, is found in a log.
const COMPARED_WIDTH: usize = 50;

/// Strings that mark errors and crashes in the logs of several programming languages.
const MARKS: [&str; 8] = [
    "ERROR",
    "FATAL",
    "level=error",
    "\"level\":\"error\"",
    "panicked at",
    "The application panicked",
    "panic: ",
    "fatal error: ",
];

/// The first words of a panic. Anything before them in a line is a prefix from a log relay, such as a wrapper
/// script.
const PANIC_STARTS: [&str; 4] = ["thread '", "The application panicked", "panic: ", "fatal error: "];
/// The keys under which log relays that write JSON or logfmt put the original line.
const MESSAGE_KEYS: [&str; 3] = ["msg", "message", "log"];

/// One node's log as it was read.
#[derive(Debug)]
pub struct Log {
    pub node: String,
    /// The last state of the node's process. It is empty if the state is unknown.
    pub state: String,
    pub bytes: Vec<u8>,
}

impl Log {
    /// Puts the recorded last lines of the node's processes in front of the log, if the log lacks them.
    /// Kubernetes may remove an exited container, and its log, before netsplit has copied it.
    pub fn restore_last_lines(&mut self, exits: &[ExitEvent]) {
        let text: String = String::from_utf8_lossy(&self.bytes).lines().map(plain).collect();
        let mut restored = Vec::new();
        for event in exits.iter().filter(|event| event.node == self.node) {
            let ProcessExit { process, status, lines, .. } = &event.exit;
            let is_in_log =
                |line: &String| text.contains(&plain(line).chars().take(COMPARED_WIDTH).collect::<String>());
            if lines.last().is_some_and(|last| !is_in_log(last)) {
                let heading =
                    format!("netsplit: only the last lines remain of process `{process}`, {status}");
                restored.extend(format!("{heading}:\n{}\n", lines.join("\n")).bytes());
            }
        }
        self.bytes.splice(..0, restored);
    }
}

/// Returns the number of bytes to read of each log.
pub fn share(nodes: usize) -> u64 {
    MOST_OF_ONE.min(MOST / nodes.max(1) as u64)
}

/// Returns the relevant lines of each log. `kept` is whether the logs are also written into [`FOLDER`].
pub fn summarize(logs: &[Log], kept: bool) -> Vec<NodeLog> {
    let mut room = SHOWN;
    let one = |log: &Log| {
        // If the state is not known, the last lines say little.
        let has_ended = !matches!(log.state.as_str(), "" | "running" | "paused" | "starting");
        let text = String::from_utf8_lossy(&log.bytes);
        let mut lines = relevant(&text, has_ended);
        let lines_by_process = relevant_by_process(&text, has_ended);
        lines.truncate(room);
        room -= lines.len();
        let file = kept.then(|| format!("{FOLDER}/{}", file_name(&log.node)));
        NodeLog { node: log.node.clone(), state: log.state.clone(), file, lines, lines_by_process }
    };
    logs.iter().map(one).collect()
}

/// Returns the lines that may say why a node has crashed. They exclude what its other processes have logged,
/// such as errors about the lost connection.
pub fn crash_lines<'a>(outcome: &'a RunOutcome, node: &str) -> Option<&'a [String]> {
    let log = outcome.logs.iter().find(|log| log.node == node)?;
    let mut exits = outcome.exits.iter().filter(|event| event.node == node).map(|event| &event.exit);
    let crash =
        exits.rfind(|exit| exit.crashed || (exit.cause == ExitCause::ByItself && exit.child_of.is_none()));
    let Some(exit) = crash.filter(|_| !log.lines_by_process.is_empty()) else { return Some(&log.lines) };
    log.lines_by_process.get(exit.child_of.as_ref().unwrap_or(&exit.process)).map(Vec::as_slice)
}

fn relevant_by_process(log: &str, has_ended: bool) -> BTreeMap<String, Vec<String>> {
    let mut outputs: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (process, line) in log.lines().map(split_tag) {
        outputs.entry(process.unwrap_or(MAIN_PROCESS)).or_default().push(line);
    }
    if outputs.keys().all(|process| *process == MAIN_PROCESS) {
        return BTreeMap::new();
    }
    outputs
        .into_iter()
        .map(|(name, lines)| (name.to_owned(), relevant(&lines.join("\n"), has_ended)))
        .collect()
}

/// Returns the name of a node's log file in [`FOLDER`].
pub(crate) fn file_name(node: &str) -> String {
    format!("{node}.log")
}

fn is_error(line: &str) -> bool {
    line.starts_with("E[") || MARKS.iter().any(|mark| line.contains(mark))
}

/// Returns the error lines, and the last lines if the node has exited, in their original order.
fn relevant(log: &str, has_ended: bool) -> Vec<String> {
    // `compare` identifies a panic by its lines, which have no tags in the reports of earlier releases.
    let lines = log.lines().map(|line| split_tag(line).1);
    let (lines, reason) =
        without_usage(lines.filter(|line| !line.trim().is_empty() && !is_stack_trace(line.as_bytes())));
    let end = without_backtrace(&lines).len();
    let last = if has_ended { end.saturating_sub(LAST)..end } else { 0..0 };
    let errors: Vec<usize> =
        (0..lines.len()).rev().filter(|place| is_error(lines[*place])).take(ERRORS).collect();
    let above_trace = go_trace(&lines).into_iter().flat_map(|title| title.saturating_sub(1)..=title);
    let places = last.chain(errors.iter().copied()).chain(above_trace.chain(reason).filter(|_| has_ended));
    let mut shown: BTreeMap<usize, String> = places.map(|place| (place, plain(lines[place]))).collect();
    for first in errors {
        shown.extend((first..).zip(panic_lines(&lines[first..])));
    }
    shown.into_values().filter(|line| !line.trim().is_empty()).collect()
}

/// Returns the lines outside usage texts, and the place of the line above the last such text. That line gives the reason
/// for the exit, and may not be among the last lines, because a text's unindented prose is kept.
fn without_usage<'a>(lines: impl Iterator<Item = &'a str>) -> (Vec<&'a str>, Option<usize>) {
    let (mut usage, mut kept, mut reason) = (UsageText::default(), Vec::new(), None);
    for line in lines {
        if UsageText::is_title(line.as_bytes()) {
            reason = kept.len().checked_sub(1);
        }
        if !usage.takes(line.as_bytes()) {
            kept.push(line);
        }
    }
    (kept, reason)
}

/// If `lines` begins with a panic, returns the panic and its text, with one entry per log line.
///
/// The lines are returned as the node wrote them, without what a relay has added, because `compare` and
/// `explore` use them to distinguish panics.
fn panic_lines(lines: &[&str]) -> Vec<String> {
    // A panic's own text may look like a field.
    let is_wrapped =
        lines.first().is_some_and(|head| !PANIC_STARTS.iter().any(|start| head.starts_with(start)));
    let unwrapped = |line: &&str| if is_wrapped { plain(&message_of(line)) } else { plain(line) };
    let mut lines: Vec<String> = lines.iter().take(1 + MAX_PANIC_LINES).map(unwrapped).collect();
    let head = lines.first().cloned().unwrap_or_default();
    let prefix = PANIC_STARTS.iter().find_map(|start| Some(&head[..head.find(start)?])).unwrap_or_default();
    for line in &mut lines {
        *line = without_prefix(line, prefix).to_owned();
    }
    let (places, filled): (Vec<usize>, Vec<String>) =
        lines.iter().cloned().enumerate().filter(|(_, line)| !line.trim().is_empty()).unzip();
    let text_lines = panic_text(&filled).len();
    lines.truncate(if text_lines == 0 { 0 } else { places[text_lines] + 1 });
    lines
}

/// Returns the message of a line in JSON or logfmt, or else the line itself.
fn message_of(line: &str) -> String {
    let fields = serde_json::from_str::<Value>(line).unwrap_or_default();
    let of_key = |key: &&str| fields[key].as_str().map(str::to_owned).or_else(|| logfmt_value(line, key));
    MESSAGE_KEYS.iter().find_map(of_key).unwrap_or_else(|| line.to_owned())
}

/// Returns the value of `key="value"`. A script might not escape the quotes within the value, so the value
/// ends only at a quote that is followed by another field or the end of the line.
fn logfmt_value(line: &str, key: &str) -> Option<String> {
    let (_, rest) = line.split_once(&format!("{key}=\""))?;
    let ends_value = |end: &usize| {
        !rest[..*end].ends_with('\\')
            && rest[end + 1..].split_whitespace().next().is_none_or(|word| word.contains('='))
    };
    let value = &rest[..rest.match_indices('"').map(|(end, _)| end).find(ends_value)?];
    Some(serde_json::from_str(&format!("\"{value}\"")).unwrap_or_else(|_| value.to_owned()))
}

/// Removes the prefix if the line has it. Digits in the prefix may differ, as they do in a timestamp.
fn without_prefix<'a>(line: &'a str, prefix: &str) -> &'a str {
    let is_alike = |(one, other): (u8, u8)| one == other || (one.is_ascii_digit() && other.is_ascii_digit());
    let has_prefix = line.len() >= prefix.trim_end().len() && line.bytes().zip(prefix.bytes()).all(is_alike);
    if has_prefix { line.get(prefix.len()..).unwrap_or_default() } else { line }
}

/// Removes colours and other control sequences from a line, because it is shown on terminals, in HTML and in
/// XML. Also truncates a long line.
fn plain(line: &str) -> String {
    let mut out = String::new();
    let mut rest = line.chars();
    while let Some(next) = rest.next() {
        if next == '\u{1b}' {
            // Skip an escape sequence such as `ESC [ 31 m`, which ends at the first letter.
            rest.by_ref().find(char::is_ascii_alphabetic);
        } else if !next.is_control() {
            out.push(next);
        } else if next == '\t' {
            out.push(' ');
        }
    }
    if out.chars().count() > WIDTH {
        out = out.chars().take(WIDTH).chain(['\u{2026}']).collect();
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_shown_and_the_last_lines_of_a_node_that_has_exited() {
        let line = |n: usize| format!("INFO block {n}");
        let mut text = (0..100).map(line).collect::<Vec<_>>().join("\n");
        assert_eq!(relevant(&text, false), Vec::<String>::new());
        let last: Vec<String> = (95..100).map(line).collect();
        assert_eq!(relevant(&text, true), last);
        text.insert_str(
            0,
            "\u{1b}[31mERROR\u{1b}[0m\tno peer\nthread 'main' panicked at src/a.rs:1:2:\nno votes\n",
        );
        let errors = ["ERROR no peer", "thread 'main' panicked at src/a.rs:1:2:", "no votes"];
        assert_eq!(relevant(&text, false), errors);
        assert_eq!(relevant(&text, true).len(), 3 + LAST);
        let panic = "panicked at src/a.rs:1:2:\nno store\n\nCaused by:\n    locked\nINFO bye\n";
        assert_eq!(relevant(panic, false)[1..], ["no store", "Caused by:", "    locked"]);
        let traced = format!("Error: no store\nStack backtrace:\n{}", "   1: main\n".repeat(20));
        assert_eq!(relevant(&traced, true), ["Error: no store"]);
        let long = relevant(&format!("panic: {}", "x".repeat(10_000)), true);
        assert_eq!((long.len(), long[0].chars().count()), (1, WIDTH + 1));
    }

    #[test]
    fn the_reason_above_a_usage_text_is_shown() {
        let reason = "flag provided but not defined: -data-dri";
        let log = format!("{reason}\nUsage:\n{}", "  etcd [flags]\n".repeat(20));
        assert_eq!(relevant(&log, true), [reason]);
        assert_eq!(relevant(&format!("{log}{}", "See the manual.\n".repeat(20)), true)[0], reason);
        assert_eq!(relevant(&log, false), Vec::<String>::new());
    }

    #[test]
    fn a_panic_is_shown_without_what_a_relay_has_added() {
        type Relay = fn((usize, &&str)) -> String;
        let rust = ["thread 'main' panicked at a.rs:1:2:", "no store", "", "Caused by:", "    locked"];
        let go = ["panic: nil pointer", "", "goroutine 1 [running]:", "main.(*DB).Close(0x0)"];
        let relays: [Relay; 3] = [
            |(_, line)| format!("level=info msg=\"{line}\" node=v-1\n"),
            |(second, line)| format!("Dec 30 08:00:0{second} v-1 {line}\n"),
            |(_, line)| format!("{}\n", serde_json::json!({"level": "info", "msg": line})),
        ];
        for (panic, relay) in
            [&rust[..], &go[..]].into_iter().flat_map(|panic| relays.map(|relay| (panic, relay)))
        {
            let log: String = panic.iter().enumerate().map(relay).collect();
            let written: Vec<&str> = panic.iter().copied().filter(|line| !line.is_empty()).collect();
            assert_eq!(relevant(&log, true), written, "{log}");
        }
    }

    #[test]
    fn last_lines_are_restored_only_where_the_log_lacks_them() {
        let exit = |(node, line): (&str, &str)| {
            let event = serde_json::json!({
                "atMs": 0, "node": node, "process": "signer", "status": "exited (7)", "code": 7, "cause": "byItself",
                "lines": ["bye", line],
            });
            serde_json::from_value::<ExitEvent>(event).unwrap()
        };
        let kept = "\u{1b}[31mERROR\u{1b}[0m no peer\n";
        let mut log = Log { node: "a".to_owned(), state: String::new(), bytes: kept.into() };
        log.restore_last_lines(&[("a", "no key"), ("a", "ERROR no peer"), ("b", "no disk")].map(exit));
        let heading = "netsplit: only the last lines remain of process `signer`, exited (7)";
        assert_eq!(String::from_utf8(log.bytes).unwrap(), format!("{heading}:\nbye\nno key\n{kept}"));
    }

    #[test]
    fn a_crash_is_described_only_by_the_lines_of_its_process() {
        let bytes = "FATAL no store\n[sidecar app] ERROR connection lost\n".into();
        let logs = summarize(&[Log { node: "a".to_owned(), state: "exited (1)".to_owned(), bytes }], false);
        for (process, line) in
            [("node", Some("FATAL no store")), ("app", Some("ERROR connection lost")), ("quiet", None)]
        {
            let event = serde_json::json!({
                "atMs": 0, "node": "a", "process": process, "status": "exited (1)", "code": 1, "cause": "byItself", "lines": [],
            });
            let exits = vec![serde_json::from_value(event).unwrap()];
            let outcome = RunOutcome { logs: logs.clone(), exits, ..netsplit_outcome::sample::failed() };
            assert_eq!(crash_lines(&outcome, "a").unwrap_or_default(), line.as_slice());
        }
    }

    #[test]
    fn an_exception_is_shown_despite_its_long_stack_trace() {
        let log = format!(
            "Caused by: java.io.IOException: no wal\n{}\t... 1 more\n",
            "\tat a.B.c(B.java:1)\n".repeat(30)
        );
        assert_eq!(relevant(&log, true), ["Caused by: java.io.IOException: no wal"]);
        let log = format!("F0109 no wal\ngoroutine 1 [running]:\n{}", "main.f()\n\ta.go:4\n".repeat(30));
        assert_eq!(relevant(&log, true)[..2], ["F0109 no wal", "goroutine 1 [running]:"]);
    }

    #[test]
    fn the_kept_bytes_and_the_shown_lines_are_bounded() {
        assert_eq!((share(0), share(4), share(1_000)), (MOST_OF_ONE, MOST_OF_ONE, MOST / 1_000));
        let log = |n: usize| Log {
            node: format!("n-{n}"),
            state: "exited (1)".to_owned(),
            bytes: "one\ntwo\nthree\nfour\nfive\nsix\n".into(),
        };
        let logs: Vec<Log> = (0..100).map(log).collect();
        let all = summarize(&logs, true);
        assert_eq!(all.iter().map(|log| log.lines.len()).sum::<usize>(), SHOWN);
        assert_eq!(all[99].file.as_deref(), Some("node-logs/n-99.log"));
        assert!(summarize(&logs, false).iter().all(|log| log.file.is_none()));
    }
}
