//! The silence and the configurations that the destination of a push gets.

use std::ops::Range;

use model::{Class, Frame, Kind, MediaTime};
use selvage_jobs::push::Feed;

const METADATA: &[u8] =
    b"\x02\0\x0aonMetaData\x08\0\0\0\x01\0\x05width\0\x40\x60\0\0\0\0\0\0\0\0\x09";
const VIDEO_CONFIG: &[u8] = b"\x17\0\0\0\0\x01";
/// AAC-LC at 32 kHz, whose frames last 32 ms.
const MONO: &[u8] = b"\xaf\0\x12\x88";
const SURROUND: &[u8] = b"\xaf\0\x12\xb0";
const REAL: &[u8] = b"\xaf\x01real";

/// A frame, and when it arrives.
type Sent = (u64, Frame);

fn sent(kind: Kind, time: u64, payload: &'static [u8]) -> Sent {
    let frame = flv::frame(kind, MediaTime(time), payload.into());
    (time, frame.unwrap().unwrap())
}

fn video(times: Range<u64>) -> Vec<Sent> {
    let config = sent(Kind::Video, times.start, VIDEO_CONFIG);
    let frames = times.step_by(40).map(|time| match time % 2_000 {
        0 => sent(Kind::Video, time, b"\x17\x01\0\0\0key"),
        _ => sent(Kind::Video, time, b"\x27\x01\0\0\0delta"),
    });
    [config].into_iter().chain(frames).collect()
}

fn audio(times: Range<u64>) -> Vec<Sent> {
    let frames = times.step_by(32).map(|time| sent(Kind::Audio, time, REAL));
    frames.collect()
}

fn push(feed: &mut Feed, tracks: &[Vec<Sent>]) -> Vec<Frame> {
    let mut all = tracks.concat();
    all.sort_by_key(|(arrival, frame)| (*arrival, frame.class != Class::Config));
    let mut passed = Vec::new();
    for (arrival, frame) in all {
        feed.push(&frame, frame.time, arrival);
        passed.extend(std::iter::from_fn(|| feed.poll()));
    }
    passed
}

/// Checks that audio has neither holes nor overlaps from 0 to nearly `end`. Returns how many frames are the stream's own.
#[track_caller]
fn real_frames(passed: &[Frame], end: u64) -> usize {
    let audio: Vec<_> = passed
        .iter()
        .filter(|it| it.class == Class::Audio)
        .collect();
    let times: Vec<_> = audio.iter().map(|it| it.time.0).collect();
    let is_steady = |it: &[u64]| (it[0] + 21..it[0] + 64).contains(&it[1]);
    assert!(times.windows(2).all(is_steady), "{times:?}");
    assert!(
        times[0] == 0 && times[times.len() - 1] + 250 > end,
        "{times:?}"
    );
    audio.iter().filter(|it| it.payload == REAL).count()
}

fn audio_configs(passed: &[Frame]) -> Vec<&[u8]> {
    let is_meant = |it: &&Frame| (it.kind, it.class) == (Kind::Audio, Class::Config);
    let configs = passed.iter().filter(is_meant);
    configs.map(|it| &it.payload[..]).collect()
}

#[test]
fn video_alone_gets_announced_silence_without_drift_unless_the_rule_wants_none() {
    let tracks = [vec![sent(Kind::Data, 0, METADATA)], video(0..600_000)];
    let passed = push(&mut Feed::new(true), &tracks);
    let metadata = amf::amf0::read_all(&passed[0].payload).unwrap();
    let field = |name| metadata[1].get(name).and_then(amf::Value::as_f64);
    assert_eq!(
        [field("width"), field("audiocodecid")],
        [Some(128.0), Some(10.0)]
    );
    assert_eq!(audio_configs(&passed[..3]), [b"\xaf\0\x11\x90"]);
    assert_eq!(real_frames(&passed, 600_000), 0);
    let frames = passed.iter().filter(|it| it.class == Class::Audio);
    assert_eq!(frames.count(), 599_960 * 48 / 1_024);

    let unchanged: Vec<_> = tracks.concat().into_iter().map(|(_, it)| it).collect();
    assert_eq!(push(&mut Feed::new(false), &tracks), unchanged);
}

