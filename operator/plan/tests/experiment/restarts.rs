//! Tests restarts of the caller at any step, and arbitrary observations.

use crate::world::{EPOCH, Run, STEP, World, after, split_brain, split_brain_experiment};
use netsplit_plan::experiment::{Action, FaultObserved, FinalBlock, NodeObserved, Observed, start, step};
use proptest::prelude::*;

/// Returns the world with this number, for the tests below.
fn some_world(kind: usize) -> World {
    let w = World::default;
    match kind {
        0 => w(),
        1 => World { ignores_cuts: true, ..w() },
        2 => World { recovers_after: None, ..w() },
        3 => World { applies: false, ..w() },
        4 => World { proves: Box::new(|_| false), ..w() },
        5 => World { violated: after(12_000), ..w() },
        6 => World { heals: false, ..w() },
        7 => World { forks_at: Some(15), ..w() },
        8 => World { dead: Box::new(|_| true), ..w() },
        _ => World { abort_at: Some(12_000), ..w() },
    }
}

const WORLDS: usize = 10;

/// An operator that takes over a run has as much time to observe that a fault is applied, proven or healed as
/// the previous operator had left.
#[test]
fn time_without_an_operator_does_not_count_against_a_proof() {
    const AWAY_MS: u64 = 9_000;
    let split = split_brain(&mut World::default()).state.faults().next().expect("a fault").applied_at_ms;
    let applied_at_ms = split.expect("it was applied") - EPOCH;
    for from in
        [applied_at_ms, applied_at_ms + 5 * STEP, applied_at_ms + 15_000, applied_at_ms + 15_000 + STEP]
    {
        let from = from.next_multiple_of(STEP);
        let away = move |now: u64| now > from && now < from + AWAY_MS;
        // The new operator's own proof takes a while, too.
        let proves = move |now: u64| now <= from || now > from + AWAY_MS + 2_000;
        // The fault ends by itself a second after its time.
        let opens_at = Some(applied_at_ms + 16_000);
        let mut world =
            World { asleep: Box::new(away), proves: Box::new(proves), opens_at, ..World::default() };
        let run = world.run(&split_brain_experiment(), &|tick| tick * STEP == from);
        assert_eq!(run.verdict.reasons(), Vec::<String>::new(), "away from {from} ms on");
    }
    // Without a proof afterwards, the run is Invalid.
    let from = (applied_at_ms + 5 * STEP).next_multiple_of(STEP);
    let mut world = World {
        asleep: Box::new(move |now| now > from && now < from + AWAY_MS),
        proves: Box::new(|_| false),
        ..World::default()
    };
    let run = world.run(&split_brain_experiment(), &|tick| tick * STEP == from);
    assert!(run.verdict.reasons()[0].contains("not proven for 5.00s"), "{:?}", run.verdict.reasons());
}

fn same(expected: &Run, run: &Run, what: &str) {
    assert_eq!(run.verdict.phase, expected.verdict.phase, "{what}");
    let outcomes =
        |run: &Run| run.verdict.expectations.iter().map(|result| result.outcome).collect::<Vec<_>>();
    assert_eq!(outcomes(run), outcomes(expected), "{what}");
    assert_eq!(run.phases, expected.phases, "{what}");
    assert_eq!(run.state.active_faults().count(), 0, "{what}");
    assert!(
        run.ended_at.abs_diff(expected.ended_at) <= 3 * STEP,
        "{what}: {} {}",
        run.ended_at,
        expected.ended_at
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn restarts_at_many_steps_change_no_outcome(kind in 0..WORLDS, every in 3u64..40, offset in 0u64..40) {
        let expected = split_brain(&mut some_world(kind));
        let crashes = move |tick: u64| tick % every == offset % every;
        let run = World { thorough: false, ..some_world(kind) }.run(&split_brain_experiment(), &crashes);
        prop_assert_eq!(run.verdict.phase, expected.verdict.phase);
    }

    /// No step panics, the run ends, and every requested fault is healed before the end.
    #[test]
    fn no_observation_keeps_a_fault_from_its_heal(seed in prop::collection::vec((0u64..4_000, 0usize..6, 0u64..40, any::<u8>()), 1..60)) {
        wild(&seed);
    }
}

fn wild(script: &[(u64, usize, u64, u8)]) {
    const WILD_ROUNDS: u32 = 40;
    let mut state = start(&split_brain_experiment(), EPOCH);
    let (mut now, mut applied, mut healed) = (EPOCH, 0, 0);
    // Time may stand still, or be set back. After the first rounds it moves on, so every time limit expires.
    for round in 0..WILD_ROUNDS + 1_000 {
        for (gap, node, height, bits) in script {
            now = match round {
                WILD_ROUNDS.. => now + 1_000,
                _ if bits & 64 > 0 => now.saturating_sub(*gap),
                _ => now + gap,
            };
            let bit = |n: u8| bits & (1 << n) > 0;
            let mut nodes: Vec<NodeObserved> = (0..6)
                .map(|index| NodeObserved {
                    name: if index < 4 {
                        format!("validator-{index}")
                    } else {
                        format!("full-{}", index - 4)
                    },
                    up: !bit(0) || index != *node,
                    following: !bit(1) || index != *node,
                    ..NodeObserved::default()
                })
                .collect();
            let id = format!("{height}{}", if bit(2) && bit(3) && bit(4) { "x" } else { "" });
            nodes[*node].new_blocks = vec![FinalBlock {
                height: *height,
                id,
                at_ms: now.saturating_sub(*gap),
                ..FinalBlock::default()
            }];
            let faults = vec![FaultObserved {
                id: "split".to_owned(),
                applied_at_ms: bit(3).then_some(now),
                proven: bit(4),
                doubt: None,
                violations: Vec::new(),
                healed_at_ms: bit(5).then_some(now),
                confirmed_open: bit(5),
                ..FaultObserved::default()
            }];
            let (next, actions) = step(&state, now, &Observed { nodes, faults, ..Observed::default() });
            state = next;
            for action in actions {
                match action {
                    Action::ApplyFault(_) => applied += 1,
                    Action::HealFault { .. } => healed += 1,
                    Action::Finish(verdict) => {
                        assert!(verdict.phase.is_final());
                        assert!(applied == 0 || healed > 0, "{applied} {healed}");
                        return;
                    }
                    Action::Note(_) => {}
                }
            }
        }
    }
    panic!("the run never ends: it is still {:?}", state.phase());
}

mod extended {
    use super::*;

    /// The test restarts the caller once at each step of the run.
    #[test]
    fn a_restart_at_any_step_changes_no_outcome() {
        for kind in 0..WORLDS {
            let expected = split_brain(&mut some_world(kind));
            let last = expected.ended_at / STEP;
            for crash in 1..=last {
                let mut world = World { thorough: false, ..some_world(kind) };
                let run = world.run(&split_brain_experiment(), &|tick| tick == crash);
                same(&expected, &run, &format!("world {kind}, crash at step {crash}"));
                assert_eq!(world.is_cut(), !world.heals, "world {kind}, crash at step {crash}");
            }
        }
    }
}
