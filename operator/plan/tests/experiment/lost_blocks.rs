//! Which losses of final blocks `losesRecentBlocks` excuses.

use netsplit_plan::experiment::{
    ExitCause, ExitObserved, ExitStatus, FinalBlock, Observed, Phase, ProcessExit, Reason, Verdict,
};

use crate::world::{Run, World, experiment};

/// The height at which the faults stop the chain.
const TOP: u64 = 20;
/// The loss reaches back to before the run.
const LOST: u64 = 15;
const ALL: &str = "kill: [validator, full]";

/// Runs a fault after which the nodes continue from block 5 with other blocks. `edit` changes that.
fn verdict(fault: &str, edit: impl Fn(u64, &mut Observed) + 'static) -> Verdict {
    verdict_of("recover: {within: 3s}, agreement, validity", fault, edit)
}

fn verdict_of(expect: &str, fault: &str, edit: impl Fn(u64, &mut Observed) + 'static) -> Verdict {
    run(expect, fault, edit).verdict
}

fn run(expect: &str, fault: &str, edit: impl Fn(u64, &mut Observed) + 'static) -> Run {
    let edit = Box::new(move |now, observed: &mut Observed| {
        observed.loses_recent_blocks = true;
        for node in observed.nodes.iter_mut().filter(|node| node.final_height > TOP) {
            node.final_height -= LOST;
            for block in &mut node.new_blocks {
                block.replaces = (block.height == TOP + 1).then(|| "a0006".to_owned());
                block.height -= LOST;
            }
        }
        observed.nodes[1].new_blocks.extend((now == 7_500).then(|| old_block(5)));
        for answer in observed.audit.iter_mut().flatten().filter(|answer| answer.final_height > TOP) {
            answer.final_height -= LOST;
        }
        edit(now, observed);
    });
    let valid =
        experiment(&format!("faults: [{{at: 5s, for: 2s, {fault}}}]\n  settle: 6s\n  expect: [{expect}]"));
    let dead = Box::new(|now| (5_100..8_000).contains(&now));
    World { dead, edit, load_latency_ms: Some(100), ..World::default() }.run(&valid, &|_| false)
}

fn old_block(height: u64) -> FinalBlock {
    FinalBlock { height, id: format!("a{height:04}"), ..FinalBlock::default() }
}

#[track_caller]
fn assert_fork(verdict: &Verdict) {
    assert_eq!(
        (verdict.phase, &verdict.reason_codes()[..]),
        (Phase::Failed, &[Reason::Fork][..]),
        "{verdict:?}"
    );
}

#[test]
fn a_loss_on_all_nodes_at_once_is_excused_and_named() {
    let verdict = verdict(ALL, |_, _| ());
    assert_eq!(verdict.phase, Phase::Passed, "{verdict:?}");
    assert_eq!(verdict.reason_codes(), [Reason::RecentBlocksLost]);
    assert!(verdict.reasons()[0].contains("lost the final blocks 6 to 20"), "{verdict:?}");
    assert!(verdict.lasted_ms > 14_000, "`settle` counts from the loss: {verdict:?}");
}

#[test]
fn a_loss_is_not_excused_unless_it_is_declared_and_all_nodes_have_crashed() {
    assert_fork(&verdict(ALL, |_, observed| observed.loses_recent_blocks = false));
    for fault in ["kill: [validator, full-0]", "restart: [validator, full]", "pause: [validator, full]"] {
        assert_fork(&verdict(fault, |_, _| ()));
    }
}

#[test]
fn a_shutdown_is_a_crash_only_if_a_kill_has_ended_it() {
    let ended_by = |cause: ExitCause, more: &str| {
        let exit = ProcessExit {
            process: "node".to_owned(),
            child_of: None,
            status: ExitStatus::Signal(9),
            cause,
            crashed: false,
            may_have_crashed: false,
            out_of_memory_bytes: None,
            panic: None,
            lines: Vec::new(),
        };
        verdict(&format!("restart: [validator, full]{more}"), move |now, observed| {
            for node in observed.nodes.iter_mut().filter(|_| now >= 5_500) {
                node.exits.push(ExitObserved { id: 1, exit: exit.clone() });
            }
        })
    };
    assert_eq!(ended_by(ExitCause::Killed, ", killAfter: 20ms").reason_codes(), [Reason::RecentBlocksLost]);
    assert_fork(&ended_by(ExitCause::Shutdown, ", killAfter: 20ms"));
    let overdue = ended_by(ExitCause::GraceExpired, "");
    assert_eq!((overdue.phase, &overdue.reason_codes()[0]), (Phase::Invalid, &Reason::FaultNotProven));
}

