//! Upgrades, faults of single processes, and faults that begin at a height or after another one.

use netsplit_plan::experiment::{ExitStatus, Observed, Phase, Reason};

use crate::world::{EPOCH, Run, World, after, experiment};

const UPGRADE: &str = "faults: [{name: up, at: 5s, for: 2s, upgrade: [validator-1], to: {program: new}}]";

pub fn run(world: &mut World, fields: &str) -> Run {
    world.run(&experiment(fields), &|_| false)
}

#[track_caller]
pub fn ends(run: &Run, phase: Phase, reason: &Reason, part: &str) {
    let verdict = &run.verdict;
    let says = |(code, text): (&Reason, &str)| code == reason && text.contains(part);
    assert!(
        verdict.phase == phase && verdict.reason_codes().iter().zip(verdict.reasons()).any(says),
        "{verdict:#?}"
    );
}

#[test]
fn only_the_proof_at_its_end_counts_for_an_upgrade() {
    let fields = format!("{UPGRADE}\n  expect: [{{recover: {{within: 5s}}}}]");
    assert_eq!(run(&mut World::default(), &fields).verdict.phase, Phase::Passed);
    let disprove = |_, observed: &mut Observed| {
        observed.faults.iter_mut().for_each(|fault| fault.proven = fault.healed_at_ms.is_none());
    };
    let run = run(&mut World { edit: Box::new(disprove), ..World::default() }, &fields);
    ends(&run, Phase::Invalid, &Reason::FaultNotProven, "ended before it was proven");
}

/// The upgraded node reports its version at `at_ms`. `is_new` says whether that version has changed.
fn reporting_at(at_ms: u64, is_new: bool) -> World {
    let edit = move |now: u64, observed: &mut Observed| {
        for fault in &mut observed.faults {
            fault.is_proof_pending = fault.healed_at_ms.is_some() && now < at_ms;
            fault.proven = now >= at_ms && is_new;
            fault.violations.extend((now >= at_ms && !is_new).then(|| "the same version".to_owned()));
        }
    };
    World { edit: Box::new(edit), ..World::default() }
}

#[test]
fn a_run_waits_for_the_version_that_proves_an_upgrade() {
    for expect in ["", "agreement", "{recover: {within: 5s}}"] {
        let fields = format!("{UPGRADE}\n  expect: [{expect}]");
        let passed = run(&mut reporting_at(25_000, true), &fields);
        assert!(passed.verdict.phase == Phase::Passed && passed.ended_at >= 25_000, "{:#?}", passed.verdict);
        let same = run(&mut reporting_at(25_000, false), &fields);
        ends(&same, Phase::Invalid, &Reason::FaultViolated, "the same version");
    }
    let never = run(&mut reporting_at(u64::MAX, true), UPGRADE);
    ends(&never, Phase::Invalid, &Reason::FaultNotProven, "after its nodes had started");
}

#[test]
fn a_late_version_gives_a_node_no_more_time_to_recover() {
    let mut world =
        World { dead: Box::new(|now| (7_000..20_000).contains(&now)), ..reporting_at(19_000, true) };
    let run = run(&mut world, &format!("{UPGRADE}\n  expect: [{{recover: {{within: 5s}}}}]"));
    ends(&run, Phase::Failed, &Reason::NotRecovered, "no new final block within 5");
}

#[test]
fn blocks_from_before_the_start_of_the_new_version_are_no_recovery() {
    let starts_late = |now: u64, observed: &mut Observed| {
        for fault in observed.faults.iter_mut().filter(|fault| fault.healed_at_ms.is_some()) {
            fault.healed_at_ms = (now >= 12_000).then_some(EPOCH + 12_000);
        }
    };
    let mut world = World { edit: Box::new(starts_late), dead: after(11_000), ..World::default() };
    let run = run(&mut world, &format!("{UPGRADE}\n  expect: [{{recover: {{within: 5s}}}}]"));
    ends(&run, Phase::Failed, &Reason::NotRecovered, "no new final block within 5");
}

#[test]
fn a_node_that_exits_at_its_start_after_a_fault_fails_the_run() {
    let faults = [UPGRADE, "faults: [{at: 5s, for: 2s, kill: [validator-1]}]"];
    for (faults, runs_for) in faults.into_iter().flat_map(|faults| [(faults, 0), (faults, 200)]) {
        let crashes = move |now: u64, observed: &mut Observed| {
            let node = &mut observed.nodes[1];
            if now >= 5_400 {
                node.is_kept_down = now < 7_400;
                node.restarts = u32::from(!node.is_kept_down);
                node.up = (7_400..7_400 + runs_for).contains(&now);
                node.ending = (!node.up).then_some(ExitStatus::Code(1));
            }
        };
        for expect in ["agreement", ""] {
            let mut world = World { edit: Box::new(crashes), confirms_after: 1_000, ..World::default() };
            let run = run(&mut world, &format!("{faults}\n  expect: [{expect}]"));
            ends(&run, Phase::Failed, &Reason::NodeExited, "exited (1) at its start");
        }
    }
}

