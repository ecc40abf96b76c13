//! Extracts the message of a crash from a node's log, without the parts that differ from run to run.

mod any_build;

use netsplit_plan::experiment::last_error;

pub use any_build::may_be_one_crash;
pub(crate) use any_build::messages_in_any_build;
use any_build::steady_path;

/// The text that precedes the source location of a Rust panic.
const RUST_PANIC: &str = "panicked at ";
/// The panic hook of `color-eyre` prints this line, and then one for each of [`EYRE_FIELDS`].
const EYRE_PANIC: &str = "The application panicked";
const EYRE_FIELDS: [&str; 2] = ["Message: ", "Location: "];
/// Texts that begin a crash message, even if a stack trace follows it.
const MARKS: [&str; 4] = ["panic: ", "fatal error: ", "FATAL", "Assertion"];
/// The packages whose functions raise a Go panic on behalf of their caller.
const GO_RUNTIME: [&str; 4] = ["runtime.", "internal/", "sync.", "log."];
/// The text between the message of a Go panic and its function.
const IN_FUNCTION: &str = " | in ";
/// The text before the last line of a node that has logged no crash message.
const AFTER_LINE: &str = " | after ";
/// The line between a Rust program's error and its causes.
const CAUSES: &str = "Caused by:";
/// The keys under which a log in JSON has the message and the error.
const JSON_KEYS: [&str; 6] = ["/msg", "/message", "/fields/message", "/err", "/error", "/fields/error"];
/// The maximum number of words in a message. It is generous, because the cause of an error comes at its end.
const MAX_WORDS: usize = 40;
/// The maximum number of lines in a panic's text.
pub const MAX_PANIC_LINES: usize = 12;

/// Returns the source location in the first line of a Rust panic, such as `src/a.rs:3:9`.
fn panic_place(line: &str) -> Option<&str> {
    Some(line.split_once(RUST_PANIC)?.1.split(' ').next()?.trim_end_matches(':'))
}

/// Returns the function in a frame of a Go stack trace, unless it belongs to the runtime. A program that
/// relays the log may have appended text to the line.
fn go_function(line: &str) -> Option<&str> {
    let function = line.rsplit_once(')')?.0.rsplit_once('(')?.0.split_whitespace().next_back()?;
    (function.contains('.') && !GO_RUNTIME.iter().any(|start| function.starts_with(start)))
        .then_some(function)
}

/// Returns the function of the Go panic with which `lines` begins, in a form that is the same in every build. Go's
/// runtime uses the same few texts for many bugs.
fn panicking_function(lines: &[String]) -> Option<String> {
    let function = go_function(panic_text(lines).last()?)?;
    // The compiler numbers the closures of a function.
    Some(steady_path(function.trim_end_matches(|one: char| one.is_ascii_digit() || one == '.')))
}

/// Returns the text that identifies a crash by its last line, because it has no [`message`].
pub(crate) fn after_line(last: &str) -> Option<String> {
    let words = without_numbers(json_message(last).as_deref().unwrap_or(last).split_whitespace())?;
    Some(format!("{AFTER_LINE}{words}"))
}

/// Splits the description of a crash before the function of a Go panic, or before the text of [`after_line`].
pub(crate) fn split_detail(message: &str) -> Option<(&str, &str)> {
    Some(message.split_at(message.find(AFTER_LINE).or_else(|| message.rfind(IN_FUNCTION))?))
}

