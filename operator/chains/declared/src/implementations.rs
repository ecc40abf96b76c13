//! Finds the Chain of each node, in a testnet whose groups may name their own.

use std::sync::Arc;

use netsplit_chain_api::ArtifactsError;

use crate::{Declared, Shared, language::Templates};

impl Shared {
    pub(crate) fn can_send(&self) -> bool {
        self.expressions.send.is_some() || self.wallet.is_some()
    }
}

impl Declared {
    /// Returns the Testnet's Chain, and then the others.
    pub(crate) fn chains(&self) -> impl Iterator<Item = &Arc<Shared>> {
        [&self.0].into_iter().chain(&self.1)
    }

    pub(crate) fn chain_of(&self, node: usize) -> &Arc<Shared> {
        self.1.iter().find(|chain| chain.members.binary_search(&node).is_ok()).unwrap_or(&self.0)
    }

    /// Returns the nodes that receive the load, in the order in which the load's source lists them.
    pub fn senders(&self) -> Result<Vec<usize>, ArtifactsError> {
        let mut senders = Vec::new();
        for chain in self.chains().filter(|chain| chain.can_send()) {
            let templates = Templates::new(&chain.declaration);
            for node in &chain.members {
                let scope = chain.variables.scope(Some(*node), &[]);
                let chosen = chain.expressions.senders.as_ref().map(|chosen| templates.value(chosen, &scope));
                if chosen.transpose()?.is_none_or(|chosen| chosen.is_true()) {
                    senders.push(*node);
                }
            }
        }
        senders.sort_unstable();
        Ok(senders)
    }
}
