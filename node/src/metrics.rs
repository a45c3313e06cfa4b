//! Prometheus metrics: `/metrics`, in the text format 0.0.4.
//!
//! [`Metrics`] has the metrics of one process. There are three ways to update them, by cost:
//!
//! * Rare events are counted where they happen ([`Counter`], [`Gauge`], [`Histogram`]): one atomic
//!   addition.
//! * Events of each message are counted by each thread ([`Counter::local`], [`Histogram::local`])
//!   and summed at each scrape.
//! * Values that exist anyway are read at each scrape: [`Metrics::on_scrape`].
//!
//! Names begin with `selvage_`, include the unit, and end in `_total` for counters. Metrics have a
//! small, fixed set of labels. Client input is never a label, except for a limited number of names of
//! streams: in [`PerStream`], and in the metric of problems.
//!
//! `docs/reference/metrics.md` is generated from the help texts, so each one also explains the values of its labels.

mod calls;
mod single;

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::process_collector::ProcessCollector;
use prometheus::{Encoder as _, HistogramOpts, Opts, TextEncoder};
use tracing::warn;

pub use calls::{Calls, Timed};
pub use single::{About, Named, PerStream, STREAMS_MAX, Settings};

/// A sum that only grows.
pub type Counter = prometheus::IntCounter;
/// Counters with labels.
pub type Counters = prometheus::IntCounterVec;
/// A current value.
pub type Gauge = prometheus::IntGauge;
/// A current value that need not be a whole number.
pub type FractionalGauge = prometheus::Gauge;
/// Current values with labels.
pub type Gauges = prometheus::IntGaugeVec;
/// A distribution of durations in seconds.
pub type Histogram = prometheus::Histogram;
/// Distributions with labels.
pub type Histograms = prometheus::HistogramVec;
/// A counter of one thread, which is added up by `flush`.
pub type LocalCounter = prometheus::local::LocalIntCounter;
/// A histogram of one thread, which is added up by `flush`.
pub type LocalHistogram = prometheus::local::LocalHistogram;

/// From 0.1 ms to 10 s: the range of work inside a process, between processes, and of delays that
/// viewers notice.
pub const SECONDS: &[f64] = &[
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];

/// Timeout for functions that are called at a scrape. The scrape continues without them.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// The one family to which both roles of a process add series.
const PROBLEMS: &str = "selvage_problems";

type Asked = Box<dyn Fn() -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync>;

/// The metrics of one process. Clones refer to the same set.
#[derive(Clone, derive_more::Debug)]
#[debug("Metrics")]
pub struct Metrics {
    inner: Arc<Inner>,
}

struct Inner {
    registry: prometheus::Registry,
    collectors: Mutex<Vec<Arc<dyn Collector>>>,
    asked: Mutex<Vec<Arc<Asked>>>,
    included: OnceLock<Metrics>,
}

impl Metrics {
    /// The metrics of a process with this role, including those of the operating system
    /// (`process_*`) and the version (`selvage_build_info`).
    #[must_use]
    pub fn new(role: &str, id: &str) -> Self {
        let metrics = Self {
            inner: Arc::new(Inner {
                registry: prometheus::Registry::new(),
                collectors: Mutex::default(),
                asked: Mutex::default(),
                included: OnceLock::new(),
            }),
        };
        metrics.register(ProcessCollector::for_self());
        // A collector cannot be shared with the registry, and the list needs only its descriptions.
        let described = Arc::new(ProcessCollector::for_self());
        metrics.inner.collectors.lock().push(described);
        let info = metrics.gauges(
            "selvage_build_info",
            "Role, name and version of this process; the value is always 1.",
            &["role", "id", "version"],
        );
        info.with_label_values(&[role, id, env!("CARGO_PKG_VERSION")])
            .set(1);
        metrics
    }

    /// A new sum that only grows.
    #[must_use]
    pub fn counter(&self, name: &'static str, help: &'static str) -> Counter {
        self.made(Counter::new(name, help))
    }

