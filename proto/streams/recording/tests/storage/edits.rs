//! Edit lists and sample descriptions, in MP4 files that are built here. Each frame is its own number.

use bytes::BytesMut;
use model::{Class, Frame, Kind};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_recording::Content;
use selvage_recording::vod::{Unplayable, mp4};

fn boxed(name: &[u8; 4], parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let len = u32::try_from(content.len() + 8).unwrap();
    [&len.to_be_bytes(), &name[..], &content].concat()
}

fn numbers(all: impl IntoIterator<Item = i32>) -> Vec<u8> {
    all.into_iter().flat_map(i32::to_be_bytes).collect()
}

fn table<const N: usize>(name: &[u8; 4], rows: impl IntoIterator<Item = [i32; N]>) -> Vec<u8> {
    let rows: Vec<_> = rows.into_iter().collect();
    let head = numbers([0, i32::try_from(rows.len()).unwrap()]);
    boxed(name, &[&head, &numbers(rows.into_iter().flatten())])
}

const FRAMES: i32 = 100;
/// Milliseconds of a frame, which are the units of track and movie.
const STEP: i32 = 40;
/// When the frames of a group are shown, in the order of decoding: I P B B P B B P B B.
const ORDER: [i32; 10] = [0, 3, 1, 2, 6, 4, 5, 9, 7, 8];
/// The frames are beyond 4 GiB.
const OFFSET: u64 = 5 << 32;

/// A file with one track. Video has a key frame every 400 ms.
#[derive(Clone, Debug)]
struct File {
    kind: Kind,
    /// Length and beginning of each edit.
    edits: Vec<[i32; 2]>,
    /// Milliseconds from decoding the first video frame to showing it.
    delay: i32,
    /// The description of each group of ten frames.
    descriptions: [i32; 10],
}

fn video(edits: &[[i32; 2]]) -> File {
    File {
        kind: Kind::Video,
        edits: edits.to_vec(),
        delay: STEP,
        descriptions: [1; 10],
    }
}

/// The position of a video frame in the order of showing.
fn rank(number: i32) -> i32 {
    number / 10 * 10 + ORDER[usize::try_from(number % 10).unwrap()]
}

impl File {
    fn index(&self) -> Vec<u8> {
        let avc = |record: &[u8]| boxed(b"avc1", &[&[0; 78], &boxed(b"avcC", &[record])]);
        let hevc = boxed(b"hvc1", &[&[0; 78], &boxed(b"hvcC", &[b"three"])]);
        let (handler, descriptions, video) = if self.kind == Kind::Video {
            let offsets = (0..FRAMES).map(|it| [1, (rank(it) - it) * STEP + self.delay]);
            let keys = table(b"stss", (0..10).map(|group| [group * 10 + 1]));
            let all = [avc(b"one"), avc(b"two"), hevc, boxed(b"mp4v", &[])];
            (
                b"vide",
                all.concat(),
                [table(b"ctts", offsets), keys].concat(),
            )
        } else {
            (b"soun", boxed(b".mp3", &[]), Vec::new())
        };
        let chunks = self.descriptions.iter().zip(1..);
        let tables = [
            boxed(b"stsd", &[&[0; 8], &descriptions]),
            table(b"stts", [[FRAMES, STEP]]),
            table(
                b"stsc",
                chunks.map(|(description, chunk)| [chunk, 10, *description]),
            ),
            boxed(b"stsz", &[&numbers([0, 1, FRAMES])]),
            table(b"co64", (0..10).map(|chunk| [5, chunk * 10])),
            video,
        ];
        let header = numbers([1, 0, 0, 1_000]);
        let media = [
            boxed(b"mdhd", &[&header]),
            boxed(b"hdlr", &[&[0; 8], handler]),
            boxed(b"minf", &[&boxed(b"stbl", &[&tables.concat()])]),
        ];
        let edits = self
            .edits
            .iter()
            .map(|[length, from]| [*length, *from, 1 << 16]);
        let track = [
            boxed(b"tkhd", &[&header]),
            boxed(b"edts", &[&table(b"elst", edits)]),
            boxed(b"mdia", &[&media.concat()]),
        ];
        [
            boxed(b"mvhd", &[&header]),
            boxed(b"trak", &[&track.concat()]),
        ]
        .concat()
    }

