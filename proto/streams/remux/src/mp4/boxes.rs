//! Boxes, and the fields in them.

/// A box within some bytes.
#[derive(Clone, Copy)]
pub(super) struct Box<'a> {
    pub(super) name: &'a [u8; 4],
    /// The offset of its header.
    pub(super) at: usize,
    pub(super) content: &'a [u8],
}

/// The boxes that follow each other in `data`, up to the first truncated one.
pub(super) fn all(data: &[u8]) -> impl Iterator<Item = Box<'_>> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let (at, rest) = (next, data.get(next..)?);
        let (header, len) = match Fields(rest).u32()? {
            0 => (8, rest.len()),
            1 => (16, usize::try_from(Fields(rest.get(8..)?).u64()?).ok()?),
            len => (8, len as usize),
        };
        let (name, content) = (rest.get(4..)?.first_chunk()?, rest.get(header..len)?);
        next += len;
        Some(Box { name, at, content })
    })
}

/// The contents of the boxes with this name.
pub(super) fn named<'a>(data: &'a [u8], name: &[u8; 4]) -> impl Iterator<Item = &'a [u8]> {
    all(data)
        .filter(move |it| it.name == name)
        .map(|it| it.content)
}

pub(super) fn find<'a>(data: &'a [u8], name: &[u8; 4]) -> Option<&'a [u8]> {
    named(data, name).next()
}

/// Reads big-endian fields. Missing bytes are `None`.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    pub(super) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    pub(super) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(*self.take(4)?.first_chunk()?))
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        Some(u64::from_be_bytes(*self.take(8)?.first_chunk()?))
    }

    /// The version and flags of a box. Returns whether its times have 64 bits.
    pub(super) fn is_wide(&mut self) -> Option<bool> {
        Some(self.u32()? >> 24 == 1)
    }

    pub(super) fn time(&mut self, is_wide: bool) -> Option<u64> {
        match is_wide {
            true => self.u64(),
            false => self.u32().map(u64::from),
        }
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
