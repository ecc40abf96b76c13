//! Custom checks on the built-in chain, in a single run in which some are met, some are missed, and some
//! cannot be judged.

use netsplit_e2e::{Outcome, exit};

use super::Place;

/// An expectation, its expected outcome, and a text that its detail must contain.
pub type Case<'a> = [&'a str; 3];

const CASES: [Case<'static>; 13] = [
    ["log: {never: panicked}", "Passed", "no such line on 3 nodes"],
    // The run creates the testnet, so the first start counts.
    ["log: {never: node starts, of: [validator]}", "Failed", "logged at its first start"],
    ["log: {never: node stops, of: [validator]}", "Passed", "2 nodes"],
    ["log: {seen: node starts, within: 1m, after: crash, of: [full]}", "Passed", "full-0 logged at"],
    ["metric: {series: process_resident_memory_bytes, atLeast: 1e6, when: always}", "Passed", "on 3 nodes"],
    [
        "metric: {series: process_resident_memory_bytes, atMost: 1, when: always}",
        "Failed",
        "process_resident_memory_bytes was",
    ],
    [
        "metric: {series: process_resident_memory_bytes, atMost: 0}",
        "Failed",
        "process_resident_memory_bytes was",
    ],
    [
        "query: {holds: \"rpc('GetStatus').attackActs == 0 and metric('process_resident_memory_bytes') > 0\"}",
        "Passed",
        "true on 3",
    ],
    ["query: {equal: \"rpc('GetBlock', height=2).block.id\"}", "Passed", "on 3 nodes"],
    ["query: {equal: \"rpc('GetStatus').name\", within: 1s}", "Failed", "validator-1 gives \"validator-1\""],
    ["query: {equal: \"rpc('GetStatus').nmae\", within: 1s}", "Invalid", "it gives nothing"],
    ["script: {in: [full], run: $(NETSPLIT_PROGRAM) --version}", "Passed", "in full-0: netsplit-node"],
    ["durability: {}", "Passed", "each once on 3 nodes"],
];

/// Runs all cases. `load_script` contains the fields of the testnet's `loadScript`, and `scripts` are
/// additional cases.
pub fn each_check_gets_its_result(place: &impl Place, load_script: &str, scripts: &[Case<'_>]) {
    let lab = place.lab();
    let cases: Vec<Case<'_>> = CASES.iter().chain(scripts).copied().collect();
    let expect: Vec<&str> = cases.iter().map(|[check, ..]| *check).collect();
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {{name: checks}}
spec:
  consensus: {{bft: {{blockTime: 200ms}}}}
  nodes: [{{name: validator, role: validator, count: 2}}, {{name: full, role: full}}]
  load: {{transfersPerSecond: 20, accounts: 10}}
  loadScript: {{{load_script}}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {{name: checks}}
spec:
  testnet: checks
  settle: 0s
  faults:
    - {{name: crash, at: 1s, for: 2s, kill: [full-0]}}
    - {{name: split, at: 1s, for: 3s, partition: [[validator], [full]]}}
  expect:
    - {}
",
        expect.join("\n    - ")
    );
    let (code, outcome) = lab.experiment(&lab.write("checks.yaml", &text));
    assert_eq!(code, exit::FAILED, "{}", outcome.words());
    assert_results(&outcome, &cases);
    place.nothing_left();
}

pub fn assert_results(outcome: &Outcome, cases: &[Case<'_>]) {
    assert_eq!(outcome.verdict.expectations.len(), cases.len(), "{}", outcome.words());
    for (result, [check, expected, words]) in outcome.verdict.expectations.iter().zip(cases) {
        let is_right = result.outcome == *expected && result.detail.contains(words);
        assert!(is_right, "{check}:\n{}", outcome.words());
    }
}
