//! Recordings and VOD files, for those who have a grant.

use std::ops::Range;
use std::sync::Arc;

use api::ApiReply;
use model::{LogIndex, StreamKey};
use node::budget::{Need, Permit};
use recording::broadcast::Part;
use recording::sessions::Tickets;
use recording::{Entry, Format, Segment, Timeline, Version};

use edge_access::{Delete, Gate, Grant, Play};
use edge_cluster::library::{Audience, Exported, Found, Library, Loaded, Missing};
use edge_config::prices;

/// The [`Library`] as sessions and HTTP routes see it. Clones are the same.
#[derive(Clone, Debug)]
pub struct Recordings {
    library: Library,
    gate: Gate,
}

impl Recordings {
    pub const fn new(library: Library, gate: Gate) -> Self {
        Self { library, gate }
    }

    /// The grant of an operator with this ticket; `None` if the ticket is not valid for the stream.
    pub async fn admit_operator(
        &self,
        stream: StreamKey,
        ticket: &str,
        own_token: &[u8],
    ) -> Result<Option<Grant<Play>>, Missing> {
        let is_valid = self.library.has_ticket(&stream, ticket, own_token).await?;
        Ok(is_valid.then(|| Grant::play_as_operator(stream, Tickets::broadcast_of(ticket))))
    }

    /// A viewer may know the name of a segment from before its broadcast was closed, trimmed or deleted.
    async fn part(&self, grant: &Grant<Play>, segment: &Segment) -> Result<Part, Missing> {
        if grant.only_broadcast().is_some() {
            self.check_broadcast(grant, segment).await?;
        }
        let audience = grant.audience();
        let part = self
            .library
            .part_for(grant.stream(), segment, audience)
            .await?;
        self.still_holds(grant, audience)
            .then_some(part)
            .ok_or(Missing::Gone)
    }

    /// Fails unless a segment belongs to the only broadcast that the grant opens.
    async fn check_broadcast(&self, grant: &Grant<Play>, segment: &Segment) -> Result<(), Missing> {
        let has = |found: &Found| found.grouping.is_of_session(&found.newest, segment);
        if has(&self.find(grant).await) {
            return Ok(());
        }
        // The first segment of a publish may still be open.
        match self.find_newest(grant).await {
            found if has(&found) => Ok(()),
            found if found.is_unavailable => Err(Missing::Origin),
            _ => Err(Missing::Gone),
        }
    }

    /// The library may have waited for a lease, and with it for settings that end the grant or narrow its audience.
    fn still_holds(&self, grant: &Grant<Play>, audience: Audience) -> bool {
        grant.watch().review(&self.gate).is_ok() && grant.audience() == audience
    }

    fn if_still_granted(&self, grant: &Grant<Play>, audience: Audience, found: Found) -> Found {
        let found = match grant.only_broadcast() {
            Some(id) => found.of_session(Some(id)),
            None => found,
        };
        if found.newest.entries().is_empty() || self.still_holds(grant, audience) {
            return found;
        }
        found.unavailable("the access to this recording has just changed: try again")
    }

    /// Fails unless the grant still opens all frames of an entry.
    async fn check(&self, grant: &Grant<Play>, entry: &Entry) -> Result<(), Missing> {
        let part = self.part(grant, &entry.segment).await?;
        (part.of_entry(*entry) == Some(*entry)).ok_or(Missing::Gone)
    }

    /// The moment before media is loaded, for [`Self::until_withdrawn`].
    pub fn generation(&self, stream: &StreamKey) -> LogIndex {
        self.library.generation(stream)
    }

    /// Waits until the grant may no longer open the frames of these entries, which were loaded in this generation.
    pub async fn until_withdrawn(
        &self,
        grant: &Grant<Play>,
        entries: &[Entry],
        mut generation: LogIndex,
    ) {
        loop {
            let changed = self.library.changed();
            if self.is_withdrawn(grant, entries, &mut generation).await {
                return;
            }
            changed.await;
        }
    }

    /// Whether the grant no longer opens the frames of these entries. `generation` is that of the load, or of the previous call.
    pub async fn is_withdrawn(
        &self,
        grant: &Grant<Play>,
        entries: &[Entry],
        generation: &mut LogIndex,
    ) -> bool {
        let now = self.generation(grant.stream());
        // Streams share generations, so only a listing tells whether this recording was erased.
        let is_erased =
            std::mem::replace(generation, now) != now && !self.has_first(grant, entries).await;
        is_erased || !self.withholds_none(grant, entries).await
    }

