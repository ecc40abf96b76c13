use super::*;

const BOUNDS: Bounds =
    Bounds { chain_head: 0, chain_final: 0, depth: 0, block_interval_ms: 1_000, has_witness: false };
const FREE: Conditions<'_> = Conditions(&[]);
const PARTIAL: Conditions<'_> = Conditions(&[Condition::Suspended]);
const FROZEN: Conditions<'_> = Conditions(&[Condition::Suspended, Condition::Stopped]);
const DOWN: Conditions<'_> = Conditions(&[Condition::Suspended, Condition::Stopped, Condition::Down]);

fn answer(final_height: u64, head: u64) -> NodeObserved {
    let unfinal_blocks = head - final_height;
    NodeObserved {
        up: true,
        read_until_ms: Some(1_000),
        final_height,
        unfinal_blocks,
        ..NodeObserved::default()
    }
}

/// Returns the highest block that may be replayed. The node was last read at 1 s with its head at 20, is
/// suspended from `suspended_at_ms` on, and is still unread at 5.1 s.
fn highest_replayed(
    conditions: Conditions<'_>,
    suspended_at_ms: u64,
    up: bool,
    bounds: Bounds,
) -> Option<u64> {
    let mut unseen = Unseen::default();
    unseen.see(1_000, &answer(14, 20), FREE, bounds.depth);
    unseen.see(suspended_at_ms, &NodeObserved { up, ..answer(14, 20) }, conditions, bounds.depth);
    unseen.extend(Span::new(1_000, 5_100), bounds);
    (0..99).rfind(|height| unseen.replay_of(*height).is_some())
}

#[test]
fn a_node_may_replay_a_block_for_each_block_time_in_which_it_ran_unseen() {
    let highest = |(conditions, at_ms, up): (Conditions<'_>, u64, bool)| {
        highest_replayed(conditions, at_ms, up, BOUNDS)
    };
    assert_eq!([(DOWN, 1_100, true), (DOWN, 1_100, false)].map(highest), [Some(25), Some(21)]);
    assert_eq!([(FROZEN, 1_100, true), (FROZEN, 3_100, true)].map(highest), [Some(21), Some(23)]);
    assert_eq!(highest((PARTIAL, 1_100, false)), Some(25));
    assert_eq!(highest_replayed(DOWN, 1_100, true, Bounds { depth: 6, ..BOUNDS }), Some(19));
}

#[test]
fn a_node_is_at_most_one_block_ahead_of_a_witness() {
    let bounds = Bounds { chain_head: 22, has_witness: true, ..BOUNDS };
    assert_eq!(highest_replayed(PARTIAL, 1_100, true, bounds), Some(23));
}

fn ended_at(final_height: u64, head: u64) -> Unseen {
    let mut unseen = Unseen::default();
    unseen.see(1_000, &answer(final_height, head), FREE, 0);
    unseen.extend(Span::new(1_000, 1_100), BOUNDS);
    unseen
}

#[test]
fn nothing_limits_the_replay_of_a_node_whose_blocks_were_never_all_read() {
    let mut unread = Unseen::default();
    unread.see(1_000, &NodeObserved { read_until_ms: Some(0), ..answer(20, 20) }, FREE, 0);
    unread.extend(Span::new(0, 1_100), BOUNDS);
    assert_eq!([unread, ended_at(20, 20)].map(|one| one.replay.unwrap().is_unbounded), [true, false]);
}

#[test]
fn a_node_that_is_still_replaying_when_the_next_fault_comes_has_been_hidden_all_the_time() {
    let mut unseen = ended_at(20, 20);
    unseen.extend(Span::new(1_000, 9_000), BOUNDS);
    unseen.see(12_000, &NodeObserved { read_until_ms: Some(12_000), ..answer(22, 22) }, FREE, 0);
    unseen.extend(Span::new(12_000, 16_000), BOUNDS);
    assert_eq!([36, 37].map(|height| unseen.replay_of(height).is_some()), [true, false]);
}

