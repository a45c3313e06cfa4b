//! Streams that are packed into segments: each once, for all players.

mod whole;

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use model::{Floor, StreamKey, Withdrawn};
use node::budget::{Payer, Short};
use node::telemetry::SpanPlace;
use parking_lot::{Mutex, MutexGuard};
use relay::stream::Item;
use relay::{Event, Output, Reach, SubscriptionId};
use segment::aligner::Selection;
use segment::multivariant::PartId;
use segment::{Audience, Count, Flow, Packager, Popular};
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::whole::Whole;
use super::Full;
use super::frame_traces::Packing;
use edge_access::{Grant, Past, Play};
use edge_cluster::jobs::Directory;
use edge_cluster::streams::{self, OutputCharge, Subscription};
use edge_config::limits::ABSENT_STREAMS_MAX;
use edge_observe::trace::{Fault, Spans};
use edge_observe::viewers::quality;

/// All of them. Clones are the same.
#[derive(Clone)]
pub struct Lives {
    streams: streams::Handle,
    by_key: Arc<Mutex<HashMap<Key, Arc<Live>>>>,
    /// The streams that each address has asked for last, the oldest first.
    newest: Arc<Mutex<HashMap<Payer, VecDeque<Named>>>>,
}

/// A stream, and which of its tracks are packed.
type Key = (StreamKey, Selection);

type Named = (Key, Weak<Live>);

/// One stream. It is received while players ask for it.
pub struct Live {
    packed: Arc<Packed>,
    asked: Mutex<Instant>,
    /// A popular file stays in slices if the process cannot afford its copy.
    popular: Mutex<Popular<Option<Arc<Whole>>>>,
    /// The stream that its players watch, which is the source of a rendition, and their loads.
    audience: Mutex<Option<(StreamKey, Audience)>>,
    subscription: Subscription,
}

/// Written by the stream, read by requests.
struct Packed {
    /// Locked only by [`Self::packager`].
    packager: Mutex<Packager>,
    past: Past,
    closed: Mutex<Closed>,
    /// The packager does not know all of `closed` yet.
    has_closed_more: AtomicBool,
    /// [`Packager::last_part`], for the playlists of other variants, which are made while their own packagers are locked.
    last_part: Mutex<Option<PartId>>,
    /// By [`Queue`].
    queues: [Waiting; 2],
    /// Whether the stream has a publisher, or had one.
    is_known: AtomicBool,
    has_publisher: AtomicBool,
    /// Whether requests must not wait for it any more.
    is_given_up: AtomicBool,
    /// Span context of the publish.
    publish: Mutex<Option<SpanPlace>>,
    traced: Mutex<Packing>,
    flow: Mutex<Flow>,
    charge: OutputCharge,
    /// Set when the process could not afford the stream's segments.
    short: OnceLock<Short>,
}

/// The frames that no request may get.
#[derive(Default)]
struct Closed {
    floor: Floor,
    withdrawn: Withdrawn,
}

/// Where a request waits. Requests for a new part are woken first: a player has more time for the playlist, which only
/// announces the part after it.
#[derive(Clone, Copy)]
pub enum Queue {
    Media,
    Playlists,
}

/// Changes when a request may find something new. Only [`Queue::Media`] has a turn.
type Waiting = watch::Sender<Option<Arc<Turn>>>;

/// Held by the requests of [`Queue::Media`] until they have been woken and run. The last one wakes [`Queue::Playlists`]. So a thread
/// that has sent its parts leaves its core to those that have not.
struct Turn {
    /// [`Packager::parts`] when it began.
    parts: u64,
    playlists: Waiting,
}

impl Turn {
    fn before(playlists: &Waiting, parts: u64) -> Option<Arc<Self>> {
        let playlists = playlists.clone();
        Some(Arc::new(Self { parts, playlists }))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.playlists.send_modify(|_| {});
    }
}

/// An edge stops receiving a stream after this time without requests. Players send one every few seconds, and may pause.
const IDLE: Duration = Duration::from_secs(30);

/// As [`IDLE`], for streams that have no segments: nobody publishes them.
const IDLE_ABSENT: Duration = Duration::from_secs(1);

/// Streams at a time. If there are so many, requests for others are refused.
const STREAMS_MAX: usize = 4_096 + ABSENT_STREAMS_MAX;

impl Lives {
    pub fn new(streams: streams::Handle) -> Self {
        Self {
            streams,
            by_key: Arc::default(),
            newest: Arc::default(),
        }
    }

    /// The jobs that streams may have.
    pub const fn jobs(&self) -> &Directory {
        self.streams.jobs()
    }

