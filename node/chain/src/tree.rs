//! The state tree: a Jellyfish Merkle tree with BLAKE3, whose versions are heights. It provides proofs for
//! the contents of the flat state. Values are read from the flat state, so the tree stores none.

use borsh::{BorshDeserialize, BorshSerialize};

use jmt::proof::SparseMerkleProof;
use jmt::storage::{LeafNode, NibblePath, Node, NodeKey, TreeReader};
use jmt::{JellyfishMerkleTree, KeyHash, OwnedValue, RootHash, SimpleHasher};
use netsplit_core::ledger::Diff;
use netsplit_core::{Domain, Hash, Height, decode, encode};

use netsplit_store::MemoryStore;
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

/// BLAKE3 as the tree's hash function. The tree does its own domain separation of leaves and inner nodes.
#[derive(Clone, Debug)]
struct Blake3(Vec<u8>);

impl SimpleHasher for Blake3 {
    fn new() -> Self {
        // Buffer the input: the tree's inputs are short, and moving a hasher would copy 2 KB.
        Self(Vec::with_capacity(128))
    }

    fn update(&mut self, data: &[u8]) {
        self.0.extend_from_slice(data);
    }

    fn finalize(self) -> [u8; 32] {
        blake3::hash(&self.0).into()
    }
}

/// Applies `changes` to the tree of `version - 1`, adds the nodes of `version` to `batch`, and returns the
/// new root. Every version from 0 on must be written, also those without changes.
pub(crate) fn update(
    store: &impl Store,
    version: Height,
    changes: &Diff,
    batch: &mut Batch,
) -> Result<Hash, StoreError> {
    let fail =
        |source: anyhow::Error| StoreError::Tree { operation: "updated", version, source: source.into() };
    let reader = Reader(store);
    let tree = JellyfishMerkleTree::<_, Blake3>::new(&reader);
    let leaves = || changes.iter().map(|(key, value)| (key_hash(key), value.map(|value| value.to_vec())));
    // The batch method visits each node once, instead of once for each leaf below it. It cannot remove keys,
    // however.
    let (root, update) = match leaves().map(|(key, value)| Some((key, value?))).collect::<Option<Vec<_>>>() {
        Some(all) if !all.is_empty() => {
            tree.batch_put_value_sets(vec![all], None, version).map(|(roots, update)| (roots[0], update))
        }
        _ => tree.put_value_set(leaves(), version),
    }
    .map_err(fail)?;
    for (key, node) in update.node_batch.nodes() {
        batch.put(Column::TreeNodes, node_key(key), encode(node));
    }
    let mut stale: Vec<_> =
        update.stale_node_index_batch.iter().map(|stale| node_key(&stale.node_key)).collect();
    // A version without changes is a copy of the old root, which the tree then does not report as stale.
    stale.extend(version.checked_sub(1).map(root_key).filter(|root| !stale.contains(root)));
    batch.put(Column::TreeStale, version.to_be_bytes(), encode(&stale));
    Ok(Hash::from_bytes(root.0))
}

/// Works like [`update`], but for a new tree that begins at `version` with all of `state`.
pub(crate) fn plant(version: Height, state: &Diff, batch: &mut Batch) -> Result<Hash, StoreError> {
    let empty = MemoryStore::new();
    let mut root = Batch::default();
    root.put(Column::TreeNodes, root_key(version.saturating_sub(1)), encode(&Node::Null));
    empty.commit(root)?;
    update(&empty, version, state, batch)
}

/// The value of a key after the block at `height`, with the Merkle path from it to the state root.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub struct ProvenValue {
    pub height: Height,
    pub value: Option<Vec<u8>>,
    proof: SparseMerkleProof<Blake3>,
}

impl ProvenValue {
    /// Pairs `value` with the proof for `key`. The tree stores no values, so the result verifies only if
    /// `value` was the key's value at `height`.
    pub(crate) fn new(
        store: &impl Store,
        height: Height,
        key: &[u8],
        value: Option<Vec<u8>>,
    ) -> Result<Self, StoreError> {
        let (_, proof) = JellyfishMerkleTree::<_, Blake3>::new(&Reader(store))
            .get_with_proof(key_hash(key), height)
            .map_err(|source| StoreError::Tree {
                operation: "read",
                version: height,
                source: source.into(),
            })?;
        Ok(Self { height, value, proof })
    }

    /// Returns whether the proof is valid for `key` under `root`, which is the state root in the header after
    /// `height`.
    pub fn holds(&self, key: &[u8], root: &Hash) -> bool {
        self.proof.verify(RootHash(*root.as_bytes()), key_hash(key), self.value.as_ref()).is_ok()
    }
}

/// Returns the root at `version`.
pub(crate) fn root(store: &impl Store, version: Height) -> Result<Hash, StoreError> {
    let reader = Reader(store);
    JellyfishMerkleTree::<_, Blake3>::new(&reader)
        .get_root_hash(version)
        .map(|root| Hash::from_bytes(root.0))
        .map_err(|source| StoreError::Tree { operation: "read", version, source: source.into() })
}

/// Returns the root at `version`, or `None` if that version is not kept.
pub(crate) fn kept_root(store: &impl Store, version: Height) -> Result<Option<Hash>, StoreError> {
    let reader = Reader(store);
    JellyfishMerkleTree::<_, Blake3>::new(&reader)
        .get_root_hash_option(version)
        .map(|root| root.map(|root| Hash::from_bytes(root.0)))
        .map_err(|source| StoreError::Tree { operation: "read", version, source: source.into() })
}

