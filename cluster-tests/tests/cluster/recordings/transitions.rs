//! Players that go on with something else: from a recording to the live stream, and with `play2` to another rendition.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::feed::{Feed, video_frames};
use selvage_cluster_tests::lab::netstream::{LivePoint, NetStream, is_picture, status};
use selvage_cluster_tests::lab::peer::{self, program};
use selvage_cluster_tests::lab::raw::Message;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, http, tier, until};

/// Everything under `live` is recorded.
fn start() -> Cluster {
    Cluster::with_config(2, "record.streams = ['live/*']", 1, "")
}

/// The next pictures, in a row, and when they came: none is missing, and none comes twice.
#[track_caller]
fn pictures(
    player: &mut NetStream,
    count: usize,
    last: &mut Option<u32>,
) -> Vec<(Instant, Message)> {
    let mut pictures = Vec::new();
    while pictures.len() < count {
        let message = player.read();
        if is_picture(&message) {
            let step = last.map(|last| message.time.wrapping_sub(last));
            // The last picture of the file, which is repeated, lasts a little longer.
            let is_next = step.is_none_or(|step| (39..50).contains(&step));
            assert!(is_next, "{last:?} {}", message.time);
            *last = Some(message.time);
            pictures.push((Instant::now(), message));
        }
    }
    pictures
}

/// The length of the recording as a file over HTTP.
fn downloadable(edge: SocketAddr) -> Duration {
    let file = http::get_bytes(edge, "/recordings/live/a.flv").unwrap();
    Duration::from_millis(40 * video_frames(&file).len() as u64)
}

#[test]
fn a_player_that_has_caught_up_with_a_recording_gets_the_live_stream_and_can_still_seek() {
    let cluster = start();
    let edge = cluster.edges[0].addr;
    let mut publisher = peer::publish(Fixture::H264, &cluster.url(0, "live", "a"));
    let mut live = LivePoint::watch(edge, "a");
    until("a part is recorded", PLAYER, || {
        let list = http::get(edge, "/recordings/live/a/index.m3u8").unwrap();
        list.1.contains("#EXTINF")
    });
    let mut player = NetStream::connect(edge);
    // Behind the end: the newest key frame.
    player.say("play", &[Amf::text("a"), Amf::Number(1_000_000.0)]);
    let mut last = None;
    let mut until_live = |player: &mut NetStream, last: &mut Option<u32>| {
        let began = Instant::now();
        loop {
            let mut behind = Duration::ZERO;
            for (at, picture) in pictures(player, 25, last) {
                behind = behind.max(live.behind(&picture, at));
            }
            if behind < Duration::from_millis(300) {
                return;
            }
            assert!(began.elapsed() < PLAYER, "{behind:?} behind live");
        }
    };
    until_live(&mut player, &mut last);
    pictures(&mut player, 100, &mut last);

    // Into the past, which is played in real time.
    player.say("seek", &[Amf::Number(1_500.0)]);
    player.until("Seek.Notify");
    let (first, is_key) = player.picture();
    assert!(is_key);
    let mut earlier = Some(first);
    pictures(&mut player, 50, &mut earlier);
    assert!(earlier.unwrap() < last.unwrap());

    // And to the end again.
    player.say("seek", &[Amf::Number(1_000_000.0)]);
    player.until("Seek.Notify");
    let mut last = None;
    until_live(&mut player, &mut last);

    player.say("pause", &[Amf::Boolean(true), Amf::Number(0.0)]);
    let (_, before) = player.until("Pause.Notify");
    let newest = before.iter().rfind(|it| is_picture(it));
    let mut last = newest.map(|it| it.time).or(last);
    player.say("pause", &[Amf::Boolean(false), Amf::Number(0.0)]);
    player.until("Unpause.Notify");
    pictures(&mut player, 50, &mut last);

    until("a file has more than the complete parts", PLAYER, || {
        pictures(&mut player, 25, &mut last);
        let file = downloadable(edge);
        let list = http::get(edge, "/recordings/live/a/index.m3u8").unwrap().1;
        let parts = list
            .lines()
            .filter_map(|line| line.strip_prefix("#EXTINF:"));
        let parts = parts.map(|it| it.trim_end_matches(',').parse::<f64>().unwrap());
        file.as_secs_f64() > parts.sum::<f64>() + 1.0
    });

    publisher.terminate();
    let (codes, _) = player.until("Play.Stop");
    assert_eq!(codes, ["Play.Complete", "Play.Stop"]);
}

