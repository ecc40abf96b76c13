//! A chain that finalizes an epoch at a time.

use std::cell::RefCell;

use netsplit_plan::experiment::{FinalBlock, LoadObserved, Observed, Phase, Reason};

use crate::world::{EPOCH, Run, World, experiment};

const SPLIT: &str = "partition: [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]";

pub fn run(epoch_ms: u64, fields: &str) -> Run {
    run_in(World::default(), epoch_ms, fields)
}

/// The head advances every 500 ms. Its blocks become final every `epoch_ms`, unless a split has stopped the
/// head.
fn run_in(world: World, epoch_ms: u64, fields: &str) -> Run {
    let unfinal: RefCell<[Vec<FinalBlock>; 6]> = RefCell::default();
    let edit = move |now: u64, observed: &mut Observed| {
        let is_split = observed.faults.iter().any(|fault| fault.healed_at_ms.is_none());
        for (node, unfinal) in observed.nodes.iter_mut().zip(unfinal.borrow_mut().iter_mut()) {
            unfinal.append(&mut node.new_blocks);
            if now.is_multiple_of(epoch_ms) && !is_split {
                let finalize = |block| FinalBlock { at_ms: EPOCH + now, ..block };
                node.new_blocks = unfinal.drain(..).map(finalize).collect();
            }
            node.unfinal_blocks = unfinal.len() as u64;
            node.final_height -= node.unfinal_blocks;
        }
        // Ten transfers a second, which become final with their epoch.
        let committed = (now - now % epoch_ms) / 100;
        observed.load = Some(LoadObserved { offered: now / 100, committed, ..LoadObserved::default() });
    };
    World { edit: Box::new(edit), thorough: false, ..world }.run(&experiment(fields), &|_| false)
}

#[test]
fn a_chain_with_long_epochs_passes_its_baseline() {
    let Run { verdict, .. } = run(48_000, "expect: [agreement]");
    assert_eq!(verdict.phase, Phase::Passed, "{verdict:#?}");
}

#[test]
fn a_baseline_ends_if_the_head_advances_and_nothing_becomes_final() {
    let edit = |now, observed: &mut Observed| {
        for node in &mut observed.nodes {
            node.new_blocks.clear();
            node.unfinal_blocks = now / 100;
        }
    };
    let mut world = World { edit: Box::new(edit), thorough: false, ..World::default() };
    let run = world.run(&experiment("expect: [agreement]"), &|_| false);
    assert_eq!((run.verdict.reason_codes(), run.ended_at), (vec![Reason::NoProgressInBaseline], 51_300));
}

#[test]
fn a_stall_must_be_longer_than_the_usual_pause() {
    let stall = |lasts: &str| {
        let fields = format!(
            "faults: [{{name: split, at: 5s, for: {lasts}, {SPLIT}}}]\n  expect: [{{stall: {{within: 1s}}}}]"
        );
        run(16_000, &fields).verdict
    };
    let short = stall("7s");
    assert_eq!((short.phase, short.reason_codes()), (Phase::Invalid, vec![Reason::FaultTooShort]));
    assert!(short.reasons()[0].contains("`split` must last longer than 17."), "{:?}", short.reasons());
    assert_eq!(stall("18s").phase, Phase::Passed);
}

#[test]
fn the_closing_waits_for_the_epoch_that_has_the_blocks_of_the_fault() {
    // The fault lasts from 16 s to 18 s. Block 44 is made at 17 s, and becomes final at 32 s.
    let fields = "faults: [{at: 5s, for: 2s, kill: [full-0]}]\n  expect: [agreement]";
    let verdict = |forks_at| run_in(World { forks_at, ..World::default() }, 16_000, fields).verdict;
    assert_eq!(verdict(Some(44)).reason_codes(), [Reason::Fork]);
    assert_eq!(verdict(None).phase, Phase::Passed);
}

#[test]
fn throughput_is_not_decided_by_where_the_epochs_begin() {
    let codes = |settle: &str, at_least: u32| {
        run(8_000, &format!("settle: {settle}\n  expect: [{{throughput: {{atLeast: {at_least}/s}}}}]"))
            .verdict
            .reason_codes()
    };
    assert_eq!(codes("5s", 8), [Reason::RunTooShort]);
    assert_eq!(codes("9s", 8), [Reason::RunTooShort]);
    assert_eq!(codes("90s", 8), []);
}
