//! A setup ceremony in a pod, with an image that has no shell.

use netsplit_e2e::until;
use serde_json::{Value, json};

use crate::{
    extended::mock_chain::{self, document, testnet},
    installed::{Installed, PATIENCE},
    namespaced::Namespaced,
};

pub const OF_SETUP: &str = "--selector=netsplit.dev/setup-of=mock";

/// Returns a Chain whose ceremony makes a random genesis and a private key for each node, and then takes these
/// further steps.
pub fn chain(here: &Installed<'_>, steps: &[Value]) -> Value {
    let first = [
        json!(r#"perl -e 'open F, ">genesis"; print F $ENV{NETWORK}, rand'"#),
        json!({ "each": r#"perl -e 'umask 077; open F, ">key"; print F "key of ", @ARGV' {{ node.name }}"# }),
        json!({ "in": "nodes", "copy": "../genesis", "to": "genesis" }),
        json!({ "in": "nodes", "write": "size = 0", "to": "config.toml" }),
    ];
    let mut chain = mock_chain::chain(here);
    chain["parameters"] = json!({ "size": { "type": "integer", "default": 1 } });
    chain["env"] = json!({ "NETWORK": "{{ testnet }}" });
    chain["setup"] = json!({ "commands": ([&first[..], steps].concat()) });
    chain["patches"] = json!([{ "file": "config.toml", "set": { "size": "{{ parameters.size }}" } }]);
    chain
}

/// Runs a script in a node's folder, and returns its output.
pub fn perl(here: &Installed<'_>, node: &str, script: &str) -> String {
    here.namespace.ok(&["exec", &format!("mock-{node}"), "--container=node", "--", "/perl", "-e", script])
}

pub fn read(here: &Installed<'_>, node: &str, file: &str) -> String {
    perl(here, node, &format!("open F, '{file}' or die $!; print <F>"))
}

/// Waits until the testnet is stalled by a problem that contains this text.
pub fn until_stalled(here: &Installed<'_>, text: &str) {
    until(&format!("the testnet reports {text:?}"), PATIENCE, || {
        here.get("testnet/mock", ".status.problem").contains(text)
    });
    here.wait_for("testnet/mock", "condition=Stalled");
}

#[test]
fn each_node_gets_its_own_patched_part_of_the_result() {
    let Some(place) = Namespaced::new("setup") else { return };
    let here = &place.here;
    here.namespace.apply(&document("Chain", &chain(here, &[])));
    let apply = |size: Value| {
        let mut testnet = testnet(2);
        testnet["chain"]["parameters"] = json!({ "size": size });
        here.namespace.apply(&document("Testnet", &testnet));
    };
    apply(json!("large"));
    until_stalled(here, "spec.chain.parameters.size: expected a whole number");
    apply(json!(7));
    here.wait_for("testnet/mock", "condition=Ready");

    let genesis = read(here, "v-0", "genesis");
    assert!(genesis.starts_with("mock"), "{genesis}");
    assert_eq!(read(here, "v-1", "genesis"), genesis);
    assert_eq!(read(here, "v-1", "config.toml").trim(), "size = 7");
    assert_eq!(perl(here, "v-1", "printf '%o', (stat 'key')[2]"), "100600");
    let mounted = read(here, "v-1", "/netsplit-launch");
    assert!(mounted.contains("key of v-1") && !mounted.contains("key of v-0"), "{mounted}");
    until("only the result is left", PATIENCE, || {
        let left = here.namespace.ok(&["get", "pods,secrets", OF_SETUP, "--output=name"]);
        left.lines().count() == 1 && left.contains(".result-0")
    });
    apply(json!(8));
    until_stalled(here, "spec.chain.parameters: cannot be changed");
}
