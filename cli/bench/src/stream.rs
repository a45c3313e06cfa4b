//! The synthetic stream of the measurements. It is shaped like H.264 and AAC, and every message
//! contains the time of its publishing.

use bytes::{BufMut, Bytes, BytesMut};
use rtmp::MessageKind;

/// Video frames per second, by default.
pub(super) const FRAME_RATE: u64 = 30;
/// Seconds from one key frame to the next.
const GROUP_SECONDS: u64 = 2;
/// The size of a key frame relative to other frames.
const KEY_WEIGHT: u64 = 5;
/// Audio bits per second, included in the total.
const AUDIO_BITS: u64 = 128_000;
/// AAC has 1024 samples per frame; at 44,100 samples per second that is 43 frames.
const AUDIO_SAMPLES: u64 = 1024;
const AUDIO_RATE: u64 = 44_100;

/// Marks the publishing time in a payload.
const MARK: &[u8; 8] = b"SELVAGE\0";
const VIDEO_HEAD: usize = 10;
const AUDIO_HEAD: usize = 2;

/// The name of a stream.
pub(super) fn name(index: usize) -> String {
    format!("bench-{index}")
}

/// Which frames a stream has.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Tracks {
    /// Video frames per second.
    #[arg(long, default_value_t = FRAME_RATE, value_parser = clap::value_parser!(u64).range(1..=240))]
    pub fps: u64,
    /// Publish video only. Audio takes 128 kbit/s of the bit rate, in 43 frames per second.
    #[arg(long)]
    pub no_audio: bool,
}

/// Generates the messages of the stream and the times to send them.
#[derive(Debug)]
pub(super) struct Synthetic {
    tracks: Tracks,
    delta: usize,
    audio: usize,
    pictures: u64,
    sounds: u64,
}

/// A message and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Due {
    pub kind: MessageKind,
    /// Microseconds since the start of the stream.
    pub at_micros: u64,
    key: bool,
    len: usize,
}

impl Synthetic {
    pub(super) fn new(bits_per_second: u64) -> Self {
        let tracks = Tracks {
            fps: FRAME_RATE,
            no_audio: false,
        };
        Self::with_tracks(bits_per_second, tracks)
    }

    pub(super) fn with_tracks(bits_per_second: u64, tracks: Tracks) -> Self {
        let audio_bits = if tracks.no_audio { 0 } else { AUDIO_BITS };
        let audio = AUDIO_BITS * AUDIO_SAMPLES / AUDIO_RATE / 8;
        let video = bits_per_second.saturating_sub(audio_bits) / 8;
        let delta = video * GROUP_SECONDS / (GROUP_SECONDS * tracks.fps - 1 + KEY_WEIGHT);
        let least = (VIDEO_HEAD + MARK.len() + 8) as u64;
        let size = |bytes: u64| usize::try_from(bytes.max(least)).unwrap_or(usize::MAX);
        Self {
            tracks,
            delta: size(delta),
            audio: size(audio),
            pictures: 0,
            sounds: 0,
        }
    }

    /// The configurations that precede the first frames.
    pub(super) fn configs() -> [(MessageKind, Bytes); 2] {
        // H.264 baseline, 640 × 360, as x264 writes it; AAC-LC, 44,100 Hz, stereo. Some servers parse it.
        const AVC: &[u8] =
            b"\x17\x00\x00\x00\x00\x01\x42\xc0\x1e\xff\xe1\x00\x19\x67\x42\xc0\x1e\xd9\
            \x00\xa0\x2f\xf9\x70\x11\x00\x00\x03\x00\x01\x00\x00\x03\x00\x3c\x0f\x16\
            \x2e\x48\x01\x00\x05\x68\xcb\x83\xcb\x20";
        const AAC: &[u8] = b"\xaf\0\x12\x10";
        [
            (MessageKind::Video, Bytes::from_static(AVC)),
            (MessageKind::Audio, Bytes::from_static(AAC)),
        ]
    }

