//! What the caller observes for checks: `log`, `metric`, `query`, `script` and `durability`.

use std::collections::BTreeSet;

use netsplit_spec::{NodeIndex, SeriesValue};
use serde::{Deserialize, Serialize};

use crate::experiment::CpuWait;

/// An update for one check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Checked {
    /// The state of a log. The caller sends it at each step, for each node of the check.
    Log(LogRead),
    Sample(Sample),
    Round(Round),
    Script(ScriptEnd),
    /// A script is still running after its deadline, and has waited this long for a processor since then.
    ScriptOverdue(CpuWait),
    Recount(Recount),
}

/// What has been read from one node's log since this caller began to follow it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRead {
    pub node: NodeIndex,
    /// The first line that matches.
    pub first: Option<LogLine>,
    /// The last line that matches.
    pub last: Option<LogLine>,
    /// The processes that have logged a matching line.
    #[serde(default)]
    pub matched_by: BTreeSet<String>,
    /// Why lines may be missing.
    pub lost: Option<String>,
    /// When the log last went on with a process that the backend has started after an exit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted_at_ms: Option<u64>,
    /// Whether everything has been read that the node had logged when the check [became
    /// due](crate::experiment::State::due_checks).
    pub is_whole: bool,
}

/// A line of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// When it was read, or 0 for a line of the first start that is from before the run.
    pub at_ms: u64,
    pub text: String,
}

/// One sample of a node's metrics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    pub node: NodeIndex,
    /// When the node was asked.
    pub at_ms: u64,
    /// The value of each series that the check selects, or the reason why the node did not answer.
    #[serde(with = "crate::experiment::recording::sample_values")]
    pub values: Result<Vec<SeriesValue>, String>,
}

/// An expression, evaluated on all of a check's nodes at the same time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// When the nodes were asked.
    pub at_ms: u64,
    /// The answers, in the order of the check's nodes.
    pub answers: Vec<Answer>,
}

/// The result of an expression on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Truth(bool),
    /// A check with `eachBlock` is false for the block at this height.
    FalseAt(u64),
    /// Any other value that is not empty. Two values are equal if their digests are. `shown` may be
    /// shortened.
    Value {
        shown: String,
        digest: String,
    },
    /// `null`, an empty string, or a list or map that contains only such values. The text is the error to
    /// show for it.
    Empty(String),
    /// The node answered, but the expression has no value. The text says why.
    Unusable(String),
    Unanswered(String),
}

/// How a script has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScriptEnd {
    /// The script exited by itself. If a signal terminated it, `code` is 128 plus the signal's number.
    Exited { code: i32, last_line: String },
    /// The script was killed at its deadline.
    Late { last_line: String },
    /// The script did not start, or its result is not known. The text says why.
    NotRun(String),
}

/// A comparison of the load's final transactions with the chain that the nodes have now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recount {
    /// The number of transactions that were reported as final, and remembered for this comparison.
    pub reported: u64,
    /// The number of further transactions whose blocks were lost in a way that `losesRecentBlocks` excuses.
    pub excused: u64,
    /// Whether there were more transactions than could be remembered.
    pub has_overflowed: bool,
    pub chains: Vec<ChainRead>,
}

/// One node's part of a [`Recount`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainRead {
    pub node: NodeIndex,
    pub found: Found,
}

/// Whether a node's final blocks contain the reported transactions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    EachOnce,
    /// The chain has each transaction. It has no replay protection, so further copies were not counted.
    Each,
    Missing(Wrong),
    Repeated(Wrong),
    /// The node says that it does not keep the first of the blocks in question.
    Pruned,
    /// The node's blocks could not be read. The text says why.
    Unread(String),
}

/// The transactions that do not appear exactly once in a node's chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wrong {
    pub count: u64,
    /// The id of the earliest of these transactions.
    pub id: String,
    /// The height of the block in which that transaction was reported, or `None` if only the answer to `send`
    /// has reported it as final.
    pub height: Option<u64>,
}
