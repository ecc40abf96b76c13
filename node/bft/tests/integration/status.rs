//! What a status may cause, and when one is sent.

use std::sync::Arc;
use std::time::Duration;

use crate::support::{MemoryLog, Net, engines, peer};
use netsplit_bft::{Input, Message, Status, SyncResponse};

const MS: Duration = Duration::from_millis(1);

fn lag(net: &Net<MemoryLog>, node: usize) -> u64 {
    let state = net.engines[node].as_ref().unwrap().round_state();
    state.best_peer_height.saturating_sub(state.height)
}

#[test]
fn a_node_is_behind_by_a_proven_height_and_not_by_a_claimed_one() {
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 1, |_, _| {}), 20 * MS);
    net.connect(|i, j| i < 4 && j < 4);
    net.run_to(10_000 * MS);

    let claim = Status::at(1_001);
    let (bytes, mut commit) = net.engines[0].as_ref().unwrap().app().blocks[0].clone();
    commit.height = 1_000;
    let forged = SyncResponse { height: 1_000, index: 0, total: 1, commit: Some(commit), bytes };
    for message in [Message::Status(claim), Message::SyncResponse(Arc::new(forged))] {
        net.input(0, Input::Received { from: peer(1), message });
        assert_eq!(lag(&net, 0), 0);
    }

    net.connect(|_, _| true);
    net.run_until(10_200 * MS, |net| lag(net, 4) > 10);
    net.run_until(11_000 * MS, |net| lag(net, 4) == 0);
}

#[test]
fn statuses_are_sent_only_while_a_block_is_late() {
    let statuses =
        |net: &Net<MemoryLog>| net.sent.iter().filter(|sent| matches!(sent.2, Message::Status(_))).count();
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 2, |_, _| {}), 20 * MS);
    net.run_to(2_000 * MS);
    net.keep_sent = true;
    net.run_to(10_000 * MS);
    assert_eq!(statuses(&net), 0);
    net.connect(|i, j| (i < 2) == (j < 2));
    net.run_to(11_000 * MS);
    assert!(statuses(&net) > 0);
}
