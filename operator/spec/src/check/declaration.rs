//! Checks a declared chain. Its templates and expressions are checked elsewhere, because that needs the
//! template language.

use std::time::Duration;

use super::{experiment::bounded, label, software, testnet::between};
use crate::batch::{MAX_SIZE, MIN_SIZE};
use crate::declaration::{Declaration, FinalityRule};
use crate::report::Report;

const MAX_DEPTH: u32 = 200;
const GRACE_PERIODS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_mins(10));

pub(crate) fn check(report: &mut Report, chain: &Declaration) {
    if chain.name == "netsplit" {
        report.problem("metadata.name", "`netsplit` is the built-in chain: choose another name");
    } else if !chain.name.is_empty() {
        label(report, "metadata.name", &chain.name);
    }
    super::ports::check(report, chain);
    super::parameters::declared(report, chain);
    software::identifiers(report, "spec.keys", chain.keys.keys());
    software::identifiers(report, "spec.env", chain.env.keys());
    software::files(report, "spec.files", &chain.files);
    super::secrets::of_chain(report, chain);
    if let Some(join) = &chain.join {
        software::identifiers(report, "spec.join.values", join.values.keys());
        software::identifiers(report, "spec.join.env", join.env.keys());
        software::files(report, "spec.join.files", &join.files);
        if !join.args.is_empty() && super::shell::drops_arguments(&chain.command) {
            report.problem("spec.join.args", super::shell::ARGS_DROPPED);
        }
    }
    software::identifiers(report, "spec.background", chain.background.keys());
    crate::background::check_chain(report, chain);
    software::identifiers(report, "spec.checks", chain.checks.keys());
    crate::chain_checks::check_chain(report, chain);
    crate::vary::check_chain(report, chain);
    super::sidecars::of_chain(report, chain);
    bounded(report, "spec.gracePeriod", chain.grace_period, GRACE_PERIODS);
    if let FinalityRule::Depth(depth) | FinalityRule::Scaled { depth, .. } = chain.finality {
        between(report, "spec.finality.depth", depth.into(), 1, MAX_DEPTH.into());
    }
    if let Some(blocks) = &chain.finality_blocks {
        if let Err(why) = blocks.evaluate(&crate::condition::Facts::sample(chain)) {
            report.problem("spec.finalityBlocks", why);
        }
        if !matches!(chain.finality, FinalityRule::Told(_)) && report.was_read("spec.finality") {
            report.problem("spec.finalityBlocks", "applies only if `finality` is an expression: remove it");
        }
    }
    if let Some(batch) = &chain.block.batch {
        between(report, "spec.block.batch.size", batch.size.into(), MIN_SIZE.into(), MAX_SIZE.into());
    }
    if let Some(user) = chain.user {
        between(report, "spec.user", user.into(), 0, i32::MAX as u64);
    }
    crate::transfers::check(report, chain);
    if let Some(unsupported) = &chain.unsupported {
        unsupported.check(report);
    }
    if chain.send_is_final && chain.loses_recent_blocks {
        let message = "would excuse the loss of transactions that `sendIsFinal` promises to keep: remove one of the two";
        report.problem("spec.losesRecentBlocks", message);
    }
    if let Some(blocks) = chain.max_lost_blocks {
        between(report, "spec.maxLostBlocks", blocks.into(), 1, i32::MAX as u64);
    }
    let skips_blocks = chain.join.as_ref().is_some_and(|join| join.skips_blocks);
    let companions = [
        ("join.skipsBlocks", skips_blocks, "lowestHeight", chain.lowest_height.is_some()),
        ("hasBlock", chain.has_block.is_some(), "lowestHeight", chain.lowest_height.is_some()),
        ("block.batch", chain.block.batch.is_some(), "block.get", chain.block.get.is_some()),
        ("maxLostBlocks", chain.max_lost_blocks.is_some(), "losesRecentBlocks", chain.loses_recent_blocks),
        ("send", chain.send.is_some(), "block.transactions", chain.block.transactions.is_some()),
        ("sendIsFinal", chain.send_is_final, "send", chain.send.is_some()),
        ("senders", chain.senders.is_some(), "send", chain.send.is_some() || chain.transfers.is_some()),
        ("votingPower", chain.voting_power.is_some(), "quorum", chain.quorum.is_some()),
        ("reconnect", chain.reconnect.is_some(), "connect", chain.connect.is_some()),
        ("staked", chain.staked, "quorum", chain.quorum.is_some()),
        ("expectedIdentity", chain.expected_identity.is_some(), "identity", chain.identity.is_some()),
    ];
    for (field, is_given, needed, has_it) in companions {
        if is_given && !has_it && report.was_read(&format!("spec.{needed}")) {
            report.problem(&format!("spec.{field}"), format!("needs `{needed}`, too"));
        }
    }
}

/// Checks a finality depth that grows with the number of validators.
pub(super) fn scaled_depth(report: &mut Report, testnet: &crate::Testnet) {
    let is_scaled =
        testnet.declared().is_some_and(|chain| matches!(chain.finality, FinalityRule::Scaled { .. }));
    if is_scaled && testnet.capabilities().depth > MAX_DEPTH {
        let why = format!(
            "the Chain's `finality.perValidator` gives a depth above {MAX_DEPTH}: use fewer validators"
        );
        report.problem("spec.nodes", why);
    }
}
