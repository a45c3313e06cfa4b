//! Bit fields of any length, the highest bit first.

/// Reads fields. Missing bits are `None`.
#[derive(Clone)]
pub(crate) struct Reader<'a> {
    data: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    pub(crate) const fn new(data: &'a [u8]) -> Self {
        Self { data, at: 0 }
    }

    /// The number of bits that have been read.
    pub(crate) const fn position(&self) -> usize {
        self.at
    }

    /// A field of up to 32 bits.
    pub(crate) fn take(&mut self, len: usize) -> Option<u32> {
        let end = self.at + len;
        let bytes = self.data.get(self.at / 8..end.div_ceil(8))?;
        let all = bytes.iter().fold(0, |all, it| all << 8 | u64::from(*it));
        self.at = end;
        u32::try_from(all >> ((8 - end % 8) % 8) & ((1 << len) - 1)).ok()
    }

    pub(crate) fn flag(&mut self) -> Option<bool> {
        Some(self.take(1)? == 1)
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        u8::try_from(self.take(8)?).ok()
    }

    pub(crate) fn skip(&mut self, len: usize) -> Option<()> {
        self.at = (self.at.checked_add(len)).filter(|end| *end <= self.data.len() * 8)?;
        Some(())
    }

    /// An unsigned Exp-Golomb code (H.264, 9.1).
    pub(crate) fn golomb(&mut self) -> Option<u32> {
        let mut zeros = 0;
        while !self.flag()? {
            zeros = Some(zeros + 1).filter(|zeros| *zeros < 32)?;
        }
        Some((1 << zeros) - 1 + self.take(zeros)?)
    }
}

/// Writes fields. The last byte is padded with zeros.
#[derive(Default)]
pub(crate) struct Writer {
    pub(crate) bytes: Vec<u8>,
    len: usize,
}

impl Writer {
    pub(crate) fn put(&mut self, len: usize, field: u32) {
        for bit in (0..len).rev() {
            if self.len.is_multiple_of(8) {
                self.bytes.push(0);
            }
            self.bytes[self.len / 8] |= u8::from(field >> bit & 1 == 1) << (7 - self.len % 8);
            self.len += 1;
        }
    }

    /// Copies a field, and returns it.
    pub(crate) fn copy(&mut self, from: &mut Reader<'_>, len: usize) -> Option<u32> {
        let field = from.take(len)?;
        self.put(len, field);
        Some(field)
    }

    pub(crate) const fn align(&mut self) {
        self.len = self.len.next_multiple_of(8);
    }
}
