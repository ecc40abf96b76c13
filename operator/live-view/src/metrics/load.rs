//! The metrics of the most recently started load. The counters restart at 0 with each load.

use netsplit_load::LoadReport;
use netsplit_metrics::{CountedHistogram, Registry};
use prometheus::Result;

/// The upper bounds of the latency buckets. Each is also a bound of the load report's histogram, so the
/// counts are exact.
const BOUNDS_MS: [u32; 16] =
    [20, 40, 60, 100, 150, 200, 300, 400, 600, 800, 1_000, 2_000, 4_000, 10_000, 30_000, 100_000];

pub(super) fn register(all: &mut Registry, load: &LoadReport) -> Result<()> {
    let passed = all.counters(
        "netsplit_load_transfers_total",
        &["stage"],
        "Transfers by stage: offered at the load's rate, accepted by a node, or final.",
    )?;
    for (stage, count) in [("offered", load.offered), ("accepted", load.accepted), ("final", load.committed)]
    {
        passed.with_label_values(&[stage]).inc_by(count);
    }
    let failed = all.counters(
        "netsplit_load_failed_transfers_total",
        &["cause"],
        "Transfers that were refused, unanswered, or dropped because the load could not keep its rate.",
    )?;
    for (cause, count) in [
        ("refused", load.refused_total()),
        ("unanswered", load.unanswered),
        ("dropped", load.dropped_total()),
    ] {
        failed.with_label_values(&[cause]).inc_by(count);
    }
    let finals = all.counters(
        "netsplit_load_kind_final_total",
        &["kind"],
        "Finalized transactions of a mixed load, by kind.",
    )?;
    let quantiles = all.float_gauges(
        "netsplit_load_kind_latency_seconds",
        &["kind", "percentile"],
        "Percentiles 50, 90 and 99 of the time to finality since a mixed load began, by kind.",
    )?;
    for (kind, latency) in &load.kinds {
        finals.with_label_values(&[kind]).inc_by(latency.samples);
        for (percentile, ms) in [("50", latency.p50_ms), ("90", latency.p90_ms), ("99", latency.p99_ms)] {
            quantiles.with_label_values(&[kind, percentile]).set(ms / 1e3);
        }
    }
    let bucket = |bound_ms: f64| {
        let bars = load.latency_histogram.iter().take_while(|bar| bar.up_to_ms <= bound_ms);
        (bound_ms / 1e3, bars.map(|bar| bar.count).sum())
    };
    let latency = CountedHistogram {
        buckets: BOUNDS_MS.map(f64::from).map(bucket).to_vec(),
        count: load.latency.samples,
        sum: load.latency.mean_ms / 1e3 * load.latency.samples as f64,
    };
    all.counted_histogram(
        "netsplit_load_latency_seconds",
        &latency,
        "The time from the submission of a transfer to its finality.",
    )
}
