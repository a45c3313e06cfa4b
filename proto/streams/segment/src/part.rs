//! Parts: some frames of a segment, which players can download before it is complete.

use bytes::Bytes;

use crate::cue::Cue;
use crate::draft::{Draft, Sample};
use crate::fragment::{self, Run, RunFrame};
use crate::mapping::{Both, Medium};
use crate::track::Track;
use crate::tracks::Tracks;
use crate::transport;

/// A finished part.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) duration_ms: u64,
    /// Whether decoders can begin with it.
    pub(crate) is_independent: bool,
    pub(crate) video_frames: usize,
    /// `emsg`, `moof`, `mdat` and the frames, which share the memory of the stream.
    pub(crate) data: Vec<Bytes>,
    pub(crate) bytes: usize,
    /// Its content, as long as it may have to be packed again.
    pub(crate) draft: Option<Draft>,
}

impl Part {
    /// Packs the part again if these tracks need a transport stream.
    pub(crate) fn convert(&mut self, tracks: &Tracks) {
        if let Some(draft) = self.draft.as_ref().filter(|_| tracks.is_transport) {
            let data = transport::pack(draft, &tracks.each);
            (self.bytes, self.data) = (data.len(), vec![data.into()]);
        }
    }
}

impl Draft {
    /// Packs the part. Its last video frame is shown until `shown_until`.
    pub(crate) fn finish(
        self,
        (duration_ms, shown_until): (u64, u64),
        numbers: Both<u32>,
        audio_track: Option<&Track>,
    ) -> Option<Part> {
        let Both([video, audio]) = &self.samples;
        let mut runs = Vec::new();
        if !video.is_empty() {
            runs.push(video_run(video, shown_until, numbers[Medium::Video]));
        }
        if let Some(track) = audio_track.filter(|_| !audio.is_empty()) {
            runs.push(audio_run(audio, track, numbers[Medium::Audio]));
        }
        let number = u32::try_from(self.number & 0xffff_ffff).unwrap_or_default();
        let mut header: Vec<u8> = self.cues.iter().flat_map(Cue::emsg).collect();
        header.extend(fragment::header(number.wrapping_add(1), &runs)?);
        let is_independent = video.first().is_none_or(|first| first.is_key);
        let video_frames = video.len();
        let data = join(header, video.iter().chain(audio).map(|it| &it.data));
        Some(Part {
            duration_ms,
            is_independent,
            video_frames,
            bytes: data.iter().map(Bytes::len).sum(),
            data,
            draft: Some(self),
        })
    }
}

/// Frames from this size on stay where they are. Smaller ones are copied together: sending more slices to each player would
/// cost more.
const COPIED_MAX: usize = 2048;

fn join<'a>(header: Vec<u8>, frames: impl Iterator<Item = &'a Bytes>) -> Vec<Bytes> {
    let (mut joined, mut small) = (Vec::new(), header);
    for frame in frames {
        if frame.len() < COPIED_MAX {
            small.extend_from_slice(frame);
            continue;
        }
        if !small.is_empty() {
            joined.push(std::mem::take(&mut small).into());
        }
        joined.push(frame.clone());
    }
    if !small.is_empty() {
        joined.push(small.into());
    }
    joined
}

/// A video frame lasts until the next one.
fn video_run(samples: &[Sample], end: u64, track: u32) -> Run {
    let nexts = samples.iter().skip(1).map(|next| next.time).chain([end]);
    let frames = samples.iter().zip(nexts).map(|(sample, next)| RunFrame {
        len: sample.data.len(),
        duration: u32::try_from(next.saturating_sub(sample.time)).unwrap_or_default(),
        composition: sample.composition,
        is_key: sample.is_key,
    });
    Run {
        track,
        time: samples.first().map_or(0, |first| first.time),
        frames: frames.collect(),
    }
}

/// An audio frame has its own length, because times in milliseconds are too coarse, and some encoders stamp frames in
/// bursts. It is longer if the next one is missing, and shorter if the frames stay ahead of their times to the end of the
/// part.
fn audio_run(samples: &[Sample], track: &Track, number: u32) -> Run {
    let rate = u64::from(track.timescale.get());
    let units = |sample: &Sample| sample.time.saturating_mul(rate).saturating_add(500) / 1_000;
    let time = samples.first().map_or(0, units);
    // Where each frame begins, and its length.
    let mut places: Vec<(u64, u64)> = Vec::with_capacity(samples.len());
    for sample in samples {
        let due = places.last().map_or(time, |(at, length)| at + length);
        let tolerance = places.last().map_or(0, |(_, length)| *length);
        let at = Some(units(sample)).filter(|at| *at > due + tolerance);
        places.push((at.unwrap_or(due), track.length(&sample.data).into()));
    }
    let (mut lasting, mut next) = (u64::MAX, None);
    let mut frames = Vec::with_capacity(samples.len());
    for (sample, (mut at, length)) in samples.iter().zip(places).rev() {
        lasting = lasting.min(at.saturating_sub(units(sample)));
        // FFmpeg overlaps one frame where it repeats a file.
        if lasting > length + rate / 1_000 {
            at -= lasting;
        }
        let duration = next.map_or(length, |next: u64| next.saturating_sub(at).max(1));
        next = Some(next.map_or(at, |next| next.saturating_sub(duration)));
        frames.push(RunFrame {
            len: sample.data.len(),
            duration: u32::try_from(duration).unwrap_or_default(),
            composition: 0,
            is_key: true,
        });
    }
    frames.reverse();
    Run {
        track: number,
        time,
        frames,
    }
}
