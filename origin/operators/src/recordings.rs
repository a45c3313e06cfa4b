//! Whole recordings: their summaries, the commands that start and stop them, their tickets, and their deletion.

use std::time::Duration;

use api::Error;
use api::recordings::{incomplete, nothing, show_ticket};
use api::response::{Recording, RecordingState, Ticket};
use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::recordings_server::Recordings as _;
use fabric::v1::{RecordingQuery, RecordingSummary};
use model::StreamKey;
use node::task::boxed;
use node_recordings::Wanted;
use problems::Code;
use recording::listing::{Listing, State};
use recording::sessions::{TicketTerms, Tickets};
use settings::record::{self, Command};
use tonic::Request;

use super::chats::Chats;
use super::cluster::Cluster;
use super::log::Log;
use super::log::{CHANGE_TIMEOUT, decided};
use origin_raft::RaftHandle;
use origin_recorder::ClusterReader;
use origin_recorder::Recorder;
use origin_service::reports::Reports;

/// How long an origin may take to follow a command.
const ORDER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stop waits for the frames before it. A stream leaves a hung origin after about 5 s, and commands wait for 10 s.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(7);

/// How long one origin may take for those frames, before the stream's origin is looked up again.
const CARRIER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Recordings {
    pub(super) log: Log,
    pub(super) cluster: Cluster,
    pub(super) chats: Chats,
    pub(super) raft: RaftHandle,
    pub(super) reports: Reports,
    pub(super) recorder: Recorder,
    pub(super) reader: ClusterReader,
    /// The recordings of this origin.
    pub(super) store: origin_service::recordings::Service,
}

impl Recordings {
    /// The catalog is incomplete for a moment in a new cluster, and until a new store has been read. Then this fails, unless `scan`.
    pub(super) async fn summaries(&self, scan: bool) -> Result<Vec<RecordingSummary>, Error> {
        match self.store.summarize().await {
            Ok(all) => Ok(all),
            Err(_) if scan => self.scan().await,
            Err(status) => Err(Error::Unavailable(status.message().to_owned())),
        }
    }

    /// Asks every origin about every recording.
    async fn scan(&self) -> Result<Vec<RecordingSummary>, Error> {
        let (keys, silent) = self.reader.reader().streams().await;
        if !silent.is_empty() {
            return Err(incomplete());
        }
        let mut all = Vec::new();
        for key in keys {
            all.extend(summarize(&key, &self.listing(&key).await?));
        }
        Ok(all)
    }

    /// The recording with all its broadcasts, as the origins that answer have it.
    pub(super) async fn listing(&self, key: &StreamKey) -> Result<Listing, Error> {
        let listing = self.reader.list(key, &Wanted::OUTLINE).await;
        check_listed(&listing.state)?;
        Ok(listing)
    }

    /// Whether the stream is published and recorded.
    pub(super) async fn state(&self, key: &StreamKey) -> State {
        self.reader.reader().ask(key, &Wanted::STATE).await.state
    }

