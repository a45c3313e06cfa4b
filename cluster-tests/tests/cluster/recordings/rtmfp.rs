//! A player over RTMFP follows a recording to its end, and goes on with the live stream.

use std::time::{Duration, Instant};

use client::{Connection, Options, PlayRequest, PlayStart, Player, Scheme, Target};
use rtmp::MessageKind;
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::netstream::{LivePoint, is_picture};
use selvage_cluster_tests::lab::peer;
use selvage_cluster_tests::lab::raw::{Message, kind};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Settings, http, until};
use tokio::time::timeout;

/// The next picture, as other players of the tests have it.
async fn picture(player: &mut Player) -> Message {
    loop {
        let next = timeout(PLAYER, player.next_message()).await;
        let next = next.expect("a message in time").unwrap();
        let message = next.expect("the stream goes on").message;
        if message.kind == MessageKind::Video {
            let picture = Message {
                kind: kind::VIDEO,
                stream: message.stream.0,
                time: message.time,
                body: message.payload.to_vec(),
            };
            if is_picture(&picture) {
                return picture;
            }
        }
    }
}

#[tokio::test]
async fn a_player_over_rtmfp_changes_from_a_recording_to_live_without_a_missing_picture() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("record.toml");
    std::fs::write(&config, "[record]\nstreams = ['live/*']\n").unwrap();
    let args = ["--config", config.to_str().unwrap()];
    let cluster = Cluster::start_configured(2, &args, 1, &Settings::LOSSLESS);
    let edge = cluster.edges[0].addr;
    let _publisher = peer::publish(Fixture::H264, &cluster.url(0, "live", "a"));
    let mut live = LivePoint::watch(edge, "a");
    until("a part is recorded", PLAYER, || {
        let list = http::get(edge, "/recordings/live/a/index.m3u8").unwrap();
        list.1.contains("#EXTINF")
    });
    let addr = cluster.edges[0].listener("rtmfp");
    let target: Target = format!("rtmfp://{addr}/live/a").parse().unwrap();
    // After the end: the newest key frame. If that is only a moment old, the player does not begin in the recording.
    let request = PlayRequest {
        start: PlayStart::Recorded(1_000.0),
        ..PlayRequest::default()
    };
    let began = Instant::now();
    let (mut player, mut last) = loop {
        let connection = Connection::open(&target, &Options::player()).await.unwrap();
        assert_eq!(connection.scheme(), Scheme::Rtmfp);
        let mut player = connection.play("a", request).await.unwrap();
        let first = picture(&mut player).await;
        if live.behind(&first, Instant::now()) > Duration::from_millis(300) {
            break (player, first.time);
        }
        assert!(began.elapsed() < PLAYER, "it was never recorded");
    };
    let mut close = 0;
    // Four seconds in a row of less than 300 ms behind live: recordings are read twice a second.
    while close < 100 {
        let picture = picture(&mut player).await;
        let step = picture.time.wrapping_sub(last);
        // The last picture of the file, which is repeated, lasts a little longer.
        let is_next = (39..50).contains(&step);
        assert!(is_next, "{last:?} {}", picture.time);
        last = picture.time;
        let behind = live.behind(&picture, Instant::now());
        close = match behind < Duration::from_millis(300) {
            true => close + 1,
            false => 0,
        };
        assert!(began.elapsed() < PLAYER, "{behind:?} behind live");
    }
}
