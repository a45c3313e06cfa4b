//! The frames of a publish: numbered, kept for another origin, sent to the one that carries it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use media::{Backlog, Credit, Cursor, Demand, Marks, Read};
use model::{Class, Epoch, Frame, MediaTime, Position, prefetch};

use super::displaced::Displaced;
use super::lead::Lead;
use super::local::{Local, LocalStream};
use super::pieces::Pieces;
use super::uplink::{Grant, Outgoing, Uplink};
use super::waiting::Waiting;
use crate::limits::{
    BOUNDARY_WAIT_MS, FINAL_CREDIT, LOCAL_WAIT, RECORDED_BYTES, RECORDED_TIME_MS, REPLAY_BYTES,
    REPLAY_TIME_MS, UNSENT_FRAMES_MAX, UNSENT_MAX, UNWATCHED_WAIT,
};
use crate::link::{LinkId, Parting};
use crate::publication::Tail;

pub(super) struct Feed<U: Uplink> {
    /// The position of the next frame. The epoch is 0 while the publisher stands by.
    next: Position,
    /// Set while the epoch of `next` is being completed.
    successor: Option<Successor>,
    /// Set from the beginning of the new epoch until an origin carries it.
    earlier: Option<Box<Earlier<U>>>,
    displaced: Option<Box<Displaced>>,
    replay: Backlog,
    cursor: Cursor,
    /// Bytes of payload in the replay that are not sent.
    unsent: u64,
    attached: Option<Attached<U>>,
    detached_since: Option<Instant>,
    /// When the oldest frame was read that is neither sent nor delivered locally: microseconds since 1970.
    ingest_micros: u64,
    /// When the newest frame was read, in the same unit.
    read_micros: u64,
    /// Traces of frames in the replay.
    samples: Marks<U::Sample>,
    waiting: Waiting,
    local: Local,
    /// Those of its recording, if there is one.
    pieces: Option<Pieces>,
    lead: Lead,
    /// See [`Publisher::keep_standby_frames`](super::Publisher::keep_standby_frames). Applies to the first epoch only.
    pub(super) keeps_standby_frames: bool,
}

/// An epoch that the log has granted, and that no frame has yet.
struct Successor {
    epoch: Epoch,
    /// The time of the newest frame at the grant.
    since: MediaTime,
}

/// A completed epoch. Its last frames have arrived when the origin answers the next request on that link.
struct Earlier<U> {
    replay: Backlog,
    uplink: U,
    /// The number in the new epoch of the first frame that is no repeated configuration.
    first_new: u64,
}

struct Attached<U> {
    uplink: U,
    credit: Credit,
}

impl<U: Uplink> Feed<U> {
    pub(super) fn new(coalesce: Option<Duration>) -> Self {
        Self {
            next: Position {
                epoch: Epoch::default(),
                seq: 0,
            },
            successor: None,
            earlier: None,
            displaced: None,
            replay: replay(),
            cursor: Cursor::join(),
            unsent: 0,
            attached: None,
            detached_since: None,
            ingest_micros: 0,
            read_micros: 0,
            samples: Marks::new(),
            waiting: Waiting::new(coalesce),
            local: Local::default(),
            pieces: None,
            lead: Lead::default(),
            keeps_standby_frames: false,
        }
    }

    /// Keeps more from now on: the next origin needs it for the recording.
    pub(super) fn keep_for_recording(&mut self) {
        self.pieces.get_or_insert_default();
        self.reach_back(RECORDED_TIME_MS);
    }

    const fn reach_back(&mut self, time_ms: u64) {
        self.replay.set_limits(media::Limits {
            bytes: RECORDED_BYTES,
            time_ms,
            ..media::Limits::DEFAULT
        });
    }

    // ----- frames

    pub(super) fn push(&mut self, frame: Frame, now_micros: u64) -> Position {
        if self.undelivered() == 0 {
            self.ingest_micros = now_micros;
        }
        self.read_micros = now_micros;
        self.unsent += frame.payload.len() as u64;
        self.waiting.note(&frame);
        if let Some(pieces) = &mut self.pieces {
            let time_ms = pieces.note(&frame);
            // While no origin carries the publish, nobody makes pieces.
            let is_made = self.attached.is_some();
            let time_ms = if is_made { time_ms } else { RECORDED_TIME_MS };
            let lead_ms = self.lead.note(&frame, now_micros / 1_000);
            self.reach_back(time_ms.saturating_add(lead_ms));
            self.displaced
                .take_if(|it| !it.is_continued_by(&self.replay));
        }
        let unsent = self.attached.as_ref().and_then(|_| self.cursor.next());
        self.replay.hold(unsent);
        let at = self.replay.append(self.next.epoch, frame);
        self.next.seq = at.seq + 1;
        at
    }

