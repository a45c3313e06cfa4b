//! A publish is recorded by several origins, and played.
#![allow(
    clippy::disallowed_methods,
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "tests fail by panicking, begin now, and have small numbers"
)]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use model::{Class, Epoch, Kind, MediaTime, Position, RecordMode, Sequenced};
use segment::Cutter;
use selvage_recording::{
    Content, Exporter, Finished, Format, Next, Player, Segment, Timeline, Wanted, Writer,
};

const NOW: u64 = 1_766_000_000_000;

/// 25 pictures a second, a key frame every `gop` of them, and sound.
fn publish(epoch: u64, pictures: u64, gop: u64) -> Vec<Sequenced> {
    let mut cutter = Cutter::default();
    cutter.begin(Epoch(epoch), None);
    let frame = |kind, time, payload: &[u8]| {
        let payload = Bytes::copy_from_slice(payload);
        flv::frame(kind, MediaTime(time), payload).unwrap().unwrap()
    };
    let metadata = b"\x02\x00\x0d@setDataFrame\x02\x00\x0aonMetaData\x03\x00\x05width\x00\x40\x64\x00\x00\x00\x00\x00\x00\x00\x00\x09";
    let mut frames = vec![
        frame(Kind::Data, 0, metadata),
        frame(Kind::Video, 0, b"\x17\x00\x00\x00\x00avcC"),
        frame(Kind::Audio, 0, b"\xaf\x00\x12\x10"),
        frame(
            Kind::Data,
            0,
            b"\x02\x00\x0d@setDataFrame\x02\x00\x05title\x05",
        ),
    ];
    for picture in 0..pictures {
        let head = if picture % gop == 0 { 0x17 } else { 0x27 };
        let number = u8::try_from(picture % 251).unwrap();
        frames.push(frame(
            Kind::Video,
            picture * 40,
            &[head, 1, 0, 0, 0, number],
        ));
        frames.push(frame(Kind::Audio, picture * 40 + 7, &[0xaf, 1, number]));
    }
    let mut sent = Vec::new();
    for frame in frames {
        sent.extend(cutter.note(&frame, NOW + epoch * 1_000_000 + frame.time.0));
        sent.push(frame);
    }
    let epoch = Epoch(epoch);
    let numbered = (0..).zip(sent);
    numbered
        .map(|(seq, frame)| Sequenced {
            at: Position { epoch, seq },
            frame,
        })
        .collect()
}

/// The segments of an origin that has these frames, and those before are in force.
fn record(before: &[Sequenced], frames: &[Sequenced]) -> Vec<Finished> {
    let mut writer = Writer::new(RecordMode::Replace);
    let mut configs = media::Configs::new();
    for item in before {
        configs.note(&item.frame, &media::Limits::DEFAULT);
    }
    for config in configs.frames().iter() {
        writer.prime(config);
    }
    let mut finished: Vec<_> = frames.iter().filter_map(|it| writer.push(it, 0)).collect();
    finished.extend(writer.end());
    finished
}

fn contents(finished: &[Finished]) -> BTreeMap<Segment, Arc<Content>> {
    let read = |finished: &Finished| {
        let file = BytesMut::from(&finished.data.concat()[..]);
        let content = Content::read(&finished.segment, file).unwrap();
        (finished.segment, Arc::new(content))
    };
    finished.iter().map(read).collect()
}

#[test]
fn origins_that_record_a_part_of_a_stream_make_the_same_segments() {
    let frames = publish(7, 1_000, 50);
    let all = record(&[], &frames);
    assert_eq!(all.len(), 7, "40 s in segments of 6 s");
    for begin in [1, 200, 700, 1_400] {
        let (before, behind) = frames.split_at(begin);
        let late = record(before, behind);
        let same = late.iter().skip(1).filter(|it| all.contains(it)).count();
        assert_eq!(same, late.len() - 1, "from {begin} on");
        // The recording has no gap if one origin ends anywhere and the other begins a little earlier.
        let early = record(&[], &frames[..begin + 150]);
        let segments = early.iter().chain(&late).map(|finished| finished.segment);
        let timeline = Timeline::new(segments);
        let first = all[0].segment.first;
        let last = timeline.entries().last().unwrap().segment.next;
        let counted = timeline
            .entries()
            .iter()
            .map(|it| it.segment.next - it.from);
        assert_eq!(counted.sum::<u64>(), last - first, "from {begin} on");
        assert_eq!(timeline.duration_ms(), 40_000, "from {begin} on");
    }
}

