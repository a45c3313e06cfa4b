use axum::body::{Body, Bytes};
use axum::routing::{get, post};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::TokioExecutor;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufWriter, DuplexStream, duplex};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::*;
use crate::http::{Hooks, Io, Server};
use crate::limits::{HTTP_BODY_STEP, HTTP_CONNECTIONS};

const HOUR: Duration = Duration::from_secs(3600);
const LARGE: usize = 1 << 20;

struct NoHooks;

impl Hooks for NoHooks {}

fn routes() -> Router {
    let late = async || {
        sleep(HOUR).await;
        "late"
    };
    Router::new()
        .route("/", get(async || "here"))
        .route("/", post(async |body: Bytes| body.len().to_string()))
        .route("/large", get(async || vec![0; LARGE]))
        .route("/late", get(late))
}

fn start(io: impl Io + 'static, router: Router) -> JoinHandle<()> {
    let connection = Connection {
        io: Box::new(io),
        first: None,
        peer: ([192, 0, 2, 1], 1).into(),
        hooks: Arc::new(NoHooks),
    };
    tokio::spawn(serve(connection, router))
}

fn connect(router: Router) -> (DuplexStream, JoinHandle<()>) {
    let (client, server) = duplex(16 * 1024);
    (client, start(server, router))
}

/// This client answers pings.
async fn connect_http2(router: Router) -> (SendRequest<Body>, JoinHandle<()>) {
    let (client, serving) = connect(router);
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(16 * 1024);
    let (sender, connection) = builder.handshake(TokioIo::new(client)).await.unwrap();
    tokio::spawn(connection);
    (sender, serving)
}

async fn request(sender: &mut SendRequest<Body>, path: &str) -> Body {
    let request = Request::get(format!("http://a{path}")).body(Body::empty());
    let response = sender.send_request(request.unwrap()).await.unwrap();
    Body::new(response.into_body())
}

async fn length(body: Body) -> Option<usize> {
    let bytes = axum::body::to_bytes(body, usize::MAX).await;
    bytes.ok().map(|bytes| bytes.len())
}

async fn ends_within(time: Duration, serving: JoinHandle<()>) -> bool {
    let ended = timeout(time + Duration::from_secs(1), serving).await;
    ended.map(Result::unwrap).is_ok()
}

#[tokio::test(start_paused = true)]
async fn over_http2_a_host_header_must_repeat_the_authority() {
    let (mut sender, _serving) = connect_http2(routes()).await;
    for (hosts, status) in [
        (&[][..], 200),
        (&["A"], 200),
        (&["b"], 400),
        (&["a", "a"], 400),
    ] {
        let request = Request::get("http://a/");
        let request = hosts
            .iter()
            .fold(request, |it, host| it.header("host", *host));
        let response = sender.send_request(request.body(Body::empty()).unwrap());
        assert_eq!(response.await.unwrap().status(), status, "{hosts:?}");
    }
}

struct Leaving;

impl Hooks for Leaving {
    fn is_leaving(&self) -> bool {
        true
    }
}

#[tokio::test(start_paused = true)]
async fn a_leaving_server_completes_a_download_and_then_ends_the_connection() {
    let connect = || {
        let (client, server) = duplex(16 * 1024);
        let connection = Connection {
            io: Box::new(server),
            first: None,
            peer: ([192, 0, 2, 1], 1).into(),
            hooks: Arc::new(Leaving),
        };
        (client, tokio::spawn(serve(connection, routes())))
    };
    let (mut client, _serving) = connect();
    let requests = "POST / HTTP/1.1\r\nhost: a\r\n\r\nGET / HTTP/1.1\r\nhost: a\r\n\r\n";
    client.write_all(requests.as_bytes()).await.unwrap();
    let mut answers = String::new();
    client.read_to_string(&mut answers).await.unwrap();
    let (posted, got) = answers.rsplit_once("HTTP/1.1 200").unwrap();
    assert!(
        posted.contains("200 OK") && !posted.contains("close"),
        "{posted}"
    );
    assert!(
        got.contains("Connection: close") && got.ends_with("here"),
        "{got}"
    );

    let (client, serving) = connect();
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(client));
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    assert_eq!(
        length(request(&mut sender, "/large").await).await,
        Some(LARGE)
    );
    assert!(ends_within(Duration::ZERO, serving).await);
}

