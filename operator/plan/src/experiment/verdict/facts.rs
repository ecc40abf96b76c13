//! The typed fields of a verdict, which programs read instead of its sentences. Their JSON keys are stable, and
//! docs/reference/reason-codes.md lists them.

use std::time::Duration;

use netsplit_spec::{FaultId, MAIN_PROCESS, ValidExpectation, checks::ValidCheck};
use serde::{Deserialize, Serialize};

use crate::experiment::{
    ExitStatus, is_default,
    log::seconds,
    record::nodes::exits::{logged, process_name},
};

/// The maximum number of nodes in one list. A run's state has to fit into the status of a Kubernetes object.
const MAX_NODES: usize = 32;

/// What a problem or the result of an expectation is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Facts {
    /// The name of the fault, without its turn.
    #[serde(skip_serializing_if = "is_default")]
    pub fault: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub turn: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub nodes: Vec<String>,
    /// `node`, the name of a sidecar, or the kernel's name for a child of one of these.
    #[serde(skip_serializing_if = "is_default")]
    pub process: Option<String>,
    /// The line that the sentence quotes from a node's log, or from the output of a script.
    #[serde(skip_serializing_if = "is_default")]
    pub message: Option<String>,
    /// The series that was out of bounds, with all its labels.
    #[serde(skip_serializing_if = "is_default")]
    pub series: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub exit: Option<NodeExit>,
    /// Whether running nodes did not answer. The reason code may be that of an excuse.
    #[serde(skip_serializing_if = "is_default")]
    pub silent: bool,
    /// Whether nodes stopped after they had followed the chain.
    #[serde(skip_serializing_if = "is_default")]
    pub standstill: bool,
}

impl Facts {
    /// Names the fault by an id such as `crash/2`.
    pub fn set_fault(&mut self, id: &str) {
        let FaultId { name, turn } = FaultId::parse(id);
        (self.fault, self.turn) = (Some(name.to_owned()), turn);
    }

    /// Adds the nodes that are not listed yet, as far as the list has room.
    pub fn add_nodes<T: AsRef<str>>(&mut self, names: impl IntoIterator<Item = T>) {
        for name in names {
            if self.nodes.len() < MAX_NODES && !self.nodes.iter().any(|known| known == name.as_ref()) {
                self.nodes.push(name.as_ref().to_owned());
            }
        }
    }

    /// Adds the facts of a problem whose sentence is put in front of this one.
    pub(crate) fn add_excuse(&mut self, excuse: &Self) {
        if self.fault.is_none() {
            (self.fault, self.turn) = (excuse.fault.clone(), excuse.turn);
        }
        self.add_nodes(&excuse.nodes);
        self.silent |= excuse.silent;
        self.standstill |= excuse.standstill;
    }

    /// Returns the node whose exit this is about.
    pub fn exited_node(&self) -> Option<&str> {
        self.exit.as_ref().and(self.nodes.first()).map(String::as_str)
    }

    /// Returns the sentence for the exit, if this is about one.
    pub fn describe_exit(&self) -> Option<String> {
        let NodeExit { status, moment, at_start, at_ms, child_of, kubelet_reason } = self.exit.as_ref()?;
        let what = match moment {
            ExitMoment::InShutdown => "crashed in its shutdown",
            ExitMoment::AfterPowerLoss => "exited after a power loss",
            ExitMoment::DuringRun => "exited during the run",
        };
        let process = self.process.as_deref().filter(|name| *name != MAIN_PROCESS || child_of.is_some());
        let process = process.map(|name| format!(" ({})", process_name(name, child_of.as_deref())));
        let kubelet = kubelet_reason.as_ref().map(|reason| format!(" (the kubelet reports {reason})"));
        Some(format!(
            "{} {what}{}{}, at {}: {status}{}{}",
            self.nodes.first()?,
            process.unwrap_or_default(),
            kubelet.unwrap_or_default(),
            seconds((*at_ms)?),
            if *at_start { " at its start" } else { "" },
            logged(self.message.as_deref()),
        ))
    }
}

/// An exit of a node that no fault has asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeExit {
    #[serde(flatten)]
    pub status: ExitStatus,
    pub moment: ExitMoment,
    /// Whether the process exited before it was seen running.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_start: bool,
    /// The time since the start of the run. It is not known for the verdict of an earlier release.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_ms: Option<u64>,
    /// For a child process, `node` or the name of the sidecar that started it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub child_of: Option<String>,
    /// Why the container has ended, such as `OOMKilled`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kubelet_reason: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ExitMoment {
    InShutdown,
    AfterPowerLoss,
    /// Any other moment, including one that only a later release knows.
    #[serde(other)]
    DuringRun,
}

