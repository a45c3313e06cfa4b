//! Silence for pauses of audio. Browsers play only where both tracks have media.
//!
//! Only the publisher's edge can tell a pause from audio that lags. It announces the silence in stamps, so packagers make the
//! same frames wherever they begin. RTMP viewers and FLV files get neither.

use std::ops::Range;

use bytes::Bytes;
use model::{Class, Frame, Kind, MediaTime};

use crate::draft::Sample;
use crate::limits::WITNESSED_GAP_MS;
use crate::mapping::Mapping;
use crate::track::{self, Track, silent};

/// Audio frames that are further apart have a hole between them that browsers do not play over.
pub(crate) const HOLE_MS: u64 = 500;

/// What a stamp for silence says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Silence {
    pub(crate) times: Range<u64>,
    /// Earlier stamps have announced the silence up to this time, and audio frames that came late have displaced some of it.
    pub(crate) announced: Option<u64>,
}

impl Silence {
    pub(crate) const fn new(times: Range<u64>) -> Self {
        let announced = None;
        Self { times, announced }
    }

    /// The silence of a stamp, if it has any.
    pub(crate) fn read(stamp: &Frame) -> Option<Self> {
        let (_, mut numbers) = Mapping::of_shift_with(&stamp.payload)?;
        let (from, until) = (numbers.unsigned()?, numbers.unsigned()?);
        (stamp.class == Class::Cut).then(|| Self {
            times: from..until.min(from + WITNESSED_GAP_MS),
            announced: numbers.unsigned(),
        })
    }

    /// The stamp that goes before a frame with this mapping and this publisher's time.
    pub(crate) fn stamp(&self, mapping: &Mapping, time: MediaTime) -> Frame {
        let numbers = [self.times.start, self.times.end].into_iter();
        let numbers: Vec<i64> = numbers
            .chain(self.announced)
            .map(u64::cast_signed)
            .collect();
        mapping.frame_with(&numbers, time)
    }
}

/// The stamp for silence in a segment of a file. It stands among the configurations, before the first frame.
#[must_use]
pub fn stored(times: &Range<u64>, time: MediaTime) -> Frame {
    Silence::new(times.clone()).stamp(&Mapping::default(), time)
}

/// The times that a stamp fills, if it does.
#[must_use]
pub fn times(stamp: &Frame) -> Option<Range<u64>> {
    Silence::read(stamp).map(|silence| silence.times)
}

/// A silent message for an output that sends frames.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quiet {
    /// The message, with the time 0.
    pub frame: Frame,
    /// Its length in samples.
    pub samples: u32,
    /// Samples in a second.
    pub rate: u32,
}

impl Quiet {
    /// Silence in the format of track 0, by the configurations in force and one of its frames. There is some for AAC, MP3 and
    /// Opus in mono or stereo. Only AAC needs no frame.
    #[must_use]
    pub fn of(in_force: &[Frame], like: Option<&Frame>) -> Option<Self> {
        let track = Track::of(in_force, (Kind::Audio, 0), like)?;
        let (head, sample) = match like {
            Some(like) => {
                let data = flv::content(Kind::Audio, &like.payload)?.data;
                let head = like.payload.slice(..like.payload.len() - data.len());
                // Frames with ADTS headers may have no configuration.
                let is_raw = track::sample(like)?.data.len() == data.len();
                is_raw.then_some((head, data))?
            }
            None => {
                silent::aac_config(&track)?;
                (Bytes::from_static(b"\xaf\x01"), Bytes::new())
            }
        };
        let is_simple = track.channels().is_some_and(|count| count <= 2);
        let data = silent::frame(&track, &sample).filter(|_| is_simple);
        let data = data.or_else(|| silent::any_aac(&track))?;
        let payload = [head, data.clone()].concat().into();
        Some(Self {
            frame: flv::frame(Kind::Audio, MediaTime(0), payload).ok()??,
            samples: track.length(&data).max(1),
            rate: track.timescale.get(),
        })
    }
}

/// The silent frame of a track whose configuration says all about it.
pub(crate) fn frame(track: &Track) -> Option<Bytes> {
    silent::frame(track, &[])
}

/// The silent frames whose middles are at these times. They lie on one grid, so adjacent ranges join without a gap.
pub(crate) fn samples(track: &Track, times: &Range<u64>) -> Vec<Sample> {
    let Some(data) = frame(track) else {
        return Vec::new();
    };
    let rate = u128::from(track.timescale.get());
    let length = u128::from(track.length(&data).max(1)) * 1_000;
    let index = |time: u64| (u128::from(time) * rate + length / 2) / length;
    let sample = |index: u128| {
        Some(Sample {
            time: u64::try_from((index * length + rate / 2) / rate).ok()?,
            composition: 0,
            is_key: true,
            data: data.clone(),
        })
    };
    (index(times.start)..index(times.end))
        .filter_map(sample)
        .collect()
}
