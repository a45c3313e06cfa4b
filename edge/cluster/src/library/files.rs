//! Recordings as files.

use std::sync::Arc;
use std::time::Duration;

use model::StreamKey;
use node::budget::{Account, Budget, Need, Permit, SharedPermit, Short};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::{EntityTag, Entry, Export, Exporter, Format, Plan, Version};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::{Bytes, Found, Library, Loaded, Missing, cache};
use edge_config::limits::{FILES_CACHE, FILES_INDEXED, GROWING_CACHE, INDEXED_MS_MAX};
use edge_config::prices;

/// For how long files are served that lack a segment. Its origin may return, or its file may be repaired.
const INCOMPLETE_FOR: Duration = Duration::from_secs(30);

/// The files of one version of a recording.
#[derive(Debug)]
pub struct Exported {
    pub export: Export,
    /// The tag of each file.
    pub tags: Vec<EntityTag>,
    /// Segments that could not be read, and the worst reason.
    pub lost: Option<(usize, Missing)>,
    made: Instant,
    in_use: SharedPermit,
}

impl Exported {
    /// The permit that a response needs to keep it.
    pub fn permit(&self, account: &Account) -> Result<Arc<Permit>, Short> {
        self.in_use.take(account, self.memory())
    }

    fn memory(&self) -> u64 {
        let files = self.export.files.iter().map(recording::File::memory);
        (files.sum::<usize>() + 1_024) as u64
    }
}

/// The indexes that are kept for further requests.
pub(super) struct Files {
    exported: Cache<(StreamKey, Format, Version), Arc<Exported>, Bytes>,
    /// Of recordings that grow, without their unfinished segment.
    growing: Cache<(StreamKey, Format), Arc<Exporter>, Bytes>,
    plans: Cache<(StreamKey, Format), Arc<Planned>, Bytes>,
    /// Files whose index is being made: their recordings are read from the beginning to the end.
    indexing: Semaphore,
    /// Clients name earlier versions at will, so those are made one at a time and leave room for the current ones.
    rebuilding: Semaphore,
}

/// The beginning of a plan.
struct Planned {
    plan: Plan,
    /// The segments that it has had.
    count: usize,
    /// Of those and the next one, which decides whether the last of them is read.
    version: Version,
}

impl Weighter<(StreamKey, Format, Version), Arc<Exported>> for Bytes {
    fn weight(&self, _: &(StreamKey, Format, Version), exported: &Arc<Exported>) -> u64 {
        exported.memory()
    }
}

impl Weighter<(StreamKey, Format), Arc<Exporter>> for Bytes {
    fn weight(&self, _: &(StreamKey, Format), exporter: &Arc<Exporter>) -> u64 {
        exporter.memory().max(1) as u64
    }
}

impl Weighter<(StreamKey, Format), Arc<Planned>> for Bytes {
    fn weight(&self, _: &(StreamKey, Format), planned: &Arc<Planned>) -> u64 {
        planned.plan.memory().max(1) as u64
    }
}

impl Files {
    pub(super) fn new(budget: &Budget) -> Self {
        Self {
            exported: cache(budget, FILES_CACHE, Bytes),
            growing: cache(budget, GROWING_CACHE, Bytes),
            plans: cache(budget, GROWING_CACHE, Bytes),
            indexing: Semaphore::new(FILES_INDEXED),
            rebuilding: Semaphore::new(1),
        }
    }
}

impl Library {
    /// What there is of a recording, as files.
    pub async fn export(
        &self,
        key: &StreamKey,
        format: Format,
        found: &Found,
        account: &Account,
    ) -> Result<Arc<Exported>, Missing> {
        let entries = found.newest.entries();
        let is_long = found.newest.duration_ms() > INDEXED_MS_MAX;
        let version = Version::of(entries, is_long || self.is_rolling(key, format, found));
        let (place, all) = ((key.clone(), format, version), &self.0.files.exported);
        all.remove_if(&place, |it| {
            it.lost.is_some() && it.made.elapsed() > INCOMPLETE_FOR
        });
        let make = self.make(key, (format, version), entries, found, account);
        all.get_or_insert_async(&place, make).await
    }

    /// The files of an earlier version. [`Missing::Gone`] unless they are in memory, or the recording has only grown since.
    pub async fn export_earlier(
        &self,
        key: &StreamKey,
        (format, version): (Format, Version),
        found: &Found,
        account: &Account,
    ) -> Result<Arc<Exported>, Missing> {
        let make = async {
            let entries = version.entries(found.newest.entries());
            let entries = entries.ok_or(Missing::Gone)?;
            let last_ms = entries.last().map_or(0, |last| last.position_ms);
            if !version.is_planned && last_ms > INDEXED_MS_MAX {
                return Err(Missing::Gone);
            }
            let _turn = self.0.files.rebuilding.acquire().await;
            self.make(key, (format, version), &entries, found, account)
                .await
        };
        let (place, all) = ((key.clone(), format, version), &self.0.files.exported);
        all.get_or_insert_async(&place, make).await
    }

