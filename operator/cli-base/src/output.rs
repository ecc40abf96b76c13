//! The only way in which the command line writes to standard output and standard error.
//!
//! In its crates, `print!`, `println!`, `eprint!` and `eprintln!` are the macros below, and clippy rejects
//! those of the standard library. These macros never panic. They also escape control characters, so that a
//! file, a node's log or a token's name cannot control the terminal.

use std::{
    borrow::Cow,
    fmt::Arguments,
    io::{self, IsTerminal as _, StdoutLock, Write},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};

#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::output::print(format_args!($($text)*)) };
}

#[macro_export]
macro_rules! println {
    () => { $crate::print!("\n") };
    ($($text:tt)*) => { $crate::print!("{}\n", format_args!($($text)*)) };
}

#[macro_export]
macro_rules! eprint {
    ($($text:tt)*) => { $crate::output::eprint(format_args!($($text)*)) };
}

#[macro_export]
macro_rules! eprintln {
    () => { $crate::eprint!("\n") };
    ($($text:tt)*) => { $crate::eprint!("{}\n", format_args!($($text)*)) };
}

/// The exit code that shells report for a command that was killed by SIGPIPE.
const CLOSED: i32 = 141;

static IS_INCOMPLETE: AtomicBool = AtomicBool::new(false);
static OUTLIVES_READER: AtomicBool = AtomicBool::new(false);

/// Makes a closed standard output an ordinary write error, like a full disk, instead of a reason to exit.
/// Call this when the command has work that must not be lost.
pub fn survive_closed_output() {
    OUTLIVES_READER.store(true, Ordering::Relaxed);
}

/// Returns whether [`print()`] has lost output, for example because the disk is full. The command continues in
/// that case, because it may have a testnet to take down, but it must not exit with code 0.
pub fn is_incomplete() -> bool {
    IS_INCOMPLETE.load(Ordering::Relaxed)
}

/// Implements `print!`.
pub fn print(text: Arguments<'_>) {
    note(try_print(&text.to_string()));
}

/// Prints like [`print()`], but returns a failure for the caller to handle.
pub fn try_print(text: &str) -> io::Result<()> {
    Verbatim::lock().write_now(&printable(text))
}

/// Records the result of a write to standard output, and reports the first failure.
pub fn note(written: io::Result<()>) {
    if let Err(error) = end_if_closed(written)
        && !IS_INCOMPLETE.swap(true, Ordering::Relaxed)
    {
        eprintln!("error: cannot write to standard output: {error}");
    }
}

/// Implements `eprint!`.
pub fn eprint(text: Arguments<'_>) {
    to_standard_error(&printable(&text.to_string()));
}

/// Erases the last `count` lines of the terminal that standard output is connected to.
pub fn erase_lines(count: usize) {
    note(Verbatim::lock().write_now(&format!("\x1b[{count}A\x1b[J")));
}

/// Replaces the current line of the terminal that standard error is connected to.
pub fn replace_line(text: &str) {
    to_standard_error(&format!("\r{}\x1b[K", printable(text)));
}

/// Returns a spinner on standard error, which is hidden unless that is a terminal.
pub fn spinner() -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{spinner} {msg} ({elapsed})")
        .unwrap_or_else(|_| ProgressStyle::default_spinner());
    let bar = ProgressBar::new_spinner().with_style(style);
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}

fn to_standard_error(text: &str) {
    // There is no other place to report the error.
    io::stderr().write_all(text.as_bytes()).ok();
}

/// Escapes the characters that control a terminal, except for line feeds and tabs. It uses JSON's escape
/// sequences, so JSON output keeps its meaning.
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_terminal_control) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if is_terminal_control(character) {
            let escape = format!("\\u{:04x}", u32::from(character));
            shown.push_str(&escape);
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}

fn is_terminal_control(character: char) -> bool {
    match character {
        '\n' | '\t' => false,
        // These bidirectional control characters make a terminal reorder text.
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        _ => character.is_control(),
    }
}

/// A writer that calls [`try_print`], for text that is too long to keep in memory. Each write must consist of
/// complete characters.
#[derive(Debug)]
pub struct Text;

impl Write for Text {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        try_print(&String::from_utf8_lossy(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Standard output without any escaping, for output that must stay unchanged, such as that of the program
/// that `exec` runs.
#[derive(Debug)]
pub struct Verbatim(StdoutLock<'static>);

impl Verbatim {
    pub fn lock() -> Self {
        Self(io::stdout().lock())
    }

    fn write_now(mut self, text: &str) -> io::Result<()> {
        self.write_all(text.as_bytes())?;
        self.flush()
    }
}

impl Write for Verbatim {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        end_if_closed(self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        end_if_closed(self.0.flush())
    }
}

/// Exits silently if standard output has been closed, as in `netsplit status | head -1`.
///
/// The default action of SIGPIPE cannot be used for this. The signal is also sent for a closed socket, and a
/// lost connection to the supervisor has to be reported.
fn end_if_closed<T>(written: io::Result<T>) -> io::Result<T> {
    let is_closed = written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe);
    if is_closed && !OUTLIVES_READER.load(Ordering::Relaxed) {
        std::process::exit(CLOSED);
    }
    written
}

#[cfg(test)]
mod tests {
    use super::printable;

    #[test]
    fn text_stays_and_what_steers_a_terminal_is_escaped() {
        assert_eq!(printable("Zürich\t▇\n"), "Zürich\t▇\n");
        assert_eq!(printable("\x1b[2J\r\u{9b}\u{202e}"), r"\u001b[2J\u000d\u009b\u202e");
    }

    #[test]
    fn json_keeps_its_meaning() {
        let text = "\\\u{7f}\u{9b}\x1b\u{202e}";
        let json = serde_json::to_string(text).unwrap();
        assert!(printable(&json).is_ascii());
        assert_eq!(serde_json::from_str::<String>(&printable(&json)).unwrap(), text);
    }
}
