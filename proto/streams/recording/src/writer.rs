//! Cuts a stream into segments. An origin has one for each publish that it records.

mod data;

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use flv::file::{Tag, Writer as File};
use flv::limits::TAG_FORMAT_MAX;
use media::limits::FRAME_PAYLOAD_MAX;
use media::{Configs, Limits};
use model::{Class, Frame, Kind, MediaTime, Position, RecordMode, Sequenced};
use segment::data::Interval;
use segment::limits::LEAP_MS;
use segment::{Cut, timeline};

use self::data::Messages;
use crate::limits::{
    HLS_SEGMENTS_PER_SEGMENT, LONG_SEGMENT_MS, SEGMENT_BYTES_MAX, SEGMENT_MS_MAX, START_MS,
};
use crate::metadata::{NAME, SET};
use crate::segment_name::Segment;
use crate::span::Span;

/// Makes the segments of a publish. See the [crate's documentation](crate). Their frames have the times of the
/// [timeline](segment::timeline), so no reader has to know of jumps.
#[derive(Debug)]
pub struct Writer {
    mode: RecordMode,
    /// In force behind the newest frame.
    configs: Configs,
    /// The next frame, if none is missing.
    next: Option<Position>,
    timeline: timeline::Reader,
    /// The newest cut, and its time.
    cut: Option<(Cut, MediaTime)>,
    /// The last frame of one track, and its milliseconds so far, while no segment has begun.
    waiting: Option<(Kind, MediaTime, u64)>,
    open: Option<Open>,
    /// The segment that is being made, while the publish has had only data messages.
    messages: Option<Messages>,
    /// All frames of the publish have come, and none has begun a segment.
    is_at_start: bool,
    /// See [`Self::set_border`]; 0 if the publish has none.
    border: u64,
}

/// The segment that is being made.
#[derive(Debug)]
struct Open {
    at: Position,
    time: MediaTime,
    wall_ms: u64,
    /// The newest segment when it began.
    cut: Option<Cut>,
    in_force: Arc<[Frame]>,
    frames: Vec<Frame>,
    bytes: usize,
}

/// A finished segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finished {
    /// Its name.
    pub segment: Segment,
    /// The content of its file, in parts that share the memory of the stream.
    pub data: Vec<Bytes>,
}

impl Writer {
    /// A publish is recorded.
    #[must_use]
    pub fn new(mode: RecordMode) -> Self {
        Self {
            mode,
            configs: Configs::new(),
            next: None,
            timeline: timeline::Reader::default(),
            cut: None,
            waiting: None,
            open: None,
            messages: None,
            is_at_start: false,
            border: 0,
        }
    }

    /// Takes a configuration that is in force before the first frame.
    pub fn prime(&mut self, frame: &Frame) {
        if !self.is_open() {
            self.configs.note(frame, &Limits::DEFAULT);
        }
    }

    /// The frames before this one belong to another broadcast, or are deleted. A segment with frames from both sides is as closed
    /// as either side, so that segment ends at the next segment of HLS.
    pub const fn set_border(&mut self, first_frame: u64) {
        self.border = first_frame;
    }

