//! Suggests the nearest valid name for a typo, in a spec or on the command line.

use crate::units::clip;

/// Longer words of a spec are not compared, because the cost is quadratic.
const MAX_WORD: usize = 64;

/// Returns the candidate that is most similar to a word of a spec, if one is similar enough. Case is ignored.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if word.len() > MAX_WORD {
        return None;
    }
    let max_edits = (word.chars().count() / 3).clamp(1, 4);
    let candidates = candidates.into_iter().filter(|candidate| candidate.len() <= MAX_WORD);
    fewest_edits(word, candidates, max_edits, str::to_lowercase)
}

/// Returns the end of a message about an unknown name on the command line: ``, did you mean `validator-0`?``,
/// or the list of valid names if none is similar. The result is empty if there are no valid names.
///
/// It allows more edits than [`nearest`], so that `crash` finds `crashes`, and it is case-sensitive. If several
/// names are equally similar, it suggests the first in alphabetical order.
pub fn typo_hint(wrong: &str, valid: &[String]) -> String {
    let mut sorted: Vec<&str> = valid.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    match fewest_edits(wrong, sorted, wrong.len() / 3 + 1, str::to_owned) {
        Some(name) => format!(", did you mean `{name}`?"),
        None if valid.is_empty() => String::new(),
        None => format!("; there are: {}", valid.join(", ")),
    }
}

/// Returns the first candidate with the smallest edit distance to `word`, unless that exceeds `max_edits`. Both
/// sides pass through `normalize` before they are compared.
fn fewest_edits<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
    max_edits: usize,
    normalize: fn(&str) -> String,
) -> Option<&'a str> {
    let word = normalize(word);
    candidates
        .into_iter()
        .filter(|candidate| candidate.chars().count().abs_diff(word.chars().count()) <= max_edits)
        .map(|candidate| (strsim::damerau_levenshtein(&word, &normalize(candidate)), candidate))
        .filter(|(distance, _)| *distance <= max_edits)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Returns a message such as ``unknown WHAT `word`, did you mean `near`?``. If no candidate is similar, the
/// message lists the valid ones instead.
pub(crate) fn unknown(what: &str, word: &str, candidates: &[&str]) -> String {
    unknown_near(what, word, nearest(word, candidates.iter().copied()), candidates)
}

/// Works like [`unknown`], for a caller that has already searched for the nearest candidate.
pub(crate) fn unknown_near(what: &str, word: &str, near: Option<&str>, candidates: &[&str]) -> String {
    /// The maximum number of names in a message, which is enough for all kinds of expectation.
    const LISTED: usize = 18;
    let shown = clip(word);
    if let Some(near) = near {
        return format!("unknown {what} `{shown}`, did you mean `{near}`?");
    }
    let listed: Vec<String> = candidates.iter().take(LISTED).map(|name| format!("`{name}`")).collect();
    let more = if candidates.len() > LISTED { ", ..." } else { "" };
    format!("unknown {what} `{shown}`, valid are {}{more}", listed.join(", "))
}

#[cfg(test)]
mod tests {
    use super::{nearest, typo_hint};

    #[test]
    fn a_typo_gets_the_nearest_name_and_an_unknown_name_the_list() {
        let valid = ["validator-0".to_owned(), "full-0".to_owned()];
        assert_eq!(typo_hint("valdator-0", &valid), ", did you mean `validator-0`?");
        assert_eq!(typo_hint("zzz", &valid), "; there are: validator-0, full-0");
        assert_eq!(typo_hint("zzz", &[]), "");
    }

    #[test]
    fn the_command_line_allows_more_edits_than_a_spec() {
        assert_eq!(typo_hint("crash", &["crashes".to_owned()]), ", did you mean `crashes`?");
        assert_eq!(nearest("crash", ["crashes"]), None);
    }
}
