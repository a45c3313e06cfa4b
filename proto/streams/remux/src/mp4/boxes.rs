//! Boxes, and the fields in them.

/// The first bytes of a box.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Its type.
    pub name: [u8; 4],
    /// Its length with the header; `None` if it reaches to the end of the file.
    pub len: Option<u64>,
    /// Bytes of the header.
    pub own: u64,
}

impl Header {
    /// Reads the header of a box from its first 16 bytes, or what there is of them.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let name = *bytes.get(4..)?.first_chunk()?;
        let (len, own) = match u32_at(bytes, 0)? {
            0 => (None, 8),
            1 => (Some(u64_at(bytes, 8)?), 16),
            len => (Some(len.into()), 8),
        };
        len.is_none_or(|len| len >= own)
            .then_some(Self { name, len, own })
    }

    /// Whether a file or a segment may begin with this box.
    #[must_use]
    pub fn begins_a_file(&self) -> bool {
        const FIRST: [&[u8; 4]; 14] = [
            b"ftyp", b"styp", b"moov", b"moof", b"mdat", b"sidx", b"emsg", b"prft", b"free",
            b"skip", b"wide", b"pnot", b"junk", b"uuid",
        ];
        FIRST.contains(&&self.name)
    }
}

/// A box within some bytes.
#[derive(Clone, Copy, Debug)]
pub struct Box<'a> {
    /// Its type.
    pub name: [u8; 4],
    /// The offset of its header.
    pub at: usize,
    /// What follows the header. A box that is cut off has what there is.
    pub content: &'a [u8],
    /// The box is not cut off.
    pub is_whole: bool,
}

/// The boxes that follow each other in `data`.
pub fn all(data: &[u8]) -> impl Iterator<Item = Box<'_>> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let (at, rest) = (next, data.get(next..)?);
        let header = Header::read(rest)?;
        let stated = header
            .len
            .map_or(rest.len(), |len| usize::try_from(len).unwrap_or(usize::MAX));
        let len = stated.min(rest.len());
        next += len;
        Some(Box {
            name: header.name,
            at,
            content: rest.get(usize::try_from(header.own).ok()?..len)?,
            is_whole: len == stated,
        })
    })
}

/// The contents of the boxes with this name.
pub fn named<'a>(data: &'a [u8], name: &[u8; 4]) -> impl Iterator<Item = &'a [u8]> {
    all(data)
        .filter(move |found| found.name == *name)
        .map(|found| found.content)
}

/// The content of a box in boxes.
#[must_use]
pub fn find<'a>(data: &'a [u8], path: &[&[u8; 4]]) -> Option<&'a [u8]> {
    path.iter()
        .try_fold(data, |data, name| named(data, name).next())
}

/// The big-endian number at an offset.
#[must_use]
pub fn u32_at(content: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*content.get(at..)?.first_chunk()?))
}

/// Like [`u32_at`].
#[must_use]
pub fn u64_at(content: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_be_bytes(*content.get(at..)?.first_chunk()?))
}

/// The field after the dates of `mvhd`, `mdhd` or `tkhd`: the timescale, or the ID of the track.
#[must_use]
pub fn after_dates(content: &[u8]) -> Option<u32> {
    u32_at(content, if content.first() == Some(&1) { 20 } else { 12 })
}

/// The edits in an `elst`: the length in units of the movie, and the beginning in units of the track. A pause has a negative beginning.
pub fn edits(elst: &[u8]) -> impl Iterator<Item = (u64, i64)> {
    let is_wide = elst.first() == Some(&1);
    let read = move |index: usize| {
        if is_wide {
            let at = 8 + 20 * index;
            Some((u64_at(elst, at)?, u64_at(elst, at + 8)?.cast_signed()))
        } else {
            let at = 8 + 12 * index;
            Some((
                u32_at(elst, at)?.into(),
                u32_at(elst, at + 4)?.cast_signed().into(),
            ))
        }
    };
    (0..u32_at(elst, 4).unwrap_or_default() as usize).map_while(read)
}

/// Reads big-endian fields. Missing bytes are `None`.
#[derive(Debug)]
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    pub(super) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    pub(super) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        u32_at(self.take(4)?, 0)
    }

    /// A field that is there if `flags` has this bit. Otherwise it has the value `default`.
    pub(super) fn optional(&mut self, flags: u32, bit: u32, default: u32) -> Option<u32> {
        if flags & bit == 0 {
            Some(default)
        } else {
            self.u32()
        }
    }
}
