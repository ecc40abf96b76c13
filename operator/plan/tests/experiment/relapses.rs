//! A chain or a node that recovers, stands still from 13 s to 30 s, and then goes on.

use netsplit_plan::experiment::{ConductObserved, HostPressure, Observed, Phase, Reason, Verdict};
use netsplit_spec::ValidExperiment;

use crate::world::{EPOCH, World, experiment};

const KILL: &str = "{name: a, at: 5s, for: 5s, kill: [full-0]}";

fn relapsing() -> World {
    World { dead: Box::new(|now| (13_000..30_000).contains(&now)), ..World::default() }
}

fn verdict(mut world: World, faults: &str, recover: &str) -> Verdict {
    let fields = format!("settle: 30s\n  faults: [{faults}]\n  expect: [{{recover: {{{recover}}}}}]");
    let valid = ValidExperiment { allow_exits: world.allows_exits, ..experiment(&fields) };
    world.run(&valid, &|_| false).verdict
}

#[test]
fn a_long_settle_does_not_hide_a_stop_that_exceeds_the_limit() {
    let missed = verdict(relapsing(), KILL, "within: 5s");
    assert_eq!((missed.phase, missed.reason_codes()), (Phase::Failed, vec![Reason::NotRecovered]));
    assert!(
        missed.reasons()[0].contains("the chain stopped again after the heal of `a`: no new block for 17."),
        "{:?}",
        missed.reasons()
    );
    assert_eq!(verdict(relapsing(), KILL, "within: 18s").phase, Phase::Passed);
}

#[test]
fn only_the_time_before_the_next_fault_counts() {
    let phases = [11, 20, 28].map(|second| {
        let faults = format!("{KILL}, {{at: {second}s, for: 1s, pause: [full-1]}}");
        verdict(relapsing(), &faults, "within: 5s, after: a").phase
    });
    assert_eq!(phases, [Phase::Passed, Phase::Passed, Phase::Failed]);
}

#[test]
fn a_stop_after_an_earlier_turn_counts() {
    let turns = "{at: 5s, for: 5s, every: 24s, repeat: 2, kill: [full-0]}";
    assert_eq!(verdict(relapsing(), turns, "within: 5s").reason_codes(), [Reason::NotRecovered]);
}

#[test]
fn a_fault_that_ends_at_almost_the_same_time_is_no_excuse() {
    let faults = format!("{KILL}, {{at: 5s, for: 5400ms, pause: [full-1]}}");
    for world in [relapsing(), World { dead: Box::new(|now| now >= 13_000), ..World::default() }] {
        assert_eq!(verdict(world, &faults, "within: 5s, after: a").reason_codes(), [Reason::NotRecovered]);
    }
}

#[test]
fn the_chain_is_not_blamed_for_a_stop_that_has_another_explanation() {
    let host = Box::new(|_| HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() });
    let edit = Box::new(|now: u64, observed: &mut Observed| {
        for block in observed.nodes.iter_mut().flat_map(|node| &mut node.new_blocks) {
            block.poll_lag_ms = if (30_000..31_000).contains(&now) { 12_000 } else { 0 };
        }
    });
    let worlds = [
        World { host, ..relapsing() },
        World { edit, ..relapsing() },
        World { conduct: ConductObserved::Byzantine(1), ..relapsing() },
        World { up: Box::new(|node, now| node != 5 || now < 14_000), allows_exits: true, ..relapsing() },
    ];
    let phases = worlds.map(|world| verdict(world, KILL, "within: 5s").phase);
    assert_eq!(phases, [Phase::Invalid, Phase::Invalid, Phase::Passed, Phase::Passed]);
}

#[test]
fn repeated_stops_do_not_become_the_usual_pause() {
    let valid =
        experiment(&format!("settle: 100s\n  faults: [{KILL}]\n  expect: [{{recover: {{within: 5s}}}}]"));
    let mut world = World { dead: Box::new(|now| now > 11_000 && now % 11_000 != 0), ..World::default() };
    assert_eq!(world.run(&valid, &|_| false).verdict.reason_codes(), [Reason::NotRecovered]);
}

