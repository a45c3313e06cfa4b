//! Reports the publishes that this origin carries to the rows of their broadcasts. [`settings::broadcast`] decides.
//!
//! Recording does not wait for these rows. Until the Raft log has an observation, labels and stops are taken from a preview.
//!
//! The row is written after the claim and not in the claim's entry, because a publish must not wait for it and most streams need no
//! row.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use model::{Epoch, Position, StreamKey};
use node::clock::{Steps, date_ms, now_ms};
use parking_lot::Mutex;
use recording::Segment;
use recording::broadcast::{Broadcast, Clock, Label, Observation, Presence, heartbeat_ms};
use settings::broadcast::{self, Setup};
use settings::{Draft, past};
use tokio::sync::{Notify, watch};
use tracing::debug;

use crate::catalog::WRITES;
use crate::{Folder, Repair};
use hub::Hub;
use hub::stream::{OnLink, PublishEnd};
use origin_raft::{Leadership, RaftHandle};

/// How often running publishes are compared with the Raft log's claims, and failed writes are repeated.
const REVIEW_EVERY: Duration = Duration::from_secs(1);

/// A review walks all streams, so the changes within this time share one.
const REVIEW_PAUSE: Duration = Duration::from_millis(50);

/// How long a publish is remembered after its end. Its edge may still report that the end was orderly.
const ENDED_KEPT_MS: u64 = 15_000;

/// A script starts a recording in `onPublish`, and expects the publish from its beginning.
const YOUNG_MS: u64 = 5_000;

/// Answers of edges that a waiting task may be behind.
const COUNTS_KEPT: usize = 64;

/// How often the leader removes old rows.
const PRUNE_EVERY: Duration = Duration::from_secs(3_600);

/// The publishes that this origin carries, or has carried a moment ago.
pub struct Broadcasts {
    raft: RaftHandle,
    hub: Arc<Hub>,
    /// Knows the name of the Raft log.
    folder: Folder,
    gap_ms: u64,
    /// The ID of this process's [`Clock`], and its fixed instant.
    clock: (u64, Instant),
    /// Locked before the hub.
    carried: Mutex<BTreeMap<StreamKey, Carried>>,
    changed: Notify,
    /// The answers of all publishers' edges about their next frames.
    counts: tokio::sync::broadcast::Sender<(StreamKey, Position)>,
}

struct Carried {
    /// In the order of their epochs.
    publishes: Vec<Publish>,
    /// When the observations are stored next.
    due: Instant,
}

struct Publish {
    by: OnLink,
    seen: Observation,
    /// The Raft log has the end of the publish.
    is_settled: bool,
    /// `seen.next` is the first frame of a broadcast that begins within the publish, or the first open frame, and the Raft log does
    /// not have that frame's number yet.
    is_at_border: bool,
    /// `None` if the publisher's edge cannot be asked for the first open frame. Otherwise the opening that the edge was last asked
    /// about, and when to ask again.
    asked: Option<(Epoch, Instant)>,
}

impl Publish {
    fn end(&mut self, presence: Presence) {
        (self.seen.presence, self.is_settled) = (presence, false);
    }

    fn is_running(&self) -> bool {
        self.seen.presence == Presence::OnAir
    }

    /// Returns false if this origin does not carry the publish now.
    fn refresh(&mut self, all: &Broadcasts, key: &StreamKey) -> bool {
        let (hub, seen) = (&all.hub, &mut self.seen);
        let is_here = hub.publication(key) == Some((self.by, seen.epoch));
        seen.redate(all.clock());
        if is_here {
            seen.at_ms = now_ms();
        }
        let tables = all.raft.tables();
        let (newest, opening) = (
            broadcast::newest(&tables, key),
            past::destinations_floor(&tables, key).opening,
        );
        let awaits_first_frame = past::awaits_first_frame(&tables, key, seen);
        let is_at_border = awaits_first_frame || newest.is_some_and(|row| row.awaits_successor());
        let is_counted = seen.opening == opening;
        if !(is_at_border && self.is_at_border && is_counted)
            && let Some(next) = hub.next_frame(key, seen.epoch)
        {
            seen.next = next;
            // This origin may have been frozen, and the edge also sends frames late. Closed frames must not count as open.
            match &mut self.asked {
                Some(asked) if awaits_first_frame && !is_counted => {
                    if asked.0 != opening || asked.1 <= Instant::now() {
                        *asked = (opening, Instant::now() + REVIEW_EVERY);
                        hub.links().ask_count(self.by, opening);
                    }
                }
                Some(_) | None => seen.opening = opening,
            }
        }
        self.is_at_border = is_at_border;
        is_here
    }
}

