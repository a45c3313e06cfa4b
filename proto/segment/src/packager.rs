//! Segments of a stream, made of its frames.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use media::{Backlog, Configs, Limits};
use model::{Class, Epoch, FourCc, Frame, Kind, MediaTime, Position, Slot};

use crate::cut::{Cut, target};
use crate::limits::{AHEAD_MAX, BYTES_MAX, LEAP_MS, PART_MAX_MS, SEGMENTS_MIN, WINDOW_MS};
use crate::name::Name;
use crate::part::{Draft, Part, Tracks};
use crate::track::Track;

/// Packs a stream into segments and parts. See the [crate's documentation](crate).
#[derive(Debug, Default)]
pub struct Packager {
    /// The next frame, if none is missing.
    next: Option<Position>,
    /// Those that apply to the next frame. Backlogs follow the same rules, so an edge that joins later has the same.
    configs: Configs,
    /// Those that apply to this frame, if it follows a gap.
    primed: Option<(Position, Configs)>,
    /// The next frame begins this segment.
    cut: Option<Cut>,
    open: Option<Open>,
    /// Finished ones, in order and without gaps.
    segments: VecDeque<Segment>,
    /// Parts that were finished.
    parts: u64,
    /// Why frames cannot be packed.
    problem: Option<Problem>,
    /// There is no playlist before the frame before this one has come.
    behind: Option<Position>,
}

/// Why a stream has no segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// MP4 has no place for its codecs.
    Codec(FourCc),
    /// It has frames, and none was stamped: the publisher's edge runs an earlier release, or there are no key frames.
    NoCuts,
}

/// A segment.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) epoch: Epoch,
    pub(crate) cut: Cut,
    pub(crate) tracks: Arc<Tracks>,
    pub(crate) parts: Vec<Part>,
    truncated: Option<Truncated>,
}

/// The end of a segment whose publish was over before the next boundary. Another edge may have received more frames, or
/// fewer, so the names of the segment and of its last part include the last frame.
#[derive(Clone, Copy, Debug)]
struct Truncated {
    /// The index of the part that was being made.
    part: usize,
    /// The number of the last frame.
    last: u64,
}

#[derive(Debug)]
struct Open {
    segment: Segment,
    /// The time of the last frame.
    newest: MediaTime,
    /// The number of the last frame.
    last: u64,
    draft: Draft,
}

/// A file of a stream.
#[derive(Clone, Debug)]
pub enum File {
    /// Its content, in pieces.
    Here(Vec<Bytes>),
    /// It will be there soon.
    Soon,
    /// It is not, or no longer, known.
    Unknown,
}

/// Frames without a cut, after which there is none to come.
const FRAMES_WITHOUT_CUT: u64 = 1_000;

impl Segment {
    pub(crate) fn duration_ms(&self) -> u64 {
        self.parts.iter().map(|part| part.duration_ms).sum()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.parts.iter().map(|part| part.bytes).sum()
    }

    pub(crate) fn pictures(&self) -> usize {
        self.parts.iter().map(|part| part.pictures).sum()
    }

    /// The name of the whole segment, or of a part.
    pub(crate) fn name(&self, part: Option<usize>) -> Name {
        let truncated = self
            .truncated
            .filter(|truncated| part.is_none_or(|part| part == truncated.part));
        Name {
            epoch: self.epoch,
            number: self.cut.number,
            part,
            last: truncated.map(|truncated| truncated.last),
        }
    }
}

impl Packager {
    /// Takes a configuration that is in force before the first frame.
    pub fn prime(&mut self, frame: &Frame) {
        self.configs.note(frame, &Limits::DEFAULT);
    }

    /// Takes a configuration that is in force before the frame `at`. It is used only if that frame comes next, after a
    /// gap: a subscription that begins again also repeats configurations that have been replaced since.
    pub fn prime_at(&mut self, at: Position, frame: &Frame) {
        self.primed.take_if(|(primed, _)| *primed != at);
        let (_, configs) = self.primed.get_or_insert_with(|| (at, Configs::new()));
        configs.note(frame, &Limits::DEFAULT);
    }

