//! Scenarios derive their YAML from the examples by replacing text.

/// A text replacement that fails loudly if the example does not match.
pub trait Edit {
    /// Works like [`str::replace`], but panics if `from` does not occur.
    fn edited(&self, from: &str, to: &str) -> String;
}

impl Edit for str {
    #[track_caller]
    fn edited(&self, from: &str, to: &str) -> String {
        assert!(self.contains(from), "cannot replace {from:?}, because it does not occur in:\n{self}");
        self.replace(from, to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "cannot replace \"for: 5s\"")]
    fn a_missing_text_is_reported() {
        "for: 6s".edited("for: 5s", "for: 1s");
    }
}
