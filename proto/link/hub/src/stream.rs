//! One stream at this origin: its publisher, its backlogs, its subscribers.
//!
//! [`Stream`] is a synchronous machine: time is an argument, and it wakes subscribers through
//! [`Output`]. The hub holds it behind a lock ([`SharedStream`]).
//!
//! ```text
//!             publish, resume
//!   free ─────────────────────▶ held ──link_lost──▶ in grace ──handle_timeout──▶ free
//!    ▲                          │  ▲                    │
//!    └────────unpublish─────────┘  └──────resume────────┘
//! ```
//!
//! The log may end a publish while its last frames are still in flight on the link. The publish is
//! then `leaving` until its link ends it too, the next publish begins here, or
//! [`LAST_FRAMES_GRACE`] or [`SUPERSEDED_GRACE`] is over.
//!
//! Each publish is an [`Incarnation`] with its own backlog, which is kept until all subscribers
//! have read it to the end. So a name can be published again at once without the loss of the last
//! frames.

mod backpressure;
mod demand;
mod incarnation;
mod output;
mod publication;
mod shared;
mod subscriber;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use messages::v1::refused::Reason;
use messages::{Arrival, Credit};
use model::prefetch::Footprint;
use model::trace::Passing;
use model::{EdgeId, EdgeLife, Epoch, Position};
use segment::Ending;

use backpressure::Speed;
use incarnation::Incarnation;
use subscriber::{Announced, Reading, Subscriber};

use crate::limits::{
    HURRY_FRAMES, HURRY_PARTS, INCARNATIONS_MAX, LAST_FRAMES_GRACE, SUPERSEDED_GRACE,
};

pub use demand::Demand;
pub use output::{Output, OutputId, Sink, SubscribeRequest, SubscriberId, Turn};
pub use publication::{
    Claimed, Grant, Leaving, LinkId, NotHolder, OnLink, PublishEnd, StreamStats, Taken,
};
pub use shared::SharedStream;

#[derive(Debug)]
struct Holder {
    by: OnLink,
    life: EdgeLife,
    epoch: Epoch,
    state: HolderState,
    /// The last demand that was sent to the publisher's edge.
    demand: Option<Demand>,
    /// Bytes of credit that the publisher has used, and has not got back.
    withheld: u64,
    speed: Option<Speed>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HolderState {
    /// It publishes.
    Live,
    /// Its link is lost. It may return until this time.
    Lost(Instant),
    /// The log has ended it. Frames that are still in flight are accepted until this time.
    Leaving(Instant),
}

/// One stream. See the [module](self).
pub struct Stream {
    /// Those in force: subscribers that begin with the past make backlogs longer.
    limits: media::Limits,
    /// Milliseconds that backlogs keep without them.
    usual_ms: u64,
    holder: Option<Holder>,
    /// The newest epoch known. Anything with a smaller epoch is stale.
    epoch: Epoch,
    /// Oldest first; at most the last is not ended.
    incarnations: VecDeque<Incarnation>,
    /// The serial number of `incarnations[0]`.
    first: u64,
    subscribers: BTreeMap<SubscriberId, Box<Subscriber>>,
    /// Frames and bytes that arrived.
    taken: (u64, u64),
    ending: Ending,
    footprint: Footprint,
}

impl Stream {
    /// A stream without publisher and subscribers.
    #[must_use]
    pub fn new(limits: media::Limits) -> Self {
        Self {
            limits,
            usual_ms: limits.time_ms,
            holder: None,
            epoch: Epoch(0),
            incarnations: VecDeque::with_capacity(1),
            first: 0,
            subscribers: BTreeMap::new(),
            taken: (0, 0),
            ending: Ending::new(),
            footprint: Footprint::default(),
        }
    }

    /// Begins a publish that the replicated log has granted, or continues it from another origin or
    /// another link.
    ///
    /// # Errors
    /// A later publish of the name is known, or another edge holds this epoch.
    pub fn publish(&mut self, by: OnLink, claimed: Claimed) -> Result<Grant, Reason> {
        let epoch = claimed.epoch;
        if epoch < self.epoch {
            return Err(Reason::Superseded);
        }
        if let Some(holder) = &mut self.holder
            && let Some(last) = self.incarnations.back_mut()
            && epoch == holder.epoch
        {
            if holder.life != claimed.life || claimed.frame_epoch() < last.epoch {
                return Err(Reason::Superseded);
            }
            if claimed.frame_epoch() == last.epoch {
                holder.by = by;
                holder.state = HolderState::Live;
                last.trace = claimed.trace;
                last.replay_end = claimed.next;
                last.awaited_before = last.awaited_before.max(claimed.next);
                holder.demand = None;
                // The grant has the whole credit.
                holder.withheld = 0;
                let next = last.next();
                self.expect_replay();
                return Ok(Grant {
                    epoch,
                    next,
                    superseded: None,
                });
            }
        }
        let superseded = self
            .holder
            .as_ref()
            .filter(|holder| holder.state == HolderState::Live)
            .map(|holder| holder.by);
        if self.holder.is_some() {
            self.end(PublishEnd::Superseded);
        }
        self.expect_replay();
        self.begin(by, claimed);
        Ok(Grant {
            epoch,
            next: 0,
            superseded,
        })
    }

