//! Limits, with their reasons.

/// Bytes of one tag's payload: the limit of RTMP messages, so that every recording can be
/// played. The format's own limit is [`TAG_FORMAT_MAX`].
pub const TAG_MAX: usize = 8 * 1024 * 1024;

/// Bytes that the 24-bit length field of a tag can express.
pub const TAG_FORMAT_MAX: usize = 0xff_ffff;

/// Bytes of a file's header. Version 1 has 9; the length field has 32 bits, and a reader must
/// not wait for 4 GiB.
pub const FILE_HEADER_MAX: u32 = 64 * 1024;

/// Bytes that are skipped before a file's header, such as the output of a proxy or a script. A
/// file without a header within this length is not an FLV file.
pub const IN_FRONT_MAX: usize = 64 * 1024;

/// Tracks that are examined in a multitrack message: track ids have 8 bits.
pub const TRACKS_MAX: usize = 256;

const _: () = assert!(TAG_MAX <= TAG_FORMAT_MAX);

/// Tracks of one publish that logs and status reports name. OBS sends up to five of video and six of audio.
pub const LISTED_TRACKS_MAX: usize = 32;