    /// Takes the frames that an edge has received already.
    pub fn read(&mut self, backlog: &Backlog) {
        let (Some(tail), Some(head)) = (backlog.tail(), backlog.head()) else {
            return;
        };
        for frame in backlog.in_force_at_tail() {
            self.prime_at(tail, frame);
        }
        for seq in tail.seq..=head.seq {
            if let Some(item) = backlog.get(Position { seq, ..tail }) {
                self.push(item.at, &item.frame);
            }
        }
    }

    /// Takes the next frame. Frames that it has had are ignored.
    pub fn push(&mut self, at: Position, frame: &Frame) {
        let primed = self.primed.take().filter(|(primed, _)| *primed == at);
        let primed = primed.map(|(_, configs)| configs);
        match self.next {
            Some(next) if next == at => {}
            Some(next) if next.epoch == at.epoch && at.seq < next.seq => return,
            Some(next) => {
                match next.epoch == at.epoch {
                    // Other edges have the whole segment, and playlists must not contradict theirs.
                    true => self.open = None,
                    false => self.truncate(),
                }
                self.cut = None;
                self.configs = primed.unwrap_or_default();
            }
            None => self.configs = primed.unwrap_or_else(|| self.configs.clone()),
        }
        self.next = Some(Position {
            seq: at.seq + 1,
            ..at
        });
        if self.behind.is_some_and(|behind| self.next >= Some(behind)) {
            self.stop_waiting();
        }
        match frame.class {
            Class::Config | Class::Clear => self.prime(frame),
            Class::Cut => self.cut = Cut::read(&frame.payload),
            Class::Key | Class::Delta | Class::Audio => self.pack(at, frame),
            Class::Data => {}
        }
    }

    /// All frames before `next` come at once. A packager that is new waits for them: its playlists would be older than
    /// those that players have from other edges.
    pub fn wait_for(&mut self, next: Position) {
        let is_new = self.segments.is_empty() && self.open.is_none();
        self.behind = Some(next).filter(|next| is_new && next.seq > 0);
    }

    /// The origin has lost the publisher, and may not send the frames of [`Self::wait_for`]. The last segment stays
    /// open: the same publish may continue at another origin.
    pub const fn stop_waiting(&mut self) {
        if self.behind.take().is_some() {
            self.parts += 1;
        }
    }

    /// No more frames are expected: the last segment ends with the frames that it has.
    pub fn end(&mut self) {
        self.stop_waiting();
        self.truncate();
    }

    /// The first segment.
    pub(crate) fn into_first(mut self) -> Option<Segment> {
        self.segments.pop_front()
    }

    /// Why there are no segments, if there will be none.
    #[must_use]
    pub fn problem(&self) -> Option<Problem> {
        if self.open.is_some() || !self.segments.is_empty() {
            return None;
        }
        let frames = self.next.map_or(0, |next| next.seq);
        let no_cuts = (frames > FRAMES_WITHOUT_CUT).then_some(Problem::NoCuts);
        self.problem.or(no_cuts)
    }

    /// Whether the segment with this number, or its part, is in the playlist. Later ones count, too. A part behind the
    /// last one of its segment is the first one of the next (RFC 8216bis, 6.2.5.2).
    #[must_use]
    pub fn has(&self, number: u64, part: Option<u64>) -> bool {
        let part = part.unwrap_or(u64::MAX);
        if let Some(last) = self.segments.back()
            && (last.cut.number > number
                || last.cut.number == number
                    && (part == u64::MAX || part < last.parts.len() as u64))
        {
            return true;
        }
        let Some(Open { segment: open, .. }) = &self.open else {
            return false;
        };
        let parts = open.parts.len() as u64;
        open.cut.number > number && parts > 0 || open.cut.number == number && parts > part
    }

