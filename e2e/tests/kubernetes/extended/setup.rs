//! Setup ceremonies that fail, that use several images, and whose testnets change.

use std::path::Path;

use netsplit_e2e::exit;
use serde_json::{Value, json};

use super::mock_chain::{document, testnet};
use crate::{
    everywhere::Place as _,
    namespaced::Namespaced,
    setup::{OF_SETUP, chain, perl, read, until_stalled},
};

#[test]
fn a_failed_ceremony_reveals_no_key_and_runs_again_once_it_is_corrected() {
    let Some(place) = Namespaced::new("setup-fails") else { return };
    let here = &place.here;
    let lab = place.lab();
    let restricted = "pod-security.kubernetes.io/enforce=restricted";
    here.namespace.ok(&["label", "namespace", &here.namespace.name, restricted, "--overwrite"]);
    let mut chain = chain(here, &[Value::Null]);
    chain["user"] = json!(1234);
    let mut end_with = |step: Value| {
        *chain["setup"]["commands"].as_array_mut().unwrap().last_mut().unwrap() = step;
        here.namespace.apply(&document("Chain", &chain));
    };
    let mut testnet = testnet(2);
    testnet["faults"] = json!(false);

    let command = "perl -e 'print @ARGV; exit 7' {{ 'secret' | upper }}";
    end_with(json!({ "in": "nodes", "run": command, "hint": "ask {{ testnet }}" }));
    let ended = lab.run(&["up", "--detach", "-f", &lab.write("mock.json", &document("Testnet", &testnet))]);
    let expected =
        format!("`{command}` in the folder v-0 of `setup` has failed: exit code 7\nhint: ask mock");
    assert!(ended.code != Some(0) && ended.stderr.contains(&expected), "{ended:#?}");
    assert!(!here.namespace.ok(&["get", "testnets,pods,events", "--output=yaml"]).contains("SECRET"));
    assert!(here.namespace.ok(&["logs", OF_SETUP, "--all-containers"]).contains("SECRET"));

    end_with(json!({ "each": r#"perl -e 'open F, ">large"; truncate F, 16 << 20'"# }));
    until_stalled(here, "more than 30 MiB for all nodes together");
    let copy_in = |image: &str| json!({ "in": "nodes", "run": "cp key copy", "image": image });
    end_with(copy_in("localhost/absent:test"));
    until_stalled(here, "cannot get the image localhost/absent:test");
    assert_eq!(here.namespace.ok(&["get", "statefulsets", "--output=name"]), "");

    // The user of this image is root, which the namespace forbids.
    end_with(copy_in(&here.cluster.image_of(Path::new("/usr/bin/cp"), "")));
    here.wait_for("testnet/mock", "condition=Ready");
    assert_eq!(read(here, "v-1", "copy"), "key of v-1");
}

#[test]
fn the_result_outlasts_faults_and_changes_that_need_another_are_refused() {
    let Some(place) = Namespaced::new("setup-changes") else { return };
    let here = &place.here;
    let lab = place.lab();
    here.namespace.apply(&document("Chain", &chain(here, &[])));
    let up = |full_nodes: Value| {
        let mut testnet = testnet(1);
        testnet["nodes"].as_array_mut().unwrap().push(full_nodes);
        lab.run(&["up", "--detach", "-f", &lab.write("mock.json", &document("Testnet", &testnet))])
    };
    let started = up(json!({ "name": "f", "role": "full" }));
    assert_eq!(started.code, Some(0), "{started:#?}");
    let genesis = read(here, "v-0", "genesis");
    for node in ["v-0", "f-0"] {
        perl(here, node, "open F, '>genesis'; print F 'edited'");
    }
    let experiment = json!({
        "testnet": "mock",
        "settle": "1s",
        "faults": [{ "at": "0s", "for": "2s", "kill": ["v-0"] }, { "at": "0s", "for": "2s", "join": ["f-0"] }],
        "expect": [{ "recover": { "within": "1m" } }],
    });
    lab.passes(&lab.write("faults.json", &document("Experiment", &experiment)));
    assert_eq!(["v-0", "f-0"].map(|node| read(here, node, "genesis")), ["edited", &genesis]);

    let patches = json!([{ "file": "config.toml", "set": { "size": 2 } }]);
    for (field, value) in [("count", json!(2)), ("files", json!({ "a": "b" })), ("patches", patches)] {
        let ended = up(json!({ "name": "f", "role": "full", field: value }));
        assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains("runs only once"), "{ended:#?}");
    }
    let changed = up(json!({ "name": "f", "role": "full", "args": ["more"] }));
    assert_eq!(changed.code, Some(0), "{changed:#?}");
}

#[test]
fn a_search_does_not_take_a_slow_ceremony_for_the_start_of_a_node() {
    let Some(place) = Namespaced::new("setup-search") else { return };
    let lab = place.lab();
    let mut chain = chain(&place.here, &[json!("perl -e 'sleep 8'")]);
    let node = concat!("mkdir 'data/started' or sleep 8;\n", include_str!("mock_node.pl"));
    chain["files"]["node.pl"]["text"] = json!(node);
    let file = lab.write("mock.yaml", &(document("Chain", &chain) + &document("Testnet", &testnet(1))));
    let options = ["explore", &file, "--kinds=kill", "--lengths=1s", "--seed=1", "--for=1s", "--json"];
    let ended = lab.start(&options).wait(place.limit() * 3);
    let search: Value = serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended:#?}"));
    let time = |key: &str| search["pace"][key].as_u64().unwrap_or_else(|| panic!("{ended:#?}"));
    assert!(time("startMs") < 7_000 && time("comebackMs") > 7_000, "{ended:#?}");
}
