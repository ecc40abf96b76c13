//! Determines which faults can be generated for a testnet, and which nodes they can target.

use std::time::Duration;

use netsplit_spec::{Fault, FaultKind, Feature, NodeGroup, Role, Testnet};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::{Settings, UpgradePath, actions::Actions, timing::Timing};
use crate::Kind;

/// The parameters for measuring a link on the slower of the two backends. See `docs/reference/links.md`.
const PROBES_FOR_LATENCY: u64 = 30;
const PROBES_FOR_LOSS: u64 = 70;
const PROBE_GAP_MS: u64 = 50;
const PROBES_A_SECOND: u64 = 2_000;

/// Why no experiments can be generated, and what to do.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("testnet `{0}` has `faults: off`: remove that line to explore it")]
    FaultsOff(String),
    #[error("--kinds {kind} {why}: leave it out")]
    Kind { kind: Kind, why: &'static str },
    #[error("--kinds {kind}: {why}: leave it out")]
    Unsupported { kind: Kind, why: String },
    #[error(
        "the Chain `{0}` supports no fault that suits this testnet: add nodes, or shorten its `unsupported`"
    )]
    NoKinds(String),
    #[error("--lengths must be from 1s to 1h, with the shorter length first, such as `1s..5s`")]
    Lengths,
    #[error(
        "--lengths begins at {shortest}, but a split longer than {window} can exceed the finality depth, \
         which would fork any such chain: use shorter lengths, or raise the depth"
    )]
    BeyondDepth { shortest: String, window: String },
    #[error("--recover must be longer than the testnet's blockTime ({0}), and at most 20m")]
    Recover(String),
    #[error("--load needs `send` in the Chain: add it there")]
    NoLoad,
}

/// The kinds of faults that suit a testnet, and the nodes that they can target.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact about the chain")]
pub(super) struct Limits {
    /// The kinds of faults to draw from. This list is never empty.
    pub kinds: Vec<Kind>,
    pub nodes: Vec<String>,
    /// The honest nodes. Node faults target only these, because nothing is expected of an attacker.
    pub honest: Vec<String>,
    /// The nodes that write a log of votes or blocks to disk.
    pub with_disk: Vec<String>,
    /// The nodes that can lose their data without harm to the chain.
    pub followers: Vec<String>,
    /// Each process of the honest nodes that have sidecars, after the name of its node.
    pub processes: Vec<(String, String)>,
    pub upgrades: Vec<UpgradePath>,
    /// The number of nodes that may crash in one run.
    pub most_crashed: usize,
    pub knows_leader: bool,
    pub is_declared: bool,
    pub can_restart: bool,
    pub can_join: bool,
    /// Whether the nodes must be up before a genesis, which rules out a crash in their first start.
    pub has_genesis_time: bool,
    pub longest_latency: Duration,
}

impl Limits {
    pub fn of(testnet: &Testnet, settings: &Settings) -> Result<Self, Refusal> {
        if !testnet.faults {
            return Err(Refusal::FaultsOff(testnet.name.clone()));
        }
        let chain = testnet.capabilities();
        if settings.storm_load.is_some() && !chain.has(Feature::Load) {
            return Err(Refusal::NoLoad);
        }
        let block_time = testnet.consensus.block_time();
        let depth = testnet.final_depth();
        let timing = Timing::checked(testnet, settings)?;
        let honest = |roles: &[Role]| -> Vec<String> {
            testnet.nodes.iter().filter(|group| roles.contains(&group.role)).flat_map(honest_nodes).collect()
        };
        let has_attackers = testnet.nodes.iter().any(|group| group.conduct.byzantine.is_some());
        // Such nodes get their blocks back only from a peer that has kept them.
        let needs_survivor = testnet.declarations().iter().any(|chain| chain.loses_recent_blocks);
        let allows = |fault: FaultKind| chain.allows_fault_of(&fault, None).is_ok();
        let mut limits = Self {
            kinds: Vec::new(),
            nodes: netsplit_spec::node_names(testnet),
            honest: honest(&Role::ALL),
            with_disk: honest(&[Role::Validator]),
            followers: honest(&[Role::Full]),
            processes: testnet.nodes.iter().flat_map(|group| processes_of(group, testnet)).collect(),
            upgrades: settings.upgrades.clone(),
            most_crashed: honest(&Role::ALL).len().saturating_sub(needs_survivor.into()).max(1),
            knows_leader: chain.has(Feature::Validators) && depth == 0 && !has_attackers,
            is_declared: !chain.has(Feature::Admin),
            can_restart: allows(FaultKind::Restart { restart: Vec::new() }),
            can_join: allows(FaultKind::Join { join: Vec::new() }),
            has_genesis_time: testnet.declarations().iter().any(|chain| chain.start.is_some()),
            longest_latency: if depth == 0 { Duration::from_millis(400) } else { block_time / 4 },
        };
        // Many correct programs refuse to start after a torn write, until an operator has repaired their log.
        let is_default = |kind: &Kind| settings.kinds.is_empty() && *kind != Kind::TornWrites;
        for kind in Kind::ALL.into_iter().filter(|kind| is_default(kind) || settings.kinds.contains(kind)) {
            match limits.obstacle(kind, timing.window) {
                None => {}
                Some(_) if settings.kinds.is_empty() && kind != Kind::Kill => continue,
                Some(why) => return Err(Refusal::Kind { kind, why }),
            }
            let actions = Actions { limits: &limits, timing: &timing };
            let example = actions.draw(kind, None, &mut ChaCha8Rng::seed_from_u64(settings.seed));
            match chain.allows_fault_of(&example, None) {
                Ok(()) => limits.kinds.push(kind),
                Err(_) if settings.kinds.is_empty() => {}
                Err(why) => return Err(Refusal::Unsupported { kind, why }),
            }
        }
        if limits.kinds.is_empty() { Err(Refusal::NoKinds(chain.name)) } else { Ok(limits) }
    }

