//! One experiment, and all that happens to its chain, its host and its observer.

mod declared;
mod draw;
mod draw_polled;
mod exits;
mod faults;
mod overload;

use std::{ops::Range, time::Duration};

use netsplit_spec::{Finality, LatencyLimits, ValidExpectation, ValidExperiment, ValidFault};

pub use self::{
    declared::{Declared, Sidecar},
    draw::{instant, stretch},
    exits::{Cause, Ending, Exit, Process},
    faults::{Reaction, Stop, What},
    overload::Overload,
};
use crate::checks::Check;

pub const NODES: usize = 5;
/// The number of validators, which are the first nodes. The last node is a full node.
pub const VALIDATORS: usize = 4;
pub const QUORUM: usize = 3;
pub const STEP_MS: u64 = 250;
pub const BLOCK_MS: u64 = 500;
pub const BASELINE_MS: u64 = 2_000;
pub const STALL_MS: u64 = 1_000;
pub const HONEST_PEER_MS: u64 = 5_000;
/// The limit on the 90th percentile of the latency.
pub const LATENCY_MS: u64 = 6_000;
/// The end of something that never ends.
pub const NEVER: u64 = u64::MAX;

#[derive(Clone, Debug)]
pub struct Fault {
    pub at_ms: u64,
    pub lasts_ms: u64,
    pub what: What,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    Progress,
    Agreement,
    /// `Stall`, `Recover` and `Converge` contain the index of a fault.
    Stall(usize),
    Recover(usize),
    Converge(usize),
    /// The node with this index must have an honest peer.
    HonestPeer(usize),
    Latency,
    /// The required transfers per second, out of the ten that the load offers.
    Throughput(u32),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Defect {
    Crash {
        node: usize,
        at_ms: u64,
    },
    SidecarExits {
        node: usize,
        at_ms: u64,
    },
    /// One process of the node crashes whenever the node shuts down.
    CrashInShutdown {
        node: usize,
        exit: Exit,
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
    /// The node of a declared chain gets no more blocks, and answers no more calls.
    Hangs {
        node: usize,
        at_ms: u64,
        sight: Sight,
    },
    /// The node builds a branch of its own and finalizes nothing. Afterwards it drops that branch.
    Strays {
        node: usize,
        during: Range<u64>,
    },
    /// The node has only dishonest peers, which still give it blocks.
    LosesPeers {
        node: usize,
        during: Range<u64>,
    },
    /// No block is made.
    Stall(Range<u64>),
    /// Nodes accept transfers, but no block includes them.
    LosesTransfers(Range<u64>),
    /// The first `nodes` nodes refuse all transfers.
    RefusesTransfers {
        nodes: usize,
        during: Range<u64>,
    },
    /// Splits cut nothing from this time on, which their probes show.
    Leak {
        at_ms: u64,
    },
}

/// What netsplit finds when it examines a node that does not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sight {
    Idle,
    Starved,
    Unmeasured,
    Unreachable,
}

/// A load of ten transfers per second. Any refusal other than those listed here is caused by a defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// netsplit signs the transfers and may send them again, as on the built-in chain. With all other loads the nodes
    /// make the transfers, as on a declared chain.
    Signed,
    Accepted,
    /// A node refuses transfers while faults keep it from making progress.
    RefusedWhenCutOff,
    /// One transfer in seven is refused as a duplicate, which is netsplit's own doing.
    SomeDuplicates,
}

#[derive(Clone, Debug)]
pub struct Break {
    pub node: usize,
    pub during: Range<u64>,
}

#[derive(Clone, Debug)]
pub struct World {
    /// A block is final when this many blocks follow it.
    pub depth: u64,
    /// The number of blocks that become final together.
    pub epoch: u64,
    /// The number of blocks of the current epoch that exist when the world begins.
    pub first_slot: u64,
    /// Whether nodes report when a block became final.
    pub reports_times: bool,
    /// This is set if netsplit has to poll the nodes. Only the state machine alone can play such a world.
    pub declared: Option<Declared>,
    /// How far each node's clock is ahead of the observer's.
    pub clock_offsets_ms: [i64; NODES],
    /// How a correct node exits after SIGTERM.
    pub shutdown: Ending,
    /// Whether the first node crashed in a shutdown before the run, and its backend still lists that exit.
    pub has_old_crash: bool,
    pub load: Option<Load>,
    pub faults: Vec<Fault>,
    pub settle_ms: u64,
    pub allows_exits: bool,
    pub expect: Vec<Expect>,
    /// A user's check, which comes after `expect` in the list of expectations.
    pub check: Option<Check>,
    pub defect: Option<Defect>,
    pub overload: Option<Overload>,
    /// An interruption of a node's block stream.
    pub stream_break: Option<Break>,
    /// A period in which no operator runs. The next operator resumes from the stored state.
    pub takeover: Option<Range<u64>>,
}

