//! Shows the progress of a file transfer.

use std::time::Instant;

use indicatif::ProgressBar;
use netsplit_cli_base::output;

/// A progress display. It updates one line in a terminal, and otherwise prints a new line every two seconds.
pub struct Progress {
    spinner: ProgressBar,
    last_line: Instant,
}

impl Progress {
    pub fn new() -> Self {
        Self { spinner: output::spinner(), last_line: Instant::now() }
    }

    pub fn update(&mut self, text: &str) {
        if self.spinner.is_hidden() && self.last_line.elapsed().as_secs() >= 2 {
            self.last_line = Instant::now();
            eprintln!("{text}");
        }
        self.spinner.set_message(output::printable(text).into_owned());
    }

    /// Prints a warning that later progress does not overwrite.
    pub fn warn(&self, text: &str) {
        self.spinner.suspend(|| eprintln!("warning: {text}"));
    }
}
