//! How the two ends of a link learn each other's [`Release`].
//!
//! Every call has the caller's release in its `user-agent`, and the server refuses the call if the two do not work together.
//! A server that is too old to know that would accept the call. So [`dial`](super::dial) first sends a probe, which the
//! server answers with its own release.

use std::task::{Context, Poll};

use http::header::{CONTENT_TYPE, TE, USER_AGENT};
use http::{HeaderValue, Request, Response};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::{Layer, Service, ServiceExt as _};

use super::{Mismatch, Peer, Release, refusals};
use crate::task::Boxed;

/// Marks a request as a probe, whatever its path.
const PROBE: &str = "selvage-probe";

/// A server that announces nothing would carry out the probe, so this method has no side effects.
const PROBE_PATH: &str = "/selvage.fabric.v1.Recordings/Health";

/// The server's release, in the response to a probe.
const RELEASE: &str = "selvage-release";

/// The paths of the services of nodes.
const NODES: &str = "/selvage.fabric.";

/// The paths of the service that commands call. Commands are not peers, and those of every release are served.
const COMMANDS: &str = "/selvage.fabric.v1.Cluster/";

/// The announcement of this program.
pub(super) fn announcement() -> HeaderValue {
    let value = HeaderValue::try_from(Release::THIS.to_string());
    value.unwrap_or_else(|_| unreachable!("an announcement is ASCII"))
}

/// Asks a server for its release.
pub(super) async fn probe(channel: Channel) -> Result<Release, Status> {
    // One gRPC message without fields.
    let body = Body::new(axum::body::Body::from(vec![0; 5]));
    let request = Request::post(PROBE_PATH)
        .header(CONTENT_TYPE, "application/grpc")
        .header(TE, "trailers")
        .header(PROBE, "1")
        .body(body)
        .map_err(|error| Status::internal(error.to_string()))?;
    let response = channel.oneshot(request).await;
    let response = response.map_err(|error| Status::from_error(error.into()))?;
    let announced = response.headers().get(RELEASE);
    if let Some(release) = announced.and_then(|value| Release::parse(value.as_bytes())) {
        return Ok(release);
    }
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() != Code::Unimplemented => Err(status),
        Some(_) | None => Ok(Release::UNANNOUNCED),
    }
}

/// Logs that a peer is refused, and returns the error for its call. Nodes of all releases report this code.
fn refuse(peer: Option<&Peer>, mismatch: Mismatch) -> Status {
    let reason = mismatch.to_string();
    refusals::log(peer.and_then(|peer| peer.addr), &reason);
    Status::unauthenticated(reason)
}

/// The layer of a server that answers probes and refuses calls of incompatible releases.
#[derive(Clone, Copy, Debug)]
pub struct Negotiate;

/// A service under [`Negotiate`].
#[derive(Clone, Debug)]
pub struct Negotiating<S>(S);

impl<S> Layer<S> for Negotiate {
    type Service = Negotiating<S>;

    fn layer(&self, inner: S) -> Negotiating<S> {
        Negotiating(inner)
    }
}

impl<S> Service<Request<Body>> for Negotiating<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error: Send + 'static>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Boxed<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match intercept(&request) {
            Some(response) => Box::pin(std::future::ready(Ok(response))),
            None => Box::pin(self.0.call(request)),
        }
    }
}

/// The response, if the request is a probe or is refused.
fn intercept(request: &Request<Body>) -> Option<Response<Body>> {
    let agent = request.headers().get(USER_AGENT);
    let announced = agent.and_then(|value| Release::parse(value.as_bytes()));
    let (path, is_probe) = (request.uri().path(), request.headers().contains_key(PROBE));
    let is_peer = is_probe || path.starts_with(NODES) && !path.starts_with(COMMANDS);
    let status = match Release::THIS.check(announced.unwrap_or(Release::UNANNOUNCED)) {
        Err(mismatch) if is_peer => refuse(request.extensions().get(), mismatch),
        Ok(()) if is_probe => Status::new(Code::Ok, ""),
        Ok(()) | Err(_) => return None,
    };
    let mut response = status.into_http();
    response.headers_mut().insert(RELEASE, announcement());
    Some(response)
}
