//! `metric`: a series of each node is within bounds, at the end or in every sample.

use netsplit_spec::{
    NodeIndex, SeriesValue,
    checks::{Bound, ValidMetric, When},
};
use serde::{Deserialize, Serialize};

use super::{Finding, Step, counted, quoted};
use crate::experiment::{
    Checked, Problem, Reason, Sample,
    limits::UNSAMPLED_MS,
    log::seconds,
    record::{faults::history::Condition, view::Record},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Metric {
    at_least: Option<Bound>,
    at_most: Option<Bound>,
    pub when: When,
    nodes: Vec<Sampled>,
    /// The first gap in the samples. A later sample that is out of bounds still fails the run.
    lack: Option<Problem>,
    /// The range of the finite values so far.
    lowest: Option<Bound>,
    highest: Option<Bound>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sampled {
    node: NodeIndex,
    /// When the node's last good sample was requested.
    good_ms: Option<u64>,
    /// The time of the node's last sample that was out of bounds, but excused by a fault.
    excused_ms: Option<u64>,
    /// The reason why the node has given no good sample since `good_ms`.
    trouble: Option<Problem>,
}

pub(super) fn text(wanted: &ValidMetric) -> String {
    let bounds = [
        wanted.at_least.map(|least| format!("at least {least}")),
        wanted.at_most.map(|most| format!("at most {most}")),
    ];
    let bounds = bounds.into_iter().flatten().collect::<Vec<_>>().join(" and ");
    let port = wanted.port.as_ref().map_or_default(|port| format!(" on port {port}"));
    let series = format!("{}{port}", quoted(&wanted.series.to_string()));
    match wanted.when {
        When::Always => format!("metric {series} always {bounds}"),
        When::End => format!("metric {series} {bounds} at the end"),
    }
}

impl Sampled {
    /// Returns when a fault last suspended the node.
    fn suspended_ms(&self, record: &Record<'_>) -> Option<u64> {
        let excused = [Condition::Suspended, Condition::FailingDisk];
        excused.into_iter().flat_map(|it| record.history.spans(self.node, it)).map(|span| span.to_ms).max()
    }

    /// Returns a problem if the node has given no sample for too long between these times.
    fn hole(&self, record: &Record<'_>, from_ms: u64, to_ms: u64) -> Option<Problem> {
        let last_ms = self.good_ms.max(self.suspended_ms(record)).max(self.excused_ms);
        let unsampled_ms = to_ms.saturating_sub(last_ms.unwrap_or(0).max(from_ms));
        (unsampled_ms > UNSAMPLED_MS).then(|| {
            let name = record.nodes.name(self.node);
            let text = format!("{name} was not sampled for {}", seconds(unsampled_ms));
            self.trouble
                .clone()
                .unwrap_or_else(|| Problem::new(Reason::NodeNotWatched, text).on_nodes([name]))
        })
    }
}

impl Metric {
    pub fn new(wanted: &ValidMetric) -> Self {
        let sampled =
            |node: &NodeIndex| Sampled { node: *node, good_ms: None, excused_ms: None, trouble: None };
        Self {
            at_least: wanted.at_least,
            at_most: wanted.at_most,
            when: wanted.when,
            nodes: wanted.of.iter().map(sampled).collect(),
            lack: None,
            lowest: None,
            highest: None,
        }
    }

    pub fn see(&mut self, step: &Step<'_>) -> Option<Finding> {
        let record = step.record;
        let from_ms = if self.when == When::Always { record.running_ms } else { step.due_ms? };
        for news in step.news {
            if let Checked::Sample(sample) = news
                && sample.at_ms >= from_ms
                && let Some(miss) = self.take(record, sample, from_ms)
            {
                return Some(miss);
            }
        }
        let mut is_whole = step.due_ms.is_some();
        for sampled in &self.nodes {
            // This node has a good sample from the end of the run.
            if step.due_ms.is_some() && sampled.good_ms >= step.due_ms {
                continue;
            }
            match sampled.hole(record, from_ms, record.now_ms) {
                None => is_whole = false,
                hole => self.lack = self.lack.take().or(hole),
            }
        }
        is_whole.then(|| self.lack.clone().map_or_else(|| self.met(), Finding::Lacks))
    }

    /// Records a sample, and returns a miss if it is out of bounds. The check has applied since `from_ms`.
    fn take(&mut self, record: &Record<'_>, sample: &Sample, from_ms: u64) -> Option<Finding> {
        let name = record.nodes.name(sample.node);
        let at = seconds(sample.at_ms.saturating_sub(record.started_ms));
        let values = sample.values.as_deref().unwrap_or_default();
        let outside = values.iter().find(|one| self.is_outside(one.value));
        let sampled = self.nodes.iter_mut().find(|sampled| sampled.node == sample.node)?;
        // If netsplit itself was delayed, no step has seen the gap that this sample ends.
        if self.when == When::Always && self.lack.is_none() {
            self.lack = sampled.hole(record, record.running_ms, sample.at_ms);
        }
        // A node that has just been started or resumed may serve metrics before they are complete or normal.
        let is_starting = sampled
            .suspended_ms(record)
            .is_some_and(|at_ms| from_ms <= at_ms && sample.at_ms <= at_ms + UNSAMPLED_MS);
        if let Some(SeriesValue { series, value }) = outside {
            if is_starting {
                // This does not count as a good sample, so a run cannot end on it.
                sampled.excused_ms = Some(sample.at_ms);
                return None;
            }
            // The value of a counter may stem from any time in the run.
            let detail = format!("{series} was {value} on {name} at {at}");
            let mut problem = Problem::new(Reason::MetricOutOfBounds, detail).on_nodes([name]);
            problem.facts.series = Some(series.clone());
            return Some(Finding::Missed { problem, window: record.so_far() });
        }
        for value in values.iter().filter(|one| one.value.is_finite()).map(|one| one.value) {
            self.lowest = Some(Bound(self.lowest.map_or(value, |lowest| lowest.0.min(value))));
            self.highest = Some(Bound(self.highest.map_or(value, |highest| highest.0.max(value))));
        }
        let missing = |text| Some(Problem::new(Reason::SeriesMissing, text).on_nodes([name]));
        sampled.trouble = match (&sample.values, values.iter().find(|one| one.value.is_nan())) {
            (Err(why), _) => Some(
                Problem::new(Reason::NodeNotWatched, format!("{name} gave no metrics: {why}"))
                    .on_nodes([name]),
            ),
            (Ok(_), Some(one)) => missing(format!("{} was not a number on {name} at {at}", one.series)),
            (Ok(_), None) if values.is_empty() => missing(format!("{name} had no such series at {at}")),
            (Ok(_), None) => None,
        };
        match &sampled.trouble {
            None => sampled.good_ms = sampled.good_ms.max(Some(sample.at_ms)),
            Some(trouble) if trouble.reason == Reason::SeriesMissing && !is_starting => {
                self.lack.get_or_insert_with(|| trouble.clone());
            }
            Some(_) => {}
        }
        None
    }

    fn is_outside(&self, value: f64) -> bool {
        self.at_least.is_some_and(|least| value < least.0) || self.at_most.is_some_and(|most| value > most.0)
    }

    fn met(&self) -> Finding {
        let values = match self.lowest.zip(self.highest) {
            Some((lowest, highest)) if lowest < highest => format!("{lowest} to {highest}"),
            Some((only, _)) => only.to_string(),
            None => "infinite".to_owned(),
        };
        Finding::Met {
            detail: format!("{values} on {}", counted(self.nodes.len(), "node")),
            measured_ms: None,
        }
    }
}
