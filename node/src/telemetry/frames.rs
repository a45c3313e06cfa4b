//! Spans of single media frames, made from recorded times.
//!
//! Media loops make no spans: they record times of a few selected frames. At the end of each hop
//! [`hop`] turns these times into a span. The hops pass on a [`Passing`]: the context and the
//! end of the last hop. Each span is a child of the previous one and begins at its end, so a trace
//! has the shape of the frame's path, and the spans of a branch last as long as the frame took.
//!
//! Times are microseconds since 1970. If the clocks of two machines differ, a hop that seems to end
//! before its beginning has no duration, and the next one begins at the same time.

use std::borrow::Cow;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use opentelemetry::Context;
use opentelemetry::trace::{
    Link, Span as _, SpanBuilder, SpanKind, Status, TraceContextExt as _, TraceId,
};
use opentelemetry_sdk::trace::{Sampler, SamplingResult, SdkTracer, ShouldSample, Span};

use super::phase::{Always, SpanPlace, context_of, place_of, tracer};

pub use model::trace::Passing;
pub use opentelemetry::KeyValue;

/// The name of a frame's first span.
pub const ROOT: &str = "frame";

/// Microseconds since 1970, as this machine's clock has it.
pub fn wall_micros() -> u64 {
    u64::try_from(crate::clock::since_1970().as_micros()).unwrap_or(0)
}

/// A count as an attribute.
pub fn figure(key: &'static str, count: impl TryInto<i64>) -> KeyValue {
    KeyValue::new(key, count.try_into().unwrap_or(i64::MAX))
}

fn at(micros: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(micros)
}

/// The first span of a frame. It ends when it is dropped.
#[derive(Debug)]
pub struct Root(Span);

impl Root {
    /// Begins a trace with a frame that was read at `micros`. `links` are spans that it follows
    /// from. `None` if traces are not recorded.
    pub fn begin(
        micros: u64,
        attributes: Vec<KeyValue>,
        links: impl IntoIterator<Item = SpanPlace>,
    ) -> Option<Self> {
        Self::begin_by(tracer()?, micros, attributes, links)
    }

    fn begin_by(
        tracer: &SdkTracer,
        micros: u64,
        attributes: Vec<KeyValue>,
        links: impl IntoIterator<Item = SpanPlace>,
    ) -> Option<Self> {
        let links = links.into_iter().filter_map(SpanPlace::sampled);
        let links = links.map(|to| Link::with_context(context_of(to)));
        let span = SpanBuilder::from_name(ROOT)
            .with_kind(SpanKind::Internal)
            .with_start_time(at(micros))
            .with_attributes(attributes)
            .with_links(links.collect())
            .start_with_context(tracer, &Context::new());
        span.span_context().is_sampled().then_some(Self(span))
    }

    /// Its context, for the spans below it.
    pub fn place(&self) -> SpanPlace {
        place_of(self.0.span_context())
    }

    /// Ends it.
    pub fn end(mut self, micros: u64) {
        self.0.end_with_timestamp(at(micros));
    }
}

/// Makes a completed span below `parent`. Returns its context for the next hop, or `None` if
/// traces are not exported.
pub fn hop(
    parent: SpanPlace,
    name: impl Into<Cow<'static, str>>,
    times: (u64, u64),
    attributes: Vec<KeyValue>,
    outcome: Outcome,
) -> Option<SpanPlace> {
    Some(hop_by(
        tracer()?,
        parent,
        name.into(),
        times,
        attributes,
        outcome,
    ))
}

fn hop_by(
    tracer: &SdkTracer,
    parent: SpanPlace,
    name: Cow<'static, str>,
    (from, to): (u64, u64),
    attributes: Vec<KeyValue>,
    outcome: Outcome,
) -> SpanPlace {
    let parent = Context::new().with_remote_span_context(context_of(parent));
    let mut builder = SpanBuilder::from_name(name)
        .with_kind(SpanKind::Internal)
        .with_start_time(at(from))
        .with_attributes(attributes);
    if let Outcome::Again(before) = outcome {
        builder = builder.with_links(vec![Link::with_context(context_of(before))]);
    }
    let mut span = builder.start_with_context(tracer, &parent);
    if let Outcome::Failed(why) = outcome {
        span.set_status(Status::error(why));
    }
    span.end_with_timestamp(at(to.max(from)));
    place_of(span.span_context())
}

