//! Recordings as all origins have them together.

use std::time::Duration;

use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::{PieceQuery, RecordingQuery};
use futures_util::future::join_all;
use model::{Epoch, StreamKey};
use node::link::Address;
use node::metrics::Timed;
use recording::{Catalog, Piece, Timeline};
use tonic::transport::Channel;
use tonic::{Code, Status};

use origin_raft::RaftHandle;

/// How long an origin may take.
const PATIENCE: Duration = Duration::from_secs(3);

/// How long a piece may take.
const PIECE_PATIENCE: Duration = Duration::from_secs(30);

/// Asks all origins, this one included.
#[derive(Clone)]
pub struct Elsewhere(RaftHandle);

impl Elsewhere {
    pub const fn new(raft: RaftHandle) -> Self {
        Self(raft)
    }

    /// The addresses of all members.
    pub fn origins(&self) -> impl Iterator<Item = Address> + use<> {
        let (own, local) = (self.0.name().to_owned(), self.0.addresses().local());
        let members = self.0.addresses().members().into_iter();
        members.filter_map(move |(_, name, address)| {
            address.or_else(|| local.clone().filter(|_| name == own))
        })
    }

    /// The recording of a stream, without what only origins have that do not answer.
    pub async fn timeline(&self, key: &StreamKey) -> Timeline {
        self.join(key, self.lists(key, false).await).await
    }

    /// The same with the part of the open segment that exists so far. That part is soon replaced, so use this only to measure.
    pub async fn timeline_so_far(&self, key: &StreamKey) -> Timeline {
        self.join(key, self.lists(key, true).await).await
    }

    async fn join(&self, key: &StreamKey, (pieces, is_file): (Vec<Piece>, bool)) -> Timeline {
        if is_file {
            return Timeline::new(pieces);
        }
        let row = super::catalog::read(&self.0, key).await.ok().flatten();
        Timeline::of(&row.map(|row| row.catalog).unwrap_or_default(), pieces)
    }

    /// The pieces of a stream. Those of origins that do not answer are missing.
    pub async fn pieces(&self, key: &StreamKey) -> Vec<Piece> {
        self.lists(key, false).await.0
    }

    /// The segments of one publish that were neither deleted nor replaced.
    pub(super) async fn of_publish(&self, key: &StreamKey, epoch: Epoch) -> Timeline {
        let (mut pieces, catalog) = tokio::join!(self.pieces(key), self.current_catalog(key));
        pieces.retain(|piece| piece.epoch == epoch);
        Timeline::new(match catalog {
            Some(catalog) => catalog.kept(pieces),
            None => pieces,
        })
    }

    /// Whether one of these segments of a publish was deleted or replaced.
    pub(super) async fn has_deleted(&self, key: &StreamKey, pieces: &[Piece]) -> bool {
        let catalog = self.current_catalog(key).await;
        catalog.is_some_and(|it| it.kept(pieces.iter().copied()).len() < pieces.len())
    }

    /// The catalog after a read barrier, because an origin that was paused has missed deletions. Without a majority, this
    /// origin's own state must do.
    async fn current_catalog(&self, key: &StreamKey) -> Option<Catalog> {
        let _lacks_majority = tokio::time::timeout(PATIENCE, self.0.barrier()).await;
        let row = tokio::time::timeout(PATIENCE, super::catalog::read(&self.0, key)).await;
        Some(row.ok()?.ok()??.catalog)
    }

    /// The recording segments, and whether they are those of a VOD file.
    async fn lists(&self, key: &StreamKey, follows: bool) -> (Vec<Piece>, bool) {
        let origins = self.origins();
        let asked = origins.map(|address| {
            let listed = self.list(address, key, follows);
            async move { tokio::time::timeout(PATIENCE, listed).await }
        });
        let answers = join_all(asked).await.into_iter();
        let (lists, files): (Vec<_>, Vec<_>) = answers.flatten().flatten().unzip();
        (lists.concat(), files.contains(&true))
    }

    /// The segment that the origin of this name is making of a stream, if it records it.
    pub(super) async fn open_piece(
        &self,
        origin: &str,
        key: &StreamKey,
    ) -> Result<Option<Piece>, Status> {
        let mut members = self.0.addresses().members().into_iter();
        let Some((_, _, Some(address))) = members.find(|member| member.1 == origin) else {
            return Ok(None);
        };
        let query = RecordingQuery {
            key: Some(key.into()),
            since_ms: u64::MAX,
            follows: true,
            ..RecordingQuery::default()
        };
        let asked = async {
            let channel = self.0.connector().channel(&address).ok()?;
            let lists = RecordingsClient::new(channel).list(query).await;
            lists.ok()?.into_inner().message().await.ok()?
        };
        let list = tokio::time::timeout(PATIENCE, asked).await.ok().flatten();
        let why = || {
            Status::unavailable(format!(
                "{origin} carries the stream, and does not answer: try again"
            ))
        };
        Ok(list.ok_or_else(why)?.newest.parse().ok())
    }

    /// The file of a piece, from any origin that has it.
    pub async fn read(&self, key: &StreamKey, piece: &Piece) -> Result<Vec<u8>, Status> {
        let mut refused = Status::not_found("no origin has this piece");
        for address in self.origins() {
            let read = tokio::time::timeout(PIECE_PATIENCE, self.load(address, key, piece)).await;
            match read.unwrap_or_else(|_| Err(Status::deadline_exceeded("too slow"))) {
                Ok(file) => return Ok(file),
                Err(status) if status.code() == Code::NotFound => {}
                Err(status) => refused = status,
            }
        }
        Err(refused)
    }

    async fn load(
        &self,
        address: Address,
        key: &StreamKey,
        piece: &Piece,
    ) -> Result<Vec<u8>, Status> {
        let channel = self.0.connector().channel(&address);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        load(RecordingsClient::new(channel), key, piece).await
    }

    async fn list(
        &self,
        address: Address,
        key: &StreamKey,
        follows: bool,
    ) -> Result<(Vec<Piece>, bool), Status> {
        let channel = self.0.connector().channel(&address);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        let query = RecordingQuery {
            key: Some(key.into()),
            follows,
            ..RecordingQuery::default()
        };
        let mut lists = RecordingsClient::new(channel)
            .list(query)
            .await?
            .into_inner();
        let (mut pieces, mut is_file) = (Vec::new(), false);
        while let Some(list) = lists.message().await? {
            is_file |= list.is_file;
            pieces.extend(
                list.pieces
                    .iter()
                    .chain([&list.newest])
                    .filter_map(|name| name.parse::<Piece>().ok()),
            );
        }
        Ok((pieces, is_file))
    }
}

/// The file of a segment from one origin.
pub(super) async fn load(
    mut origin: RecordingsClient<Timed<Channel>>,
    key: &StreamKey,
    piece: &Piece,
) -> Result<Vec<u8>, Status> {
    let query = PieceQuery {
        key: Some(key.into()),
        piece: piece.to_string(),
        ..PieceQuery::default()
    };
    let (mut messages, mut file) = (origin.read(query).await?.into_inner(), Vec::new());
    while let Some(message) = messages.message().await? {
        file.extend_from_slice(&message.data);
    }
    Ok(file)
}
