//! Models a user's check in a world: the flaw that the check should find, and what can hide the flaw.

use std::{ops::Range, time::Duration};

use netsplit_plan::experiment::{
    Answer, ChainRead, Checked, Found, LogLine, LogRead, Recount, Round, Sample, ScriptEnd, Wrong,
};
use netsplit_spec::{
    SeriesValue,
    checks::{Bound, Script, Seen, ValidCheck, ValidLog, ValidMetric, ValidQuery, ValidScript, When},
};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::world::{NEVER, NODES, STEP_MS, instant, stretch};

/// The time at which nodes log the line that `seen` looks for. `SEEN_MS` is the deadline for that line.
pub const READY_MS: u64 = 4_000;
pub const SEEN_MS: u64 = 6_000;
const BOUND: f64 = 0.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Never,
    Seen,
    MetricAlways,
    MetricAtEnd,
    Query,
    Script,
    Durability,
}

#[derive(Clone, Debug)]
pub struct Check {
    pub kind: Kind,
    /// The node that is flawed or hidden, if any is.
    node: usize,
    /// The time from which the node violates the check. For `seen`, this is how much too late the line is
    /// logged.
    pub flawed_ms: Option<u64>,
    /// The period in which evidence is missing: log lines are lost, series or blocks are missing, all answers
    /// are empty, or no script starts.
    pub hidden: Option<Range<u64>>,
}

impl Check {
    pub fn draw(rng: &mut ChaCha8Rng) -> Self {
        use Kind::{Durability, MetricAlways, MetricAtEnd, Never, Query, Script, Seen};
        let kinds = [Never, Seen, MetricAlways, MetricAtEnd, Query, Script, Durability];
        let hidden = rng.random_bool(0.4).then(|| stretch(rng));
        Self {
            kind: kinds[rng.random_range(0..kinds.len())],
            node: rng.random_range(0..NODES),
            flawed_ms: rng.random_bool(0.5).then(|| instant(rng)),
            hidden: hidden.map(|hidden| if rng.random_bool(0.5) { hidden } else { hidden.start..NEVER }),
        }
    }

    pub fn valid(&self) -> ValidCheck {
        let of: Vec<usize> = (0..NODES).collect();
        let within = Duration::from_secs(2);
        let log = |seen| ValidCheck::Log(ValidLog { pattern: "^it$".to_owned(), of: of.clone(), seen });
        let series = "errors".parse().expect("it is a name");
        let metric = |when| {
            ValidCheck::Metric(ValidMetric {
                series,
                port: None,
                at_least: None,
                at_most: Some(Bound(BOUND)),
                when,
                of: of.clone(),
            })
        };
        let script = Script { run: "check".to_owned(), image: None, user: None };
        match self.kind {
            Kind::Never => log(None),
            Kind::Seen => log(Some(Seen { within: Duration::from_millis(SEEN_MS), after: None })),
            Kind::MetricAlways => metric(When::Always),
            Kind::MetricAtEnd => metric(When::End),
            Kind::Query => ValidCheck::Query(ValidQuery {
                of_chain: None,
                expression: "get('/')".to_owned(),
                is_compared: true,
                within,
                of,
            }),
            Kind::Script => ValidCheck::Script(ValidScript {
                script,
                folder: None,
                within,
                at: None,
                height: None,
                after_previous: None,
                inside: Vec::new(),
            }),
            Kind::Durability => ValidCheck::Durability,
        }
    }

    pub fn has_flaw(&self) -> bool {
        self.flawed_ms.is_some()
    }

    pub fn was_hidden(&self, until_ms: u64) -> bool {
        self.hidden.as_ref().is_some_and(|hidden| hidden.start <= until_ms)
    }

    pub fn is_flawed(&self, node: usize, now_ms: u64) -> bool {
        node == self.node && self.flawed_ms.is_some_and(|at_ms| at_ms <= now_ms)
    }

