//! What the fuzz target `recording` does with its input, here so that ordinary tests replay its corpus.
#![allow(clippy::panic, reason = "a violated invariant must end the run")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use model::{Class, Epoch, Frame, Kind, MediaTime, Position, RecordMode, Sequenced};
use segment::Cutter;

use crate::manifest::Manifest;
use crate::{Content, Finished, Next, Player, Segment, Timeline, Wanted, Writer};

/// The first message is published then: milliseconds since 1970.
const START: u64 = 1_766_000_000_000;

/// Records the messages in the input, and plays the recording. The input is also read as a segment.
///
/// A message has a head of five bytes: its kind, with 128 if a new publish begins with it; the milliseconds since the one
/// before; the length of its payload. Returns the number of segments.
///
/// # Panics
/// An invariant is violated.
pub fn run(input: &[u8], start: Instant) -> usize {
    read_as_segment(input);
    read_as_mp4_index(input);
    crate::index::fuzz(input);
    read_as_list_and_row(input);
    read_as_marks_and_title(input);
    let published = publish(input);
    let mut writer = Writer::new(RecordMode::Append);
    let mut finished = Vec::new();
    for item in &published {
        finished.extend(writer.push(item, START));
    }
    finished.extend(writer.end());
    let recorded: BTreeMap<Segment, Arc<Content>> = finished.iter().map(read_back).collect();
    let known: BTreeMap<Position, &Frame> = published
        .iter()
        .map(|item| (item.at, &item.frame))
        .collect();
    for content in recorded.values() {
        for item in &content.frames {
            let time = item.frame.time;
            let sent = known.get(&item.at).map(|it| Frame {
                time,
                ..(*it).clone()
            });
            assert_eq!(Some(&item.frame), sent.as_ref(), "at {:?}", item.at);
        }
    }
    play(&recorded, start);
    recorded.len()
}

fn read_as_segment(input: &[u8]) {
    let segment = Segment {
        wall_ms: START,
        epoch: Epoch(1),
        first: 0,
        next: u64::from(input.first().copied().unwrap_or_default()) + 1,
        time: MediaTime(0),
        duration_ms: 1,
        discontinuity: 0,
        bytes: input.len() as u64,
        mode: RecordMode::Append,
    };
    let _ = Content::read(&segment, BytesMut::from(input));
    let _ = crate::seal::verify(&segment, input, || None);
    let text = Manifest::read(input).text();
    assert_eq!(Manifest::read(text.as_bytes()).text(), text);
    if let Ok(segment) = String::from_utf8_lossy(input).parse::<Segment>() {
        assert_eq!(
            segment.to_string().as_bytes(),
            input,
            "a segment has one name"
        );
    }
}

/// The input is the content of `moov`, and of a `moof`. Each segment of the file has the length that its name says.
///
/// # Panics
/// That is not so.
pub fn read_as_mp4_index(input: &[u8]) {
    let vod = crate::vod::mp4::Reader::new(input, 1 << 16).and_then(|mut reader| {
        reader.handle_fragment(0, input)?;
        reader.finish(START)
    });
    let Ok(vod) = vod else { return };
    for segment in vod.segments().take(8) {
        let file = vod.file(&segment, |_, len| Ok(BytesMut::zeroed(len)));
        assert!(matches!(file, Ok(Some(_))), "{segment}: {file:?}");
    }
}

/// The frames of the messages in the input, with their cuts.
fn publish(mut input: &[u8]) -> Vec<Sequenced> {
    let mut cutter = Cutter::default();
    let mut at = Position {
        epoch: Epoch(1),
        seq: 0,
    };
    let mut time = 0;
    let mut published = Vec::new();
    cutter.begin(at.epoch, None);
    while let Some((&[head, high, low, length_high, length_low], rest)) =
        input.split_first_chunk::<5>()
    {
        let length = usize::from(u16::from_be_bytes([length_high, length_low]));
        let (payload, rest) = rest.split_at(length.min(rest.len()));
        input = rest;
        time += u64::from(u16::from_be_bytes([high, low]));
        if head >= 128 {
            at = Position {
                epoch: Epoch(at.epoch.0 + 1),
                seq: 0,
            };
            cutter.begin(at.epoch, None);
        }
        let kind = [Kind::Video, Kind::Audio, Kind::Data][usize::from(head % 3)];
        let payload = Bytes::copy_from_slice(payload);
        let Ok(Some(frame)) = flv::frame(kind, MediaTime(time), payload) else {
            continue;
        };
        // Edges send frames in this form, and no other.
        if segment::timeline::restore_stamp(frame.clone()).class == Class::Cut
            || flv::frame(kind, frame.time, frame.payload.clone()) != Ok(Some(frame.clone()))
        {
            continue;
        }
        for frame in cutter.note(&frame, START + time).into_iter().chain([frame]) {
            published.push(Sequenced { at, frame });
            at.seq += 1;
        }
    }
    published
}

