//! The contracts of a mixed load, and the messages that use them. They need no instruction newer than Byzantium.

use super::{Address, Message};

/// A gas limit that suffices for each of these messages, also with the prices of new state from the Amsterdam fork on.
pub const GAS: u64 = 500_000;

const STOP: u8 = 0x00;
const CALLER: u8 = 0x33;
const CALLDATALOAD: u8 = 0x35;
const CALLDATASIZE: u8 = 0x36;
const MSTORE: u8 = 0x52;
const SSTORE: u8 = 0x55;
const GAS_LEFT: u8 = 0x5a;
const PUSH1: u8 = 0x60;
const DUP1: u8 = 0x80;
const CALL: u8 = 0xf1;
const RETURN: u8 = 0xf3;
const REVERT: u8 = 0xfd;

/// Stores the second word of the call's data in the slot that the first word names.
const STORE: [u8; 8] = [PUSH1, 32, CALLDATALOAD, PUSH1, 0, CALLDATALOAD, SSTORE, STOP];
/// Pays the caller one wei for each byte of the call's data.
const PURSE: [u8; 10] = [PUSH1, 0, DUP1, DUP1, DUP1, CALLDATASIZE, CALLER, GAS_LEFT, CALL, STOP];

/// Returns a message that runs `constructor`, and creates a contract with `code` of at most 32 bytes.
fn deploy(constructor: &[u8], code: &[u8], amount: u128) -> Message {
    let length = code.len() as u8;
    let give = [PUSH1, 0, MSTORE, PUSH1, length, PUSH1, 32 - length, RETURN];
    Message { to: None, amount, data: [constructor, &[PUSH1 + length - 1], code, &give].concat() }
}

/// Returns a message that fails whatever the state is.
pub fn failure() -> Message {
    Message { to: None, amount: 0, data: vec![PUSH1, 0, DUP1, REVERT] }
}

/// Creates a contract for [`store`], whose slot 0 is set.
pub fn deploy_store() -> Message {
    deploy(&[PUSH1, 1, PUSH1, 0, SSTORE], &STORE, 0)
}

/// Sets a slot of the contract. The value 0 clears it.
pub fn store(contract: Address, slot: u64, value: u64) -> Message {
    let word = |number: u64| [[0; 8], [0; 8], [0; 8], number.to_be_bytes()].concat();
    Message { to: Some(contract), amount: 0, data: [word(slot), word(value)].concat() }
}

/// Creates a contract for [`empty_purse`], which has one wei.
pub fn deploy_purse() -> Message {
    deploy(&[], &PURSE, 1)
}

/// Takes one wei out of the contract.
pub fn empty_purse(contract: Address) -> Message {
    Message { to: Some(contract), amount: 0, data: vec![1] }
}

/// Pays one wei to any account.
pub fn pay(to: Address) -> Message {
    Message { to: Some(to), amount: 1, data: Vec::new() }
}
