//! What a node takes from a peer that it does not trust: snapshots and single values.
#![allow(clippy::unwrap_used, reason = "a test stops where something is wrong")]

mod common;

use std::sync::Arc;

use common::*;
use netsplit_chain::{Chain, Retention};
use netsplit_core::ledger::account_key;
use netsplit_store::{Column, MemoryStore};

/// In block `n + 1`, account 0 pays account `10 + n`.
fn chain(height: u64) -> Chain<Arc<MemoryStore>> {
    let chain = Chain::open(Arc::default(), &genesis(3)).unwrap();
    for nonce in 0..height {
        advance(&chain, vec![transfer(0, nonce, 10 + nonce, 1)]);
    }
    chain
}

#[test]
fn a_chain_goes_on_from_a_snapshot_and_refuses_one_with_any_byte_changed() {
    let (ahead, behind) = (chain(9), chain(4));
    let (height, bytes) = ahead.snapshot(usize::MAX).unwrap().unwrap();
    advance(&ahead, vec![transfer(1, 0, 2, 5)]);
    let next = ahead.certified_header(height + 1).unwrap().unwrap();
    for place in 0..bytes.len() {
        let mut forged = bytes.to_vec();
        forged[place] ^= 1;
        assert!(behind.check_snapshot(&forged, &next).is_err(), "byte {place}");
    }
    behind.restore(behind.check_snapshot(&bytes, &next).unwrap()).unwrap();

    let behind = Chain::open(Arc::clone(behind.store()), &genesis(3)).unwrap();
    assert_eq!((behind.first_block(), behind.store().len(Column::Blocks)), (9, 1));
    advance(&behind, vec![transfer(1, 0, 2, 5)]);
    behind.prune(Retention { blocks: 1, states: 1 }).unwrap();
    assert_eq!(behind.head(), ahead.head());
}

#[test]
fn a_proof_holds_for_its_own_key_and_value_only() {
    let chain = chain(5);
    // Changed by the last block; unchanged; never paid.
    for (number, height, exists) in [(0, 5, true), (1, 4, true), (99, 4, false)] {
        let key = account_key(&account(number).public());
        let (mut proven, root) = (chain.prove(&key).unwrap(), chain.state_root(height).unwrap().unwrap());
        assert_eq!((proven.height, proven.value.is_some()), (height, exists));
        assert!(proven.holds(&key, &root));
        assert!(!proven.holds(&account_key(&account(2).public()), &root));
        proven.value = proven.value.xor(Some(vec![1]));
        assert!(!proven.holds(&key, &root));
    }
}
