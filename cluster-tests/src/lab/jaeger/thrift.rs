//! OTLP spans as a batch of `jaeger.thrift`, in Thrift's binary protocol.
//!
//! The mapping is that of the OpenTelemetry specification ("Transformation to Jaeger"), which later versions of Jaeger
//! apply themselves. Events are left out.

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Otlp;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};

enum Value {
    Bool(bool),
    Double(f64),
    I32(i32),
    I64(i64),
    Text(String),
    /// Fields, with their numbers.
    Struct(Vec<(i16, Self)>),
    /// Of structs.
    List(Vec<Self>),
}

const STRUCT: u8 = 12;

/// `SpanRefType.FOLLOWS_FROM`.
const FOLLOWS_FROM: i32 = 1;

/// The spans of one process.
pub(super) fn batch(spans: &ResourceSpans) -> Vec<u8> {
    let attributes = spans.resource.iter().flat_map(|it| &it.attributes);
    let (service, others): (Vec<_>, Vec<_>) = attributes.partition(|it| it.key == "service.name");
    let process = Value::Struct(vec![
        (1, value(service[0])),
        (2, Value::List(others.into_iter().map(attribute).collect())),
    ]);
    let spans = spans.scope_spans.iter().flat_map(|scope| &scope.spans);
    let spans = Value::List(spans.map(span).collect());
    let mut out = Vec::new();
    Value::Struct(vec![(1, process), (2, spans)]).write(&mut out);
    out
}

fn span(span: &Span) -> Value {
    let text = |text: &str| Value::Text(text.to_owned());
    let mut tags: Vec<_> = span.attributes.iter().map(attribute).collect();
    if span.kind() != SpanKind::Internal {
        let kind = span.kind().as_str_name().trim_start_matches("SPAN_KIND_");
        tags.push(tag("span.kind", text(&kind.to_lowercase())));
    }
    if let Some(status) = span
        .status
        .as_ref()
        .filter(|it| it.code() == StatusCode::Error)
    {
        tags.extend([
            tag("error", Value::Bool(true)),
            tag("otel.status_code", text("ERROR")),
            tag("otel.status_description", text(&status.message)),
        ]);
    }
    let links = span.links.iter().map(|link| {
        Value::Struct(vec![
            (1, Value::I32(FOLLOWS_FROM)),
            (2, id(&link.trace_id[8..])),
            (3, id(&link.trace_id[..8])),
            (4, id(&link.span_id)),
        ])
    });
    let micros = |nanos: u64| Value::I64((nanos / 1000).cast_signed());
    let (start, end) = (span.start_time_unix_nano, span.end_time_unix_nano);
    Value::Struct(vec![
        (1, id(&span.trace_id[8..])),
        (2, id(&span.trace_id[..8])),
        (3, id(&span.span_id)),
        (4, id(&span.parent_span_id)),
        (5, text(&span.name)),
        (6, Value::List(links.collect())),
        // Sampled.
        (7, Value::I32(1)),
        (8, micros(start)),
        (9, micros(end.saturating_sub(start))),
        (10, Value::List(tags)),
    ])
}

/// 0 if there is none.
fn id(bytes: &[u8]) -> Value {
    Value::I64(bytes.try_into().map_or(0, i64::from_be_bytes))
}

fn attribute(attribute: &KeyValue) -> Value {
    tag(&attribute.key, value(attribute))
}

fn value(attribute: &KeyValue) -> Value {
    match attribute.value.clone().and_then(|any| any.value) {
        Some(Otlp::StringValue(text)) => Value::Text(text),
        Some(Otlp::DoubleValue(number)) => Value::Double(number),
        Some(Otlp::BoolValue(flag)) => Value::Bool(flag),
        Some(Otlp::IntValue(number)) => Value::I64(number),
        other => Value::Text(format!("{other:?}")),
    }
}

fn tag(key: &str, value: Value) -> Value {
    // Each `TagType` has a field of its own.
    let (kind, field) = match value {
        Value::Text(_) | Value::Struct(_) | Value::List(_) => (0, 3),
        Value::Double(_) => (1, 4),
        Value::Bool(_) => (2, 5),
        Value::I32(_) | Value::I64(_) => (3, 6),
    };
    let key = Value::Text(key.to_owned());
    Value::Struct(vec![(1, key), (2, Value::I32(kind)), (field, value)])
}

impl Value {
    const fn kind(&self) -> u8 {
        match self {
            Self::Bool(_) => 2,
            Self::Double(_) => 4,
            Self::I32(_) => 8,
            Self::I64(_) => 10,
            Self::Text(_) => 11,
            Self::Struct(_) => STRUCT,
            Self::List(_) => 15,
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        let length = |length: usize| i32::try_from(length).expect("a small batch").to_be_bytes();
        match self {
            Self::Bool(flag) => out.push(u8::from(*flag)),
            Self::Double(number) => out.extend(number.to_be_bytes()),
            Self::I32(number) => out.extend(number.to_be_bytes()),
            Self::I64(number) => out.extend(number.to_be_bytes()),
            Self::Text(text) => {
                out.extend(length(text.len()));
                out.extend(text.as_bytes());
            }
            Self::Struct(fields) => {
                for (number, value) in fields {
                    out.push(value.kind());
                    out.extend(number.to_be_bytes());
                    value.write(out);
                }
                out.push(0);
            }
            Self::List(items) => {
                out.push(STRUCT);
                out.extend(length(items.len()));
                items.iter().for_each(|item| item.write(out));
            }
        }
    }
}
