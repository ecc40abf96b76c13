//! Several engines: steady blocks, partitions that heal, catching up, large blocks.

#![allow(
    clippy::unchecked_time_subtraction,
    reason = "virtual time that runs backwards should fail the test"
)]

use std::time::{Duration, Instant};

use crate::support::{self, Net, engines, peer};
use netsplit_bft::{EngineConfig, Message, limits};

const MS: Duration = Duration::from_millis(1);

/// The last validator is too small to propose, and its votes arrive several blocks late.
#[test]
fn a_node_knows_which_validators_still_sign() {
    let silent = support::validator_key(2);
    let without_key = |config: &mut EngineConfig, _: &mut _| {
        config.validator_key.take_if(|key| key.public() == silent.public());
    };
    let mut net = Net::mesh(engines(&[1_000, 1_000, 100, 1], 0, without_key), 20 * MS);
    net.slow.insert(3, 3_000 * MS);
    net.run_until(120_000 * MS, |net| net.heights().iter().all(|height| *height >= 30));
    let engine = net.engines[0].as_ref().unwrap();
    let signed = [0, 1, 2, 3].map(|i| engine.signed_height(&support::validator_key(i).public()));
    assert_eq!(signed.map(|height| height > 15), [true, true, false, true], "{signed:?}");
    assert!(net.blamed.is_empty(), "{:?}", net.blamed);
}

#[test]
fn blocks_come_at_the_block_time() {
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 2, |_, _| {}), 20 * MS);
    net.run_until(60_000 * MS, |net| net.heights().iter().all(|height| *height >= 20));
    net.agree();
    let times: Vec<Duration> = net.decided.iter().filter(|d| d.0 == 0).map(|d| d.2).collect();
    for pair in times.windows(2) {
        let interval = pair[1] - pair[0];
        assert!((460 * MS..600 * MS).contains(&interval), "block after {interval:?}");
    }
    // The block is final one and a half round trips after the proposal: push, prevotes, precommits.
    assert!(times[0] <= 80 * MS, "first block after {:?}", times[0]);
    assert!(net.blamed.is_empty());
}

/// After a partition heals, the halves finalise the next block at the speed of the network, wherever in a
/// round the partition began.
#[test]
fn halves_resume_within_300_ms_of_their_sessions() {
    for offset in 0..50 {
        let mut net = Net::mesh(engines(&[1, 1, 1, 1], 0, |_, _| {}), 20 * MS);
        net.run_to((3000 + 10 * offset) * MS);
        let side = |i| i < 2;
        net.connect(|i, j| side(i) == side(j));
        let before = net.heights().into_iter().max().unwrap();
        net.run_to(20_000 * MS);
        let stalled = net.heights().into_iter().max().unwrap();
        assert!(stalled <= before + 1, "finality without a quorum");
        net.connect(|_, _| true);
        let healed = net.now;
        net.run_until(healed + 300 * MS, |net| net.heights().iter().all(|height| *height > stalled));
        net.agree();
    }
}

#[test]
fn a_ring_heals_too() {
    for offset in 0..20 {
        let mut net = Net::ring(engines(&[1, 1, 1, 1, 1, 1], 0, |_, _| {}), 10 * MS);
        net.run_to((3000 + 25 * offset) * MS);
        let side = |i| i < 3;
        net.connect(|i, j| side(i) == side(j));
        net.run_to(15_000 * MS);
        let stalled = net.heights().into_iter().max().unwrap();
        net.connect(|_, _| true);
        let healed = net.now;
        net.run_until(healed + 1000 * MS, |net| net.heights().iter().all(|height| *height > stalled));
        net.agree();
    }
}

/// The node in the middle has more neighbours than a set may have validators.
#[test]
fn every_leaf_of_a_large_star_follows() {
    let mut net = Net::star(engines(&[1, 1, 1, 1], 146, |_, _| {}), 10 * MS);
    net.run_until(10_000 * MS, |net| net.heights().iter().all(|height| *height >= 3));
    net.agree();
}