#[tokio::test(start_paused = true)]
async fn a_connection_without_a_complete_request_is_closed() {
    for sent in [
        "",
        "P",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: ",
        "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\n\r\nGET /",
    ] {
        let (mut client, serving) = connect(routes());
        client.write_all(sent.as_bytes()).await.unwrap();
        assert!(ends_within(HTTP_IDLE_PUBLIC, serving).await, "{sent:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn trickling_does_not_extend_a_timeout() {
    for (sent, limit) in [
        ("GET / HTTP/1.1\r\nHost: a\r\nA: ", HTTP_IDLE_PUBLIC),
        ("GET / HTTP/1.1\r\nHost: a\r\n\r\nGET /", HTTP_IDLE_PUBLIC),
        (
            "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 999\r\n\r\n",
            HTTP_STALL,
        ),
    ] {
        let (mut client, serving) = connect(routes());
        client.write_all(sent.as_bytes()).await.unwrap();
        tokio::spawn(async move {
            while client.write_all(b"a").await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        });
        assert!(ends_within(limit, serving).await, "{sent:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_transfers_and_slow_handlers_are_completed() {
    let (mut client, _serving) = connect(routes());
    let len = 5 * HTTP_BODY_STEP;
    let head = format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {len}\r\n\r\n");
    client.write_all(head.as_bytes()).await.unwrap();
    for _ in 0..5 {
        sleep(HTTP_STALL / 2).await;
        client.write_all(&[0; HTTP_BODY_STEP]).await.unwrap();
    }
    let next = b"GET /late HTTP/1.1\r\nHost: a\r\n\r\nGET /large HTTP/1.1\r\nHost: a\r\n\r\n";
    client.write_all(next).await.unwrap();
    let mut received = Vec::new();
    while client.read_buf(&mut received).await.unwrap() > 0 {
        sleep(HTTP_STALL / 2).await;
    }
    let text = String::from_utf8(received).unwrap();
    assert!(text.contains(&format!("\r\n\r\n{len}")) && text.contains("\r\n\r\nlate"));
    assert_eq!(text.matches('\0').count(), LARGE);
}

#[tokio::test(start_paused = true)]
async fn a_response_that_is_not_read_ends_its_connection() {
    // The larger buffer takes the whole response and then waits in a flush, as TLS does.
    for buffer in [0, 2 * LARGE] {
        let (mut client, server) = duplex(1024);
        let serving = start(BufWriter::with_capacity(buffer, server), routes());
        let request = b"GET /large HTTP/1.1\r\nHost: a\r\n\r\n";
        client.write_all(request).await.unwrap();
        assert!(ends_within(HTTP_STALL, serving).await, "{buffer}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_http2_connection_is_closed() {
    let (_sender, serving) = connect_http2(routes()).await;
    assert!(ends_within(HTTP_IDLE_PUBLIC, serving).await);

    let (mut sender, serving) = connect_http2(routes()).await;
    assert_eq!(length(request(&mut sender, "/late").await).await, Some(4));
    let large = request(&mut sender, "/large").await;
    assert_eq!(length(large).await, Some(LARGE));
    assert!(ends_within(HTTP_IDLE_PUBLIC, serving).await);
}

#[tokio::test(start_paused = true)]
async fn an_http2_stream_that_is_not_read_is_reset_and_frees_its_body() {
    let data: Arc<[u8]> = vec![0; LARGE].into();
    let weak = Arc::downgrade(&data);
    let shared = weak.clone();
    let shared = move || std::future::ready(Bytes::from_owner(shared.upgrade().unwrap()));
    let (mut sender, _serving) = connect_http2(routes().route("/shared", get(shared))).await;
    let unread = request(&mut sender, "/shared").await;
    drop(data);
    assert_eq!(weak.strong_count(), 1);
    assert_eq!(length(request(&mut sender, "/late").await).await, Some(4));
    assert_eq!(weak.strong_count(), 0);
    assert_eq!(length(unread).await, None);
}

#[tokio::test]
async fn waiting_connections_make_room_and_running_requests_stay() {
    let (release, (entered, mut has_entered)) = (Arc::new(Notify::new()), mpsc::channel(1));
    let released = release.clone();
    let held = async move || {
        entered.send(()).await.unwrap();
        released.notified().await;
        "held"
    };
    let router = routes().route("/held", get(held));
    let server = Server::bind(([127, 0, 0, 1], 0).into(), router);
    let server = server.await.unwrap();
    let addr = server.addr();
    tokio::spawn(server.run(pending()));
    let send = async |text: &str| {
        let mut socket = TcpStream::connect(addr).await.unwrap();
        socket.write_all(text.as_bytes()).await.unwrap();
        socket
    };
    let answer = async |mut socket: TcpStream| {
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        answer
    };
    let running = send("GET /held HTTP/1.0\r\n\r\n").await;
    has_entered.recv().await;
    for sent in [
        "",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n",
    ] {
        let mut others = Vec::new();
        for _ in 0..HTTP_CONNECTIONS {
            others.push(send(sent).await);
        }
        let probe = send("GET / HTTP/1.0\r\n\r\n").await;
        assert!(answer(probe).await.ends_with("here"));
        // No timeout made the room: it would have closed all of them.
        let is_open = |socket: &&TcpStream| {
            let read = socket.try_read(&mut [0]);
            read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
        };
        assert!(others.iter().filter(is_open).count() >= HTTP_CONNECTIONS - 2);
    }
    release.notify_one();
    assert!(answer(running).await.ends_with("held"));
}