    /// For each stream, the quality and the count of each variant whose segments were downloaded.
    pub fn audience(&self) -> HashMap<StreamKey, Vec<(String, Count)>> {
        let all = self.by_key.lock().clone();
        let mut counts = HashMap::<_, Vec<_>>::new();
        for ((variant, selection), live) in all {
            if let Some((stream, audience)) = &*live.audience.lock()
                && let Some(count) = live.look(|packager| audience.count(packager))
            {
                let variants = counts.entry(stream.clone()).or_default();
                variants.push((quality(&variant, selection.video), count));
            }
        }
        counts
    }

    /// Whether the stream is received with these tracks.
    pub fn has(&self, stream: &StreamKey, selection: Selection) -> bool {
        self.by_key
            .lock()
            .contains_key(&(stream.clone(), selection))
    }

    /// Starts to receive these tracks of a stream, unless they are received already.
    ///
    /// # Errors
    /// There is no room for another stream.
    pub fn get(&self, grant: &Grant<Play>, selection: Selection) -> Result<Arc<Live>, Full> {
        let (key, account) = (&(grant.live_stream().clone(), selection), grant.account());
        let withdrawn = grant.withdrawn();
        let mut by_key = self.by_key.lock();
        if let Some(live) = by_key.get(key).filter(|it| it.short().is_none()) {
            live.packed.close(withdrawn);
            *live.asked.lock() = Instant::now();
            live.packed.charge.join(account);
            if !live.packed.is_known.load(Ordering::Relaxed) {
                self.jobs().note_viewer(&key.0, grant.address());
            }
            return Ok(live.clone());
        }
        self.give_up_oldest(&mut by_key, account.payer());
        if by_key.len() >= STREAMS_MAX {
            return Err(Full::Streams);
        }
        let packed = Arc::new(Packed::new(
            selection,
            self.streams.charge(&key.0, account)?,
            grant.past(),
        ));
        packed.close(withdrawn);
        let (wanted, span) = ((key.0.clone(), Reach::Past), grant.trace().place());
        let live = Arc::new(Live {
            subscription: self.streams.subscribe_with(wanted, packed.clone(), span),
            packed,
            asked: Mutex::new(Instant::now()),
            popular: Mutex::default(),
            audience: Mutex::default(),
        });
        by_key.insert(key.clone(), live.clone());
        let named = (key.clone(), Arc::downgrade(&live));
        self.newest
            .lock()
            .entry(account.payer())
            .or_default()
            .push_back(named.clone());
        drop(by_key);
        self.jobs().note_viewer(&key.0, grant.address());
        let (lives, payer) = (self.clone(), account.payer());
        node::task::spawn(async move {
            forget(&lives, &named).await;
            lives.unlist(payer, &named.1);
        });
        Ok(live)
    }

    /// Gives up the oldest streams of an address that nobody publishes. It may wait for as many as the table has free places, so
    /// invented names never fill the table.
    fn give_up_oldest(&self, by_key: &mut HashMap<Key, Arc<Live>>, payer: Payer) {
        let mut newest = self.newest.lock();
        let Some(own) = newest.get_mut(&payer) else {
            return;
        };
        while own.len() >= ABSENT_STREAMS_MAX.min(STREAMS_MAX - by_key.len())
            && let Some((key, oldest)) = own.pop_front()
        {
            if let Some(oldest) = oldest.upgrade()
                && !oldest.packed.is_known.load(Ordering::Relaxed)
            {
                by_key.remove(&key);
                oldest.packed.give_up();
            }
        }
    }

    fn unlist(&self, payer: Payer, live: &Weak<Live>) {
        let mut newest = self.newest.lock();
        if let Some(own) = newest.get_mut(&payer) {
            own.retain(|(_, it)| !it.ptr_eq(live));
            if own.is_empty() {
                newest.remove(&payer);
            }
        }
    }
}

/// Unsubscribes from a stream without requests.
async fn forget(lives: &Lives, (key, live): &Named) {
    while let Some((asked, has_segments)) = live
        .upgrade()
        .map(|it| (*it.asked.lock(), it.has_segments()))
    {
        let idle = if has_segments { IDLE } else { IDLE_ABSENT };
        tokio::time::sleep_until(asked + idle).await;
        let Some(live) = live.upgrade() else { return };
        if !has_segments && live.has_segments() {
            continue;
        }
        let mut by_key = lives.by_key.lock();
        let is_listed = by_key.get(key).is_some_and(|it| Arc::ptr_eq(it, &live));
        if !is_listed {
            return;
        }
        // Requests hold the stream while they wait, beside the list and this task.
        let is_awaited = Arc::strong_count(&live) > 2;
        if is_awaited {
            *live.asked.lock() = Instant::now();
        } else if *live.asked.lock() == asked && (has_segments || !live.has_segments()) {
            by_key.remove(key);
            return;
        }
    }
}

