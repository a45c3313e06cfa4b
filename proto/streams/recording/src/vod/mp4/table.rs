//! The tables of a track: where its frames are, and when.

use remux::mp4::boxes::{find, u32_at, u64_at};

use crate::limits::VOD_BYTES_MAX;
use crate::vod::Unplayable;
use crate::vod::samples::FRAME_BYTES_MIN;

/// A frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) at: u64,
    pub(super) len: u32,
    /// When it is decoded, in units of the track.
    pub(super) time: i64,
    /// From then until it is shown.
    pub(super) composition: i32,
    pub(super) duration: u32,
    pub(super) is_key: bool,
    /// The number of its sample description, from 1.
    pub(super) description: u32,
}

impl Entry {
    /// When it is shown, in units of the track.
    pub(super) const fn shown(&self) -> i64 {
        self.time.saturating_add(self.composition as i64)
    }
}

/// The frames of a track, from the content of `stbl`.
#[derive(Clone)]
pub(super) struct Entries<'a> {
    sizes: Sizes<'a>,
    /// Where chunks begin.
    chunks: &'a [u8],
    is_long: bool,
    /// How many frames they have.
    in_chunk: &'a [u8],
    times: Runs<'a>,
    compositions: Option<Runs<'a>>,
    /// Numbers of key frames: all are some if it is `None`.
    keys: Option<&'a [u8]>,
    next_key: usize,
    /// The chunk behind the current one, and the run of `in_chunk` that it belongs to.
    chunk: usize,
    run: usize,
    /// What is left of the current one, and where.
    left: u32,
    at: u64,
    description: u32,
    index: usize,
    time: i64,
    is_damaged: bool,
}

impl<'a> Entries<'a> {
    pub(super) fn new(table: &'a [u8]) -> Result<Self, Unplayable> {
        let sizes = Sizes::find(table).ok_or(Unplayable::Damaged)?;
        if sizes.count > VOD_BYTES_MAX / FRAME_BYTES_MIN {
            return Err(Unplayable::TooLong);
        }
        let read = || {
            let (chunks, is_long) = match find(table, &[b"stco"]) {
                Some(chunks) => (chunks, false),
                None => (find(table, &[b"co64"])?, true),
            };
            Some(Self {
                sizes,
                chunks,
                is_long,
                in_chunk: find(table, &[b"stsc"])?,
                times: Runs::new(find(table, &[b"stts"])?),
                compositions: find(table, &[b"ctts"]).map(Runs::new),
                keys: find(table, &[b"stss"]),
                next_key: 0,
                chunk: 0,
                run: 0,
                left: 0,
                at: 0,
                description: 1,
                index: 0,
                time: 0,
                is_damaged: false,
            })
        };
        read().ok_or(Unplayable::Damaged)
    }

    /// Whether it ended because the tables are damaged.
    pub(super) const fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// When the next frame is decoded, in units of the track.
    pub(super) const fn time(&self) -> i64 {
        self.time
    }

    /// Goes to the next chunk. Returns whether there is one; `None` if the tables are damaged.
    fn go_on(&mut self) -> Option<bool> {
        if self.chunk >= u32_at(self.chunks, 4)? as usize {
            return Some(false);
        }
        // The run that begins at this chunk, which is counted from 1.
        let runs = u32_at(self.in_chunk, 4)? as usize;
        while self.run + 1 < runs
            && u32_at(self.in_chunk, 8 + 12 * (self.run + 1))
                .is_some_and(|first| first as usize <= self.chunk + 1)
        {
            self.run += 1;
        }
        self.at = match self.is_long {
            true => u64_at(self.chunks, 8 + 8 * self.chunk)?,
            false => u32_at(self.chunks, 8 + 4 * self.chunk)?.into(),
        };
        self.left = u32_at(self.in_chunk, 8 + 12 * self.run + 4)?;
        self.description = u32_at(self.in_chunk, 8 + 12 * self.run + 8)?;
        self.chunk += 1;
        Some(true)
    }

