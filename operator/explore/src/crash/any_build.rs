//! The messages of crashes in a form that is the same in every build, for `compare`.
//!
//! Lines, versions and hashes in a panic's place change between builds, so its file and its text count instead.

use super::{
    RUST_PANIC, cause, eyre_panic, go_function, has_digit, panic_place, panic_text, without_numbers,
};

/// In a message, these precede each further part of a panic's text, and its line in the source.
const DETAILS: &str = " | ";
const SOURCE_LINE: &str = " @ line ";
/// The compiler and the standard library write these texts, so any number of panics in one file can have the same.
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
/// So many hexadecimal digits in a row are taken for a hash.
const HASH_DIGITS: usize = 6;

/// Has a message for every Rust panic: a known one must not hide a later one.
pub(crate) fn messages_in_any_build(lines: &[String]) -> Vec<String> {
    let panics: Vec<String> = (0..lines.len()).filter_map(|first| rust_panic(&lines[first..])).collect();
    if panics.is_empty() { other_crash(lines).into_iter().collect() } else { panics }
}

/// Whether two messages of different builds may be of one crash. A panic may have moved to another line, and a report
/// may have only the first line of its text.
pub fn may_be_one_crash(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|message| message.split(SOURCE_LINE).next().unwrap_or_default());
    let is_start_of =
        |short: &str, long: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with(DETAILS));
    one == other || is_start_of(one, other) || is_start_of(other, one)
}

/// The message of the Rust panic with which `lines` begin.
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

/// Go's runtime has few texts for many bugs, so the function that has panicked counts as well.
fn other_crash(lines: &[String]) -> Option<String> {
    let cause = cause(lines)?;
    let first = lines.iter().position(|line| line.ends_with(cause))?;
    let function = panic_text(&lines[first..]).last().and_then(|frame| go_function(frame));
    // The compiler numbers the closures of a function.
    let function = function.map(|name| name.trim_end_matches(|one: char| one.is_ascii_digit() || one == '.'));
    let parts: Vec<String> = [steady_words(cause)?].into_iter().chain(function.map(steady_path)).collect();
    Some(parts.join(DETAILS))
}

/// Of a word such as `Timeout(5s)` or `height=7`, the name stays.
fn steady_words(line: &str) -> Option<String> {
    let name = |word| if has_digit(word) { word.split(['(', '{', '[', '=']).next() } else { Some(word) };
    without_numbers(line.split_whitespace().filter_map(name).filter(|name| !name.is_empty()))
}

/// Leaves out the folders with a version, a hash or a number in their name. A digit in a word, as in `p2p`, is none.
fn steady_path(path: &str) -> String {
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
