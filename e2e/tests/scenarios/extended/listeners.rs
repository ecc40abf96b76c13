//! Seccomp listeners on one machine: where they run, which rights they need, and what they outlive.

use std::{fs, path::Path, time::SystemTime};

use netsplit_e2e::{Kind, Lab, PATIENCE, document, exit, kill, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

/// A sidecar that appends pages to a file without a sync, and logs the state of its disk and its clock. Its argument
/// is the true time at which the testnet was started.
const SIDECAR: &str = r#"
while :; do
    if printf '%4096s' line >>data/unsynced; then disk=free; else disk=full; fi 2>/dev/null
    if [ "$(date +%s)" -gt $(($1 + 1800)) ]; then clock=ahead; else clock=right; fi
    echo "$disk $clock"
    sleep 0.1
done
"#;

/// Writes a testnet of one node with that sidecar, and returns the file's name.
fn testnet(lab: &Lab, name: &str, is_interposed: bool) -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    // The height must not follow a shifted clock, so the node takes it from the time of a new pipe.
    // Its other reading proves the fault.
    let true_time = "do { pipe(my $in, my $out); (stat $in)[9] }";
    let node = include_str!("../../everywhere/two_processes.pl")
        .replace("time - $genesis_time", &format!("{true_time} + 0 * time() - $genesis_time"));
    let chain = json!({
        "files": { "node.pl": { "text": node }, "sidecar.sh": { "text": SIDECAR } },
        "sidecars": [{ "name": "app", "command": format!("sh sidecar.sh {now}") }],
        "command": format!("perl node.pl 26601 {now}"),
        "height": "get('/')",
        "block": { "get": "get('/')", "id": "'block-' ~ (height + 0 * it)" },
    });
    let mut testnet = json!({ "chain": { "name": name }, "blockTime": "1s", "nodes": [{ "name": "v" }] });
    if is_interposed {
        testnet["interpose"] = json!({ "disk": true, "clock": true });
    }
    lab.write(
        &format!("{name}.yaml"),
        &(document("Chain", name, &chain) + &document("Testnet", name, &testnet)),
    )
}

fn experiment(lab: &Lab, faults: &Value) -> String {
    let expect = json!([{ "log": { "seen": "^free ahead$", "within": "1m" } }]);
    let spec =
        json!({ "testnet": "on", "baseline": "1s", "settle": "0s", "faults": faults, "expect": expect });
    lab.write("experiment.yaml", &document("Experiment", "faults", &spec))
}

/// Reads the log's file, which works while the supervisor is stopped.
fn until_sidecar_logs(lab: &Lab, state: &str) {
    until(&format!("the sidecar logs `{state}`"), PATIENCE, || {
        let log = fs::read_to_string(lab.state().join("on/logs/v-0.log")).expect("the node has a log");
        log.trim_end().ends_with(state)
    });
}

fn seccomp_filters(pid: i32) -> u32 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process runs");
    let count = status.lines().find_map(|line| line.strip_prefix("Seccomp_filters:")?.trim().parse().ok());
    count.expect("the kernel counts a process's filters")
}

#[test]
fn an_ordinary_user_cuts_the_power_of_a_sidecar_and_of_commands() {
    let lab = Lab::unprivileged();
    lab.ok(&["up", "-f", &testnet(&lab, "on", true), "--detach"]);
    let write =
        "echo 1 >data/kept; sync data/kept; echo 2 >>data/kept; setsid sleep 600 & echo written; wait";
    let mut command = lab.start(&["exec", "v-0", "--", "sh", "-c", write]);
    command.wait_for("written", PATIENCE);
    let faults = json!([
        { "at": "1s", "for": "2s", "clock": ["v-0"], "offset": "1h" },
        { "at": "4s", "for": "1s", "powerOff": ["v-0"] },
    ]);
    let outcome = lab.passes(&experiment(&lab, &faults));
    let lost = &outcome.power_losses[0].lost;
    assert!(lost.iter().any(|file| file.path == "data/unsynced" && file.bytes > 0), "{lost:?}");
    assert_ne!(command.wait(PATIENCE).code, Some(0));
    assert_eq!(lab.ok(&["exec", "v-0", "--", "cat", "data/kept"]), "1\n");
    lab.ok(&["down", "on"]);
    lab.assert_nothing_left();
}

#[test]
fn disk_and_clock_faults_end_when_netsplit_hangs_or_dies() {
    let mut lab = Lab::new();
    lab.set("NETSPLIT_FAULT_LEASE", Path::new("5s"));
    lab.ok(&["up", "-f", &testnet(&lab, "on", true), "--detach"]);
    let faults = json!([
        { "at": "1s", "for": "10m", "clock": ["v-0"], "offset": "1h" },
        { "at": "1s", "for": "10m", "disk": ["v-0"], "full": true },
    ]);
    let run = lab.start(&["run", &experiment(&lab, &faults), "--json"]);
    until_sidecar_logs(&lab, "full ahead");
    let signal = |kind, signal| kill(lab.processes_of(kind)[0].pid, signal);
    signal(Kind::Supervisor, Signal::SIGSTOP);
    signal(Kind::Sandbox, Signal::SIGSTOP);
    until_sidecar_logs(&lab, "free right");
    signal(Kind::Sandbox, Signal::SIGCONT);
    signal(Kind::Supervisor, Signal::SIGCONT);
    let (code, outcome) = run.verdict();
    assert_eq!(code, exit::INVALID, "{}", outcome.words());

    signal(Kind::Listener, Signal::SIGSTOP);
    signal(Kind::Supervisor, Signal::SIGKILL);
    lab.wait_until_empty(PATIENCE);
}

/// A command inside a node runs under that node's listener.
#[test]
fn beside_another_listener_only_testnets_that_need_one_are_refused() {
    let lab = Lab::new();
    lab.ok(&["up", "-f", &testnet(&lab, "on", true), "--detach"]);
    let netsplit = lab.netsplit(&[]).get_program().to_string_lossy().into_owned();
    let inside = |words: &[&str]| lab.run(&[&["exec", "-t", "on", "v-0", "--", &netsplit], words].concat());
    let up = |name, is_interposed| {
        let file = lab.work().join(testnet(&lab, name, is_interposed));
        inside(&["up", "-f", &file.to_string_lossy(), "--detach"])
    };
    let reason = "this process already has one";
    let doctor = inside(&["doctor"]);
    assert!(doctor.code == Some(0) && doctor.stdout.contains(reason), "{doctor:#?}");
    let refused = up("refused", true);
    assert_eq!(refused.code, Some(exit::USAGE), "{refused:#?}");
    assert!(refused.stderr.contains(reason) && refused.stderr.contains("spec.interpose"), "{refused:#?}");
    assert!(!lab.state().join("refused/nodes").exists());
    let started = up("off", false);
    assert_eq!(started.code, Some(0), "{started:#?}");
}

#[test]
fn only_a_testnet_that_asks_for_them_has_listeners_and_filters() {
    let lab = Lab::new();
    let inherited = seccomp_filters(std::process::id().cast_signed());
    for is_interposed in [false, true] {
        lab.ok(&["up", "-f", &testnet(&lab, "one", is_interposed), "--detach"]);
        assert_eq!(lab.processes_of(Kind::Listener).len(), usize::from(is_interposed));
        let node = lab.processes().into_iter().find(|process| process.command.contains("node.pl")).unwrap();
        assert_eq!(seccomp_filters(node.pid), inherited + u32::from(is_interposed));
        lab.ok(&["down", "one"]);
        lab.assert_nothing_left();
    }
}