    /// Changes with every finished part: a request finds nothing new while this stays the same.
    #[must_use]
    pub const fn parts(&self) -> u64 {
        self.parts
    }

    /// The number of the segment that is being made; `None` before there is a playlist.
    #[must_use]
    pub fn newest(&self) -> Option<u64> {
        if self.behind.is_some() {
            return None;
        }
        let open = self.open.as_ref().map(|open| &open.segment);
        open.or(self.segments.back()).map(|it| it.cut.number)
    }

    /// The number of the segment that is being made, if only its last part is missing. It is expected to be as long as
    /// the one before.
    #[must_use]
    pub fn nearly_done(&self) -> Option<u64> {
        let (open, last) = (&self.open.as_ref()?.segment, self.segments.back()?);
        let done = open.duration_ms();
        (done > 0 && done + PART_MAX_MS >= last.duration_ms()).then_some(open.cut.number)
    }

    /// A file that a playlist names.
    #[must_use]
    pub fn file(&self, name: &str) -> File {
        let open = self.open.as_ref().map(|open| &open.segment);
        let mut all = self.segments.iter().chain(open);
        if name.starts_with("init-") {
            let tracks = all.find(|it| it.tracks.name == name);
            return tracks.map_or(File::Unknown, |it| File::Here(vec![it.tracks.init.clone()]));
        }
        let Some(name) = Name::parse(name) else {
            return File::Unknown;
        };
        let is_named = |it: &&Segment| (it.epoch, it.cut.number) == (name.epoch, name.number);
        let Some(segment) = all.find(is_named) else {
            // Another edge has it already.
            let is_next = self
                .newest()
                .is_none_or(|newest| (newest + 1..=newest + AHEAD_MAX).contains(&name.number));
            return match is_next {
                true => File::Soon,
                false => File::Unknown,
            };
        };
        let is_open = open.filter(is_named).is_some();
        if is_open && name.part.is_none_or(|part| part >= segment.parts.len()) {
            return File::Soon;
        }
        let parts = match name.part {
            Some(part) => segment.parts.get(part).map(std::slice::from_ref),
            None => Some(&segment.parts[..]),
        };
        match parts.filter(|_| segment.name(name.part) == name) {
            Some(parts) => File::Here(parts.iter().flat_map(|it| &it.data).cloned().collect()),
            None => File::Unknown,
        }
    }

    /// The finished segments of a playlist, oldest first, and the one that is being made.
    pub(crate) fn listed(&self) -> (impl Iterator<Item = &Segment>, Option<&Segment>) {
        let (mut count, mut duration) = (0, 0);
        let mut longest = self.longest_ms();
        for segment in self.segments.iter().rev() {
            if count >= SEGMENTS_MIN && duration >= window_ms(longest) {
                break;
            }
            count += 1;
            duration += segment.duration_ms();
            longest = longest.max(segment.duration_ms());
        }
        let finished = self.segments.iter().skip(self.segments.len() - count);
        (finished, self.open.as_ref().map(|open| &open.segment))
    }

    /// The longest segment of this publish.
    fn longest_ms(&self) -> u64 {
        let open = self.open.as_ref().map(|open| &open.segment);
        open.or(self.segments.back())
            .map_or(0, |newest| newest.cut.longest_ms)
    }

    fn pack(&mut self, at: Position, frame: &Frame) {
        if let Some(cut) = self.cut.take() {
            self.close(Some(frame.time));
            self.begin(at, cut, frame);
        }
        let Some(open) = &mut self.open else {
            return;
        };
        if !open.segment.tracks.has(frame) {
            return;
        }
        if open.newest.0.abs_diff(frame.time.0) >= LEAP_MS {
            // What follows has its place after the next cut.
            return self.close(None);
        }
        (open.newest, open.last) = (frame.time, at.seq);
        if open.draft.ends_before(frame) {
            let tracks = open.segment.tracks.clone();
            let next = Draft::new(tracks, at.seq);
            let done = std::mem::replace(&mut open.draft, next);
            open.segment.parts.extend(done.finish(Some(frame.time)));
            self.parts += 1;
        }
        open.draft.push(frame);
    }