/// The proposer sends each part of a large block to each neighbour once. Nodes further away get the parts on
/// request.
#[test]
fn large_blocks_travel_in_parts() {
    let large = |_: &mut EngineConfig, app: &mut support::ListApp| app.filling = 3_500_000;
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 0, large), 20 * MS);
    net.keep_sent = true;
    net.run_until(10_000 * MS, |net| net.heights().iter().all(|height| *height >= 3));
    let parts =
        net.sent.iter().filter(|(_, _, m)| matches!(m, Message::BlockPart(p) if p.height == 2)).count();
    assert_eq!(parts, 3 * 3_500_000usize.div_ceil(limits::PART_BYTES), "each part once for each neighbour");
    let mut ring = Net::ring(engines(&[1, 1, 1, 1, 1], 0, large), 20 * MS);
    ring.run_until(10_000 * MS, |net| net.heights().iter().all(|height| *height >= 3));
    ring.agree();
}

/// A block takes three messages one after the other: 6 s.
#[test]
fn links_of_two_seconds_still_decide_blocks() {
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 1, |_, _| {}), 2_000 * MS);
    net.note_round_trips();
    net.run_until(30_000 * MS, |net| net.heights().iter().all(|height| *height >= 1));
    net.run_until(net.now + 65_000 * MS, |net| net.heights().iter().all(|height| *height >= 11));
    // The full node was away, and fetches what it missed.
    net.connect(|i, j| i != 4 && j != 4);
    let goal = net.heights()[0] + 5;
    net.run_until(net.now + 60_000 * MS, |net| net.heights()[0] >= goal);
    net.connect(|_, _| true);
    net.note_round_trips();
    net.run_until(net.now + 15_000 * MS, |net| net.heights()[4] >= goal);
    net.agree();
    assert!(net.blamed.is_empty());
}

/// When a distant validator is down, the others lose the rounds in which it should propose, but their
/// timeouts do not get longer.
#[test]
fn one_far_validator_does_not_lengthen_timeouts() {
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 0, |_, _| {}), 10 * MS);
    net.run_until(10_000 * MS, |net| net.heights().iter().all(|height| *height >= 2));
    for engine in net.engines.iter_mut().flatten() {
        engine.note_round_trip(&peer(3), 20_000 * MS);
    }
    net.engines[3] = None;
    let goal = net.heights()[0] + 8;
    net.run_until(net.now + 15_000 * MS, |net| net.heights().iter().all(|height| *height >= goal));
}

/// The node votes for none of the others' blocks, but has each one as soon as the others decide it. It
/// fetches the blocks that it missed.
#[test]
fn a_node_that_refuses_blocks_still_follows_decisions() {
    let refuses = |_: &mut EngineConfig, app: &mut support::ListApp| app.refuses = app.proposer == 3;
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 0, refuses), 20 * MS);
    net.run_until(20_000 * MS, |net| net.heights().iter().all(|height| *height >= 10));
    for height in 1..=10 {
        let at =
            |node| net.decided.iter().find(|decided| decided.0 == node && decided.1 == height).unwrap().2;
        assert!(at(3) <= at(0) + 40 * MS, "block {height}: {:?} and {:?}", at(0), at(3));
    }
    net.connect(|i, j| i != 3 && j != 3);
    let goal = net.heights()[0] + 10;
    net.run_until(60_000 * MS, |net| net.heights()[0] >= goal);
    net.connect(|_, _| true);
    net.run_until(net.now + 2_000 * MS, |net| net.heights()[3] >= goal);
    net.agree();
    assert!(net.blamed.is_empty());
}

#[test]
fn unequal_powers_decide_by_power() {
    // Nodes 1 to 3 have less than a third together: node 0 and one of them are a quorum.
    let mut net = Net::mesh(engines(&[9, 2, 1, 1], 0, |_, _| {}), 10 * MS);
    net.connect(|i, j| i < 2 && j < 2);
    net.run_until(60_000 * MS, |net| net.heights()[0] >= 10);
    assert_eq!(net.heights()[2..], [0, 0]);
    net.connect(|_, _| true);
    let goal = net.heights()[0] + 3;
    net.run_until(net.now + 10_000 * MS, |net| net.heights().iter().all(|height| *height >= goal));
    net.agree();
}

