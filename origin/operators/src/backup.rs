//! What `selvage backup` reads: the state of the Raft log, the lists of recordings, and the files of applications.

mod files;
mod snapshots;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use api::response::{self, Base64, Snapshot, StoredSegments, StoredStreams};
use api::{ApiCall, ApiReply, Backup, Content, Error, Page, Route as _, routes};
use fabric::v1::operate_client::OperateClient;
use model::{StreamKey, VhostName};
use node::admin::VERSION;
use node_recordings::Wanted;
use tracing::info;

pub(super) use self::snapshots::Snapshots;
use super::recordings::check_listed;
use origin_raft::RaftHandle;
use origin_recorder::ClusterReader;
use origin_recorder::Recorder;

/// Bytes of the state or of a file in one response.
const PART_BYTES: usize = 4 << 20;

/// How long a page of segments waits for the index of its recording. An edge waits for 20 s, and the command asks five times.
const INDEX_TIMEOUT: Duration = Duration::from_secs(12);

/// How long another origin may take for a whole request of the API. An edge waits for 20 s.
const ORIGIN_TIMEOUT: Duration = Duration::from_secs(15);

/// A part of the state or of a file.
#[derive(Clone)]
struct Part {
    data: Vec<u8>,
    is_last: bool,
}

impl Part {
    fn into_reply(self) -> ApiReply {
        ApiReply::ok(response::Part {
            data: Base64(self.data),
            last: self.is_last,
        })
    }
}

#[derive(Clone)]
pub(super) struct Backups {
    pub(super) raft: RaftHandle,
    pub(super) recorder: Recorder,
    pub(super) reader: ClusterReader,
    /// The folder of the files that deployed applications write.
    pub(super) files: PathBuf,
    pub(super) snapshots: Snapshots,
}

impl Backups {
    pub(super) async fn backup(&self, request: Backup, call: ApiCall) -> Result<ApiReply, Error> {
        if let Some(origin) = request.origin().filter(|it| *it != self.raft.name()) {
            return self.ask_origin(origin, call.target).await;
        }
        let apps = self.files.clone();
        Ok(match request {
            Backup::Begin => routes::TakeSnapshot::reply(self.take_snapshot().await?),
            Backup::State { id, part, .. } => self.snapshots.part(&id, part).await?.into_reply(),
            Backup::Streams(page) => {
                routes::ListStoredStreams::reply(self.stored_streams(&page).await?)
            }
            Backup::Segments {
                stream,
                open,
                compare,
                page,
            } => {
                if compare {
                    self.recorder.repair().check(&stream);
                }
                routes::ListStoredSegments::reply(self.stored_segments(&stream, open, &page).await?)
            }
            Backup::Files { page, .. } => routes::ListApplicationFiles::reply(api::backup::files(
                files::list(apps).await?,
                &page,
            )),
            Backup::File { path, part, .. } => files::read(apps, path, part).await?.into_reply(),
        })
    }

    /// The snapshot has every change that was acknowledged before the request.
    async fn take_snapshot(&self) -> Result<Snapshot, Error> {
        self.raft.barrier().await?;
        let (state, status) = (self.raft.state().await?, self.raft.status(false).await?);
        let entry = state.index().0;
        let id = self.snapshots.keep(state)?;
        info!(entry, "a backup reads the state of the Raft log");
        let origins: Vec<_> = status.members.into_iter().map(|it| it.name).collect();
        Ok(Snapshot {
            origin: self.raft.name().to_owned(),
            id,
            entry,
            version: VERSION.to_owned(),
            origins,
        })
    }

    async fn stored_segments(
        &self,
        key: &StreamKey,
        open: bool,
        page: &Page,
    ) -> Result<StoredSegments, Error> {
        // The catalog is read first, so that it has no segment that the stores have received after their listing.
        let expected = match open && page.after.is_empty() {
            true => self.recorder.repair().losses.expected(key).await?,
            false => None,
        };
        let (since_ms, enough) = api::backup::extent(page);
        let wanted = Wanted {
            enough: Some(enough),
            with_open: open,
            ..Wanted::segments(since_ms..u64::MAX)
        };
        let answers = self
            .reader
            .reader()
            .ask_indexed(key, &wanted, INDEX_TIMEOUT)
            .await;
        check_listed(&answers.state)?;
        let rows = settings::broadcast::rows(&self.raft.tables(), key);
        Ok(StoredSegments {
            expected: expected.map(|it| Base64(it.encode())),
            ..api::backup::segments(answers, &rows, page)
        })
    }

    /// The streams of the catalog and of all stores, and the live ones: their first segment may not be stored yet.
    async fn stored_streams(&self, page: &Page) -> Result<StoredStreams, Error> {
        self.raft.barrier().await?;
        let (stored, silent) = self.reader.reader().streams().await;
        let live = self.raft.streams(usize::MAX).await?.into_iter();
        let lost = self.recorder.repair().losses.streams_with_losses();
        let all = stored
            .into_iter()
            .chain(live.map(|(key, _)| key))
            .chain(lost);
        let all: BTreeSet<_> = all
            .filter(|key| key.at.vhost == VhostName::default_vhost())
            .map(|key| key.canonical())
            .collect();
        Ok(api::backup::streams(&all, &silent, page))
    }

    /// Passes on a request that only this other origin can answer. An edge chooses an origin for each request.
    async fn ask_origin(&self, origin: &str, target: String) -> Result<ApiReply, Error> {
        let mut others = self.raft.others().await.into_iter();
        let found = others.find(|it| it.name() == origin);
        let found = found.ok_or_else(|| Error::NotFound("there is no such origin".into()))?;
        let mut client = OperateClient::new(found).max_decoding_message_size(api::MESSAGE_MAX);
        let asked = client.call(fabric::v1::ApiCall {
            method: "GET".to_owned(),
            may_export: true,
            target,
            ..Default::default()
        });
        let reply = tokio::time::timeout(ORIGIN_TIMEOUT, asked)
            .await
            .ok()
            .and_then(Result::ok);
        let silent = || Error::Unavailable(format!("{origin} does not answer"));
        let reply = reply.ok_or_else(silent)?.into_inner();
        Ok(ApiReply {
            status: reply.status.try_into().unwrap_or(500),
            body: reply.body,
            content: Content::Json,
        })
    }
}
