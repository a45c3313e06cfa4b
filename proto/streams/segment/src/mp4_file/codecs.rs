//! What each codec needs so that players follow a change or a gap within one file.

use bytes::{BufMut as _, Bytes};
use model::FourCc;
use shiguredo_mp4::boxes::SampleEntry;

use super::boxes;
use super::sources::Source;
use crate::track::Track;
use crate::track::silent::{aac_config, simple_aac};

/// Where the frames of a changed track belong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fit {
    /// The known sample entry describes them well enough.
    Same,
    /// Into the same track, with a further sample entry.
    OtherEntry,
    OtherFile,
}

/// Compares a changed track with a known one.
///
/// FFmpeg follows every sample entry, but Chromium configures its decoders only by the first. Video decoders follow what key
/// frames say, and AAC-LC decoders follow a change between mono and stereo. After a change of the sample rate, Chromium plays
/// at a wrong pitch or fails, even if frames have ADTS headers.
pub(super) fn fit(known: &Source, changed: &Source) -> Fit {
    let is_same_codec = known.codec == changed.codec;
    let (known, changed) = (&known.track, &changed.track);
    if !is_same_codec || known.timescale != changed.timescale {
        return Fit::OtherFile;
    }
    if known.size.is_some() {
        // Rotation belongs to the track, not to the entry.
        let fixed = |track| (boxes::matrix(track), nal_units(track).map(|(len, _)| len));
        return match fixed(known) == fixed(changed) {
            true if known.entry == changed.entry => Fit::Same,
            true => Fit::OtherEntry,
            false => Fit::OtherFile,
        };
    }
    let format = |track| (channels(track), aac_config(track));
    match (simple_aac(known), simple_aac(changed)) {
        _ if format(known) == format(changed) => Fit::Same,
        (Some((known, _)), Some((changed, _))) if known == changed => Fit::OtherEntry,
        _ => Fit::OtherFile,
    }
}

fn channels(track: &Track) -> Option<u8> {
    if let SampleEntry::Unknown(entry) = &track.entry {
        // The low byte of `channelcount` in an `AudioSampleEntry`.
        return entry.payload.get(17).copied();
    }
    track.entry.audio_channel_count()
}

/// For H.264 and HEVC: the bytes of a NAL unit's length, and the parameter sets.
fn nal_units(track: &Track) -> Option<(usize, Vec<&Vec<u8>>)> {
    let (minus_one, sets) = if let SampleEntry::Avc1(entry) = &track.entry {
        let config = &entry.avcc_box;
        let sets = config.sps_list.iter().chain(&config.pps_list);
        (config.length_size_minus_one, sets.collect())
    } else if let SampleEntry::Hvc1(entry) = &track.entry {
        let config = &entry.hvcc_box;
        let sets = config.nalu_arrays.iter().flat_map(|array| &array.nalus);
        (config.length_size_minus_one, sets.collect())
    } else {
        return None;
    };
    Some((usize::from(minus_one.get()) + 1, sets))
}

/// The parameter sets as they stand in a sample. `None` for codecs whose key frames describe themselves.
pub(super) fn sets(track: &Track) -> Option<Bytes> {
    let (len, sets) = nal_units(track)?;
    let mut bytes = Vec::new();
    for set in sets {
        bytes.put_uint(set.len() as u64, len);
        bytes.put_slice(set);
    }
    Some(bytes.into())
}

/// The length of the access unit delimiter that a sample begins with, or 0. Parameter sets must come after it.
pub(super) const fn delimiter_len(codec: FourCc, sample: &[u8]) -> usize {
    match (&codec.0, sample) {
        (b"avc1", [0, 0, 0, 2, 0x09, _, ..]) => 6,
        (b"hvc1", [0, 0, 0, 3, 0x46, _, _, ..]) => 7,
        _ => 0,
    }
}
