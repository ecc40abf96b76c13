//! Tests the verdicts of testnets whose nodes have seccomp listeners.

use netsplit_plan::experiment::{
    ExitCause, ExitObserved, ExitStatus, Fate, ListenerObserved, Observed, Outcome, Phase, Problem,
    ProcessExit, Reason, Verdict,
};
use netsplit_spec::FaultKind;

use crate::world::{Run, World, experiment};

/// Runs a fault on `validator-1` from 5 s to 10 s, with listeners that answer at each step.
fn run(kind: FaultKind<usize>, world: World, edit: impl Fn(u64, &mut Observed) + 'static) -> Run {
    let mut valid =
        experiment("faults: [{at: 5s, for: 5s, kill: [validator-1]}]\n  expect: [{recover: {within: 3s}}]");
    valid.faults[0].kind = kind;
    valid.faults[0].is_interposed = true;
    let edit = Box::new(move |now, observed: &mut Observed| {
        observed.listeners.nodes = vec![Some(answered(now)); observed.nodes.len()];
        edit(now, observed);
    });
    World { edit, ..world }.run(&valid, &|_| false)
}

fn answered(at: u64) -> ListenerObserved {
    ListenerObserved { checks: at, ..ListenerObserved::default() }
}

fn power_off(world: World, edit: impl Fn(u64, &mut Observed) + 'static) -> Run {
    run(FaultKind::PowerOff { power_off: vec![1], torn: true }, world, edit)
}

fn stuck() -> World {
    World { lost_node: Some(1), ..World::default() }
}

#[track_caller]
fn assert_ends(verdict: &Verdict, phase: Phase, reason: Option<&Reason>) {
    assert_eq!((verdict.phase, verdict.reason_codes().first()), (phase, reason), "{verdict:?}");
}

#[test]
fn no_verdict_is_given_before_each_listener_has_answered_again() {
    for (world, phase) in [(World::default as fn() -> World, Phase::Passed), (stuck, Phase::Failed)] {
        let sound = power_off(world(), |_, _| {});
        assert_eq!(sound.verdict.phase, phase);
        let stops_at = sound.ended_at - 200;
        let verdict = power_off(world(), move |now, observed| {
            observed.listeners.nodes[2] = Some(answered(now.min(stops_at)));
        })
        .verdict;
        assert_ends(&verdict, Phase::Invalid, Some(&Reason::ListenerLost));
        assert!(verdict.expectations.iter().all(|result| result.outcome != Outcome::Failed));
    }
}

#[test]
fn a_missing_or_replaced_listener_is_lost_but_an_unused_one_is_not() {
    let verdict = |later: fn(u64) -> Option<ListenerObserved>| {
        let edit = move |now, observed: &mut Observed| {
            if now > 7_000 {
                observed.listeners.nodes[2] = later(now);
            }
        };
        power_off(World::default(), edit).verdict
    };
    let lost = Some(&Reason::ListenerLost);
    assert_ends(&verdict(|_| None), Phase::Invalid, lost);
    assert_ends(
        &verdict(|now| Some(ListenerObserved { instance: 1, ..answered(now) })),
        Phase::Invalid,
        lost,
    );
    assert_ends(&verdict(|_| Some(ListenerObserved { is_unused: true, ..answered(0) })), Phase::Passed, None);
}

#[test]
fn a_listener_that_was_silent_for_a_while_excuses_a_miss_but_no_fork() {
    let silent = |now, observed: &mut Observed| {
        if (6_000..9_000).contains(&now) {
            observed.listeners.nodes[2] = Some(answered(6_000));
        }
    };
    assert_ends(&power_off(World::default(), silent).verdict, Phase::Passed, None);
    assert_ends(&power_off(stuck(), silent).verdict, Phase::Invalid, Some(&Reason::ListenerLost));
    let forks = World { forks_at: Some(30), ..World::default() };
    assert_ends(&power_off(forks, silent).verdict, Phase::Failed, Some(&Reason::Fork));
}

