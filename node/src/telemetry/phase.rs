//! Spans with explicit times and without a task.
//!
//! A [`Phase`] may begin in one task or message and end in another. [`SpanPlace`] is its context,
//! which other processes receive as 55 characters of W3C text. An unsampled phase costs a few
//! copied bytes; without tracing it costs the check of an option.
//!
//! A phase without a parent is recorded only if it is a [root](Phase::root): traces begin at the
//! process to which a client is connected.

use std::borrow::Cow;
use std::fmt;
use std::sync::OnceLock;
use std::time::SystemTime;

use opentelemetry::trace::{
    Link, Span as _, SpanBuilder, SpanContext, SpanId, Status, TraceContextExt as _, TraceFlags,
    TraceId, TraceState, Tracer as _,
};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_sdk::trace::{SdkTracer, Span};

pub use model::trace::SpanPlace;
pub use opentelemetry::trace::SpanKind as Kind;

/// The context of a span of this process.
pub(super) fn place_of(context: &SpanContext) -> SpanPlace {
    let (trace, span) = (context.trace_id().to_bytes(), context.span_id().to_bytes());
    SpanPlace::new(trace, span, context.is_sampled())
}

pub(super) fn context_of(place: SpanPlace) -> SpanContext {
    let (trace, span) = place.identifiers();
    let (trace, span) = (TraceId::from_bytes(trace), SpanId::from_bytes(span));
    let flags = TraceFlags::default().with_sampled(place.is_sampled());
    SpanContext::new(trace, span, flags, true, TraceState::NONE)
}

/// In the context of a root span, it tells the sampler to record the trace.
pub(super) struct Always;

/// Makes the spans of this process. Set if traces are exported.
static TRACER: OnceLock<SdkTracer> = OnceLock::new();

pub(super) fn trace_with(tracer: SdkTracer) {
    let _ = TRACER.set(tracer);
}

pub(super) fn tracer() -> Option<&'static SdkTracer> {
    TRACER.get()
}

/// Whether this process exports traces. If not, nothing needs to be collected for them.
#[must_use]
pub fn is_traced() -> bool {
    TRACER.get().is_some()
}

/// A part of the work on a request, from its beginning to its end. Dropping it ends it.
#[derive(Default, derive_more::Debug)]
#[must_use = "a phase ends when it is dropped"]
#[debug("{:?}", self.place)]
pub struct Phase {
    /// `None` if it is not recorded.
    span: Option<Box<Span>>,
    place: Option<SpanPlace>,
}

impl Phase {
    /// The beginning of a trace, or the continuation of a client's trace.
    pub fn root(name: &'static str, kind: Kind, client: Option<SpanPlace>) -> Self {
        Self::rooted(name, kind, client, None)
    }

    /// Like [`Self::root`], with a beginning in the past.
    pub fn root_since(
        name: &'static str,
        kind: Kind,
        client: Option<SpanPlace>,
        began: SystemTime,
    ) -> Self {
        Self::rooted(name, kind, client, Some(began))
    }

    /// A span that `trace.sample` does not apply to: a publish, a job or a failure. Below a `parent`, it follows that span's
    /// decision. `began` is its beginning, if that is in the past.
    pub fn always(
        name: &'static str,
        kind: Kind,
        parent: Option<SpanPlace>,
        began: Option<SystemTime>,
    ) -> Self {
        match (TRACER.get(), parent) {
            (Some(tracer), None) => {
                let mut builder = SpanBuilder::from_name(name).with_kind(kind);
                builder.start_time = began;
                Self::started(
                    tracer.build_with_context(builder, &Context::new().with_value(Always)),
                )
            }
            _ => Self::rooted(name, kind, parent, began),
        }
    }

    fn rooted(
        name: &'static str,
        kind: Kind,
        client: Option<SpanPlace>,
        began: Option<SystemTime>,
    ) -> Self {
        match TRACER.get() {
            Some(tracer) => Self::begin(tracer, name, kind, client, began, &[]),
            // The caller's decision is passed on.
            None => Self {
                span: None,
                place: client,
            },
        }
    }

    /// A phase below `parent`. Not recorded without a parent.
    pub fn child(name: &'static str, kind: Kind, parent: Option<SpanPlace>) -> Self {
        Self::linked(name, kind, parent, &[])
    }

    /// Like [`Self::child`], with links to the spans that it follows from.
    pub fn linked(
        name: &'static str,
        kind: Kind,
        parent: Option<SpanPlace>,
        links: &[SpanPlace],
    ) -> Self {
        Self::of(name, kind, parent, None, links)
    }

    /// Like [`Self::child`], with a beginning in the past.
    pub fn since(
        name: &'static str,
        kind: Kind,
        parent: Option<SpanPlace>,
        began: SystemTime,
    ) -> Self {
        Self::of(name, kind, parent, Some(began), &[])
    }

    fn of(
        name: &'static str,
        kind: Kind,
        parent: Option<SpanPlace>,
        began: Option<SystemTime>,
        links: &[SpanPlace],
    ) -> Self {
        match (TRACER.get(), parent) {
            (Some(tracer), Some(place)) if place.is_sampled() => {
                Self::begin(tracer, name, kind, parent, began, links)
            }
            (_, place) => Self { span: None, place },
        }
    }

