//! Opens readers, and lets those of one stream share its feed.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use media::View;
use model::StreamKey;
use node::budget::Short;
use parking_lot::Mutex;
use relay::Reach;

use super::{Feed, Reader};
use crate::times::{Given, Times};
use edge_access::{Grant, Play};
use edge_cluster::streams::{self, OutputCharge};
use edge_observe::trace::{Fault, RequestTrace};

/// How far back a stream can be read, in milliseconds: longer than it takes until another edge replaces a lost one.
const PAST_MS: u64 = 12_000;

/// Where readers begin. Clones are the same.
#[derive(Clone)]
pub struct Readers {
    streams: streams::Handle,
    join_ms: u32,
    /// [`Reach::Past`] for readers [with the times of the publish](Self::with_publish_times).
    reach: Reach,
    feeds: Arc<Mutex<HashMap<StreamKey, Weak<Feed>>>>,
}

impl Readers {
    /// Readers join at most `join_age` behind the live point.
    pub fn new(streams: &streams::Handle, join_age: Duration) -> Self {
        Self {
            streams: streams.clone(),
            join_ms: u32::try_from(join_age.as_millis()).unwrap_or(u32::MAX),
            reach: Reach::Live,
            feeds: Arc::default(),
        }
    }

    /// Readers of the first tracks, with the times of each publish's [timeline](segment::timeline). Those are the same in a stream
    /// and in its renditions, and jump when the publisher changes. The caller reports to the viewer's trace, since it may combine
    /// several readers.
    pub fn with_publish_times(streams: &streams::Handle, join_age: Duration) -> Self {
        Self {
            reach: Reach::Past,
            ..Self::new(streams, join_age)
        }
    }

    /// Readers like these, whose [audience](Self::audience) is counted apart.
    pub fn apart(&self) -> Self {
        Self {
            feeds: Arc::default(),
            ..self.clone()
        }
    }

    /// Why nothing of a stream has arrived. Call it before the reader is dropped.
    pub fn why_absent(&self, grant: &Grant<Play>) -> Fault {
        let feed = self
            .feeds
            .lock()
            .get(grant.live_stream())
            .and_then(Weak::upgrade);
        let is_published = feed.is_some_and(|it| it.shared.state.lock().has_publisher);
        self.streams.why_absent(grant.stream(), is_published)
    }

    /// How many readers each stream has.
    pub fn audience(&self) -> Vec<(StreamKey, usize)> {
        let feeds = self.feeds.lock();
        let readers = feeds
            .iter()
            .map(|(key, it)| (key.clone(), it.strong_count()));
        readers.filter(|(_, readers)| *readers > 0).collect()
    }

    /// Begins to read a stream some seconds ago, with the times of its publishers.
    pub fn join_past(&self, grant: &Grant<Play>) -> Reader {
        let key = grant.live_stream().clone();
        let limits = media::Limits {
            time_ms: PAST_MS,
            ..media::Limits::DEFAULT
        };
        let feed = Feed::new(
            &self.streams,
            (key, Reach::Past),
            limits,
            None,
            OutputCharge::free(),
        );
        Reader::new(Arc::new(feed), View::from_tail(), grant)
    }

    /// Begins to read a stream for a job, which has a permit of its own.
    pub fn join(&self, grant: &Grant<Play>) -> Reader {
        let Ok(reader) = self.join_with(grant, || Ok::<_, !>(OutputCharge::free()));
        reader
    }

    /// Begins to read a stream for a viewer.
    ///
    /// # Errors
    /// The memory budget has no room for another stream.
    pub fn watch(&self, grant: &Grant<Play>) -> Result<Reader, Short> {
        self.join_with(grant, || {
            self.streams.charge(grant.live_stream(), grant.account())
        })
    }

    fn join_with<E>(
        &self,
        grant: &Grant<Play>,
        charge: impl FnOnce() -> Result<OutputCharge, E>,
    ) -> Result<Reader, E> {
        let key = grant.live_stream();
        let mut feeds = self.feeds.lock();
        let known = feeds.get(key).and_then(Weak::upgrade);
        let feed = match known.filter(|it| it.shared.state.lock().short.is_none()) {
            Some(feed) => feed,
            None => {
                // Dead entries are removed only before the map grows, so that many new streams do not take quadratic time.
                if feeds.len() == feeds.capacity() {
                    feeds.retain(|_, feed| feed.strong_count() > 0);
                    let room = feeds.len();
                    feeds.reserve(room);
                }
                let wanted = (key.clone(), self.reach);
                let (limits, span) = (media::Limits::DEFAULT, grant.trace().place());
                let feed = Arc::new(Feed::new(&self.streams, wanted, limits, span, charge()?));
                feeds.insert(key.clone(), Arc::downgrade(&feed));
                feed
            }
        };
        drop(feeds);
        feed.shared.charge.join(grant.account());
        self.streams.jobs().note_viewer(key, grant.address());
        let reader = Reader::new(feed, crate::joining::view(grant, self.join_ms), grant);
        Ok(match self.reach {
            Reach::Live => reader,
            Reach::Past => {
                let mut reader = reader.with_times(Times::of_publishes, Given::unchanged());
                (reader.trace, reader.awaits_past) = (RequestTrace::default(), true);
                reader
            }
        })
    }
}
