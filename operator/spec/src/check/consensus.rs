//! Checks the consensus settings, and that the node groups fit them.

use std::time::Duration;

use super::MAX_VALIDATORS;
use super::testnet::between;
use crate::attack::Attack;
use crate::capabilities::Feature;
use crate::consensus::Consensus;
use crate::report::Report;
use crate::testnet::{Role, Testnet};
use crate::units::{Share, format_duration};

const TIMES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_mins(10));
const DAY: Duration = Duration::from_hours(24);
/// The minimum hash rate of a miner, which is 0.1%, in millionths.
const LEAST_HASH_RATE: u32 = 1000;

pub(super) fn check(report: &mut Report, testnet: &Testnet) {
    let consensus = testnet.consensus;
    let nested = |field: &str| format!("spec.consensus.{}.{field}", consensus.as_str());
    // A problem names the block time by the field in which the user has set it.
    let is_top_level =
        testnet.origin.mentions("spec.blockTime") && !testnet.origin.mentions(&nested("blockTime"));
    let path = |field: &str| match field {
        "blockTime" if is_top_level => "spec.blockTime".to_owned(),
        _ => nested(field),
    };
    let mut time = |field, value: Option<Duration>, (least, most)| {
        if value.is_some_and(|value| value < least || value > most) {
            report.problem(
                &path(field),
                format!("must be between {} and {}", format_duration(least), format_duration(most)),
            );
        }
    };
    let timeouts = consensus.timeouts();
    // Miners hash in slices of 10 ms.
    time(
        "blockTime",
        Some(consensus.block_time()),
        if consensus.is_pow() { (10 * TIMES.0, TIMES.1) } else { TIMES },
    );
    time("timeouts.propose", timeouts.propose, TIMES);
    time("timeouts.prevote", timeouts.prevote, TIMES);
    time("timeouts.precommit", timeouts.precommit, TIMES);
    match consensus {
        Consensus::Bft { .. } => return,
        Consensus::Dpos { block_time, validators, epoch, unbonding, .. } => {
            time("epoch", Some(epoch), (block_time, DAY));
            // Withdrawn stake keeps its voting power until its epoch ends.
            time("unbonding", Some(unbonding), (epoch, 30 * DAY));
            between(report, &path("validators"), validators.into(), 1, MAX_VALIDATORS);
        }
        Consensus::Pow { final_depth, halving_blocks, .. } => {
            between(report, &path("finalDepth"), final_depth.into(), 2, 100);
            between(report, &path("halvingBlocks"), halving_blocks.into(), 1, u64::MAX);
            if testnet.snapshot_lag.is_some() {
                report.problem(
                    "spec.snapshotLag",
                    "`pow` has no snapshots, because it has no validators to confirm them: remove it",
                );
            }
        }
    }
    if !testnet.capabilities().has(Feature::OtherConsensus) {
        report.problem(
            "spec.consensus",
            format!("only the chain `netsplit` has `{}`: write `bft`", consensus.as_str()),
        );
    }
}

/// Checks that each group fits the consensus. The size of the testnet must already have been checked.
pub(super) fn groups(report: &mut Report, testnet: &Testnet) {
    let is_mined = testnet.consensus.is_pow();
    let is_staked = matches!(testnet.consensus, Consensus::Dpos { .. })
        || testnet.capabilities().has(Feature::FixedStake);
    for (n, group) in testnet.nodes.iter().enumerate() {
        let (role, attack) = (group.role, group.conduct.byzantine);
        let rules = [
            (role == Role::Miner && !is_mined, "role", "miners need `consensus: {pow: {}}`"),
            (
                is_mined && matches!(role, Role::Validator | Role::Light),
                "role",
                "`pow` has only `miner` and `full` nodes",
            ),
            (
                group.stake.is_some() && !(is_staked && role == Role::Validator),
                "stake",
                "only validators of `dpos`, or of a Chain with `staked: true`, have a stake: remove it",
            ),
            (group.stake == Some(0), "stake", "0 is too small: the minimum is 1"),
            (group.hash_rate.is_some() && role != Role::Miner, "hashRate", "is only for miners: remove it"),
            (
                group.count > 0 && testnet.hash_rate_of(group).is_some_and(|rate| rate < LEAST_HASH_RATE),
                "hashRate",
                "each miner needs at least 0.1%: raise it, or lower the `hashRate` of other groups",
            ),
            (
                role != Role::Miner && matches!(attack, Some(Attack::Selfish | Attack::Majority)),
                "byzantine",
                "only a miner can withhold its branch: write `role: miner`",
            ),
            (
                is_mined
                    && matches!(
                        attack,
                        Some(Attack::Equivocate | Attack::Withhold | Attack::Flood | Attack::Lie)
                    ),
                "byzantine",
                "this attack needs validators: for `pow` write `selfish` or `majority`",
            ),
        ];
        for (_, field, why) in rules.into_iter().filter(|(is_broken, ..)| *is_broken) {
            report.problem(&format!("spec.nodes[{n}].{field}"), why);
        }
    }
    if testnet.named_hash_rate().0 > Share::ALL.as_millionths().into() {
        report.problem(
            "spec.nodes",
            "the miners have more than 100% together: `hashRate` applies to each node of a group",
        );
    }
}