    /// Whether the oldest segments are removed while the recording grows. It would have to be read again for each version.
    fn is_rolling(&self, key: &StreamKey, format: Format, found: &Found) -> bool {
        let before = self.0.files.growing.get(&(key.clone(), format));
        before.filter(|_| found.is_growing).is_some_and(|before| {
            let now = found.timeline.entries();
            let has = |entry: &Entry| now.iter().any(|it| it.segment == entry.segment);
            before.entries().next() != now.first() && before.entries().next_back().is_some_and(has)
        })
    }

    async fn make(
        &self,
        key: &StreamKey,
        (format, version): (Format, Version),
        entries: &[Entry],
        found: &Found,
        account: &Account,
    ) -> Result<Arc<Exported>, Missing> {
        let _turn = self.0.files.indexing.acquire().await;
        let hour = if version.is_planned {
            prices::PLANNED_HOUR
        } else {
            prices::INDEXED_HOUR
        };
        let ms: u64 = entries.iter().map(|it| it.segment.duration_ms).sum();
        let _permit = account
            .take(ms.saturating_mul(hour) / 3_600_000, Need::Running)
            .map_err(Missing::Memory)?;
        let mut reader = Reader {
            library: self,
            account,
            key,
            lost: None,
        };
        // Only the newest version of a growing recording is worth continuing.
        let finished = found.timeline.entries();
        let kept = (found.is_growing && entries.starts_with(finished)).then_some(finished.len());
        let export = match version.is_planned {
            true => reader.plan(format, entries, kept).await?,
            false => reader.index(format, entries, kept).await?,
        };
        if let Some((_, why)) = reader.lost.filter(|_| export.files.is_empty()) {
            return Err(why);
        }
        let tags = export.files.iter().map(|file| version.tag(format, file));
        Ok(Arc::new(Exported {
            tags: tags.collect(),
            export,
            lost: reader.lost,
            made: Instant::now(),
            in_use: SharedPermit::default(),
        }))
    }
}

/// Reads the segments of a recording for its files.
struct Reader<'a> {
    library: &'a Library,
    account: &'a Account,
    key: &'a StreamKey,
    lost: Option<(usize, Missing)>,
}

impl Reader<'_> {
    /// Files whose index is made of the names of the segments. The next version can continue before the `kept` one.
    async fn plan(
        &mut self,
        format: Format,
        entries: &[Entry],
        kept: Option<usize>,
    ) -> Result<Export, Missing> {
        let (place, plans) = ((self.key.clone(), format), &self.library.0.files.plans);
        let version = |count| Some(Version::of(entries.get(..=count)?, true));
        let before = plans.get(&place);
        let before = before.filter(|it| version(it.count) == Some(it.version));
        let (mut plan, known) =
            before.map_or_else(|| (Plan::new(format), 0), |it| (it.plan.clone(), it.count));
        let mut is_due = false;
        for (count, entry) in entries.iter().enumerate().skip(known) {
            if kept == Some(count + 1)
                && self.lost.is_none()
                && let Some(version) = version(count)
            {
                let planned = Planned {
                    plan: plan.clone(),
                    count,
                    version,
                };
                plans.insert(place.clone(), Arc::new(planned));
            }
            if !is_due && !plan.needs(entries, count) {
                plan.skip(entry);
                continue;
            }
            let content = self.read(entry).await?;
            // The next segment stands in for one that is lost.
            is_due = content.is_none();
            if let Some(content) = content {
                plan.push(entry, &content);
            }
        }
        Ok(plan.finish())
    }

    /// Files with an index of every frame. The next version can continue after `kept` segments.
    async fn index(
        &mut self,
        format: Format,
        entries: &[Entry],
        kept: Option<usize>,
    ) -> Result<Export, Missing> {
        let (place, growing) = ((self.key.clone(), format), &self.library.0.files.growing);
        let before = growing.get(&place);
        let before = before.filter(|it| entries.iter().take(it.entries().len()).eq(it.entries()));
        let mut exporter = before.map_or_else(|| Exporter::new(format), |it| (*it).clone());
        let known = exporter.entries().len();
        for (entry, count) in entries.iter().zip(1..).skip(known) {
            if let Some(content) = self.read(entry).await? {
                exporter.push(entry, &content);
            }
            // A segment that is lost leaves a gap, and may be found the next time.
            if kept == Some(count) && self.lost.is_none() {
                growing.insert(place.clone(), Arc::new(exporter.clone()));
            }
        }
        Ok(exporter.finish())
    }

    /// The content of a segment. `None` if it is lost.
    async fn read(&mut self, entry: &Entry) -> Result<Option<Loaded>, Missing> {
        match self
            .library
            .load_part(self.key, &entry.segment, self.account)
            .await
        {
            Ok(content) => Ok(Some(content)),
            Err(why @ (Missing::Gone | Missing::Origin)) => {
                let (count, worst) = self.lost.unwrap_or((0, why));
                self.lost = Some((count + 1, worst.max(why)));
                Ok(None)
            }
            // The segment exists, so the file must not have a gap instead.
            Err(why @ (Missing::Store | Missing::Memory(_))) => Err(why),
        }
    }
}
