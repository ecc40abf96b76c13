//! Checks the event that starts a fault, and estimates when it will come.

use std::time::Duration;

use super::custom_expectations::log_pattern;
use super::experiment::{LATEST_START, TestnetContext, bounded};
use super::repeats::Occurrence;
use super::{NodeSelector, fault};
use crate::FaultId;
use crate::read::experiment::Draft;
use crate::report::Report;
use crate::trigger::{Halt, LogTrigger};
use crate::units::clip;
use crate::valid::{AwaitedLine, NodeIndex, Trigger};

/// The start of a fault's first occurrence.
#[derive(Default)]
pub(super) struct Start {
    pub trigger: Option<Trigger>,
    pub line: Option<AwaitedLine>,
    /// When the event is expected, for previews.
    pub estimate: Duration,
}

/// A fault's position in its experiment, with the context that is needed to validate its trigger.
pub(super) struct FaultInContext<'a> {
    pub draft: &'a Draft,
    /// The index of the fault in the spec.
    pub fault: usize,
    /// The IDs of all faults in the spec.
    pub ids: &'a [String],
    /// The occurrences of the faults that are listed before this one.
    pub earlier: &'a [Occurrence],
    pub context: Option<&'a TestnetContext<'a>>,
}

impl FaultInContext<'_> {
    pub fn start(&self, report: &mut Report) -> Start {
        let fault = &self.draft.experiment.faults[self.fault];
        let earliest_ms = fault.at.as_millis() as u64;
        if let Some(height) = fault.height {
            check_height(report, &self.field("height"), height);
            let trigger = Some(Trigger::Height { height, earliest_ms });
            Start { trigger, line: None, estimate: self.time_of(height) }
        } else if let Some(log) = &fault.log {
            self.log(report, log, earliest_ms)
        } else if let Some(name) = &fault.after {
            bounded(report, &self.field("wait"), fault.wait, (Duration::ZERO, LATEST_START));
            self.after(report, name, fault.wait.unwrap_or_default(), earliest_ms)
        } else if let Some(halt) = &fault.halt {
            self.halt(report, halt)
        } else {
            Start {
                trigger: fault.before.as_ref().map(|_| Trigger::Call { earliest_ms }),
                ..Start::default()
            }
        }
    }

    fn field(&self, name: &str) -> String {
        format!("spec.faults[{}].{name}", self.fault)
    }

    fn time_of(&self, height: u64) -> Duration {
        let block_time = self.context.map_or(Duration::ZERO, |context| context.block_time);
        block_time.saturating_mul(height.try_into().unwrap_or(u32::MAX)).min(LATEST_START)
    }

    fn log(&self, report: &mut Report, log: &LogTrigger, earliest_ms: u64) -> Start {
        log_pattern(report, &self.field("log.seen"), &log.seen);
        bounded(report, &self.field("log.within"), log.within, (Duration::from_secs(1), LATEST_START));
        let within_ms = log.within.unwrap_or(LogTrigger::DEFAULT_WITHIN).as_millis() as u64;
        Start {
            trigger: Some(Trigger::Log { earliest_ms, within_ms }),
            line: self.logging_nodes(report, log).map(|of| AwaitedLine {
                pattern: log.seen.clone(),
                resume_pattern: None,
                of,
            }),
            estimate: self.draft.experiment.baseline(),
        }
    }

    fn logging_nodes(&self, report: &mut Report, log: &LogTrigger) -> Option<Vec<NodeIndex>> {
        let table = self.context?.table;
        let Some(of) = &log.of else { return Some((0..table.nodes().len()).collect()) };
        let mut selection = NodeSelector::new(table, &self.draft.experiment.name);
        fault::selected(report, &self.field("log.of"), of, &mut selection)
    }

    /// A fault can only wait for one that is listed before it, which rules out cycles.
    fn after(&self, report: &mut Report, name: &str, wait: Duration, earliest_ms: u64) -> Start {
        let first = self.earlier.iter().position(|one| one.is_named(name));
        let last = self.earlier.iter().rposition(|one| one.is_named(name));
        let Some((first, last)) = first.zip(last) else {
            self.report_unknown(report, name);
            return Start::default();
        };
        let other = &self.earlier[last];
        let lasts = self.draft.faults[other.fault].lasts.unwrap_or_default();
        let pause_ms = wait.as_millis() as u64;
        let awaits = self.draft.faults[self.fault].awaits;
        Start {
            trigger: Some(Trigger::After { first, last, pause_ms, earliest_ms, awaits }),
            line: None,
            estimate: other.at.unwrap_or_default().saturating_add(lasts).saturating_add(wait),
        }
    }

    fn report_unknown(&self, report: &mut Report, name: &str) {
        let id = FaultId::parse(name).name;
        let message = match self.ids.iter().position(|known| known == id) {
            Some(other) if other == self.fault => {
                "a fault cannot wait for itself: name another one".to_owned()
            }
            Some(other) if other > self.fault => {
                format!("`{}` is listed later: move it above this fault", clip(id))
            }
            // The turns of an upgrade are not known without the testnet.
            Some(_) if self.context.is_none() => return,
            _ => {
                let known: Vec<&str> = self.earlier.iter().map(|one| one.id.as_str()).collect();
                report.allowance.unknown("fault", name, &known)
            }
        };
        report.problem(&self.field("after"), message);
    }

    fn halt(&self, report: &mut Report, halt: &Halt) -> Start {
        let height = halt.height;
        if height < 2 {
            let message = format!("{height} leaves the old version no block: write 2 or more");
            report.problem(&self.field("halt.height"), message);
        }
        log_pattern(report, &self.field("halt.log"), &halt.log);
        if let Some(pattern) = &halt.resume_log {
            log_pattern(report, &self.field("halt.resumeLog"), pattern);
        }
        let fault = &self.draft.faults[self.fault];
        let unused = [("at", fault.at > Some(Duration::ZERO)), ("inTurn", fault.in_turn().is_some())];
        for (name, _) in unused.into_iter().filter(|(_, is_given)| *is_given) {
            report.problem(
                &self.field(name),
                "with `halt`, each node is upgraded when it has halted: remove it",
            );
        }
        Start {
            trigger: Some(Trigger::Halt {
                height,
                line_names_height: halt.names_height(),
                has_resume_log: halt.resume_log.is_some(),
            }),
            // Each occurrence fills in its own node.
            line: Some(AwaitedLine {
                pattern: halt.log.clone(),
                resume_pattern: halt.resume_log.clone(),
                of: Vec::new(),
            }),
            estimate: self.time_of(height),
        }
    }
}

pub(super) fn check_height(report: &mut Report, path: &str, height: u64) {
    if height == 0 {
        report.problem(path, "0 is too small: the first block has height 1");
    }
}
