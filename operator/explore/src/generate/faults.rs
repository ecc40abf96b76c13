//! Chooses the times and the nodes of faults, so that each fault can be proven.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use netsplit_spec::{Cut, DiskErrors, Fault, FaultKind, LinkChange, Links, Offset, Rest, Share};
use rand::{
    RngExt as _,
    seq::{IndexedRandom as _, SliceRandom as _},
};
use rand_chacha::ChaCha8Rng;

use super::limits::{Limits, time_to_measure};
use crate::{
    Family, Kind,
    case::{last_heal, lists_of},
};

/// Times are multiples of this step, to keep them readable.
const STEP_MS: u64 = 100;
/// The time after a heal in which no other fault may affect the same nodes or links. A heal is only proven by
/// a running node or an open link.
const HEAL_PROOF: Duration = Duration::from_millis(700);
/// The same after a power loss, which is healed later than planned by the time that undoing its writes took.
const POWER_HEAL_PROOF: Duration = Duration::from_secs(2);
/// The time that a fault needs to take effect.
const LEAD: Duration = Duration::from_millis(200);
/// A fault is left out if it still does not fit after this many random draws.
const DRAWS: usize = 8;
const STORM_REPEATS: RangeInclusive<u32> = 4..=16;
const LEADER: &str = "leader:next";

/// The faults of one run.
pub(super) struct Schedule<'a> {
    limits: &'a Limits,
    placed: Vec<Placed>,
}

struct Placed {
    kind: Kind,
    fault: Fault,
    /// The nodes that the fault targets: all nodes of a node fault, or the smaller side of a link fault.
    targets: Vec<String>,
    /// The time from the fault's start during which no other fault may change its links.
    proof: Duration,
}

impl<'a> Schedule<'a> {
    pub fn new(limits: &'a Limits) -> Self {
        Self { limits, placed: Vec::new() }
    }

    pub fn faults(&self) -> Vec<Fault> {
        self.placed.iter().map(|one| one.fault.clone()).collect()
    }

    pub fn kinds(&self) -> BTreeSet<Kind> {
        self.placed.iter().map(|one| one.kind).collect()
    }

    /// Adds a fault during the last one or just after it. The first fault always fits.
    pub fn add(&mut self, kind: Kind, random: &mut ChaCha8Rng) {
        let mut drawn = std::iter::repeat_with(|| self.draw(kind, random)).take(DRAWS);
        let fitting = drawn.find(|new| self.fits(new));
        self.placed.extend(fitting);
    }

    /// Adds one short fault that repeats many times.
    pub fn storm(&mut self, kind: Kind, random: &mut ChaCha8Rng) {
        let mut placed = self.draw(kind, random);
        // A crash has to hit the right moment to reveal a bug, and each killed node is one more chance.
        if let FaultKind::Kill { kill: nodes } | FaultKind::PowerOff { power_off: nodes, .. } =
            &mut placed.fault.kind
        {
            *nodes = self.any_number(None, random);
        }
        let least = placed.heal_proof().max(Duration::from_secs(1));
        let rest = least..=least * 2;
        placed.fault.lasts = self.limits.shortest;
        placed.fault.every =
            Some(self.limits.shortest + time(rest, random) + self.limits.window.unwrap_or_default());
        placed.fault.repeat = Some(random.random_range(STORM_REPEATS));
        self.placed.push(placed);
    }

    fn draw(&self, kind: Kind, random: &mut ChaCha8Rng) -> Placed {
        let limits = self.limits;
        let last = self.placed.last();
        let mut lasts = time(limits.shortest..=limits.longest, random);
        let at = last.map_or(limits.baseline, |last| {
            let healed = last_heal(&last.fault);
            match random.random_range(0..3) {
                0 => time(last.fault.at..=healed, random),
                1 => healed + time(last.heal_proof()..=last.heal_proof() * 2, random),
                // In the other two cases, a node comes back while its links are broken. That would rarely
                // happen by chance.
                _ if last.is_of_nodes() => healed.saturating_sub(LEAD),
                _ => {
                    lasts = limits.shortest;
                    last.fault.at + LEAD
                }
            }
        });
        // Two in three faults target a node that the previous fault still affects, or that is recovering from
        // it.
        let aim = last.filter(|_| random.random_ratio(2, 3)).and_then(|last| last.targets.first());
        let mut what = self.action(kind, aim, random);
        let targets = lists_of(&mut what).swap_remove(0).clone();
        let mut fault = Fault::timed(at, lasts, what);
        let proof = time_to_measure(kind, limits.nodes.len());
        match kind {
            Kind::Flap => {
                fault.lasts = limits.shortest;
                fault.every = Some(limits.shortest + Duration::from_secs(1));
                fault.repeat = Some(random.random_range(2..=4));
            }
            Kind::Loss | Kind::Latency => fault.lasts = lasts.max(proof),
            _ => {}
        }
        Placed { kind, fault, targets, proof }
    }

