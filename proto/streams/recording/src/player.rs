//! Plays a recording to one client: which frames, at which time, and when.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use media::Selection;
use model::{Class, Frame, Kind, MediaTime, Position, Slot};

use crate::content::Content;
use crate::limits::{AHEAD_MS, BURST_MS, RESUMED_MS};
use crate::metadata;
use crate::segment_name::Segment;
use crate::timeline::{Entry, Timeline};

/// The part of a recording that a client wants, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Where it begins.
    pub start_ms: u64,
    /// How much it is: to the end if it is `None`, and a single picture if it is 0.
    pub length_ms: Option<u64>,
}

/// What a client gets next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// This frame, at this time.
    Frame(Frame, MediaTime),
    /// Nothing until [`Player::handle_content`] is given the content of this segment.
    Load(Segment),
    /// Nothing until [`Player::handle_unfolded`] is given the segments of this fold.
    Unfold(Entry),
    /// Nothing until this time.
    Wait(Instant),
    /// Nothing until [`Player::handle_timeline`] has more: the recording still grows.
    Grow,
    /// The same, for a recording that was last seen some time ago: it has more already.
    Renew,
    /// Nothing until the client goes on.
    Paused,
    /// Nothing: everything was played.
    Complete,
}

/// Plays a recording. See the [module](self).
///
/// Frames have their place in the recording as their time. They are sent as fast as the client's buffer takes them, and
/// then in real time, in bursts of [`BURST_MS`].
#[derive(Debug)]
pub struct Player {
    timeline: Arc<Timeline>,
    /// The same without the one fold that the player has unfolded.
    folded: Option<Arc<Timeline>>,
    is_growing: bool,
    wanted: Wanted,
    /// The segment, and the place in it.
    entry: usize,
    place: Place,
    content: Option<Arc<Content>>,
    /// Its pictures need no key frame: there is none.
    is_keyless: bool,
    /// There is no such segment any more: a longer one has taken its place.
    is_outdated: bool,
    /// The client was given the stream in another way since the timeline was new.
    is_stale: bool,
    /// The frame with which it goes on, until there is a segment that has it.
    resumes: Option<Position>,
    /// The newest frame that was sent or left out, and its place.
    reached: Option<(Position, u64)>,
    /// It begins with the segment at this place, which may not be written yet.
    begins_at: Option<u64>,
    /// Something else follows at this place.
    ends_at: Option<u64>,
    /// Milliseconds of old segments that were removed since the client began. Its places do not change.
    shift_ms: u64,
    /// Configurations to send before the next frame.
    configs: VecDeque<Frame>,
    /// Those that the client has.
    given: BTreeMap<(Kind, Slot), Bytes>,
    selection: Selection,
    buffer_ms: u64,
    is_paused: bool,
    /// The client has sought during this pause, and whether it has the frame to show there.
    still: Option<Still>,
    /// When the client plays what: set with the first frame, and whenever it has to wait.
    clock: Option<(Instant, u64)>,
    /// The place of the newest frame that was sent.
    sent_ms: u64,
    has_media: bool,
    bytes: u64,
}

/// The frame that a client shows after a seek during a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Still {
    Due,
    Sent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// At this place of the recording, or a little before it.
    Seek(u64),
    /// At the beginning of the segment.
    Begin,
    /// At the frame with this number.
    Number(u64),
    /// At the frame with this index.
    At(usize),
}

impl Player {
    /// Plays a part of a recording. `is_growing` says whether it is still being made.
    #[must_use]
    pub fn new(timeline: Arc<Timeline>, is_growing: bool, wanted: Wanted) -> Self {
        let mut player = Self {
            timeline,
            folded: None,
            is_growing,
            wanted,
            entry: 0,
            place: Place::Begin,
            content: None,
            is_keyless: false,
            is_outdated: false,
            is_stale: false,
            resumes: None,
            reached: None,
            begins_at: None,
            ends_at: None,
            shift_ms: 0,
            configs: VecDeque::new(),
            given: BTreeMap::new(),
            selection: Selection::all(),
            buffer_ms: 0,
            is_paused: false,
            still: None,
            clock: None,
            sent_ms: 0,
            has_media: false,
            bytes: 0,
        };
        player.go_to(wanted.start_ms);
        player
    }

