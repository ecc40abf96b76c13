//! `honestPeer`: no node is without an honest outbound peer for longer than `within`.

use std::{cmp::Reverse, time::Duration};

use netsplit_spec::{NodeIndex, units::format_duration};
use serde::{Deserialize, Serialize};

use super::{delay::Delay, pauses::Pauses, ruling::Ruling, watch::Watch};
use crate::experiment::{
    Observed, Problem, Reason,
    limits::{GAP_MS, STEP_GAP_MS, UNWATCHED_MS},
    log::seconds,
    record::{faults::history::Condition, nodes::NodeState, view::Record},
    rules::evidence::Need,
    span::Span,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HonestPeer {
    within_ms: u64,
    nodes: Vec<Peerless>,
    /// The longest time that a node has had no honest peer, or `None` until the nodes are watched.
    longest_ms: Option<u64>,
    /// The same, if each node's `lag_ms` is added to its time.
    longest_with_lag_ms: u64,
}

/// The time in which one node has not been seen with an honest peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Peerless {
    node: NodeIndex,
    since_ms: Option<u64>,
    /// The periods in which the node was not observed. They prevent a pass, but prove no miss.
    unseen: Pauses,
    /// How late netsplit may have noticed the loss of the last peer, because netsplit was delayed.
    lag_ms: u64,
}

impl Peerless {
    /// Returns how much of the time from `from_ms` until now counts, which is all but the node's suspensions.
    fn counted_ms(&self, record: &Record<'_>, from_ms: u64) -> u64 {
        Pauses::of(record, self.node, Condition::Suspended).counted_ms(Span::new(from_ms, record.now_ms))
    }
}

pub(super) fn text(within: Duration) -> String {
    format!("an honest peer within {}", format_duration(within))
}

fn is_disconnected(node: &NodeState) -> bool {
    node.up && !node.following
}

impl HonestPeer {
    pub fn new(of: &[NodeIndex], within: Duration) -> Self {
        Self {
            within_ms: within.as_millis() as u64,
            nodes: of.iter().map(|node| Peerless { node: *node, ..Peerless::default() }).collect(),
            longest_ms: None,
            longest_with_lag_ms: 0,
        }
    }

    pub fn see(&mut self, record: &Record<'_>, observed: &Observed) {
        let (now_ms, nodes) = (record.now_ms, &record.nodes);
        let was_away =
            record.gaps.of_run(Span::at(now_ms)).is_some() || record.step().lasts_ms() > STEP_GAP_MS;
        for one in &mut self.nodes {
            let node = one.node;
            // Peers are sampled, so the node may have had none for the whole time in which netsplit was
            // absent or delayed.
            if was_away && !record.is_suspended(node) {
                let from_ms = *one.since_ms.get_or_insert(record.last_step_ms);
                self.longest_ms = self.longest_ms.max(Some(one.counted_ms(record, from_ms)));
                one.unseen.add(record.step());
            }
            if observed
                .node(node, nodes.name(node))
                .is_some_and(|seen| seen.following && seen.has_honest_peer)
            {
                *one = Peerless { node, ..Peerless::default() };
            } else if !record.is_suspended(node) {
                if one.since_ms.is_none() {
                    (one.since_ms, one.lag_ms) = (Some(now_ms), nodes.read_lags.longest_ms());
                }
                if is_disconnected(&nodes.list[node]) {
                    one.unseen.add(record.step());
                }
            }
            let peerless_ms = one.counted_ms(record, one.since_ms.unwrap_or(now_ms));
            self.longest_ms = self.longest_ms.max(Some(peerless_ms));
            self.longest_with_lag_ms = self.longest_with_lag_ms.max(peerless_ms + one.lag_ms);
        }
    }

    /// Judges the expectation. `watch` is present if an overload has explained an earlier time without a
    /// peer.
    pub fn judge(&self, record: &Record<'_>, watch: Option<&Watch>) -> Option<Ruling> {
        let longest_ms = self.longest_ms?;
        if !self.can_end() {
            return self.missed(record).or_else(|| self.not_watched(record));
        }
        // An excused miss waits for the end, because a later one may have no excuse.
        record.at_end.then(|| watch.map_or_else(|| self.without_miss(record, longest_ms), Watch::excused))
    }

