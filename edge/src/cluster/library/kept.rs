//! Pieces of recordings that are kept in memory for other viewers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::StreamKey;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::{Content, Piece};

use super::{Bytes, Missing};
use crate::limits::PIECES_BYTES;

/// A piece that nobody asks for stays for this long, or up to twice as long.
const UNUSED: Duration = Duration::from_secs(60);

type Place = (StreamKey, Piece);

/// A content, and whether it was asked for since the last expiry.
type Kept = (Arc<Content>, Arc<AtomicBool>);

pub(super) struct Pieces(Cache<Place, Kept, Bytes>);

impl Weighter<Place, Kept> for Bytes {
    fn weight(&self, _: &Place, (content, _): &Kept) -> u64 {
        content.bytes.max(1)
    }
}

impl Pieces {
    pub(super) fn new() -> Self {
        Self(Cache::with_weighter(1_000, PIECES_BYTES, Bytes))
    }

    /// Whoever asks meanwhile waits for the same `load`.
    pub(super) async fn get_or_load(
        &self,
        place: Place,
        load: impl Future<Output = Result<Arc<Content>, Missing>>,
    ) -> Result<Arc<Content>, Missing> {
        let load = async { Ok::<_, Missing>((load.await?, Arc::default())) };
        let (content, is_used) = self.0.get_or_insert_async(&place, load).await?;
        is_used.store(true, Ordering::Relaxed);
        Ok(content)
    }

    pub(super) fn forget(&self, key: &StreamKey) {
        self.0.retain(|(of, _), _| of != key);
    }

    /// Frees the memory of unused pieces, for ever.
    pub(super) async fn expire(self: Arc<Self>) {
        loop {
            tokio::time::sleep(UNUSED).await;
            self.0
                .retain(|_, (_, is_used)| is_used.swap(false, Ordering::Relaxed));
        }
    }
}
