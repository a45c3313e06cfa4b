//! The cost of observation: frame traces and scraped metrics.
//!
//! The same server is measured in several variants, and restarted each time: without an exporter,
//! and with one that exports to this process over gRPC. The variants take turns, because a
//! machine's speed varies over time.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Extension;
use axum::routing::post;
use node::link::{self, Listener};
use prost::Message as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::cores::Cores;
use super::fanout::{Flags, measure, print};
use super::peer::{Kind, Observation, Peer};
use super::report::middle;
use super::usage;
use super::wait::Wait;
use cli_exit::Failure;

/// How often the metrics are scraped.
const SCRAPE_EVERY: Duration = Duration::from_secs(1);

/// The results of one variant, by round.
struct Variant {
    name: String,
    observed_by: Observation,
    /// CPU seconds per player and minute.
    cpu: Vec<f64>,
    spans: Vec<u64>,
}

/// Measures all variants in turns.
pub(super) async fn run(flags: &Flags, cores: &Cores) -> Result<(), Failure> {
    let sink = Sink::start().await?;
    let wait = flags.coalesce.first().copied().unwrap_or(Wait::Picture);
    let mut variants: Vec<Variant> = Vec::new();
    for scraped in [false, true] {
        for every in &flags.frame_traces {
            let traces = (*every > 0).then_some((*every, sink.addr));
            let traced = match every {
                0 => "no traces".to_owned(),
                1 => "every key frame".to_owned(),
                every => format!("1 in {every} key frames"),
            };
            let metrics = if scraped { "scraped" } else { "no metrics" };
            variants.push(Variant {
                name: format!("{traced}, {metrics}"),
                observed_by: Observation { traces, scraped },
                cpu: Vec::new(),
                spans: Vec::new(),
            });
        }
    }
    print(&format!(
        "{} players, {} kbit/s, coalesced: {wait}, {} s each, {} rounds in turns\n\
         load of this machine before: {}\n",
        flags.players,
        flags.bitrate / 1000,
        flags.seconds,
        flags.rounds,
        usage::load().as_deref().unwrap_or("unknown"),
    ));
    for round in 0..flags.rounds {
        let count = variants.len();
        for turn in 0..count {
            // The order rotates.
            let variant = &mut variants[(turn + round as usize) % count];
            let kind = Kind::Selvage {
                wait,
                shards: flags.shards,
                observed_by: variant.observed_by,
            };
            let before = sink.spans();
            let row = measure(flags, cores, &kind).await?;
            variant.cpu.push(row.cpu);
            variant.spans.push(sink.spans() - before);
            print(&format!(
                "  {} {}: {:.5} CPU s/player/min, {} spans, {:.2} % delivered\n",
                round + 1,
                variant.name,
                row.cpu,
                sink.spans() - before,
                row.delivered * 100.0
            ));
        }
    }
    print(&format!("\n{}", table(&variants)));
    Ok(())
}

/// Compares each variant with the first.
fn table(variants: &[Variant]) -> String {
    let mut text = format!(
        "{:<36} {:>16} {:>19} {:>9} {:>17} {:>6}\n",
        "observed by", "CPU s/player/min", "least to most", "x first", "least to most", "spans"
    );
    let Some(first) = variants.first() else {
        return text;
    };
    for variant in variants {
        let ratios: Vec<f64> = variant
            .cpu
            .iter()
            .zip(&first.cpu)
            .map(|(a, b)| a / b)
            .collect();
        let (cpu, least, most) = middle(&variant.cpu);
        let (ratio, lower, upper) = middle(&ratios);
        let spans: u64 = variant.spans.iter().sum();
        text.push_str(&format!(
            "{:<36} {cpu:>16.5} {:>19} {ratio:>9.3} {:>17} {spans:>6}\n",
            variant.name,
            format!("{least:.5} to {most:.5}"),
            format!("{lower:.3} to {upper:.3}"),
        ));
    }
    text
}

