//! All streams of this origin, and the limits on all of them together.
//!
//! Each operation is a short critical section. Changes of publishers and subscribers lock the map
//! and then the stream; frames and credit lock the stream alone. No lock is held across an await. A
//! stream may call an [`Output`], never the reverse.

mod credit;
mod links;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use ledger::effect::StreamState;
use messages::Arrival;
use messages::v1::refused::Reason;
use model::trace::Passing;
use model::{Epoch, LogIndex, Position, StreamKey};
use parking_lot::Mutex;

use crate::counters::Counters;
use crate::limits::Limits;
use crate::signal::Signal;
use crate::stream::{
    Claimed, Grant, Leaving, NotHolder, OnLink, Output, PublishEnd, SharedStream, Sink, Stream,
    StreamStats, SubscribeRequest, SubscriberId, Taken, Turn,
};

pub use links::Links;

/// All streams of an origin.
pub struct Hub {
    limits: Limits,
    grace: Duration,
    streams: Mutex<Streams>,
    links: Links,
    /// The streams whose publishers wait for the recorder. Never locked together with another lock.
    slowed: Mutex<BTreeMap<StreamKey, Arc<SharedStream>>>,
    /// Memory of all backlogs.
    bytes: AtomicUsize,
    /// Streams that are published, or in their grace period.
    published: AtomicUsize,
    /// `published` decreased.
    freed: Signal,
    draining: AtomicBool,
    /// See [`Self::set_only_origin`].
    is_only_origin: AtomicBool,
    counters: Counters,
}

#[derive(Default)]
struct Streams {
    by_key: BTreeMap<StreamKey, Arc<SharedStream>>,
    /// The epoch that holds each name, as of the entry `applied` of the log.
    claims: BTreeMap<StreamKey, Epoch>,
    applied: LogIndex,
    /// When grace periods end. An entry may be outdated; the stream decides.
    graces: BTreeSet<(Instant, StreamKey)>,
}

impl Streams {
    /// Whether a publication holds the stream here, or is in its grace period.
    fn is_held(&self, key: &StreamKey) -> bool {
        let stream = self.by_key.get(key);
        stream.is_some_and(|stream| stream.lock().is_held())
    }

    /// Whether the log has ended this publish. An epoch is at least the number of the entry that
    /// granted it: an unknown epoch up to the applied entry is over, a greater one may not be
    /// applied here yet.
    fn is_over(&self, key: &StreamKey, epoch: Epoch) -> bool {
        match self.claims.get(key) {
            Some(holder) => epoch < *holder,
            None => epoch.0 <= self.applied.0,
        }
    }
}

/// Why a publish or a subscription is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason, for the edge.
    pub reason: Reason,
    /// The same as text.
    pub text: &'static str,
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Self {
        let text = match reason {
            Reason::Unspecified => "",
            Reason::InUse => "another publisher holds this name",
            Reason::Superseded => "a later publish of this name is known",
            Reason::Limit => "this origin has reached its limit of streams",
            Reason::Invalid => "the request is invalid",
            Reason::Draining => "this origin is shutting down",
        };
        Self { reason, text }
    }
}

impl Hub {
    /// A hub without streams. A publication whose link is lost keeps its name for `grace`.
    #[must_use]
    pub fn new(limits: Limits, grace: Duration) -> Self {
        Self {
            links: Links::new(limits.links),
            limits,
            grace,
            streams: Mutex::default(),
            slowed: Mutex::default(),
            bytes: AtomicUsize::new(0),
            published: AtomicUsize::new(0),
            freed: Signal::default(),
            draining: AtomicBool::new(false),
            is_only_origin: AtomicBool::new(false),
            counters: Counters::default(),
        }
    }

    /// This origin is in the process of its only edge, and no other origin can take over its streams.
    pub fn set_only_origin(&self) {
        self.is_only_origin.store(true, Ordering::Relaxed);
    }

