//! A stream as this edge receives it: subscribed once, for any number of outputs.

// Links push from their own threads, once per batch.
#![allow(
    clippy::disallowed_types,
    reason = "links and the placement task share a stream"
)]

mod local;
mod parameter_sets;
mod revival;

use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use media::{Backlog, Pushed, Rebase};
use model::{Class, Epoch, Frame, Kind, Position, Sequenced, StreamKey, prefetch};
use parking_lot::{Mutex, MutexGuard};
use segment::Ending;

use self::parameter_sets::ParameterSets;
use crate::limits::{PAST_BYTES, PAST_MS};
use crate::telemetry::Traces;

/// A subscribed stream, unique in the life of the edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionId(pub u64);

/// An output, numbered by the shell. One output may be attached to many streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OutputId(pub u64);

/// How far back a stream is received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reach {
    /// From the newest key frame on. Times go on from publish to publish, and a changed configuration is repeated in a
    /// key frame.
    #[default]
    Live,
    /// From up to [`PAST_MS`] before. Frames stay as they were published.
    Past,
}

/// Receives subscribed streams.
pub trait Output<T: Traces>: Send + Sync {
    /// Takes the next event of a stream. It is called with the stream locked, so it must queue the
    /// event and return, and not call the stream.
    fn handle(&self, stream: SubscriptionId, event: Event<T>);

    /// The publisher of this epoch has ended the stream on purpose. It is called in the same way.
    fn handle_orderly_end(&self, _epoch: Epoch) {}
}

/// What an output learns of a stream.
pub enum Event<T: Traces> {
    /// The output is attached. Readers may join in the backlog; all later frames come as
    /// [`Event::Media`].
    Attached {
        /// The stream.
        key: StreamKey,
        /// Shares the memory of the stream's own backlog.
        backlog: Box<Backlog>,
        /// Span context of the publish.
        publish: Option<T::Span>,
    },
    /// Frames arrived.
    Media {
        /// In order. Outputs share the list and the memory of the payloads.
        items: Arc<[Item]>,
        /// The frames among them that are traced.
        traced: Vec<(Position, T::Frame)>,
        /// When the publisher's edge received the oldest of them: microseconds since 1970, or 0.
        ingest_micros: u64,
        /// When they arrived here.
        arrived: Instant,
        /// To be dropped when the frames are taken: the origin then sends more.
        credit: Arc<dyn Send + Sync>,
    },
    /// A publisher began. Viewers are told.
    Published,
    /// The origin has sent all frames before this one, or does it now. Only for [`Reach::Past`].
    Behind {
        /// The first frame that the origin did not have.
        next: Position,
    },
    /// The publisher left, and no other followed in time. Viewers are told, and new ones do not join
    /// in the backlog.
    Unpublished,
    /// The publisher left, and another may follow. Viewers read on to the end of the backlog, and new
    /// ones wait.
    Concluded,
    /// A publish has arrived whose span, or that of the publish before, is sampled.
    Traced {
        /// Span context of the publish.
        publish: Option<T::Span>,
        /// Counts the viewers that learn of it.
        notice: Option<T::Notice>,
    },
}

impl<T: Traces> Event<T> {
    /// Whether the stream has a publisher after this event; `None` if the event does not tell.
    #[must_use]
    pub const fn has_publisher(&self) -> Option<bool> {
        match self {
            Self::Published | Self::Media { .. } => Some(true),
            Self::Concluded | Self::Unpublished => Some(false),
            Self::Attached { .. } | Self::Behind { .. } | Self::Traced { .. } => None,
        }
    }
}

/// One item that arrived on a subscription.
#[derive(Clone, Debug)]
pub enum Item {
    /// A configuration in force before the frame at this position.
    InForce(Position, Frame),
    /// The next frame.
    Frame(Sequenced),
}

impl Item {
    /// Adds it to the backlog of an [`Output`].
    pub fn add_to(&self, backlog: &mut Backlog) {
        match self {
            Self::InForce(at, frame) => backlog.prime_at(*at, frame.clone()),
            // The stream has dropped duplicates.
            Self::Frame(frame) => drop(backlog.push(frame.at, frame.frame.clone())),
        }
    }

    /// The item's position, if the item is a segment boundary. The edge confirms each boundary to the origin, which may then drop earlier frames.
    #[must_use]
    pub fn boundary(&self) -> Option<Position> {
        match self {
            Self::Frame(item) => media::is_boundary(&item.frame).then_some(item.at),
            Self::InForce(..) => None,
        }
    }

