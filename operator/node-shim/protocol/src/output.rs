//! The last lines that a process has written, and the panic message among them.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use crate::usage_text::UsageText;

/// The number of lines that are kept.
pub(crate) const LAST_LINES: usize = 5;
/// The number of bytes of a line that are kept.
const KEPT_BYTES: usize = 200;
/// The number of bytes of a line that are searched for a panic message. Structured logs put the message after
/// other fields.
const SEARCHED_BYTES: usize = 4_096;
/// The text that Rust's default panic hook prints before the source location, or in old releases before a
/// quoted message.
const RUST_PANIC: &str = "panicked at ";
/// The texts that the panic hooks of the crates `color-eyre` and `tracing-panic` log.
const HOOK_PANICS: [&str; 2] = ["The application panicked", "A panic occurred"];
/// The texts with which the Go runtime begins a line before it exits with code 2.
const GO_PANICS: [&str; 5] = ["panic: ", "fatal error: ", "SIGSEGV: ", "SIGABRT: ", "SIGBUS: "];
/// The words that remain of a panic message if a relay has quoted it, or has put a prefix before it.
const PANIC_WORDS: [&str; 3] = ["panic:", "panicked", "fatal error:"];
/// How the lines below the error in JavaScript and Java stack traces begin.
const STACK_TRACE: [&str; 4] = ["    at ", "\tat ", "\t... ", "Node.js v"];
/// The time within which a process must exit for a panic message outside of a shutdown to explain that.
const FATAL_WITHIN: Duration = Duration::from_secs(2);
const ESCAPE: char = '\u{1b}';

/// Returns whether a line is a part of a stack trace that would push its error out of a log's last lines.
pub fn is_stack_trace(line: &[u8]) -> bool {
    STACK_TRACE.iter().any(|start| line.starts_with(start.as_bytes()))
}

/// The end of a process's output. It takes a bounded amount of memory, however much is written.
#[derive(Clone, Debug, Default)]
pub struct Tail {
    lines: VecDeque<Vec<u8>>,
    /// The line that has no line feed yet.
    unfinished: Vec<u8>,
    /// Whether the shutdown has begun. A panic that the process survived earlier does not explain its exit.
    is_in_shutdown: bool,
    /// The first panic message of the shutdown. A stack trace usually pushes it out of the last lines.
    panic: Option<String>,
    /// The latest line of the shutdown that may be a panic message, starting at the word that suggests so.
    suspect: Option<String>,
    /// The latest panic message before the shutdown, and its time.
    earlier_panic: Option<(Instant, String)>,
    usage: UsageText,
}

