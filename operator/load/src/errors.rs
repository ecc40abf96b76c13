//! Counts the errors of a load, so that the report can name the most frequent one.

use std::collections::BTreeMap;

/// The maximum number of kinds of errors. Further kinds are not counted.
const MAX_KINDS: usize = 64;

/// Error counts by kind. Two errors are of the same kind if they differ only in words that contain digits,
/// such as ids and node names.
#[derive(Default)]
pub(super) struct Errors(BTreeMap<String, Kind>);

struct Kind {
    example: String,
    count: u64,
    earlier: u64,
}

impl Errors {
    pub fn add(&mut self, error: &str) {
        let words = error.split(|letter: char| !letter.is_alphanumeric());
        let key: String = words.filter(|word| !word.contains(char::is_numeric)).collect();
        if self.0.len() < MAX_KINDS || self.0.contains_key(&key) {
            self.0
                .entry(key)
                .or_insert_with(|| Kind { example: error.to_owned(), count: 0, earlier: 0 })
                .count += 1;
        }
    }

    /// Ranks the errors so far below any later one.
    pub fn demote(&mut self) {
        self.0.values_mut().for_each(|kind| kind.earlier += std::mem::take(&mut kind.count));
    }

    pub fn most_frequent(&self) -> Option<String> {
        self.0.values().max_by_key(|kind| (kind.count, kind.earlier)).map(|kind| kind.example.clone())
    }
}
