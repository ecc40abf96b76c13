//! A node that stops answering.

use netsplit_plan::experiment::{CpuWait, NodeObserved, Observed, Phase, Reason};

use crate::world::{EPOCH, Run, STEP, World, experiment};

const KILL: &str = "faults: [{at: 5s, for: 5s, kill: [full-1]}]";
const RECOVER: &str = "expect: [recover: {within: 5s}]";

/// Runs an experiment in which full-0 is silent during these times, without waiting for a processor. `change` then
/// alters what is observed of it.
fn run(fields: &[&str], silent: std::ops::Range<u64>, change: fn(&mut NodeObserved)) -> Run {
    let during = silent.clone();
    let edit = move |now: u64, observed: &mut Observed| {
        if silent.contains(&now) {
            let node = &mut observed.nodes[4];
            (node.is_mute, node.is_silent, node.is_reachable) = (true, true, true);
            node.answered_at_ms = Some(EPOCH + silent.start);
            node.cpu_wait = CpuWait { measured_ms: STEP, waited_ms: 0 };
            change(node);
        }
    };
    let following = Box::new(move |node, now| node != 4 || !during.contains(&now));
    World { edit: Box::new(edit), following, thorough: false, ..World::default() }
        .run(&experiment(&fields.join("\n  ")), &|_| false)
}

fn outcome(run: &Run) -> (Phase, Reason) {
    (run.verdict.phase, run.verdict.reason_codes()[0].clone())
}

#[test]
fn a_hang_fails_after_the_limit_and_the_watch() {
    let later = "settle: 8s";
    for (expect, from_ms) in
        [(RECOVER, 10_000), (RECOVER, 16_000), ("expect: [progress: {within: 5s}]", 16_000)]
    {
        let run = run(&[KILL, later, expect], from_ms..u64::MAX, |_| ());
        assert_eq!(outcome(&run), (Phase::Failed, Reason::NodeHung), "{expect} from {from_ms}");
        assert_eq!(run.verdict.problems[0].facts.nodes, ["full-0"]);
        assert!((35_000..36_000).contains(&(run.ended_at - from_ms)), "{}", run.ended_at);
    }
}

#[test]
fn a_silence_that_something_else_may_explain_is_invalid_without_a_long_wait() {
    let changes: [fn(&mut NodeObserved); 4] = [
        |node| node.cpu_wait.waited_ms = STEP,
        |node| node.cpu_wait = CpuWait::default(),
        |node| node.is_reachable = false,
        |node| node.is_silent = false,
    ];
    for (n, change) in changes.into_iter().enumerate() {
        let run = run(&[KILL, RECOVER], 10_000..u64::MAX, change);
        assert_eq!(
            (outcome(&run), run.ended_at < 40_000),
            ((Phase::Invalid, Reason::NodeNotWatched), true),
            "{n}"
        );
    }
}

#[test]
fn a_node_that_answers_again_or_hung_before_the_first_fault_is_invalid() {
    let late_kill = "faults: [{at: 12s, for: 5s, kill: [full-1]}]";
    for (fields, silent) in [([KILL, RECOVER], 10_000..42_000), ([late_kill, RECOVER], 8_000..u64::MAX)] {
        assert_eq!(
            outcome(&run(&fields, silent, |_| ())),
            (Phase::Invalid, Reason::NodeNotWatched),
            "{fields:?}"
        );
    }
}

#[test]
fn the_time_under_a_fault_on_the_node_does_not_count() {
    let slow = "faults: [{at: 5s, for: 50s, link: {from: [full-0], to: [full-1], latency: 10ms}}]";
    let run = run(&[slow, "expect: [progress: {within: 5s}]"], 6_000..54_000, |_| ());
    assert_ne!(run.verdict.phase, Phase::Failed, "{:?}", run.verdict);
}
