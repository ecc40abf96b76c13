//! Nodes whose disks an experiment slows down or fills.

use netsplit_e2e::exit;

use super::{Place, node_faults::experiment};

pub fn a_slow_disk_and_a_full_one_are_proven_and_delay_no_other_validator(place: &impl Place) {
    let lab = place.lab();
    let faults = [
        "{name: slow, at: 2s, for: 5s, disk: [validator-0], delay: 50ms}",
        "{name: full, at: 2s, for: 5s, disk: [validator-1], full: true}",
    ];
    // Three of four validators are a quorum, and one of the three is slow.
    let expect = ["progress: {within: 1m}", "recover: {within: 1m}", "agreement: {}"];
    let file = lab.write("disks.yaml", &experiment("disks", &faults, &expect));
    let mut run = lab.start(&["run", &file, "--json"]);
    run.wait_for("full proven", place.limit());
    assert!(place.find_process("disks", "validator-1").is_none(), "by another witness");
    let (code, outcome) = run.verdict();
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::PASSED, "Passed"), "{}", outcome.words());
    let evidence: Vec<&str> = outcome.faults.iter().map(|fault| fault.evidence.as_str()).collect();
    assert!(evidence[0].ends_with(" writes delayed by 50 ms each"), "{evidence:?}");
    assert_eq!(evidence[1], "validator-1: no process, no stream of blocks, and no answer");
    assert!(outcome.verdict.reasons.is_empty(), "no exit is held against a node: {}", outcome.words());
    place.nothing_left();
}