/// If `lines` begins with a panic, returns the following lines that distinguish it from other panics. Lines
/// may have a prefix.
///
/// For Rust, these are the first line of the panic's text, the values of a failed comparison, and the causes
/// of an error. Nothing marks the end of any other text, so its remaining lines cannot be distinguished from
/// the log. For Go, the lines end with the function that panicked.
pub fn panic_text(lines: &[String]) -> &[String] {
    let Some((head, rest)) = lines.split_first() else { return &[] };
    let rest = &rest[..rest.len().min(MAX_PANIC_LINES)];
    let count = if panic_place(head).is_some() {
        let mut is_in_causes = false;
        let mut follows_title = false;
        let is_detail = |line: &&String| {
            // A relay such as `while read` removes the indentation.
            let label = line.trim_start().split_once(": ").map(|(label, _)| label);
            let is_value = matches!(label, Some("left" | "right"))
                || line.contains("  left: ")
                || line.contains(" right: ");
            let is_numbered = label.is_some_and(|label| label.parse::<u8>().is_ok());
            let is_cause = follows_title || (is_in_causes && (is_numbered || line.contains("    ")));
            follows_title = line.ends_with(CAUSES);
            is_in_causes |= follows_title;
            is_value || follows_title || is_cause
        };
        rest.len().min(1) + rest.iter().skip(1).take_while(is_detail).count()
    } else if head.contains(EYRE_PANIC) {
        rest.iter().position(|line| line.contains(EYRE_FIELDS[1])).map_or(0, |last| last + 1)
    } else if MARKS[..2].iter().any(|mark| head.contains(mark)) {
        let mut frames = rest.iter().enumerate().skip_while(|(_, line)| !line.contains("goroutine "));
        frames.find(|(_, line)| go_function(line).is_some()).map_or(0, |(last, _)| last + 1)
    } else {
        0
    };
    &rest[..count]
}

/// Returns the message and the source location, if `lines` begins with a `color-eyre` panic.
fn eyre_panic(lines: &[String]) -> Option<(&str, &str)> {
    lines.first().filter(|head| head.contains(EYRE_PANIC))?;
    let field = |name: &str| panic_text(lines).iter().find_map(|line| Some(line.split_once(name)?.1.trim()));
    field(EYRE_FIELDS[0]).zip(field(EYRE_FIELDS[1]))
}

/// Removes a Rust stack trace from the end of `lines`, so that the error before it comes last.
pub fn without_backtrace<T: AsRef<str>>(lines: &[T]) -> &[T] {
    let is_of_trace = |line: &T| [" ", "note: "].iter().any(|start| line.as_ref().starts_with(start));
    let title = lines.iter().rposition(|line| !is_of_trace(line));
    let title = title.filter(|title| lines[*title].as_ref().eq_ignore_ascii_case("stack backtrace:"));
    title.map_or(lines, |title| &lines[..title])
}

/// Returns the crash message in `lines`, which must end with the last line of a node that has exited.
pub(crate) fn message(lines: &[String]) -> Option<String> {
    // Later panics are consequences of the first one.
    let place = |first: usize| panic_place(&lines[first]).or_else(|| Some(eyre_panic(&lines[first..])?.1));
    if let Some(place) = (0..lines.len()).find_map(place) {
        return Some(format!("{RUST_PANIC}{place}"));
    }
    let cause = cause(lines)?;
    let first = lines.iter().position(|line| line.ends_with(cause))?;
    let text = without_numbers(json_message(&lines[first]).as_deref().unwrap_or(cause).split_whitespace())?;
    let function = panicking_function(&lines[first..]).map_or_default(|name| format!("{IN_FUNCTION}{name}"));
    Some(text + &function)
}

fn json_message(line: &str) -> Option<String> {
    let entry: serde_json::Value = serde_json::from_str(line).ok()?;
    let texts: Vec<&str> = JSON_KEYS.iter().filter_map(|key| entry.pointer(key)?.as_str()).collect();
    (!texts.is_empty()).then(|| texts.join(": "))
}

/// Returns the part of a line that says why a node exited without a Rust panic.
fn cause(lines: &[String]) -> Option<&str> {
    let lines = without_backtrace(lines);
    let marked = marked_message(lines);
    let last = lines.last()?;
    if marked.is_some() || lines.iter().any(|line| line == CAUSES) {
        return marked.or(Some(last));
    }
    // An error may end with a list of its causes, as in the Bitcoin family.
    let title = lines.iter().rposition(|line| !line.starts_with("- "))?;
    let has_list = title + 1 < lines.len() && last_error(&lines[..=title]).is_some();
    last_error(lines).or(has_list.then_some(last)).or_else(|| Some(&lines[go_trace(lines)?.checked_sub(1)?]))
}

/// Returns the place of the first line of the last Go stack trace. Loggers print one below a fatal error, too.
pub fn go_trace<T: AsRef<str>>(lines: &[T]) -> Option<usize> {
    lines
        .iter()
        .map(T::as_ref)
        .rposition(|line| line.starts_with("goroutine ") && line.ends_with("[running]:"))
}

