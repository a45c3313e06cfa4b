//! The times and tracks of exported files, as FFmpeg and Chromium see them. No server is needed for that.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use bytes::BytesMut;
use flv::file::{Reader, Tag};
use model::RecordMode;
use recording::{Content, Exporter, Format, Importer, Plan, Timeline};
use selvage_cluster_tests::fixture::encoded;
use selvage_cluster_tests::lab::browser::Browser;
use selvage_cluster_tests::lab::peer::{Ffmpeg, program};
use selvage_cluster_tests::lab::{PLAYER, Process, until_some};
use tempfile::TempDir;

const AUDIO: u8 = 8;
const VIDEO: u8 = 9;

/// The formats, and whether the file is planned like that of a long recording.
const LAYOUTS: [(Format, bool); 4] = [
    (Format::Mp4, false),
    (Format::Mp4, true),
    (Format::Flv, false),
    (Format::Flv, true),
];

pub(super) fn case(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("media")
        .join(name)
}

/// A test pattern with B-frames at 10 frames a second, and a tone. `more` overrides H.264 and AAC in mono at 48 kHz.
pub(super) fn clip(seconds: u32, hertz: u32, more: &str) -> PathBuf {
    let name = format!("clip-{seconds}-{hertz}{}", more.replace([' ', ':'], "_"));
    let args = format!(
        "-f lavfi -i testsrc2=size=160x90:rate=10 -f lavfi -i sine=frequency={hertz}:sample_rate=48000 \
         -t {seconds} -c:v libx264 -preset veryfast -g 10 -c:a aac -b:a 32k {more}"
    );
    encoded(&name, &args)
}

fn tags(file: &Path) -> Vec<Tag> {
    let mut bytes = BytesMut::from(&std::fs::read(file).unwrap()[..]);
    let mut reader = Reader::new();
    std::iter::from_fn(|| reader.handle_bytes(&mut bytes).unwrap()).collect()
}

/// One publish of two files, of which the second begins at `at_ms`.
pub(super) fn joined(first: &Path, second: &Path, at_ms: u32) -> Vec<Tag> {
    let later = tags(second).into_iter().map(|tag| Tag {
        time: tag.time + at_ms,
        ..tag
    });
    tags(first).into_iter().chain(later).collect()
}

pub(super) fn write(tags: &[Tag], path: &Path) {
    let mut file = flv::file::Writer::header(true, true).to_vec();
    for tag in tags {
        file.extend(flv::file::Writer::tag(tag.type_id, tag.time, &tag.payload).unwrap());
    }
    std::fs::write(path, file).unwrap();
}

/// The files of a recording with these sessions.
struct Exported {
    paths: Vec<PathBuf>,
    omissions: Option<String>,
    _folder: TempDir,
}

fn export(sessions: &[&[Tag]], (format, is_planned): (Format, bool)) -> Exported {
    let mut stored = Vec::new();
    for (tags, hour) in sessions.iter().zip(0..) {
        let mut importer = Importer::new(1_798_000_000_000 + hour * 3_600_000);
        for tag in *tags {
            stored.extend(importer.push(tag.clone()));
        }
        stored.extend(importer.end());
    }
    stored
        .iter_mut()
        .for_each(|it| it.segment.mode = RecordMode::Append);
    let content = |segment: &recording::Segment| {
        let stored = stored.iter().find(|it| it.segment == *segment).unwrap();
        Content::read(segment, BytesMut::from(&stored.data.concat()[..])).unwrap()
    };
    let timeline = Timeline::new(stored.iter().map(|it| it.segment));
    let (mut exporter, mut plan) = (Exporter::new(format), Plan::new(format));
    for (index, entry) in timeline.entries().iter().enumerate() {
        match is_planned {
            false => exporter.push(entry, &content(&entry.segment)),
            true if plan.needs(timeline.entries(), index) => {
                plan.push(entry, &content(&entry.segment));
            }
            true => plan.skip(entry),
        }
    }
    let export = if is_planned {
        plan.finish()
    } else {
        exporter.finish()
    };
    let folder = tempfile::tempdir().unwrap();
    let paths = export.files.iter().zip(1..).map(|(file, number)| {
        let mut bytes = file.head.to_vec();
        for reel in &file.reels {
            let body = file.body(reel, &content(&reel.entry.segment)).unwrap();
            assert_eq!(body.unforeseen, 0);
            bytes.extend(body.parts.concat());
        }
        let path = folder.path().join(format!("{number}.{format:?}"));
        std::fs::write(&path, bytes).unwrap();
        path
    });
    Exported {
        paths: paths.collect(),
        omissions: export.omissions(),
        _folder: folder,
    }
}

