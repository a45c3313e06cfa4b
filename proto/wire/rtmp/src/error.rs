//! Errors that end a connection, and which side caused them.

use std::fmt;

use crate::limits;

/// Who can fix the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// The peer violated the protocol or a limit.
    PeerMisbehaved,
    /// The peer uses a valid feature that this end does not support.
    PeerIncompatible,
}

/// Why a connection ends, unless a function says otherwise. Unknown messages are not errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// The first byte requests RTMPE (6, 8 or 9), the encrypted variant.
    Encrypted {
        /// The first byte.
        version: u8,
    },
    /// The first byte is an unknown version, or not RTMP at all.
    Version {
        /// The first byte.
        version: u8,
    },
    /// The first chunk of a chunk stream has a header of format 2 or 3, which needs a previous
    /// one.
    NoHeaderBefore {
        /// The chunk stream.
        chunk_stream: u32,
        /// The format, 2 or 3.
        format: u8,
    },
    /// A new message started on a chunk stream before the previous one was complete or aborted.
    Interrupted {
        /// The chunk stream.
        chunk_stream: u32,
        /// The announced length of the incomplete message in bytes.
        len: usize,
        /// The received part in bytes.
        received: usize,
    },
    /// A message is longer than [`limits::MESSAGE_MAX`].
    MessageTooLong {
        /// The chunk stream.
        chunk_stream: u32,
        /// The announced length in bytes.
        len: usize,
    },
    /// More than [`limits::CHUNK_STREAMS_MAX`] chunk streams.
    TooManyChunkStreams {
        /// The chunk stream above the limit.
        chunk_stream: u32,
    },
    /// More than [`limits::OPEN_ASSEMBLIES_MAX`] incomplete messages.
    TooManyIncomplete {
        /// The chunk stream above the limit.
        chunk_stream: u32,
    },
    /// Incomplete messages have more than [`limits::ASSEMBLY_BYTES_MAX`] bytes.
    IncompleteTooLarge {
        /// The chunk stream that exceeded the limit.
        chunk_stream: u32,
    },
    /// Set Chunk Size has the value 0, or its highest bit set (§5.4.1).
    ChunkSize {
        /// The value.
        size: u32,
    },
    /// A protocol control message is truncated.
    ControlTooShort {
        /// The message type id: 1, 2, 3, 5 or 6.
        type_id: u8,
        /// The length of its body in bytes.
        len: usize,
    },
    /// A user control message is truncated. This does not end the connection, because the
    /// carrier does not parse these messages.
    UserControlTooShort {
        /// The length of its body in bytes.
        len: usize,
    },
    /// An aggregate message is truncated.
    AggregateTruncated {
        /// The offset of the truncated part in the body.
        at: usize,
    },
}

impl Error {
    /// Who is to blame.
    #[must_use]
    pub const fn blame(&self) -> Blame {
        match self {
            Self::Encrypted { .. } | Self::Version { .. } => Blame::PeerIncompatible,
            Self::NoHeaderBefore { .. }
            | Self::Interrupted { .. }
            | Self::MessageTooLong { .. }
            | Self::TooManyChunkStreams { .. }
            | Self::TooManyIncomplete { .. }
            | Self::IncompleteTooLarge { .. }
            | Self::ChunkSize { .. }
            | Self::ControlTooShort { .. }
            | Self::UserControlTooShort { .. }
            | Self::AggregateTruncated { .. } => Blame::PeerMisbehaved,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Encrypted { version } => {
                write!(
                    f,
                    "the peer asks for RTMPE (version {version}), which is off"
                )
            }
            // Versions from 32 on are reserved, to distinguish text protocols (§5.2.2).
            Self::Version {
                version: version @ 32..,
            } => {
                write!(f, "not RTMP: the first byte is 0x{version:02x}")
            }
            Self::Version { version: 22 } => {
                f.write_str("not RTMP: the first byte is that of a TLS record")
            }
            Self::Version { version } => write!(f, "unsupported RTMP version {version}"),
            Self::NoHeaderBefore {
                chunk_stream,
                format,
            } => write!(
                f,
                "chunk stream {chunk_stream} begins with a header of format {format}, \
                 which repeats one that never was"
            ),
            Self::Interrupted {
                chunk_stream,
                len,
                received,
            } => write!(
                f,
                "a new message on chunk stream {chunk_stream} after {received} of {len} bytes \
                 of the one before"
            ),
            Self::MessageTooLong { chunk_stream, len } => write!(
                f,
                "a message has {len} bytes, at most {} are allowed (chunk stream {chunk_stream})",
                limits::MESSAGE_MAX
            ),
            Self::TooManyChunkStreams { chunk_stream } => write!(
                f,
                "too many chunk streams, at most {} are allowed (the last is {chunk_stream})",
                limits::CHUNK_STREAMS_MAX
            ),
            Self::TooManyIncomplete { chunk_stream } => write!(
                f,
                "too many incomplete messages, at most {} are allowed at once (the last on chunk \
                 stream {chunk_stream})",
                limits::OPEN_ASSEMBLIES_MAX
            ),
            Self::IncompleteTooLarge { chunk_stream } => write!(
                f,
                "incomplete messages have too many bytes, at most {} are allowed together (the \
                 last on chunk stream {chunk_stream})",
                limits::ASSEMBLY_BYTES_MAX
            ),
            Self::ChunkSize { size } => write!(f, "Set Chunk Size names {size}"),
            Self::ControlTooShort { type_id, len } => {
                write!(
                    f,
                    "a protocol control message of type {type_id} has only {len} bytes"
                )
            }
            Self::UserControlTooShort { len } => {
                write!(f, "a user control message has only {len} bytes")
            }
            Self::AggregateTruncated { at } => {
                write!(f, "an aggregate message ends inside the part at byte {at}")
            }
        }
    }
}

impl std::error::Error for Error {}
