//! Tests of the data that a node accepts from an untrusted peer: snapshots and single values.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::common::*;
use bytes::Bytes;
use netsplit_chain::{Chain, Retention};
use netsplit_core::ledger::account_key;
use netsplit_core::{Block, encode};
use netsplit_store::{Batch, Column, Cursor, MemoryStore, Pairs, RocksStore, Store, StoreError};
use netsplit_testkit::{decoders, until};

/// Builds a chain in which account 0 pays account `10 + n` in block `n + 1`.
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
fn no_frame_breaks_the_decoder() {
    let ahead = chain(2);
    let (height, snapshot) = ahead.snapshot(usize::MAX).unwrap().unwrap();
    advance(&ahead, Vec::new());
    let next = ahead.certified_header(height + 1).unwrap().unwrap();
    let behind = chain(0);
    decoders::check(&[snapshot], |bytes| behind.check_snapshot(bytes, &next).ok().map(|_| bytes.to_vec()));
    let (block, _) = ahead.block(height).unwrap().unwrap();
    decoders::check(&[block], |bytes| {
        let block = Block::from_bytes(bytes).ok()?;
        for transaction in &block.transactions {
            assert!(transaction.decode_body().ok().is_none_or(|body| encode(&body) == transaction.body()));
        }
        Some(block.to_bytes())
    });
}

#[test]
fn a_state_that_is_too_large_gives_no_snapshot() {
    let chain = chain(2);
    let (_, bytes) = chain.snapshot(usize::MAX).unwrap().unwrap();
    assert!(chain.snapshot(bytes.len()).unwrap().is_some());
    assert_eq!(chain.snapshot(bytes.len() - 1).unwrap(), None);
}

/// A store that lets a test act while a cursor is read.
struct Pausing {
    inner: RocksStore,
    while_reading: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Store for Pausing {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.inner.get(column, key)
    }

    fn scan(&self, column: Column, from: &[u8], until: &[u8], limit: usize) -> Result<Pairs, StoreError> {
        self.inner.scan(column, from, until, limit)
    }

    fn cursor(&self, column: Column) -> Cursor<'_> {
        Box::new(self.inner.cursor(column).inspect(|_| self.while_reading.get().unwrap()()))
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        self.inner.commit(batch)
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.inner.sync()
    }
}

#[test]
fn blocks_are_committed_while_a_snapshot_is_read_and_do_not_show_in_it() {
    let folder = tempfile::tempdir().unwrap();
    let store = Pausing { inner: RocksStore::open(folder.path()).unwrap(), while_reading: OnceLock::new() };
    let ahead = Arc::new(Chain::open(store, &genesis(3)).unwrap());
    advance(&ahead, vec![transfer(0, 0, 1, 1)]);
    let weak = Arc::downgrade(&ahead);
    ahead.store().while_reading.get_or_init(|| {
        Box::new(move || {
            let chain = weak.upgrade().unwrap();
            let commit = std::thread::spawn(move || advance(&chain, vec![transfer(0, chain.height(), 2, 1)]));
            until("the block is committed", Duration::from_secs(20), || commit.is_finished());
        })
    });
    let (height, bytes) = ahead.snapshot(usize::MAX).unwrap().unwrap();
    assert!(height == 1 && ahead.height() > 3);
    chain(0).check_snapshot(&bytes, &ahead.certified_header(2).unwrap().unwrap()).unwrap();
}

#[test]
fn a_proof_holds_for_its_own_key_and_value_only() {
    let chain = chain(5);
    // The cases are an account that the last block changed, an unchanged one, and one that was never paid.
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
