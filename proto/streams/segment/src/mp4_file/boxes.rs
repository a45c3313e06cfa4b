//! The boxes at the beginning of an MP4 file.

use std::num::NonZeroU32;
use std::sync::Arc;

use bytes::Bytes;
use shiguredo_mp4::boxes::{
    Brand, DinfBox, EdtsBox, ElstBox, ElstEntry, FtypBox, HdlrBox, MdhdBox, MdiaBox, MediaHeader,
    MinfBox, MoovBox, MvexBox, MvhdBox, SmhdBox, StblBox, StcoBox, StscBox, StsdBox, StszBox,
    SttsBox, TkhdBox, TrakBox, TrexBox, VmhdBox,
};
use shiguredo_mp4::{
    Either, Encode as _, FixedPointNumber, LanguageCode, Mp4FileTime, SampleFlags,
};

use super::sources::Source;
use crate::track::Track;

const MILLISECONDS: NonZeroU32 = NonZeroU32::new(1_000).unwrap();

const MDAT_HEADER: usize = 16;

/// When a track is presented. The default is a track without samples.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timing {
    /// From the beginning of the file to the first frame that is presented.
    pub(super) delay_ms: u64,
    /// From there to the end of the last frame.
    pub(super) length_ms: u64,
    /// The composition time of that first frame, in units of the track.
    pub(super) first: i64,
    /// The sum of all durations, in units of the track.
    pub(super) duration: u64,
}

/// A sample table with the entries of a track, and no samples.
pub(super) fn no_samples(sources: &[Arc<Source>]) -> StblBox {
    StblBox {
        stsd_box: StsdBox {
            entries: sources.iter().map(|it| it.track.entry.clone()).collect(),
        },
        stts_box: SttsBox {
            entries: Vec::new(),
        },
        ctts_box: None,
        cslg_box: None,
        stsc_box: StscBox {
            entries: Vec::new(),
        },
        stsz_box: StszBox::Variable {
            entry_sizes: Vec::new(),
        },
        stco_or_co64_box: Either::A(StcoBox {
            chunk_offsets: Vec::new(),
        }),
        stss_box: None,
        sdtp_box: None,
        unknown_boxes: Vec::new(),
    }
}

fn header(track: &Track) -> TkhdBox {
    let (width, height) = track.size.unwrap_or_default();
    let fixed = |size: u16| FixedPointNumber::new(i16::try_from(size).unwrap_or(i16::MAX), 0);
    let mut header = TkhdBox {
        flag_track_enabled: true,
        flag_track_in_movie: true,
        flag_track_in_preview: false,
        flag_track_size_is_aspect_ratio: false,
        creation_time: Mp4FileTime::default(),
        modification_time: Mp4FileTime::default(),
        track_id: 0,
        duration: 0,
        layer: TkhdBox::DEFAULT_LAYER,
        alternate_group: TkhdBox::DEFAULT_ALTERNATE_GROUP,
        volume: match track.size {
            Some(_) => TkhdBox::DEFAULT_VIDEO_VOLUME,
            None => TkhdBox::DEFAULT_AUDIO_VOLUME,
        },
        matrix: TkhdBox::DEFAULT_MATRIX,
        width: fixed(width),
        height: fixed(height),
    };
    track.present(&mut header);
    header
}

/// The part of a track's matrix that rotates and mirrors.
pub(super) fn matrix(track: &Track) -> [i32; 4] {
    let [a, b, _, c, d, ..] = header(track).matrix;
    [a, b, c, d].map(i32::signum)
}

/// The edit list: an empty edit for a track that begins late, and one edit that skips the delay of reordered frames.
fn edits(timing: Timing) -> EdtsBox {
    let edits = [(timing.delay_ms, -1), (timing.length_ms, timing.first)];
    let edits = edits.into_iter().filter(|(length, _)| *length > 0);
    let entries = edits.map(|(edit_duration, media_time)| ElstEntry {
        edit_duration,
        media_time,
        media_rate: FixedPointNumber::new(1, 0),
    });
    EdtsBox {
        elst_box: Some(ElstBox {
            entries: entries.collect(),
        }),
        unknown_boxes: Vec::new(),
    }
}

