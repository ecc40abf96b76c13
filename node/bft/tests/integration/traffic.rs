//! What spreading a block costs.

use std::time::Duration;

use crate::support::{MemoryLog, Net, chain_id, engines, peer};
use netsplit_bft::{Decision, Input, Message, SyncResponse};
use netsplit_core::{Commit, Outline};

const SECOND: Duration = Duration::from_secs(1);
const FILLING: usize = 50_000;

/// Returns a mesh of twelve nodes. The last node's mempool is missing the transaction that all blocks
/// contain.
fn settled() -> Net<MemoryLog> {
    let engines = engines(&[1; 4], 8, |_, app| {
        app.filling = FILLING;
        if app.proposer != 11 {
            app.mempool = app.build(0, Commit::genesis(chain_id()), 0).transactions;
        }
    });
    let mut net = Net::mesh(engines, Duration::from_millis(10));
    net.run_until(10 * SECOND, |net| net.heights() == [12; 12]);
    net.keep_sent = true;
    net
}

#[test]
fn a_follower_gets_no_vote_and_a_whole_block_only_if_it_lacks_a_transaction() {
    let mut net = settled();
    net.run_until(20 * SECOND, |net| net.heights() == [22; 12]);
    let to = |node| net.sent.iter().filter(move |sent| sent.1 == node).map(|sent| &sent.2);
    // One of them is the second source of the validators.
    let passive = (4..11).filter(|node| to(*node).map(Message::kind).eq(["decision"; 10 * 2]));
    assert_eq!(passive.count(), 6);
    for node in [0, 10] {
        let votes = to(node).filter(|message| matches!(message, Message::Vote(_))).count();
        assert!(votes <= 10 * 8 * 2, "{node}: {votes}");
    }
    let blocks = |node| to(node).map(|message| message.to_bytes().len()).sum::<usize>() / FILLING;
    assert_eq!((blocks(10), blocks(11)), (0, 10));
    assert!(net.blamed.is_empty());
}

#[test]
fn a_node_whose_sources_fall_silent_listens_to_all_again() {
    let mut net = settled();
    // Node 10 still considers its sessions to be up.
    net.connect(|from, to| to != 10 || from == 9);
    net.run_until(net.now + 4 * SECOND, |net| net.heights() == [16; 12]);
    net.sent.clear();
    net.run_until(net.now + 3 * SECOND, |net| net.heights() == [20; 12]);
    assert!(!net.sent.iter().any(|sent| matches!(sent.2, Message::SyncRequest { .. })));
}

#[test]
fn votes_stay_on_the_path_between_validators_and_find_another_one() {
    const PATH: [[usize; 2]; 5] = [[0, 1], [1, 4], [4, 5], [5, 2], [2, 3]];
    // Node 8 is on a longer path between the validators, and nodes 9 and 10 are on no such path.
    const OTHERS: [[usize; 2]; 6] = [[4, 6], [6, 8], [8, 7], [7, 5], [8, 9], [9, 10]];
    let is_link = |i, j| PATH.iter().chain(&OTHERS).any(|link| *link == [i, j] || *link == [j, i]);
    let mut net = Net::mesh(engines(&[1; 4], 7, |_, _| {}), Duration::from_millis(5));
    for (is_cut, without_votes) in [(false, 6), (true, 9)] {
        net.connect(|i, j| is_link(i, j) && !(is_cut && matches!((i, j), (4, 5) | (5, 4))));
        let from = net.heights()[0] + 12;
        net.run_until(net.now + 8 * SECOND, |net| net.heights() == [from; 11]);
        net.keep_sent = true;
        net.sent.clear();
        net.run_until(net.now + 6 * SECOND, |net| net.heights() == [from + 10; 11]);
        for (_, to, message) in &net.sent {
            let is_needed = *to < without_votes || message.kind() == "decision";
            assert!(is_needed && message.kind() != "status", "{to}: {message:?}");
        }
    }
    // A new epoch costs no time.
    net.run_until(net.now + 20 * SECOND, |net| net.heights() == [70; 11]);
    assert!(net.blamed.is_empty() && net.sent.iter().all(|sent| sent.2.kind() != "status"));
}

/// Returns a network in which two pairs of validators are connected through node 4, through node 5, and
/// through the line of nodes 6 to 9.
fn settled_relays() -> Net<MemoryLog> {
    const PATHS: [&[usize]; 3] = [&[0, 1, 4, 2, 3], &[1, 5, 2], &[1, 6, 7, 8, 9, 2]];
    let links = || PATHS.iter().flat_map(|path| path.windows(2));
    let mut net = Net::mesh(engines(&[1; 4], 6, |_, _| {}), Duration::from_millis(5));
    net.connect(|i, j| links().any(|link| link == [i, j] || link == [j, i]));
    net.run_until(10 * SECOND, |net| net.heights() == [12; 10]);
    net
}

