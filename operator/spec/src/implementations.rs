//! Several implementations of one chain in a testnet: a group can name its own Chain.
//!
//! A Chain is identified by its name. The groups that run it may give it different parameters.

use std::sync::Arc;

use crate::{Chain, Declaration, NodeGroup, Testnet};

impl Testnet {
    /// Returns the Chain that a group names, unless that is the Testnet's.
    pub fn own_chain<'a>(&self, group: &'a NodeGroup) -> Option<&'a Chain> {
        group.chain.as_ref().filter(|own| own.as_str() != self.chain.as_str())
    }

    pub fn chain_of<'a>(&'a self, group: &'a NodeGroup) -> &'a Chain {
        self.own_chain(group).unwrap_or(&self.chain)
    }

    /// Works like [`Self::declared`], for the Chain that a group runs.
    pub fn declaration_of(&self, group: &NodeGroup) -> Option<Arc<Declaration>> {
        let Some(own) = self.own_chain(group) else { return self.declared() };
        self.group_declarations.iter().find(|chain| chain.name == own.as_str()).cloned()
    }

    /// Returns each Chain that has been looked up, beginning with the Testnet's.
    pub fn declarations(&self) -> Vec<Arc<Declaration>> {
        self.declared().into_iter().chain(self.group_declarations.iter().cloned()).collect()
    }

    /// Returns the stored copies. Unlike [`Self::declarations`], it never falls back to a bundled chain.
    pub fn chain_copies(&self) -> impl Iterator<Item = &Arc<Declaration>> {
        self.declaration.iter().chain(&self.group_declarations)
    }

    /// Returns the name of each Chain that the testnet needs, beginning with the Testnet's.
    pub fn chain_names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for (_, chain) in self.chain_fields().filter(|(_, chain)| **chain != Chain::Netsplit) {
            if !names.contains(&chain.as_str()) {
                names.push(chain.as_str());
            }
        }
        names
    }

    /// Replaces the stored copies. For each name, it takes the first of `known` that has this name.
    pub fn copy_chains(&mut self, known: &[Arc<Declaration>]) {
        let find = |name: &str| known.iter().find(|chain| chain.name == name).cloned();
        let others = self.chain_names().into_iter().filter(|name| *name != self.chain.as_str());
        self.group_declarations = others.filter_map(find).collect();
        self.declaration = find(self.chain.as_str());
    }

    /// Returns one of the testnet's Chains with the fields that the Testnet's Chain decides, and with the keys
    /// of all Chains. `prepare` is left to the Testnet's Chain, because it runs only once.
    pub fn completed(&self, chain: &Arc<Declaration>) -> Arc<Declaration> {
        let Some(first) = self.declared().filter(|_| !self.group_declarations.is_empty()) else {
            return Arc::clone(chain);
        };
        Arc::new(Declaration {
            quorum: first.quorum,
            staked: first.staked,
            finality_blocks: first.finality_blocks.clone(),
            start: first.start.clone(),
            setup: first.setup.clone(),
            transfers: first.transfers.clone(),
            prepare: first.prepare.clone().filter(|_| chain.name == first.name),
            keys: self.declarations().iter().flat_map(|one| one.keys.clone()).collect(),
            ..Declaration::clone(chain)
        })
    }

    /// Returns the Testnet's `chain` and each one that names another Chain, with the paths of these fields.
    pub(crate) fn chain_fields(&self) -> impl Iterator<Item = (String, &Chain)> {
        let groups = self.nodes.iter().enumerate();
        let own =
            groups.filter_map(|(n, group)| Some((format!("spec.nodes[{n}].chain"), self.own_chain(group)?)));
        [("spec.chain".to_owned(), &self.chain)].into_iter().chain(own)
    }

    /// Returns the name of each node's Chain, or nothing if no group names another one.
    pub(crate) fn chains_by_node(&self) -> Vec<String> {
        let groups = self.nodes.iter().filter(|_| !self.group_declarations.is_empty());
        groups
            .flat_map(|group| vec![self.chain_of(group).as_str().to_owned(); group.count as usize])
            .collect()
    }
}
