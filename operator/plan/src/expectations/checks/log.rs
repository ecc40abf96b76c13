//! `log`: no line matches a pattern, or a line of each node does in time.

use netsplit_spec::{
    NodeIndex,
    checks::{Seen, ValidLog},
    format_duration,
};
use serde::{Deserialize, Serialize};

use super::{Finding, Step, counted, quoted};
use crate::experiment::{
    Checked, LogLine, LogRead, Problem, Reason,
    limits::{LOG_CAUSE_MS, LOG_END_MS},
    log::{listed, seconds},
    record::view::Record,
    span::Span,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Log {
    seen: Option<Seen>,
    /// The nodes that have not logged a matching line so far.
    silent: Vec<NodeIndex>,
}

pub(super) fn text(wanted: &ValidLog, fault_ids: &[String]) -> String {
    let pattern = quoted(&wanted.pattern);
    let Some(Seen { within, after }) = wanted.seen else { return format!("log never has {pattern}") };
    let after = after.map_or_default(|fault| format!(" after {}", fault_ids[fault]));
    format!("log has {pattern} within {}{after}", format_duration(within))
}

impl Log {
    pub fn new(wanted: &ValidLog) -> Self {
        Self { seen: wanted.seen, silent: wanted.of.clone() }
    }

    pub fn has_deadline(&self) -> bool {
        self.seen.is_some()
    }

    /// Returns the time from which `within` counts, once that is known.
    fn origin_ms(&self, record: &Record<'_>) -> Option<u64> {
        self.seen?.after.map_or(Some(record.zero_ms), |fault| record.faults[fault].healed_at_ms)
    }

    pub fn deadline_ms(&self, record: &Record<'_>) -> Option<u64> {
        Some(self.origin_ms(record)? + self.seen?.within.as_millis() as u64)
    }

    pub fn see(&mut self, step: &Step<'_>) -> Option<Finding> {
        let reads =
            step.news.iter().filter_map(|news| if let Checked::Log(read) = news { Some(read) } else { None });
        let reads: Vec<&LogRead> = reads.filter(|read| self.silent.contains(&read.node)).collect();
        let found = match self.seen {
            Some(seen) => self.see_wanted(step.record, seen, &reads),
            None => see_forbidden(step.record, &reads),
        };
        found.or_else(|| self.conclude(step, &reads))
    }

    fn see_wanted(&mut self, record: &Record<'_>, seen: Seen, reads: &[&LogRead]) -> Option<Finding> {
        let deadline_ms = self.deadline_ms(record).unwrap_or(u64::MAX);
        let lines = reads.iter().filter_map(|read| {
            let times = seen.after.map_or(Some(0..u64::MAX), |fault| record.times_after(fault, read.node))?;
            let counts = |line: &&LogLine| times.contains(&line.at_ms) && line.at_ms <= deadline_ms;
            Some((read.node, read.first.iter().chain(&read.last).find(counts)?))
        });
        let (node, line) = lines
            .inspect(|(node, _)| self.silent.retain(|silent| silent != node))
            .max_by_key(|(_, line)| line.at_ms)?;
        self.silent.is_empty().then(|| Finding::Met {
            detail: format!("on each node; as the last one, {}", logged(record, node, line)),
            measured_ms: Some(
                self.origin_ms(record).map_or(0, |origin_ms| line.at_ms.saturating_sub(origin_ms)),
            ),
        })
    }

    /// Returns whether, after the deadline, a node still has no matching line in a log that is known to be
    /// complete.
    pub fn is_still_missed(&mut self, record: &Record<'_>, news: &[Checked]) -> bool {
        let after = self.seen.and_then(|seen| seen.after);
        for news in news {
            let Checked::Log(read) = news else { continue };
            let times = after.map_or(Some(0..u64::MAX), |fault| record.times_after(fault, read.node));
            let counts = |line: &LogLine| times.as_ref().is_some_and(|times| times.contains(&line.at_ms));
            if read.lost.is_some() || read.first.iter().chain(&read.last).any(counts) {
                self.silent.retain(|node| *node != read.node);
            }
        }
        !self.silent.is_empty()
    }

    /// Returns the finding for the nodes without a matching line. The absence of such a line proves something
    /// only if the whole log was read.
    fn conclude(&self, step: &Step<'_>, reads: &[&LogRead]) -> Option<Finding> {
        let record = step.record;
        let due_ms = step.due_ms?;
        let replaced_ms = |node| record.replaced_at_ms(self.seen?.after?, node);
        if let Some(node) =
            self.silent.iter().find(|node| replaced_ms(**node).is_some_and(|at_ms| at_ms < due_ms))
        {
            let text = format!(
                "another upgrade ended {} before it had logged such a line",
                record.nodes.name(*node)
            );
            return Some(Finding::Lacks(
                Problem::new(Reason::NodeHeldAgain, text).on_nodes([record.nodes.name(*node)]),
            ));
        }
        let mut missed = Vec::new();
        let mut missing = None;
        for node in &self.silent {
            let read = reads.iter().find(|read| read.node == *node);
            let why = match read {
                Some(LogRead { lost: Some(why), .. }) => why.as_str(),
                Some(read) if read.is_whole => {
                    missed.push(record.nodes.name(*node).to_owned());
                    continue;
                }
                _ if record.now_ms <= due_ms + LOG_END_MS => return None,
                _ => "its end could not be read",
            };
            let name = record.nodes.name(*node);
            missing.get_or_insert_with(|| {
                Problem::new(Reason::LogNotWhole, format!("lines of {name} may be lost: {why}"))
                    .on_nodes([name])
            });
        }
        if step.is_resumed {
            return Some(Finding::invalid(
                Reason::LogNotWhole,
                "lines may be lost: another operator took over",
            ));
        }
        Some(match (self.origin_ms(record), missing) {
            (Some(origin_ms), _) if !missed.is_empty() => {
                let detail = format!("{} logged no such line in time", listed(missed.iter().cloned()));
                let problem = Problem::new(Reason::LineNotLogged, detail).on_nodes(missed);
                Finding::Missed { problem, window: Span::new(origin_ms, due_ms) }
            }
            (_, Some(missing)) => Finding::Lacks(missing),
            (_, None) => Finding::Met {
                detail: format!("no such line on {}", counted(missed.len(), "node")),
                measured_ms: None,
            },
        })
    }
}

fn see_forbidden(record: &Record<'_>, reads: &[&LogRead]) -> Option<Finding> {
    let lines = reads.iter().filter_map(|read| Some((read.node, read.first.as_ref()?)));
    let (node, line) = lines.min_by_key(|(_, line)| line.at_ms)?;
    let window = Span::new(line.at_ms.saturating_sub(LOG_CAUSE_MS), line.at_ms);
    let mut problem =
        Problem::new(Reason::LineLogged, logged(record, node, line)).on_nodes([record.nodes.name(node)]);
    problem.facts.message = Some(line.text.clone());
    Some(Finding::Missed { problem, window })
}

fn logged(record: &Record<'_>, node: NodeIndex, line: &LogLine) -> String {
    let at = match line.at_ms {
        0 => "its first start".to_owned(),
        at_ms => seconds(at_ms.saturating_sub(record.started_ms)),
    };
    format!("{} logged at {at}: {}", record.nodes.name(node), line.text)
}
