//! What the fuzz targets `mpegts`, `fmp4` and `rtp` do with their inputs, here so that ordinary tests replay the corpora.

use bytes::Bytes;
use model::{Class, Frame, Kind};

use crate::limits::{FRAME_BYTES_MAX, INTERLEAVE_BYTES_MAX};
use crate::{mp4, packed, rtp, ts};

/// Reads a transport stream whole and in pieces, and writes its frames again. Returns the frames.
///
/// # Panics
/// An invariant is violated.
#[must_use]
pub fn mpegts(input: &[u8]) -> Vec<Frame> {
    let read = |piece: usize| {
        let (mut reader, mut frames) = (ts::Reader::default(), Vec::new());
        for data in input.chunks(piece) {
            reader.push(data);
            frames.extend(std::iter::from_fn(|| reader.poll_frame()));
            assert!(reader.held() <= 3 * FRAME_BYTES_MAX + INTERLEAVE_BYTES_MAX);
        }
        reader.finish();
        frames.extend(std::iter::from_fn(|| reader.poll_frame()));
        (frames, reader.damaged())
    };
    let (frames, damaged) = read(input.len().max(1));
    let in_pieces = read(1 + input.len() % 997);
    assert!(frames == in_pieces.0 && damaged == in_pieces.1);
    let mut video = frames.iter().filter(|it| it.kind == Kind::Video);
    assert!(video.next().is_none_or(|it| it.class == Class::Config));
    assert!(video.next().is_none_or(|it| it.class != Class::Delta));
    check(&frames);

    let mut packed = packed::Reader::default();
    let audio = packed.begin(input);
    packed.push(audio);
    check(&std::iter::from_fn(|| packed.poll_frame()).collect::<Vec<_>>());
    frames
}

/// Reads an init segment and the fragments after it, and writes their frames as a transport stream. Returns the frames.
///
/// # Panics
/// An invariant is violated.
#[must_use]
pub fn fmp4(input: &[u8]) -> Vec<Frame> {
    let mut reader = mp4::Reader::default();
    let is_read = reader.push(Bytes::copy_from_slice(input), 0).is_ok();
    let frames: Vec<Frame> = std::iter::from_fn(|| reader.poll_frame()).collect();
    assert!(is_read || frames.is_empty());
    check(&frames);
    frames
}

/// Reads RTP packets. Returns the frames.
///
/// The first line is a session description with `|` for its line ends. Each packet then has a byte of flags (audio, marker,
/// loss, sender report, and four bits of elapsed time), a timestamp of four bytes, a length of one byte, and its payload.
///
/// # Panics
/// An invariant is violated.
#[must_use]
pub fn rtp(input: &[u8]) -> Vec<Frame> {
    let (line, mut rest) = input.split_at(memchr::memchr(b'\n', input).unwrap_or(0));
    let description = String::from_utf8_lossy(line).replace('|', "\n");
    let format = |media, encodings: [&'static str; 2], rate| rtp::Format {
        encoding: encodings[usize::from(description.contains(encodings[1]))],
        rate,
        channels: 1,
        parameters: rtp::parameters(&description, media, 96),
    };
    let mut reader = rtp::Reader::new(
        rtp::Video::new(&format("video", ["h264", "h265"], 90_000)),
        rtp::Audio::new(&format("audio", ["mpeg4-generic", "pcma"], 8_000)),
    );
    let (mut frames, mut now_ms) = (Vec::new(), 0);
    rest.split_off_first();
    while let Some(&[flags, a, b, c, d, len]) = rest.split_off(..6) {
        let packet = rtp::Packet {
            kind: if flags & 1 == 0 {
                Kind::Video
            } else {
                Kind::Audio
            },
            stamp: u32::from_be_bytes([a, b, c, d]),
            is_marked: flags & 2 != 0,
            follows_loss: flags & 4 != 0,
            payload: rest.split_off(..usize::from(len)).unwrap_or_default(),
        };
        now_ms += (1 << (flags >> 4)) - 1;
        match packet.payload.first_chunk().filter(|_| flags & 8 != 0) {
            Some(ntp) => reader.push_report(packet.kind, packet.stamp, u64::from_be_bytes(*ntp)),
            None => reader.push(&packet, now_ms),
        }
        frames.extend(std::iter::from_fn(|| reader.poll_frame()));
    }
    frames.retain(|it| !it.payload.is_empty());
    check(&frames);
    frames
}

fn check(frames: &[Frame]) {
    let (mut writer, mut out) = (ts::Writer::default(), Vec::new());
    for frame in frames {
        assert!(frame.time.0 < 1 << 56 && frame.payload.len() <= flv::limits::TAG_MAX);
        let classified = flv::frame(frame.kind, frame.time, frame.payload.clone());
        assert_eq!(classified.ok().flatten().as_ref(), Some(frame));
        out.clear();
        writer.write(frame, frame.time, &mut out);
        assert!(
            out.chunks(ts::PACKET)
                .all(|it| it.len() == ts::PACKET && it[0] == ts::SYNC)
        );
    }
}
