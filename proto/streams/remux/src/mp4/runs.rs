//! The index of a fragment (ISO/IEC 14496-12, 8.8): for each track a `traf`, with runs of samples.

use super::boxes::{self, Fields, find, u32_at, u64_at};

/// The flags of a sample that is no sync sample, or depends on others.
const NOT_KEY: u32 = 0x0101_0000;

/// The values that samples have unless their run says otherwise.
#[derive(Clone, Copy, Debug, Default)]
pub struct Defaults {
    /// The number of the sample entry, from 1.
    pub entry: u32,
    duration: u32,
    size: u32,
    flags: u32,
}

impl Defaults {
    /// Those of a track, from the content of `mvex`.
    #[must_use]
    pub fn of_track(mvex: &[u8], id: u32) -> Self {
        let read = |trex: &[u8]| {
            let mut fields = Fields(trex.get(4..)?);
            fields.u32().filter(|track| *track == id)?;
            Some(Self {
                entry: fields.u32()?,
                duration: fields.u32()?,
                size: fields.u32()?,
                flags: fields.u32()?,
            })
        };
        boxes::named(mvex, b"trex")
            .find_map(read)
            .unwrap_or_default()
    }
}

/// What a `traf` says about all its runs.
#[derive(Debug)]
pub struct TrackFragment {
    /// The ID of the track.
    pub id: u32,
    /// The position in the file from which runs count.
    pub base: u64,
    /// When the first sample is decoded, in units of the track, if the fragment says so.
    pub time: Option<u64>,
    /// The track's defaults, with the fragment's changes.
    pub defaults: Defaults,
}

impl TrackFragment {
    /// Reads the content of a `traf`. `moof` is the position of its fragment, and `after` is the end of the previous `traf`'s data.
    #[must_use]
    pub fn read(
        traf: &[u8],
        moof: u64,
        after: u64,
        defaults_of: impl FnOnce(u32) -> Option<Defaults>,
    ) -> Option<Self> {
        let mut header = Fields(find(traf, &[b"tfhd"])?);
        let (flags, id) = (header.u32()?, header.u32()?);
        let base = match (flags & 1 != 0, flags & 0x2_0000 != 0) {
            (true, _) => u64_at(header.take(8)?, 0)?,
            (false, true) => moof,
            (false, false) => after,
        };
        let known = defaults_of(id).unwrap_or_default();
        let defaults = Defaults {
            entry: header.optional(flags, 0x2, known.entry)?,
            duration: header.optional(flags, 0x8, known.duration)?,
            size: header.optional(flags, 0x10, known.size)?,
            flags: header.optional(flags, 0x20, known.flags)?,
        };
        let time = match find(traf, &[b"tfdt"]) {
            Some(tfdt @ [1, ..]) => Some(u64_at(tfdt, 4)?),
            Some(tfdt) => Some(u32_at(tfdt, 4)?.into()),
            None => None,
        };
        Some(Self {
            id,
            base,
            time,
            defaults,
        })
    }

    /// Begins to read the content of a `trun`. Its data begins at `after`, unless it has an offset.
    #[must_use]
    pub fn run<'a>(&self, trun: &'a [u8], after: u64) -> Option<Run<'a>> {
        let mut fields = Fields(trun);
        let (flags, count) = (fields.u32()?, fields.u32()?);
        let end = if flags & 1 == 0 {
            after
        } else {
            self.base
                .checked_add_signed(fields.u32()?.cast_signed().into())?
        };
        Some(Run {
            count,
            end,
            next_flags: fields.optional(flags, 0x4, self.defaults.flags)?,
            defaults: self.defaults,
            flags,
            fields,
        })
    }
}

/// Samples whose bytes follow each other.
#[derive(Debug)]
pub struct Run<'a> {
    /// The number of samples. The caller must limit it: samples that are all alike take no bytes of the index.
    pub count: u32,
    /// The position in the file after the samples that have been read.
    pub end: u64,
    next_flags: u32,
    defaults: Defaults,
    flags: u32,
    fields: Fields<'a>,
}

/// A sample of a run. Its times are in units of the track.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The position in the file.
    pub at: u64,
    /// Bytes.
    pub size: u32,
    /// The time until the next sample is decoded.
    pub duration: u32,
    /// The time from decoding until the sample is shown.
    pub composition: i32,
    /// The sample depends on no other.
    pub is_key: bool,
}

impl Run<'_> {
    /// The next of the `count` samples; `None` if the run is damaged.
    pub fn sample(&mut self) -> Option<Sample> {
        let mut field = |bit, default| self.fields.optional(self.flags, bit, default);
        let sample = Sample {
            at: self.end,
            duration: field(0x100, self.defaults.duration)?,
            size: field(0x200, self.defaults.size)?,
            is_key: field(0x400, self.next_flags)? & NOT_KEY == 0,
            // Muxers write negative offsets into both versions of the box.
            composition: field(0x800, 0)?.cast_signed(),
        };
        self.next_flags = self.defaults.flags;
        self.end = self.end.checked_add(sample.size.into())?;
        Some(sample)
    }
}
