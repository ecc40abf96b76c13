//! Recovers typed fields from the sentences of earlier releases, which stored nothing else.
//!
//! This is the only module that parses a verdict's sentences. Its phrases are those of the stored files, so they
//! must not follow when a sentence is reworded.

use super::ExitStatus;

pub(super) fn exit_status(text: &str) -> ExitStatus {
    let number = |start: &str| text.strip_prefix(start)?.strip_suffix(')')?.parse::<i32>().ok();
    let status = number("exited (").map(ExitStatus::Code).or(number("killed (").map(ExitStatus::Signal));
    status.unwrap_or_else(|| ExitStatus::Other(text.to_owned()))
}
