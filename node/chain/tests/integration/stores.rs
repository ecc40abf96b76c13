//! The contract of every store, run on each of them; and tests of the store on disk.

use bytes::Bytes;
use netsplit_store::{Batch, Column, MemoryStore, Store};

fn contract(store: &impl Store) {
    let get = |column, key: &[u8]| store.get(column, key).unwrap();
    assert_eq!(get(Column::Meta, b"a"), None);
    let mut batch = Batch::default();
    for key in [&b"a"[..], b"ab", b"b", b"c"] {
        batch.put(Column::Blocks, key, key.to_vec());
    }
    batch.put(Column::State, "a", "another column");
    batch.put(Column::Meta, "empty", Bytes::new());
    store.commit(batch).unwrap();
    assert_eq!(get(Column::Blocks, b"a").as_deref(), Some(&b"a"[..]));
    assert_eq!(get(Column::State, b"a").as_deref(), Some(&b"another column"[..]));
    assert_eq!(get(Column::Meta, b"empty").as_deref(), Some(&b""[..]));
    assert_eq!(get(Column::Commits, b"a"), None);

    let keys = |from: &[u8], until: &[u8], limit| -> Vec<Bytes> {
        let pairs = store.scan(Column::Blocks, from, until, limit).unwrap();
        assert!(pairs.iter().all(|(key, value)| key == value));
        pairs.into_iter().map(|(key, _)| key).collect()
    };
    assert_eq!(keys(b"", b"z", 99), ["a", "ab", "b", "c"]);
    assert_eq!(keys(b"a", b"b", 99), ["a", "ab"]);
    assert_eq!(keys(b"aa", b"c", 99), ["ab", "b"]);
    assert_eq!(keys(b"", b"z", 2), ["a", "ab"]);
    assert_eq!(keys(b"", b"z", 0), [""; 0]);
    assert_eq!(keys(b"b", b"b", 9), [""; 0]);
    assert_eq!(keys(b"c", b"a", 9), [""; 0]);

    // Small values of the state are also kept in memory.
    for value in [Some(vec![1; 5000]), Some(vec![2]), None] {
        let mut batch = Batch::default();
        match value.clone() {
            Some(value) => batch.put(Column::State, "a", value),
            None => batch.delete(Column::State, "a"),
        }
        store.commit(batch).unwrap();
        assert_eq!(get(Column::State, b"a"), value.map(Bytes::from));
        assert_eq!(get(Column::TreeNodes, b"a"), None);
    }

    // In one batch the later operation wins.
    let mut batch = Batch::default();
    batch.delete(Column::Blocks, "a");
    batch.put(Column::Blocks, "b", "old");
    batch.put(Column::Blocks, "b", "b");
    batch.put(Column::Blocks, "c", "c");
    batch.delete(Column::Blocks, "c");
    batch.delete(Column::Blocks, "never there");
    store.commit(batch).unwrap();
    assert_eq!(keys(b"", b"z", 99), ["ab", "b"]);
    store.commit(Batch::default()).unwrap();
    store.sync().unwrap();
    assert_eq!(keys(b"", b"z", 99), ["ab", "b"]);
}

#[test]
fn memory_keeps_the_contract() {
    contract(&MemoryStore::new());
}

mod disk {
    use std::path::{Path, PathBuf};

    use netsplit_chain::{Chain, Retention};
    use netsplit_store::{RocksStore, StoreError};

    use super::*;
    use crate::common::*;

    fn open(folder: &Path) -> RocksStore {
        RocksStore::open(folder).unwrap()
    }

    #[test]
    fn rocksdb_keeps_the_contract() {
        let folder = tempfile::tempdir().unwrap();
        contract(&open(folder.path()));
    }

    #[test]
    fn a_chain_is_the_same_on_disk_and_in_memory_and_after_opening_it_again() {
        let folder = tempfile::tempdir().unwrap();
        let memory = Chain::open(MemoryStore::new(), &genesis(10)).unwrap();
        let keep = Retention { blocks: 4, states: 2 };
        for round in 0..3_u64 {
            let chain = Chain::open(open(folder.path()), &genesis(10)).unwrap();
            assert_eq!(chain.head(), memory.head());
            for nonce in 5 * round..5 * round + 5 {
                let transactions = vec![transfer(0, nonce, 1, 1), transfer(1, nonce, 20 + nonce, 2)];
                advance(&memory, transactions.clone());
                advance(&chain, transactions);
                chain.prune(keep).unwrap();
                assert_eq!(chain.head(), memory.head());
            }
            if round == 1 {
                chain.sync().unwrap();
            }
            assert_eq!(chain.first_block(), chain.height() - 3);
            assert_eq!(chain.block(chain.height()).unwrap(), memory.block(chain.height()).unwrap());
            let account = account(0).public();
            assert_eq!(chain.account(&account).unwrap(), memory.account(&account).unwrap());
        }
    }