/// What an expectation demands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Expected {
    #[serde(skip_serializing_if = "is_default")]
    pub kind: ExpectationKind,
    /// The expectation's `within`.
    #[serde(skip_serializing_if = "is_default")]
    pub limit_ms: Option<u64>,
    /// The id of the fault from which the limit counts.
    #[serde(skip_serializing_if = "is_default")]
    pub after: Option<String>,
    /// The selector of the series that a `metric` checks.
    #[serde(skip_serializing_if = "is_default")]
    pub selector: Option<String>,
    /// Whether a `metric` has both a lower and an upper bound.
    #[serde(skip_serializing_if = "is_default")]
    pub is_range: bool,
    /// The `name` of a `check`.
    #[serde(skip_serializing_if = "is_default")]
    pub check: Option<String>,
}

/// The key of an expectation in an experiment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ExpectationKind {
    Stall,
    Recover,
    Progress,
    Agreement,
    Validity,
    Latency,
    Throughput,
    HonestPeer,
    Anonymity,
    Converge,
    Forks,
    Download,
    Log,
    Metric,
    Query,
    Script,
    Durability,
    Check,
    /// A kind that only another release knows.
    #[default]
    #[serde(other)]
    Unknown,
}

impl std::fmt::Display for ExpectationKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

impl std::fmt::Display for ExitMoment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

impl Expected {
    pub(crate) fn of(expectation: &ValidExpectation, fault_ids: &[String]) -> Self {
        use ExpectationKind as Kind;
        let plain = |kind| Self { kind, ..Self::default() };
        let timed = |kind, within: Duration, fault: Option<usize>| Self {
            limit_ms: Some(within.as_millis() as u64),
            after: fault.map(|fault| fault_ids[fault].clone()),
            ..plain(kind)
        };
        match expectation {
            ValidExpectation::Stall { within, fault } => timed(Kind::Stall, *within, Some(*fault)),
            ValidExpectation::Recover { within, fault } => timed(Kind::Recover, *within, Some(*fault)),
            ValidExpectation::Converge { within, fault } => timed(Kind::Converge, *within, Some(*fault)),
            ValidExpectation::Progress { within } => timed(Kind::Progress, *within, None),
            ValidExpectation::HonestPeer { within, .. } => timed(Kind::HonestPeer, *within, None),
            ValidExpectation::Download(download) => timed(Kind::Download, download.within, None),
            ValidExpectation::Agreement => plain(Kind::Agreement),
            ValidExpectation::Validity => plain(Kind::Validity),
            ValidExpectation::Latency(_) => plain(Kind::Latency),
            ValidExpectation::Throughput { .. } => plain(Kind::Throughput),
            ValidExpectation::Anonymity { .. } => plain(Kind::Anonymity),
            ValidExpectation::Forks(_) => plain(Kind::Forks),
            ValidExpectation::Check(ValidCheck::Log(log)) => {
                log.seen.map_or_else(|| plain(Kind::Log), |seen| timed(Kind::Log, seen.within, seen.after))
            }
            ValidExpectation::Check(ValidCheck::Metric(metric)) => Self {
                selector: Some(metric.series.to_string()),
                is_range: metric.at_least.is_some() && metric.at_most.is_some(),
                ..plain(Kind::Metric)
            },
            ValidExpectation::Check(ValidCheck::Query(query)) => match &query.of_chain {
                Some(own) => Self { check: Some(own.name.clone()), ..timed(Kind::Check, query.within, None) },
                None => timed(Kind::Query, query.within, None),
            },
            ValidExpectation::Check(ValidCheck::Script(script)) => timed(Kind::Script, script.within, None),
            ValidExpectation::Check(ValidCheck::Durability) => plain(Kind::Durability),
        }
    }

    pub fn limit(&self) -> Option<Duration> {
        self.limit_ms.map(Duration::from_millis)
    }

    /// Returns whether the limit counts from a heal, and asks for new blocks.
    pub fn is_recovery(&self) -> bool {
        matches!(self.kind, ExpectationKind::Recover | ExpectationKind::Converge)
    }
}
