//! One experiment, and all that happens to its chain and to its observer.

use std::{ops::Range, time::Duration};

use netsplit_spec::{FaultKind, Finality, LatencyLimits, ValidExpectation, ValidExperiment, ValidFault};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::checks::Check;

pub const NODES: usize = 5;
/// The first nodes; the last one is a full node.
pub const VALIDATORS: usize = 4;
pub const QUORUM: usize = 3;
pub const STEP_MS: u64 = 250;
pub const BLOCK_MS: u64 = 500;
pub const BASELINE_MS: u64 = 2_000;
pub const PROGRESS_MS: u64 = 3_000;
pub const RECOVER_MS: u64 = 4_000;
pub const STALL_MS: u64 = 1_000;
pub const SETTLE_MS: u64 = 1_000;
/// For nine transfers in ten.
pub const LATENCY_MS: u64 = 6_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    Kill(Vec<usize>),
    Pause(Vec<usize>),
    /// These from all others.
    Split(Vec<usize>),
}

#[derive(Clone, Debug)]
pub struct Fault {
    pub at_ms: u64,
    pub lasts_ms: u64,
    pub what: What,
}

/// With the index of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    Progress,
    Agreement,
    Stall(usize),
    Recover(usize),
    Latency,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Defect {
    Crash {
        node: usize,
        at_ms: u64,
    },
    /// The node gets other blocks than all others from this time on.
    Fork {
        node: usize,
        at_ms: u64,
    },
    /// The node gets no more blocks.
    Stuck {
        node: usize,
        at_ms: u64,
    },
    /// No block is made.
    Stall(Range<u64>),
    /// Nodes take transfers, and no block has them.
    LosesTransfers {
        at_ms: u64,
    },
    /// Splits cut nothing from this time on, which their probes show.
    Leak {
        at_ms: u64,
    },
}

#[derive(Clone, Debug)]
pub struct Break {
    pub node: usize,
    pub during: Range<u64>,
}

#[derive(Clone, Debug)]
pub struct World {
    /// A block is final when so many follow it.
    pub depth: u64,
    /// Whether nodes tell when a block became final.
    pub tells_times: bool,
    /// By how much each node's clock is ahead of the observer's.
    pub clock_offsets_ms: [i64; NODES],
    pub faults: Vec<Fault>,
    pub expect: Vec<Expect>,
    /// It follows those.
    pub check: Option<Check>,
    pub defect: Option<Defect>,
    /// Of a node's block stream.
    pub stream_break: Option<Break>,
    /// No operator runs; the next one begins with the stored state.
    pub takeover: Option<Range<u64>>,
}

impl World {
    pub fn draw(seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let faults: Vec<Fault> = (0..rng.random_range(0..=3)).map(|_| fault(rng)).collect();
        let of_faults = (0..faults.len()).flat_map(|n| [(Expect::Stall(n), 0.15), (Expect::Recover(n), 0.4)]);
        let all = of_faults.chain([(Expect::Progress, 0.3), (Expect::Agreement, 0.5)]);
        let mut expect: Vec<Expect> =
            all.filter(|(_, chance)| rng.random_bool(*chance)).map(|(expect, _)| expect).collect();
        if expect.is_empty() {
            expect.push(Expect::Progress);
        }
        Self {
            depth: if rng.random_bool(0.3) { 8 } else { 0 },
            tells_times: rng.random_bool(0.7),
            faults,
            expect,
            check: None,
            defect: rng.random_bool(0.5).then(|| defect(rng)),
            stream_break: rng
                .random_bool(0.2)
                .then(|| Break { node: rng.random_range(0..NODES), during: stretch(rng) }),
            takeover: rng.random_bool(0.2).then(|| stretch(rng)),
            clock_offsets_ms: std::array::from_fn(|_| rng.random_range(-9_000..9_000)),
        }
    }

    /// As [`Self::draw`]; one world in eight has a load, which only the engine can send.
    pub fn draw_with_load(seed: u64) -> Self {
        let mut world = Self::draw(seed);
        let rng = &mut ChaCha8Rng::seed_from_u64(!seed);
        if rng.random_ratio(1, 8) {
            world.expect.push(Expect::Latency);
            if world.defect.is_some() && rng.random_bool(0.5) {
                world.defect = Some(Defect::LosesTransfers { at_ms: instant(rng) });
            }
        }
        world
    }

