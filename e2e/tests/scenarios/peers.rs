//! Scenarios in which nodes join, leave, cheat and spy.

use netsplit_e2e::Lab;

use crate::{everywhere::peers, here::Here};

#[test]
fn nodes_join_leave_and_are_scaled_while_the_others_run_on() {
    peers::nodes_join_leave_and_are_scaled_while_the_others_run_on(&Here::new());
}

const SPY_AND_LEECH: &str = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: watched}
spec:
  consensus: {bft: {blockTime: 500ms}}
  nodes:
    - {name: validator, role: validator}
    - {name: full, role: full, count: 2}
    - {name: spy, role: full, byzantine: spy}
    - {name: leech, role: full, byzantine: leech}
  topology:
    - mesh: {nodes: [validator, full, leech]}
    - edges: [[spy, full-0]]
  load: {transfersPerSecond: 40}
  dandelion: on
  files: {upload: 40mbit, disk: 1GB}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: watched}
spec:
  testnet: watched
  baseline: 2s
  settle: 8s
  expect:
    - anonymity: {guessedAtMost: 70%}
    - download: {size: 4MB, within: 1m}
";

mod extended {
    use super::*;

    /// The spy hears everything from its one neighbour, so it is right only about that node's share of the load.
    /// With more neighbours its score would depend on the stems that Dandelion draws at random; the module `soak`
    /// tests that.
    #[test]
    fn the_guesses_of_a_spy_and_a_download_beside_a_leech_are_judged() {
        let lab = Lab::new();
        let outcome = lab.passes(&lab.write("watched.yaml", SPY_AND_LEECH));
        assert!(outcome.words().contains("the spies were right about "), "{}", outcome.words());
    }
}
