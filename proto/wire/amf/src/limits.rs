//! Limits of one message, with their reasons.
//!
//! They apply to the *expanded* size of a message: a reference costs as much as its target,
//! each time. So any traversal of a value (printing, comparing, writing) stays within these
//! limits, however few bytes described it.

/// Nesting depth of containers. Real messages stay below ten; 64 levels of the reader and the
/// writer need a small part of a 2 MB stack, even without optimisation.
pub const MAX_DEPTH: usize = 64;

/// Values in one message, without keys. The largest real ones are the keyframe tables of
/// `onMetaData`: six hours with a keyframe every half second are 86 400 numbers. A value takes
/// 40 bytes of memory, a pair 56.
pub const MAX_VALUES: usize = 131_072;

/// Bytes of strings, keys, class names, XML, byte arrays and numeric vectors in one message.
/// An RTMP message has a 24-bit length.
pub const MAX_BYTES: usize = 16 * 1024 * 1024;

/// Nesting depth up to which `rml_amf0` is used, because it has no limit of its own.
pub const PLAIN_DEPTH: usize = 32;

/// The longest AMF0 string with a 16-bit length: keys, class names, short strings (AMF0 §1.3.1).
pub const SHORT_STRING: usize = 0xFFFF;

/// The largest length, count or index behind the flag bit of an AMF3 header (AMF3 §1.3.2).
pub(crate) const MAX_U28: usize = (1 << 28) - 1;

/// The largest number of sealed members (AMF3 §3.12, 25 bits).
pub(crate) const MAX_SEALED: usize = (1 << 25) - 1;

const _: () = assert!(PLAIN_DEPTH < MAX_DEPTH);

/// The limits of one reader or writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Nesting depth of containers. It limits the recursion, so a higher value needs a larger
    /// stack.
    pub depth: usize,
    /// Values, with references expanded.
    pub values: usize,
    /// Bytes of content, with references expanded.
    pub bytes: usize,
}

impl Limits {
    /// [`MAX_DEPTH`], [`MAX_VALUES`], [`MAX_BYTES`].
    pub const DEFAULT: Self = Self {
        depth: MAX_DEPTH,
        values: MAX_VALUES,
        bytes: MAX_BYTES,
    };
}

impl Default for Limits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// Which limit was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Limit {
    /// [`Limits::depth`].
    #[display("nested too deeply")]
    Depth,
    /// [`Limits::values`].
    #[display("too many values in one message")]
    Values,
    /// [`Limits::bytes`].
    #[display("too many bytes in one message")]
    Bytes,
}
