//! Parses chunks and assembles messages.
//!
//! The reader only stores bytes of incomplete messages. An incomplete chunk header (at most 17
//! bytes) remains in the caller's buffer, and the body is read as it arrives. So each byte is
//! processed once, however the stream is split.

use bytes::{Buf, Bytes, BytesMut};

use super::header::{Basic, Fields, Format};
use crate::{Error, limits};

/// A complete message of any type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RawMessage {
    pub(crate) type_id: u8,
    pub(crate) stream: u32,
    pub(crate) time: u32,
    pub(crate) payload: Bytes,
    /// The stamp of its first chunk.
    pub(crate) stamp: u64,
}

/// Assembles the messages of a byte stream.
#[derive(Debug)]
pub(crate) struct Reader {
    chunk_size: usize,
    /// In the order of their first chunks. There are few, so they are searched linearly.
    streams: Vec<ChunkStream>,
    /// The current chunk, whose body is incomplete.
    chunk: Option<Chunk>,
    /// The number of incomplete messages.
    incomplete: usize,
    /// The number of their bytes.
    held: usize,
    /// The stamp of messages that start now.
    stamp: u64,
}

/// The last header of a chunk stream, and its incomplete message.
#[derive(Debug)]
struct ChunkStream {
    id: u32,
    len: usize,
    type_id: u8,
    stream: u32,
    time: u32,
    /// The time difference of a new message with format 3.
    step: u32,
    /// The extended timestamp of the last header of format 0, 1 or 2, if it had one.
    extended: Option<u32>,
    /// The received part of an incomplete message; empty if there is none.
    partial: Vec<u8>,
    /// The stamp of the incomplete message.
    stamp: u64,
}

#[derive(Clone, Copy, Debug)]
struct Chunk {
    /// Index into the streams.
    at: usize,
    /// The rest of the body, in bytes.
    left: usize,
}

impl Reader {
    pub(crate) const fn new() -> Self {
        Self {
            chunk_size: limits::CHUNK_SIZE_DEFAULT as usize,
            streams: Vec::new(),
            chunk: None,
            incomplete: 0,
            held: 0,
            stamp: 0,
        }
    }

    /// Reads the front of `input` up to the end of the next message. `None` if more bytes are
    /// needed.
    pub(crate) fn next(&mut self, input: &mut BytesMut) -> Result<Option<RawMessage>, Error> {
        loop {
            let chunk = match self.chunk {
                Some(chunk) => chunk,
                None => match self.header(input)? {
                    Some(chunk) => chunk,
                    None => return Ok(None),
                },
            };
            if chunk.left > 0 && input.is_empty() {
                self.chunk = Some(chunk);
                return Ok(None);
            }
            if let Some(message) = self.body(chunk, input)? {
                return Ok(Some(message));
            }
        }
    }

    /// Sets the chunk size after a Set Chunk Size (§5.4.1).
    pub(crate) fn set_chunk_size(&mut self, size: u32) {
        self.chunk_size = size as usize;
    }

    /// Discards the incomplete message of a chunk stream, if there is one (§5.4.2).
    pub(crate) fn abort(&mut self, chunk_stream: u32) {
        if let Some(stream) = self
            .streams
            .iter_mut()
            .find(|stream| stream.id == chunk_stream)
            && !stream.partial.is_empty()
        {
            self.incomplete -= 1;
            self.held -= stream.partial.len();
            stream.partial = Vec::new();
        }
    }

    /// Sets the stamp of messages that start from now on.
    pub(crate) const fn set_stamp(&mut self, stamp: u64) {
        self.stamp = stamp;
    }

    /// Bytes of incomplete messages.
    pub(crate) const fn held(&self) -> usize {
        self.held
    }

    pub(crate) fn footprint(&self, add: impl FnOnce(usize, usize)) {
        let usual = &self.streams[..self.streams.len().min(8)];
        add(usual.as_ptr().addr(), size_of_val(usual));
    }

