//! Decides which header a light node accepts next. This module uses neither a clock nor a socket.

use std::time::{Duration, Instant};

use netsplit_core::{CertifiedHeader, CommitError, Hash, Height, ValidatorSet};
use tracing::warn;

/// The time after which headers are skipped if no peer has offered the next one. All peers are then assumed
/// to have pruned it.
const SKIP_AFTER: Duration = Duration::from_secs(1);

/// The validators that the node trusts, based on the genesis and the headers so far.
pub(super) struct Trust {
    chain_id: Hash,
    height: Height,
    /// The validators of the newest header.
    validators: ValidatorSet,
    /// The hash of the next header's validators.
    next_validators: Hash,
    /// The time since which peers have offered only headers beyond the next one.
    gap_since: Option<Instant>,
}

impl Trust {
    pub fn of_genesis(chain_id: Hash, validators: ValidatorSet) -> Self {
        Self { chain_id, height: 0, validators, next_validators: Hash::ZERO, gap_since: None }
    }

    /// Continues from a header that this node has verified before.
    pub fn restore(&mut self, stored: &CertifiedHeader) -> Result<(), CommitError> {
        stored.verify(&self.chain_id, &stored.validators)?;
        self.advance_to(stored);
        Ok(())
    }

    /// Verifies a header from a peer, and returns whether it was accepted as the newest header. An error
    /// proves that the peer has forged it.
    pub fn take(&mut self, offered: &CertifiedHeader, now: Instant) -> Result<bool, CommitError> {
        let height = offered.header.height;
        let skips = height > self.height + 1;
        if height <= self.height || (skips && now - *self.gap_since.get_or_insert(now) < SKIP_AFTER) {
            return Ok(false);
        }
        let is_foretold = offered.header.validators_hash == self.next_validators;
        let trusted = if is_foretold { &offered.validators } else { &self.validators };
        match offered.verify(&self.chain_id, trusted) {
            // The peer may be honest, and have pruned the headers in between in which the validators changed.
            Err(error @ CommitError::Strangers(_)) if skips => {
                warn!(%error, "cannot skip to a header");
                return Ok(false);
            }
            verified => verified?,
        }
        self.advance_to(offered);
        Ok(true)
    }

    fn advance_to(&mut self, certified: &CertifiedHeader) {
        self.height = certified.header.height;
        self.validators = certified.validators.clone();
        self.next_validators = certified.header.next_validators_hash;
        self.gap_since = None;
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::sign_bytes::{self, VoteKind};
    use netsplit_core::{Commit, Header, Seal, SecretKey, Validator};

    use super::*;

    fn key(number: u8) -> SecretKey {
        SecretKey::from_seed([number; 32])
    }

    fn only(number: u8) -> ValidatorSet {
        ValidatorSet::new(vec![Validator { address: key(number).public(), power: 1 }]).unwrap()
    }

    /// Builds a header that is signed by the single validator `signer`, and that names `next` as the next
    /// validator.
    fn header(height: Height, signer: u8, next: u8) -> CertifiedHeader {
        let header = Header {
            protocol_version: 1,
            chain_id: Hash::ZERO,
            height,
            parent: Hash::ZERO,
            time_ms: height,
            proposer: key(signer).public(),
            tx_root: Hash::ZERO,
            state_root: Hash::ZERO,
            validators_hash: only(signer).hash(),
            next_validators_hash: only(next).hash(),
            last_commit_hash: Hash::ZERO,
            evidence_root: Hash::ZERO,
            seal: Seal::Bft,
        };
        let vote = sign_bytes::vote(&Hash::ZERO, VoteKind::Precommit, height, 0, Some(&header.id()));
        let commit =
            Commit::new(height, 0, header.id(), vec![(key(signer).public(), key(signer).sign(&vote))]);
        CertifiedHeader { header, commit, validators: only(signer) }
    }

    #[test]
    fn only_a_header_that_was_foretold_changes_all_validators() {
        let mut trust = Trust::of_genesis(Hash::ZERO, only(1));
        let now = Instant::now();
        assert!(trust.take(&header(1, 1, 2), now).unwrap());
        assert!(!trust.take(&header(1, 1, 2), now).unwrap(), "it is known");
        assert!(trust.take(&header(2, 3, 3), now).is_err());
        assert!(trust.take(&header(2, 2, 2), now).unwrap());
    }

    #[test]
    fn a_gap_is_skipped_after_a_wait_and_never_to_strangers() {
        let mut trust = Trust::of_genesis(Hash::ZERO, only(1));
        let now = Instant::now();
        assert!(!trust.take(&header(9, 1, 1), now).unwrap());
        assert!(!trust.take(&header(9, 2, 2), now + SKIP_AFTER).unwrap(), "nor is the peer blamed");
        assert!(trust.take(&header(9, 1, 1), now + SKIP_AFTER).unwrap());
        assert!(!trust.take(&header(20, 1, 1), now + SKIP_AFTER).unwrap(), "each gap has its own wait");
    }
}