#[test]
fn long_segments_are_segments_of_their_own_and_streams_without_key_frames_are_cut_by_time() {
    assert_eq!(record(&[], &publish(7, 1_000, 250)).len(), 4);
    let lengths = record(&[], &publish(7, 2_000, 10_000));
    let lengths: Vec<u64> = lengths.iter().map(|it| it.segment.duration_ms).collect();
    assert_eq!(lengths, [&[10_480; 7][..], &[6_640]].concat());
}

/// Plays until `until`, or to the end. Returns the times of pictures with their numbers, and when they were sent.
struct Client {
    player: Player,
    contents: BTreeMap<Segment, Arc<Content>>,
    now: Instant,
    began: Instant,
    /// Time, number and whether it is a key frame.
    pictures: Vec<(u64, u8, bool)>,
    sent: Vec<Duration>,
    configs: usize,
}

impl Client {
    fn new(recorded: &[Finished], is_growing: bool, wanted: Wanted) -> Self {
        let timeline = Timeline::new(recorded.iter().map(|finished| finished.segment));
        let now = Instant::now();
        Self {
            player: Player::new(Arc::new(timeline), is_growing, wanted),
            contents: contents(recorded),
            now,
            began: now,
            pictures: Vec::new(),
            sent: Vec::new(),
            configs: 0,
        }
    }

    /// Plays so many pictures, at most. Returns what stopped it.
    fn play(&mut self, count: usize) -> Next {
        let end = self.pictures.len() + count;
        while self.pictures.len() < end {
            match self.player.next(self.now) {
                Next::Frame(frame, time) => match frame.class {
                    Class::Config => self.configs += 1,
                    Class::Key | Class::Delta => {
                        let number = frame.payload[5];
                        self.pictures
                            .push((time.0, number, frame.class == Class::Key));
                        self.sent.push(self.now - self.began);
                    }
                    Class::Audio | Class::Data => {}
                    Class::Clear | Class::Cut => panic!("{frame:?} is not for players"),
                },
                Next::Load(segment) => {
                    let content = self.contents.get(&segment).cloned();
                    self.player.handle_content(&segment, content);
                }
                Next::Wait(until) => self.now = until,
                end @ (Next::Unfold(_)
                | Next::Grow
                | Next::Renew
                | Next::Paused
                | Next::Complete) => return end,
            }
        }
        Next::Paused
    }
}

#[test]
fn everything_is_played_once_in_real_time_behind_a_first_burst() {
    let recorded = record(&[], &publish(7, 500, 50));
    let mut client = Client::new(&recorded, false, Wanted::default());
    assert_eq!(client.play(1_000), Next::Complete);
    let expected: Vec<_> = (0..500_u64)
        .map(|it| (it * 40, u8::try_from(it % 251).unwrap(), it % 50 == 0))
        .collect();
    assert_eq!(client.pictures, expected);
    assert_eq!(client.configs, 4, "metadata, title, video and audio, once");
    for (picture, sent) in client.pictures.iter().zip(&client.sent) {
        let early = picture
            .0
            .saturating_sub(u64::try_from(sent.as_millis()).unwrap());
        let is_in_time = (picture.0 <= 1_000 && sent.is_zero()) || (460..=1_000).contains(&early);
        assert!(is_in_time, "{picture:?} after {sent:?}");
    }
    let mut bursts = client.sent.clone();
    bursts.dedup();
    assert!(bursts.len() <= 40, "{} bursts in 20 s", bursts.len());

    let mut fast = Client::new(&recorded, false, Wanted::default());
    fast.player.set_buffer(3_600_000);
    assert_eq!(fast.play(1_000), Next::Complete);
    assert!(fast.sent.iter().all(Duration::is_zero));
    assert_eq!(fast.player.played().0, 19_967);
}

