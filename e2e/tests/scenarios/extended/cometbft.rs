//! Runs CometBFT, a chain that knows nothing about netsplit, with the same spec, links, load, observer and
//! verdict.

use std::collections::BTreeMap;

use netsplit_e2e::{Edit as _, Experiment, Lab, PATIENCE, Testnet, exit, until};

use crate::chains::{passes, read};

/// This runs the example file from the docs.
#[test]
fn the_example_passes_on_another_chain() {
    let outcome = passes(&Lab::with_cometbft(), &read("examples/cometbft.yaml"));
    let [fault] = outcome.faults.as_slice() else { panic!("one fault: {:?}", outcome.faults) };
    assert!(fault.proven && fault.dropped > 0 && fault.links == 12, "{fault:?}");
}

/// Half of the links are slow. The kernel's round-trip times show the delay on the connections over those
/// links, and on no others.
#[test]
fn cometbft_sees_a_slow_link_and_fails_when_it_does_not_stall() {
    const SLOW_MS: f64 = 200.0;
    let mut lab = Lab::with_cometbft();
    // A `CMTHOME` of the user must not be passed on to the nodes.
    let home = lab.work().join("my-own-node");
    lab.set("CMTHOME", &home);
    let testnet = Testnet { full: 1, load: 20, chain: "{cometbft: {}}", ..Testnet::new("outside") };
    let file = lab.write("outside.yaml", &testnet.yaml());
    lab.ok(&["up", "-f", &file, "--detach"]);
    assert!(!home.exists(), "{} was written to", home.display());
    until("transfers are final", PATIENCE, || {
        lab.status("outside").load.is_some_and(|load| load.committed > 20)
    });
    let loaded = lab.ok(&["load", "--rate", "100/s", "--for", "2s", "--json"]);
    let loaded: serde_json::Value = serde_json::from_str(&loaded).unwrap();
    assert_eq!(loaded["signaturesChecked"], false, "{loaded}");
    assert!(loaded["committed"].as_u64() > Some(150), "{loaded}");

    let printed =
        lab.ok(&["link", "validator-0,validator-1", "validator-2,validator-3", "--latency", "200ms"]);
    assert!(printed.contains("8 directed links changed, proven"), "{printed}");
    until("round trips of 400 ms over four connections, none over the others", PATIENCE, || {
        let trips = round_trips_ms(&lab, "validator-0");
        eprintln!("validator-0's round trips: {trips:?}");
        let slow = |node: &str| (2.0 * SLOW_MS - 3.0..4.0 * SLOW_MS).contains(&trips[node]);
        slow("validator-2")
            && slow("validator-3")
            && trips["validator-1"] < SLOW_MS
            && trips["full-0"] < SLOW_MS
    });
    lab.ok(&["heal"]);

    // All validators are on one side, so `stall` is missed.
    let mut experiment = Experiment::halves("outside").expect("stall: {within: 100ms}");
    experiment.fault = "partition: [[validator], [full-0]]".to_owned();
    let file = lab.write("stall.yaml", &experiment.yaml());
    let (code, outcome) = lab.experiment(&file);
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::FAILED, "Failed"), "{}", outcome.words());
    assert!(outcome.words().contains("still finalized height"), "{}", outcome.words());
    assert!(outcome.faults[0].proven, "the fault was real: {:?}", outcome.faults);
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

/// Returns, for each other node, the longest round trip that the kernel measured on a connection between it
/// and `from`.
fn round_trips_ms(lab: &Lab, from: &str) -> BTreeMap<String, f64> {
    let printed = lab.ok(&["exec", from, "--", "ss", "-H", "-t", "-i", "-n", "-O", "state", "established"]);
    let status = lab.status("outside");
    let mut trips = BTreeMap::new();
    for node in status.nodes.iter().filter(|node| node.name != from) {
        let to = format!(" {}:", node.address);
        let peers = printed.lines().filter(|line| line.contains(&to) && line.contains(":26600 "));
        let trip = |line: &str| -> Option<f64> {
            let (_, rest) = line.split_once(" rtt:")?;
            rest.split('/').next()?.parse().ok()
        };
        let longest = peers.filter_map(trip).reduce(f64::max);
        trips.insert(
            node.name.clone(),
            longest.unwrap_or_else(|| panic!("{from} to {}: {printed}", node.name)),
        );
    }
    trips
}

/// The validator returns with a record of its last vote that is far ahead of the chain, so it refuses to sign.
#[test]
fn a_validator_that_follows_the_chain_without_signing_fails() {
    const SPEC: &str = r#"
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: silent}
spec: {chain: {name: CHAIN}, blockTime: 500ms, nodes: [{name: v, count: 4}]}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: silent}
spec:
  testnet: silent
  faults: [{at: 3s, for: 4s, kill: [v-3]}]
  expect:
    - script: {at: 4s, in: [v-3], run: "sed -i 's/\"height\": \"/&99999/' data/priv_validator_state.json"}
    - recover: {within: 1m}
    - check: {name: voting, within: 15s}
"#;
    let lab = Lab::with_cometbft();
    for chain in ["cometbft", "cometbft-testnet"] {
        let (code, outcome) = lab.experiment(&lab.write("silent.yaml", &SPEC.edited("CHAIN", chain)));
        assert!(code == exit::FAILED && outcome.words().contains("false on v-3"), "{}", outcome.words());
    }
}

/// The new version signs, but sends nothing. With blocks this fast, only a small validator's own record would count.
#[test]
fn a_validator_whose_votes_reach_nobody_fails() {
    let spec = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: mute}
spec:
  chain: {name: cometbft}
  blockTime: 200ms
  # A variable overrides only a key that the file has.
  nodes: [{name: v, count: 4, patches: [{file: config/config.toml, add: {consensus.peer_gossip_sleep_duration: 100ms}}]}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: mute}
spec:
  testnet: mute
  faults: [{at: 2s, upgrade: [v-3], to: {env: {CMT_CONSENSUS_PEER_GOSSIP_SLEEP_DURATION: 1h}}}]
  settle: 15s
  expect: [{recover: {within: 1m}}, {check: {name: voting, within: 15s}}]
";
    let lab = Lab::with_cometbft();
    let (code, outcome) = lab.experiment(&lab.write("mute.yaml", spec));
    assert!(code == exit::FAILED && outcome.words().contains("false on v-3"), "{}", outcome.words());
}

#[test]
fn a_ceremony_makes_the_genesis_and_a_node_joins_with_it() {
    passes(&Lab::with_cometbft(), &read("examples/ceremony.yaml"));
}

#[test]
fn the_application_of_cometbft_is_killed_and_paused_beside_it() {
    let lab = Lab::with_cometbft();
    let outcome = passes(&lab, &read("examples/sidecar.yaml"));
    let killed = "`app` of validator-0: no process; `node` of validator-0 has exited, too";
    assert!(outcome.faults.iter().any(|fault| fault.evidence == killed), "{:?}", outcome.faults);
}
