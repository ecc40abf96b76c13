//! The nodes' logs of a run that did not pass. They are copied because they are removed with the testnet.

use netsplit_engine::outcome::NodeLog;
use netsplit_explore::{MAX_PANIC_LINES, panic_text, without_backtrace};

/// The folder beside the report.
pub const FOLDER: &str = "node-logs";

/// Bytes kept of one log, and of all of them.
const MOST_OF_ONE: u64 = 4 << 20;
const MOST: u64 = 64 << 20;
/// Lines shown of one node: errors, and the last ones of a node that has exited.
const ERRORS: usize = 5;
const LAST: usize = 5;
/// Lines shown of all nodes, and characters of one line.
const SHOWN: usize = 60;
const WIDTH: usize = 300;

/// Marks of errors and crashes in the logs of several languages.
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

/// One node's log as it was read.
#[derive(Debug)]
pub struct Log {
    pub node: String,
    /// The last state of its process; empty if it is not known.
    pub state: String,
    pub bytes: Vec<u8>,
}

/// Bytes to read of each log.
pub fn share(nodes: usize) -> u64 {
    MOST_OF_ONE.min(MOST / nodes.max(1) as u64)
}

/// Each log with its relevant lines; `kept`: it is written into [`FOLDER`].
pub fn summarize(logs: &[Log], kept: bool) -> Vec<NodeLog> {
    let mut room = SHOWN;
    let one = |log: &Log| {
        // If the state is not known, the last lines say little.
        let has_ended = !matches!(log.state.as_str(), "" | "running" | "paused" | "starting");
        let mut lines = relevant(&String::from_utf8_lossy(&log.bytes), has_ended);
        lines.truncate(room);
        room -= lines.len();
        let file = kept.then(|| format!("{FOLDER}/{}", file_name(&log.node)));
        NodeLog { node: log.node.clone(), state: log.state.clone(), file, lines }
    };
    logs.iter().map(one).collect()
}

/// The name of a node's log in [`FOLDER`].
pub(crate) fn file_name(node: &str) -> String {
    format!("{node}.log")
}

/// Errors, and the last lines of a node that has exited, in their order.
fn relevant(log: &str, has_ended: bool) -> Vec<String> {
    let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    let is_error = |line: &str| line.starts_with("E[") || MARKS.iter().any(|mark| line.contains(mark));
    let mut places: Vec<usize> =
        (0..lines.len()).rev().filter(|place| is_error(lines[*place])).take(ERRORS).collect();
    for place in places.clone() {
        let following: Vec<String> =
            lines[place..].iter().take(1 + MAX_PANIC_LINES).map(|line| plain(line)).collect();
        places.extend(place + 1..=place + panic_text(&following).len());
    }
    if has_ended {
        let end = without_backtrace(&lines).len();
        places.extend(end.saturating_sub(LAST)..end);
    }
    places.sort_unstable();
    places.dedup();
    places.into_iter().map(|place| plain(lines[place])).collect()
}

/// Without colours and other control sequences: it is shown on terminals, in HTML and in XML.
fn plain(line: &str) -> String {
    let mut out = String::new();
    let mut rest = line.chars();
    while let Some(next) = rest.next() {
        if next == '\u{1b}' {
            // `ESC [ 31 m`: to the first letter.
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