    /// The limits.
    #[must_use]
    pub const fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The links to edges.
    #[must_use]
    pub const fn links(&self) -> &Links {
        &self.links
    }

    /// The counters.
    #[must_use]
    pub const fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Number of streams that are published, or in their grace period.
    #[must_use]
    pub fn published(&self) -> usize {
        self.published.load(Ordering::Relaxed)
    }

    /// Number of streams that are published or subscribed.
    #[must_use]
    pub fn streams(&self) -> usize {
        self.streams.lock().by_key.len()
    }

    /// All streams that are published or subscribed, with their statistics.
    #[must_use]
    pub fn each_stream(&self) -> Vec<(StreamKey, StreamStats)> {
        // The map is not locked while the streams are.
        let streams: Vec<_> = self.streams.lock().by_key.values().cloned().collect();
        let stats = |stream: Arc<SharedStream>| (stream.key().clone(), stream.lock().stats());
        streams.into_iter().map(stats).collect()
    }

    /// The tracks that HLS and MP4 cannot carry, of the published streams that this origin carries.
    #[must_use]
    pub fn uncarried_tracks(&self) -> Vec<(StreamKey, flv::Track)> {
        // The map is not locked while the streams are.
        let streams: Vec<_> = self.streams.lock().by_key.values().cloned().collect();
        let mut found = Vec::new();
        for stream in streams {
            let locked = stream.lock();
            let tracks = locked.publisher().map_or(&[][..], |_| locked.tracks());
            let uncarried = tracks.iter().filter(|it| !segment::is_carried(it.codec));
            found.extend(uncarried.map(|track| (stream.key().clone(), *track)));
        }
        found.sort_by(|(one, _), (other, _)| one.cmp(other));
        found
    }

    /// Memory of all backlogs, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Begins or continues a publish that the replicated log has granted.
    ///
    /// # Errors
    /// The reason for the edge.
    pub fn publish(
        &self,
        by: OnLink,
        key: StreamKey,
        claimed: Claimed,
    ) -> Result<(Arc<SharedStream>, Grant), Refusal> {
        let mut streams = self.streams.lock();
        if self.draining.load(Ordering::Relaxed) {
            return Err(Reason::Draining.into());
        }
        if streams.is_over(&key, claimed.epoch) {
            return Err(Reason::Superseded.into());
        }
        if self.published() >= self.limits.streams && !streams.is_held(&key) {
            return Err(Reason::Limit.into());
        }
        let stream = self.stream(&mut streams, key);
        let answer = self.with(&stream, |stream| stream.publish(by, claimed));
        drop(streams);
        let grant = answer?;
        if let Some(loser) = grant.superseded {
            self.links.notify_ended(loser);
        }
        Ok((stream, grant))
    }

    /// Applies the log's state of a stream: publishes here that are older than the newest one end,
    /// and so does the newest if it has no holder. Call [`Self::expire`] from time to time, for
    /// publishes whose links do not end them.
    pub fn ledger_changed(&self, key: &StreamKey, state: &StreamState, now: Instant) {
        // Logs from before 0.3.0 may have claims of the name under other splits of its path. The
        // newest publish counts.
        let key = &key.clone().canonical();
        let mut streams = self.streams.lock();
        if streams
            .claims
            .get(key)
            .is_some_and(|newest| state.epoch < *newest)
        {
            return;
        }
        let held = state.holder.is_some();
        if held {
            streams.claims.insert(key.clone(), state.epoch);
        } else {
            streams.claims.remove(key);
        }
        let Some(stream) = streams.by_key.get(key).cloned() else {
            return;
        };
        let leaving = self.with(&stream, |stream| stream.decided(state.epoch, held, now));
        if let Some(Leaving { until, .. }) = leaving {
            streams.graces.insert((until, key.clone()));
        }
        self.drop_if_idle(&mut streams, &stream);
        drop(streams);
        if let Some(Leaving { by, .. }) = leaving {
            self.links.notify_ended(by);
        }
    }

