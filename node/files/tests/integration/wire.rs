//! Whatever bytes a peer sends, a node neither stops nor loses a file.

use std::time::Duration;

use netsplit_core::{Hash, PublicKey, encode};
use netsplit_files::{Body, Config, Host, Message, PIECE_BYTES, Swarm};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const VERSION: u8 = 0xF1;
const PEERS: u8 = 16;

struct Node;

fn key(peer: u8) -> PublicKey {
    PublicKey::ed25519([peer; 32])
}

impl Host for Node {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn peers(&self) -> Vec<PublicKey> {
        (0..PEERS).map(key).collect()
    }

    fn send(&self, _: &PublicKey, _: Message) {}

    fn blame(&self, _: &PublicKey) {}
}

/// Encodes a `Have` message. Its set of pieces consists of 64-bit words, with the lowest piece in the lowest
/// bit.
fn have(words: &[u64]) -> Vec<u8> {
    encode(&(0_u8, "name", words, true)).into()
}

/// Generates an encoded body of any kind, with numbers near their limits. Some bodies have a wrong byte or
/// are truncated.
fn body() -> impl Strategy<Value = Vec<u8>> {
    let piece = || prop_oneof![0..4_u32, Just(u32::MAX), any::<u32>()];
    let size = prop_oneof![0..3 * PIECE_BYTES, Just(u64::MAX), any::<u64>()];
    let sound = prop_oneof![
        vec((piece(), (0..PEERS).prop_map(key)), 0..4).prop_map(Body::Got),
        Just(Body::Gone),
        piece().prop_map(Body::Request),
        (piece(), size, vec(any::<u8>(), 0..200)).prop_map(|(piece, size, proven)| Body::Piece {
            piece,
            size,
            proven
        }),
        piece().prop_map(Body::Decline),
        (0..2_u64, any::<u8>()).prop_map(|(search, percent)| Body::Seek { search, percent }),
        (0..2_u64).prop_map(|search| Body::Found { search }),
        (0..2_u64).prop_map(|search| Body::Carry { search }),
    ];
    let encoded = prop_oneof![
        4 => sound.prop_map(|body| encode(&body).to_vec()),
        1 => vec(any::<u64>(), 0..4).prop_map(|words| have(&words)),
    ];
    (encoded, 0..4, any::<prop::sample::Index>(), any::<u8>()).prop_map(|(mut bytes, harm, place, byte)| {
        let place = place.index(bytes.len());
        match harm {
            0 => bytes[place] = byte,
            1 => bytes.truncate(place),
            _ => {}
        }
        bytes
    })
}

fn frame(file: &Hash, body: &[u8]) -> Vec<u8> {
    [&[VERSION], file.as_ref(), body].concat()
}

fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() }
}

#[test]
fn a_set_of_pieces_has_its_bytes_on_the_wire() {
    let folder = tempfile::tempdir().unwrap();
    let mut swarm = open(&folder);
    let wanted = Hash::from_bytes([1; 32]);
    swarm.fetch(wanted).unwrap();
    let bytes = frame(&wanted, &have(&[0, 1 << 63, 0]));
    let message = Message::from_bytes(&bytes).unwrap();
    assert_eq!(message.to_bytes(), bytes);
    swarm.receive(key(0), message).unwrap();
    assert_eq!(swarm.list()[0].peers, 1);
}

fn open(folder: &tempfile::TempDir) -> Swarm<Node> {
    let config = Config {
        folder: folder.path().to_owned(),
        disk_bytes: 1 << 20,
        upload: None,
        download: None,
        seed: 0,
    };
    Swarm::open(config, Node).unwrap()
}

proptest! {
    #![proptest_config(seeded(2000))]

    #[test]
    fn what_is_decoded_has_one_encoding(body in prop_oneof![body(), vec(any::<u8>(), 0..40)]) {
        let bytes = frame(&Hash::ZERO, &body);
        if let Some(message) = Message::from_bytes(&bytes) {
            prop_assert_eq!(message.to_bytes(), bytes);
        }
    }
}

proptest! {
    #![proptest_config(seeded(24))]

    #[test]
    fn no_message_stops_a_node_or_harms_a_file(sent in vec((0..PEERS, 0..3_usize, body()), 200)) {
        let folder = tempfile::tempdir().unwrap();
        let mut swarm = open(&folder);
        let bytes = vec![7; PIECE_BYTES as usize + 1];
        let mut upload = swarm.upload(bytes.len() as u64).unwrap();
        upload.write(&bytes).unwrap();
        let held = upload.finish().unwrap();
        swarm.add(held, "held", &upload).unwrap();
        let wanted = Hash::from_bytes([1; 32]);
        swarm.fetch(wanted).unwrap();

        for (peer, file, body) in sent {
            if let Some(message) = Message::from_bytes(&frame(&[held, wanted, Hash::ZERO][file], &body)) {
                swarm.receive(key(peer), message).unwrap();
                swarm.tick().unwrap();
            }
        }
        let read: Vec<_> = (0..).map_while(|piece| swarm.read(held, piece).unwrap()).collect();
        prop_assert!(read.concat() == bytes);
        prop_assert_eq!(swarm.fetch(wanted).unwrap().size, None);
    }
}

#[test]
fn no_frame_breaks_the_decoder() {
    let bodies = [
        have(&[5, 1]),
        encode(&Body::Got(vec![(1, key(2))])).into(),
        encode(&Body::Request(3)).into(),
        encode(&Body::Piece { piece: 1, size: 9, proven: vec![7; 9] }).into(),
    ];
    let frames = bodies.map(|body| [&[VERSION][..], Hash::ZERO.as_ref(), &body].concat());
    netsplit_testkit::decoders::check(&frames, |frame| Some(Message::from_bytes(frame)?.to_bytes()));
}