/// Ends a frame's hop now, makes its span, and begins the next hop.
pub fn pass(passing: &mut Passing, name: &'static str, now: u64, attributes: Vec<KeyValue>) {
    let (parent, times) = (passing.parent, passing.until(now));
    passing.parent = hop(parent, name, times, attributes, Outcome::Done).unwrap_or(parent);
}

/// Makes the span above all that happens to a frame on its way to one edge, and returns its
/// context. The edge is in the span's name, because lists of spans show no attributes.
pub fn branch(passing: &Passing, edge: &str, now: u64) -> SpanPlace {
    let (name, times) = (format!("frame.to {edge}"), (passing.until_micros, now));
    let attributes = vec![KeyValue::new("selvage.edge", edge.to_owned())];
    hop(passing.parent, name, times, attributes, Outcome::Done).unwrap_or(passing.parent)
}

/// How a hop ended.
#[derive(Clone, Copy, Debug)]
pub enum Outcome {
    /// The frame has arrived.
    Done,
    /// The hop was repeated. This is the previous attempt.
    Again(SpanPlace),
    /// The frame did not arrive, for this reason.
    Failed(&'static str),
}

/// Samples all selected frames and all spans of [`Phase::always`](super::Phase::always), and leaves other spans to another sampler.
#[derive(Clone, Debug)]
pub(super) struct ChosenFrames(pub(super) Sampler);

impl ShouldSample for ChosenFrames {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let is_always = parent.is_some_and(|it| it.get::<Always>().is_some());
        let sampler = if name == ROOT || is_always {
            &Sampler::AlwaysOn
        } else {
            &self.0
        };
        sampler.should_sample(parent, trace, name, kind, attributes, links)
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::{Tracer as _, TracerProvider as _};
    use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};

    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn hops_join_without_a_gap_also_where_clocks_disagree() {
        let exporter = InMemorySpanExporter::default();
        let provider = SdkTracerProvider::builder()
            .with_simple_exporter(exporter.clone())
            .with_sampler(Sampler::ParentBased(Box::new(ChosenFrames(
                Sampler::AlwaysOff,
            ))))
            .build();
        let tracer = provider.tracer("test");
        let other = tracer.start_with_context("other", &Context::new());
        assert!(!other.span_context().is_sampled());

        let before = SpanPlace::parse(PARENT.as_bytes()).unwrap();
        let root = Root::begin_by(&tracer, 1_000, Vec::new(), [before]).unwrap();
        let said = root.place().text();
        let mut passing = Passing::received(&said, (1_000, 1_000), 1_000).unwrap();
        // The second machine's clock is behind.
        for (name, now) in [("a", 1_700), ("b", 1_200), ("c", 2_500)] {
            let (parent, times) = (passing.parent, passing.until(now));
            passing.parent = hop_by(
                &tracer,
                parent,
                name.into(),
                times,
                Vec::new(),
                Outcome::Done,
            );
        }
        let times = (passing.until_micros, 3_000);
        let why = Outcome::Failed("skipped");
        hop_by(&tracer, passing.parent, "d".into(), times, Vec::new(), why);
        root.end(1_700);

        let spans = exporter.get_finished_spans().unwrap();
        let names: Vec<_> = spans.iter().map(|span| span.name.as_ref()).collect();
        assert_eq!(names, ["a", "b", "c", "d", "frame"]);
        let (hops, frame) = (&spans[..4], &spans[4]);
        assert_eq!(place_of(&frame.links.links[0].span_context), before);
        let (mut until, mut parent) = (frame.start_time, frame.span_context.span_id());
        for hop in hops {
            assert_eq!(hop.start_time, until, "{}", hop.name);
            assert!(hop.end_time >= hop.start_time);
            assert_eq!(hop.parent_span_id, parent);
            assert_eq!(hop.span_context.trace_id(), frame.span_context.trace_id());
            (until, parent) = (hop.end_time, hop.span_context.span_id());
        }
        assert_eq!(until, at(3_000));
        assert_eq!(hops[3].status, Status::error("skipped"));
    }
}