/// Returns a world in which the polls of full-0 show no block from 13 s until `until_ms`.
fn with_stuck_node(until_ms: u64) -> World {
    let edit = Box::new(move |now: u64, observed: &mut Observed| {
        observed.nodes[4].read_until_ms = Some(EPOCH + now);
        observed.nodes[4].new_blocks.retain(|_| !(13_000..until_ms).contains(&now));
    });
    World { edit, ..World::default() }
}

#[test]
fn a_stop_counts_if_only_the_audit_has_seen_its_end() {
    let missed = verdict(with_stuck_node(u64::MAX), KILL, "within: 5s");
    assert!(
        missed.phase == Phase::Failed && missed.reasons()[0].contains("full-0 stopped again"),
        "{missed:?}"
    );
}

#[test]
fn another_fault_excuses_a_single_node_only_if_it_can_be_the_cause() {
    for (other, phase) in [
        ("at: 5s, for: 30s, kill: [full-1]", Phase::Failed),
        ("at: 12500ms, for: 20s, kill: [full-1]", Phase::Passed),
        ("at: 5s, for: 7s, pause: [full-1]", Phase::Failed),
        ("at: 5s, for: 10s, pause: [full-1]", Phase::Passed),
        ("at: 5s, for: 30s, disk: [full-1], delay: 10ms", Phase::Failed),
        ("at: 12s, for: 30s, disk: [full-0], delay: 10ms", Phase::Invalid),
        ("at: 12s, for: 30s, disk: [full-0], delay: 1s", Phase::Passed),
        ("at: 12s, for: 30s, clock: [full-0], offset: 1m", Phase::Passed),
    ] {
        let ended = verdict(with_stuck_node(30_000), &format!("{KILL}, {{{other}}}"), "within: 5s, after: a");
        assert_eq!(ended.phase, phase, "{other}: {ended:?}");
    }
}

#[test]
fn a_peer_that_lost_its_pace_may_have_starved_the_node() {
    for (other, phase) in
        [("disk: [full-1], delay: 9s", Phase::Passed), ("clock: [full-1], offset: 1m", Phase::Invalid)]
    {
        let edit = Box::new(|now: u64, observed: &mut Observed| {
            for (node, until_ms) in [(4, 30_000), (5, 22_000)] {
                observed.nodes[node].new_blocks.retain(|_| !(13_000..until_ms).contains(&now));
            }
        });
        let faults = format!("{KILL}, {{at: 12s, for: 30s, {other}}}");
        let ended = verdict(World { edit, ..World::default() }, &faults, "within: 5s, after: a");
        assert_eq!(ended.phase, phase, "{other}: {ended:?}");
    }
}

#[test]
fn a_mild_fault_lets_no_stop_of_the_chain_pass() {
    let dying = || World { dead: Box::new(|now| now >= 13_000), ..World::default() };
    for time in ["at: 4s, for: 30s", "at: 11s, for: 1s", "at: 14s, for: 2s"] {
        let faults = |delay| format!("{KILL}, {{name: b, {time}, disk: [full-1], delay: {delay}}}");
        let ended = |world, delay| verdict(world, &faults(delay), "within: 5s, after: a");
        let paused = ended(relapsing(), "10ms");
        assert_eq!(
            (paused.phase, paused.reason_codes()),
            (Phase::Invalid, vec![Reason::OtherFault]),
            "{time}"
        );
        assert!(paused.reasons()[0].contains("`b` is an unlikely cause"), "{paused:?}");
        assert_eq!(ended(dying(), "10ms").reason_codes(), [Reason::NotRecovered], "{time}");
        assert_eq!(
            [relapsing(), dying()].map(|world| ended(world, "1s").phase),
            [Phase::Passed; 2],
            "{time}"
        );
    }
}
