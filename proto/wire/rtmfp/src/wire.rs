//! Reading from a slice and writing into a buffer.

use crate::vlu;

/// The unread part of a slice. Each method reads from the front, or returns `None` and reads
/// nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Starts at the beginning of `bytes`.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// The unread bytes.
    #[must_use]
    pub const fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// Whether everything was read.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next `len` bytes.
    #[must_use]
    pub fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    /// The next `N` bytes.
    #[must_use]
    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    /// The next byte.
    #[must_use]
    pub fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    /// The next two bytes as a big-endian number.
    #[must_use]
    pub fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    /// The next four bytes as a big-endian number.
    #[must_use]
    pub fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    /// The next variable-length number.
    #[must_use]
    pub fn vlu(&mut self) -> Option<u64> {
        let (value, len) = vlu::parse(self.0)?;
        self.0 = &self.0[len..];
        Some(value)
    }

    /// Bytes with their length before them, as a variable-length number.
    #[must_use]
    pub fn counted(&mut self) -> Option<&'a [u8]> {
        let before = *self;
        let taken = self
            .vlu()
            .and_then(|len| usize::try_from(len).ok())
            .and_then(|len| self.bytes(len));
        if taken.is_none() {
            *self = before;
        }
        taken
    }

    /// Reads the rest.
    #[must_use]
    pub const fn take_rest(&mut self) -> &'a [u8] {
        let rest = self.0;
        self.0 = &[];
        rest
    }
}

/// The buffer is too short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no room left in the packet")]
pub struct NoRoom;

/// Writes into a buffer of the caller.
#[derive(Debug)]
pub struct Writer<'a> {
    buffer: &'a mut [u8],
    len: usize,
}

impl<'a> Writer<'a> {
    /// Starts at the beginning of `buffer`.
    #[must_use]
    pub const fn new(buffer: &'a mut [u8]) -> Self {
        Self { buffer, len: 0 }
    }

    /// The number of written bytes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether nothing was written.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The number of bytes that can still be written.
    #[must_use]
    pub const fn room(&self) -> usize {
        self.buffer.len() - self.len
    }

    /// The written bytes.
    #[must_use]
    pub fn written(&self) -> &[u8] {
        &self.buffer[..self.len]
    }

    /// Discards everything after the first `len` written bytes.
    pub const fn truncate(&mut self, len: usize) {
        if len < self.len {
            self.len = len;
        }
    }

    /// Writes `bytes`.
    ///
    /// # Errors
    /// They do not fit; nothing is written.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), NoRoom> {
        let room = self
            .buffer
            .get_mut(self.len..)
            .and_then(|rest| rest.get_mut(..bytes.len()))
            .ok_or(NoRoom)?;
        room.copy_from_slice(bytes);
        self.len += bytes.len();
        Ok(())
    }

    /// Writes one byte.
    ///
    /// # Errors
    /// It does not fit.
    pub fn u8(&mut self, value: u8) -> Result<(), NoRoom> {
        self.bytes(&[value])
    }

    /// Writes two bytes, big-endian.
    ///
    /// # Errors
    /// They do not fit.
    pub fn u16(&mut self, value: u16) -> Result<(), NoRoom> {
        self.bytes(&value.to_be_bytes())
    }

    /// Writes four bytes, big-endian.
    ///
    /// # Errors
    /// They do not fit.
    pub fn u32(&mut self, value: u32) -> Result<(), NoRoom> {
        self.bytes(&value.to_be_bytes())
    }

    /// Writes a variable-length number.
    ///
    /// # Errors
    /// It does not fit.
    pub fn vlu(&mut self, value: u64) -> Result<(), NoRoom> {
        self.len += vlu::write(value, &mut self.buffer[self.len..]).ok_or(NoRoom)?;
        Ok(())
    }

    /// Writes `bytes` with their length before them, as a variable-length number.
    ///
    /// # Errors
    /// They do not fit; nothing is written.
    pub fn counted(&mut self, bytes: &[u8]) -> Result<(), NoRoom> {
        let before = self.len;
        self.vlu(bytes.len() as u64)?;
        self.bytes(bytes).inspect_err(|_| self.len = before)
    }

    /// Overwrites two written bytes at `at`.
    pub(crate) fn patch_u16(&mut self, at: usize, value: u16) {
        if let Some(place) = self.buffer[..self.len].get_mut(at..at + 2) {
            place.copy_from_slice(&value.to_be_bytes());
        }
    }

    /// Changes a written byte at `at`.
    pub(crate) fn patch_u8(&mut self, at: usize, change: impl FnOnce(u8) -> u8) {
        if let Some(place) = self.buffer[..self.len].get_mut(at) {
            *place = change(*place);
        }
    }
}