/// Returns the time until all nodes have two more blocks, once the links between the two pairs of validators
/// fall silent or break. That happens `after` a block. A line of 16 full nodes also connects the pairs.
fn blocks_over_spare_path(takes_all_votes: bool, after: Duration, is_silent: bool) -> Duration {
    let is_spare = |i: usize, j: usize| match (i.min(j), i.max(j)) {
        (0 | 1, 4) | (2 | 3, 19) => true,
        (low, high) => low >= 4 && high == low + 1,
    };
    let crosses = |i: usize, j: usize| i.max(j) < 4 && i / 2 != j / 2;
    let engines = engines(&[1; 4], 16, |config, _| config.takes_all_votes = takes_all_votes);
    let mut net = Net::mesh(engines, Duration::from_millis(2));
    net.connect(|i, j| i.max(j) < 4 || is_spare(i, j));
    net.run_until(10 * SECOND, |net| net.heights() == [12; 20]);
    net.run_to(net.now + after);
    if is_silent {
        net.silent =
            (0..4).flat_map(|i| (0..4).map(move |j| (i, j))).filter(|(i, j)| crosses(*i, *j)).collect();
    } else {
        net.connect(|i, j| i.max(j) < 4 && !crosses(i, j) || is_spare(i, j));
    }
    let began = net.now;
    net.run_until(began + 10 * SECOND, |net| net.heights().iter().all(|height| *height >= 14));
    assert!(net.blamed.is_empty());
    net.now.saturating_sub(began)
}

#[test]
fn votes_leave_relays_that_become_slow_for_a_longer_path() {
    let mut net = settled_relays();
    net.slow.extend([4, 5].map(|relay| (relay, Duration::from_millis(300))));
    net.run_until(net.now + 10 * SECOND, |net| net.heights()[0] == 19);
    // Each block takes its half second again.
    net.run_until(net.now + 16 * SECOND, |net| net.heights()[0] == 19 + 30);
}

/// Returns whether two nodes are linked, where the validators form a mesh and the followers a line that
/// begins at validator 3.
fn is_in_line(i: usize, j: usize) -> bool {
    i.max(j) < 4 || i.abs_diff(j) == 1
}

fn settled_line(followers: usize) -> Net<MemoryLog> {
    let mut net = Net::mesh(engines(&[1; 4], followers, |_, _| {}), Duration::from_millis(5));
    net.connect(is_in_line);
    net.run_until(10 * SECOND, |net| net.heights() == vec![12; 4 + followers]);
    net
}

#[test]
fn a_lost_round_does_not_make_all_followers_listen() {
    let mut net = settled_line(6);
    net.keep_sent = true;
    net.connect(|i, j| is_in_line(i, j) && i.min(j) >= 1);
    // The last follower sends this message when it considers a block late.
    net.input(8, Input::Received { from: peer(9), message: Message::Mute { validators: 0, until: 64 } });
    net.run_to(net.now + 8 * SECOND);
    let is_late = |node| net.sent.iter().any(|sent| sent.0 == node && sent.2.kind() == "status");
    assert!(is_late(3) && !(5..10).any(is_late));
}

#[test]
fn a_slow_follower_asks_for_votes_only_once_no_block_comes() {
    let mut net = settled_line(3);
    net.connect(|from, to| is_in_line(from, to) && to != 6);
    net.run_until(net.now + 2 * SECOND, |net| net.heights()[5] == 15);
    net.keep_sent = true;

    // The follower learns of block 15 from its feeder, and fetches block 13.
    let blocks = &net.engines[5].as_ref().unwrap().app().blocks;
    let decision = Decision { commit: blocks[14].1.clone(), outline: None };
    let (bytes, commit) = blocks[12].clone();
    let fetched = SyncResponse { height: 13, index: 0, total: 1, commit: Some(commit), bytes };
    for message in [Message::Decision(decision.into()), Message::SyncResponse(fetched.into())] {
        net.input(6, Input::Received { from: peer(5), message });
    }
    assert_eq!(net.heights()[6], 13);
    for wants_votes in [false, true] {
        net.run_to(net.now + 3 * SECOND / 2);
        let sent = || net.sent.iter().filter(|sent| sent.0 == 6).map(|sent| &sent.2);
        let listens = sent().any(|message| matches!(message, Message::Mute { validators: 0, .. }));
        let asks = sent().any(|message| matches!(message, Message::Status(status) if status.round.is_some()));
        assert_eq!([listens, asks], [wants_votes; 2]);
    }
}

#[test]
fn a_decision_without_a_quorum_for_its_block_is_refused() {
    let mut net = settled();
    let app = net.engines[10].as_ref().unwrap().app();
    let last = app.blocks[11].1.clone();
    let block = app.build(0, last.clone(), 99);
    let commit = Commit::new(13, 0, block.id(), last.signatures);
    let decision = Decision { commit, outline: Some(Outline::of(block, |_| false)) };
    net.input(10, Input::Received { from: peer(9), message: Message::Decision(decision.into()) });
    assert_eq!((net.heights()[10], &net.blamed[..]), (12, &[(10, peer(9))][..]));
}

mod extended {
    use super::*;

    #[test]
    fn followers_become_a_path_as_soon_as_full_nodes_that_take_all_votes() {
        // The later cuts fall into the next round.
        for after_ms in [0, 480, 488] {
            for is_silent in [true, false] {
                let took = |takes_all_votes| {
                    blocks_over_spare_path(takes_all_votes, Duration::from_millis(after_ms), is_silent)
                };
                let followers = took(false);
                let takers = took(true);
                assert!(
                    followers < takers + SECOND / 5,
                    "{after_ms} ms, {is_silent}: {followers:?}, {takers:?}"
                );
            }
        }
    }
}
