//! How far a transfer is.

use std::time::Instant;

use indicatif::ProgressBar;

use crate::{commands::start, output};

/// One line in a terminal; elsewhere a new one every two seconds.
pub struct Progress {
    spinner: ProgressBar,
    last_line: Instant,
}

impl Progress {
    pub fn new() -> Self {
        Self { spinner: start::spinner(), last_line: Instant::now() }
    }

    pub fn tell(&mut self, text: &str) {
        if self.spinner.is_hidden() && self.last_line.elapsed().as_secs() >= 2 {
            self.last_line = Instant::now();
            eprintln!("{text}");
        }
        self.spinner.set_message(output::printable(text).into_owned());
    }

    /// A line that stays.
    pub fn warn(&self, text: &str) {
        self.spinner.suspend(|| eprintln!("warning: {text}"));
    }
}
