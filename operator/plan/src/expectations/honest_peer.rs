//! `honestPeer`: no node is without an honest outbound peer for longer than `within`.

use std::{cmp::Reverse, time::Duration};

use netsplit_spec::{NodeIndex, units::format_duration};
use serde::{Deserialize, Serialize};

use super::{delay::Delay, pauses::Pauses, ruling::Ruling, watch::Watch};
use crate::experiment::{
    Observed, Reason, evidence::Need, is_default, log::seconds, record::Record, span::Span,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HonestPeer {
    within_ms: u64,
    /// Each node, and since when it has not been seen with one.
    nodes: Vec<(NodeIndex, Option<u64>)>,
    /// The times since then in which a fault held it.
    #[serde(default, skip_serializing_if = "is_default")]
    pauses: Pauses,
    /// `None` until the nodes are watched.
    longest_ms: Option<u64>,
}

pub(super) fn text(within: Duration) -> String {
    format!("an honest peer within {}", format_duration(within))
}

impl HonestPeer {
    pub fn new(of: &[NodeIndex], within: Duration) -> Self {
        Self {
            within_ms: within.as_millis() as u64,
            nodes: of.iter().map(|node| (*node, None)).collect(),
            pauses: Pauses::default(),
            longest_ms: None,
        }
    }

    pub fn see(&mut self, record: &Record<'_>, observed: &Observed) {
        let Record { now_ms, nodes, .. } = *record;
        let was_away = record.gaps.of_run(Span::new(now_ms, now_ms)).is_some();
        for (node, since_ms) in &mut self.nodes {
            // Peers are sampled, so the node may have had none for the whole time without an operator.
            if was_away && !record.is_held(*node) {
                let from_ms = *since_ms.get_or_insert(record.last_step_ms);
                let lacked_ms = self.pauses.counted_ms(*node, Span::new(from_ms, now_ms));
                self.longest_ms = self.longest_ms.max(Some(lacked_ms));
            }
            let has_one = observed
                .nodes
                .iter()
                .any(|seen| seen.name == nodes.name(*node) && seen.following && seen.has_honest_peer);
            if has_one {
                *since_ms = None;
                self.pauses.forget(*node);
            } else if !record.is_held(*node) {
                since_ms.get_or_insert(now_ms);
            } else if since_ms.is_some() {
                self.pauses.add(*node, record.step());
            }
            let lacked_ms = self.pauses.counted_ms(*node, Span::new(since_ms.unwrap_or(now_ms), now_ms));
            self.longest_ms = self.longest_ms.max(Some(lacked_ms));
        }
    }

    /// `watch` is present if an overload has explained an earlier time without a peer.
    pub fn judge(&self, record: &Record<'_>, watch: Option<&Watch>) -> Option<Ruling> {
        let longest_ms = self.longest_ms?;
        let lacking = self.nodes.iter().filter_map(|&(node, since_ms)| {
            let window = Span::new(since_ms?, record.now_ms);
            Some((node, window, self.pauses.counted_ms(node, window)))
        });
        let Some((node, window, lacked_ms)) = lacking.min_by_key(|(.., lacked_ms)| Reverse(*lacked_ms))
        else {
            if let Some(watch) = watch {
                return Some(watch.excused());
            }
            if longest_ms > self.within_ms {
                if let Err(gap) = record.evidence(&[Need::Driven { longest_gap_ms: self.within_ms }]) {
                    return Some(Ruling::lacks(gap));
                }
                let detail =
                    format!("no honest peer was seen for {} after a change of operator", seconds(longest_ms));
                return Some(Ruling::invalid(Reason::RunNotWatched, detail));
            }
            let needs = [Need::Driven { longest_gap_ms: self.within_ms }, Need::Streams];
            let detail = || format!("the longest time without one was {}", seconds(longest_ms));
            return record.at_end.then(|| Ruling::passed_with(record, &needs, detail(), Some(longest_ms)));
        };
        let node = &record.nodes.list[node];
        if lacked_ms <= self.within_ms {
            return None;
        }
        if node.up && !node.following {
            return Some(Ruling::lacks(record.not_watched(&[node], window)));
        }
        let detail = format!("{} had no honest outbound peer for {}", node.name, seconds(lacked_ms));
        let delay = Delay::new(record, window, lacked_ms - self.within_ms).awaiting_chain(
            record,
            self.within_ms,
            true,
        );
        Some(Ruling::late(record, delay, Reason::NoHonestPeer, detail).measured(Some(lacked_ms)))
    }

    /// The run goes on until each node has a peer, or its time is over.
    pub fn can_end(&self) -> bool {
        self.longest_ms.is_some() && self.nodes.iter().all(|(_, since_ms)| since_ms.is_none())
    }
}
