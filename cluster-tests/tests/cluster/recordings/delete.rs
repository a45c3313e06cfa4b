//! Users delete recordings over HTTP if a rule lets them.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{program, publish_fast, publish_once_fast};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, http, until, until_some};

/// Everything under `live` is recorded. The edges have these access rules.
fn start(edges: usize, rules: &str) -> Cluster {
    Cluster::with_config(1, "record.streams = ['live/*']", edges, rules)
}

/// The status and the text with which an edge answers `curl -X DELETE`.
fn delete(edge: SocketAddr, path: &str) -> (u16, String) {
    let mut curl = program("curl", "curl");
    curl.args(["--silent", "--show-error", "--globoff", "-X", "DELETE"]);
    curl.args(["--write-out", "\n%{http_code}"]);
    curl.arg(format!("http://{edge}/recordings/{path}"));
    let said = Process::spawn("curl", &curl).wait(SOON).well("curl").stdout;
    let (text, code) = said.trim_end().rsplit_once('\n').unwrap();
    (code.parse().unwrap(), text.to_owned())
}

/// The segments in the playlist of a recording. There are none if there is no recording.
fn segments(edge: SocketAddr, stream: &str) -> BTreeSet<String> {
    let path = format!("/recordings/{stream}/index.m3u8");
    let (status, list) = http::get(edge, &path).unwrap();
    let lines = list.lines().filter(|line| !line.starts_with('#'));
    match status {
        200 => lines.map(str::to_owned).collect(),
        404 => BTreeSet::new(),
        _ => panic!("{status}: {list}"),
    }
}

#[test]
fn users_delete_what_a_rule_lets_them() {
    let rules =
        "[access]\nopen = true\n[[access.allow]]\nmay = ['delete']\non = 'live/a'\nkey = 'k'\n";
    let cluster = start(2, rules);
    let [one, other] = [cluster.edges[0].addr, cluster.edges[1].addr];
    let publishers =
        ["a", "b"].map(|name| publish_once_fast(Fixture::H264, &cluster.url(0, "live", name)));
    for publisher in publishers {
        publisher.wait(PLAYER).well("ffmpeg publishing");
    }
    for stream in ["live/a", "live/b"] {
        until("both edges have the recording", PLAYER, || {
            !segments(one, stream).is_empty() && !segments(other, stream).is_empty()
        });
    }

    let (status, why) = delete(one, "live/a.mp4");
    assert_eq!(status, 403, "{why}");
    assert!(why.contains("?key=KEY"), "{why}");
    let (status, why) = delete(one, "live/b?key=k");
    assert_eq!(status, 403, "{why}");
    assert!(why.contains("may = [\"delete\"]"), "{why}");
    assert!(!segments(one, "live/a").is_empty());

    let segment = segments(one, "live/a").pop_first().unwrap();
    let segment = format!("/recordings/live/a/{segment}");
    assert!(http::get_bytes(one, &segment).is_ok());
    assert_eq!(delete(one, "live/a.mp4?key=k"), (204, String::new()));
    assert!(segments(one, "live/a").is_empty());
    assert!(http::get_bytes(one, &segment).is_err(), "not from memory");
    let (status, why) = delete(other, "live/a?key=k");
    assert_eq!(status, 404, "{why}");
    until("the other edge notices it", PLAYER + SOON, || {
        segments(other, "live/a").is_empty()
    });
    assert!(!segments(other, "live/b").is_empty());
}

#[test]
fn a_stream_that_is_being_recorded_goes_on_as_a_new_recording() {
    let cluster = start(1, "[[access.allow]]\nmay = ['delete']\n");
    let edge = cluster.edges[0].addr;
    let mut publisher = publish_fast(Fixture::H264, &cluster.url(0, "live", "a"));
    let before = until_some("there is a recording", PLAYER, || {
        Some(segments(edge, "live/a")).filter(|segments| !segments.is_empty())
    });
    assert_eq!(delete(edge, "live/a"), (204, String::new()));
    let after = until_some("there is a new one", PLAYER, || {
        Some(segments(edge, "live/a")).filter(|segments| !segments.is_empty())
    });
    assert!(before.is_disjoint(&after), "{before:?} {after:?}");
    assert_eq!(publisher.ended(), None, "the publisher is not disturbed");
}
