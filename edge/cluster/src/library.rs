//! Recordings, as this edge serves them.
//!
//! A [`Reader`] lists and reads a recording at the origins. This module adds who may get which frames ([`rows`]), and keeps listings,
//! segments and files in memory for other viewers. That work has threads of its own, so live streams do not wait for recordings.

mod files;
mod folds;
mod found;
mod kept;
mod listings;
mod pause;
mod rows;

use std::hash::Hash;
use std::sync::{Arc, OnceLock};

use api::input::StreamPath;
use api::routes::DeleteRecording;
use api::{ApiReply, Route as _};
use model::StreamKey;
use node::budget::{Account, Budget, Short};
use node::origins::OriginList;
use node_recordings::{Reader, Unreadable};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
pub use recording::Entry;
use recording::Segment;
pub use recording::listing::Lack;
pub use recording::sessions::Audience;
use relay::route::preference;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tracing::warn;

pub use self::files::Exported;
use self::files::Files;
use self::folds::Unfolding;
pub use self::found::Found;
use self::kept::Segments;
pub use self::kept::{InUse, Loaded};
use self::listings::Listings;
use self::rows::KnownRows;
use super::operate::{self, CALL_TIMEOUT, Chosen};
use super::settings::Settings;
use edge_config::limits::CacheSize;
use edge_observe::trace::Fault;

/// Why a segment cannot be loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Missing {
    /// No origin has it, or it is damaged.
    Gone,
    /// An origin that may have it does not answer, or this edge has no lease.
    Origin,
    /// The object store fails.
    Store,
    /// The process cannot afford it now.
    Memory(Short),
}

impl From<Unreadable> for Missing {
    fn from(why: Unreadable) -> Self {
        match why {
            Unreadable::Gone => Self::Gone,
            Unreadable::Origin => Self::Origin,
            Unreadable::Store => Self::Store,
        }
    }
}

impl From<Missing> for Fault {
    fn from(missing: Missing) -> Self {
        match missing {
            Missing::Gone => Self::new("not_found", "No origin has this segment of the recording."),
            Missing::Origin => Self::new(
                Self::CUT_OFF.kind,
                "An origin that may have the recording does not answer.",
            ),
            Missing::Store => Self::new("unavailable", "The object store is unavailable."),
            Missing::Memory(short) => short.into(),
        }
    }
}

/// Finds and loads recordings. Clones are the same.
#[derive(Clone, derive_more::Debug)]
#[debug("Library")]
pub struct Library(Arc<Shelves>);

struct Shelves {
    origins: OriginList,
    /// Started with the first question.
    thread: OnceLock<Thread>,
    settings: Settings,
    rows: KnownRows,
    listings: Listings,
    segments: Arc<Segments>,
    files: Files,
    unfolding: Unfolding,
}

/// The library's runtime, which any task may drop.
struct Thread(Option<Runtime>);

impl Drop for Thread {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// What is kept counts by its bytes.
#[derive(Clone)]
pub struct Bytes;

/// A cache whose size follows the memory limit. It has one shard, because a shard keeps nothing that is larger than its part.
pub fn cache<K: Eq + Hash, V: Clone, W: Weighter<K, V> + Clone>(
    budget: &Budget,
    size: CacheSize,
    weighter: W,
) -> Cache<K, V, W> {
    let options = quick_cache::OptionsBuilder::new()
        .shards(1)
        .estimated_items_capacity(256)
        .weight_capacity(budget.cache(size.part, size.max))
        .build();
    let Ok(options) = options else {
        unreachable!("both capacities are set");
    };
    Cache::with_options(options, weighter, Default::default(), Default::default())
}

impl Library {
    /// The recordings of these origins.
    pub fn new(origins: &OriginList, settings: Settings, budget: &Budget) -> Self {
        Self(Arc::new(Shelves {
            origins: origins.with_own_connections(),
            thread: OnceLock::new(),
            settings,
            rows: KnownRows::new(),
            listings: Listings::new(budget),
            segments: Arc::new(Segments::new(budget)),
            files: Files::new(budget),
            unfolding: Unfolding::new(budget),
        }))
    }

