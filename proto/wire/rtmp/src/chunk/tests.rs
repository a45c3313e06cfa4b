//! The reader with the examples of the specification, peculiarities of real peers, and
//! everything that the test encoder can write.

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::encoder::{Encoder, Habit};
use super::header::{Basic, Format, put_basic};
use super::reader::{RawMessage, Reader};
use crate::{Error, limits};

fn message(type_id: u8, stream: u32, time: u32, payload: impl Into<Bytes>) -> RawMessage {
    RawMessage {
        type_id,
        stream,
        time,
        payload: payload.into(),
        stamp: 0,
    }
}

/// `len` bytes that differ from each other and from message to message.
fn noise(len: usize, salt: usize) -> Bytes {
    (0..len)
        .map(|at| (at * 31 + salt * 17 + at / 251).to_le_bytes()[0])
        .collect()
}

/// Reads everything, as the carrier does: chunk size and Abort take effect at once.
fn read(reader: &mut Reader, input: &mut BytesMut) -> Result<Vec<RawMessage>, Error> {
    let mut messages = Vec::new();
    while let Some(message) = reader.next(input)? {
        let word = || u32::from_be_bytes(*message.payload.first_chunk().unwrap());
        match message.type_id {
            1 => reader.set_chunk_size(word()),
            2 => reader.abort(word()),
            _ => {}
        }
        messages.push(message);
    }
    Ok(messages)
}

fn read_whole(bytes: &[u8]) -> Result<Vec<RawMessage>, Error> {
    let mut input = BytesMut::from(bytes);
    let messages = read(&mut Reader::new(), &mut input)?;
    assert!(input.is_empty(), "{} bytes left", input.len());
    Ok(messages)
}

#[test]
fn example_1_of_the_specification() {
    // §5.3.2.1: four audio messages, 32 bytes each, 20 ms apart; formats 0, 2, 3, 3.
    let body = noise(32, 0);
    let mut wire = vec![0x03, 0, 0x03, 0xe8, 0, 0, 32, 8, 0x39, 0x30, 0, 0];
    wire.extend_from_slice(&body);
    wire.extend_from_slice(&[0x83, 0, 0, 20]);
    wire.extend_from_slice(&body);
    for _ in 0..2 {
        wire.push(0xc3);
        wire.extend_from_slice(&body);
    }
    // The totals of the last column: 44, 36, 33, 33.
    assert_eq!(wire.len(), 44 + 36 + 33 + 33);
    let times = [1000, 1020, 1040, 1060];
    let expected: Vec<_> = times
        .map(|time| message(8, 12345, time, body.clone()))
        .into();
    assert_eq!(read_whole(&wire), Ok(expected));
}

#[test]
fn example_2_of_the_specification() {
    // §5.3.2.2: 307 bytes of video in chunks of 128.
    let body = noise(307, 1);
    let mut wire = vec![0x04, 0, 0x03, 0xe8, 0, 0x01, 0x33, 9, 0x3a, 0x30, 0, 0];
    wire.extend_from_slice(&body[..128]);
    wire.push(0xc4);
    wire.extend_from_slice(&body[128..256]);
    wire.push(0xc4);
    wire.extend_from_slice(&body[256..]);
    assert_eq!(wire.len(), 140 + 129 + 52);
    assert_eq!(read_whole(&wire), Ok(vec![message(9, 12346, 1000, body)]));
}

#[test]
fn basic_headers_have_the_bytes_of_the_specification() {
    let cases: [(u32, &[u8]); 7] = [
        (2, &[0x82]),
        (63, &[0xbf]),
        (64, &[0x80, 0]),
        (319, &[0x80, 255]),
        (320, &[0x81, 0, 1]),
        // "ID 365 would be represented by a 1 in cs id, and a 16-bit 301 here."
        (365, &[0x81, 45, 1]),
        (65599, &[0x81, 255, 255]),
    ];
    for (id, bytes) in cases {
        let mut out = Vec::new();
        put_basic(&mut out, Format::SameLength, id);
        assert_eq!(out, bytes);
        let basic = Basic {
            format: Format::SameLength,
            chunk_stream: id,
            len: bytes.len(),
        };
        assert_eq!(Basic::parse(bytes), Some(basic));
        for end in 0..bytes.len() {
            assert_eq!(Basic::parse(&bytes[..end]), None);
        }
    }
}