#[test]
fn answers_with_the_same_height_during_a_shutdown_do_not_show_that_the_node_has_stopped() {
    let highest = |conditions: Conditions<'_>| {
        let mut unseen = Unseen::default();
        unseen.see(1_000, &answer(20, 20), FREE, 0);
        unseen.see(9_000, &NodeObserved { read_until_ms: Some(9_000), ..answer(20, 20) }, conditions, 0);
        unseen.extend(Span::new(9_000, 9_100), BOUNDS);
        unseen.replay.map(|replay| replay.head)
    };
    assert_eq!([FREE, DOWN].map(highest), [Some(22), Some(29)]);
}

#[test]
fn an_api_is_not_believed_while_it_may_be_catching_up() {
    let highest = |read_ms: u64| {
        let mut unseen = ended_at(20, 20);
        unseen.extend(Span::new(1_000, 6_000), BOUNDS);
        unseen.allow_to_catch_up(Span::new(1_000, 6_000), false);
        unseen.see(read_ms, &NodeObserved { read_until_ms: Some(read_ms), ..answer(27, 27) }, FREE, 0);
        unseen.extend(Span::new(read_ms, read_ms), BOUNDS);
        unseen.replay.map(|replay| replay.head)
    };
    assert_eq!([15_000, 17_000].map(highest), [Some(35), Some(28)]);
}

#[test]
fn a_node_in_a_long_shutdown_runs_unread_even_if_its_api_answers() {
    let mut node = NodeState::default();
    node.unseen.see(1_000, &answer(20, 20), DOWN, 0);
    assert_eq!([1_500, 2_500].map(|now_ms| node.runs_unread(now_ms)), [false, true]);
}

#[test]
fn a_late_report_of_the_old_process_does_not_end_the_replay() {
    let mut unseen = ended_at(20, 20);
    for up in [false, true, true] {
        unseen.see(1_100, &NodeObserved { up, ..answer(25, 25) }, FREE, 0);
    }
    assert_eq!([26, 27].map(|height| unseen.replay_of(height).is_some()), [true, false]);
}

#[test]
fn the_first_epoch_after_a_restart_may_be_replayed_however_far_the_head_has_got() {
    let mut unseen = ended_at(0, 95);
    let steps = [(0, 8_000), (0, 8_500), (16, 8_500), (32, 8_500), (64, 9_500)];
    let replayed = steps.map(|(final_height, read_until_ms)| {
        let seen = NodeObserved { read_until_ms: Some(read_until_ms), ..answer(final_height, 99) };
        unseen.see(9_000, &seen, FREE, 0);
        unseen.replay_of(final_height).is_some()
    });
    assert_eq!(replayed, [true, true, true, true, false]);
}

#[test]
fn an_answer_limits_the_unseen_blocks_while_the_reader_is_behind_unless_the_node_replays() {
    let highest = |replay: Option<Replay>| {
        let mut unseen =
            Unseen { known: Mark { at_ms: 1_000, head: 1 }, is_running: true, replay, ..Unseen::default() };
        let seen = NodeObserved {
            up: true,
            read_until_ms: Some(0),
            answered_at_ms: Some(60_000),
            unread_head: Some(30),
            ..NodeObserved::default()
        };
        unseen.see(60_000, &seen, FREE, 0);
        unseen.extend(Span::new(1_000, 60_000), BOUNDS);
        unseen.replay.unwrap().head
    };
    assert_eq!(highest(None), 32);
    assert_eq!(highest(Some(Replay { head: 40, ..Replay::default() })), 61);
}

#[test]
fn a_node_that_gets_new_blocks_without_its_own_process_replays_no_epoch() {
    let stage = |head| {
        let mut unseen = ended_at(16, 38);
        unseen.see(9_000, &answer(16, head), FROZEN, 0);
        unseen.replay.unwrap().stage
    };
    assert_eq!([39, 40].map(stage), [Stage::Open, Stage::Ending(9_000)]);
}
