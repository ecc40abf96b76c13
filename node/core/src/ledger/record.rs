//! Kinds of values in the state. Each has its own first byte of the key; `a`, `d` and `s` are those of accounts and
//! stake, `g` and `w` those of contracts' globals and code.

use borsh::{BorshDeserialize, BorshSerialize};

use super::{Overlay, StateError, StateView};
use crate::{Address, Domain, Hash, decode, encode};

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
