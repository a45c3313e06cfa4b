//! Jaeger (conda-forge), asked through its query API as its pages do.
//!
//! This version has no receiver for OTLP, so a bridge in the test's process takes the spans and passes them on.

mod thrift;

use std::fmt::Write as _;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use serde_json::Value;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::collector::Span;
use super::process::Process;
use super::until::{PLAYER, SOON, until, until_ok};
use super::{http, ports};
use crate::target::target_dir;

/// Jaeger with its spans in memory.
#[derive(Debug)]
pub struct Jaeger {
    _process: Process,
    query: SocketAddr,
    bridge: SocketAddr,
}

/// Passes spans to the collector of Jaeger at this address.
struct Bridge(SocketAddr);

impl Jaeger {
    /// Starts it, and waits until it takes spans.
    ///
    /// # Panics
    /// It is not installed, or does not start.
    #[must_use]
    #[track_caller]
    pub fn start() -> Self {
        let path = target_dir().join("peers/jaeger/bin/jaeger-all-in-one");
        assert!(
            path.is_file(),
            "Jaeger is missing: run cluster-tests/peers/install"
        );
        let [query, collector, grpc, admin] = ports::free(4)[..] else {
            unreachable!("four were asked for");
        };
        let mut command = Command::new(path);
        // Otherwise it traces its own queries, to a fixed port.
        command.env("JAEGER_DISABLED", "true");
        command.args(["--log-level", "warn", "--metrics-backend", "none"]);
        for (flag, addr) in [
            ("--query.http-server.host-port", query),
            ("--collector.http-server.host-port", collector),
            ("--collector.grpc-server.host-port", grpc),
            ("--reporter.grpc.host-port", grpc),
            ("--admin.http.host-port", admin),
        ] {
            command.arg(flag).arg(addr.to_string());
        }
        // These cannot be turned off, and their default ports are fixed.
        for unused in [
            "--query.grpc-server.host-port",
            "--http-server.host-port",
            "--processor.jaeger-binary.server-host-port",
            "--processor.jaeger-compact.server-host-port",
            "--processor.zipkin-compact.server-host-port",
        ] {
            command.arg(unused).arg(ports::any());
        }
        let process = Process::spawn("jaeger", &command);
        until("Jaeger is ready", PLAYER, || {
            http::get(query, "/api/services").is_ok_and(|(status, _)| status == 200)
                && std::net::TcpStream::connect(collector).is_ok()
        });
        Self {
            _process: process,
            query,
            bridge: Bridge(collector).start(),
        }
    }

    /// The line of a configuration that sends spans here.
    #[must_use]
    pub fn setting(&self) -> String {
        format!("trace.endpoint = 'http://{}'\n", self.bridge)
    }

    /// The address of its pages.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.query)
    }

    /// All spans of the traces that a search finds. `tags` is as in the search form: `error=true selvage.app=live`.
    ///
    /// # Panics
    /// Jaeger does not answer.
    #[must_use]
    #[track_caller]
    pub fn search(&self, service: &str, tags: &str) -> Vec<Span> {
        let mut path = format!("/api/traces?service={service}&limit=10000");
        for (key, value) in pairs(tags) {
            let _ = write!(path, "&tag={key}:{value}");
        }
        let (status, body) = http::get(self.query, &path).expect("Jaeger answers");
        assert_eq!(status, 200, "{body}");
        let found: Value = serde_json::from_str(&body).expect("JSON");
        let traces = items(&found["data"]);
        let spans = traces.flat_map(|trace| items(&trace["spans"]).map(|span| read(span, trace)));
        spans.collect()
    }

    /// Waits until a search at the edges finds a trace. Returns the span that has the tags.
    ///
    /// # Panics
    /// It finds none in time. The message has the spans with the first tag.
    #[track_caller]
    pub fn find(&self, tags: &str) -> Span {
        until_ok(SOON, || {
            let has_tags = |span: &Span| pairs(tags).all(|(key, value)| span.says(key) == value);
            let found = self.search("selvage-edge", tags).into_iter().find(has_tags);
            found.ok_or_else(|| {
                let first = tags.split(' ').next().unwrap_or_default();
                let similar = self.search("selvage-edge", first);
                format!("nothing has {tags}: {similar:#?}")
            })
        })
    }

    /// Waits for a child of a span.
    ///
    /// # Panics
    /// It does not arrive in time.
    #[track_caller]
    pub fn child(&self, parent: &Span, name: &str) -> Span {
        until_ok(SOON, || {
            let spans = self.trace(parent);
            let mut children = spans.iter().filter(|span| span.is_part_of(parent));
            let child = children.find(|span| span.name == name).cloned();
            child.ok_or_else(|| format!("{} has no {name}: {spans:#?}", parent.name))
        })
    }

    /// All spans in the trace of a span.
    ///
    /// # Panics
    /// Jaeger does not answer.
    #[must_use]
    #[track_caller]
    pub fn trace(&self, of: &Span) -> Vec<Span> {
        let path = format!("/api/traces/{}", of.trace);
        let (_, body) = http::get(self.query, &path).expect("Jaeger answers");
        let found: Value = serde_json::from_str(&body).expect("JSON");
        let trace = &found["data"][0];
        items(&trace["spans"]).map(|it| read(it, trace)).collect()
    }
}

