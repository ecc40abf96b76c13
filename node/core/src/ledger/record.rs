//! Kinds of values in the state. Each has its own first byte of the key; `a`, `d` and `s` are those of accounts and
//! stake, `g` and `w` those of contracts' globals and code, `C` and `R` those of what code costs.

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

/// The id of what this transaction creates; its sender knows it in advance.
pub fn created_by(signer: &Address, nonce: u64) -> Hash {
    Hash::of(Domain::Created, &encode(&(signer, nonce)))
}

impl TransactionBody {
    /// The id of the offer or lock, or the address of the contract, that it creates if it succeeds.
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
