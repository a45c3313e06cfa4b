//! Main and backup encoders.

use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::camera::{Camera, State};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{Cluster, Plan, Process, Viewer};

use super::{longest_pause, publish, until_more, until_stream};

fn plan(edges: usize) -> Plan {
    Cluster::plan(1, edges).edge_keys("publish.return_after = '2s'")
}

#[test]
fn rtmp_srt_rtmfp_and_a_pull_take_turns_by_their_priorities() {
    let site = plan(2).start_with("[jobs]\nhosts = ['*']\n");
    let (srt, rtmfp, api) = (site.srt(1), site.rtmfp(0), site.origin_api(0));
    let (viewer, began) = (Viewer::play(site.public(1), "live", "a"), Instant::now());
    let on_air = |priority: u64, protocol: &str| {
        let stream = until_stream(&api, "live/a", |it| it["publisher"]["priority"] == priority);
        assert_eq!(stream["publisher"]["protocol"], protocol);
        assert_eq!(
            stream["source"],
            if priority == 1 { "main" } else { "backup" }
        );
        until_more(&viewer);
    };
    let _far = publish(&site.url(1, "live", "far"));
    let pull = format!(
        "pull add live/a {} --priority 4",
        site.url(1, "live", "far")
    );
    site.cli(&pull).well("pull add");
    on_air(4, "pull");

    // A publisher without a priority is the main encoder, and a second one is refused as before.
    let mut main = publish(&site.url(0, "live", "a"));
    let mut second = crate::srt::publish(
        Fixture::H264,
        &[],
        &format!("srt://{srt}?connect_timeout=30000&streamid=publish:live/a?priority=2"),
    );
    let (file, url) = (
        Fixture::H264.path(),
        format!("rtmfp://{rtmfp}/live/a?priority=3"),
    );
    let mut third = Process::selvage(
        "publish",
        ["publish", "--loop", file.to_str().unwrap(), &url],
    );
    until_stream(&api, "live/a", |it| {
        it["source"] == "main" && len(&it["standby"]) == 3
    });
    let mut stranger = Raw::connect(site.public(1), "live").unwrap();
    let stream = stranger.create_stream().unwrap();
    assert_eq!(
        stranger.publish(stream, "a").unwrap(),
        "NetStream.Publish.BadName"
    );

    main.freeze();
    on_air(2, "srt");
    second.kill();
    on_air(3, "rtmfp");
    third.freeze();
    on_air(4, "pull");
    main.thaw();
    on_air(1, "rtmp");
    longest_pause(&viewer, began);
}

#[test]
fn a_standby_with_the_same_token_replaces_a_stalled_publisher_and_stays() {
    let site = plan(2).start();
    let edge_on_air = |edge: &str| {
        until_stream(&site.origin_api(0), "live/a", |it| {
            it["edge"] == edge
                && len(&it["standby"]) == 1
                && it["publisher"]["seconds"].as_u64() >= Some(2)
        })
    };
    let first = Camera::start(site.public(0), "a?publisher=venue");
    let second = Camera::start(site.public(1), "a?publisher=venue");
    edge_on_air("edge-0");
    first.set(State::Silent);
    let seconds = edge_on_air("edge-1")["seconds"].as_u64().unwrap();
    first.set(State::Healthy);
    let later = until_stream(&site.origin_api(0), "live/a", |it| {
        it["standby"][0]["seconds"].as_u64() > Some(seconds + 5)
    });
    assert_eq!(later["edge"], "edge-1");
    drop(second);
    until_stream(&site.origin_api(0), "live/a", |it| it["edge"] == "edge-0");
}

/// Freezes the edge of the main encoder, and returns how long a viewer waits for the backup.
fn pause_without_the_main_edge(origin_keys: &str) -> Duration {
    let mut plan = plan(2);
    plan = plan.origin_keys(origin_keys);
    let mut site = plan.start();
    let _main = Camera::start(site.public(0), "a?priority=1");
    let _backup = Camera::start(site.public(1), "a?priority=2");
    let viewer = Viewer::play(site.public(1), "live", "a");
    until_stream(&site.origin_api(0), "live/a", |it| {
        it["source"] == "main" && len(&it["standby"]) == 1
    });
    until_more(&viewer);
    let began = Instant::now();
    site.edges[0].process.freeze();
    until_stream(&site.origin_api(0), "live/a", |it| it["edge"] == "edge-1");
    until_more(&viewer);
    longest_pause(&viewer, began)
}

#[test]
fn a_backup_replaces_the_encoder_of_a_frozen_edge_without_a_failed_ping() {
    pause_without_the_main_edge("link.ping_timeout = '1h'\n");
}

mod timed {
    use selvage_cluster_tests::lab::tier;

    use super::*;

    #[test]
    fn a_backup_is_on_air_one_lease_after_the_main_edge_has_frozen() {
        let pause = pause_without_the_main_edge("");
        tier::within("the change to the backup", Duration::from_secs(7), pause);
    }
}