/// Scrapes a server during the measurement, if the variant includes that.
pub(super) async fn scrape(kind: &Kind, peer: &Peer) -> ! {
    let scraped = matches!(kind, Kind::Selvage { observed_by, .. } if observed_by.scraped);
    let Some(http) = peer.http.filter(|_| scraped) else {
        std::future::pending().await
    };
    let mut page = Vec::new();
    loop {
        tokio::time::sleep(SCRAPE_EVERY).await;
        // The row would be misleading without this message.
        if let Err(error) = get(http, &mut page).await {
            print(&format!("  not scraped: {error}\n"));
        }
    }
}

async fn get(http: SocketAddr, page: &mut Vec<u8>) -> std::io::Result<()> {
    let mut tcp = TcpStream::connect(http).await?;
    tcp.write_all(b"GET /metrics HTTP/1.0\r\nHost: ours\r\n\r\n")
        .await?;
    page.clear();
    tcp.read_to_end(page).await?;
    let good = page.starts_with(b"HTTP/1.0 200") || page.starts_with(b"HTTP/1.1 200");
    good.ok_or_else(|| std::io::Error::other("no page"))
}

/// A receiver of traces, over gRPC, that counts spans.
struct Sink {
    addr: SocketAddr,
    spans: Arc<AtomicU64>,
}

/// The path of `Export` in opentelemetry/proto/collector/trace/v1/trace_service.proto.
const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

/// gRPC's prefix of a message: the compression flag and the length.
const PREFIX: usize = 5;

impl Sink {
    async fn start() -> Result<Self, Failure> {
        let here = |source| Failure::here("cannot listen for traces", source);
        let listener = Listener::tcp(([127, 0, 0, 1], 0).into())
            .await
            .map_err(here)?;
        let addr = listener.to_string().parse().map_err(|_| {
            let what = std::io::Error::other(format!("{listener} is no address"));
            here(what)
        })?;
        let spans = Arc::new(AtomicU64::new(0));
        let router = Router::new()
            .route(EXPORT, post(export))
            .layer(Extension(spans.clone()));
        let serving = link::server(&link::Settings::default())
            .add_routes(tonic::service::Routes::from(router))
            .serve_with_incoming(listener.unguarded().incoming());
        node::task::spawn_local(serving);
        Ok(Self { addr, spans })
    }

    fn spans(&self) -> u64 {
        self.spans.load(Ordering::Relaxed)
    }
}

async fn export(Extension(spans): Extension<Arc<AtomicU64>>, body: Bytes) -> http::Response<Body> {
    let message = body.get(PREFIX..).unwrap_or_default();
    let traces = Export::decode(message).unwrap_or_default();
    let scopes = traces
        .resources
        .iter()
        .flat_map(|resource| &resource.scopes);
    let count = scopes.map(|scope| scope.spans.len() as u64).sum();
    spans.fetch_add(count, Ordering::Relaxed);
    // An empty ExportTraceServiceResponse.
    let mut response = http::Response::new(Body::from([0_u8; PREFIX].as_slice()));
    let headers = response.headers_mut();
    let value = http::HeaderValue::from_static;
    headers.insert("content-type", value("application/grpc"));
    headers.insert("grpc-status", value("0"));
    response
}

/// The parts of `ExportTraceServiceRequest` that are needed to count spans.
#[derive(Clone, PartialEq, prost::Message)]
struct Export {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceSpans>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResourceSpans {
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeSpans>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ScopeSpans {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    spans: Vec<Bytes>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variants_are_compared_with_the_first_round_by_round() {
        let variant = |name: &str, cpu: &[f64]| Variant {
            name: name.to_owned(),
            observed_by: Observation::default(),
            cpu: cpu.to_vec(),
            spans: vec![2; cpu.len()],
        };
        let variants = [
            variant("a", &[1.0, 2.0, 4.0]),
            variant("b", &[1.1, 2.0, 4.4]),
        ];
        let text = table(&variants);
        assert!(text.lines().nth(2).unwrap().contains("1.100"), "{text}");
        assert!(text.contains("1.000 to 1.100"), "{text}");
        assert_eq!(middle(&[3.0, 1.0]), (2.0, 1.0, 3.0));
    }
}