    /// Returns the miss, if any, of the node that was observed without a peer for the longest time.
    fn missed(&self, record: &Record<'_>) -> Option<Ruling> {
        let observed = self.nodes.iter().filter_map(|one| {
            // A peer may have come and gone in a long gap.
            let gap_end_ms = one.unseen.end_of_last_longer_than(GAP_MS).unwrap_or(0);
            let window = Span::new(one.since_ms?.max(gap_end_ms), record.now_ms);
            let unseen_ms = window.lasts_ms() - one.unseen.counted_ms(window);
            Some((one.node, window, one.counted_ms(record, window.from_ms).saturating_sub(unseen_ms)))
        });
        let (node, window, peerless_ms) = observed.min_by_key(|(.., peerless_ms)| Reverse(*peerless_ms))?;
        let by_ms = peerless_ms.checked_sub(self.within_ms).filter(|by_ms| *by_ms > 0)?;
        let detail =
            format!("{} had no honest outbound peer for {}", record.nodes.name(node), seconds(peerless_ms));
        let delay = Delay::new(record, window, by_ms).awaiting_chain(record, self.within_ms, true);
        let miss = Problem::new(Reason::NoHonestPeer, detail).on_nodes([record.nodes.name(node)]);
        Some(Ruling::late(record, delay, miss).measured(Some(peerless_ms)))
    }

    /// Returns an Invalid ruling if a node's limit has expired and its stream is disconnected, or if netsplit
    /// is still being delayed long after the limit.
    fn not_watched(&self, record: &Record<'_>) -> Option<Ruling> {
        self.nodes.iter().find_map(|one| {
            let (node, window) = (&record.nodes.list[one.node], Span::new(one.since_ms?, record.now_ms));
            let is_given_up = record.step().lasts_ms() > STEP_GAP_MS
                && window.lasts_ms() > 2 * self.within_ms + UNWATCHED_MS;
            // A node that has just been started connects in a moment, and may then prove the miss.
            let is_lost =
                is_disconnected(node) && one.unseen.end_of_last_longer_than(GAP_MS) == Some(record.now_ms);
            ((is_given_up || is_lost) && one.counted_ms(record, window.from_ms) > self.within_ms)
                .then(|| Ruling::invalid_because(record.not_watched(&[node], window)))
        })
    }

    /// Returns the ruling for a run in which no miss was proven.
    fn without_miss(&self, record: &Record<'_>, longest_ms: u64) -> Ruling {
        let longest = seconds(longest_ms);
        if let Err(gap) = record.evidence(&[Need::Driven { longest_gap_ms: self.within_ms }]) {
            Ruling::invalid_because(gap)
        } else if longest_ms <= self.within_ms && self.longest_with_lag_ms > self.within_ms {
            let detail = format!(
                "host overloaded: netsplit was delayed when a node lost its honest peers, so the node may \
                 have had none for {}",
                seconds(self.longest_with_lag_ms)
            );
            Ruling::invalid(Reason::HostOverloaded, detail)
        } else if longest_ms <= self.within_ms {
            let detail = format!("the longest time without an honest peer was {longest}");
            Ruling::passed_with(record, &[Need::Streams], detail, Some(longest_ms))
        } else if record.gaps.of_run(record.so_far()).is_some() {
            let detail = format!("no honest peer was seen for {longest} after a change of operator");
            Ruling::invalid(Reason::RunNotWatched, detail)
        } else {
            let detail = format!(
                "no honest peer was seen for {longest}, but netsplit was delayed or the node's block stream was \
                 disconnected for a part of that time"
            );
            Ruling::invalid_because(Problem::new(Reason::NodeNotWatched, detail).silent())
        }
    }

    /// Returns whether every node has an honest peer. The run continues until this is true, or until a node's
    /// limit expires.
    pub fn can_end(&self) -> bool {
        self.longest_ms.is_some() && self.nodes.iter().all(|one| one.since_ms.is_none())
    }
}
