//! Bounds of HTTP sources, each with its reason.

use std::time::Duration;

/// Bytes of the playlist of an HLS source. One that lists a whole day in segments of 2 s has about 4 MiB.
pub const PLAYLIST_BYTES_MAX: usize = 8 << 20;

/// Segments in the playlist of an HLS source: more than two days in segments of 2 s.
pub const SEGMENTS_MAX: usize = 100_000;

/// Variants and audio renditions that are looked at.
pub const VARIANTS_MAX: usize = 256;

/// Variants that one connection tries, if their playlists cannot be read.
pub const VARIANTS_TRIED: usize = 4;

/// Bytes of a line of a playlist, and of a URL after a redirect. Servers take no more.
pub const LINE_BYTES_MAX: usize = 8 << 10;

/// Bytes of a segment of an HLS source: 10 s at 100 Mbit/s.
pub const SEGMENT_BYTES_MAX: usize = 128 << 20;

/// Bytes of an init segment. Usual ones have 1 KiB.
pub const INIT_BYTES_MAX: usize = 1 << 20;

/// Bytes of the index of an MP4 file. Three hours need about 10 MiB.
pub const INDEX_BYTES_MAX: usize = 32 << 20;

/// Further segments are downloaded while those that wait last less than this, and have fewer bytes. That covers the retries.
pub const PREFETCH: Duration = Duration::from_secs(4);
/// See [`PREFETCH`].
pub const PREFETCH_BYTES: usize = 8 << 20;

/// A live playlist is joined this many segments before its end (RFC 8216, 6.3.3).
pub const LIVE_SEGMENTS: usize = 3;

/// A pull that is this many target durations behind a live playlist catches up, at [`CATCH_UP_PERCENT`] of real time.
pub const BEHIND_TARGETS: u32 = 4;
/// See [`BEHIND_TARGETS`].
pub const CATCH_UP_PERCENT: u32 = 125;

/// A live playlist is stale if it has not changed for this many target durations, and for at least
/// [`STALL`](crate::limits::STALL). RFC 8216 allows 1.5.
pub const STALE_TARGETS: u32 = 3;

/// Greater durations of segments count as this one.
pub const TARGET_MAX: Duration = Duration::from_secs(60);

/// The pauses before the second and the third request for a segment. Then it is skipped.
pub const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(300), Duration::from_secs(1)];

/// The attempt fails when this many segments in a row were skipped.
pub const SKIPS_MAX: u32 = 3;

/// How long the first frame waits for the audio rendition.
pub const AUDIO_WAIT: Duration = Duration::from_secs(3);

/// A whole request may take this many times as long as the server may be silent.
pub const TIMEOUTS_PER_REQUEST: u32 = 6;

/// Redirects of one request, as in FFmpeg.
pub const REDIRECTS_MAX: usize = 8;

/// Servers of one connection of a pull. Each may keep sockets open.
pub const SERVERS_MAX: usize = 32;

/// Bytes of the cookies of one server.
pub const COOKIE_BYTES_MAX: usize = 8 << 10;
