//! What viewers receive when they join a running stream, and the memory that streams need.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg};
use selvage_cluster_tests::lab::players::{Kind, Player};
use selvage_cluster_tests::lab::raw::amf::{self, Amf};
use selvage_cluster_tests::lab::raw::{Message, Raw, kind};
use selvage_cluster_tests::lab::weight::{Audience, Streams};
use selvage_cluster_tests::lab::{Cadence, Cluster, Dev, PLAYER, Process, SOON, Viewer, until};

#[test]
fn ffmpeg_records_a_running_stream_in_every_form() {
    let mut dev = Dev::start(1, 1);
    let url = dev.url(0, "live", "a");
    let _publisher = peer::publish_fast(Fixture::H264, &url);
    joined_in_mid_stream(dev.rtmp(0));
    let folder = tempfile::tempdir().unwrap();
    for ffmpeg in [Ffmpeg::Legacy, Ffmpeg::Modern] {
        for (file, map) in [("out.m3u8", false), ("out.mkv", false), ("out.mp4", true)] {
            let mut command = ffmpeg.command();
            command.args(["-v", "error", "-nostdin", "-y", "-i", &url, "-t", "2"]);
            if map {
                command.args(["-map", "0"]);
            }
            let path = folder.path().join(format!("{ffmpeg:?}-{file}"));
            command.args(["-c", "copy"]).arg(&path);
            let name = format!("{ffmpeg:?} ffmpeg recording {file}");
            Process::spawn(&name, &command).wait(PLAYER).well(&name);
            assert_eq!(tracks(&path.display().to_string()), ["audio", "video"]);
        }
    }
    assert_eq!(tracks(&url), ["audio", "video"]);
}

#[test]
fn a_published_file_has_no_end_for_its_viewers() {
    let mut dev = Dev::start(1, 1);
    let url = dev.url(0, "live", "a");
    let folder = tempfile::tempdir().unwrap();
    let film = folder.path().join("film.flv");
    let mut command = Ffmpeg::Legacy.command();
    command
        .args(["-v", "error", "-nostdin", "-i"])
        .arg(Fixture::H264.path());
    // The fixture lacks the usual properties of a file.
    command
        .args(["-c", "copy", "-flvflags", "add_keyframe_index"])
        .arg(&film);
    Process::spawn("ffmpeg", &command)
        .wait(PLAYER)
        .well("ffmpeg");
    let film = film.display().to_string();
    let _publisher = Process::selvage("selvage publish", ["publish", "--loop", &film, &url]);
    let (mut viewer, _) = play(dev.rtmp(0), "a");
    let properties = next_of(&mut viewer, kind::DATA);
    let values = amf::values(&properties.body).unwrap();
    assert_eq!(values[0].as_text(), Some("onMetaData"));
    assert_eq!(values[1].get("width").and_then(Amf::as_number), Some(320.0));
    for of_a_file in ["duration", "filesize", "keyframes"] {
        assert!(values[1].get(of_a_file).is_none(), "{values:?}");
    }
}

#[test]
fn audio_starts_at_once_without_a_key_frame() {
    let mut studio = Studio::open();
    studio.sound(2_000);
    for edge in [0, 1, 1] {
        let (mut viewer, from) = studio.play(edge);
        let got = studio.until_sound(&mut viewer);
        assert!(got.time >= from, "{} is older than {from}", got.time);
        studio.picture(DELTA);
        studio.picture(CONFIG);
        let config = next_of(&mut viewer, kind::VIDEO);
        assert_eq!(
            config.body[..2],
            CONFIG,
            "a picture came without its key frame"
        );
    }
    let (mut viewer, _) = studio.play(1);
    studio.until_sound(&mut viewer);
    studio.picture(DELTA);
    studio.picture(KEY);
    studio.picture(DELTA);
    assert_eq!(next_of(&mut viewer, kind::VIDEO).body[..2], KEY);
    assert_eq!(next_of(&mut viewer, kind::VIDEO).body[..2], DELTA);
}

#[test]
fn viewers_do_not_join_at_an_old_key_frame() {
    let mut studio = Studio::open();
    studio.picture(KEY);
    studio.sound(3_000);
    // This viewer is close enough to start with a key frame; the others start with audio.
    let (mut early, _) = studio.play(1);
    assert_eq!(next_picture(&mut early).body[..2], KEY);
    studio.sound(14_000);
    for edge in [0, 1] {
        let (mut viewer, from) = studio.play(edge);
        let got = studio.until_sound(&mut viewer);
        assert!(got.time >= from, "{} is older than {from}", got.time);
        studio.picture(KEY);
        let key = next_picture(&mut viewer);
        assert!(key.body[..2] == KEY && key.time >= from, "{key:?}");
        studio.sound(14_000);
    }
}

