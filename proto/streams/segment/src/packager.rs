//! Segments of a stream, made of its frames.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use media::{Backlog, Configs, Limits};
use model::{Class, Epoch, Floor, FourCc, Frame, MediaTime, Position, Withdrawn};

use crate::aligner::{Aligner, Selection};
use crate::cut::{Cut, window_ms};
use crate::inventory::Inventory;
use crate::limits::{AHEAD_MAX, BYTES_MAX, PART_MAX_MS, SEGMENTS_MIN};
use crate::name::Name;
use crate::segment::{Beginning, End, Listed, Open, Purpose, Segment};
use crate::timeline::Reader;

/// Packs a stream into segments and parts. See the [crate's documentation](crate).
#[derive(Debug, Default)]
pub struct Packager {
    /// The next frame, if none is missing.
    next: Option<Position>,
    /// Those that apply to the next frame. Backlogs follow the same rules, so an edge that joins later has the same.
    configs: Configs,
    /// Those that apply to this frame, if it follows a gap.
    primed: Option<(Position, Configs)>,
    timeline: Reader,
    open: Option<Open>,
    /// Frames of the open segment are missing. Its parts stay in playlists, but it takes no more frames.
    is_interrupted: bool,
    /// Finished ones, in order and without gaps.
    segments: VecDeque<Segment>,
    /// Parts that were finished.
    parts: u64,
    /// Why frames cannot be packed.
    problem: Option<Problem>,
    /// There is no playlist before the frame before this one has come.
    behind: Option<Position>,
    /// See [`Self::set_floor`].
    floor: Floor,
    /// See [`Self::withdraw`].
    withdrawn: Withdrawn,
    /// The epoch and the number of the newest segment that was withheld or withdrawn.
    dropped: Option<(Epoch, u64)>,
    /// Viewers no longer wait for a publisher.
    pub(crate) has_ended: bool,
    selection: Selection,
    /// `None` if the selection is the source.
    aligner: Option<Box<Aligner>>,
    inventory: Inventory,
    /// The media playlists that were made since the last change, by [`Latency`](crate::Latency).
    pub(crate) playlists: [OnceLock<Option<Bytes>>; 2],
}

/// Why a stream has no segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// MP4 has no place for its codecs.
    Codec(FourCc),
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

impl Packager {
    /// Packs a variant of the stream that consists of some of its tracks.
    #[must_use]
    pub fn of(selection: Selection) -> Self {
        Self {
            selection,
            ..Self::default()
        }
    }