    pub(super) fn prefetch(&self) {
        self.replay.prefetch();
        if let Some(stream) = &self.local.stream {
            prefetch::value(&**stream);
        }
    }

    pub(super) fn trace(&mut self, at: Position, sample: U::Sample) {
        self.samples.forget_before(self.replay.tail());
        self.samples.note(at, sample);
        self.local.traced = Some(at);
    }

    /// As [`Self::pump`], but frames may wait for others. The new frames `arrived` then, or later.
    pub(super) fn send(&mut self, arrived: Instant, now: Instant) -> u64 {
        let bytes = self.undelivered();
        if bytes == 0 || !self.waiting.is_over(bytes, arrived, now) {
            return 0;
        }
        if self.attached.is_some() && self.local.deliver(&self.replay, self.ingest_micros, now) {
            self.waiting.sent();
            // No viewer waits for these frames, so their age must not count as the latency of a batch.
            self.ingest_micros = 0;
            let longest = self.pieces.as_ref().map_or(LOCAL_WAIT, |_| UNWATCHED_WAIT);
            if self.local.defer(&self.replay, self.unsent, longest, now) {
                return 0;
            }
        }
        self.pump()
    }

    /// Bytes of payload that are neither sent nor delivered locally.
    const fn undelivered(&self) -> u64 {
        self.unsent.saturating_sub(self.local.deferred)
    }

    /// When waiting frames must be sent.
    pub(super) fn deadline(&self) -> Option<Instant> {
        crate::earliest([self.waiting.deadline(), self.local.deadline])
    }

    /// Sends what the credit allows. Returns how many frames were lost, because the replay did not
    /// reach back far enough.
    pub(super) fn pump(&mut self) -> u64 {
        let mut skipped = 0;
        self.waiting.sent();
        self.local.sent();
        let Some(Attached { uplink, credit }) = &mut self.attached else {
            return skipped;
        };
        let mut is_queued = false;
        while credit.is_open() {
            match self.replay.read(&mut self.cursor) {
                Read::InForce { frame, at, .. } => {
                    credit.spend(frame.payload.len());
                    let item = Outgoing::InForce(at, frame);
                    uplink.send(item, None, self.ingest_micros);
                }
                Read::Frame(item) => {
                    let bytes = item.frame.payload.len();
                    credit.spend(bytes);
                    self.unsent = self.unsent.saturating_sub(bytes as u64);
                    let sample = if self.samples.is_empty() {
                        None
                    } else {
                        self.samples.get(item.at)
                    };
                    uplink.send(Outgoing::Frame(item), sample, self.ingest_micros);
                }
                Read::Skipped { frames } => {
                    skipped += frames;
                    continue;
                }
                Read::Pending => {
                    self.unsent = 0;
                    break;
                }
            }
            is_queued = true;
        }
        if is_queued {
            uplink.flush();
        }
        skipped
    }

    // ----- origins

    /// The first origin carries the publish.
    pub(super) fn begin(&mut self, uplink: U, grant: Grant) {
        self.next.epoch = grant.epoch;
        self.keeps_standby_frames = false;
        // Not a join: the origin needs all frames from the first one on.
        self.cursor = Cursor::resume_at(self.next);
        self.attached = Some(Attached {
            uplink,
            credit: Credit::new(grant.credit),
        });
    }

    /// Another origin, or another link, carries the publish on. Returns for how long none did.
    pub(super) fn attach(&mut self, mut uplink: U, grant: Grant, now: Instant) -> Option<Duration> {
        self.end(Parting::Moved);
        let mut credit = Credit::new(grant.credit);
        // An origin that knows the stream continues where it stopped. One that does not, or has been
        // away for longer than the replay reaches, gets all that is kept, so that its subscribers and
        // its recorder find the frames that they lack.
        let next = match self.replay.tail() {
            Some(tail) if grant.next == 0 || grant.next < tail.seq => {
                // At frame 0 the cursor itself finds what was in force.
                if tail.seq > 0 {
                    self.prime(tail, &mut uplink, &mut credit);
                }
                tail
            }
            Some(_) | None => Position {
                epoch: self.next.epoch,
                seq: grant.next,
            },
        };
        self.cursor = Cursor::resume_at(next);
        self.unsent = self.replay.bytes() as u64;
        self.attached = Some(Attached { uplink, credit });
        let since = self.detached_since.take();
        since.map(|since| now.saturating_duration_since(since))
    }

