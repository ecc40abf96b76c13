//! What spreading a block costs.

mod support;

use std::time::Duration;

use netsplit_bft::Message;
use netsplit_core::Commit;
use support::{MemoryLog, Net, chain_id, engines};

const SECOND: Duration = Duration::from_secs(1);
const FILLING: usize = 50_000;

/// Twelve nodes in a mesh, whose last one lacks the transaction of all blocks.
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
fn a_node_gets_each_vote_twice_and_a_whole_block_only_if_it_lacks_a_transaction() {
    let mut net = settled();
    net.run_until(20 * SECOND, |net| net.heights() == [22; 12]);
    let to = |node| net.sent.iter().filter(move |sent| sent.1 == node).map(|sent| &sent.2);
    let votes = to(10).filter(|message| matches!(message, Message::Vote(_))).count();
    assert!(votes <= 10 * 8 * 2, "{votes}");
    let blocks = |node| to(node).map(|message| message.to_bytes().len()).sum::<usize>() / FILLING;
    assert_eq!((blocks(10), blocks(11)), (0, 10));
    assert!(net.blamed.is_empty());
}

#[test]
fn a_node_whose_sources_fall_silent_listens_to_all_again() {
    let mut net = settled();
    // Its own ends of the sessions stay up.
    net.connect(|from, to| to != 10 || from == 9);
    net.run_until(net.now + 4 * SECOND, |net| net.heights() == [16; 12]);
    net.sent.clear();
    net.run_until(net.now + 3 * SECOND, |net| net.heights() == [20; 12]);
    assert!(!net.sent.iter().any(|sent| matches!(sent.2, Message::SyncRequest { .. })));
}