    fn contents(&self) -> Result<Vec<Content>, Unplayable> {
        let vod = mp4::Reader::new(&self.index(), 2 * OFFSET)?.finish(1_798_081_300_000)?;
        let read = |at: u64, len| Ok(BytesMut::from(&(at - OFFSET).to_le_bytes()[..len]));
        let contents = vod.segments().map(|segment| {
            let data = vod.file(&segment, read).unwrap().unwrap().concat();
            Content::read(&segment, BytesMut::from(&data[..])).unwrap()
        });
        Ok(contents.collect())
    }

    /// The number of each frame, and when it is decoded and shown.
    fn sent(&self) -> Result<Vec<(i32, i32, i32)>, Unplayable> {
        let contents = self.contents()?;
        let frames = contents.iter().flat_map(|it| &it.frames);
        let sent = frames.map(|item| {
            let Frame {
                kind,
                time,
                payload,
                ..
            } = &item.frame;
            let content = flv::content(*kind, payload).unwrap();
            let time = i32::try_from(time.0).unwrap();
            (content.data[0].into(), time, time + content.composition_ms)
        });
        Ok(sent.collect())
    }

    /// The ranks of the video frames, and their times after the first one, in the order of showing.
    fn shown(&self) -> Vec<(i32, i32)> {
        let mut sent = self.sent().unwrap();
        sent.sort_by_key(|(_, _, shown)| *shown);
        sent.iter()
            .map(|(it, _, shown)| (rank(*it), shown - sent[0].2))
            .collect()
    }
}

fn at_pace(ranks: std::ops::Range<i32>, from_ms: i32) -> Vec<(i32, i32)> {
    let first = ranks.start;
    ranks
        .map(|rank| (rank, from_ms + (rank - first) * STEP))
        .collect()
}

#[test]
fn the_delay_of_b_frames_changes_nothing_that_is_shown() {
    let negative = File {
        delay: 0,
        ..video(&[[4_000, 0]])
    };
    for file in [
        video(&[]),
        video(&[[4_000, STEP]]),
        video(&[[0, STEP]]),
        negative,
    ] {
        assert_eq!(file.shown(), at_pace(0..100, 0), "{file:?}");
        assert!(
            file.sent()
                .unwrap()
                .iter()
                .all(|(_, time, shown)| time <= shown)
        );
    }
}

#[test]
fn frames_that_are_shown_before_their_key_frame_are_kept() {
    // I B B, as camcorders begin a group: the first three offsets are changed.
    let mut index = video(&[]).index();
    let at = index.windows(4).position(|it| it == b"ctts").unwrap() + 12;
    index[at..at + 24].copy_from_slice(&numbers([1, 3 * STEP, 1, 0, 1, 0]));
    let vod = mp4::Reader::new(&index, 2 * OFFSET)
        .unwrap()
        .finish(1)
        .unwrap();
    assert_eq!(vod.segments().last().unwrap().next, 100);
}

#[test]
fn frames_before_a_trimmed_start_take_a_millisecond_each() {
    let hurried = (10..17).map(|rank| (rank, rank - 10)).collect();
    let expected = [hurried, at_pace(17..30, 7)].concat();
    assert_eq!(video(&[[13 * STEP, 18 * STEP]]).shown(), expected);
}

#[test]
fn a_trimmed_end_keeps_the_frames_that_others_refer_to() {
    assert_eq!(video(&[[14 * STEP, STEP]]).shown(), at_pace(0..14, 0));
    let expected = [at_pace(0..15, 0), at_pace(16..17, 16 * STEP)].concat();
    assert_eq!(video(&[[15 * STEP, STEP]]).shown(), expected);
}

#[test]
fn parts_are_cut_out_and_pauses_are_kept() {
    let file = video(&[[560, STEP], [400, 2_040], [300, -1], [400, 2_440]]);
    let expected = [
        at_pace(0..14, 0),
        at_pace(50..60, 560),
        at_pace(60..70, 1_260),
    ];
    assert_eq!(file.shown(), expected.concat());
}

