//! Lists of segment names in about 16 bytes each, for links and for the indexes in an object store.
//!
//! ```text
//!   list    = format u8 (1) | segment*
//!   segment = 9 numbers, each the difference from what the segment before predicts, zigzag and LEB128
//! ```

mod list;

use model::{Epoch, MediaTime, RecordMode, leb128};

pub use self::list::List;
use crate::segment_name::Segment;

const FORMAT: u8 = 1;

const MODES: [RecordMode; 3] = [
    RecordMode::Replace,
    RecordMode::Append,
    RecordMode::AppendWithGap,
];

type Fields = [u64; 9];

/// Encodes a list. It is shortest if the segments are in order.
#[must_use]
pub fn pack(segments: &[Segment]) -> Vec<u8> {
    pack_all(&mut segments.iter().copied(), segments.len())
}

fn pack_all(segments: &mut dyn Iterator<Item = Segment>, count: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + 16 * count);
    out.push(FORMAT);
    let mut expected = Fields::default();
    for segment in segments {
        let fields = fields(&segment);
        for (field, expected) in fields.iter().zip(expected) {
            let difference = field.wrapping_sub(expected).cast_signed();
            leb128::put_signed(&mut out, difference);
        }
        expected = following(fields);
    }
    out
}

/// Reads a list; `None` if the bytes are none.
#[must_use]
pub fn unpack(bytes: &[u8]) -> Option<Vec<Segment>> {
    let mut segments = Vec::with_capacity(bytes.len() / 16);
    unpack_each(bytes, &mut |it| segments.push(it))?;
    Some(segments)
}

fn unpack_each(bytes: &[u8], take: &mut dyn FnMut(Segment)) -> Option<()> {
    let mut bytes = bytes.strip_prefix(&[FORMAT])?;
    let mut fields = Fields::default();
    while !bytes.is_empty() {
        for field in &mut fields {
            *field = field.wrapping_add_signed(leb128::take_signed(&mut bytes)?);
        }
        take(segment(fields)?);
        fields = following(fields);
    }
    Some(())
}

/// Appends a list with its length.
pub(crate) fn put_list(out: &mut Vec<u8>, segments: &[Segment]) {
    let list = pack(segments);
    leb128::put(out, list.len() as u64);
    out.extend(list);
}

pub(crate) fn take_list(bytes: &mut &[u8]) -> Option<Vec<Segment>> {
    unpack(take_bytes(bytes)?)
}

/// Reads a length, and so many bytes.
pub(crate) fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(leb128::take(bytes)?).ok()?;
    bytes.split_off(..len)
}

fn fields(segment: &Segment) -> Fields {
    let mode = MODES.iter().position(|mode| *mode == segment.mode);
    [
        segment.wall_ms,
        segment.first,
        segment.time.0,
        segment.next.wrapping_sub(segment.first),
        segment.duration_ms,
        segment.epoch.0,
        segment.discontinuity,
        segment.bytes,
        mode.unwrap_or_default() as u64,
    ]
}

fn segment(fields: Fields) -> Option<Segment> {
    let [wall_ms, first, time, frames, duration_ms, rest @ ..] = fields;
    let [epoch, discontinuity, bytes, mode] = rest;
    Some(Segment {
        wall_ms,
        epoch: Epoch(epoch),
        first,
        next: first.checked_add(frames).filter(|_| frames > 0)?,
        time: MediaTime(time),
        duration_ms,
        discontinuity,
        bytes,
        mode: *MODES.get(usize::try_from(mode).ok()?)?,
    })
}

/// A segment like this one that begins at its end.
const fn following(mut fields: Fields) -> Fields {
    let [wall_ms, first, time, frames, duration_ms, ..] = &mut fields;
    *wall_ms = wall_ms.wrapping_add(*duration_ms);
    *first = first.wrapping_add(*frames);
    *time = time.wrapping_add(*duration_ms);
    fields
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_format_is_fixed() {
        let names = [
            "1766538000123-57-0-412-0-6006-2-1873421r.flv",
            "1766538006129-57-412-830-6006-6006-2-1873500r.flv",
        ];
        let segments = names.map(|name| name.parse::<Segment>().unwrap());
        let packed = pack(&segments);
        assert_eq!(
            packed[packed.len() - 10..],
            [0, 0, 0, 12, 0, 0, 0, 158, 1, 0]
        );
        assert_eq!(unpack(&packed).unwrap(), segments);
        assert_eq!(unpack(&packed[..packed.len() - 1]), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(31),
            ..ProptestConfig::default()
        })]

        #[test]
        fn every_list_is_read_as_it_was_written(all in any::<Vec<Fields>>()) {
            let valid = |mut fields: Fields| {
                fields[8] %= 3;
                segment(fields)
            };
            let segments: Vec<Segment> = all.into_iter().filter_map(valid).collect();
            prop_assert_eq!(unpack(&pack(&segments)), Some(segments));
        }
    }
}
