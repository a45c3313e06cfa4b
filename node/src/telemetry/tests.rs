use std::collections::HashMap;

use http::{HeaderMap, Request};
use opentelemetry::trace::TraceContextExt as _;
use opentelemetry_sdk::trace::{InMemorySpanExporter, Sampler, SpanData};
use tonic::metadata::MetadataMap;
use tower::{Layer as _, ServiceExt as _, service_fn};
use tracing::Instrument as _;

use super::export::Export;
use super::*;

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn recording() -> (InMemorySpanExporter, SdkTracerProvider) {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder()
        .with_simple_exporter(exporter.clone())
        .build();
    (exporter, provider)
}

/// Runs `test` with our layer over an exporter into memory and gives the spans that left.
fn spans(test: impl FnOnce()) -> HashMap<String, SpanData> {
    let (exporter, provider) = recording();
    let subscriber = tracing_subscriber::registry().with(traces(&provider));
    tracing::subscriber::with_default(subscriber, test);
    let finished = exporter.get_finished_spans().unwrap();
    finished
        .into_iter()
        .map(|span| (span.name.to_string(), span))
        .collect()
}

/// The context of a span as text.
fn text_of(span: &tracing::Span) -> String {
    let mut headers = MetadataMap::new();
    span.in_scope(|| inject(&mut headers));
    let text = headers
        .get("traceparent")
        .map(|text| text.to_str().unwrap());
    text.unwrap_or_default().to_owned()
}

/// The span, below the one that a text names.
fn below(text: &str, span: tracing::Span) -> tracing::Span {
    let mut headers = HeaderMap::new();
    headers.insert("traceparent", text.parse().unwrap());
    context::adopt(&span, extract_headers(&headers));
    span
}

fn block_on<F: Future>(future: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap()
        .block_on(future)
}

#[test]
fn the_context_passes_client_and_server_layers() {
    let spans = spans(|| {
        let server = Extract.layer(service_fn(async |request: Request<()>| {
            assert!(request.headers().contains_key("traceparent"));
            async { tracing::info_span!("work").in_scope(|| ()) }.await;
            Ok::<_, std::io::Error>(http::Response::new(()))
        }));
        let call = async {
            let mut request = Request::get("http://x/fabric.v1.Media/Link")
                .body(())
                .unwrap();
            let mut metadata = MetadataMap::new();
            inject(&mut metadata);
            *request.headers_mut() = metadata.into_headers();
            server.oneshot(request).await.unwrap();
        };
        block_on(call.instrument(tracing::info_span!("publish")));
    });
    let (publish, server, work) = (
        &spans["publish"],
        &spans["fabric.v1.Media/Link"],
        &spans["work"],
    );
    assert_eq!(
        server.span_context.trace_id(),
        publish.span_context.trace_id()
    );
    assert_eq!(server.parent_span_id, publish.span_context.span_id());
    assert_eq!(server.span_kind, opentelemetry::trace::SpanKind::Server);
    assert_eq!(work.parent_span_id, server.span_context.span_id());
}

#[test]
fn the_context_passes_metadata_and_headers() {
    let spans = spans(|| {
        let mut metadata = MetadataMap::new();
        let edge = tracing::info_span!("edge");
        edge.in_scope(|| inject(&mut metadata));
        let text = text_of(&edge);
        assert_eq!(metadata.get("traceparent").unwrap().to_str().unwrap(), text);
        let caller = extract_headers(metadata.as_ref())
            .span()
            .span_context()
            .clone();
        assert!(caller.is_valid() && caller.is_remote());
        let origin = below(&text, tracing::info_span!("origin"));
        assert_eq!(text_of(&origin)[..36], text[..36]);
    });
    assert_eq!(
        spans["origin"].parent_span_id,
        spans["edge"].span_context.span_id()
    );
}

#[test]
fn a_missing_or_broken_context_starts_a_trace_of_its_own() {
    for broken in [
        "",
        "00-0-0-01",
        "nonsense",
        &PARENT.to_uppercase(),
        &PARENT[..52],
    ] {
        let spans = spans(|| {
            let _ = below(broken, tracing::info_span!("alone")).entered();
        });
        let alone = &spans["alone"];
        assert_eq!(
            alone.parent_span_id,
            opentelemetry::trace::SpanId::INVALID,
            "{broken:?}"
        );
        assert!(alone.span_context.is_valid());
    }
    let mut headers = HeaderMap::new();
    headers.insert(
        "traceparent",
        "\u{1}"
            .parse()
            .unwrap_or(http::HeaderValue::from_static("x")),
    );
    assert!(!extract_headers(&headers).span().span_context().is_valid());
}

#[test]
fn without_any_span_nothing_is_written() {
    assert!(
        spans(|| {
            let mut metadata = MetadataMap::new();
            inject(&mut metadata);
            assert!(metadata.is_empty());
        })
        .is_empty()
    );
}

#[test]
fn the_libraries_under_the_exporter_are_not_traced() {
    let spans = spans(|| {
        tracing::info_span!(target: "h2::proto", "h2").in_scope(|| ());
        tracing::info_span!(target: "hyper::client", "hyper").in_scope(|| ());
        tracing::info_span!(target: "tonic", "tonic").in_scope(|| ());
        tracing::info_span!(target: "tower::buffer", "tower").in_scope(|| ());
        tracing::info_span!(target: "opentelemetry_sdk", "opentelemetry").in_scope(|| ());
        tracing::debug_span!(target: "edge", "detail").in_scope(|| ());
        tracing::info_span!(target: "edge", "ours").in_scope(|| ());
    });
    assert_eq!(spans.keys().collect::<Vec<_>>(), ["ours"]);
}