    fn obstacle(&self, kind: Kind, window: Option<Duration>) -> Option<&'static str> {
        let is_of_links = kind < Kind::Kill;
        let rules = [
            (self.honest.is_empty(), "needs an honest node"),
            (is_of_links && self.nodes.len() < 2, "needs two nodes"),
            (matches!(kind, Kind::Bridge | Kind::Minority) && self.nodes.len() < 3, "needs three nodes"),
            (
                is_of_links && window.is_some_and(|window| window < Fault::SHORTEST),
                "could exceed the finality depth within a second",
            ),
            (
                kind == Kind::Loss
                    && window.is_some_and(|window| window < time_to_measure(kind, self.nodes.len())),
                "could exceed the finality depth before it is proven",
            ),
            (kind == Kind::Flap && window.is_some(), "could exceed the finality depth"),
            (kind == Kind::Join && self.followers.is_empty(), "needs a node with `role: full`"),
            (kind == Kind::DiskErrors && !self.is_declared, "works only on a declared chain"),
            (kind.fault_key() == "disk" && self.with_disk.is_empty(), "needs a validator"),
            (kind.is_of_one_process() && self.processes.is_empty(), "needs a node with `sidecars`"),
            (
                kind == Kind::Upgrade && self.upgrades.is_empty(),
                "needs the groups `old` and `new` with different programs, or an experiment in the same file \
                 that has an `upgrade` without `halt`",
            ),
        ];
        rules.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why)
    }
}

/// Returns the names of a group's nodes, unless they are attackers.
pub(super) fn honest_nodes(group: &NodeGroup) -> Vec<String> {
    let count = if group.conduct.byzantine.is_none() { group.count } else { 0 };
    (0..count).map(|n| format!("{}-{n}", group.name)).collect()
}

fn processes_of(group: &NodeGroup, testnet: &Testnet) -> Vec<(String, String)> {
    let processes = testnet.processes_of(group);
    if processes.sidecars.is_empty() {
        return Vec::new();
    }
    let names: Vec<String> = processes.names().map(str::to_owned).collect();
    let of_node = |node: String| names.iter().map(move |name| (node.clone(), name.clone()));
    honest_nodes(group).into_iter().flat_map(of_node).collect()
}

/// Returns the minimum duration of a fault that is proven by measuring its links, and zero for any other
/// fault.
pub(crate) fn time_to_measure(kind: Kind, nodes: usize) -> Duration {
    let probes = match kind {
        Kind::Loss => PROBES_FOR_LOSS,
        Kind::Latency => PROBES_FOR_LATENCY,
        _ => return Duration::ZERO,
    };
    let links = (nodes * nodes) as u64;
    let each_ms = PROBE_GAP_MS.max(links * 1_000 / PROBES_A_SECOND);
    Duration::from_secs(1 + (probes * each_ms).div_ceil(1_000))
}
