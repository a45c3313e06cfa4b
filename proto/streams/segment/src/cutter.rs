//! Decides the timeline and the segments of a publish. The publisher's edge has one [`Cutter`] for each publish.

pub(crate) mod clock;
mod filler;
mod standing;
#[cfg(test)]
mod tests;
mod tracks;
mod wall;

use model::{Class, Epoch, Frame, MediaTime};

use self::clock::{Clock, Progress};
use self::filler::Filler;
use self::tracks::Tracks;
use self::wall::Wall;
use crate::cut::{Cut, Layout, target};
use crate::data;
use crate::format::Signature;
use crate::limits::{
    CARRY_MS, EARLY_MS, ENDED_MS, FIRST_TARGET_MS, HELD_MS, LEAP_MS, MINOR_MS, PART_MS, PAUSE_MS,
    TARGET_MS,
};
use crate::mapping::{Both, Mapping, Medium};
use crate::silence::Silence;

/// Milliseconds of an audio frame and of a video frame, where one publish follows another and nothing better is known.
const AUDIO_FRAME_MS: u64 = 21;
const VIDEO_FRAME_MS: u64 = 33;

/// Makes the stamps of a publish.
///
/// The first segment begins with the first frame of any track. The first key frame interval sets the target duration,
/// which must not change (RFC 8216, 6.2.1). A segment then ends
///
/// * at a key frame, if it is long enough or would become too long before the next one; without video, at an audio frame;
/// * wherever it reaches the target duration: key frames are late, or video pauses;
/// * where a track changes, begins or has ended. That is a discontinuity.
///
/// Numbers go on where the last publish of the name ended. If nothing is known of that, they begin with the seconds since
/// 1970. They are never compared with the wall clock, since they may come from an edge with another clock.
///
/// Times go on, too, if the [`Ending`](crate::Ending) of that publish is known. A publish then begins with a discontinuity only
/// if its format differs.
#[derive(Clone, Debug, Default)]
pub struct Cutter {
    /// The publish, or 0 while the publisher has no name.
    epoch: Epoch,
    /// The last cut of the publish before, until this epoch has one.
    before: Option<Cut>,
    /// The epoch has no cut yet.
    is_new: bool,
    /// The segment whose times this publish continues, until it is known whether the formats are equal.
    continued: Option<Layout>,
    /// The video track of the publish before.
    video_before: Signature,
    /// The frames come from a file, whose stamps name no formats.
    is_stored: bool,
    /// See [`Self::of_replay`].
    is_replay: bool,
    open: Option<Open>,
    clock: Clock,
    tracks: Tracks,
    filler: Filler,
    wall: Wall,
    /// Runs until the first media frame.
    data: data::Clock,
    /// In a file, the milliseconds of data messages before that frame.
    data_ms: u64,
    /// The least [`Cut::wall_ms`] of the next cut.
    least_wall_ms: u64,
    /// Frames were sent before there was an epoch, so the stream is in the middle of a group of frames.
    is_resumed: bool,
    /// Where the publish began, and where the last major cut was.
    began: Option<u64>,
    major: u64,
    /// The last key frame, and the longest time between two.
    key: Option<u64>,
    apart_ms: u64,
    /// The most audio that came in a row although video had no gap. Some muxers alternate in long runs.
    run_ms: u64,
}

/// The segment that goes on.
#[derive(Clone, Copy, Debug)]
struct Open {
    cut: Cut,
    layout: Layout,
    /// The greatest time at which a part may have begun.
    reached: u64,
    /// Whether its first video frame is a key frame, once it has one.
    is_independent: Option<bool>,
}

/// A frame of a main track, on the timeline.
#[derive(Clone, Copy, Debug)]
struct Placed {
    medium: Medium,
    is_key: bool,
    time: u64,
    /// How far the stream has come with it. That is the time of video, as long as there is video.
    position: u64,
    /// Players can begin with it.
    is_start: bool,
    /// The mapping before it.
    mapping: Mapping,
    /// Milliseconds since 1970.
    now_ms: u64,
}

