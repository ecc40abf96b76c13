//! Checks are expectations for which the caller reads logs, queries nodes or runs a program. Each check
//! becomes due at some time, and the caller then works on it until there is a finding.

mod durability;
mod log;
mod metric;
mod query;
mod script;

use netsplit_spec::checks::{ValidCheck, When};
use serde::{Deserialize, Serialize};

use self::{durability::Durability, log::Log, metric::Metric, query::Query, script::Script};
use super::{delay::Delay, ruling::Ruling};
use crate::experiment::{
    Checked, Observed, Outcome, Problem, Reason, limits::STEP_GAP_MS, record::view::Record,
    rules::evidence::Need, span::Span,
};

/// The number of characters of a pattern, an expression or a command that appear in a check's name.
const MAX_NAME_CHARS: usize = 60;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Check {
    /// The check's index among the expectations.
    index: usize,
    kind: Kind,
    due_ms: Option<u64>,
    finding: Option<Finding>,
    /// Whether an earlier caller has observed a part of the run.
    is_resumed: bool,
    /// Whether, after its time limit, the check was met or could not be observed any more.
    is_delay_over: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    Log(Log),
    Metric(Metric),
    Query(Query),
    Script(Script),
    Durability(Durability),
}

/// When a check is decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The check is decided at a time of its own, for which the run waits.
    Own,
    /// The check is decided in the final audit, after the checks that are listed before it, because a script
    /// may change what the next check finds.
    FinalAudit,
    /// The check is decided after all others, because it covers the whole run.
    Last,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Finding {
    Met {
        detail: String,
        measured_ms: Option<u64>,
    },
    /// The check was missed. It fails unless the record has an excuse for `window`.
    Missed {
        problem: Problem,
        window: Span,
    },
    /// The check fails, however busy the host was.
    Broken(Problem),
    /// Evidence is missing, so the result is Invalid.
    Lacks(Problem),
}

impl Finding {
    fn invalid(reason: Reason, detail: impl Into<String>) -> Self {
        Self::Lacks(Problem::new(reason, detail))
    }
}

/// One step, as a check sees it.
struct Step<'a> {
    record: &'a Record<'a>,
    news: &'a [Checked],
    due_ms: Option<u64>,
    is_resumed: bool,
}

pub(super) fn text(check: &ValidCheck, fault_ids: &[String]) -> String {
    match check {
        ValidCheck::Log(wanted) => log::text(wanted, fault_ids),
        ValidCheck::Metric(wanted) => metric::text(wanted),
        ValidCheck::Query(wanted) => query::text(wanted),
        ValidCheck::Script(wanted) => format!("script {}", quoted(&wanted.script.run)),
        ValidCheck::Durability => "durability".to_owned(),
    }
}

/// Returns the text in backticks, on one line, and shortened if it is long.
fn quoted(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(MAX_NAME_CHARS) {
        Some((end, _)) => format!("`{}...`", &line[..end]),
        None => format!("`{line}`"),
    }
}