#[test]
fn a_version_that_never_answers_does_not_pass_even_if_it_is_taken_back() {
    let silent_until = |to_ms| World {
        following: Box::new(move |node, now| node != 1 || !(5_000..to_ms).contains(&now)),
        ..World::default()
    };
    assert_eq!(run(&mut silent_until(20_000), UPGRADE).verdict.phase, Phase::Passed);
    ends(
        &run(&mut silent_until(u64::MAX), UPGRADE),
        Phase::Invalid,
        &Reason::HealNotProven,
        "never answered",
    );
    let back =
        UPGRADE.replace("}}]", "}}, {at: 12s, upgrade: [validator-1], to: {}}]\n  expect: [agreement]");
    assert_eq!(run(&mut silent_until(10_000), &back).verdict.phase, Phase::Passed);
    ends(&run(&mut silent_until(13_000), &back), Phase::Invalid, &Reason::HealNotProven, "the upgrade `up`");
}

#[test]
fn each_turn_of_an_upgrade_waits_until_the_one_before_is_over() {
    let fields = "faults: [{name: up, at: 5s, upgrade: [validator], inTurn: 1s, to: {program: new}}]\n  \
                  expect: [{recover: {within: 5s, after: up}}]";
    let mut world = World { confirms_after: 3_000, ..World::default() };
    let run = run(&mut world, fields);
    assert_eq!((run.verdict.phase, run.verdict.expectations.len()), (Phase::Passed, 4), "{:#?}", run.verdict);
    let ids: Vec<&str> = world.applied.iter().map(|(_, id, _)| id.as_str()).collect();
    assert_eq!(ids, ["up/1", "up/2", "up/3", "up/4"]);
    let mut turns = world.healed.iter().zip(&world.applied[1..]);
    assert!(turns.all(|((healed, _), (next, ..))| *next >= healed + 3_000), "{:?}", world.healed);
}

#[test]
fn a_fault_begins_at_its_height_or_not_at_all() {
    let at = |height: u64, more: &str| {
        format!("faults: [{{height: {height}, for: 2s, kill: [full-0]}}]\n  {more}")
    };
    let mut world = World::default();
    let passed = run(&mut world, &at(40, "expect: [agreement]"));
    assert_eq!(passed.verdict.phase, Phase::Passed, "{:#?}", passed.verdict);
    assert!(passed.state.timeline().iter().any(|event| event.text == "fault-0 begins: block 40 is final"));

    let late = run(&mut World::default(), &at(12, "baseline: 10s\n  expect: [agreement]"));
    ends(&late, Phase::Invalid, &Reason::FaultNotApplied, "was to begin at height 12");
    let stands = || World { dead: after(4_000), ..World::default() };
    ends(
        &run(&mut stands(), &at(90, "expect: [agreement]")),
        Phase::Invalid,
        &Reason::FaultNotApplied,
        "waits for height 90",
    );
    ends(
        &run(&mut stands(), &at(90, "expect: [progress]")),
        Phase::Failed,
        &Reason::NoBlockFinalized,
        "progress",
    );
}

#[test]
fn a_crash_in_the_shutdown_fails_the_run() {
    let crashes = |now, observed: &mut Observed| {
        observed.nodes[1].crash_in_shutdown = (now >= 5_400).then_some(ExitStatus::Signal(6));
    };
    let mut world = World { edit: Box::new(crashes), ..World::default() };
    let run = run(&mut world, &format!("{UPGRADE}\n  expect: [agreement]"));
    ends(&run, Phase::Failed, &Reason::NodeExited, "validator-1 crashed in its shutdown");
}

#[test]
fn a_chain_that_an_upgrade_has_stopped_proves_no_stall() {
    let fields = "faults: [{at: 5s, for: 2s, upgrade: [validator-1], to: {program: new}}, \
                           {name: down, at: 20s, for: 8s, kill: [validator-0, validator-1]}]\n  \
                  expect: [stall: {within: 2s, after: down}]";
    assert_eq!(run(&mut World::default(), fields).verdict.phase, Phase::Passed);
    let mut world = World { dead: Box::new(|now| (7_000..28_000).contains(&now)), ..World::default() };
    ends(&run(&mut world, fields), Phase::Invalid, &Reason::NoProgressInBaseline, "had stopped");
}

#[test]
fn a_fault_that_cannot_be_applied_is_reported_with_its_error() {
    let fails = |_, observed: &mut Observed| {
        observed.faults.iter_mut().for_each(|fault| fault.doubt = Some("no agent".to_owned()));
    };
    let run = run(&mut World { applies: false, edit: Box::new(fails), ..World::default() }, UPGRADE);
    ends(&run, Phase::Invalid, &Reason::FaultNotApplied, ": no agent");
}
