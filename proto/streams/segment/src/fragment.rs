//! Boxes of fragmented MP4: the init segment, and the header of each part.

use shiguredo_mp4::boxes::{
    FtypBox, MfhdBox, MoofBox, MoovBox, SampleEntry, TfdtBox, TfhdBox, TrafBox, TrunBox, TrunSample,
};
use shiguredo_mp4::mux::{Fmp4SegmentMuxer, Sample};
use shiguredo_mp4::{Decode as _, Encode as _, SampleFlags, TrackKind};

use crate::track::Track;

/// The frames of one track in a part.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    /// As in the init segment.
    pub(crate) track: u32,
    /// The decoding time of the first frame, in units of the track.
    pub(crate) time: u64,
    pub(crate) frames: Vec<RunFrame>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RunFrame {
    pub(crate) len: usize,
    /// In units of the track.
    pub(crate) duration: u32,
    /// From decoding to showing.
    pub(crate) composition: i32,
    /// Whether decoders can begin here.
    pub(crate) is_key: bool,
}

/// ISO/IEC 14496-12, 8.8.3.1: depends on no other frame.
const KEY: SampleFlags = SampleFlags::new(0x0200_0000);
/// Depends on others, and is no sync sample.
const DELTA: SampleFlags = SampleFlags::new(0x0101_0000);

/// The init segment: `ftyp` and `moov`. Each track has its number.
pub(crate) fn init(tracks: &[(u32, TrackKind, &Track)]) -> Option<Vec<u8>> {
    tracks.first()?;
    let mut muxer = Fmp4SegmentMuxer::new().ok()?;
    let samples = tracks
        .iter()
        .zip(0..)
        .map(|((_, kind, track), data_offset)| Sample {
            track_kind: *kind,
            sample_entry: Some(readable(&track.entry)),
            keyframe: true,
            timescale: track.timescale,
            duration: 1,
            composition_time_offset: None,
            data_offset,
            data_size: 1,
        });
    // It learns the tracks from samples, which do not exist.
    let samples: Vec<Sample> = samples.collect();
    muxer.create_media_segment_metadata(&samples).ok()?;
    let mut init = muxer.init_segment_bytes().ok()?;
    let (_, at) = FtypBox::decode(&init).ok()?;
    let (made, _) = MoovBox::decode(&init[at..]).ok()?;
    let mut moov = made.clone();
    let extensions = &mut moov.mvex_box.as_mut()?.trex_boxes;
    for ((trak, trex), (number, _, track)) in moov.trak_boxes.iter_mut().zip(extensions).zip(tracks)
    {
        (trak.tkhd_box.track_id, trex.track_id) = (*number, *number);
        track.present(&mut trak.tkhd_box);
        trak.mdia_box.minf_box.stbl_box.stsd_box.entries = vec![track.entry.clone()];
        moov.mvhd_box.next_track_id = number + 1;
    }
    if moov != made {
        init.truncate(at);
        init.extend(moov.encode_to_vec().ok()?);
    }
    Some(init)
}

/// A stand-in for an entry that the library would refuse to read back, such as that of surround Opus.
fn readable(entry: &SampleEntry) -> SampleEntry {
    let mut entry = entry.clone();
    if let SampleEntry::Unknown(unknown) = &mut entry {
        unknown.box_type = shiguredo_mp4::BoxType::Normal(*b"free");
    }
    entry
}

/// `moof`, and the header of `mdat`. The frames follow in the order of the runs.
pub(crate) fn header(number: u32, runs: &[Run]) -> Option<Vec<u8>> {
    let mut offsets = vec![0; runs.len()];
    let size = moof(number, runs, &offsets).encode_to_vec().ok()?.len();
    let mut at = size + 8;
    for (offset, run) in offsets.iter_mut().zip(runs) {
        *offset = i32::try_from(at).ok()?;
        at += run.frames.iter().map(|frame| frame.len).sum::<usize>();
    }
    let mut whole = moof(number, runs, &offsets).encode_to_vec().ok()?;
    let mdat = u32::try_from(at - size).ok()?;
    whole.extend(mdat.to_be_bytes());
    whole.extend(b"mdat");
    Some(whole)
}

fn moof(number: u32, runs: &[Run], offsets: &[i32]) -> MoofBox {
    let of_run = |(run, offset): (&Run, &i32)| {
        let has_composition = run.frames.iter().any(|frame| frame.composition != 0);
        let samples = run.frames.iter().map(|frame| TrunSample {
            duration: Some(frame.duration),
            size: u32::try_from(frame.len).ok(),
            flags: Some(if frame.is_key { KEY } else { DELTA }),
            composition_time_offset: has_composition.then(|| frame.composition.into()),
        });
        let mut traf = traf(run.track, None, run.time);
        traf.trun_boxes.push(TrunBox {
            data_offset: Some(*offset),
            first_sample_flags: None,
            samples: samples.collect(),
        });
        traf
    };
    MoofBox {
        mfhd_box: MfhdBox {
            sequence_number: number,
        },
        traf_boxes: runs.iter().zip(offsets).map(of_run).collect(),
        unknown_boxes: Vec::new(),
    }
}

/// A track fragment without runs. Without an `entry` its samples have the track's first sample description.
pub(crate) const fn traf(track_id: u32, entry: Option<u32>, time: u64) -> TrafBox {
    TrafBox {
        tfhd_box: TfhdBox {
            track_id,
            base_data_offset: None,
            sample_description_index: entry,
            default_sample_duration: None,
            default_sample_size: None,
            default_sample_flags: None,
            duration_is_empty: false,
            default_base_is_moof: true,
        },
        tfdt_box: Some(TfdtBox {
            version: 1,
            base_media_decode_time: time,
        }),
        trun_boxes: Vec::new(),
        unknown_boxes: Vec::new(),
    }
}