impl World {
    /// Returns the time between two increases of the final height while the chain is undisturbed.
    pub fn pause_ms(&self) -> u64 {
        self.epoch * BLOCK_MS
    }

    pub fn progress_ms(&self) -> u64 {
        self.pause_ms() + 2_500
    }

    /// Returns the limit of `recover` and `converge`.
    pub fn recover_ms(&self) -> u64 {
        self.pause_ms() + 3_500
    }

    pub fn shutdown_ms(&self) -> u64 {
        self.declared.as_ref().map_or(0, |declared| declared.shutdown_ms)
    }

    pub fn sidecar(&self) -> Option<Sidecar> {
        self.declared.as_ref()?.sidecar
    }

    pub fn has_defect(&self) -> bool {
        self.defect.is_some() || self.check.as_ref().is_some_and(Check::has_flaw)
    }

    /// Returns whether the overload keeps a node from receiving blocks at `at_ms`. If `node` is `None`,
    /// returns whether it keeps the chain from making blocks.
    pub fn is_delayed(&self, node: Option<usize>, at_ms: u64) -> bool {
        self.overload.as_ref().is_some_and(|overload| overload.delay_of(node).contains(&at_ms))
    }

    /// Returns whether the defect or the overload keeps the chain from making blocks at `at_ms`.
    pub fn is_halted(&self, at_ms: u64) -> bool {
        matches!(&self.defect, Some(Defect::Stall(during)) if during.contains(&at_ms))
            || self.is_delayed(None, at_ms)
    }

    pub fn is_stuck(&self, index: usize, now_ms: u64) -> bool {
        matches!(self.defect, Some(Defect::Stuck { node, at_ms } | Defect::Hangs { node, at_ms, .. }) if node == index && at_ms <= now_ms)
    }

    pub fn hang(&self, index: usize, now_ms: u64) -> Option<Sight> {
        let Some(Defect::Hangs { sight, .. }) = self.defect else { return None };
        self.is_stuck(index, now_ms).then_some(sight)
    }

    pub fn has_lost_peers(&self, index: usize, at_ms: u64) -> bool {
        matches!(&self.defect, Some(Defect::LosesPeers { node, during }) if *node == index && during.contains(&at_ms))
    }

    pub fn experiment(&self) -> ValidExperiment {
        let time = Duration::from_millis;
        let fault = |(n, fault): (usize, &Fault)| ValidFault {
            id: format!("f{n}"),
            at: time(fault.at_ms),
            lasts: time(fault.lasts_ms),
            ramp: None,
            kill_after: None,
            before: None,
            live: None,
            is_interposed: self.declared.is_some() && fault.what.is_interposed(),
            kind: fault.what.kind(),
            trigger: None,
            line: None,
        };
        let expectation = |expect: &Expect| match *expect {
            Expect::Progress => ValidExpectation::Progress { within: time(self.progress_ms()) },
            Expect::Agreement => ValidExpectation::Agreement,
            Expect::Latency => {
                ValidExpectation::Latency(LatencyLimits { p50: None, p90: Some(time(LATENCY_MS)), p99: None })
            }
            Expect::Throughput(at_least) => ValidExpectation::Throughput { at_least },
            Expect::Stall(fault) => ValidExpectation::Stall { within: time(STALL_MS), fault },
            Expect::Recover(fault) => ValidExpectation::Recover { within: time(self.recover_ms()), fault },
            Expect::Converge(fault) => ValidExpectation::Converge { within: time(self.recover_ms()), fault },
            Expect::HonestPeer(node) => {
                ValidExpectation::HonestPeer { of: vec![node], within: time(HONEST_PEER_MS) }
            }
        };
        ValidExperiment {
            name: "e".to_owned(),
            testnet: "t".to_owned(),
            nodes: (0..NODES).map(name).collect(),
            chains: Vec::new(),
            neighbours: Vec::new(),
            genesis_difference: None,
            block_time: time(BLOCK_MS),
            baseline: time(BASELINE_MS),
            settle: time(self.settle_ms),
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
            begins_with_testnet: false,
            is_manual: false,
            abort: None,
            allow_exits: self.allows_exits,
            lists_crash_points: false,
            finality: Finality {
                fraction: None,
                makers: (0..VALIDATORS).collect(),
                stakes: Vec::new(),
                quorum: Some(QUORUM),
                depth: self.depth as u32,
            },
        }
    }
}

pub fn name(node: usize) -> String {
    format!("n-{node}")
}