impl Cutter {
    /// For a publish whose frames may be taken from a recording or from another stream. The cuts say so, and every edge can then
    /// [drop the segments](crate::Packager::withdraw) when an operator closes a broadcast of that source.
    #[must_use]
    pub fn of_replay() -> Self {
        Self {
            is_replay: true,
            ..Self::default()
        }
    }

    /// An origin has accepted the publish, and knows this cut of the publish before. Nothing changes if another
    /// origin continues the same publish.
    pub fn begin(&mut self, epoch: Epoch, before: Option<Cut>) {
        if epoch == self.epoch {
            return;
        }
        (self.epoch, self.is_new) = (epoch, true);
        // Of equal cuts the last one counts, and only the origin knows where its segment has ended.
        let known = [self.before, before].into_iter().flatten();
        self.before = known.max_by_key(|cut| cut.number);
    }

    /// The publish will get another epoch. Until [`Self::begin`] there are no stamps.
    pub fn pause(&mut self) {
        *self = Self {
            before: self.open.map(|open| open.cut).or(self.before),
            tracks: std::mem::take(&mut self.tracks),
            wall: self.wall,
            least_wall_ms: self.least_wall_ms,
            is_resumed: self.began.is_some() || self.is_resumed,
            is_replay: self.is_replay,
            ..Self::default()
        };
    }

