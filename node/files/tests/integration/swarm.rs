//! Tests swarms with real disks, under virtual time and over links with a latency of 5 ms.

use std::cell::RefCell;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::rc::Rc;
use std::time::Duration;

use netsplit_core::{Hash, PublicKey};
use netsplit_files::{Body, Config, FileError, Host, Message, PIECE_BYTES, Progress, Swarm};

const PIECE: usize = PIECE_BYTES as usize;
/// The upload limit, which amounts to 40 pieces a second.
const UPLOAD: u64 = 40 * 8 * PIECE_BYTES;

#[derive(Default)]
struct Wires {
    now: Duration,
    sent: Vec<(u8, u8, Message)>,
    blamed: Vec<u8>,
}

struct Node(u8, Vec<u8>, Rc<RefCell<Wires>>);

fn key(node: u8) -> PublicKey {
    PublicKey::ed25519([node; 32])
}

impl Host for Node {
    fn now(&self) -> Duration {
        self.2.borrow().now
    }

    fn peers(&self) -> Vec<PublicKey> {
        self.1.iter().copied().map(key).collect()
    }

    fn send(&self, to: &PublicKey, message: Message) {
        self.2.borrow_mut().sent.push((self.0, to.raw()[0], message));
    }

    fn blame(&self, peer: &PublicKey) {
        self.2.borrow_mut().blamed.push(peer.raw()[0]);
    }
}

struct World {
    folder: tempfile::TempDir,
    wires: Rc<RefCell<Wires>>,
    nodes: Vec<Swarm<Node>>,
    /// A hook that can alter the messages that a node sends.
    cheat: fn(u8, &mut Body),
    bytes: Vec<u8>,
    id: Hash,
}

impl World {
    /// Creates `count` nodes, and links each one to the nodes whose number is within `reach` of its own. The
    /// first node has the file.
    fn new(count: u8, reach: u8, size: usize) -> Self {
        let mut bytes = vec![0; size];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        let id = Hash::from_bytes(blake3::hash(&bytes).into());
        let mut world = Self {
            folder: tempfile::tempdir().unwrap(),
            wires: Rc::default(),
            nodes: Vec::new(),
            cheat: |_, _| (),
            bytes,
            id,
        };
        let near =
            |node: u8| (0..count).filter(|other| (1..=reach).contains(&node.abs_diff(*other))).collect();
        world.nodes = (0..count).map(|node| world.open(node, near(node))).collect();
        world.add(0);
        world
    }

    fn open(&self, node: u8, peers: Vec<u8>) -> Swarm<Node> {
        let config = Config {
            folder: self.folder.path().join(node.to_string()),
            disk_bytes: self.bytes.len() as u64,
            upload: Some(UPLOAD),
            download: None,
            seed: node.into(),
        };
        Swarm::open(config, Node(node, peers, self.wires.clone())).unwrap()
    }

    fn add(&mut self, node: usize) {
        let mut upload = self.nodes[node].upload(self.bytes.len() as u64).unwrap();
        upload.write(&self.bytes).unwrap();
        assert_eq!(upload.finish().unwrap(), self.id);
        self.nodes[node].add(self.id, "a\x1b.bin", &upload).unwrap();
    }

    /// Opens a part of the file on a node's disk. `part` is `data` or `tree`.
    fn on_disk(&self, node: u8, part: &str) -> std::fs::File {
        let path = self.folder.path().join(format!("{node}/{}/{part}", self.id));
        std::fs::File::options().write(true).open(path).unwrap()
    }

    fn fetch(&mut self, node: usize) -> Progress {
        self.nodes[node].fetch(self.id).unwrap()
    }

    /// Runs the simulation until `is_done` returns true, and returns the seconds since its start.
    fn until(&mut self, is_done: impl Fn(&mut Self) -> bool) -> f64 {
        for step in 0..20_000 {
            if is_done(self) {
                return self.wires.borrow().now.as_secs_f64();
            }
            self.wires.borrow_mut().now += Duration::from_millis(5);
            let sent = std::mem::take(&mut self.wires.borrow_mut().sent);
            for (from, to, mut message) in sent {
                (self.cheat)(from, &mut message.body);
                self.nodes[usize::from(to)]
                    .receive(key(from), Message::from_bytes(&message.to_bytes()).unwrap())
                    .unwrap();
            }
            for node in self.nodes.iter_mut().skip(step % 6).step_by(6).filter(|node| node.pause().is_some())
            {
                node.tick().unwrap();
            }
        }
        panic!("{:#?}", self.nodes.iter().map(Swarm::list).collect::<Vec<_>>());
    }

    fn download(&mut self, nodes: Range<usize>) -> f64 {
        let seconds =
            self.until(|world| nodes.clone().filter(|node| !world.fetch(*node).is_whole).count() == 0);
        let read: Vec<_> =
            (0..u32::MAX).map_while(|piece| self.nodes[nodes.start].read(self.id, piece).unwrap()).collect();
        assert!(read.concat() == self.bytes);
        seconds
    }
}

#[test]
fn intermediate_nodes_relay_a_file_of_any_size_and_then_delete_their_copies() {
    for size in [0, 1, PIECE, PIECE + 1, 3 * PIECE - 1] {
        let mut world = World::new(5, 1, size);
        assert!(world.download(4..5) < 2.0);
        assert_eq!(world.fetch(4).name, "a.bin");
        world.until(|world| world.nodes[1..4].iter().all(|node| node.list().is_empty()));
    }
}

