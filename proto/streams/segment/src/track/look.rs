//! How decoded video is shown: the shape of its pixels, its scan, and its colours.

use flv::nal::{HEVC_SPS, Syntax};
use shiguredo_mp4::bitstream::av1;
use shiguredo_mp4::boxes::SampleEntry;

use super::Track;
use super::sequence::{Sequence, av1_colours};

/// See the [module](self). The default is progressive video with square pixels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Look {
    /// Relative width and height of a pixel, unless it is square.
    aspect: Option<(u32, u32)>,
    /// Whether frames may consist of two fields.
    pub is_interlaced: bool,
    /// Its colours.
    pub colours: Colours,
}

/// Code points of ITU-T H.273.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Colours {
    /// The colour primaries.
    pub primaries: u8,
    /// The transfer characteristics.
    pub transfer: u8,
    /// The matrix coefficients.
    pub matrix: u8,
}

/// A side of a pixel is at most this many times as long as the other one. Greater ratios are ignored, because they would let
/// a small source cause huge renditions.
const STRETCH_MAX: u64 = 3;

impl Default for Colours {
    fn default() -> Self {
        Self {
            primaries: Self::UNSPECIFIED,
            transfer: Self::UNSPECIFIED,
            matrix: Self::UNSPECIFIED,
        }
    }
}

impl Colours {
    /// The code point that leaves the choice to players.
    pub const UNSPECIFIED: u8 = 2;

    /// The value of `VIDEO-RANGE` in a playlist.
    #[must_use]
    pub const fn range(self) -> &'static str {
        match self.transfer {
            16 => "PQ",
            18 => "HLG",
            _ => "SDR",
        }
    }
}

impl Look {
    /// The size in square pixels at which a frame is shown. The height stays.
    #[must_use]
    pub fn shown(&self, (width, height): (u16, u16)) -> (u16, u16) {
        let stretched = self.aspect.and_then(|(wide, high)| {
            let (wide, high) = (u64::from(wide), u64::from(high));
            u16::try_from((u64::from(width) * wide + high / 2) / high).ok()
        });
        (stretched.unwrap_or(width), height)
    }

    pub(crate) fn set_aspect(&mut self, aspect: Option<(u32, u32)>) {
        self.aspect = aspect.filter(|(wide, high)| {
            let (short, long) = (u64::from(*wide.min(high)), u64::from(*wide.max(high)));
            short < long && long <= STRETCH_MAX * short
        });
    }
}

impl Track {
    /// The look of a video track. A pixel aspect ratio of the container replaces that of the codec.
    pub(crate) fn look(&self) -> Look {
        let mut look = coded(&self.entry).unwrap_or_default();
        if let Some([wide, high]) = self.presentation.aspect {
            look.set_aspect(Some((wide.unsigned_abs(), high.unsigned_abs())));
        }
        look
    }

    /// The number of channels of an audio track, if its description has one.
    pub(crate) fn channels(&self) -> Option<u8> {
        /// The position of the lower byte of `channelcount` in an audio sample entry.
        const CHANNELS_AT: usize = 17;
        let count = if let SampleEntry::Unknown(entry) = &self.entry {
            entry.payload.get(CHANNELS_AT).copied()
        } else {
            self.entry.audio_channel_count()
        };
        count.filter(|count| *count > 0)
    }
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "no other entry is made for video"
)]
fn coded(entry: &SampleEntry) -> Option<Look> {
    let colours = match entry {
        SampleEntry::Avc1(entry) => {
            return Some(Sequence::read(Syntax::H264, entry.avcc_box.sps_list.first()?).look);
        }
        SampleEntry::Hvc1(entry) => {
            let mut arrays = entry.hvcc_box.nalu_arrays.iter();
            let sets = arrays.find(|array| array.nal_unit_type.get() == HEVC_SPS)?;
            return Some(Sequence::read(Syntax::Hevc, sets.nalus.first()?).look);
        }
        SampleEntry::Av01(entry) => {
            let context = av1::Av1ObuParseContext::ConfigObus;
            let obus = av1::parse_obus(&entry.av1c_box.config_obus, context).ok()?;
            let mut obus = obus.iter();
            let header = obus.find(|obu| obu.obu_type == av1::Av1ObuType::SequenceHeader)?;
            av1_colours(header.payload)?
        }
        SampleEntry::Vp09(entry) => Colours {
            primaries: entry.vpcc_box.colour_primaries,
            transfer: entry.vpcc_box.transfer_characteristics,
            matrix: entry.vpcc_box.matrix_coefficients,
        },
        _ => return None,
    };
    Some(Look {
        colours,
        ..Look::default()
    })
}