    /// Sends the configuration that was in force before the oldest frame of the replay.
    fn prime(&self, tail: Position, uplink: &mut U, credit: &mut Credit) {
        let configs = self.replay.in_force_at_tail();
        for frame in configs {
            credit.spend(frame.payload.len());
            uplink.send(Outgoing::InForce(tail, frame), None, 0);
        }
        if !configs.is_empty() {
            uplink.flush();
        }
    }

    /// The origin took bytes of payload. Returns whether it is the one that carries the publish.
    pub(super) fn give(&mut self, link: LinkId, bytes: u64) -> bool {
        match &mut self.attached {
            Some(attached) if attached.uplink.link() == link => {
                attached.credit.give(bytes);
                if let Some(pieces) = &mut self.pieces {
                    pieces.handle_credit();
                }
                true
            }
            Some(_) | None => false,
        }
    }

    /// The publish ends, so its last frames cannot wait for credit. An origin accepts them, because it settles the credit after each batch.
    pub(super) fn add_final_credit(&mut self) {
        if let Some(attached) = &mut self.attached {
            attached.credit.give(FINAL_CREDIT);
        }
    }

    /// The origin says what its subscribers need. The replay keeps what another origin would need for them.
    pub(super) fn handle_demand(&mut self, link: LinkId, demand: Demand) {
        if self.link() != Some(link) || demand.from.epoch != self.next.epoch {
            return;
        }
        if self.pieces.is_none() {
            self.replay.release(demand.from);
        } else if demand.is_only_origin {
            // The recorder can begin the tail of a displaced publisher only at a segment boundary.
            let boundary = self.replay.boundary().unwrap_or(demand.from);
            self.replay.release(demand.from.min(boundary));
        }
        self.waiting.is_unwatched = demand.is_unwatched;
    }

    /// Returns whether a new subscriber may wait for deferred frames.
    pub(super) fn set_local_stream(&mut self, stream: Option<Arc<dyn LocalStream>>) -> bool {
        self.local.stream = stream;
        self.local.deferred > 0
    }

    /// For how long frames wait for later ones; `None` if they leave with each video frame.
    pub(super) fn collects_for(&self) -> Option<Duration> {
        self.waiting.collects_for()
    }

    pub(super) const fn is_unwatched(&self) -> bool {
        self.waiting.is_unwatched
    }

    /// A link is down. Another may carry the publish already.
    pub(super) fn detach(&mut self, link: LinkId, now: Instant) {
        let lost = |attached: &mut Attached<U>| attached.uplink.link() == link;
        if self.attached.take_if(lost).is_some() {
            self.detached_since = Some(now);
        }
        if self
            .earlier
            .as_ref()
            .is_some_and(|it| it.uplink.link() == link)
        {
            self.reopen_earlier();
        }
    }

    /// The origin does not carry the publish any more.
    pub(super) fn end(&mut self, how: Parting) {
        // Viewers have had the deferred frames, so the recording must get them too.
        if self.local.deferred > 0 {
            self.pump();
        }
        self.local.stream = None;
        self.waiting.is_unwatched = false;
        if let Some(earlier) = self.earlier.take() {
            earlier.uplink.unpublish(how);
        }
        if let Some(Attached { uplink, .. }) = self.attached.take() {
            uplink.unpublish(how);
        }
    }

    /// The frames that the recording would lack if the publish ended now and its origin failed.
    pub(super) fn tails(&self) -> impl Iterator<Item = Tail> {
        let earlier = self.earlier.as_ref();
        let earlier = earlier.map(|it| (&it.replay, Some(it.uplink.link())));
        let is_recorded = self.pieces.is_some() && self.next.epoch != Epoch::default();
        let replays = earlier.into_iter().chain([(&self.replay, self.link())]);
        replays
            .filter(move |_| is_recorded)
            .map(|(replay, ended_on)| Tail {
                frames: Box::new(replay.share()),
                read_micros: self.read_micros,
                ended_on,
                resumed_in: None,
            })
    }

    /// The publisher goes on air again in this epoch. Returns the frames that only a recording can still use.
    pub(super) fn take_missed(&mut self, epoch: Epoch) -> Option<Tail> {
        self.displaced
            .take()?
            .into_tail(&self.replay, epoch, self.read_micros)
    }

