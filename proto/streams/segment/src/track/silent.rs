//! Silent audio frames.

use bytes::Bytes;
use flv::aac::{HIGH_EFFICIENCY, Head, LC};
use flv::bits::{Reader, Writer};
use shiguredo_mp4::boxes::SampleEntry;

use super::Track;

/// The `AudioSpecificConfig`, without the extension by which some encoders say that there is no SBR.
pub(crate) fn aac_config(track: &Track) -> Option<&[u8]> {
    let SampleEntry::Mp4a(entry) = &track.entry else {
        return None;
    };
    let config = &entry.esds_box.es.dec_config_descr.dec_specific_info;
    let config = &config.as_ref()?.payload[..];
    Some(config.strip_suffix(&[0x56, 0xe5, 0]).unwrap_or(config))
}

/// For AAC-LC in mono or stereo: its configuration without the channels, and the number of channels.
pub(crate) fn simple_aac(track: &Track) -> Option<([u8; 2], u8)> {
    let &[first, second] = aac_config(track)? else {
        return None;
    };
    let channels = second >> 3 & 0xf;
    (u32::from(first >> 3) == LC && matches!(channels, 1 | 2))
        .then_some(([first, second & 0x87], channels))
}

/// A silent frame of a track, of which `sample` is a frame. There is one for AAC-LC in mono and stereo, MP3 and Opus.
pub(crate) fn frame(track: &Track, sample: &[u8]) -> Option<Bytes> {
    let bytes: &[u8] = match (&*track.codec, simple_aac(track)) {
        (_, Some((_, 1))) => &[0x00, 0xc8, 0x00, 0x80, 0x23, 0x80],
        (_, Some(_)) => &[0x21, 0x00, 0x49, 0x90, 0x02, 0x19, 0x00, 0x23, 0x80],
        ("mp4a.40.34", None) => return silent_mp3(track, sample),
        // 20 ms of CELT with the silence flag.
        _ if matches!(track.entry, SampleEntry::Opus(_)) => &[0xf8, 0xff, 0xfe],
        _ => return None,
    };
    Some(Bytes::from_static(bytes))
}

/// A silent frame of AAC-LC or HE-AAC with a standard layout: an element without spectral data for each channel or pair
/// (ISO/IEC 14496-3, 4.4.2 and table 1.19).
pub(crate) fn any_aac(track: &Track) -> Option<Bytes> {
    const SINGLE: usize = 0;
    const PAIR: usize = 1;
    const LFE: usize = 3;
    const END: u32 = 7;
    let head = Head::read(&mut Reader::new(aac_config(track)?))?;
    let is_known = head.object_type == LC || HIGH_EFFICIENCY.contains(&head.object_type);
    (is_known && !head.has_explicit_rate).then_some(())?;
    let elements: &[usize] = match head.channels {
        1 => &[SINGLE],
        2 => &[PAIR],
        3 => &[SINGLE, PAIR],
        4 => &[SINGLE, PAIR, SINGLE],
        5 => &[SINGLE, PAIR, PAIR],
        6 => &[SINGLE, PAIR, PAIR, LFE],
        7 => &[SINGLE, PAIR, PAIR, PAIR, LFE],
        _ => return None,
    };
    let (mut frame, mut counts) = (Writer::default(), [0; 4]);
    for &element in elements {
        frame.put(3, u32::try_from(element).ok()?);
        frame.put(4, counts[element]);
        counts[element] += 1;
        // A pair has no common window.
        frame.put(usize::from(element == PAIR), 0);
        for _ in 0..=usize::from(element == PAIR) {
            // The gain, one long window without bands, and no tools.
            frame.put(8, 100);
            frame.put(14, 0);
        }
    }
    frame.put(3, END);
    Some(frame.bytes.into())
}

/// A frame of layer III with the lowest bit rate, no checksum, and no coefficients (ISO/IEC 11172-3, 2.4.2.3).
fn silent_mp3(track: &Track, sample: &[u8]) -> Option<Bytes> {
    let &[0xff, version, rate, mode] = sample.first_chunk()? else {
        return None;
    };
    let bytes_times_hertz = match version & 0xfe {
        0xfa => 144 * 32_000,
        0xf2 | 0xe2 => 72 * 8_000,
        _ => return None,
    };
    let mut frame = vec![0xff, version | 1, 0x10 | rate & 0x0c, mode & 0xcf];
    let len = bytes_times_hertz / track.timescale;
    frame.resize(usize::try_from(len).ok()?, 0);
    Some(frame.into())
}
