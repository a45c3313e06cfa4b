//! Spans reach a collector by OTLP.

use std::sync::Arc;

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use selvage_cluster_tests::lab::{Cluster, SOON, numbered, ports, until};
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// A collector that keeps all spans.
struct Spans(Arc<Mutex<Vec<Span>>>);

#[tonic::async_trait]
impl TraceService for Spans {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let resources = request.into_inner().resource_spans.into_iter();
        let scopes = resources.flat_map(|resource| resource.scope_spans);
        self.0.lock().extend(scopes.flat_map(|scope| scope.spans));
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_publish_is_one_trace_of_the_edge_and_the_origin() {
    let (addr, spans) = (ports::free(1)[0], Arc::default());
    let collector = tonic::transport::Server::builder()
        .add_service(TraceServiceServer::new(Spans(Arc::clone(&spans))));
    tokio::spawn(collector.serve_with_incoming(TcpIncoming::bind(addr).unwrap()));
    let settings = format!("trace.endpoint = 'http://{addr}'");
    let cluster = Cluster::with_config(1, &settings, 1, &settings);
    numbered::record(cluster.public(0), "a", "live", 1);
    let trace_of = |name: &str| {
        Some(
            spans
                .lock()
                .iter()
                .find(|span| span.name == name)?
                .trace_id
                .clone(),
        )
    };
    until("both nodes have exported", SOON, || {
        trace_of("publish").is_some() && trace_of("origin.publish").is_some()
    });
    assert_eq!(trace_of("publish"), trace_of("origin.publish"));
}
