//! Transactions of Ethereum, or of another EVM chain. All amounts are in wei.

pub mod contracts;

use std::fmt;

use alloy_rlp::{EMPTY_LIST_CODE, Encodable, Header};
use sha3::{Digest as _, Keccak256};

use crate::secp256k1::{Key, Signature};

/// The first byte of an EIP-1559 transaction.
const DYNAMIC_FEE_TYPE: u8 = 2;

/// An account's address. It is displayed as `0x` and 40 hex digits in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address(pub [u8; 20]);

impl Address {
    fn of_hash(hash: [u8; 32]) -> Self {
        Self(*hash.last_chunk().expect("a hash is longer than an address"))
    }

    /// Returns the address of the contract that this account deploys with this nonce.
    #[must_use]
    pub fn of_contract(self, nonce: u64) -> Self {
        Self::of_hash(keccak(&envelope(None, &encode(&[&self.0, &nonce]), &[])))
    }
}

/// What a transaction does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The recipient, or `None` to create a contract by running `data`.
    pub to: Option<Address>,
    pub amount: u128,
    pub data: Vec<u8>,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{}", hex::encode(self.0))
    }
}

/// The price of one unit of gas, which also selects the format of the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fee {
    /// A fixed price, in a transaction of EIP-155. It also works on chains without the London fork.
    Legacy { gas_price: u128 },
    /// The block's base fee plus a tip, in a transaction of EIP-1559. Nodes refuse the transaction if
    /// `max_priority_fee` is above `max_fee`.
    Dynamic { max_fee: u128, max_priority_fee: u128 },
}

/// The values that all transfers on one chain share.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub chain_id: u64,
    pub amount: u128,
    /// The gas limit of one transfer.
    pub gas: u64,
    pub fee: Fee,
}

impl Settings {
    /// Returns the balance that a node demands for one transfer, or `None` if that exceeds 128 bits.
    pub fn max_cost(&self) -> Option<u128> {
        let (Fee::Legacy { gas_price: price } | Fee::Dynamic { max_fee: price, .. }) = self.fee;
        price.checked_mul(self.gas.into())?.checked_add(self.amount)
    }
}

#[derive(Debug)]
pub struct Account {
    key: Key,
    address: Address,
}

#[derive(Debug)]
pub struct Transaction {
    /// The hash by which blocks and receipts refer to the transaction.
    pub hash: [u8; 32],
    /// The argument of `eth_sendRawTransaction`.
    pub bytes: Vec<u8>,
}

impl Account {
    /// Creates the account of a private key, which should be the output of a hash function.
    pub fn new(secret: [u8; 32]) -> Self {
        let key = Key::new(secret);
        let address = Address::of_hash(keccak(&key.coordinates()));
        Self { key, address }
    }

    pub fn address(&self) -> Address {
        self.address
    }

    /// Signs a transfer. The same arguments always give the same bytes.
    pub fn transfer(&self, settings: &Settings, to: Address, nonce: u64) -> Transaction {
        self.sign(settings, &Message { to: Some(to), amount: settings.amount, data: Vec::new() }, nonce)
    }

    /// Signs any transaction. The same arguments always give the same bytes.
    pub fn sign(&self, settings: &Settings, message: &Message, nonce: u64) -> Transaction {
        let Settings { chain_id, gas, fee, .. } = settings;
        let to: &[u8] = message.to.as_ref().map_or(&[], |to| &to.0);
        let (amount, data) = (&message.amount, message.data.as_slice());
        let bytes = match fee {
            Fee::Legacy { gas_price } => {
                let fields = encode(&[&nonce, gas_price, gas, &to, amount, &data]);
                let replay_protection = encode(&[chain_id, &0_u8, &0_u8]);
                let signature = self.key.sign(keccak(&envelope(None, &fields, &replay_protection)));
                envelope(None, &fields, &encode_signature(&signature, 35 + 2 * u128::from(*chain_id)))
            }
            Fee::Dynamic { max_fee, max_priority_fee } => {
                let kind = Some(DYNAMIC_FEE_TYPE);
                let mut fields =
                    encode(&[chain_id, &nonce, max_priority_fee, max_fee, gas, &to, amount, &data]);
                // The access list is empty.
                fields.push(EMPTY_LIST_CODE);
                let signature = self.key.sign(keccak(&envelope(kind, &fields, &[])));
                envelope(kind, &fields, &encode_signature(&signature, 0))
            }
        };
        Transaction { hash: keccak(&bytes), bytes }
    }
}

fn keccak(bytes: &[u8]) -> [u8; 32] {
    Keccak256::digest(bytes).into()
}

/// Encodes consecutive items of an RLP list.
fn encode(items: &[&dyn Encodable]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for item in items {
        item.encode(&mut bytes);
    }
    bytes
}

/// Encodes `v`, `r` and `s`, where `v` is `offset` plus the parity of y.
fn encode_signature(signature: &Signature, offset: u128) -> Vec<u8> {
    let v = offset + u128::from(signature.is_y_odd);
    encode(&[&v, &without_leading_zeros(&signature.r), &without_leading_zeros(&signature.s)])
}

/// Nodes refuse an integer that begins with a zero byte.
fn without_leading_zeros(integer: &[u8]) -> &[u8] {
    &integer[integer.iter().take_while(|byte| **byte == 0).count()..]
}

/// Returns the transaction's type, if it has one, and then one list of the items in `fields` and `trailer`.
fn envelope(kind: Option<u8>, fields: &[u8], trailer: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::from_iter(kind);
    Header { list: true, payload_length: fields.len() + trailer.len() }.encode(&mut bytes);
    bytes.extend_from_slice(fields);
    bytes.extend_from_slice(trailer);
    bytes
}

#[cfg(test)]
mod tests;
