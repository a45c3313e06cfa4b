use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::response::{IntoResponse as _, Response};
use http::request::Parts;
use http::{StatusCode, header};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufWriter, DuplexStream, duplex};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::http::activity::Activity;
use crate::http::server::{PUBLIC, run};
use crate::http::socket::Socket;
use crate::http::{Connection, Hooks, Io, serve};
use crate::limits::{HTTP_HEAD, HTTP_IDLE_PUBLIC, HTTP_STALL};
use crate::task::Boxed;

const HOUR: Duration = Duration::from_secs(3600);

/// Answers all paths but `/routed`, and counts the requests that are routed.
#[derive(Default)]
struct Files {
    routed: AtomicUsize,
}

impl Hooks for Files {
    fn shortcut(&self, request: &mut Parts, _: SocketAddr) -> Option<Boxed<'static, Response>> {
        let (path, echo) = (
            request.uri.path().to_owned(),
            format!("{} {:?}", request.uri, request.headers),
        );
        let slices = || {
            let slices = (0..200_u8)
                .map(|it| Ok::<_, Infallible>(Bytes::from(vec![it; usize::from(it % 7) * 300])));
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

fn connection(io: impl Io + 'static, first: Option<u8>) -> (Connection, Arc<Files>) {
    let files = Arc::new(Files::default());
    let connection = Connection {
        io: Box::new(io),
        first,
        peer: ([192, 0, 2, 1], 1).into(),
        hooks: files.clone(),
    };
    (connection, files)
}

fn router() -> Router {
    Router::new().fallback(async |body: Bytes| format!("routed {}", body.len()))
}

fn connect() -> (DuplexStream, JoinHandle<()>) {
    let (client, server) = duplex(1024);
    (
        client,
        tokio::spawn(serve(connection(server, None).0, router())),
    )
}

/// Sends the bytes in pieces. Returns the responses without their dates, and the number of routed requests.
fn exchange(sent: &[u8], piece: usize, is_direct: bool) -> (String, usize) {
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

fn request() -> impl Strategy<Value = String> {
    let method = prop_oneof![20 => Just("GET"), 1 => Just("HEAD"), 1 => Just("POST"), 1 => Just("\r\nGET"), 1 => Just("get")];
    let path = prop_oneof![
        8 => "/(large|chunks|slices|absent|late|routed)",
        8 => "/[a-z/%]{0,9}(\\?[!-~]{0,20})?",
        1 => "(/|http://a/)?[ -~ä]{0,9}",
    ];
    let version = prop_oneof![20 => Just("1.1"), 1 => Just("1.0"), 1 => Just("2.0")];
    let header = prop_oneof![
        30 => "(Host|ORIGIN|x-a|Range): ?[ -~ä\t]{0,12}\r?\n",
        3 => "(?i)connection: keep-alive\r\n",
        1 => "Connection: (close|keep-alive, close|upgrade)\r\n",
        1 => "(Content-Length: [03x]|Transfer-Encoding: chunked|Expect: 100-continue|Upgrade: a)\r\n",
        1 => "[ -~\0\r]{0,9}\r\n",
        1 => (40..110_usize).prop_map(|count| "a: b\r\n".repeat(count)),
    ];
    (method, path, version, prop::collection::vec(header, 0..4)).prop_map(
        |(method, path, version, headers)| {
            format!("{method} {path} HTTP/{version}\r\n{}\r\n", headers.concat())
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_client_gets_the_same_bytes_as_from_hyper(requests in prop::collection::vec(request(), 1..5), piece in 1..300_usize) {
        let sent = requests.concat().into_bytes();
        let (direct, hyper) = (exchange(&sent, piece, true), exchange(&sent, piece, false));
        prop_assert!(direct == hyper, "{:.600?}\n{:.600?}", direct.0, hyper.0);
    }
}

#[test]
fn a_head_beyond_the_limit_is_refused() {
    for (len, status) in [(HTTP_HEAD - 100, " 200 "), (HTTP_HEAD + 6000, " 431 ")] {
        let sent = format!("GET / HTTP/1.1\r\nA: {}\r\n\r\n", "a".repeat(len as usize));
        let (got, _) = exchange(sent.as_bytes(), 1000, true);
        assert!(got.contains(status), "{got:.100}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_requests_of_players_stay_here_and_the_first_other_one_is_left_unread() {
    let (mut client, server) = duplex(4096);
    let players =
        "GET /a?b HTTP/1.1\r\nHost: a\r\nConnection: Keep-Alive\r\nRange: bytes=0-\r\n\r\n"
            .repeat(3);
    let other = "GET /routed HTTP/1.1\r\n\r\nGET /a";
    client
        .write_all((players + other).as_bytes())
        .await
        .unwrap();
    let mut socket = Socket::new(connection(server, None).0);
    super::serve(&mut socket).await.unwrap();
    assert_eq!(socket.unread(), other);
}

#[tokio::test(start_paused = true)]
async fn the_time_for_a_request_counts_from_the_last_response() {
    let (mut client, serving) = connect();
    for _ in 0..3 {
        sleep(HTTP_IDLE_PUBLIC * 9 / 10).await;
        client
            .write_all(b"GET /late HTTP/1.1\r\n\r\n")
            .await
            .unwrap();
        assert!(client.read(&mut [0; 1024]).await.unwrap() > 0);
    }
    let answered = Instant::now();
    sleep(HTTP_IDLE_PUBLIC / 2).await;
    client.write_all(b"GET /a HT").await.unwrap();
    serving.await.unwrap();
    assert_eq!(answered.elapsed(), HTTP_IDLE_PUBLIC);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_ends_with_its_client() {
    let (mut client, serving) = connect();
    client
        .write_all(b"GET /late HTTP/1.1\r\n\r\n")
        .await
        .unwrap();
    sleep(HOUR / 2).await;
    let left = Instant::now();
    drop(client);
    serving.await.unwrap();
    assert_eq!(left.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_response_that_is_not_read_ends_its_connection() {
    // The larger buffer takes the whole response and then waits in a flush, as TLS does.
    for buffer in [0, 1 << 20] {
        let ((mut client, server), began) = (duplex(1024), Instant::now());
        client
            .write_all(b"GET /large HTTP/1.1\r\n\r\n")
            .await
            .unwrap();
        serve(
            connection(BufWriter::with_capacity(buffer, server), None).0,
            router(),
        )
        .await;
        assert_eq!(began.elapsed(), HTTP_STALL, "{buffer}");
    }
}
