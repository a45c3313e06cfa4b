//! The entry point of the fuzz target: a client cannot tell whether hyper or [`direct`](super::direct) answers it.
#![expect(clippy::unwrap_used, reason = "a panic is what the fuzzer looks for")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::response::{IntoResponse as _, Response};
use http::request::Parts;
use http::{StatusCode, header};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::time::sleep;

use super::activity::Activity;
use super::server::{PUBLIC, run};
use super::socket::Socket;
use super::{Connection, Hooks, Io, serve};
use crate::task::Boxed;

/// The first byte is the size of the pieces in which the client sends the others.
pub fn requests(input: &[u8]) {
    if let [piece, sent @ ..] = input
        && !sent.is_empty()
    {
        // Whether hyper refuses an invalid head before its end depends on how many bytes its first read has.
        let ended = [sent, b"\r\n\r\n"].concat();
        compare(&ended, usize::from(*piece) + 1);
    }
}

pub(super) fn compare(sent: &[u8], piece: usize) {
    let (direct, hyper) = (exchange(sent, piece, true), exchange(sent, piece, false));
    assert!(direct == hyper, "{:.600}\n{:.600}", direct.0, hyper.0);
}

pub(super) const HOUR: Duration = Duration::from_secs(3600);

/// Answers all paths but `/routed`, and counts the requests that are routed.
#[derive(Default)]
pub(super) struct Files {
    routed: AtomicUsize,
}

impl Hooks for Files {
    fn shortcut(&self, request: &mut Parts, _: SocketAddr) -> Option<Boxed<'static, Response>> {
        let (path, echo) = (
            request.uri.path().to_owned(),
            format!("{} {:?}", request.uri, request.headers),
        );
        let slices = || {
            let slices =
                (0..200_u8).map(|it| Ok::<_, !>(Bytes::from(vec![it; usize::from(it % 7) * 300])));
            Body::from_stream(tokio_stream::iter(slices))
        };
        let response = match &*path {
            "/routed" => return None,
            "/large" => vec![b'a'; 100_000].into_response(),
            "/chunks" => Response::new(slices()),
            "/slices" => ([(header::CONTENT_LENGTH, "178200")], slices()).into_response(),
            "/absent" => (StatusCode::NOT_FOUND, Body::empty()).into_response(),
            _ => ([("x-two-words", "a"), ("vary", "b")], echo).into_response(),
        };
        Some(Box::pin(async move {
            if path == "/late" {
                sleep(HOUR).await;
            }
            response
        }))
    }

    fn extend(&self, _: http::Version, _: &mut http::Extensions) {
        self.routed.fetch_add(1, Ordering::Relaxed);
    }
}

pub(super) fn connection(io: impl Io + 'static, first: Option<u8>) -> (Connection, Arc<Files>) {
    let files = Arc::new(Files::default());
    let connection = Connection {
        io: Box::new(io),
        first,
        peer: ([192, 0, 2, 1], 1).into(),
        hooks: files.clone(),
    };
    (connection, files)
}

pub(super) fn router() -> Router {
    Router::new().fallback(async |body: Bytes| format!("routed {}", body.len()))
}

/// Sends the bytes in pieces. Returns the responses without their dates, and the number of routed requests.
pub(super) fn exchange(sent: &[u8], piece: usize, is_direct: bool) -> (String, usize) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(async {
            let (client, server) = duplex(5000);
            let (connection, files) = connection(server, Some(sent[0]));
            tokio::spawn(match is_direct {
                true => serve(connection, router()),
                false => {
                    let stop = Box::pin(std::future::pending());
                    Box::pin(run(
                        Socket::new(connection),
                        router(),
                        PUBLIC,
                        Activity::new(),
                        stop,
                    ))
                }
            });
            let (mut reading, mut writing) = tokio::io::split(client);
            let write = async {
                for piece in sent[1..].chunks(piece) {
                    // The server may have ended the connection.
                    let _ = writing.write_all(piece).await;
                    tokio::task::yield_now().await;
                }
            };
            let mut got = Vec::new();
            tokio::join!(write, reading.read_to_end(&mut got))
                .1
                .unwrap();
            let got = String::from_utf8_lossy(&got);
            let lines = got
                .split("\r\n")
                .map(|line| match line.strip_prefix("Date: ") {
                    Some(date) if httpdate::parse_http_date(date).is_ok() => "Date",
                    _ => line,
                });
            (
                lines.collect::<Vec<_>>().join("\r\n"),
                files.routed.load(Ordering::Relaxed),
            )
        })
}