    /// See [`Library::confirmed_position`]. The result of [`Self::is_withdrawn`] holds while this position stays the same.
    pub async fn confirmed_position(&self) -> Option<LogIndex> {
        self.library.confirmed_position().await
    }

    async fn has_first(&self, grant: &Grant<Play>, entries: &[Entry]) -> bool {
        let found = self.find_newest(grant).await;
        let has = |first: &Entry| {
            let mut listed = found.newest.entries().iter().map(|entry| entry.segment);
            listed.any(|other| {
                other.epoch == first.segment.epoch
                    && (other.first..other.next).contains(&first.from)
            })
        };
        entries.first().is_some_and(has)
    }

    /// No operator hides a part of a VOD file, so that needs no lease.
    async fn withholds_none(&self, grant: &Grant<Play>, entries: &[Entry]) -> bool {
        for entry in entries {
            match self.check(grant, entry).await {
                Ok(()) => {}
                Err(Missing::Gone) => return false,
                Err(_) => return self.find(grant).await.is_file,
            }
        }
        true
    }

    /// See [`Library::find`].
    pub async fn find(&self, grant: &Grant<Play>) -> Found {
        let audience = grant.audience();
        let found = self.library.find(grant.stream(), audience).await;
        self.if_still_granted(grant, audience, found)
    }

    /// See [`Library::find_newest`].
    pub async fn find_newest(&self, grant: &Grant<Play>) -> Found {
        let audience = grant.audience();
        let found = self.library.find_newest(grant.stream(), audience).await;
        self.if_still_granted(grant, audience, found)
    }

    /// See [`Library::unfold`]. `timeline` must be what was found for the grant.
    pub async fn unfold(
        &self,
        grant: &Grant<Play>,
        timeline: &Arc<Timeline>,
        part: Range<u64>,
        price: u64,
    ) -> Result<(Arc<Timeline>, Option<Permit>), Missing> {
        let payer = (grant.account(), price);
        self.library
            .unfold(grant.stream(), timeline, part, payer)
            .await
    }

    /// The entries of one fold, with the permit for a timeline that has them. See [`Library::entries_of`].
    pub async fn entries_of(
        &self,
        grant: &Grant<Play>,
        fold: &Entry,
    ) -> Result<(Vec<Entry>, Permit), Missing> {
        let price = fold.segments().saturating_mul(prices::LISTED_SEGMENT);
        let permit = grant
            .account()
            .take(price, Need::Running)
            .map_err(Missing::Memory)?;
        Ok((self.library.entries_of(grant.stream(), fold).await?, permit))
    }

    /// Runs work whose time grows with a recording, so that it does not delay the live viewers of the caller's shard.
    pub async fn aside<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.library.ask(work).await
    }

    /// The frames of a segment that the grant opens. See [`Library::load`].
    pub async fn load(&self, grant: &Grant<Play>, segment: &Segment) -> Result<Loaded, Missing> {
        Ok(self.load_trimmed(grant, segment).await?.0)
    }

    /// The same, with the name that has the duration of those frames.
    pub async fn load_trimmed(
        &self,
        grant: &Grant<Play>,
        segment: &Segment,
    ) -> Result<(Loaded, Segment), Missing> {
        let part = self.part(grant, segment).await?;
        let mut loaded = self
            .library
            .load(grant.stream(), segment, grant.account())
            .await?;
        if let Some(trimmed) = part.of_content(&loaded) {
            loaded.content = Arc::new(trimmed);
        }
        Ok((loaded, part.of_segment(*segment)))
    }

    /// The whole segment of an entry, for a file, which takes only the entry's frames. See [`Library::load_part`].
    pub async fn load_part(&self, grant: &Grant<Play>, entry: &Entry) -> Result<Loaded, Missing> {
        self.check(grant, entry).await?;
        self.library
            .load_part(grant.stream(), &entry.segment, grant.account())
            .await
    }

    /// See [`Library::export`].
    pub async fn export(
        &self,
        grant: &Grant<Play>,
        format: Format,
        found: &Found,
    ) -> Result<Arc<Exported>, Missing> {
        self.library
            .export(grant.stream(), format, found, grant.account())
            .await
    }

    /// See [`Library::export_earlier`].
    pub async fn export_earlier(
        &self,
        grant: &Grant<Play>,
        (format, version): (Format, Version),
        found: &Found,
    ) -> Result<Arc<Exported>, Missing> {
        let key = grant.stream();
        self.library
            .export_earlier(key, (format, version), found, grant.account())
            .await
    }

    /// See [`Library::delete`].
    pub async fn delete(&self, grant: &Grant<Delete>) -> Option<ApiReply> {
        self.library.delete(grant.stream()).await
    }
}
