//! The observed state of the nodes, and their new blocks.

mod fresh;

use serde::{Deserialize, Serialize};

pub(crate) use self::fresh::Fresh;
use super::agreement::Agreement;
use super::exits::{self, ExitCause, ExitLog, ExitObserved, ProcessExit};
use super::gaps::{Gap, Gaps};
use super::limits::{GAP_MS, REPORT_GRACE_MS};
use super::log::Log;
use super::observed::{ConductObserved, NodeObserved, Observed};
use super::polls::Polls;
use super::read_lag::ReadLags;
use super::span::Span;
use super::unseen::Unseen;
use super::validity::Validity;
use super::verdict::TimelineKind;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Nodes {
    pub list: Vec<NodeState>,
    /// See [`netsplit_spec::ValidExperiment::chains`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chains: Vec<String>,
    /// The highest final height on any node.
    pub height: u64,
    /// The time at which a node first had that height.
    pub advanced_at_ms: Option<u64>,
    /// The exits up to this time are shown, but do not count.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub exits_forgotten_at_ms: u64,
    /// The earliest possible value of `advanced_at_ms`, if the time of the highest block is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advanced_earliest_ms: Option<u64>,
    /// How late the highest block may have been read.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub advanced_lag_ms: u64,
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub exits: ExitLog,
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub read_lags: ReadLags,
    /// Whether blocks are found by polls, which may show them long after they have become final.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub are_polled: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "each is an answer by itself")]
pub(crate) struct NodeState {
    pub name: String,
    pub up: bool,
    pub following: bool,
    /// Whether it made blocks faster than its stream delivered them, the last time that it was not
    /// `following`.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub outran_stream: bool,
    restarts: Option<u32>,
    /// Its restart count when a fault last kept it down. This is reset once it runs and that fault is over.
    #[serde(rename = "restarts_when_held", default, skip_serializing_if = "Option::is_none")]
    restarts_when_kept_down: Option<u32>,
    /// Whether a fault has killed the node, and it has not been seen running without a fault since.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub is_still_killed: bool,
    /// Whether the node has been seen running. From then on, its absence counts as an exit.
    was_up: bool,
    /// When its last exit was observed.
    pub exited_at_ms: Option<u64>,
    /// When it was last seen down or restarted, or a fault kept it down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interrupted_at_ms: Option<u64>,
    /// The time since which it has been down in such a way that only a user would start it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stays_down_since_ms: Option<u64>,
    /// The highest height that it has reported.
    pub height: u64,
    /// The node has reported every height from this one up to `height`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    since_height: Option<u64>,
    pub last_final_at_ms: Option<u64>,
    /// How often a Byzantine node has attacked. Nothing else is believed or expected of such a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attack_acts: Option<u64>,
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub is_light: bool,
    /// The node's voting power, on a chain whose validators are elected.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub power: u64,
    /// What has ended its process, or is about to. This is reset once a new process runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ended: Option<Ended>,
    /// The node's first exit without a fault during the run, if the backend has confirmed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit: Option<Exit>,
    /// The id of the newest exit of one of its processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_exit_id: Option<u64>,
    /// Whether the backend has not known the node's exits at any time since the run began.
    #[serde(default, skip_serializing_if = "super::is_default")]
    awaits_earlier_exits: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restarts_by_hand: Option<u32>,
    /// The time since which the node has been running without its blocks being observed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unwatched_since_ms: Option<u64>,
    /// A report that arrives by the end of this span may be of a block from as early as the span's start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog: Option<Span>,
    #[serde(flatten)]
    pub polls: Polls,
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub unseen: Unseen,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Ended {
    /// A fault or a user has asked the process to exit. A paused node exits only when it is resumed.
    Asked,
    /// The process was asked to exit, and was seen to do so.
    AsAsked,
    ByItself,
}

/// An exit that no fault excuses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exit {
    pub at_ms: u64,
    /// The exit status as the backend reports it, such as `killed (9)`.
    pub how: String,
    /// Whether the node crashed during a shutdown that a fault had requested.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub is_in_shutdown: bool,
    /// The process that has caused it, if the backend has recorded that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<ProcessExit>,
}

impl Exit {
    fn new(at_ms: u64, how: String) -> Self {
        Self { at_ms, how, is_in_shutdown: false, process: None }
    }

    /// Fills in `process` from the recorded exits, which may arrive before or after the node's status.
    fn find_process(&mut self, recorded: &[ExitObserved]) {
        let explains = |exit: &&ProcessExit| {
            let fits = if self.is_in_shutdown { exit.crashed } else { exit.cause == ExitCause::ByItself };
            fits && self.how.starts_with(&exit.status)
        };
        if self.process.is_none() {
            self.process = recorded.iter().map(|one| &one.exit).find(explains).cloned();
        }
    }
}

/// What the run's own faults do to a node.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "several faults may hold a node in different ways")]
pub(crate) struct Suspension {
    pub is_suspended: bool,
    /// Whether a fault keeps the node down, so that it has no process.
    pub is_ended: bool,
    /// Whether the faults end the node only by signals, so that they explain no exit that came before a signal.
    pub is_signalled: bool,
    /// The value of `is_ended` after this step, whose observations may have shown that the fault is over.
    pub stays_ended: bool,
    /// Whether the node cannot make blocks, although the fault does not keep the whole node down.
    pub is_frozen: bool,
    /// Whether only sidecars are killed or paused, so that the node may still make progress.
    pub is_partial: bool,
    /// Whether one of the node's processes is kept down. Like a restart, that may set its height back.
    pub is_partly_ended: bool,
}

/// The trackers to which the nodes' reports are added.
pub(crate) struct Trackers<'a> {
    pub agreement: &'a mut Agreement,
    pub validity: Option<&'a mut Validity>,
    pub gaps: &'a mut Gaps,
}

