//! Lengths of segments and windows, each with its reason.

/// Milliseconds after which a key frame begins a segment: the usual distance of key frames, and short enough that
/// players are 6 s behind without parts.
pub const TARGET_MS: u64 = 2_000;

/// A key frame may be this much early: encoders round.
pub const EARLY_MS: u64 = TARGET_MS / 10;

/// Milliseconds of a part, as a rule. A player asks twice for each.
pub const PART_MS: u64 = 500;

/// Milliseconds of a part, at most. Players are told this number, which must not change.
pub const PART_MAX_MS: u64 = 550;

/// All parts but the last one of a segment have 85 % of that (RFC 8216bis, 4.4.4.9).
pub const PART_MIN_MS: u64 = (PART_MAX_MS * 85).div_ceil(100);

/// Bytes of a cue point or a text that HLS carries, and of all those in one segment.
pub const CUE_BYTES_MAX: usize = 64 << 10;
/// See [`CUE_BYTES_MAX`].
pub const CUES_BYTES_MAX: usize = 1 << 20;

/// Milliseconds of finished segments in a playlist, at least: players may begin three segments behind, and lose their
/// connection for a while.
pub const WINDOW_MS: u64 = 12_000;

/// Segments in a playlist, at least. They last three times as long as the longest one (RFC 8216, 6.2.2).
pub const SEGMENTS_MIN: usize = 3;

/// Segments that a player may ask for in advance (RFC 8216bis, 6.2.5.2): another edge may have them already.
pub const AHEAD_MAX: u64 = 2;

/// Bytes of media that one stream keeps. 24 s of 20 Mbit/s are 60 MB.
pub const BYTES_MAX: usize = 64 << 20;

/// The greatest target duration: x264 puts 250 frames between key frames unless it is told otherwise.
pub const FIRST_TARGET_MS: u64 = 10_000;

/// The part of a gap that the next segment takes over. For a longer gap there are segments without frames.
pub const CARRY_MS: u64 = 1_000;

/// A recording segment waits this long for a key frame before it may begin elsewhere. The publisher's edge must keep a
/// whole recording segment for the next origin.
pub const MINOR_MS: u64 = 10_000;

/// How long the first playlist waits for a track that a configuration or the metadata has announced. A request waits 10 s.
pub const ANNOUNCED_WAIT_MS: u64 = 6_000;

/// The same for a missing track of a publish without metadata.
pub const UNANNOUNCED_WAIT_MS: u64 = 3_000;

/// A track has ended when the other one has gone on alone for this long, unless silence stands in for it.
pub const ENDED_MS: u64 = 15_000;

/// The duration of the last video frame of a segment that ends in a pause of video. Browsers play only where both tracks have media,
/// and the length of the pause is not known yet. FFmpeg takes a greater error for a jump of the clock. FFmpeg 9 shows that frame for
/// the whole time unless it has `-fps_mode vfr`.
pub const HELD_MS: u64 = 10_000;

/// Silence is announced in steps of this length, so that each part has some.
pub const SILENCE_MS: u64 = 200;

/// Silent frames in one segment: more than the longest gap needs. Stored stamps may be damaged.
pub const SILENT_FRAMES_MAX: usize = 1 << 16;

/// Frames this far apart have a pause between them.
pub const PAUSE_MS: u64 = 1_000;

/// A step back of this size is jitter, or the order of B-frames. A greater one is a jump.
pub const JITTER_MS: u64 = 250;

/// If video and audio both step forward by this much, the encoder's clock has jumped.
pub const LEAP_MS: u64 = 3_000;

/// Tracks that are further apart than this do not have the same clock.
pub const APART_MS: u64 = 10_000;

/// The longest gap in a single flowing track of a file: a microphone that sends no silence, or a still screen.
pub const GAP_MS: u64 = 15_000;

/// The same for a track whose frames are a second or more apart: slides.
pub const SPARSE_GAP_MS: u64 = 60_000;

/// The longest gap that the clock of the publisher's edge has witnessed. Each 2 s of it are a segment.
pub const WITNESSED_GAP_MS: u64 = 600_000;
