//! The Chain documents that are bundled with netsplit.

use std::sync::{Arc, OnceLock};

use crate::{Declaration, Document, Testnet};

/// A bundled chain.
#[derive(Debug)]
pub struct Bundled {
    pub name: &'static str,
    /// The text of the chain's file, which users can copy and edit.
    pub text: &'static str,
    read: OnceLock<Arc<Declaration>>,
}

macro_rules! bundled {
    ($($name:literal),*) => {
        [$(Bundled { name: $name, text: include_str!(concat!("../chains/", $name, ".yaml")), read: OnceLock::new() }),*]
    };
}

pub static ALL: [Bundled; 11] = bundled!(
    "cosmos",
    "ethereum-devnet",
    "ethereum",
    "bitcoin",
    "btcd",
    "btcd-simnet",
    "litecoin",
    "etcd",
    "cometbft",
    "cometbft-testnet",
    "clique"
);

/// The [digests](Declaration::digest) that bundled chains had in earlier releases. When you change a bundled
/// chain, add its old digest here, so that the files of existing testnets still fit them.
const EARLIER_DIGESTS: &[(&str, &str)] = &[
    ("cosmos", "eb83c73b"),
    ("cosmos", "f4a5c2f3"),
    ("etcd", "606d29ff"),
    ("clique", "d8dd2887"),
    ("litecoin", "b51306d0"),
    ("etcd", "73a2ef8f"),
    ("bitcoin", "38456699"),
    ("litecoin", "5b768bc4"),
    ("clique", "7dddce24"),
    ("ethereum", "b224faee"),
    ("bitcoin", "123e295f"),
    ("litecoin", "d4fa6835"),
    ("clique", "86de82b4"),
    ("etcd", "a340ab16"),
    ("ethereum", "080d8288"),
    ("btcd", "68028083"),
    ("cosmos", "69d32870"),
    ("bitcoin", "e3c135ab"),
    ("btcd-simnet", "c7ed8a42"),
    ("btcd", "99f218dc"),
    ("clique", "f00143df"),
    ("cometbft-testnet", "c05c18d2"),
    ("cometbft", "998efbd6"),
    ("cosmos", "318551a7"),
    ("etcd", "2a106ec5"),
    ("ethereum", "266d827a"),
    ("litecoin", "606cfbac"),
    ("btcd", "5615fa33"),
    ("cosmos", "0a08e60e"),
    ("ethereum-devnet", "534103c2"),
    ("etcd", "fe9aa96a"),
    ("ethereum-devnet", "61fe51fc"),
    ("cosmos", "d9f2354b"),
    ("ethereum-devnet", "f3320adc"),
];

pub fn find(name: &str) -> Option<&'static Bundled> {
    ALL.iter().find(|one| one.name == name)
}

impl Bundled {
    pub fn declaration(&self) -> Arc<Declaration> {
        let read = || match crate::parse(self.text, &format!("{}.yaml", self.name)).as_deref() {
            Ok([Document::Chain(declaration)]) => Arc::clone(declaration),
            other => unreachable!("a test reads each bundled chain: {other:?}"),
        };
        Arc::clone(self.read.get_or_init(read))
    }
}

impl Declaration {
    /// Returns `maxLostBlocks`. A stored testnet keeps its version of a bundled chain, which its user cannot
    /// edit, so a version from before that field gets the current bound.
    pub fn loss_bound(&self) -> Option<u32> {
        self.max_lost_blocks.or_else(|| {
            let current = find(&self.name).filter(|_| self.loses_recent_blocks)?.declaration();
            current.max_lost_blocks.filter(|_| self.is_earlier_bundled())
        })
    }

    fn is_earlier_bundled(&self) -> bool {
        EARLIER_DIGESTS.contains(&(self.name.as_str(), self.digest().as_str()))
    }
}

impl Testnet {
    /// Takes over from the existing testnet what a file leaves to the release: the rules of the built-in chain,
    /// the version of a bundled chain, and whether the nodes run in their images.
    #[must_use]
    pub fn inheriting(mut self, existing: &Self) -> Self {
        let mut copies: Vec<_> = self.chain_copies().cloned().collect();
        for own in &mut copies {
            if let Some(kept) = existing.chain_copies().find(|kept| kept.name == own.name)
                && kept.is_earlier_bundled()
                && find(&own.name).is_some_and(|bundled| bundled.declaration().digest() == own.digest())
                && self.set_parameters(&kept.name).all(|name| kept.parameters.contains_key(name))
            {
                *own = Arc::new(Declaration { folder: own.folder.clone(), ..Declaration::clone(kept) });
            }
        }
        for (own, copy) in self.declaration.iter_mut().chain(&mut self.group_declarations).zip(copies) {
            *own = copy;
        }
        self.in_images = existing.in_images;
        self.or_rules(existing.rules)
    }

    /// Returns the parameters of this Chain that the testnet or one of its groups sets.
    fn set_parameters<'a>(&'a self, chain: &'a str) -> impl Iterator<Item = &'a String> {
        let all = self.nodes.iter().filter_map(|group| group.chain.as_ref()).chain([&self.chain]);
        all.filter(move |named| named.as_str() == chain).flat_map(|named| named.parameters().keys())
    }
}