impl Nodes {
    pub fn new(names: &[String]) -> Self {
        let list =
            names.iter().map(|name| NodeState { name: name.clone(), ..NodeState::default() }).collect();
        Self { list, ..Self::default() }
    }

    /// Returns the earliest time at which the highest block can have become final.
    pub fn advanced_earliest_ms(&self) -> Option<u64> {
        self.advanced_earliest_ms.or(self.advanced_at_ms)
    }

    /// Records that no node was watched from `from_ms` until now.
    pub fn unwatched_since(&mut self, from_ms: u64, now_ms: u64) {
        for node in &mut self.list {
            let unread_ms = node.backlog.map(|backlog| backlog.from_ms);
            let from_ms = node.unwatched_since_ms.into_iter().chain(unread_ms).fold(from_ms, u64::min);
            node.backlog = Some(Span::new(from_ms, now_ms + REPORT_GRACE_MS));
        }
    }

    /// Records one step's observations, and returns the new blocks. `suspensions` is indexed by node.
    pub fn see(
        &mut self,
        log: &mut Log,
        observed: &Observed,
        suspensions: &[Suspension],
        trackers: Trackers<'_>,
    ) -> Vec<Fresh> {
        let Trackers { agreement, mut validity, gaps } = trackers;
        let gone = NodeObserved::default();
        let mut fresh = Vec::new();
        self.read_lags.see(log.now_ms, &observed.host);
        for (index, node) in self.list.iter_mut().enumerate() {
            let seen = observed.node(index, &node.name).unwrap_or(&gone);
            let suspension = suspensions.get(index).copied().unwrap_or_default();
            let new_exits = node.new_exits(seen);
            for new in new_exits {
                self.exits.add(log, &node.name, &new.exit, suspension.is_ended && !suspension.is_signalled);
            }
            node.see(log, seen, new_exits, suspension);
            node.is_light |= seen.conduct == ConductObserved::Light;
            if !observed.validators.is_empty() {
                node.power = seen.power;
            }
            if let ConductObserved::Byzantine(acts) = seen.conduct {
                node.attack_acts = node.attack_acts.max(Some(acts));
                continue;
            }
            if let Some(span) = node.see_stream(log.now_ms, suspension.is_suspended) {
                gaps.add(Gap { node: Some(index), span });
            }
            node.polls.see(log.now_ms, seen, suspension);
            self.are_polled |= seen.new_blocks.iter().any(|block| block.is_polled);
            let mut skipped = 0;
            for block in &seen.new_blocks {
                agreement.see(index, node.height, block.height, &block.id);
                if let Some(validity) = &mut validity
                    && seen.conduct == ConductObserved::Honest
                {
                    validity.see(index, node.height, block);
                }
                if block.height > node.height {
                    if node.height > 0 {
                        skipped += block.height.saturating_sub(seen.joined_height.max(node.height + 1));
                    }
                    if node.height == 0 || block.height > node.height + 1 {
                        node.since_height = Some(block.height);
                    }
                    node.height = block.height;
                    node.last_final_at_ms = node.last_final_at_ms.max(Some(block.at_ms));
                    let at_ms = block.at_ms;
                    let backlog = node.backlog.filter(|_| block.is_timed_on_arrival);
                    let earliest_ms = backlog.map_or(at_ms, |backlog| backlog.from_ms.min(at_ms));
                    let lag = node.polls.lag_of(block, self.read_lags.of(block));
                    fresh.push(Fresh {
                        node: index,
                        height: block.height,
                        earliest_ms,
                        at_ms,
                        lag,
                        replayed: None,
                    });
                }
            }
            // Blocks that the observer lost are also a gap in heights, unless they are the newest.
            let lost = skipped.max(seen.lost_blocks);
            agreement.lost(lost);
            if let Some(validity) = &mut validity {
                validity.lost(lost);
            }
        }
        self.mark_replayed(&mut fresh, suspensions);
        self.read_lags.prune(log.now_ms);
        let slowest =
            self.list.iter().filter(|node| node.is_honest()).map(|node| node.height).min().unwrap_or(0);
        agreement.prune(slowest);
        if let Some(validity) = validity {
            validity.see_common(self.list.iter().enumerate().filter_map(|(index, node)| {
                let seen = observed.node(index, &node.name)?;
                Some((index, seen.common_block.as_ref().filter(|_| seen.conduct == ConductObserved::Honest)?))
            }));
            validity.prune(slowest);
        }
        fresh
    }

