//! Voting power that differs from the stakes, or cannot be read.

use netsplit_plan::experiment::{NodeObserved, Observed, Outcome, Phase, PowerObserved, Reason, Verdict};

use crate::world::{World, experiment};

const BOTH: &str = "{recover: {within: 3s}}, {agreement: {}}";

/// Kills validator-0 from 2 s to 4 s. `answer` edits that node's answer at a time, and the others have the power 70.
fn verdict(world: World, expect: &str, answer: fn(u64, &mut PowerObserved)) -> Verdict {
    let edit = Box::new(move |now, observed: &mut Observed| {
        let of = |(index, node): (usize, &NodeObserved)| {
            let power = Ok(if index < 4 { 70 } else { 0 });
            let mut seen = PowerObserved { asked_at_ms: now, height: node.final_height, power };
            if index == 0 {
                answer(now, &mut seen);
            }
            Some(seen)
        };
        observed.voting_powers = observed.nodes.iter().enumerate().map(of).collect();
    });
    let fields =
        format!("faults: [{{at: 2s, for: 2s, kill: [validator-0]}}]\n  settle: 4s\n  expect: [{expect}]");
    World { edit, thorough: false, ..world }.run(&experiment(&fields), &|tick| tick == 78).verdict
}

fn jailed_for_a_while(now: u64, seen: &mut PowerObserved) {
    if (6_000..7_000).contains(&now) {
        seen.power = Ok(0);
    }
}

#[test]
fn another_or_an_unknown_power_invalidates_only_what_depends_on_a_quorum() {
    let answers: [fn(u64, &mut PowerObserved); 4] = [
        jailed_for_a_while,
        |_, seen| seen.power = Ok(71),
        |_, seen| seen.power = Err("no such field".to_owned()),
        |_, seen| seen.height = seen.height.min(13),
    ];
    for (answer, said) in
        answers.into_iter().zip(["power 0 ", "power 71 ", "no such field", "has not reported"])
    {
        let both = verdict(World::default(), BOTH, answer);
        assert_eq!(
            (both.phase, both.reason_codes()),
            (Phase::Invalid, vec![Reason::QuorumUnknown]),
            "{said}"
        );
        assert!(both.reasons()[0].contains(said), "{:?}", both.reasons());
        assert_eq!(both.expectations[1].outcome, Outcome::Passed);
        assert_eq!(verdict(World::default(), "{agreement: {}}", answer).phase, Phase::Passed, "{said}");
    }
}

#[test]
fn another_power_excuses_a_miss_but_no_fork() {
    let lost = || World { lost_node: Some(0), ..World::default() };
    assert_eq!(verdict(lost(), BOTH, |_, _| ()).phase, Phase::Failed);
    assert_eq!(verdict(lost(), BOTH, |_, seen| seen.power = Ok(71)).phase, Phase::Invalid);
    let forked =
        verdict(World { forks_at: Some(22), ..World::default() }, BOTH, |_, seen| seen.power = Ok(71));
    assert_eq!((forked.phase, forked.reason_codes()), (Phase::Failed, vec![Reason::Fork]));
}

#[test]
fn a_node_that_catches_up_or_errs_once_raises_no_alarm() {
    let verdict = verdict(World::default(), BOTH, |now, seen| match now {
        4_000..6_000 => *seen = PowerObserved { asked_at_ms: now, height: 15, power: Ok(0) },
        6_500 => seen.power = Ok(0),
        7_000 => seen.power = Err("busy".to_owned()),
        _ => {}
    });
    assert_eq!(verdict.phase, Phase::Passed, "{verdict:?}");
}
