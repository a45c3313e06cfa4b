//! Players get track 0 of each kind, unless they announce multitrack.

use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::datagrams::Datagrams;
use selvage_cluster_tests::lab::feed::tags;
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg};
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Message, Raw, kind};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, until};

/// A message as it is published, and as a player without multitrack gets it.
type Case = (u8, &'static [u8], Option<&'static [u8]>);

/// Configurations, and a key frame. Track 0 comes in all three layouts.
const BEGINNING: &[Case] = &[
    (kind::VIDEO, b"\x96\x00avc1\x01other", None),
    (
        kind::VIDEO,
        b"\x96\x00avc1\0conf",
        Some(b"\x17\0\0\0\0conf"),
    ),
    (
        kind::AUDIO,
        b"\x95\x20Opus\x01\0\0\x01xmp4a\0\0\0\x02\x12\x10",
        Some(b"\xaf\0\x12\x10"),
    ),
    (
        kind::VIDEO,
        b"\x96\x13avc1\0\0\0\x03key\x01\0\0\x01x",
        Some(b"\x17\x01\0\0\0key"),
    ),
];

const REST: &[Case] = &[
    (kind::AUDIO, b"\x95\x01Opus\x01other", None),
    (kind::AUDIO, b"\xaf\x01plain", Some(b"\xaf\x01plain")),
    (kind::VIDEO, b"\xa6\x03avc1\x01other", None),
    (
        kind::VIDEO,
        b"\xa6\x01avc1\0\0\0\x28last",
        Some(b"\x27\x01\0\0\x28last"),
    ),
];

fn send(publisher: &mut NetStream, cases: &[Case], time: u32) {
    for (kind, body, _) in cases {
        let sent = publisher.raw.send(*kind, publisher.stream, time, body);
        sent.unwrap();
    }
}

fn expected(is_multitrack: bool) -> Vec<Vec<u8>> {
    let cases = BEGINNING.iter().chain(REST);
    let bodies =
        cases.filter_map(|(_, all, first)| if is_multitrack { Some(*all) } else { *first });
    bodies.map(<[u8]>::to_vec).collect()
}

/// The audio and video messages up to the one that ends with `last`.
fn until_body(last: &[u8], mut next: impl FnMut() -> Message) -> Vec<Vec<u8>> {
    let mut bodies: Vec<Vec<u8>> = Vec::new();
    while !bodies.last().is_some_and(|body| body.ends_with(last)) {
        let message = next();
        if matches!(message.kind, kind::AUDIO | kind::VIDEO) && !message.body.is_empty() {
            bodies.push(message.body);
        }
    }
    bodies
}

/// Players of `live/a` over RTMP, and whether each has announced multitrack.
fn players(edge: SocketAddr) -> Vec<(Raw, bool)> {
    let ways = [
        ("live", 0.0, "a", false),
        ("live", 13.0, "a", false),
        ("live", 2.0, "a", true),
        ("live", 0.0, "a?multitrack=1", true),
        ("live?multitrack=1", 0.0, "a", true),
    ];
    let play = |(app, caps_ex, name, is_multitrack)| {
        let mut raw = Raw::open(edge).unwrap();
        let object = Amf::Object(vec![
            ("app".into(), Amf::text(app)),
            ("capsEx".into(), Amf::Number(caps_ex)),
        ]);
        raw.call(0, "connect", &[object]).unwrap();
        let stream = raw.create_stream().unwrap();
        assert_eq!(raw.play(stream, name).unwrap(), "NetStream.Play.Start");
        (raw, is_multitrack)
    };
    ways.map(play).into()
}

