//! The interval in which a block can have become final.
//!
//! A node that reports times gives an exact one. Otherwise netsplit only knows when it read the block, which may be
//! later for three reasons: the node was not watched, the read was delayed, or the node had made the block before a
//! fault suspended it. An expectation is met or missed only if that holds for every time in the interval.

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use crate::experiment::{
    Problem, Reason, limits::LAGGED_READ_MS, log::seconds, record::view::Record, span::Span,
};

/// A block above every height that its node has reported before.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fresh {
    pub node: NodeIndex,
    pub height: u64,
    pub time: BlockTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BlockTime {
    /// The interval, unless the block is from before a suspension. It ends at the time that the block was given.
    pub read: Span,
    /// The node, if it was not watched at the start of `read`. Otherwise a busy host or a slow poll explains `read`.
    pub unwatched: Option<NodeIndex>,
    /// The interval's earlier part. It is kept apart because a stopped node makes no block between the two parts.
    pub hidden: Option<Hidden>,
}

/// The possibility that a node had a block before a fault suspended it, and has only shown it afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hidden {
    pub node: NodeIndex,
    pub since_ms: u64,
    /// How long the chain may have made progress unseen.
    pub unseen_ms: u64,
}

/// Why a block may be older than it seems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Doubt {
    Unwatched(NodeIndex),
    /// The block was read at the end of this time.
    ReadLate(Span),
    Suspended(NodeIndex),
    /// The block is not final, and the first poll after a heal has shown it.
    FirstPoll,
}

impl BlockTime {
    pub fn exact(at_ms: u64) -> Self {
        Self { read: Span::at(at_ms), unwatched: None, hidden: None }
    }

    pub fn earliest_ms(self) -> u64 {
        self.hidden.map_or(self.read.from_ms, |hidden| hidden.since_ms.min(self.read.from_ms))
    }

    pub fn latest_ms(self) -> u64 {
        self.read.to_ms
    }

    /// Returns why the block may have become final before `at_ms`, or `None` if it certainly has not.
    pub fn may_be_before(self, at_ms: u64) -> Option<Doubt> {
        if self.read.from_ms < at_ms {
            return Some(self.unwatched.map_or(Doubt::ReadLate(self.read), Doubt::Unwatched));
        }
        self.hidden.filter(|hidden| hidden.since_ms < at_ms).map(|hidden| Doubt::Suspended(hidden.node))
    }

    /// Returns the time of a block, or `at_ms` if there is none or it is older.
    pub fn or_start(time: Option<Self>, at_ms: u64) -> Self {
        time.filter(|time| time.latest_ms() > at_ms)
            .map_or(Self::exact(at_ms), |time| time.after(Self::exact(at_ms)))
    }

    /// Narrows the interval of a block that is higher than the one of `lower`, and so cannot be older.
    pub fn after(self, lower: Self) -> Self {
        let earliest_ms = lower.earliest_ms();
        // A scheduling lag may be measured only after the lower block was read, and is then missing from its interval.
        let from_ms =
            if self.unwatched.is_some() { self.read.from_ms.max(earliest_ms) } else { self.read.from_ms };
        Self {
            read: Span::new(from_ms, self.latest_ms().max(lower.latest_ms())),
            hidden: self.hidden.map(|hidden| Hidden { since_ms: hidden.since_ms.max(earliest_ms), ..hidden }),
            ..self
        }
    }
}

/// The highest block from before some moment, such as a heal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OldBlocks {
    /// The highest block that is certain to be old.
    pub height: u64,
    doubtful: Option<Doubtful>,
}

/// A block that may be old.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Doubtful {
    pub height: u64,
    pub why: Doubt,
}

impl OldBlocks {
    pub fn up_to(height: u64) -> Self {
        Self { height, doubtful: None }
    }

    /// Records a block, which is old if it became final before `at_ms`.
    pub fn see(&mut self, height: u64, time: BlockTime, at_ms: u64) {
        if time.latest_ms() < at_ms {
            self.height = self.height.max(height);
        } else if let Some(why) = time.may_be_before(at_ms) {
            self.doubt(height, why);
        }
    }

    pub fn doubt(&mut self, height: u64, why: Doubt) {
        if height > self.highest() {
            self.doubtful = Some(Doubtful { height, why });
        }
    }

