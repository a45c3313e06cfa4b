//! HLS of streams that are not as they should be, and players that we did not write.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::judge::playlist::Watch;
use selvage_cluster_tests::lab::peer::{Ffmpeg, program, publish};
use selvage_cluster_tests::lab::players::{Kind, Player};
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, http, pace, until, until_some};

#[test]
fn vlc_mpv_and_gstreamer_play_hls() {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let _publisher = publish(Fixture::H264, &format!("rtmp://{edge}/live/a"));
    let url = format!("http://{edge}/live/a/index.m3u8");
    until("there is a playlist", PLAYER, || {
        http::get(edge, "/live/a/live.m3u8").is_ok_and(|(code, _)| code == 200)
    });
    let mut gstreamer = program("gst-launch-1.0", "gstreamer1.0-tools");
    gstreamer.args([
        "-v",
        "--no-fault",
        "playbin",
        "audio-sink=fakesink sync=true",
    ]);
    gstreamer.arg(format!("uri={url}"));
    gstreamer.arg("video-sink=fpsdisplaysink video-sink=fakevideosink text-overlay=false");
    let mut gstreamer = Process::spawn("GStreamer", &gstreamer);
    for kind in [Kind::Mpv, Kind::Vlc] {
        Player::play(kind, &url).until_shown(200, PLAYER);
    }
    until("GStreamer shows pictures", PLAYER, || {
        let said = gstreamer.stdout();
        let shown = said
            .rsplit("rendered: ")
            .next()
            .and_then(|it| it.split(',').next());
        shown.and_then(|shown| shown.parse().ok()).unwrap_or(0) >= 200
    });
    assert_eq!(gstreamer.ended(), None);
}

/// The messages of an FLV file: type, time, body.
fn messages(fixture: Fixture) -> Vec<(u8, u32, Vec<u8>)> {
    let file = std::fs::read(fixture.path()).unwrap();
    let (mut rest, mut found) = (&file[13..], Vec::new());
    while let Some((head, behind)) = rest.split_first_chunk::<11>() {
        let [kind, a, b, c, d, e, f, high, ..] = *head;
        let len = u32::from_be_bytes([0, a, b, c]) as usize;
        let time = u32::from_be_bytes([high, d, e, f]);
        found.push((kind, time, behind[..len].to_vec()));
        rest = &behind[len + 4..];
    }
    found
}

/// Publishes films one after the other, each from its own time on and for so many milliseconds, and the last one until
/// `is_over`.
fn publish_films(edge: SocketAddr, films: &[(Fixture, u32, u32)], is_over: &AtomicBool) {
    let mut raw = Raw::connect(edge, "live").unwrap();
    let stream = raw.create_stream().unwrap();
    assert_eq!(raw.publish(stream, "a").unwrap(), "NetStream.Publish.Start");
    raw.set_chunk_size(60_000).unwrap();
    let began = Instant::now();
    let mut before = 0;
    for (number, (fixture, from, length)) in films.iter().enumerate() {
        let (messages, is_last) = (messages(*fixture), number + 1 == films.len());
        // Ten seconds, again and again.
        for round in 0.. {
            for (kind, time, body) in &messages {
                let time = round * 10_000 + time;
                if time >= *length && !is_last {
                    break;
                }
                if is_over.load(Ordering::Relaxed) {
                    return;
                }
                if round > 0 && time % 10_000 == 0 && (body.len() < 60 || *kind == kind::DATA) {
                    // Configurations and properties come once.
                    continue;
                }
                let due = began + Duration::from_millis(u64::from(before + time));
                pace(due.saturating_duration_since(Instant::now()));
                raw.send(*kind, stream, from.wrapping_add(time), body)
                    .unwrap();
            }
            if (round + 1) * 10_000 >= *length && !is_last {
                break;
            }
        }
        before += length;
    }
}

/// Every segment that a player gets, checked by FFmpeg on its own.
struct Segments {
    edge: SocketAddr,
    watch: Watch,
    seen: BTreeSet<String>,
    /// Of each segment: its codecs, and how many pictures and sounds it has.
    found: Vec<(Vec<String>, usize)>,
    discontinuities: usize,
}

impl Segments {
    fn of(edge: SocketAddr) -> Self {
        Self {
            edge,
            watch: Watch::default(),
            seen: BTreeSet::new(),
            found: Vec::new(),
            discontinuities: 0,
        }
    }

    /// Loads the segments that are new.
    fn look(&mut self) {
        let (code, list) = http::get(self.edge, "/live/a/live.m3u8").unwrap();
        if code != 200 {
            return;
        }
        self.watch.see(&list, Instant::now());
        let (mut init, mut is_new) = (String::new(), false);
        for line in list.lines() {
            if let Some(map) = line.strip_prefix("#EXT-X-MAP:URI=") {
                map.trim_matches('"').clone_into(&mut init);
            }
            is_new |= line == "#EXT-X-DISCONTINUITY";
            if line.starts_with('#') {
                continue;
            }
            if self.seen.insert(line.to_owned()) {
                self.discontinuities += usize::from(is_new);
                let load = |name| http::get_bytes(self.edge, &format!("/live/a/{name}")).unwrap();
                self.check(line, &[load(init.as_str()), load(line)].concat());
            }
            is_new = false;
        }
    }

