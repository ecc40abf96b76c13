//! Decides when a node that stands still has stopped, hangs, or is worth an audit. Each is a question to the nodes'
//! [`Progress`](crate::experiment::record::nodes::progress::Progress), with a limit of its own.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;

use crate::{
    experiment::{
        Problem, Reason,
        limits::{STOPPED_MS, UNNOTICED_MS, watch_ms},
        log::{listed, seconds},
        record::{
            nodes::progress::{EndedStop, Stops},
            view::Record,
        },
        span::Span,
    },
    standstill::Standstill,
};

/// A stop that is too long for an expectation.
pub(crate) struct Stop {
    /// The nodes that still stand. The list is empty if the stop is over.
    pub nodes: Vec<NodeIndex>,
    pub still: Span,
    pub allowed_ms: u64,
    /// Whether the stop is too long even without the time in which the node was not read, or has a doubtful excuse.
    pub is_proven: bool,
    /// The problem for a run in which no expectation fails because of the stop.
    pub problem: Problem,
}

impl Stops {
    /// Returns the stops that are too long for this limit: the one that lasts to the end of the run, and the longest
    /// that has ended after each of these faults.
    pub fn longer_than(
        &self,
        record: &Record<'_>,
        limit_ms: u64,
        faults: impl Iterator<Item = usize>,
    ) -> Vec<Stop> {
        let lasting = self.lasting(record, limit_ms).filter(|_| self.down_node.is_none());
        lasting
            .into_iter()
            .chain(faults.filter_map(|fault| self.ended_after(record, limit_ms, fault)))
            .collect()
    }

    fn ended_after(&self, record: &Record<'_>, limit_ms: u64, fault: usize) -> Option<Stop> {
        let allowed_ms = limit_ms.max(self.least_ms?);
        let too_long = |all: &BTreeMap<usize, EndedStop>| {
            all.get(&fault).copied().filter(|it| it.still.lasts_ms() > allowed_ms)
        };
        let is_proven = too_long(&self.proven).is_some();
        let EndedStop { node, still, excuse } = too_long(&self.proven).or(too_long(&self.possible))?;
        let (id, name) = (&record.faults[fault].plan.id, node.map(|node| record.nodes.name(node)));
        let (reason, verb, doubt) = match excuse.map(|other| &record.faults[other].plan.id) {
            Some(other) => (
                Reason::OtherFault,
                "stopped",
                format!("; `{other}` is an unlikely cause, so run the experiment without it"),
            ),
            None if is_proven => (Reason::NotRecovered, "stopped", String::new()),
            None => {
                (Reason::NodeNotWatched, "may have stopped", ", and no answer for a part of that time".into())
            }
        };
        let text = format!(
            "{} {verb} again after the heal of `{id}`: no new block {}{doubt}",
            name.unwrap_or("the chain"),
            record.during(still)
        );
        let problem = Problem::new(reason, text).of_fault(id).on_nodes(name).standstill();
        Some(Stop { nodes: Vec::new(), still, allowed_ms, is_proven, problem })
    }

    fn behind(&self) -> impl Iterator<Item = (NodeIndex, Standstill)> {
        self.progress.iter().enumerate().filter_map(|(index, one)| Some((index, one.behind?)))
    }

    fn lasting(&self, record: &Record<'_>, limit_ms: u64) -> Option<Stop> {
        let allowed_ms = limit_ms.max(record.stop_ms());
        let stopped = || self.behind().filter(|(_, behind)| behind.answered().lasts_ms() > allowed_ms);
        let still = stopped().map(|(_, behind)| behind.answered()).min_by_key(|still| still.lasts_ms())?;
        let names =
            listed(stopped().map(|(node, it)| format!("{} at {}", record.nodes.name(node), it.height)));
        let (lasted, needed) = (seconds(still.lasts_ms()), record.final_audit.target_height);
        let mut text = if record.nodes.height < needed {
            format!("the chain stopped again after the heal: no new block for {lasted} on {names}")
        } else {
            format!(
                "{names} stopped following the chain: no new block for {lasted}, although block {needed} is final"
            )
        };
        let silent = record.unaudited_nodes();
        if !silent.is_empty() {
            text = format!("{text}; the cause may be that {} did not answer", listed(silent.iter().cloned()));
        }
        let nodes: Vec<NodeIndex> = stopped().map(|(node, _)| node).collect();
        let problem =
            Problem::new(Reason::BlocksNotCompared, text).on_nodes(record.nodes.names(nodes.iter().copied()));
        Some(Stop {
            nodes,
            still,
            allowed_ms,
            is_proven: true,
            problem: problem.on_nodes(silent).standstill(),
        })
    }

