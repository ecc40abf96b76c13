//! What a crash has said, without what differs from run to run.

/// A place in the source follows it.
const RUST_PANIC: &str = "panicked at ";
/// These begin the message of a crash, also if a stack trace follows.
const MARKS: [&str; 4] = ["panic: ", "fatal error: ", "FATAL", "Assertion"];
/// A word that has one of these begins such a message only in the last line: nodes go on after most errors.
const LAST_MARKS: [&str; 5] = ["error", "exception", "fatal", "panic", "crash"];
/// A line of its own, between a Rust program's error and its causes.
const CAUSES: &str = "Caused by:";
/// The cause of an error stands at its end.
const MAX_WORDS: usize = 40;
/// The most lines of a Rust panic's text that count after its first.
const MAX_DETAILS: usize = 6;
/// In a message, these precede the further lines of a panic's text, and its line in the source.
const DETAILS: &str = " | ";
const SOURCE_LINE: &str = " @ line ";
/// The compiler and the standard library begin these texts, so any number of panics in one file can have the same.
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

/// The place that the first line of a Rust panic names: `src/a.rs:3:9`.
fn panic_place(line: &str) -> Option<&str> {
    Some(line.split_once(RUST_PANIC)?.1.split(' ').next()?.trim_end_matches(':'))
}

/// If `lines` begin with a Rust panic, the lines of its text: the first one, the values of a failed comparison, and the
/// causes of an error. Nothing marks the end of any other text, so its further lines cannot be told from the log.
pub fn panic_text<T: AsRef<str>>(lines: &[T]) -> &[T] {
    let Some((head, text)) = lines.split_first() else { return &[] };
    if panic_place(head.as_ref()).is_none() || text.is_empty() {
        return &[];
    }
    let mut is_in_causes = false;
    let is_detail = |line: &&T| {
        let line = line.as_ref();
        is_in_causes |= line == CAUSES;
        let is_value = ["left:", "right:"].iter().any(|side| line.trim_start().starts_with(side));
        is_value || line == CAUSES || (is_in_causes && line.starts_with(' '))
    };
    &text[..=text[1..].iter().take(MAX_DETAILS).take_while(is_detail).count()]
}

/// Whether two messages of different builds may be of one crash. A panic may have moved to another line, and a report
/// may have only the first line of its text.
pub fn may_be_one_crash(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|message| message.split(SOURCE_LINE).next().unwrap_or_default());
    let is_start_of =
        |short: &str, long: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with(DETAILS));
    one == other || is_start_of(one, other) || is_start_of(other, one)
}

/// `lines` end with the last one of a node that has exited.
pub(crate) fn message(lines: &[String]) -> Option<String> {
    // Further panics follow from the first.
    if let Some(place) = lines.iter().find_map(|line| panic_place(line)) {
        return Some(format!("{RUST_PANIC}{place}"));
    }
    let marked = lines.iter().find_map(|line| Some(&line[MARKS.iter().find_map(|mark| line.find(mark))?..]));
    let marked =
        marked.or(lines.last().map(String::as_str).filter(|_| lines.iter().any(|line| line == CAUSES)));
    let is_mark = |word: &str| LAST_MARKS.iter().any(|mark| word.to_lowercase().contains(mark));
    let words = marked.unwrap_or(lines.last()?).split_whitespace();
    let words = words.skip_while(|word| marked.is_none() && !is_mark(word));
    without_numbers(words)
}

/// Like [`message`], but the same in any build, and with every Rust panic: a known one must not hide a later one. Lines,
/// versions and hashes in a panic's place change between builds, so its file and its text count instead.
pub(crate) fn messages_in_any_build(lines: &[String]) -> Vec<String> {
    let panics: Vec<String> =
        (0..lines.len()).filter_map(|first| panic_in_any_build(&lines[first..])).collect();
    if panics.is_empty() { message(lines).into_iter().collect() } else { panics }
}

/// The message of the Rust panic with which `lines` begin.
fn panic_in_any_build(lines: &[String]) -> Option<String> {
    let head = lines.first()?;
    let mut place = panic_place(head)?.split(':');
    let (path, source_line) = (place.next()?, place.next());
    let (folders, file) = path.rsplit_once('/').unwrap_or(("", path));
    let is_steady = |part: &&str| !part.is_empty() && !part.contains(|one: char| one.is_ascii_digit());
    let path: Vec<&str> = folders.split('/').filter(is_steady).chain([file]).collect();
    // Before Rust 1.73 the text was in the first line.
    let text = if head.ends_with(':') { panic_text(lines) } else { &[] };
    let steady: Vec<String> =
        text.iter().filter_map(|line| without_numbers(line.split_whitespace())).collect();
    let mut parts = vec![RUST_PANIC.to_owned(), path.join("/")];
    parts.extend((!steady.is_empty()).then(|| format!(": {}", steady.join(DETAILS))));
    let is_generic =
        text.first().is_some_and(|first| GENERIC_TEXTS.iter().any(|start| first.starts_with(start)));
    parts.extend(source_line.filter(|_| is_generic).map(|number| format!("{SOURCE_LINE}{number}")));
    Some(parts.concat())
}

/// Times, heights, hashes and the names of nodes have digits.
fn without_numbers<'a>(words: impl Iterator<Item = &'a str>) -> Option<String> {
    let steady: Vec<&str> =
        words.filter(|word| !word.contains(|one: char| one.is_ascii_digit())).take(MAX_WORDS).collect();
    (!steady.is_empty()).then(|| steady.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_has_the_cause_and_nothing_of_one_run() {
        for (log, wanted) in [
            ("thread 'a' (71) panicked at src/a.rs:3:9:\nno block 7", Some("panicked at src/a.rs:3:9")),
            ("12:01 panic: index [5] of n-2 is out\nmain.go:7 +0x1d", Some("panic: index of is out")),
            ("  File \"a.py\", line 3\nKeyError: 'tip'", Some("KeyError: 'tip'")),
            ("Error: no store\nCaused by:\n    0: no log\n    1: disk full", Some("disk full")),
            (
                "ERROR a: b: c: d: e: f: g: h: i: j: k: full",
                Some("ERROR a: b: c: d: e: f: g: h: i: j: k: full"),
            ),
            ("ERROR peer lost\nINFO new block", None),
        ] {
            let lines: Vec<String> = log.lines().map(str::to_owned).collect();
            assert_eq!(message(&lines).as_deref(), wanted);
        }
    }
}
