//! Lists the segments of one recording, and all recordings.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use fabric::limits::RECORDING_NAMES_MAX;
use fabric::v1::{CatalogRow, RecordingList, RecordingQuery, RecordingSummary, SessionMarks};
use ledger::tables::Schema as _;
use model::StreamKey;
use recording::sessions::Tickets;
use recording::{Outline, Recording, Segment, packed};
use tokio::time::Instant;
use tonic::Status;

use super::{Service, refusal};
use origin_raft::not_enabled;
use origin_recorder::catalog::{self, Row};
use origin_recorder::vod_files::Found;
use origin_recorder::{Age, Problem, Recorder, Wanted, stream_named};

/// How long an answer waits for the object store. The reader then asks again.
const STORE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// How long a list waits for the log. Without a majority it shows what this origin knows.
const LOG_TIMEOUT: Duration = Duration::from_millis(300);

/// How long it waits for the catalog to be complete after a start, and how often that is checked.
const SCAN_TIMEOUT: Duration = Duration::from_secs(2);
const SCAN_AGAIN: Duration = Duration::from_millis(50);

/// How often the recorder is asked for the newest segment, and how long it has each time.
const NEWEST_ATTEMPTS: usize = 10;
const NEWEST_AGAIN: Duration = Duration::from_millis(10);

/// How long an answer waits for the last segments of a recording that has ended.
const FINISH_TIMEOUT: Duration = Duration::from_millis(400);

/// Packed names in one message: about 250 kB, and 1.5 MB at most.
pub(super) const PACKED_MAX: usize = 16_384;

impl Service {
    pub const fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// The answer to `List`.
    pub(super) async fn lists(
        &self,
        key: &StreamKey,
        query: &RecordingQuery,
    ) -> Result<Vec<RecordingList>, Status> {
        let sessions = || Some(self.sessions(key, query));
        if query.marks_only {
            return Ok(vec![RecordingList {
                sessions: sessions(),
                ..RecordingList::default()
            }]);
        }
        let row = catalog::read(&self.raft, key).await.ok().flatten();
        let mut head = RecordingList {
            published: self.hub.is_claimed(key),
            recording: self.recorder.records(key),
            carries: self.hub.publication(key).is_some(),
            keeps_all: self.recorder.keeps_all(key),
            has_losses: row
                .as_ref()
                .is_some_and(|it| self.recorder.repair().losses.has_losses(key, it)),
            ..RecordingList::default()
        };
        head.recording = head.recording || !self.until_finished(key).await;
        // Before the others: what is complete meanwhile is among them.
        if query.follows
            && let Some(newest) = self.newest(key).await
        {
            head.newest = newest.to_string();
        }
        let outline = if query.since_ms == u64::MAX {
            Outline::default()
        } else {
            self.list_stores(key, query, row.as_ref(), &mut head)
                .await?
        };
        let carried = self.hub.publication(key).map(|(_, epoch)| epoch);
        let mut lists = in_messages(&head, &outline, query.packed);
        lists[0].sessions = sessions();
        lists[0].catalog = row.map(
            |Row {
                 catalog, version, ..
             }| CatalogRow {
                row: catalog.recording.encode(),
                version: version.0,
                since: catalog.since.0,
                // Media does not wait for the log.
                bound: catalog.bound.max(carried.unwrap_or_default()).0,
                last: catalog.last.max(carried.unwrap_or_default()).0,
                start_entry: catalog.start.entry,
                start_ms: catalog.start.wall_ms,
            },
        );
        Ok(lists)
    }

    /// The segments in the folder, the object store and a VOD file. `head` gets the state of these stores.
    async fn list_stores(
        &self,
        key: &StreamKey,
        query: &RecordingQuery,
        row: Option<&Row>,
        head: &mut RecordingList,
    ) -> Result<Outline, Status> {
        let wanted = wanted(query);
        let (of, asked) = (key.clone(), wanted.clone());
        let own = self.with_files(move |it| it.listing(&of, &asked)).await?;
        let (mut outline, mut oldest) = (own.outline, own.oldest);
        (head.store_is_slow, head.is_indexing) = (own.is_indexing, own.is_indexing);
        let summary = row.and_then(|row| row.catalog.recording.summary());
        let may_be_stored = summary.is_some() || !self.recorder.repair().scans.knows_bucket().await;
        if let Some(bucket) = self.recorder.bucket()
            && (may_be_stored || bucket.may_probe())
        {
            let recording = row.map(|row| &row.catalog.recording);
            let listed = bucket
                .list(key, recording, Age::Recent(STORE_TIMEOUT))
                .await;
            let (all, asked) = (listed.segments.clone(), wanted.clone());
            outline.add(&self.with_files(move |_| Ok(asked.of_list(&all))).await?);
            let first = listed.segments.first();
            oldest = oldest.into_iter().chain(first).min();
            match listed.problem.filter(|_| may_be_stored) {
                Some(Problem::Slow) => head.store_is_slow = true,
                Some(Problem::Failed(why)) => head.store_error = why.to_string(),
                // A lifecycle rule has removed its beginning.
                None if query.since_ms == 0
                    && summary.is_some_and(|it| {
                        oldest.is_none_or(|first| first.wall_ms > it.began_ms)
                    }) =>
                {
                    self.recorder.repair().check(key);
                }
                None => {}
            }
        }
        if own.is_indexing || row.is_some() && summary.is_none() && oldest.is_some() {
            // An operator has put files there, or has removed some.
            self.recorder.repair().check(key);
        }
        if let Some(vod_files) = self.recorder.vod_files() {
            match vod_files.find(key).await {
                Found::VodFile(vod) => {
                    head.is_file = true;
                    oldest = oldest.into_iter().chain(vod.segments().next()).min();
                    let segments = vod
                        .segments()
                        .filter(|it| wanted.walls.contains(&it.wall_ms));
                    outline.segments.extend(segments);
                }
                Found::Unplayable(why) => head.unplayable = why.to_string(),
                Found::Preparing => head.preparing = true,
                Found::Nothing => {}
            }
        }
        head.oldest_ms = oldest.map_or(0, |segment| segment.wall_ms);
        Ok(outline)
    }