impl Broadcasts {
    pub(crate) fn new(raft: RaftHandle, hub: Arc<Hub>, folder: Folder, gap_ms: u64) -> Self {
        Self {
            raft,
            hub,
            folder,
            gap_ms,
            clock: (node::random::nonzero(), Instant::now()),
            carried: Mutex::default(),
            changed: Notify::new(),
            counts: tokio::sync::broadcast::Sender::new(COUNTS_KEPT),
        }
    }

    /// The name of the Raft log, and the gap.
    pub fn setup(&self) -> Setup {
        Setup {
            log: self.folder.log(),
            gap_ms: self.gap_ms,
        }
    }

    fn clock(&self) -> Clock {
        let (id, zero_ms) = (self.clock.0, date_ms(self.clock.1));
        Clock { id, zero_ms }
    }

    /// See [`settings::stage::has_missed_end`].
    pub fn has_missed_end(&self, key: &StreamKey, earlier: Epoch, epoch: Epoch) -> bool {
        settings::stage::has_missed_end(&self.raft.tables(), key, earlier, epoch)
    }

    /// This origin carries a publish from now on.
    pub(crate) fn note_publish(&self, key: &StreamKey, by: OnLink, seen: Observation) {
        if key.is_rendition() {
            return;
        }
        let (now, mut carried) = (now_ms(), self.carried.lock());
        let carried = carried.entry(key.clone()).or_insert_with(|| Carried {
            publishes: Vec::new(),
            due: Instant::now(),
        });
        let all = &mut carried.publishes;
        // The same publish returns after its link was lost.
        let known = all.extract_if(.., |it| it.seen.epoch == seen.epoch).last();
        let running = all.iter_mut().filter(|it| it.is_running());
        running.for_each(|it| it.end(Presence::Lost));
        let mut seen = known.map_or(
            Observation {
                since_ms: now,
                ..seen
            },
            |it| it.seen,
        );
        seen.redate(self.clock());
        (seen.presence, seen.at_ms) = (Presence::OnAir, now);
        all.push(Publish {
            by,
            seen,
            is_settled: false,
            is_at_border: false,
            asked: None,
        });
        all.sort_by_key(|it| it.seen.epoch);
        carried.due = Instant::now();
        self.changed.notify_one();
    }

    /// An edge ends a publication. Call this while the hub still has the publication.
    pub fn note_end(&self, key: &StreamKey, by: OnLink, how: PublishEnd) {
        self.change(key, |all| {
            let Some(index) = all.iter().position(|it| it.by == by) else {
                return;
            };
            all[index].refresh(self, key);
            match how {
                PublishEnd::Unpublished => all[index].end(Presence::Left),
                PublishEnd::Lost | PublishEnd::Superseded => all[index].end(Presence::Lost),
                PublishEnd::Moved => drop(all.remove(index)),
            }
        });
    }

    /// The edge of a publication answers when it is asked for the position of its next frame.
    pub fn note_counting(&self, key: &StreamKey, by: OnLink) {
        self.change(key, |all| {
            for publish in all.iter_mut().filter(|publish| publish.by == by) {
                publish.asked = Some((Epoch(0), Instant::now()));
            }
        });
    }

    /// A publisher's edge has named its next frame, after an opening of the stream.
    pub fn note_count(&self, key: &StreamKey, opening: Epoch, next: Position) {
        let _nobody_waits = self.counts.send((key.clone(), next));
        self.change(key, |all| {
            for Publish {
                seen, is_at_border, ..
            } in all
            {
                if seen.epoch == next.epoch && seen.opening < opening {
                    (seen.next, seen.opening, *is_at_border) = (next.seq, opening, true);
                }
            }
        });
    }

    /// Asks the edge of a publication for its next frame. `None` if that edge cannot be asked.
    pub(crate) async fn count(&self, key: &StreamKey, by: OnLink) -> Option<Position> {
        let is_asked = |publish: &Publish| publish.by == by && publish.asked.is_some();
        if !self.carried.lock().get(key)?.publishes.iter().any(is_asked) {
            return None;
        }
        let mut counts = self.counts.subscribe();
        self.hub.links().ask_count(by, Epoch(0));
        loop {
            if let Ok((of, next)) = counts.recv().await
                && of == *key
            {
                return Some(next);
            }
        }
    }