impl Live {
    fn has_segments(&self) -> bool {
        self.look(Packager::newest).is_some()
    }

    /// Whether an edge without a lease may serve the segments: see [`Flow`]. If so, only those of the running publish are kept.
    pub fn keep_if_flowing(&self) -> bool {
        let flows = self.packed.flow.lock().is_steady(Instant::now().into_std());
        if flows {
            self.packed.packager().drop_earlier_publishes();
        }
        flows
    }

    /// Why the stream was given up, if the process could not afford it.
    pub fn short(&self) -> Option<Short> {
        self.packed.short.get().copied()
    }

    /// Span context of the publish.
    pub fn publish(&self) -> Option<SpanPlace> {
        *self.packed.publish.lock()
    }

    /// Why the stream has no segment.
    pub fn why_no_media(&self) -> Fault {
        let is_published = self.packed.has_publisher.load(Ordering::Relaxed);
        self.subscription.why_absent(is_published)
    }

    /// Counts a request for a segment or a part. Returns it in one piece if many players ask for it.
    pub fn ask(&self, name: &str, slices: &[Bytes]) -> Option<Arc<Whole>> {
        let account = self.packed.charge.account().of(Payer::Viewers);
        let kept = self
            .popular
            .lock()
            .ask(name, || Whole::keep(slices, &account))?;
        (*kept).clone()
    }

    /// A viewer of `stream` has got a file of this variant.
    pub fn count(&self, stream: &StreamKey, file: &str) {
        let mut audience = self.audience.lock();
        let (_, audience) = audience.get_or_insert_with(|| (stream.clone(), Audience::default()));
        audience.note(&self.packed.packager(), file);
    }

    /// A segment or a part that many players ask for.
    pub fn whole(&self, name: &str) -> Option<Arc<Whole>> {
        (*self.popular.lock().get(name)?).clone()
    }

    /// The newest part in its playlist. It does not lock the packager.
    pub fn last_part(&self) -> Option<PartId> {
        *self.packed.last_part.lock()
    }

    /// Looks at the segments.
    pub fn look<R>(&self, look: impl Fn(&Packager) -> R) -> R {
        look(&self.packed.packager())
    }

    /// Waits until `look` finds something; `None` if it does not in time.
    pub async fn wait<R>(
        &self,
        queue: Queue,
        patience: Duration,
        look: impl Fn(&Packager) -> Option<R>,
    ) -> Option<R> {
        self.packed.wait(queue, patience, look).await
    }
}

impl Packed {
    fn new(selection: Selection, charge: OutputCharge, past: Past) -> Self {
        let playlists = Waiting::default();
        Self {
            packager: Mutex::new(Packager::of(selection)),
            past,
            closed: Mutex::default(),
            has_closed_more: AtomicBool::new(false),
            last_part: Mutex::default(),
            queues: [Waiting::new(Turn::before(&playlists, 0)), playlists],
            is_known: AtomicBool::new(false),
            has_publisher: AtomicBool::new(false),
            is_given_up: AtomicBool::new(false),
            publish: Mutex::default(),
            traced: Mutex::default(),
            flow: Mutex::default(),
            charge,
            short: OnceLock::new(),
        }
    }

    /// Closes the segments below the stream's floor, and those of withdrawn publishes. The packager is not locked here: a request
    /// that holds that lock opens the other variants, and so waits for the table of streams, which the caller holds.
    fn close(&self, withdrawn: Withdrawn) {
        let mut closed = self.closed.lock();
        let (floor, withdrawn) = (self.past.floor(), closed.withdrawn.join(withdrawn));
        if (floor, withdrawn) != (closed.floor, closed.withdrawn) {
            *closed = Closed { floor, withdrawn };
            self.has_closed_more.store(true, Ordering::Release);
        }
    }