    pub(super) async fn recording(&self, key: &StreamKey) -> Result<Recording, Error> {
        let listing = self.listing(key).await?;
        let (summary, silent) = (summarize(key, &listing), listing.state.silent);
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

    /// Waits until the stream's origin has the frames that were sent so far. An origin that gets them only after a stop, from a replay,
    /// cannot tell them from later frames. The stop goes ahead after the timeout.
    pub(super) async fn until_caught_up(&self, key: &StreamKey) -> Result<(), Error> {
        let has_caught_up = || async {
            let row = self.log.row(key).await?;
            let mut origins = self.reader.origins().into_iter();
            let carries = |name: &str| row.carrier.as_ref().is_some_and(|id| id.as_str() == name);
            let Some(carrier) = origins
                .find(|origin| carries(origin.name()))
                .filter(|_| row.live.is_some())
            else {
                return Ok(row.live.is_none().then_some(()));
            };
            let query = RecordingQuery {
                key: Some(key.into()),
                ..RecordingQuery::default()
            };
            let asked = boxed(async move { RecordingsClient::new(carrier).catch_up(query).await });
            // An origin of 0.5.0 lacks the method.
            let answer = tokio::time::timeout(CARRIER_TIMEOUT, asked).await.ok();
            Ok(answer
                .filter(|answer| {
                    answer
                        .as_ref()
                        .err()
                        .is_none_or(|why| why.code() == tonic::Code::Unimplemented)
                })
                .map(drop))
        };
        self.log
            .until(CATCH_UP_TIMEOUT, has_caught_up)
            .await
            .map(drop)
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
        if !record {
            boxed(self.until_caught_up(key)).await?;
        }
        let now_ms = node::clock::now_ms();
        let store = self.log.transact(|draft| {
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
        let command = store.await?;
        self.announce_record(key, command).await;
        if record {
            self.check_recordable(key).await?;
        }
        let state = self.state(key).await;
        Ok(RecordingState {
            live: state.is_live,
            recording: state.is_recorded,
        })
    }

    /// Returns when the origins follow a stored command. They would learn it from the Raft log a moment later, but the response must
    /// show what they do.
    pub(super) async fn announce_record(&self, key: &StreamKey, command: Command) {
        let orders = origin_recorder::to_wire(&[(key.clone(), command)]);
        let others = self.log.others(ORDER_TIMEOUT, |origin| {
            let orders = orders.clone();
            boxed(async move { RecordingsClient::new(origin).order(orders).await })
        });
        let own = self.store.order(Request::new(orders.clone()));
        let _ = tokio::join!(tokio::time::timeout(ORDER_TIMEOUT, own), others);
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
        let mut all = self.cluster.known().await.problems;
        all.retain(|it| of_disk.contains(&it.code.as_str()));
        let found = all.iter().find(|it| it.node == origin.as_str())?;
        // The stream moves to an origin that can record it, unless the disk only hangs.
        let mut members = self.raft.addresses().members().into_iter();
        let moves = found.code != Code::DiskStalled.name()
            && members.any(|(_, name, _)| all.iter().all(|it| it.node != name));
        (!moves).then(|| found.cause.clone())
    }

    /// Returns how many segments the recording had, once no edge serves them.
    pub(super) async fn delete_recording(&self, key: &StreamKey) -> Result<u64, Error> {
        // Without the catalog, only the segments of this origin would go.
        self.raft
            .tables()
            .enabled()
            .ok_or_else(origin_raft::not_enabled)?;
        let deletion = self
            .recorder
            .repair()
            .edits
            .delete(key, origin_recorder::Reach::AllFrames);
        let segments = decided(2 * CHANGE_TIMEOUT, deletion).await?;
        tokio::join!(
            self.reports.until_leases_follow(),
            self.chats.remove_deleted(key)
        );
        Some(segments)
            .filter(|count| *count > 0)
            .ok_or_else(nothing)
    }

    /// Returns how many recordings lacked media.
    pub(super) async fn forget_losses(&self, key: Option<StreamKey>) -> Result<usize, Error> {
        Ok(self.recorder.repair().edits.forget_losses(key).await?)
    }

    /// The Raft log gets only the ticket's hash.
    pub(super) async fn issue_ticket(
        &self,
        key: &StreamKey,
        terms: TicketTerms,
        issuer: &[u8],
    ) -> Result<Ticket, Error> {
        self.log.current().await?;
        let is_listed = self
            .log
            .row(key)
            .await?
            .catalog
            .recording
            .summary()
            .is_some();
        if !is_listed && self.listing(key).await?.timeline.entries().is_empty() {
            return Err(nothing());
        }
        let ticket = terms.ticket(&node::admin::new_key().map_err(Error::Unavailable)?);
        let (hash, now_ms) = (access::issued::hash(&ticket), node::clock::now_ms());
        let add = self.log.transact(|draft| {
            let mut tickets: Tickets = draft.get(&key.to_string()).unwrap_or_default();
            tickets.add(hash, issuer, now_ms..terms.end_ms(now_ms));
            draft.put(&key.to_string(), Some(&tickets));
            Ok(())
        });
        add.await?;
        // The response has the only copy of the ticket, so it does not fail for an edge that is late.
        self.reports.unconfirmed().await;
        Ok(show_ticket(key, &ticket, terms.end_ms(now_ms)))
    }
}

/// Fails if a listing says nothing about the segments.
pub(super) fn check_listed(state: &State) -> Result<(), Error> {
    if state.is_indexing {
        return Err(Error::Unavailable(
            "the recording is being indexed: try again".into(),
        ));
    }
    state.has_answer.ok_or_else(incomplete)
}

fn summarize(key: &StreamKey, listing: &Listing) -> Option<RecordingSummary> {
    api::recordings::summarize(key.path(), &listing.timeline, listing.state.is_recorded)
}
