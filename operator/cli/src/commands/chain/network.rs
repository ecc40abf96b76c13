//! Connects the command line to the ports of a running testnet's nodes.

use std::{collections::HashMap, sync::Arc};

use netsplit_chain_api::{Launch as _, Network};
use netsplit_declared::Declared;
use netsplit_proto::control::{Node, Testnet as State};

use crate::targets::Handle;

/// Returns a network with each port that the chain can call.
pub(super) fn of(chain: &Declared, handle: &dyn Handle, state: &State) -> Network {
    let mut connectors = HashMap::new();
    for (index, node) in state.nodes.iter().enumerate() {
        let ports = chain.ports(index);
        let named = ports.named.iter().map(|port| (port.number, node.ports.get(&port.name)));
        for (port, address) in named.chain([(ports.http, Some(&node.http)), (ports.api, Some(&node.api))]) {
            let there = Node { api: address.cloned().unwrap_or_default(), ..node.clone() };
            connectors.insert((node.name.clone(), port), handle.connector(&there, port));
        }
    }
    Arc::new(move |node, port| Arc::clone(&connectors[&(node.to_owned(), port)]))
}