    /// The next message in order of time.
    pub(super) fn next(&mut self) -> Due {
        let video = self.pictures * 1_000_000 / self.tracks.fps;
        let audio = self.sounds * AUDIO_SAMPLES * 1_000_000 / AUDIO_RATE;
        if video <= audio || self.tracks.no_audio {
            let key = self
                .pictures
                .is_multiple_of(GROUP_SECONDS * self.tracks.fps);
            self.pictures += 1;
            let len = if key {
                self.delta * usize::try_from(KEY_WEIGHT).unwrap_or(1)
            } else {
                self.delta
            };
            Due {
                kind: MessageKind::Video,
                at_micros: video,
                key,
                len,
            }
        } else {
            self.sounds += 1;
            Due {
                kind: MessageKind::Audio,
                at_micros: audio,
                key: false,
                len: self.audio,
            }
        }
    }
}

impl Due {
    /// The RTMP timestamp.
    pub(super) fn time(&self) -> u32 {
        // Timestamps wrap after 49 days.
        u32::try_from((self.at_micros / 1000) & u64::from(u32::MAX)).unwrap_or_default()
    }

    /// The body, published at `stamp` (microseconds of the wall clock).
    pub(super) fn payload(&self, stamp: u64) -> Bytes {
        let mut body = BytesMut::with_capacity(self.len);
        if self.kind == MessageKind::Video {
            // Frame type and codec, NALU, composition time 0, NALU length, NALU type.
            body.put_u8(if self.key { 0x17 } else { 0x27 });
            body.put_slice(&[1, 0, 0, 0]);
            body.put_u32(u32::try_from(self.len.saturating_sub(9)).unwrap_or_default());
            body.put_u8(if self.key { 0x65 } else { 0x41 });
        } else {
            body.put_slice(&[0xaf, 1]);
        }
        body.put_slice(MARK);
        body.put_u64(stamp);
        body.resize(self.len.max(body.len()), 0x55);
        body.freeze()
    }
}

/// The publishing time of a message; `None` for configurations and messages of other streams.
pub(super) fn stamp_of(kind: MessageKind, payload: &[u8]) -> Option<u64> {
    let head = if kind == MessageKind::Video {
        VIDEO_HEAD
    } else {
        AUDIO_HEAD
    };
    let rest = payload.get(head..)?.strip_prefix(MARK)?;
    Some(u64::from_be_bytes(*rest.first_chunk()?))
}

/// The publishing time of the last frame in a file.
pub(super) fn last_stamp(file: &[u8]) -> Option<u64> {
    let rest = &file[memchr::memmem::rfind(file, MARK)? + MARK.len()..];
    Some(u64::from_be_bytes(*rest.first_chunk()?))
}

pub(crate) fn none_if_full(done: std::io::Result<usize>) -> std::io::Result<usize> {
    match done {
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => Ok(0),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_has_the_requested_bit_rate() {
        let mut stream = Synthetic::new(2_500_000);
        let (mut bytes, mut pictures, mut keys, mut sounds) = (0, 0, 0, 0);
        let mut last = 0;
        loop {
            let due = stream.next();
            assert!(due.at_micros >= last);
            last = due.at_micros;
            if last >= 10_000_000 {
                break;
            }
            let payload = due.payload(0);
            assert_eq!(payload.len(), due.len);
            bytes += payload.len();
            if due.kind == MessageKind::Video {
                let frame = flv::classify_video(&payload);
                keys += usize::from(frame.class == model::Class::Key);
                pictures += 1;
            } else {
                sounds += 1;
            }
        }
        assert_eq!((pictures, keys, sounds), (300, 5, 431));
        let bits = bytes as f64 * 8.0 / 10.0;
        assert!((bits - 2_500_000.0).abs() < 25_000.0, "{bits}");
    }

    #[test]
    fn a_stream_without_audio_spends_its_bit_rate_on_pictures() {
        let mut stream = Synthetic::with_tracks(
            56_000,
            Tracks {
                fps: 5,
                no_audio: true,
            },
        );
        let bytes: usize = (0..10).map(|_| stream.next().len).sum();
        assert_eq!((bytes, stream.next().at_micros), (14_000, 2_000_000));
    }

    #[test]
    fn frames_contain_their_publishing_time_and_configurations_do_not() {
        let mut stream = Synthetic::new(100_000);
        for _ in 0..10 {
            let due = stream.next();
            assert_eq!(stamp_of(due.kind, &due.payload(77)), Some(77));
        }
        for (kind, payload) in Synthetic::configs() {
            assert_eq!(stamp_of(kind, &payload), None);
        }
        assert_eq!(stamp_of(MessageKind::Video, b"\x17"), None);
    }
}
