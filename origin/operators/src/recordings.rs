//! What operators do with recordings at an origin.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use api::Error;
use api::recordings::{incomplete, nothing};
use api::response::{Recording, RecordingState};
use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::recordings_server::Recordings as _;
use fabric::v1::{RecordingList, RecordingNamesQuery, RecordingQuery, RecordingSummary};
use futures_util::TryStreamExt as _;
use model::StreamKey;
use node::task::boxed;
use problems::Code;
use recording::Timeline;
use settings::record::{self, Command};
use tonic::Request;

use super::running::{CHANGE_TIMEOUT, Running, decided};

/// An origin waits 1.5 s for its object store.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a request waits for the index of a recording, and how often it asks.
const INDEX_TIMEOUT: Duration = Duration::from_secs(2);
const INDEX_AGAIN: Duration = Duration::from_millis(100);

/// How long an origin may take to name its recordings: an object store lists a thousand segments at a time.
const NAMES_TIMEOUT: Duration = Duration::from_secs(15);

impl Running {
    /// The catalog is incomplete for a moment in a new cluster, and until a new store has been read. Then this fails, unless `scan`.
    pub(super) async fn summaries(&self, scan: bool) -> Result<Vec<RecordingSummary>, Error> {
        match self.recordings.summarize().await {
            Ok(all) => Ok(all),
            Err(_) if scan => self.scan().await,
            Err(status) => Err(Error::Unavailable(status.message().to_owned())),
        }
    }

    /// Asks every origin about every recording.
    async fn scan(&self) -> Result<Vec<RecordingSummary>, Error> {
        let others = self.others(NAMES_TIMEOUT, |origin| {
            boxed(async move {
                let mut origin =
                    RecordingsClient::new(origin).max_decoding_message_size(GRPC_MESSAGE_MAX);
                origin
                    .names(RecordingNamesQuery {})
                    .await?
                    .into_inner()
                    .try_collect()
                    .await
            })
        });
        let own = async {
            let names = self.recordings.names(Request::new(RecordingNamesQuery {}));
            names.await?.into_inner().try_collect::<Vec<_>>().await
        };
        let (own, others) = tokio::join!(own, others);
        let mut keys = BTreeSet::new();
        for names in others.into_iter().map(|(_, names)| names).chain([own]) {
            let names = names
                .map_err(|_| incomplete())?
                .into_iter()
                .flat_map(|it| it.keys);
            keys.extend(names.filter_map(|key| StreamKey::try_from(key).ok()));
        }
        let mut all = Vec::new();
        for key in keys {
            let (lists, _) = self.outlines(&key, 0).await?;
            let (timeline, is_recorded) = (
                api::recordings::join(&lists),
                lists.iter().any(|it| it.recording),
            );
            all.extend(api::recordings::summarize(
                key.path(),
                &timeline,
                is_recorded,
            ));
        }
        Ok(all)
    }

    pub(super) async fn recording(&self, key: &StreamKey) -> Result<Recording, Error> {
        let (lists, silent) = self.outlines(key, 0).await?;
        let is_recorded = lists.iter().any(|list| list.recording);
        let timeline = api::recordings::join(&lists);
        let summary = api::recordings::summarize(key.path(), &timeline, is_recorded);
        let summary = summary.ok_or_else(|| match silent.first() {
            Some(origin) => {
                Error::Unavailable(format!("{origin} does not answer, and may have it"))
            }
            None => nothing(),
        })?;
        Ok(Recording {
            summary: api::recordings::summary(&summary),
            silent,
        })
    }

    /// Records a stream from now on, or no longer. The answer says whether it is published, and recorded now.
    pub(super) async fn record(
        &self,
        key: &StreamKey,
        record: bool,
    ) -> Result<RecordingState, Error> {
        if key.path().ends_with('*') {
            return Err(Error::Refused(
                "a command names one stream; for a pattern, use record.streams".to_owned(),
            ));
        }
        let now_ms = node::clock::now_ms();
        let store = self.raft.transact(|draft| {
            if let Some(channel) = settings::rendition::source(draft.peek(), key).filter(|_| record)
            {
                let why = format!(
                    "{} is a rendition of the channel {channel}: record the channel instead",
                    key.path()
                );
                return Err(settings::Refusal::Refused(why));
            }
            let command = Command::after(record::of(draft.peek(), key), record, now_ms);
            record::merge(draft, key, command);
            Ok(command)
        });
        let command = decided(CHANGE_TIMEOUT, store).await?;
        self.announce_record(key, command).await;
        if record {
            self.check_recordable(key).await?;
        }
        let (lists, _) = self.lists(key, u64::MAX).await?;
        Ok(RecordingState {
            live: lists.iter().any(|list| list.published),
            recording: lists.iter().any(|list| list.recording),
        })
    }

    /// Returns when the origins follow a stored command. They would learn it from the Raft log a moment later, but the response must
    /// show what they do.
    pub(super) async fn announce_record(&self, key: &StreamKey, command: Command) {
        let orders = origin_recorder::to_wire(&[(key.clone(), command)]);
        let others = self.others(LIST_TIMEOUT, |origin| {
            let orders = orders.clone();
            boxed(async move { RecordingsClient::new(origin).order(orders).await })
        });
        let own = self.recordings.order(Request::new(orders.clone()));
        let _ = tokio::join!(tokio::time::timeout(LIST_TIMEOUT, own), others);
    }

