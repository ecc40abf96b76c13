//! A registry of Prometheus metrics that documents itself: `docs/reference/metrics.md` is generated from the
//! metrics that the programs register. This crate also provides the standard metrics of a process.

mod counted;
mod process;

use std::{collections::BTreeMap, fmt::Write as _};

use prometheus::{
    Counter, Gauge, GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Opts, Result, TextEncoder, core::Collector, proto::LabelPair,
};
pub use prometheus::{TEXT_FORMAT, proto::MetricFamily};

pub use self::{counted::CountedHistogram, process::Process};

/// The metrics of one program, or of one testnet.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    inner: prometheus::Registry,
    /// The description of each metric, keyed by name. Unlike a scrape, this includes the metrics that have no
    /// series yet.
    described: BTreeMap<String, Description>,
}

#[derive(Clone, Debug)]
struct Description {
    kind: &'static str,
    labels: Vec<String>,
    help: String,
}

impl Registry {
    pub fn gauge(&mut self, name: &str, help: &str) -> Result<IntGauge> {
        self.add("gauge", IntGauge::new(name, help)?)
    }

    pub fn gauges(&mut self, name: &str, labels: &[&str], help: &str) -> Result<IntGaugeVec> {
        self.add("gauge", IntGaugeVec::new(Opts::new(name, help), labels)?)
    }

    pub fn float_gauge(&mut self, name: &str, help: &str) -> Result<Gauge> {
        self.add("gauge", Gauge::new(name, help)?)
    }

    pub fn float_gauges(&mut self, name: &str, labels: &[&str], help: &str) -> Result<GaugeVec> {
        self.add("gauge", GaugeVec::new(Opts::new(name, help), labels)?)
    }

    pub fn counter(&mut self, name: &str, help: &str) -> Result<IntCounter> {
        self.add("counter", IntCounter::new(name, help)?)
    }

    pub fn counters(&mut self, name: &str, labels: &[&str], help: &str) -> Result<IntCounterVec> {
        self.add("counter", IntCounterVec::new(Opts::new(name, help), labels)?)
    }

    pub fn float_counter(&mut self, name: &str, help: &str) -> Result<Counter> {
        self.add("counter", Counter::new(name, help)?)
    }

    pub fn histogram(&mut self, name: &str, bounds: &[f64], help: &str) -> Result<Histogram> {
        self.add("histogram", Histogram::with_opts(HistogramOpts::new(name, help).buckets(bounds.to_vec()))?)
    }

    pub fn histograms(
        &mut self,
        name: &str,
        labels: &[&str],
        bounds: &[f64],
        help: &str,
    ) -> Result<HistogramVec> {
        let options = HistogramOpts::new(name, help).buckets(bounds.to_vec());
        self.add("histogram", HistogramVec::new(options, labels)?)
    }

    pub fn counted_histogram(&mut self, name: &str, counts: &CountedHistogram, help: &str) -> Result<()> {
        self.add("histogram", counts.collector(name, help)?).map(drop)
    }

    fn add<C: Collector + Clone + 'static>(&mut self, kind: &'static str, metric: C) -> Result<C> {
        self.inner.register(Box::new(metric.clone()))?;
        for desc in metric.desc() {
            let description =
                Description { kind, labels: desc.variable_labels.clone(), help: desc.help.clone() };
            self.described.insert(desc.fq_name.clone(), description);
        }
        Ok(metric)
    }

    /// Returns all series, with `labels` added in front of each one's own labels.
    pub fn gather(&self, labels: &[(&str, &str)]) -> Vec<MetricFamily> {
        let pair = |(name, value): &(&str, &str)| {
            let mut pair = LabelPair::default();
            pair.set_name((*name).to_owned());
            pair.set_value((*value).to_owned());
            pair
        };
        let mut families = self.inner.gather();
        for series in families.iter_mut().flat_map(MetricFamily::mut_metric) {
            let all = labels.iter().map(pair).chain(series.take_label()).collect();
            series.set_label(all);
        }
        families
    }

    /// Returns a Markdown table that describes every metric.
    pub fn reference(&self) -> String {
        let mut table = "| metric | type | labels | meaning |\n|---|---|---|---|\n".to_owned();
        for (name, Description { kind, labels, help }) in &self.described {
            writeln!(table, "| `{name}` | {kind} | {} | {help} |", labels.join(", "))
                .expect("a String takes it all");
        }
        table
    }
}

/// Encodes metrics in Prometheus's text format. Families with the same name are merged, because the format
/// allows each name only once.
pub fn text(mut families: Vec<MetricFamily>) -> Result<String> {
    families.sort_by(|one, other| one.name().cmp(other.name()));
    families.dedup_by(|later, first| {
        let is_same = later.name() == first.name();
        if is_same {
            first.mut_metric().append(later.mut_metric());
        }
        is_same
    });
    TextEncoder::new().encode_to_string(&families)
}

/// Returns the value of the unlabelled series `name` in the text of a scrape.
pub fn value_in(scrape: &str, name: &str) -> Option<f64> {
    scrape.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_series_of_two_registries_share_one_header() {
        let of = |testnet| {
            let mut registry = Registry::default();
            registry.gauges("up", &["node"], "Runs.").unwrap().with_label_values(&["a"]).set(1);
            registry.gather(&[("testnet", testnet)])
        };
        assert_eq!(
            text([of("x"), of("y")].concat()).unwrap(),
            "# HELP up Runs.\n# TYPE up gauge\nup{testnet=\"x\",node=\"a\"} 1\nup{testnet=\"y\",node=\"a\"} 1\n"
        );
    }

    #[test]
    fn a_value_is_found_by_its_whole_name() {
        let scrape = "# HELP rss 7\nrss_max 3\nrss 1.5e+07\n";
        assert_eq!((value_in(scrape, "rss"), value_in(scrape, "rs")), (Some(15e6), None));
    }
}