/// Returns the first crash message that other lines may follow, such as a failed assertion.
pub(crate) fn marked_message(lines: &[String]) -> Option<&str> {
    lines.iter().find_map(|line| {
        let (before, message) = line.split_at(MARKS.iter().find_map(|mark| line.find(mark))?);
        // A node goes on after a panic from which it has recovered, such as one in a peer's connection.
        (!before.to_lowercase().contains("recovered")).then_some(message)
    })
}

fn has_digit(word: &str) -> bool {
    word.contains(|one: char| one.is_ascii_digit())
}

/// If this word is an absolute path, returns what follows its last folder with a digit, without a numbered file. Each
/// node's folder has a digit, so the result is the same on any machine.
fn steady_end(word: &str) -> Option<&str> {
    // A hash in Base64 may have slashes too.
    let (_, path) = word.split_once('/').filter(|(before, _)| !before.ends_with(char::is_alphanumeric))?;
    let path = path.rsplit_once('/').map(|(folder, file)| if has_digit(file) { folder } else { path })?;
    let last_digit = path.rfind(|one: char| one.is_ascii_digit())?;
    Some(path[last_digit..].split_once('/')?.1).filter(|end| !end.is_empty())
}

/// Joins the words that contain no digit, and the ends of paths. This removes times, heights, hashes and node names.
fn without_numbers<'a>(words: impl Iterator<Item = &'a str>) -> Option<String> {
    let steady: Vec<&str> = words
        .filter_map(|word| if has_digit(word) { steady_end(word) } else { Some(word) })
        .take(MAX_WORDS)
        .collect();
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
            ("Error: no store\nStack backtrace:\n   0: main\n      at a.rs:1", Some("Error: no store")),
            (
                "The application panicked (crashed).\nMessage:  no\nLocation: src/a.rs:3",
                Some("panicked at src/a.rs:3"),
            ),
            ("10:19 [ERR] no cursor\n10:19 [INF] Shutdown complete", Some("[ERR] no cursor")),
            ("4:10PM ERR failure when running app", Some("ERR failure when running app")),
            ("CRIT [01-05|17:35:01.092] Failed to truncate", Some("CRIT Failed to truncate")),
            ("10:19 [CRT] BTCD: no index", Some("[CRT] BTCD: no index")),
            ("4:10PM FTL no index", Some("FTL no index")),
            ("4:10PM PNC no index", Some("PNC no index")),
            ("CRITICAL:root:no index", Some("CRITICAL:root:no index")),
            ("ERROR open /s/t-1a6de/nodes/n-2/config/key.json: no", Some("ERROR open config/key.json: no")),
            ("ERROR open /s/n-2/data/a.db/0012.log: no", Some("ERROR open data/a.db no")),
            ("ERROR 2027/01/05 Ab/c1/xYz= /s/n-2 /s/n-2/ http://10.0.0.1:80/", Some("ERROR")),
            (
                r#"{"level":"fatal","ts":"20:31","msg":"discovery failed","error":"member 8e9 has gone","stack":"a.go:2"}"#,
                Some("discovery failed: member has gone"),
            ),
            (
                "10:26PM ERR Stopping peer for error err=\"recovered from panic: rejected msg\"\npanic: pebble: closed",
                Some("panic: pebble: closed"),
            ),
            (
                "Error: Failed loading settings file:\n- Unable to parse settings file /s/n-2/data/settings.json",
                Some("- Unable to parse settings file data/settings.json"),
            ),
            (
                "Error: failed to load: no store\nfailed to load: no store",
                Some("Error: failed to load: no store"),
            ),
            (
                "panic: nil map\ngoroutine 7 [running]:\npanic({0x1, 0x2})\n\tpanic.go:7\nsync.(*M).Do(0x0)\n\tm.go:1\n\
                 a.org/b/v2/db.(*DB).Load.func2(0x0)\n\tdb.go:41 +0x2c\nmain.main()",
                Some("panic: nil map | in a.org/b/db.(*DB).Load.func"),
            ),
            ("F0109 a.go:4] no wal\ngoroutine 1 [running]:\n/src/a.go:4 +0x1d", Some("no wal")),
            ("INFO peers:\n- none", None),
            ("4:10PM INF TRANSFERRED", None),
            ("ERROR peer lost\nINFO new block", None),
        ] {
            let lines: Vec<String> = log.lines().map(str::to_owned).collect();
            assert_eq!(message(&lines).as_deref(), wanted);
        }
    }
}