    /// The newest publish of the name in the replicated log is `epoch`; `held` is whether it
    /// still has a holder. An older publish here, or one without holder, ends: at once if its link
    /// is lost, else when its last frames have arrived. Returns the publication if its deadline is new or earlier.
    pub fn decided(&mut self, epoch: Epoch, held: bool, now: Instant) -> Option<Leaving> {
        self.epoch = self.epoch.max(epoch);
        let holder = self.holder.as_mut()?;
        if holder.epoch > epoch || (holder.epoch == epoch && held) {
            return None;
        }
        let until = match holder.epoch < epoch {
            true => now + SUPERSEDED_GRACE,
            false => now + LAST_FRAMES_GRACE,
        };
        match holder.state {
            HolderState::Leaving(before) if before <= until => None,
            HolderState::Live | HolderState::Leaving(_) => {
                holder.state = HolderState::Leaving(until);
                Some(Leaving {
                    by: holder.by,
                    until,
                })
            }
            HolderState::Lost(_) => {
                self.end_by_log();
                None
            }
        }
    }

    /// The replicated log has no publish of the name up to this epoch. Returns the publication that
    /// ended by it, if its link is alive.
    pub fn unknown(&mut self, through: Epoch) -> Option<OnLink> {
        let holder = self.holder.as_ref()?;
        let by = (holder.state == HolderState::Live).then_some(holder.by);
        if self.epoch > through {
            return None;
        }
        self.end(PublishEnd::Lost);
        by
    }

    /// Ends a publication and frees the name at once. Returns whether it held the name.
    pub fn unpublish(&mut self, by: OnLink, how: PublishEnd) -> bool {
        let held = self.is_held_by(by);
        if held {
            self.end(how);
        }
        held
    }

    /// The link of a publication is lost. Its name stays reserved until the returned time.
    pub fn link_lost(&mut self, by: OnLink, now: Instant, grace: Duration) -> Option<Instant> {
        let holder = self.holder.as_mut().filter(|holder| holder.by == by)?;
        if let HolderState::Leaving(_) = holder.state {
            self.end_by_log();
            return None;
        }
        let until = now + grace;
        holder.state = HolderState::Lost(until);
        Some(until)
    }

    /// Frees the name if its grace period is over. Returns whether a lost publisher did not return.
    pub fn handle_timeout(&mut self, now: Instant) -> bool {
        match self.holder.as_ref().map(|holder| holder.state) {
            Some(HolderState::Lost(until)) if until <= now => {
                self.end(PublishEnd::Lost);
                true
            }
            Some(HolderState::Leaving(until)) if until <= now => {
                self.end_by_log();
                false
            }
            Some(HolderState::Live | HolderState::Lost(_) | HolderState::Leaving(_)) | None => {
                false
            }
        }
    }

    /// [Prefetches](model::prefetch) the heap memory that [`Self::append`] touches.
    pub fn prefetch(&mut self) {
        let Some(last) = self.incarnations.back() else {
            return;
        };
        self.footprint.prefetch(|into| {
            into.add(last);
            into.add(last.tracks.tracks());
            into.add_first(&self.subscribers);
            self.subscribers
                .values()
                .next()
                .inspect(|it| into.add(&***it));
        });
        last.prefetch();
    }

    /// Adds frames of a publication and wakes each subscriber once.
    ///
    /// # Errors
    /// The publication does not hold the stream. No frame is added.
    pub fn append(
        &mut self,
        by: OnLink,
        frames: impl IntoIterator<Item = Arrival>,
        ingest_micros: u64,
    ) -> Result<Taken, NotHolder> {
        if !self.is_held_by(by) {
            return Err(NotHolder);
        }
        self.protect_unread();
        let serial = self.serial_behind().saturating_sub(1);
        let Some(incarnation) = self.incarnations.back_mut() else {
            return Err(NotHolder);
        };
        let taken = incarnation.append(frames, ingest_micros, &mut self.ending);
        let next = incarnation.next();
        self.taken.0 += taken.frames;
        self.taken.1 += taken.bytes;
        for (by, subscriber) in &mut self.subscribers {
            subscriber.wake(by.id);
            subscriber.new_bytes += taken.bytes;
            let is_filling = subscriber.new_bytes > self.limits.bytes as u64 / HURRY_PARTS;
            if subscriber
                .needs(serial)
                .is_some_and(|seq| is_filling || seq + HURRY_FRAMES < next)
            {
                subscriber.output.hurry();
            }
        }
        Ok(taken)
    }