impl Bridge {
    /// Serves OTLP in a thread, which ends with the test's process.
    fn start(self) -> SocketAddr {
        let listener = TcpListener::bind(ports::any()).expect("a free port");
        let addr = listener.local_addr().expect("a bound listener");
        listener.set_nonblocking(true).expect("a socket");
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().expect("a runtime");
        std::thread::spawn(move || {
            runtime.block_on(async {
                let listener = tokio::net::TcpListener::from_std(listener).expect("a socket");
                let server = Server::builder().add_service(TraceServiceServer::new(self));
                server
                    .serve_with_incoming(TcpIncoming::from(listener))
                    .await
            })
        });
        addr
    }
}

#[tonic::async_trait]
impl TraceService for Bridge {
    async fn export(
        &self,
        request: tonic::Request<ExportTraceServiceRequest>,
    ) -> Result<tonic::Response<ExportTraceServiceResponse>, tonic::Status> {
        for spans in &request.get_ref().resource_spans {
            let request = http::Request::new("POST", "/api/traces")
                .headers(&["Content-Type: application/x-thrift"])
                .body(&thrift::batch(spans));
            let response = request.send(self.0)?;
            if response.status != 202 {
                return Err(response.into_error().into());
            }
        }
        Ok(tonic::Response::new(ExportTraceServiceResponse::default()))
    }
}

fn pairs(tags: &str) -> impl Iterator<Item = (&str, &str)> {
    tags.split(' ').filter_map(|tag| tag.split_once('='))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// A span of the query API.
fn read(span: &Value, trace: &Value) -> Span {
    let tags = |of: &Value| {
        let tags = items(&of["tags"]).map(|tag| (text(&tag["key"]), text(&tag["value"])));
        tags.collect::<std::collections::BTreeMap<_, _>>()
    };
    let references = |kind: &'static str| {
        let references = items(&span["references"]).filter(move |it| it["refType"] == kind);
        references.map(|it| (text(&it["traceID"]), text(&it["spanID"])))
    };
    let (process, attributes) = (&trace["processes"][text(&span["processID"])], tags(span));
    let nanos = |field: &str| span[field].as_u64().unwrap_or_default() * 1000;
    let attribute = |key: &str, absent| {
        attributes
            .get(key)
            .map_or(absent, String::as_str)
            .to_uppercase()
    };
    Span {
        service: text(&process["serviceName"]),
        node: tags(process)
            .remove("service.instance.id")
            .unwrap_or_default(),
        name: text(&span["operationName"]),
        trace: text(&span["traceID"]),
        id: text(&span["spanID"]),
        parent: references("CHILD_OF").map(|(_, id)| id).collect(),
        kind: attribute("span.kind", "internal"),
        status: attribute("otel.status_code", "unset"),
        times: (nanos("startTime"), nanos("startTime") + nanos("duration")),
        links: references("FOLLOWS_FROM").collect(),
        attributes,
    }
}