#[test]
fn a_problem_of_a_listener_outweighs_the_failure_of_a_node() {
    let exits = || World { up: Box::new(|node, now| node != 2 || now < 7_000), ..World::default() };
    let failed = power_off(exits(), |_, _| {});
    assert_ends(&failed.verdict, Phase::Failed, Some(&Reason::NodeExited));
    assert_eq!([1, 2].map(|node| failed.state.failure_of(node).is_some()), [false, true]);
    for from in [7_500, failed.ended_at] {
        let edit = move |now, observed: &mut Observed| {
            observed
                .listeners
                .problems
                .extend((now >= from).then(|| Problem::new(Reason::NodeDisturbed, "EINTR")));
        };
        let verdict = power_off(exits(), edit).verdict;
        assert_eq!(
            (verdict.phase, verdict.reason_codes()),
            (Phase::Invalid, vec![Reason::NodeDisturbed, Reason::NodeExited])
        );
    }
}

#[test]
fn an_exit_while_the_verdict_waits_for_listeners_fails_the_run() {
    let ends_at = power_off(World::default(), |_, _| {}).ended_at;
    let exits = World { up: Box::new(move |node, now| node != 2 || now < ends_at), ..World::default() };
    assert_ends(&power_off(exits, |_, _| {}).verdict, Phase::Failed, Some(&Reason::NodeExited));
}

#[test]
fn a_failing_disk_excuses_one_exit_and_the_node_must_then_catch_up() {
    // The first process exits, the second one starts, and the second one exits.
    let verdict = |world: World, [exits, starts, exits_again]: [u64; 3]| {
        let up = Box::new(move |node, now| node != 1 || now < exits || (starts..exits_again).contains(&now));
        let edit = move |now, observed: &mut Observed| observed.nodes[1].restarts = (now >= starts).into();
        run(
            FaultKind::FullDisk { disk: vec![1], full: true },
            World { up, confirms_after: 2_000, ..world },
            edit,
        )
        .verdict
    };
    let never = u64::MAX;
    for times in [[never; 3], [6_000, 10_500, never], [10_800, 11_000, never], [11_000, 11_000, never]] {
        assert_ends(&verdict(World::default(), times), Phase::Passed, None);
    }
    for times in [[6_000, 10_500, 10_500], [6_000, 10_500, 11_000], [11_000; 3], [4_000, never, never]] {
        assert_ends(&verdict(World::default(), times), Phase::Failed, Some(&Reason::NodeExited));
    }
    assert_ends(&verdict(stuck(), [6_000, 10_500, never]), Phase::Failed, Some(&Reason::NotRecovered));
}

/// Runs a full disk whose node has this fate from 10.5 s on, and is seen to be restarted at `restarts_at`.
fn with_fate(fate: Fate, world: World, restarts_at: u64) -> Verdict {
    let edit = move |now, observed: &mut Observed| {
        observed.nodes[1].restarts = (now >= restarts_at).into();
        for fault in observed.faults.iter_mut().filter(|_| now >= 10_500) {
            fault.fates.insert("validator-1".to_owned(), fate);
        }
    };
    run(FaultKind::FullDisk { disk: vec![1], full: true }, world, edit).verdict
}

#[test]
fn a_node_that_has_survived_its_disk_may_not_exit_while_the_fault_waits_for_others() {
    for (down_at, restarts_at) in [(10_500, u64::MAX), (u64::MAX, 10_500)] {
        let up = Box::new(move |node, now| node != 1 || now < down_at);
        let world = World { up, confirms_after: 2_000, ..World::default() };
        assert_ends(&with_fate(Fate::Survived, world, restarts_at), Phase::Failed, Some(&Reason::NodeExited));
    }
}

