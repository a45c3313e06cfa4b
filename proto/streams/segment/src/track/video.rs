//! Sample entries of H.264, HEVC, AV1 and VP9.

use std::num::NonZeroU32;

use flv::nal::{HEVC_SPS, Sets, Syntax};
use model::FourCc;
use shiguredo_mp4::bitstream::{av1, h264, h265, vp9};
use shiguredo_mp4::boxes::{
    Av01Box, Av1cBox, Avc1Box, AvccBox, Hvc1Box, HvccBox, SampleEntry, UnknownBox,
    VisualSampleEntryFields, Vp09Box, VpccBox,
};
use shiguredo_mp4::{Uint, codec_string};

use super::audio::FrameLength;
use super::{Presentation, Track, read};

/// Media times are milliseconds.
const MILLISECONDS: NonZeroU32 = NonZeroU32::new(1000).unwrap();

type Video = (SampleEntry, (u16, u16));

impl Track {
    /// A video track, from the configuration, which may be empty, and a key frame.
    pub(super) fn video(codec: FourCc, config: &[u8], key: &[u8]) -> Option<Self> {
        let mut configured = match &codec.0 {
            b"avc1" => avc1(config),
            b"hvc1" => hvc1(config),
            b"av01" => av01(config),
            b"vp09" => vp09(config, key),
            _ => return None,
        };
        let syntax = Syntax::of(codec);
        // Start codes become lengths of four bytes, whatever the configuration says.
        let length_size = configured.as_mut().and_then(|(it, _)| length_size(it));
        if let Some(size) = length_size.filter(|size| size.get() != 3)
            && syntax.is_some_and(|syntax| syntax.annex_b(key).is_some())
        {
            *size = Uint::new(3);
        }
        let (entry, size) = configured.or_else(|| match (&codec.0, syntax) {
            (_, Some(syntax)) => {
                let of = |data| from_sets(syntax, &syntax.parameter_sets(data)?);
                of(config).or_else(|| of(key))
            }
            (b"av01", _) => av01_from(config).or_else(|| av01_from(key)),
            // The record without the version and flags of its box, as enhanced RTMP defines it.
            _ => vp09(&[&[1, 0, 0, 0], config].concat(), key).or_else(|| vp09_from(key)),
        })?;
        Some(Self {
            codec: codec_string::from_sample_entry(&entry).ok()?,
            entry,
            timescale: MILLISECONDS,
            size: Some(size),
            frame: FrameLength::Samples(0),
            presentation: Presentation::default(),
        })
    }
}

/// The optional boxes of a video sample entry.
#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "no other entry is made for video"
)]
pub(super) const fn extensions(entry: &mut SampleEntry) -> Option<&mut Vec<UnknownBox>> {
    match entry {
        SampleEntry::Avc1(Avc1Box { unknown_boxes, .. })
        | SampleEntry::Hvc1(Hvc1Box { unknown_boxes, .. })
        | SampleEntry::Av01(Av01Box { unknown_boxes, .. })
        | SampleEntry::Vp09(Vp09Box { unknown_boxes, .. }) => Some(unknown_boxes),
        _ => None,
    }
}

/// The bytes of the length of a NAL unit, less one.
#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "no other entry has NAL units here"
)]
const fn length_size(entry: &mut SampleEntry) -> Option<&mut Uint<u8, 2>> {
    match entry {
        SampleEntry::Avc1(entry) => Some(&mut entry.avcc_box.length_size_minus_one),
        SampleEntry::Hvc1(entry) => Some(&mut entry.hvcc_box.length_size_minus_one),
        _ => None,
    }
}

const fn visual((width, height): (u16, u16)) -> VisualSampleEntryFields {
    VisualSampleEntryFields {
        data_reference_index: VisualSampleEntryFields::DEFAULT_DATA_REFERENCE_INDEX,
        width,
        height,
        horizresolution: VisualSampleEntryFields::DEFAULT_HORIZRESOLUTION,
        vertresolution: VisualSampleEntryFields::DEFAULT_VERTRESOLUTION,
        frame_count: VisualSampleEntryFields::DEFAULT_FRAME_COUNT,
        compressorname: VisualSampleEntryFields::NULL_COMPRESSORNAME,
        depth: VisualSampleEntryFields::DEFAULT_DEPTH,
    }
}

fn avc1(config: &[u8]) -> Option<Video> {
    let mut avcc: AvccBox = read(b"avcC", config)?;
    let sps = h264::parse_sps(avcc.sps_list.first()?).ok()?;
    // Old encoders leave these out.
    avcc.chroma_format
        .get_or_insert(Uint::new(sps.chroma_format_idc));
    avcc.bit_depth_luma_minus8
        .get_or_insert(Uint::new(sps.bit_depth_luma_minus8));
    avcc.bit_depth_chroma_minus8
        .get_or_insert(Uint::new(sps.bit_depth_chroma_minus8));
    let size = (sps.width, sps.height);
    let entry = Avc1Box {
        visual: visual(size),
        avcc_box: avcc,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Avc1(entry), size))
}

