//! The ports of a Chain, as templates and expressions see them.

use minijinja::Value;
use netsplit_spec::Declaration;

pub(crate) fn variable(chain: &Declaration) -> Value {
    let ports = &chain.ports;
    let usual = [
        ("peer", Value::from(ports.peer.iter().map(|port| port.number).collect::<Vec<_>>())),
        ("api", ports.api.into()),
        ("metrics", ports.metrics.into()),
    ];
    let named = ports.named.iter().map(|(name, named)| (name.as_str(), Value::from(named.port)));
    Value::from_pairs(named.chain(usual))
}