#[test]
fn a_stream_without_key_frames_is_played_from_the_head() {
    let mut studio = Studio::open();
    studio.picture(KEY);
    let film = |studio: &mut Studio, seconds: u32| {
        for _ in 0..seconds {
            for _ in 0..10 {
                studio.send_sound(100);
                studio.picture(DELTA);
            }
            studio.until_delivered();
        }
    };
    film(&mut studio, 12);
    for edge in [0, 1, 1] {
        let (mut viewer, from) = studio.play(edge);
        studio.until_sound(&mut viewer);
        // An edge waits for a few seconds when it starts to receive the stream.
        film(&mut studio, 6);
        let picture = next_picture(&mut viewer);
        assert!(
            picture.body[..2] == DELTA && picture.time >= from,
            "{picture:?}"
        );
    }
}

#[test]
fn memory_per_stream_follows_its_media() {
    const STREAMS: usize = 60;
    const BITS: u64 = 500_000;
    let cluster = Cluster::start(1, 2);
    let processes = || cluster.edges.iter().chain(&cluster.origins);
    let mut streams = Streams::publish(cluster.edges[0].addr, STREAMS, BITS).unwrap();
    let audience = Audience::watch(cluster.edges[1].addr, STREAMS).unwrap();
    let mut sent = 0;
    let mut go_on = || {
        streams.go_on(1, 4).unwrap();
        sent += STREAMS as u64 * BITS / 8;
        until("the viewers have nearly everything", PLAYER, || {
            audience.received() > sent * 9 / 10
        });
    };
    go_on();
    let before: Vec<u64> = processes().map(|node| node.process.resident()).collect();
    (0..12).for_each(|_| go_on());
    // Eight seconds are kept, of which one was there before.
    let payload = STREAMS as u64 * BITS / 8 * 7;
    for (node, before) in processes().zip(before) {
        // Buffers in use are freed, and returned to the system. The allocator's overhead remains.
        let what = format!("{} has grown by less than twice {payload} bytes", node.id);
        until(&what, SOON, || {
            node.process.resident().saturating_sub(before) < 2 * payload
        });
    }
}

/// The start of a video message.
const CONFIG: [u8; 2] = [0x17, 0];
const KEY: [u8; 2] = [0x17, 1];
const DELTA: [u8; 2] = [0x27, 1];

/// A cluster with a publisher whose clock advances as it sends audio. Video frames are sent on
/// request.
struct Studio {
    raw: Raw,
    stream: u32,
    time: u32,
    /// They show what has arrived at the origin, and at the edges that have viewers.
    witnesses: Vec<Viewer>,
    cluster: Cluster,
}