    /// Returns for each honest node how late polls have recently shown its blocks, or 0 if they were on time.
    pub fn poll_lags_ms(&self) -> impl Iterator<Item = u64> {
        self.list.iter().filter(|node| node.is_honest()).map(|node| node.polls.lag_ms)
    }

    pub fn name(&self, index: usize) -> &str {
        &self.list[index].name
    }

    /// Lists nodes for a message. In a testnet with several Chains, it groups them by Chain.
    pub fn with_chains(&self, nodes: &[usize]) -> String {
        let mut by_chain = std::collections::BTreeMap::<_, Vec<String>>::new();
        for node in nodes {
            by_chain.entry(self.chains.get(*node)).or_default().push(self.name(*node).to_owned());
        }
        let parts = by_chain.into_iter().map(|(chain, names)| {
            let chain = chain.map(|chain| format!(" ({chain})")).unwrap_or_default();
            format!("{}{chain}", super::log::listed(names.into_iter()))
        });
        parts.collect::<Vec<_>>().join(", ")
    }

    /// Discards the exits so far. Before the baseline, the nodes' pods may still be replaced.
    pub fn forget_exits(&mut self, now_ms: u64) {
        self.exits_forgotten_at_ms = now_ms;
        self.list.iter_mut().for_each(|node| node.exit = None);
    }
}

impl NodeState {
    pub fn is_honest(&self) -> bool {
        self.attack_acts.is_none()
    }

    /// Returns whether the node can be relied on to vote, and to relay votes and blocks.
    pub fn relays(&self) -> bool {
        self.is_honest() && !self.is_light
    }

    pub fn has_reported(&self, height: u64) -> bool {
        self.since_height.is_some_and(|since| (since..=self.height).contains(&height))
    }

    /// Returns whether the node is running and reports its blocks.
    pub fn is_watched(&self) -> bool {
        self.up && self.following
    }

