//! Logs, traces, and the trace context that processes pass on to each other.
//!
//! * Logs go to standard error, as text or JSON, filtered by `log.filter` or `RUST_LOG`.
//! * Traces are exported by OTLP over gRPC if the standard `OTEL_*` variables or `trace.endpoint`
//!   name a collector. Without one, spans still have identifiers, so that a received context is
//!   passed on.
//! * [`Inject`] and [`Extract`] carry the W3C context in the metadata of gRPC calls. [`SpanPlace`]
//!   is its text for other uses.
//! * A [`Phase`] is a span with explicit times and without a task. Requests of clients are traced
//!   in short phases, because a span is visible only after its end, and traces are read while
//!   streams are live.
//! * [`frames`] makes the spans of single media frames from recorded times.
//!
//! Traffic never waits for traces, and at most 20 ms for a log that has stopped taking lines. An invalid variable is ignored with a warning, as the
//! OpenTelemetry specification requires.
//!
//! An exported span costs about two microseconds. Only requests and a few selected media frames
//! have spans.
//!
//! | variable | meaning |
//! |---|---|
//! | `OTEL_SDK_DISABLED=true`, `OTEL_TRACES_EXPORTER=none` | no export, regardless of other settings |
//! | `OTEL_TRACES_EXPORTER=otlp` | export, by default to `http://localhost:4317` |
//! | `OTEL_EXPORTER_OTLP_ENDPOINT`, `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` | address of the collector; `https://` is TLS |
//! | `OTEL_EXPORTER_OTLP_CERTIFICATE` | roots that sign the collector's certificate; default: those of the system |
//! | `OTEL_EXPORTER_OTLP_CLIENT_{CERTIFICATE,KEY}` | client certificate for the collector |
//! | `OTEL_SERVICE_NAME`, `OTEL_RESOURCE_ATTRIBUTES` | identity of this process |
//! | `OTEL_TRACES_SAMPLER`, `OTEL_TRACES_SAMPLER_ARG` | sampling; takes precedence over `trace.sample` and over the selection of frames |
//! | `OTEL_BSP_*`, `OTEL_EXPORTER_OTLP_{HEADERS,TIMEOUT}` | as specified |

mod context;
mod export;
pub mod frames;
pub(crate) mod outcome;
mod output;
mod phase;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::trace::SdkTracerProvider;
use serde::{Deserialize, Serialize};
use tracing::Subscriber;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{EnvFilter, FilterExt as _, Targets, filter_fn};
use tracing_subscriber::layer::{Layer, SubscriberExt as _};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::config::{Invalid, Validate};
use crate::log_limit::{Limited, LogLimit};

pub use context::{Extract, Extracting, extract_headers, inject};
pub use phase::{Kind, Phase, SpanPlace, is_traced};

/// Target of spans that only give log lines their context and are not traced: they last as long as
/// a connection.
pub const UNTRACED: &str = "selvage::untraced";

/// Timeout for exporting the last spans when the process ends.
const FLUSH: Duration = Duration::from_secs(3);

/// See [`has_client_addresses`].
static CLIENT_ADDRESSES: AtomicBool = AtomicBool::new(false);

/// The table `log` of a configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// Log levels by module, such as `info,selvage_edge=debug`. The variable `RUST_LOG` takes precedence.
    pub filter: String,
    /// The format of log lines.
    pub format: Format,
    /// Whether lines that repeat very often are [left out and counted](docs/monitoring.md#logs).
    pub limit: bool,
}

impl Default for Log {
    fn default() -> Self {
        Self {
            filter: "info".into(),
            format: Format::Human,
            limit: true,
        }
    }
}

impl Validate for Log {
    fn validate(&self) -> Result<(), Invalid> {
        match EnvFilter::builder().parse(&self.filter) {
            Ok(_) => Ok(()),
            Err(_) => Err(Invalid::new(
                "filter",
                format!("{:?}", self.filter),
                "levels by module, such as info or warn,edge=debug",
            )),
        }
    }
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// One readable line, in colour if standard error is a terminal.
    Human,
    /// One JSON object per line.
    Json,
}