    /// Marks a frame as traced, before it is appended. Returns its epoch, or `None` if the
    /// publication does not hold the stream.
    pub fn trace(&mut self, by: OnLink, seq: u64, passing: Passing) -> Option<Epoch> {
        if !self.is_held_by(by) {
            return None;
        }
        let incarnation = self.incarnations.back_mut()?;
        let epoch = incarnation.epoch;
        incarnation.traced.note(Position { epoch, seq }, passing);
        Some(epoch)
    }

    /// Drops the frames of all backlogs, but not the configurations in force. Subscribers that have
    /// read everything continue; the others join at the next key frame.
    pub fn shed(&mut self) {
        for incarnation in &mut self.incarnations {
            incarnation.backlog.shed();
        }
    }

    /// Adds a subscriber.
    pub fn subscribe(
        &mut self,
        by: SubscriberId,
        request: &SubscribeRequest,
        output: Arc<dyn Output>,
    ) {
        let live = self.incarnations.back().filter(|last| last.end.is_none());
        let reading = match live {
            Some(live) => Reading::Before {
                serial: self.serial_behind() - 1,
                from_start: live.backlog.is_empty(),
            },
            None => Reading::Before {
                serial: self.serial_behind(),
                from_start: true,
            },
        };
        let subscriber = Subscriber {
            output,
            queued: false,
            new_bytes: 0,
            credit: Credit::new(request.credit),
            announced: Announced::Nothing,
            reading,
            next: request.resume,
            join: request.join.clone(),
            past_ms: request.past_ms,
            has_past: false,
            received: None,
            // The viewers of a subscriber that resumes have waited for the frames that it lacks.
            joined_after: live
                .filter(|_| request.resume.is_none())
                .and_then(|live| live.backlog.head()),
        };
        let earlier = self.subscribers.insert(by, Box::new(subscriber));
        debug_assert!(earlier.is_none(), "outputs number their subscriptions");
        self.keep_past();
        self.wake(by);
    }

    /// A subscriber needs the past only for replays. Has no effect until it has read the newest one.
    pub fn release_past(&mut self, by: SubscriberId) {
        let serial = self.serial_behind().saturating_sub(1);
        if let Some(subscriber) = self.subscribers.get_mut(&by)
            && let Some(last) = self.incarnations.back()
            && !subscriber.has_past
            && subscriber.has_read_replay(serial, last)
        {
            subscriber.has_past = true;
            self.keep_past();
        }
    }

    /// Removes a subscriber. Returns its output.
    pub fn unsubscribe(&mut self, by: SubscriberId) -> Option<Arc<dyn Output>> {
        let removed = self.subscribers.remove(&by);
        if let Some(last) = self.incarnations.back_mut() {
            last.awaited_before = last.awaited_before.max(last.next());
        }
        self.keep_past();
        self.drop_read_incarnations();
        removed.map(|subscriber| subscriber.output)
    }

    /// Returns credit to a subscriber.
    pub fn add_credit(&mut self, by: SubscriberId, bytes: u64) {
        if let Some(subscriber) = self.subscribers.get_mut(&by)
            && subscriber.credit.give(bytes)
        {
            subscriber.wake(by.id);
        }
    }

    /// Passes what a subscriber has not read yet to `sink`, in order, until about `quantum` bytes
    /// are read. After [`Turn::Done`] the next read follows [`Output::ready`].
    pub fn read(&mut self, by: SubscriberId, quantum: usize, sink: &mut impl Sink) -> Turn {
        let Some(subscriber) = self.subscribers.get_mut(&by) else {
            return Turn::Done;
        };
        let (turn, finished_one) =
            subscriber.read(by.id, &self.incarnations, self.first, quantum, sink);
        subscriber.queued = turn == Turn::More;
        subscriber.new_bytes = 0;
        if finished_one {
            self.drop_read_incarnations();
        }
        turn
    }

    /// Whether a publication holds the stream, or is in its grace period.
    #[must_use]
    pub const fn is_held(&self) -> bool {
        self.holder.is_some()
    }

    /// Whether this publication holds the stream.
    #[must_use]
    pub fn is_held_by(&self, by: OnLink) -> bool {
        self.holder.as_ref().is_some_and(|holder| holder.by == by)
    }

    /// The publication that holds the stream, unless its link is lost, and the epoch of its frames.
    #[must_use]
    pub fn publication(&self) -> Option<(OnLink, Epoch)> {
        let holder = self.holder.as_ref()?;
        let epoch = self.incarnations.back()?.epoch;
        (holder.state == HolderState::Live).then_some((holder.by, epoch))
    }