    fn check(&mut self, name: &str, bytes: &[u8]) {
        let file = tempfile::Builder::new().suffix(".mp4").tempfile().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let run = |mut command: Command, args: &[&str]| {
            command.args(["-v", "warning"]).args(args).arg(file.path());
            if args.contains(&"-nostdin") {
                command.args(["-f", "null", "-"]);
            }
            let done = Process::spawn(name, &command).wait(PLAYER).well(name);
            assert_eq!(done.stderr, "", "{name}");
            done.stdout
        };
        run(Ffmpeg::Modern.command(), &["-nostdin", "-xerror", "-i"]);
        let shown = [
            "-show_entries",
            "stream=codec_name,nb_read_packets",
            "-count_packets",
        ];
        let args = [&shown[..], &["-of", "csv=p=0"]].concat();
        let said = run(program("ffprobe", "ffmpeg"), &args);
        let tracks = said.lines().filter_map(|line| line.split_once(','));
        let (codecs, counts): (Vec<String>, Vec<usize>) = tracks
            .map(|(codec, count)| (codec.to_owned(), count.parse::<usize>().unwrap()))
            .unzip();
        self.found.push((codecs, counts.iter().sum()));
    }

    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        until(what, PLAYER, || {
            self.look();
            pace(Duration::from_millis(500));
            holds(self)
        });
        assert!(
            self.watch.broken().is_empty(),
            "{}",
            self.watch.broken().join("\n")
        );
    }
}

/// Publishes films, and checks their segments until the condition holds.
fn check(films: &[(Fixture, u32, u32)], what: &str, holds: impl Fn(&Segments) -> bool) -> Segments {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let mut segments = Segments::of(edge);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let publisher = scope.spawn(|| publish_films(edge, films, &is_over));
        let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            segments.until(what, holds);
        }));
        is_over.store(true, Ordering::Relaxed);
        publisher.join().unwrap();
        checked.unwrap_or_else(|why| std::panic::resume_unwind(why));
    });
    segments
}

#[test]
fn a_stream_goes_on_when_its_clock_leaves_32_bits() {
    // RTMP has 32 bits, which are 50 days. This stream has run for that long, less ten seconds.
    let films = [(Fixture::H264, u32::MAX - 10_000, 0)];
    let found = check(&films, "ten segments are checked", |it| {
        it.found.len() >= 10
    });
    assert_eq!(found.discontinuities, 0);
    for (codecs, frames) in &found.found {
        assert_eq!(codecs, &["h264", "aac"]);
        // 50 pictures, and two seconds of sound.
        assert!((140..148).contains(frames), "{:?}", found.found);
    }
}

#[test]
fn a_stream_of_two_days_has_whole_segments() {
    let films = [(Fixture::AudioOnly, 48 * 3_600_000, 0)];
    let found = check(&films, "five segments are checked", |it| {
        it.found.len() >= 5
    });
    assert!(found.found.iter().all(|(codecs, _)| codecs == &["aac"]));
}

#[test]
fn codecs_and_clocks_may_change_in_the_middle() {
    let films = [
        (Fixture::H264, 0, 7_000),
        (Fixture::Hevc, 7_000, 7_000),
        // Forward by a minute, and back.
        (Fixture::H264, 74_000, 7_000),
        (Fixture::H264, 20_000, 7_000),
        (Fixture::VideoOnly, 27_000, 0),
    ];
    let found = check(&films, "all films were seen", |it| {
        it.found
            .iter()
            .any(|(codecs, _)| codecs == &["hevc", "aac"])
            && it.discontinuities >= 3
            && it.found.len() >= 16
    });
    let kinds: BTreeSet<_> = found
        .found
        .iter()
        .map(|(codecs, _)| codecs.clone())
        .collect();
    assert!(
        kinds.contains(&vec!["h264".to_owned(), "aac".to_owned()]),
        "{kinds:?}"
    );
}

#[test]
fn key_frames_at_changes_of_the_picture_change_no_target_duration() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    // The picture changes every 2.7 s, and x264 makes a key frame there, and at least every two seconds.
    let mut command = program("ffmpeg", "ffmpeg");
    command.args(["-v", "error", "-nostdin", "-re", "-f", "lavfi", "-i"]);
    command.arg("color=red:s=320x180:r=25[a];testsrc2=s=320x180:r=25[b];[a][b]overlay=enable='lt(mod(t,5.4),2.7)'");
    command.args("-c:v libx264 -preset veryfast -pix_fmt yuv420p -g 50 -f flv".split(' '));
    command.arg(format!("rtmp://{edge}/live/a"));
    command.current_dir(folder.path());
    let _publisher = Process::spawn("ffmpeg with changes of the picture", &command);
    let mut segments = Segments::of(edge);
    segments.until("fifteen segments are checked", |it| it.found.len() >= 15);
    let list = until_some("there is a playlist", PLAYER, || {
        Some(http::get(edge, "/live/a/live.m3u8").ok()?.1)
    });
    assert!(list.contains("#EXT-X-TARGETDURATION:2\n"), "{list}");
}
