//! Why a run did not pass, as a code for programs. docs/reference/reason-codes.md says what each means.

use std::fmt;

use serde::{
    Deserialize, Serialize,
    de::value::{Error, StrDeserializer},
};

use crate::experiment::Facts;

/// A reason code. It is serialized by name, and the names are stable, so add variants but never rename them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    // What the chain did.
    NoBlockFinalized,
    NotStalled,
    NotRecovered,
    NotHalted,
    Fork,
    StatesDiffer,
    GenesisDiffers,
    FinalBlocksLost,
    RecentBlocksLost,
    BlocksMissing,
    Misbehaviour,
    LatencyTooHigh,
    ThroughputTooLow,
    NoTransferFinalized,
    NoHonestPeer,
    OriginsGuessed,
    NotConverged,
    ForkTooDeep,
    TooManyStaleBlocks,
    NotDownloaded,
    LeechersNotChoked,
    LineLogged,
    LineNotLogged,
    MetricOutOfBounds,
    QueryFalse,
    AnswersDiffer,
    ScriptFailed,
    ScriptTimedOut,
    TransactionLost,
    TransactionRepeated,
    InvalidTransactionSucceeded,
    // What the nodes did.
    NodeNotReady,
    NoProgressInBaseline,
    NodeHung,
    NodeExited,
    ExitExcused,
    PodReplaced,
    AttackNotSeen,
    // What a fault did.
    FaultNotApplied,
    FaultNotProven,
    FaultViolated,
    FaultEndedEarly,
    FaultNotHealed,
    HealNotProven,
    // What was wrong with the interception of system calls.
    DiskNotTracked,
    ClockNotShifted,
    ListenerLost,
    NodeDisturbed,
    // What was wrong with the links, the machine or the run.
    LinkNotAsConfigured,
    LinkEmulationFailed,
    HostOverloaded,
    HostOutOfMemory,
    MachineLost,
    StateNotWritten,
    StateNotReadable,
    TestnetNotStarted,
    LateForGenesis,
    RunBrokeOff,
    Interrupted,
    SpecNotValid,
    // Why an expectation could not be judged.
    RunEnded,
    AllNodesHeld,
    FaultTooShort,
    RunTooShort,
    NodeHeldAgain,
    OtherFault,
    NodeNotWatched,
    NodeAnsweredLate,
    ObserverBehind,
    RunNotWatched,
    AnswerUnusable,
    BlocksNotCompared,
    StatesNotCompared,
    StatesNotReported,
    MisbehaviourNotJudged,
    QuorumUnknown,
    LossNotBounded,
    NoLoad,
    LoadReplaced,
    LoadNotSent,
    TooFewGuesses,
    FileNotAdded,
    LogNotWhole,
    SeriesMissing,
    ScriptNotRun,
    BlocksNotRead,
    TooManyTransactions,
    /// The result was decided by a release that had no reason codes.
    Unspecified,
    /// A code that another release has written, and that this one does not know.
    #[serde(untagged)]
    Other(String),
}

impl Reason {
    /// Returns whether this is a user-defined failure without a time limit, which a busy host does not
    /// excuse.
    pub fn is_user_criterion(&self) -> bool {
        matches!(self, Self::LineLogged | Self::ScriptFailed | Self::MetricOutOfBounds)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl From<&str> for Reason {
    fn from(name: &str) -> Self {
        let known = Self::deserialize(StrDeserializer::<Error>::new(name));
        known.unwrap_or_else(|_| Self::Other(name.to_owned()))
    }
}

/// Why a run did not pass: a code and facts for programs, and a sentence for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub reason: Reason,
    /// The status of an Experiment leaves this out, and has the sentence only under `reasons`.
    #[serde(default)]
    pub text: String,
    /// The index of the expectation whose result this is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expectation: Option<usize>,
    #[serde(flatten)]
    pub facts: Box<Facts>,
}

impl Problem {
    pub fn new(reason: Reason, text: impl Into<String>) -> Self {
        Self { reason, text: text.into(), expectation: None, facts: Box::default() }
    }

    /// Names the fault that this is about, by an id such as `crash/2`.
    #[must_use]
    pub fn of_fault(mut self, id: &str) -> Self {
        self.facts.set_fault(id);
        self
    }

    #[must_use]
    pub fn on_nodes<T: AsRef<str>>(mut self, names: impl IntoIterator<Item = T>) -> Self {
        self.facts.add_nodes(names);
        self
    }

    /// Sets [`Facts::silent`].
    #[must_use]
    pub fn silent(mut self) -> Self {
        self.facts.silent = true;
        self
    }

    /// Sets [`Facts::standstill`].
    pub(crate) fn standstill(mut self) -> Self {
        self.facts.standstill = true;
        self
    }

    /// Returns the same problem with another sentence, which is made from the present one.
    pub(crate) fn reworded(self, text: impl FnOnce(&str) -> String) -> Self {
        Self { text: text(&self.text), ..self }
    }

    /// Returns this problem unchanged if there is no excuse. Otherwise, the result has the excuse's reason,
    /// and the excuse's text comes first.
    pub(crate) fn with_excuse(mut self, excuse: Option<Self>) -> Self {
        let Some(excuse) = excuse else { return self };
        self.facts.add_excuse(&excuse.facts);
        Self { reason: excuse.reason, text: format!("{}; {}", excuse.text, self.text), ..self }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_code_is_written_by_name_and_one_of_another_release_is_kept() {
        for (reason, name) in
            [(Reason::NoBlockFinalized, "NoBlockFinalized"), (Reason::Other("Newer".to_owned()), "Newer")]
        {
            let json = format!("\"{name}\"");
            assert_eq!(serde_json::to_string(&reason).unwrap(), json);
            assert_eq!(serde_json::from_str::<Reason>(&json).unwrap(), reason);
            assert_eq!((Reason::from(name), reason.to_string()), (reason.clone(), name.to_owned()));
        }
    }

    #[test]
    fn the_documentation_has_every_code_and_no_other() {
        let page = include_str!("../../../../../docs/reference/reason-codes.md");
        let (_, table) =
            page.split_once("| code | meaning | what to do |\n").expect("the page has the codes");
        let rows = table.lines().take_while(|line| !line.is_empty());
        let documented: BTreeSet<&str> =
            rows.filter_map(|line| line.strip_prefix("| `")?.split('`').next()).collect();
        let source = include_str!("reason.rs").split("pub enum Reason {").nth(1).unwrap_or_default();
        let variants = source.lines().take_while(|line| *line != "}").map(str::trim);
        let codes: BTreeSet<&str> = variants
            .filter_map(|line| line.strip_suffix(','))
            .filter(|name| name.chars().all(char::is_alphabetic))
            .collect();
        assert_eq!(documented, codes);
    }
}
