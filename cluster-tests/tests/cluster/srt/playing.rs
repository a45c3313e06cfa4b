//! Players get a stream by SRT.

use std::time::Duration;

use netlab::Impairment;
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{self, decode_video};
use selvage_cluster_tests::lab::weather::Weather;
use selvage_cluster_tests::lab::{Cluster, PLAYER, until, until_some};

use super::caller::Caller;
use super::publishing::{frames_of, is_part_of};
use super::{FFMPEG, url};

#[test]
fn ffmpeg_plays_h264_and_hevc_through_loss() {
    let site = Cluster::plan(1, 2).start();
    let lossy = Impairment {
        loss: 0.05,
        ..Impairment::delay(Duration::from_millis(50))
    };
    let weather = Weather::before(site.srt(1), &lossy, 3);
    std::thread::scope(|scope| {
        for (fixture, name, id) in [
            (Fixture::H264, "a", "read:live/a"),
            (Fixture::Hevc, "b", "#!::r=live/b"),
        ] {
            let (site, edge) = (&site, weather.addr());
            scope.spawn(move || {
                let _encoder = peer::publish(fixture, &site.url(0, "live", name));
                site.api(1).until(&format!("/streams/live/{name}"), |it| {
                    it["seconds"].as_u64() >= Some(2)
                });
                let played = decode_video(FFMPEG, &url(edge, "", id), 4);
                is_part_of(&frames_of(fixture), &played);
            });
        }
    });
}

#[test]
fn a_player_is_listed_and_ends_with_its_stream() {
    let site = Cluster::plan(1, 1).start();
    let mut encoder = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
    let edge = site.srt(0);
    let player = until_some("the stream is there", PLAYER, || {
        Caller::call(edge, "read:live/a", None).ok()
    })
    .keep();
    site.api(0).until("/streams/live/a", |it| {
        it["viewers_by_protocol"]["srt"] == 1
    });
    site.api(0).until("/clients", |it| {
        it["clients"][1]["srt"]["round_trip_ms"].is_u64()
    });
    encoder.terminate();
    until("the player is told of the end", PLAYER, || {
        player.is_closed()
    });
}
