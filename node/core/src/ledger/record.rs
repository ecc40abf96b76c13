//! The kinds of values in the state. The keys of each kind start with a byte of their own. Accounts and stake
//! use `a`, `d` and `s`, the globals and code of contracts use `g` and `w`, and the costs of code use `C` and
//! `R`.

use borsh::{BorshDeserialize, BorshSerialize};

use super::{Contract, ContractAction, Lock, LockAction, MarketAction, Overlay, StateError, StateView};
use crate::{Action, Address, Domain, Hash, Operation, TransactionBody, decode, encode};

pub trait Record: BorshSerialize + BorshDeserialize {
    const PREFIX: u8;
    type Key: BorshSerialize + BorshDeserialize;

    fn read(state: &impl StateView, key: &Self::Key) -> Result<Option<Self>, StateError> {
        state
            .get(&encode(&(Self::PREFIX, key)))?
            .map(|bytes| decode("record", &bytes).map_err(StateError::new))
            .transpose()
    }

    fn write(&self, state: &mut Overlay<impl StateView>, key: &Self::Key) {
        state.set(encode(&(Self::PREFIX, key)).into(), Some(encode(self)));
    }

    fn remove(state: &mut Overlay<impl StateView>, key: &Self::Key) {
        state.set(encode(&(Self::PREFIX, key)).into(), None);
    }
}

/// Returns the id of the object that the transaction with this signer and nonce creates. The sender therefore
/// knows the id in advance.
pub fn created_by(signer: &Address, nonce: u64) -> Hash {
    Hash::of(Domain::Created, &encode(&(signer, nonce)))
}

impl TransactionBody {
    /// Returns the id of the offer or lock, or the address of the contract, that this transaction creates if
    /// it succeeds.
    pub fn creates(&self, signer: &Address) -> Option<String> {
        let Action::Operation(operation) = &self.action else { return None };
        match &**operation {
            Operation::Market(MarketAction::Offer { .. }) => Some(created_by(signer, self.nonce).to_string()),
            Operation::Lock(LockAction::Lock(terms)) => Some(Lock::id(signer, &terms.hash).to_string()),
            Operation::Contract(ContractAction::Deploy { .. }) => {
                Some(Contract::address(signer, self.nonce).to_string())
            }
            _ => None,
        }
    }
}