/// The box of a track. Its display size is that of its largest frames.
pub(super) fn track(
    id: usize,
    sources: &[Arc<Source>],
    samples: StblBox,
    timing: Timing,
) -> Option<TrakBox> {
    let tracks = sources.iter().map(|source| &source.track);
    let track = tracks.max_by_key(|track| track.size)?;
    let (handler_type, media_header) = match track.size {
        Some(_) => (
            HdlrBox::HANDLER_TYPE_VIDE,
            MediaHeader::Vmhd(VmhdBox::default()),
        ),
        None => (
            HdlrBox::HANDLER_TYPE_SOUN,
            MediaHeader::Smhd(SmhdBox::default()),
        ),
    };
    Some(TrakBox {
        tkhd_box: TkhdBox {
            track_id: u32::try_from(id).ok()?,
            duration: timing.delay_ms + timing.length_ms,
            ..header(track)
        },
        edts_box: (timing.length_ms > 0).then(|| edits(timing)),
        mdia_box: MdiaBox {
            mdhd_box: MdhdBox {
                creation_time: Mp4FileTime::default(),
                modification_time: Mp4FileTime::default(),
                timescale: track.timescale,
                duration: timing.duration,
                language: LanguageCode::UNDEFINED,
            },
            hdlr_box: HdlrBox {
                handler_type,
                name: vec![0],
            },
            minf_box: MinfBox {
                media_header: Some(media_header),
                dinf_box: DinfBox::LOCAL_FILE,
                stbl_box: samples,
                unknown_boxes: Vec::new(),
            },
            unknown_boxes: Vec::new(),
        },
        unknown_boxes: Vec::new(),
    })
}

fn movie(tracks: Vec<TrakBox>) -> MoovBox {
    let durations = tracks.iter().map(|track| track.tkhd_box.duration);
    MoovBox {
        mvhd_box: MvhdBox {
            creation_time: Mp4FileTime::default(),
            modification_time: Mp4FileTime::default(),
            timescale: MILLISECONDS,
            duration: durations.max().unwrap_or_default(),
            rate: MvhdBox::DEFAULT_RATE,
            volume: MvhdBox::DEFAULT_VOLUME,
            matrix: MvhdBox::DEFAULT_MATRIX,
            next_track_id: 3,
        },
        trak_boxes: tracks,
        mvex_box: None,
        unknown_boxes: Vec::new(),
    }
}

fn file_type(major_brand: Brand, more: Brand) -> Option<Vec<u8>> {
    let ftyp = FtypBox {
        major_brand,
        minor_version: 0,
        compatible_brands: vec![major_brand, more, Brand::MP41],
    };
    ftyp.encode_to_vec().ok()
}

/// Everything before `len` bytes of media. The chunk offsets of the tracks count from the beginning of the media.
pub(super) fn head(tracks: Vec<TrakBox>, len: u64) -> Option<Bytes> {
    let mut moov = movie(tracks);
    let mut head = file_type(Brand::ISOM, Brand::ISO2)?;
    // Its length does not depend on where the frames are.
    let index_len = moov.encode_to_vec().ok()?.len();
    let media = head.len() + index_len + MDAT_HEADER;
    for track in &mut moov.trak_boxes {
        match &mut track.mdia_box.minf_box.stbl_box.stco_or_co64_box {
            Either::A(chunks) => {
                for at in &mut chunks.chunk_offsets {
                    *at = at.checked_add(u32::try_from(media).ok()?)?;
                }
            }
            Either::B(chunks) => {
                for at in &mut chunks.chunk_offsets {
                    *at += media as u64;
                }
            }
        }
    }
    head.reserve_exact(index_len + MDAT_HEADER);
    head.extend(moov.encode_to_vec().ok()?);
    // A size of 1 says that 64 bits follow.
    head.extend(1_u32.to_be_bytes());
    head.extend(b"mdat");
    head.extend((len + MDAT_HEADER as u64).to_be_bytes());
    Some(head.into())
}

/// `ftyp` and `moov` of a file with fragments.
pub(super) fn init(tracks: Vec<TrakBox>) -> Option<Bytes> {
    let defaults = tracks.iter().map(|track| TrexBox {
        track_id: track.tkhd_box.track_id,
        default_sample_description_index: 1,
        default_sample_duration: 0,
        default_sample_size: 0,
        default_sample_flags: SampleFlags::empty(),
    });
    let mvex_box = Some(MvexBox {
        mehd_box: None,
        trex_boxes: defaults.collect(),
        unknown_boxes: Vec::new(),
    });
    let moov = MoovBox {
        mvex_box,
        ..movie(tracks)
    };
    let mut init = file_type(Brand::new(*b"iso5"), Brand::new(*b"iso6"))?;
    init.extend(moov.encode_to_vec().ok()?);
    Some(init.into())
}