    /// All tracks of the publish.
    #[must_use]
    pub const fn inventory(&self) -> &Inventory {
        &self.inventory
    }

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
        self.drop_withdrawn(self.withdrawn);
    }

    /// Drops the segments that begin with a frame which `floor` covers, and makes no such segment from now on.
    pub fn set_floor(&mut self, floor: Floor) {
        self.floor = floor;
        self.drop_closed(|segment| {
            floor.covers(Position {
                epoch: segment.epoch,
                seq: segment.first,
            })
        });
    }

    /// Drops the segments of publishes that have become withdrawn. Such a publish may still be running, so the segments that follow
    /// are dropped when the publish ends. Returns whether `withdrawn` has brought anything new.
    pub fn withdraw(&mut self, withdrawn: Withdrawn) -> bool {
        let new = withdrawn.beyond(self.withdrawn);
        let is_new = new != Withdrawn::default();
        if is_new {
            self.withdrawn = self.withdrawn.join(withdrawn);
            self.drop_withdrawn(new);
        }
        is_new
    }

    /// Drops the segments of all publishes before the newest one.
    pub fn drop_earlier_publishes(&mut self) {
        let newest = self.next.map(|next| next.epoch).unwrap_or_default();
        self.drop_withdrawn(Withdrawn {
            publishes: Epoch(newest.0.saturating_sub(1)),
            ..Withdrawn::default()
        });
    }

    fn drop_withdrawn(&mut self, withdrawn: Withdrawn) {
        self.drop_closed(|segment| withdrawn.covers(segment.epoch, segment.cut.is_replay()));
    }

    /// A playlist has no gaps, so the segments before a closed one go, too.
    fn drop_closed(&mut self, is_closed: impl Fn(&Segment) -> bool) {
        let open = self.open.as_ref().map(|open| &open.segment);
        let all = self.segments.iter().chain(open).enumerate();
        let covered = all.filter(|(_, segment)| is_closed(segment));
        let Some((index, last)) = covered.last() else {
            return;
        };
        self.dropped = Some((last.epoch, last.cut.number));
        if index == self.segments.len() {
            (self.open, self.is_interrupted) = (None, false);
        }
        self.segments.drain(..self.segments.len().min(index + 1));
        self.playlists = Default::default();
        self.parts += 1;
    }

    /// Whether a file belongs to a segment that was withheld or withdrawn, or to an earlier one.
    pub(crate) fn has_dropped(&self, name: &str) -> bool {
        let is_dropped = |name: Name| Some((name.epoch, name.number)) <= self.dropped;
        !self.has_file(name) && Name::parse(name).is_some_and(is_dropped)
    }

    /// Takes the next frame. Frames that it has had are ignored.
    pub fn push(&mut self, at: Position, frame: &Frame) {
        self.playlists = Default::default();
        let primed = self.primed.take().filter(|(primed, _)| *primed == at);
        let primed = primed.map(|(_, configs)| configs);
        match self.next {
            Some(next) if next == at => {}
            Some(next) if next.epoch == at.epoch && at.seq < next.seq => return,
            Some(next) => {
                match next.epoch == at.epoch {
                    true => self.is_interrupted = self.open.is_some(),
                    false => self.truncate(),
                }
                self.timeline = Reader::default();
                self.configs = primed.unwrap_or_default();
            }
            None => self.configs = primed.unwrap_or_else(|| self.configs.clone()),
        }
        if self.next != Some(at) {
            self.join(at);
        }
        self.next = Some(Position {
            seq: at.seq + 1,
            ..at
        });
        if self.behind.is_some_and(|behind| self.next >= Some(behind)) {
            self.stop_waiting();
        }
        self.has_ended = false;
        self.inventory.note(frame);
        let Some(aligner) = &mut self.aligner else {
            return self.take(at, frame);
        };
        aligner.push_source(at.seq, frame);
        while let Some((seq, frame)) = self.aligner.as_mut().and_then(|it| it.poll()) {
            self.take(Position { seq, ..at }, &frame);
        }
    }

    /// Frames begin here, or go on after a gap. The configurations are those in force.
    fn join(&mut self, at: Position) {
        self.inventory = Inventory::default();
        for config in self.configs.frames().iter() {
            self.inventory.note(config);
        }
        if self.selection != Selection::default() {
            let mut aligner = Aligner::new(self.selection, at.seq == 0);
            for config in std::mem::take(&mut self.configs).frames().iter() {
                aligner.push_source(at.seq, config);
            }
            self.aligner = Some(Box::new(aligner));
        }
    }

    fn take(&mut self, at: Position, frame: &Frame) {
        self.prime(frame);
        let time = self.timeline.place(frame);
        let placed = match time == frame.time {
            true => Cow::Borrowed(frame),
            false => Cow::Owned(Frame {
                time,
                ..frame.clone()
            }),
        };
        match frame.class {
            Class::Cut => self.stamp(at, frame, time),
            Class::Key | Class::Delta | Class::Audio => self.pack(at, &placed),
            Class::Config | Class::Data => {
                if let Some(open) = self.growing() {
                    open.push_data(at.seq, &placed);
                }
            }
            Class::Clear => {}
        }
    }

    /// All frames before `next` come at once. A packager that is new waits for them: its playlists would be older than
    /// those that players have from other edges.
    pub fn wait_for(&mut self, next: Position) {
        self.playlists = Default::default();
        let is_new = self.segments.is_empty() && self.growing().is_none();
        self.behind = Some(next).filter(|next| is_new && next.seq > 0);
    }

    /// The origin has lost the publisher, and may not send the frames of [`Self::wait_for`]. The last segment stays
    /// open: the same publish may continue at another origin.
    pub fn stop_waiting(&mut self) {
        self.playlists = Default::default();
        if self.behind.take().is_some() {
            self.parts += 1;
        }
    }

    /// No more frames are expected: the last segment ends with the frames that it has, and playlists end.
    pub fn end(&mut self) {
        self.stop_waiting();
        self.has_ended = true;
        self.truncate();
        self.parts += 1;
    }

    /// Why there are no segments, if there will be none.
    #[must_use]
    pub fn problem(&self) -> Option<Problem> {
        let open = self.open.as_ref();
        if open.is_some_and(|it| it.segment.tracks.is_some()) || !self.segments.is_empty() {
            return None;
        }
        self.problem
    }

    /// Whether the segment with this number, or its part, is in the playlist. Later ones count, too. A part behind the
    /// last one of its segment is the first one of the next (RFC 8216bis, 6.2.5.2).
    #[must_use]
    pub fn has(&self, number: u64, part: Option<u64>) -> bool {
        let part = part.unwrap_or(u64::MAX);
        let is_listed = |segment: &&Segment| segment.listed != Listed::No;
        if let Some(last) = self.segments.iter().rfind(is_listed)
            && (last.cut.number > number
                || last.cut.number == number
                    && (part == u64::MAX || part < last.parts.len() as u64))
        {
            return true;
        }
        let Some(open) = self.open.as_ref().map(|it| &it.segment).filter(is_listed) else {
            return false;
        };
        let parts = open.parts.len() as u64;
        open.cut.number > number && parts > 0 || open.cut.number == number && parts > part
    }

    /// Whether there are media playlists.
    #[must_use]
    pub fn has_playlist(&self) -> bool {
        self.newest().is_some() && self.listed().0.next().is_some()
    }

    /// Whether the playlists end with `EXT-X-ENDLIST`.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Bytes of the finished segments that it keeps.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.segments.iter().map(Segment::bytes).sum()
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
            let tracks = all
                .filter_map(|it| it.tracks.as_ref())
                .find(|it| it.name == name);
            return tracks.map_or(File::Unknown, |it| File::Here(vec![it.init.clone()]));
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

    /// Whether the packager still has the segment of this file. A copy of the file must not be served once that segment is dropped.
    #[must_use]
    pub fn has_file(&self, name: &str) -> bool {
        let open = self.open.as_ref().map(|open| &open.segment);
        let mut all = self.segments.iter().chain(open);
        Name::parse(name).is_some_and(|name| {
            all.any(|segment| (segment.epoch, segment.cut.number) == (name.epoch, name.number))
        })
    }

    /// The finished segments that it keeps, oldest first.
    pub(crate) fn finished(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.segments.iter()
    }

    /// The finished segments of a playlist, oldest first, and the one that is being made.
    pub(crate) fn listed(&self) -> (impl Iterator<Item = &Segment>, Option<&Segment>) {
        let is_listed = |segment: &Segment| segment.listed != Listed::No;
        let end = self
            .segments
            .iter()
            .rposition(is_listed)
            .map_or(0, |last| last + 1);
        let open = self.open.as_ref().map(|open| &open.segment);
        let open = open.filter(|open| is_listed(open));
        let (mut count, mut duration) = (0, 0);
        let mut longest = self.longest_ms();
        for segment in self.segments.range(..end).rev() {
            if count >= SEGMENTS_MIN && duration >= window_ms(longest) {
                break;
            }
            count += 1;
            duration += segment.duration_ms();
            longest = longest
                .max(segment.duration_ms())
                .max(segment.cut.longest_ms);
        }
        (self.segments.range(end - count..end), open)
    }

    /// Adds what has become final to the playlists.
    fn advance_listing(&mut self) {
        let (end, is_open_final) = self.final_ones();
        // A playlist with parts should not end with a finished segment: players would expect that the next one belongs to the
        // same publish. But it needs one finished segment.
        let is_last_whole = is_open_final || self.has_ended || end == 1;
        for (index, segment) in self.segments.range_mut(..end).enumerate() {
            segment.listed = segment.listed.max(match index + 1 < end || is_last_whole {
                true => Listed::Whole,
                false => Listed::Parts,
            });
        }
        if let Some(open) = self.open.as_mut().filter(|_| is_open_final) {
            open.segment.listed = Listed::Parts;
        }
    }

    /// How many finished segments a playlist may name, and whether it may name the open one. What is listed must not change,
    /// and at the beginning of a publish a track may still be added, and the target duration may grow.
    fn final_ones(&self) -> (usize, bool) {
        let Some(Open { segment: open, .. }) = &self.open else {
            return (self.segments.len(), false);
        };
        let earlier = self.segments.len() - self.unsettled(open);
        let is_final = open
            .tracks
            .as_ref()
            .is_some_and(|tracks| open.cut.is_settled() || tracks.has_both() && earlier > 0);
        match is_final {
            true => (self.segments.len(), true),
            false => (earlier, false),
        }
    }

    /// How many segments right before the open one may lack one of its tracks.
    fn unsettled(&self, open: &Segment) -> usize {
        let before = self.segments.iter().rev();
        before
            .take_while(|it| it.epoch == open.epoch && !it.cut.is_settled())
            .count()
    }

    /// The longest segment of this publish.
    pub(crate) fn longest_ms(&self) -> u64 {
        let open = self.open.as_ref().map(|open| &open.segment);
        open.or(self.segments.back())
            .map_or(0, |newest| newest.cut.longest_ms)
    }

    /// The open segment, if it takes frames.
    fn growing(&mut self) -> Option<&mut Open> {
        self.open.as_mut().filter(|_| !self.is_interrupted)
    }

    fn stamp(&mut self, at: Position, frame: &Frame, time: MediaTime) {
        let cut = Cut::read(&frame.payload);
        let Some((cut, layout)) = cut.and_then(|cut| Some((cut, cut.layout?))) else {
            if let Some((ids, open)) = self.timeline.ids().zip(self.growing()) {
                open.set_ids(ids);
                open.push_stamp(at.seq, frame);
            }
            return;
        };
        let is_withdrawn = self.withdrawn.covers(at.epoch, layout.is_replay);
        if self.floor.covers(at) || is_withdrawn && self.behind.is_some() {
            return;
        }
        if self.is_interrupted {
            // Other edges have the whole segment, and playlists must not contradict theirs. So they begin again after it.
            (self.open, self.is_interrupted) = (None, false);
            self.segments.clear();
        }
        self.close(End::Boundary {
            time,
            shown_until: layout.shown_until,
        });
        if self
            .segments
            .back()
            .is_some_and(|last| last.cut.number >= cut.number)
        {
            // Numbers have begun again.
            self.segments.clear();
        }
        let is_before = |it: &&Segment| (it.epoch, it.cut.number + 1) == (at.epoch, cut.number);
        let beginning = Beginning {
            epoch: at.epoch,
            at: (at.seq, time),
            cut,
            configs: self.configs.frames(),
            before: self.segments.back().filter(is_before),
        };
        self.open = Some(Open::new(&beginning, Purpose::Live));
        self.handle_tracks();
        self.advance_listing();
        self.parts += 1;
    }

    fn pack(&mut self, at: Position, frame: &Frame) {
        let Some(open) = self.open.as_mut().filter(|_| !self.is_interrupted) else {
            return;
        };
        let state = |it: &Segment| (it.parts.len(), it.tracks.as_ref().map(Arc::as_ptr));
        let before = state(&open.segment);
        open.push(at.seq, frame, self.configs.frames());
        if open.segment.tracks.is_none() {
            self.problem.get_or_insert(Problem::Codec(frame.codec));
        }
        if state(&open.segment) != before {
            self.handle_tracks();
            self.advance_listing();
            self.parts += 1;
        }
    }

    /// The open segment may have got its tracks.
    fn handle_tracks(&mut self) {
        let Some(Open { segment: open, .. }) = &self.open else {
            return;
        };
        let Some(later) = &open.tracks else { return };
        let number = self.segments.back().map(|last| last.cut.number);
        if number.is_some_and(|last| last + 1 != open.cut.number) {
            // Numbers in a playlist have no gaps.
            self.segments.clear();
        }
        // The first segments of a publish get the tracks that began after them: players take the tracks from the first
        // init segment that they get.
        let count = self.unsettled(open);
        for segment in self.segments.iter_mut().rev().take(count) {
            if let Some(joined) = segment.tracks.as_ref().and_then(|it| it.joined(later)) {
                segment.set_tracks(Arc::new(joined));
            }
        }
    }

    /// Ends the segment that is being made at a point that does not follow from the frames.
    fn truncate(&mut self) {
        if let Some(open) = &mut self.open {
            open.truncate();
        }
        self.close(End::LastFrame);
        self.drop_withdrawn(self.withdrawn);
        self.is_interrupted = false;
        self.advance_listing();
    }

    /// Ends the segment that is being made.
    fn close(&mut self, end: End) {
        let Some(open) = self.open.take() else {
            return;
        };
        self.segments.extend(open.close(end));
        self.parts += 1;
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