#[test]
fn audio_that_starts_late_pauses_or_leaves_with_its_publisher_loses_no_frame() {
    for (config, announced_at, configs) in [(MONO, 0, 1), (SURROUND, 0, 1), (MONO, 3_000, 2)] {
        let own = [audio(3_000..5_000), audio(9_000..10_000)].concat();
        let config = vec![sent(Kind::Audio, announced_at, config)];
        let tracks = [config, video(0..10_000), video(14_000..18_000), own.clone()];
        let passed = push(&mut Feed::new(true), &tracks);
        assert_eq!(real_frames(&passed, 18_000), own.len());
        assert_eq!(audio_configs(&passed).len(), configs);
    }
}

#[test]
fn tracks_that_come_in_runs_get_no_silence() {
    let in_runs = |track: Vec<Sent>, later: u64| -> Vec<Sent> {
        let delayed = |(time, frame): Sent| (time / 2_000 * 2_000 + later, frame);
        track.into_iter().map(delayed).collect()
    };
    for later in [0, 2] {
        let own = in_runs(audio(0..9_600), later);
        let config = vec![sent(Kind::Audio, 0, MONO)];
        let passed = push(
            &mut Feed::new(true),
            &[config, in_runs(video(0..9_600), 1), own],
        );
        assert_eq!(
            passed.iter().filter(|it| it.class == Class::Audio).count(),
            300
        );
        assert_eq!(real_frames(&passed, 9_600), 300);
    }
}

#[test]
fn audio_that_always_lags_displaces_the_silence() {
    let lagging = audio(0..9_600)
        .into_iter()
        .map(|(time, it)| (time + 3_000, it));
    let config = vec![sent(Kind::Audio, 0, MONO)];
    let passed = push(
        &mut Feed::new(true),
        &[config, video(0..9_600), lagging.collect()],
    );
    assert!(real_frames(&passed, 9_600) >= 6_600 / 32);
}

#[test]
fn another_connection_begins_with_the_configurations_and_a_key_frame() {
    let mut feed = Feed::new(true);
    push(&mut feed, &[video(0..1_000)]);
    feed.restart();
    let passed = push(&mut feed, &[video(1_000..3_000).split_off(1)]);
    assert_eq!(passed[0].payload, VIDEO_CONFIG);
    assert_eq!(audio_configs(&passed[..2]).len(), 1);
    let first = passed[2..]
        .iter()
        .find(|it| it.kind == Kind::Video)
        .unwrap();
    assert_eq!((first.class, first.time.0), (Class::Key, 2_000));
}

#[test]
fn absent_or_late_audio_is_declared_before_the_first_picture_of_mpeg_ts() {
    let late = [vec![sent(Kind::Audio, 300, MONO)], audio(300..2_000)].concat();
    for (audio, config) in [(Vec::new(), &b"\xaf\0\x11\x90"[..]), (late, MONO)] {
        let passed = push(
            &mut Feed::new(true).with_audio_first(),
            &[video(0..2_000), audio],
        );
        let first: Vec<_> = passed.iter().take(2).map(|it| &it.payload[..]).collect();
        assert_eq!(first, [VIDEO_CONFIG, config]);
        assert_eq!(
            passed.iter().filter(|it| it.kind == Kind::Video).count(),
            51
        );
    }
}

#[test]
fn audio_in_long_packets_is_not_replaced_by_silence() {
    for (length, late) in [(1_536, 0), (1_536, 300), (1_024, 700)] {
        let mut sound = audio(0..60_000);
        for (arrival, _) in &mut sound {
            *arrival = (*arrival / length + 1) * length + late;
        }
        let metadata = remux::metadata(None, Some(model::FourCc(*b"mp4a")), MediaTime(0));
        let tracks = [vec![(0, metadata)], video(0..60_000), sound];
        let passed = push(&mut Feed::new(true), &tracks);
        assert_eq!(real_frames(&passed, 60_000), 1_875, "{length} {late}");
    }
}
