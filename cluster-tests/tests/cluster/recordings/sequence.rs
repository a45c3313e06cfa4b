//! The playlist of a recording keeps its numbers when old segments are removed.

use std::fs::File;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, publish_once_fast};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Settings, http, until, until_some};

const PATH: &str = "/recordings/live/a/index.m3u8";

/// The media sequence number, the discontinuity number and the URL of each segment.
fn segments(text: &str) -> Vec<(u64, u64, String)> {
    let tag = |name| {
        let value = text.lines().find_map(|line| line.strip_prefix(name));
        value.map_or(0, |value: &str| value.parse::<u64>().unwrap())
    };
    let mut number = tag("#EXT-X-MEDIA-SEQUENCE:");
    let mut run = tag("#EXT-X-DISCONTINUITY-SEQUENCE:");
    let mut segments = Vec::new();
    for line in text.lines() {
        run += u64::from(line == "#EXT-X-DISCONTINUITY");
        if !line.starts_with('#') {
            segments.push((number, run, line.to_owned()));
            number += 1;
        }
    }
    segments
}

/// Waits for a finished playlist with this many discontinuities.
fn finished(edge: SocketAddr, discontinuities: usize) -> String {
    until_some("the playlist is finished", PLAYER, || {
        let (_, text) = http::get(edge, PATH).unwrap();
        let count = text.matches("#EXT-X-DISCONTINUITY\n").count();
        (text.ends_with("#EXT-X-ENDLIST\n") && count == discontinuities).then_some(text)
    })
}

#[test]
fn segments_keep_their_numbers_at_all_edges_after_max_age_has_removed_older_ones() {
    let config = Settings::new("record.streams = ['live/*']");
    let mut cluster = Cluster::start_configured(1, &config.args(), 1, &[]);
    let edge = cluster.edges[0].addr;
    let mut lists = Vec::new();
    for earlier in 0..2 {
        let publisher = publish_once_fast(Fixture::H264, &cluster.url(0, "live", "a"));
        publisher.wait(PLAYER).well("ffmpeg publishing");
        lists.push(finished(edge, earlier));
    }
    let [first, both] = &lists[..] else {
        panic!("two playlists");
    };
    assert!(first.contains("#EXT-X-PLAYLIST-TYPE:EVENT\n"), "{first}");
    assert!(
        both.starts_with(first.trim_end_matches("#EXT-X-ENDLIST\n")),
        "{both}"
    );
    let before = segments(both);
    let kept = &before[segments(first).len()..];

    // A segment expires only if its file is old, too.
    let folder = cluster.origins[0]
        .data()
        .join("recordings/live/_definst_/a");
    let tomorrow = SystemTime::now() + Duration::from_hours(24);
    let mut files = Vec::from_iter(
        std::fs::read_dir(folder)
            .unwrap()
            .map(|file| file.unwrap().path()),
    );
    files.sort();
    for file in &files[files.len() - kept.len()..] {
        File::open(file).unwrap().set_modified(tomorrow).unwrap();
    }
    std::fs::write(
        config.args()[1],
        "record.max_age = '1s'\nrecord.keep_trash = '1s'",
    )
    .unwrap();
    cluster.origins[0].restart();
    until("the first session is removed", PLAYER, || {
        cluster.origins[0].recorded().len() == kept.len()
    });
    // This edge has never seen the segments that are gone.
    let late = Node::edge(1, &[cluster.origins[0].addr], &[]);
    let lists = [edge, late.addr].map(|edge| finished(edge, 0));
    assert_eq!(lists[0], lists[1]);
    assert_eq!(segments(&lists[0]), kept);
    assert!(!lists[0].contains("PLAYLIST-TYPE"), "{}", lists[0]);
    let played = peer::decode_recording(Ffmpeg::Legacy, &format!("http://{edge}{PATH}"));
    let source = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    assert_eq!(played.video, source.video);
}

#[test]
fn a_growing_playlist_only_gains_lines_while_its_origin_is_replaced() {
    let mut cluster = Cluster::with_config(3, "record.streams = ['live/*']", 1, "");
    let edge = cluster.edges[0].addr;
    let mut publisher = peer::publish(Fixture::H264, &cluster.url(0, "live", "a"));
    let mut last = String::new();
    let mut reload = |what: &str, is_enough: &dyn Fn(&str) -> bool| {
        until(what, PLAYER, || {
            let (status, text) = http::get(edge, PATH).unwrap();
            if status == 200 {
                assert!(text.starts_with(&last), "{last}\nbecame\n{text}");
                last = text;
            }
            is_enough(&last)
        });
        segments(&last).len()
    };
    let count = reload("a segment is listed", &|text| !segments(text).is_empty());
    for origin in &mut cluster.origins {
        // The origin that carries the stream stores a short segment when it stops.
        origin.process.terminate();
        until("the origin has ended", PLAYER, || {
            origin.process.ended().is_some()
        });
        reload("the playlist is reloaded", &|_| true);
        origin.start_again();
        until("the origin is back", PLAYER, || origin.is_ready());
    }
    reload("the playlist grows", &|text| {
        segments(text).len() >= count + 2
    });
    publisher.terminate();
    reload("the playlist ends", &|text| {
        text.ends_with("#EXT-X-ENDLIST\n")
    });
}
