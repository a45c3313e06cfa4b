//! Errors of FLV data, and their causes.

use std::fmt;

/// Why data was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// The data is invalid.
    PeerMisbehaved(Misbehaviour),
    /// The data is valid, but not supported.
    Unsupported(Feature),
    /// The data exceeds a limit.
    LimitExceeded(Limit),
}

/// Invalid data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misbehaviour {
    /// `@setDataFrame` or `@clearDataFrame` without a name.
    UnnamedDataFrame,
    /// The file does not begin with `FLV`.
    NotFlv,
    /// The file's header is shorter than the minimum.
    ShortHeader {
        /// The length in the header.
        claimed: u32,
    },
}

/// An unsupported feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Tags with the filter bit: encrypted files (FLV 10.1, annex F).
    FilteredTag,
    /// A file version other than 1.
    Version(u8),
}

/// An exceeded limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The length of a tag's payload.
    TagSize {
        /// Its length in bytes.
        len: usize,
        /// The maximum.
        max: usize,
    },
    /// The length of the file's header.
    HeaderSize {
        /// Its length in bytes.
        len: u32,
        /// The maximum.
        max: u32,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PeerMisbehaved(Misbehaviour::UnnamedDataFrame) => {
                f.write_str("a data frame is set or cleared without a name")
            }
            Self::PeerMisbehaved(Misbehaviour::NotFlv) => f.write_str("this is no FLV file"),
            Self::PeerMisbehaved(Misbehaviour::ShortHeader { claimed }) => {
                write!(
                    f,
                    "the file's header claims {claimed} bytes, it has at least 9"
                )
            }
            Self::Unsupported(Feature::FilteredTag) => f.write_str("the file is encrypted"),
            Self::Unsupported(Feature::Version(version)) => {
                write!(f, "FLV version {version} is unknown")
            }
            Self::LimitExceeded(Limit::TagSize { len, max }) => {
                write!(f, "a tag has {len} bytes, at most {max} are accepted")
            }
            Self::LimitExceeded(Limit::HeaderSize { len, max }) => {
                write!(
                    f,
                    "the file's header has {len} bytes, at most {max} are accepted"
                )
            }
        }
    }
}

impl std::error::Error for Error {}
