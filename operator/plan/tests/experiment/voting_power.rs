//! Voting power that differs from the stakes, changes, or cannot be read.

use netsplit_plan::experiment::{NodeObserved, Observed, Outcome, Phase, PowerObserved, Reason, Verdict};

use crate::world::{World, experiment};

const RECOVER: &str = "{recover: {within: 3s}}";
const PROGRESS: &str = "{progress: {within: 3s}}";
const STALL: &str = "{stall: {within: 2s}}";
const ONE: &str = "validator-0";
const TWO: &str = "validator-0, validator-1";

/// Edits the answer of a node at a time.
type Answer = fn(u64, usize, &mut PowerObserved);

/// Kills `nodes` from 2 s to 8 s. Each of the four validators has the power 70, unless `answer` changes that.
fn verdict(world: World, nodes: &str, expect: &str, answer: Answer) -> Verdict {
    let edit = Box::new(move |now, observed: &mut Observed| {
        let of = |(index, node): (usize, &NodeObserved)| {
            let power = Ok(if index < 4 { 70 } else { 0 });
            let mut seen =
                PowerObserved { asked_at_ms: now, height: node.final_height, is_from_peer: false, power };
            answer(now, index, &mut seen);
            Some(seen)
        };
        observed.voting_powers = observed.nodes.iter().enumerate().map(of).collect();
    });
    let fields = format!(
        "faults: [{{at: 2s, for: 6s, kill: [{nodes}]}}]\n  settle: 4s\n  expect: [{expect}, agreement]"
    );
    World { edit, thorough: false, ..world }.run(&experiment(&fields), &|tick| tick == 78).verdict
}

fn give(seen: &mut PowerObserved, power: u64, when: bool) {
    if when {
        seen.power = Ok(power);
    }
}

#[track_caller]
fn assert_unknown(verdict: &Verdict, said: &str) {
    assert_eq!(
        (verdict.phase, verdict.reason_codes()),
        (Phase::Invalid, vec![Reason::QuorumUnknown]),
        "{verdict:?}"
    );
    assert!(verdict.reasons()[0].contains(said), "{:?}", verdict.reasons());
    assert_eq!(verdict.expectations[1].outcome, Outcome::Passed);
}

#[test]
fn a_power_that_tips_no_quorum_changes_no_verdict() {
    let answers: [Answer; 3] = [
        |_, node, seen| give(seen, 71, node == 0),
        |now, node, seen| give(seen, 70 + now / 100, node == 1),
        |now, node, seen| give(seen, 0, node == 0 && now > 9_000),
    ];
    for answer in answers {
        for expect in [RECOVER, PROGRESS] {
            let passed = verdict(World::default(), ONE, expect, answer);
            assert_eq!(passed.phase, Phase::Passed, "{passed:?}");
            let lost = verdict(World { lost_node: Some(0), ..World::default() }, ONE, RECOVER, answer);
            assert_eq!(lost.phase, Phase::Failed, "{lost:?}");
        }
    }
}

#[test]
fn a_change_that_may_have_tipped_a_quorum_invalidates_only_what_depends_on_that_time() {
    let grows_while_away: Answer = |now, node, seen| give(seen, 200, node == 0 && now > 8_000);
    assert_unknown(
        &verdict(World::default(), ONE, PROGRESS, grows_while_away),
        "changed or were learned too late",
    );
    assert_eq!(verdict(World::default(), ONE, RECOVER, grows_while_away).phase, Phase::Passed);
    let grows_in_the_stall: Answer = |now, node, seen| give(seen, 900, node == 2 && now > 8_000);
    assert_unknown(
        &verdict(World::default(), TWO, STALL, grows_in_the_stall),
        "changed or were learned too late",
    );
}

#[test]
fn an_expectation_that_fits_only_the_stakes_is_invalid() {
    let stops = World { dead: Box::new(|now| (2_000..8_000).contains(&now)), ..World::default() };
    assert_unknown(
        &verdict(stops, ONE, PROGRESS, |_, node, seen| give(seen, 200, node == 0)),
        "no side had a quorum",
    );
    assert_eq!(verdict(World::default(), TWO, STALL, |_, _, _| ()).phase, Phase::Passed);
    // The chain stands still although it has a quorum, which must not pass as the stall that was expected.
    let large: Answer = |_, node, seen| give(seen, 900, node == 2);
    assert_unknown(&verdict(World::default(), TWO, STALL, large), "one side had a quorum");
}

#[test]
fn an_unknown_power_invalidates_a_pass_that_depends_on_it() {
    let answers: [Answer; 2] = [
        |_, node, seen| {
            if node == 0 {
                seen.power = Err("no such field".to_owned());
            }
        },
        |_, node, seen| seen.height = if node == 0 { seen.height.min(13) } else { seen.height },
    ];
    for (answer, said) in answers.into_iter().zip(["no such field", "has not reported"]) {
        assert_unknown(&verdict(World::default(), ONE, PROGRESS, answer), said);
        assert_eq!(verdict(World::default(), ONE, RECOVER, answer).phase, Phase::Passed, "{said}");
    }
}

/// With its whole stake, the first node would take the quorum away when the second one is cut off.
#[test]
fn a_peer_reports_in_time_that_a_node_which_is_down_was_jailed() {
    let run = |is_from_peer: bool| {
        let edit = Box::new(move |now, observed: &mut Observed| {
            let top = observed.nodes[5].final_height;
            let of = |(index, node): (usize, &NodeObserved)| {
                let is_from_peer = is_from_peer && node.final_height + 2 < top;
                let is_jailed = index == 0 && now > 4_000;
                let power = Ok([70, 60, 70, 70, 0, 0][index] * u64::from(!is_jailed));
                let height = if is_from_peer { top } else { node.final_height };
                Some(PowerObserved { asked_at_ms: now, height, is_from_peer, power })
            };
            observed.voting_powers = observed.nodes.iter().enumerate().map(of).collect();
        });
        let faults = "{at: 2s, for: 12s, kill: [validator-0]}, \
                      {at: 8s, for: 3s, partition: [[validator-1], [validator-0, validator-2, validator-3, full]]}";
        let fields = format!("faults: [{faults}]\n  settle: 4s\n  expect: [{PROGRESS}, agreement]");
        let mut world = World { edit, ignores_cuts: true, thorough: false, ..World::default() };
        world.run(&experiment(&fields), &|_| false).verdict
    };
    assert_unknown(&run(false), "changed or were learned too late");
    let known = run(true);
    assert_eq!(known.phase, Phase::Passed, "{known:?}");
}

#[test]
fn another_power_excuses_no_fork() {
    let world = World { forks_at: Some(22), ..World::default() };
    let forked = verdict(world, ONE, PROGRESS, |_, node, seen| give(seen, 200, node == 0));
    assert_eq!((forked.phase, forked.reason_codes()), (Phase::Failed, vec![Reason::Fork]));
}

#[test]
fn a_node_that_catches_up_or_errs_once_raises_no_alarm() {
    let verdict = verdict(World::default(), ONE, PROGRESS, |now, node, seen| match (node, now) {
        (0, 8_000..10_000) => *seen = PowerObserved { height: 15, power: Ok(900), ..*seen },
        (0, 10_500) => seen.power = Ok(900),
        (0, 11_000) => seen.power = Err("busy".to_owned()),
        _ => {}
    });
    assert_eq!(verdict.phase, Phase::Passed, "{verdict:?}");
}
