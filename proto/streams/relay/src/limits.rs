//! Bounds on what an edge holds for a publisher, each with its reason.

use std::time::Duration;

/// Bytes of a publisher that were read and not sent to an origin, above which its socket is not
/// read: TCP then slows the encoder.
pub const UNSENT_MAX: u64 = 4 * 1024 * 1024;

/// The same limit in frames. The replay keeps four times as many, so one more read of small frames cannot push out unsent ones.
pub const UNSENT_FRAMES_MAX: u64 = media::Limits::DEFAULT.frames as u64 / 4;

/// Bytes beyond its credit that a publish may send when it ends: [`UNSENT_MAX`] and the frame that crossed that limit.
pub const FINAL_CREDIT: u64 = UNSENT_MAX + media::limits::FRAME_PAYLOAD_MAX as u64;

/// Bytes in a publisher's replay: enough to bridge the loss of an origin.
pub const REPLAY_BYTES: usize = 16 * 1024 * 1024;

/// How far the replay reaches back before the newest key frame at most, milliseconds of media. A hung
/// origin is detected after the link's ping interval and timeout, 5 s by default. The replay must
/// reach further back, or subscribers lack frames.
pub const REPLAY_TIME_MS: u64 = 8_000;

/// As [`REPLAY_TIME_MS`], for a recorded publish in real time: the next origin must get the whole piece of the recording
/// that the lost one was making. Pieces have 6 s, or one group of pictures if that is longer than 3 s.
pub const RECORDED_TIME_MS: u64 = 22_000;

/// Segments of HLS in one piece, at most.
pub const PIECE_SEGMENTS: usize = 3;

/// How long an origin may take to write a piece, unless its disk is too slow: milliseconds.
pub const PIECE_WRITTEN_MS: u64 = 4_000;

/// Frames arrive in the order of their decoding, so some are older than the one that begins a piece: milliseconds.
pub const PIECE_MARGIN_MS: u64 = 500;

/// As [`REPLAY_BYTES`], for a publish that is recorded.
pub const RECORDED_BYTES: usize = 32 * 1024 * 1024;

/// Milliseconds of media that a subscription with the past begins with, and keeps: the playlists of HLS reach back so
/// far.
pub const PAST_MS: u32 = 16_000;

/// Bytes of that. 16 s of 16 Mbit/s fit.
pub const PAST_BYTES: usize = 32 * 1024 * 1024;

/// How long sound may wait for the next picture, so that both leave in one message. At 30 pictures a
/// second this is more than enough; a picture that is late must not interrupt the sound.
pub const SOUND_WAIT: Duration = Duration::from_millis(40);

/// How long the frames of a stream without viewers are collected. Its first viewer gets the newest frames up to this much later.
pub const UNWATCHED_WAIT: Duration = Duration::from_millis(100);

/// How long the origin waits for frames that were delivered locally. For a recorded stream it is [`UNWATCHED_WAIT`].
pub const LOCAL_WAIT: Duration = Duration::from_millis(500);

/// Bytes of one local delivery, and of the frames that wait for the origin after it.
pub const LOCAL_BYTES: u64 = 256 * 1024;

/// Events of local deliveries that may wait for the outputs of a stream. With [`LOCAL_BYTES`], they hold 4 MiB at most.
pub const LOCAL_EVENTS_MAX: usize = 16;

/// Bytes of frames from which on they do not wait for the coalescing time: the publisher must not reach
/// [`UNSENT_MAX`] because of it.
pub const COALESCED_BYTES: u64 = UNSENT_MAX / 4;

/// Milliseconds of media behind the newest picture within which another is expected.
pub const PICTURE_WAIT_MS: u64 = 200;

/// How long data that a client sent may be in transit, in the network and here, before it is read.
/// A publisher is asked for a sign of life after this time, so that nothing it sent before its
/// connection broke counts as an answer.
pub const IN_TRANSIT: Duration = Duration::from_millis(100);

/// Challenges of one publish that are pending at a time. Each is another client that wants the name;
/// the pending ones decide for any further one.
pub const CHALLENGES_MAX: usize = 16;

/// Milliseconds of media for which a publish waits for a key frame to begin its new epoch at, and then again for any segment.
/// Default encoders send a key frame every 10 s; streams with intra-refresh never do. A segment has at most 10.5 s.
pub const BOUNDARY_WAIT_MS: u64 = 12_000;

/// A publisher that is overdue for this long gives the name to a source that is ready. TCP repairs two losses of one packet
/// in less time, and the next source is still on air within 2 s.
pub const STALL: Duration = Duration::from_millis(1_300);

/// A source on standby that is overdue for this long is no longer ready. It is shorter than [`STALL`], so two connections of
/// one paused encoder do not pass the name between them.
pub const LAPSE: Duration = Duration::from_secs(1);

/// How long a free name is left to a better source that is marked as ready. After that, its edge is probably lost.
pub const VACANCY_WAIT: Duration = Duration::from_secs(1);

/// How long the tail of a recorded publish waits for an origin that stores it. The only origin of a cluster restarts in less time.
pub const TAIL_KEEP: Duration = Duration::from_secs(600);

/// How long an origin may take to answer for a tail, and how long it is passed over after a failure. Pings reveal a hung
/// origin sooner, but not a hung disk.
pub const TAIL_ANSWER: Duration = Duration::from_secs(15);

/// Bytes of all tails at an edge: the last 12 s of 70 streams of 2.5 Mbit/s. Further tails are kept without their frames.
pub const TAILS_BYTES: usize = 256 * 1024 * 1024;
