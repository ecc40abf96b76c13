//! Tests the judge against a ground truth that it cannot see, by running random experiments on a model chain
//! under virtual time.
//!
//! [`world`] generates a random scenario, and the [`chain`] simulates it and records its [`history`]. The
//! [`reference`] derives the correct verdicts and reason codes from that history. These modules share no code
//! with the judge.
//!
//! A world is played either against the state machine alone ([`direct`]) or through the whole engine
//! ([`driven`]), and the [`tally`] prints what the worlds have covered. `NETSPLIT_WORLDS` sets the number of
//! worlds to test, and `NETSPLIT_WORLD` tests only the world with that seed.

mod chain;
mod checks;
mod direct;
mod driven;
mod history;
mod reference;
mod tally;
mod world;

use std::{env, thread};

use netsplit_plan::experiment::{Phase, Reason, State};

use crate::{
    history::History,
    reference::{Mistake, Reference},
    tally::{Tally, Trial},
    world::World,
};

const WORLDS: u64 = 2_000;
/// How many times slower a world is to play through the engine. The engine gets that many times fewer worlds.
const ENGINE_COSTS: u64 = 20;
/// The families with polled worlds are slower to play, and get this many times fewer worlds.
const POLLS_COST: u64 = 5;
/// The seeds of extended worlds that have revealed an error in the judge or the reference. Such worlds are
/// too rare to occur among the default number.
const RARE_WORLDS: [u64; 22] = [
    11_632, 12_653, 15_122, 19_143, 19_282, 21_969, 22_922, 24_596, 45_372, 55_556, 59_832, 95_626, 226_187,
    250_945, 284_646, 293_727, 332_429, 384_844, 398_582, 431_329, 442_920, 471_415,
];
/// The seeds of basic worlds that have revealed such an error.
const RARE_BASIC_WORLDS: [u64; 1] = [71_376];
/// The same for polled worlds.
const RARE_POLLED_WORLDS: [u64; 27] = [
    586, 935, 1_127, 2_255, 3_056, 3_902, 4_608, 14_154, 35_773, 38_661, 45_098, 48_535, 50_622, 53_241,
    55_024, 59_237, 60_925, 62_119, 62_326, 65_092, 66_613, 69_087, 69_604, 72_901, 89_911, 91_922, 92_565,
];
/// The same for worlds with any kind of fault.
const RARE_FAULT_WORLDS: [u64; 15] = [
    3_019, 6_673, 9_794, 11_898, 12_672, 17_915, 39_328, 55_719, 64_697, 67_718, 83_540, 86_882, 88_282,
    91_566, 95_777,
];
/// The same for worlds with a check, and for basic worlds with a load, when the engine plays them.
const RARE_ENGINE_CHECKS: [u64; 2] = [1_975, 6_970];
const RARE_ENGINE_WORLDS: [u64; 3] = [6_094, 14_298, 18_104];
/// The same for extended worlds, when the engine plays them.
const RARE_EXTENDED_ENGINE_WORLDS: [u64; 3] = [1_064, 8_486, 24_909];
/// The timeout for a world, which is far beyond every limit of a run.
const LONGEST_MS: u64 = 400_000;

/// A world that has reached its verdict.
struct Played {
    history: History,
    state: State,
    /// The judge's time at the beginning of the world.
    epoch_ms: u64,
    /// A description of the first step at which the active faults differed from the judge's record.
    misrecorded: Option<String>,
}

fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} is no number")))
}

fn worlds() -> u64 {
    number("NETSPLIT_WORLDS").unwrap_or(WORLDS)
}

fn compare(seed: u64, world: &World, played: &Played) -> Trial {
    let verdict = played.state.verdict().expect("the run has ended");
    let reference = Reference::of(world, &played.history);
    let has_passed_unseen = verdict.phase == Phase::Passed && played.misrecorded.is_some();
    let mistake = has_passed_unseen.then_some(Mistake::WrongPassed).or(reference.mistake_in(verdict));
    let describe = |mistake: Mistake| {
        let timeline = played.state.timeline().iter();
        let timeline: Vec<String> =
            timeline.map(|event| format!("{:6} {}", event.at_ms - played.epoch_ms, event.text)).collect();
        format!(
            "NETSPLIT_WORLD={seed}: {mistake:?}: {} {:?} {:?}\n{world:?}\n{reference:?}\nmisrecorded: {:?}\n{}",
            verdict.phase,
            verdict.reason_codes(),
            verdict.reasons(),
            played.misrecorded,
            timeline.join("\n")
        )
    };
    Trial {
        phase: verdict.phase,
        codes: verdict.reason_codes(),
        must_not_pass: reference.must_not_pass() || played.misrecorded.is_some(),
        must_not_fail: reference.must_not_fail(),
        must_fail: reference.must_fail(),
        has_defect: world.has_defect(),
        has_quiet_host: world.overload.is_none(),
        mistake: mistake.map(|mistake| (mistake, describe(mistake))),
    }
}

