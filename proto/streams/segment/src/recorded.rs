//! A recording segment as one segment of HLS. Its frames have the times of the timeline already.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use media::{Configs, Limits};
use model::{Class, Epoch, Frame, Kind, MediaTime};

use crate::configured::Configured;
use crate::cut::Cut;
use crate::limits::JITTER_MS;
use crate::segment::{Beginning, End, Open, Purpose, Segment};
use crate::silence::{self, HOLE_MS};
use crate::track::is_carried;

/// A recording segment as a segment of HLS.
#[derive(Clone, Debug)]
pub struct Whole {
    /// The init segment.
    pub init: Bytes,
    /// The media, in slices that share the memory of the frames.
    pub media: Vec<Bytes>,
    /// Both are MPEG-2 transport streams, and not MP4.
    pub is_transport: bool,
}

/// Packs frames into one segment that lasts until `end`. A stamp among `in_force`, or before the frames, names the tracks.
/// Others among `in_force` add silence.
/// `None` if MP4 has no place for the codecs.
#[must_use]
pub fn whole<'a>(
    in_force: &[Frame],
    frames: impl IntoIterator<Item = &'a Frame>,
    end: Option<MediaTime>,
) -> Option<Whole> {
    let segment = pack(in_force, frames, end)?;
    let media = segment.parts.into_iter().flat_map(|part| part.data);
    let tracks = segment.tracks?;
    Some(Whole {
        init: tracks.init.clone(),
        is_transport: tracks.is_transport,
        media: media.collect(),
    })
}

fn pack<'a>(
    in_force: &[Frame],
    frames: impl IntoIterator<Item = &'a Frame>,
    end: Option<MediaTime>,
) -> Option<Segment> {
    let frames: Vec<&Frame> = frames.into_iter().collect();
    let stamps = in_force.iter().chain(frames.iter().copied());
    let cuts = stamps.filter(|it| it.is_boundary());
    let cut = cuts.filter_map(|it| Cut::read(&it.payload)).last();
    let mut configs = Configs::new();
    let mut open: Option<Open> = None;
    for config in in_force {
        configs.note(config, &Limits::DEFAULT);
    }
    let has = |kind| {
        frames
            .iter()
            .any(|it| it.kind == kind && is_carried(it.codec))
    };
    let mut silent: VecDeque<Range<u64>> = in_force.iter().filter_map(silence::times).collect();
    // Release 0.2.0 recorded the jumps of the publisher's clock, and cuts without a layout.
    let may_jump = cut.is_some_and(|cut| cut.layout.is_none());
    let (mut configured, mut filled) = (None, 0);
    // Parts have these numbers, which count the stamps of jumps. The bytes under a name must stay the same.
    let mut frames_at = frames.iter().filter(|it| !it.is_boundary()).zip(1..);
    while let Some((frame, seq)) = frames_at.next() {
        configs.note(frame, &Limits::DEFAULT);
        let configs = configs.frames();
        match frame.class {
            Class::Key | Class::Delta | Class::Audio => {
                let open = open.get_or_insert_with(|| {
                    let beginning = Beginning {
                        epoch: Epoch(1),
                        at: (seq, frame.time),
                        cut: cut.unwrap_or_else(|| Cut::of_frames(configs, has(Kind::Video))),
                        configs,
                        before: None,
                    };
                    Open::new(&beginning, Purpose::Recorded)
                });
                let new = || Configured::new(configs, frame);
                if may_jump && configured.get_or_insert_with(new).jumps_at(frame) {
                    break;
                }
                filled = filled.max(fill(open, &mut silent, frame.time.0));
                let is_late = frame.kind == Kind::Audio && frame.time.0 + HOLE_MS < filled;
                if is_late && precedes_pause(frame, frames_at.clone().map(|(it, _)| *it)) {
                    // Silence stands in its place already.
                    continue;
                }
                open.push(seq, frame, configs);
            }
            Class::Config | Class::Data => open.iter_mut().for_each(|it| it.push_data(seq, frame)),
            Class::Cut => open.iter_mut().for_each(|it| it.push_stamp(seq, frame)),
            Class::Clear => {}
        }
    }
    let mut open = open?;
    fill(&mut open, &mut silent, u64::MAX);
    open.keep_described();
    open.close(end.map_or(End::LastFrame, End::Pause))
}

/// Whether an audio frame is one of the last few before a pause. `later` are the frames after it.
fn precedes_pause<'a>(frame: &Frame, later: impl Iterator<Item = &'a Frame>) -> bool {
    let audio = later.take(LOOKAHEAD).filter(|it| it.class == Class::Audio);
    let mut times = audio.map(|it| it.time.0.saturating_sub(frame.time.0));
    times.find(|step| *step > JITTER_MS) > Some(JITTER_MS + HOLE_MS)
}

/// Frames in which [`precedes_pause`] looks for the next audio.
const LOOKAHEAD: usize = 64;

/// Adds the silence up to a time, and takes it from the list. Returns where that silence ends, or 0.
fn fill(open: &mut Open, silent: &mut VecDeque<Range<u64>>, until: u64) -> u64 {
    let mut filled = 0;
    while let Some(times) = silent.pop_front_if(|times| times.start < until) {
        filled = times.end.min(until);
        open.fill(&(times.start..filled));
        if until < times.end {
            silent.push_front(until..times.end);
        }
    }
    filled
}