    /// Whether it is a picture, or a configuration for pictures.
    #[must_use]
    pub const fn is_video(&self) -> bool {
        let (Self::InForce(_, frame) | Self::Frame(Sequenced { frame, .. })) = self;
        matches!(frame.kind, Kind::Video)
    }
}

/// What is known of a stream's publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// There is none.
    Absent,
    /// It publishes, and the subscription delivers its frames.
    Live(Epoch),
    /// The publisher left, or the subscription was lost or moves. Viewers wait for the publish to
    /// continue, or for the next one.
    Interrupted(Epoch),
}

/// A subscribed stream. See the [module](self).
pub struct Stream<T: Traces> {
    id: SubscriptionId,
    key: StreamKey,
    state: Mutex<State<T>>,
    /// The credit in events of local deliveries. Its reference count tells how many of them wait for outputs.
    local_credit: Arc<dyn Send + Sync>,
}

struct State<T: Traces> {
    reach: Reach,
    backlog: Backlog,
    rebase: Rebase,
    /// When the last frame arrived, unless viewers were told of the end since.
    last_frame: Option<Instant>,
    parameter_sets: ParameterSets,
    outputs: Vec<(OutputId, Arc<dyn Output<T>>)>,
    source: Source,
    /// Span context of the newest publish.
    publish: Option<T::Span>,
    /// The newest epoch in the log. Publishes with a smaller one are stale.
    floor: Epoch,
    /// An earlier epoch that the holder of a later one completes, and that later one.
    completion: Option<(Epoch, Epoch)>,
    /// The last frame before viewers were told of the end. An origin that does not know of the end may
    /// still have the publish, and would send its frames again.
    ended: Option<Position>,
    /// The configurations in force after `ended`, until a later frame arrives.
    ended_configs: Vec<Frame>,
    ending: Ending,
    /// The first frame that the origin did not have when it began to send this publish.
    behind: Option<Position>,
    /// Gets what links deliver to this stream. It is locked after this one.
    follower: Option<Arc<Stream<T>>>,
}

impl<T: Traces> Stream<T> {
    /// A stream without subscription, publisher and outputs.
    #[must_use]
    pub fn new(id: SubscriptionId, key: StreamKey) -> Self {
        Self::with_reach(id, key, Reach::Live)
    }

    /// As [`Self::new`], with or without the past.
    #[must_use]
    pub fn with_reach(id: SubscriptionId, key: StreamKey, reach: Reach) -> Self {
        let limits = match reach {
            // Only what a further output can join at. Outputs keep the past for slow readers.
            Reach::Live => media::Limits {
                time_ms: 0,
                ..media::Limits::DEFAULT
            },
            Reach::Past => media::Limits {
                time_ms: PAST_MS.into(),
                bytes: PAST_BYTES,
                ..media::Limits::DEFAULT
            },
        };
        Self {
            id,
            key,
            state: Mutex::new(State {
                reach,
                backlog: Backlog::new(limits),
                rebase: Rebase::default(),
                last_frame: None,
                parameter_sets: ParameterSets::default(),
                outputs: Vec::new(),
                source: Source::Absent,
                publish: None,
                floor: Epoch::default(),
                completion: None,
                ended: None,
                ended_configs: Vec::new(),
                ending: Ending::new(),
                behind: None,
                follower: None,
            }),
            local_credit: Arc::new(()),
        }
    }

    /// Its number.
    #[must_use]
    pub const fn id(&self) -> SubscriptionId {
        self.id
    }

    /// Its name.
    #[must_use]
    pub const fn key(&self) -> &StreamKey {
        &self.key
    }

    /// How far back it is received.
    #[must_use]
    pub fn reach(&self) -> Reach {
        self.lock().reach
    }

    /// The last frame that a new subscription need not send; `None` if it joins.
    #[must_use]
    pub fn resume(&self) -> Option<Position> {
        let state = self.lock();
        match state.source {
            Source::Absent => None,
            Source::Live(_) | Source::Interrupted(_) => state.backlog.head(),
        }
    }

    /// See [`Ending::payload`]. It stays when the publish is over.
    #[must_use]
    pub fn last_cut(&self) -> Bytes {
        self.lock().ending.payload()
    }

    /// The state of the publisher.
    #[must_use]
    pub fn source(&self) -> Source {
        self.lock().source
    }

    /// Span context of the newest publish.
    #[must_use]
    pub fn publish(&self) -> Option<T::Span> {
        self.lock().publish
    }