    #[test]
    fn a_database_is_open_once() {
        let folder = tempfile::tempdir().unwrap();
        let first = open(folder.path());
        let error = RocksStore::open(folder.path()).unwrap_err();
        assert!(matches!(error, StoreError::Backend { operation: "open the database", .. }), "{error}");
        drop(first);
        open(folder.path());
    }

    #[test]
    fn a_store_with_a_column_of_a_newer_program_says_so_and_stays_whole() {
        let folder = tempfile::tempdir().unwrap();
        let mut batch = Batch::default();
        batch.put(Column::State, "key", "value");
        open(folder.path()).commit(batch).unwrap();
        let options = rocksdb::Options::default();
        let open_as_newer = || {
            let columns = rocksdb::DB::list_cf(&options, folder.path()).unwrap();
            rocksdb::DB::open_cf(&options, folder.path(), columns).unwrap()
        };
        open_as_newer().create_cf("later", &options).unwrap();

        let error = RocksStore::open(folder.path()).unwrap_err().to_string();
        assert!(error.ends_with("does not know (later); use a newer program"), "{error}");
        open_as_newer().drop_cf("later").unwrap();
        assert_eq!(open(folder.path()).get(Column::State, b"key").unwrap().unwrap(), "value");
    }

    fn fixture() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/schema-v1")
    }

    fn copy(from: &Path, to: &Path) {
        for entry in std::fs::read_dir(from).unwrap() {
            let path = entry.unwrap().path();
            std::fs::copy(&path, to.join(path.file_name().unwrap())).unwrap();
        }
    }

    /// Commits the same blocks that the fixture contains.
    fn fill<S: Store>(chain: &Chain<S>) {
        for nonce in chain.height()..6 {
            advance(chain, vec![transfer(0, nonce, 1, 1), transfer(1, nonce, 20 + nonce, 2)]);
        }
    }

    #[test]
    fn a_store_written_with_schema_1_is_opened() {
        let folder = tempfile::tempdir().unwrap();
        copy(&fixture(), folder.path());
        let chain = Chain::open(open(folder.path()), &genesis(10)).unwrap();
        let memory = Chain::open(MemoryStore::new(), &genesis(10)).unwrap();
        fill(&memory);
        assert_eq!(chain.head(), memory.head());
        for height in 1..=6 {
            assert_eq!(chain.block(height).unwrap(), memory.block(height).unwrap());
        }
        assert_eq!(chain.transaction(&transfer(0, 2, 1, 1).id()).unwrap(), Some((3, 0)));
        assert_eq!(chain.store().get(Column::Meta, b"schema").unwrap().unwrap(), [0, 0, 0, 2][..]);
        assert_eq!(after_pruning(&chain), after_pruning(&memory));
    }

    /// Commits a large block, prunes everything older, and returns all that is still stored.
    fn after_pruning<S: Store>(chain: &Chain<S>) -> Vec<netsplit_store::Pairs> {
        advance(chain, (6..106).map(|nonce| transfer(0, nonce, 1, 1)).collect());
        while chain.prune(Retention { blocks: 1, states: 1 }).unwrap().blocks > 0 {}
        Column::ALL.map(|column| chain.store().scan(column, &[], &[0xFF; 64], usize::MAX).unwrap()).into()
    }

    mod extended {
        use super::*;

        /// Returns the total size of the files in a folder, in bytes.
        fn size(folder: &Path) -> u64 {
            std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len()).sum()
        }

        /// A node that is killed repeatedly writes many small files. Deleted data must still be removed from
        /// them.
        #[test]
        fn a_store_that_is_opened_again_and_again_does_not_grow() {
            does_not_grow(Column::Blocks);
        }

        /// Compacting the tree by size alone is cheaper, and lets it grow sixfold here.
        #[test]
        fn a_store_that_is_opened_again_and_again_keeps_its_tree_small() {
            does_not_grow(Column::TreeNodes);
        }

        fn does_not_grow(column: Column) {
            const KEPT: u64 = 1_000;
            const PAIRS: u64 = 60;
            const LENGTH: usize = 300;
            let folder = tempfile::tempdir().unwrap();
            let mut store = open(folder.path());
            // The values are pseudo-random, so that they cannot be compressed.
            let mut noise = 7_u64;
            let mut value = || -> Vec<u8> {
                let word = || {
                    noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    (noise ^ noise >> 32).to_be_bytes()
                };
                std::iter::repeat_with(word).flatten().take(LENGTH).collect()
            };
            let mut largest = 0;
            for height in 1..=8 * KEPT {
                if height % 20 == 0 {
                    drop(store);
                    store = open(folder.path());
                    largest = largest.max(size(folder.path()));
                }
                let mut batch = Batch::default();
                for place in 0..PAIRS {
                    let key = |height: u64| [height.to_be_bytes(), place.to_be_bytes()].concat();
                    batch.put(column, key(height), value());
                    if height > KEPT {
                        batch.delete(column, key(height - KEPT));
                    }
                }
                store.commit(batch).unwrap();
            }
            let kept = KEPT * PAIRS * LENGTH as u64;
            assert!(largest < 4 * kept, "{largest} bytes hold {kept}");
        }
    }
}
