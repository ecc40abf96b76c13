//! The live page in a real browser. `extended::browser` tries its other parts.

use netsplit_e2e::{Lab, PATIENCE, Testnet, document, exit, observe_script};
use serde_json::json;

#[test]
fn the_page_draws_a_split_and_shows_the_verdict_of_a_run() {
    let lab = Lab::new();
    lab.write("watched.yaml", &Testnet::new("watched").yaml());
    let done = lab.work().join("done");
    let waits = format!("sh -c 'until [ -e {} ]; do sleep 0.1; done'", done.display());
    let expect = json!([{ "script": { "run": waits, "at": "0s", "within": "3m" } }]);
    let experiment = json!({ "testnet": "watched", "settle": "1s", "expect": expect });
    let mut run = lab.start(&["run", &lab.write("e.yaml", &document("Experiment", "e", &experiment))]);
    run.wait_for("http://127.0.0.1", PATIENCE);
    let page = lab.json(&["page"]);
    let [url, token] = ["url", "token"].map(|key| page[key].as_str().unwrap());
    observe_script("split.py", &[url, token, done.to_str().unwrap()]);
    assert_eq!(run.wait(PATIENCE).code, Some(exit::PASSED));
    lab.assert_nothing_left();
}
