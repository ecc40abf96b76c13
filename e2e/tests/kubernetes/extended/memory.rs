//! Nodes that the kernel kills for lack of memory.

use std::{fs, process::Command};

use serde_json::json;

use crate::{
    extended::mock_chain::{chain, document, testnet},
    namespaced::Namespaced,
};

const LIMIT_BYTES: u32 = 128 << 20;

/// Limits a process's control group without Kubernetes knowing, which is how a full machine looks to a pod.
fn limit_memory(pid: u32) {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("the node runs");
    let group = |prefix: &str| groups.lines().find_map(|line| Some(line.split_once(prefix)?.1));
    let file = match group(":memory:") {
        Some(path) => format!("/sys/fs/cgroup/memory{path}/memory.limit_in_bytes"),
        None => format!("/sys/fs/cgroup{}/memory.max", group("0::").expect("it has a control group")),
    };
    // On a cluster without a group for each container, this would limit the whole machine.
    assert!(file.contains("/pod") || file.contains("-pod"), "{file} is not the control group of a pod");
    fs::write(&file, LIMIT_BYTES.to_string()).unwrap_or_else(|error| panic!("{file}: {error}"));
}

#[test]
fn a_node_fails_a_run_only_by_exceeding_its_own_limit() {
    let Some(place) = Namespaced::new("out-of-memory") else { return };
    let here = &place.here;
    let mut chain = chain(here);
    let grows = "$SIG{USR1} = sub { my @all; push @all, 'x' x (1 << 20) for 1 .. 512 };\n";
    chain["files"]["node.pl"]["text"] = format!("{grows}{}", include_str!("mock_node.pl")).into();
    let mut testnet = testnet(1);
    let limited =
        json!({ "name": "limited", "resources": { "limits": { "memory": LIMIT_BYTES.to_string() } } });
    testnet["nodes"] = json!([{ "name": "free" }, limited, { "name": "other" }]);
    here.namespace.apply(&(document("Chain", &chain) + &document("Testnet", &testnet)));
    here.wait_for("testnet/mock", "condition=Ready");
    limit_memory(here.process("mock-free-0", "perl"));

    for (group, expected) in [("free", "Invalid HostOutOfMemory"), ("limited", "Failed NodeExited")] {
        here.wait_for("testnet/mock", "condition=Ready");
        let fault = json!({ "at": "0s", "for": "1m", "pause": ["other"] });
        let spec = json!({ "testnet": "mock", "faults": [fault], "expect": [{ "agreement": {} }] });
        here.namespace.apply(&netsplit_e2e::document("Experiment", group, &spec));
        here.until_fault_is(group, "proven");
        let pid = here.process(&format!("mock-{group}-0"), "perl").to_string();
        assert!(Command::new("kill").args(["-USR1", &pid]).status().expect("kill can be started").success());
        let (phase, status) = here.verdict(group);
        let reason = here.get(&format!("experiment/{group}"), ".status.reason");
        assert_eq!(format!("{phase} {reason}"), expected, "{status}");
    }
}
