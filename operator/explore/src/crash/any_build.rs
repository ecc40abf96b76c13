//! Crash messages in a form that is the same in every build, for `netsplit compare`.
//!
//! The line numbers, versions and hashes in a panic's source location change between builds, so a panic is
//! identified by its file and its text instead.

use super::{
    RUST_PANIC, cause, eyre_panic, has_digit, panic_place, panic_text, panicking_function, without_numbers,
};

/// The separator before each further part of a panic's text. `SOURCE_LINE` precedes the panic's line number.
const DETAILS: &str = " | ";
const SOURCE_LINE: &str = " @ line ";
/// Texts that come from the compiler or the standard library, so that many panics in one file can share them.
const GENERIC_TEXTS: [&str; 8] = [
    "assertion `left",
    "attempt to ",
    "called `Option::unwrap()`",
    "explicit panic",
    "index out of bounds",
    "internal error: entered unreachable code",
    "not implemented",
    "not yet implemented",
];
/// The number of consecutive hexadecimal digits that is treated as a hash.
const HASH_DIGITS: usize = 6;

/// Returns the crash messages in `lines`. Every Rust panic gets its own message, because a known panic must
/// not hide a later one.
pub(crate) fn messages_in_any_build(lines: &[String]) -> Vec<String> {
    let panics: Vec<String> = (0..lines.len()).filter_map(|first| rust_panic(&lines[first..])).collect();
    if panics.is_empty() { other_crash(lines).into_iter().collect() } else { panics }
}

/// Returns whether two messages from different builds may describe the same crash. A panic may have moved to
/// another line, and a report may contain only the first line of its text.
pub fn may_be_one_crash(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|message| message.split(SOURCE_LINE).next().unwrap_or_default());
    let is_start_of =
        |short: &str, long: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with(DETAILS));
    one == other || is_start_of(one, other) || is_start_of(other, one)
}

/// Returns the message of the Rust panic with which `lines` begins.
fn rust_panic(lines: &[String]) -> Option<String> {
    let head = lines.first()?;
    let (place, text): (&str, Vec<&str>) = match (eyre_panic(lines), panic_place(head)) {
        (Some((text, place)), _) => (place, vec![text]),
        (None, place) if head.ends_with(':') => {
            (place?, panic_text(lines).iter().map(String::as_str).collect())
        }
        (None, place) => {
            let rest = head.split_once(RUST_PANIC)?.1;
            // Before Rust 1.73, the quoted text came before the place. A logger may put the text after it.
            match rest.rsplit_once("', ").filter(|_| rest.starts_with('\'')) {
                Some((text, place)) => (place, vec![&rest[..text.len() + "',".len()]]),
                None => (place?, rest.split_once(' ').map(|(_, text)| text).into_iter().collect()),
            }
        }
    };
    let mut place = place.split(':');
    let path = place.next()?;
    let source_line = place.next();
    let steady: Vec<String> = text.iter().filter_map(|line| steady_words(line)).collect();
    let is_generic =
        text.first().is_some_and(|first| GENERIC_TEXTS.iter().any(|words| first.contains(words)));
    let mut parts = vec![RUST_PANIC.to_owned(), steady_path(path)];
    parts.extend((!steady.is_empty()).then(|| format!(": {}", steady.join(DETAILS))));
    parts.extend(source_line.filter(|_| is_generic).map(|number| format!("{SOURCE_LINE}{number}")));
    Some(parts.concat())
}

/// Returns the message of a crash that is not a Rust panic. For Go, it includes the function that panicked.
fn other_crash(lines: &[String]) -> Option<String> {
    let cause = cause(lines)?;
    let first = lines.iter().position(|line| line.ends_with(cause))?;
    let parts: Vec<String> =
        [steady_words(cause)?].into_iter().chain(panicking_function(&lines[first..])).collect();
    Some(parts.join(DETAILS))
}

/// Removes the words with digits from a line, but keeps the name in a word such as `Timeout(5s)` or
/// `height=7`.
fn steady_words(line: &str) -> Option<String> {
    let name = |word| if has_digit(word) { word.split(['(', '{', '[', '=']).next() } else { Some(word) };
    without_numbers(line.split_whitespace().filter_map(name).filter(|name| !name.is_empty()))
}

/// Removes the folders whose names contain a version, a hash or a number. A digit within a word, as in `p2p`,
/// does not count as a number.
pub(super) fn steady_path(path: &str) -> String {
    let is_changing = |part: &str| {
        let number = part.strip_prefix('v').unwrap_or(part);
        let is_hash = part.len() >= HASH_DIGITS && part.chars().all(|one| one.is_ascii_hexdigit());
        has_digit(part) && (is_hash || number.chars().all(|one| one.is_ascii_digit()))
    };
    let is_steady =
        |folder: &&str| !folder.is_empty() && !folder.split(['-', '.', '_', '@']).any(is_changing);
    let (folders, file) = path.rsplit_once('/').unwrap_or(("", path));
    folders.split('/').filter(is_steady).chain([file]).collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `$` in the log stands for each of the two values.
    fn are_same(log: &str, values: [&str; 2]) -> bool {
        let [one, other] = values.map(|value| {
            messages_in_any_build(&log.replace('$', value).lines().map(str::to_owned).collect::<Vec<_>>())
        });
        assert!(!one.is_empty(), "{log}");
        one == other
    }

    #[test]
    fn a_message_has_what_tells_two_bugs_apart_and_nothing_of_one_build() {
        let go = "panic: nil pointer\ngoroutine 1 [running]:\nruntime.fail(0x1)\n a.go:1\n$\n b.go:2";
        for (log, different, same) in [
            ("panicked at /a/$/lib.rs:1:1:\nno", ["p2p", "bls12"], ["tokio-1.38.0", "3fa9c01"]),
            ("panicked at a.rs:1:1:\nvalue: $", ["Timeout(5s)", "BadRoot(0x1)"], ["Late(5s)", "Late(7s)"]),
            ("panicked at $:1:1: no block", ["a.rs", "b.rs"], ["a.rs", "a.rs"]),
            ("panicked at a.rs:1:1:\nassertion failed\nleft: $", ["Open", "Corrupt"], ["1", "2"]),
            ("panicked at a.rs:1:1:\nno store\nCaused by:\n$", ["busy", "corrupt"], ["at 1", "at 2"]),
            (go, ["db.Close() node=v-1", "db.Open() node=v-1"], ["db.Close() node=v-1", "db.Close()"]),
            ("panicked at 'no $', a.rs:1:1", ["block", "key"], ["7", "9"]),
            (
                "The application panicked\nMessage:  no\nLocation: $",
                ["a.rs:1", "b.rs:1"],
                ["a.rs:1", "a.rs:2"],
            ),
            (
                "Error: no\nCaused by:\n    $\nStack backtrace:\n  0: main",
                ["closed", "fork"],
                ["at 1", "at 2"],
            ),
            (
                go,
                ["pool.(*P).Add(0x1)", "state.Run()"],
                ["x/v2/pool.Add.func1(0x1)", "x/v3/pool.Add.func2(0x2)"],
            ),
        ] {
            assert!(!are_same(log, different) && are_same(log, same), "{log}");
        }
    }
}
