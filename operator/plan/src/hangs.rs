//! Finds the nodes that hang in a testnet that has no active fault.
//!
//! This is not part of an experiment's state machine, because a node may hang before any run can begin.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{
    experiment::{CpuWait, Problem, Reason, limits::STOPPED_MS, log::seconds},
    standstill::Standstill,
};

/// A node hangs once its peers have gone on without it for this many block times, and for [`STOPPED_MS`].
const HANG_BLOCKS: u64 = 5;
/// The maximum number of hangs that are listed. They have to fit into the status of a Kubernetes object.
const MAX_LISTED: usize = 10;

/// A running node that gets no new block while its peers do. The JSON keys are stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hang {
    pub node: String,
    /// Whether its API does not answer. Otherwise, the node keeps reporting the same height.
    pub silent: bool,
    /// Whether it has waited for a processor for most of the hang, or `None` if that was not measured.
    pub starved: Option<bool>,
    /// What was observed, as one sentence.
    pub detail: String,
}

impl Hang {
    pub fn problem(&self) -> Problem {
        let problem = Problem::new(Reason::NodeHung, self.detail.as_str()).on_nodes([&self.node]);
        if self.silent { problem.silent() } else { problem }
    }
}

/// One observation of a running node.
#[derive(Clone, Copy, Debug)]
pub struct Pulse<'a> {
    pub node: &'a str,
    /// The height of the newest block that the node has reported, final or not.
    pub head: u64,
    pub answered_at_ms: Option<u64>,
    /// Whether the node has answered before, but not lately.
    pub is_mute: bool,
    /// The wait since the last observation. It is needed only while [`HangDetector::has_suspects`] is true.
    pub cpu_wait: CpuWait,
}

#[derive(Debug, Default)]
pub struct HangDetector {
    now_ms: u64,
    nodes: usize,
    /// The highest head of any node.
    top: u64,
    top_rose_at_ms: u64,
    /// The nodes that are mute or behind their peers.
    suspects: BTreeMap<String, Standstill>,
}

impl HangDetector {
    /// Records one observation of all nodes.
    pub fn see(&mut self, now_ms: u64, pulses: &[Pulse<'_>]) {
        let top = pulses.iter().map(|pulse| pulse.head).max().unwrap_or(0);
        if top > self.top {
            self.top_rose_at_ms = now_ms;
        }
        self.top = top;
        self.now_ms = now_ms;
        self.nodes = pulses.len();
        let suspect = |&Pulse { node, head, answered_at_ms, cpu_wait, .. }: &Pulse<'_>| {
            let suspect = Standstill::next(self.suspects.get(node).copied(), head, now_ms, answered_at_ms);
            // The wait is from before this observation.
            (
                node.to_owned(),
                if suspect.since_ms < now_ms { suspect.with_wait(now_ms, cpu_wait) } else { suspect },
            )
        };
        self.suspects =
            pulses.iter().filter(|pulse| pulse.head < top || pulse.is_mute).map(suspect).collect();
    }

    /// Returns whether a node was mute or behind, at the same height, in the last two observations.
    pub fn has_suspects(&self) -> bool {
        self.suspects.values().any(|suspect| suspect.since_ms < self.now_ms)
    }

    /// Returns the nodes that hang now.
    pub fn hangs(&self, block_time: Duration) -> Vec<Hang> {
        let limit_ms = STOPPED_MS.max(HANG_BLOCKS * block_time.as_millis() as u64);
        let hanging = self.suspects.iter().filter(|(_, it)| self.top_rose_at_ms >= it.since_ms + limit_ms);
        // If most nodes stand still, the likelier cause is that the others do not pass their blocks on.
        if 2 * hanging.clone().count() > self.nodes {
            return Vec::new();
        }
        hanging.take(MAX_LISTED).map(|(node, suspect)| self.describe(node, suspect)).collect()
    }

    /// Returns the nodes that have not answered for [`STOPPED_MS`], whether or not their peers go on.
    pub fn silent_nodes(&self) -> Vec<Hang> {
        let lasting = self.suspects.iter().filter(|(_, it)| self.now_ms >= it.since_ms + STOPPED_MS);
        let hangs = lasting.map(|(node, suspect)| self.describe(node, suspect));
        hangs.filter(|hang| hang.silent).take(MAX_LISTED).collect()
    }