#[test]
fn play2_goes_on_with_another_rendition_at_its_key_frame() {
    let cluster = start();
    let edge = cluster.edges[0].addr;
    // Both have the same times, as those of one encoder.
    let mut publisher = program("ffmpeg", "ffmpeg");
    publisher.args([
        "-v",
        "warning",
        "-nostdin",
        "-re",
        "-stream_loop",
        "-1",
        "-i",
    ]);
    publisher.arg(Fixture::H264.path());
    for name in ["low", "high"] {
        publisher.args(["-map", "0", "-c", "copy", "-f", "flv"]);
        publisher.arg(cluster.url(0, "live", name));
    }
    let _publisher = Process::spawn("ffmpeg publishing", &publisher);
    let switch = |to: &str, start: f64| {
        let options = [
            ("streamName", Amf::text(to)),
            ("start", Amf::Number(start)),
            ("transition", Amf::text("switch")),
        ];
        let options = options.map(|(name, value)| (name.to_owned(), value));
        Amf::Object(options.to_vec())
    };
    // Live, and then recorded.
    for start in [-1.0, 0.0] {
        until("both are recorded", PLAYER, || {
            ["low", "high"].iter().all(|name| {
                let list = http::get(edge, &format!("/recordings/live/{name}/index.m3u8"));
                list.unwrap().1.contains("#EXTINF")
            })
        });
        let mut player = NetStream::connect(edge);
        player.say("play", &[Amf::text("low"), Amf::Number(start)]);
        let mut last = None;
        for to in ["high", "low"] {
            pictures(&mut player, 30, &mut last);
            player.say("play2", &[switch(to, start)]);
            let (mut codes, mut is_next) = (Vec::new(), false);
            while !is_next {
                let message = player.read();
                codes.extend(status(&message));
                if is_picture(&message) {
                    is_next = codes.len() == 2;
                    let step = last.map(|last| message.time.wrapping_sub(last));
                    assert!(
                        (39..50).contains(&step.unwrap()),
                        "{last:?} {}",
                        message.time
                    );
                    last = Some(message.time);
                    assert!(
                        !is_next || message.body[0] >> 4 == 1,
                        "a key frame is first"
                    );
                }
            }
            assert_eq!(codes, ["Play.Transition", "Play.TransitionComplete"]);
        }
        pictures(&mut player, 60, &mut last);
    }
    // What there is not is refused, and the play goes on.
    let mut player = NetStream::connect(edge);
    player.say("play", &[Amf::text("low"), Amf::Number(0.0)]);
    player.picture();
    player.say("play2", &[switch("none", 0.0)]);
    player.until("Play.StreamNotFound");
    player.picture();
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn a_file_lacks_only_the_newest_seconds_and_a_seek_is_prompt() {
        let cluster = start();
        let edge = cluster.edges[0].addr;
        let mut feed = Feed::publish(edge, "a", &Fixture::H264.path());
        // One part is complete, and the next one is not.
        feed.send(200);
        let sent = Instant::now();
        until("a file has seven seconds", PLAYER, || {
            let file = http::get_bytes(edge, "/recordings/live/a.flv");
            file.is_ok_and(|file| video_frames(&file).len() >= 175)
        });
        tier::within("the age of a file", Duration::from_secs(4), sent.elapsed());

        let mut player = NetStream::connect(edge);
        player.say("play", &[Amf::text("a"), Amf::Number(0.0)]);
        player.picture();
        let asked = Instant::now();
        player.say("seek", &[Amf::Number(4_500.0)]);
        player.until("Seek.Notify");
        assert_eq!(player.picture(), (4_000, true));
        tier::within("a seek", Duration::from_secs(1), asked.elapsed());
    }
}
