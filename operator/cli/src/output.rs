//! The one way to standard output and standard error.
//!
//! In this crate `print!`, `println!`, `eprint!` and `eprintln!` are the macros below; clippy refuses those of
//! the standard library. These never panic, and they escape control characters: a file, a node's log or a
//! token's name must not steer the terminal.

use std::{
    borrow::Cow,
    fmt::Arguments,
    io::{self, StdoutLock, Write},
    sync::atomic::{AtomicBool, Ordering},
};

macro_rules! print {
    ($($text:tt)*) => { $crate::output::print(format_args!($($text)*)) };
}

macro_rules! println {
    () => { print!("\n") };
    ($($text:tt)*) => { print!("{}\n", format_args!($($text)*)) };
}

macro_rules! eprint {
    ($($text:tt)*) => { $crate::output::eprint(format_args!($($text)*)) };
}

macro_rules! eprintln {
    () => { eprint!("\n") };
    ($($text:tt)*) => { eprint!("{}\n", format_args!($($text)*)) };
}

/// The exit code that shells report for a command that a closed pipe has ended.
const CLOSED: i32 = 141;

static IS_INCOMPLETE: AtomicBool = AtomicBool::new(false);
static OUTLIVES_READER: AtomicBool = AtomicBool::new(false);

/// From now on a closed output is an error like a full one: the command has work that must not be lost.
pub fn outlive_reader() {
    OUTLIVES_READER.store(true, Ordering::Relaxed);
}

/// Whether [`print`] has lost text, as to a full disk. The command went on, since it may have a testnet to
/// take down, but it has not succeeded.
pub fn is_incomplete() -> bool {
    IS_INCOMPLETE.load(Ordering::Relaxed)
}

/// What `print!` does.
pub fn print(text: Arguments<'_>) {
    note(try_print(&text.to_string()));
}

/// For a caller that has something better to do about a failure than [`print`].
pub fn try_print(text: &str) -> io::Result<()> {
    Verbatim::lock().write_now(&printable(text))
}

/// Keeps the result of a write to standard output; the first failure is reported.
pub fn note(written: io::Result<()>) {
    if let Err(error) = end_if_closed(written)
        && !IS_INCOMPLETE.swap(true, Ordering::Relaxed)
    {
        eprintln!("error: cannot write to standard output: {error}");
    }
}

/// What `eprint!` does.
pub fn eprint(text: Arguments<'_>) {
    to_standard_error(&printable(&text.to_string()));
}

/// Clears the last lines of the terminal behind standard output.
pub fn erase_lines(count: usize) {
    note(Verbatim::lock().write_now(&format!("\x1b[{count}A\x1b[J")));
}

/// Replaces the current line of the terminal behind standard error.
pub fn replace_line(text: &str) {
    to_standard_error(&format!("\r{}\x1b[K", printable(text)));
}

fn to_standard_error(text: &str) {
    // There is no other place to report the error.
    io::stderr().write_all(text.as_bytes()).ok();
}

/// Escapes what steers a terminal, but for line feeds and tabs. The escapes are those of JSON, whose meaning
/// they therefore keep.
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(steers) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if steers(character) {
            let escape = format!("\\u{:04x}", u32::from(character));
            shown.push_str(&escape);
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}

fn steers(character: char) -> bool {
    match character {
        '\n' | '\t' => false,
        // These make a terminal show text in another order.
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        _ => character.is_control(),
    }
}

/// [`try_print`] as a writer, for text that is too long to hold. Each write must be whole characters.
pub struct Text;

impl Write for Text {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        try_print(&String::from_utf8_lossy(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Standard output, with nothing escaped: for the program that `exec` runs, whose terminal it is.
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

/// Ends in silence when the reader has gone, as in `netsplit status | head -1`.
///
/// Not by SIGPIPE: it is sent for a closed socket, too, and a lost supervisor has to be reported.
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
