//! Keeps the listings of recordings, so that all viewers of a recording share one question to the origins in a second.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use model::StreamKey;
use node::budget::Budget;
use node_recordings::Wanted;
use parking_lot::Mutex;
use recording::listing::{Answers, Listing};
use tokio::time::Instant;

use super::pause::Pause;
use super::rows::Rows;
use super::{Audience, Found, Library};
use edge_config::limits::{RECORDINGS_KNOWN, TIMELINES_CACHE};

/// For how long a listing counts for other viewers.
const FRESH: Duration = Duration::from_secs(1);

/// How often origins are asked for all segments. Files may have been removed or added.
const WHOLE_EVERY: Duration = Duration::from_secs(60);

/// How long an origin may read a VOD file, or list an object store, before a viewer is refused.
const PREPARING_TIMEOUT: Duration = Duration::from_secs(20);

/// How often the origins are asked meanwhile.
const PREPARING_AGAIN: Duration = Duration::from_millis(200);

const UNCONFIRMED: &str = "this server cannot tell who may watch, because the origins lack a majority or are not updated yet: try again";

/// Locked while the origins are asked, so that other viewers wait for the same answer.
type Slot = Arc<tokio::sync::Mutex<Option<Known>>>;

pub(super) struct Listings {
    slots: Mutex<HashMap<StreamKey, Slot>>,
    /// Bytes by which the timelines have grown since the slots were last emptied, and how many they may have.
    bytes: AtomicU64,
    bytes_max: u64,
}

struct Known {
    joined: Arc<Joined>,
    /// The listing has the segment that is being made.
    with_open: bool,
    at: Instant,
    /// When all origins have listed all of their segments.
    whole_at: Option<Instant>,
}

/// A listing with one version of the stream's rows.
struct Joined {
    listing: Listing,
    rows: Arc<Rows>,
    pause: Option<Pause>,
    whole: Found,
    /// For viewers without a link, and with one. Each is made when it is first needed.
    public: OnceLock<Found>,
    invited: OnceLock<Found>,
}

impl Listings {
    pub(super) fn new(budget: &Budget) -> Self {
        Self {
            slots: Mutex::default(),
            bytes: AtomicU64::new(0),
            bytes_max: budget.cache(TIMELINES_CACHE.part, TIMELINES_CACHE.max),
        }
    }

    fn slot(&self, key: &StreamKey) -> Slot {
        let mut slots = self.slots.lock();
        if slots.len() >= RECORDINGS_KNOWN || self.bytes.load(Ordering::Relaxed) > self.bytes_max {
            self.bytes.store(0, Ordering::Relaxed);
            slots.retain(|_, slot| Arc::strong_count(slot) > 1);
        }
        slots.entry(key.clone()).or_default().clone()
    }
}

impl Joined {
    fn new(listing: Listing, rows: Arc<Rows>, pause: Option<Pause>) -> Arc<Self> {
        let last = listing.timeline.entries().last();
        let pause = last.map(|last| Pause::after(pause, last.segment));
        Arc::new(Self {
            whole: Found::of(&listing, pause),
            public: OnceLock::new(),
            invited: OnceLock::new(),
            listing,
            rows,
            pause,
        })
    }

    fn found_by(&self, audience: Audience) -> Found {
        let part = match audience {
            Audience::Viewer => &self.public,
            Audience::Invited => &self.invited,
            Audience::Operator => return self.whole.clone(),
        };
        part.get_or_init(|| self.whole.for_audience(audience))
            .clone()
    }
}

impl Library {
    /// The recording of a stream; an empty one if there is none.
    pub async fn find(&self, key: &StreamKey, audience: Audience) -> Found {
        self.look_up(key, audience, false).await
    }

    /// The same, with what there is of the segment that is being made.
    pub async fn find_newest(&self, key: &StreamKey, audience: Audience) -> Found {
        self.look_up(key, audience, true).await
    }

    async fn look_up(&self, key: &StreamKey, audience: Audience, with_open: bool) -> Found {
        loop {
            let joined = self.joined(key, with_open).await;
            // Players of live streams ask for recordings, too, and must not depend on the lease.
            if joined.whole.newest.entries().is_empty() {
                return joined.whole.clone();
            }
            match self.confirmed_rows(key).await {
                Some(rows) if rows == joined.rows => return joined.found_by(audience),
                Some(_) => {}
                None => return joined.whole.clone().unavailable(UNCONFIRMED),
            }
        }
    }

    /// A fresh listing with the rows of this edge's copy.
    async fn joined(&self, key: &StreamKey, with_open: bool) -> Arc<Joined> {
        let slot = self.0.listings.slot(key);
        let mut slot = slot.lock().await;
        let rows = self.0.rows.of(&self.0.settings.tables(), key);
        slot.take_if(|known| known.joined.rows.generation != rows.generation);
        if let Some(known) = &mut *slot
            && known.at.elapsed() < FRESH
            && (known.with_open || !with_open)
        {
            if !Arc::ptr_eq(&known.joined.rows, &rows) {
                let listing = known.joined.listing.with_rows(&rows.decisions);
                known.joined = Joined::new(listing, rows, known.joined.pause);
            }
            return known.joined.clone();
        }
        let whole_at = slot.as_ref().and_then(|known| known.whole_at);
        let whole_at = whole_at.filter(|at| at.elapsed() < WHOLE_EVERY);
        let before = slot.as_ref().map(|known| known.joined.clone());
        let wanted = Wanted {
            with_open,
            ..Wanted::OUTLINE
        };
        let listed = self.ask({
            let (library, key, before, rows) =
                (self.clone(), key.clone(), before.clone(), rows.clone());
            async move {
                library
                    .list(&key, before, (&wanted, whole_at.is_none()), &rows)
                    .await
            }
        });
        let unanswered = || Answers::default().join(&rows.decisions);
        let listing = listed.await.unwrap_or_else(unanswered);
        let joined = Joined::new(listing, rows, before.as_ref().and_then(|old| old.pause));
        let had = before.map_or(0, |old| old.whole.memory());
        let grown = joined.whole.memory().saturating_sub(had);
        self.0.listings.bytes.fetch_add(grown, Ordering::Relaxed);
        let now = Instant::now();
        *slot = Some(Known {
            joined: joined.clone(),
            with_open,
            at: now,
            whole_at: (joined.listing.state.is_all()).then(|| whole_at.unwrap_or(now)),
        });
        joined
    }

    /// Asks the origins, and again while they prepare the recording.
    async fn list(
        &self,
        key: &StreamKey,
        before: Option<Arc<Joined>>,
        wanted: (&Wanted, bool),
        rows: &Rows,
    ) -> Listing {
        let nothing = Listing::default();
        let before = before.as_ref().map_or(&nothing, |old| &old.listing);
        let gives_up = Instant::now() + PREPARING_TIMEOUT;
        loop {
            let reader = self.reader(key);
            let listing = reader.refresh(key, before, wanted, &rows.decisions).await;
            if !listing.is_preparing() || Instant::now() >= gives_up {
                return listing;
            }
            tokio::time::sleep(PREPARING_AGAIN).await;
        }
    }
}
