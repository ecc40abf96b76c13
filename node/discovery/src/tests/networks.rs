use super::world::World;
use super::{config, sybil};
use crate::Config;
use crate::record::LIFETIME;

const SEEDS: std::ops::Range<u64> = 0..3;

fn settled(nodes: usize, seed: u64) -> World {
    let mut world = World::of((0..nodes).map(|node| config(node, seed)));
    world.run(10_000);
    world
}

#[test]
fn without_an_exchange_only_the_seed_is_known() {
    let mut world =
        World::of((0..6).map(|node| Config { gossip: false, find_node: false, ..config(node, 0) }));
    world.run(10_000);
    assert_eq!(world.sessions, (1..6).map(|node| (node, 0)).collect());
}

#[test]
fn without_the_seed_a_node_returns_to_its_anchors_from_a_new_address() {
    for seed in SEEDS {
        let mut world = settled(30, seed);
        world.split(|node| usize::from(node == 0));
        world.run(5_000);
        let anchors: Vec<_> = world.nodes[7].anchors.iter().map(|key| world.index(key)).collect();
        let (known, address) = (world.nodes[7].known(), config(99, seed).address);
        world.restart(7, Config { address, ..config(7, seed) });
        assert_eq!((world.nodes[7].known(), anchors.len()), (known, 2));
        world.run(1_000);
        assert_eq!(world.island(7), 29);
        for anchor in anchors {
            assert!(world.outbound(7).contains(&anchor), "{seed}");
            assert_eq!(
                world.nodes[anchor].book.get(&world.nodes[7].own.key).unwrap().record.address,
                address
            );
        }
    }
}

#[test]
fn only_the_record_of_a_node_that_is_gone_expires() {
    let mut world = settled(12, 0);
    world.split(|node| usize::from(node == 11));
    for _ in 0..=LIFETIME / 30_000 {
        world.step(30_000);
    }
    for node in &world.nodes[..11] {
        assert_eq!(node.book.entries().count(), 10);
    }
}

#[test]
fn ten_sybils_for_each_node_get_one_outbound_slot_for_each_of_their_netgroups() {
    let mut world = settled(12, 0);
    (12..132).for_each(|node| world.join(sybil(node, 0)));
    world.run(5_000);
    world.join(config(132, 0));
    world.run(10_000);
    let outbound = world.outbound(132);
    assert!(outbound.iter().filter(|peer| **peer < 12).count() >= 2, "{outbound:?}");
    world.split(|node| usize::from((12..132).contains(&node)));
    assert_eq!(world.island(132), 13, "honest sessions alone connect all");
}

#[test]
fn sides_join_again_though_all_nodes_share_a_netgroup() {
    let mut world = World::of((0..12).map(|node| Config { netgroup_prefix: 8, ..config(node, 0) }));
    world.run(10_000);
    world.is_stalled = true;
    world.split(|node| node % 2);
    world.run(15_000);
    world.split(|_| 0);
    world.run(1_000);
    assert!(world.sessions.iter().filter(|(a, b)| a % 2 != b % 2).count() >= 6);
    assert!((0..12).all(|node| world.outbound(node).len() <= 1));
}

#[test]
fn a_node_among_ten_times_as_many_idle_netgroups_finds_a_peer_that_serves() {
    for seed in 0..4 {
        let idle = |node| Config { name: super::world::IDLE.into(), ..config(node, seed) };
        let mut world = World::of((0..33).map(|node| if node < 3 { config(node, seed) } else { idle(node) }));
        world.run(5_000);
        world.join(Config { outbound: 2, ..config(33, seed) });
        let is_served = (0..60).any(|_| {
            world.run(1_000);
            world.outbound(33).iter().any(|peer| *peer < 3)
        });
        assert!(is_served, "seed {seed}");
    }
}

mod extended {
    use super::*;

    #[test]
    fn either_exchange_finds_the_network_from_one_seed_and_then_rests() {
        for (seed, gossip) in SEEDS.flat_map(|seed| [(seed, true), (seed, false)]) {
            let mut world =
                World::of((0..50).map(|node| Config { gossip, find_node: !gossip, ..config(node, seed) }));
            world.run(2_000);
            assert_eq!(world.island(0), 50, "{seed} {gossip}");
            assert!(gossip || world.nodes[0].peers.len() <= 16, "the seed is spared");
            world.run(28_000);
            for node in 0..50 {
                assert_eq!(world.outbound(node).len(), 4, "{seed} {gossip} {node}");
                assert!(world.nodes[node].peers.len() <= 16);
            }
            let before = world.sessions.clone();
            world.run(30_000);
            assert_eq!(world.sessions, before);
        }
    }

    #[test]
    fn sides_with_full_slots_join_again_within_a_second() {
        for seed in SEEDS {
            let mut world = settled(40, seed);
            world.is_stalled = true;
            world.split(|node| node % 2);
            world.run(25_000);
            assert_eq!((world.island(0), world.island(1)), (20, 20));
            world.split(|_| 0);
            world.run(1_000);
            let bridges = world.sessions.iter().filter(|(a, b)| a % 2 != b % 2).count();
            assert!(bridges >= 20, "{seed}: {bridges}");
        }
    }
}
