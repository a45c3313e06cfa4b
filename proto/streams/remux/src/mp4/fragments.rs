//! The samples of a media segment.

use std::collections::VecDeque;
use std::ops::Range;

use super::Error;
use super::boxes::{self, Fields};
use super::tracks::{Defaults, Track};
use crate::limits::{FRAME_BYTES_MAX, SAMPLES_MAX};

/// The flags of a sample that is no sync sample, or depends on others.
const NOT_KEY: u32 = 0x0101_0000;

#[derive(Debug)]
pub(super) struct Sample {
    /// The indexes of its track and sample entry.
    pub(super) track: usize,
    pub(super) entry: usize,
    pub(super) time: u64,
    pub(super) composition_ms: i32,
    pub(super) is_key: bool,
    pub(super) bytes: Range<usize>,
}

struct Segment<'a> {
    len: usize,
    /// The position of the segment in its file.
    offset: u64,
    tracks: &'a mut [Track],
    /// The samples of each track.
    samples: Vec<VecDeque<Sample>>,
    /// Samples and bytes of all runs. Runs may name the same bytes again and again.
    count: usize,
    bytes: usize,
}

/// The samples of all fragments by time. Each track keeps its order.
pub(super) fn read(
    data: &[u8],
    offset: u64,
    tracks: &mut [Track],
) -> Result<VecDeque<Sample>, Error> {
    let mut segment = Segment {
        len: data.len(),
        offset,
        samples: tracks.iter().map(|_| VecDeque::new()).collect(),
        tracks,
        count: 0,
        bytes: 0,
    };
    let mut fragments = boxes::all(data).filter(|it| it.name == b"moof").peekable();
    fragments.peek().ok_or(Error::Damaged)?;
    for fragment in fragments {
        let mut end = fragment.at;
        for traf in boxes::named(fragment.content, b"traf") {
            end = match segment.track_fragment(traf, fragment.at, end) {
                Some(end) => end,
                None if segment.count > SAMPLES_MAX => return Err(Error::TooManySamples),
                None => return Err(Error::Damaged),
            };
        }
    }
    let mut lanes = segment.samples;
    let earliest = || {
        let lanes = lanes.iter_mut().filter(|it| !it.is_empty());
        lanes.min_by_key(|it| it[0].time)?.pop_front()
    };
    Ok(std::iter::from_fn(earliest).collect())
}

impl Segment<'_> {
    /// Reads a `traf` (8.8.7 and 8.8.8). `after` is the end of the data of the one before; the end of its own is returned.
    fn track_fragment(&mut self, traf: &[u8], moof: usize, after: usize) -> Option<usize> {
        let mut header = Fields(boxes::find(traf, b"tfhd")?);
        let (flags, id) = (header.u32()?, header.u32()?);
        let index = self.tracks.iter().position(|it| it.id == id);
        let base = match (flags & 1 != 0, flags & 0x2_0000 != 0) {
            (true, _) => usize::try_from(header.u64()?.checked_sub(self.offset)?).ok()?,
            (false, true) => moof,
            (false, false) => after,
        };
        let known = index.map_or_else(Defaults::default, |it| self.tracks[it].defaults);
        let defaults = Defaults {
            entry: header.optional(flags, 0x2, known.entry)?,
            duration: header.optional(flags, 0x8, known.duration)?,
            size: header.optional(flags, 0x10, known.size)?,
            flags: header.optional(flags, 0x20, known.flags)?,
        };
        if let Some((index, tfdt)) = index.zip(boxes::find(traf, b"tfdt")) {
            let mut fields = Fields(tfdt);
            let is_wide = fields.is_wide()?;
            self.tracks[index].next = fields.time(is_wide)?;
        }
        let mut end = base;
        for trun in boxes::named(traf, b"trun") {
            let mut fields = Fields(trun);
            let (flags, count) = (fields.u32()?, fields.u32()?);
            self.count = self.count.saturating_add(count as usize);
            if self.count > SAMPLES_MAX {
                return None;
            }
            if flags & 1 != 0 {
                end = base.checked_add_signed(fields.u32()?.cast_signed() as isize)?;
            }
            let mut usual_flags = fields.optional(flags, 0x4, defaults.flags)?;
            for _ in 0..count {
                let duration = fields.optional(flags, 0x100, defaults.duration)?;
                let size = fields.optional(flags, 0x200, defaults.size)? as usize;
                let sample_flags = fields.optional(flags, 0x400, usual_flags)?;
                // Muxers write negative offsets into both versions of the box.
                let composition = fields.optional(flags, 0x800, 0)?.cast_signed();
                usual_flags = defaults.flags;
                let bytes = end..end.checked_add(size).filter(|end| *end <= self.len)?;
                self.bytes = Some(self.bytes + size).filter(|sum| *sum <= self.len)?;
                end = bytes.end;
                let Some(index) = index else { continue };
                let track = &mut self.tracks[index];
                let entry = (defaults.entry as usize).saturating_sub(1);
                track.entry(entry).filter(|_| size <= FRAME_BYTES_MAX)?;
                // A time before 0 is written in two's complement.
                let units = i128::from(track.next.cast_signed());
                let time = track.millis(units);
                let shown = track.millis(units + i128::from(composition));
                track.next = track.next.wrapping_add(duration.into());
                self.samples[index].extend((size > 0).then(|| Sample {
                    track: index,
                    entry,
                    time: crate::clock::media_time(time).0,
                    composition_ms: i32::try_from(shown - time).unwrap_or_default(),
                    is_key: sample_flags & NOT_KEY == 0,
                    bytes,
                }));
            }
        }
        Some(end)
    }
}