    /// New counters with `labels`.
    #[must_use]
    pub fn counters(
        &self,
        name: &'static str,
        help: &'static str,
        labels: &[&'static str],
    ) -> Counters {
        self.made(Counters::new(Opts::new(name, help), labels))
    }

    /// A new current value.
    #[must_use]
    pub fn gauge(&self, name: &'static str, help: &'static str) -> Gauge {
        self.made(Gauge::new(name, help))
    }

    /// A new current value that need not be a whole number.
    #[must_use]
    pub fn fractional_gauge(&self, name: &'static str, help: &'static str) -> FractionalGauge {
        self.made(FractionalGauge::new(name, help))
    }

    /// New current values with `labels`.
    #[must_use]
    pub fn gauges(
        &self,
        name: &'static str,
        help: &'static str,
        labels: &[&'static str],
    ) -> Gauges {
        self.made(Gauges::new(Opts::new(name, help), labels))
    }

    /// A new histogram; `buckets` are their upper bounds, such as [`SECONDS`].
    #[must_use]
    pub fn histogram(
        &self,
        name: &'static str,
        help: &'static str,
        buckets: &'static [f64],
    ) -> Histogram {
        let opts = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        self.made(Histogram::with_opts(opts))
    }

    /// New histograms with `labels`.
    #[must_use]
    pub fn histograms(
        &self,
        name: &'static str,
        help: &'static str,
        labels: &[&'static str],
        buckets: &'static [f64],
    ) -> Histograms {
        let opts = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        self.made(Histograms::new(opts, labels))
    }

    /// Calls `ask` at each scrape, and waits up to a second for its future. It sets gauges and sums
    /// the counts of threads.
    pub fn on_scrape<F, A>(&self, ask: A)
    where
        A: Fn() -> F + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let asked: Asked = Box::new(move || Box::pin(ask()));
        self.asked().push(Arc::new(asked));
    }

    /// Also shows those metrics of another node in this process whose names this one lacks. Only the first call counts.
    pub fn include(&self, other: Self) {
        let _ = self.inner.included.set(other);
    }

    /// All registered metrics, including those that a scrape omits because they have no series yet.
    #[must_use]
    pub fn collectors(&self) -> Vec<Arc<dyn Collector>> {
        self.inner.collectors.lock().clone()
    }

    /// All metrics in Prometheus's text format.
    pub async fn text(&self) -> String {
        let included = self.inner.included.get();
        let mut asked = self.asked().clone();
        asked.extend(included.iter().flat_map(|it| it.asked().clone()));
        for ask in asked {
            if tokio::time::timeout(ANSWER_WITHIN, ask()).await.is_err() {
                warn!("metrics are missing from a scrape: reading their values timed out");
            }
        }
        let mut families = self.inner.registry.gather();
        for mut other in included.iter().flat_map(|it| it.inner.registry.gather()) {
            match families.iter_mut().find(|own| own.name() == other.name()) {
                None => families.push(other),
                // Both roles find problems. Other families that both have are about the process.
                Some(own) if own.name() == PROBLEMS => {
                    let mut series = other.take_metric();
                    series.retain(|it| {
                        own.get_metric()
                            .iter()
                            .all(|own| own.get_label() != it.get_label())
                    });
                    own.mut_metric().extend(series);
                }
                Some(_) => {}
            }
        }
        let mut text = Vec::new();
        // Families are encoded one by one, so that an invalid one is omitted alone.
        for family in families {
            let before = text.len();
            if let Err(error) = TextEncoder::new().encode(&[family], &mut text) {
                text.truncate(before);
                warn!(%error, "cannot encode a metric");
            }
        }
        String::from_utf8_lossy(&text).into_owned()
    }

    /// The values of this process in the same format, without explanations, distributions and single streams: for other
    /// processes that add them up.
    pub async fn brief(&self) -> String {
        let text = self.text().await;
        let lines = text.lines().filter(|line| {
            let is_detail = line.starts_with("selvage_stream_") || line.contains("_bucket{");
            !line.starts_with('#') && !is_detail
        });
        lines.flat_map(|line| [line, "\n"]).collect()
    }

    /// The path `/metrics`, to be merged into a router that serves more.
    pub fn router(&self) -> Router {
        let metrics = self.clone();
        Router::new().route(
            "/metrics",
            get(move || async move { answer(metrics.text().await) }),
        )
    }

    fn asked(&self) -> parking_lot::MutexGuard<'_, Vec<Arc<Asked>>> {
        let asked = &self.inner.asked;
        asked.lock()
    }

    /// Names, labels and buckets are constants: an invalid or duplicate one is a bug that the first
    /// test finds.
    #[allow(clippy::expect_used, reason = "see above")]
    fn made<M>(&self, made: prometheus::Result<M>) -> M
    where
        M: Collector + Clone + 'static,
    {
        let made = made.expect("names of metrics are valid");
        self.register(made.clone());
        self.inner.collectors.lock().push(Arc::new(made.clone()));
        made
    }

    #[allow(clippy::expect_used, reason = "as in `made`")]
    fn register(&self, collector: impl Collector + 'static) {
        let registry = &self.inner.registry;
        registry
            .register(Box::new(collector))
            .expect("each metric is registered once");
    }
}

/// Sets a counter to a total that is counted elsewhere. A smaller total is ignored.
pub fn catch_up(counter: &Counter, counted: u64) {
    counter.inc_by(counted.saturating_sub(counter.get()));
}

/// Converts a number to the value of a gauge.
#[must_use]
pub fn level<N: TryInto<i64>>(number: N) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

fn answer(text: String) -> Response {
    let kind = (header::CONTENT_TYPE, "text/plain; version=0.0.4");
    (StatusCode::OK, [kind], text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_scrape_shows_counters_and_reads_current_values() {
        let metrics = Metrics::new("edge", "edge-0");
        let counted = metrics.counter("selvage_things_total", "Things.");
        counted.inc_by(3);
        let level = metrics.gauge("selvage_level", "Level.");
        metrics.on_scrape({
            let level = level.clone();
            move || {
                let level = level.clone();
                async move { level.set(7) }
            }
        });
        let text = metrics.text().await;
        assert!(text.contains("# TYPE selvage_things_total counter\nselvage_things_total 3\n"));
        assert!(text.contains("selvage_level 7\n"));
        assert!(text.contains("process_resident_memory_bytes "));
        assert!(text.contains("selvage_build_info{id=\"edge-0\",role=\"edge\""));
    }

    #[tokio::test(start_paused = true)]
    async fn a_value_that_cannot_be_read_does_not_delay_the_scrape() {
        let metrics = Metrics::new("edge", "edge-0");
        metrics.on_scrape(std::future::pending);
        let counted = metrics.counter("selvage_things_total", "Things.");
        counted.inc();
        assert!(metrics.text().await.contains("selvage_things_total 1\n"));
    }

    #[tokio::test]
    async fn counts_of_single_threads_are_summed() {
        let metrics = Metrics::new("edge", "edge-0");
        let counted = metrics.counter("selvage_things_total", "Things.");
        let local = counted.local();
        local.inc_by(2);
        assert_eq!(counted.get(), 0);
        local.flush();
        assert_eq!(counted.get(), 2);
        catch_up(&counted, 5);
        catch_up(&counted, 4);
        assert_eq!(counted.get(), 5);
    }
}
