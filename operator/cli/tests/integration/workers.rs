//! Tests that no template or expression can end the program that evaluates it.

use std::fs;

use serde_json::{Value, json};

use crate::common::Folder;

/// Validates a testnet whose Chain has this field. Returns the exit code and the error.
fn validate(field: &str, value: Value) -> (Option<i32>, String) {
    let document = |kind: &str, spec: Value| json!({"apiVersion": "netsplit.dev/v1alpha1", "kind": kind, "metadata": {"name": "a"}, "spec": spec});
    let mut chain = json!({
        "command": "true", "height": "get('/h')", "block": {"id": "get('/b/' ~ height)"}, "identity": "get('/i')",
    });
    chain[field] = value;
    let nodes = json!([{"name": "v", "role": "validator", "count": 1}]);
    let testnet = json!({"chain": {"name": "a"}, "blockTime": "1s", "nodes": nodes});
    let folder = Folder::new();
    let text = format!("{}\n---\n{}\n", document("Chain", chain), document("Testnet", testnet));
    fs::write(folder.path().join("a.yaml"), text).unwrap();
    let output = folder.netsplit(["validate", "a.yaml"]).output().unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn a_template_or_expression_that_needs_too_much_memory_is_refused() {
    let joined = "range(100000) | join('0' * 9000)";
    let nested = "{% set n = namespace(a=1) %}{% for _ in range(5000) %}\
                  {% set n.a = [[[[[[[[[[[[[[[[[[[[[[[[[[[[[[n.a]]]]]]]]]]]]]]]]]]]]]]]]]]]]]] %}{% endfor %}{{ n.a }}";
    for (field, value) in [
        ("files", json!({"a.txt": format!("{{{{ {joined} }}}}")})),
        ("env", json!({"A": nested})),
        ("expectedIdentity", json!(joined)),
        ("expectedIdentity", json!("[['a' * 1000] * 1000] * 1000")),
    ] {
        let (code, error) = validate(field, value);
        assert_eq!(code, Some(2), "{field}: {error}");
        assert!(error.contains(field) && error.contains("MiB of memory"), "{error}");
    }
}

#[test]
fn a_template_that_needs_more_than_the_usual_memory_is_rendered() {
    let (code, error) = validate("env", json!({"A": "{{ range(2000) | join('0' * 10000) | length }}"}));
    assert_eq!(code, Some(0), "{error}");
}
