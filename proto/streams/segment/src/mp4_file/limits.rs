//! Limits of MP4 files, each with its reason.

/// Files of one recording. Each change of codec or sample rate needs one, and a response lists them all.
pub(super) const FILES_MAX: usize = 1_000;

/// Sample entries of a track. FFmpeg refuses more than 1,024, and each change is compared with all of them.
pub(super) const ENTRIES_MAX: usize = 256;

/// Omitted tracks that are named. A response header lists them.
pub(super) const OMITTED_MAX: usize = 16;

/// An audio frame follows the one before without a seam if its time differs by at most so many milliseconds.
pub(super) const AUDIO_TOLERANCE_MS: i64 = 10;

/// Gaps in audio are filled with silence once so many milliseconds are missing. Chromium plays audio frames one after the
/// other whatever their times are, so audio would lead video by all gaps. Viewers tolerate a lead of about 90 ms.
pub(super) const SILENCE_MIN_MS: i64 = 80;

/// Bytes of silence in the files of one recording: 10 hours of AAC, or one of MP3. Further gaps are only in the times.
pub(super) const SILENCE_BYTES_MAX: u64 = 16 << 20;