fn ffprobe(file: &Path, entries: &str) -> String {
    let mut probe = program("ffprobe", "ffmpeg");
    probe.args(["-v", "error", "-of", "csv=p=0", "-show_entries", entries]);
    let said = Process::spawn("ffprobe", probe.arg(file)).wait(PLAYER);
    said.well("ffprobe").stdout
}

/// The presentation times of the video packets and the audio packets, in seconds since the earliest one.
fn times(file: &Path) -> [Vec<f64>; 2] {
    let mut times = [Vec::new(), Vec::new()];
    for line in ffprobe(file, "packet=codec_type,pts_time,size").lines() {
        if let [kind, time, size, ..] = line.split(',').collect::<Vec<_>>()[..]
            // Silent frames of AAC, which fill gaps.
            && (kind, size) != ("audio", "6")
            && (kind, size) != ("audio", "9")
        {
            times[usize::from(kind == "audio")].push(time.parse::<f64>().unwrap());
        }
    }
    let first = times.iter().flatten().copied().fold(f64::MAX, f64::min);
    times.map(|times| times.into_iter().map(|time| time - first).collect())
}

/// Checks that FFmpeg sees each frame at its time in the source, in all layouts.
#[track_caller]
fn keeps_times(name: &str, tags: &[Tag]) {
    let source = tempfile::NamedTempFile::new().unwrap();
    write(tags, source.path());
    let expected = times(source.path());
    for layout in LAYOUTS {
        let exported = export(&[tags], layout);
        assert_eq!(
            (exported.paths.len(), &exported.omissions),
            (1, &None),
            "{name}"
        );
        for (seen, expected) in times(&exported.paths[0]).iter().zip(&expected) {
            assert_eq!(seen.len(), expected.len(), "{name}, {layout:?}");
            for (seen, expected) in seen.iter().zip(expected) {
                let is_near = (seen - expected).abs() < 0.025;
                assert!(is_near, "{name}, {layout:?}: {seen} instead of {expected}");
            }
        }
    }
}

/// The checksums of the decoded video frames of all files, and the number of their audio packets.
pub(super) fn decoded(ffmpeg: Ffmpeg, files: &[PathBuf]) -> (Vec<String>, usize) {
    let (mut sums, mut packets) = (Vec::new(), 0);
    for file in files {
        let mut command = ffmpeg.command();
        command
            .args(["-v", "error", "-xerror", "-nostdin", "-i"])
            .arg(file);
        command.args(["-map", "0:v?", "-map", "0:a?", "-noautoscale"]);
        command.args(["-fps_mode", "passthrough", "-enc_time_base:v", "1/1000"]);
        command.args(["-f", "framecrc", "-"]);
        let said = Process::spawn("ffmpeg", &command)
            .wait(PLAYER)
            .well("ffmpeg");
        assert_eq!(said.stderr, "", "{file:?}");
        let has_video = said.stdout.contains("#media_type 0: video");
        let video = said
            .stdout
            .lines()
            .filter(|it| has_video && it.starts_with("0,"));
        sums.extend(video.map(|line| line.split(", ").last().unwrap().to_owned()));
        packets += times(file)[1].len();
    }
    (sums, packets)
}

