//! Writes the output of a node's processes into the [log](netsplit_shim_protocol::node_log) that they share.

use std::{
    io::{self, Write as _},
    sync::{Mutex, PoisonError},
};

use netsplit_shim_protocol::{
    launch::MAIN_PROCESS,
    node_log::{TAG_END, TAG_START},
};

/// The state of this process's standard output, which is the log.
static LINES: Mutex<Lines> = Mutex::new(Lines { open: None, interrupted: Vec::new() });

/// Appends a process's output to the log. An unfinished line is not held back, since a check must see it.
pub(crate) fn write(process: &str, bytes: &[u8]) {
    append(|lines| lines.format(process, bytes));
}

/// Ends the last line of a process that has exited. If its successor continued that line, a pattern with `^`
/// or `$` would match neither part.
pub(crate) fn finish_line(process: &str) {
    append(|lines| lines.open.take_if(|open| open == process).map_or_else(Vec::new, |_| vec![b'\n']));
}

fn append(text: impl FnOnce(&mut Lines) -> Vec<u8>) {
    let bytes = text(&mut LINES.lock().unwrap_or_else(PoisonError::into_inner));
    let mut log = io::stdout();
    // A full disk must not end the node, and the log is the only place where the error could be reported.
    log.write_all(&bytes).and_then(|()| log.flush()).ok();
}

#[derive(Default)]
struct Lines {
    /// The process whose unfinished line is at the end of the log.
    open: Option<String>,
    /// The processes whose unfinished line was ended because another process wrote.
    interrupted: Vec<String>,
}

impl Lines {
    fn format(&mut self, process: &str, mut bytes: &[u8]) -> Vec<u8> {
        if let Some(place) = self.interrupted.iter().position(|name| name == process) {
            self.interrupted.swap_remove(place);
            // Many programs write a line and its line feed separately.
            bytes = bytes.strip_prefix(b"\n").unwrap_or(bytes);
        }
        let mut text = Vec::with_capacity(bytes.len());
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            if let Some(other) = self.open.take_if(|open| open != process) {
                self.interrupted.push(other);
                text.push(b'\n');
            }
            if self.open.is_none() && process != MAIN_PROCESS {
                text.extend([TAG_START, process, TAG_END].into_iter().flat_map(str::bytes));
            }
            text.extend_from_slice(piece);
            self.open = (!piece.ends_with(b"\n")).then(|| process.to_owned());
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use netsplit_shim_protocol::node_log::split_tag;

    use super::*;

    fn log(writes: &[(&str, &str)]) -> String {
        let mut lines = Lines::default();
        let bytes = writes.iter().flat_map(|(process, text)| lines.format(process, text.as_bytes()));
        String::from_utf8(bytes.collect()).unwrap()
    }

    #[test]
    fn each_line_has_one_tag_wherever_the_output_is_split() {
        let text = "one\n\n[sidecar x] two\nrest";
        for at in 0..=text.len() {
            let (first, second) = text.split_at(at);
            assert_eq!(log(&[("node", first), ("node", second)]), text);
            let tagged = log(&[("app", first), ("app", second)]);
            assert!(
                tagged.lines().map(split_tag).eq(text.lines().map(|line| (Some("app"), line))),
                "{tagged}"
            );
        }
    }

    #[test]
    fn two_processes_never_share_a_line() {
        let writes =
            [("node", "a"), ("app", "b"), ("node", "\n"), ("app", "c"), ("node", "d\n"), ("app", "e\n")];
        assert_eq!(log(&writes), "a\n[sidecar app] bc\nd\n[sidecar app] e\n");
    }
}