    /// A publish is recorded, so its broadcast needs a row also without a channel.
    pub(crate) fn note_recorded(&self, key: &StreamKey, epoch: Epoch) {
        self.change_seen(key, epoch, |it| it.is_recorded = true);
    }

    /// A command from `command_ms` starts the recording of a running publish. Earlier frames were not meant to be recorded.
    pub(crate) fn note_started(
        &self,
        key: &StreamKey,
        epoch: Epoch,
        command_ms: u64,
        has_channel: bool,
    ) {
        let next = self.hub.next_frame(key, epoch);
        let young_ms = if has_channel { 0 } else { YOUNG_MS };
        self.change_seen(key, epoch, |it| {
            // An older command has only reached this origin late.
            let age_ms = command_ms.saturating_sub(it.since_ms);
            if age_ms > young_ms || age_ms > 0 && it.is_recorded {
                it.recorded_from = next;
            }
        });
    }

    /// A channel or a broadcast has changed: of one stream, or of any.
    pub(crate) fn reconsider(&self, key: Option<&StreamKey>) {
        match key {
            Some(key) => self.change(key, |all| {
                for publish in all.iter_mut().filter(|it| it.is_running()) {
                    publish.refresh(self, key);
                }
            }),
            None => {
                let mut all = self.carried.lock();
                all.values_mut().for_each(|it| it.due = Instant::now());
            }
        }
    }

    /// The broadcast to which the next frames of a publish belong.
    pub fn current(&self, key: &StreamKey, epoch: Epoch) -> Option<Broadcast> {
        let (tables, mut setup) = (self.raft.tables(), self.setup());
        // A stop must hold from the first moment after a restart.
        if setup.log == 0 {
            setup.log = broadcast::newest(&tables, key)?.log;
        }
        let rows = broadcast::preview(&tables, (key, epoch), &self.pending(key), setup);
        rows.into_iter().next()
    }

    /// Whether an operator has stopped the recording of the publish's broadcast.
    pub(crate) fn is_stopped(&self, key: &StreamKey, epoch: Epoch) -> bool {
        let tables = self.raft.tables();
        let command_ms = || settings::record::time_of(&tables, key);
        broadcast::newest(&tables, key).is_some()
            && (self.current(key, epoch)).is_some_and(|it| it.is_stopped(command_ms()))
    }

    /// Whether the frames that an encoder has delivered on standby, between these two epochs, belong into the recording.
    pub(crate) fn lacks_standby(&self, key: &StreamKey, epoch: Epoch, resumed_in: Epoch) -> bool {
        broadcast::newest(&self.raft.tables(), key).is_some_and(|it| {
            it.ending(self.folder.log(), now_ms()).is_none()
                && it.had_no_encoder_between(epoch, resumed_in)
        })
    }

    /// The first frame of a publish that may be recorded.
    pub(crate) fn recorded_from(&self, key: &StreamKey, epoch: Epoch) -> u64 {
        let stored = self.current(key, epoch).and_then(|it| it.recorded_from);
        let stored = stored.filter(|it| it.epoch == epoch).map(|it| it.seq);
        let seen = self.pending(key).into_iter().find(|it| it.epoch == epoch);
        let seen = seen.and_then(|it| it.recorded_from);
        stored.max(seen).unwrap_or(0)
    }

    /// See [`recording::Writer::set_border`].
    pub(crate) fn border(&self, key: &StreamKey, epoch: Epoch) -> u64 {
        let tables = self.raft.tables();
        let began = broadcast::newest(&tables, key).map_or(0, |row| row.first_frame_in(epoch));
        let opened = past::floor(&tables, key).first;
        began.max(opened.filter(|at| at.epoch == epoch).map_or(0, |at| at.seq))
    }

    /// A new segment with its label.
    pub(crate) fn labelled(&self, key: &StreamKey, segment: Segment) -> Segment {
        let is_current = self.hub.has_applied(key, segment.epoch);
        let (tables, pending) = (self.raft.tables(), self.pending(key));
        let label =
            match broadcast::label(&tables, (key, &segment), &pending, self.setup(), now_ms()) {
                Some(label) if is_current => label,
                None if is_current || tables.enabled().is_some() => return segment,
                Some(_) | None => Label::UNKNOWN,
            };
        segment.labelled(label)
    }

