//! Errors of FLV data.

/// Why data was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// `@setDataFrame` or `@clearDataFrame` without a name.
    #[error("a data frame is set or cleared without a name")]
    UnnamedDataFrame,
    /// The file does not begin with `FLV`.
    #[error("this is no FLV file")]
    NotFlv,
    /// The file's header is shorter than the minimum.
    #[error("the file's header claims {claimed} bytes, it has at least 9")]
    ShortHeader {
        /// The length in the header.
        claimed: u32,
    },
    /// Tags with the filter bit: encrypted files (FLV 10.1, annex F).
    #[error("the file is encrypted")]
    FilteredTag,
    /// A file version other than 1.
    #[error("FLV version {0} is unknown")]
    Version(u8),
    /// A tag's payload is too long.
    #[error("a tag has {len} bytes, at most {max} are accepted")]
    TagSize {
        /// Its length in bytes.
        len: usize,
        /// The maximum.
        max: usize,
    },
    /// The file's header is too long.
    #[error("the file's header has {len} bytes, at most {max} are accepted")]
    HeaderSize {
        /// Its length in bytes.
        len: u32,
        /// The maximum.
        max: u32,
    },
}
