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

/// `lines` end with the last one of a node that has exited.
pub(crate) fn message(lines: &[String]) -> Option<String> {
    // Further panics follow from the first.
    if let Some(place) = lines.iter().find_map(|line| line.split_once(RUST_PANIC)?.1.split(' ').next()) {
        return Some(format!("{RUST_PANIC}{}", place.trim_end_matches(':')));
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
    let has_digit = |part: &&str| part.contains(|one: char| one.is_ascii_digit());
    let panic = |(index, line): (usize, &String)| {
        let place = line.split_once(RUST_PANIC)?.1.split([' ', ':']).next()?;
        let (folders, file) = place.rsplit_once('/').unwrap_or(("", place));
        let mut path: Vec<&str> =
            folders.split('/').filter(|part| !part.is_empty() && !has_digit(part)).collect();
        path.push(file);
        let text = lines.get(index + 1).filter(|_| line.ends_with(':'));
        let text = text.and_then(|line| without_numbers(line.split_whitespace()));
        Some(format!(
            "{RUST_PANIC}{}{}",
            path.join("/"),
            text.map(|text| format!(": {text}")).unwrap_or_default()
        ))
    };
    let panics: Vec<String> = lines.iter().enumerate().filter_map(panic).collect();
    if panics.is_empty() { message(lines).into_iter().collect() } else { panics }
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