    pub fn is_hidden(&self, node: usize, now_ms: u64) -> bool {
        node == self.node && self.hidden.as_ref().is_some_and(|hidden| hidden.contains(&now_ms))
    }

    /// Returns when a node logs the line that matches the pattern.
    pub fn line_ms(&self, node: usize) -> Option<u64> {
        let flawed_ms = self.flawed_ms.filter(|_| node == self.node);
        if self.kind == Kind::Seen {
            Some(flawed_ms.map_or(READY_MS, |late_ms| SEEN_MS + late_ms))
        } else {
            flawed_ms
        }
    }

    pub fn value(&self, node: usize, now_ms: u64) -> Option<f64> {
        (!self.is_hidden(node, now_ms))
            .then(|| if self.is_flawed(node, now_ms) { BOUND + 1.0 } else { BOUND })
    }

    pub fn answer(&self, node: usize, now_ms: u64) -> Answer {
        if self.is_hidden(self.node, now_ms) {
            Answer::Unusable("null".to_owned())
        } else {
            Answer::Truth(self.is_flawed(node, now_ms))
        }
    }

    pub fn code(&self, now_ms: u64) -> Option<i32> {
        (!self.is_hidden(self.node, now_ms)).then(|| self.is_flawed(self.node, now_ms).into())
    }

    /// Returns what an operator that started at `since_ms` reports to the state machine. `answers` says for
    /// each node whether it answers.
    pub fn news(&self, since_ms: u64, now_ms: u64, is_due: bool, answers: &[bool]) -> Vec<Checked> {
        let log = |node: usize| {
            let line_ms = self
                .line_ms(node)
                .filter(|at_ms| (since_ms..=now_ms).contains(at_ms) && !self.is_hidden(node, *at_ms));
            let first = line_ms.map(|at_ms| LogLine { at_ms, text: "it".to_owned() });
            let has_lost =
                (since_ms..=now_ms).step_by(STEP_MS as usize).any(|at_ms| self.is_hidden(node, at_ms));
            Checked::Log(LogRead {
                node,
                last: first.clone(),
                first,
                lost: has_lost.then(|| "rotated".to_owned()),
                is_whole: is_due,
                ..LogRead::default()
            })
        };
        let sample = |node: usize| {
            let values =
                self.value(node, now_ms).map(|value| SeriesValue { series: "errors".to_owned(), value });
            let values =
                if answers[node] { Ok(values.into_iter().collect()) } else { Err("no answer".to_owned()) };
            Checked::Sample(Sample { node, at_ms: now_ms, values })
        };
        let chain = |node: usize| {
            let found = match () {
                () if self.is_hidden(node, now_ms) => Found::Unread("no answer".to_owned()),
                () if self.is_flawed(node, now_ms) => {
                    Found::Missing(Wrong { count: 1, id: "1".to_owned(), height: Some(1) })
                }
                () => Found::EachOnce,
            };
            ChainRead { node, found }
        };
        let nodes = 0..NODES;
        match self.kind {
            Kind::Never | Kind::Seen => nodes.map(log).collect(),
            Kind::MetricAlways => nodes.map(sample).collect(),
            _ if !is_due => Vec::new(),
            Kind::MetricAtEnd => nodes.map(sample).collect(),
            Kind::Query => vec![Checked::Round(Round {
                at_ms: now_ms,
                answers: nodes.map(|node| self.answer(node, now_ms)).collect(),
            })],
            Kind::Script => {
                let exited = |code| ScriptEnd::Exited { code, last_line: String::new() };
                vec![Checked::Script(
                    self.code(now_ms).map_or(ScriptEnd::NotRun("no program".to_owned()), exited),
                )]
            }
            Kind::Durability => vec![Checked::Recount(Recount {
                excused: 0,
                reported: 9,
                has_overflowed: false,
                chains: nodes.map(chain).collect(),
            })],
        }
    }
}
