//! The judge against a truth that it cannot see: random experiments on a model chain, under virtual time.
//!
//! [`world`] draws what happens, the [`chain`] lives through it and keeps its history, and [`truth`] reads from
//! that history which verdicts are right. They share no code with the judge. A world is played against the state
//! machine ([`direct`]) or through the whole engine ([`driven`]). `NETSPLIT_WORLDS` sets how many worlds are
//! tried; `NETSPLIT_WORLD` tries the one of that seed.

mod chain;
mod checks;
mod direct;
mod driven;
mod truth;
mod world;

use std::{env, thread};

use netsplit_plan::experiment::{Phase, State, Verdict};

use crate::{chain::History, truth::Truth, world::World};

const WORLDS: u64 = 5_000;
/// The engine is tried on one world in so many: it takes about that much longer.
const ENGINE_COSTS: u64 = 20;
/// Wrong verdicts that a failure names.
const SHOWN: usize = 30;
/// Far beyond every limit of a run.
const LONGEST_MS: u64 = 120_000;

/// A world that has reached its verdict.
struct Played {
    history: History,
    state: State,
    /// The judge's time at the beginning of the world.
    epoch_ms: u64,
    /// When other faults were in force than the record says.
    misrecorded: Option<String>,
}

fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} is no number")))
}

/// The verdict of that world, or why it is wrong.
fn judge(seed: u64, world: &World, played: &Played) -> Result<Phase, String> {
    let Verdict { phase, reasons, .. } = played.state.verdict().expect("the run has ended");
    let truth = Truth::of(world, played);
    let is_right = match phase {
        Phase::Passed => truth.must_not_pass.is_empty() && played.misrecorded.is_none(),
        Phase::Failed => truth.may_fail,
        _ => truth.may_be_invalid,
    };
    if is_right {
        return Ok(*phase);
    }
    let timeline = played.state.timeline().iter();
    let timeline: Vec<String> =
        timeline.map(|event| format!("{:6} {}", event.at_ms - played.epoch_ms, event.text)).collect();
    Err(format!(
        "NETSPLIT_WORLD={seed} is {phase}: {reasons:?} {:?} {:?}\n{world:?}\n{truth:?}\n{}",
        truth.must_not_pass,
        played.misrecorded,
        timeline.join("\n")
    ))
}

fn try_worlds(worlds: u64, draw: fn(u64) -> World, play: fn(&World) -> Played) {
    let one = |seed: u64| {
        let world = draw(seed);
        judge(seed, &world, &play(&world))
    };
    if let Some(seed) = number("NETSPLIT_WORLD") {
        one(seed).unwrap_or_else(|wrong| panic!("{wrong}"));
        return;
    }
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let verdicts: Vec<Result<Phase, String>> = thread::scope(|scope| {
        let share =
            |first: usize| move || (first as u64..worlds).step_by(threads).map(one).collect::<Vec<_>>();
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

#[test]
fn no_verdict_of_the_state_machine_contradicts_what_happened() {
    try_worlds(number("NETSPLIT_WORLDS").unwrap_or(WORLDS), World::draw, direct::play);
}

#[test]
fn no_verdict_of_the_engine_contradicts_what_happened() {
    let worlds = number("NETSPLIT_WORLDS").unwrap_or(WORLDS) / ENGINE_COSTS;
    try_worlds(worlds, World::draw_with_load, driven::play);
}

#[test]
fn no_result_of_a_check_contradicts_what_happened() {
    let worlds = number("NETSPLIT_WORLDS").unwrap_or(WORLDS) / 2;
    try_worlds(worlds, World::draw_with_check, direct::play);
    try_worlds(worlds / ENGINE_COSTS, World::draw_with_check, driven::play);
}
