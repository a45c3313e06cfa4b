//! The metric of failed attempts.

use std::collections::BTreeSet;

use jobs::About;
use node::metrics::{Counters, Metrics};
use parking_lot::Mutex;

/// Counts failed attempts by rule and error.
pub struct Failures {
    counters: Counters,
    /// The labels of each series: kind, rule and error.
    series: Mutex<BTreeSet<[String; 3]>>,
}

impl Failures {
    /// Registers the metric.
    pub fn new(metrics: &Metrics) -> Self {
        let counters = metrics.counters(
            "selvage_job_failures_total",
            "Failed attempts of jobs at this edge, by the name of the rule and the error code. A \
             series begins with the first failure, and ends when its rule is removed. A job \
             without a worker is not counted.",
            &["kind", "name", "error"],
        );
        let series = Mutex::default();
        Self { counters, series }
    }

    pub(crate) fn count(&self, rule: &About, error: &str) {
        let (mut series, labels) = (self.series.lock(), [rule.kind.name(), &rule.name, error]);
        self.counters.with_label_values(&labels).inc();
        series.insert(labels.map(str::to_owned));
    }

    /// Drops the series of removed rules. Each destination has its own rule, so they would add up for as long as the edge runs.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) {
        let mut series = self.series.lock();
        for labels in series.extract_if(.., |[_, rule, _]| !exists(rule)) {
            // `count` has made this series under the same lock.
            let _ = self.counters.remove_label_values(&labels);
        }
    }
}
