//! Turns the lines of a node's log into the text that patterns match and that users read.

use std::{borrow::Cow, sync::LazyLock};

pub use netsplit_backend::{UsageText, is_stack_trace, split_tag};
use regex::Regex;

/// Matches terminal colour codes. Many logs have them between words, where a user does not see them.
static COLOURS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\x1b(\[[0-9;:?]*m|\(B)").expect("it is a pattern"));

/// Matches other terminal codes, such as cursor movements.
static OTHER_CODES: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\x1b\[[0-9;:?]*[A-Za-z]").expect("it is a pattern"));

/// Returns the text as a user sees it: without terminal codes, and with a replacement for each byte that is not
/// UTF-8.
pub(crate) fn plain(text: &[u8]) -> String {
    OTHER_CODES.replace_all(&without_colours(&String::from_utf8_lossy(text)), "").into_owned()
}

pub fn without_colours(text: &str) -> Cow<'_, str> {
    COLOURS.replace_all(text, "")
}