fn read_back(finished: &Finished) -> (Segment, Arc<Content>) {
    let Finished { segment, data } = finished;
    let name = segment.to_string();
    assert_eq!(name.parse(), Ok(*segment), "{name}");
    let file = BytesMut::from(&data.concat()[..]);
    let content = Content::read(segment, file);
    let content = content.unwrap_or_else(|damage| panic!("{name}: {damage}"));
    assert!(!content.frames.is_empty(), "{name} is empty");
    (*segment, Arc::new(content))
}

/// Plays everything. Media comes once, in order.
fn play(recorded: &BTreeMap<Segment, Arc<Content>>, start: Instant) {
    let timeline = Arc::new(Timeline::new(recorded.keys().copied()));
    let frames: usize = recorded.values().map(|it| it.frames.len()).sum();
    let mut player = Player::new(timeline, false, Wanted::default());
    let (mut now, mut steps) = (start, 0);
    loop {
        steps += 1;
        assert!(
            steps < 100 + 100 * (frames + recorded.len()),
            "it never ends"
        );
        match player.next(now) {
            Next::Frame(frame, _) => {
                assert!(
                    !matches!(frame.class, Class::Cut | Class::Clear),
                    "{frame:?}"
                );
            }
            Next::Load(segment) => player.handle_content(&segment, recorded.get(&segment).cloned()),
            Next::Wait(until) => {
                assert!(until > now, "it waits for the past");
                now = until + Duration::from_millis(1);
            }
            Next::Complete => return,
            Next::Unfold(_) | Next::Grow | Next::Renew | Next::Paused => {
                panic!("nobody has asked for it")
            }
        }
    }
}

/// What is read as a list of segments, or as a row of the catalog, is written and read again unchanged.
fn read_as_list_and_row(input: &[u8]) {
    use ledger::tables::Schema as _;

    use crate::packed::{pack, unpack};
    if let Some(segments) = unpack(input) {
        assert_eq!(unpack(&pack(&segments)), Some(segments));
    }
    if let Some(row) = crate::Recording::decode(input) {
        assert_eq!(crate::Recording::decode(&row.encode()), Some(row));
    }
}

/// The rows about sessions are written and read again unchanged, and any title gives a valid header.
///
/// # Panics
/// That is not so.
pub fn read_as_marks_and_title(input: &[u8]) {
    use ledger::tables::Schema as _;

    use crate::broadcast::Broadcast;
    use crate::sessions::{Decisions, Tickets, content_disposition, file_name, parse_time};
    let marks = crate::Marks::decode(input).unwrap_or_default();
    let nothing = (&Default::default(), &Default::default());
    let converted = marks.convert(&Decisions::default(), nothing, 300_000);
    for row in converted.into_iter().chain(Broadcast::decode(input)) {
        assert_eq!(Broadcast::decode(&row.encode()), Some(row));
    }
    if let Some(tickets) = Tickets::decode(input) {
        assert_eq!(Tickets::decode(&tickets.encode()), Some(tickets));
    }
    let text = String::from_utf8_lossy(input);
    if let Some(ms) = parse_time(&text) {
        let written = format!("{}.{:03}", ms / 1_000, ms % 1_000);
        assert_eq!(parse_time(&written), Some(ms));
    }
    let name = file_name(&text, START);
    assert!(name.len() < 240 && !name.contains('/') && !name.starts_with('.'));
    let header = content_disposition(&name, true);
    assert!(header.bytes().all(|byte| (b' '..=b'~').contains(&byte)));
    assert_eq!(header.matches(['"', ';']).count(), 4, "{header}");
}
