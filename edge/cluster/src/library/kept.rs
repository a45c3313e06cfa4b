//! Segments of recordings in memory. One that a viewer uses has a permit. A small cache keeps others for the next viewer.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::{LogIndex, StreamKey};
use node::budget::{Account, Budget, Need, Permit};
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::limits::FILE_BYTES_MAX;
use recording::{Content, Segment};
use tokio::sync::OnceCell;

use super::{Bytes, Missing, cache};
use edge_config::limits::SEGMENTS_CACHE;
use edge_config::prices;

/// A segment that nobody asks for stays for this long, or up to twice as long.
const UNUSED: Duration = Duration::from_secs(60);

/// A deletion changes the [generation](settings::erasure::generation), so that nobody finds the earlier segments.
type Place = (StreamKey, LogIndex, Segment);

/// A content, and whether it was asked for since the last expiry.
type Kept = (Arc<Content>, Arc<AtomicBool>);

pub(super) struct Segments {
    cache: Cache<Place, Kept, Bytes>,
    in_use: Mutex<HashMap<Place, Weak<InUse>>>,
}

/// A segment that viewers use, or wait for. The first of them pays.
pub struct InUse {
    content: OnceCell<Result<Arc<Content>, Missing>>,
    _permit: Permit,
}

/// The frames of a segment, with the permit for their memory. Whoever keeps a slice of the frames must keep the permit.
#[derive(Clone, derive_more::Deref)]
pub struct Loaded {
    #[deref(forward)]
    pub content: Arc<Content>,
    pub permit: Arc<InUse>,
}

impl Weighter<Place, Kept> for Bytes {
    fn weight(&self, (_, _, segment): &Place, _: &Kept) -> u64 {
        memory(segment).max(1)
    }
}

/// The memory of a loaded segment. A viewer may have invented its name, and a file has at most a frame for each byte.
fn memory(segment: &Segment) -> u64 {
    let bytes = segment.bytes.min(FILE_BYTES_MAX);
    bytes + segment.next.saturating_sub(segment.first).min(bytes) * prices::RECORDED_FRAME
}

impl Segments {
    pub(super) fn new(budget: &Budget) -> Self {
        Self {
            cache: cache(budget, SEGMENTS_CACHE, Bytes),
            in_use: Mutex::default(),
        }
    }

    /// The segment as others use it, or with a new permit from `account`.
    pub(super) fn reserve(&self, place: &Place, account: &Account) -> Result<Arc<InUse>, Missing> {
        let mut all = self.in_use.lock();
        let known = all.get(place).and_then(Weak::upgrade);
        if let Some(known) = known.filter(|it| !matches!(it.content.get(), Some(Err(_)))) {
            return Ok(known);
        }
        let cached = self.cache.get(place).map(|(content, is_used)| {
            is_used.store(true, Ordering::Relaxed);
            Ok(content)
        });
        let in_use = Arc::new(InUse {
            _permit: account
                .take(memory(&place.2), Need::Running)
                .map_err(Missing::Memory)?,
            content: OnceCell::new_with(cached),
        });
        // Dead entries are removed only before the map grows, so that many segments do not take quadratic time.
        if all.len() == all.capacity() {
            all.retain(|_, it| it.strong_count() > 0);
            let room = all.len();
            all.reserve(room);
        }
        all.insert(place.clone(), Arc::downgrade(&in_use));
        Ok(in_use)
    }

    /// Fills a reserved segment. Whoever asks meanwhile waits for the same `load`.
    pub(super) async fn fill(
        &self,
        place: Place,
        in_use: &InUse,
        load: impl Future<Output = Result<Content, Missing>>,
    ) {
        let load = async || {
            let content = Arc::new(load.await?);
            let is_used = Arc::new(AtomicBool::new(true));
            self.cache.insert(place, (content.clone(), is_used));
            Ok(content)
        };
        in_use.content.get_or_init(load).await;
    }

    /// Frees the memory of unused segments, for ever.
    pub(super) async fn expire(self: Arc<Self>) {
        loop {
            tokio::time::sleep(UNUSED).await;
            self.cache
                .retain(|_, (_, is_used)| is_used.swap(false, Ordering::Relaxed));
        }
    }
}

impl InUse {
    /// `None` until it is [filled](Segments::fill).
    pub(super) fn loaded(self: &Arc<Self>) -> Option<Result<Loaded, Missing>> {
        let (content, permit) = (self.content.get()?.clone(), self.clone());
        Some(content.map(|content| Loaded { content, permit }))
    }
}
