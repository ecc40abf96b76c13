//! `stall`: finality stops `within` a fault's start, and stays stopped until its heal.

use std::time::Duration;

use netsplit_spec::units::format_duration;
use serde::{Deserialize, Serialize};

use super::ruling::Ruling;
use crate::experiment::{
    Reason,
    evidence::Need,
    faults::FaultState,
    limits::{IN_FLIGHT_HEIGHTS, REPORT_GRACE_MS, UNWATCHED_MS},
    log::seconds,
    nodes::Fresh,
    record::Record,
    span::Span,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stall {
    within_ms: u64,
    fault: usize,
    /// The first new block after the limit.
    offence: Option<Offence>,
    /// The last block before the stall.
    last_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    seen: Option<Seen>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    /// The highest block that was final on some node by the limit. A node that fetches it later adds nothing.
    allowed_height: u64,
    /// The highest block after the limit.
    highest: Option<Offence>,
    /// The highest block that may be from the time of the stall, but has no known time; and its node.
    untimed: Option<(u64, usize)>,
    /// For some time after the limit an honest node ran that other faults did not keep from making progress.
    could_go_on: bool,
    /// The highest block that was final on some node before both the limit and the fault's proof had come.
    #[serde(default)]
    proven_height: u64,
}

/// A block after the limit. It is stored as a list of its fields, as earlier releases read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(usize, u64, u64)", into = "(usize, u64, u64)")]
struct Offence {
    node: usize,
    height: u64,
    at_ms: u64,
}

impl From<(usize, u64, u64)> for Offence {
    fn from((node, height, at_ms): (usize, u64, u64)) -> Self {
        Self { node, height, at_ms }
    }
}

impl From<Offence> for (usize, u64, u64) {
    fn from(Offence { node, height, at_ms }: Offence) -> Self {
        (node, height, at_ms)
    }
}

pub(super) fn text(within: Duration, fault: &str) -> String {
    format!("stall within {} of `{fault}`", format_duration(within))
}

impl Stall {
    pub fn new(within: Duration, fault: usize) -> Self {
        Self { within_ms: within.as_millis() as u64, fault, offence: None, last_ms: None, seen: None }
    }

    pub fn see(&mut self, record: &Record<'_>, fresh: &[Fresh]) {
        let fault = &record.faults[self.fault];
        let seen = self.seen.get_or_insert_default();
        let Some(applied_ms) = fault.applied_at_ms else {
            seen.allowed_height = record.nodes.height;
            return;
        };
        let limit_ms = applied_ms.saturating_add(self.within_ms);
        let heal_ms = fault.heal_requested_at_ms.unwrap_or(u64::MAX);
        for block in fresh.iter().filter(|block| block.at_ms <= limit_ms) {
            if block.height >= seen.allowed_height && block.at_ms >= applied_ms {
                self.last_ms = self.last_ms.max(Some(block.at_ms));
            }
            seen.allowed_height = seen.allowed_height.max(block.height);
        }
        let proven_ms = fault.proven_at_ms().map_or(u64::MAX, |proven_ms| proven_ms.max(limit_ms));
        let before_proof = fresh.iter().filter(|block| block.earliest_ms <= proven_ms);
        seen.proven_height = before_proof.map(|block| block.height).fold(seen.proven_height, u64::max);
        let is_new = |offence: &Offence| offence.height > seen.allowed_height;
        self.offence = self.offence.filter(is_new).or(seen.highest.filter(is_new));
        for block in fresh.iter().filter(|block| block.at_ms > limit_ms && block.earliest_ms < heal_ms) {
            let offence = Offence { node: block.node, height: block.height, at_ms: block.at_ms };
            if block.earliest_ms <= limit_ms || block.at_ms >= heal_ms {
                seen.untimed = seen.untimed.max(Some((block.height, block.node)));
            } else if block.height > seen.allowed_height {
                self.offence = self.offence.into_iter().chain([offence]).min_by_key(|one| one.at_ms);
                seen.highest = seen.highest.into_iter().chain([offence]).max_by_key(|one| one.height);
            }
        }
        if !seen.could_go_on && record.now_ms > limit_ms && fault.has_effect() {
            let excused = record.excused(self.fault);
            seen.could_go_on = record.honest().any(|(node, _)| !excused[node] && !fault.holds(node));
        }
    }

    /// The chain made more blocks under the proven fault than a slow host can have held back.
    fn went_on(&self, fault: &FaultState) -> Option<Offence> {
        let seen = self.seen.as_ref()?;
        let from_ms = fault.proven_at_ms()?.max(fault.applied_at_ms?.saturating_add(self.within_ms));
        let held_back = seen.proven_height.max(seen.allowed_height) + IN_FLIGHT_HEIGHTS;
        seen.highest.filter(|highest| highest.height > held_back && highest.at_ms > from_ms + REPORT_GRACE_MS)
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let fault = &record.faults[self.fault];
        let applied_ms = fault.applied_at_ms?;
        let unwatched = record.unwatched();
        let heal_ms = fault.heal_requested_at_ms;
        let is_given_up =
            heal_ms.is_some_and(|heal_ms| record.now_ms >= heal_ms.saturating_add(UNWATCHED_MS));
        // The heal, once the blocks from before it have had their time to arrive.
        let reported_ms = heal_ms.filter(|heal_ms| record.now_ms >= heal_ms.saturating_add(REPORT_GRACE_MS));
        // A node whose stream is disconnected may have had the block in time.
        if let Some(offence) = self.offence.filter(|_| unwatched.is_none() || is_given_up) {
            let detail = |Offence { node, height, at_ms }| {
                let after = seconds(at_ms.saturating_sub(applied_ms));
                let node = record.nodes.name(node);
                format!("{node} still finalized height {height} {after} after the fault's start")
            };
            let window = Span::new(applied_ms, offence.at_ms);
            let measured_ms = Some(window.lasts_ms());
            // A slow host delays a few blocks. Whether more follow shows by the end of the fault.
            if record.excuse(window).is_some_and(|excuse| excuse.reason == Reason::HostOverloaded) {
                if let Some(later) = self.went_on(fault) {
                    return Some(Ruling::broken(Reason::NotStalled, detail(later)).measured(measured_ms));
                }
                reported_ms?;
            }
            return Some(Ruling::missed(record, window, Reason::NotStalled, detail(offence), measured_ms));
        }
        let heal_ms = reported_ms?;
        let seen = self.seen.as_ref()?;
        // Silence proves a stall only on nodes that run and report, and only if the fault is its one cause.
        if !seen.could_go_on {
            let detail = "faults held every node, or others left no quorum: the silence proves no stall";
            return Some(Ruling::invalid(Reason::AllNodesHeld, detail));
        }
        if let Some(other) = record.other_fault(Span::new(applied_ms, heal_ms)) {
            return Some(Ruling::lacks(other));
        }
        let has_exited = |at_ms: u64| (record.zero_ms..=heal_ms).contains(&at_ms);
        if let Some(node) = record.nodes.list.iter().find(|node| node.exited_at_ms.is_some_and(has_exited)) {
            let detail = format!("{} exited, which may have stopped the chain", node.name);
            return Some(Ruling::invalid(Reason::NodeExited, detail));
        }
        let evidence = match record.evidence(&[Need::Proof(self.fault), Need::Streams]) {
            // A stream that was just connected again may still deliver blocks.
            Ok(_) if record.has_backlog_before(heal_ms) && !is_given_up => return None,
            Ok(evidence) => evidence,
            Err(lack) => return is_given_up.then(|| Ruling::lacks(lack)),
        };
        if let Some((_, node)) = seen.untimed.filter(|(height, _)| *height > seen.allowed_height) {
            return Some(Ruling::lacks(record.untimed(node)));
        }
        let stopped_ms = self.last_ms.map_or(0, |last| last.saturating_sub(applied_ms));
        let silent_ms = heal_ms.saturating_sub(self.last_ms.unwrap_or(applied_ms));
        let detail = format!(
            "the last block was finalized {} after the fault's start, then none for {}",
            seconds(stopped_ms),
            seconds(silent_ms)
        );
        Some(Ruling::passed(evidence, detail, Some(stopped_ms)))
    }
}
