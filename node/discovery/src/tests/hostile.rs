use std::net::SocketAddr;

use bytes::Bytes;
use netsplit_core::{Hash, sign_bytes};
use proptest::prelude::*;

use super::{START, config, sybil};
use crate::datagrams::{Purpose, REQUESTS_A_SECOND};
use crate::record::{LIFETIME, MAX_NAME_BYTES};
use crate::wire::{self, Datagram, Gossip, MAX_GOSSIPED, MAX_NEIGHBOURS};
use crate::{Config, Discovery, MAX_DATAGRAM_BYTES, Output, Record, Session, Stored, is_gossip};

fn victim() -> Discovery {
    Discovery::new(config(0, 0), Stored::default(), START)
}

fn record(node: usize) -> Record {
    Record::issue(&config(node, 0), START)
}

fn sent(node: &mut Discovery) -> Option<Bytes> {
    node.take_outputs().into_iter().find_map(|output| match output {
        Output::Datagram(_, bytes) => Some(bytes),
        _ => None,
    })
}

fn answer(node: &mut Discovery, from: SocketAddr, datagram: &Datagram) -> Option<Bytes> {
    node.datagram(from, &wire::write(datagram), START);
    sent(node)
}

#[test]
fn a_forged_source_gets_no_more_than_was_sent() {
    let longest =
        Config { name: "n".repeat(MAX_NAME_BYTES), address: "[fd00::1]:1".parse().unwrap(), ..config(0, 0) };
    let mut node = Discovery::new(longest, Stored::default(), START);
    let (asker, other) = (record(1).address, record(2).address);
    let pong = answer(&mut node, asker, &Datagram::ping(1)).unwrap();
    assert!(pong.len() <= wire::write(&Datagram::ping(1)).len());
    let Some(Datagram::Pong { token, sender, .. }) = wire::read(&pong) else { panic!("no pong") };
    let find = |node| Datagram::FindNode { nonce: 2, token, target: [0; 32], sender: record(node) };
    assert_eq!((answer(&mut node, other, &find(2)), node.known()), (None, (0, 0)));
    assert!(answer(&mut node, asker, &find(1)).is_some());

    let pongs = (0..1000).filter_map(|nonce| answer(&mut node, other, &Datagram::ping(nonce))).count();
    assert_eq!(pongs, usize::from(REQUESTS_A_SECOND));
    assert!(answer(&mut node, asker, &Datagram::ping(3)).is_some(), "others are still served");

    let records = vec![sender.clone(); MAX_NEIGHBOURS];
    assert!(wire::write(&Datagram::Neighbours { nonce: 0, records }).len() <= MAX_DATAGRAM_BYTES);
    assert!(is_gossip(&wire::write(&Gossip::Answer(vec![sender; MAX_GOSSIPED]))));
}

#[test]
fn only_the_holder_of_the_key_answers_a_ping() {
    for (signer, calls) in [(2, 0), (1, 1)] {
        let (mut node, sender) = (victim(), record(1));
        node.ping(sender.address, Purpose::Fill, START);
        let Some(Datagram::Ping { nonce, .. }) = wire::read(&sent(&mut node).unwrap()) else {
            panic!("no ping")
        };
        let signature = config(signer, 0).key.sign(&sign_bytes::pong(&Hash::ZERO, nonce));
        answer(&mut node, sender.address, &Datagram::Pong { nonce, signature, token: 0, sender });
        assert_eq!(node.calls.len(), calls);
    }
}

#[test]
fn false_records_do_not_hold() {
    let at =
        |address: &str| Record::issue(&Config { address: address.parse().unwrap(), ..config(1, 0) }, START);
    let mut moved = record(1);
    moved.address.set_port(1);
    for false_record in [
        moved,
        record(0),
        at("127.0.0.1:1"),
        at("[::ffff:127.0.0.1]:1"),
        at("224.0.0.1:1"),
        Record::issue(&config(1, 0), START - LIFETIME),
        Record::issue(&config(1, 0), u64::MAX),
        Record::issue(&Config { chain_id: Hash::from_bytes([1; 32]), ..config(1, 0) }, START),
        Record::issue(&Config { name: "\x1b[2J".into(), ..config(1, 0) }, START),
    ] {
        assert!(!false_record.holds(&config(0, 0), START), "{false_record:?}");
    }
    assert!(record(1).holds(&config(0, 0), START));
}

