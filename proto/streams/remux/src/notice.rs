//! What a reader or a writer leaves out, for the log and the status.

use model::{FourCc, Kind};

use crate::limits::{FRAME_BYTES_MAX, NOTICES_MAX};

/// Something that is left out. A reader or writer reports each notice once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Notice {
    /// The PMT lists a stream that is not read: an unsupported codec, data, or one track too many.
    #[display(
        "PID {pid} is skipped: {} (stream type {stream_type:#04x})",
        content_of(*stream_type)
    )]
    SkippedPid {
        /// The stream's PID.
        pid: u16,
        /// Its type in the PMT.
        stream_type: u8,
    },
    /// The packets of this PID are scrambled.
    #[display("PID {_0} is skipped: it is scrambled")]
    Scrambled(u16),
    /// Many bytes have arrived, but no PAT and PMT.
    #[display("the data is not MPEG-TS, or has no PAT and PMT")]
    NoProgram,
    /// The PAT lists further programs.
    #[display("all programs but the first one with media are skipped")]
    SkippedProgram,
    /// Video arrives, but no key frame to begin with.
    #[display("video is skipped: it has no key frame")]
    NoKeyFrame,
    /// An MP4 track with this sample entry is not read.
    #[display("an MP4 track of type {_0} is skipped")]
    SkippedTrack(FourCc),
    /// Key frames are dropped, because the parameter sets are missing or invalid.
    #[display("video is skipped: its parameter sets are missing or invalid")]
    NoParameterSets,
    /// A frame was dropped for its size.
    #[display(
        "a frame is skipped: it has more than {} MiB, or too many slices",
        FRAME_BYTES_MAX.div_ceil(1 << 20)
    )]
    TooLarge,
    /// The writer cannot put this codec, or this configuration of it, into MPEG-TS.
    #[display("a track is skipped: MPEG-TS cannot carry this {}", flv::codec_name(*_0))]
    NotCarried(FourCc),
}

impl Notice {
    /// Whether what is left out may be the source's video or audio.
    #[must_use]
    pub const fn may_be(self, kind: Kind) -> bool {
        let is_video = matches!(kind, Kind::Video);
        match self {
            Self::SkippedPid {
                stream_type: 0x01 | 0x02 | 0x10,
                ..
            }
            | Self::NoParameterSets
            | Self::NoKeyFrame
            | Self::TooLarge => is_video,
            Self::SkippedPid {
                stream_type: 0x82 | 0x85 | 0x8a,
                ..
            } => !is_video,
            // Sections, metadata and SCTE-35.
            Self::SkippedPid {
                stream_type: 0x05 | 0x0b..=0x0d | 0x15 | 0x86,
                ..
            }
            | Self::NotCarried(_) => false,
            Self::SkippedTrack(entry) => !matches!(
                &entry.0,
                b"wvtt" | b"stpp" | b"tx3g" | b"c608" | b"mett" | b"urim" | b"tmcd"
            ),
            Self::SkippedPid { .. }
            | Self::Scrambled(_)
            | Self::NoProgram
            | Self::SkippedProgram => true,
        }
    }
}

/// What a stream type of MPEG-TS carries, as far as the reader skips it.
const fn content_of(stream_type: u8) -> &'static str {
    match stream_type {
        0x01 | 0x02 => "MPEG-2 video",
        0x03 | 0x04 | 0x0f | 0x11 | 0x81 | 0x87 => "a further audio track",
        0x05 | 0x06 => "private data",
        0x10 => "MPEG-4 video",
        0x15 => "metadata",
        0x1b | 0x24 => "a further video track",
        0x82 | 0x85 | 0x8a => "DTS audio",
        0x86 => "SCTE-35",
        _ => "unknown content",
    }
}

/// Passes each notice on once.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    all: Vec<Notice>,
    polled: usize,
}

impl Notices {
    pub(crate) fn add(&mut self, notice: Notice) {
        if self.all.len() < NOTICES_MAX && !self.all.contains(&notice) {
            self.all.push(notice);
        }
    }

    pub(crate) fn poll(&mut self) -> Option<Notice> {
        let notice = *self.all.get(self.polled)?;
        self.polled += 1;
        Some(notice)
    }
}