/// A vote with a bad signature is dropped and not relayed, and the peer that sent it is blamed.
#[test]
fn forged_votes_are_blamed_and_not_relayed() {
    use netsplit_bft::{Input, Vote, VoteKind};
    use netsplit_core::Signature;
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 0, |_, _| {}), 10 * MS);
    net.keep_sent = true;
    let vote = Vote {
        kind: VoteKind::Prevote,
        height: 1,
        round: 0,
        block: None,
        validator: support::validator_key(2).public(),
        signature: Signature::from_bytes([7; 64]),
    };
    net.input(0, Input::Received { from: peer(1), message: Message::Vote(vote) });
    assert_eq!(net.blamed, [(0, peer(1))]);
    assert!(!net.sent.iter().any(|(_, _, m)| *m == Message::Vote(vote)));
}

/// A block that breaks a rule is voted down, and the next round's proposer goes on.
#[test]
fn an_invalid_block_costs_a_round() {
    use bytes::Bytes;
    use netsplit_bft::{BlockPart, Input, Proposal};
    use netsplit_core::{Commit, Hash, Signature};
    let set = support::validators(&[1, 1, 1, 1]);
    let bad = (0..4).find(|i| support::validator_key(*i).public() == set.proposer(1, 0));
    let bad = bad.unwrap();
    let mut net = Net::mesh(engines(&[1, 1, 1, 1], 0, |_, _| {}), 10 * MS);
    net.engines[bad] = None;
    let mut block = support::ListApp::new(set, bad).build(bad, Commit::genesis(support::chain_id()), 1);
    block.header.state_root = Hash::from_bytes([1; 32]);
    let (id, bytes): (Hash, Bytes) = (block.id(), block.to_bytes());
    let mut proposal = Proposal {
        height: 1,
        round: 0,
        block: id,
        pol_round: None,
        proposer: support::validator_key(bad).public(),
        signature: Signature::from_bytes([0; 64]),
    };
    proposal.signature = support::validator_key(bad).sign(&proposal.sign_bytes(&support::chain_id()));
    for to in (0..4).filter(|i| *i != bad) {
        net.input(to, Input::Received { from: peer(bad), message: Message::Proposal(proposal) });
        let part = BlockPart { height: 1, id, index: 0, total: 1, bytes: bytes.clone() };
        net.input(to, Input::Received { from: peer(bad), message: Message::BlockPart(part) });
    }
    net.run_until(2_000 * MS, |net| net.heights().iter().all(|height| *height >= 1));
    assert!(net.engines.iter().flatten().all(|engine| engine.app().id(1) != id));
    assert!(net.blamed.is_empty(), "relaying an invalid proposal is not a fault");
}

mod extended {
    use super::*;

    /// One node is away for 600 blocks, and then fetches them ahead. The network costs nothing here, so this
    /// measures the engine. It handles hundreds of blocks a second, far more than the chain produces.
    #[test]
    fn an_absent_node_catches_up_fast() {
        let mut net = Net::mesh(engines(&[1, 1, 1, 1], 0, |config, _| config.block_time = 100 * MS), 5 * MS);
        net.connect(|i, j| i != 3 && j != 3);
        net.run_until(400_000 * MS, |net| net.heights()[0] >= 600);
        assert_eq!(net.heights()[3], 0);
        net.connect(|_, _| true);
        let (healed, start) = (net.now, Instant::now());
        net.run_until(healed + 1500 * MS, |net| net.heights()[3] >= 600);
        println!("600 blocks in {:?} of virtual and {:?} of real time", net.now - healed, start.elapsed());
        net.agree();
        assert!(net.blamed.is_empty());
    }
}
