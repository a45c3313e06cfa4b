//! One publish continues the times of the one before.

use bytes::Bytes;
use model::{Class, Epoch, Frame, Kind, MediaTime};
use selvage_segment::timeline::Reader;
use selvage_segment::{Cut, Cutter, Ending};

use crate::packing::publish;

/// The frames of a publish that begins at the time `start`. `change` may alter or drop each one.
fn frames(start: u64, change: impl Fn(Frame) -> Option<Frame>) -> Vec<Frame> {
    let sent = publish(&mut Cutter::default(), 1, 170, 50)
        .into_iter()
        .map(|(_, frame)| frame);
    let own = sent.filter(|frame| frame.class != Class::Cut);
    own.filter_map(|frame| {
        change(Frame {
            time: MediaTime(frame.time.0 + start),
            ..frame
        })
    })
    .collect()
}

/// Returns the discontinuity numbers of the cuts, and the times of the video frames.
fn follow(ending: &mut Ending, epoch: u64, frames: Vec<Frame>) -> (Vec<u64>, Vec<u64>) {
    // The next origin knows the stream only from a subscriber.
    let mut origin = Ending::new();
    origin.merge(&ending.payload());
    let (mut cutter, mut reader) = (Cutter::default(), Reader::default());
    cutter.begin(Epoch(epoch), Cut::read(&origin.payload()));
    let (mut discontinuities, mut times) = (Vec::new(), Vec::new());
    for frame in frames {
        for frame in cutter
            .note(&frame, 1_766_000_000_000 + epoch * 60_000)
            .into_iter()
            .chain([frame])
        {
            ending.note(Epoch(epoch), &frame, frame.time);
            let time = reader.place(&frame);
            discontinuities.extend(Cut::read(&frame.payload).map(|cut| cut.discontinuity));
            times.extend(matches!(frame.class, Class::Key | Class::Delta).then_some(time.0));
        }
    }
    discontinuities.dedup();
    (discontinuities, times)
}

#[test]
fn times_go_on_and_only_another_format_is_a_discontinuity() {
    let is_audio_config = |it: &Frame| (it.kind, it.class) == (Kind::Audio, Class::Config);
    let mono = |it: Frame| {
        Some(if is_audio_config(&it) {
            Frame {
                payload: Bytes::from_static(b"\xaf\x00\x12\x08"),
                ..it
            }
        } else {
            it
        })
    };
    let other_level = |mut it: Frame| {
        if (it.kind, it.class) == (Kind::Video, Class::Config) {
            let level = |byte: &u8| if *byte == 0x0c { 0x0d } else { *byte };
            it.payload = it.payload[..17]
                .iter()
                .map(level)
                .chain(it.payload[17..].iter().copied())
                .collect();
        }
        Some(it)
    };
    // MPEG-TS describes a track only with its first frame.
    let late = |mut frames: Vec<Frame>| {
        frames.swap(1, 2);
        frames
    };
    let publishes = [
        (frames(0, Some), vec![0]),
        (frames(0, Some), vec![0]),
        (frames(7_000_000, Some), vec![0]),
        (late(frames(0, Some)), vec![0]),
        (frames(0, other_level), vec![0]),
        (frames(0, mono), vec![1]),
        (late(frames(0, Some)), vec![1, 2]),
        (
            frames(0, |it| (it.kind == Kind::Video).then_some(it)),
            vec![2, 3],
        ),
        (frames(0, Some), vec![4]),
    ];
    let (mut ending, mut last) = (Ending::new(), None);
    for ((frames, expected), epoch) in publishes.into_iter().zip(1..) {
        let (discontinuities, times) = follow(&mut ending, epoch, frames);
        assert_eq!(discontinuities, expected, "publish {epoch}");
        let step = last.map_or(40, |last| times[0] - last);
        assert!(
            (40..70).contains(&step),
            "publish {epoch} follows after {step} ms"
        );
        last = times.last().copied();
    }
}