fn hvc1(config: &[u8]) -> Option<Video> {
    let hvcc: HvccBox = read(b"hvcC", config)?;
    let mut arrays = hvcc.nalu_arrays.iter();
    let sets = arrays.find(|array| array.nal_unit_type.get() == HEVC_SPS)?;
    let sps = h265::parse_sps(sets.nalus.first()?).ok()?;
    let size = (sps.width, sps.height);
    let entry = Hvc1Box {
        visual: visual(size),
        hvcc_box: hvcc,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Hvc1(entry), size))
}

pub(super) fn from_sets(syntax: Syntax, Sets { vps, sps, pps }: &Sets) -> Option<Video> {
    let length_size = h264::LengthSize::FourBytes;
    let size = |visual: &VisualSampleEntryFields| (visual.width, visual.height);
    match syntax {
        Syntax::H264 => {
            let config = h264::H264SampleEntryConfig { length_size };
            let entry = h264::build_avc1_box(sps, pps, &config).ok()?;
            let size = size(&entry.visual);
            Some((SampleEntry::Avc1(entry), size))
        }
        Syntax::Hevc => {
            let config = h265::H265SampleEntryConfig {
                length_size,
                avg_frame_rate: h265::H265SampleEntryConfig::AVG_FRAME_RATE_UNSPECIFIED,
                constant_frame_rate: h265::H265ConstantFrameRate::Unknown,
            };
            let entry = h265::build_hvc1_box(vps, sps, pps, &config).ok()?;
            let size = size(&entry.visual);
            Some((SampleEntry::Hvc1(entry), size))
        }
    }
}

fn av01(config: &[u8]) -> Option<Video> {
    let av1c: Av1cBox = read(b"av1C", config)?;
    let obus = av1::parse_obus(&av1c.config_obus, av1::Av1ObuParseContext::ConfigObus).ok()?;
    let mut headers = obus
        .iter()
        .filter(|obu| obu.obu_type == av1::Av1ObuType::SequenceHeader);
    let header = av1::parse_sequence_header(headers.next()?.payload).ok()?;
    let size = (
        u16::try_from(header.max_frame_width).ok()?,
        u16::try_from(header.max_frame_height).ok()?,
    );
    let entry = Av01Box {
        visual: visual(size),
        av1c_box: av1c,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Av01(entry), size))
}

/// The sequence header among OBUs, with its OBU header.
pub(super) fn av1_sequence_header(data: &[u8]) -> Option<&[u8]> {
    let obus = av1::parse_obus(data, av1::Av1ObuParseContext::Sample).ok()?;
    let mut obus = obus.into_iter();
    let header = obus.find(|obu| obu.obu_type == av1::Av1ObuType::SequenceHeader);
    header.map(|header| header.obu)
}

/// From OBUs: a key frame, or a configuration without the head of av1C.
fn av01_from(data: &[u8]) -> Option<Video> {
    let config = av1::Av1SampleEntryConfig {
        initial_presentation_delay_minus_one: None,
    };
    let entry = av1::build_av01_box_from_config_obus(av1_sequence_header(data)?, &config).ok()?;
    let size = (entry.visual.width, entry.visual.height);
    Some((SampleEntry::Av01(entry), size))
}

/// Width and height of a key frame, and the fields of its header that vpcC repeats.
pub(super) fn vp9_format(key: &[u8]) -> Option<((u16, u16), [u8; 6])> {
    let header = vp9::parse_frame_header(key).ok()?;
    let vp9::Vp9FrameSize::Resolved { width, height } = header.frame_size else {
        return None;
    };
    let size = (u16::try_from(width).ok()?, u16::try_from(height).ok()?);
    let fields = [
        header.profile,
        header.bit_depth,
        header.color_space,
        header.color_range,
        header.subsampling_x,
        header.subsampling_y,
    ];
    Some((size, fields))
}

fn vp09(config: &[u8], key: &[u8]) -> Option<Video> {
    let vpcc: VpccBox = read(b"vpcC", config)?;
    let (size, _) = vp9_format(key)?;
    let entry = Vp09Box {
        visual: visual(size),
        vpcc_box: vpcc,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Vp09(entry), size))
}

/// Levels of VP9 and their largest frames, in pixels. Chromium refuses the level "undefined".
const VP9_LEVELS: [(u8, u32); 8] = [
    (10, 36_864),
    (11, 73_728),
    (20, 122_880),
    (21, 245_760),
    (30, 552_960),
    (31, 983_040),
    (40, 2_228_224),
    (50, 8_912_896),
];

fn vp09_from(key: &[u8]) -> Option<Video> {
    /// ITU-T H.273.
    const UNSPECIFIED: u8 = 2;
    let header = vp9::parse_frame_header(key).ok()?;
    let ((width, height), _) = vp9_format(key)?;
    let pixels = u32::from(width) * u32::from(height);
    let level = VP9_LEVELS.iter().find(|(_, most)| pixels <= *most);
    // The colour spaces of VP9 as matrix coefficients of H.273.
    let matrices = [UNSPECIFIED, 5, 1, 6, 7, 9, UNSPECIFIED, 0];
    let config = vp9::Vp9SampleEntryConfig {
        level: level.map_or(60, |(level, _)| *level),
        colour_primaries: UNSPECIFIED,
        transfer_characteristics: UNSPECIFIED,
        matrix_coefficients: *matrices.get(usize::from(header.color_space))?,
        width,
        height,
    };
    let entry = vp9::build_vp09_box(&header, &config).ok()?;
    Some((SampleEntry::Vp09(entry), (width, height)))
}