    /// Reads a chunk header, if it is complete.
    fn header(&mut self, input: &mut BytesMut) -> Result<Option<Chunk>, Error> {
        let Some(basic) = Basic::parse(input) else {
            return Ok(None);
        };
        let rest = &input[basic.len..];
        let known = self
            .streams
            .iter()
            .position(|stream| stream.id == basic.chunk_stream);
        let (at, len) = match (known, basic.format) {
            (Some(at), Format::Same) => match self.streams[at].repeat(rest) {
                Some(len) => (at, len),
                None => return Ok(None),
            },
            (Some(at), Format::Full | Format::SameStream | Format::SameLength) => {
                let Some(fields) = Fields::parse(basic.format, rest) else {
                    return Ok(None);
                };
                self.streams[at].update(&fields)?;
                (at, fields.len)
            }
            // librtmp starts a chunk stream with format 1 when it responds to a ping, and means
            // message stream 0.
            (None, Format::Full | Format::SameStream) => {
                let Some(fields) = Fields::parse(basic.format, rest) else {
                    return Ok(None);
                };
                if self.streams.len() == limits::CHUNK_STREAMS_MAX {
                    return Err(Error::TooManyChunkStreams {
                        chunk_stream: basic.chunk_stream,
                    });
                }
                let mut stream = ChunkStream::new(basic.chunk_stream);
                stream.update(&fields)?;
                self.streams.push(stream);
                (self.streams.len() - 1, fields.len)
            }
            (None, Format::SameLength | Format::Same) => {
                return Err(Error::NoHeaderBefore {
                    chunk_stream: basic.chunk_stream,
                    format: basic.format.number(),
                });
            }
        };
        input.advance(basic.len + len);
        let stream = &mut self.streams[at];
        if stream.partial.is_empty() {
            stream.stamp = self.stamp;
        }
        Ok(Some(Chunk {
            at,
            left: self.chunk_size.min(stream.len - stream.partial.len()),
        }))
    }

    /// Reads the available part of a chunk's body. Returns the message if it is complete.
    fn body(&mut self, chunk: Chunk, input: &mut BytesMut) -> Result<Option<RawMessage>, Error> {
        let stream = &mut self.streams[chunk.at];
        let here = chunk.left.min(input.len());
        if stream.partial.is_empty() {
            if here == stream.len {
                self.chunk = None;
                return Ok(Some(stream.message(take(input, here))));
            }
            if self.incomplete == limits::OPEN_ASSEMBLIES_MAX {
                return Err(Error::TooManyIncomplete {
                    chunk_stream: stream.id,
                });
            }
            // Usually the other chunks are in the same read. Growing with each of them would copy the body several times.
            if self.incomplete == 0 {
                stream.partial.reserve_exact(stream.len.min(input.len()));
            }
            self.incomplete += 1;
        }
        if self.held + here > limits::ASSEMBLY_BYTES_MAX {
            return Err(Error::IncompleteTooLarge {
                chunk_stream: stream.id,
            });
        }
        self.held += here;
        stream.append(&input[..here]);
        input.advance(here);
        let left = chunk.left - here;
        self.chunk = (left > 0).then_some(Chunk { left, ..chunk });
        if stream.partial.len() < stream.len {
            return Ok(None);
        }
        self.incomplete -= 1;
        self.held -= stream.len;
        let payload = Bytes::from(std::mem::take(&mut stream.partial));
        Ok(Some(stream.message(payload)))
    }
}

impl ChunkStream {
    const fn new(id: u32) -> Self {
        Self {
            id,
            len: 0,
            type_id: 0,
            stream: 0,
            time: 0,
            step: 0,
            extended: None,
            partial: Vec::new(),
            stamp: 0,
        }
    }

    /// Applies a header of format 0, 1 or 2.
    fn update(&mut self, fields: &Fields) -> Result<(), Error> {
        let (len, type_id) = fields.body.unwrap_or((self.len, self.type_id));
        self.extended = fields.extended.then_some(fields.time);
        if !self.partial.is_empty() {
            // A continuation SHOULD have format 3 (§5.3.1.2.4), so another format is accepted
            // if it describes the same message.
            if (len, type_id) == (self.len, self.type_id) {
                return Ok(());
            }
            return Err(Error::Interrupted {
                chunk_stream: self.id,
                len: self.len,
                received: self.partial.len(),
            });
        }
        if len > limits::MESSAGE_MAX {
            return Err(Error::MessageTooLong {
                chunk_stream: self.id,
                len,
            });
        }
        self.len = len;
        self.type_id = type_id;
        self.step = fields.time;
        if let Some(stream) = fields.stream {
            self.stream = stream;
            // For format 3 after format 0, the difference is the time itself (§5.3.1.2.4).
            self.time = fields.time;
        } else {
            self.time = self.time.wrapping_add(fields.time);
        }
        Ok(())
    }