#[test]
fn a_disk_fault_waits_for_its_paused_node_and_no_longer_excuses_the_others() {
    let verdict = |lost_node: Option<usize>| {
        let mut valid = experiment(
            "faults: [{name: disk, at: 5s, for: 5s, kill: [full]}, \
             {name: nap, at: 9s, for: 60s, pause: [full-0]}, {name: crash, at: 20s, for: 3s, kill: [validator-0]}]\n  \
             expect: [{recover: {after: crash, within: 3s}}]",
        );
        valid.faults[0].kind = FaultKind::FullDisk { disk: vec![4, 5], full: true };
        valid.faults[0].is_interposed = true;
        let edit = Box::new(move |now: u64, observed: &mut Observed| {
            let has_exited = now >= 70_000;
            observed.nodes[4].restarts = has_exited.into();
            for fault in observed.faults.iter_mut().filter(|fault| fault.id == "disk" && now >= 12_000) {
                fault.fates.insert("full-1".to_owned(), Fate::Survived);
            }
            for fault in observed.faults.iter_mut().filter(|fault| fault.id == "disk") {
                fault.confirmed_open = has_exited;
            }
            // The node stops only for a while, which nothing but `recover` notices.
            if let Some(node) = lost_node.filter(|_| (15_000..60_000).contains(&now)) {
                observed.nodes[node].new_blocks.clear();
            }
        });
        World { edit, ..World::default() }.run(&valid, &|_| false).verdict
    };
    assert_ends(&verdict(None), Phase::Passed, None);
    assert_eq!(verdict(Some(5)).expectations[0].outcome, Outcome::Failed);
}

#[test]
fn a_permitted_exit_is_excused_however_late_it_is_seen() {
    let world = World { confirms_after: 500, ..World::default() };
    assert_ends(&with_fate(Fate::Exited { restarts: 0 }, world, 11_500), Phase::Passed, None);
}

#[test]
fn a_crash_at_the_start_fails_the_run_even_if_the_next_attempt_works() {
    let exit = ProcessExit {
        process: "node".to_owned(),
        child_of: None,
        status: ExitStatus::Code(2),
        cause: ExitCause::ByItself,
        crashed: false,
        may_have_crashed: false,
        out_of_memory_bytes: None,
        panic: None,
        lines: vec!["the settings are empty".to_owned()],
    };
    let reasons = |kind: &FaultKind<usize>, recorded_at: u64| {
        let exit = ExitObserved { id: 1, exit: exit.clone() };
        let edit = move |now, observed: &mut Observed| {
            observed.nodes[1].exits.extend((now >= recorded_at).then(|| exit.clone()));
        };
        let up = Box::new(|node, now| node != 1 || !(6_000..11_000).contains(&now));
        run(kind.clone(), World { up, ..World::default() }, edit).verdict.reasons().concat()
    };
    let full = FaultKind::FullDisk { disk: vec![1], full: true };
    assert_eq!(
        reasons(&full, 6_000),
        "validator-1 exited under a disk fault, which is allowed: process `node` exited (2)"
    );
    for kind in
        [full, FaultKind::Kill { kill: vec![1] }, FaultKind::PowerOff { power_off: vec![1], torn: false }]
    {
        let text = reasons(&kind, 10_600);
        assert_eq!(text.contains("after a power loss"), matches!(kind, FaultKind::PowerOff { .. }), "{text}");
        assert!(
            text.ends_with("exited (2) at its start; it logged: the settings are empty"),
            "{kind:?}: {text}"
        );
    }
}

#[test]
fn a_power_off_waits_until_its_node_is_back_from_a_late_one() {
    let mut valid = experiment(
        "faults: [{at: 5s, for: 2s, kill: [full-0]}, {at: 8s, for: 2s, kill: [full-0]}]\n  expect: [agreement]",
    );
    for fault in &mut valid.faults {
        fault.kind = FaultKind::PowerOff { power_off: vec![4], torn: false };
    }
    let run = World { applies_after: 1_500, ..World::default() }.run(&valid, &|_| false);
    assert_ends(&run.verdict, Phase::Passed, None);
    let faults: Vec<_> = run.state.faults().collect();
    let requested_ms = faults[1].applied_at_ms.map(|at_ms| at_ms - 1_500);
    assert!(requested_ms > faults[0].healed_at_ms, "{faults:?}");
}
