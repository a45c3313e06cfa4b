use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufWriter, DuplexStream, duplex};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::http::fuzzing::{HOUR, compare, connection, exchange, router};
use crate::http::serve;
use crate::http::socket::Socket;
use crate::limits::{HTTP_HEAD, HTTP_IDLE_PUBLIC, HTTP_STALL};

fn connect() -> (DuplexStream, JoinHandle<()>) {
    let (client, server) = duplex(1024);
    (
        client,
        tokio::spawn(serve(connection(server, None).0, router())),
    )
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
        30 => "(ORIGIN|x-a|Range): ?[ -~ä\t]{0,12}\r?\n",
        3 => "(?i)connection: keep-alive\r\n",
        1 => "Connection: (close|keep-alive, close|upgrade)\r\n",
        1 => "(Content-Length: [03x]|Transfer-Encoding: chunked|Expect: 100-continue|Upgrade: a)\r\n",
        1 => "[ -~\0\r]{0,9}\r\n",
        1 => (40..110_usize).prop_map(|count| "a: b\r\n".repeat(count)),
    ];
    let host = prop_oneof![20 => "Host: a\r\n", 1 => "(Host: [ -~]{0,9}\r\n){0,2}"];
    (
        method,
        path,
        version,
        host,
        prop::collection::vec(header, 0..4),
    )
        .prop_map(|(method, path, version, host, headers)| {
            format!(
                "{method} {path} HTTP/{version}\r\n{host}{}\r\n",
                headers.concat()
            )
        })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_client_gets_the_same_bytes_as_from_hyper(requests in prop::collection::vec(request(), 1..5), piece in 1..300_usize) {
        compare(requests.concat().as_bytes(), piece);
    }
}

#[test]
fn the_corpus_gets_the_same_bytes_as_from_hyper() {
    let corpus = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../proto/fuzz/corpus/http_request"
    );
    let files: Vec<_> = std::fs::read_dir(corpus).unwrap().collect();
    assert!(!files.is_empty());
    for file in files {
        crate::http::fuzzing::requests(&std::fs::read(file.unwrap().path()).unwrap());
    }
}

#[test]
fn a_head_beyond_the_limit_is_refused() {
    for (len, status) in [(HTTP_HEAD - 100, " 200 "), (HTTP_HEAD + 6000, " 431 ")] {
        let sent = format!(
            "GET / HTTP/1.1\r\nHost: a\r\nA: {}\r\n\r\n",
            "a".repeat(len as usize)
        );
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
    let other = "GET /routed HTTP/1.1\r\nHost: a\r\n\r\nGET /a";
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
            .write_all(b"GET /late HTTP/1.1\r\nHost: a\r\n\r\n")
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
        .write_all(b"GET /late HTTP/1.1\r\nHost: a\r\n\r\n")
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
            .write_all(b"GET /large HTTP/1.1\r\nHost: a\r\n\r\n")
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

#[tokio::test(start_paused = true)]
async fn a_client_that_closes_its_side_gets_the_responses_that_are_ready() {
    // After `HEAD`, hyper has the connection.
    for first in ["GET", "HEAD"] {
        for (last, responses) in [("/large", 2), ("/a", 2), ("/late", 1)] {
            let ((mut client, serving), began) = (connect(), Instant::now());
            let sent = format!(
                "{first} /a HTTP/1.1\r\nHost: a\r\n\r\nGET {last} HTTP/1.1\r\nHost: a\r\n\r\n"
            );
            client.write_all(sent.as_bytes()).await.unwrap();
            client.shutdown().await.unwrap();
            sleep(HTTP_STALL / 2).await;
            let mut got = String::new();
            client.read_to_string(&mut got).await.unwrap();
            serving.await.unwrap();
            assert_eq!(got.matches(" 200 OK").count(), responses, "{sent}");
            assert_eq!(got.len() > 100_000, last == "/large", "{sent}");
            assert_eq!(began.elapsed(), HTTP_STALL / 2, "{sent}");
        }
    }
}