    /// Fails if a problem keeps the live stream from being recorded.
    pub(super) async fn check_recordable(&self, key: &StreamKey) -> Result<(), Error> {
        self.why_unrecordable(key).await.map_or(Ok(()), |why| {
            Err(Error::Refused(format!(
                "the command is stored, but nothing is recorded yet. {why}"
            )))
        })
    }

    /// The cause of a problem that keeps a live stream from being recorded.
    async fn why_unrecordable(&self, key: &StreamKey) -> Option<String> {
        let (streams, path) = (self.raft.streams(usize::MAX).await.ok()?, key.path());
        let (_, state) = streams.into_iter().find(|(it, _)| it.is_called(&path))?;
        let origin = state.origin?;
        let of_disk = [Code::DiskFull, Code::DiskUnwritable, Code::DiskStalled].map(Code::name);
        let mut all = self.known().await.problems;
        all.retain(|it| of_disk.contains(&it.code.as_str()));
        let found = all.iter().find(|it| it.node == origin.as_str())?;
        // The stream moves to an origin that can record it, unless the disk only hangs.
        let mut members = self.raft.addresses().members().into_iter();
        let moves = found.code != Code::DiskStalled.name()
            && members.any(|(_, name, _)| all.iter().all(|it| it.node != name));
        (!moves).then(|| found.cause.clone())
    }

    /// Returns how many segments it had.
    pub(super) async fn delete_recording(&self, key: &StreamKey) -> Result<u64, Error> {
        // Without the catalog, only the segments of this origin would go.
        self.raft
            .tables()
            .enabled()
            .ok_or_else(origin_raft::not_enabled)?;
        let query = RecordingQuery {
            key: Some(key.into()),
            ..RecordingQuery::default()
        };
        let deleted = decided(
            2 * CHANGE_TIMEOUT,
            self.recordings.delete(Request::new(query)),
        );
        match deleted.await?.into_inner().segments {
            0 => Err(nothing()),
            segments => Ok(segments),
        }
    }

    /// What all origins have of a recording from this wall time on, and the origins that do not answer.
    pub(super) async fn lists(
        &self,
        key: &StreamKey,
        since_ms: u64,
    ) -> Result<(Vec<RecordingList>, Vec<String>), Error> {
        let query = RecordingQuery {
            since_ms,
            ..RecordingQuery::default()
        };
        self.lists_for(key, query).await
    }

    /// Like [`Self::lists`], with the [outlines](recording::Outline) of a long recording.
    pub(super) async fn outlines(
        &self,
        key: &StreamKey,
        since_ms: u64,
    ) -> Result<(Vec<RecordingList>, Vec<String>), Error> {
        let query = RecordingQuery {
            since_ms,
            outline: true,
            ..RecordingQuery::default()
        };
        self.indexed_lists(key, query, INDEX_TIMEOUT).await
    }

    /// Like [`Self::lists_for`], but waits while an origin indexes the recording.
    pub(super) async fn indexed_lists(
        &self,
        key: &StreamKey,
        query: RecordingQuery,
        timeout: Duration,
    ) -> Result<(Vec<RecordingList>, Vec<String>), Error> {
        let gives_up = Instant::now() + timeout;
        loop {
            let (lists, silent) = self.lists_for(key, query.clone()).await?;
            if !lists.iter().any(|it| it.is_indexing) {
                return Ok((lists, silent));
            }
            if Instant::now() >= gives_up {
                let why = "the recording is being indexed: try again";
                return Err(Error::Unavailable(why.to_owned()));
            }
            tokio::time::sleep(INDEX_AGAIN).await;
        }
    }

    /// A timeline whose entries between these positions are segments.
    pub(super) async fn unfold(
        &self,
        key: &StreamKey,
        timeline: &Timeline,
        part: Range<u64>,
    ) -> Result<Timeline, Error> {
        let (mut folds, mut entries) = (timeline.folds_in(&part).peekable(), Vec::new());
        for entry in timeline.entries() {
            if folds.next_if_eq(&entry).is_none() {
                entries.push(*entry);
                continue;
            }
            let query = RecordingQuery {
                since_ms: entry.walls().start,
                until_ms: entry.walls().end,
                ..RecordingQuery::default()
            };
            let (lists, silent) = self.lists_for(key, query).await?;
            let is_all = silent.is_empty() && lists.iter().all(api::recordings::is_whole);
            let listed = api::recordings::outline(&lists).segments;
            entries.extend(entry.unfold(&listed, is_all).ok_or_else(incomplete)?);
        }
        Ok(timeline.with_entries(entries))
    }

    /// Like [`Self::lists`], with other fields of the query.
    pub(super) async fn lists_for(
        &self,
        key: &StreamKey,
        mut query: RecordingQuery,
    ) -> Result<(Vec<RecordingList>, Vec<String>), Error> {
        (query.key, query.packed) = (Some(key.into()), true);
        let others = self.others(LIST_TIMEOUT, |origin| {
            let query = query.clone();
            boxed(async move {
                let mut origin =
                    RecordingsClient::new(origin).max_decoding_message_size(GRPC_MESSAGE_MAX);
                let (mut messages, mut lists) =
                    (origin.list(query).await?.into_inner(), Vec::new());
                while let Some(list) = messages.message().await? {
                    lists.push(list);
                }
                Ok(lists)
            })
        });
        let (own, others) = tokio::join!(self.recordings.lists(key, &query), others);
        let (mut lists, mut silent) = (own?, Vec::new());
        for (origin, answer) in others {
            match answer {
                Ok(more) => lists.extend(more),
                Err(_) => silent.push(origin),
            }
        }
        Ok((lists, silent))
    }
}
