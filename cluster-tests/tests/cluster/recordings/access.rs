//! Whoever may not play a stream may not play its recording either, in whatever way.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::peer::publish_once_fast;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{Cluster, PLAYER, http, until};

#[test]
fn recordings_are_only_for_those_who_may_play_the_stream() {
    let rule = "[[access.allow]]\nmay = ['play']\non = 'live/a'\nkey = 'k-watch'\n";
    let cluster = Cluster::with_config(1, "record.streams = ['live/*']", 1, rule);
    let edge = cluster.edges[0].addr;
    let publisher = publish_once_fast(Fixture::H264, &cluster.url(0, "live", "a"));
    publisher.wait(PLAYER).well("ffmpeg publishing");

    let get = |path: &str| http::get(edge, &format!("/recordings/live/{path}"));
    let list = || get("a/index.m3u8?key=k-watch").unwrap().1;
    until("the recording is complete", PLAYER, || {
        list().contains("#EXT-X-ENDLIST")
    });
    let list = list();
    let segment = list.lines().find(|line| !line.starts_with('#')).unwrap();
    let (segment, query) = segment.split_once('?').expect("players get the key");
    for file in ["a.flv", "a.mp4", "a/index.m3u8", &format!("a/{segment}")] {
        let status = |query: &str| {
            let path = format!("/recordings/live/{file}{query}");
            match http::get_bytes(edge, &path) {
                Ok(_) => "status 200".to_owned(),
                Err(error) => error.to_string(),
            }
        };
        assert_eq!(status(&format!("?{query}")), "status 200", "{file}");
        assert_eq!(status(""), "status 403", "{file}");
        assert_eq!(status("?key=k-other"), "status 403", "{file}");
    }

    let mut player = NetStream::connect(edge);
    let mut length = |name: &str| {
        let asked = [Amf::Null, Amf::text(name)];
        let answer = player.raw.call(0, "getStreamLength", &asked).unwrap();
        answer.last().and_then(Amf::as_number).unwrap()
    };
    assert!((length("a") - 0.0).abs() < f64::EPSILON);
    // A client that has presented a key may play from then on.
    assert!(length("a?key=k-watch") > 9.0);
    let mut stranger = NetStream::connect(edge);
    for start in [0.0, 5_000.0, -2_000.0] {
        stranger.say("play", &[Amf::text("a"), Amf::Number(start)]);
        let (codes, media) = stranger.until("Play.Failed");
        assert_eq!(codes, ["Play.Failed"]);
        assert!(media.is_empty());
    }
    stranger.say("play", &[Amf::text("a?key=k-watch"), Amf::Number(5_000.0)]);
    stranger.until("Play.Start");
    assert_eq!(stranger.picture(), (0, true));
}
