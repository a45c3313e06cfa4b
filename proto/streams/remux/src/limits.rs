//! Limits, each with its reason.

/// Bytes of one frame: the limit of RTMP messages, less the header of FLV.
pub const FRAME_BYTES_MAX: usize = flv::limits::TAG_MAX - 16;

/// Audio tracks of one source. Broadcast encoders send up to eight pairs of channels.
pub const AUDIO_TRACKS_MAX: u8 = 8;

/// A frame waits for the other tracks while they are at most this many milliseconds late. FFmpeg collects 350 ms of audio in
/// one PES packet.
pub const INTERLEAVE_MS: i64 = 700;

/// The first audio waits this many milliseconds for the first key frame of video that is arriving. x264 sends one every 250 frames.
pub const FIRST_KEY_FRAME_MS: i64 = 10_500;

/// Frames that wait for other tracks. This limit applies if a clock stands still.
pub const INTERLEAVE_FRAMES_MAX: usize = 1_024;

/// Bytes of those frames: [`INTERLEAVE_MS`] at 48 Mbit/s.
pub const INTERLEAVE_BYTES_MAX: usize = 4 << 20;

/// NAL units that wait to become frames. HEVC allows 600 slices in a picture.
pub const UNITS_MAX: usize = 4_096;

/// Parameter sets of a video track. Encoders use one of each type, and rarely a few dozen picture parameter sets.
pub const PARAMETER_SETS_MAX: usize = 64;

/// Bytes of all these parameter sets. One with all scaling lists has about 1,000.
pub const PARAMETER_SET_BYTES_MAX: usize = 8_192;

/// Samples in one segment of fragmented MP4: 10 minutes of 60 video frames and 47 audio frames a second.
pub const SAMPLES_MAX: usize = 1 << 16;

/// Different notices of one reader or writer. A source must not fill the log.
pub const NOTICES_MAX: usize = 16;