    /// Returns whether its process is known to have exited. A node that is merely not reported may still run.
    pub fn is_known_down(&self) -> bool {
        !self.up && matches!(self.ended, Some(Ended::AsAsked | Ended::ByItself))
    }

    /// Returns whether the node has no process because a fault or a user has stopped it.
    pub fn is_down_as_asked(&self) -> bool {
        !self.up && self.ended == Some(Ended::AsAsked)
    }

    /// Treats the end of the node's process as if a fault had asked for it.
    pub fn excuse_exit(&mut self) {
        if self.ended == Some(Ended::ByItself) {
            self.ended = Some(Ended::AsAsked);
        }
        self.exited_at_ms = self.exit.as_ref().map(|earlier| earlier.at_ms);
    }

    /// Returns whether a fault has released the node, and its new process has exited by itself.
    pub fn has_failed_to_return(&self) -> bool {
        self.restarts_when_kept_down.is_some() && self.ended == Some(Ended::ByItself)
    }

    /// Detects a process that exits right after its start. Such a process may never be seen running, or only
    /// before its fault is seen to be over.
    fn see_return(&mut self, log: &mut Log, seen: &NodeObserved) {
        if seen.is_kept_down {
            self.restarts_when_kept_down = self.restarts_when_kept_down.max(Some(seen.restarts));
        } else if (seen.up && self.ended.is_none()) || self.is_restarted_manually(seen) {
            self.restarts_when_kept_down = None;
        } else if let Some(how) = seen.ending.as_ref().filter(|_| !seen.up)
            && self.restarts_when_kept_down.is_some_and(|before| seen.restarts > before)
            && self.ended != Some(Ended::ByItself)
        {
            log.note(TimelineKind::NodeDown, format!("{} exited at its start", self.name));
            self.ended = Some(Ended::ByItself);
            self.exit.get_or_insert_with(|| Exit::new(log.now_ms, format!("{how} at its start")));
        }
    }

    pub fn has_restarted(&self, seen: &NodeObserved) -> bool {
        seen.up && self.restarts.is_some_and(|before| seen.restarts > before)
    }

    /// Returns whether a user has asked for the node's restart since the last step.
    pub fn is_restarted_manually(&self, seen: &NodeObserved) -> bool {
        self.restarts_by_hand.is_some_and(|before| seen.restarts_by_hand > before)
    }