    /// The epoch of the newest frame that arrived, even if its publish is over.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.lock().backlog.epoch()
    }

    /// Attaches an output, and sends it the backlog. An output that is attached already is sent the
    /// backlog again. A new one is notified of a live publish, which may have begun while its viewers waited.
    pub fn attach(&self, id: OutputId, output: Arc<dyn Output<T>>) {
        let mut state = self.lock();
        let is_new = !state.outputs.iter().any(|(other, _)| *other == id);
        if is_new && matches!(state.source, Source::Live(_)) {
            output.handle(self.id, Event::Published);
        }
        let event = Event::Attached {
            key: self.key.clone(),
            backlog: Box::new(state.backlog.share()),
            publish: state.publish,
        };
        output.handle(self.id, event);
        if is_new {
            state.outputs.push((id, output));
        }
    }

    /// Detaches an output. Returns whether none is left.
    pub fn detach(&self, id: OutputId) -> bool {
        let mut state = self.lock();
        state.outputs.retain(|(other, _)| *other != id);
        state.outputs.is_empty()
    }

    /// Whether this output is attached.
    pub(crate) fn has_output(&self, id: OutputId) -> bool {
        self.lock().outputs.iter().any(|(other, _)| *other == id)
    }

    /// Whether an output is attached.
    #[must_use]
    pub fn has_outputs(&self) -> bool {
        !self.lock().outputs.is_empty()
    }

    // ----- from the link that carries the subscription

    /// See [`Backlog::share_payloads`].
    pub fn share_payloads(&self, is_shared: bool) {
        self.lock().backlog.share_payloads(is_shared);
    }

    /// Takes the items that arrived, and passes on new ones. Frames that another link has delivered
    /// and frames of stale publishes are dropped. `credit` is released when the last output has taken
    /// the frames.
    pub fn push(
        &self,
        items: impl IntoIterator<Item = Item>,
        traced: Vec<(Position, T::Frame)>,
        ingest_micros: u64,
        credit: &Arc<dyn Send + Sync>,
        now: Instant,
    ) {
        let mut state = self.lock();
        let taken = state.take_all(items.into_iter(), now);
        self.pass_on(&state, taken, traced, (ingest_micros, now), credit);
    }

    fn pass_on(
        &self,
        state: &State<T>,
        taken: Vec<Item>,
        mut traced: Vec<(Position, T::Frame)>,
        (ingest_micros, now): (u64, Instant),
        credit: &Arc<dyn Send + Sync>,
    ) {
        if taken.is_empty() {
            return;
        }
        traced.retain(|(at, _)| {
            let mut frames = taken.iter();
            frames.any(|item| matches!(item, Item::Frame(frame) if frame.at == *at))
        });
        if let Some(follower) = &state.follower {
            follower.push(taken.clone(), traced.clone(), ingest_micros, credit, now);
        }
        let items: Arc<[Item]> = taken.into();
        for (_, output) in &state.outputs {
            let event = Event::Media {
                items: items.clone(),
                traced: traced.clone(),
                ingest_micros,
                arrived: now,
                credit: credit.clone(),
            };
            output.handle(self.id, event);
        }
    }

    /// The publisher that holds the epoch `granted` completes its earlier `epoch`, which is therefore
    /// not stale. Call this before [`Self::handle_published`].
    pub fn handle_completion(&self, epoch: Epoch, granted: Epoch) {
        let mut state = self.lock();
        state.completion = Some((epoch, granted));
        if let Some(follower) = &state.follower {
            follower.handle_completion(epoch, granted);
        }
    }

    /// The origin publishes the stream under `epoch`. Viewers that have waited since the publish
    /// before see one continuous stream. `notice` is passed to every output if the publish is traced.
    pub fn handle_published(
        &self,
        epoch: Epoch,
        publish: Option<T::Span>,
        notice: Option<T::Notice>,
    ) {
        let mut state = self.lock();
        if let Some(follower) = &state.follower {
            follower.handle_published(epoch, publish, notice.clone());
        }
        if state.is_stale(epoch) {
            return;
        }
        match std::mem::replace(&mut state.source, Source::Live(epoch)) {
            // The older publish is over, even if no origin has said so.
            Source::Live(known) | Source::Interrupted(known) if known < epoch => {
                self.conclude(&mut state);
            }
            Source::Live(_) | Source::Interrupted(_) => {}
            Source::Absent => self.tell(&state, || Event::Published),
        }
        let before = std::mem::replace(&mut state.publish, publish);
        if before.or(publish).is_some_and(T::is_sampled) {
            self.tell(&state, || Event::Traced {
                publish,
                notice: notice.clone(),
            });
        }
    }

    /// The origin has all frames of the publish before `next`.
    pub fn handle_behind(&self, next: Position) {
        let mut state = self.lock();
        if state.reach == Reach::Past {
            state.behind = Some(next);
            self.tell(&state, || Event::Behind { next });
        }
    }

    // ----- from the placement

    /// From now on passes on what links deliver, so that `follower` needs no subscription of its own. Returns false, and does
    /// nothing, unless both are live in one publish, the past has arrived, and the follower would miss no frame.
    pub(crate) fn lead(&self, follower: &Arc<Self>, now: Instant) -> bool {
        let mut state = self.lock();
        let (Some(head), Some(behind), Some(last)) =
            (state.backlog.head(), state.behind, follower.resume())
        else {
            return false;
        };
        let sources = [state.source, follower.source()];
        let is_one = sources == [Source::Live(head.epoch); 2]
            && [behind.epoch, last.epoch] == [head.epoch; 2];
        if !is_one || head.seq + 1 < behind.seq {
            return false;
        }
        let Some(missing) = state.backlog.after(last) else {
            return false;
        };
        let missing: Vec<_> = missing.cloned().map(Item::Frame).collect();
        follower.share_payloads(true);
        if !missing.is_empty() {
            follower.push(missing, Vec::new(), 0, &(Arc::new(()) as _), now);
        }
        state.follower = Some(follower.clone());
        true
    }

    /// Undoes [`Self::lead`].
    pub(crate) fn stop_leading(&self) {
        self.lock().follower = None;
    }

    /// The publisher of `epoch` left. Another may follow, so viewers are not told yet. Returns whether
    /// this is news: an epoch that another has followed is over anyway.
    pub(crate) fn end(&self, epoch: Epoch) -> bool {
        let mut state = self.lock();
        let (Source::Live(known) | Source::Interrupted(known)) = state.source else {
            return false;
        };
        if known != epoch {
            return false;
        }
        state.source = Source::Interrupted(epoch);
        self.conclude(&mut state);
        true
    }

    /// See [`Output::handle_orderly_end`].
    pub(crate) fn note_orderly_end(&self, epoch: Epoch) {
        for (_, output) in &self.lock().outputs {
            output.handle_orderly_end(epoch);
        }
    }

    /// No publisher has followed in time: viewers are told that the stream is over. Returns whether
    /// they were; a stream that is live again continues.
    pub(crate) fn give_up(&self) -> bool {
        let mut state = self.lock();
        let is_interrupted = matches!(state.source, Source::Interrupted(_));
        if is_interrupted {
            state.source = Source::Absent;
            state.last_frame = None;
            if let Some(head) = state.backlog.head() {
                state.ended = Some(head);
                state.ended_configs = state.backlog.in_force().to_vec();
            }
            state.backlog.end();
            self.tell(&state, || Event::Unpublished);
        }
        is_interrupted
    }

    /// The subscription was lost, or the publisher of `epoch` moves to another origin. Returns whether
    /// the stream was live.
    pub(crate) fn interrupt(&self, epoch: Option<Epoch>) -> bool {
        let mut state = self.lock();
        match state.source {
            Source::Live(known) if epoch.is_none_or(|epoch| epoch == known) => {
                state.source = Source::Interrupted(known);
                true
            }
            Source::Live(_) | Source::Interrupted(_) | Source::Absent => false,
        }
    }

    /// The log knows a publish of this epoch. A live one with a smaller epoch continues until its end
    /// arrives; frames of other older ones are dropped.
    pub(crate) fn raise_floor(&self, epoch: Epoch) {
        let mut state = self.lock();
        state.floor = state.floor.max(epoch);
    }

    fn conclude(&self, state: &mut State<T>) {
        state.backlog.conclude();
        self.tell(state, || Event::Concluded);
    }

    fn tell(&self, state: &State<T>, event: impl Fn() -> Event<T>) {
        for (_, output) in &state.outputs {
            output.handle(self.id, event());
        }
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock()
    }
}