    /// A library without origins.
    #[cfg(any(test, feature = "testing"))]
    pub fn unreachable() -> Self {
        let calls = node::metrics::Calls::made(&node::metrics::Metrics::new("edge", "edge-0"));
        let client = node::origins::Client::new(node::link::Settings::default(), None, calls);
        let addresses = tokio::sync::watch::channel(node::link::Addresses::default()).1;
        Self::new(
            &OriginList::new(client, addresses),
            Settings::default(),
            &Budget::unlimited(),
        )
    }

    /// The content of a recording segment. `account` pays for it, unless another viewer uses it.
    pub async fn load(
        &self,
        key: &StreamKey,
        segment: &Segment,
        account: &Account,
    ) -> Result<Loaded, Missing> {
        let place = (key.clone(), self.generation(key), *segment);
        let reserved = self.0.segments.reserve(&place, account)?;
        if reserved.loaded().is_none() {
            // The task keeps the permit if the viewer leaves: the origin goes on reading.
            let (library, reserved) = (self.clone(), reserved.clone());
            self.run(async move {
                let (key, generation, segment) = &place;
                let fetch = async {
                    Ok(library
                        .reader(key)
                        .since(*generation)
                        .content(key, segment)
                        .await?)
                };
                library
                    .0
                    .segments
                    .fill(place.clone(), &reserved, fetch)
                    .await;
            })
            .await;
        }
        reserved.loaded().unwrap_or(Err(Missing::Origin))
    }

    /// The content of a segment that was the newest one for a while: a longer one may have taken its place.
    pub async fn load_part(
        &self,
        key: &StreamKey,
        segment: &Segment,
        account: &Account,
    ) -> Result<Loaded, Missing> {
        let missing = match self.load(key, segment, account).await {
            found @ (Ok(_) | Err(Missing::Memory(_))) => return found,
            Err(missing) => missing,
        };
        let found = self.find_newest(key, Audience::Operator).await;
        let has_all = |longer: &Segment| {
            let frames = longer.first..=longer.next;
            longer.epoch == segment.epoch
                && frames.contains(&segment.first)
                && frames.contains(&segment.next)
        };
        let segments = found.newest.entries().iter().filter(|it| !it.is_fold());
        let mut segments = segments.map(|entry| entry.segment);
        let longer = segments.find(|other| other != segment && has_all(other));
        let loaded = self.load(key, &longer.ok_or(missing)?, account).await?;
        let content = Arc::new(loaded.until(segment.next));
        Ok(Loaded { content, ..loaded })
    }

    /// Deletes a recording, by the admin API of an origin. `None` if the edge ends.
    pub async fn delete(&self, key: &StreamKey) -> Option<ApiReply> {
        let stream = StreamPath(key.path());
        let library = self.clone();
        self.run(async move {
            let call = DeleteRecording { stream }.call();
            let delete = async { Chosen::among(&library.0.origins).await?.call(call).await };
            operate::within(CALL_TIMEOUT, delete).await
        })
        .await
    }

    /// Runs something to its end in the library's thread. `None` if the thread ends.
    async fn run<T: Send + 'static>(
        &self,
        act: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.runtime()?.spawn(node::task::boxed(act)).await.ok()
    }

    /// Runs something in the library's threads, for as long as the caller waits. A viewer who leaves must not leave a question behind.
    pub async fn ask<T: Send + 'static>(
        &self,
        question: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut task = JoinSet::new();
        task.spawn_on(node::task::boxed(question), self.runtime()?.handle());
        task.join_next().await?.ok()
    }

    fn runtime(&self) -> Option<&Runtime> {
        let thread = self.0.thread.get_or_init(|| {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                // One thread may be busy with a very long playlist or file.
                .worker_threads(2)
                .thread_name("library")
                .enable_all()
                .build();
            if let Err(error) = &runtime {
                warn!(%error, "cannot play recordings");
            }
            if let Ok(runtime) = &runtime {
                runtime.spawn(node::task::boxed(self.0.segments.clone().expire()));
            }
            Thread(runtime.ok())
        });
        thread.0.as_ref()
    }

    /// The order of the origins depends on the stream, so that they share the reads.
    fn reader(&self, key: &StreamKey) -> Reader {
        let text = key.to_string();
        let mut origins = self.0.origins.all();
        origins.sort_by_cached_key(|origin| preference(&text, origin.name()));
        Reader::for_viewers(origins)
    }
}
