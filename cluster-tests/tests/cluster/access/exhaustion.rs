//! Cheap requests that must not make an edge hold much.

use std::io::Write as _;
use std::net::TcpStream;

use selvage_cluster_tests::lab::bridge::WebSocket;
use selvage_cluster_tests::lab::http::{Request, read_head};
use selvage_cluster_tests::lab::process::allow_many_files;
use selvage_cluster_tests::lab::raw::{Raw, dial, header, kind};
use selvage_cluster_tests::lab::{PLAYER, Viewer, until};

use super::media_cluster::{Edge, MediaCluster};

/// The memory that the edge may ever have had. It is half of what a small container has.
const PEAK_MAX: u64 = 256 << 20;

/// Does something to an edge while a viewer watches there. Returns the result.
fn beside_a_viewer<T>(act: impl FnOnce(&MediaCluster, &Edge) -> T) -> T {
    let mut setup = MediaCluster::start("");
    let edge = setup.edge(1, "shards = 2");
    let viewer = Viewer::play(edge.node.addr, "live", "a");
    let result = act(&setup, &edge);
    let seen = viewer.count();
    until("the viewer goes on", PLAYER, || viewer.count() > seen + 20);
    assert!(viewer.ended().is_none() && setup.publisher.ended().is_none());
    let peak = edge.node.process.peak_resident();
    assert!(peak < PEAK_MAX, "the edge had {} MB", peak >> 20);
    result
}

/// Eight requests for playlists with a query of 15 kB are refused.
fn long_queries(edge: &Edge) {
    for path in ["/live/a/low.m3u8", "/recordings/live/rec/index.m3u8"].repeat(4) {
        let request = Request::new("GET", &format!("{path}?a={}", "b".repeat(15_000)));
        let response = request.send(edge.node.addr).unwrap();
        assert!(
            response.status == 414 && response.text().contains("4096 bytes"),
            "{response:?}"
        );
    }
}

/// Eight viewers over WebSockets are closed when they begin to send 60 MB.
fn viewers_that_send(edge: &Edge) {
    for _ in 0..8 {
        let mut viewer = WebSocket::open(edge.node.addr, "/live/a.flv", &[]).unwrap();
        viewer.send(b"ping").unwrap();
        viewer.receive().unwrap();
        let announced = [
            &[0x82, 0x80 | 127][..],
            &60_000_000_u64.to_be_bytes(),
            &[0; 4],
        ]
        .concat();
        viewer.0.write_all(&announced).unwrap();
        let why = std::iter::repeat_with(|| viewer.receive())
            .find_map(Result::err)
            .unwrap();
        assert!(why.to_string().contains("at most 1024 bytes"), "{why}");
    }
}

#[test]
fn long_queries_and_viewers_that_send_are_refused() {
    beside_a_viewer(|_, edge| {
        long_queries(edge);
        viewers_that_send(edge);
    });
}

#[test]
fn strangers_cannot_make_an_edge_hold_their_unfinished_messages() {
    const LENGTH: usize = 8 << 20;
    let body = vec![0; LENGTH - 1];
    let _strangers = beside_a_viewer(|_, edge| {
        let begin = |_| {
            let mut stranger = Raw::connect(edge.node.addr, "live").unwrap();
            stranger.set_chunk_size(0x7fff_ffff).unwrap();
            let socket = stranger.socket();
            // The edge closes most of them before the end.
            let _ = socket
                .write_all(&header(6, kind::VIDEO, 1, 0, LENGTH))
                .and_then(|()| socket.write_all(&body));
            stranger
        };
        let strangers: Vec<Raw> = (0..60).map(begin).collect();
        until("the log has the reason", PLAYER, || {
            edge.node.process.stderr().contains("unfinished messages")
        });
        strangers
    });
}

/// Begins more requests for absent streams than an edge keeps.
fn ask_for_absent_streams(edge: &Edge) -> Vec<TcpStream> {
    allow_many_files();
    let ask = |number| {
        let mut socket = dial(edge.node.addr).unwrap();
        let request = format!("GET /live/absent-{number}/index.m3u8 HTTP/1.0\r\n\r\n");
        socket.write_all(request.as_bytes()).unwrap();
        socket
    };
    (0..1100).map(ask).collect()
}

/// The oldest request gets its refusal, and a publisher gets in.
fn makes_room(edge: &Edge, waiting: &mut [TcpStream]) {
    let answer = read_head(&mut waiting[0]).unwrap();
    assert!(answer.contains(" 404 "), "{answer}");
    let mut publisher = Raw::connect(edge.node.addr, "live").unwrap();
    let stream = publisher.create_stream().unwrap();
    let said = publisher.publish(stream, "new").unwrap();
    assert_eq!(said, "NetStream.Publish.Start");
}

#[test]
fn requests_for_absent_streams_make_room_for_newer_ones() {
    beside_a_viewer(|setup, edge| {
        let mut waiting = ask_for_absent_streams(edge);
        makes_room(edge, &mut waiting);
        let segment = Request::new("GET", &setup.newest("/live/a/live.m3u8"));
        assert_eq!(segment.send(edge.node.addr).unwrap().status, 200);
    });
}

mod timed {
    use std::time::{Duration, Instant};

    use selvage_cluster_tests::lab::tier;

    use super::*;

    #[test]
    fn refusals_take_less_than_a_second() {
        beside_a_viewer(|_, edge| {
            for (what, case) in [
                ("long queries", long_queries as fn(&Edge)),
                ("viewers that send", viewers_that_send),
            ] {
                let began = Instant::now();
                case(edge);
                tier::within(what, Duration::from_secs(1), began.elapsed() / 8);
            }
            let mut waiting = ask_for_absent_streams(edge);
            let began = Instant::now();
            makes_room(edge, &mut waiting);
            tier::within("absent streams", Duration::from_secs(1), began.elapsed());
        });
    }
}