impl Studio {
    /// Publishes at edge 0. Neither that nor edge 1 has a viewer yet.
    fn open() -> Self {
        let cluster = Cluster::start(1, 3);
        let witnesses = vec![Viewer::play(cluster.edges[2].addr, "live", "a")];
        let mut raw = Raw::connect(cluster.edges[0].addr, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        assert_eq!(raw.publish(stream, "a").unwrap(), "NetStream.Publish.Start");
        // Properties of a file.
        let properties = ["width", "duration"].map(|name| (name.into(), Amf::Number(320.0)));
        let properties = Amf::Object(properties.into());
        let properties = amf::bytes(&[
            Amf::text("@setDataFrame"),
            Amf::text("onMetaData"),
            properties,
        ]);
        raw.send(kind::DATA, stream, 0, &properties).unwrap();
        raw.send(kind::VIDEO, stream, 0, &picture(CONFIG)).unwrap();
        raw.send(kind::AUDIO, stream, 0, b"\xaf\0\x12\x10").unwrap();
        Self {
            raw,
            stream,
            time: 0,
            witnesses,
            cluster,
        }
    }

    fn picture(&mut self, head: [u8; 2]) {
        self.raw
            .send(kind::VIDEO, self.stream, self.time, &picture(head))
            .unwrap();
    }

    /// Sends this many milliseconds of audio, no faster than the cluster delivers it.
    fn sound(&mut self, ms: u32) {
        for _ in 0..ms / 1_000 {
            self.send_sound(1_000);
            self.until_delivered();
        }
    }

    fn send_sound(&mut self, ms: u32) {
        (0..ms / 20).for_each(|_| self.send_frame(20));
    }

    fn send_frame(&mut self, ms: u32) {
        self.raw
            .send(kind::AUDIO, self.stream, self.time, b"\xaf\x01sound")
            .unwrap();
        self.time += ms;
    }

    /// Waits until the witnesses have everything. A new witness needs new audio, which is very
    /// short, so that the wait hardly advances the clock.
    fn until_delivered(&mut self) {
        let time = self.time;
        until("the audio is delivered", SOON, || {
            self.send_frame(1);
            self.witnesses.iter().all(|witness| {
                witness.look(|seen| seen.media.last().is_some_and(|(_, it)| it.time >= time))
            })
        });
    }

    /// Plays the stream at an edge that has received everything sent before. Returns a time one
    /// second before the newest audio.
    fn play(&mut self, edge: usize) -> (Raw, u32) {
        self.until_delivered();
        let edge = self.cluster.edges[edge].addr;
        let (viewer, _) = play(edge, "a");
        self.witnesses.push(Viewer::play(edge, "live", "a"));
        (viewer, self.time.saturating_sub(1_000))
    }

    /// Sends audio until the viewer has some: see [`until_sound`].
    fn until_sound(&mut self, viewer: &mut Raw) -> Message {
        std::thread::scope(|scope| {
            let reading = scope.spawn(|| until_sound(viewer));
            let mut frames = Cadence::every(Duration::from_millis(20));
            while !reading.is_finished() {
                frames.tick();
                self.send_frame(20);
            }
            reading.join().unwrap()
        })
    }
}

fn picture(head: [u8; 2]) -> Vec<u8> {
    [&head[..], b"\0\0\0picture"].concat()
}

fn play(edge: SocketAddr, name: &str) -> (Raw, u32) {
    let mut viewer = Raw::connect(edge, "live").unwrap();
    let stream = viewer.create_stream().unwrap();
    assert_eq!(viewer.play(stream, name).unwrap(), "NetStream.Play.Start");
    (viewer, stream)
}

/// The next message of the stream.
#[track_caller]
fn next(viewer: &mut Raw) -> Message {
    loop {
        let message = viewer.read_media().unwrap();
        let ours = message.kind == kind::DATA
            && amf::values(&message.body)
                .is_some_and(|values| values[0].as_text() == Some("|RtmpSampleAccess"));
        // This one comes from the server.
        if !ours {
            return message;
        }
    }
}

/// The next message of a type.
#[track_caller]
fn next_of(viewer: &mut Raw, kind: u8) -> Message {
    let started = Instant::now();
    loop {
        let message = next(viewer);
        assert!(started.elapsed() < PLAYER, "no message of type {kind}");
        if message.kind == kind {
            return message;
        }
    }
}

/// The next video frame.
#[track_caller]
fn next_picture(viewer: &mut Raw) -> Message {
    loop {
        let message = next_of(viewer, kind::VIDEO);
        if message.body[..2] != CONFIG {
            return message;
        }
    }
}

/// Reads what a viewer gets before the first audio: the current configuration, and properties
/// with time 0, but no video frame.
#[track_caller]
fn until_sound(viewer: &mut Raw) -> Message {
    let properties = next(viewer);
    assert_eq!((properties.kind, properties.time), (kind::DATA, 0));
    let values = amf::values(&properties.body).unwrap();
    assert!(values[1].get("duration").is_none(), "{values:?}");
    let config = next(viewer);
    assert_eq!((config.kind, &config.body[..2]), (kind::VIDEO, &CONFIG[..]));
    let config = next(viewer);
    assert_eq!((config.kind, config.body[1]), (kind::AUDIO, 0));
    let sound = next(viewer);
    assert_eq!((sound.kind, sound.body[1]), (kind::AUDIO, 1));
    sound
}

/// Waits until a viewer joins with a clock other than 0.
#[track_caller]
fn joined_in_mid_stream(edge: SocketAddr) {
    until("somebody can join in mid-stream", PLAYER, || {
        let (mut viewer, _) = play(edge, "a");
        let properties = next(&mut viewer);
        assert_eq!((properties.kind, properties.time), (kind::DATA, 0));
        next_picture(&mut viewer).time > 1_000
    });
}

/// The kinds of tracks, from ffprobe.
#[track_caller]
fn tracks(url: &str) -> Vec<String> {
    let mut command = peer::program("ffprobe", "ffmpeg");
    command.args(["-v", "error", "-show_entries", "stream=codec_type"]);
    command.args(["-of", "csv=p=0", url]);
    let name = format!("ffprobe {url}");
    let finished = Process::spawn(&name, &command).wait(PLAYER).well(&name);
    let mut tracks: Vec<String> = finished
        .stdout
        .split_whitespace()
        .map(str::to_owned)
        .collect();
    tracks.sort();
    if Path::new(url).extension().is_some_and(|end| end == "m3u8") {
        // ffprobe lists them again for their program.
        tracks.dedup();
    }
    tracks
}

mod needs_system {
    use super::*;

    #[test]
    fn players_show_a_running_stream_soon() {
        let mut dev = Dev::start(1, 1);
        let url = dev.url(0, "live", "a");
        let _publisher = peer::publish(Fixture::H264, &url);
        joined_in_mid_stream(dev.rtmp(0));
        for player in [
            Kind::Ffplay,
            Kind::Mpv,
            Kind::Vlc,
            Kind::GStreamer,
            Kind::GStreamer2,
        ] {
            Player::play(player, &url).until_shown(50, PLAYER);
        }
    }
}