#[test]
fn each_track_keeps_its_times() {
    for name in [
        "audio-300ms-ahead.flv",
        "audio-starts-300ms-late.flv",
        "video-starts-2s-late.flv",
        "video-pauses-8s.flv",
        "audio-only.flv",
        "mp3-audio.flv",
    ] {
        keeps_times(name, &tags(&case(name)));
    }
}

#[test]
fn errors_of_the_audio_clock_do_not_add_up() {
    let source = tags(&clip(30, 440, ""));
    /// The time of an audio frame, unless it is lost.
    type Fault = fn(u32) -> Option<u32>;
    let faults: [(&str, Fault); 6] = [
        ("none", Some),
        ("slow", |ms| Some(ms - ms / 100)),
        ("fast", |ms| Some(ms + ms / 100)),
        ("jitter", |ms| Some(ms + ms * 7 % 20)),
        ("lost frames", |ms| Some(ms).filter(|ms| ms % 700 < 670)),
        ("pause", |ms| {
            Some(ms).filter(|ms| !(4_000..15_000).contains(ms))
        }),
    ];
    for (name, fault) in faults {
        let tags = source.iter().cloned().filter_map(|tag| match tag.type_id {
            AUDIO => fault(tag.time).map(|time| Tag { time, ..tag }),
            _ => Some(tag),
        });
        keeps_times(name, &tags.collect::<Vec<_>>());
    }
}

#[test]
fn the_last_slide_lasts_as_long_as_the_others() {
    let exported = export(&[&tags(&case("frame-every-4s.flv"))], LAYOUTS[0]);
    assert_eq!(
        ffprobe(&exported.paths[0], "format=duration"),
        "20.000000\n"
    );
}

#[test]
fn every_frame_is_decoded_after_a_change_within_a_publish_or_between_two() {
    let first = clip(3, 440, "");
    for (change, files) in [
        ("-s 320x240 -profile:v baseline", 1),
        ("-ac 2", 1),
        ("-ar 44100", 2),
        ("-c:a libmp3lame -s 320x240", 2),
    ] {
        let second = clip(3, 880, change);
        let expected = decoded(Ffmpeg::Legacy, &[first.clone(), second.clone()]);
        let (a, b, both) = (tags(&first), tags(&second), joined(&first, &second, 3_300));
        for sessions in [&[&a[..], &b[..]][..], &[&both[..]]] {
            for layout in &LAYOUTS[..2] {
                let case = format!("{change}, {} sessions, {layout:?}", sessions.len());
                let exported = export(sessions, *layout);
                assert_eq!(exported.paths.len(), files, "{case}");
                let seen = decoded(Ffmpeg::Legacy, &exported.paths);
                assert!(seen == expected, "{case}: {:?}", (seen.0.len(), seen.1));
            }
        }
    }
}

#[test]
fn video_stays_in_its_file_until_a_key_frame_if_audio_changes_between_two() {
    let (first, second) = (clip(30, 440, ""), clip(30, 880, "-ar 16000"));
    let is_first = |tag: &Tag| tag.type_id == VIDEO || tag.time < 8_500;
    let mut all: Vec<Tag> = tags(&first).into_iter().filter(is_first).collect();
    for tag in tags(&second).into_iter().filter(|tag| tag.type_id == AUDIO) {
        match tag.payload[1] {
            0 => all.push(Tag { time: 8_500, ..tag }),
            _ if tag.time >= 8_500 => all.push(tag),
            _ => {}
        }
    }
    all.sort_by_key(|tag| tag.time);
    let is_audio = |tag: &&Tag| tag.type_id == AUDIO && tag.payload[1] == 1;
    let (video, _) = decoded(Ffmpeg::Legacy, &[first]);
    let expected = (video, all.iter().filter(is_audio).count());
    for layout in &LAYOUTS[..2] {
        let exported = export(&[&all], *layout);
        assert_eq!(exported.paths.len(), 2, "{layout:?}");
        assert!(
            decoded(Ffmpeg::Modern, &exported.paths) == expected,
            "{layout:?}"
        );
    }
}

