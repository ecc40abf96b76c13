//! The listeners of a pod, which has one for each container.

use netsplit_e2e::{exit, until};
use serde_json::json;

use super::mock_chain::{chain, document, testnet};
use crate::{everywhere::Place as _, namespaced::Namespaced};

/// Returns a Chain whose node appends to `data/near` in its own container, and to `far_file` in a second one.
fn two_containers(place: &Namespaced<'_>, far_file: &str) -> String {
    let mut chain = chain(&place.here);
    chain["files"]["appender.pl"] = json!({ "text": include_str!("appender.pl") });
    chain["sidecars"] = json!([
        { "name": "near", "command": "/perl appender.pl data/near" },
        { "name": "far", "command": format!("/perl appender.pl {far_file}"), "image": chain["image"] },
    ]);
    document("Chain", &chain)
}

fn start_two_containers(place: &Namespaced<'_>, far_file: &str) {
    let mut testnet = testnet(1);
    testnet["interpose"] = json!({ "disk": true, "clock": true });
    let both = two_containers(place, far_file) + &document("Testnet", &testnet);
    place.lab().ok(&["up", "--detach", "-f", &place.lab().write("mock.yaml", &both)]);
}

fn power_off(at: &str) -> String {
    let faults = json!([{ "at": at, "for": "1s", "powerOff": ["v-0"] }]);
    let expect = json!([{ "recover": { "within": "1m" } }]);
    document("Experiment", &json!({ "testnet": "mock", "settle": "0s", "faults": faults, "expect": expect }))
}

/// Kills the listener of the sidecar, which every container of the pod can see.
const KILL_LISTENER: &str =
    r"for (2 .. $$) { open(F, qq(/proc/$_/cmdline)) and <F> =~ /name\0far/ and exit !kill(9, $_) } die";

#[test]
fn both_containers_of_a_node_lose_what_they_have_not_synced() {
    let Some(place) = Namespaced::new("two-listeners") else { return };
    let lab = place.lab();
    start_two_containers(&place, "data/far");
    let outcome = lab.json(&["run", &lab.write("power.yaml", &power_off("0s"))]);
    for file in ["data/near", "data/far"] {
        assert!(outcome["powerLosses"][0]["lost"].to_string().contains(file), "{outcome:#}");
        until("the file ends with its last synced byte", place.limit(), || {
            lab.ok(&["logs", "v-0"]).contains(&format!("{file} ends with [s]"))
        });
    }
    assert_eq!(place.here.get("pod/mock-v-0", ".status.containerStatuses[*].restartCount"), "0 0");
}

#[test]
fn a_file_that_two_containers_write_makes_a_power_loss_invalid() {
    let Some(place) = Namespaced::new("shared-file") else { return };
    let lab = place.lab();
    start_two_containers(&place, "data/near");
    let (code, outcome) = lab.experiment(&lab.write("power.yaml", &power_off("0s")));
    let words = outcome.words();
    assert!(code == exit::INVALID && words.contains("shared-file") && words.contains("data/near"), "{words}");
}

#[test]
fn a_power_loss_keeps_what_a_command_of_exec_has_synced() {
    let Some(place) = Namespaced::new("visitor") else { return };
    let lab = place.lab();
    start_two_containers(&place, "data/far");
    let perl = |code: &str| lab.ok(&["exec", "v-0", "--", "/perl", "-e", code]);
    // The pause keeps the node from syncing the file itself.
    lab.ok(&["pause", "v-0"]);
    perl("open(F, '>>data/far') or die $!; syswrite(F, 'visited'); syscall(74, fileno F) == 0 or die $!");
    let refused = lab.run(&["power-off", "v-0"]);
    assert!(
        refused.code != Some(exit::PASSED) && refused.stderr.contains("unattached-process"),
        "{refused:#?}"
    );
    assert!(perl("open(F, 'data/far') or die $!; print <F>").contains("visited"));
}

#[test]
fn the_death_of_a_sidecars_listener_makes_the_run_invalid() {
    let Some(place) = Namespaced::new("dead-sidecar") else { return };
    let here = &place.here;
    start_two_containers(&place, "data/far");
    here.namespace.apply(&power_off("5m"));
    here.wait_for("experiment/mock", "jsonpath={.status.phase}=Running");
    here.namespace.ok(&["exec", "mock-v-0", "--", "/perl", "-e", KILL_LISTENER]);
    let (phase, status) = here.verdict("mock");
    assert!(phase == "Invalid" && status.contains("listener-died"), "{status}");
}

#[test]
fn a_power_loss_is_refused_until_the_testnet_has_the_field() {
    let Some(place) = Namespaced::new("no-listener") else { return };
    let here = &place.here;
    let lab = place.lab();
    here.namespace.apply(&(two_containers(&place, "data/far") + &document("Testnet", &testnet(1))));
    here.wait_for("testnet/mock", "condition=Ready");
    let file = lab.write("power.yaml", &power_off("0s"));
    for command in [["run", &file], ["power-off", "v-0"]] {
        let refused = lab.run(&command);
        assert!(refused.code == Some(exit::USAGE) && refused.stderr.contains("interpose"), "{refused:#?}");
    }
    here.namespace.apply(&power_off("0s"));
    here.wait_for("experiment/mock", "condition=Accepted=False");
    let why = here.message("experiment/mock", "Accepted");
    assert!(why.contains("spec.interpose.disk"), "{why}");

    let patch = r#"--patch={"spec":{"interpose":{"disk":true}}}"#;
    here.namespace.ok(&["patch", "testnet/mock", "--type=merge", patch]);
    here.wait_for("testnet/mock", "condition=PodsUpToDate=false");
    let refused = lab.run(&["run", &file]);
    assert!(
        refused.code == Some(exit::USAGE) && refused.stderr.contains("delete pod mock-v-0"),
        "{refused:#?}"
    );
    here.namespace.ok(&["delete", "pod", "mock-v-0"]);
    here.wait_for("testnet/mock", "condition=PodsUpToDate");
    here.wait_for("testnet/mock", "condition=Ready");
    lab.passes(&file);
}