    fn begin(&mut self, at: Position, cut: Cut, frame: &Frame) {
        let (video, audio) = (
            self.track(Kind::Video, frame),
            self.track(Kind::Audio, frame),
        );
        let Some(tracks) = Tracks::new(video, audio) else {
            self.problem = Some(Problem::Codec(frame.codec));
            return;
        };
        // Most segments have the tracks of the one before.
        let before = self.segments.back().map(|last| &last.tracks);
        let tracks = match before.filter(|before| before.name == tracks.name) {
            Some(before) => before.clone(),
            None => Arc::new(tracks),
        };
        let number = self.segments.back().map(|last| last.cut.number);
        if number.is_some_and(|last| last + 1 != cut.number) {
            // Numbers in a playlist have no gaps.
            self.segments.clear();
        }
        self.open = Some(Open {
            segment: Segment {
                epoch: at.epoch,
                cut,
                tracks: tracks.clone(),
                parts: Vec::new(),
                truncated: None,
            },
            newest: frame.time,
            last: at.seq,
            draft: Draft::new(tracks, at.seq),
        });
    }

    /// The first track of a kind that MP4 can have. `first` is the first frame of the segment.
    fn track(&self, kind: Kind, first: &Frame) -> Option<(Slot, Track)> {
        let content = |frame: &Frame| flv::content(kind, &frame.payload).map(|it| it.data);
        let sample = if first.kind == kind {
            content(first)
        } else {
            None
        };
        let sample = sample.unwrap_or_default();
        let configs = self.configs.frames().iter();
        let mut configs: Vec<&Frame> = configs.filter(|config| config.kind == kind).collect();
        configs.sort_by_key(|config| config.slot);
        configs.into_iter().find_map(|config| {
            let data = content(config)?;
            let track = match kind {
                Kind::Video => Track::video(config.codec, &data, &sample),
                Kind::Audio => Track::audio(config.codec, &data, &sample),
                Kind::Data => None,
            };
            Some((config.slot, track?))
        })
    }

    /// Ends the segment that is being made at a point that does not follow from the frames.
    fn truncate(&mut self) {
        if let Some(open) = &mut self.open {
            let (part, last) = (open.segment.parts.len(), open.last);
            open.segment.truncated = Some(Truncated { part, last });
        }
        self.close(None);
    }

    /// Ends the segment that is being made.
    fn close(&mut self, next: Option<MediaTime>) {
        let Some(Open {
            mut segment, draft, ..
        }) = self.open.take()
        else {
            return;
        };
        segment.parts.extend(draft.finish(next));
        self.parts += 1;
        if !segment.parts.is_empty() {
            self.segments.push_back(segment);
        }
        self.evict();
    }

    /// Keeps twice what is listed: players load what has just left the playlist.
    fn evict(&mut self) {
        let window = window_ms(self.longest_ms());
        let kept = |segments: &VecDeque<Segment>| {
            let rest = segments.iter().skip(1);
            let (count, duration, bytes) = rest.fold((0, 0, 0), |(count, duration, bytes), it| {
                (count + 1, duration + it.duration_ms(), bytes + it.bytes())
            });
            let is_enough = count >= 2 * SEGMENTS_MIN && duration >= 2 * window;
            is_enough || bytes > BYTES_MAX && count >= SEGMENTS_MIN
        };
        while kept(&self.segments) {
            self.segments.pop_front();
        }
    }
}

/// Milliseconds of finished segments in a playlist, at least.
fn window_ms(longest_ms: u64) -> u64 {
    WINDOW_MS.max(SEGMENTS_MIN as u64 * 1_000 * target(longest_ms))
}