    /// Takes the next frame, at `now_ms`: milliseconds since 1970. Returns the segment that ends before it.
    pub fn push(&mut self, item: &Sequenced, now_ms: u64) -> Option<Finished> {
        let Sequenced { at, frame } = item;
        let mut finished = None;
        if self.next.is_some_and(|next| next != *at) {
            // Frames are missing. What there is of the segment is kept.
            finished = self.end();
        }
        let frame = &Frame {
            time: self.timeline.place(frame),
            ..frame.clone()
        };
        self.is_at_start |= at.seq == 0;
        self.next = Some(Position {
            seq: at.seq + 1,
            ..*at
        });
        let is_media = matches!(frame.class, Class::Key | Class::Delta | Class::Audio);
        let interval = Some(frame).filter(|it| it.class == Class::Cut && self.open.is_none());
        let interval = interval.and_then(|it| Interval::read(&it.payload));
        if interval.is_some()
            || self.messages.is_some() && !timeline::is_media(frame) && !frame.is_boundary()
        {
            return self.push_message(item, interval, now_ms).or(finished);
        }
        let mut prelude = None;
        match self.messages.take() {
            Some(messages) if frame.is_boundary() && messages.is_prelude() => {
                prelude = messages.before(frame.time);
            }
            Some(messages) => finished = Some(messages.finished(self.mode)),
            None => {}
        }
        let cut = match frame.class {
            Class::Cut => Cut::read(&frame.payload),
            Class::Config
            | Class::Clear
            | Class::Key
            | Class::Delta
            | Class::Audio
            | Class::Data => None,
        };
        if let Some(cut) = cut {
            self.cut = Some((cut, frame.time));
            if let Some(open) = self.open.as_mut().filter(|open| open.cut.is_none()) {
                // The clock of the publisher's edge dates all segments of a publish.
                let length = frame.time.0.saturating_sub(open.time.0);
                open.wall_ms = cut.recorded_ms().saturating_sub(length.max(1));
            }
        }
        let begins = match (&self.open, cut) {
            (None, Some(_)) => true,
            (Some(open), Some(cut)) => {
                let has_border = open.at.seq < self.border && self.border <= at.seq;
                open.ends_before(&cut) || has_border && cut.is_major()
            }
            // A standby takes over at a key frame that it has kept, before which there is no cut.
            (None, None) if self.is_at_start && frame.class == Class::Key => true,
            (None, None) if is_media => {
                let (kind, time, waited) = self.waiting.get_or_insert((frame.kind, frame.time, 0));
                if *kind == frame.kind {
                    let step = frame
                        .time
                        .0
                        .saturating_sub(std::mem::replace(time, frame.time).0);
                    *waited += step.min(LEAP_MS);
                }
                *waited >= START_MS
            }
            (Some(open), None) if is_media => {
                let is_long =
                    open.cut.is_none() && frame.time.0.abs_diff(open.time.0) >= SEGMENT_MS_MAX;
                is_long || open.bytes >= SEGMENT_BYTES_MAX
            }
            (None | Some(_), None) => false,
        };
        if begins {
            self.is_at_start = false;
            finished = self.finish(Some(frame.time)).or(finished);
            let wall_ms = self
                .cut
                .map(|(cut, time)| cut.recorded_ms() + frame.time.0.saturating_sub(time.0));
            let (at, in_force, frames) = match prelude {
                Some(prelude) => (prelude.at, prelude.in_force, prelude.frames),
                None => (*at, self.configs.frames().clone(), Vec::new()),
            };
            self.open = Some(Open {
                at,
                time: frame.time,
                wall_ms: wall_ms.unwrap_or(now_ms),
                cut: self.cut.map(|(cut, _)| cut),
                in_force,
                bytes: frames.iter().map(|it| it.payload.len()).sum(),
                frames,
            });
        }
        self.configs.note(frame, &Limits::DEFAULT);
        if let Some(open) = &mut self.open {
            open.bytes += frame.payload.len();
            open.frames.push(frame.clone());
        }
        finished
    }

    /// Takes a frame before the first media frame; `interval` is its content if it is such a stamp.
    fn push_message(
        &mut self,
        item: &Sequenced,
        interval: Option<Interval>,
        now_ms: u64,
    ) -> Option<Finished> {
        let finished = interval.and_then(|_| self.flush(now_ms));
        if let (None, Some(first)) = (&self.messages, interval) {
            let in_force = self.configs.frames().clone();
            self.messages = Some(Messages::new(item.at, first, in_force, now_ms));
        }
        self.configs.note(&item.frame, &Limits::DEFAULT);
        self.messages.as_mut()?.push(&item.frame, interval, now_ms);
        finished
    }

    /// Returns a segment of data messages that has waited long enough. Call it about every second, also if no frame has come.
    pub fn flush(&mut self, now_ms: u64) -> Option<Finished> {
        let messages = self.messages.take_if(|it| it.is_due(now_ms))?;
        Some(messages.finished(self.mode))
    }

    /// No frame follows: returns the last segment.
    pub fn end(&mut self) -> Option<Finished> {
        let messages = self.messages.take().map(|it| it.finished(self.mode));
        let finished = self.finish(None).or(messages);
        self.timeline = timeline::Reader::default();
        self.cut = None;
        self.waiting = None;
        self.is_at_start = false;
        finished
    }

    /// What there is of the segment that is being made, as a segment. A later one with more frames takes its place.
    #[must_use]
    pub fn so_far(&self) -> Option<Finished> {
        match &self.messages {
            Some(messages) => Some(messages.finished(self.mode)),
            None => self.open.as_ref()?.finished(None, self.mode),
        }
    }