    /// Whether it has no epoch, and so makes no stamps.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.epoch == Epoch::default()
    }

    /// The video configuration, if it differs from that of the publish before although the format is the same. VLC 3 reads only the
    /// first init segment of a playlist, so it needs these parameter sets in the key frames.
    #[must_use]
    pub fn unannounced_config(&self) -> Option<&Frame> {
        let video = self.tracks.running_formats()[Medium::Video];
        let is_unannounced = video != self.video_before && video.has_format_of(self.video_before);
        self.tracks.video_config().filter(|_| is_unannounced)
    }

    /// Looks at the next frame, published at `now_ms`: milliseconds since 1970. Returns the stamps to send before it.
    pub fn note(&mut self, frame: &Frame, now_ms: u64) -> Vec<Frame> {
        let now_ms = self.wall.read(now_ms);
        self.stamps(frame, Some(now_ms), |_| now_ms)
    }

    /// The same for a frame of a file that is dated as if it had been published from `began_ms` on.
    pub fn note_stored(&mut self, frame: &Frame, began_ms: u64) -> Vec<Frame> {
        self.is_stored = true;
        self.stamps(frame, None, |elapsed| began_ms + elapsed)
    }

    fn stamps(
        &mut self,
        frame: &Frame,
        arrived_ms: Option<u64>,
        date: impl FnOnce(u64) -> u64,
    ) -> Vec<Frame> {
        let Some(medium) = self.tracks.note(frame) else {
            let has_media = self.began.is_some() || self.is_resumed;
            if has_media || self.epoch == Epoch::default() {
                return Vec::new();
            }
            return Vec::from_iter(self.data.note(frame, date));
        };
        if self.epoch == Epoch::default() {
            self.is_resumed = true;
            return Vec::new();
        }
        self.data_ms = self.data.elapsed().unwrap_or(self.data_ms);
        let after_data = self.data.end(frame, arrived_ms);
        if self.began.is_none() {
            self.continue_times(frame.time);
        }
        let ids = self.tracks.ids();
        let is_shifted = (std::mem::replace(&mut self.clock.mapping.ids, ids) != ids)
            | self
                .clock
                .adjust(medium, frame, self.tracks.audio(), arrived_ms);
        let (mapping, before) = (self.clock.mapping, self.clock.track(medium).copied());
        let audio = self.clock.track(Medium::Audio).copied();
        let time = self.clock.place(medium, frame.time, arrived_ms);
        if let Some(before) = before.filter(|_| medium == Medium::Video)
            && time - before.last < before.missed / 2
        {
            self.run_ms = self.run_ms.max(before.missed);
        }
        let silent = audio.and_then(|audio| self.fill(medium, time, &audio));
        self.end_silent(medium.other());
        let (is_key, began) = (frame.class == Class::Key, *self.began.get_or_insert(time));
        let placed = Placed {
            medium,
            is_key,
            time,
            position: self.position(medium, time),
            is_start: is_key || !self.tracks.is_running(Medium::Video),
            mapping,
            now_ms: date(self.data_ms + time.saturating_sub(began)),
        };
        if let Some(open) = self
            .open
            .as_mut()
            .filter(|open| open.cut.may_begin_earlier())
        {
            let earlier = open.layout.time.0.saturating_sub(time);
            open.layout.time.0 -= earlier;
            open.reached -= earlier;
        }
        let cuts = match &self.open {
            Some(open) if !self.ends_before(open, &placed) => Vec::new(),
            Some(_) | None => self.cuts(&placed),
        };
        if is_key {
            let before = self.key.replace(time).unwrap_or(time);
            self.apart_ms = self.apart_ms.max(time - before);
        }
        if let Some(open) = &mut self.open {
            open.reached = open.reached.max(placed.position);
            if medium == Medium::Video {
                open.is_independent.get_or_insert(is_key);
            }
        }
        let between = match silent {
            Some(silence) => Some(silence.stamp(&mapping, frame.time)),
            None => (cuts.is_empty() && is_shifted).then(|| mapping.frame(frame.time)),
        };
        if cuts.is_empty() && between.is_none() && after_data.is_none() {
            return Vec::new();
        }
        let cuts = cuts.iter().map(|cut| cut.frame(frame.time));
        after_data.into_iter().chain(between).chain(cuts).collect()
    }

    /// Puts the first frame where the publish before has ended.
    fn continue_times(&mut self, first: MediaTime) {
        self.continued = self
            .before
            .and_then(|cut| cut.layout)
            .filter(|it| it.ends != Both::default());
        if let Some(Layout {
            ends,
            step_ms,
            time,
            formats,
            ..
        }) = self.continued
        {
            self.video_before = formats[Medium::Video];
            let step_ms = if step_ms == 0 {
                VIDEO_FRAME_MS
            } else {
                step_ms
            };
            let start =
                (ends[Medium::Video] + step_ms).max(ends[Medium::Audio] + AUDIO_FRAME_MS) - 1;
            self.clock
                .mapping
                .begin_at(first, start.max(time.0 + 1), ends);
        }
    }

    /// Whether players must reset their decoders at the first cut of an epoch, or at a later one whose tracks turn out to differ
    /// from those of the publish before.
    fn breaks_continuity(&mut self, formats: Both<Signature>, is_settled: bool) -> bool {
        let Some(continued) = self.continued else {
            // An edge that has claimed its name again goes on with its own timeline, unless another publisher came between.
            let own = self.open.map(|open| open.cut.number);
            return self.is_new && (own.is_none() || self.before.map(|cut| cut.number) > own);
        };
        let differs = Signature::differ(formats, continued.formats);
        self.continued.take_if(|_| differs || is_settled);
        differs
    }

    /// The silence before a frame. `before` is the progress of audio before that frame: after a gap in both
    /// tracks, audio may come next.
    fn fill(&mut self, medium: Medium, time: u64, before: &Progress) -> Option<Silence> {
        if medium == Medium::Audio {
            return self.filler.end(before, time);
        }
        let audio = self.clock.track(Medium::Audio)?;
        if before.missed < PAUSE_MS + self.run_ms || !self.tracks.may_fill() {
            self.filler.rest();
            return None;
        }
        self.filler.advance(audio, time)
    }

    /// Ends a track that has been silent for long. Players would wait for it.
    fn end_silent(&mut self, medium: Medium) {
        let track = self.clock.track(medium);
        let is_silent = track.is_some_and(|track| {
            track.missed >= ENDED_MS.max(3 * track.step().unwrap_or_default())
        });
        if is_silent && self.tracks.is_running(medium) && !self.filler.is_filling() {
            self.tracks.end(medium);
        }
    }

    /// See [`Placed::position`]. Audio may be ahead of video or lag, so in a pause of video both its progress and its time limit the position.
    fn position(&self, medium: Medium, time: u64) -> u64 {
        let video = self.clock.track(Medium::Video);
        match video.filter(|_| medium == Medium::Audio && self.tracks.is_running(Medium::Video)) {
            Some(video) if video.missed >= PAUSE_MS + self.run_ms => {
                (video.last + video.missed).min(time.max(video.last))
            }
            Some(video) => video.last,
            None => time,
        }
    }

    /// The cuts before a frame that is not part of an open segment. There are several after a gap in all tracks.
    #[cold]
    fn cuts(&mut self, placed: &Placed) -> Vec<Cut> {
        let mut cuts = Vec::new();
        let Some(mut open) = self.open else {
            let waited = placed.time.saturating_sub(self.began.unwrap_or_default());
            let has_no_video = self.clock.track(Medium::Video).is_none() && waited >= LEAP_MS;
            if !self.is_resumed || placed.is_start || has_no_video || waited >= FIRST_TARGET_MS {
                cuts.push(self.cut(placed, placed.position, false));
            }
            return cuts;
        };
        while placed.position > open.layout.time.0 + open.cut.limit_ms() + CARRY_MS {
            let time = open.layout.time.0 + open.cut.limit_ms() / 1_000 * 1_000;
            cuts.push(self.cut(placed, time.max(open.reached + 1), true));
            open = self.open.unwrap_or(open);
        }
        let latest = open.layout.time.0 + open.cut.limit_ms();
        let time = placed.position.max(open.reached + 1).min(latest);
        cuts.push(self.cut(placed, time, false));
        cuts
    }

    fn ends_before(&self, open: &Open, placed: &Placed) -> bool {
        let differs = |medium| self.tracks.differs(medium, !open.layout.is_settled);
        let is_unexpected = self
            .continued
            .as_ref()
            .is_some_and(|it| Signature::differ(self.tracks.running_formats(), it.formats));
        if is_unexpected
            || differs(placed.medium)
            || placed.is_start && differs(placed.medium.other())
        {
            return true;
        }
        let passed = placed.position.saturating_sub(open.layout.time.0);
        if placed.is_start {
            let longest = target(open.cut.longest_ms) * 1_000 + 499;
            let apart = self.apart_ms.min(open.cut.longest_ms);
            let is_awaited = match open.is_independent {
                Some(is_independent) => !is_independent || passed + apart > longest,
                None => passed >= PART_MS,
            };
            // Video that is stamped ahead would leave a segment with next to no media, at which hls.js does not start.
            let is_first_video = placed.is_key && self.key.is_none() && !open.layout.is_settled;
            if is_first_video
                && open.reached < open.layout.time.0 + PART_MS
                && passed < FIRST_TARGET_MS / 2
            {
                return self.is_new;
            }
            return self.is_new || passed >= TARGET_MS - EARLY_MS || placed.is_key && is_awaited;
        }
        // A boundary at a video frame is better than one before it.
        let video = self.clock.track(Medium::Video);
        let step = video.filter(|_| placed.medium == Medium::Video);
        let step = step.and_then(|video| video.step()).unwrap_or_default();
        passed + step >= open.cut.limit_ms()
    }

    /// Begins a segment at this time.
    fn cut(&mut self, placed: &Placed, time: u64, is_gap: bool) -> Cut {
        let last = self.open;
        let passed = last.map_or(0, |last| time - last.layout.time.0);
        let was_settled = last.is_some_and(|last| last.layout.is_settled);
        let differs = |medium| self.tracks.differs(medium, !was_settled);
        let is_changed = !is_gap && Medium::BOTH.into_iter().any(differs);
        let is_settled = was_settled || last.is_some_and(|last| self.settles(&last, placed, time));
        let (formats, continued) = (self.tracks.formats(is_settled), self.continued);
        let is_discontinuous = self.breaks_continuity(formats, is_settled) || is_changed;
        let is_break = self.is_new || is_discontinuous;
        let known = [last.map(|last| last.cut), self.before.take()];
        let known = known.into_iter().flatten().max_by_key(|cut| cut.number);
        let now_ms = (placed.now_ms).saturating_sub(placed.position.saturating_sub(time));
        let wall_ms = match last.map(|last| last.cut.wall_ms + passed) {
            Some(due_ms) if is_break => due_ms.max(now_ms),
            Some(due_ms) => wall::date(due_ms, now_ms),
            // A standby begins in its past. Without a discontinuity, two segments must not have the same dates.
            None => known
                .zip(continued)
                .filter(|_| !is_discontinuous)
                .map(|(cut, layout)| cut.wall_ms + time.saturating_sub(layout.time.0))
                .filter(|due_ms| (now_ms..now_ms + FIRST_TARGET_MS).contains(due_ms))
                .unwrap_or(now_ms),
        };
        let wall_ms = wall_ms.max(self.least_wall_ms);
        let longest_ms = last.map_or(TARGET_MS, |last| last.cut.longest_ms);
        let is_overdue = time >= self.major + MINOR_MS;
        // Browsers get over a pause best if it is within one segment.
        let other = placed.medium.other();
        let is_paused = self
            .clock
            .track(other)
            .is_some_and(|it| it.missed >= PAUSE_MS && !self.filler.is_filling());
        let is_fit = placed.is_start && !(is_paused && self.tracks.is_running(other));
        let video = self.clock.track(Medium::Video);
        let shown_until = match (placed.medium, video) {
            _ if is_gap => time,
            (Medium::Video, _) => placed.time,
            (Medium::Audio, Some(video)) if is_paused && !is_break => {
                time.max(video.last + HELD_MS)
            }
            (Medium::Audio, _) => time,
        };
        let layout = Layout {
            time: MediaTime(time),
            shown_until: MediaTime(shown_until),
            step_ms: video.and_then(|video| video.step()).unwrap_or_default(),
            early_ms: wall_ms.saturating_sub(placed.now_ms + PAUSE_MS),
            mapping: placed.mapping,
            has: match last {
                Some(last) if is_gap && was_settled => last.layout.has,
                Some(_) | None => self.tracks.listed(),
            },
            is_audio_first: (last
                .map(|last| last.layout)
                .or(continued.filter(|_| !is_discontinuous)))
            .map_or_else(|| !self.tracks.expects_video(), |it| it.is_audio_first),
            is_led_by_video: self.tracks.is_running(Medium::Video),
            is_settled,
            is_major: is_break || is_settled && !is_gap && (is_fit || is_overdue),
            is_gap,
            is_start: placed.is_start && !is_gap,
            has_mp3: self.tracks.has_mp3(),
            is_replay: self.is_replay,
            formats: if self.is_stored {
                Both::default()
            } else {
                formats
            },
            ends: Both::default(),
        };
        let cut = Cut {
            number: known.map_or(now_ms / 1_000, |known| known.number + 1),
            discontinuity: known.map_or(0, |it| it.discontinuity + u64::from(is_discontinuous)),
            wall_ms,
            longest_ms: longest_ms.max(if was_settled { 0 } else { passed }),
            layout: Some(layout),
        };
        if !is_gap {
            self.tracks.handle_cut();
        }
        if layout.is_major {
            self.major = time;
        }
        (self.is_new, self.least_wall_ms) = (false, cut.wall_ms + 1);
        self.open = Some(Open {
            cut,
            layout,
            reached: time,
            is_independent: None,
        });
        cut
    }

    /// Whether the tracks and the key frame interval are known when a segment ends at this time.
    fn settles(&self, last: &Open, placed: &Placed, time: u64) -> bool {
        let elapsed = time.saturating_sub(self.began.unwrap_or_default());
        let is_interval = match self.tracks.is_running(Medium::Video) {
            true => placed.is_key && last.is_independent == Some(true),
            false => true,
        };
        // The track of this frame may be new. It must begin before the tracks are final.
        let is_known = self
            .clock
            .track(placed.medium)
            .is_some_and(|it| it.step().is_some());
        let is_overdue = elapsed >= FIRST_TARGET_MS && is_known;
        is_interval && elapsed >= self.tracks.wait_ms() || is_overdue
    }
}
