//! A declared chain whose nodes run `mock_node.pl`, and make one block a second without any peers.

use std::{path::Path, time::SystemTime};

use serde_json::{Value, json};

use crate::installed::Installed;

/// Returns the spec of the Chain.
pub fn chain(here: &Installed<'_>) -> Value {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    json!({
        "image": here.cluster.image_of(Path::new("/usr/bin/perl"), "1234:1234"),
        "files": { "node.pl": { "text": include_str!("mock_node.pl") } },
        "command": format!("/perl node.pl node {{{{ node.name }}}} {now}"),
        "height": "get('/')",
        "block": { "get": "get('/block')", "id": "'block-' ~ (height + it)" },
    })
}

/// Returns the spec of a testnet that runs the Chain `mock`.
pub fn testnet(count: u32) -> Value {
    json!({ "chain": { "name": "mock" }, "blockTime": "1s", "nodes": [{ "name": "v", "count": count }] })
}

/// Returns a document with the name `mock`.
pub fn document(kind: &str, spec: &Value) -> String {
    netsplit_e2e::document(kind, "mock", spec)
}

/// Tells the first node what should go wrong.
pub fn trigger(here: &Installed<'_>, word: &str) {
    let write = format!("open(my $file, '>', '/netsplit/data/trigger') or die $!; print $file '{word}'");
    here.namespace.ok(&["exec", "mock-v-0", "--container=node", "--", "/perl", "-e", &write]);
}
