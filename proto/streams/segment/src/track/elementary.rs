//! The headers of elementary streams, for code that reads and writes other containers.

use flv::nal::{Sets, Syntax};
use model::Frame;
use shiguredo_mp4::Encode as _;
use shiguredo_mp4::boxes::{AvccBox, HvccBox, SampleEntry};

pub use super::audio::opus_samples;
pub use super::sequence::{Sequence, skip_to_hevc_sequence_id};
use super::{dolby, mp3, read, video};

/// What the header of an audio frame says about its length.
#[derive(Clone, Copy, Debug)]
pub struct AudioFrame {
    /// Bytes, with the header.
    pub len: usize,
    /// Samples of each channel. A substream of E-AC-3 that adds to the frame before it has 0.
    pub samples: u32,
    /// Samples in a second.
    pub rate: u32,
}

/// The frame of MPEG audio at the beginning of `data`. `None` also at a free bit rate.
#[must_use]
pub fn mpeg_audio(data: &[u8]) -> Option<AudioFrame> {
    let (format, len) = mp3::header(data)?;
    Some(AudioFrame {
        len: len?,
        samples: format.samples,
        rate: format.rate,
    })
}

/// The frame of AC-3 or E-AC-3 at the beginning of `data`.
#[must_use]
pub fn dolby(data: &[u8]) -> Option<AudioFrame> {
    dolby::header(data).map(|header| AudioFrame {
        len: header.len,
        samples: header.samples,
        rate: header.format.rate,
    })
}

/// A frame as a sample of MP4: without start codes and ADTS headers. `None` if the frame has no media.
#[must_use]
pub fn sample(frame: &Frame) -> Option<flv::Content> {
    super::sample(frame)
}

/// The content of the `avcC` or `hvcC` box for these parameter sets, with lengths of four bytes.
#[must_use]
pub fn record(syntax: Syntax, sets: &Sets) -> Option<Vec<u8>> {
    const BOX_HEADER: usize = 8;
    let (entry, _) = video::from_sets(syntax, sets)?;
    let whole = if let SampleEntry::Avc1(entry) = entry {
        entry.avcc_box.encode_to_vec()
    } else if let SampleEntry::Hvc1(entry) = entry {
        entry.hvcc_box.encode_to_vec()
    } else {
        return None;
    };
    Some(whole.ok()?.get(BOX_HEADER..)?.to_vec())
}

/// The parameter sets of such a record.
#[must_use]
pub fn record_sets(syntax: Syntax, record: &[u8]) -> Vec<Vec<u8>> {
    let sets = match syntax {
        Syntax::H264 => {
            read(b"avcC", record).map(|it: AvccBox| [it.sps_list, it.pps_list].concat())
        }
        Syntax::Hevc => read(b"hvcC", record)
            .map(|it: HvccBox| it.nalu_arrays.into_iter().flat_map(|it| it.nalus).collect()),
    };
    sets.unwrap_or_default()
}
