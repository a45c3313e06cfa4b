//! Viewers receive what was published: every message after they join, unchanged, with the same
//! time differences.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::net::SocketAddr;

use selvage_cluster_tests::lab::{Cluster, Live, Pace, Viewer};

/// The messages of about three seconds.
const A_WHILE: usize = 240;

/// A publisher that waits for the test. Viewers that are too far behind would skip frames.
fn stepwise() -> Pace {
    Pace {
        on_request: true,
        ..Pace::default()
    }
}

/// Publishes for a while, and waits until these viewers have it.
#[track_caller]
fn go_on<'a>(live: &Live, viewers: impl IntoIterator<Item = &'a Viewer>) {
    live.go_on(A_WHILE);
    let newest = live.newest();
    viewers
        .into_iter()
        .for_each(|viewer| viewer.until_got(&newest));
}

#[test]
fn viewers_at_either_edge_get_what_was_published_wherever_they_join() {
    let cluster = Cluster::start(2, 2);
    // Several names, so that each origin owns some of them.
    for name in ["a", "b", "c", "d"] {
        viewers_get_what_is_published(cluster.edges[0].addr, cluster.edges[1].addr, name);
    }
}

#[test]
fn viewers_at_either_edge_of_one_process_get_what_was_published() {
    let mut dev = selvage_cluster_tests::lab::Dev::start(2, 2);
    viewers_get_what_is_published(dev.rtmp(0), dev.rtmp(1), "a");
}

#[test]
fn viewers_play_on_when_the_clock_wraps() {
    let cluster = Cluster::start(1, 2);
    let pace = Pace {
        from: u32::MAX - 2_000,
        ..stepwise()
    };
    let live = Live::publish(cluster.edges[0].addr, "live", "a", pace);
    let viewers = [0, 1].map(|edge| Viewer::play(cluster.edges[edge].addr, "live", "a"));
    go_on(&live, &viewers);
    go_on(&live, &viewers);
    let late = Viewer::play(cluster.edges[1].addr, "live", "a");
    live.go_on(A_WHILE);
    let sent = live.leave();
    assert!(sent.last().unwrap().time < 100_000, "the clock has wrapped");
    for viewer in viewers.iter().chain([&late]) {
        viewer.until_got(sent.last().unwrap());
        viewer.judge(&sent);
    }
}

#[test]
fn a_second_publish_of_the_name_reaches_the_same_viewers() {
    let cluster = Cluster::start(2, 2);
    let edge = |number: usize| cluster.edges[number].addr;
    let viewers = [0, 1].map(|number| Viewer::play(edge(number), "live", "a"));
    let first = Live::publish(edge(0), "live", "a", stepwise());
    first.go_on(A_WHILE);
    let sent = first.leave();
    for viewer in &viewers {
        viewer.until_got(sent.last().unwrap());
        viewer.judge(&sent);
    }
    let second = Live::publish(
        edge(1),
        "live",
        "a",
        Pace {
            key_bytes: 20_000,
            ..stepwise()
        },
    );
    second.go_on(A_WHILE);
    let sent = second.leave();
    for viewer in &viewers {
        viewer.until_got(sent.last().unwrap());
        assert_eq!(viewer.ended(), None);
    }
}

/// One publisher at the first edge; viewers at both edges, which join before and during the
/// stream.
#[track_caller]
fn viewers_get_what_is_published(here: SocketAddr, there: SocketAddr, name: &str) {
    let early = [here, there].map(|edge| Viewer::play(edge, "live", name));
    let live = Live::publish(here, "live", name, stepwise());
    go_on(&live, &early);
    let late = [here, there].map(|edge| Viewer::play(edge, "live", name));
    go_on(&live, early.iter().chain(&late));
    let later = [here, there].map(|edge| Viewer::play(edge, "live", name));
    live.go_on(A_WHILE);
    let sent = live.leave();
    let viewers = || early.iter().chain(&late).chain(&later);
    viewers().for_each(|viewer| viewer.until_got(sent.last().unwrap()));
    let joins: Vec<usize> = viewers().map(|viewer| viewer.judge(&sent)).collect();
    println!(
        "{name}: of {} messages, viewers joined at {joins:?}",
        sent.len()
    );
    assert_eq!(
        joins[..2],
        [3, 3],
        "who was there first missed the beginning"
    );
    assert!(
        joins[2..].iter().all(|join| *join > 3),
        "{joins:?}: nobody joined in mid-stream"
    );
}