    fn describe(&self, node: &str, suspect: &Standstill) -> Hang {
        let Standstill { height: head, since_ms, answered_at_ms, cpu_wait, .. } = *suspect;
        let lasted_ms = self.now_ms.saturating_sub(since_ms);
        let silent = answered_at_ms.is_none_or(|at_ms| at_ms + STOPPED_MS <= self.now_ms);
        let what = match answered_at_ms {
            None => "its API never answered".to_owned(),
            Some(_) if silent => format!("its API stopped answering at height {head}"),
            Some(_) => format!("it stayed at height {head}"),
        };
        let starved = (2 * cpu_wait.measured_ms >= lasted_ms).then(|| cpu_wait.is_starved());
        let percent = cpu_wait.percent();
        let processor = match starved {
            None => "netsplit could not measure whether it was starved of processor time".to_owned(),
            Some(true) => format!("it was starved (it waited for a processor {percent} % of that time)"),
            Some(false) => format!("it was not starved (it waited for a processor {percent} % of that time)"),
        };
        let peers = if self.top > head {
            format!(", while its peers went on to height {}", self.top)
        } else {
            String::new()
        };
        let detail = format!("{node} hung for at least {}: {what}{peers}; {processor}", seconds(lasted_ms));
        Hang { node: node.to_owned(), silent, starved, detail }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the state after 20 s, in which three nodes get a block each second unless `edit` changes that.
    fn watched(edit: impl Fn(u64, &mut [Pulse<'_>])) -> HangDetector {
        let mut detector = HangDetector::default();
        for second in 1..=20 {
            let measured_ms = if detector.has_suspects() { 1_000 } else { 0 };
            let cpu_wait = CpuWait { measured_ms, waited_ms: 0 };
            let answered_at_ms = Some(second * 1_000);
            let mut pulses = ["a", "b", "c"].map(|node| Pulse {
                node,
                head: second,
                answered_at_ms,
                is_mute: false,
                cpu_wait,
            });
            edit(second, &mut pulses);
            detector.see(second * 1_000, &pulses);
        }
        detector
    }

    fn hangs(edit: impl Fn(u64, &mut [Pulse<'_>])) -> Vec<Hang> {
        watched(edit).hangs(Duration::from_secs(1))
    }

    #[test]
    fn a_silent_node_is_measured_even_if_no_peer_goes_on() {
        let detector = watched(|_, all| {
            all[0].head = 2;
            all[1] = Pulse { head: 3, answered_at_ms: Some(0), is_mute: true, ..all[1] };
            all[2].head = 3;
        });
        let [hang] = &detector.silent_nodes()[..] else { panic!("{detector:?}") };
        assert_eq!(
            (hang.node.as_str(), hang.starved, hang.detail.contains("peers")),
            ("b", Some(false), false)
        );
    }

    #[test]
    fn a_stuck_height_and_a_silent_api_are_both_hangs() {
        for (answered_at_ms, silent, words) in [
            (Some(20_000), false, "it stayed at height 0"),
            (Some(1_000), true, "its API stopped answering at height 0"),
            (None, true, "its API never answered"),
        ] {
            let found = hangs(|_, all| all[1] = Pulse { head: 0, answered_at_ms, ..all[1] });
            let detail = format!(
                "b hung for at least 19.0s: {words}, while its peers went on to height 20; it was not starved \
                 (it waited for a processor 0 % of that time)"
            );
            assert_eq!(found, [Hang { node: "b".to_owned(), silent, starved: Some(false), detail }]);
        }
    }

    #[test]
    fn a_slow_node_a_short_stop_and_a_halted_chain_are_no_hangs() {
        assert_eq!(hangs(|second, all| all[1].head = second / 4), []);
        let stopping_at = |last: [u64; 3]| {
            hangs(|second, all| all.iter_mut().zip(last).for_each(|(one, last)| one.head = second.min(last)))
                .len()
        };
        assert_eq!([[20, 14, 20], [20, 15, 20], [5, 3, 5], [20, 3, 3]].map(stopping_at), [1, 0, 0, 0]);
    }

    #[test]
    fn starvation_is_known_only_if_most_of_a_hang_was_measured() {
        let starved = |(measured_ms, waited_ms)| {
            let cpu_wait = CpuWait { measured_ms, waited_ms };
            hangs(|_, all| all[1] = Pulse { head: 0, cpu_wait, ..all[1] })[0].starved
        };
        assert_eq!([(1_000, 400), (1_000, 600), (400, 0)].map(starved), [Some(false), Some(true), None]);
    }
}
