//! Quoting for commands in messages, so that a user can paste them into a shell.

/// Quotes a word for a shell, unless it needs no quotes.
pub fn quoted(word: &str) -> String {
    shlex::Quoter::new().allow_nul(true).quote(word).expect("only a zero byte is ever refused").into_owned()
}
