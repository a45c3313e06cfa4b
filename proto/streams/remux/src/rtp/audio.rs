//! Audio frames from RTP: AAC (RFC 3640), G.711 (RFC 3551) and Opus (RFC 7587).

use std::collections::VecDeque;

use flv::aac::{Adts, Head};
use model::{FourCc, Frame};

use super::{Format, Packet};
use crate::audio::{self, Codec};
use crate::bits;
use crate::clock::media_time;

/// An audio track.
#[derive(Debug)]
pub struct Audio {
    pub(super) rate: u32,
    codec: Codec,
    /// It is sent before the first frame, so that a track without frames is not announced.
    config: Option<Vec<u8>>,
    layout: Option<Layout>,
    /// The timestamp and the beginning of an AAC frame that has several packets.
    fragment: (u32, Vec<u8>),
}

/// How AAC is packed.
#[derive(Clone, Copy, Debug)]
struct Layout {
    /// The bits of a frame's size, and of the index that follows it in the first header and in the others.
    size_bits: usize,
    index_bits: [usize; 2],
    frame_micros: i64,
}

impl Audio {
    /// `None` if the format is not read.
    #[must_use]
    pub fn new(format: &Format<'_>) -> Option<Self> {
        let (codec, config, layout) = match (format.encoding, format.rate, format.channels) {
            (_, 0, _) => return None,
            ("pcma", 8_000, 1) => (Codec::Alaw, None, None),
            ("pcmu", 8_000, 1) => (Codec::Ulaw, None, None),
            ("opus", ..) => (Codec::Opus, audio::opus_head(2), None),
            ("mpeg4-generic", ..) => {
                let config = hex::decode(format.parameter("config")?).ok()?;
                let layout = Layout::of(format, &config)?;
                (Codec::Aac, Some(config), Some(layout))
            }
            _ => return None,
        };
        Some(Self {
            rate: format.rate,
            codec,
            config,
            layout,
            fragment: (0, Vec::new()),
        })
    }

    pub(super) const fn fourcc(&self) -> FourCc {
        self.codec.fourcc()
    }

    /// Adds the frames of a packet with the time `ms`, except those up to the time `floor`.
    pub(super) fn push(
        &mut self,
        packet: &Packet<'_>,
        ms: i64,
        floor: Option<i64>,
        out: &mut VecDeque<Frame>,
    ) {
        let (codec, config) = (self.codec, &mut self.config);
        let mut add = |ms: i64, data: &[u8]| {
            if !data.is_empty() && floor.is_none_or(|floor| ms > floor) {
                let time = media_time(ms);
                out.extend(config.take().map(|it| audio::config(codec, 0, time, &it)));
                out.push_back(audio::frame(codec, 0, time, data));
            }
        };
        let Some(layout) = self.layout else {
            return add(ms, packet.payload);
        };
        let (stamp, fragment) = &mut self.fragment;
        if std::mem::replace(stamp, packet.stamp) != packet.stamp || packet.follows_loss {
            fragment.clear();
        }
        let Some((sizes, mut data)) = layout.split(packet.payload) else {
            return;
        };
        for (index, size) in (0..).zip(sizes) {
            if let Some(frame) = data.split_off(..size) {
                add(
                    ms + index * layout.frame_micros / 1_000,
                    without_adts(frame),
                );
                continue;
            }
            fragment.extend_from_slice(data);
            if fragment.len() == size && index == 0 {
                add(ms, without_adts(fragment));
            }
            if fragment.len() >= size || index > 0 {
                fragment.clear();
            }
            return;
        }
    }
}

impl Layout {
    fn of(format: &Format<'_>, config: &[u8]) -> Option<Self> {
        let number = |name, usual| {
            let given = format
                .parameter(name)
                .map_or(Some(usual), |it| it.parse().ok());
            given.filter(|bits| *bits <= 16)
        };
        // For HE-AAC this is the rate of the core, whose frames have 1,024 samples, too.
        let rate = Head::read(&mut bits::Reader::new(config))?.core_rate()?;
        Some(Self {
            size_bits: number("sizelength", 13).filter(|bits| *bits > 0)?,
            index_bits: [number("indexlength", 3)?, number("indexdeltalength", 3)?],
            frame_micros: 1_024_000_000_i64.checked_div(rate.into())?,
        })
    }

    /// The sizes of a packet's frames, and their data.
    fn split(self, payload: &[u8]) -> Option<(impl Iterator<Item = usize>, &[u8])> {
        let (len, rest) = payload.split_first_chunk()?;
        let len = usize::from(u16::from_be_bytes(*len));
        let (headers, data) = rest.split_at_checked(len.div_ceil(8))?;
        let mut bits = bits::Reader::new(headers);
        let sizes = std::iter::from_fn(move || {
            let index_bits = self.index_bits[usize::from(bits.position() > 0)];
            let size = bits.take(self.size_bits)?;
            bits.skip(index_bits)?;
            (bits.position() <= len).then_some(size as usize)
        });
        Some((sizes, data))
    }
}

/// Some cameras leave the header of ADTS before each frame.
fn without_adts(frame: &[u8]) -> &[u8] {
    let raw = Adts::read(frame).and_then(|header| frame.get(header.header_len..));
    raw.unwrap_or(frame)
}