    /// Returns which of the node's own process and its sidecars have exited since the last step.
    pub fn newly_exited<'a>(&self, seen: &'a NodeObserved) -> impl Iterator<Item = &'a str> + use<'a> {
        let new = exits::after(self.last_exit_id, &seen.exits).iter();
        new.filter(|new| new.exit.child_of.is_none()).map(|new| new.exit.process.as_str())
    }

    /// Returns the exits since the last step. Exits from before the node was first seen running, or before
    /// its exits were first known, do not belong to this run.
    fn new_exits<'a>(&mut self, seen: &'a NodeObserved) -> &'a [ExitObserved] {
        let new = exits::after(self.last_exit_id, &seen.exits);
        self.last_exit_id = new.last().map(|newest| newest.id).or(self.last_exit_id);
        let are_earlier = !self.was_up || self.awaits_earlier_exits;
        self.awaits_earlier_exits = are_earlier && seen.are_exits_unknown;
        if are_earlier { &[] } else { new }
    }

    /// Records the first crash or unexpected exit. It counts at once, because the node may keep running for a
    /// long time while its other processes are shut down.
    fn see_exits(&mut self, now_ms: u64, new_exits: &[ExitObserved], is_expected: bool) {
        for ExitObserved { exit, .. } in new_exits {
            let is_in_shutdown = exit.is_crash_in_shutdown();
            if is_in_shutdown || (exit.cause == ExitCause::ByItself && !is_expected) {
                self.exit.get_or_insert_with(|| Exit {
                    at_ms: now_ms,
                    how: exit.status.clone(),
                    is_in_shutdown,
                    process: Some(exit.clone()),
                });
            }
        }
    }

    fn see(
        &mut self,
        log: &mut Log,
        seen: &NodeObserved,
        new_exits: &[ExitObserved],
        suspension: Suspension,
    ) {
        let Suspension { is_ended, stays_ended, .. } = suspension;
        self.see_return(log, seen);
        let restarted = self.has_restarted(seen);
        let went = self.up && !seen.up;
        let is_asked_by_others = seen.is_kept_down || self.is_restarted_manually(seen);
        self.restarts_by_hand = Some(seen.restarts_by_hand);
        let is_asked = is_ended || is_asked_by_others;
        if is_asked || restarted || !seen.up || suspension.is_partly_ended {
            self.interrupted_at_ms = Some(log.now_ms);
        }
        if is_asked && self.ended.is_none() {
            self.ended = Some(Ended::Asked);
        }
        let is_expected = matches!(self.ended, Some(Ended::Asked | Ended::AsAsked));
        if is_expected && (restarted || !seen.up) {
            self.ended = Some(Ended::AsAsked);
        }
        // The exit of a node that was down is known already.
        if self.up && (restarted || went) && !is_ended {
            // The faults of this run are then not all that happened to the chain.
            self.exited_at_ms = Some(log.now_ms);
        }
        if self.was_up && went && is_expected {
            log.note(TimelineKind::NodeDown, format!("{} is down due to a fault", self.name));
        } else if self.was_up && (restarted || went) && !is_expected {
            let how = match seen.ending {
                _ if restarted => "exited and was restarted without a fault",
                Some(_) => "exited without a fault",
                None => "is no longer seen running",
            };
            log.note(TimelineKind::NodeDown, format!("{} {how}", self.name));
        } else if self.was_up && !self.up && seen.up {
            log.note(TimelineKind::NodeUp, format!("{} runs again", self.name));
        }
        self.see_exits(log.now_ms, new_exits, is_expected && !suspension.is_signalled);
        let ending =
            seen.ending.as_deref().filter(|_| !seen.up).or(restarted.then_some("it was started again"));
        if let Some(how) = ending.filter(|_| self.was_up && !is_expected) {
            self.ended = Some(Ended::ByItself);
            self.exit.get_or_insert_with(|| Exit::new(log.now_ms, how.to_owned()));
        }
        if let Some(how) = &seen.crash_in_shutdown {
            self.exit
                .get_or_insert_with(|| Exit { is_in_shutdown: true, ..Exit::new(log.now_ms, how.clone()) });
        }
        if let Some(exit) = &mut self.exit {
            exit.find_process(&seen.exits);
        }
        if seen.up && !stays_ended && !is_asked_by_others && self.ended != Some(Ended::Asked) {
            self.ended = None;
        }
        self.stays_down_since_ms = seen.stays_down.then(|| self.stays_down_since_ms.unwrap_or(log.now_ms));
        self.up = seen.up;
        self.was_up |= seen.up;
        if seen.up {
            // A new operator counts some restarts only when their agent has reported.
            self.restarts = self.restarts.max(Some(seen.restarts));
        }
        self.following = seen.following;
        if !seen.following {
            self.outran_stream = seen.outruns_stream;
        }
    }

    /// Tracks the node's block stream, and returns a gap in it that has just ended.
    fn see_stream(&mut self, now_ms: u64, is_suspended: bool) -> Option<Span> {
        if self.up && !self.following && !is_suspended {
            self.unwatched_since_ms.get_or_insert(now_ms);
            return None;
        }
        let Some(from_ms) = self.unwatched_since_ms.take() else {
            self.backlog = self.backlog.filter(|backlog| now_ms <= backlog.to_ms);
            return None;
        };
        let earliest_ms = self.backlog.map_or(from_ms, |backlog| backlog.from_ms.min(from_ms));
        self.backlog = Some(Span::new(earliest_ms, now_ms + REPORT_GRACE_MS));
        Some(Span::new(from_ms, now_ms)).filter(|gap| gap.lasts_ms() > GAP_MS)
    }
}

#[cfg(test)]
mod tests;