#[test]
fn a_part_begins_at_the_key_frame_before_and_a_length_of_0_is_one_picture() {
    let recorded = record(&[], &publish(7, 1_000, 50));
    for (start_ms, length_ms, first, count) in [
        (13_000, Some(2_000), 12_000, 75),
        (12_000, Some(0), 12_000, 1),
        (39_999, None, 38_000, 50),
        (99_000, None, 38_000, 50),
    ] {
        let wanted = Wanted {
            start_ms,
            length_ms,
        };
        let mut client = Client::new(&recorded, false, wanted);
        assert_eq!(client.play(1_000), Next::Complete);
        assert_eq!(client.pictures[0].0, first, "{wanted:?}");
        assert!(client.pictures[0].2, "{wanted:?}");
        assert_eq!(client.pictures.len(), count, "{wanted:?}");
    }
}

#[test]
fn seeks_and_pauses_go_on_where_the_client_is() {
    let recorded = record(&[], &publish(7, 1_000, 50));
    let mut client = Client::new(&recorded, false, Wanted::default());
    client.play(100);
    client.player.seek(31_000);
    client.play(1);
    assert_eq!(
        client.pictures.last(),
        Some(&(30_000, 750_u64.rem_euclid(251) as u8, true))
    );
    client.player.seek(2_500);
    client.play(30);
    let last = client.pictures.last().unwrap().0;
    assert_eq!(last, 2_000 + 29 * 40);
    client.player.pause(true, Some(2_100));
    assert_eq!(client.play(1), Next::Paused);
    client.now += Duration::from_secs(60);
    client.player.pause(false, Some(2_100));
    client.play(1);
    assert_eq!(
        client.pictures.last().unwrap().0,
        last + 40,
        "nothing is sent twice"
    );
    client.player.pause(true, None);
    client.player.pause(false, Some(20_000));
    client.play(1);
    assert_eq!(client.pictures.last().unwrap().0, 20_000);
}

#[test]
fn a_growing_recording_is_followed_though_its_beginning_is_removed() {
    let recorded = record(&[], &publish(7, 1_000, 50));
    let mut client = Client::new(&recorded, true, Wanted::default());
    let timeline = |range: std::ops::Range<usize>| {
        Arc::new(Timeline::new(recorded[range].iter().map(|it| it.segment)))
    };
    client.player.handle_timeline(timeline(0..2), true);
    assert_eq!(client.play(1_000), Next::Grow);
    client.player.handle_timeline(timeline(0..4), true);
    assert_eq!(client.play(1_000), Next::Grow);
    client.player.handle_timeline(timeline(3..6), true);
    client.play(10);
    client.player.handle_timeline(timeline(4..7), false);
    assert_eq!(client.play(1_000), Next::Complete);
    let times: Vec<u64> = client.pictures.iter().map(|picture| picture.0).collect();
    assert_eq!(times, (0..1_000).map(|it| it * 40).collect::<Vec<_>>());
}

/// What there is of the newest segment after each so many frames.
fn newest(frames: &[Sequenced], every: usize) -> Vec<Finished> {
    let mut writer = Writer::new(RecordMode::Replace);
    let mut newest = Vec::new();
    for some in frames.chunks(every) {
        for item in some {
            writer.push(item, 0);
        }
        newest.extend(writer.so_far());
    }
    newest
}

