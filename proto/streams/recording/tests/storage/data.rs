//! Publishes with data messages and no media, or with data messages first.
#![allow(
    clippy::disallowed_methods,
    reason = "a player needs one instant to begin with"
)]

use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use model::{Class, Epoch, Frame, Kind, MediaTime, Position, RecordMode, Sequenced};
use proptest::prelude::*;
use segment::Cutter;
use selvage_recording::{
    Catalog, Content, Finished, Next, Player, Timeline, Wanted, Writer, playlist,
};

const NOW: u64 = 1_766_000_000_000;

fn frame(kind: Kind, time: u64, payload: &'static [u8]) -> Frame {
    let frame = flv::frame(kind, MediaTime(time), Bytes::from_static(payload));
    frame.unwrap().unwrap()
}

/// Messages at these times, and then eight seconds of video, in real time.
fn publish(times: &[u64], video: Option<u64>) -> Vec<Sequenced> {
    let messages = times
        .iter()
        .map(|time| frame(Kind::Data, *time, b"\x02\x00\x04draw"));
    let video = video.into_iter().flat_map(|begin| {
        let keys =
            (0..200).map(move |it| frame(Kind::Video, begin + it * 40, b"\x17\x01\0\0\0\x01"));
        [frame(Kind::Video, begin, b"\x17\0\0\0\0avcC")]
            .into_iter()
            .chain(keys)
    });
    let (mut cutter, mut sent, epoch) = (Cutter::default(), Vec::new(), Epoch(7));
    cutter.begin(epoch, None);
    for frame in messages.chain(video) {
        sent.extend(cutter.note(&frame, NOW + frame.time.0));
        sent.push(frame);
    }
    let numbered = (0..).zip(sent).map(|(seq, frame)| Sequenced {
        at: Position { epoch, seq },
        frame,
    });
    numbered.collect()
}

/// What an origin with a wrong clock has stored three seconds after these frames.
fn record(frames: &[Sequenced], skew: u64) -> (Vec<Finished>, Writer) {
    let (mut writer, mut stored, mut now) = (Writer::new(RecordMode::Replace), Vec::new(), 0);
    for item in frames {
        now = skew + item.frame.time.0;
        stored.extend(writer.flush(now));
        stored.extend(writer.push(item, now));
    }
    stored.extend(writer.flush(now + 3_000));
    (stored, writer)
}

/// The times at which a player gets the frames of a class.
fn play(stored: &[Finished], class: Class) -> Vec<u64> {
    let timeline = Timeline::new(stored.iter().map(|it| it.segment));
    let mut player = Player::new(Arc::new(timeline), false, Wanted::default());
    let (mut now, mut times) = (Instant::now(), Vec::new());
    loop {
        match player.next(now) {
            Next::Frame(frame, time) => times.extend((frame.class == class).then_some(time.0)),
            Next::Load(segment) => {
                let file = &stored.iter().find(|it| it.segment == segment).unwrap().data;
                let content = Content::read(&segment, BytesMut::from(&file.concat()[..]));
                player.handle_content(&segment, Some(Arc::new(content.unwrap())));
            }
            Next::Wait(until) => now = until,
            Next::Complete => return times,
            other @ (Next::Unfold(_) | Next::Grow | Next::Renew | Next::Paused) => {
                panic!("{other:?}")
            }
        }
    }
}

#[test]
fn messages_before_the_media_keep_their_times_and_hls_begins_with_the_media() {
    for (times, begin) in [(&[0, 3_000, 60_000][..], 90_000), (&[0], 0), (&[0], 5_000)] {
        let (mut stored, mut writer) = record(&publish(times, Some(begin)), 0);
        stored.extend(writer.end());
        assert_eq!(play(&stored, Class::Data), times);
        let video: Vec<_> = (0..200).map(|it| begin + it * 40).collect();
        assert_eq!(play(&stored, Class::Key), video);
        assert_eq!(stored[0].segment.has_media(), begin == 0);

        let mut catalog = Catalog::default();
        for finished in &stored {
            assert!(catalog.note_stored(&finished.segment));
        }
        let segments = || stored.iter().map(|it| it.segment);
        catalog.renumber(Vec::from_iter(segments()), true);
        let text = playlist(
            &Timeline::new(segments()).numbered(&catalog, true),
            false,
            "",
        );
        let with_media = segments().filter(selvage_recording::Segment::has_media);
        assert_eq!(
            text.matches("#EXTINF").count(),
            with_media.count(),
            "{text}"
        );
        assert!(
            text.contains("DURATION:15\n") && text.contains("MEDIA-SEQUENCE:0\n"),
            "{text}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(50),
        ..ProptestConfig::default()
    })]

    /// The second origin has another clock, and begins with any message until the first one that is not stored.
    #[test]
    fn each_message_is_played_once_at_its_time_although_the_origin_changes(
        pauses in prop::collection::vec(prop_oneof![1..50_u64, 1_000..7_000_u64, Just(3_600_000)], 0..30),
        lost in any::<prop::sample::Index>(),
        replayed in any::<prop::sample::Index>(),
    ) {
        let mut times = vec![0];
        for pause in pauses {
            times.push(times[times.len() - 1] + pause);
        }
        let frames = publish(&times, None);
        let (whole, _) = record(&frames, 0);
        prop_assert_eq!(&play(&whole, Class::Data), &times);

        let lost = lost.index(times.len());
        let (mut stored, _) = record(&frames[..2 * lost], 0);
        stored.extend(record(&frames[2 * replayed.index(lost + 1)..], NOW).0);
        prop_assert_eq!(&play(&stored, Class::Data), &times);
    }

    #[test]
    fn any_payload_is_read_as_a_stamp_or_refused(numbers in any::<[f64; 3]>(), len in 0..42_usize) {
        let mut payload = b"\x02\x00\x0cselvage.data".to_vec();
        for number in numbers {
            payload.push(0);
            payload.extend(number.to_be_bytes());
        }
        prop_assert_eq!(segment::data::Interval::read(&payload[..len]), None);
        let is_valid = numbers.iter().all(|it| *it > -1.0 && *it <= 2_f64.powi(53));
        prop_assert_eq!(segment::data::Interval::read(&payload).is_some(), is_valid);
    }
}
