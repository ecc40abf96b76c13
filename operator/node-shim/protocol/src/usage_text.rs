//! Recognizes the usage text in a program's output.
//!
//! A program that rejects its arguments prints the reason and then its usage, and many Go programs do so after
//! any error. The end of such an output does not say why the program has exited.

const TITLES: [&str; 4] = ["Usage:", "usage:", "USAGE:", "Usage of "];

/// Follows an output line by line.
#[derive(Clone, Debug, Default)]
pub struct UsageText {
    has_begun: bool,
}

impl UsageText {
    /// Returns whether a usage text begins with this line.
    pub fn is_title(line: &[u8]) -> bool {
        TITLES.iter().any(|title| line.starts_with(title.as_bytes()))
    }

    /// Returns whether the next line that is not blank is a heading or an indented line of a usage text. A title with a
    /// synopsis does not count, because it may be all that the program says.
    pub fn takes(&mut self, line: &[u8]) -> bool {
        let is_heading = line.trim_ascii_end().ends_with(b":") && !line.iter().any(u8::is_ascii_digit);
        let fits = is_heading || line.first().is_some_and(u8::is_ascii_whitespace);
        self.has_begun = Self::is_title(line) || (self.has_begun && fits);
        self.has_begun && fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_headings_and_indented_lines_after_a_title_are_taken() {
        for (output, left) in [
            ("Error: no\nUsage:\n  a [flags]\nGlobal Flags:\n      --b", "Error: no"),
            ("no flag\nUsage of a:\n  -b\n    \tsets b", "no flag"),
            ("usage: a DIR\n  DIR is a folder", "usage: a DIR"),
            ("Usage:\n  a\nError: no\nCaused by:\n    locked", "Error: no\nCaused by:\n    locked"),
            ("Usage:\n  a\npanicked at a.rs:1:2:\nno", "panicked at a.rs:1:2:\nno"),
        ] {
            let mut usage = UsageText::default();
            let lines: Vec<&str> = output.lines().filter(|line| !usage.takes(line.as_bytes())).collect();
            assert_eq!(lines.join("\n"), left);
        }
    }
}