    fn begin(
        tracer: &SdkTracer,
        name: &'static str,
        kind: Kind,
        parent: Option<SpanPlace>,
        began: Option<SystemTime>,
        links: &[SpanPlace],
    ) -> Self {
        let mut builder = SpanBuilder::from_name(name).with_kind(kind);
        if let Some(began) = began {
            builder = builder.with_start_time(began);
        }
        let links = links.iter().filter(|place| place.is_sampled());
        let links: Vec<_> = links
            .map(|place| Link::new(context_of(*place), Vec::new(), 0))
            .collect();
        if !links.is_empty() {
            builder = builder.with_links(links);
        }
        let context = parent.map_or_else(Context::new, |place| {
            Context::new().with_remote_span_context(context_of(place))
        });
        Self::started(tracer.build_with_context(builder, &context))
    }

    fn started(span: Span) -> Self {
        let place = Some(place_of(span.span_context()));
        Self {
            span: span.is_recording().then(|| Box::new(span)),
            place,
        }
    }

    /// Whether it is recorded. If not, attributes need not be computed.
    #[must_use]
    pub const fn is_wanted(&self) -> bool {
        self.span.is_some()
    }

    /// Its context, for phases below it.
    #[must_use]
    pub const fn place(&self) -> Option<SpanPlace> {
        self.place
    }

    /// Its context, if it is recorded.
    #[must_use]
    pub fn sampled(&self) -> Option<SpanPlace> {
        self.place.and_then(SpanPlace::sampled)
    }

    /// Its context as a traceparent for other processes, or an empty text.
    #[must_use]
    pub fn traceparent(&self) -> String {
        self.place.map_or_else(String::new, |place| place.text())
    }

    /// Sets an attribute.
    pub fn set(&mut self, key: &'static str, value: impl Into<Value>) {
        if let Some(span) = &mut self.span {
            span.set_attribute(KeyValue::new(key, value));
        }
    }

    /// Sets an attribute to the text of a value.
    pub fn show(&mut self, key: &'static str, value: impl fmt::Display) {
        if self.is_wanted() {
            self.set(key, value.to_string());
        }
    }

    /// Sets a numeric attribute. A number beyond the range of the format is set to its maximum.
    pub fn count(&mut self, key: &'static str, number: u64) {
        self.set(key, i64::try_from(number).unwrap_or(i64::MAX));
    }

    /// Notes what happens during it.
    pub fn note(&mut self, event: &'static str, text: impl Into<Value>) {
        if let Some(span) = &mut self.span {
            span.add_event(event, vec![KeyValue::new("message", text)]);
        }
    }

    /// Links it to another span of any trace.
    pub fn link(&mut self, to: Option<SpanPlace>) {
        if let (Some(span), Some(to)) = (&mut self.span, to.and_then(SpanPlace::sampled)) {
            span.add_link(context_of(to), Vec::new());
        }
    }

    /// Marks it as failed.
    pub fn fail(&mut self, why: impl Into<Cow<'static, str>>) {
        if let Some(span) = &mut self.span {
            span.set_status(Status::error(why));
        }
    }

    /// Ends it now.
    pub fn end(self) {}

    /// Ends it now, and keeps its context for phases that follow from it.
    pub fn end_in_place(&mut self) {
        self.span = None;
    }

    /// Ends it at this time.
    pub fn end_at(mut self, when: SystemTime) {
        if let Some(mut span) = self.span.take() {
            span.end_with_timestamp(when);
        }
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::TracerProvider as _;
    use opentelemetry_sdk::trace::{InMemorySpanExporter, Sampler, SdkTracerProvider};

    use super::*;

    const TEXT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn phases_have_the_times_and_links_they_are_given() {
        let exporter = InMemorySpanExporter::default();
        let provider = SdkTracerProvider::builder()
            .with_simple_exporter(exporter.clone())
            .with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOff)))
            .build();
        let tracer = provider.tracer("test");
        let parent = SpanPlace::parse(TEXT.as_bytes());
        let began = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(7);
        let mut phase = Phase::begin(
            &tracer,
            "work",
            Kind::Internal,
            parent,
            Some(began),
            &[parent.unwrap()],
        );
        phase.count("bytes", u64::MAX);
        phase.fail("broken");
        phase.note("trace", "hello");
        let done = began + std::time::Duration::from_secs(1);
        let place = phase.place().unwrap();
        phase.end_at(done);
        let root = Phase::begin(&tracer, "root", Kind::Server, None, None, &[]);
        assert!(!root.is_wanted(), "the sampler has rejected it");
        assert!(
            root.traceparent().ends_with("-00"),
            "other processes must see that it is not sampled"
        );
        drop(root);
        let spans = exporter.get_finished_spans().unwrap();
        let [span] = &spans[..] else {
            panic!("{spans:?}")
        };
        assert_eq!((span.start_time, span.end_time), (began, done));
        assert_eq!(span.links.len(), 1);
        assert_eq!(span.events.events[0].attributes[0].value, "hello".into());
        assert_eq!(span.parent_span_id, context_of(parent.unwrap()).span_id());
        assert_eq!(span.span_context.span_id(), context_of(place).span_id());
        assert_eq!(span.status, Status::error("broken"));
        assert_eq!(span.attributes[0].value, Value::I64(i64::MAX));
    }

    #[test]
    fn without_an_export_the_callers_decision_is_passed_on() {
        let parent = SpanPlace::parse(TEXT.as_bytes());
        assert_eq!(Phase::root("a", Kind::Server, parent).traceparent(), TEXT);
        assert_eq!(Phase::child("b", Kind::Server, parent).traceparent(), TEXT);
        assert_eq!(Phase::child("c", Kind::Server, None).traceparent(), "");
        assert_eq!(Phase::root("d", Kind::Server, None).traceparent(), "");
    }
}
