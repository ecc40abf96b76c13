//! Accounts, and their keys in the state.

use borsh::{BorshDeserialize, BorshSerialize};

use super::overlay::{Overlay, StateError, StateView};
use crate::{Address, decode, encode};

/// The first byte of each account's key; other kinds of state get other bytes.
const PREFIX: u8 = b'a';

/// The balance and nonce of an address. An account that has never received or sent anything has the default
/// value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Account {
    /// The balance, in the ledger's smallest unit.
    pub balance: u64,
    /// The number of the account's transactions applied so far, which is also the nonce of the next one.
    pub nonce: u64,
}

/// Returns the state key of an account: the prefix and the encoded address, 34 bytes in all.
pub fn account_key(address: &Address) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + Address::ENCODED_LEN);
    key.push(PREFIX);
    key.extend_from_slice(&address.to_bytes());
    key
}

/// Returns the account at `address`, or the default account if there is none.
pub fn read_account(view: &impl StateView, address: &Address) -> Result<Account, StateError> {
    match view.get(&account_key(address))? {
        None => Ok(Account::default()),
        Some(bytes) => decode("account", &bytes).map_err(StateError::new),
    }
}

pub(super) fn write_account<V: StateView>(state: &mut Overlay<V>, address: &Address, account: &Account) {
    state.set(account_key(address), Some(encode(account)));
}
