//! Errors that end a connection, and which side caused them.

use crate::limits;

/// Why a connection ends, unless a function says otherwise. Unknown messages are not errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The first byte requests RTMPE (6, 8 or 9), the encrypted variant.
    #[error("the peer asks for RTMPE (version {version}), which is off")]
    Encrypted {
        /// The first byte.
        version: u8,
    },
    /// The first byte is an unknown version, or not RTMP at all.
    #[error("{}", unsupported(*version))]
    Version {
        /// The first byte.
        version: u8,
    },
    /// The first chunk of a chunk stream has a header of format 2 or 3, which needs a previous
    /// one.
    #[error(
        "chunk stream {chunk_stream} begins with a header of format {format}, which repeats one that never was"
    )]
    NoHeaderBefore {
        /// The chunk stream.
        chunk_stream: u32,
        /// The format, 2 or 3.
        format: u8,
    },
    /// A new message started on a chunk stream before the previous one was complete or aborted.
    #[error(
        "a new message on chunk stream {chunk_stream} after {received} of {len} bytes of the one before"
    )]
    Interrupted {
        /// The chunk stream.
        chunk_stream: u32,
        /// The announced length of the incomplete message in bytes.
        len: usize,
        /// The received part in bytes.
        received: usize,
    },
    /// A message is longer than [`limits::MESSAGE_MAX`].
    #[error(
        "a message has {len} bytes, at most {} are allowed (chunk stream {chunk_stream})",
        limits::MESSAGE_MAX
    )]
    MessageTooLong {
        /// The chunk stream.
        chunk_stream: u32,
        /// The announced length in bytes.
        len: usize,
    },
    /// More than [`limits::CHUNK_STREAMS_MAX`] chunk streams.
    #[error(
        "too many chunk streams, at most {} are allowed (the last is {chunk_stream})",
        limits::CHUNK_STREAMS_MAX
    )]
    TooManyChunkStreams {
        /// The chunk stream above the limit.
        chunk_stream: u32,
    },
    /// More than [`limits::OPEN_ASSEMBLIES_MAX`] incomplete messages.
    #[error(
        "too many incomplete messages, at most {} are allowed at once (the last on chunk stream {chunk_stream})",
        limits::OPEN_ASSEMBLIES_MAX
    )]
    TooManyIncomplete {
        /// The chunk stream above the limit.
        chunk_stream: u32,
    },
    /// Incomplete messages have more than [`limits::ASSEMBLY_BYTES_MAX`] bytes.
    #[error(
        "incomplete messages have too many bytes, at most {} are allowed together (the last on chunk stream {chunk_stream})",
        limits::ASSEMBLY_BYTES_MAX
    )]
    IncompleteTooLarge {
        /// The chunk stream that exceeded the limit.
        chunk_stream: u32,
    },
    /// Set Chunk Size has the value 0, or its highest bit set (§5.4.1).
    #[error("Set Chunk Size names {size}")]
    ChunkSize {
        /// The value.
        size: u32,
    },
    /// A protocol control message is truncated.
    #[error("a protocol control message of type {type_id} has only {len} bytes")]
    ControlTooShort {
        /// The message type id: 1, 2, 3, 5 or 6.
        type_id: u8,
        /// The length of its body in bytes.
        len: usize,
    },
    /// A user control message is truncated. This does not end the connection, because the
    /// carrier does not parse these messages.
    #[error("a user control message has only {len} bytes")]
    UserControlTooShort {
        /// The length of its body in bytes.
        len: usize,
    },
    /// An aggregate message is truncated.
    #[error("an aggregate message ends inside the part at byte {at}")]
    AggregateTruncated {
        /// The offset of the truncated part in the body.
        at: usize,
    },
}

fn unsupported(version: u8) -> String {
    match version {
        // Versions from 32 on are reserved, to distinguish text protocols (§5.2.2).
        32.. => format!("not RTMP: the first byte is 0x{version:02x}"),
        22 => "not RTMP: the first byte is that of a TLS record".to_owned(),
        _ => format!("unsupported RTMP version {version}"),
    }
}
