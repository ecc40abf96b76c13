//! Checks that each node answers at its own address.
//!
//! Faults are applied and measured by address, so measurements would not reveal a table that swapped the
//! addresses of two nodes. A node's public key depends only on its name, and is read at the address that
//! faults use.

use std::collections::BTreeMap;

use netsplit_chain_api::Chain;
use netsplit_observe::NodeView;
use netsplit_plan::TestnetPlan;

/// The public key of each node by name, if the chain knows it in advance.
#[derive(Debug)]
pub(super) struct Identities(BTreeMap<String, String>);

impl Identities {
    pub(super) fn of(chain: &dyn Chain, plan: &TestnetPlan) -> Self {
        Self(
            plan.nodes
                .iter()
                .filter_map(|node| Some((node.name.clone(), chain.identity(plan, node)?)))
                .collect(),
        )
    }

    pub(super) fn name_of(&self, identity: &str) -> Option<&String> {
        self.0.iter().find(|(_, known)| *known == identity).map(|(name, _)| name)
    }

    /// Describes the first node at whose address a different node answered.
    pub(super) fn exchanged(&self, nodes: &[NodeView]) -> Option<String> {
        let answered = nodes.iter().filter(|node| !node.identity.is_empty());
        answered
            .filter(|node| self.0.get(&node.name).is_some_and(|expected| *expected != node.identity))
            .map(|node| self.words(node))
            .next()
    }

    fn words(&self, NodeView { name, identity, .. }: &NodeView) -> String {
        match self.name_of(identity) {
            Some(other) => format!("{other} is answering at {name}'s address (public key mismatch)"),
            None => format!("an unknown node is answering at {name}'s address (public key {identity})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_answers_at_the_address_of_another_is_named() {
        let identities =
            Identities([("a-0", "k0"), ("a-1", "k1")].map(|(a, b)| (a.to_owned(), b.to_owned())).into());
        let seen = |of: [(&str, &str); 2]| {
            let view = |(name, identity): (&str, &str)| NodeView {
                name: name.to_owned(),
                identity: identity.to_owned(),
                ..NodeView::default()
            };
            identities.exchanged(&of.map(view))
        };
        assert_eq!(seen([("a-0", "k0"), ("a-1", "k1")]), None);
        assert_eq!(seen([("a-0", ""), ("a-1", "k1")]), None, "it has not answered yet");
        let exchanged = seen([("a-0", "k1"), ("a-1", "k0")]);
        assert_eq!(exchanged.as_deref(), Some("a-1 is answering at a-0's address (public key mismatch)"));
        assert!(
            seen([("a-0", "k0"), ("a-1", "kx")])
                .is_some_and(|words| words.contains("unknown node") && words.contains("kx"))
        );
    }
}
