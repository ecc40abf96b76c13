//! When a follower joins the search for a path between validators that do not hear each other.
//!
//! A node that is late and holds votes, but no quorum of them, gives them to all neighbours ahead of its status.
//! A follower that gets such a status is late at once, and does the same. So the votes cross any open path at the
//! speed of its links.

use netsplit_core::{Height, ValidatorSet};

use crate::message::Status;

/// Searches that may follow each other without a rest. Each floods two heights with votes. On a busy host that causes
/// the next one, and slow links or a lying neighbour would ask for one at each height.
const BURST: u32 = 4;
/// So many heights in a row without a request are a rest.
const REST: Height = 2;

#[derive(Debug, Default)]
pub(crate) struct Searches {
    /// The last height at which one was asked for.
    asked_at: Height,
    /// At how many heights since the last rest.
    streak: u32,
}

impl Searches {
    /// Whether a search begins: there is none at this height yet, and not too many came before.
    pub fn begin(&mut self, height: Height) -> bool {
        if height == self.asked_at {
            return false;
        }
        let is_rested = height > self.asked_at + REST;
        self.streak = if is_rested { 1 } else { self.streak.saturating_add(1) };
        self.asked_at = height;
        self.is_on(height)
    }

    pub fn is_on(&self, height: Height) -> bool {
        height == self.asked_at && self.streak <= BURST
    }
}

/// Whether the sender holds votes of a kind, but too few. One that only waits for a proposal holds none.
pub(crate) fn lacks_quorum(status: &Status, validators: &ValidatorSet) -> bool {
    let is_short = |held: u128| {
        let voters = validators.iter().enumerate().filter(|(index, _)| held & 1 << index != 0);
        let power: u64 = voters.map(|(_, validator)| validator.power).sum();
        power > 0 && power < validators.quorum()
    };
    status.round.is_some() && (is_short(status.prevotes) || is_short(status.precommits))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_searches_without_a_rest_are_limited() {
        let begun = |step| {
            let mut searches = Searches::default();
            let asked_twice = (10..30).step_by(step).chain([32]).flat_map(|height| [height; 2]);
            asked_twice.filter(|height| searches.begin(*height)).collect::<Vec<Height>>()
        };
        assert_eq!(begun(1), [10, 11, 12, 13, 32]);
        assert_eq!(begun(2), [10, 12, 14, 16, 32]);
        assert_eq!(begun(3), [10, 13, 16, 19, 22, 25, 28, 32]);
    }
}
