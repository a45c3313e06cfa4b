//! Errors of reading and writing values.

use std::sync::Arc;

use crate::limits::Limit;

/// Why a value could not be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The input is truncated.
    #[error("input ends at offset {at} where {wanted} more bytes were expected")]
    Truncated {
        /// The offset of the missing part.
        at: usize,
        /// The number of bytes needed from there.
        wanted: usize,
    },
    /// An unknown or reserved marker.
    #[error("unknown {format} marker {marker:#04x} at offset {at}")]
    UnknownMarker {
        /// The offset of the marker.
        at: usize,
        /// The format of the surrounding data.
        format: Format,
        /// The marker.
        marker: u8,
    },
    /// An object end (AMF0 0x09) where a value was expected.
    #[error("object end outside of an object at offset {at}")]
    StrayObjectEnd {
        /// The offset of the marker.
        at: usize,
    },
    /// A reference to an unknown entry.
    #[error("reference to {table} {index} at offset {at}, which does not exist")]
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
    #[error("unknown externalizable class {:?} at offset {at}", shortened(class))]
    UnknownExternalizable {
        /// The offset of the object.
        at: usize,
        /// The class.
        class: Arc<str>,
    },
    /// The message exceeds a limit.
    #[error("{limit} at offset {at}")]
    Exceeds {
        /// The offset at which the limit was reached.
        at: usize,
        /// The limit.
        limit: Limit,
    },
    /// The value cannot be written.
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
}

/// Why a value cannot be encoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unwritable {
    /// It exceeds a limit.
    #[error("cannot write: {0}")]
    Exceeds(Limit),
    /// An AMF0 key or class name of more than 65 535 bytes.
    #[error("cannot write a name of {0} bytes, AMF0 ends at 65535")]
    NameTooLong(usize),
    /// A length or a count that the format cannot express.
    #[error("cannot write a length of {0}")]
    LengthTooLong(usize),
    /// An empty key in an AMF3 object or array, which would mark its end.
    #[error("cannot write an empty key to AMF3")]
    EmptyKey,
    /// A [`Value::Reference`](crate::Value::Reference) to a container that is not open here.
    #[error("cannot write a reference to container {0}, which is not open")]
    DanglingReference(u32),
    /// A [`Value::Reference`](crate::Value::Reference) to a container that is written in the
    /// other format, or whose index does not fit in 16 bits.
    #[error("cannot write a reference to container {0} from here")]
    UnreachableReference(u32),
    /// A [`TypedObject`](crate::value::TypedObject) with more sealed members than pairs, or
    /// with members besides an externalizable body.
    #[error("members of class {:?} contradict its traits", shortened(.0))]
    BadTraits(Arc<str>),
    /// An externalizable class that is not supported.
    #[error("cannot write externalizable class {:?}", shortened(.0))]
    UnknownExternalizable(Arc<str>),
    /// A kind of value that the target does not have (conversion to `rml_amf0`).
    #[error("the value is not one of the plain AMF0 kinds")]
    NotPlain,
}

/// The two formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Format {
    /// AMF0.
    #[display("AMF0")]
    Amf0,
    /// AMF3.
    #[display("AMF3")]
    Amf3,
}

/// The reference tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Table {
    /// Complex objects (AMF0 §2.9, AMF3 §2.2).
    #[display("object")]
    Objects,
    /// Strings (AMF3).
    #[display("string")]
    Strings,
    /// Traits (AMF3).
    #[display("traits")]
    Traits,
}

/// The start of a name from a peer, short enough for a line of a log.
fn shortened(name: &str) -> &str {
    const SHOWN: usize = 80;
    &name[..name.floor_char_boundary(SHOWN)]
}
