//! If an origin fails, its streams pause, and no connection is closed.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use selvage_cluster_tests::lab::failover::{missed, owner_of, small};
use selvage_cluster_tests::lab::http::metric;
use selvage_cluster_tests::lab::raw::Message;
use selvage_cluster_tests::lab::{Cluster, Live, SOON, Viewer, tier, until};

#[test]
fn origins_with_many_streams_keep_little_and_viewers_still_miss_nothing() {
    let mut site = Cluster::plan(3, 2)
        .origin_keys("limits.many_streams = 0")
        .start();
    let edges = [site.edges[0].addr, site.edges[1].addr];
    let live = Live::publish(edges[0], "live", "a", small());
    let owner = owner_of(&site, "a");
    let owner = &mut site.origins[owner];
    // A backlog of 8 s never shrinks to half its size.
    let mut most = 0;
    until("the backlog drops a segment", SOON, || {
        let kept = metric(owner.http, "selvage_origin_backlog_bytes").unwrap();
        most = kept.max(most);
        kept < most / 2
    });
    let viewers = edges.map(|edge| Viewer::play(edge, "live", "a"));
    until("both have confirmed a segment", SOON, || {
        viewers.iter().all(|viewer| viewer.count() > 300)
    });
    owner.process.freeze();
    live.go_on(25);
    let after = live.newest();
    viewers.iter().for_each(|viewer| viewer.until_got(&after));
    let sent = live.leave();
    for viewer in &viewers {
        viewer.until_got(sent.last().unwrap());
        assert_eq!(viewer.look(|seen| missed(&seen.media, &sent)), 0);
    }
}

#[test]
fn a_draining_origin_hands_its_streams_over() {
    let mut cluster = Cluster::start(2, 2);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let live = Live::publish(edges[0], "live", "a", small());
    let viewers = edges.map(|edge| Viewer::play(edge, "live", "a"));
    until("both watch", SOON, || {
        viewers.iter().all(|viewer| viewer.count() > 40)
    });
    let owner = owner_of(&cluster, "a");
    cluster.origins[owner].process.terminate();
    until("the origin is gone", SOON, || {
        cluster.origins[owner].process.ended().is_some()
    });
    assert_eq!(
        cluster.origins[owner].process.ended().unwrap().code(),
        Some(0)
    );
    live.go_on(100);
    let sent = live.leave();
    for viewer in &viewers {
        viewer.until_got(sent.last().unwrap());
        assert_eq!(viewer.ended(), None, "a viewer's connection was closed");
        viewer.judge(&sent);
    }
}

#[test]
fn viewers_stay_when_no_origin_is_left_and_play_on_when_one_is_back() {
    let mut cluster = Cluster::start(1, 2);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let live = Live::publish(edges[0], "live", "a", small());
    let viewers = edges.map(|edge| Viewer::play(edge, "live", "a"));
    until("both watch", SOON, || {
        viewers.iter().all(|viewer| viewer.count() > 40)
    });
    // Frozen, not killed, because a new process might not get the same port.
    cluster.origins[0].process.freeze();
    let before = live.count();
    until("some time passes at the publisher", SOON, || {
        live.count() > before + 100
    });
    cluster.origins[0].process.thaw();
    live.go_on(100);
    let sent = live.leave();
    for viewer in &viewers {
        viewer.until_got(sent.last().unwrap());
        assert_eq!(viewer.ended(), None, "a viewer's connection was closed");
    }
}

#[test]
fn a_killed_edge_disconnects_only_its_own_clients() {
    let mut cluster = Cluster::start(2, 2);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let live = Live::publish(edges[0], "live", "a", small());
    let stays = Viewer::play(edges[0], "live", "a");
    let goes = Viewer::play(edges[1], "live", "a");
    until("both watch", SOON, || {
        stays.count() > 40 && goes.count() > 40
    });
    cluster.edges[1].process.kill();
    until("its viewer is gone", SOON, || goes.ended().is_some());
    live.go_on(100);
    let sent = live.leave();
    stays.until_got(sent.last().unwrap());
    stays.judge(&sent);
}

/// The longest time between two messages.
fn longest_gap(media: &[(Instant, Message)]) -> Duration {
    let steps = media
        .windows(2)
        .map(|two| two[1].0.duration_since(two[0].0));
    steps.max().unwrap_or_default()
}

mod timed {
    use super::*;

    /// The longest permitted pause of the video.
    const LONGEST_GAP: Duration = Duration::from_secs(8);

    #[weight(light)]
    #[test]
    fn viewers_pause_only_briefly_when_the_owning_origin_is_killed_or_drains() {
        for signal in [Signal::KILL, Signal::TERM] {
            let mut cluster = Cluster::start(2, 2);
            let live = Live::publish(cluster.edges[0].addr, "live", "a", small());
            let viewers = [0, 1].map(|edge| Viewer::play(cluster.edges[edge].addr, "live", "a"));
            until("both watch", SOON, || {
                viewers.iter().all(|viewer| viewer.count() > 10)
            });
            let owner = owner_of(&cluster, "a");
            let origin = &mut cluster.origins[owner].process;
            origin.signal(signal);
            until("the origin is gone", SOON, || origin.ended().is_some());
            live.go_on(10);
            let after = live.newest();
            for viewer in &viewers {
                viewer.until_got(&after);
                let longest = viewer.look(|seen| longest_gap(&seen.media));
                tier::within(&format!("a pause after {signal:?}"), LONGEST_GAP, longest);
            }
        }
    }
}