    /// As [`Self::draw`], with a check. Few have another defect, which would hide a wrong result of the check.
    pub fn draw_with_check(seed: u64) -> Self {
        let world = Self::draw(seed);
        let rng = &mut ChaCha8Rng::seed_from_u64(!seed);
        let check = Some(Check::draw(rng));
        if rng.random_bool(0.2) {
            return Self { check, ..world };
        }
        Self { check, defect: None, expect: vec![Expect::Agreement], ..world }
    }

    pub fn experiment(&self) -> ValidExperiment {
        let time = Duration::from_millis;
        let fault = |(n, fault): (usize, &Fault)| ValidFault {
            id: format!("f{n}"),
            at: time(fault.at_ms),
            lasts: time(fault.lasts_ms),
            ramp: None,
            live: None,
            kind: match fault.what.clone() {
                What::Kill(kill) => FaultKind::Kill { kill },
                What::Pause(pause) => FaultKind::Pause { pause },
                What::Split(side) => {
                    let others = (0..NODES).filter(|node| !side.contains(node)).collect();
                    FaultKind::Partition { partition: vec![side, others], rest: None }
                }
            },
            trigger: None,
        };
        let expectation = |expect: &Expect| match *expect {
            Expect::Progress => ValidExpectation::Progress { within: time(PROGRESS_MS) },
            Expect::Agreement => ValidExpectation::Agreement,
            Expect::Latency => {
                ValidExpectation::Latency(LatencyLimits { p50: None, p90: Some(time(LATENCY_MS)), p99: None })
            }
            Expect::Stall(fault) => ValidExpectation::Stall { within: time(STALL_MS), fault },
            Expect::Recover(fault) => ValidExpectation::Recover { within: time(RECOVER_MS), fault },
        };
        ValidExperiment {
            name: "e".to_owned(),
            testnet: "t".to_owned(),
            nodes: (0..NODES).map(name).collect(),
            block_time: time(BLOCK_MS),
            baseline: time(BASELINE_MS),
            settle: time(SETTLE_MS),
            faults: self.faults.iter().enumerate().map(fault).collect(),
            picks: Vec::new(),
            expect: self
                .expect
                .iter()
                .map(expectation)
                .chain(self.check.iter().map(|check| ValidExpectation::Check(check.valid())))
                .collect(),
            without_after: Vec::new(),
            extra_shutdown_time: time(0),
            abort: None,
            allow_exits: false,
            finality: Finality {
                makers: (0..VALIDATORS).collect(),
                quorum: Some(QUORUM),
                depth: self.depth as u32,
            },
        }
    }
}

pub fn name(node: usize) -> String {
    format!("n-{node}")
}

/// Few times, so that faults often begin or end at one instant.
fn fault(rng: &mut ChaCha8Rng) -> Fault {
    let mut nodes: Vec<usize> = (0..rng.random_range(1..=2)).map(|_| rng.random_range(0..NODES)).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let what = match rng.random_range(0..3) {
        0 => What::Kill(nodes),
        1 => What::Pause(nodes),
        _ => What::Split(nodes),
    };
    Fault { at_ms: 2_000 * rng.random_range(1..=4), lasts_ms: 2_000 * rng.random_range(2..=3), what }
}

/// After the baseline.
pub fn instant(rng: &mut ChaCha8Rng) -> u64 {
    STEP_MS * rng.random_range(11..56)
}

pub fn stretch(rng: &mut ChaCha8Rng) -> Range<u64> {
    let from_ms = instant(rng);
    from_ms..from_ms + STEP_MS * rng.random_range(1..28)
}

fn defect(rng: &mut ChaCha8Rng) -> Defect {
    let node = rng.random_range(0..NODES);
    let at_ms = instant(rng);
    match rng.random_range(0..5) {
        0 => Defect::Crash { node, at_ms },
        1 => Defect::Fork { node, at_ms },
        2 => Defect::Stuck { node, at_ms },
        3 => Defect::Stall(if rng.random_bool(0.3) { at_ms..u64::MAX } else { stretch(rng) }),
        _ => Defect::Leak { at_ms },
    }
}
