//! The observed state of the nodes, and their new blocks.

pub(crate) mod block_time;
pub(crate) mod exits;
pub(crate) mod height_regressions;
pub(crate) mod lifecycle;
pub(crate) mod listeners;
pub(crate) mod polls;
pub(crate) mod progress;
pub(crate) mod read_lag;
pub(crate) mod unseen;

use netsplit_spec::{NodeIndex, ValidExperiment};
use serde::{Deserialize, Serialize};

use self::{
    block_time::{BlockTime, Fresh},
    exits::ExitLog,
    lifecycle::{Ended, Exit},
    polls::Polls,
    read_lag::ReadLags,
    unseen::Unseen,
};
use super::{
    chain::{agreement::Agreement, validity::Validity},
    faults::{
        failing_disks::ExcusedExits,
        history::{BeforeStep, Condition, FailingDisk, History},
    },
};
use crate::experiment::{
    ConductObserved, NodeObserved, Observed, ProcessExit, TimelineKind,
    limits::REPORT_GRACE_MS,
    log::{Log, blocks_text, listed},
    span::Span,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Nodes {
    pub list: Vec<NodeState>,
    /// See [`netsplit_spec::ValidExperiment::chains`].
    pub chains: Vec<String>,
    /// The highest final height on any node.
    pub height: u64,
    /// When a node first had that height.
    pub advanced: Option<BlockTime>,
    /// The exits up to this time are shown, but do not count.
    pub exits_forgotten_at_ms: u64,
    pub exits: ExitLog,
    pub read_lags: ReadLags,
    /// Whether blocks are found by polls, which may show them long after they have become final.
    pub are_polled: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "each is an answer by itself")]
pub(crate) struct NodeState {
    pub name: String,
    /// Its fixed neighbours, or nothing if it can connect to every node.
    #[serde(with = "crate::spans")]
    pub neighbours: Vec<NodeIndex>,
    pub up: bool,
    pub following: bool,
    /// Whether it made blocks faster than its stream delivered them, the last time that it was not
    /// `following`. Once that time is over, this is true only if it explains most of it.
    pub outran_stream: bool,
    /// When it first outran its stream since `unwatched_since_ms`.
    outruns_since_ms: Option<u64>,
    pub restarts: Option<u32>,
    /// Its restart count when a fault last kept it down. This is reset once it runs and that fault is over.
    restarts_when_kept_down: Option<u32>,
    /// The restart count of the process that has run with a failing disk, until that fault is over.
    restarts_with_failing_disk: Option<u32>,
    /// Whether that process is known to have exited.
    has_exited_with_failing_disk: bool,
    pub excused_exits: ExcusedExits,
    /// Whether a fault has killed the node, and it has not been seen running without a fault since.
    pub is_still_killed: bool,
    /// Whether the node has been seen running. From then on, its absence counts as an exit.
    pub(crate) was_up: bool,
    /// When its last exit was observed.
    pub exited_at_ms: Option<u64>,
    /// When it was last seen down or restarted, or a fault kept it down.
    pub interrupted_at_ms: Option<u64>,
    /// The time since which it has been down in such a way that only a user would start it again.
    pub stays_down_since_ms: Option<u64>,
    /// The highest height that it has reported.
    pub height: u64,
    /// The node has reported every height from this one up to `height`.
    since_height: Option<u64>,
    /// The number of blocks that it had pruned or skipped before they could be read.
    pub left_out: u64,
    pub last_final_at_ms: Option<u64>,
    /// How often a Byzantine node has attacked. Nothing else is believed or expected of such a node.
    pub attack_acts: Option<u64>,
    pub is_light: bool,
    /// The node's voting power, on a chain whose validators are elected.
    pub power: u64,
    /// What has ended its process, or is about to. This is reset once a new process runs.
    ended: Option<Ended>,
    /// The node's first exit without a fault during the run, if the backend has confirmed one.
    pub exit: Option<Exit>,
    /// The first of its processes that was killed at the end of its grace period.
    pub overdue_process: Option<ProcessExit>,
    /// The id of the newest exit of one of its processes.
    last_exit_id: Option<u64>,
    /// Whether the backend has not known the node's exits at any time since the run began.
    awaits_earlier_exits: bool,
    restarts_by_hand: Option<u32>,
    /// The time since which the node has been running without its blocks being observed.
    unwatched_since_ms: Option<u64>,
    /// A report that arrives by the end of this span may be of a block from as early as the span's start.
    pub backlog: Option<Span>,
    pub polls: Polls,
    pub unseen: Unseen,
}