#[test]
fn a_peer_that_sends_wrong_bytes_or_a_wrong_size_is_blamed_and_a_silent_peer_is_skipped() {
    let mut world = World::new(6, 6, 20 * PIECE);
    world.cheat = |node, body| match (node, &mut *body) {
        (0, Body::Piece { size, .. }) => *size = 0,
        (1, Body::Piece { proven, .. }) => proven[PIECE] ^= 1,
        (2, Body::Piece { proven, .. }) => proven.truncate(70),
        (3, Body::Piece { .. }) => *body = Body::Got(vec![(u32::MAX, key(3))]),
        _ => {}
    };
    (1..5).for_each(|node| world.add(node));
    assert!(world.download(5..6) < 6.0);
    assert_eq!(world.wires.borrow().blamed, [0, 1, 2]);
}

#[test]
fn a_restart_fetches_only_what_is_missing_or_damaged() {
    let mut world = World::new(2, 1, 40 * PIECE);
    world.until(|world| world.fetch(1).bytes >= 30 * PIECE_BYTES);
    world.nodes[1] = world.open(1, vec![0]);
    world.until(|world| world.nodes[1].list()[0].is_whole);
    assert!(world.nodes[1].counts.received_bytes < 15 * PIECE_BYTES);

    let data = world.on_disk(1, "data");
    data.write_all_at(b"damage", 5).unwrap();
    assert!(matches!(world.nodes[1].read(world.id, 0), Err(FileError::NotWhole)));
    world.download(1..2);
    data.set_len(3 * PIECE_BYTES).unwrap();
    world.nodes[1] = world.open(1, vec![0]);
    world.download(1..2);
    assert!(world.wires.borrow().blamed.is_empty());
}

#[test]
fn a_download_waits_for_room() {
    let mut world = World::new(2, 1, PIECE);
    let mut upload = world.nodes[1].upload(1).unwrap();
    assert!(upload.finish().is_err() && upload.write(b"x").is_ok());
    let other = upload.finish().unwrap();
    world.nodes[1].add(other, "", &upload).unwrap();
    world.until(|world| world.fetch(1).problem.is_some());
    world.nodes[1].remove(other).unwrap();
    world.download(1..2);
}

#[test]
fn two_damaged_copies_mend_each_other_piece_by_piece() {
    const SIZE: u64 = 6 * PIECE_BYTES - 100;
    let damages: [fn(&std::fs::File) -> std::io::Result<()>; 6] = [
        |data| data.write_all_at(b"damage", 3 * PIECE_BYTES),
        |data| data.write_all_at(b"damage", SIZE - 10),
        |data| data.set_len(SIZE - 1),
        |data| data.set_len(SIZE + 1),
        |data| data.set_len(5 * PIECE_BYTES),
        |data| data.set_len(3 * SIZE),
    ];
    for (case, damage) in damages.into_iter().enumerate() {
        let mut world = World::new(2, 1, SIZE as usize);
        world.download(1..2);
        world.on_disk(0, "data").write_all_at(b"damage", 10).unwrap();
        damage(&world.on_disk(1, "data")).unwrap();
        world.nodes = vec![world.open(0, vec![1]), world.open(1, vec![0])];
        world.download(0..2);
        world.download(1..2);
        for node in &world.nodes {
            assert!(node.counts.received_bytes < 2 * PIECE_BYTES, "case {case}: {:?}", node.counts);
        }
        assert!(world.wires.borrow().blamed.is_empty(), "case {case}");
    }
}

#[test]
fn an_emptied_copy_is_not_whole() {
    let mut world = World::new(2, 1, 2 * PIECE);
    world.download(1..2);
    world.on_disk(1, "data").set_len(0).unwrap();
    world.nodes[1] = world.open(1, vec![0]);
    assert!(!world.fetch(1).is_whole);
    world.download(1..2);
}

#[test]
fn the_only_copy_outlives_damage_to_its_hashes() {
    let mut world = World::new(1, 1, 5 * PIECE);
    world.on_disk(0, "tree").write_all_at(b"damage", 0).unwrap();
    world.download(0..1);
    world.on_disk(0, "tree").set_len(0).unwrap();
    world.nodes[0] = world.open(0, Vec::new());
    world.download(0..1);
}

mod extended {
    use super::*;

    #[test]
    fn peers_upload_while_they_download_and_leechers_get_little() {
        let alone = World::new(8, 8, 240 * PIECE).download(1..8);
        let mut world = World::new(11, 11, 240 * PIECE);
        world.cheat = |node, body| {
            if let (8.., Body::Piece { piece, .. }) = (node, &*body) {
                *body = Body::Decline(*piece);
            }
        };
        (8..11).for_each(|leecher| drop(world.fetch(leecher)));
        let with_leechers = world.download(1..8);
        let leeched = (8..11).map(|leecher| world.fetch(leecher).bytes / PIECE_BYTES).sum::<u64>() / 3;
        println!("{alone} s alone, {with_leechers} s beside leechers, which have {leeched} of 240 pieces");
        assert!((5.8..8.0).contains(&alone) && alone / with_leechers > 0.9 && (10..72).contains(&leeched));
    }
}
