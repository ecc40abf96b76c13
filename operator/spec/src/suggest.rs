//! The nearest valid name for a wrong one.

use crate::units::clip;

/// Longer words are not compared: the cost is quadratic.
const MAX_WORD: usize = 64;

/// The candidate that is most similar to `word`, if one is similar enough.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if word.len() > MAX_WORD {
        return None;
    }
    let lower = word.to_lowercase();
    let limit = (word.chars().count() / 3).clamp(1, 4);
    candidates
        .into_iter()
        .filter(|candidate| candidate.len() <= MAX_WORD)
        .filter(|candidate| candidate.chars().count().abs_diff(lower.chars().count()) <= limit)
        .map(|candidate| (strsim::damerau_levenshtein(&lower, &candidate.to_lowercase()), candidate))
        .filter(|(distance, _)| *distance <= limit)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// ``unknown WHAT `word`, did you mean `near`?`` or the list of what is valid.
pub(crate) fn unknown(what: &str, word: &str, candidates: &[&str]) -> String {
    unknown_near(what, word, nearest(word, candidates.iter().copied()), candidates)
}

/// The same, if the nearest candidate has been looked for.
pub(crate) fn unknown_near(what: &str, word: &str, near: Option<&str>, candidates: &[&str]) -> String {
    /// Enough for all kinds of expectation.
    const LISTED: usize = 18;
    let shown = clip(word);
    if let Some(near) = near {
        return format!("unknown {what} `{shown}`, did you mean `{near}`?");
    }
    let listed: Vec<String> = candidates.iter().take(LISTED).map(|name| format!("`{name}`")).collect();
    let more = if candidates.len() > LISTED { ", ..." } else { "" };
    format!("unknown {what} `{shown}`, valid are {}{more}", listed.join(", "))
}