    /// The next frame; `Some(None)` behind the last one, and `None` if the tables are damaged.
    fn read(&mut self) -> Option<Option<Entry>> {
        while self.left == 0 {
            if !self.go_on()? {
                return Some(None);
            }
        }
        let Some(len) = self.sizes.at(self.index) else {
            return Some(None);
        };
        let is_key = self.keys.is_none_or(|keys| {
            let number = u32_at(keys, 8 + 4 * self.next_key);
            let is_key = number.is_some_and(|number| number as usize == self.index + 1);
            self.next_key += usize::from(is_key);
            // An empty table does not mean that nothing can be decoded.
            is_key || number.is_none() && self.index == 0
        });
        // Some writers correct their clock with a negative duration.
        let duration = Some(self.times.next()?).filter(|it| it.cast_signed() >= 0);
        let duration = duration.unwrap_or(1);
        let compositions = self.compositions.as_mut();
        let entry = Entry {
            at: self.at,
            len,
            time: self.time,
            // Some writers store negative ones in version 0, too.
            composition: compositions
                .and_then(Runs::next)
                .unwrap_or_default()
                .cast_signed(),
            duration,
            is_key,
            description: self.description,
        };
        self.at = self.at.checked_add(len.into())?;
        self.time = self.time.checked_add(duration.into())?;
        self.left -= 1;
        self.index += 1;
        Some(Some(entry))
    }
}

impl Iterator for Entries<'_> {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        if self.is_damaged {
            return None;
        }
        let read = self.read();
        self.is_damaged = read.is_none();
        read.flatten()
    }
}

/// The lengths of all frames.
#[derive(Clone)]
struct Sizes<'a> {
    table: &'a [u8],
    count: usize,
    /// If all have the same length.
    uniform: u32,
    /// Bits of a number.
    bits: usize,
}

impl<'a> Sizes<'a> {
    fn find(stbl: &'a [u8]) -> Option<Self> {
        if let Some(table) = find(stbl, &[b"stsz"]) {
            return Some(Self {
                table,
                count: u32_at(table, 8)? as usize,
                uniform: u32_at(table, 4)?,
                bits: 32,
            });
        }
        let table = find(stbl, &[b"stz2"])?;
        Some(Self {
            table,
            count: u32_at(table, 8)? as usize,
            uniform: 0,
            bits: usize::from(*table.get(7)?),
        })
    }

    /// `None` behind the last frame.
    fn at(&self, index: usize) -> Option<u32> {
        let numbers = self.table.get(12..)?;
        let byte = |at: usize| numbers.get(at).copied().map(u32::from);
        match self.bits {
            _ if index >= self.count => None,
            32 if self.uniform > 0 => Some(self.uniform),
            32 => u32_at(numbers, 4 * index),
            16 => Some(byte(2 * index)? << 8 | byte(2 * index + 1)?),
            8 => byte(index),
            4 => Some(byte(index / 2)? >> (4 * (1 - index % 2)) & 0xf),
            _ => None,
        }
    }
}

/// Numbers of a table that says how often each is repeated.
#[derive(Clone)]
struct Runs<'a> {
    table: &'a [u8],
    index: usize,
    left: u32,
    value: u32,
}

impl<'a> Runs<'a> {
    const fn new(table: &'a [u8]) -> Self {
        Self {
            table,
            index: 0,
            left: 0,
            value: 0,
        }
    }

    fn next(&mut self) -> Option<u32> {
        while self.left == 0 {
            if self.index >= u32_at(self.table, 4)? as usize {
                // Writers may leave out the last one.
                return (self.index > 0).then_some(self.value);
            }
            self.left = u32_at(self.table, 8 + 8 * self.index)?;
            self.value = u32_at(self.table, 12 + 8 * self.index)?;
            self.index += 1;
        }
        self.left -= 1;
        Some(self.value)
    }
}
