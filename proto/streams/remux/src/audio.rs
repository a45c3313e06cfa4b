//! Audio frames and configurations. Track 0 has plain FLV messages, and further tracks have multitrack messages.

mod latm;
pub(crate) mod splitter;

use model::{FourCc, Frame, Kind, MediaTime};

use crate::classified;

/// The codec of an audio track.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// Raw AAC frames. The configuration is an `AudioSpecificConfig`.
    Aac,
    /// MPEG audio of layer II or III, without a configuration.
    Mp3,
    /// The configuration is an identification header, see [`opus_head`].
    Opus,
    /// AC-3, without a configuration.
    Ac3,
    /// E-AC-3, without a configuration.
    Eac3,
    /// The configuration is `fLaC` and the metadata blocks.
    Flac,
    /// G.711 A-law, mono at 8 kHz, without a configuration.
    Alaw,
    /// G.711 mu-law, mono at 8 kHz, without a configuration.
    Ulaw,
}

impl Codec {
    /// The codec as frames name it.
    #[must_use]
    pub const fn fourcc(self) -> FourCc {
        FourCc(*match self {
            Self::Aac => b"mp4a",
            Self::Mp3 => b".mp3",
            Self::Opus => b"Opus",
            Self::Ac3 => b"ac-3",
            Self::Eac3 => b"ec-3",
            Self::Flac => b"fLaC",
            Self::Alaw => b"alaw",
            Self::Ulaw => b"ulaw",
        })
    }
}

/// The configuration frame of a track, for a codec that has one.
#[must_use]
pub fn config(codec: Codec, track: u8, time: MediaTime, config: &[u8]) -> Frame {
    message(codec, track, time, 0, config)
}

/// One frame of a track.
#[must_use]
pub fn frame(codec: Codec, track: u8, time: MediaTime, data: &[u8]) -> Frame {
    message(codec, track, time, 1, data)
}

fn message(codec: Codec, track: u8, time: MediaTime, packet_type: u8, data: &[u8]) -> Frame {
    let [a, b, c, d] = codec.fourcc().0;
    let header: &[u8] = match (codec, track) {
        (_, 1..) | (Codec::Mp3, _) => &[0x95, packet_type, a, b, c, d, track],
        (Codec::Aac, _) => &[0xaf, packet_type],
        (Codec::Alaw, _) => &[0x72],
        (Codec::Ulaw, _) => &[0x82],
        _ => &[0x90 | packet_type, a, b, c, d],
    };
    let frame = classified(Kind::Audio, time, [header, data].concat());
    // The plain header of MP3 repeats the rate and the channels of the frame.
    let plain = ((codec, track) == (Codec::Mp3, 0)).then(|| flv::plain_track(&frame, 0));
    (plain.flatten().map(std::borrow::Cow::into_owned)).unwrap_or(frame)
}

/// The identification header of Opus (RFC 7845, 5.1) for 1 to 8 channels in the order of Vorbis.
#[must_use]
pub fn opus_head(channels: u8) -> Option<Vec<u8>> {
    // The mapping family, the numbers of streams and of coupled streams, and the mapping.
    let mapping: &[u8] = match channels {
        1 | 2 => &[0],
        3 => &[1, 2, 1, 0, 2, 1],
        4 => &[1, 2, 2, 0, 1, 2, 3],
        5 => &[1, 3, 2, 0, 4, 1, 2, 3],
        6 => &[1, 4, 2, 0, 4, 1, 2, 3, 5],
        7 => &[1, 4, 3, 0, 4, 1, 2, 3, 5, 6],
        8 => &[1, 5, 3, 0, 6, 1, 2, 3, 4, 5, 7],
        _ => return None,
    };
    let fields = [1, channels, 0, 0, 0x80, 0xbb, 0, 0, 0, 0];
    Some([b"OpusHead", &fields[..], mapping].concat())
}