    // ----- the client

    /// Continues at the key frame before this place. A paused client gets only that frame.
    pub fn seek(&mut self, position_ms: u64) {
        self.go_to(position_ms);
        self.still = self.is_paused.then_some(Still::Due);
        // The client may have begun with new decoders.
        self.given.retain(|(kind, _), _| *kind == Kind::Data);
    }

    /// Stops, or goes on. `at_ms` is the place that the client has reached, if it says so.
    pub fn pause(&mut self, is_paused: bool, at_ms: Option<u64>) {
        if self.is_paused && !is_paused {
            self.clock = None;
            let has_left = |at: u64| at.abs_diff(self.sent_ms) > self.ahead_ms() + RESUMED_MS;
            // After a seek, some clients still name the place at which they paused.
            if let Some(at) = at_ms.filter(|at| *at > 0 && self.still.is_none() && has_left(*at)) {
                self.seek(at);
            }
            self.still = None;
        }
        self.is_paused = is_paused;
    }

    /// Begins with the segment at the place that the client wants, and nothing before it: it follows on something else.
    pub const fn begin_exactly(&mut self) {
        self.begins_at = Some(self.wanted.start_ms);
        self.is_stale = true;
    }

    /// Ends the recording for this client at a place: something else follows.
    pub const fn end_at(&mut self, place_ms: u64) {
        self.ends_at = Some(place_ms);
    }

    /// The newest place that the client was sent.
    #[must_use]
    pub const fn sent_ms(&self) -> u64 {
        self.sent_ms
    }

    /// The newest frame that the client was given here, and its place: a live stream can go on behind it.
    #[must_use]
    pub const fn reached(&self) -> Option<(Position, u64)> {
        self.reached
    }

    /// Goes on with the frame `next`, at about this place. The client was given everything between from the live stream.
    pub fn resume_at(&mut self, next: Position, place_ms: u64) {
        self.content = None;
        self.configs.clear();
        self.clock = None;
        self.sent_ms = place_ms;
        self.selection.resume_at(next);
        self.is_stale = true;
        self.resumes = Some(next);
        // The client has newer ones.
        self.reached = None;
    }

    /// The client's buffer, in milliseconds.
    pub const fn set_buffer(&mut self, ms: u32) {
        self.buffer_ms = ms as u64;
    }

    /// Leaves out the frames that have none of these tracks. The others still need [`flv::Tracks::select`].
    pub const fn select_tracks(&mut self, tracks: flv::Tracks) {
        self.selection.select_tracks(tracks);
    }

    /// `receiveAudio`.
    pub const fn receive_audio(&mut self, wanted: bool) {
        self.selection.receive_audio(wanted);
    }

    /// `receiveVideo`.
    pub const fn receive_video(&mut self, wanted: bool) {
        self.selection.receive_video(wanted);
    }

    // ----- the recording

    /// The content of the segment that [`Next::Load`] asked for. Without it the segment is left out, unless a longer one may have
    /// taken its place.
    pub fn handle_content(&mut self, segment: &Segment, content: Option<Arc<Content>>) {
        let entry = self.timeline.entries().get(self.entry);
        if entry.is_none_or(|entry| entry.segment != *segment) || self.content.is_some() {
            return;
        }
        match content {
            Some(content) => {
                let mut frames = content.frames.iter();
                self.is_keyless = frames.all(|item| item.frame.class != Class::Key);
                self.content = Some(content);
            }
            None if self.is_growing && self.entry + 1 == self.timeline.entries().len() => {
                self.is_outdated = true;
            }
            None => self.advance(),
        }
    }

    /// The entry of the segment that is being played.
    #[must_use]
    pub fn entry(&self) -> Option<Entry> {
        self.timeline.entries().get(self.entry).copied()
    }