    /// As [`Self::end`], for a publish that waits for another origin.
    pub(super) fn leave(&mut self, how: Parting, now: Instant) {
        self.end(how);
        self.detached_since.get_or_insert(now);
    }

    /// Starts the wait for an origin after [`Self::complete`], which has no clock.
    pub(super) fn note_time(&mut self, now: Instant) {
        if self.attached.is_none() && self.next.epoch != Epoch::default() {
            self.detached_since.get_or_insert(now);
        }
    }

    // ----- epochs

    /// Another source of the stream has the turn. Frames are kept for a takeover.
    pub(super) fn stand_by(&mut self) {
        if self.next.epoch != Epoch::default() {
            self.end(Parting::Lost);
            let time = self.replay.newest().map(|item| item.frame.time);
            let replay = self.begin_epoch(Epoch::default(), time.unwrap_or_default());
            let (first_new, is_recorded) = (self.next, self.pieces.is_some() && !replay.is_empty());
            self.displaced = is_recorded.then(|| Box::new(Displaced { replay, first_new }));
            self.detached_since = None;
        }
    }

    /// The log has granted the name: after a standby, or again.
    pub(super) fn regrant(&mut self, epoch: Epoch, now: Instant) {
        self.reopen_earlier();
        match self.replay.newest() {
            Some(newest) if self.next.epoch != Epoch::default() => {
                let since = newest.frame.time;
                self.successor = Some(Successor { epoch, since });
                self.end(Parting::Moved);
                self.detached_since = Some(now);
            }
            Some(_) | None => self.restart(epoch, now),
        }
    }

    /// Whether a new epoch waits, and may begin with this frame.
    pub(super) fn is_boundary(&self, frame: &Frame) -> bool {
        self.successor.as_ref().is_some_and(|successor| {
            let waited_ms = frame.time.0.abs_diff(successor.since.0);
            // Viewers join a new epoch at a key frame. The recorder needs at least the start of a segment, and drops the frames before it.
            media::is_boundary(frame)
                || frame.is_boundary() && waited_ms > BOUNDARY_WAIT_MS
                || waited_ms > 2 * BOUNDARY_WAIT_MS
        })
    }

    /// Begins the new epoch at this time, if an origin has been sent all of the earlier one. Returns
    /// whether it did.
    pub(super) fn complete(&mut self, time: MediaTime) -> bool {
        if let Some(Successor { epoch, .. }) = self.successor
            && self.cursor.lag_frames(&self.replay) == 0
            && let Some(Attached { uplink, .. }) = self.attached.take()
        {
            let replay = self.begin_epoch(epoch, time);
            let first_new = self.next.seq;
            self.earlier = Some(Box::new(Earlier {
                replay,
                uplink,
                first_new,
            }));
            return true;
        }
        false
    }

    /// The end of the earlier epoch may not have arrived, so it must be completed again. The frames of the
    /// new epoch were never sent, and become its continuation.
    fn reopen_earlier(&mut self) {
        let Some(Earlier {
            mut replay,
            uplink,
            first_new,
        }) = self.earlier.take().map(|it| *it)
        else {
            return;
        };
        uplink.unpublish(Parting::Moved);
        let epoch = self.next.epoch;
        let new = (first_new..self.next.seq).map(|seq| self.replay.get(Position { epoch, seq }));
        let Some(new) = new.collect::<Option<Vec<_>>>() else {
            // The replay has dropped some of them.
            return;
        };
        for item in new {
            let at = replay.append(replay.epoch(), item.frame.clone());
            self.next = Position {
                seq: at.seq + 1,
                ..at
            };
            self.successor = Some(Successor {
                epoch,
                since: item.frame.time,
            });
        }
        self.replay = replay;
        self.samples = Marks::new();
    }

    /// Replaces the replay with one that has only the configuration in force. Returns the old one.
    fn begin_epoch(&mut self, epoch: Epoch, time: MediaTime) -> Backlog {
        let old = std::mem::replace(&mut self.replay, replay());
        self.successor = None;
        self.samples = Marks::new();
        self.next = Position { epoch, seq: 0 };
        self.cursor = Cursor::resume_at(self.next);
        for frame in old.in_force() {
            let frame = Frame {
                time,
                ..frame.clone()
            };
            self.next.seq = self.replay.append(epoch, frame).seq + 1;
        }
        self.unsent = self.replay.bytes() as u64;
        old
    }