/// Formats a count with its noun, such as `1 node` or `4 nodes`.
fn counted(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

impl Check {
    pub fn new(index: usize, check: &ValidCheck) -> Self {
        let kind = match check {
            ValidCheck::Log(wanted) => Kind::Log(Log::new(wanted)),
            ValidCheck::Metric(wanted) => Kind::Metric(Metric::new(wanted)),
            ValidCheck::Query(wanted) => Kind::Query(Query::new(wanted)),
            ValidCheck::Script(wanted) => Kind::Script(Script::new(wanted)),
            ValidCheck::Durability => Kind::Durability(Durability),
        };
        Self { index, kind, due_ms: None, finding: None, is_resumed: false, is_delay_over: false }
    }

    pub fn turn(&self) -> Turn {
        match &self.kind {
            Kind::Log(log) if log.has_deadline() => Turn::Own,
            Kind::Script(script) if !script.runs_at_end() => Turn::Own,
            Kind::Log(_) => Turn::Last,
            Kind::Metric(metric) if metric.when == When::Always => Turn::Last,
            _ => Turn::FinalAudit,
        }
    }

    /// Returns whether this is a `log` check with `never`, which also covers the baseline.
    pub fn forbids_lines(&self) -> bool {
        matches!(&self.kind, Kind::Log(log) if !log.has_deadline())
    }

    /// Returns the height at which a script is to begin, until it does.
    pub fn awaited_height(&self) -> Option<u64> {
        let Kind::Script(script) = &self.kind else { return None };
        script.height.filter(|_| self.due_ms.is_none())
    }

    /// Returns whether this is a script that has started, or that only waits for the pause after the previous
    /// one.
    pub fn is_started_script(&self) -> bool {
        let Kind::Script(script) = &self.kind else { return false };
        self.due_ms.is_some() || script.after_previous_ms.and(script.at_ms).is_some()
    }

    pub fn is_script(&self) -> bool {
        matches!(self.kind, Kind::Script(_))
    }

    /// Schedules or cancels a script that waits for the previous one, which has ended with this outcome.
    pub fn follow(&mut self, record: &Record<'_>, previous: Outcome) {
        let Kind::Script(Script { at_ms: at_ms @ None, after_previous_ms: Some(pause_ms), .. }) =
            &mut self.kind
        else {
            return;
        };
        if previous == Outcome::Passed {
            *at_ms = Some(record.so_far().lasts_ms() + *pause_ms);
        } else {
            self.finding =
                Some(Finding::invalid(Reason::ScriptNotRun, "the script before it did not succeed"));
        }
    }

    /// Returns when the check became due, which is when the caller began its work.
    pub fn due_ms(&self) -> Option<u64> {
        self.due_ms
    }

    /// Returns the check's index while the caller has to work on it.
    pub fn due(&self) -> Option<usize> {
        (self.due_ms.is_some() && (self.finding.is_none() || self.is_overdue())).then_some(self.index)
    }

    /// Returns whether the check has missed its time limit, but may still be met late. The caller keeps
    /// working on it until the miss is judged.
    fn is_overdue(&self) -> bool {
        let can_be_late = match &self.kind {
            Kind::Log(log) => log.has_deadline(),
            Kind::Query(_) => true,
            Kind::Script(script) => script.is_overdue(),
            Kind::Metric(_) | Kind::Durability(_) => false,
        };
        can_be_late && !self.is_delay_over && matches!(self.finding, Some(Finding::Missed { .. }))
    }

    /// Records whether an overdue check is still missed. `news` is `None` if the caller's work has been
    /// aborted.
    fn see_delay(&mut self, record: &Record<'_>, news: Option<&[Checked]>) {
        let goes_on = news.is_some_and(|news| match &mut self.kind {
            // A new operator has not read the earlier lines.
            Kind::Log(log) => !self.is_resumed && log.is_still_missed(record, news),
            Kind::Query(query) => query.is_still_missed(record, news),
            Kind::Script(script) => {
                let step = Step { record, news, due_ms: self.due_ms, is_resumed: self.is_resumed };
                self.finding = script.see_overrun(&step).or(self.finding.take());
                script.is_overdue()
            }
            Kind::Metric(_) | Kind::Durability(_) => false,
        });
        self.is_delay_over = !goes_on;
    }

    /// Makes the check due if its turn, its height or its own time has come.
    pub fn begin(&mut self, record: &Record<'_>, is_its_turn: bool) {
        let is_its_turn = self.awaited_height().map_or(is_its_turn, |height| record.nodes.height >= height);
        let own_ms = match &self.kind {
            Kind::Log(log) => log.deadline_ms(record),
            Kind::Script(script) => script.at_ms.map(|at_ms| record.zero_ms + at_ms),
            _ => None,
        };
        if self.due_ms.is_some() || !own_ms.map_or(is_its_turn, |own_ms| record.now_ms >= own_ms) {
            return;
        }
        self.due_ms = Some(record.now_ms);
        // A script that starts late would not run during the faults that it was timed for.
        if matches!(self.kind, Kind::Script(Script { after_previous_ms: None, .. }))
            && own_ms.is_some_and(|own_ms| record.now_ms > own_ms + STEP_GAP_MS)
        {
            let excuse = record.invalidating_cause(Span::new(own_ms.unwrap_or_default(), record.now_ms));
            let reason = excuse.map_or(Reason::RunNotWatched, |excuse| excuse.reason);
            self.finding = Some(Finding::invalid(reason, "it could not be started at its time"));
        }
    }

    pub fn resume(&mut self) {
        self.is_resumed = true;
        // A second attempt could pass where the first one has failed.
        if self.is_script() && self.due().is_some() {
            let text = "another operator took over while it ran, so its result is not known";
            self.finding = Some(Finding::invalid(Reason::RunNotWatched, text));
        }
    }

    pub fn see(&mut self, record: &Record<'_>, observed: &Observed) {
        let news = observed.checks.get(&self.index);
        if self.is_overdue() {
            self.see_delay(record, news.map(Vec::as_slice));
        }
        if self.finding.is_some() {
            return;
        }
        if news.is_none() && self.due_ms.is_some() {
            self.finding = Some(Finding::invalid(Reason::RunBrokeOff, "netsplit stopped running this check"));
            return;
        }
        let step = Step {
            record,
            news: news.map_or(&[], Vec::as_slice),
            due_ms: self.due_ms,
            is_resumed: self.is_resumed,
        };
        self.finding = match &mut self.kind {
            Kind::Log(log) => log.see(&step),
            Kind::Metric(metric) => metric.see(&step),
            Kind::Query(query) => query.see(&step),
            Kind::Script(script) => script.see(&step),
            Kind::Durability(_) => Durability::see(&step),
        };
    }

    pub(super) fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        Some(match self.finding.clone()? {
            Finding::Met { .. } if self.awaits_blocks(record) => return None,
            Finding::Met { detail, measured_ms } => {
                Ruling::passed_with(record, &self.needs(), detail, measured_ms)
            }
            Finding::Missed { problem, window } if problem.reason.is_user_criterion() => {
                Ruling::failed_unless(record.interference(window), problem).missed_at(window.to_ms)
            }
            Finding::Missed { problem, window } => {
                let delay = Delay::new(record, window, record.now_ms.saturating_sub(window.to_ms));
                let delay = delay.awaiting_chain(record, window.lasts_ms(), self.is_overdue());
                let hindrance = match &self.kind {
                    Kind::Script(script) => script.hindrance(),
                    Kind::Query(query) => query.hindrance(),
                    _ => None,
                };
                Ruling::late(record, Delay { hindrance, ..delay }, problem)
            }
            Finding::Broken(problem) => Ruling::failed(problem),
            Finding::Lacks(problem) => Ruling::invalid_because(problem),
        })
    }

    /// Returns whether blocks that the check needs may still come. They were complete when it began, but the audit is
    /// repeated, and a node's stream may then be behind its newest answer.
    fn awaits_blocks(&self, record: &Record<'_>) -> bool {
        self.needs().iter().any(|need| matches!(need, Need::Blocks))
            && !record.at_end
            && record.awaits_blocks()
    }

    /// Describes the overload of the host, if there was one when a user-defined criterion was violated.
    pub fn overload(&self, record: &Record<'_>) -> Option<String> {
        match self.finding.as_ref()? {
            Finding::Missed { problem, window } if problem.reason.is_user_criterion() => {
                record.pressure.excuse(window.from_ms, window.to_ms)
            }
            _ => None,
        }
    }

    /// Returns the evidence that the check needs in addition to its own observations.
    fn needs(&self) -> Vec<Need> {
        match &self.kind {
            Kind::Metric(metric) if metric.when == When::Always => {
                vec![Need::Driven { longest_gap_ms: crate::experiment::limits::UNSAMPLED_MS }]
            }
            Kind::Durability(_) => vec![Need::Blocks],
            _ => Vec::new(),
        }
    }
}
