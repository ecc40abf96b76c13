//! Hash time locks: the two halves of a swap between chains.
//!
//! The second lock of a swap expires by the clock, so a stall of its chain cannot make it outlast the first.
//! The first lock is refunded only some blocks after a notice, so a stall of its chain cannot use up the time
//! for a claim.

use borsh::{BorshDeserialize, BorshSerialize};

use super::token::{give, take};
use super::{Amount, BlockContext, Failure, Overlay, Record, StateView};
use crate::{Address, Domain, Hash, Height, encode};

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Terms {
    pub to: Address,
    pub amount: Amount,
    /// The hash of the secret, in [`Domain::Secret`].
    pub hash: Hash,
    pub expires_ms: u64,
    /// The number of blocks between the notice of a refund and the refund itself. If it is above 0, a claim
    /// stays valid until the refund, even after the lock has expired.
    pub notice_blocks: u32,
    /// The amount that the sender wants in return, and the id of the chain on which it is to be paid. This is
    /// only information for the other party.
    pub wants: Option<(Amount, Hash)>,
}

/// A hash time lock. It stays in the state after it is claimed or refunded, because the other party reads the
/// secret there.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Lock {
    pub from: Address,
    pub terms: Terms,
    pub state: LockState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum LockState {
    Open,
    Noticed { refund_at: Height },
    Claimed { secret: Hash },
    Refunded,
}

impl Record for Lock {
    const PREFIX: u8 = b'l';
    type Key = Hash;
}

/// An action on a lock. Anyone may claim or refund a lock, since the money goes to the party that the lock
/// names.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum LockAction {
    Lock(Box<Terms>),
    Claim { lock: Hash, secret: Hash },
    Refund(Hash),
}

impl Lock {
    pub fn id(from: &Address, hash: &Hash) -> Hash {
        Hash::of(Domain::Created, &encode(&(from, hash)))
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, LockState::Claimed { .. } | LockState::Refunded)
    }

    fn open(state: &impl StateView, id: &Hash) -> Result<Self, Failure> {
        Self::read(state, id)?
            .filter(|lock| !lock.has_ended())
            .ok_or(Failure::Rule("the lock has ended, or was never made"))
    }
}

pub(super) fn execute(
    state: &mut Overlay<impl StateView>,
    signer: &Address,
    action: &LockAction,
    block: &BlockContext,
) -> Result<(), Failure> {
    match action {
        LockAction::Lock(terms) => {
            let id = Lock::id(signer, &terms.hash);
            Failure::unless(
                Lock::read(state, &id)?.is_none(),
                "this account has locked for this swap already",
            )?;
            Failure::unless(block.time_ms < terms.expires_ms, "the lock has expired")?;
            Failure::unless(terms.amount.units > 0, "a lock needs an amount above 0")?;
            Failure::unless(
                terms.wants.as_ref().is_none_or(|(wanted, _)| super::token::is_symbol(&wanted.symbol)),
                "the lock wants no token",
            )?;
            take(state, signer, &terms.amount)?;
            Lock { from: *signer, terms: (**terms).clone(), state: LockState::Open }.write(state, &id);
        }
        LockAction::Claim { lock: id, secret } => {
            let lock = Lock::open(state, id)?;
            Failure::unless(
                Hash::of(Domain::Secret, secret.as_ref()) == lock.terms.hash,
                "the secret is wrong",
            )?;
            Failure::unless(
                lock.terms.notice_blocks > 0 || block.time_ms < lock.terms.expires_ms,
                "the lock has expired",
            )?;
            give(state, &lock.terms.to, &lock.terms.amount)?;
            Lock { state: LockState::Claimed { secret: *secret }, ..lock }.write(state, id);
        }
        LockAction::Refund(id) => {
            let mut lock = Lock::open(state, id)?;
            Failure::unless(block.time_ms >= lock.terms.expires_ms, "the lock has not expired")?;
            lock.state = match lock.state {
                LockState::Open if lock.terms.notice_blocks > 0 => {
                    LockState::Noticed { refund_at: block.height + u64::from(lock.terms.notice_blocks) }
                }
                LockState::Noticed { refund_at } if block.height < refund_at => {
                    return Err(Failure::Rule("the notice of the refund has not run out"));
                }
                _ => {
                    give(state, &lock.from, &lock.terms.amount)?;
                    LockState::Refunded
                }
            };
            lock.write(state, id);
        }
    }
    Ok(())
}