#[test]
fn audio_keeps_its_priming_and_one_frame_before_a_trimmed_start() {
    for (edit, expected) in [([3_920, 80], 0..100), ([400, 1_000], 24..35)] {
        let file = File {
            kind: Kind::Audio,
            ..video(&[edit])
        };
        let sent = file.sent().unwrap();
        let sent: Vec<_> = sent
            .iter()
            .map(|(number, time, _)| (*number, *time))
            .collect();
        assert_eq!(sent, at_pace(expected, 0));
    }
}

#[test]
fn what_cannot_be_honoured_is_refused_with_the_reason() {
    let mut unknown = video(&[]);
    unknown.descriptions[5] = 4;
    for (file, why) in [
        (video(&[[400, STEP], [400, 2_200]]), "between key frames"),
        (video(&[[600, STEP], [400, 2_040]]), "between key frames"),
        (video(&[[400, 2_040], [400, STEP]]), "changes their order"),
        (video(&[[400, STEP], [400, STEP]]), "repeats parts"),
        (unknown, "mp4v"),
    ] {
        let said = file.sent().unwrap_err().to_string();
        assert!(said.contains(why), "{file:?}: {said}");
    }
    let compressed = mp4::Reader::new(&boxed(b"cmov", &[]), 100).unwrap_err();
    assert!(compressed.to_string().contains("compressed"));
}

#[test]
fn each_frame_has_the_configuration_of_its_sample_description() {
    let descriptions = [2, 2, 1, 3, 3, 1, 2, 2, 2, 1];
    let mut keys = Vec::new();
    for content in (File {
        descriptions,
        ..video(&[])
    })
    .contents()
    .unwrap()
    {
        for (index, item) in content.frames.iter().enumerate() {
            if item.frame.class == Class::Key {
                let mut configs = content.in_force_at(index).into_iter();
                let config = configs.find(|it| it.kind == Kind::Video).unwrap();
                assert_eq!(config.codec, item.frame.codec);
                keys.push(flv::content(Kind::Video, &config.payload).unwrap().data);
            }
        }
    }
    let record = |number| ["one", "two", "three"][usize::try_from(number - 1).unwrap()];
    assert_eq!(keys, descriptions.map(record));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(32), ..ProptestConfig::default() })]

    /// Whatever is not refused shows each frame of each edit at its time, and can be decoded.
    #[test]
    fn edits_are_honoured_or_refused(
        cuts in prop::collection::btree_set(prop_oneof![(0..=10).prop_map(|it| it * 10), 0..=FRAMES], 2..7),
        delay in prop::sample::select(vec![0, STEP, 2 * STEP]),
    ) {
        let cuts: Vec<i32> = cuts.into_iter().collect();
        let parts: Vec<_> = cuts.as_chunks().0.iter().map(|&[start, end]| start..end).collect();
        let edits = parts.iter().map(|it| [(it.end - it.start) * STEP, it.start * STEP + delay]);
        let file = File { delay, ..video(&edits.collect::<Vec<_>>()) };
        let Ok(sent) = file.sent() else {
            prop_assert!(parts.len() > 1 && cuts.iter().any(|it| it % 10 != 0));
            return Ok(());
        };
        prop_assert!(sent.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1), "{sent:?}");
        for (number, time, shown) in &sent {
            prop_assert!(time <= shown, "{sent:?}");
            prop_assert!(number % 10 == 0 || sent.iter().any(|it| it.0 == number - 1), "{sent:?}");
        }
        let shown = file.shown();
        let time = |rank| shown.iter().find(|it| it.0 == rank).map(|it| it.1);
        let begin = time(cuts[0]).unwrap();
        prop_assert!(begin < 10);
        for (rank, count) in parts.into_iter().flatten().zip(0..) {
            prop_assert_eq!(time(rank), Some(begin + count * STEP));
        }
    }

    #[test]
    fn a_damaged_index_keeps_the_invariants(
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
    ) {
        let mut file = video(&[[560, 80], [400, 2_040]]);
        file.descriptions[5] = 3;
        let mut index = file.index();
        for (at, byte) in damage {
            *at.get_mut(&mut index) = byte;
        }
        selvage_recording::fuzzing::read_as_mp4_index(&index);
    }
}
