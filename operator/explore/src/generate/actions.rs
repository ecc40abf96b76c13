//! Chooses what a fault of a given kind does, and to which nodes.

use std::time::Duration;

use netsplit_spec::{Cut, DiskErrors, FaultKind, LinkChange, Links, Offset, Rest, Share};
use rand::{
    RngExt as _,
    seq::{IndexedRandom as _, SliceRandom as _},
};
use rand_chacha::ChaCha8Rng;

use super::{limits::Limits, timing::Timing};
use crate::Kind;

pub(super) const LEADER: &str = "leader:next";
const SMALLEST_OFFSET_MS: i64 = 500;

#[derive(Clone, Copy)]
pub(super) struct Actions<'a> {
    pub limits: &'a Limits,
    pub timing: &'a Timing,
}

impl Actions<'_> {
    /// Draws the action of a fault, for a kind that suits the testnet. It targets the node `aim` if it can.
    pub fn draw(self, kind: Kind, aim: Option<&String>, random: &mut ChaCha8Rng) -> FaultKind {
        let limits = self.limits;
        let count = limits.nodes.len();
        let mut nodes = shuffled(&limits.nodes, aim, random);
        let minority = random.random_range(1..=((count - 1) / 2).max(1));
        let mut link = |links, one_way| {
            let to = nodes.split_off(minority);
            FaultKind::Link { link: LinkChange { from: sorted(&nodes), to: sorted(&to), one_way, links } }
        };
        match kind {
            Kind::Halves => partition(&nodes, count / 2, None),
            Kind::Minority | Kind::Flap => partition(&nodes, minority, None),
            Kind::Bridge => {
                partition(&nodes[..count - 1], (count - 1) / 2, Some(Rest::Word("bridge".to_owned())))
            }
            Kind::OneWay => {
                let (from, to) = nodes.split_at(random.random_range(1..count));
                FaultKind::Cut { cut: Cut { from: sorted(from), to: sorted(to), one_way: true } }
            }
            Kind::Loss => {
                let loss = Share::millionths(random.random_range(1..=6) * 50_000);
                link(Links { loss: Some(loss), ..Links::default() }, random.random_bool(0.3))
            }
            Kind::Latency => {
                let tenth = (limits.longest_latency.as_millis() as u64 / 10).clamp(1, 200);
                let latency = Duration::from_millis(tenth * random.random_range(1..=10));
                link(Links { latency: Some(latency), ..Links::default() }, random.random_bool(0.3))
            }
            Kind::Kill | Kind::KillPoints => FaultKind::Kill { kill: self.victims(aim, random) },
            Kind::Pause => FaultKind::Pause { pause: self.victims(aim, random) },
            Kind::Restart => FaultKind::Restart { restart: self.victims(aim, random) },
            Kind::Join => FaultKind::Join { join: one_of(&limits.followers, aim, random) },
            Kind::Clock => {
                FaultKind::Clock { clock: one_of(&limits.honest, aim, random), offset: self.offset(random) }
            }
            Kind::KillProcess | Kind::PauseProcess | Kind::RestartProcess => {
                self.one_process(kind, aim, random)
            }
            Kind::Upgrade => {
                let path = &limits.upgrades[random.random_range(0..limits.upgrades.len())];
                let all = path.nodes.len();
                let upgraded = if path.is_rolling { random.random_range(1..=all) } else { all };
                path.of(sorted(&shuffled(&path.nodes, aim, random)[..upgraded]))
            }
            Kind::SlowDisk => {
                let delay = Duration::from_millis(25 << random.random_range(0..4));
                FaultKind::SlowDisk { disk: one_of(&limits.with_disk, aim, random), delay }
            }
            Kind::FullDisk => {
                FaultKind::FullDisk { disk: one_of(&limits.with_disk, aim, random), full: true }
            }
            Kind::DiskErrors => {
                let errors = DiskErrors::ALL[random.random_range(0..DiskErrors::ALL.len())];
                FaultKind::FailingDisk { disk: one_of(&limits.with_disk, aim, random), errors }
            }
            Kind::PowerOff | Kind::TornWrites | Kind::PowerOffPoints => {
                FaultKind::PowerOff { power_off: self.victims(aim, random), torn: kind == Kind::TornWrites }
            }
        }
    }

    /// Chooses the nodes to kill, pause or restart: usually one node, sometimes the leader, and sometimes any
    /// number of nodes.
    fn victims(self, aim: Option<&String>, random: &mut ChaCha8Rng) -> Vec<String> {
        let honest = &self.limits.honest;
        match random.random_range(0..4) {
            0 if self.limits.knows_leader && aim.is_none() => vec![LEADER.to_owned()],
            1 => self.any_number(aim, random),
            _ => one_of(honest, aim, random),
        }
    }

    pub fn any_number(self, aim: Option<&String>, random: &mut ChaCha8Rng) -> Vec<String> {
        let honest = &self.limits.honest;
        sorted(&shuffled(honest, aim, random)[..random.random_range(1..=self.limits.most_crashed)])
    }

    fn offset(self, random: &mut ChaCha8Rng) -> Offset {
        let timing = self.timing;
        let mut ahead_ms = SMALLEST_OFFSET_MS << random.random_range(0..8);
        if self.limits.is_declared {
            // A correct node may reject blocks from its future, ban their senders, or wait until its clock has
            // passed its own last block. It is then cut off for as long as its clock was shifted.
            let most =
                (timing.shortest * 2).min(timing.recover / 4).min(timing.window.unwrap_or(Duration::MAX) / 2);
            ahead_ms = ahead_ms.min(most.as_millis() as i64).max(SMALLEST_OFFSET_MS);
        }
        Offset::millis(if random.random_bool(0.5) { ahead_ms } else { -ahead_ms })
    }

    fn one_process(self, kind: Kind, aim: Option<&String>, random: &mut ChaCha8Rng) -> FaultKind {
        let mut processes = self.limits.processes.clone();
        processes.shuffle(random);
        let place = processes.iter().position(|(node, _)| Some(node) == aim).unwrap_or_default();
        let (node, process) = processes.swap_remove(place);
        match kind {
            Kind::PauseProcess => FaultKind::PauseOne { pause: vec![node], process },
            Kind::RestartProcess => FaultKind::RestartOne { restart: vec![node], process },
            _ => FaultKind::KillOne { kill: vec![node], process },
        }
    }
}

/// Returns the nodes in random order, with `aim` first if it is one of them.
fn shuffled(nodes: &[String], aim: Option<&String>, random: &mut ChaCha8Rng) -> Vec<String> {
    let mut nodes = nodes.to_vec();
    nodes.shuffle(random);
    nodes.sort_by_key(|node| Some(node) != aim);
    nodes
}

fn one_of(nodes: &[String], aim: Option<&String>, random: &mut ChaCha8Rng) -> Vec<String> {
    aim.filter(|aim| nodes.contains(aim)).or(nodes.choose(random)).cloned().into_iter().collect()
}

fn sorted(nodes: &[String]) -> Vec<String> {
    let mut nodes = nodes.to_vec();
    nodes.sort();
    nodes
}

/// Returns a partition between the first `smaller` nodes and the others.
fn partition(nodes: &[String], smaller: usize, rest: Option<Rest>) -> FaultKind {
    let (one, other) = nodes.split_at(smaller);
    FaultKind::Partition { partition: vec![sorted(one), sorted(other)], rest }
}
