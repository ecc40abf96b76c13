//! Scripts inside nodes and patches after `init`, on this machine.

use netsplit_e2e::{Edit as _, Lab, exit};
use serde_json::json;

use crate::{everywhere::inside_nodes, here::Here};

const IMAGE: &str = "unused";

#[test]
fn a_script_runs_in_each_named_node() {
    inside_nodes::a_script_runs_in_each_named_node(&Here::new(), IMAGE);
}

#[test]
fn files_are_patched_once_after_a_kill_and_a_join() {
    let with_setup =
        inside_nodes::testnet(IMAGE).edited(r#""init":"#, r#""setup":{"commands":["perl -e 1"]},"init":"#);
    inside_nodes::files_are_patched_once_after_a_kill_and_a_join(&Here::new(), &with_setup);
}

#[test]
fn a_failed_patch_keeps_the_node_from_starting() {
    let lab = Lab::new();
    let wrong = inside_nodes::testnet(IMAGE).edited(r#""add":{"by.-":"group"}"#, r#""set":{"bye":1}"#);
    let experiment =
        inside_nodes::document("Experiment", &json!({"testnet": "inside", "expect": [{"agreement": {}}]}));
    let ended = lab.run(&["run", &lab.write("wrong.yaml", &(wrong + &experiment))]);
    let is_explained = ended.stdout.contains("group `b`: patches[0]: cannot patch made.json: `bye`");
    assert!(ended.code == Some(exit::INVALID) && is_explained, "{ended:#?}");
    lab.assert_nothing_left();
}