#[test]
fn format_3_behind_format_0_adds_the_time_itself() {
    // §5.3.1.2.4, last sentence.
    let wire = [
        0x05, 0, 0, 100, 0, 0, 1, 8, 1, 0, 0, 0, 0xaa, 0xc5, 0xbb, 0xc5, 0xcc,
    ];
    let times: Vec<_> = read_whole(&wire)
        .unwrap()
        .iter()
        .map(|message| message.time)
        .collect();
    assert_eq!(times, [100, 200, 300]);
}

#[test]
fn the_clock_wraps_with_32_bits() {
    let mut encoder = Encoder::new();
    for (index, time) in [0xffff_ff00, 0xffff_fff0, 0x10, 0x20]
        .into_iter()
        .enumerate()
    {
        let used = encoder.message(4, Format::Same, message(8, 1, time, noise(5, index)));
        assert_eq!(
            used,
            if index == 0 {
                Format::Full
            } else {
                Format::SameLength
            }
        );
    }
    assert_eq!(read_whole(&encoder.out), Ok(encoder.done));
}

#[test]
fn an_extended_timestamp_is_recognised_in_format_3_if_the_peer_repeats_it_or_not() {
    for habit in [Habit::Repeat, Habit::OwnTime, Habit::LeaveOut] {
        for time in [0xff_fffe, 0xff_ffff, 0x100_0000, 0xffff_ffff] {
            let mut encoder = Encoder::new();
            encoder.habit = habit;
            encoder.message(6, Format::Full, message(9, 1, time, noise(1000, 1)));
            // A step that needs 32 bits, too.
            let next = time.wrapping_add(0x200_0000);
            encoder.message(6, Format::Same, message(9, 1, next, noise(1000, 2)));
            encoder.message(6, Format::Same, message(9, 1, next, noise(300, 3)));
            assert_eq!(
                read_whole(&encoder.out),
                Ok(encoder.done),
                "{habit:?} {time:#x}"
            );
        }
    }
}

#[test]
fn an_extended_timestamp_ends_with_the_next_header_without_one() {
    let mut encoder = Encoder::new();
    encoder.message(6, Format::Full, message(9, 1, 0x0100_0000, noise(10, 1)));
    // The second chunk's body looks like the extended timestamp of the message before.
    let mut body = noise(200, 2).to_vec();
    body[128..132].copy_from_slice(&0x0100_0000u32.to_be_bytes());
    encoder.message(6, Format::SameStream, message(9, 1, 0x0100_0010, body));
    assert_eq!(read_whole(&encoder.out), Ok(encoder.done));
}

#[test]
fn a_last_chunk_shorter_than_the_missing_extended_timestamp_is_not_held_back() {
    let mut encoder = Encoder::new();
    encoder.habit = Habit::LeaveOut;
    encoder.message(6, Format::Full, message(9, 1, 0x0100_0000, noise(129, 1)));
    assert_eq!(encoder.out.last(), Some(&noise(129, 1)[128]));
    assert_eq!(read_whole(&encoder.out), Ok(encoder.done));
}

#[test]
fn a_chunk_stream_may_begin_with_format_1() {
    // librtmp's PingResponse.
    let wire = [0x42, 0, 0, 0, 0, 0, 6, 4, 0, 7, 0, 0, 0, 9];
    let expected = message(4, 0, 0, &[0, 7, 0, 0, 0, 9][..]);
    assert_eq!(read_whole(&wire), Ok(vec![expected]));
}

#[test]
fn a_chunk_stream_cannot_begin_with_format_2_or_3() {
    assert_eq!(
        read_whole(&[0x85, 0, 0, 0]),
        Err(Error::NoHeaderBefore {
            chunk_stream: 5,
            format: 2
        })
    );
    assert_eq!(
        read_whole(&[0xc5]),
        Err(Error::NoHeaderBefore {
            chunk_stream: 5,
            format: 3
        })
    );
}

#[test]
fn a_continuation_may_repeat_the_header_of_its_message() {
    let body = noise(200, 1);
    let head = [0x04, 0, 0, 10, 0, 0, 200, 9, 1, 0, 0, 0];
    for again in [&head[..], &[0x44, 0, 0, 0, 0, 0, 200, 9], &[0x84, 0, 0, 0]] {
        let wire = [&head, &body[..128], again, &body[128..]].concat();
        assert_eq!(read_whole(&wire), Ok(vec![message(9, 1, 10, body.clone())]));
    }
    let other = [0x04, 0, 0, 10, 0, 0, 201, 9, 1, 0, 0, 0];
    let wire = [&head, &body[..128], &other].concat();
    assert_eq!(
        read_whole(&wire),
        Err(Error::Interrupted {
            chunk_stream: 4,
            len: 200,
            received: 128
        })
    );
}