/// Plays a number of worlds, and checks their verdicts. Each of `expected_codes` must occur in some verdict,
/// which ensures that the worlds still exercise that rule.
fn try_worlds(
    title: &str,
    worlds: u64,
    draw: fn(u64) -> World,
    play: fn(&World) -> Played,
    expected_codes: &[Reason],
) {
    let one = |seed: u64| {
        let world = draw(seed);
        compare(seed, &world, &play(&world))
    };
    if let Some(seed) = number("NETSPLIT_WORLD") {
        if let Some((_, description)) = one(seed).mistake {
            panic!("{title}: {description}");
        }
        return;
    }
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let trials: Vec<Trial> = thread::scope(|scope| {
        let share =
            |first: usize| move || (first as u64..worlds).step_by(threads).map(one).collect::<Vec<_>>();
        let shares: Vec<_> = (0..threads).map(|first| scope.spawn(share(first))).collect();
        shares.into_iter().flat_map(|share| share.join().expect("every run ends")).collect()
    });
    let tally = Tally { title: title.to_owned(), trials };
    println!("{tally}");
    tally.assert_right(expected_codes);
}

#[test]
fn no_verdict_of_the_state_machine_contradicts_what_happened() {
    try_worlds("basic worlds, state machine", worlds(), World::draw, direct::play, &[]);
}

#[test]
fn no_verdict_of_the_engine_contradicts_what_happened() {
    try_worlds("basic worlds, engine", worlds() / ENGINE_COSTS, World::draw_with_load, driven::play, &[]);
}

#[test]
fn no_result_of_a_check_contradicts_what_happened() {
    let worlds = worlds() / 2;
    try_worlds("checks, state machine", worlds, World::draw_with_check, direct::play, &[]);
    try_worlds("checks, engine", worlds / ENGINE_COSTS, World::draw_with_check, driven::play, &[]);
}

#[test]
fn the_state_machine_accounts_for_everything_on_any_host() {
    let codes = [
        Reason::NotConverged,
        Reason::NoHonestPeer,
        Reason::LatencyTooHigh,
        Reason::ThroughputTooLow,
        Reason::LoadNotSent,
        Reason::FaultTooShort,
        Reason::HostOverloaded,
    ];
    try_worlds("extended worlds, state machine", worlds(), World::draw_extended, direct::play, &codes);
}

#[test]
fn no_verdict_on_a_polled_chain_contradicts_what_happened() {
    let codes = [
        Reason::NoBlockFinalized,
        Reason::NotRecovered,
        Reason::NotConverged,
        Reason::NotStalled,
        Reason::NodeHung,
        Reason::NodeNotWatched,
        Reason::NodeAnsweredLate,
    ];
    try_worlds(
        "polled worlds, state machine",
        worlds() / POLLS_COST,
        World::draw_polled,
        direct::play,
        &codes,
    );
}

#[test]
fn no_verdict_under_any_kind_of_fault_contradicts_what_happened() {
    let codes = [Reason::NodeExited, Reason::ExitExcused, Reason::FaultNotProven, Reason::NodeNotWatched];
    let worlds = worlds() / POLLS_COST;
    try_worlds("any fault, state machine", worlds, World::draw_with_any_fault, direct::play, &codes);
}

#[test]
fn a_slow_link_or_disk_hides_no_stop() {
    let codes = [Reason::NotRecovered, Reason::OtherFault];
    let worlds = worlds() / ENGINE_COSTS;
    try_worlds("slow relapses, state machine", worlds, World::draw_with_slow_relapse, direct::play, &codes);
}

#[test]
fn rare_worlds_get_the_right_verdict() {
    let mut wrong = Vec::new();
    let mut replay = |seeds: &[u64], draw: fn(u64) -> World, play: fn(&World) -> Played| {
        for &seed in seeds {
            let world = draw(seed);
            wrong.extend(compare(seed, &world, &play(&world)).mistake.map(|(_, description)| description));
        }
    };
    replay(&RARE_WORLDS, World::draw_extended, direct::play);
    replay(&RARE_BASIC_WORLDS, World::draw, direct::play);
    replay(&RARE_POLLED_WORLDS, World::draw_polled, direct::play);
    replay(&RARE_FAULT_WORLDS, World::draw_with_any_fault, direct::play);
    replay(&RARE_ENGINE_CHECKS, World::draw_with_check, driven::play);
    replay(&RARE_ENGINE_WORLDS, World::draw_with_load, driven::play);
    replay(&RARE_EXTENDED_ENGINE_WORLDS, World::draw_extended, driven::play);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_engine_accounts_for_everything_on_any_host() {
    let worlds = worlds() / ENGINE_COSTS;
    let codes = [Reason::HostOverloaded];
    try_worlds("extended worlds, engine", worlds, World::draw_extended, driven::play, &codes);
}