    /// The log is applied up to this entry.
    pub fn ledger_reached(&self, index: LogIndex) {
        self.streams.lock().applied = index;
    }

    /// Replaces all claims after the log's state was replaced.
    pub fn ledger_restored<'a>(
        &self,
        index: LogIndex,
        claims: impl Iterator<Item = (&'a StreamKey, StreamState)>,
        now: Instant,
    ) {
        let mut claims: Vec<_> = claims.collect();
        // Logs from before 0.3.0 may have one stream under several keys: the newest claim
        // counts.
        claims.sort_by_key(|(_, state)| state.epoch);
        {
            let mut streams = self.streams.lock();
            streams.applied = index;
            // In one step with `applied`: a publish that arrives now must find its claim.
            let held = claims.iter().filter(|(_, state)| state.holder.is_some());
            let held = held.map(|(key, state)| ((*key).clone().canonical(), state.epoch));
            streams.claims = held.collect();
        }
        for (key, state) in claims {
            self.ledger_changed(key, &state, now);
        }
        // Publishes without a claim are over.
        let over: Vec<_> = {
            let streams = self.streams.lock();
            let all = streams.by_key.values();
            all.filter(|stream| !streams.claims.contains_key(stream.key()))
                .cloned()
                .collect()
        };
        for stream in over {
            let mut streams = self.streams.lock();
            let loser = self.with(&stream, |stream| stream.unknown(Epoch(index.0)));
            self.drop_if_idle(&mut streams, &stream);
            drop(streams);
            if let Some(loser) = loser {
                self.links.notify_ended(loser);
            }
        }
    }

    /// Ends a publication. Returns whether it held its name.
    pub fn unpublish(&self, stream: &Arc<SharedStream>, by: OnLink, how: PublishEnd) -> bool {
        let mut streams = self.streams.lock();
        let held = self.with(stream, |stream| stream.unpublish(by, how));
        self.drop_if_idle(&mut streams, stream);
        held
    }

    /// The link of a publication is lost. Returns when its grace period ends: call [`Self::expire`]
    /// then.
    pub fn link_lost(
        &self,
        stream: &Arc<SharedStream>,
        by: OnLink,
        now: Instant,
    ) -> Option<Instant> {
        let mut streams = self.streams.lock();
        let until = self.with(stream, |stream| stream.link_lost(by, now, self.grace))?;
        streams.graces.insert((until, stream.key().clone()));
        Some(until)
    }

    /// Frees the names whose grace period is over. Returns those whose publisher has not returned.
    pub fn expire(&self, now: Instant) -> Vec<StreamKey> {
        let (mut streams, mut abandoned) = (self.streams.lock(), Vec::new());
        while let Some((until, _)) = streams.graces.first()
            && *until <= now
            && let Some((_, key)) = streams.graces.pop_first()
        {
            if let Some(stream) = streams.by_key.get(&key).cloned() {
                if self.with(&stream, |stream| stream.handle_timeout(now)) {
                    abandoned.push(key);
                }
                self.drop_if_idle(&mut streams, &stream);
            }
        }
        abandoned
    }

    /// Adds frames of a publication to the backlog.
    ///
    /// # Errors
    /// The publication does not hold its name, or holds it no longer.
    pub fn append(
        &self,
        stream: &SharedStream,
        by: OnLink,
        frames: impl IntoIterator<Item = Arrival>,
        ingest_micros: u64,
    ) -> Result<Taken, NotHolder> {
        let shed = self.bytes() > self.limits.backlog_total;
        stream.lock().prefetch();
        self.with(stream, |stream| {
            if shed && stream.bytes() > self.limits.backlog_total / self.published().max(1) {
                stream.shed();
                self.counters.backlogs_shed.add(1);
            }
            let taken = stream.append(by, frames, ingest_micros)?;
            if taken.has_boundary {
                self.review_demand(stream);
            }
            Ok(taken)
        })
    }

