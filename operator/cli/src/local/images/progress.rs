//! Shows the progress of a pull on standard error: a bar on a terminal, and otherwise one line for each step.

use std::{io::IsTerminal as _, time::Duration};

use indicatif::{ProgressBar, ProgressStyle};
use netsplit_images::Progress;
use parking_lot::Mutex;

use crate::output::printable;

const WITH_TOTAL: &str = "{msg} [{bar:25}] {bytes} of {total_bytes} ({elapsed})";
const WITHOUT_TOTAL: &str = "{spinner} {msg} {bytes} ({elapsed})";
const TICK: Duration = Duration::from_millis(100);

/// The progress display. Its bar disappears when it is dropped.
#[derive(Debug, Default)]
pub struct Display {
    bar: Mutex<Option<ProgressBar>>,
}

impl Progress for Display {
    fn begin(&self, what: &str, total_bytes: Option<u64>) {
        if !std::io::stderr().is_terminal() {
            eprintln!("{what}");
            return;
        }
        let mut current = self.bar.lock();
        if let Some(earlier) = current.take() {
            earlier.finish_and_clear();
        }
        let template = if total_bytes.is_some() { WITH_TOTAL } else { WITHOUT_TOTAL };
        let style =
            ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner());
        let bar = total_bytes.map_or_else(ProgressBar::no_length, ProgressBar::new);
        let bar = bar.with_style(style.progress_chars("=> ")).with_message(printable(what).into_owned());
        bar.enable_steady_tick(TICK);
        *current = Some(bar);
    }

    fn advance(&self, bytes: u64) {
        if let Some(bar) = &*self.bar.lock() {
            bar.inc(bytes);
        }
    }

    fn warn(&self, text: &str) {
        let print = || eprintln!("warning: {text}");
        self.bar.lock().as_ref().map_or_else(print, |bar| bar.suspend(print));
    }
}

impl Drop for Display {
    fn drop(&mut self) {
        if let Some(bar) = self.bar.get_mut() {
            bar.finish_and_clear();
        }
    }
}

/// Prints the line that says which image a name stands for.
pub fn announce(name: &str, digest: &str, source: impl std::fmt::Display) {
    eprintln!("image {name}: {digest} ({source})");
}
