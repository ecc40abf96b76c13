//! `query`: within a time limit, an expression is true on all nodes at once, or has the same value on all.

use netsplit_spec::{
    NodeIndex,
    checks::{OfChain, ValidQuery},
    format_duration,
};
use serde::{Deserialize, Serialize};

use super::{Finding, Step, counted, quoted};
use crate::experiment::{
    Answer, Checked, Problem, Reason, Round, log::listed, record::view::Record, span::Span,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Query {
    is_compared: bool,
    within_ms: u64,
    of: Vec<NodeIndex>,
    /// The finding of the latest round.
    last: Option<Finding>,
}

pub(super) fn text(wanted: &ValidQuery) -> String {
    if let Some(OfChain { name, about, .. }) = &wanted.of_chain {
        let about = about.as_ref().map_or_default(|about| format!(": {about}"));
        return format!("check `{name}`{about}");
    }
    let what = if wanted.is_compared { "is equal" } else { "holds" };
    format!("query {} {what} within {}", quoted(&wanted.expression), format_duration(wanted.within))
}

impl Query {
    pub fn new(wanted: &ValidQuery) -> Self {
        Self {
            is_compared: wanted.is_compared,
            within_ms: wanted.within.as_millis() as u64,
            of: wanted.of.clone(),
            last: None,
        }
    }

    pub fn see(&mut self, step: &Step<'_>) -> Option<Finding> {
        let due_ms = step.due_ms?;
        let window = Span::new(due_ms, due_ms + self.within_ms);
        for news in step.news {
            let Checked::Round(round) = news else { continue };
            if round.at_ms > window.to_ms {
                let unasked = || Finding::invalid(Reason::RunNotWatched, "the nodes were not asked in time");
                return Some(self.last.take().unwrap_or_else(unasked));
            }
            match self.of_round(step.record, round, window) {
                met @ Finding::Met { .. } => return Some(met),
                other => self.last = Some(other),
            }
        }
        None
    }

    /// Returns whether, after the limit, still no round meets the check. A round without usable answers does
    /// not end the wait, because a busy host causes such rounds.
    pub fn is_still_missed(&mut self, record: &Record<'_>, news: &[Checked]) -> bool {
        for news in news {
            let Checked::Round(round) = news else { continue };
            match self.of_round(record, round, Span::default()) {
                Finding::Met { .. } => return false,
                other => self.last = Some(other),
            }
        }
        true
    }

    /// Returns the reason, if any, why a miss that never ends may say nothing about the chain.
    pub fn hindrance(&self) -> Option<&'static str> {
        matches!(self.last, Some(Finding::Lacks(_))).then_some("the last answers were missing or unusable")
    }

    fn of_round(&self, record: &Record<'_>, round: &Round, window: Span) -> Finding {
        let names = self.of.iter().map(|node| record.nodes.name(*node));
        let answers: Vec<(&str, &Answer)> = names.zip(&round.answers).collect();
        if let Some(problem) = if self.is_compared { difference(&answers) } else { falsehood(&answers) } {
            return Finding::Missed { problem, window };
        }
        let lacks = |reason, name: &str, text: &str| {
            Some(Finding::Lacks(Problem::new(reason, text).on_nodes([name])))
        };
        let missing = |(name, answer): &(&str, &Answer)| match answer {
            Answer::Unanswered(why) => lacks(Reason::NodeNotWatched, name, why),
            Answer::Empty(why) | Answer::Unusable(why) => lacks(Reason::AnswerUnusable, name, why),
            Answer::Value { shown, .. } if !self.is_compared => {
                lacks(Reason::AnswerUnusable, name, &format!("it gives {shown} on {name}, not true or false"))
            }
            Answer::Value { .. } | Answer::Truth(_) | Answer::FalseAt(_) => None,
        };
        match (answers.iter().find_map(missing), answers.first().and_then(|(_, answer)| shown(answer))) {
            (Some(missing), _) => missing,
            (None, Some(value)) if answers.len() == self.of.len() => Finding::Met {
                detail: format!("{value} on {}", counted(answers.len(), "node")),
                measured_ms: Some(round.at_ms.saturating_sub(window.from_ms)),
            },
            (None, _) => Finding::invalid(Reason::NodeNotWatched, "not every node was asked"),
        }
    }
}

fn shown(answer: &Answer) -> Option<String> {
    match answer {
        Answer::Truth(truth) => Some(truth.to_string()),
        Answer::Value { shown, .. } => Some(shown.clone()),
        Answer::FalseAt(_) | Answer::Empty(_) | Answer::Unusable(_) | Answer::Unanswered(_) => None,
    }
}

fn falsehood<'a>(answers: &[(&'a str, &Answer)]) -> Option<Problem> {
    let place = |&(name, answer): &(&'a str, &Answer)| match answer {
        Answer::Truth(false) => Some((name, name.to_owned())),
        Answer::FalseAt(height) => Some((name, format!("{name} for block {height}"))),
        _ => None,
    };
    let (wrong, places): (Vec<&str>, Vec<String>) = answers.iter().filter_map(place).unzip();
    let text = format!("false on {}", listed(places.into_iter()));
    (!wrong.is_empty()).then(|| Problem::new(Reason::QueryFalse, text).on_nodes(wrong))
}

fn difference(answers: &[(&str, &Answer)]) -> Option<Problem> {
    let mut values =
        answers.iter().filter(|(_, answer)| matches!(answer, Answer::Truth(_) | Answer::Value { .. }));
    let (first, one) = values.next()?;
    let empty = || answers.iter().find(|(_, answer)| matches!(answer, Answer::Empty(_)));
    let (second, other) = values.find(|(_, other)| other != one).or_else(empty)?;
    let other = shown(other).unwrap_or_else(|| "an empty value".to_owned());
    let text = format!("{first} gives {}, and {second} gives {other}", shown(one)?);
    Some(Problem::new(Reason::AnswersDiffer, text).on_nodes([first, second]))
}
