//! The W3C trace context in headers and metadata.

use std::task::{Context as TaskContext, Poll};

use http::{HeaderMap, Request};
use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::TraceContextExt as _;
use opentelemetry_http::{HeaderExtractor, HeaderInjector};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tonic::metadata::MetadataMap;
use tower::{Layer, Service};
use tracing::instrument::{Instrument as _, Instrumented};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

/// Writes the context of the current span into the metadata of a call. Without a context, nothing
/// is written.
pub fn inject(metadata: &mut MetadataMap) {
    let context = tracing::Span::current().context();
    TraceContextPropagator::new().inject_context(&context, &mut HeaderInjector(metadata.as_mut()));
}

/// Reads the caller's context from the headers of a request. The context is empty if it is missing or invalid.
pub fn extract_headers(headers: &HeaderMap) -> Context {
    TraceContextPropagator::new().extract_with_context(&Context::new(), &HeaderExtractor(headers))
}

pub(super) fn adopt(span: &tracing::Span, parent: Context) {
    if parent.span().span_context().is_valid() {
        // It fails only without a tracing subscriber.
        let _ = span.set_parent(parent);
    }
}

/// A layer for servers that runs each request in a span below the caller's, if the caller has one.
///
/// `node::link::server(&settings).layer(node::telemetry::Extract)`. The span ends with the head of
/// the response; later work needs its own spans.
#[derive(Debug, Clone, Copy, Default)]
pub struct Extract;

impl<S> Layer<S> for Extract {
    type Service = Extracting<S>;

    fn layer(&self, inner: S) -> Extracting<S> {
        Extracting { inner }
    }
}

/// A server under [`Extract`].
#[derive(Debug, Clone)]
pub struct Extracting<S> {
    inner: S,
}

impl<S, B> Service<Request<B>> for Extracting<S>
where
    S: Service<Request<B>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Instrumented<S::Future>;

    fn poll_ready(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let caller = extract_headers(request.headers());
        // Calls without a context are housekeeping, or one of many for a recording. They would bury the traces of clients.
        if !caller.span().span_context().is_valid() {
            return self.inner.call(request).instrument(tracing::Span::none());
        }
        let method = request.uri().path().trim_start_matches('/');
        let span = tracing::info_span!("grpc.server", otel.name = method, otel.kind = "server");
        adopt(&span, caller);
        let future = span.in_scope(|| self.inner.call(request));
        future.instrument(span)
    }
}
