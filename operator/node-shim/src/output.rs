//! The last lines that a process has written, and the panic message among them.

use std::collections::VecDeque;

/// How many lines are kept.
pub(crate) const LAST_LINES: usize = 5;
/// The bytes of a line that are kept.
const KEPT_BYTES: usize = 200;
/// The bytes of a line that are searched for a panic message. Structured logs put it after other fields.
const SEARCHED_BYTES: usize = 4_096;
/// Rust's default panic hook prints this before the place in the source, or in old releases before a quoted message.
const RUST_PANIC: &str = "panicked at ";
const EYRE_PANIC: &str = "The application panicked";
/// The Go runtime begins a line with one of these before it exits with code 2.
const GO_PANICS: [&str; 5] = ["panic: ", "fatal error: ", "SIGSEGV: ", "SIGABRT: ", "SIGBUS: "];
const ESCAPE: char = '\u{1b}';

/// The end of an output. It takes a bounded amount of memory, whatever is written.
#[derive(Clone, Debug, Default)]
pub struct Tail {
    lines: VecDeque<Vec<u8>>,
    /// The line that has no line feed yet.
    unfinished: Vec<u8>,
    /// Whether the shutdown has begun. A panic that the process survived earlier does not explain its exit.
    is_in_shutdown: bool,
    /// The first panic message of the shutdown. A stack trace usually pushes it out of the last lines.
    panic: Option<String>,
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

    /// From now on, lines are searched for a panic message.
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
            let text = printable(&line);
            self.panic =
                if is_panic(&text) { Some(text) } else { self.go_panic_before(&text) }.map(shortened);
        }
        if self.lines.len() == LAST_LINES {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// Go's message does not begin a line if a relay adds a prefix, or if the output before it had no line feed. The stack
    /// trace shows that it was one.
    fn go_panic_before(&self, line: &str) -> Option<String> {
        if !line.split_once("goroutine ").is_some_and(|(_, rest)| rest.contains(" [running")) {
            return None;
        }
        let mut lines = self.lines.iter().map(|line| printable(line));
        lines.find_map(|line| Some(line[GO_PANICS.iter().find_map(|mark| line.find(mark))?..].to_owned()))
    }

    /// Returns the last lines and the panic message. Both include an unfinished line.
    pub(crate) fn summary(&self) -> (Vec<String>, Option<String>) {
        let mut finished = self.clone();
        finished.finish_line();
        (finished.lines.iter().map(|line| shortened(printable(line))).collect(), finished.panic)
    }
}

fn is_panic(line: &str) -> bool {
    let is_of_rust =
        line.split_once(RUST_PANIC).is_some_and(|(_, rest)| rest.contains(".rs:") || rest.starts_with('\''));
    is_of_rust || line.contains(EYRE_PANIC) || GO_PANICS.iter().any(|mark| line.starts_with(mark))
}

/// Removes colours and control characters, since the text is shown on terminals and in XML.
pub(crate) fn printable(line: &[u8]) -> String {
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

    fn panic_in(before: &str, during: &str) -> Option<String> {
        let mut tail = Tail::default();
        tail.push(before.as_bytes());
        tail.begin_shutdown();
        during.as_bytes().chunks(3).for_each(|chunk| tail.push(chunk));
        tail.summary().1
    }

    #[test]
    fn only_a_panic_during_the_shutdown_counts_however_long_its_stack_trace_is() {
        let trace = "main.go:7 +0x1d\n".repeat(100);
        let go = panic_in("no line feed", &format!("panic: closed channel\n{trace}"));
        assert_eq!(go.as_deref(), Some("panic: closed channel"));
        let rust = panic_in("", "\u{1b}[31mthread 'main' panicked at src/a.rs:1:2\u{1b}[0m");
        assert_eq!(rust.as_deref(), Some("thread 'main' panicked at src/a.rs:1:2"));
        let unfinished = panic_in("", "flushing... panic: closed channel\n\ngoroutine 1 [running]:\n");
        assert_eq!(unfinished, go);
        assert_eq!(panic_in("", "[a] panic: closed channel\n[a] \n[a] goroutine 1 [running]:\n"), go);
        assert_eq!(panic_in("", "tasks: 12 finished, 0 panicked at shutdown\n"), None);
        assert_eq!(panic_in("panic: survived\n", "bye\n"), None);
        assert_eq!(panic_in("", "level=warn msg=\"recovered from panic: x\"\n"), None);
    }

    #[test]
    fn the_last_lines_are_bounded_and_printable() {
        let mut tail = Tail::default();
        tail.push(format!("0\n1\n\n2\r\n3\ta\n{}\nend", "é".repeat(10_000)).as_bytes());
        let long = format!("{}...", "é".repeat(KEPT_BYTES / 2));
        assert_eq!(tail.summary().0, ["1", "2", "3 a", long.as_str(), "end"]);
    }
}
