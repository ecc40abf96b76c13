//! The scenario that a seed gives.

use std::time::Duration;

use netsplit_core::ledger::{GenesisParts, Limits, Rules, StakeRules, WorkRules};
use netsplit_core::{Domain, Hash, PROTOCOL_VERSION, Validator, ValidatorSet};

use crate::node;
use crate::rng::Rng;
use crate::{Micros, SECOND};

/// The numbers of the keys that belong to funded accounts.
pub(crate) const ACCOUNTS: std::ops::Range<usize> = 8..12;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Consensus {
    Bft,
    Dpos,
    Pow,
}

/// A defect injected on purpose; the simulator must find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutation {
    /// The disk acknowledges syncs without performing them, and writes its data back only once a second.
    NoFsync,
    /// Certificates are accepted unchecked.
    NoCertificateCheck,
    /// The log is not replayed at boot.
    NoReplay,
    /// A neighbour is never sent the same bytes twice, even if it reports that it is missing them.
    NoReexchange,
}

impl Mutation {
    pub const ALL: [(&'static str, Self); 4] = [
        ("no-fsync", Self::NoFsync),
        ("no-certificate-check", Self::NoCertificateCheck),
        ("no-replay", Self::NoReplay),
        ("no-reexchange", Self::NoReexchange),
    ];
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topology {
    #[default]
    Mesh,
    Ring,
    Star,
}

impl Topology {
    /// Returns the neighbours of node `i` among `n` nodes. The star's hub is node 0.
    pub fn neighbours(self, n: usize, i: usize) -> Vec<usize> {
        let mut neighbours: Vec<usize> = match self {
            Self::Mesh => (0..n).filter(|j| *j != i).collect(),
            Self::Ring => vec![(i + 1) % n, (i + n - 1) % n],
            Self::Star if i == 0 => (1..n).collect(),
            Self::Star => vec![0],
        };
        neighbours.sort_unstable();
        neighbours.dedup();
        neighbours
    }
}

/// A partition. The nodes in the bit mask `side` and the other nodes cannot reach each other.
#[derive(Clone, Copy, Debug)]
pub struct Cut {
    pub from: Micros,
    pub until: Micros,
    pub side: u64,
    /// Whether sessions across the cut end, and start again when it heals. Otherwise messages are lost
    /// silently.
    pub ends_sessions: bool,
}

impl Cut {
    pub fn separates(&self, a: usize, b: usize) -> bool {
        (self.side >> a & 1) != (self.side >> b & 1)
    }
}

/// A fault in which the last node, which signs no votes, loses all its data.
#[derive(Clone, Copy, Debug)]
pub struct Wipe {
    pub at: Micros,
    /// Whether the node continues from a neighbour's snapshot. Miners have no snapshots.
    pub takes_snapshot: bool,
}

#[derive(Clone, Debug)]
pub struct Scenario {
    pub seed: u64,
    pub rules: Rules,
    pub mutation: Option<Mutation>,
    /// The voting power of each validator. The validators have the lowest node numbers, and the full nodes
    /// follow.
    pub powers: Vec<u64>,
    pub full_nodes: usize,
    pub topology: Topology,
    /// The validator that breaks the rules.
    pub byzantine: Option<usize>,
    /// The minimum and maximum one-way delay.
    pub delay: (Micros, Micros),
    pub loss_percent: u64,
    pub cuts: Vec<Cut>,
    /// The time after which there is no more loss, cut or crash.
    pub faults_until: Micros,
    /// The number of effects after which each node crashes, with one entry for each time that it starts.
    pub crashes: Vec<Vec<u64>>,
    /// The time at which all nodes crash at once.
    pub power_loss: Option<Micros>,
    pub wipe: Option<Wipe>,
    pub block_time: Duration,
    pub part_bytes: usize,
    /// The offset of each node's clock in milliseconds, until `faults_until`.
    pub clocks_off_ms: Vec<i64>,
    pub rng: Rng,
}

impl Scenario {
    pub fn of(seed: u64, mutation: Option<Mutation>) -> Self {
        let mut rng = Rng::new(seed);
        let validators = if rng.percent(25) { 7 } else { 4 };
        let full_nodes = if rng.percent(15) { 1 + (seed % 5) as usize } else { 0 };
        let n = validators + full_nodes;
        let topology = *rng.pick(&[Topology::Mesh, Topology::Ring, Topology::Star]);
        let powers: Vec<u64> = if rng.percent(30) {
            (0..validators).map(|_| rng.range(1, 10)).collect()
        } else {
            vec![1; validators]
        };
        // The Byzantine node is never the hub of the star, and always has less than a third of the power.
        let byzantine = rng.percent(50).then(|| rng.range(1, validators as u64 - 1) as usize);
        let byzantine = byzantine.filter(|i| 3 * powers[*i] < powers.iter().sum());
        let faults_until = rng.range(6, 14) * SECOND;
        let cuts = (0..rng.below(4))
            .map(|_| {
                let from = rng.range(0, faults_until - SECOND);
                let until = (from + rng.range(1, 4) * SECOND).min(faults_until);
                Cut { from, until, side: rng.range(1, (1 << n) - 2), ends_sessions: rng.percent(50) }
            })
            .collect();
        let mut crashes = vec![Vec::new(); n];
        for _ in 0..rng.below(7) {
            let node: &mut Vec<u64> = &mut crashes[rng.below(n as u64) as usize];
            let most = if node.is_empty() { 2500 } else { *rng.pick(&[20, 100, 500]) };
            node.push(rng.range(1, most));
        }
        let low = rng.range(1, 20) * 1000;
        let scenario = Self {
            seed,
            wipe: None,
            rules: Rules::Fixed,
            mutation,
            powers,
            full_nodes,
            topology,
            byzantine,
            delay: (low, low + rng.range(1, 60) * 1000),
            loss_percent: *rng.pick(&[0, 2, 5, 10, 20]),
            cuts,
            faults_until,
            crashes,
            power_loss: rng.percent(15).then(|| rng.range(SECOND, faults_until - SECOND)),
            block_time: Duration::from_millis(rng.range(50, 250)),
            part_bytes: if rng.percent(30) { rng.range(200, 800) as usize } else { 192 * 1024 },
            clocks_off_ms: vec![0; n],
            rng,
        };
        match seed % 5 {
            3 => scenario.with_clocks_off(),
            4 => scenario.with_wipe(),
            _ => scenario,
        }
    }

    /// Adds clock offsets far beyond what a block's time allows, and makes every validator honest.
    fn with_clocks_off(mut self) -> Self {
        let one = self.rng.below(self.powers.len() as u64) as usize;
        let kind = self.seed / 5 % 5;
        let off = |node: usize, rng: &mut Rng| match kind {
            // The cases are: one clock is behind, all but one are ahead, one is ahead, each has a random
            // offset, and all are ahead.
            0 if node == one => -30_000,
            1 if node != one => 60_000,
            2 if node == one => 3_600_000,
            3 => rng.range(0, 80_000) as i64 - 40_000,
            4 => 600_000,
            _ => 0,
        };
        self.clocks_off_ms = (0..self.nodes()).map(|node| off(node, &mut self.rng)).collect();
        Self { byzantine: None, ..self }
    }

    fn with_wipe(mut self) -> Self {
        self.full_nodes = 1;
        self.crashes.resize(self.nodes(), Vec::new());
        self.clocks_off_ms.resize(self.nodes(), 0);
        let at = self.rng.range(3 * SECOND, self.faults_until);
        Self { wipe: Some(Wipe { at, takes_snapshot: self.rng.percent(70) }), ..self }
    }

    /// Returns the scenario with the same faults under another consensus.
    #[must_use]
    pub fn under(mut self, consensus: Consensus) -> Self {
        match consensus {
            Consensus::Bft => {}
            Consensus::Dpos => {
                // The stakes are close, so each bond may decide an election, but none gives the Byzantine
                // node a third of the power.
                self.powers.iter_mut().for_each(|power| *power += 100_000);
                self.rules = Rules::Stake(StakeRules {
                    validators: 5,
                    epoch_ms: 1500,
                    unbonding_ms: 1000,
                    reward: 10,
                });
            }
            Consensus::Pow => {
                // No partition lasts for `final_depth` blocks.
                self.block_time = Duration::from_secs(1);
                self.rules = Rules::Work(WorkRules {
                    first_difficulty: 100,
                    final_depth: 30,
                    reward: 64,
                    halving_blocks: 16,
                });
            }
        }
        self
    }

    pub(crate) fn genesis(&self) -> GenesisParts {
        let validator = |(i, power): (usize, &u64)| Validator { address: node::validator(i), power: *power };
        GenesisParts {
            chain_id: Hash::of(Domain::Genesis, &self.seed.to_be_bytes()),
            time_ms: 1_000_000,
            protocol_version: PROTOCOL_VERSION,
            limits: Limits {
                max_block_bytes: 64 * 1024,
                max_block_transactions: 100,
                max_time_ahead_ms: 10_000,
            },
            rules: self.rules,
            validators: ValidatorSet::new(self.powers.iter().enumerate().map(validator).collect())
                .expect("keys differ and powers are small"),
            accounts: ACCOUNTS.map(|i| (node::validator(i), 1_000_000)).collect(),
        }
    }

    pub fn nodes(&self) -> usize {
        self.powers.len() + self.full_nodes
    }
}
