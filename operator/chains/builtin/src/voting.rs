//! Decides the check `voting` of the built-in chain from one node's list of validators.

use netsplit_plan::experiment::Answer;
use netsplit_proto::node::Validator;

/// Returns whether the node `witness` knows that the validator with this address has signed above `height`. A
/// candidate that is not elected has nothing to sign.
pub(crate) fn answer(witness: &str, validators: &[Validator], address: &str, height: u64) -> Answer {
    if validators.is_empty() {
        return Answer::Unanswered(format!("{witness} was too busy to list its validators"));
    }
    match validators.iter().find(|one| one.address == address).map(|one| one.signed_height) {
        None => Answer::Truth(true),
        Some(Some(signed)) => Answer::Truth(signed > height),
        Some(None) => {
            Answer::Unusable(format!("{witness} does not report who signs: update its netsplit-node"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_elected_validator_must_have_signed_above_the_height() {
        let of = |address: &str, signed_height| {
            answer("a", &[Validator { address: "v".to_owned(), power: 1, signed_height }], address, 7)
        };
        assert_eq!(of("v", Some(8)), Answer::Truth(true));
        assert_eq!(of("v", Some(7)), Answer::Truth(false));
        assert_eq!(of("not elected", Some(0)), Answer::Truth(true));
        assert!(matches!(of("v", None), Answer::Unusable(_)));
        assert!(matches!(answer("a", &[], "v", 7), Answer::Unanswered(_)));
    }
}
