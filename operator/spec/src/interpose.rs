//! The system calls that netsplit intercepts for a testnet's nodes, and the faults that depend on them.

use serde::{Deserialize, Serialize};

use crate::capabilities::{Capabilities, Feature};
use crate::crash_point::CrashPhase;
use crate::experiment::{Experiment, Fault, FaultKind};
use crate::form::{Written, words};
use crate::report::Report;
use crate::testnet::Testnet;

/// The system calls of the nodes that netsplit intercepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default, rename_all = "camelCase")]
pub struct Interpose {
    /// Tracks the nodes' writes and syncs, which `powerOff` and `before` need, as does `disk` on a declared
    /// chain. It slows writes down.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub disk: bool,
    /// Replaces the code that reads the nodes' wall clocks, which `clock` needs on a declared chain.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub clock: bool,
    /// With `disk`, makes each new node wait up to 30s for an experiment before it changes its folder, which the
    /// `phase: first-start` of a crash point needs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub first_start: bool,
    /// What makes a creation, removal or rename survive a `powerOff`: any later sync (`journal`, the default),
    /// or only a sync of that file or its folder (`strict`).
    #[serde(skip_serializing_if = "is_default")]
    #[field(form = words("rule for renames", &Renames::ALL, Renames::as_str), or = Renames::Journal)]
    pub renames: Renames,
}

impl Interpose {
    /// Returns whether the nodes need a listener.
    pub fn is_on(self) -> bool {
        self.disk || self.clock
    }

    /// Adds the calls that `other` intercepts, and keeps the rule for renames.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        Self {
            disk: self.disk || other.disk,
            clock: self.clock || other.clock,
            first_start: self.first_start || other.first_start,
            ..self
        }
    }
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The rules by which a change of a file's name becomes durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Renames {
    #[default]
    Journal,
    Strict,
}

impl Renames {
    pub const ALL: [Self; 2] = [Self::Journal, Self::Strict];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Journal => "journal",
            Self::Strict => "strict",
        }
    }
}

/// The calls that a `disk` fault makes fail with `EIO`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum DiskErrors {
    Writes,
    Syncs,
    All,
}

impl DiskErrors {
    pub const ALL: [Self; 3] = [Self::Writes, Self::Syncs, Self::All];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Writes => "writes",
            Self::Syncs => "syncs",
            Self::All => "all",
        }
    }

    pub fn fails_writes(self) -> bool {
        self != Self::Syncs
    }

    pub fn fails_syncs(self) -> bool {
        self != Self::Writes
    }
}

impl Capabilities {
    /// Returns the calls that must be intercepted for the faults with this [key](FaultKind::key).
    pub fn interpose_for(&self, key: &str) -> Interpose {
        let is_declared = !self.has(Feature::Admin);
        Interpose {
            disk: key == "powerOff" || (is_declared && key == "disk"),
            clock: is_declared && key == "clock",
            ..Interpose::default()
        }
    }

    fn interpose_for_fault(&self, fault: &Fault) -> Interpose {
        let first_start = fault.before.as_ref().is_some_and(|point| point.phase == CrashPhase::FirstStart);
        let of_point = Interpose { disk: fault.before.is_some(), first_start, ..Interpose::default() };
        self.interpose_for(fault.kind.key()).with(of_point)
    }
}

impl Testnet {
    /// Returns the testnet as it is started for this experiment, with the `interpose` that its faults need.
    #[must_use]
    pub fn started_for(&self, experiment: &Experiment) -> Self {
        let chain = self.capabilities();
        let lists = experiment.list_crash_points;
        let has_genesis = self.declarations().iter().any(|chain| chain.start.is_some());
        let listing = Interpose { disk: lists, first_start: lists && !has_genesis, ..Interpose::default() };
        let needs = experiment.faults.iter().map(|fault| chain.interpose_for_fault(fault));
        Self { interpose: needs.fold(self.interpose.with(listing), Interpose::with), ..self.clone() }
    }

    /// Checks that the calls which a fault needs are intercepted. The error is a message for the user.
    pub(crate) fn check_interpose(&self, kind: &FaultKind) -> Result<(), String> {
        self.provides("this fault", self.capabilities().interpose_for(kind.key()))
    }

    fn provides(&self, subject: &str, needs: Interpose) -> Result<(), String> {
        if needs.first_start && !self.interpose.first_start {
            return Err(format!(
                "a crash in the first start needs a new testnet: delete `{}` and let `netsplit run` create it, or create \
                 it with `interpose: {{disk: true, firstStart: true}}` together with the experiment",
                self.name
            ));
        }
        let field = if needs.disk && !self.interpose.disk {
            "disk"
        } else if needs.clock && !self.interpose.clock {
            "clock"
        } else {
            return Ok(());
        };
        Err(format!(
            "{subject} needs `spec.interpose.{field}` in testnet `{}`: add `interpose: {{{field}: true}}` to the \
             Testnet, which restarts its nodes",
            self.name
        ))
    }
}

pub(crate) fn check_testnet(report: &mut Report, testnet: &Testnet) {
    if testnet.interpose.is_on() && !testnet.faults {
        report.problem(
            "spec.interpose",
            "only serves faults, which `faults: off` rules out: remove one of the two",
        );
    }
    if testnet.interpose.first_start && !testnet.interpose.disk {
        report.problem("spec.interpose.firstStart", "needs `disk: true`, too");
    }
    if testnet.interpose.clock && !testnet.chain.is_declared() && report.was_read("spec.chain") {
        report.problem("spec.interpose.clock", "the built-in node shifts its own clock: remove it");
    }
}

/// Refuses the faults for which the testnet does not intercept the calls. Parsing skips this check, because the
/// testnet of a file may yet be [started for](Testnet::started_for) the experiment.
pub(crate) fn check_faults(report: &mut Report, experiment: &Experiment, testnet: &Testnet) {
    let listing = Interpose { disk: experiment.list_crash_points, ..Interpose::default() };
    if let Err(refusal) = testnet.provides("this field", listing) {
        report.problem("spec.listCrashPoints", refusal);
    }
    let chain = testnet.capabilities();
    for (n, fault) in experiment.faults.iter().enumerate() {
        if let Err(refusal) = testnet.provides("this fault", chain.interpose_for_fault(fault)) {
            report.problem(&format!("spec.faults[{n}].{}", fault.kind.key()), refusal);
        }
    }
}