#[test]
fn abort_drops_the_incomplete_message_of_its_chunk_stream_only() {
    let mut encoder = Encoder::new();
    encoder.begin(4, Format::Full, message(8, 1, 5, noise(500, 1)));
    encoder.begin(6, Format::Full, message(9, 1, 5, noise(500, 2)));
    encoder.abort(4);
    encoder.abort(77);
    while encoder.go_on(6) {}
    encoder.message(4, Format::Same, message(8, 1, 25, noise(500, 3)));
    let mut reader = Reader::new();
    let messages = read(&mut reader, &mut BytesMut::from(&encoder.out[..]));
    assert_eq!(messages, Ok(encoder.done));
    assert_eq!(reader.held(), 0);
}

#[test]
fn an_empty_message_is_delivered() {
    let mut encoder = Encoder::new();
    for time in 0..3 {
        encoder.message(4, Format::Same, message(8, 1, time * 20, Bytes::new()));
    }
    assert_eq!(read_whole(&encoder.out), Ok(encoder.done));
}

#[test]
fn a_message_over_the_limit_is_refused_by_its_header() {
    let too_long = limits::MESSAGE_MAX + 1;
    let [_, a, b, c] = u32::try_from(too_long).unwrap().to_be_bytes();
    let wire = [0x04, 0, 0, 0, a, b, c, 9, 1, 0, 0, 0];
    assert_eq!(
        read_whole(&wire),
        Err(Error::MessageTooLong {
            chunk_stream: 4,
            len: too_long
        })
    );
}

#[test]
fn chunk_streams_are_limited() {
    let mut encoder = Encoder::new();
    for id in 3..67 {
        encoder.message(id, Format::Full, message(8, 1, 0, noise(1, 0)));
    }
    assert!(read_whole(&encoder.out).is_ok());
    encoder.message(67, Format::Full, message(8, 1, 0, noise(1, 0)));
    assert_eq!(
        read_whole(&encoder.out),
        Err(Error::TooManyChunkStreams { chunk_stream: 67 })
    );
}

#[test]
fn incomplete_messages_are_limited_in_number() {
    let mut encoder = Encoder::new();
    for id in 3..19 {
        encoder.begin(id, Format::Full, message(8, 1, 0, noise(129, 0)));
    }
    assert!(read_whole(&encoder.out).is_ok());
    encoder.begin(19, Format::Full, message(8, 1, 0, noise(129, 0)));
    assert_eq!(
        read_whole(&encoder.out),
        Err(Error::TooManyIncomplete { chunk_stream: 19 })
    );
}

#[test]
fn incomplete_messages_are_limited_in_bytes() {
    let mut reader = Reader::new();
    reader.set_chunk_size(u32::try_from(limits::MESSAGE_MAX - 1).unwrap());
    let [_, a, b, c] = u32::try_from(limits::MESSAGE_MAX).unwrap().to_be_bytes();
    let body = vec![0; limits::MESSAGE_MAX - 1];
    for id in 3..5 {
        let mut wire = BytesMut::from(&[id, 0, 0, 0, a, b, c, 9, 1, 0, 0, 0][..]);
        wire.extend_from_slice(&body);
        assert_eq!(reader.next(&mut wire), Ok(None));
    }
    let mut wire = BytesMut::from(&[5, 0, 0, 0, a, b, c, 9, 1, 0, 0, 0, 1, 2][..]);
    assert_eq!(reader.next(&mut wire), Ok(None));
    assert_eq!(reader.held(), limits::ASSEMBLY_BYTES_MAX);
    let mut one_more = BytesMut::from(&[3][..]);
    assert_eq!(
        reader.next(&mut one_more),
        Err(Error::IncompleteTooLarge { chunk_stream: 5 })
    );
}

#[test]
fn a_long_body_in_one_read_is_a_slice_of_the_buffer_and_a_short_one_is_not() {
    let mut reader = Reader::new();
    reader.set_chunk_size(65536);
    let mut encoder = Encoder::new();
    encoder.chunk_size = 65536;
    encoder.message(
        4,
        Format::Full,
        message(8, 1, 0, noise(limits::COPY_BELOW - 1, 1)),
    );
    encoder.message(
        6,
        Format::Full,
        message(9, 1, 0, noise(limits::COPY_BELOW, 2)),
    );
    let mut input = BytesMut::from(&encoder.out[..]);
    let buffer = input.as_ptr_range();
    let short = reader.next(&mut input).unwrap().unwrap();
    let long = reader.next(&mut input).unwrap().unwrap();
    assert!(!buffer.contains(&short.payload.as_ptr()));
    assert!(buffer.contains(&long.payload.as_ptr()));
    assert_eq!([short, long], encoder.done[..]);
}

