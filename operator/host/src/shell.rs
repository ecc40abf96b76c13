//! Quoting for commands in messages, so that a user can paste them into a shell.

/// Quotes a word for a shell, unless it needs no quotes.
pub fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./=:,+@%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn a_word_is_quoted_for_a_shell() {
        assert_eq!(["a/b.yaml", "it's so", ""].map(quoted), ["a/b.yaml", r"'it'\''s so'", "''"]);
    }
}