/// The trackers to which the nodes' reports are added.
pub(crate) struct Trackers<'a> {
    pub agreement: &'a mut Agreement,
    pub validity: Option<&'a mut Validity>,
    pub history: &'a mut History,
}

impl Nodes {
    pub fn new(names: &[String]) -> Self {
        let list =
            names.iter().map(|name| NodeState { name: name.clone(), ..NodeState::default() }).collect();
        Self { list, ..Self::default() }
    }

    pub fn of(experiment: &ValidExperiment) -> Self {
        let mut nodes = Self { chains: experiment.chains.clone(), ..Self::new(&experiment.nodes) };
        for (node, neighbours) in nodes.list.iter_mut().zip(&experiment.neighbours) {
            node.neighbours.clone_from(neighbours);
        }
        nodes
    }

    /// Returns the time at which the highest block was first reported.
    pub fn advanced_at_ms(&self) -> Option<u64> {
        self.advanced.map(BlockTime::latest_ms)
    }

    /// Records that no node was watched from `from_ms` until now.
    pub fn unwatched_since(&mut self, from_ms: u64, now_ms: u64) {
        for node in &mut self.list {
            let unread_ms = node.backlog.map(|backlog| backlog.from_ms);
            let from_ms = node.unwatched_since_ms.into_iter().chain(unread_ms).fold(from_ms, u64::min);
            node.backlog = Some(Span::new(from_ms, now_ms + REPORT_GRACE_MS));
        }
    }