/// The table `trace` of a configuration.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Trace {
    /// The URL of the OTLP/gRPC collector, such as `http://collector:4317`. Without this key, traces are exported only if the
    /// [`OTEL_*` variables](docs/configuration.md#variables) ask for that. `OTEL_EXPORTER_OTLP_ENDPOINT` names the collector,
    /// `OTEL_EXPORTER_OTLP_CERTIFICATE` the roots of its certificate, and `OTEL_SDK_DISABLED=true` turns traces off regardless of
    /// other settings.
    pub endpoint: Option<String>,
    /// The share of successful plays, writes and calls whose traces are exported, from 0 to 1. Publishes, jobs and failures are
    /// always exported. A trace that a caller has started follows the caller's choice. `OTEL_TRACES_SAMPLER` takes precedence.
    pub sample: f64,
    /// Whether clients may set the trace context of their requests, whose traces are then exported. Do not turn this on at public
    /// edges. Such a client sends the command `traceparent`, with stream 0, transaction 0 and one text, before its request. An edge
    /// that accepts this answers `connect` with `traceparent: true`.
    pub clients: bool,
    /// An edge traces one in this many key frames of each published stream all the way to the viewers, regardless of
    /// `trace.sample`. With `0`, only frames that an operator requests are traced. Origins ignore this key.
    pub frames: u32,
    /// Whether spans have the IP address and the port of a client.
    pub client_address: bool,
}

impl Default for Trace {
    fn default() -> Self {
        Self {
            endpoint: None,
            sample: 1.0,
            clients: false,
            frames: 0,
            client_address: true,
        }
    }
}

impl Validate for Trace {
    fn validate(&self) -> Result<(), Invalid> {
        if !(0.0..=1.0).contains(&self.sample) {
            return Err(Invalid::new("sample", self.sample, "a share from 0 to 1"));
        }
        if let Some(endpoint) = &self.endpoint
            && !endpoint
                .parse::<http::Uri>()
                .is_ok_and(|uri| uri.scheme().is_some())
        {
            let expected = "a URL such as http://collector:4317";
            return Err(Invalid::new("endpoint", format!("{endpoint:?}"), expected));
        }
        Ok(())
    }
}

/// Why logs or traces cannot be set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The filter of the log is invalid.
    #[error(
        "log.filter = {filter:?} is no log filter, expected levels by module such as info,edge=debug"
    )]
    Filter {
        /// The filter.
        filter: String,
        /// Why it is refused.
        source: tracing_subscriber::filter::ParseError,
    },
    /// Logging is already set up in this process.
    #[error("logging is set up already")]
    AlreadySet {
        /// The error of the subscriber.
        source: tracing_subscriber::util::TryInitError,
    },
    /// The thread that writes the log cannot be started.
    #[error("cannot start the thread for the log")]
    Thread(#[source] std::io::Error),
}

/// Exports the remaining traces at the end of the process.
#[derive(Debug)]
#[must_use = "dropping the guard ends the export of traces"]
pub struct Guard {
    provider: Option<SdkTracerProvider>,
    exports: bool,
    output: Arc<output::Output>,
}

/// Sets up logs and traces for the whole process. Must be called within the tokio runtime that
/// exists until the guard is dropped, because the exporter's connection runs on it.
///
/// `service` is the service name in traces, unless `OTEL_SERVICE_NAME` sets another; `node` is the
/// name of this process.
///
/// # Errors
/// See [`Error`].
pub fn init(log: &Log, trace: &Trace, service: &str, node: &str) -> Result<Guard, Error> {
    let mut ignored = Vec::new();
    let (provider, exports) = export::provider(trace, service, node, &variable, &mut ignored);
    let filter = log_filter(log, variable("RUST_LOG"), &mut ignored)?;
    let report = |count: u64| tracing::warn!(count, "standard error has not taken some log lines");
    let output = output::Output::start(std::io::stderr(), report).map_err(Error::Thread)?;
    let human = tracing_subscriber::fmt::layer().with_writer(Arc::clone(&output));
    let limit = log.limit.then(LogLimit::start);
    let lines = match log.format {
        Format::Human => {
            let colour = std::io::IsTerminal::is_terminal(&std::io::stderr());
            let human = human.with_ansi(colour);
            human
                .map_event_format(|format| Limited { format, limit })
                .boxed()
        }
        Format::Json => {
            let json = human.json().flatten_event(true);
            json.map_event_format(|format| Limited { format, limit })
                .boxed()
        }
    };
    // The spans of gRPC calls would begin every line of an origin.
    let is_call =
        |it: &tracing::Metadata<'_>| it.is_span() && it.fields().field("otel.name").is_some();
    let is_for_people = filter_fn(move |it| !is_call(it) && !it.target().starts_with(RTSP_CLIENT));
    let filter = filter.and(is_for_people.with_max_level_hint(LevelFilter::TRACE));
    tracing_subscriber::registry()
        .with(lines.with_filter(filter))
        .with(traces(&provider))
        .try_init()
        .map_err(|source| Error::AlreadySet { source })?;
    for what in ignored {
        tracing::warn!("{what}");
    }
    if exports {
        CLIENT_ADDRESSES.store(trace.client_address, Ordering::Relaxed);
        phase::trace_with(provider.tracer("selvage"));
    }
    Ok(Guard {
        provider: Some(provider),
        exports,
        output,
    })
}