    /// The position after the newest frame.
    #[must_use]
    pub const fn position(&self) -> Option<Position> {
        self.next
    }

    /// Whether a segment is being made.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.open.is_some() || self.messages.is_some()
    }

    /// Ends the segment before a frame with this time.
    fn finish(&mut self, next: Option<MediaTime>) -> Option<Finished> {
        self.open.take()?.finished(next, self.mode)
    }
}

impl Open {
    /// The segment, if it ends before a frame with this time; `None` if there is no media.
    fn finished(&self, next: Option<MediaTime>, mode: RecordMode) -> Option<Finished> {
        let (mut span, mut cut) = (Span::default(), self.cut);
        for frame in &self.frames {
            if timeline::is_media(frame) {
                span.note(frame.kind, frame.class, frame.time);
            } else if frame.is_boundary() {
                cut = Cut::read(&frame.payload);
            }
        }
        // Either track may be the earlier one at the beginning of a publish.
        let is_first = self.cut.is_some_and(|cut| !cut.is_settled());
        let time = span.earliest().filter(|_| is_first);
        let time = time.map_or(self.time, |time| time.min(self.time));
        // Jumps are closed from the first cut on.
        let (is_closed, newest) = (self.cut.is_some(), span.newest()?);
        let next = next.filter(|next| is_closed || next.0.abs_diff(newest.0) < LEAP_MS);
        let duration_ms = span.duration_ms(time, next, cut.and_then(|cut| cut.step_ms()))?;
        let (data, bytes) = encode(&self.in_force, &self.frames);
        let segment = Segment {
            wall_ms: self.wall_ms,
            epoch: self.at.epoch,
            first: self.at.seq,
            next: self.at.seq + self.frames.len() as u64,
            time,
            duration_ms,
            discontinuity: self.cut.map_or(0, |cut| cut.discontinuity),
            bytes,
            mode,
        };
        Some(Finished { segment, data })
    }

    /// Whether another recording segment begins with this HLS segment. That depends on the cut, and not on when the recording began.
    fn ends_before(&self, cut: &Cut) -> bool {
        self.cut.is_none_or(|first| {
            let is_due = first.number / HLS_SEGMENTS_PER_SEGMENT
                != cut.number / HLS_SEGMENTS_PER_SEGMENT
                || cut.longest_ms > LONG_SEGMENT_MS;
            first.discontinuity != cut.discontinuity || is_due && cut.is_major()
        })
    }
}

const _: () = assert!(FRAME_PAYLOAD_MAX + SET.len() <= TAG_FORMAT_MAX);

/// A whole FLV file, and its length.
pub(crate) fn encode(in_force: &[Frame], frames: &[Frame]) -> (Vec<Bytes>, u64) {
    let all = || in_force.iter().chain(frames);
    let has = |kind| all().any(|frame| frame.kind == kind);
    let mut around = BytesMut::with_capacity(32 + all().count() * (Tag::HEADER_LEN + 4));
    around.put_slice(&File::header(has(Kind::Audio), has(Kind::Video)));
    let mut data = Vec::with_capacity(2 * all().count() + 1);
    for frame in all() {
        let mark = mark(frame);
        let type_id = flv::type_id(frame.kind);
        let len = mark.len() + frame.payload.len();
        let Ok((front, back)) = File::around(type_id, frame.time.wire(), len) else {
            debug_assert!(false, "a frame fits into a tag");
            continue;
        };
        around.put_slice(&front);
        around.put_slice(mark);
        data.push(around.split().freeze());
        data.push(frame.payload.clone());
        around.put_slice(&back);
    }
    data.push(around.freeze());
    let bytes = data.iter().map(|part| part.len() as u64).sum();
    (data, bytes)
}

/// What stands before the payload.
fn mark(frame: &Frame) -> &'static [u8] {
    let is_set = frame.kind == Kind::Data
        && frame.class == Class::Config
        && !frame.payload.starts_with(NAME);
    if is_set { SET } else { &[] }
}

/// Bytes of a frame in a file.
pub(crate) fn length(frame: &Frame) -> u64 {
    (Tag::HEADER_LEN + mark(frame).len() + frame.payload.len() + 4) as u64
}

/// Bytes of a file without frames.
pub(crate) const EMPTY: u64 = 13;
