//! Scripts inside nodes and patches after `init`, on a cluster.

use netsplit_e2e::{Edit as _, PATIENCE, exit, until};
use serde_json::json;

use crate::{
    everywhere::{
        Place as _,
        inside_nodes::{self, document, testnet},
    },
    namespaced::Namespaced,
};

pub fn image(place: &Namespaced<'_>) -> String {
    place.here.cluster.image_of("/usr/bin/perl".as_ref(), "1234:1234")
}

/// Runs Perl in the container of `a-0`, and returns its output.
pub fn perl(place: &Namespaced<'_>, arguments: &[&str]) -> String {
    place.here.namespace.ok(&[&["exec", "inside-a-0", "--container=node", "--", "/perl"], arguments].concat())
}

#[test]
fn a_script_runs_in_each_named_node() {
    let Some(place) = Namespaced::new("inside") else { return };
    inside_nodes::a_script_runs_in_each_named_node(&place, &image(&place));
}

#[test]
fn files_are_patched_once_after_a_kill_and_a_join() {
    let Some(place) = Namespaced::new("patches") else { return };
    inside_nodes::files_are_patched_once_after_a_kill_and_a_join(&place, &testnet(&image(&place)));
}

#[test]
fn a_wrong_patch_ends_the_run_at_the_first_exit() {
    let Some(place) = Namespaced::new("wrong-patch") else { return };
    let lab = place.lab();
    let wrong = testnet(&image(&place)).edited(r#""add":{"by.-":"group"}"#, r#""set":{"bye":1}"#);
    let experiment = document("Experiment", &json!({"testnet": "inside", "expect": [{"agreement": {}}]}));
    let ended = lab.run(&["run", &lab.write("wrong.yaml", &(wrong + &experiment))]);
    assert_eq!(ended.code, Some(exit::INVALID), "{ended:#?}");
    for text in ["b-0 cannot start (code 125)", "group `b`: patches[0]: cannot patch made.json: `bye`"] {
        assert!(ended.stdout.contains(text), "{ended:#?}");
    }
}

#[test]
fn without_agents_a_replaced_pod_is_patched_and_a_script_is_refused() {
    let Some(place) = Namespaced::new("no-agents") else { return };
    let lab = place.lab();
    let text = testnet(&image(&place)).edited(r#""blockTime":"#, r#""faults":"off","blockTime":"#);
    lab.ok(&["up", "-f", &lab.write("inside.yaml", &text), "--detach"]);
    place.here.namespace.ok(&["delete", "pod/inside-a-0"]);
    until("the pod is replaced", PATIENCE, || place.here.uid("inside-a-0").is_some());
    place.here.wait_for("pod/inside-a-0", "condition=Ready");
    assert_eq!(perl(&place, &["show.pl"]), r#"{"by":["init","chain"]}"#);

    let spec = json!({"testnet": "inside", "expect": [{"script": {"in": ["a"], "run": "perl show.pl"}}]});
    let refused = lab.run(&["run", &lab.write("script.yaml", &document("Experiment", &spec))]);
    assert!(
        refused.code == Some(exit::USAGE) && refused.stderr.contains("remove `faults: off`"),
        "{refused:#?}"
    );
    lab.ok(&["down"]);
    place.nothing_left();
}