#[test]
fn tracks_that_mp4_lacks_are_named() {
    for (name, omitted) in [
        ("g711-audio.flv", "audio (G.711"),
        ("two-video-tracks.flv", "video track 1 (H.264)"),
    ] {
        for layout in LAYOUTS {
            let named = export(&[&tags(&case(name))], layout).omissions;
            let is_named = named.as_ref().map(|named| named.starts_with(omitted));
            assert_eq!(
                is_named,
                (layout.0 == Format::Mp4).then_some(true),
                "{named:?}"
            );
        }
    }
}

/// Plays files to their ends. For each it reports the video frames, and the seconds of audio before the tone rises, which it
/// measures by decoding the frames one after the other, as playback does.
const PAGE: &str = r"<body><script>
(async () => {
    const reports = [];
    for (const hex of FILES) {
        const bytes = Uint8Array.from(hex.match(/../g), (byte) => parseInt(byte, 16));
        const video = document.body.appendChild(document.createElement('video'));
        video.src = URL.createObjectURL(new Blob([bytes]));
        video.playbackRate = 2;
        await new Promise((ended, failed) => {
            video.onended = ended;
            video.onerror = () => failed(video.error.message);
            video.play().catch(failed);
        });
        const audio = await new OfflineAudioContext(1, 1, 8000).decodeAudioData(bytes.buffer);
        const samples = audio.getChannelData(0);
        const crossings = (at) => samples.slice(at, at + 160).filter((it, i) => it > 0.01 && samples[at + i - 1] <= 0.01).length;
        let at = 0;
        while (at < samples.length && crossings(at) < 15) at += 80;
        reports.push(`${video.getVideoPlaybackQuality().totalVideoFrames}:${at / 8000}`);
    }
    return reports.join();
})().catch((error) => `failed-${error}`).then((report) => fetch(`/report?${report}`));
</script>";

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn chromium_plays_changes_and_gaps_to_the_end_with_audio_in_time() {
        let (mut files, mut expected) = (String::new(), Vec::new());
        for (codec, change, layout) in [
            ("", "-s 320x240 -profile:v baseline -ac 2", LAYOUTS[0]),
            ("-ac 2", "-s 320x240", LAYOUTS[0]),
            ("", "", LAYOUTS[0]),
            ("-ac 2", "-ac 2", LAYOUTS[0]),
            ("-c:a libmp3lame", "-c:a libmp3lame", LAYOUTS[0]),
            ("", "-s 320x240 -profile:v baseline", LAYOUTS[1]),
        ] {
            let both = joined(&clip(2, 440, codec), &clip(2, 880, change), 3_500);
            let exported = export(&[&both], layout);
            let [path] = &exported.paths[..] else {
                panic!("{change}: {:?}", exported.paths)
            };
            files.push('"');
            for byte in std::fs::read(path).unwrap() {
                write!(files, "{byte:02x}").unwrap();
            }
            files.push_str("\",");
            let [_, audio] = times(path);
            let rises = audio.last().unwrap() - audio[0] - 2.0;
            // Planned files have no silence. `decodeAudioData`, unlike playback, ends at a change of channels.
            let is_measured = !layout.1 && codec.contains("-ac 2") == change.contains("-ac 2");
            expected.push(is_measured.then_some(rises));
        }
        let browser = Browser::open(&PAGE.replace("FILES", &format!("[{files}]")));
        let report = until_some("the page reports", PLAYER * 2, || browser.reports().pop());
        assert!(!report.starts_with("failed"), "{report}");
        for (file, rises) in report.split(',').zip(expected) {
            let (frames, seen) = file.split_once(':').unwrap();
            assert_eq!(frames, "40", "{report}");
            let is_in_time = |rises: f64| (seen.parse::<f64>().unwrap() - rises).abs() < 0.1;
            assert!(rises.is_none_or(is_in_time), "{report}: {rises:?}");
        }
    }
}
