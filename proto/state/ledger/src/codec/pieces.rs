//! Writes and reads a snapshot in pieces, so that its bytes are never in memory as a whole.

use bytes::{Buf, Bytes, BytesMut};

use super::{Coded, Error, Reader, put_len};

/// Bytes that are given out at once, and the row that crosses this.
const PIECE_BYTES: usize = 256 * 1024;

/// The snapshot that is written.
pub(crate) struct PieceWriter<'a, E> {
    sink: &'a mut dyn FnMut(&[u8]) -> Result<(), E>,
    piece: Vec<u8>,
}

impl<'a, E> PieceWriter<'a, E> {
    pub(crate) fn new(sink: &'a mut dyn FnMut(&[u8]) -> Result<(), E>) -> Self {
        Self {
            sink,
            piece: Vec::with_capacity(2 * PIECE_BYTES),
        }
    }

    pub(crate) fn put(&mut self, value: &impl Coded) -> Result<(), E> {
        value.put(&mut self.piece);
        if self.piece.len() < PIECE_BYTES {
            return Ok(());
        }
        self.flush()
    }

    pub(crate) fn byte(&mut self, byte: u8) {
        self.piece.push(byte);
    }

    /// A table is its rows in the order of their keys.
    pub(crate) fn rows<'r, K: Coded + 'r, V: Coded + 'r>(
        &mut self,
        len: usize,
        rows: impl Iterator<Item = (&'r K, &'r V)>,
    ) -> Result<(), E> {
        put_len(&mut self.piece, len);
        for (key, value) in rows {
            key.put(&mut self.piece);
            self.put(value)?;
        }
        Ok(())
    }

    pub(crate) fn flush(&mut self) -> Result<(), E> {
        if !self.piece.is_empty() {
            (self.sink)(&self.piece)?;
            self.piece.clear();
        }
        Ok(())
    }
}

/// With fewer bytes than this, more are fetched: most rows are shorter, and are decoded once.
const AHEAD_MIN: usize = 2 * 1024 * 1024;

/// Up to this many.
const AHEAD: usize = 4 * AHEAD_MIN;

/// The snapshot that is read.
pub(crate) struct PieceReader<'a> {
    source: &'a mut dyn FnMut() -> Option<Bytes>,
    ahead: BytesMut,
    over: bool,
}

impl<'a> PieceReader<'a> {
    pub(crate) fn new(source: &'a mut dyn FnMut() -> Option<Bytes>) -> Self {
        Self {
            source,
            ahead: BytesMut::new(),
            over: false,
        }
    }

    pub(crate) fn take<T: Coded>(&mut self) -> Result<T, Error> {
        self.take_by(T::take)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Error> {
        self.take_by(|from| from.u8())
    }

    fn take_by<T>(
        &mut self,
        take: impl Fn(&mut Reader<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.ahead.len() < AHEAD_MIN {
            self.look_ahead(AHEAD);
        }
        loop {
            let mut reader = Reader::copying(&self.ahead);
            match take(&mut reader) {
                Ok(value) => {
                    let taken = self.ahead.len() - reader.left();
                    self.ahead.advance(taken);
                    return Ok(value);
                }
                Err(Error::Short) if !self.over => self.look_ahead(2 * self.ahead.len()),
                Err(error) => return Err(error),
            }
        }
    }

    fn look_ahead(&mut self, enough: usize) {
        while !self.over && self.ahead.len() < enough.max(1) {
            match (self.source)() {
                Some(piece) => self.ahead.extend_from_slice(&piece),
                None => self.over = true,
            }
        }
    }

    /// Gives each row of a table to `each`.
    pub(crate) fn rows<K: Coded + Ord + Clone, V: Coded>(
        &mut self,
        mut each: impl FnMut(K, V),
    ) -> Result<(), Error> {
        let count = self.take_by(|from| from.u64())?;
        let mut last = None;
        for _ in 0..count {
            let (key, value) = self.take_by(|from| Ok((K::take(from)?, V::take(from)?)))?;
            if last.as_ref().is_some_and(|last| *last >= key) {
                return Err(Error::Contradiction("rows out of order"));
            }
            last = Some(key.clone());
            each(key, value);
        }
        Ok(())
    }

    /// There must be nothing left.
    pub(crate) fn end(mut self) -> Result<(), Error> {
        self.look_ahead(1);
        match self.ahead.len() {
            0 => Ok(()),
            len => Err(Error::Trailing(len)),
        }
    }
}
