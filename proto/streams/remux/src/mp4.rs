//! Fragmented MP4 (ISO/IEC 14496-12): an init segment and media segments. The reader of VOD files shares [`boxes`], [`entry`] and [`runs`].
//!
//! The boxes are read here, because the library would allocate 16 million samples for a run of 16 bytes, and refuses a whole
//! file for one box that it finds untidy.

pub mod boxes;
pub mod entry;
mod fragments;
pub mod runs;
mod tracks;

use std::collections::VecDeque;

use bytes::Bytes;
use model::{Frame, MediaTime};

use self::entry::Codec;
use self::fragments::Sample;
use self::tracks::Track;
use crate::notice::{Notice, Notices};
use crate::{audio, video};

/// Milliseconds that are added to all times. An edit list gives negative times to the first frames of video with B-frames,
/// and to the priming of audio. The sum is the same for all files, so renditions stay in sync.
pub const LEAD_MS: i64 = 10_000;

/// Why a segment cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The init segment has no usable track, or there was none.
    #[error("no init segment with a supported track")]
    NoTracks,
    /// A media segment is truncated, has no fragment, or its samples are not within it.
    #[error("not a complete segment of fragmented MP4")]
    Damaged,
    /// See [`SAMPLES_MAX`](crate::limits::SAMPLES_MAX).
    #[error("too many samples in one segment")]
    TooManySamples,
}

/// Reads the first video track and the audio tracks. Frames are in the order of their times, and `onMetaData` precedes them.
#[derive(Debug, Default)]
pub struct Reader {
    tracks: Vec<Track>,
    is_announced: bool,
    /// The media segment, and its samples that have not been polled.
    data: Bytes,
    samples: VecDeque<Sample>,
    notices: Notices,
}

/// Whether bytes begin with a box that begins a file or a segment.
#[must_use]
pub fn is_mp4(data: &[u8]) -> bool {
    boxes::Header::read(data).is_some_and(|header| header.begins_a_file())
}

impl Reader {
    /// Reads an init segment. Poll all frames before.
    ///
    /// # Errors
    /// It has no track with a supported codec.
    pub fn init(&mut self, data: &[u8]) -> Result<(), Error> {
        self.samples.clear();
        let mut tracks = tracks::read(data, &mut self.notices);
        // A playlist may name another init segment with the same content.
        let is_same = |(a, b): (&Track, &Track)| a.entries == b.entries && a.id == b.id;
        if tracks.len() == self.tracks.len() && tracks.iter().zip(&self.tracks).all(is_same) {
            for (new, old) in tracks.iter_mut().zip(&self.tracks) {
                (new.configured, new.next) = (old.configured, old.next);
            }
        } else {
            self.is_announced = false;
        }
        self.tracks = tracks;
        self.tracks.first().map(drop).ok_or(Error::NoTracks)
    }

    /// Reads a media segment with any number of fragments, and perhaps its own `moov`. Poll all frames before.
    ///
    /// `offset` is its position in its file, from which some muxers count.
    ///
    /// # Errors
    /// The segment cannot be read, and has no frames.
    pub fn push(&mut self, data: Bytes, offset: u64) -> Result<(), Error> {
        if boxes::find(&data, &[b"moov"]).is_some() {
            self.init(&data)?;
        }
        self.samples.clear();
        self.tracks.first().ok_or(Error::NoTracks)?;
        self.samples = fragments::read(&data, offset, &mut self.tracks)?;
        self.data = data;
        Ok(())
    }

    /// The next frame, with the source's own time.
    pub fn poll_frame(&mut self) -> Option<Frame> {
        let Some(sample) = self.samples.front() else {
            self.data = Bytes::new();
            return None;
        };
        let time = MediaTime(sample.time);
        if !std::mem::replace(&mut self.is_announced, true) {
            let mut codecs = self.tracks.iter().filter_map(|it| it.entry(0));
            let video = codecs.clone().find_map(|it| it.codec.video());
            let audio = codecs.find_map(|it| it.codec.audio());
            return Some(crate::metadata(video, audio, time));
        }
        let track = &mut self.tracks[sample.track];
        let is_new = track.configured.replace(sample.entry) != Some(sample.entry);
        let (entry, id) = (track.entry(sample.entry)?, track.audio_id);
        if is_new && !entry.config.is_empty() {
            return Some(match entry.codec {
                Codec::Video(codec) => video::config(codec, time, &entry.config),
                Codec::Audio(codec) => audio::config(codec, id, time, &entry.config),
            });
        }
        let sample = self.samples.pop_front()?;
        let data = &self.data[sample.bytes];
        Some(match entry.codec {
            Codec::Video(it) => video::frame(it, time, sample.composition_ms, sample.is_key, data),
            Codec::Audio(codec) => audio::frame(codec, id, time, data),
        })
    }

    /// The next notice.
    pub fn poll_notice(&mut self) -> Option<Notice> {
        self.notices.poll()
    }
}
