//! What the caller observes for checks: `log`, `metric`, `query`, `script` and `durability`.

use netsplit_spec::{NodeIndex, SeriesValue};
use serde::{Deserialize, Serialize};

use super::CpuWait;

/// News for one check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Checked {
    /// At each step, for each of its nodes.
    Log(LogRead),
    Sample(Sample),
    Round(Round),
    Script(ScriptEnd),
    /// A script goes on after its deadline, and has waited for a processor for so long since.
    ScriptOverdue(CpuWait),
    Recount(Recount),
}

/// One node's log, since this caller began to follow it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRead {
    pub node: NodeIndex,
    /// The first and the last line that match.
    pub first: Option<LogLine>,
    pub last: Option<LogLine>,
    /// Why lines may be missing.
    pub lost: Option<String>,
    /// All was read that the node had logged when the check [became due](super::State::due_checks).
    pub is_whole: bool,
}

/// A line of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// When it was read.
    pub at_ms: u64,
    pub text: String,
}

/// One look at a node's metrics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    pub node: NodeIndex,
    /// When the node was asked.
    pub at_ms: u64,
    /// Each series that the check means; or why the node did not answer.
    pub values: Result<Vec<SeriesValue>, String>,
}

/// An expression, evaluated on all of a check's nodes at the same time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// When they were asked.
    pub at_ms: u64,
    /// In the order of the check's nodes.
    pub answers: Vec<Answer>,
}

/// What an expression gives on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Truth(bool),
    /// Any other value that is not empty. Two are equal if their digests are; `shown` may be shortened.
    Value {
        shown: String,
        digest: String,
    },
    /// `null`, an empty text, or a list or map of nothing else. The text is the error to show for it.
    Empty(String),
    /// Why it has no value, though the node answered.
    Unusable(String),
    Unanswered(String),
}

/// How a script has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScriptEnd {
    /// By itself. `code` is 128 more than a signal that ended it.
    Exited { code: i32, last_line: String },
    /// It was killed at its deadline.
    Late { last_line: String },
    /// Why it did not start, or its end is not known.
    NotRun(String),
}

/// The load's final transactions, held against the chain as nodes have it now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recount {
    /// Transactions that were reported final, and kept.
    pub reported: u64,
    /// There were more than could be kept.
    pub has_overflowed: bool,
    pub chains: Vec<ChainRead>,
}

/// One node's part of a [`Recount`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainRead {
    pub node: NodeIndex,
    pub found: Found,
}

/// What a node's final blocks hold of the reported transactions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    EachOnce,
    Missing(Wrong),
    Repeated(Wrong),
    /// It says that it does not keep the first of those blocks.
    Pruned,
    /// Why its blocks could not be read.
    Unread(String),
}

/// Transactions that are not there exactly once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wrong {
    pub count: u64,
    /// The earliest of them, and the block in which it was reported.
    pub id: String,
    pub height: u64,
}