#[test]
fn records_that_were_not_asked_for_are_dropped() {
    let (mut node, peer) = (victim(), record(1));
    node.sessions(
        &[Session { key: peer.key, address: peer.address.ip(), is_outbound: false, has_served: false }],
        START,
    );
    let many = |from| wire::write(&Gossip::Answer((from..from + 40).map(record).collect()));
    node.gossip(&peer.key, &many(2), START);
    node.gossip(&peer.key, &wire::write(&Gossip::Own(record(2))), START);
    answer(&mut node, peer.address, &Datagram::Neighbours { nonce: 0, records: vec![record(2)] });
    assert_eq!(node.known(), (0, 0));
    node.ask(&peer.key);
    node.gossip(&peer.key, &many(2), START);
    node.gossip(&peer.key, &many(50), START);
    assert_eq!(node.known(), (MAX_GOSSIPED, 0));
}

#[test]
fn one_source_fills_a_sixteenth_of_the_new_table() {
    let mut node = victim();
    (2..1000).for_each(|other| node.learn(record(other), config(1, 0).address.ip(), START));
    assert!((200..=256).contains(&node.known().0), "{:?}", node.known());
}

#[test]
fn a_tried_node_is_evicted_only_after_it_has_failed_its_test() {
    let mut book = victim().book;
    let collision = (1..=65).find_map(|node| {
        let newcomer = Record::issue(&sybil(2 * node, 0), START);
        book.add(newcomer.clone(), newcomer.address.ip());
        Some((newcomer.key, book.answered(&newcomer.key)?))
    });
    let (newcomer, member) = collision.expect("a netgroup has 64 places");
    book.attempted(&member, START);
    book.attempted(&member, START + 1);
    assert_eq!(book.answered(&newcomer), Some(member), "its answer may be on its way");
    book.attempted(&member, START + 1_000);
    assert_eq!(book.answered(&newcomer), None);
    assert!(book.get(&member).is_none() && book.get(&newcomer).unwrap().is_tried());
}

#[test]
fn no_frame_breaks_the_decoder() {
    use netsplit_testkit::decoders;
    let signature = netsplit_core::Signature::from_bytes([2; 64]);
    let datagrams = [
        Datagram::ping(1),
        Datagram::Pong { nonce: 1, signature, token: 2, sender: record(1) },
        Datagram::FindNode { nonce: 2, token: 3, target: [4; 32], sender: record(2) },
        Datagram::Neighbours { nonce: 3, records: vec![record(1), record(2)] },
    ];
    decoders::check(&datagrams.map(|one| wire::write(&one)), |bytes| {
        Some(wire::write(&wire::read::<Datagram>(bytes)?))
    });
    let gossip = [Gossip::Own(record(1)), Gossip::Ask, Gossip::Answer(vec![record(1), record(2)])];
    decoders::check(&gossip.map(|one| wire::write(&one)), |bytes| {
        Some(wire::write(&wire::read::<Gossip>(bytes)?))
    });
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_book_yields_no_false_record(place: prop::sample::Index, byte: u8) {
        let mut node = victim();
        node.learn(record(1), record(1).address.ip(), START);
        let mut bytes = node.stored().to_bytes().to_vec();
        *place.get_mut(&mut bytes) = byte;
        let node = Discovery::new(config(0, 0), Stored::from_bytes(&bytes).unwrap_or_default(), START);
        prop_assert!(node.book.entries().all(|entry| entry.record == record(1)));
    }

    #[test]
    fn no_datagram_of_a_stranger_is_amplified(kind in 0..4_u8, rest in prop::collection::vec(0..2_u8, 0..300)) {
        let (mut node, bytes) = (victim(), [&wire::write(&kind), &rest[..]].concat());
        node.datagram(record(1).address, &bytes, START);
        prop_assert!(sent(&mut node).unwrap_or_default().len() <= bytes.len());
    }
}