/// Adds to `batch` the deletion of nodes that no version from `oldest` on needs, and returns their number. It
/// stops after about `limit` nodes.
pub(crate) fn prune(
    store: &impl Store,
    oldest: Height,
    limit: usize,
    batch: &mut Batch,
) -> Result<usize, StoreError> {
    let until = oldest.saturating_add(1).to_be_bytes();
    let mut from = Vec::new();
    let mut deleted = 0;
    // Read only a few lists at a time, since each may be long.
    while deleted < limit {
        let page = store.scan(Column::TreeStale, &from, &until, 4)?;
        for (key, list) in &page {
            let nodes: Vec<Vec<u8>> = match key.get(8..) {
                // Format 1 has an entry for each node.
                Some(node @ [_, ..]) => vec![node.to_vec()],
                _ => decode("stale nodes", list)
                    .map_err(|source| StoreError::Corrupt { column: Column::TreeStale, source })?,
            };
            deleted += nodes.len();
            for node in nodes {
                batch.delete(Column::TreeNodes, node);
            }
            batch.delete(Column::TreeStale, key.to_vec());
        }
        let [_, _, _, (last, _)] = &page[..] else { break };
        from = [last, &[0][..]].concat();
    }
    Ok(deleted)
}

fn key_hash(key: &[u8]) -> KeyHash {
    KeyHash(*Hash::of(Domain::StateKey, key).as_bytes())
}

fn root_key(version: Height) -> Vec<u8> {
    node_key(&NodeKey::new(version, NibblePath::from_iter([])))
}

/// Encodes a node's key as its version, followed by one byte for each nibble of its path, which is short. The
/// nodes of one version are therefore stored next to each other.
fn node_key(key: &NodeKey) -> Vec<u8> {
    let path = key.nibble_path();
    let mut bytes = Vec::with_capacity(8 + path.num_nibbles());
    bytes.extend_from_slice(&key.version().to_be_bytes());
    bytes.extend(path.nibbles().map(u8::from));
    bytes
}

struct Reader<'a, S>(&'a S);

impl<S: Store> TreeReader for Reader<'_, S> {
    fn get_node_option(&self, key: &NodeKey) -> anyhow::Result<Option<Node>> {
        let bytes = self.0.get(Column::TreeNodes, &node_key(key))?;
        Ok(bytes.map(|bytes| borsh::from_slice(&bytes)).transpose()?)
    }

    fn get_value_option(&self, _max: u64, _key: KeyHash) -> anyhow::Result<Option<OwnedValue>> {
        // The tree asks for the value when it builds a proof, but the proof does not depend on it.
        Ok(Some(Vec::new()))
    }

    fn get_rightmost_leaf(&self) -> anyhow::Result<Option<(NodeKey, LeafNode)>> {
        anyhow::bail!("restoring a tree is not supported")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use netsplit_store::MemoryStore;

    type Change = (u8, Option<u8>);

    fn diff(changes: impl IntoIterator<Item = Change>) -> Diff {
        let mut diff = Diff::default();
        for (key, value) in changes {
            diff.set(vec![key], value.map(|value| Bytes::copy_from_slice(&[value])));
        }
        diff
    }

    fn apply(store: &MemoryStore, version: Height, changes: &Diff) -> Hash {
        let mut batch = Batch::default();
        let root = update(store, version, changes, &mut batch).unwrap();
        store.commit(batch).unwrap();
        root
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// The property is tested on arbitrary histories, including deletions and versions without changes.
        #[test]
        fn the_root_depends_on_the_state_and_not_on_its_history(
            versions in proptest::collection::vec(
                proptest::collection::vec((0..40_u8, proptest::option::weighted(0.7, any::<u8>())), 0..12),
                1..12,
            ),
            keep in 1..5_u64,
        ) {
            let store = MemoryStore::new();
            let mut state = BTreeMap::new();
            let mut roots = Vec::new();
            for (changes, version) in versions.iter().zip(0_u64..) {
                let changes = diff(changes.iter().copied());
                roots.push(apply(&store, version, &changes));
                for (key, value) in changes.iter() {
                    match value {
                        Some(value) => state.insert(key[0], value[0]),
                        None => state.remove(&key[0]),
                    };
                }
                let at_once = diff(state.iter().map(|(key, value)| (*key, Some(*value))));
                prop_assert_eq!(roots[version as usize], apply(&MemoryStore::new(), 0, &at_once));
                prop_assert_eq!(root(&store, version).unwrap(), roots[version as usize]);
                // After pruning along the way, every version that is kept still has its root.
                let oldest = (version + 1).saturating_sub(keep);
                let mut batch = Batch::default();
                prune(&store, oldest, usize::MAX, &mut batch).unwrap();
                store.commit(batch).unwrap();
                for kept in oldest..=version {
                    prop_assert_eq!(root(&store, kept).unwrap(), roots[kept as usize]);
                }
                if oldest > 0 {
                    prop_assert!(root(&store, oldest - 1).is_err());
                }
            }
            // With only the last version kept, the tree has as many nodes as one that never had another
            // version.
            let mut batch = Batch::default();
            prune(&store, versions.len() as u64 - 1, usize::MAX, &mut batch).unwrap();
            store.commit(batch).unwrap();
            let fresh = MemoryStore::new();
            apply(&fresh, 0, &diff(state.into_iter().map(|(key, value)| (key, Some(value)))));
            prop_assert_eq!(store.len(Column::TreeNodes), fresh.len(Column::TreeNodes));
            prop_assert_eq!(store.len(Column::TreeStale), 0);
        }
    }
}