impl<T: Traces> State<T> {
    /// Puts items into the backlog, and returns the new ones.
    fn take_all(&mut self, items: impl Iterator<Item = Item>, now: Instant) -> Vec<Item> {
        self.backlog.prefetch();
        prefetch::value(&self.outputs[..]);
        let mut taken = Vec::with_capacity(items.size_hint().0);
        for item in items {
            // A duplicate must not reach the clock or the parameter sets, which have seen later frames.
            if matches!(&item, Item::Frame(frame) if self.has_had(frame.at)) {
                continue;
            }
            if self.ended.is_some() {
                for config in self.configs_before(&item) {
                    taken.extend(self.take(config, now));
                }
            }
            if let Some(new) = self.take(item, now) {
                taken.push(new);
            }
        }
        taken
    }

    /// The configurations for a frame that continues a publish which was given up. The origin sends configurations only for
    /// the frame at which a subscription joins, and that frame is dropped if viewers have had it.
    fn configs_before(&mut self, item: &Item) -> Vec<Item> {
        match (item, self.ended) {
            (&Item::Frame(Sequenced { at, .. }), Some(ended)) if at > ended => {
                let follows = (at.epoch, at.seq) == (ended.epoch, ended.seq + 1);
                let configs = std::mem::take(&mut self.ended_configs).into_iter();
                let configs = configs.filter(|_| follows);
                configs.map(|config| Item::InForce(at, config)).collect()
            }
            (Item::Frame(_) | Item::InForce(..), _) => Vec::new(),
        }
    }