    /// Tells the publisher's edge what has changed. The stream stays locked meanwhile, so that changes arrive in order.
    fn review_demand(&self, stream: &mut Stream) {
        let has_many = self.published() > self.limits.many_streams;
        if let Some((by, demand)) = stream.review_demand(has_many) {
            let is_only_origin = self.is_only_origin.load(Ordering::Relaxed);
            self.links.notify_demand(by, demand, is_only_origin);
        }
    }

    /// Marks a frame as traced, see [`Stream::trace`].
    pub fn trace(
        &self,
        stream: &SharedStream,
        by: OnLink,
        seq: u64,
        passing: Passing,
    ) -> Option<Epoch> {
        stream.lock().trace(by, seq, passing)
    }

    /// Whether a publication still holds its name.
    #[must_use]
    pub fn is_held_by(&self, stream: &SharedStream, by: OnLink) -> bool {
        stream.lock().is_held_by(by)
    }

    /// Whether a publication holds a stream, or is in its grace period.
    #[must_use]
    pub fn is_held(&self, stream: &SharedStream) -> bool {
        stream.lock().is_held()
    }

    /// The publication that holds a stream here, and its epoch.
    #[must_use]
    pub fn publication(&self, key: &StreamKey) -> Option<(OnLink, Epoch)> {
        let stream = self.streams.lock().by_key.get(key).cloned()?;
        stream.lock().publication()
    }

    /// See [`Stream::next_frame`].
    #[must_use]
    pub fn next_frame(&self, key: &StreamKey, epoch: Epoch) -> Option<u64> {
        let stream = self.streams.lock().by_key.get(key).cloned()?;
        stream.lock().next_frame(epoch)
    }

    /// See [`Stream::awaits`].
    #[must_use]
    pub fn awaits(&self, key: &StreamKey, next: model::Position) -> bool {
        let stream = self.streams.lock().by_key.get(key).cloned();
        stream.is_some_and(|stream| stream.lock().awaits(next))
    }

    /// Whether the replicated log has ended a publish.
    #[must_use]
    pub fn is_over(&self, key: &StreamKey, epoch: Epoch) -> bool {
        self.streams.lock().is_over(key, epoch)
    }

    /// Whether this origin has applied the entry that granted a publish.
    #[must_use]
    pub fn has_applied(&self, key: &StreamKey, epoch: Epoch) -> bool {
        let streams = self.streams.lock();
        streams.claims.get(key) == Some(&epoch) || streams.is_over(key, epoch)
    }

    /// A segment of a stream could not be stored: asks its edge to continue the publish at another origin.
    pub fn hand_over(&self, key: &StreamKey) {
        if let Some((by, _)) = self.publication(key) {
            self.links.notify_segment_refused(by);
        }
    }

    /// Subscribes an output to a stream, which need not be published.
    ///
    /// # Errors
    /// The stream is not published, and viewers already wait for `limits.streams` other names.
    pub fn subscribe(
        &self,
        by: SubscriberId,
        key: StreamKey,
        request: &SubscribeRequest,
        output: Arc<dyn Output>,
    ) -> Result<Arc<SharedStream>, Refusal> {
        let mut streams = self.streams.lock();
        let awaited = streams.by_key.len().saturating_sub(self.published());
        let is_known = streams.by_key.contains_key(&key) || streams.claims.contains_key(&key);
        if !is_known && awaited >= self.limits.streams {
            return Err(Reason::Limit.into());
        }
        let stream = self.stream(&mut streams, key);
        // Before the subscription, which may call `ready` at once.
        output.attached(by.id, Arc::clone(&stream));
        self.with(&stream, |stream| {
            stream.subscribe(by, request, output);
            self.review_demand(stream);
        });
        Ok(stream)
    }