/// Whether the variables and the configuration enable the export of traces.
///
/// # Errors
/// None: invalid settings are ignored, and [`init`] logs them.
pub fn exports(trace: &Trace) -> Result<bool, Error> {
    Ok(export::Export::decide(trace, &variable, &mut Vec::new()) != export::Export::Off)
}

/// Whether the spans of this process may have the addresses of clients.
#[must_use]
pub fn has_client_addresses() -> bool {
    CLIENT_ADDRESSES.load(Ordering::Relaxed)
}

impl Guard {
    /// Whether this process exports traces.
    pub fn exports(&self) -> bool {
        self.exports
    }

    /// Exports the remaining spans and writes the remaining log lines off the runtime's threads, for at most three seconds each.
    pub async fn shutdown(mut self) {
        if let Some(provider) = self.provider.take() {
            let ended = crate::task::spawn_blocking(move || provider.shutdown_with_timeout(FLUSH));
            if let Ok(Err(error)) = ended.await {
                tracing::warn!(%error, "the last traces may be lost");
            }
        }
        let output = Arc::clone(&self.output);
        let _ = crate::task::spawn_blocking(move || output.drain(FLUSH)).await;
    }
}

impl Drop for Guard {
    /// Exports the remaining spans without waiting, because the exporter may need the dropping
    /// thread. [`Guard::shutdown`] waits.
    fn drop(&mut self) {
        if let Some(provider) = self.provider.take() {
            std::thread::spawn(move || {
                let _ = provider.shutdown_with_timeout(FLUSH);
            });
        }
    }
}

/// The records of this library quote URLs and a camera's headers, so they are in no log and no span.
const RTSP_CLIENT: &str = "retina";

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The filter of `RUST_LOG`, or of the configuration where that is none.
fn log_filter(
    log: &Log,
    rust_log: Option<String>,
    ignored: &mut Vec<String>,
) -> Result<EnvFilter, Error> {
    let parse = |filter: &str| EnvFilter::builder().parse(filter);
    if let Some(filter) = rust_log {
        match parse(&filter) {
            Ok(filter) => return Ok(filter),
            Err(error) => ignored.push(format!(
                "RUST_LOG={filter:?} is ignored, because it is no log filter ({error}); expected \
                 levels by module such as info,edge=debug"
            )),
        }
    }
    parse(&log.filter).map_err(|source| Error::Filter {
        filter: log.filter.clone(),
        source,
    })
}

/// The layer that exports spans. It ignores the exporter's own libraries, since an export that
/// traces itself never ends.
fn traces<S>(provider: &SdkTracerProvider) -> impl Layer<S>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    let ours = Targets::new().with_default(LevelFilter::INFO).with_targets(
        [
            "h2",
            "hyper",
            "hyper_util",
            "tonic",
            "tower",
            "opentelemetry",
            "opentelemetry_sdk",
            "opentelemetry_otlp",
            RTSP_CLIENT,
            UNTRACED,
        ]
        .map(|target| (target, LevelFilter::OFF)),
    );
    tracing_opentelemetry::layer()
        .with_tracer(provider.tracer("selvage"))
        .with_filter(ours)
}

#[cfg(test)]
mod tests;
