//! Lengths of segments, and of what players are sent in advance, each with its reason.

/// HLS segments in one recording segment: some 6 s. Less would make more files, more would lose more with an origin.
pub const HLS_SEGMENTS_PER_SEGMENT: u64 = 3;

/// If a publish has HLS segments that are longer than this, each is a recording segment of its own: its edge must still have a whole
/// segment when an origin is lost.
pub const LONG_SEGMENT_MS: u64 = 3_000;

/// A recording segment ends after this time even if no HLS segment begins: streams with intra-refresh have no key frames.
pub const SEGMENT_MS_MAX: u64 = 30_000;

/// The same for bytes: 6 s of 40 Mbit/s are 30 MB.
pub const SEGMENT_BYTES_MAX: usize = 32 << 20;

/// Bytes of a file that is read as a segment: [`SEGMENT_BYTES_MAX`], the frame that exceeds it, and configurations.
pub const FILE_BYTES_MAX: u64 = 48 << 20;

/// Bytes that the index of an MP4 or FLV file takes in memory. Frames take some 5 bytes each: 48 hours of 30 pictures and 47
/// sounds a second have 70 MB.
pub const VOD_BYTES_MAX: usize = 96 << 20;

/// Bytes of the index in an MP4 file. It is read at once, and that of 48 hours has 100 MB.
pub const MOOV_BYTES_MAX: usize = 256 << 20;

/// Edits of one track of an MP4 file. Recorders add one for each gap, so a long file may have thousands.
pub const EDITS_MAX: usize = 100_000;

/// Sample descriptions of one track. A joined file may have one for each clip.
pub const DESCRIPTIONS_MAX: usize = 1_024;

/// Bytes of the index of one fragment of an MP4 file: some seconds.
pub const MOOF_BYTES_MAX: usize = 16 << 20;

/// Frames of one track of a fragmented MP4 file that wait for those of other tracks: two hours of sound.
pub const WAITING_FRAMES_MAX: usize = 400_000;

/// Bytes of the indexes of VOD files that an origin keeps for the next request.
pub const VOD_FILES_BYTES: u64 = 128 << 20;

/// Milliseconds of a VOD file in one segment, at least. Segments begin at key frames. A player that seeks waits for a whole segment,
/// and no origin has to make the same one after another, so they are shorter than those of streams.
pub const VOD_SEGMENT_MS: u64 = 2_000;

/// How long a recording waits for the beginning of a segment, in milliseconds of media. Then it begins anywhere: there
/// are no key frames.
pub const START_MS: u64 = 12_000;

/// Sessions in the catalog's row of a recording. The row is written with every segment, so older ones are added up.
pub const SESSIONS_MAX: usize = 16;

/// Segments whose media sequence numbers such a row has. An edge needs one that it has listed, and its list may be some seconds
/// older than the row.
pub const MARKS_MAX: usize = 4;

/// A segment that begins with a later frame may not be the first of its session. Only metadata and configurations precede that.
pub const FIRST_FRAMES_MAX: u64 = 32;

/// The target duration in the playlist of a recording, in seconds. It must not change (RFC 8216 §6.2.1), and an encoder may space
/// its key frames further at any time. So it is the length of the longest segments, and not of the usual ones.
pub const TARGET_SECONDS: u64 = 15;

/// Groups of sessions of other logs that such a row remembers: one for each time that the cluster was restored.
pub const ERAS_MAX: usize = 16;

/// Key frames in the index of an FLV file: two hours with one every two seconds. Longer files list fewer.
pub const KEYS_MAX: usize = 4096;

/// What a player is sent in advance, at least, in milliseconds of media. Players with a longer buffer say so.
pub const AHEAD_MS: u64 = 1_000;

/// Media is sent in bursts of so many milliseconds: a client that is woken twice a second costs less than one that is
/// woken for every frame.
pub const BURST_MS: u64 = 500;

/// A player that resumes further than this from where it was left has dropped its buffer: milliseconds.
pub const RESUMED_MS: u64 = 5_000;

/// After a publish ends, its last segment may take this long to be written, in milliseconds.
pub const WRITTEN_MS: u64 = 3_000;

/// How long a recording of a published stream counts as growing while no origin records it, in milliseconds: longer than a
/// segment and the time until another origin takes over.
pub const TAKEOVER_MS: u64 = 60_000;
