//! The nearest valid name for a misspelled one.

/// Returns ``, did you mean `length`?`` if a candidate is one typing error away from `word`.
pub(super) fn did_you_mean<'a>(word: &str, mut candidates: impl Iterator<Item = &'a str>) -> Option<String> {
    let word = word.to_ascii_lowercase();
    let near =
        candidates.find(|name| is_one_edit_apart(word.as_bytes(), name.to_ascii_lowercase().as_bytes()))?;
    Some(format!(", did you mean `{near}`?"))
}

/// An edit adds, removes or replaces a letter, or swaps two adjacent ones.
fn is_one_edit_apart(one: &[u8], other: &[u8]) -> bool {
    let common = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    match (&one[common..], &other[common..]) {
        ([a, b, one @ ..], [c, d, other @ ..]) if (a, b) == (d, c) && one == other => true,
        (one @ [_, one_rest @ ..], other @ [_, other_rest @ ..]) => {
            one_rest == other_rest || one_rest == other || one == other_rest
        }
        (one, other) => one.len() + other.len() <= 1,
    }
}