#[test]
fn a_node_that_has_kept_a_replaced_block_has_forked_whenever_it_shows_that() {
    for (at_ms, height) in [(7_500, 6), (7_500, TOP), (8_000, TOP), (9_000, 6), (9_000, TOP)] {
        assert_fork(&verdict(ALL, move |now, observed| {
            if (7_000..=at_ms).contains(&now) {
                observed.nodes[5].new_blocks =
                    (now == at_ms).then(|| old_block(height)).into_iter().collect();
            }
        }));
    }
}

#[test]
fn the_blocks_that_replace_lost_ones_are_compared_and_final() {
    assert_fork(&verdict(ALL, |_, observed| {
        for block in observed.nodes[5].new_blocks.iter_mut().filter(|block| block.height == 7) {
            block.id.push('x');
        }
    }));
    assert_fork(&verdict(ALL, |now, observed| {
        for node in observed.nodes.iter_mut().filter(|_| now == 9_200) {
            node.new_blocks.push(FinalBlock { replaces: Some("other".to_owned()), ..old_block(3) });
        }
    }));
}

#[test]
fn a_loss_just_before_the_run_is_no_fork() {
    let verdict = verdict(ALL, |now, observed| {
        for block in observed.nodes.iter_mut().flat_map(|node| &mut node.new_blocks).filter(|_| now == 500) {
            block.replaces = Some("earlier".to_owned());
        }
    });
    assert_eq!(verdict.phase, Phase::Passed, "{verdict:?}");
}

#[test]
fn lost_transfers_do_not_count_as_throughput() {
    let verdict = verdict_of("throughput: {atLeast: 1}", ALL, |_, _| ());
    assert_eq!(verdict.reason_codes(), [Reason::LoadReplaced, Reason::RecentBlocksLost], "{verdict:?}");
    assert!(verdict.reasons()[0].contains("the chain lost final blocks"), "{verdict:?}");
}

#[test]
fn each_node_is_held_to_the_bound_of_its_own_chain() {
    let within = verdict(ALL, |_, observed| observed.nodes[4].loss_bound = Some(15));
    assert_eq!(within.phase, Phase::Passed, "{within:?}");
    let beyond = verdict(ALL, |_, observed| observed.nodes[4].loss_bound = Some(14));
    assert_eq!((beyond.phase, beyond.reason_codes()), (Phase::Failed, vec![Reason::FinalBlocksLost]));
    assert!(beyond.reasons()[0].contains("full-0 has lost the final blocks 6 to 20; that is 15 blocks"));
}

#[test]
fn a_loss_that_may_be_the_whole_chain_is_invalid_whatever_the_bound() {
    for bound in [None, Some(100_000)] {
        let verdict = verdict(ALL, move |now, observed| {
            observed.nodes[1].new_blocks.retain(|_| now != 7_500);
            observed.nodes.iter_mut().for_each(|node| node.loss_bound = bound);
        });
        assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Invalid, vec![Reason::LossNotBounded]));
        assert!(verdict.reasons()[0].ends_with("leave one node running"), "{verdict:?}");
    }
}

#[test]
fn a_return_below_the_bound_is_noted() {
    let notes = [14, 15].map(|bound| {
        let state =
            run("agreement", ALL, move |_, observed| observed.nodes[1].loss_bound = Some(bound)).state;
        format!("{:?}", state.timeline()).matches("validator-1 is back at height 5, 15 blocks below").count()
    });
    assert_eq!(notes, [1, 0]);
}

#[test]
fn a_loss_from_before_an_earlier_graceful_shutdown_is_invalid() {
    for kill_that_misses in ["", ", killAfter: 500ms"] {
        let faults = format!("{ALL}}}, {{at: 2s, for: 1500ms, restart: [full-0]{kill_that_misses}");
        let verdict = verdict_of("agreement", &faults, |_, _| ());
        assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Invalid, vec![Reason::LossNotBounded]));
    }
}