    /// The entries of the fold that [`Next::Unfold`] asked for. Without any, the fold is left out.
    pub fn handle_unfolded(&mut self, fold: &Entry, entries: &[Entry]) {
        if self.timeline.entries().get(self.entry) != Some(fold) {
            return;
        }
        let folded = self.folded.get_or_insert_with(|| self.timeline.clone());
        let all = folded.entries();
        let index = all.iter().position(|it| it == fold);
        let Some(index) = index.filter(|_| !entries.is_empty()) else {
            return self.advance();
        };
        let skipped = match self.place {
            Place::Seek(at) => {
                let at = at.saturating_sub(self.shift_ms);
                entries[1..].partition_point(|it| it.position_ms <= at)
            }
            Place::Number(seq) => entries[1..].partition_point(|it| it.from <= seq),
            Place::Begin | Place::At(_) => 0,
        };
        let unfolded = [&all[..index], entries, &all[index + 1..]].concat();
        self.timeline = Arc::new(folded.with_entries(unfolded));
        self.entry = index + skipped;
    }

    /// The recording is longer now, or `is_growing` no more. Its oldest segments may be gone.
    pub fn handle_timeline(&mut self, timeline: Arc<Timeline>, is_growing: bool) {
        self.is_growing = is_growing;
        (self.is_outdated, self.folded) = (false, None);
        let old = std::mem::replace(&mut self.timeline, timeline);
        if std::mem::take(&mut self.is_stale) || self.resumes.is_some() {
            return self.renew(&old);
        }
        let (entry, behind) = match old.entries().get(self.entry) {
            Some(entry) => (Some(entry), 0),
            None => (old.entries().last(), 1),
        };
        let Some(entry) = entry.copied() else {
            return;
        };
        let mut entries = self.timeline.entries().iter();
        match entries.rposition(|it| it.segment == entry.segment) {
            Some(index) => {
                self.entry = index + behind;
                let before = self.timeline.entries()[index].position_ms;
                self.shift_ms += entry.position_ms.saturating_sub(before);
            }
            None => {
                if self.continue_in_longer(&entry, behind) {
                    return;
                }
                let place = |segment: &Segment| (segment.wall_ms, segment.first);
                let last = self.timeline.entries().last();
                if is_growing && last.is_none_or(|it| place(&it.segment) < place(&entry.segment)) {
                    // The newest segment is unknown for a moment.
                    self.timeline = old;
                } else {
                    self.go_to(self.sent_ms);
                }
            }
        }
    }

    /// Goes on in a recording that has grown by any length.
    fn renew(&mut self, old: &Timeline) {
        let entries = self.timeline.entries();
        let known = old.entries().last().and_then(|old| {
            let is_it = |it: &&Entry| {
                let frames = it.segment.first..it.segment.next;
                it.segment.epoch == old.segment.epoch && frames.contains(&old.segment.first)
            };
            let new = entries.iter().rev().find(is_it)?;
            Some(old.position_ms.saturating_sub(new.position_of(old.time)))
        });
        self.shift_ms += known.unwrap_or_default();
        let begins_at = self.begins_at.take();
        if begins_at.is_some_and(|at| at >= self.timeline.duration_ms()) {
            (self.entry, self.place) = (entries.len(), Place::Begin);
            return;
        }
        let Some(next) = self.resumes.take() else {
            let at = match self.place {
                Place::Seek(at) => at,
                Place::Begin | Place::Number(_) | Place::At(_) => self.sent_ms,
            };
            return self.go_to(at);
        };
        let of_publish = |it: &Entry| it.segment.epoch == next.epoch && it.from <= next.seq;
        let Some(index) = entries.iter().rposition(of_publish) else {
            return self.go_to(self.sent_ms);
        };
        let has_it = next.seq < entries[index].segment.next;
        if !has_it && self.is_growing && index + 1 == entries.len() {
            // It is not written yet.
            self.resumes = Some(next);
            return;
        }
        (self.entry, self.place) = match has_it {
            true => (index, Place::Number(next.seq)),
            false => (index + 1, Place::Begin),
        };
    }

