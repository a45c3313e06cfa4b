//! The texts and posters of channels. The origins have them; an edge fetches each revision once, when a viewer asks for it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use access::channel::ChannelName;
use access::issued::Hash;
use api::channels::{CHANNELS_MAX, Card, Poster};
use api::routes::{GetChannelCard, GetChannelPoster};
use api::{ApiCall, ApiReply, Route as _};
use bytes::Bytes;
use node::budget::Budget;
use node::origins::OriginList;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::library::cache;
use super::operate::Chosen;
use edge_config::limits::POSTERS_CACHE;

/// How long a viewer's page waits for the texts.
const CARD_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a viewer waits for a poster, which is large and may have to wait for others.
const POSTER_TIMEOUT: Duration = Duration::from_secs(20);

/// The pause after a fetch that has failed, or has brought another revision.
const FETCH_AGAIN: Duration = Duration::from_secs(1);

/// Posters that are fetched at a time. Their memory is not charged until a response has them.
const POSTER_FETCHES: usize = 2;

/// See the [module](self).
pub struct Cards {
    /// `None` only in tests.
    origins: Option<OriginList>,
    known: Mutex<HashMap<ChannelName, Arc<tokio::sync::Mutex<Known>>>>,
    /// By [`Poster::id`].
    posters: Cache<String, Bytes, FileBytes>,
    poster_fetches: Semaphore,
}

#[derive(Default)]
struct Known {
    card: Option<Card>,
    /// The revision that the last fetch did not bring, and when that fetch ended.
    missed: Option<(Hash, Instant)>,
}

#[derive(Clone)]
struct FileBytes;

impl Weighter<String, Bytes> for FileBytes {
    fn weight(&self, id: &String, file: &Bytes) -> u64 {
        (id.len() + file.len()) as u64
    }
}

impl Cards {
    pub fn new(origins: OriginList, budget: &Budget) -> Self {
        Self::with(Some(origins), budget)
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn unreachable(budget: &Budget) -> Self {
        Self::with(None, budget)
    }

    fn with(origins: Option<OriginList>, budget: &Budget) -> Self {
        Self {
            origins,
            known: Mutex::default(),
            posters: cache(budget, POSTERS_CACHE, FileBytes),
            poster_fetches: Semaphore::new(POSTER_FETCHES),
        }
    }

    /// The card of a channel that the gate knows with this revision. `None` while no origin answers: an earlier card may have
    /// texts that were private.
    pub async fn card(&self, name: &ChannelName, revision: Hash) -> Option<Card> {
        let entry = {
            let mut known = self.known.lock();
            // The cache grows this large only through entries of deleted channels.
            if known.len() > 2 * CHANNELS_MAX {
                known.clear();
            }
            known.entry(name.clone()).or_default().clone()
        };
        let (mut known, wanted) = (entry.lock().await, Card::revision_of(&revision));
        let is_current = |known: &Known| known.card.iter().any(|it| it.revision == wanted);
        let pauses =
            |(missed, at): (Hash, Instant)| missed == revision && at.elapsed() < FETCH_AGAIN;
        if !is_current(&known) && !known.missed.is_some_and(pauses) {
            let call = GetChannelCard { name: name.clone() }.call();
            let fetched = timeout(CARD_TIMEOUT, self.fetch(call)).await;
            let fetched = fetched.unwrap_or_default();
            known.card = fetched.and_then(|it| GetChannelCard::response(&it).ok());
            known.missed = (!is_current(&known)).then(|| (revision, Instant::now()));
        }
        known.card.clone()
    }

    /// The file of a channel's poster. `None` if no origin answers, or the poster has just been replaced.
    pub async fn poster(&self, name: &ChannelName, poster: &Poster) -> Option<Bytes> {
        let fetch = async {
            let _fetching = self.poster_fetches.acquire().await;
            let call = GetChannelPoster { name: name.clone() }.call();
            let fetched = self.fetch(call).await;
            match fetched.and_then(|it| GetChannelPoster::response(&it).ok()) {
                Some(file) if file.poster.id == poster.id => Ok(Bytes::from(file.data.0)),
                Some(_) | None => Err(()),
            }
        };
        let file = self.posters.get_or_insert_async(&poster.id, fetch);
        timeout(POSTER_TIMEOUT, file).await.ok()?.ok()
    }

    async fn fetch(&self, call: ApiCall) -> Option<ApiReply> {
        let origin = Chosen::among(self.origins.as_ref()?);
        let reply = Box::pin(async { origin.await?.call(call).await }).await;
        reply.ok()
    }
}
