//! Decides a party's next step in a swap, and thereby who gets the money. The rules depend only on what the
//! party currently sees. They do no I/O and keep no state.
//!
//! A view may be out of date, and any transaction that was ever sent may still become final. The maker
//! therefore refunds her lock only when a final block of the second chain shows that no claim of hers can
//! succeed there.

use netsplit_core::ledger::{Amount, Lock, LockState, Terms};
use netsplit_core::{Address, Hash, Height};

/// The number of blocks in which the taker can still claim after the maker has given notice of a refund.
pub(super) const NOTICE_BLOCKS: u32 = 50;
/// No claim is sent within this time of the lock's expiry, because a late claim would reveal the secret for
/// nothing.
const MARGIN_MS: u64 = 2000;

/// How a swap has ended for one party.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Each party has what the other has locked.
    Swapped,
    /// This party has its amount back.
    Refunded,
    /// The other party has both amounts.
    Lost,
    /// This party has both amounts.
    HasBoth,
    /// The taker has not locked anything, and it is too late to do so.
    NeverAccepted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Party {
    Maker,
    Taker,
}

/// A chain's newest final block. It is read before that chain's lock, and from the same node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    pub height: Height,
    pub time_ms: u64,
}

/// What a party sees of the two chains.
#[derive(Clone, Debug)]
pub(super) struct View {
    /// The maker's lock.
    pub first: Lock,
    pub first_head: Head,
    /// The taker's lock.
    pub second: Option<Lock>,
    pub second_head: Head,
    /// Whether the second chain has made a block since the previous view.
    pub is_second_moving: bool,
    /// The current time on the second chain.
    pub now_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    End(Ending),
    /// Claim the first lock for the taker, with the secret that was revealed on the second chain.
    ClaimFirst {
        secret: Hash,
    },
    /// Claim the second lock for the maker, which reveals the secret.
    ClaimSecond,
    /// Give notice of the first lock's refund, or refund it once the notice has run out.
    RefundFirst,
    RefundSecond,
    /// Wait, and show this reason to the user.
    Wait(&'static str),
}

const OTHER_PARTY: &str = "waiting for the other party, or for the time of the refund";
const NOTICE: &str =
    "the refund is announced, and the money is not back yet: waiting for the notice to run out";
const UNDECIDED: &str = "the lock has expired, but a claim on the second testnet may still become final: \
    waiting for that testnet. Only if it is gone for good, use `netsplit wallet refund`";
const NOT_ACCEPTED: &str = "this account has not accepted the swap";

impl View {
    pub fn next(&self, party: Party) -> Step {
        let one_sided = |winner| Step::End(if party == winner { Ending::HasBoth } else { Ending::Lost });
        match (self.first.state, self.second.as_ref().map(|second| second.state)) {
            (LockState::Claimed { .. }, Some(LockState::Claimed { .. })) => Step::End(Ending::Swapped),
            (LockState::Refunded, Some(LockState::Claimed { .. })) => one_sided(Party::Maker),
            (LockState::Claimed { .. }, Some(LockState::Refunded)) => one_sided(Party::Taker),
            (_, Some(LockState::Claimed { secret })) => Step::ClaimFirst { secret },
            _ if party == Party::Maker => self.next_of_maker(),
            _ => self.next_of_taker(),
        }
    }

    fn next_of_maker(&self) -> Step {
        let is_due = is_due(&self.first, self.first_head);
        match self.first.state {
            LockState::Refunded => Step::End(Ending::Refunded),
            LockState::Open | LockState::Claimed { .. } if self.is_time_to_claim() => Step::ClaimSecond,
            _ if self.may_be_paid() => Step::Wait(if is_due { UNDECIDED } else { OTHER_PARTY }),
            LockState::Claimed { .. } => Step::End(Ending::Lost),
            _ if is_due => Step::RefundFirst,
            LockState::Noticed { .. } => Step::Wait(NOTICE),
            LockState::Open => Step::Wait(OTHER_PARTY),
        }
    }