#[test]
fn the_newest_segment_is_played_while_it_grows() {
    let frames = publish(7, 600, 50);
    let recorded = record(&[], &frames);
    let so_far = newest(&frames, 40);
    let mut client = Client::new(&recorded[..1], true, Wanted::default());
    let known = contents(&so_far);
    client.contents.extend(known);
    client.contents.extend(contents(&recorded));
    for newest in &so_far {
        let finished = recorded.iter().map(|it| it.segment);
        let finished = finished.filter(|it| it.next <= newest.segment.first);
        let timeline = Timeline::new(finished.chain([newest.segment]));
        client.player.handle_timeline(Arc::new(timeline), true);
        assert_eq!(client.play(1_000), Next::Grow);
        // An origin that does not say in time what is newest changes nothing.
        let finished = recorded.iter().map(|it| it.segment);
        let finished = finished.filter(|it| it.next <= newest.segment.first);
        let timeline = Timeline::new(finished);
        client.player.handle_timeline(Arc::new(timeline), true);
        assert_eq!(client.play(1_000), Next::Grow);
    }
    let all = Timeline::new(recorded.iter().map(|it| it.segment));
    client.player.handle_timeline(Arc::new(all), false);
    assert_eq!(client.play(1_000), Next::Complete);
    let times: Vec<u64> = client.pictures.iter().map(|picture| picture.0).collect();
    assert_eq!(times, (0..600).map(|it| it * 40).collect::<Vec<_>>());
}

#[test]
fn nothing_is_left_out_or_repeated_while_the_newest_segment_grows() {
    let frames = publish(7, 600, 50);
    let recorded = record(&[], &frames);
    let so_far = newest(&frames, 20);
    // How many pictures are played between two looks at the recording, and how often that is.
    for (count, every) in (1..40).flat_map(|count| [(count, 1), (count, 2), (count, 5)]) {
        let mut client = Client::new(&so_far[..1], true, Wanted::default());
        for newest in so_far.iter().step_by(every) {
            // Only the newest state can be read, and what is complete.
            let finished = recorded
                .iter()
                .filter(|it| it.segment.next <= newest.segment.first);
            client.contents = contents(&finished.cloned().collect::<Vec<_>>());
            let timeline = Timeline::new(client.contents.keys().copied().chain([newest.segment]));
            // It may have grown on the way.
            if newest.segment.first % 3 > 0 {
                client
                    .contents
                    .extend(contents(std::slice::from_ref(newest)));
            }
            client.player.handle_timeline(Arc::new(timeline), true);
            client.play(count);
        }
        client.contents = contents(&recorded);
        let all = Timeline::new(client.contents.keys().copied());
        client.player.handle_timeline(Arc::new(all), false);
        assert_eq!(client.play(1_000), Next::Complete);
        let times = client.pictures.iter().map(|picture| picture.0);
        assert!(times.eq((0..600).map(|it| it * 40)), "{count} {every}");
    }
}

#[test]
fn a_client_that_was_given_the_live_stream_goes_on_in_its_recording() {
    let frames = publish(7, 1_000, 50);
    let recorded = record(&[], &frames);
    let mut client = Client::new(&recorded[..2], true, Wanted::default());
    client.contents = contents(&recorded);
    assert_eq!(client.play(1_000), Next::Grow);
    let (last, place) = client.player.reached().unwrap();
    assert_eq!(last.seq + 1, recorded[1].segment.next);
    for seen in [1, 7, 400, 450] {
        // Live pictures, and sound between them.
        let next = Position {
            seq: last.seq + 1 + seen,
            ..last
        };
        let behind = frames.iter().filter(|it| it.at >= next);
        let expected: Vec<u64> = behind
            .filter(|it| it.frame.kind == Kind::Video)
            .map(|it| it.frame.time.0)
            .collect();
        client.pictures.clear();
        client.player.resume_at(next, place + seen * 20);
        assert_eq!(client.play(1_000), Next::Renew);
        // The oldest segment was removed, and the frame is not written yet.
        let of =
            |segments: &[Finished]| Arc::new(Timeline::new(segments.iter().map(|it| it.segment)));
        client.player.handle_timeline(of(&recorded[..2]), true);
        assert_eq!(client.play(1_000), Next::Grow);
        assert_eq!(client.player.reached(), None, "it has newer frames");
        client.player.handle_timeline(of(&recorded), false);
        assert_eq!(client.play(1_000), Next::Complete);
        let times: Vec<u64> = client.pictures.iter().map(|it| it.0).collect();
        assert_eq!(times, expected, "behind {seen}");

        client.pictures.clear();
        client.player.resume_at(next, place + seen * 20);
        client.player.seek(30_500);
        assert_eq!(client.play(1), Next::Renew);
        client.player.handle_timeline(of(&recorded), false);
        client.play(1);
        assert_eq!((client.pictures[0].0, client.pictures[0].2), (30_000, true));
    }
}

