//! When a follower joins the search for a path between validators that do not hear each other.
//!
//! A node that is late and holds votes, but no quorum of them, gives them to all neighbours ahead of its status.
//! A follower that gets such a status is late at once, and does the same. So the votes cross any open path at the
//! speed of its links.

use netsplit_core::{Height, ValidatorSet};

use crate::message::Status;

/// Searches that may follow each other at once.
const BURST: Height = 4;
/// Heights after which one more may. A search floods two heights with votes, and a busy host, slow links or a lying
/// neighbour would ask for one at each height.
const REFILL: Height = 16;

#[derive(Debug, Default)]
pub(crate) struct Searches {
    last: Option<Height>,
    /// The height from which a whole burst is allowed again.
    rested_at: Height,
}

impl Searches {
    /// Whether a search begins: there is none at this height yet, and not too many came before.
    pub fn begin(&mut self, height: Height) -> bool {
        let rested_at = self.rested_at.max(height) + REFILL;
        if self.is_on(height) || rested_at > height + BURST * REFILL {
            return false;
        }
        self.last = Some(height);
        self.rested_at = rested_at;
        true
    }

    pub fn is_on(&self, height: Height) -> bool {
        self.last == Some(height)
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
    fn searches_at_every_height_are_limited_after_a_burst() {
        let mut searches = Searches::default();
        let asked_twice = (10..60).flat_map(|height| [height; 2]);
        let begun: Vec<Height> = asked_twice.filter(|height| searches.begin(*height)).collect();
        assert_eq!(begun, [10, 11, 12, 13, 26, 42, 58]);
        assert!((200..204).all(|height| searches.begin(height)));
    }
}
