//! The Chain documents that are bundled with netsplit.

use std::{
    borrow::Cow,
    cell::LazyCell,
    sync::{Arc, OnceLock},
    time::Duration,
};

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

pub static ALL: [Bundled; 9] = bundled!(
    "cosmos",
    "ethereum-devnet",
    "bitcoin",
    "btcd",
    "btcd-simnet",
    "litecoin",
    "etcd",
    "cometbft",
    "cometbft-testnet"
);

/// The [digests](Declaration::digest) of the bundled chains that were stored without [`Declaration::bundled_as`]. This
/// list is complete.
const EARLIER_DIGESTS: &[(&str, &str)] = &[
    ("cosmos", "eb83c73b"),
    ("cosmos", "f4a5c2f3"),
    ("etcd", "606d29ff"),
    ("litecoin", "b51306d0"),
    ("etcd", "73a2ef8f"),
    ("bitcoin", "38456699"),
    ("litecoin", "5b768bc4"),
    ("bitcoin", "123e295f"),
    ("litecoin", "d4fa6835"),
    ("etcd", "a340ab16"),
    ("btcd", "68028083"),
    ("cosmos", "69d32870"),
    ("bitcoin", "e3c135ab"),
    ("btcd-simnet", "c7ed8a42"),
    ("btcd", "99f218dc"),
    ("cometbft-testnet", "c05c18d2"),
    ("cometbft", "998efbd6"),
    ("cosmos", "318551a7"),
    ("etcd", "2a106ec5"),
    ("litecoin", "606cfbac"),
    ("btcd", "5615fa33"),
    ("cosmos", "0a08e60e"),
    ("ethereum-devnet", "534103c2"),
    ("etcd", "fe9aa96a"),
    ("ethereum-devnet", "61fe51fc"),
    ("cosmos", "d9f2354b"),
    ("ethereum-devnet", "f3320adc"),
    ("bitcoin", "13ac42a8"),
    ("btcd", "00b187a7"),
    ("btcd-simnet", "390a0c73"),
    ("cometbft", "3cdd1f5d"),
    ("cometbft-testnet", "8149541d"),
    ("cosmos", "64202c60"),
    ("etcd", "e8231d60"),
    ("ethereum-devnet", "47bc7109"),
    ("litecoin", "b55ae43e"),
    ("cosmos", "08edb035"),
    ("ethereum-devnet", "a9a098eb"),
    ("cosmos", "76e96b41"),
    ("ethereum", "b224faee"),
    ("ethereum", "080d8288"),
    ("ethereum", "266d827a"),
    ("ethereum", "ad9c6c21"),
    ("clique", "d8dd2887"),
    ("clique", "7dddce24"),
    ("clique", "86de82b4"),
    ("clique", "f00143df"),
    ("clique", "4045b49f"),
    ("cosmos", "fe94d953"),
    ("ethereum-devnet", "5895546c"),
    ("bitcoin", "9c93c93e"),
    ("btcd", "d8a13c9a"),
    ("btcd-simnet", "93d7df19"),
    ("litecoin", "09bd256e"),
    ("etcd", "5616840f"),
    ("cometbft", "7dc4f478"),
    ("cometbft-testnet", "9647defd"),
];

pub fn find(name: &str) -> Option<&'static Bundled> {
    ALL.iter().find(|one| one.name == name)
}

/// Says what to do about the name of a chain that earlier releases have bundled.
pub fn removal(name: &str) -> Option<String> {
    let advice = match name {
        "ethereum" => "use `ethereum-devnet`",
        "clique" => {
            "put a copy of docs/reference/findings/clique.yaml from netsplit's repository beside your file"
        }
        _ => return None,
    };
    Some(format!("the chain `{name}` is no longer bundled: {advice}"))
}

impl Bundled {
    pub fn declaration(&self) -> Arc<Declaration> {
        // An example, and thus a user's file, may have the chain's name.
        let read = || match crate::parse(self.text, &format!("bundled {}.yaml", self.name)).as_deref() {
            Ok([Document::Chain(declaration)]) => Arc::new(Declaration {
                bundled_as: Some(declaration.digest()),
                ..Declaration::clone(declaration)
            }),
            other => unreachable!("a test reads each bundled chain: {other:?}"),
        };
        Arc::clone(self.read.get_or_init(read))
    }
}

impl Declaration {
    /// See [`Testnet::with_current_rules`].
    fn take_current_rules(&mut self) {
        let Some(current) = find(&self.name).map(Bundled::declaration) else {
            // No parameter of a removed chain prunes, so nothing excuses a missing block.
            (self.grace_period, self.lowest_height) = (Some(Duration::from_mins(1)), Some("1".to_owned()));
            return;
        };
        self.grace_period = current.grace_period;
        self.finality_blocks.clone_from(&current.finality_blocks);
        self.lowest_height.clone_from(&current.lowest_height);
        self.has_block.clone_from(&current.has_block);
        self.max_lost_blocks = current.max_lost_blocks.filter(|_| self.loses_recent_blocks);
        self.replay_protection = current.replay_protection;
        self.checks.clone_from(&current.checks);
        // Evidence is read from the result of `get`.
        if self.block.get == current.block.get {
            self.block.misbehaviour.clone_from(&current.block.misbehaviour);
        }
        for (name, parameter) in &current.parameters {
            self.parameters.entry(name.clone()).or_insert_with(|| parameter.clone());
        }
    }

    /// Returns whether this is an unchanged bundled chain, of this release or of an earlier one.
    pub(crate) fn is_bundled(&self) -> bool {
        let digest = LazyCell::new(|| self.digest());
        self.bundled_as.as_ref().is_some_and(|bundled| *bundled == *digest)
            || EARLIER_DIGESTS.iter().any(|(name, earlier)| *name == self.name && *earlier == *digest)
            || self.is_current()
    }

    /// Returns whether this is the same as the chain of its name in this release.
    fn is_current(&self) -> bool {
        find(&self.name).is_some_and(|bundled| bundled.declaration().bundled_as == Some(self.digest()))
    }

    fn is_earlier_bundled(&self) -> bool {
        !self.is_current() && self.is_bundled()
    }
}

impl Testnet {
    /// Returns the testnet as it is run and judged. A stored testnet keeps its version of a bundled chain, on which its
    /// data depends. Its user cannot edit that copy, so the fields that decide verdicts come from this release.
    pub fn with_current_rules(&self) -> Cow<'_, Self> {
        if !self.chain_copies().any(|chain| chain.is_earlier_bundled()) {
            return Cow::Borrowed(self);
        }
        let mut testnet = self.clone();
        let copies = testnet.declaration.iter_mut().chain(&mut testnet.group_declarations);
        for chain in copies.filter(|chain| chain.is_earlier_bundled()) {
            Arc::make_mut(chain).take_current_rules();
        }
        Cow::Owned(testnet)
    }

    /// Takes over from the existing testnet what a file leaves to the release: the rules of the built-in chain,
    /// the version of a bundled chain, and whether the nodes run in their images.
    #[must_use]
    pub fn inheriting(mut self, existing: &Self) -> Self {
        let mut copies: Vec<_> = self.chain_copies().cloned().collect();
        for own in &mut copies {
            if let Some(kept) = existing.chain_copies().find(|kept| kept.name == own.name)
                && own.is_current()
                && kept.is_bundled()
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
