//! Interrupts a script inside a node, by ending the operator, the agent and the pod.

use netsplit_e2e::{Edit as _, PATIENCE, kill, until};
use nix::sys::signal::Signal;
use serde_json::json;

use crate::{
    everywhere::{
        Place as _,
        inside_nodes::{document, testnet},
    },
    extended::inside_nodes::{image, perl},
    namespaced::Namespaced,
};

#[test]
fn an_interrupted_script_is_killed_and_does_not_start_again() {
    const WAITS: &str = "perl -e 'mkdir qq(script-$$); sleep'";
    /// Prints 1 for each script that is running, and 0 for each that has ended.
    const STATES: &str = "opendir(D, q(.)); print map { /^script-(.*)/ ? kill(0, $1) : () } readdir D";
    let Some(place) = Namespaced::with_own_operator("interrupted", &[]) else { return };
    let here = &place.here;
    // Without a patcher, the agent is the only `netsplit` in the pod.
    here.namespace
        .apply(&testnet(&image(&place)).edited(r#"{"add":{"by.-":"chain"},"file":"made.json"}"#, ""));
    here.wait_for("testnet/inside", "condition=Ready");
    let script = json!({"in": ["a"], "run": WAITS, "within": "10m"});
    let spec = json!({"testnet": "inside", "settle": "0s", "expect": [{"script": script}]});
    let interrupt = |how: &dyn Fn()| {
        here.namespace.apply(&document("Experiment", &spec));
        until("the script runs", PATIENCE, || perl(&place, &["-e", STATES]).contains('1'));
        how();
        let (phase, status) = here.verdict("inside");
        assert_eq!(phase, "Invalid", "{status}");
        here.namespace.ok(&["delete", "experiment/inside"]);
    };
    interrupt(&|| here.kill_operator());
    assert_eq!(perl(&place, &["-e", STATES]), "0");
    interrupt(&|| kill(here.process("inside-a-0", "netsplit").cast_signed(), Signal::SIGKILL));
    assert_eq!(perl(&place, &["-e", STATES]), "00");
    interrupt(&|| drop(here.namespace.ok(&["delete", "pod/inside-a-0"])));
    here.namespace.ok(&["delete", "testnet/inside", "chain/inside"]);
    place.nothing_left();
}