    /// The newest segment of a stream grows: goes on in the longer one. Returns whether there is one.
    fn continue_in_longer(&mut self, entry: &Entry, behind: usize) -> bool {
        let segment = entry.segment;
        let has_it = |it: &Entry| {
            it.segment.epoch == segment.epoch && (it.from..it.segment.next).contains(&segment.first)
        };
        let Some(index) = self.timeline.entries().iter().rposition(has_it) else {
            return false;
        };
        let content = self.content.as_ref();
        let place = if behind > 0 {
            Place::Number(segment.next)
        } else {
            match self.place {
                Place::At(index) => {
                    let next = content.and_then(|content| content.frames.get(index));
                    Place::Number(next.map_or(segment.next, |item| item.at.seq))
                }
                Place::Begin => Place::Number(entry.from),
                place @ (Place::Seek(_) | Place::Number(_)) => place,
            }
        };
        let longer = self.timeline.entries()[index];
        self.shift_ms += entry
            .position_ms
            .saturating_sub(longer.position_of(entry.time));
        self.content = None;
        let is_played = matches!(place, Place::Number(next) if longer.segment.next <= next);
        (self.entry, self.place) = match is_played {
            true => (index + 1, Place::Begin),
            false => (index, place),
        };
        true
    }

    /// What follows.
    pub fn next(&mut self, now: Instant) -> Next {
        if !self.is_paused {
            return self.next_unpaused(now);
        }
        if self.still != Some(Still::Due) {
            return Next::Paused;
        }
        let next = self.next_unpaused(now);
        match &next {
            Next::Frame(frame, _) if frame.kind != Kind::Data && frame.class != Class::Config => {
                self.still = Some(Still::Sent);
            }
            Next::Complete | Next::Grow => return Next::Paused,
            Next::Frame(..)
            | Next::Load(_)
            | Next::Unfold(_)
            | Next::Wait(_)
            | Next::Renew
            | Next::Paused => {}
        }
        next
    }

    fn next_unpaused(&mut self, now: Instant) -> Next {
        if self.is_stale {
            return Next::Renew;
        }
        if self.resumes.is_some() {
            return Next::Grow;
        }
        loop {
            let Some(entry) = self.timeline.entries().get(self.entry).copied() else {
                return match self.is_growing {
                    true => Next::Grow,
                    false => Next::Complete,
                };
            };
            if entry.is_fold() {
                return Next::Unfold(entry);
            }
            let Some(content) = self.content.clone() else {
                return match self.is_outdated {
                    true => Next::Grow,
                    false => Next::Load(entry.segment),
                };
            };
            let index = match self.place {
                Place::At(index) => index,
                place @ (Place::Begin | Place::Seek(_) | Place::Number(_)) => {
                    let index = match place {
                        Place::Seek(at) => {
                            let time = entry.time_at(at.saturating_sub(self.shift_ms));
                            with_prelude(&content, entry.from, content.start(entry.from, time))
                        }
                        Place::Number(next) => {
                            content.frames.partition_point(|it| it.at.seq < next)
                        }
                        Place::Begin | Place::At(_) => {
                            content.frames.partition_point(|it| it.at.seq < entry.from)
                        }
                    };
                    self.place = Place::At(index);
                    self.configure(&content.in_force_at(index));
                    index
                }
            };
            let Some(item) = content.frames.get(index) else {
                self.advance();
                continue;
            };
            let position = entry.position_of(item.frame.time) + self.shift_ms;
            if self.is_over(position, &item.frame) {
                return Next::Complete;
            }
            if let Some(until) = self.pace(position, now) {
                return Next::Wait(until);
            }
            if let Some(config) = self.configs.pop_front() {
                return Next::Frame(config, MediaTime(position));
            }
            self.place = Place::At(index + 1);
            self.reached = Some((item.at, position));
            if !self.selection.admits(item, self.is_keyless) {
                continue;
            }
            if item.frame.class == Class::Config {
                let key = (item.frame.kind, item.frame.slot);
                self.given.insert(key, item.frame.payload.clone());
            }
            self.sent_ms = self.sent_ms.max(position);
            self.has_media |= item.frame.kind != Kind::Data && item.frame.class != Class::Config;
            self.bytes += item.frame.payload.len() as u64;
            return Next::Frame(item.frame.clone(), MediaTime(position));
        }
    }