    /// Puts an item into the backlog; `None` if it is stale.
    fn take(&mut self, item: Item, now: Instant) -> Option<Item> {
        match item {
            Item::InForce(at, mut frame) => {
                if !self.admits(at.epoch) {
                    return None;
                }
                self.complete(&mut frame);
                self.backlog.prime_at(at, frame.clone());
                Some(Item::InForce(at, frame))
            }
            Item::Frame(Sequenced { at, mut frame }) => {
                if !self.admits(at.epoch) {
                    return None;
                }
                if at.epoch > self.backlog.epoch()
                    && let Some(last) = self.last_frame.take()
                {
                    let silence = now.saturating_duration_since(last).as_millis();
                    self.rebase
                        .pause(u64::try_from(silence).unwrap_or(u64::MAX));
                }
                let published = frame.time;
                if self.reach == Reach::Live {
                    frame.time = match frame.class == Class::Config {
                        true => self.rebase.map_config(at.epoch, frame.time),
                        false => self.rebase.map(at.epoch, frame.time),
                    };
                }
                self.complete(&mut frame);
                match self.backlog.push(at, frame) {
                    Ok(Pushed::Appended | Pushed::Restarted) => {
                        self.last_frame = Some(now);
                        // Outputs share the backlog's memory, not the transport's buffer.
                        let newest = self.backlog.newest()?.clone();
                        self.ending.note(at.epoch, &newest.frame, published);
                        Some(Item::Frame(newest))
                    }
                    Ok(Pushed::Duplicate) | Err(_) => None,
                }
            }
        }
    }

    fn has_had(&self, at: Position) -> bool {
        let is_not_before = |last: Position| (at.epoch.0, at.seq) <= (last.epoch.0, last.seq);
        self.backlog.head().is_some_and(is_not_before) || self.ended.is_some_and(is_not_before)
    }

    fn complete(&mut self, frame: &mut Frame) {
        if self.reach == Reach::Live {
            self.parameter_sets.complete(frame);
        }
    }

    fn admits(&self, epoch: Epoch) -> bool {
        let is_valid = epoch >= self.floor || self.source == Source::Live(epoch);
        is_valid && epoch >= self.backlog.epoch()
    }

    /// Whether viewers must not begin or resume this publish.
    fn is_stale(&self, epoch: Epoch) -> bool {
        match self.completion {
            // Another publisher may have had the name between the two epochs.
            Some((earlier, granted)) if earlier == epoch => {
                let is_overtaken = match self.source {
                    Source::Live(known) | Source::Interrupted(known) => known > epoch,
                    Source::Absent => self.backlog.epoch() > epoch,
                };
                is_overtaken || granted < self.floor
            }
            Some(_) | None => epoch < self.floor,
        }
    }
}

impl<T: Traces> fmt::Debug for Stream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.key)
    }
}

impl<T: Traces> fmt::Debug for Event<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Attached { .. } => "Attached",
            Self::Media { .. } => "Media",
            Self::Published => "Published",
            Self::Behind { .. } => "Behind",
            Self::Unpublished => "Unpublished",
            Self::Concluded => "Concluded",
            Self::Traced { .. } => "Traced",
        })
    }
}

#[cfg(test)]
mod tests;