/// A message of a plan: which chunk stream, which header at most, and the rest.
#[derive(Clone, Debug)]
struct Planned {
    id: u32,
    most: Format,
    type_id: u8,
    stream: u32,
    step: u32,
    len: usize,
}

fn planned() -> impl Strategy<Value = Planned> {
    let id = prop_oneof![
        Just(3),
        Just(4),
        Just(6),
        Just(63),
        Just(64),
        Just(319),
        Just(65599)
    ];
    let most = prop_oneof![
        1 => Just(Format::Full),
        1 => Just(Format::SameStream),
        1 => Just(Format::SameLength),
        5 => Just(Format::Same)
    ];
    let step = prop_oneof![
        4 => Just(20u32),
        2 => 0..100u32,
        1 => Just(0xff_ffffu32),
        1 => Just(0xff_fffeu32),
        1 => any::<u32>(),
    ];
    let len =
        prop_oneof![3 => Just(40usize), 1 => Just(0usize), 3 => 0..700usize, 1 => 0..6000usize];
    let type_id = prop_oneof![Just(8u8), Just(9), Just(18), Just(99)];
    (id, most, type_id, 0..3u32, step, len).prop_map(|(id, most, type_id, stream, step, len)| {
        Planned {
            id,
            most,
            type_id,
            stream: stream * 0x0100_0001,
            step,
            len,
        }
    })
}

/// Writes a plan down, interleaved as the tape says.
fn encode(plan: &[Planned], tape: &[u8], wide: bool) -> Encoder {
    let mut encoder = Encoder::new();
    encoder.wide = wide;
    let mut tape = tape.iter().copied().cycle();
    let mut draw = || usize::from(tape.next().unwrap_or(0));
    let mut times = std::collections::BTreeMap::new();
    let mut open: Vec<u32> = Vec::new();
    for (index, planned) in plan.iter().enumerate() {
        let id = planned.id;
        while encoder.go_on(id) {}
        open.retain(|other| *other != id);
        let time = times.entry(id).or_insert(0u32);
        *time = time.wrapping_add(planned.step);
        let payload = noise(planned.len, index);
        let next = message(planned.type_id, planned.stream, *time, payload);
        encoder.begin(id, planned.most, next);
        open.push(id);
        for _ in 0..draw() % 8 {
            let id = open[draw() % open.len()];
            encoder.go_on(id);
        }
        match draw() % 16 {
            0 => encoder.set_chunk_size(1 + u32::try_from(draw() * 5).unwrap()),
            1 => encoder.abort(open[draw() % open.len()]),
            _ => {}
        }
    }
    for id in open {
        while encoder.go_on(id) {}
    }
    encoder
}

fn config() -> ProptestConfig {
    ProptestConfig {
        cases: 80,
        rng_seed: RngSeed::Fixed(5),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn written_messages_are_read_in_pieces_of_every_length(
        plan in prop::collection::vec(planned(), 1..25),
        tape in prop::collection::vec(any::<u8>(), 1..60),
        cuts in prop::collection::vec(1..900usize, 1..20),
        wide in any::<bool>(),
    ) {
        let encoder = encode(&plan, &tape, wide);
        let whole = read_whole(&encoder.out).unwrap();
        prop_assert_eq!(&whole, &encoder.done);
        for cuts in [&cuts[..], &[1]] {
            let mut cuts = cuts.iter().cycle();
            let (mut reader, mut input) = (Reader::new(), BytesMut::new());
            let mut messages = Vec::new();
            let mut rest = &encoder.out[..];
            while !rest.is_empty() {
                let (now, later) = rest.split_at(rest.len().min(*cuts.next().unwrap()));
                rest = later;
                input.extend_from_slice(now);
                messages.extend(read(&mut reader, &mut input).unwrap());
                prop_assert!(input.len() < 18);
            }
            prop_assert_eq!(&messages, &encoder.done);
            prop_assert_eq!(reader.held(), 0);
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..600)) {
        let mut reader = Reader::new();
        let mut input = BytesMut::from(&bytes[..]);
        while let Ok(Some(_)) = reader.next(&mut input) {}
        prop_assert!(reader.held() <= bytes.len());
    }
}
