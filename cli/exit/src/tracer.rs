//! Spans of the client commands, if the `OTEL_*` variables enable traces.

use std::sync::Arc;

use client::{Options, Request, Span, Tracer, What};
use node::telemetry::{self, Guard, Kind, Log, Phase, Trace};

/// Begins the export if it is enabled. Must be called within the runtime.
///
/// # Errors
/// The variables are invalid or ask for something unsupported.
pub fn begin() -> Result<Option<Guard>, telemetry::Error> {
    let trace = Trace::default();
    if !telemetry::exports(&trace)? {
        return Ok(None);
    }
    let log = Log {
        filter: "warn".into(),
        ..Log::default()
    };
    let node = format!("selvage-{}", std::process::id());
    telemetry::init(&log, &trace, "selvage-client", &node).map(Some)
}

/// Adds the tracer if traces are exported.
pub fn traced(options: Options) -> Options {
    if telemetry::is_traced() {
        options.with_tracer(Arc::new(Spans))
    } else {
        options
    }
}

/// Begins a span that the library does not create. Without an export it costs nothing.
pub fn begin_phase(name: &'static str, kind: Kind) -> Phase {
    Phase::root(name, kind, None)
}

#[derive(Debug)]
struct Spans;

impl Tracer for Spans {
    fn begin(&self, request: &Request<'_>) -> Box<dyn Span> {
        let (name, key) = match request.what {
            What::Publish => ("client.publish", "selvage.stream.name"),
            What::Play => ("client.play", "selvage.stream.name"),
            What::Write => ("client.write", "selvage.object.name"),
            What::Call => ("client.call", "rpc.method"),
        };
        // The query of a stream's name may contain secrets.
        let shown = match request.what {
            What::Publish | What::Play => model::url::without_query(request.name),
            What::Write | What::Call => request.name,
        };
        let mut phase = Phase::root(name, Kind::Client, None);
        phase.show(key, shown);
        phase.show("server.address", request.server);
        Box::new(One(phase))
    }
}

struct One(Phase);

impl Span for One {
    fn context(&self) -> Option<String> {
        self.0.sampled().map(|place| place.text())
    }

    fn fail(&mut self, why: &str) {
        self.0.fail(why.to_owned());
    }
}
