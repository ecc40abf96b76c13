//! Finds the nodes that do not keep up the chain's pace after a heal. `recover` asks for no particular speed,
//! so it also passes a node that crawls, or that stands still for up to 10 s at a time.

use std::{fmt, ops::Range, time::Duration};

use netsplit_spec::format_duration;

/// The heights of the nodes' newest blocks during a run.
#[derive(Clone, Debug, Default)]
pub struct Heads {
    pub nodes: Vec<String>,
    /// The samples, oldest first.
    pub samples: Vec<HeadSample>,
}

#[derive(Clone, Debug)]
pub struct HeadSample {
    pub at_ms: u64,
    /// One height for each of [`Heads::nodes`].
    pub heights: Vec<u64>,
}

/// The slowest pace that counts as normal. A node must also gain half as many blocks as the highest head does.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeastPace {
    /// The time over which blocks are counted.
    pub window: Duration,
    /// The longest average time between two blocks.
    pub interval: Duration,
}

/// A period in which a node was too slow.
#[derive(Debug)]
pub(super) struct Slowdown<'a> {
    node: &'a str,
    blocks: u64,
    lasted: Duration,
    pub lasts_to_end: bool,
}

impl fmt::Display for Slowdown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lasted = format_duration(self.lasted);
        write!(f, "the height of {} rose by only {} in {lasted}", self.node, self.blocks)
    }
}

impl Heads {
    /// Returns the latest slowdown of an honest node in `calm_ms`, a period without faults. A node counts from its
    /// first new block, because the limit for recovery judges the time before that.
    pub(super) fn slowdown(
        &self,
        honest: &[String],
        calm_ms: Range<u64>,
        least: LeastPace,
    ) -> Option<Slowdown<'_>> {
        let nodes: Vec<usize> =
            (0..self.nodes.len()).filter(|node| honest.contains(&self.nodes[*node])).collect();
        let height = |sample: &HeadSample, node: usize| sample.heights.get(node).copied().unwrap_or_default();
        let top =
            |sample: &HeadSample| nodes.iter().map(|node| height(sample, *node)).max().unwrap_or_default();
        let before =
            |at_ms: u64| &self.samples[..self.samples.partition_point(|sample| sample.at_ms <= at_ms)];
        let old_head = before(calm_ms.start).iter().map(top).max()?;
        let least_blocks = (least.window.as_millis() / least.interval.as_millis().max(1)) as u64;
        before(calm_ms.end).iter().rev().enumerate().find_map(|(from_end, last)| {
            let first = before(last.at_ms.checked_sub(least.window.as_millis() as u64)?).last()?;
            let needed = least_blocks.max(top(last).saturating_sub(top(first)) / 2);
            let recovered = nodes.iter().filter(|node| height(first, **node) > old_head);
            let gains =
                recovered.map(|node| (height(last, *node).saturating_sub(height(first, *node)), *node));
            let (blocks, node) = gains.min().filter(|(blocks, _)| *blocks < needed)?;
            Some(Slowdown {
                node: &self.nodes[node],
                blocks,
                lasted: least.window,
                lasts_to_end: from_end == 0,
            })
        })
    }
}
