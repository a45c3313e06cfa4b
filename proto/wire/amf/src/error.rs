//! Errors of reading and writing values.

use std::fmt;
use std::sync::Arc;

use crate::limits::Limit;

/// Why a value could not be read or written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The input is truncated.
    Truncated {
        /// The offset of the missing part.
        at: usize,
        /// The number of bytes needed from there.
        wanted: usize,
    },
    /// An unknown or reserved marker.
    UnknownMarker {
        /// The offset of the marker.
        at: usize,
        /// The format of the surrounding data.
        format: Format,
        /// The marker.
        marker: u8,
    },
    /// An object end (AMF0 0x09) where a value was expected.
    StrayObjectEnd {
        /// The offset of the marker.
        at: usize,
    },
    /// A reference to an unknown entry.
    NoSuchReference {
        /// The offset of the reference.
        at: usize,
        /// The table of the entry.
        table: Table,
        /// The index.
        index: u32,
    },
    /// An externalizable class (AMF3 §3.12) that is not supported. The length of its body is
    /// unknown, so the rest of the message cannot be read.
    UnknownExternalizable {
        /// The offset of the object.
        at: usize,
        /// The class.
        class: Arc<str>,
    },
    /// The message exceeds a limit.
    Exceeds {
        /// The offset at which the limit was reached.
        at: usize,
        /// The limit.
        limit: Limit,
    },
    /// The value cannot be written.
    Unwritable(Unwritable),
}

/// Why a value cannot be encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unwritable {
    /// It exceeds a limit.
    Exceeds(Limit),
    /// An AMF0 key or class name of more than 65 535 bytes.
    NameTooLong(usize),
    /// A length or a count that the format cannot express.
    LengthTooLong(usize),
    /// An empty key in an AMF3 object or array, which would mark its end.
    EmptyKey,
    /// A [`Value::Reference`](crate::Value::Reference) to a container that is not open here.
    DanglingReference(u32),
    /// A [`Value::Reference`](crate::Value::Reference) to a container that is written in the
    /// other format, or whose index does not fit in 16 bits.
    UnreachableReference(u32),
    /// A [`TypedObject`](crate::value::TypedObject) with more sealed members than pairs, or
    /// with members besides an externalizable body.
    BadTraits(Arc<str>),
    /// An externalizable class that is not supported.
    UnknownExternalizable(Arc<str>),
    /// A kind of value that the target does not have (conversion to `rml_amf0`).
    NotPlain,
}

/// Who caused the error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// The sender of the bytes.
    Peer,
    /// The caller, with a value that cannot be encoded.
    Caller,
}

/// The two formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// AMF0.
    Amf0,
    /// AMF3.
    Amf3,
}

/// The reference tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    /// Complex objects (AMF0 §2.9, AMF3 §2.2).
    Objects,
    /// Strings (AMF3).
    Strings,
    /// Traits (AMF3).
    Traits,
}

impl Error {
    /// Who caused the error.
    #[must_use]
    pub const fn blame(&self) -> Blame {
        match self {
            Self::Truncated { .. }
            | Self::UnknownMarker { .. }
            | Self::StrayObjectEnd { .. }
            | Self::NoSuchReference { .. }
            | Self::UnknownExternalizable { .. }
            | Self::Exceeds { .. } => Blame::Peer,
            Self::Unwritable(_) => Blame::Caller,
        }
    }
}

impl From<Unwritable> for Error {
    fn from(why: Unwritable) -> Self {
        Self::Unwritable(why)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated { at, wanted } => {
                write!(
                    f,
                    "input ends at offset {at} where {wanted} more bytes were expected"
                )
            }
            Self::UnknownMarker { at, format, marker } => {
                write!(f, "unknown {format} marker {marker:#04x} at offset {at}")
            }
            Self::StrayObjectEnd { at } => {
                write!(f, "object end outside of an object at offset {at}")
            }
            Self::NoSuchReference { at, table, index } => {
                write!(
                    f,
                    "reference to {table} {index} at offset {at}, which does not exist"
                )
            }
            Self::UnknownExternalizable { at, class } => {
                write!(
                    f,
                    "unknown externalizable class {:?} at offset {at}",
                    shortened(class)
                )
            }
            Self::Exceeds { at, limit } => write!(f, "{limit} at offset {at}"),
            Self::Unwritable(why) => why.fmt(f),
        }
    }
}

impl fmt::Display for Unwritable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exceeds(limit) => write!(f, "cannot write: {limit}"),
            Self::NameTooLong(len) => {
                write!(f, "cannot write a name of {len} bytes, AMF0 ends at 65535")
            }
            Self::LengthTooLong(len) => write!(f, "cannot write a length of {len}"),
            Self::EmptyKey => f.write_str("cannot write an empty key to AMF3"),
            Self::DanglingReference(ordinal) => {
                write!(
                    f,
                    "cannot write a reference to container {ordinal}, which is not open"
                )
            }
            Self::UnreachableReference(ordinal) => {
                write!(
                    f,
                    "cannot write a reference to container {ordinal} from here"
                )
            }
            Self::BadTraits(class) => {
                write!(
                    f,
                    "members of class {:?} contradict its traits",
                    shortened(class)
                )
            }
            Self::UnknownExternalizable(class) => {
                write!(
                    f,
                    "cannot write externalizable class {:?}",
                    shortened(class)
                )
            }
            Self::NotPlain => f.write_str("the value is not one of the plain AMF0 kinds"),
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Depth => "nested too deeply",
            Self::Values => "too many values in one message",
            Self::Bytes => "too many bytes in one message",
        })
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Amf0 => "AMF0",
            Self::Amf3 => "AMF3",
        })
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Objects => "object",
            Self::Strings => "string",
            Self::Traits => "traits",
        })
    }
}

impl std::error::Error for Error {}

/// The start of a name from a peer, short enough for a line of a log.
fn shortened(name: &str) -> &str {
    const SHOWN: usize = 80;
    &name[..name.floor_char_boundary(SHOWN)]
}
