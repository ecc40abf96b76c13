//! Shell patterns for paths.

/// Returns whether a pattern matches the whole path. It may have `*`, `?`, classes such as `[0-9]` and `[!a]`, and a
/// backslash before a character that is meant literally. A slash is an ordinary character.
pub fn matches(pattern: &str, path: &str) -> bool {
    let (mut pattern, mut path) = (pattern, path);
    // The rest of the pattern after the latest star, and the rest of the path after what that star has taken.
    let mut star = None;
    loop {
        if let Some(rest) = pattern.strip_prefix('*') {
            pattern = rest;
            star = Some((rest, path));
            continue;
        }
        let Some((next, after)) = split_first(path) else { return pattern.is_empty() };
        if let Some(rest) = accept(pattern, next) {
            (pattern, path) = (rest, after);
        } else if let Some((rest, (_, after))) =
            star.and_then(|(rest, path)| Some((rest, split_first(path)?)))
        {
            (pattern, path) = (rest, after);
            star = Some((rest, after));
        } else {
            return false;
        }
    }
}

fn split_first(text: &str) -> Option<(char, &str)> {
    let mut characters = text.chars();
    Some((characters.next()?, characters.as_str()))
}

/// Returns the rest of the pattern if its first element matches the character.
fn accept(pattern: &str, given: char) -> Option<&str> {
    let (first, rest) = split_first(pattern)?;
    let (is_match, rest) = match first {
        '?' => (true, rest),
        '\\' if let Some((literal, rest)) = split_first(rest) => (literal == given, rest),
        '[' if let Some(class) = class(rest, given) => class,
        _ => (first == given, rest),
    };
    is_match.then_some(rest)
}

/// Returns whether a class contains the character, and what follows the class. Returns `None` if it has no end.
fn class(after_bracket: &str, given: char) -> Option<(bool, &str)> {
    let negated = after_bracket.strip_prefix(['!', '^']);
    let mut rest = negated.unwrap_or(after_bracket);
    let mut contains = false;
    loop {
        let (low, after) = split_first(rest)?;
        let high = after.strip_prefix('-').and_then(split_first).filter(|(high, _)| *high != ']');
        let (high, after) = high.unwrap_or((low, after));
        contains |= (low..=high).contains(&given);
        match after.strip_prefix(']') {
            Some(after) => return Some((contains != negated.is_some(), after)),
            None => rest = after,
        }
    }
}

/// Returns a pattern for the path without its numbers, hashes and random names.
pub fn generalize(path: &str) -> String {
    let mut pattern = String::with_capacity(path.len());
    let mut rest = path;
    while let Some((first, after)) = split_first(rest) {
        if !first.is_ascii_alphanumeric() {
            pattern.extend("*?[\\".contains(first).then_some('\\').into_iter().chain([first]));
            rest = after;
            continue;
        }
        let (word, after) =
            rest.split_at(rest.find(|one: char| !one.is_ascii_alphanumeric()).unwrap_or(rest.len()));
        rest = after;
        let stem = word.trim_end_matches(|one: char| one.is_ascii_digit());
        let is_hex = word.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_random =
            stem.bytes().filter(u8::is_ascii_digit).count() > 1 || stem.starts_with(char::is_numeric);
        // Four random hexadecimal digits may look like a word or a number, as in the Bitcoin family's `peers.bd9f`.
        let is_suffix = rest.is_empty() && pattern.ends_with('.');
        let is_in_group = pattern.ends_with('-') || rest.starts_with('-');
        let is_short_hash = is_hex && word.len() == 4 && (is_suffix || is_in_group);
        if (is_hex && word.len() >= 8) || is_short_hash || is_random {
            pattern.push('*');
        } else {
            pattern.push_str(stem);
            pattern.extend((stem != word).then_some("[0-9]*"));
        }
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Random;

    #[test]
    fn patterns_match_as_in_the_case_statement_of_a_shell() {
        let mut random = Random(1);
        let mut text = |parts: &[&str]| -> String {
            (0..=random.below(4)).map(|_| parts[random.below(parts.len() as u64) as usize]).collect()
        };
        let elements = ["a", "b", "/", "*", "*", "?", "[a-c]", "[!a]", "[]a]", "[a-]", "\\*"];
        let cases: Vec<_> =
            (0..3000).map(|_| (text(&elements), text(&["a", "b", "/", "*", "-", "]"]))).collect();
        let line = |(pattern, path): &(String, String)| {
            format!("case '{path}' in {pattern}) echo y;; *) echo n;; esac\n")
        };
        let script = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&script, cases.iter().map(line).collect::<String>()).unwrap();
        let output = std::process::Command::new("sh").arg(script.path()).output().unwrap();
        let answers = String::from_utf8(output.stdout).unwrap();
        assert!(answers.lines().count() == cases.len() && answers.matches('y').count() > 300);
        for ((pattern, path), answer) in cases.iter().zip(answers.lines()) {
            assert_eq!(matches(pattern, path), answer == "y", "{pattern} and {path}");
        }
    }

    #[test]
    fn numbers_hashes_and_random_names_are_left_out() {
        for (path, pattern) in [
            ("data/state.db/000012.log", "data/state.db/[0-9]*.log"),
            ("member/wal/0000000000000000-000000000000001a.wal", "member/wal/*-*.wal"),
            ("blocks/blk00003.dat", "blocks/blk[0-9]*.dat"),
            ("p2p/.tmpA1b2Cx", "p2p/.*"),
            ("objects/abcdef12", "objects/*"),
            ("peers.bd9f", "peers.*"),
            ("peers.1234", "peers.*"),
            ("a123-4567-cafe-0f1e", "*-*-*-*"),
            ("feed/headers.0000.cdat", "feed/headers.[0-9]*.cdat"),
            ("p2p/db", "p2p/db"),
            ("é [x*", "é \\[x\\*"),
        ] {
            assert_eq!(generalize(path), pattern);
            assert!(matches(pattern, path), "{path}");
        }
        assert!(!matches(&generalize("CURRENT.7"), "CURRENT.bak"));
    }
}
