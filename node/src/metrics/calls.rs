//! Duration of gRPC calls: layers for servers and clients.
//!
//! A call is measured until the head of its response: a unary call as a whole, a stream until it is
//! accepted.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Instant;

use http::{Request, Response};
use tower::{Layer, Service};

use super::{Histograms, Metrics, SECONDS};

/// The labels: method and result.
const LABELS: &[&str] = &["service", "method", "outcome"];

/// The gRPC status of a method that the server does not have.
const UNIMPLEMENTED: &str = "12";

/// Measures the calls of one server, or those to all servers of one kind.
///
/// ```
/// # use tonic::transport::Channel;
/// # fn f(channel: Channel, metrics: &node::metrics::Metrics) {
/// let timed = node::metrics::Calls::made(metrics).timed(channel); // for MyClient::new(timed)
/// # let _ = timed; }
/// ```
#[derive(Debug, Clone)]
pub struct Calls {
    seconds: Histograms,
    /// See [`Calls::naming`].
    log: Option<Arc<AtomicU64>>,
}

impl Calls {
    /// The header in which an edge names the Raft log that it follows. An origin with another log refuses the call.
    pub const LOG_HEADER: &str = "selvage-log";

    /// Calls to this process: `selvage_grpc_server_seconds`. Once for a [`Metrics`].
    #[must_use]
    pub fn answered(metrics: &Metrics) -> Self {
        Self {
            seconds: metrics.histograms(
                "selvage_grpc_server_seconds",
                "Time from receiving a gRPC call to the head of the response.",
                LABELS,
                SECONDS,
            ),
            log: None,
        }
    }

    /// Calls by this process: `selvage_grpc_client_seconds`. Once for a [`Metrics`].
    #[must_use]
    pub fn made(metrics: &Metrics) -> Self {
        Self {
            seconds: metrics.histograms(
                "selvage_grpc_client_seconds",
                "Time from sending a gRPC call to the head of the response.",
                LABELS,
                SECONDS,
            ),
            log: None,
        }
    }

    /// The same calls, with the current value of `log` in [`Self::LOG_HEADER`] unless it is 0.
    #[must_use]
    pub fn naming(self, log: Option<Arc<AtomicU64>>) -> Self {
        Self { log, ..self }
    }

    /// A client or server whose calls are measured.
    pub fn timed<S>(&self, inner: S) -> Timed<S> {
        let calls = self.clone();
        Timed { inner, calls }
    }

    fn note<B, E>(&self, path: &str, began: Instant, answer: &Result<Response<B>, E>) {
        let status = match answer {
            Ok(answer) => answer.headers().get("grpc-status"),
            Err(_) => None,
        };
        let (service, method) = match status {
            // Clients may call unknown methods with any name, which must not become a label.
            Some(status) if status == UNIMPLEMENTED => ("other", "other"),
            _ => named(path),
        };
        let good = answer.is_ok() && status.is_none_or(|status| status == "0");
        let outcome = if good { "ok" } else { "failed" };
        let labels = [service, method, outcome];
        let seconds = self.seconds.with_label_values(&labels);
        seconds.observe(began.elapsed().as_secs_f64());
    }
}

/// `Media` and `Link` of `/selvage.v1.Media/Link`.
fn named(path: &str) -> (&str, &str) {
    let mut parts = path.trim_start_matches('/').splitn(2, '/');
    let service = parts.next().unwrap_or_default();
    let method = parts.next().unwrap_or_default();
    (service.rsplit('.').next().unwrap_or_default(), method)
}

impl<S> Layer<S> for Calls {
    type Service = Timed<S>;

    fn layer(&self, inner: S) -> Timed<S> {
        self.timed(inner)
    }
}

/// A client or a server under [`Calls`].
#[derive(Debug, Clone)]
pub struct Timed<S> {
    inner: S,
    calls: Calls,
}

impl<S> Timed<S> {
    /// The same client without [`Calls::LOG_HEADER`], so that origins of any Raft log accept its calls.
    #[must_use]
    pub fn for_any_log(self) -> Self {
        self.calls.naming(None).timed(self.inner)
    }
}

impl<S, A, B> Service<Request<A>> for Timed<S>
where
    S: Service<Request<A>, Response = Response<B>>,
    S::Future: Send + 'static,
{
    type Response = Response<B>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<B>, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<A>) -> Self::Future {
        let log = self.calls.log.as_ref().map(|it| it.load(Ordering::Relaxed));
        if let Some(log @ 1..) = log {
            request.headers_mut().insert(Calls::LOG_HEADER, log.into());
        }
        let path = request.uri().path().to_owned();
        let (calls, began) = (self.calls.clone(), Instant::now());
        let answer = self.inner.call(request);
        Box::pin(async move {
            let answer = answer.await;
            calls.note(&path, began, &answer);
            answer
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: Option<&str>) -> Result<Response<()>, ()> {
        let mut answer = Response::builder();
        if let Some(status) = status {
            answer = answer.header("grpc-status", status);
        }
        answer.body(()).map_err(drop)
    }

    #[tokio::test]
    async fn calls_have_labels_and_all_unknown_methods_share_one() {
        let metrics = Metrics::new("edge", "edge-0");
        let calls = Calls::answered(&metrics);
        let began = Instant::now();
        calls.note("/selvage.v1.Media/Link", began, &answer(None));
        calls.note("/selvage.v1.Media/Link", began, &answer(Some("14")));
        calls.note("/selvage.v1.Media/Link", began, &Err::<Response<()>, _>(()));
        for name in ["/a/b", "/c/d", "nonsense"] {
            calls.note(name, began, &answer(Some(UNIMPLEMENTED)));
        }
        let text = metrics.text().await;
        for (service, method, outcome, count) in [
            ("Media", "Link", "ok", 1),
            ("Media", "Link", "failed", 2),
            ("other", "other", "failed", 3),
        ] {
            let line = format!(
                "selvage_grpc_server_seconds_count{{method=\"{method}\",outcome=\"{outcome}\",\
                 service=\"{service}\"}} {count}\n"
            );
            assert!(text.contains(&line), "no {line} in {text}");
        }
    }
}