    /// The publish continues as a new one from its newest key frame.
    pub(super) fn restart(&mut self, epoch: Epoch, now: Instant) {
        self.end(Parting::Moved);
        self.successor = None;
        let old = std::mem::replace(&mut self.replay, replay());
        self.samples = Marks::new();
        self.next = Position { epoch, seq: 0 };
        let mut cursor = if std::mem::take(&mut self.keeps_standby_frames) {
            Cursor::from_tail()
        } else {
            Cursor::join()
        };
        loop {
            let frame = match old.read(&mut cursor) {
                // A new publish begins with the configuration.
                Read::InForce { frame, time, .. } => Frame {
                    time,
                    ..frame.clone()
                },
                // Its segments have other numbers.
                Read::Frame(item) if item.frame.class == Class::Cut => continue,
                Read::Frame(item) => item.frame.clone(),
                Read::Skipped { .. } => continue,
                Read::Pending => break,
            };
            self.next.seq = self.replay.append(epoch, frame).seq + 1;
        }
        if self.next.seq == 0 {
            // Without video a reader joins behind the newest frame, and has read nothing.
            let time = old.newest().map(|item| item.frame.time);
            for frame in old.in_force() {
                let frame = Frame {
                    time: time.unwrap_or(frame.time),
                    ..frame.clone()
                };
                self.next.seq = self.replay.append(epoch, frame).seq + 1;
            }
        }
        self.cursor = Cursor::resume_at(Position { epoch, seq: 0 });
        self.unsent = self.replay.bytes() as u64;
        self.ingest_micros = 0;
        self.detached_since = Some(now);
    }

    /// Numbers the frames of an epoch that no origin has had yet again, each after its stamps.
    pub(super) fn restamp(&mut self, mut stamps: impl FnMut(&mut Frame, u64) -> Vec<Frame>) {
        let old = std::mem::replace(&mut self.replay, replay());
        let newest = old.newest().map_or(0, |item| item.frame.time.0);
        let (epoch, mut cursor) = (self.next.epoch, Cursor::from_tail());
        (self.next.seq, self.samples) = (0, Marks::new());
        loop {
            let mut frame = match old.read(&mut cursor) {
                Read::InForce { frame, time, .. } => Frame {
                    time,
                    ..frame.clone()
                },
                Read::Frame(item) => item.frame.clone(),
                Read::Skipped { .. } => continue,
                Read::Pending => break,
            };
            let age_ms = newest.saturating_sub(frame.time.0).min(BOUNDARY_WAIT_MS);
            for frame in stamps(&mut frame, age_ms).into_iter().chain([frame]) {
                self.next.seq = self.replay.append(epoch, frame).seq + 1;
            }
        }
    }

    // ----- state

    /// Whether more frames may be read. Without an origin, a live encoder is read on, and the replay keeps its newest frames.
    /// A fast publisher waits then, because it would push frames out of the replay that its recording lacks.
    pub(super) const fn wants_frames(&self) -> bool {
        if self.attached.is_none() {
            return !(self.detached_since.is_some() && self.lead.is_fast());
        }
        let unsent_frames = match self.cursor.next() {
            Some(next) => self.next.seq.saturating_sub(next.seq),
            None => 0,
        };
        self.unsent < UNSENT_MAX && unsent_frames < UNSENT_FRAMES_MAX
    }

    /// The newest epoch that the log has granted.
    pub(super) fn granted(&self) -> Epoch {
        let successor = self.successor.as_ref();
        successor.map_or(self.next.epoch, |successor| successor.epoch)
    }

    /// The epoch of the frames, if it is an earlier one.
    pub(super) fn completes(&self) -> Option<Epoch> {
        self.successor.as_ref().map(|_| self.next.epoch)
    }

    pub(super) fn link(&self) -> Option<LinkId> {
        self.attached.as_ref().map(|it| it.uplink.link())
    }

    pub(super) const fn next(&self) -> Position {
        self.next
    }

    pub(super) const fn detached_since(&self) -> Option<Instant> {
        self.detached_since
    }

    pub(super) fn key_frames_apart(&self) -> Option<u64> {
        self.replay.key_frames_apart()
    }
}

fn replay() -> Backlog {
    Backlog::new(media::Limits {
        bytes: REPLAY_BYTES,
        time_ms: REPLAY_TIME_MS,
        ..media::Limits::DEFAULT
    })
}
