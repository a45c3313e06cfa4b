//! What the fuzz targets `mpegts` and `fmp4` do with their inputs, here so that ordinary tests replay the corpora.

use bytes::Bytes;
use model::{Class, Frame, Kind};

use crate::limits::{FRAME_BYTES_MAX, INTERLEAVE_BYTES_MAX};
use crate::{mp4, packed, ts};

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