impl Tail {
    pub fn push(&mut self, bytes: &[u8]) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let room = SEARCHED_BYTES - self.unfinished.len();
            self.unfinished.extend_from_slice(&piece[..piece.len().min(room)]);
            if piece.ends_with(b"\n") {
                self.finish_line();
            }
        }
    }

    /// Starts to search the following lines for a panic message.
    pub fn begin_shutdown(&mut self) {
        self.finish_line();
        self.is_in_shutdown = true;
    }

    fn finish_line(&mut self) {
        let line = std::mem::take(&mut self.unfinished);
        if line.trim_ascii().is_empty() {
            return;
        }
        if self.is_in_shutdown && self.panic.is_none() {
            self.search(printable(&line));
        }
        // This sees every line that a node ever writes, so it looks only at how the line begins.
        let mut starts = GO_PANICS.iter().chain(&["thread '"]);
        if !self.is_in_shutdown && starts.any(|start| line.starts_with(start.as_bytes())) {
            let text = printable(&line);
            if is_panic(&text) {
                self.earlier_panic = Some((Instant::now(), shortened(text)));
            }
        }
        // A Go error that quotes JSON has its cause on its last line, which the stack trace follows.
        if line.starts_with(b"goroutine ")
            && let Some((_, message)) = self.earlier_panic.as_mut().filter(|(_, text)| text.ends_with('{'))
            && let Some(last) = self.lines.back().filter(|last| last.trim_ascii().starts_with(b"}"))
        {
            message.push_str("...");
            message.push_str(&shortened(printable(last.trim_ascii())));
        }
        if self.usage.takes(&line) || is_stack_trace(&line) {
            return;
        }
        if self.lines.len() == LAST_LINES {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// Searches a line for a panic message. Go's message is not at the start of a line if a relay adds a
    /// prefix, or if the output before it had no line feed. The stack trace that follows then confirms the
    /// panic.
    fn search(&mut self, line: String) {
        let is_go_trace = line.split_once("goroutine ").is_some_and(|(_, rest)| rest.contains(" [running"));
        if is_panic(&line) {
            self.panic = Some(shortened(line));
        } else if is_go_trace {
            self.panic = self.suspect.take_if(|suspect| !suspect.starts_with("panicked"));
        } else if let Some(start) = GO_PANICS.iter().chain(&PANIC_WORDS).find_map(|mark| line.find(mark))
            && !line[..start].to_lowercase().contains("recover")
            // Go adds such a line to the message of a panic that a signal has caused.
            && !line[..start].ends_with("[signal ")
        {
            self.suspect = Some(shortened(line[start..].to_owned()));
        }
    }

    /// Returns the last lines and the panic message. An unfinished line is included.
    pub fn summary(&self) -> Summary {
        let mut finished = self.clone();
        finished.finish_line();
        Summary {
            lines: finished.lines.iter().map(|line| shortened(printable(line))).collect(),
            panic: finished.panic,
            recent_panic: finished
                .earlier_panic
                .filter(|(at, _)| at.elapsed() < FATAL_WITHIN)
                .map(|(_, text)| text),
            has_suspect: finished.suspect.is_some(),
        }
    }
}

#[derive(Debug)]
pub struct Summary {
    pub lines: Vec<String>,
    pub panic: Option<String>,
    /// A panic message that was written a moment ago, but before any shutdown.
    pub recent_panic: Option<String>,
    /// Whether a line has the words of a panic message, but not its form.
    pub has_suspect: bool,
}

fn is_panic(line: &str) -> bool {
    let is_of_rust =
        line.split_once(RUST_PANIC).is_some_and(|(_, rest)| rest.contains(".rs:") || rest.starts_with('\''));
    is_of_rust
        || HOOK_PANICS.iter().any(|mark| line.contains(mark))
        || GO_PANICS.iter().any(|mark| line.starts_with(mark))
}

/// Removes colours and control characters, since the text is shown on terminals and in XML.
pub fn printable(line: &[u8]) -> String {
    let mut is_in_escape = false;
    let mut text = String::new();
    for character in String::from_utf8_lossy(line).chars() {
        if is_in_escape || character == ESCAPE {
            // A sequence such as `ESC [ 31 m` ends with its first letter.
            is_in_escape = !character.is_ascii_alphabetic();
        } else if character == '\t' {
            text.push(' ');
        } else if !character.is_control() {
            text.push(character);
        }
    }
    text
}

fn shortened(mut text: String) -> String {
    if text.len() > KEPT_BYTES {
        text.truncate(text.floor_char_boundary(KEPT_BYTES));
        text.push_str("...");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_that_quotes_json_keeps_its_cause() {
        let mut tail = Tail::default();
        tail.push(
            b"panic: cannot run '{\n\t  \"fee\": 0\n\t}': no funds\n\ngoroutine 1 [running]:\nmain.main()\n",
        );
        assert_eq!(tail.summary().recent_panic.unwrap(), "panic: cannot run '{...}': no funds");
    }

    #[test]
    fn an_error_stays_the_last_line_despite_stack_frames_or_a_usage_text() {
        for rest in [
            "    at open (a.js:1:2)\n\nNode.js v26.0.0\n",
            "\tat a.B.c(B.java:1)\n\t... 1 more\n",
            "Usage:\n  gaiad start [flags]\n\nFlags:\n      --abci string\n",
        ] {
            let mut tail = Tail::default();
            tail.push(format!("Error: locked\n{}", rest.repeat(9)).as_bytes());
            assert_eq!(tail.summary().lines, ["Error: locked"]);
        }
    }

    fn panic_in(before: &str, during: &str) -> Option<String> {
        let mut tail = Tail::default();
        tail.push(before.as_bytes());
        tail.begin_shutdown();
        during.as_bytes().chunks(3).for_each(|chunk| tail.push(chunk));
        tail.summary().panic
    }

    #[test]
    fn only_a_panic_during_the_shutdown_counts_however_long_its_stack_trace_is() {
        let trace = "main.go:7 +0x1d\n".repeat(100);
        let go = panic_in("no line feed", &format!("panic: closed channel\n{trace}"));
        assert_eq!(go.as_deref(), Some("panic: closed channel"));
        let rust = panic_in("", "\u{1b}[31mthread 'main' panicked at src/a.rs:1:2\u{1b}[0m");
        assert_eq!(rust.as_deref(), Some("thread 'main' panicked at src/a.rs:1:2"));
        assert!(panic_in("", "ERROR tracing_panic: A panic occurred panic.payload=\"boom\"\n").is_some());
        let unfinished = panic_in("", "flushing... panic: closed channel\n\ngoroutine 1 [running]:\n");
        assert_eq!(unfinished, go);
        assert_eq!(panic_in("", "[a] panic: closed channel\n[a] \n[a] goroutine 1 [running]:\n"), go);
        let long = format!(
            "[a] panic: closed channel\n{}[a] goroutine 1 [running]:\n",
            "[a] [signal SIGSEGV: why]\n".repeat(20)
        );
        assert_eq!(panic_in("", &long), go);
        assert_eq!(panic_in("", "tasks: 12 finished, 0 panicked at shutdown\n"), None);
        assert_eq!(panic_in("", "0 tasks panicked\ngoroutine 1 [running]:\n"), None);
        assert_eq!(panic_in("panic: survived\n", "bye\n"), None);
        assert_eq!(panic_in("", "level=warn msg=\"recovered from panic: x\"\n"), None);
    }

    #[test]
    fn the_last_lines_are_bounded_and_printable() {
        let mut tail = Tail::default();
        tail.push(format!("0\n1\n\n2\r\n3\ta\n{}\nend", "é".repeat(10_000)).as_bytes());
        let long = format!("{}...", "é".repeat(KEPT_BYTES / 2));
        assert_eq!(tail.summary().lines, ["1", "2", "3 a", long.as_str(), "end"]);
    }
}