    /// Stores the observations until the origin ends.
    pub(crate) async fn store_for_ever(&self, repair: &Repair) {
        let mut steps = Steps::default();
        loop {
            let is_idle = self.carried.lock().is_empty();
            tokio::select! {
                () = self.changed.notified() => {}
                () = tokio::time::sleep(REVIEW_EVERY), if !is_idle => {}
            }
            if steps.take_ms() != 0 {
                self.reconsider(None);
            }
            let has_log = self.folder.log() != 0 || repair.context.learn_log().await.is_ok();
            let due = self.review(has_log && self.raft.is_migrated());
            let writes =
                Vec::from_iter(due.into_iter().map(|it| node::task::boxed(self.store(it))));
            let written = futures_util::stream::iter(writes).buffer_unordered(WRITES);
            written.collect::<()>().await;
            tokio::time::sleep(REVIEW_PAUSE).await;
        }
    }

    /// Removes old rows while this origin is the leader.
    pub(crate) async fn prune_for_ever(&self, lead: watch::Receiver<Leadership>) {
        loop {
            tokio::time::sleep(PRUNE_EVERY).await;
            let mut has_more = lead.borrow().here;
            while has_more {
                let pruned = self.raft.transact(|it| Ok(broadcast::prune(it, now_ms())));
                has_more = pruned.await.unwrap_or(false);
            }
        }
    }

    /// Notes the publishes that the Raft log has ended without a word from their edges. Returns the streams that are due.
    fn review(&self, can_store: bool) -> Vec<StreamKey> {
        let (now, now_ms, mut due) = (Instant::now(), now_ms(), Vec::new());
        self.carried.lock().retain(|key, carried| {
            for publish in carried.publishes.iter_mut().filter(|it| it.is_running()) {
                if !publish.refresh(self, key) && self.hub.is_over(key, publish.seen.epoch) {
                    publish.end(Presence::Lost);
                    carried.due = now;
                }
                if past::awaits_first_frame(&self.raft.tables(), key, &publish.seen) {
                    carried.due = now;
                }
            }
            carried.publishes.retain(|it| {
                let is_needed = it.is_running() || can_store && !it.is_settled;
                is_needed || now_ms.abs_diff(it.seen.at_ms) < ENDED_KEPT_MS
            });
            if can_store && carried.due <= now {
                carried.due = now + Duration::from_millis(heartbeat_ms(self.gap_ms));
                due.push(key.clone());
            }
            !carried.publishes.is_empty()
        });
        due
    }

    async fn store(&self, key: StreamKey) {
        let observe = |draft: &mut Draft<'_>| {
            let pending = self.pending(&key);
            for seen in &pending {
                broadcast::observe(draft, &key, seen, self.setup());
            }
            pending
        };
        // Most streams have no rows, and must not cause read barriers.
        let unchanged = {
            let tables = self.raft.tables();
            let mut draft = Draft::new(&tables);
            let pending = observe(&mut draft);
            draft.changed().next().is_none().then_some(pending)
        };
        let stored = match unchanged {
            Some(pending) => Ok(pending),
            None => self.raft.transact(|draft| Ok(observe(draft))).await,
        };
        let mut carried = self.carried.lock();
        let Some(carried) = carried.get_mut(&key) else {
            return;
        };
        match stored {
            Ok(stored) => {
                for publish in carried.publishes.iter_mut().filter(|it| !it.is_running()) {
                    publish.is_settled |= stored.contains(&publish.seen);
                }
            }
            Err(why) => {
                debug!(stream = %key, why = why.message(), "the broadcast is stored later");
                carried.due = Instant::now() + REVIEW_EVERY;
            }
        }
    }

    /// The observations that the Raft log may lack, as of now.
    fn pending(&self, key: &StreamKey) -> Vec<Observation> {
        let mut carried = self.carried.lock();
        let all = carried
            .get_mut(key)
            .into_iter()
            .flat_map(|it| &mut it.publishes);
        let refreshed = |publish: &mut Publish| {
            if publish.is_running() {
                publish.refresh(self, key);
            }
            publish.seen
        };
        all.filter(|it| !it.is_settled).map(refreshed).collect()
    }

    fn change_seen(&self, key: &StreamKey, epoch: Epoch, change: impl FnOnce(&mut Observation)) {
        self.change(key, |all| {
            if let Some(publish) = all.iter_mut().find(|it| it.seen.epoch == epoch) {
                change(&mut publish.seen);
            }
        });
    }

    fn change(&self, key: &StreamKey, change: impl FnOnce(&mut Vec<Publish>)) {
        if let Some(carried) = self.carried.lock().get_mut(key) {
            change(&mut carried.publishes);
            carried.due = Instant::now();
            self.changed.notify_one();
        }
    }
}