    /// Returns the highest block that may be old, unless it is certain to be.
    pub fn doubtful(self) -> Option<Doubtful> {
        self.doubtful.filter(|block| block.height > self.height)
    }

    /// Returns the height above which every block is certain to be new.
    pub fn highest(self) -> u64 {
        self.doubtful().map_or(self.height, |block| block.height)
    }

    pub fn forget_above(&mut self, height: u64) {
        self.height = self.height.min(height);
        self.doubtful = self.doubtful.filter(|block| block.height <= height);
    }
}

impl Doubtful {
    /// Returns the problem for a result that depends on this block. `consequence` says what may be true instead.
    pub fn problem(self, record: &Record<'_>, consequence: &str) -> Problem {
        let Self { height, why } = self;
        let name = |node: NodeIndex| record.nodes.name(node);
        let (reason, node, text) = match why {
            Doubt::ReadLate(read) => {
                let at = seconds(read.to_ms.saturating_sub(record.started_ms));
                return record.answered_late(
                    read,
                    &format!("the block at {at} may have been read late, so {consequence}"),
                );
            }
            Doubt::FirstPoll => {
                let text =
                    format!("the first poll after the heal has shown block {height}, so {consequence}");
                return Problem::new(Reason::NodeNotWatched, text);
            }
            Doubt::Unwatched(node) => {
                let what = "reported it late, or after it had not been watched";
                (
                    Reason::NodeNotWatched,
                    node,
                    format!("the time of a block is not known: {} {what}", name(node)),
                )
            }
            Doubt::Suspended(node)
                if record.nodes.list[node].unseen.replay.is_some_and(|it| it.is_unbounded) =>
            {
                let text = format!(
                    "netsplit had never caught up with the blocks of {} before it was paused or stopped, and cannot \
                     tell which blocks are new; lower the load, or use a faster host",
                    name(node)
                );
                (Reason::ObserverBehind, node, text)
            }
            Doubt::Suspended(node) => {
                let text = format!(
                    "{} may have had block {height} before it was paused or stopped, so {consequence}; if the chain is only \
                     slow, allow at least the time of the node's shutdown, of its start, and of two steps of finality",
                    name(node)
                );
                (Reason::NodeNotWatched, node, text)
            }
        };
        Problem::new(reason, text).on_nodes([name(node)])
    }
}

impl Record<'_> {
    /// Returns the problem for blocks that were read late in this time. The host is blamed only if it was
    /// overloaded then.
    pub fn answered_late(&self, unread: Span, what: &str) -> Problem {
        // The step that measures a lag may come shortly before or after the read that the lag has delayed.
        let around = Span::new(unread.from_ms.saturating_sub(LAGGED_READ_MS), unread.to_ms + LAGGED_READ_MS);
        match self.pressure.overload_in(around) {
            Some(overload) => Problem::new(Reason::HostOverloaded, format!("{overload}; {what}")),
            None => Problem::new(Reason::NodeAnsweredLate, format!("a node was slow to answer: {what}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_old_doubtful_or_new_by_its_interval() {
        let read = Span::new(400, 500);
        let hidden = Some(Hidden { node: 7, since_ms: 100, unseen_ms: 0 });
        let seen_at = |at_ms| {
            let mut old = OldBlocks::up_to(20);
            old.see(21, BlockTime { read, unwatched: None, hidden }, at_ms);
            (old.height, old.doubtful().map(|block| block.why))
        };
        let expected =
            [(20, None), (20, Some(Doubt::Suspended(7))), (20, Some(Doubt::ReadLate(read))), (21, None)];
        assert_eq!([100, 400, 500, 501].map(seen_at), expected);
    }

    #[test]
    fn one_timely_report_removes_the_doubt_about_a_block() {
        let mut old = OldBlocks::up_to(20);
        old.see(21, BlockTime { read: Span::new(1_000, 2_500), unwatched: Some(1), hidden: None }, 2_000);
        assert_eq!((old.height, old.highest()), (20, 21));
        old.see(21, BlockTime::exact(1_900), 2_000);
        assert_eq!((old.height, old.doubtful()), (21, None));
    }
}
