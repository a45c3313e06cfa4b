//! Transport streams whose tables or headers are wrong. The files are FFmpeg's test pictures and tones, changed after muxing.

use model::{Frame, Kind};
use proptest::prelude::*;
use selvage_remux::ts;

use crate::muxer::{Muxer, VIDEO, adts};
use crate::{contents, media, polled, read, seeded};

pub(crate) fn file(name: &str) -> Vec<Frame> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/inputs");
    read(&std::fs::read(format!("{folder}/{name}.m2ts")).unwrap())
}

fn shown(frames: &[Frame]) -> Vec<i64> {
    let shown = |it: &Frame| {
        let content = flv::content(it.kind, &it.payload).unwrap();
        it.time.0.cast_signed() + i64::from(content.composition_ms)
    };
    frames.iter().map(shown).collect()
}

#[test]
fn an_absent_program_a_wrong_type_and_missing_decoding_times_change_no_frame() {
    let plain = file("plain");
    for name in [
        "first-program-absent",
        "aac-listed-as-mpeg-audio",
        "b-frames-without-dts",
    ] {
        let frames = file(name);
        for (kind, count) in [(Kind::Video, 150), (Kind::Audio, 95)] {
            let [got, expected] = [&frames, &plain].map(|it| media(it, kind));
            assert_eq!(got.len(), count, "{name}");
            assert!(contents(&got) == contents(&expected), "{name}");
            assert_eq!(shown(&got), shown(&expected), "{name}");
            assert!(got.is_sorted_by(|a, b| a.time < b.time), "{name}");
        }
    }
}

#[test]
fn the_audio_that_sends_is_the_first_track() {
    for name in ["unused-audio-listed-first", "audio-in-long-packets"] {
        let frames = file(name);
        let audio = media(&frames, Kind::Audio);
        assert_eq!((media(&frames, Kind::Video).len(), audio.len()), (160, 251));
        assert!(audio.iter().all(|it| segment::track_id(it) == 0), "{name}");
    }
}

#[test]
fn a_late_first_key_frame_stands_from_the_beginning_of_the_audio() {
    let frames = file("first-key-frame-after-8s");
    let (video, audio) = (media(&frames, Kind::Video), media(&frames, Kind::Audio));
    assert_eq!((video.len(), audio.len()), (70, 235));
    assert_eq!(video[0].time, audio[0].time);
    assert!(video[1].time.0 > video[0].time.0 + 8_000);
    assert!(frames.is_sorted_by_key(|it| it.time));
}

proptest! {
    #![proptest_config(seeded(300))]

    /// Each audio PID has its type in the PMT, and the picture from which on it sends, if any.
    #[test]
    fn tracks_are_numbered_without_holes_and_lose_no_frame(
        video_type in prop::sample::select(vec![0x1b_u8, 0x24, 0x02]),
        audio in prop::collection::vec(
            (prop::sample::select(vec![0x0f_u8, 0x03, 0x04, 0x11, 0x81]), prop::sample::select(vec![0_u64, 3, 40, 99])),
            1..4,
        ),
        split in 1_usize..2_000,
    ) {
        let pids = (100..).zip(&audio);
        let listed = pids.clone().map(|(pid, it)| (pid, it.0)).chain([(VIDEO, video_type)]);
        let mut muxer = Muxer::new(&listed.collect::<Vec<_>>());
        for picture in 0..60 {
            muxer.picture(40 * picture, picture == 0);
            // Later PIDs send first, which must not change the order of the tracks.
            for (pid, _) in pids.clone().filter(|it| it.1.1 <= picture).collect::<Vec<_>>().iter().rev() {
                muxer.pes(*pid, Some(3_600 * picture), &adts(2, &[*pid as u8; 9]));
            }
        }
        let mut reader = ts::Reader::default();
        muxer.bytes.chunks(split).for_each(|it| reader.push(it));
        reader.finish();
        let frames = polled(&mut reader);
        prop_assert_eq!(media(&frames, Kind::Video).len(), 60);
        let sound = media(&frames, Kind::Audio);
        let early = pids.clone().filter(|it| it.1.1 <= 3).collect::<Vec<_>>();
        let late = pids.filter(|it| it.1.1 == 40).collect::<Vec<_>>();
        let mut tracks = Vec::new();
        for (pid, (_, from)) in early.iter().chain(&late) {
            let own: Vec<_> = sound.iter().filter(|it| it.payload.last() == Some(&(*pid as u8))).collect();
            prop_assert_eq!(own.len() as u64, 60 - from, "PID {}", pid);
            tracks.push(usize::from(segment::track_id(own[0])));
        }
        tracks[early.len()..].sort_unstable();
        prop_assert_eq!(&tracks, &(0..tracks.len()).collect::<Vec<_>>());
    }
}