    /// Applies a header of format 3. `rest` follows its basic header. Returns the length of its
    /// extended timestamp, or `None` if that needs more bytes.
    fn repeat(&mut self, rest: &[u8]) -> Option<usize> {
        let begins = self.partial.is_empty();
        let time = if begins {
            self.time.wrapping_add(self.step)
        } else {
            self.time
        };
        let len = match self.extended {
            None => 0,
            Some(field) => extended_len(rest, [field, time])?,
        };
        self.time = time;
        Some(len)
    }

    /// Allocates memory for received bytes, not for the announced length.
    fn append(&mut self, bytes: &[u8]) {
        let needed = self.partial.len() + bytes.len();
        if needed > self.partial.capacity() {
            let wanted = needed
                .max(2 * self.partial.len())
                .max(limits::ASSEMBLY_START);
            self.partial
                .reserve_exact(wanted.min(self.len) - self.partial.len());
        }
        self.partial.extend_from_slice(bytes);
    }

    const fn message(&self, payload: Bytes) -> RawMessage {
        RawMessage {
            type_id: self.type_id,
            stream: self.stream,
            time: self.time,
            payload,
            stamp: self.stamp,
        }
    }
}

/// Returns the length of a format 3 header's extended timestamp: 4 or 0 bytes. It is present if
/// the previous header had one (§5.3.1.3), but old encoders omit it. So the bytes are a
/// timestamp if they repeat the previous one or, as some encoders write it, are the message's
/// own time. `None` if there are too few bytes to decide.
fn extended_len(rest: &[u8], candidates: [u32; 2]) -> Option<usize> {
    let seen = &rest[..rest.len().min(4)];
    // The first different byte decides, so that a body that ends within these four bytes is not
    // delayed until the next chunk arrives.
    if !candidates
        .iter()
        .any(|field| field.to_be_bytes().starts_with(seen))
    {
        return Some(0);
    }
    (seen.len() == 4).then_some(4)
}

/// Takes a complete body from the front of the read buffer.
fn take(input: &mut BytesMut, len: usize) -> Bytes {
    if len < limits::COPY_BELOW {
        let body = Bytes::copy_from_slice(&input[..len]);
        input.advance(len);
        body
    } else {
        input.split_to(len).freeze()
    }
}

/// Makes a slice of a larger body a message of its own.
pub(crate) fn own(slice: Bytes) -> Bytes {
    if slice.len() < limits::COPY_BELOW {
        Bytes::copy_from_slice(&slice)
    } else {
        slice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_follows_the_received_bytes_not_the_announced_length() {
        let mut reader = Reader::new();
        reader.set_chunk_size(limits::CHUNK_SIZE_MAX);
        let mut input = BytesMut::from(&[6, 0, 0, 0, 0x80, 0, 0, 9, 1, 0, 0, 0][..]);
        let mut received = 0;
        for len in [1, 10, 5000, 1, 70_000, 65_536] {
            input.extend_from_slice(&vec![0; len]);
            assert_eq!(reader.next(&mut input), Ok(None));
            received += len;
            let reserved = reader.streams[0].partial.capacity();
            assert!(
                reserved <= (2 * received).max(limits::ASSEMBLY_START),
                "{reserved} bytes"
            );
            assert_eq!(reader.held(), received);
        }
    }

    #[test]
    fn only_one_incomplete_message_reserves_memory_for_the_rest_of_a_read() {
        let (mut reader, mut input) = (Reader::new(), BytesMut::new());
        reader.set_chunk_size(5_000);
        for id in 3..6 {
            input.extend_from_slice(&[id, 0, 0, 0, 0x80, 0, 0, 9, 1, 0, 0, 0]);
            input.extend_from_slice(&[7; 5_000]);
        }
        assert_eq!(reader.next(&mut input), Ok(None));
        let reserved = [0, 1, 2].map(|at| reader.streams[at].partial.capacity());
        assert_eq!(reserved, [15_024, 5_000, 5_000]);
    }

    #[test]
    fn a_complete_message_keeps_no_more_memory_than_it_has_bytes() {
        let mut reader = Reader::new();
        reader.set_chunk_size(10_000);
        let mut input = BytesMut::from(&[6, 0, 0, 0, 0, 0x27, 0x10, 9, 1, 0, 0, 0][..]);
        for _ in 0..9 {
            input.extend_from_slice(&[7; 1000]);
            assert_eq!(reader.next(&mut input), Ok(None));
        }
        assert_eq!(reader.streams[0].partial.capacity(), 10_000);
        input.extend_from_slice(&[7; 1000]);
        assert_eq!(
            reader.next(&mut input).unwrap().unwrap().payload.len(),
            10_000
        );
        assert_eq!(reader.streams[0].partial.capacity(), 0);
    }
}