    /// The number of the next frame that the publisher's edge gives in this epoch, as far as this origin knows.
    #[must_use]
    pub fn next_frame(&self, epoch: Epoch) -> Option<u64> {
        let publish = self.incarnations.iter().rfind(|it| it.epoch == epoch)?;
        Some(publish.next().max(publish.replay_end))
    }

    /// Whether frames before this position have yet to arrive.
    #[must_use]
    pub fn awaits(&self, next: Position) -> bool {
        let publish = self
            .incarnations
            .iter()
            .rfind(|publish| publish.epoch == next.epoch);
        publish.is_some_and(|publish| publish.next() < next.seq)
    }

    /// Whether there is neither a publisher nor a subscriber.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.holder.is_none() && self.subscribers.is_empty()
    }

    /// See [`Ending::payload`]. It stays when the publish is over.
    #[must_use]
    pub fn last_cut(&self) -> Bytes {
        self.ending.payload()
    }

    /// A subscriber has received this cut, perhaps from another origin. The next publisher must number its segments
    /// after it.
    pub fn note_cut(&mut self, payload: &Bytes) {
        self.ending.merge(payload);
    }

    /// Its statistics.
    #[must_use]
    pub fn stats(&self) -> StreamStats {
        let (frames, bytes) = self.taken;
        StreamStats {
            published: self.is_held(),
            edges: self.subscribers.len(),
            frames,
            bytes,
        }
    }

    /// The edge of its publisher, if it is published or in its grace period.
    #[must_use]
    pub fn publisher(&self) -> Option<&EdgeId> {
        let holder = self.holder.as_ref();
        holder.map(|holder| &holder.life.edge)
    }

    /// The video and audio tracks of the newest publish.
    #[must_use]
    pub fn tracks(&self) -> &[flv::Track] {
        let newest = self.incarnations.back();
        newest.map_or(&[], |newest| newest.tracks.tracks())
    }

    /// Memory of the backlogs, counted as by [`media::Limits::bytes`].
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.incarnations
            .iter()
            .map(|incarnation| incarnation.backlog.bytes())
            .sum()
    }

    fn begin(&mut self, by: OnLink, claimed: Claimed) {
        self.incarnations
            .push_back(Incarnation::new(&claimed, self.limits));
        self.epoch = claimed.epoch;
        self.holder = Some(Holder {
            by,
            life: claimed.life,
            epoch: claimed.epoch,
            state: HolderState::Live,
            demand: None,
            withheld: 0,
            speed: None,
        });
        while self.incarnations.len() > INCARNATIONS_MAX {
            self.incarnations.pop_front();
            self.first += 1;
        }
        self.drop_read_incarnations();
        self.wake_all();
    }

    /// Ends a publish that the log has ended: another one followed, or it was released. Its edge
    /// has not reported the reason.
    fn end_by_log(&mut self) {
        let last = self.holder.as_ref().map(|holder| holder.epoch);
        self.end(match last {
            Some(last) if last < self.epoch => PublishEnd::Superseded,
            Some(_) | None => PublishEnd::Lost,
        });
    }

    fn end(&mut self, how: PublishEnd) {
        self.holder = None;
        if let Some(last) = self.incarnations.back_mut() {
            last.end = Some(how);
        }
        self.drop_read_incarnations();
        self.wake_all();
    }

    /// A replay arrives at once, and may be longer than the backlog usually is.
    fn expect_replay(&mut self) {
        for subscriber in self.subscribers.values_mut() {
            subscriber.has_past = false;
        }
        self.keep_past();
    }

    /// Keeps as much media as the subscribers need.
    fn keep_past(&mut self) {
        let waiting = self.subscribers.values().filter(|it| !it.has_past);
        let wanted = waiting.map(|it| it.past_ms).max();
        let time_ms = self.usual_ms.max(wanted.unwrap_or_default());
        if time_ms != self.limits.time_ms {
            self.limits.time_ms = time_ms;
            for incarnation in &mut self.incarnations {
                incarnation.backlog.set_limits(self.limits);
            }
        }
    }

    /// The serial number that the next incarnation will have.
    fn serial_behind(&self) -> u64 {
        self.first + self.incarnations.len() as u64
    }

    fn drop_read_incarnations(&mut self) {
        let behind = self.serial_behind();
        let needed = self
            .subscribers
            .values()
            .map(|it| it.serial())
            .min()
            .unwrap_or(behind);
        while self.first < needed
            && self
                .incarnations
                .front()
                .is_some_and(|oldest| oldest.end.is_some())
        {
            self.incarnations.pop_front();
            self.first += 1;
        }
    }

    fn wake(&mut self, by: SubscriberId) {
        if let Some(subscriber) = self.subscribers.get_mut(&by) {
            subscriber.wake(by.id);
        }
    }

    fn wake_all(&mut self) {
        for (by, subscriber) in &mut self.subscribers {
            subscriber.wake(by.id);
        }
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "any instant will do")]
mod tests;
