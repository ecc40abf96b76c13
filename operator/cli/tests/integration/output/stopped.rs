//! Snapshot tests of what commands print while no testnet is running.

use std::fs;

use super::Session;

#[test]
fn no_testnet_runs() {
    let mut session = Session::new();
    for line in [
        "netsplit list",
        "netsplit list --json",
        "netsplit status",
        "netsplit status --json",
        "netsplit status -t other --json",
        "netsplit links --json",
        "netsplit load --json",
        "netsplit split validator-0 validator-1",
        "netsplit cut validator-0 validator-1 -t other",
        "netsplit link validator-0 validator-1 --latency 20ms",
        "netsplit heal",
        "netsplit restart validator-0",
        "netsplit exec validator-0 -- true",
        "netsplit logs validator-0",
        "netsplit logs validator-0 -t other",
        "netsplit start",
        "netsplit start other",
        "netsplit stop",
        "netsplit stop other",
        "netsplit down",
        "netsplit down -t other",
        "netsplit down --all",
    ] {
        session.run(line);
    }
    session.compare("no-testnet-runs");
}

#[test]
fn a_testnet_is_stopped() {
    let mut session = Session::new();
    let state = session.folder.path().join("state/rested");
    fs::create_dir_all(state.join("nodes/validator-0")).unwrap();
    fs::create_dir_all(state.join("logs")).unwrap();
    fs::write(state.join("testnet.yaml"), "{}").unwrap();
    fs::write(state.join("logs/validator-0.log"), "first\nsecond\n").unwrap();
    for line in [
        "netsplit list",
        "netsplit list --json",
        "netsplit status",
        "netsplit status -t rested --json",
        "netsplit status rested",
        "netsplit top rested",
        "netsplit page rested",
        "netsplit links rested",
        "netsplit load rested",
        "netsplit down other",
        "netsplit start",
        "netsplit logs validator-0",
        "netsplit logs validator-0 -n 1",
        "netsplit logs validatr-0",
        "netsplit stop rested",
        "netsplit down --keep-data",
        "netsplit down",
    ] {
        session.run(line);
    }
    session.compare("a-testnet-is-stopped");
}

#[test]
fn logs_of_several_nodes() {
    let mut session = Session::new();
    let state = session.folder.path().join("state/quickstart");
    let logs: [(&str, &[u8]); 4] = [
        ("validator-0.log.1", b"2026-01-31T12:00:00.5Z first, rotated\n"),
        (
            "validator-0.log",
            b"2026-01-31T12:00:02Z third\n  and its backtrace\n2026-01-31T12:00:05Z unfinished",
        ),
        ("validator-1.log", b"2026-01-31T12:00:01Z second\r\n2026-01-31T12:00:04Z fifth \x1b[2J\xff\n"),
        ("full-0.log", b"I[2026-01-31|12:00:03.000] fourth, as CometBFT writes it\n"),
    ];
    fs::create_dir_all(state.join("logs")).unwrap();
    for (file, log) in logs {
        fs::create_dir_all(state.join("nodes").join(file.split('.').next().unwrap())).unwrap();
        fs::write(state.join("logs").join(file), log).unwrap();
    }
    let spec = fs::read_to_string(session.folder.path().join("quickstart.yaml")).unwrap();
    let spec = netsplit_spec::parse(&spec.replace("count: 4", "count: 2"), "").unwrap().remove(0);
    let netsplit_spec::Document::Testnet(spec) = spec else { panic!("quickstart.yaml holds a testnet") };
    fs::write(state.join("testnet.yaml"), serde_json::to_string(&spec).unwrap()).unwrap();
    for line in [
        "netsplit logs",
        "netsplit logs validator -n 1",
        "netsplit logs validator-1,full-0 validator-1",
        "netsplit logs validator-1",
        "netsplit logs role:full",
        "netsplit logs validators",
    ] {
        session.run(line);
    }
    session.compare("logs-of-several-nodes");
}
