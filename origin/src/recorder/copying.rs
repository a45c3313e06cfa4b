//! Sends pieces to other origins, so that a recording survives the loss of a disk.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fabric::pieces;
use fabric::v1::recordings_client::RecordingsClient;
use futures_util::StreamExt as _;
use model::{NodeId, StreamKey};
use node::link::Address;
use recording::{Finished, Piece};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;
use tracing::{debug, info, warn};

use crate::limits::RECORDINGS_UNWRITTEN;
use crate::raft::RaftHandle;

/// How long a copy may take.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);

/// Pieces that are copied at a time. Each may wait for another origin's disk.
const COPIES: usize = 4;

/// The queue of pieces to copy.
pub(super) struct Copying {
    pieces: mpsc::UnboundedSender<(StreamKey, Finished)>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// Bytes that were not copied.
    uncopied: AtomicU64,
    /// The last piece has too few copies. Only changes are logged.
    is_failing: AtomicBool,
}

impl Shared {
    fn note(&self, key: &StreamKey, piece: &Piece, missing: Result<(), &str>) {
        let was_failing = self.is_failing.swap(missing.is_err(), Ordering::Relaxed);
        match missing {
            Err(why) if !was_failing => {
                warn!(stream = %key, %piece, why, "pieces of recordings have too few copies");
            }
            Ok(()) if was_failing => info!("pieces of recordings have enough copies again"),
            Ok(()) | Err(_) => {}
        }
    }
}

impl Copying {
    /// Must be called in a tokio runtime. The task ends with the queue.
    pub(super) fn start(copies: Option<NonZeroU64>, raft: RaftHandle) -> Self {
        let (pieces, queue) = mpsc::unbounded_channel::<(StreamKey, Finished)>();
        let shared = Arc::new(Shared::default());
        let known = shared.clone();
        node::task::spawn(async move {
            let queue = UnboundedReceiverStream::new(queue);
            let copied = queue.for_each_concurrent(COPIES, async |(key, finished)| {
                let piece = finished.piece;
                let copied = copy(copies, &raft, &key, finished).await;
                known.note(&key, &piece, copied);
                known.uncopied.fetch_sub(piece.bytes, Ordering::Relaxed);
            });
            copied.await;
        });
        Self { pieces, shared }
    }

    /// Copies a piece soon. If the other origins are too slow, there is none.
    pub(super) fn push(&self, key: &StreamKey, finished: Finished) {
        let bytes = finished.piece.bytes;
        if self.shared.uncopied.load(Ordering::Relaxed) >= RECORDINGS_UNWRITTEN {
            let why = "the other origins are too slow";
            return self.shared.note(key, &finished.piece, Err(why));
        }
        self.shared.uncopied.fetch_add(bytes, Ordering::Relaxed);
        let _ = self.pieces.send((key.clone(), finished));
    }
}

async fn copy(
    copies: Option<NonZeroU64>,
    raft: &RaftHandle,
    key: &StreamKey,
    finished: Finished,
) -> Result<(), &'static str> {
    let Ok((own, _)) = raft.running() else {
        return Err("this origin is not part of the cluster yet");
    };
    let mut others = raft.addresses().by_node();
    others.remove(&own);
    let wanted = copies.map_or_else(
        || pieces::copies(others.len() + 1),
        |copies| usize::try_from(copies.get()).unwrap_or(usize::MAX),
    );
    let mut missing = (wanted - 1).min(others.len());
    // Every stream has its own order, so that copies are spread.
    let mut others: Vec<(NodeId, Address)> = others.into_iter().collect();
    others.sort_by_cached_key(|(node, _)| rank(key, *node));
    for (node, address) in others {
        if missing == 0 {
            break;
        }
        let sent = tokio::time::timeout(COPY_TIMEOUT, send(raft, &address, key, &finished)).await;
        match sent.unwrap_or_else(|_| Err(Status::deadline_exceeded("it takes too long"))) {
            Ok(()) => missing -= 1,
            Err(status) => {
                debug!(%node, why = status.message(), piece = %finished.piece, "no copy there");
            }
        }
    }
    match missing {
        0 => Ok(()),
        _ => Err("other origins do not take them"),
    }
}

async fn send(
    raft: &RaftHandle,
    address: &Address,
    key: &StreamKey,
    finished: &Finished,
) -> Result<(), Status> {
    let channel = raft.connector().channel(address);
    let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
    let messages = pieces::store(key, finished.piece.to_string(), &finished.data);
    let messages = futures_util::stream::iter(messages);
    RecordingsClient::new(channel).store(messages).await?;
    Ok(())
}

/// FNV-1a, the same in every process.
fn rank(key: &StreamKey, node: NodeId) -> u64 {
    let text = format!("{key} {node}");
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