    /// The rows of the stream's broadcasts, unless the caller has them.
    fn sessions(&self, key: &StreamKey, query: &RecordingQuery) -> SessionMarks {
        let gap_ms = self.recorder.broadcasts().setup().gap_ms;
        if query.has_rows {
            return SessionMarks {
                gap_ms,
                ..SessionMarks::default()
            };
        }
        let (is_uncertain, tables) = (!self.recorder.has_started(), self.raft.tables());
        let tickets = tables
            .get::<Tickets>(&key.to_string())
            .row
            .filter(|_| query.marks_only);
        SessionMarks {
            version: settings::broadcast::version(&tables, key).0,
            decisions: settings::broadcast::decisions(&tables, key).encode(),
            token_fingerprint: self.recorder.token_fingerprint(),
            tickets: tickets.map(|row| row.encode()).unwrap_or_default(),
            is_uncertain,
            gap_ms,
        }
    }

    /// Waits until the last segments of a recording are written; false if they are not in time. Edges would take a list without
    /// them for the whole recording.
    async fn until_finished(&self, key: &StreamKey) -> bool {
        let until = Instant::now() + FINISH_TIMEOUT;
        while self.recorder.is_finishing(key) {
            if Instant::now() >= until {
                return false;
            }
            tokio::time::sleep(NEWEST_AGAIN).await;
        }
        true
    }

    /// What there is of the segment that is being made. The recorder prepares it for whoever asks first.
    async fn newest(&self, key: &StreamKey) -> Option<Segment> {
        for _ in 0..NEWEST_ATTEMPTS {
            if !self.recorder.records(key) {
                return None;
            }
            if let Some(newest) = self.recorder.newest(key) {
                return Some(newest);
            }
            tokio::time::sleep(NEWEST_AGAIN).await;
        }
        None
    }

    /// The streams that have a recording here, or in the catalog.
    pub(super) async fn streams(&self) -> Result<BTreeSet<StreamKey>, Status> {
        let mut all = self.with_files(|it| it.folder().streams()).await?.streams;
        let tables = self.raft.tables();
        let rows = tables
            .rows::<Recording>()
            .filter(|(_, row)| row.summary().is_some());
        all.extend(rows.filter_map(|(name, _)| stream_named(name)));
        if let Some(bucket) = self.recorder.bucket()
            && !self.recorder.repair().scans.knows_bucket().await
        {
            all.extend(bucket.streams().await.map_err(refusal)?);
        }
        Ok(all)
    }

    /// All recordings of the cluster, in the order of their names. Fails while the catalog is incomplete.
    pub async fn summarize(&self) -> Result<Vec<RecordingSummary>, Status> {
        self.raft.running()?;
        let _ = tokio::time::timeout(LOG_TIMEOUT, self.raft.barrier()).await;
        self.raft.tables().enabled().ok_or_else(not_enabled)?;
        let until = Instant::now() + SCAN_TIMEOUT;
        while !self.recorder.repair().scans.knows_all().await {
            if Instant::now() >= until {
                return Err(Status::failed_precondition(
                    "the catalog is not complete yet",
                ));
            }
            tokio::time::sleep(SCAN_AGAIN).await;
        }
        let live = self.raft.streams(usize::MAX).await?.into_iter();
        let live: HashMap<_, _> = live.map(|(key, it)| (key.canonical(), it.epoch)).collect();
        let tables = self.raft.tables();
        let recorder = self.recorder.clone();
        let all = node::task::spawn_blocking(move || {
            let rows = tables.rows::<Recording>().filter_map(|(name, row)| {
                let (summary, key) = (row.summary()?, stream_named(name)?);
                let is_stopped = || {
                    settings::record::of(&tables, &key).is_some_and(|it| !it.is_on)
                        || recorder.is_stopped(&key, summary.epoch)
                };
                Some(RecordingSummary {
                    stream: key.path(),
                    began_ms: summary.began_ms,
                    duration_ms: summary.duration_ms,
                    bytes: summary.bytes,
                    recording: live.get(&key) == Some(&summary.epoch) && !is_stopped(),
                    importing: row.is_importing(),
                })
            });
            rows.collect()
        });
        all.await
            .map_err(|_| Status::internal("listing recordings failed"))
    }
}

fn wanted(query: &RecordingQuery) -> Wanted {
    let unless_zero = |number| if number == 0 { u64::MAX } else { number };
    Wanted {
        walls: query.since_ms..unless_zero(query.until_ms),
        enough: usize::try_from(unless_zero(query.enough)).unwrap_or(usize::MAX),
        is_outline: query.outline && query.packed,
    }
}

/// At least one message like `head`, with the names of these segments.
pub(super) fn in_messages(
    head: &RecordingList,
    outline: &Outline,
    is_packed: bool,
) -> Vec<RecordingList> {
    let message = |some: &[Segment]| {
        let mut list = head.clone();
        match is_packed {
            true => {
                (list.packed, list.folds) = (packed::pack(some).into(), outline.folds_among(some));
            }
            false => list.segments = some.iter().map(Segment::to_string).collect(),
        }
        list
    };
    let segments = &*outline.segments;
    match (segments, is_packed) {
        ([], _) => vec![message(&[])],
        (_, true) => segments.chunks(PACKED_MAX).map(message).collect(),
        (_, false) => segments.chunks(RECORDING_NAMES_MAX).map(message).collect(),
    }
}