    /// A subscription that began with the past has read it, see [`Stream::release_past`].
    pub fn release_past(&self, stream: &SharedStream, by: SubscriberId) {
        self.with(stream, |stream| stream.release_past(by));
    }

    /// Whether a stream is published, by the replicated log.
    #[must_use]
    pub fn is_claimed(&self, key: &StreamKey) -> bool {
        self.streams.lock().claims.contains_key(key)
    }

    /// Whether a stream has a publisher, here or by the replicated log.
    #[must_use]
    pub fn has_publisher(&self, key: &StreamKey) -> bool {
        let streams = self.streams.lock();
        streams.claims.contains_key(key) || streams.is_held(key)
    }

    /// Ends a subscription.
    pub fn unsubscribe(&self, stream: &Arc<SharedStream>, by: SubscriberId) {
        let mut streams = self.streams.lock();
        let output = self.with(stream, |stream| stream.unsubscribe(by));
        self.drop_if_idle(&mut streams, stream);
        drop(streams);
        if let Some(output) = output {
            output.detached(by.id);
        }
    }

    /// Returns credit to a subscription.
    pub fn add_credit(&self, stream: &SharedStream, by: SubscriberId, bytes: u64) {
        self.with(stream, |stream| stream.add_credit(by, bytes));
    }

    /// Notes that the subscription's edge has received all frames earlier than `before`.
    pub fn confirm(&self, stream: &SharedStream, by: SubscriberId, before: Position) {
        self.with(stream, |stream| {
            stream.confirm(by, before);
            self.review_demand(stream);
        });
    }

    /// Reads for a subscription, see [`Stream::read`].
    pub fn read(
        &self,
        stream: &SharedStream,
        by: SubscriberId,
        quantum: usize,
        sink: &mut impl Sink,
    ) -> Turn {
        self.with(stream, |stream| stream.read(by, quantum, sink))
    }

    /// Stops granting publishes, and notifies all links.
    pub fn drain(&self) {
        {
            // With the map locked, so that no grant follows the notification.
            let _streams = self.streams.lock();
            self.draining.store(true, Ordering::Relaxed);
        }
        self.links.notify_draining();
    }

    /// Whether [`Self::drain`] was called.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Resolves when nothing is published. Only one task may call it.
    pub async fn until_unpublished(&self) {
        while self.published() > 0 {
            self.freed.notified().await;
        }
    }

    fn stream(&self, streams: &mut Streams, key: StreamKey) -> Arc<SharedStream> {
        if let Some(stream) = streams.by_key.get(&key) {
            return Arc::clone(stream);
        }
        let stream = SharedStream::new(key.clone(), Stream::new(self.limits.backlog));
        let stream = Arc::new(stream);
        streams.by_key.insert(key, Arc::clone(&stream));
        stream
    }

    fn drop_if_idle(&self, streams: &mut Streams, stream: &Arc<SharedStream>) {
        let current = streams
            .by_key
            .get(stream.key())
            .is_some_and(|now| Arc::ptr_eq(now, stream));
        if current && stream.lock().is_idle() {
            streams.by_key.remove(stream.key());
        }
    }

    /// Changes a stream and updates the sums over all streams.
    fn with<R>(&self, stream: &SharedStream, change: impl FnOnce(&mut Stream) -> R) -> R {
        let mut stream = stream.lock();
        let (bytes, held) = (stream.bytes(), stream.is_held());
        let answer = change(&mut stream);
        match stream.bytes() {
            now if now > bytes => self.bytes.fetch_add(now - bytes, Ordering::Relaxed),
            now => self.bytes.fetch_sub(bytes - now, Ordering::Relaxed),
        };
        match (held, stream.is_held()) {
            (false, true) => {
                self.published.fetch_add(1, Ordering::Relaxed);
            }
            (true, false) => {
                self.published.fetch_sub(1, Ordering::Relaxed);
                self.freed.notify();
            }
            (false, false) | (true, true) => {}
        }
        answer
    }
}