    fn action(&self, kind: Kind, aim: Option<&String>, random: &mut ChaCha8Rng) -> FaultKind {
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
            Kind::Kill => FaultKind::Kill { kill: self.victims(aim, random) },
            Kind::Pause => FaultKind::Pause { pause: self.victims(aim, random) },
            Kind::Restart => FaultKind::Restart { restart: self.victims(aim, random) },
            Kind::Join => FaultKind::Join { join: one_of(&limits.followers, aim, random) },
            Kind::Clock => {
                let ahead_ms = 500 << random.random_range(0..8);
                let offset = Offset::millis(if random.random_bool(0.5) { ahead_ms } else { -ahead_ms });
                FaultKind::Clock { clock: one_of(&limits.honest, aim, random), offset }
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
            Kind::PowerOff | Kind::TornWrites => {
                FaultKind::PowerOff { power_off: self.victims(aim, random), torn: kind == Kind::TornWrites }
            }
        }
    }

    /// Chooses the nodes to kill, pause or restart: usually one node, sometimes the leader, and sometimes any
    /// number of nodes.
    fn victims(&self, aim: Option<&String>, random: &mut ChaCha8Rng) -> Vec<String> {
        let honest = &self.limits.honest;
        match random.random_range(0..4) {
            0 if self.limits.knows_leader && aim.is_none() => vec![LEADER.to_owned()],
            1 => self.any_number(aim, random),
            _ => one_of(honest, aim, random),
        }
    }

    fn any_number(&self, aim: Option<&String>, random: &mut ChaCha8Rng) -> Vec<String> {
        let honest = &self.limits.honest;
        sorted(&shuffled(honest, aim, random)[..random.random_range(1..=honest.len())])
    }

    fn fits(&self, new: &Placed) -> bool {
        let is_in_window =
            self.limits.window.is_none_or(|window| last_heal(&new.fault) <= self.limits.baseline + window);
        self.placed.is_empty()
            || (is_in_window && !self.placed.iter().any(|old| old.hides(new) || new.hides(old)))
    }
}

impl Placed {
    fn heal_proof(&self) -> Duration {
        if matches!(self.fault.kind, FaultKind::PowerOff { .. }) { POWER_HEAL_PROOF } else { HEAL_PROOF }
    }

    fn is_of_nodes(&self) -> bool {
        !matches!(Family::of(&self.fault.kind), Family::Cut | Family::Link)
    }

    /// Returns whether this fault can prevent `other`, or its heal, from being proven.
    fn hides(&self, other: &Self) -> bool {
        let is_near = self.fault.at < last_heal(&other.fault) + other.heal_proof()
            && other.fault.at < last_heal(&self.fault) + self.heal_proof();
        if self.is_of_nodes() && other.is_of_nodes() {
            return is_near && self.targets.iter().any(|node| node == LEADER || other.targets.contains(node));
        }
        let is_measured = !other.proof.is_zero() && self.fault.at < other.fault.at + other.proof;
        is_near && is_measured && !self.is_of_nodes()
    }
}

/// Rounds a time down to a multiple of `STEP_MS`.
pub(super) fn whole_steps(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64 / STEP_MS * STEP_MS)
}

fn time(range: RangeInclusive<Duration>, random: &mut ChaCha8Rng) -> Duration {
    let steps = range.end().saturating_sub(*range.start()).as_millis() as u64 / STEP_MS;
    *range.start() + Duration::from_millis(random.random_range(0..=steps) * STEP_MS)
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
