//! An encoder of H.264 and AAC. No two of its frames are equal.

use std::time::Duration;

use bytes::Bytes;
use model::{Class, FourCc, Frame, Kind, MediaTime, Slot};

use super::TICK;

/// The configuration of x264 for 320x180.
const AVC: &[u8] = b"\x17\x00\x00\x00\x00\x01\x42\xc0\x0c\xff\xe1\x00\x17\x67\x42\xc0\x0c\xda\x05\x06\x7e\x7c\x04\x40\x00\x00\x03\x00\x40\x00\x00\x0c\x83\xc5\x0a\xa8\x01\x00\x04\x68\xce\x0f\xc8";

/// AAC at 44.1 kHz and at 48 kHz.
const AAC: [&[u8]; 2] = [b"\xaf\x00\x12\x10", b"\xaf\x00\x11\x90"];

pub(super) struct Encoder {
    number: u32,
    /// Video frames from key frame to key frame.
    group: u32,
    /// Video frames so far.
    count: u32,
    /// The timestamp of the next frame.
    pub(super) time: MediaTime,
    /// Changes of the audio configuration, and how many of them were sent.
    pub(super) changes: usize,
    announced: Option<usize>,
    /// Video and audio send nothing before these simulated times.
    pub(super) paused_until: [Duration; 2],
    /// Frames were sent up to this simulated time. While its edge is paused they wait in the socket.
    pub(super) sent_until: Duration,
}

impl Encoder {
    pub(super) fn new(number: u32, group: u32) -> Self {
        Self {
            number,
            group,
            count: 0,
            time: MediaTime::default(),
            changes: 0,
            announced: None,
            paused_until: [Duration::ZERO; 2],
            sent_until: Duration::ZERO,
        }
    }

    /// The frames up to a simulated time.
    pub(super) fn frames(&mut self, now: Duration) -> Vec<Frame> {
        let mut frames = Vec::new();
        while self.sent_until < now {
            self.sent_until += TICK;
            if self.count == 0 {
                frames.push(self.frame(Kind::Video, Class::Config, AVC.into()));
            }
            if self.announced.replace(self.changes) != Some(self.changes) {
                frames.push(self.frame(Kind::Audio, Class::Config, AAC[self.changes % 2].into()));
            }
            let (class, head) = match self.count % self.group {
                0 => (Class::Key, 0x17),
                _ => (Class::Delta, 0x27),
            };
            let [has_video, has_audio] = self.paused_until.map(|until| until <= self.sent_until);
            if has_video {
                frames.push(self.frame(
                    Kind::Video,
                    class,
                    self.payload(&[head, 1, 0, 0, 0, 0, 0, 0, 9, 0x41]),
                ));
            }
            if has_audio {
                frames.push(self.frame(Kind::Audio, Class::Audio, self.payload(&[0xaf, 1])));
            }
            self.count += 1;
            self.time.0 += TICK.as_millis() as u64;
        }
        frames
    }

    fn payload(&self, head: &[u8]) -> Bytes {
        [head, &self.number.to_be_bytes(), &self.count.to_be_bytes()]
            .concat()
            .into()
    }

    fn frame(&self, kind: Kind, class: Class, payload: Bytes) -> Frame {
        let codec = if kind == Kind::Video {
            b"avc1"
        } else {
            b"mp4a"
        };
        Frame {
            kind,
            class,
            codec: FourCc(*codec),
            slot: Slot(0),
            time: self.time,
            payload,
        }
    }
}
