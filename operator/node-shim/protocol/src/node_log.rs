//! The log that all processes of a node share. Each line of a sidecar begins with a tag such as
//! `[sidecar app] `. The lines of the node's own process, and netsplit's notices, have none.

use std::io::{self, Write as _};

pub const TAG_START: &str = "[sidecar ";
pub const TAG_END: &str = "] ";
/// The beginning of the notice that lines may be missing from the node's log.
pub const INCOMPLETE_LOG: &str = "netsplit: this log may be incomplete: ";
/// The beginning of the notice that old lines may appear again after each restart of the node.
pub const REPEATING_LOG: &str = "netsplit: this log may repeat lines: ";
/// Follows [`REPEATING_LOG`] just before a process starts, if `tail` has relayed the node's output before.
pub const TAIL_RESTARTS: &str = "a process starts, and `tail` may print old lines";
/// The end of each repetition of a notice. A log whose first notice is a repetition has lost its beginning.
pub const REMINDER: &str = " (as noted earlier)";

/// Returns the sidecar that has written a line, if one has, and the line without its tag.
pub fn split_tag(line: &str) -> (Option<&str>, &str) {
    let tagged = line.strip_prefix(TAG_START).and_then(|rest| rest.split_once(TAG_END));
    let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    tagged.filter(|(name, _)| is_name(name)).map_or((None, line), |(name, text)| (Some(name), text))
}

/// Writes a line into the node's log. Unlike `eprintln!`, it does not panic if the disk is full.
pub fn say(text: &str) {
    io::stderr().write_all(format!("netsplit: {text}\n").as_bytes()).ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_brackets_of_a_node_are_no_tag() {
        for line in ["[info] up", "[sidecar is gone] retrying", "see [sidecar app] above"] {
            assert_eq!(split_tag(line), (None, line));
        }
    }
}
