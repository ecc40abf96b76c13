//! `stall`: finality stops within a time limit after a fault's start, and stays stopped until the heal.

use std::{collections::BTreeMap, time::Duration};

use netsplit_spec::units::format_duration;
use serde::{Deserialize, Serialize};

use super::ruling::Ruling;
use crate::{
    Effect,
    experiment::{
        FaultState, Observed, Problem, Reason,
        limits::{
            FREE_BLOCKS, IN_FLIGHT_HEIGHTS, MUTE_MS, REPORT_GRACE_MS, STOPPED_BLOCKS, STOPPED_MS,
            UNWATCHED_MS,
        },
        log::seconds,
        record::{
            faults::{
                history::Condition,
                slowdown::{Slowdown, WRITES_IN_A_ROW},
            },
            nodes::{
                NodeState,
                block_time::{Doubt, Fresh, OldBlocks},
            },
            view::Record,
        },
        rules::evidence::Need,
        span::Span,
    },
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stall {
    within_ms: u64,
    pub fault: usize,
    /// The first new block after the limit.
    offence: Option<Offence>,
    /// The time of the last block before the stall.
    last_ms: Option<u64>,
    seen: Option<Seen>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    /// The blocks that were final on some node by the limit. A node that fetches one of them later adds nothing. A
    /// doubtful block may or may not be from the time of the stall.
    allowed: OldBlocks,
    /// The highest block after the limit.
    highest: Option<Offence>,
    /// An honest node that is running but does not answer. Once that has lasted for [`MUTE_MS`], this entry
    /// stays.
    mute: Option<Mute>,
    /// The nodes that ran unread after the limit. A node is removed once it has been read again for a while.
    unread: BTreeMap<usize, Unread>,
    /// The highest block that was final on some node by the limit, or by the fault's proof if that came
    /// later.
    proven_height: u64,
    /// How long the chain had been without a block and without a fault when this one began.
    silent_before_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mute {
    node: usize,
    during: Span,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Unread {
    until_ms: u64,
    /// Whether another fault has suspended the node since. If not, its next answer shows its blocks with
    /// their lag.
    was_suspended: bool,
}

impl Seen {
    /// Returns a cause other than the fault that may explain the silence. Silence proves a stall only on
    /// nodes that run and report, and only if other faults have left the chain `free_ms` to make a block.
    fn other_cause(&self, record: &Record<'_>, fault: Span, stalled: Span, free_ms: u64) -> Option<Problem> {
        let needed_ms = FREE_BLOCKS * record.block_time_ms;
        if free_ms < needed_ms {
            let problem = if free_ms < stalled.lasts_ms() {
                let text = "faults suspended every node, or other faults had already left no quorum, so the silence \
                            proves no stall: choose the fault with `after`, or move the faults apart";
                Problem::new(Reason::AllNodesHeld, text)
            } else {
                let (left, needed) = (seconds(free_ms), seconds(needed_ms));
                let text = format!(
                    "the fault ended {left} after the limit, so the silence proves no stall: it must last at least \
                     {needed} longer than `within`"
                );
                Problem::new(Reason::FaultTooShort, text)
            };
            return Some(with_operator_gap(record, fault, problem));
        }
        let exited = || {
            let is_before_heal = |at_ms: u64| (record.zero_ms..=fault.to_ms).contains(&at_ms);
            let node = record.nodes.list.iter().find(|node| node.exited_at_ms.is_some_and(is_before_heal))?;
            Some(
                Problem::new(
                    Reason::NodeExited,
                    format!("{} exited, which may have stopped the chain", node.name),
                )
                .on_nodes([&node.name]),
            )
        };
        let hung = || {
            let Mute { node, during } = self.hung()?;
            let name = record.nodes.name(node);
            // A node does not answer while it waits for a write, on any host.
            if let Some(disk) = slowest_disk(record, node, during) {
                let text = format!(
                    "{name} did not answer while `{}` slowed down its disk, so the silence proves no stall: use a shorter `delay`, \
                     and if that does not help, look for a hang in the node's log",
                    disk.plan.id
                );
                return Some(Problem::new(Reason::NodeNotWatched, text).on_nodes([name]));
            }
            let text = format!("{name} did not answer, which may have stopped the chain");
            Some(
                Problem::new(Reason::NodeNotWatched, text)
                    .on_nodes([name])
                    .with_excuse(record.invalidating_cause(during)),
            )
        };
        let hidden = || {
            let name = record.nodes.name(*self.unread.iter().find(|(_, unread)| unread.was_suspended)?.0);
            let text = format!(
                "{name} did not answer, or may have been catching up, because of another fault, so it may have finalized \
                 blocks unseen: leave more time between the two faults"
            );
            Some(Problem::new(Reason::NodeNotWatched, text).on_nodes([name]))
        };
        record.other_fault(fault).or_else(exited).or_else(hung).or_else(hidden)
    }

    /// Tracks the nodes that may be finalizing blocks unseen. A node shows such blocks only when it answers
    /// again, and after the heal they look like new ones.
    fn see_hidden(&mut self, record: &Record<'_>, fault: &FaultState) {
        for (index, node) in record.honest().filter(|(index, _)| !own_nodes(fault).contains(index)) {
            if node.runs_unread(record.now_ms) {
                self.unread.entry(index).or_default().until_ms = record.now_ms;
            }
            // The silence of an API that may be behind proves as little as its blocks.
            if node.unseen.is_catching_up(record.now_ms) {
                self.unread.insert(index, Unread { until_ms: record.now_ms, was_suspended: true });
            }
        }
        self.unread.retain(|index, unread| {
            let node = &record.nodes.list[*index];
            unread.was_suspended |= record.is_suspended(*index);
            node.polls.may_show_block_of(unread.until_ms + REPORT_GRACE_MS)
                || node.unseen.is_replaying(record.now_ms)
        });
    }

    fn hung(&self) -> Option<Mute> {
        self.mute.filter(|mute| mute.during.lasts_ms() >= MUTE_MS)
    }

    /// Tracks a node that does not answer. The stream cannot show this, because it stays connected while a
    /// node hangs.
    fn see_mute(&mut self, record: &Record<'_>, observed: &Observed) {
        let is_mute = |name: &str| observed.nodes.iter().any(|seen| seen.is_mute && seen.name == name);
        let mut running =
            record.honest().filter(|(index, node)| node.is_watched() && !record.is_suspended(*index));
        let mute = running.find(|(_, node)| is_mute(&node.name)).map(|(node, _)| {
            let from_ms = self.mute.filter(|mute| mute.node == node).map(|mute| mute.during.from_ms);
            Mute { node, during: Span::new(from_ms.unwrap_or(record.now_ms), record.now_ms) }
        });
        self.mute = self.hung().or(mute);
    }
}

/// A block after the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Offence {
    node: usize,
    height: u64,
    at_ms: u64,
}

pub(super) fn text(within: Duration, fault: &str) -> String {
    format!("stall within {} of `{fault}`", format_duration(within))
}

/// Returns the nodes that the fault suspends.
fn own_nodes(fault: &FaultState) -> &[usize] {
    fault.plan.effect.process().map_or(&[], |process| &process.nodes)
}

/// Returns the time from the last block, or from the end of the last other fault, until this fault was
/// requested.
fn silent_without_cause_ms(record: &Record<'_>, fault: usize) -> u64 {
    let others = record.faults.iter().enumerate().filter(|(other, _)| *other != fault);
    // A fault that only slows the chain down, and that lasts, would also explain the silence that follows.
    let is_over_or_blocks = |other: &FaultState| {
        other.healed_at_ms.is_some() || matches!(other.plan.effect, Effect::Cut(_) | Effect::Process(_))
    };
    let others = others.filter(|(_, other)| is_over_or_blocks(other));
    let ends = others.filter_map(|(_, other)| Some(other.span(record.now_ms)?.to_ms));
    let since_ms = ends.chain(record.nodes.advanced_at_ms()).fold(record.running_ms, u64::max);
    record.faults[fault].requested_at_ms.unwrap_or(record.now_ms).saturating_sub(since_ms)
}

/// Returns the disk fault with the longest delay on this node at that time, unless all delays together are
/// too short to explain a silence.
fn slowest_disk<'a>(record: &'a Record<'_>, node: usize, during: Span) -> Option<&'a FaultState> {
    let delay_ms = |fault: &&FaultState| match &fault.plan.effect {
        Effect::Disk(disk) if disk.nodes.contains(&node) => u64::from(disk.delay_ms),
        _ => 0,
    };
    let in_force = |fault: &&FaultState| fault.span(record.now_ms).is_some_and(|span| span.overlaps(during));
    let faults = record.faults.iter().filter(in_force);
    let total_ms: u64 = faults.clone().map(|fault| delay_ms(&fault)).sum();
    faults.max_by_key(delay_ms).filter(|_| total_ms * WRITES_IN_A_ROW >= MUTE_MS)
}

/// Returns whether a poll may still show a block from before the heal, which can take seconds. Only a node's
/// first block after the heal shows that no earlier one is on its way.
fn may_poll_earlier_block(record: &Record<'_>, heal_ms: u64) -> bool {
    let is_silent = |(index, node): (usize, &NodeState)| {
        node.is_watched() && !record.is_suspended(index) && node.last_final_at_ms < Some(heal_ms)
    };
    record.nodes.are_polled && record.honest().any(is_silent)
}

/// Adds to `doubt` a gap without an operator, if there was one during `span`. In such a gap, blocks and the
/// ends of other faults are seen late.
fn with_operator_gap(record: &Record<'_>, span: Span, doubt: Problem) -> Problem {
    doubt.with_excuse(record.gaps.of_run(span).map(|gap| record.not_driven(gap)))
}

impl Stall {
    pub fn new(within: Duration, fault: usize) -> Self {
        Self { within_ms: within.as_millis() as u64, fault, offence: None, last_ms: None, seen: None }
    }

    pub fn forget_above(&mut self, height: u64, record: &Record<'_>) {
        if let Some(seen) = self.seen.as_mut().filter(|_| record.faults[self.fault].is_active()) {
            seen.allowed.height = seen.allowed.height.min(height);
            seen.proven_height = seen.proven_height.min(height);
        }
    }

    pub fn see(&mut self, record: &Record<'_>, observed: &Observed, fresh: &[Fresh]) {
        let fault = &record.faults[self.fault];
        let is_first_step = self.seen.is_none() && self.offence.is_none();
        let seen = self.seen.get_or_insert_default();
        let Some(applied_ms) = fault.applied_at_ms else {
            seen.allowed.height = record.nodes.height;
            seen.silent_before_ms = silent_without_cause_ms(record, self.fault);
            return;
        };
        let limit_ms = applied_ms.saturating_add(self.within_ms);
        let heal_ms = fault.heals_from_ms().unwrap_or(u64::MAX);
        // A fault that begins with the end of the baseline is in force at the first step that is seen here.
        if is_first_step {
            let late = fresh.iter().filter(|block| block.time.latest_ms() > limit_ms);
            seen.allowed.height =
                late.map(|block| block.height.saturating_sub(1)).fold(record.nodes.height, u64::min);
        }
        for block in fresh.iter().filter(|block| block.time.latest_ms() <= limit_ms) {
            if block.height >= seen.allowed.height && block.time.latest_ms() >= applied_ms {
                self.last_ms = self.last_ms.max(Some(block.time.latest_ms()));
            }
            seen.allowed.height = seen.allowed.height.max(block.height);
        }
        let proven_ms = fault.proven_at_ms().map_or(u64::MAX, |proven_ms| proven_ms.max(limit_ms));
        let before_proof = fresh.iter().filter(|block| block.time.read.from_ms <= proven_ms);
        seen.proven_height = before_proof.map(|block| block.height).fold(seen.proven_height, u64::max);
        let is_new = |offence: &Offence| offence.height > seen.allowed.height;
        self.offence = self.offence.filter(is_new).or(seen.highest.filter(is_new));
        // Without an operator, the fault stays in force after its time. A block from then casts doubt on the
        // stall.
        let was_unattended =
            |at_ms: &u64| *at_ms > heal_ms && record.gaps.of_run(Span::new(heal_ms, *at_ms)).is_some();
        let end_ms = fault.confirmed_at_ms.filter(was_unattended).unwrap_or(heal_ms);
        for &Fresh { node, height, time } in fresh {
            if time.latest_ms() <= limit_ms || time.read.from_ms >= end_ms {
                continue;
            }
            let offence = Offence { node, height, at_ms: time.latest_ms() };
            let is_after_heal = offence.at_ms >= heal_ms;
            let doubt = time.may_be_before(if is_after_heal { heal_ms } else { limit_ms + 1 });
            let may_be_old = is_after_heal || record.nodes.list[node].unseen.is_catching_up(offence.at_ms);
            if let Some(why) = doubt.or(may_be_old.then_some(Doubt::Unwatched(node))) {
                seen.allowed.doubt(height, why);
            } else if height > seen.allowed.highest() {
                self.offence = self.offence.into_iter().chain([offence]).min_by_key(|one| one.at_ms);
                seen.highest = seen.highest.into_iter().chain([offence]).max_by_key(|one| one.height);
            }
        }
        if fault.is_active() {
            seen.see_mute(record, observed);
        }
        if (limit_ms..heal_ms).contains(&record.now_ms) {
            seen.see_hidden(record, fault);
        }
    }

    /// Returns the highest block if the chain made more blocks under the proven fault than a slow host can
    /// have delayed.
    fn kept_finalizing(&self, fault: &FaultState) -> Option<Offence> {
        let seen = self.seen.as_ref()?;
        let from_ms = fault.proven_at_ms()?.max(fault.applied_at_ms?.saturating_add(self.within_ms));
        let highest_in_flight = seen.proven_height.max(seen.allowed.height) + IN_FLIGHT_HEIGHTS;
        seen.highest
            .filter(|highest| highest.height > highest_in_flight && highest.at_ms > from_ms + REPORT_GRACE_MS)
    }

    /// Returns a problem if the chain could have been silent for as long without this fault, so that the
    /// silence proves nothing. `silent_ms` is the part of `silence` that counts.
    fn too_short(&self, record: &Record<'_>, silence: Span, silent_ms: u64) -> Option<Problem> {
        let usual_ms = record.usual_pause_ms();
        // Pauses vary a little, and so do their measurements.
        let needed_ms = usual_ms + record.block_time_ms / 2;
        if silent_ms > needed_ms {
            let slowdown = Slowdown::during(record, self.fault, silence)?;
            return (silent_ms <= needed_ms + slowdown.explains_ms).then(|| {
                let text = format!(
                    "a silence of {} proves no stall, because `{}` slowed down the chain at the same time: make that \
                     fault milder, or end it much earlier than `{}`",
                    seconds(silent_ms),
                    slowdown.fault.plan.id,
                    record.faults[self.fault].plan.id
                );
                Problem::new(Reason::FaultTooShort, text)
            });
        }
        let text = format!(
            "a silence of {} proves no stall, because the chain usually pauses for {} between two steps of finality: \
                 `{}` must last longer than {}",
            seconds(silent_ms),
            seconds(usual_ms),
            record.faults[self.fault].plan.id,
            seconds(self.within_ms + needed_ms)
        );
        Some(Problem::new(Reason::FaultTooShort, text))
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let fault = &record.faults[self.fault];
        let applied_ms = fault.applied_at_ms?;
        let unwatched = record.unwatched();
        // The wait counts from the request of the heal, not from its planned time, because an operator that
        // was absent in between has read no report yet.
        let has_waited = |wait_ms| {
            fault.heal_requested_at_ms.is_some_and(|at_ms| record.now_ms >= at_ms.saturating_add(wait_ms))
        };
        let is_given_up = has_waited(UNWATCHED_MS);
        // This is the time of the heal, once the blocks from before it have had time to arrive.
        let reported_ms = fault.heals_from_ms().filter(|_| has_waited(REPORT_GRACE_MS));
        // A node whose stream is disconnected may have had the block in time.
        if let Some(offence) = self.offence.filter(|_| unwatched.is_none() || is_given_up) {
            let miss = |Offence { node, height, at_ms }| {
                let after = seconds(at_ms.saturating_sub(applied_ms));
                let node = record.nodes.name(node);
                let text = format!("{node} still finalized height {height} {after} after the fault's start");
                Problem::new(Reason::NotStalled, text).on_nodes([node])
            };
            let window = Span::new(applied_ms, offence.at_ms);
            let measured_ms = Some(window.lasts_ms());
            // A slow host delays a few blocks. Only the end of the fault shows whether more of them follow.
            if record.invalidating_cause(window).is_some_and(|excuse| excuse.reason == Reason::HostOverloaded)
            {
                if let Some(later) = self.kept_finalizing(fault) {
                    return Some(Ruling::failed(miss(later)).measured(measured_ms));
                }
                reported_ms?;
            }
            let ruling = Ruling::failed_unless(record.invalidating_cause(window), miss(offence));
            return Some(ruling.measured(measured_ms).missed_at(window.to_ms));
        }
        let heal_ms = reported_ms?;
        let seen = self.seen.as_ref()?;
        let stalled = Span::new(applied_ms + self.within_ms, heal_ms);
        let others: Vec<usize> =
            record.honest().map(|(node, _)| node).filter(|node| !own_nodes(fault).contains(node)).collect();
        let free_ms = record.history.time_without(&others, Condition::BlockedWithout(self.fault), stalled);
        if let Some(doubt) = seen.other_cause(record, Span::new(applied_ms, heal_ms), stalled, free_ms) {
            return Some(Ruling::invalid_because(doubt));
        }
        let had_stopped = seen.silent_before_ms > STOPPED_MS.max(record.silence_ms(STOPPED_BLOCKS));
        if had_stopped && self.last_ms.is_none() {
            let silent = seconds(seen.silent_before_ms);
            let text =
                format!("the chain had stopped {silent} before the fault: the silence proves no stall");
            let requested_ms = fault.requested_at_ms.unwrap_or(applied_ms);
            let silence = Span::new(requested_ms.saturating_sub(seen.silent_before_ms), requested_ms);
            return Some(Ruling::invalid_because(with_operator_gap(
                record,
                silence,
                Problem::new(Reason::NoProgressInBaseline, text),
            )));
        }
        let evidence = match record.evidence(&[Need::Proof(self.fault), Need::Streams]) {
            // A stream that was just connected again may still deliver blocks.
            Ok(_) if record.has_backlog_before(heal_ms) && !is_given_up => return None,
            Ok(_) if may_poll_earlier_block(record, heal_ms) && !is_given_up => return None,
            Ok(evidence) => evidence,
            Err(missing) => return is_given_up.then(|| Ruling::invalid_because(missing)),
        };
        if let Some(block) = seen.allowed.doubtful() {
            return Some(Ruling::invalid_because(
                block.problem(record, "it may be from the time of the stall"),
            ));
        }
        let stopped_ms = self.last_ms.map_or(0, |last| last.saturating_sub(applied_ms));
        let silence = Span::new(self.last_ms.unwrap_or(applied_ms), heal_ms);
        let silent_ms = silence.lasts_ms();
        // If other faults blocked the chain for a part of the time, only the rest shows what this one did.
        let was_blocked = free_ms < stalled.lasts_ms();
        if let Some(doubt) = self.too_short(record, silence, if was_blocked { free_ms } else { silent_ms }) {
            return Some(Ruling::invalid_because(with_operator_gap(
                record,
                Span::new(applied_ms, heal_ms),
                doubt,
            )));
        }
        let silent = seconds(silent_ms);
        let detail = if self.last_ms.is_some() {
            format!(
                "the last block was finalized {} after the fault's start, then none for {silent}",
                seconds(stopped_ms)
            )
        } else {
            format!("no block was finalized for {silent} from the fault's start on")
        };
        Some(Ruling::passed(evidence, detail, Some(stopped_ms)))
    }
}
