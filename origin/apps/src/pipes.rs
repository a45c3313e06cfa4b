//! Connections of scripts to their own cluster. The origin asks an edge for a call: `Apps.Ingest` to publish, and `Apps.Pipe` for
//! a session like that of a client.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use fabric::v1::from_app::Action;
use fabric::v1::ingest_report::Report;
use fabric::v1::{IngestFrame, IngestReport, IngestRequest, PipeData};
use futures_util::Stream;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::EdgeLink;
use origin_config::limits::HELLO_TIMEOUT;

/// How long an edge may take.
const PATIENCE: Duration = Duration::from_secs(2);

/// Bytes that wait in each direction.
const PIPE: usize = 256 * 1024;

/// Bytes of one message.
const READ: usize = 64 * 1024;

/// Frames that wait for HTTP/2. Beyond them, the script's stream waits.
const FRAMES_AHEAD: usize = 2;

/// The ways to edges. Clones are the same.
#[derive(Clone, Default)]
pub struct Pipes(Arc<Inner>);

#[derive(Default)]
struct Inner {
    links: Mutex<BTreeMap<u64, EdgeLink>>,
    pipes: Asked<DuplexStream>,
    ingests: Asked<IngestCall>,
    last: AtomicU64,
}

/// The calls that edges were asked for, by their numbers.
type Asked<T> = Mutex<HashMap<u64, oneshot::Sender<T>>>;

/// The origin's end of `Apps.Ingest`.
pub(super) struct IngestCall {
    pub(super) frames: mpsc::Sender<Result<IngestFrame, Status>>,
    pub(super) reports: Streaming<IngestReport>,
}

/// Gives a call to the script that has asked for it.
fn hand_over<T>(asked: &Asked<T>, number: u64, call: T) -> Result<(), Status> {
    let asked = asked.lock().remove(&number);
    let taken = asked.and_then(|asked| asked.send(call).ok());
    taken.ok_or_else(|| Status::not_found("no script waits for this call"))
}

async fn first_message<T>(incoming: &mut Streaming<T>) -> Result<Option<T>, Status> {
    let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
    first.map_err(|_| Status::deadline_exceeded("no first message"))?
}

impl Pipes {
    pub fn add(&self, link: EdgeLink) {
        self.0.links.lock().insert(link.number, link);
    }

    pub fn remove(&self, link: &EdgeLink) {
        self.0.links.lock().remove(&link.number);
    }

    /// Connects to one of the edges; `None` if none answers.
    pub(super) async fn open(&self) -> Option<DuplexStream> {
        self.ask(&self.0.pipes, Action::Pipe).await
    }

    /// Asks one of the edges to publish a stream; `None` if none answers.
    pub(super) async fn open_ingest(&self, request: &IngestRequest) -> Option<IngestCall> {
        let action = |number| {
            Action::Publish(IngestRequest {
                number,
                ..request.clone()
            })
        };
        self.ask(&self.0.ingests, action).await
    }

    /// Asks the edges for a call, one after the other.
    async fn ask<T>(&self, asked: &Asked<T>, action: impl Fn(u64) -> Action) -> Option<T> {
        let edges: Vec<EdgeLink> = self.0.links.lock().values().cloned().collect();
        let first = self.0.last.fetch_add(1, Ordering::Relaxed);
        for turn in 0..edges.len() {
            let place = usize::try_from(first)
                .unwrap_or_default()
                .wrapping_add(turn);
            let number = self.0.last.fetch_add(1, Ordering::Relaxed) + 1;
            let (answer, answered) = oneshot::channel();
            asked.lock().insert(number, answer);
            edges[place % edges.len()].send(Vec::new(), action(number));
            let answered = tokio::time::timeout(PATIENCE, answered).await;
            asked.lock().remove(&number);
            if let Ok(Ok(call)) = answered {
                return Some(call);
            }
        }
        None
    }

    /// An edge calls `Apps.Ingest`. Returns the frames of the script.
    pub async fn accept_ingest(
        &self,
        mut reports: Streaming<IngestReport>,
    ) -> Result<ReceiverStream<Result<IngestFrame, Status>>, Status> {
        let first = first_message(&mut reports).await?.and_then(|it| it.report);
        let Some(Report::Number(number)) = first else {
            return Err(Status::invalid_argument("the first report has no number"));
        };
        let (frames, outgoing) = mpsc::channel(FRAMES_AHEAD);
        hand_over(&self.0.ingests, number, IngestCall { frames, reports })?;
        Ok(ReceiverStream::new(outgoing))
    }

    /// An edge calls `Apps.Pipe`. Returns what the script says to it.
    pub async fn accept(
        &self,
        mut incoming: Streaming<PipeData>,
    ) -> Result<impl Stream<Item = Result<PipeData, Status>> + use<>, Status> {
        let number = first_message(&mut incoming).await?.map_or(0, |it| it.pipe);
        let (ours, theirs) = tokio::io::duplex(PIPE);
        hand_over(&self.0.pipes, number, theirs)?;
        let (read, mut write) = tokio::io::split(ours);
        node::task::spawn(async move {
            while let Ok(Some(PipeData { data, .. })) = incoming.message().await {
                if write.write_all(&data).await.is_err() {
                    return;
                }
            }
            let _ = write.shutdown().await;
        });
        Ok(futures_util::stream::unfold(read, |mut read| async {
            let mut data = BytesMut::with_capacity(READ);
            match read.read_buf(&mut data).await {
                Ok(0) | Err(_) => None,
                Ok(_) => {
                    let data = data.freeze();
                    Some((Ok(PipeData { pipe: 0, data }), read))
                }
            }
        }))
    }
}