#[test]
fn early_late_and_recorded_players_get_the_tracks_that_they_announce() {
    let cluster = Cluster::start_lossless(1, 2);
    let edge = cluster.edges[1].addr;
    let mut publisher = NetStream::connect(cluster.edges[0].addr);
    publisher.say("publish", &[Amf::text("a"), Amf::text("record")]);
    publisher.until("Record.Start");
    let mut all = players(edge);
    let mut witness = all.remove(0).0;
    send(&mut publisher, BEGINNING, 0);
    let mut witnessed = until_body(b"key", || witness.read().unwrap());

    all.extend(players(edge));
    let door = cluster.rtmfp(1);
    let over_rtmfp = [("a", false), ("a", false), ("a?multitrack=1", true)].map(|(name, is)| {
        let mut player = Datagrams::connect(door, "live").unwrap();
        let stream = player.create_stream().unwrap();
        player.ask(stream, "play", name).unwrap();
        (player, is)
    });
    let over_http = [("", false), ("?multitrack=1", true)].map(|(query, is)| {
        let request = Request::new("GET", &format!("/live/a.flv{query}"));
        let begun = request.begin(TcpStream::connect(edge).unwrap(), "1.0");
        (begun.unwrap(), is)
    });
    send(&mut publisher, REST, 40);

    witnessed.extend(until_body(b"last", || witness.read().unwrap()));
    assert_eq!(witnessed, expected(false));
    for (index, (mut player, is_multitrack)) in all.into_iter().enumerate() {
        let got = until_body(b"last", || player.read().unwrap());
        assert_eq!(got, expected(is_multitrack), "RTMP player {index}");
    }
    for (mut player, is_multitrack) in over_rtmfp {
        // Audio and video have flows of their own.
        let mut wanted = expected(is_multitrack);
        let messages = std::iter::repeat_with(|| player.read_media().unwrap());
        let media = messages.filter(|it| it.kind != kind::DATA);
        let mut got: Vec<_> = media.take(wanted.len()).map(|it| it.body).collect();
        got.sort();
        wanted.sort();
        assert_eq!(got, wanted, "RTMFP");
    }
    publisher.say("closeStream", &[]);
    for ((response, socket), is_multitrack) in over_http {
        let file = response.finish(socket).unwrap().into_success().unwrap();
        let got: Vec<_> = tags(&file).into_iter().map(|tag| tag.body).collect();
        assert_eq!(got, expected(is_multitrack), "HTTP-FLV");
    }

    until("the recording is there", SOON, || {
        http::get_bytes(edge, "/recordings/live/a.flv").is_ok()
    });
    for (mut player, is_multitrack) in players(edge) {
        let got = until_body(b"last", || player.read().unwrap());
        assert_eq!(got, expected(is_multitrack), "the recording");
    }
}

fn two_video_tracks() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("media/two-video-tracks.flv")
}

fn publish_two_video_tracks(url: &str) -> Process {
    let file = two_video_tracks();
    Process::selvage(
        "publish",
        ["publish", "--loop", file.to_str().unwrap(), url],
    )
}

#[test]
fn ffmpeg_5_decodes_track_0_of_two() {
    let cluster = Cluster::start(1, 1);
    let url = cluster.url(0, "live", "a");
    let _publisher = publish_two_video_tracks(&url);
    let over_http = format!("http://{}/live/a.flv", cluster.edges[0].addr);
    for url in [url, over_http] {
        let decoded = peer::decode(Ffmpeg::Legacy, &url, 2);
        assert!(decoded.video.len() >= 15, "{url}: {decoded:?}");
        assert!(decoded.audio.len() >= 60, "{url}: {decoded:?}");
    }
}

#[test]
fn selvage_play_saves_both_video_tracks() {
    let cluster = Cluster::start(1, 1);
    let (url, folder) = (cluster.url(0, "live", "a"), tempfile::tempdir().unwrap());
    let (file, copy) = (two_video_tracks(), folder.path().join("copy.flv"));
    let args = [
        "play",
        "-q",
        &url,
        "--linger",
        "1",
        "-o",
        copy.to_str().unwrap(),
    ];
    let player = Process::selvage("play", args);
    until("the player has opened its file", SOON, || copy.is_file());
    let publisher = Process::selvage("publish", ["publish", file.to_str().unwrap(), &url]);
    publisher.wait(PLAYER).well("selvage publish");
    player.wait(PLAYER).well("selvage play");
    let [published, saved] = [file, copy].map(|path| {
        let tags = tags(&std::fs::read(path).unwrap()).into_iter();
        let video = tags.filter(|tag| tag.kind == kind::VIDEO);
        video.map(|tag| tag.body).collect::<Vec<_>>()
    });
    assert!(published.len() > 120 && saved == published);
}

mod needs_system {
    use super::*;

    #[test]
    fn gstreamer_decodes_track_0_of_two() {
        let cluster = Cluster::start(1, 1);
        let url = cluster.url(0, "live", "a");
        let _publisher = publish_two_video_tracks(&url);
        let pipeline = format!(
            "rtmp2src location={url} ! flvdemux name=d \
             d.video ! queue ! h264parse ! avdec_h264 ! checksumsink sync=false name=sums \
             d.audio ! queue ! aacparse ! avdec_aac ! fakesink sync=false"
        );
        let mut command = peer::program("gst-launch-1.0", "gstreamer1.0-tools");
        command.arg("--quiet").args(pipeline.split_whitespace());
        let mut player = Process::spawn("gst-launch-1.0", &command);
        until("GStreamer has decoded 30 frames", PLAYER, || {
            assert!(player.ended().is_none(), "{}", player.tail());
            player.stdout().lines().count() >= 30
        });
        assert_eq!(player.stderr(), "");
    }
}
