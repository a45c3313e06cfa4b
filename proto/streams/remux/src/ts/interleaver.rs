//! Sorts the frames of all tracks by time. A muxer sends audio later than the video of the same moment.

use std::collections::VecDeque;

use model::{Class, FourCc, Frame, Kind};

use crate::clock::{self, signed};
use crate::limits::{
    AUDIO_TRACKS_MAX, FIRST_KEY_FRAME_MS, INTERLEAVE_BYTES_MAX, INTERLEAVE_FRAMES_MAX,
    INTERLEAVE_MS,
};

/// A frame waits for a track only while that track is at most [`INTERLEAVE_MS`] late. So a track that pauses, or never comes,
/// delays the others once. The frames of one track keep their order.
///
/// A source may be joined long before its next key frame. HLS players cannot add video to a stream that has begun without, so the
/// audio waits for that key frame, which then stands as a still from the beginning of the audio on.
#[derive(Debug, Default)]
pub(super) struct Interleaver {
    /// Video, and then the audio tracks by their IDs.
    lanes: [Lane; 1 + AUDIO_TRACKS_MAX as usize],
    /// The time of the first frame. A track that has sent nothing is taken to stand there.
    first: Option<i64>,
    /// Milliseconds that are added to all times, so that the first frame has no negative time.
    lift: Option<i64>,
    /// The codecs that the last `onMetaData` has named.
    announced: Option<[Option<FourCc>; 2]>,
    opening: Opening,
    waiting: usize,
    waiting_bytes: usize,
    ready: VecDeque<Frame>,
    ready_bytes: usize,
}

/// What is known of the video before its first key frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Opening {
    #[default]
    Silent,
    /// Packets arrive.
    Arriving,
    /// The key frame has come, or is no longer awaited.
    Over,
}

/// A first key frame that is later than this becomes a still. The first playlist waits about 6 s for announced video.
const STILL_FROM_MS: i64 = 4_500;

#[derive(Debug, Default)]
struct Lane {
    /// `None` unless the PMT has the track.
    codec: Option<FourCc>,
    frames: VecDeque<Frame>,
    /// The time of the newest frame.
    newest: Option<i64>,
}

impl Interleaver {
    pub(super) fn held(&self) -> usize {
        self.waiting_bytes
            + self.ready_bytes
            + (self.waiting + self.ready.len()) * size_of::<Frame>()
    }

    /// Sets the tracks: the ID of each audio track, or `None` for video, and the codec.
    pub(super) fn expect(&mut self, tracks: impl Iterator<Item = (Option<u8>, FourCc)>) {
        self.lanes.iter_mut().for_each(|lane| lane.codec = None);
        for (audio, codec) in tracks {
            self.lanes[audio.map_or(0, |id| 1 + usize::from(id))].codec = Some(codec);
        }
    }

    /// A packet of the video has arrived.
    pub(super) fn note_video(&mut self) {
        if self.opening == Opening::Silent {
            self.opening = Opening::Arriving;
        }
    }

    /// The video cannot be read, so the audio must not wait for a key frame.
    pub(super) const fn give_up_video(&mut self) {
        self.opening = Opening::Over;
    }

    /// Takes a frame with a provisional time.
    pub(super) fn push(&mut self, mut frame: Frame) {
        let time = signed(frame.time);
        if self.opening == Opening::Arriving && frame.kind == Kind::Video {
            let is_long_before =
                |first: &i64| (STILL_FROM_MS..=2 * FIRST_KEY_FRAME_MS).contains(&(time - first));
            if let Some(first) = self.first.filter(is_long_before) {
                frame.time = model::MediaTime(first.cast_unsigned());
            }
            if frame.class != Class::Config {
                self.opening = Opening::Over;
            }
        }
        let index = match frame.kind {
            Kind::Audio => 1 + usize::from(segment::track_id(&frame)),
            Kind::Video | Kind::Data => 0,
        };
        self.first.get_or_insert(time);
        // Times before and after a jump cannot be compared.
        let before = self.lanes[index].newest.replace(time);
        if before.is_some_and(|before| before - time > INTERLEAVE_MS) {
            self.flush();
        }
        self.waiting += 1;
        self.waiting_bytes += frame.payload.len();
        self.lanes[index].frames.push_back(frame);
        while let Some(index) = self.earliest().filter(|index| !self.must_wait(*index)) {
            self.release(index);
        }
    }

    /// Releases all frames.
    pub(super) fn flush(&mut self) {
        while let Some(index) = self.earliest() {
            self.release(index);
        }
    }

    pub(super) fn poll(&mut self) -> Option<Frame> {
        let frame = self.ready.pop_front()?;
        self.ready_bytes -= frame.payload.len();
        Some(frame)
    }

    fn earliest(&self) -> Option<usize> {
        let lanes = self.lanes.iter().zip(0..);
        let heads = lanes.filter_map(|(it, index)| Some((signed(it.frames.front()?.time), index)));
        heads.min().map(|(_, index)| index)
    }

    /// Whether another track may still send a frame that precedes the first one of this lane.
    fn must_wait(&self, index: usize) -> bool {
        let lane = &self.lanes[index];
        let (Some(head), Some(newest)) = (lane.frames.front(), lane.newest) else {
            return false;
        };
        let awaits_key_frame = self.opening == Opening::Arriving
            && self.lanes[0].codec.is_some()
            && (self.first).is_some_and(|first| (newest - first).abs() <= FIRST_KEY_FRAME_MS);
        let is_awaited = |other: &Lane| {
            let at = other.newest.or(self.first).unwrap_or(newest);
            other.codec.is_some()
                && other.frames.is_empty()
                && (other.newest.is_none() || at < signed(head.time))
                && (newest - at).abs() <= INTERLEAVE_MS
        };
        self.waiting <= INTERLEAVE_FRAMES_MAX
            && self.waiting_bytes <= INTERLEAVE_BYTES_MAX
            && (awaits_key_frame || self.lanes.iter().any(is_awaited))
    }

    fn release(&mut self, index: usize) {
        let Some(mut frame) = self.lanes[index].frames.pop_front() else {
            return;
        };
        self.opening = Opening::Over;
        self.waiting -= 1;
        self.waiting_bytes -= frame.payload.len();
        let time = signed(frame.time);
        frame.time = clock::media_time(time + *self.lift.get_or_insert((-time).max(0)));
        let [video, audio @ ..] = &self.lanes;
        let codecs = [video.codec, audio.iter().find_map(|lane| lane.codec)];
        let is_new = self.announced.replace(codecs) != Some(codecs);
        let metadata = is_new.then(|| crate::metadata(codecs[0], codecs[1], frame.time));
        for frame in metadata.into_iter().chain([frame]) {
            self.ready_bytes += frame.payload.len();
            self.ready.push_back(frame);
        }
    }
}
