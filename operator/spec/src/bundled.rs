//! The Chain documents that are bundled with netsplit.

use std::sync::{Arc, OnceLock};

use crate::{Declaration, Document};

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

pub static ALL: [Bundled; 6] =
    bundled!("cosmos", "litecoin", "etcd", "cometbft", "cometbft-testnet", "clique");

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
