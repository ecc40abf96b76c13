//! A histogram whose observations were counted elsewhere.

use std::collections::HashMap;

use prometheus::{
    Result,
    core::{Collector, Desc},
    proto::{Bucket, Histogram, Metric, MetricFamily, MetricType},
};

#[derive(Clone, Debug)]
pub struct CountedHistogram {
    /// The upper bounds of the buckets in ascending order, each with the cumulative number of observations up
    /// to that bound.
    pub buckets: Vec<(f64, u64)>,
    pub count: u64,
    pub sum: f64,
}

#[derive(Clone)]
pub(crate) struct Constant(Desc, MetricFamily);

impl CountedHistogram {
    pub(crate) fn collector(&self, name: &str, help: &str) -> Result<Constant> {
        let bucket = |(bound, count): &(f64, u64)| {
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(*bound);
            bucket.set_cumulative_count(*count);
            bucket
        };
        let mut histogram = Histogram::default();
        histogram.set_bucket(self.buckets.iter().map(bucket).collect());
        histogram.set_sample_count(self.count);
        histogram.set_sample_sum(self.sum);
        let mut series = Metric::default();
        series.set_histogram(histogram);
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(MetricType::HISTOGRAM);
        family.set_metric(vec![series]);
        Ok(Constant(Desc::new(name.to_owned(), help.to_owned(), Vec::new(), HashMap::new())?, family))
    }
}

impl Collector for Constant {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.0]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        vec![self.1.clone()]
    }
}