fn no_variables(_: &str) -> Option<String> {
    None
}

#[test]
fn without_an_exporter_the_decision_of_the_caller_is_passed_on() {
    let (provider, exports) = export::provider(
        &Trace::default(),
        "selvage",
        "edge-0",
        &no_variables,
        &mut vec![],
    );
    assert!(!exports);
    let subscriber = tracing_subscriber::registry().with(traces(&provider));
    tracing::subscriber::with_default(subscriber, || {
        let child = below(PARENT, tracing::info_span!("relay"));
        let passed_on = text_of(&child);
        assert_eq!(passed_on[..36], PARENT[..36]);
        assert!(passed_on.ends_with("-01"), "{passed_on}");
        let ours = text_of(&tracing::info_span!("start"));
        assert!(ours.ends_with("-00"), "{ours}");
    });
}

#[test]
fn the_sample_of_the_configuration_applies_to_traces_that_start_here() {
    let (exporter, _) = recording();
    let provider = SdkTracerProvider::builder()
        .with_simple_exporter(exporter.clone())
        .with_sampler(Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(
            0.0,
        ))))
        .build();
    let subscriber = tracing_subscriber::registry().with(traces(&provider));
    tracing::subscriber::with_default(subscriber, || {
        tracing::info_span!("ours").in_scope(|| ());
        below(PARENT, tracing::info_span!("theirs")).in_scope(|| ());
    });
    let names: Vec<_> = exporter
        .get_finished_spans()
        .unwrap()
        .into_iter()
        .map(|span| span.name)
        .collect();
    assert_eq!(names, ["theirs"]);
}

#[test]
fn variables_and_configuration_decide_together_whether_traces_leave() {
    let here = Trace::default();
    let there = Trace {
        endpoint: Some("http://c:4317".into()),
        ..Trace::default()
    };
    let decide = |trace: &Trace, variables: &[(&str, &str)]| {
        let mut ignored = Vec::new();
        let variable = |name: &str| {
            let found = variables.iter().find(|(n, _)| *n == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        let export = Export::decide(trace, &variable, &mut ignored);
        (export, ignored.join("; "))
    };
    let configured = || Export::To("http://c:4317".into());
    let theirs = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://d:4317");
    let otlp = ("OTEL_TRACES_EXPORTER", "otlp");
    for (trace, variables, export) in [
        (&here, &[][..], Export::Off),
        (&there, &[], configured()),
        (&there, &[("OTEL_SDK_DISABLED", "true")], Export::Off),
        (&there, &[("OTEL_TRACES_EXPORTER", "none")], Export::Off),
        (&here, &[("OTEL_SERVICE_NAME", "x")], Export::Off),
        (&here, &[otlp], Export::AsVariablesSay),
        (&here, &[theirs], Export::AsVariablesSay),
        (&there, &[theirs], Export::AsVariablesSay),
        (
            &here,
            &[otlp, ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")],
            Export::AsVariablesSay,
        ),
    ] {
        let decided = decide(trace, variables);
        assert_eq!(decided, (export, String::new()), "{variables:?}");
    }
    // What there is not stops nothing and is named.
    let zipkin = ("OTEL_TRACES_EXPORTER", "zipkin");
    let both = ("OTEL_TRACES_EXPORTER", "otlp, zipkin");
    let http = ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
    for (trace, variables, export, named) in [
        (
            &here,
            &[zipkin][..],
            Export::Off,
            "OTEL_TRACES_EXPORTER=zipkin",
        ),
        (
            &there,
            &[zipkin],
            configured(),
            "OTEL_TRACES_EXPORTER=zipkin",
        ),
        (
            &here,
            &[both],
            Export::AsVariablesSay,
            "OTEL_TRACES_EXPORTER=zipkin",
        ),
        (
            &here,
            &[theirs, http],
            Export::Off,
            "http/protobuf is not supported",
        ),
        (&there, &[theirs, http], configured(), "set it to grpc"),
    ] {
        let (decided, ignored) = decide(trace, variables);
        assert_eq!(decided, export, "{variables:?}");
        assert!(ignored.contains(named), "{ignored}");
    }
}

#[test]
fn rust_log_wins_over_the_configuration_and_bad_filters_are_named() {
    let log = Log {
        filter: "warn".into(),
        ..Log::default()
    };
    let filter = |rust_log: Option<&str>| {
        let mut ignored = Vec::new();
        let filter = log_filter(&log, rust_log.map(Into::into), &mut ignored).unwrap();
        (filter.to_string(), ignored.join("; "))
    };
    assert_eq!(filter(None), ("warn".into(), String::new()));
    assert_eq!(
        filter(Some("edge=debug")),
        ("edge=debug".into(), String::new())
    );
    let (instead, ignored) = filter(Some("edge=loud"));
    assert_eq!(instead, "warn");
    assert!(
        ignored.starts_with("RUST_LOG=\"edge=loud\" is ignored"),
        "{ignored}"
    );
    let bad = Log {
        filter: "a=b=c".into(),
        ..log
    };
    assert_eq!(bad.validate().expect_err("it is refused").key, "filter");
}

#[test]
fn a_share_beyond_one_and_an_endpoint_without_scheme_are_refused() {
    assert_eq!(Trace::default().validate(), Ok(()));
    let bad = Trace {
        sample: 1.5,
        ..Trace::default()
    };
    assert_eq!(bad.validate().expect_err("it is refused").key, "sample");
    let bad = Trace {
        endpoint: Some("collector".into()),
        ..Trace::default()
    };
    assert_eq!(bad.validate().expect_err("it is refused").key, "endpoint");
}
