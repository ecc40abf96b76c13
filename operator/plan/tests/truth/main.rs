//! The judge against a truth that it cannot see: random experiments on a model chain, under virtual time.
//!
//! [`world`] draws what happens, [`model`] plays it and keeps its history, and [`truth`] reads from that
//! history which verdicts are right. They share no code with the judge. `NETSPLIT_WORLDS` sets how many worlds
//! are tried; `NETSPLIT_WORLD` tries the one of that seed.

mod model;
mod truth;
mod world;

use std::{env, thread};

use netsplit_plan::experiment::{Phase, Verdict};

use crate::{model::Model, truth::Truth, world::World};

const WORLDS: u64 = 5_000;
/// Wrong verdicts that a failure names.
const SHOWN: usize = 30;

fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} is no number")))
}

/// The verdict of that world, or why it is wrong.
fn judge(seed: u64) -> Result<Phase, String> {
    let world = World::draw(seed);
    let mut model = Model::new(&world);
    let state = model.play();
    let verdict = state.verdict().expect("the run has ended");
    let truth = Truth::of(&world, &model.history, &state);
    let is_right = match verdict.phase {
        Phase::Passed => truth.must_not_pass.is_empty(),
        Phase::Failed => truth.may_fail,
        _ => truth.may_be_invalid,
    };
    if is_right {
        return Ok(verdict.phase);
    }
    let timeline: Vec<String> =
        state.timeline().iter().map(|event| format!("{:6} {}", event.at_ms, event.text)).collect();
    let Verdict { phase, reasons, .. } = verdict;
    Err(format!(
        "NETSPLIT_WORLD={seed} is {phase}: {reasons:?}\n{world:?}\n{truth:?}\n{}",
        timeline.join("\n")
    ))
}

#[test]
fn no_verdict_contradicts_what_happened() {
    if let Some(seed) = number("NETSPLIT_WORLD") {
        judge(seed).unwrap_or_else(|wrong| panic!("{wrong}"));
        return;
    }
    let worlds = number("NETSPLIT_WORLDS").unwrap_or(WORLDS);
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let verdicts: Vec<Result<Phase, String>> = thread::scope(|scope| {
        let share =
            |first: usize| move || (first as u64..worlds).step_by(threads).map(judge).collect::<Vec<_>>();
        let shares: Vec<_> = (0..threads).map(|first| scope.spawn(share(first))).collect();
        shares.into_iter().flat_map(|share| share.join().expect("every run ends")).collect()
    });
    let wrong: Vec<&str> =
        verdicts.iter().filter_map(|verdict| verdict.as_ref().err()?.lines().next()).collect();
    assert!(
        wrong.is_empty(),
        "{} wrong verdicts:\n{}",
        wrong.len(),
        wrong[..wrong.len().min(SHOWN)].join("\n")
    );
    // A judge that gives one verdict to all, or worlds that ask for only one, prove nothing.
    for phase in [Phase::Passed, Phase::Failed, Phase::Invalid] {
        let count = verdicts.iter().filter(|verdict| **verdict == Ok(phase)).count();
        println!("{phase}: {count}");
        assert!(count > verdicts.len() / 10, "only {count} worlds are {phase}");
    }
}