    /// Returns whether a node is behind, but has not stood still for long enough to miss this limit.
    pub fn may_catch_up(&self, record: &Record<'_>, limit_ms: u64) -> bool {
        self.behind().any(|(_, behind)| behind.answered().lasts_ms() <= limit_ms.max(record.stop_ms()))
    }

    /// Returns a problem if a node has not reached the height of the final audit.
    pub fn missing_evidence(&self, record: &Record<'_>) -> Option<Problem> {
        let (node, Standstill { height, .. }) = self.behind().next()?;
        let behind = || {
            let name = record.nodes.name(node);
            let text = format!("{name} is at {height}, behind block {}", record.final_audit.target_height);
            Problem::new(Reason::BlocksNotCompared, text).on_nodes([name])
        };
        let problem = self.lasting(record, 0).map_or_else(behind, |stop| stop.problem);
        let Some(down) = self.down_node.map(|node| record.nodes.name(node)) else { return Some(problem) };
        Some(
            problem
                .reworded(|text| format!("{text}; {down} was down, which may be the cause"))
                .on_nodes([down]),
        )
    }

    /// Returns whether a node is silent, so that its wait for a processor has to be measured.
    pub fn has_silent_node(&self) -> bool {
        self.progress.iter().any(|node| node.silence.is_some())
    }

    /// Returns a node whose silence may still become a hang.
    pub fn may_hang(&self, record: &Record<'_>) -> Option<NodeIndex> {
        let is_measured = |at_ms: u64| record.now_ms <= at_ms + UNNOTICED_MS;
        self.unstarved()
            .find(|(_, silence)| silence.measured_at_ms.is_some_and(is_measured))
            .map(|(node, _)| node)
    }

    /// Returns a problem if nodes have been silent throughout this limit and the watch after it.
    pub fn hang(&self, record: &Record<'_>, limit_ms: u64) -> Option<Problem> {
        let hung =
            || self.unstarved().filter(|(_, it)| it.cpu_wait.measured_ms > limit_ms + watch_ms(limit_ms));
        let cpu = hung().next()?.1.cpu_wait;
        let names = || record.nodes.names(hung().map(|(node, _)| node));
        let text = format!(
            "{} hung: no answer for {}, although the process runs, netsplit can reach it, and it was not starved (it \
             waited for a processor {} % of that time); {}",
            listed(names().map(str::to_owned)),
            seconds(cpu.measured_ms),
            cpu.percent(),
            record.faults_so_far()
        );
        Some(Problem::new(Reason::NodeHung, text).on_nodes(names()).silent())
    }

    /// Returns the nodes that have kept answering with one height for [`STOPPED_MS`], although the chain is further. Each
    /// comes with the time since which it has been there.
    pub fn stuck(&self) -> impl Iterator<Item = (NodeIndex, u64)> {
        self.progress.iter().enumerate().filter_map(|(index, node)| {
            let trailing = node.trailing.filter(|it| it.answered().lasts_ms() > STOPPED_MS)?;
            Some((index, trailing.since_ms))
        })
    }

    fn unstarved(&self) -> impl Iterator<Item = (NodeIndex, Standstill)> {
        let silences =
            self.progress.iter().enumerate().filter_map(|(index, node)| Some((index, node.silence?)));
        silences.filter(|(_, silence)| !silence.cpu_wait.is_starved())
    }
}
