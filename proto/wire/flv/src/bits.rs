//! Bit fields of any length, the highest bit first.

/// Reads fields. Missing bits are `None`.
#[derive(Clone)]
pub struct Reader<'a> {
    data: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    /// Reads from the first bit of `data`.
    #[inline]
    pub const fn new(data: &'a [u8]) -> Self {
        Self { data, at: 0 }
    }

    /// The number of bits that have been read.
    pub const fn position(&self) -> usize {
        self.at
    }

    /// A field of up to 32 bits.
    #[inline]
    pub fn take(&mut self, len: usize) -> Option<u32> {
        let end = self.at + len;
        let bytes = self.data.get(self.at / 8..end.div_ceil(8))?;
        let all = bytes.iter().fold(0, |all, it| all << 8 | u64::from(*it));
        self.at = end;
        u32::try_from(all >> ((8 - end % 8) % 8) & ((1 << len) - 1)).ok()
    }

    /// One bit.
    pub fn flag(&mut self) -> Option<bool> {
        Some(self.take(1)? == 1)
    }

    /// Eight bits.
    pub fn byte(&mut self) -> Option<u8> {
        u8::try_from(self.take(8)?).ok()
    }

    /// Passes over `len` bits.
    pub fn skip(&mut self, len: usize) -> Option<()> {
        self.at = (self.at.checked_add(len)).filter(|end| *end <= self.data.len() * 8)?;
        Some(())
    }

    /// An unsigned Exp-Golomb code (H.264, 9.1).
    pub fn golomb(&mut self) -> Option<u32> {
        let mut zeros = 0;
        while !self.flag()? {
            zeros = Some(zeros + 1).filter(|zeros| *zeros < 32)?;
        }
        Some((1 << zeros) - 1 + self.take(zeros)?)
    }

    /// Passes over `count` Exp-Golomb codes.
    pub fn skip_codes(&mut self, count: u32) -> Option<()> {
        (0..count).try_for_each(|_| self.golomb().map(drop))
    }
}

/// Writes fields. The last byte is padded with zeros.
#[derive(Default)]
pub struct Writer {
    /// The fields so far.
    pub bytes: Vec<u8>,
    len: usize,
}

impl Writer {
    /// Appends the lowest `len` bits of `field`.
    pub fn put(&mut self, len: usize, field: u32) {
        for bit in (0..len).rev() {
            if self.len.is_multiple_of(8) {
                self.bytes.push(0);
            }
            self.bytes[self.len / 8] |= u8::from(field >> bit & 1 == 1) << (7 - self.len % 8);
            self.len += 1;
        }
    }

    /// Copies a field, and returns it.
    pub fn copy(&mut self, from: &mut Reader<'_>, len: usize) -> Option<u32> {
        let field = from.take(len)?;
        self.put(len, field);
        Some(field)
    }

    /// Continues at the next whole byte.
    pub const fn align(&mut self) {
        self.len = self.len.next_multiple_of(8);
    }
}
