//! Records a run over time for its report, in bounded memory.

use std::time::Duration;

use netsplit_load::LoadReport;
use netsplit_observe::NodeView;
use netsplit_outcome::{LinkCounts, LinkOutcome, LinkSnapshot, Point, Series};

use crate::links::SeenLink;

/// The first sampling interval; it doubles when there are too many points.
const EVERY: Duration = Duration::from_millis(250);
/// The maximum number of points. Beyond it, every second point is dropped and the interval doubles.
const MAX_POINTS: usize = 1_200;
/// The maximum number of heights in all points together. This limits the points of large testnets, because
/// the outcome is sent in one message of at most 4 MiB.
const MAX_HEIGHTS: usize = 100_000;
/// The maximum number of link snapshots. There is one for each set of active faults.
const MAX_SNAPSHOTS: usize = 12;
/// The maximum number of links in one snapshot, which is enough for all links of 32 nodes. Beyond it, links
/// with a problem take priority.
const MAX_LINKS: usize = 1_000;

#[derive(Debug)]
pub struct Recorder {
    every_ms: u64,
    points: Vec<Point>,
    snapshots: Vec<LinkSnapshot>,
    /// The number of transfers that were finalized up to the last point, and the sum of their latencies.
    load: (u64, f64),
}

impl Recorder {
    pub fn new() -> Self {
        Self { every_ms: EVERY.as_millis() as u64, points: Vec::new(), snapshots: Vec::new(), load: (0, 0.0) }
    }

    /// Returns whether the next point is due at `at_ms` after the start of the run.
    pub fn is_due(&self, at_ms: u64) -> bool {
        self.points.last().is_none_or(|last| at_ms >= last.at_ms + self.every_ms)
    }

    pub fn add_point(&mut self, at_ms: u64, nodes: &[NodeView], load: Option<&LoadReport>) {
        let latency_ms = load.and_then(|load| self.latency_since(load));
        self.points.push(Point {
            at_ms,
            final_heights: nodes.iter().map(|node| node.final_height).collect(),
            heads: nodes.iter().map(|node| node.height.saturating_sub(1)).collect(),
            committed: load.map(|load| load.committed),
            latency_ms,
        });
        if self.points.len() > (MAX_HEIGHTS / (2 * nodes.len()).max(1)).clamp(2, MAX_POINTS) {
            let mut place = 0;
            self.points.retain(|_| {
                place += 1;
                place % 2 == 1
            });
            self.every_ms *= 2;
        }
    }

    fn latency_since(&mut self, load: &LoadReport) -> Option<f64> {
        let (count, sum) = (load.latency.samples, load.latency.samples as f64 * load.latency.mean_ms);
        let (count_before, sum_before) = std::mem::replace(&mut self.load, (count, sum));
        let fresh = count.checked_sub(count_before).filter(|fresh| *fresh > 0)?;
        Some(((sum - sum_before) / fresh as f64).max(0.0))
    }

    /// Records a snapshot of the links. Only the last snapshot of each `moment` is kept.
    pub fn see_links(&mut self, at_ms: u64, moment: String, links: Vec<SeenLink>) {
        let mut links: Vec<LinkOutcome> = links.into_iter().filter_map(outcome).collect();
        if links.is_empty() {
            return;
        }
        let counts = LinkCounts::of(&links);
        if links.len() > MAX_LINKS {
            links.sort_by_key(|link| link.problem.is_none());
            links.truncate(MAX_LINKS);
        }
        let snapshot = LinkSnapshot { moment, at_ms, counts, links };
        if let Some(known) = self.snapshots.iter_mut().find(|known| known.moment == snapshot.moment) {
            *known = snapshot;
            return;
        }
        // Always keep the newest snapshot, because it shows the state of the links at the end of the run.
        self.snapshots.truncate(MAX_SNAPSHOTS - 1);
        self.snapshots.push(snapshot);
    }

    pub fn finish(self) -> (Series, Vec<LinkSnapshot>) {
        (Series { points: self.points }, self.snapshots)
    }
}

fn outcome(link: SeenLink) -> Option<LinkOutcome> {
    let measured = link.measured?;
    let percent = |count: u64, of: u64| (of > 0).then(|| count as f64 / of as f64 * 100.0);
    let some_percent = |count: u64| percent(count, measured.received).filter(|share| *share > 0.0);
    Some(LinkOutcome {
        from: link.from,
        to: link.to,
        asked: link.configured,
        cut: link.cut,
        measured_ms: measured.latency_us.map(|us| us as f64 / 1_000.0),
        late_ms: (measured.late_us >= 100).then_some(measured.late_us as f64 / 1_000.0),
        lost_percent: percent(measured.sent.saturating_sub(measured.received), measured.sent),
        duplicated_percent: some_percent(measured.duplicated),
        reordered_percent: some_percent(measured.reordered),
        rate: measured.rate,
        problem: link.problem,
        awaited: link.awaited,
    })
}

#[cfg(test)]
mod tests {
    use netsplit_load::Latency;

    use super::*;

    #[test]
    fn a_long_run_is_recorded_in_few_points() {
        let mut recorder = Recorder::new();
        let hour_ms = 3_600_000;
        for at_ms in (0..hour_ms).step_by(50) {
            if recorder.is_due(at_ms) {
                recorder.add_point(at_ms, &[], None);
            }
        }
        let (series, _) = recorder.finish();
        let times: Vec<u64> = series.points.iter().map(|point| point.at_ms).collect();
        assert!(times.len() <= MAX_POINTS && times.len() > MAX_POINTS / 3, "{}", times.len());
        assert_eq!(times[0], 0);
        assert!(*times.last().unwrap() > hour_ms - 10_000);
        assert!(times.is_sorted());
    }

    #[test]
    fn the_latency_of_a_point_is_that_since_the_last_point() {
        let load = |samples, mean_ms| LoadReport {
            latency: Latency { samples, mean_ms, ..Latency::default() },
            ..LoadReport::default()
        };
        let mut recorder = Recorder::new();
        recorder.add_point(0, &[], Some(&load(10, 100.0)));
        recorder.add_point(250, &[], Some(&load(20, 150.0)));
        recorder.add_point(500, &[], Some(&load(20, 150.0)));
        let (series, _) = recorder.finish();
        let seen: Vec<Option<f64>> = series.points.iter().map(|point| point.latency_ms).collect();
        assert_eq!(seen, [Some(100.0), Some(200.0), None]);
    }
}
