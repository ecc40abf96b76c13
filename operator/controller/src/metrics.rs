//! The operator's own metrics.

use netsplit_metrics::{MetricFamily, Process, Registry};
use prometheus::{DEFAULT_BUCKETS, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Result};

/// The operator's metrics and their registry. Clones share their values.
#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Registry,
    process: Process,
    leader: IntGauge,
    terms: IntCounter,
    pub testnets: IntGauge,
    pub experiments: IntGauge,
    pub queue: IntGaugeVec,
    pub reconciles: IntCounterVec,
    pub reconcile_seconds: HistogramVec,
    pub verdicts: IntCounterVec,
}

impl Metrics {
    pub fn new() -> Result<Self> {
        let mut all = Registry::default();
        let metrics = Self {
            leader: all.gauge("netsplit_operator_leader", "1 while this operator is the leader.")?,
            terms: all.counter(
                "netsplit_operator_terms_total",
                "Number of times that this operator became the leader.",
            )?,
            testnets: all
                .gauge("netsplit_operator_testnets", "Testnets whose nodes this operator observes.")?,
            experiments: all
                .gauge("netsplit_operator_experiments", "Experiments that are running or queued.")?,
            queue: all.gauges(
                "netsplit_operator_queue_depth",
                &["kind"],
                "Objects whose newest spec is not reconciled yet, or whose last reconciliation failed.",
            )?,
            reconciles: all.counters(
                "netsplit_operator_reconciles_total",
                &["kind", "result"],
                "Reconciliations, by result: ok or error.",
            )?,
            reconcile_seconds: all.histograms(
                "netsplit_operator_reconcile_duration_seconds",
                &["kind"],
                DEFAULT_BUCKETS,
                "Time that a reconciliation took.",
            )?,
            verdicts: all.counters(
                "netsplit_operator_verdicts_total",
                &["phase"],
                "Experiments that have ended, by verdict.",
            )?,
            process: Process::started_now(),
            registry: all,
        };
        // `rate` misses the first increase of a series that did not exist before.
        for kind in ["testnet", "experiment", "chain"] {
            metrics.reconciles.with_label_values(&[kind, "error"]);
        }
        Ok(metrics)
    }

    /// Records that a term begins or ends, and resets the gauges that count the work of a term.
    pub fn leads(&self, leads: bool) {
        self.leader.set(leads.into());
        self.terms.inc_by(leads.into());
        self.testnets.set(0);
        self.experiments.set(0);
        self.queue.reset();
    }

    pub fn gather(&self) -> Result<Vec<MetricFamily>> {
        Ok([self.registry.gather(&[]), self.process.read()?.gather(&[])].concat())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_generated_docs_list_every_metric() {
        let reference = super::Metrics::new().unwrap().registry.reference();
        netsplit_testkit::assert_generated("docs/reference/metrics.md", "operator", &reference);
    }
}
