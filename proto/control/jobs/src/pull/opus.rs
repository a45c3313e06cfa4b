//! Reads the Opus that [`crate::ffmpeg::convert`] makes. FFmpeg 5.1 cannot write Opus as FLV.
//!
//! At a constant bit rate all packets have one length, and FFmpeg fills the gaps of its input. So the packets need no container.

use bytes::BytesMut;
use flv::file::Tag;
use model::{Kind, MediaTime};
use remux::audio::{self, Codec};

use super::audio::FIRST_MS;

/// Bits per second.
pub(crate) const BITRATE: usize = 128_000;
pub(crate) const PACKET_MS: u32 = 20;
const PACKET_BYTES: usize = BITRATE / 8 * PACKET_MS as usize / 1_000;

/// See the [module](self).
#[derive(Debug, Default)]
pub struct OpusReader {
    /// The time of the next packet; `None` before the configuration.
    time: Option<u32>,
}

impl OpusReader {
    /// Takes the next packet from `input`, and returns the tag that FFmpeg would have written for it.
    pub fn handle_bytes(&mut self, input: &mut BytesMut) -> Option<Tag> {
        (input.len() >= PACKET_BYTES).then_some(())?;
        let (time, frame) = match self.time {
            None => {
                let (time, head) = (u32::try_from(FIRST_MS).ok()?, audio::opus_head(2)?);
                self.time = Some(time);
                (time, audio::config(Codec::Opus, 0, MediaTime(0), &head))
            }
            Some(time) => {
                self.time = Some(time.saturating_add(PACKET_MS));
                let packet = input.split_to(PACKET_BYTES);
                (time, audio::frame(Codec::Opus, 0, MediaTime(0), &packet))
            }
        };
        Some(Tag {
            type_id: flv::type_id(Kind::Audio),
            time,
            payload: frame.payload,
        })
    }
}
