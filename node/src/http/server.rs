//! Serves one connection. Nothing here is generic, so hyper's server is compiled once.

#[cfg(test)]
mod tests;

use std::future::pending;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use http::{HeaderValue, Method, Request, StatusCode, Version, header};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tower::ServiceExt as _;
use tracing::debug;

use super::activity::{Activity, Protocol};
use super::body::{RequestBody, ResponseBody};
use super::socket::{Connection, Socket};
use super::streams::{Executor, Streams};
use super::{direct, host};
use crate::limits::{
    HTTP_HEAD, HTTP_IDLE_INTERNAL, HTTP_IDLE_PUBLIC, HTTP_STALL, HTTP2_PING_INTERVAL,
    HTTP2_PING_TIMEOUT, HTTP2_RECEIVE_WINDOW, HTTP2_SEND_BUFFER, HTTP2_STREAMS_INTERNAL,
    HTTP2_STREAMS_PUBLIC,
};
use crate::task::Boxed;

/// The address of a client, for handlers: `ConnectInfo<ClientAddr>`.
#[derive(Clone, Copy, Debug)]
pub struct ClientAddr(pub SocketAddr);

/// The settings that depend on the kind of port.
#[derive(Clone, Copy)]
pub(super) struct Profile {
    idle: Duration,
    streams: u32,
    title_case: bool,
    /// Whether a full listener closes the connection that has waited longest.
    evicts: bool,
}

/// Ports for viewers and publishers.
pub(super) const PUBLIC: Profile = Profile {
    idle: HTTP_IDLE_PUBLIC,
    streams: HTTP2_STREAMS_PUBLIC,
    // RTMPT players do not recognize other header names.
    title_case: true,
    evicts: false,
};

/// Ports for probes and operators.
pub(super) const INTERNAL: Profile = Profile {
    idle: HTTP_IDLE_INTERNAL,
    streams: HTTP2_STREAMS_INTERNAL,
    title_case: false,
    evicts: true,
};

/// Serves a connection of a public port until it ends, times out, or is upgraded to a WebSocket. The caller limits the
/// number of connections.
pub fn serve(connection: Connection, router: Router) -> Boxed<'static, ()> {
    Box::pin(async move {
        let mut socket = Socket::new(connection);
        if direct::serve(&mut socket).await.is_ok() {
            let stop = Box::pin(pending());
            Box::pin(run(socket, router, PUBLIC, Activity::new(), stop)).await;
        }
    })
}

/// After `stop`, completes the running requests and accepts no others.
pub(super) async fn run(
    socket: Socket,
    router: Router,
    profile: Profile,
    activity: Arc<Activity>,
    stop: Boxed<'static, ()>,
) {
    let (peer, hooks, requests) = (socket.peer(), socket.hooks().clone(), activity.clone());
    let go_away = Arc::new(Notify::new());
    let leave = go_away.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let version = request.version();
        let protocol = match version == Version::HTTP_2 {
            true => Protocol::Http2,
            false => Protocol::Http1,
        };
        let mut state = requests.state();
        // Hyper has the other timeouts of HTTP/1.
        (state.protocol, state.is_timed) = (
            Some(protocol),
            profile.evicts || protocol == Protocol::Http2,
        );
        drop(state);
        let work = Arc::new(requests.begin());
        let (mut head, body) = request.into_parts();
        let is_get = head.method == Method::GET;
        // The client learns it with a response. Closing an idle connection would race with its next request.
        let is_last = is_get && hooks.is_leaving();
        if is_last && protocol == Protocol::Http2 {
            leave.notify_one();
        }
        let early: Option<Boxed<'static, _>> = match host::is_named(&head) {
            true => is_get.then(|| hooks.shortcut(&mut head, peer)).flatten(),
            false => Some(Box::pin(std::future::ready(host::refusal()))),
        };
        let response = early.unwrap_or_else(|| {
            head.extensions.insert(ConnectInfo(ClientAddr(peer)));
            hooks.extend(version, &mut head.extensions);
            let request = Request::from_parts(head, RequestBody::wrap(body, &work));
            let response = router.clone().oneshot(request);
            Box::pin(async move {
                let Ok(response) = response.await;
                response
            })
        });
        async move {
            let mut response = response.await;
            let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
            if is_last && protocol == Protocol::Http1 && !is_upgrade {
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            Ok::<_, !>(response.map(|body| ResponseBody::new(body, work, protocol)))
        }
    });
    let mut streams = Streams::new();
    let builder = builder(profile, streams.executor());
    let io = TokioIo::new(socket.with_activity(activity.clone()));
    let mut serving = pin!(builder.serve_connection_with_upgrades(io, service));
    let mut ended = tokio::select! {
        biased;
        ended = streams.drive(serving.as_mut()) => Some(ended),
        () = idle(&activity, profile.idle) => None,
        () = stop => None,
        () = go_away.notified() => None,
    };
    if ended.is_none() && activity.state().protocol.is_some() {
        // The end of a response may still be queued. An HTTP/2 client can ignore GOAWAY, hence the second timeout.
        serving.as_mut().graceful_shutdown();
        ended = tokio::select! {
            biased;
            ended = streams.drive(serving.as_mut()) => Some(ended),
            () = idle(&activity, HTTP_STALL) => None,
        };
    }
    if let Some(Err(error)) = ended {
        debug!(%peer, %error, "an HTTP connection was interrupted");
    }
}

fn builder(profile: Profile, executor: Executor) -> Builder<Executor> {
    let mut builder = Builder::new(executor);
    builder
        .http1()
        .title_case_headers(profile.title_case)
        .timer(TokioTimer::new())
        .header_read_timeout(profile.idle)
        .max_buf_size(HTTP_HEAD as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(HTTP2_PING_INTERVAL)
        .keep_alive_timeout(HTTP2_PING_TIMEOUT)
        .max_header_list_size(HTTP_HEAD)
        .max_concurrent_streams(profile.streams)
        .max_send_buf_size(HTTP2_SEND_BUFFER)
        .initial_connection_window_size(HTTP2_RECEIVE_WINDOW)
        .initial_stream_window_size(HTTP2_RECEIVE_WINDOW);
    builder
}

/// Resolves when the connection has had no request for `time`. Hyper has such a timeout only for HTTP/1, and only
/// after it has recognized the protocol.
async fn idle(activity: &Activity, time: Duration) {
    loop {
        let (state, now) = (*activity.state(), Instant::now());
        if state.protocol == Some(Protocol::Http1) {
            return pending().await;
        }
        let since = if state.open == 0 { state.since } else { now };
        if since + time <= now {
            return;
        }
        sleep_until(since + time).await;
    }
}