    /// Records one step's observations, and returns the new blocks.
    pub fn see(
        &mut self,
        log: &mut Log,
        observed: &Observed,
        before: &BeforeStep,
        trackers: Trackers<'_>,
    ) -> Vec<Fresh> {
        let Trackers { agreement, mut validity, history } = trackers;
        let gone = NodeObserved::default();
        let mut fresh = Vec::new();
        self.read_lags.see(log.now_ms, &observed.host);
        for (index, node) in self.list.iter_mut().enumerate() {
            let seen = observed.node(index, &node.name).unwrap_or(&gone);
            let conditions = before.of(index);
            let new_exits = node.new_exits(seen);
            let may_end_itself = (conditions.is(Condition::Down) && !conditions.is(Condition::Signalled))
                || conditions.failing_disk() == Some(FailingDisk::Active);
            for new in new_exits {
                self.exits.add(
                    log,
                    &node.name,
                    &new.exit,
                    may_end_itself && !node.is_starting_again(seen, conditions),
                );
            }
            node.see(log, seen, new_exits, conditions, history.is(index, Condition::Down));
            node.is_light |= seen.conduct == ConductObserved::Light;
            if !observed.validators.is_empty() {
                node.power = seen.power;
            }
            if let ConductObserved::Byzantine(acts) = seen.conduct {
                node.attack_acts = node.attack_acts.max(Some(acts));
                continue;
            }
            if let Some(span) = node.see_stream(log.now_ms, conditions.is(Condition::Suspended)) {
                history.add_unwatched(index, span);
            }
            let polled = node.see_polls(log.now_ms, seen, conditions, index, &self.read_lags);
            self.are_polled |= seen.new_blocks.iter().any(|block| block.is_polled);
            let mut skipped = 0;
            for (block, time) in seen.new_blocks.iter().zip(polled) {
                agreement.see(index, node.height, block.height, &block.id);
                if let Some(validity) = &mut validity
                    && seen.conduct == ConductObserved::Honest
                {
                    validity.see(index, node.height, block);
                }
                if block.height > node.height {
                    if node.height > 0 {
                        skipped += node.see_gap(log, block.height, seen.joined_height);
                    }
                    if node.height == 0 || block.height > node.height + 1 {
                        node.since_height = Some(block.height);
                    }
                    node.height = block.height;
                    node.last_final_at_ms = node.last_final_at_ms.max(Some(block.at_ms));
                    fresh.push(Fresh { node: index, height: block.height, time });
                }
            }
            // Blocks that the observer lost are also a gap in heights, unless they are the newest.
            let lost = skipped.max(seen.lost_blocks);
            agreement.lost(lost);
            if let Some(validity) = &mut validity {
                validity.lost(lost);
            }
        }
        self.mark_replayed(&mut fresh, before);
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

    pub fn names(&self, nodes: impl IntoIterator<Item = usize>) -> impl Iterator<Item = &str> {
        nodes.into_iter().map(|node| self.name(node))
    }

    /// Returns the nodes whose names occur in a text from outside the judge, such as the output of a script.
    pub fn named_in<'a>(&'a self, text: &'a str) -> impl Iterator<Item = &'a str> {
        let words = text.split(|c: char| !c.is_alphanumeric() && c != '-');
        words.filter(|word| self.list.iter().any(|node| node.name == *word))
    }

    /// Lists nodes for a message. In a testnet with several Chains, it groups them by Chain.
    pub fn with_chains(&self, nodes: &[usize]) -> String {
        let mut by_chain = std::collections::BTreeMap::<_, Vec<String>>::new();
        for node in nodes {
            by_chain.entry(self.chains.get(*node)).or_default().push(self.name(*node).to_owned());
        }
        let parts = by_chain.into_iter().map(|(chain, names)| {
            let chain = chain.map_or_default(|chain| format!(" ({chain})"));
            format!("{}{chain}", listed(names.into_iter()))
        });
        parts.collect::<Vec<_>>().join(", ")
    }

    /// Discards the exits so far. Before the baseline, the nodes' pods may still be replaced.
    pub fn forget_exits(&mut self, now_ms: u64) {
        self.exits_forgotten_at_ms = now_ms;
        for node in &mut self.list {
            (node.exit, node.overdue_process) = (None, None);
        }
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

    /// Accounts for the heights between the node's last block and a new one. Returns how many of them the node had,
    /// since those are missing from the record.
    fn see_gap(&mut self, log: &mut Log, height: u64, joined_height: u64) -> u64 {
        let next = self.height + 1;
        let continued = joined_height.clamp(next, height);
        if continued > next {
            self.left_out += continued - next;
            let blocks = blocks_text(next, continued - 1);
            log.note(TimelineKind::Note, format!("{} has skipped or pruned {blocks}", self.name));
        }
        height - continued
    }

    /// Tracks the node's block stream, and returns a gap in it that has just ended.
    fn see_stream(&mut self, now_ms: u64, is_suspended: bool) -> Option<Span> {
        if self.up && !self.following && !is_suspended {
            self.unwatched_since_ms.get_or_insert(now_ms);
            self.outruns_since_ms = self.outruns_since_ms.or(self.outran_stream.then_some(now_ms));
            return None;
        }
        let Some(from_ms) = self.unwatched_since_ms.take() else {
            self.backlog = self.backlog.filter(|backlog| now_ms <= backlog.to_ms);
            return None;
        };
        // Any long silence ends with a short backlog, which is not its cause.
        self.outran_stream &= self.outruns_since_ms.take() <= Some(from_ms.midpoint(now_ms));
        let earliest_ms = self.backlog.map_or(from_ms, |backlog| backlog.from_ms.min(from_ms));
        self.backlog = Some(Span::new(earliest_ms, now_ms + REPORT_GRACE_MS));
        Some(Span::new(from_ms, now_ms))
    }
}

#[cfg(test)]
mod tests;