    /// Locks the packager, which has then dropped everything that was [closed](Self::close).
    fn packager(&self) -> MutexGuard<'_, Packager> {
        let mut packager = self.packager.lock();
        if self.has_closed_more.load(Ordering::Acquire) {
            let closed = self.closed.lock();
            self.has_closed_more.store(false, Ordering::Relaxed);
            packager.set_floor(closed.floor);
            packager.withdraw(closed.withdrawn);
            *self.last_part.lock() = packager.last_part();
        }
        packager
    }

    /// Ends the wait of all requests.
    fn give_up(&self) {
        self.is_given_up.store(true, Ordering::Relaxed);
        for queue in &self.queues {
            queue.send_modify(|_| {});
        }
    }

    async fn wait<R>(
        &self,
        queue: Queue,
        patience: Duration,
        look: impl Fn(&Packager) -> Option<R>,
    ) -> Option<R> {
        let look = || look(&self.packager());
        if let Some(found) = look() {
            return Some(found);
        }
        let mut queue = self.queues[queue as usize].subscribe();
        let found = async {
            loop {
                let _turn = queue.borrow_and_update().clone();
                if let Some(found) = look() {
                    return Some(found);
                }
                if self.is_given_up.load(Ordering::Relaxed) {
                    return None;
                }
                queue.changed().await.ok()?;
            }
        };
        tokio::time::timeout(patience, found).await.ok().flatten()
    }

    /// Wakes the requests that wait, if the packager has more `parts` than before.
    fn announce(&self, parts: u64) {
        let [media, playlists] = &self.queues;
        if media.borrow().as_ref().is_none_or(|it| it.parts != parts) {
            media.send_replace(Turn::before(playlists, parts));
        }
    }
}

impl Output<Spans> for Packed {
    /// Packs frames at once, which returns their credit.
    fn handle(&self, _: SubscriptionId, event: Event<Spans>) {
        if self.short.get().is_some() {
            return;
        }
        if let Some(has_publisher) = event.has_publisher() {
            self.has_publisher.store(has_publisher, Ordering::Relaxed);
            self.is_known.fetch_or(has_publisher, Ordering::Relaxed);
        } else if matches!(&event, Event::Attached { backlog, .. } if !backlog.is_empty()) {
            self.is_known.store(true, Ordering::Relaxed);
        }
        if let Event::Attached { publish, .. } | Event::Traced { publish, .. } = &event {
            *self.publish.lock() = *publish;
        }
        // A request may be waiting while the first open frame becomes known.
        if matches!(&event, Event::Media { items, .. } if items.iter().any(|item| item.boundary().is_some()))
        {
            self.close(Withdrawn::default());
        }
        let mut packager = self.packager();
        let before = packager.parts();
        match event {
            Event::Attached { backlog, .. } => packager.read(&backlog),
            Event::Media {
                items,
                traced,
                arrived,
                ..
            } => {
                self.flow.lock().note(arrived);
                let mut packing = self.traced.lock();
                for item in items.iter() {
                    match item {
                        Item::InForce(at, frame) => packager.prime_at(*at, frame),
                        Item::Frame(frame) => {
                            packager.push(frame.at, &frame.frame);
                            packing.handle(&packager, frame.at, &traced);
                        }
                    }
                }
            }
            Event::Concluded => packager.stop_waiting(),
            Event::Unpublished => packager.end(),
            Event::Behind { next } => packager.wait_for(next),
            Event::Published | Event::Traced { .. } => {}
        }
        let parts = packager.parts();
        if parts != before {
            *self.last_part.lock() = packager.last_part();
        }
        if parts != before
            && let Err(short) = self.charge.keep(packager.bytes())
        {
            self.short.get_or_init(|| short);
            *packager = Packager::default();
            drop(packager);
            return self.give_up();
        }
        drop(packager);
        self.announce(parts);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn packed() -> Packed {
        let past = Grant::play_in_test(StreamKey::never_published().clone()).past();
        Packed::new(Selection::default(), OutputCharge::free(), past)
    }

    #[test]
    fn a_request_closes_the_past_while_another_one_holds_the_packager() {
        let packed = packed();
        let withdrawn = Withdrawn {
            publishes: model::Epoch(7),
            ..Withdrawn::default()
        };
        let held = packed.packager();
        packed.close(withdrawn);
        drop(held);
        assert!(!packed.packager().withdraw(withdrawn), "the packager knows");
    }

    #[tokio::test]
    async fn playlists_are_woken_when_each_request_for_a_part_has_run_or_left() {
        let (packed, is_there) = (packed(), AtomicBool::new(false));
        let wait = |queue| {
            let look = |_: &Packager| is_there.load(Ordering::Relaxed).then_some(());
            let mut request = Box::pin(packed.wait(queue, IDLE, look));
            assert_eq!(request.as_mut().now_or_never(), None);
            request
        };
        let [mut playlist, part, leaving] =
            [Queue::Playlists, Queue::Media, Queue::Media].map(wait);
        let mut later = Box::pin(packed.wait(Queue::Media, IDLE, |_| None::<()>));
        assert_eq!(later.as_mut().now_or_never(), None);

        is_there.store(true, Ordering::Relaxed);
        packed.announce(1);
        assert_eq!(part.now_or_never(), Some(Some(())));
        assert_eq!(later.as_mut().now_or_never(), None);
        assert_eq!(playlist.as_mut().now_or_never(), None);
        drop(leaving);
        assert_eq!(playlist.now_or_never(), Some(Some(())));
    }
}