#[test]
fn a_client_that_wants_no_pictures_gets_them_again_from_a_key_frame_on() {
    let recorded = record(&[], &publish(7, 500, 50));
    let mut client = Client::new(&recorded, false, Wanted::default());
    client.play(10);
    client.player.receive_video(false);
    for _ in 0..30 {
        match client.player.next(client.now) {
            Next::Wait(until) => client.now = until,
            Next::Frame(frame, _) => assert_eq!(frame.kind, Kind::Audio),
            other @ (Next::Load(_)
            | Next::Unfold(_)
            | Next::Grow
            | Next::Renew
            | Next::Paused
            | Next::Complete) => {
                panic!("{other:?}")
            }
        }
    }
    client.player.receive_video(true);
    client.play(1);
    assert!(client.pictures.last().unwrap().2, "{:?}", client.pictures);
}

/// The whole file, as a client gets it.
fn export(format: Format, recorded: &[Finished]) -> Vec<u8> {
    let timeline = Timeline::new(recorded.iter().map(|finished| finished.segment));
    let contents = contents(recorded);
    let mut exporter = Exporter::new(format);
    for entry in timeline.entries() {
        exporter.push(entry, &contents[&entry.segment]);
    }
    let file = exporter.finish().files.remove(0);
    let mut bytes = file.head.to_vec();
    for reel in &file.reels {
        assert_eq!(bytes.len() as u64, file.head.len() as u64 + reel.at);
        let body = file
            .body(reel, &contents[&reel.entry.segment])
            .unwrap()
            .parts
            .concat();
        assert_eq!(body.len() as u64, reel.len);
        bytes.extend(body);
    }
    assert_eq!(bytes.len() as u64, file.len());
    bytes
}

#[test]
fn a_recording_is_one_flv_file_whose_index_names_its_key_frames() {
    let recorded = record(&[], &publish(7, 500, 50));
    let file = export(Format::Flv, &recorded);
    let mut reader = flv::file::Reader::new();
    let mut input = BytesMut::from(&file[..]);
    let mut tags = Vec::new();
    while let Some(tag) = reader.handle_bytes(&mut input).unwrap() {
        tags.push(tag);
    }
    let metadata = &amf::amf0::read_all(&tags[0].payload).unwrap()[1];
    assert_eq!(metadata.get("duration").unwrap().as_f64(), Some(20.0));
    assert_eq!(
        metadata.get("filesize").unwrap().as_f64(),
        Some(file.len() as f64)
    );
    let places = metadata
        .get("keyframes")
        .unwrap()
        .get("filepositions")
        .unwrap();
    let amf::Value::StrictArray(places) = places else {
        panic!("{places:?}")
    };
    let places: Vec<usize> = places
        .iter()
        .map(|it| it.as_f64().unwrap() as usize)
        .collect();
    assert_eq!(places.len(), 10);
    for place in places {
        assert_eq!(
            (file[place], file[place + 11]),
            (9, 0x17),
            "a tag with a key frame"
        );
    }
    let pictures: Vec<u32> = tags
        .iter()
        .filter(|it| it.type_id == 9)
        .map(|it| it.time)
        .collect();
    assert_eq!(pictures.len(), 501, "with one configuration");
    assert!(pictures.is_sorted());
}