    fn next_of_taker(&self) -> Step {
        match &self.second {
            None if self.second_head.time_ms >= self.first.terms.expires_ms => {
                Step::End(Ending::NeverAccepted)
            }
            None => Step::Wait(NOT_ACCEPTED),
            Some(second) if second.state == LockState::Refunded => Step::End(Ending::Refunded),
            Some(second) if is_due(second, self.second_head) => Step::RefundSecond,
            Some(_) => Step::Wait(OTHER_PARTY),
        }
    }

    fn is_time_to_claim(&self) -> bool {
        self.is_second_moving
            && self.may_be_paid()
            && self.second.as_ref().is_some_and(|second| self.now_ms + MARGIN_MS < second.terms.expires_ms)
    }

    /// Returns whether a claim by the maker could still succeed in a later block of the second chain.
    fn may_be_paid(&self) -> bool {
        match &self.second {
            // This node may be behind the node that showed the taker's lock. Any lock that the maker claims
            // expires before her own.
            None => self.second_head.time_ms < self.first.terms.expires_ms,
            Some(second) => {
                second.state == LockState::Open
                    && matches_offer(second, &self.first)
                    && self.second_head.time_ms < second.terms.expires_ms
            }
        }
    }
}

/// Returns whether the taker has locked what the maker wants, in a lock that expires before the maker's.
fn matches_offer(second: &Lock, first: &Lock) -> bool {
    second.terms.to == first.from
        && second.terms.expires_ms < first.terms.expires_ms
        && second.terms.notice_blocks == 0
        && first.terms.wants.as_ref().is_some_and(|(wanted, _)| *wanted == second.terms.amount)
}

fn is_due(lock: &Lock, head: Head) -> bool {
    match lock.state {
        LockState::Open => head.time_ms >= lock.terms.expires_ms,
        LockState::Noticed { refund_at } => head.height >= refund_at,
        LockState::Claimed { .. } | LockState::Refunded => false,
    }
}

/// The current time on each chain. After a clock fault, one can be far ahead of the other.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub first_ms: u64,
    pub second_ms: u64,
}

/// Returns the terms of the taker's lock of `amount`, which lasts for half of the time that is left on both
/// chains. Returns `None` if too little time is left.
pub(super) fn taker_terms(first: &Lock, amount: Amount, now: Times) -> Option<Terms> {
    let half_ms = first.terms.expires_ms.saturating_sub(now.first_ms.max(now.second_ms)) / 2;
    let leaves_time =
        first.state == LockState::Open && half_ms > MARGIN_MS && first.terms.notice_blocks >= NOTICE_BLOCKS;
    leaves_time.then_some(Terms {
        to: first.from,
        amount,
        hash: first.terms.hash,
        expires_ms: now.second_ms + half_ms,
        notice_blocks: 0,
        wants: None,
    })
}

impl Party {
    /// Returns the role of an account in the swap, if it has one.
    pub fn of(account: &Address, first: &Lock) -> Option<Self> {
        if *account == first.from {
            Some(Self::Maker)
        } else {
            (*account == first.terms.to).then_some(Self::Taker)
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::ledger::COIN;

    use super::*;

    #[test]
    fn the_takers_lock_ends_first_also_if_the_first_chain_is_ahead() {
        let amount = Amount::new(1, COIN);
        let to = Address::ed25519([1; 32]);
        let terms = Terms {
            to,
            amount: amount.clone(),
            hash: Hash::ZERO,
            expires_ms: 660_000,
            notice_blocks: NOTICE_BLOCKS,
            wants: None,
        };
        let first = Lock { from: to, terms, state: LockState::Open };
        let second = taker_terms(&first, amount, Times { first_ms: 600_000, second_ms: 1_000 }).unwrap();
        assert_eq!(second.expires_ms, 31_000);
    }
}
