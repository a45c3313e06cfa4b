//! Many requests from one address: how many viewers and log lines they make.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::raw::dial;
use selvage_cluster_tests::lab::{PLAYER, SOON, until};

use super::media_cluster::{Edge, MediaCluster, secret};

/// Sends requests over one connection, in which `N` is replaced by their number, and checks their status.
fn flood(edge: SocketAddr, (path, header): (&str, &str), count: usize, status: u16) {
    let mut socket = dial(edge).unwrap();
    for number in 0..count {
        let [path, header] = [path, header].map(|it| it.replace('N', &number.to_string()));
        let request = Request::new("GET", &path).headers(&[header]);
        let (head, rest) = request.begin(socket, "1.1").unwrap();
        assert_eq!(
            head.finish(rest.try_clone().unwrap()).unwrap().status,
            status,
            "{path}"
        );
        socket = rest;
    }
}

fn lines(edge: &Edge, text: &str) -> Vec<String> {
    let log = edge.node.process.stderr();
    log.lines()
        .filter(|line| line.contains(text))
        .map(str::to_owned)
        .collect()
}

#[track_caller]
fn assert_viewers(edge: &Edge, count: usize) {
    until("the log has the viewers", SOON, || {
        lines(edge, "play begins").len() >= count
    });
    assert_eq!(lines(edge, "play begins").len(), count);
    until("the metric has the viewers", SOON, || {
        http::metric(edge.node.http, "selvage_viewers") == Some(count as u64)
    });
}

#[test]
fn what_the_decision_does_not_depend_on_makes_no_viewer() {
    let setup = MediaCluster::start("");
    let open = setup.edge(1, "");
    let addr = open.node.addr;
    flood(
        addr,
        ("/recordings/live/none-N/index.m3u8", "X-A: b"),
        20,
        404,
    );
    flood(addr, ("/live/a/none.m4s?N", "X-A: b"), 20, 404);
    assert_viewers(&open, 0);
    let status = |query: &str| {
        http::get(addr, &format!("/live/a/index.m3u8{query}"))
            .unwrap()
            .0
    };
    until("it plays", PLAYER, || status("?key=other") == 200);
    let varied = (
        "/live/a/index.m3u8?N&key=N&token=N",
        "Referer: https://N.example/",
    );
    flood(addr, varied, 2_000, 200);
    assert_viewers(&open, 1);

    let keyed = setup.edge(2, "[[access.allow]]\nmay = ['play']\nkey = 'other'");
    setup.issue(&keyed, "amy");
    for key in ["other".to_owned(), secret("amy")] {
        for (more, header) in [
            ("N", "X-A: b"),
            ("key=N&token=N", "Authorization: Bearer N"),
        ] {
            let path = format!("/live/a/index.m3u8?key={key}&{more}");
            flood(keyed.node.addr, (&path, header), 50, 200);
        }
    }
    assert_viewers(&keyed, 2);

    // Players that shared the open stream's session do not share a key that one of them has.
    open.replace("[[access.allow]]\nmay = ['play']\nkey = 'other'");
    until("the rule applies", SOON, || status("") == 403);
    assert_eq!(status("?key=other"), 200);
}

#[test]
fn refusals_fill_a_bounded_part_of_the_log_and_the_rest_is_counted() {
    let setup = MediaCluster::start("");
    let edge = setup.edge(1, "[[access.allow]]\nmay = ['play']\nkey = 'other'");
    flood(
        edge.node.addr,
        ("/live/a/index.m3u8?N", "X-A: b"),
        1_000,
        403,
    );
    let omitted = || -> usize {
        let count = |line: &String| {
            let (_, rest) = line.split_once("count=").unwrap();
            rest.split(' ').next().unwrap().parse::<usize>().unwrap()
        };
        lines(&edge, "like=\"access refused\"")
            .iter()
            .map(count)
            .sum()
    };
    until("the summaries count the rest", PLAYER, || omitted() == 800);
    assert_eq!(lines(&edge, ": access refused").len(), 200);
}
