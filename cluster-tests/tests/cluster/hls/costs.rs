//! What HLS costs an edge and its origin.

use std::io::{Read as _, Write as _};
use std::ops::Range;

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::playlists::segments;
use selvage_cluster_tests::lab::raw::dial;
use selvage_cluster_tests::lab::{
    Cluster, Live, PLAYER, Pace, Viewer, http, peer, until, until_some,
};

/// How many files in memory, or pipes, a process has open by exactly one descriptor. A pipe with both ends open holds no segment.
fn holders(process: u32, kind: &str) -> usize {
    let open = std::fs::read_dir(format!("/proc/{process}/fd")).unwrap();
    let paths = open.filter_map(|it| std::fs::read_link(it.ok()?.path()).ok());
    let paths: Vec<_> = paths
        .filter(|it| it.to_string_lossy().contains(kind))
        .collect();
    let is_single = |path: &_| paths.iter().filter(|it| *it == path).count() == 1;
    paths.iter().filter(|it| is_single(*it)).count()
}

#[test]
fn a_popular_segment_has_the_same_bytes_also_for_a_client_that_outlasts_its_pages() {
    outlast_pages(Fixture::VideoOnly, 32 << 10..96 << 10, "memfd:selvage");
}

#[test]
fn a_large_popular_segment_has_the_same_bytes_also_for_a_client_that_outlasts_its_pipe() {
    outlast_pages(Fixture::LongGop, 96 << 10..1 << 20, "pipe:");
}

fn outlast_pages(fixture: Fixture, sizes: Range<usize>, kind: &str) {
    let cluster = Cluster::start(1, 1);
    let (edge, process) = (cluster.edges[0].addr, cluster.edges[0].process.id());
    let before = holders(process, kind);
    let _publisher = peer::publish(fixture, &cluster.url(0, "live", "a"));
    let (path, first) = until_some("a segment has such a size", PLAYER, || {
        let path = format!("/live/a/{}", segments(edge, "/live/a/").pop_last()?.1.name);
        let bytes = http::get_bytes(edge, &path).unwrap();
        sizes.contains(&bytes.len()).then_some((path, bytes))
    });
    assert_eq!(holders(process, kind), before);

    // More than the socket takes, so that a response is begun from the pages and finished without them.
    let methods = ["GET", "HEAD", "GET"].repeat(100);
    let mut socket = dial(edge).unwrap();
    let requests = methods
        .iter()
        .map(|method| format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    socket
        .write_all(requests.collect::<Vec<_>>().concat().as_bytes())
        .unwrap();
    until("the segment is in pages", PLAYER, || {
        holders(process, kind) > before
    });
    until("the pages are released", PLAYER, || {
        holders(process, kind) == before
    });
    for method in methods {
        let head = http::read_head(&mut socket).unwrap();
        assert!(
            head.starts_with("HTTP/1.1 200")
                && head.contains(&format!("Length: {}\r\n", first.len())),
            "{head}"
        );
        if method == "GET" {
            let mut body = vec![0; first.len()];
            socket.read_exact(&mut body).unwrap();
            assert!(body == first);
        }
    }
}

#[test]
fn an_edge_with_rtmp_and_hls_viewers_receives_each_frame_once() {
    let cluster = Cluster::start(1, 2);
    let (origin, edge) = (cluster.origins[0].http, cluster.edges[1].addr);
    let live = Live::publish(cluster.edges[0].addr, "live", "a", Pace::real());
    let viewer = Viewer::play(edge, "live", "a");
    let frames = || {
        ["taken", "sent"].map(|what| {
            http::metric(
                origin,
                &format!("selvage_origin_frames_total{{what=\"{what}\"}}"),
            )
            .unwrap()
        })
    };
    let mut before = frames();
    until(
        "the origin sends as many frames as it takes",
        PLAYER,
        || {
            let has_hls = !segments(edge, "/live/a/").is_empty();
            let now = frames();
            if now[0] < before[0] + 100 {
                return false;
            }
            let [taken, sent] = [0, 1].map(|index| now[index] - before[index]);
            before = now;
            eprintln!("the origin took {taken} frames, and sent {sent}");
            has_hls && sent.abs_diff(taken) < taken / 10
        },
    );
    let sent = live.leave();
    viewer.until_got(sent.last().unwrap());
    viewer.judge(&sent);
}