    /// Milliseconds and bytes that were played.
    #[must_use]
    pub const fn played(&self) -> (u64, u64) {
        let ms = self.sent_ms.saturating_sub(self.wanted.start_ms);
        (ms, self.bytes)
    }

    // ----- steps

    fn go_to(&mut self, position_ms: u64) {
        self.entry = self
            .timeline
            .find(position_ms.saturating_sub(self.shift_ms));
        self.place = Place::Seek(position_ms);
        self.content = None;
        self.is_outdated = false;
        self.resumes = None;
        self.begins_at = None;
        self.reached = None;
        self.configs.clear();
        self.selection.restart();
        self.clock = None;
        self.sent_ms = position_ms;
    }

    fn advance(&mut self) {
        self.entry += 1;
        self.place = Place::Begin;
        self.content = None;
    }

    /// Queues the configurations that the client does not have.
    fn configure(&mut self, in_force: &[Frame]) {
        let duration = (!self.is_growing).then_some(self.timeline.duration_ms());
        let mut has_metadata = false;
        for frame in in_force {
            let key = (frame.kind, frame.slot);
            let is_metadata = frame.kind == Kind::Data && frame.payload.starts_with(metadata::NAME);
            has_metadata |= is_metadata;
            if self.given.get(&key) == Some(&frame.payload) {
                continue;
            }
            self.given.insert(key, frame.payload.clone());
            let described = duration
                .filter(|_| is_metadata)
                .and_then(|duration| metadata::with_duration(&frame.payload, duration));
            self.configs.push_back(match described {
                Some(payload) => Frame {
                    payload,
                    ..frame.clone()
                },
                None => frame.clone(),
            });
        }
        let slot = (Kind::Data, flv::METADATA_SLOT);
        if let (false, Some(duration)) = (has_metadata, duration)
            && !self.given.contains_key(&slot)
            && let Some(payload) = metadata::with_duration(&[], duration)
        {
            self.given.insert(slot, Bytes::new());
            self.configs.push_front(metadata::frame(payload));
        }
    }

    /// Whether the client has what it wanted, before a frame at this place.
    fn is_over(&self, position: u64, next: &Frame) -> bool {
        if self.ends_at.is_some_and(|end| position >= end) {
            return true;
        }
        match self.wanted.length_ms {
            None => false,
            Some(0) => self.has_media && next.kind != Kind::Data,
            Some(length) => position >= self.wanted.start_ms.saturating_add(length),
        }
    }

    fn ahead_ms(&self) -> u64 {
        self.buffer_ms.max(AHEAD_MS)
    }

    /// When a frame at this place may be sent, if not now.
    fn pace(&mut self, position: u64, now: Instant) -> Option<Instant> {
        let playing = self.clock.map_or(position, |(since, at)| {
            let passed = now.saturating_duration_since(since).as_millis();
            at.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX))
        });
        if self.clock.is_none() || playing > position {
            // The client begins with this frame, or had nothing to play until now.
            self.clock = Some((now, position));
        }
        let ahead = self.ahead_ms();
        let early = position.saturating_sub(playing.saturating_add(ahead));
        (early > 0).then(|| now + Duration::from_millis(early + BURST_MS.min(ahead / 2)))
    }
}

/// The index at which a player begins instead of `start`, if only data messages precede that in the segment.
fn with_prelude(content: &Content, from: u64, start: usize) -> usize {
    let first = content.frames.partition_point(|it| it.at.seq < from);
    let before = || content.frames[first..start].iter().map(|it| &it.frame);
    let has_messages = before().any(|it| it.class == Class::Data);
    match has_messages && !before().any(segment::timeline::is_media) {
        true => first,
        false => start,
    }
}
