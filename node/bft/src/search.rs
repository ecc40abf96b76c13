//! Decides when a follower joins the search for a path between validators that cannot reach each other.
//!
//! If a block is late and a node has some votes but no quorum, it sends those votes to all neighbours,
//! followed by its status. A follower that receives such a status considers the block late at once, and does
//! the same. The votes therefore cross any open path at the speed of its links.

use netsplit_core::{Height, ValidatorSet};

use crate::message::Status;

/// The maximum number of searches that may follow each other without a rest. Each search floods two heights
/// with votes, which on a busy host causes the next search. Slow links or a lying neighbour would also
/// request one at every height.
const BURST: u32 = 4;
/// The number of consecutive heights without a search request that count as a rest.
const REST: Height = 2;

#[derive(Debug, Default)]
pub(crate) struct Searches {
    /// The last height at which a search was requested.
    asked_at: Height,
    /// The number of heights at which a search was requested since the last rest.
    streak: u32,
}

impl Searches {
    /// Records a request for a search, and returns whether one begins. It does if this is the first request
    /// at this height and not too many came before it.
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

/// Returns whether the sender of `status` has some prevotes or precommits, but fewer than a quorum. A node
/// that is only waiting for a proposal has none.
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
