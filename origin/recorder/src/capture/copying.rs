//! Sends new segments to other origins at once. What fails here is left to the [repair](crate::repair).

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fabric::segments;
use fabric::v1::segment_query::Purpose;
use futures_util::StreamExt as _;
use model::StreamKey;
use recording::Finished;
use recording::repair::preference;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tracing::debug;

use crate::capture::traces::SegmentTrace;
use crate::repair::Repair;
use crate::store::peers::Stores;
use origin_config::limits::RECORDINGS_UNWRITTEN;

/// Segments that are copied at a time. Each may wait for another origin's disk.
const COPIES: usize = 4;

/// How long the answer to a tail waits for copies. Another origin's slow disk must not make the edge send a stored tail again.
const COPIED_WITHIN: Duration = Duration::from_secs(3);

/// The queue of segments to copy.
pub(crate) struct Copying {
    segments: mpsc::UnboundedSender<Queued>,
    /// The numbers of the segments in the queue.
    queued: watch::Sender<BTreeSet<u64>>,
    next: AtomicU64,
    runtime: Handle,
    /// Bytes in the queue.
    uncopied: Arc<AtomicU64>,
    repair: Repair,
}

struct Queued {
    number: u64,
    key: StreamKey,
    finished: Finished,
    trace: SegmentTrace,
}

impl Copying {
    /// Must be called in a tokio runtime. The task ends when the queue is dropped and empty.
    pub(crate) fn start(
        copies: Option<NonZeroU64>,
        stores: Stores,
        repair: Repair,
    ) -> (Self, JoinHandle<()>) {
        let (segments, queue) = mpsc::unbounded_channel::<Queued>();
        let this = Self {
            segments,
            queued: watch::Sender::default(),
            next: AtomicU64::new(0),
            runtime: Handle::current(),
            uncopied: Arc::default(),
            repair: repair.clone(),
        };
        let (uncopied, queued) = (this.uncopied.clone(), this.queued.clone());
        let task = node::task::spawn(async move {
            let queue = UnboundedReceiverStream::new(queue);
            let copied = queue.for_each_concurrent(COPIES, async |segment| {
                let Queued {
                    number,
                    key,
                    finished,
                    trace,
                } = segment;
                if !copy(copies, &stores, &repair, &key, &finished, &trace).await {
                    repair.check(&key);
                }
                uncopied.fetch_sub(finished.segment.bytes, Ordering::Relaxed);
                repair.report.copying().fetch_sub(1, Ordering::Relaxed);
                queued.send_if_modified(|it| it.remove(&number));
            });
            copied.await;
        });
        (this, task)
    }

    /// Copies a segment soon.
    pub(crate) fn push(&self, key: &StreamKey, finished: Finished, trace: SegmentTrace) {
        if self.uncopied.load(Ordering::Relaxed) >= RECORDINGS_UNWRITTEN {
            return self.repair.check(key);
        }
        self.uncopied
            .fetch_add(finished.segment.bytes, Ordering::Relaxed);
        self.repair.report.copying().fetch_add(1, Ordering::Relaxed);
        let (number, key) = (self.next.fetch_add(1, Ordering::Relaxed), key.clone());
        self.queued.send_if_modified(|it| it.insert(number));
        let _ = self.segments.send(Queued {
            number,
            key,
            finished,
            trace,
        });
    }

    /// Calls `then` when each segment that is queued now has its copies or is left to the repair, or after [`COPIED_WITHIN`].
    pub(crate) fn after_queued(&self, then: impl FnOnce() + Send + 'static) {
        let (later, mut queued) = (self.next.load(Ordering::Relaxed), self.queued.subscribe());
        self.runtime.spawn(node::task::boxed(async move {
            let copied = queued.wait_for(|it| it.first().is_none_or(|first| *first >= later));
            drop(tokio::time::timeout(COPIED_WITHIN, copied).await);
            then();
        }));
    }
}

/// Returns whether the segment has all its copies.
async fn copy(
    copies: Option<NonZeroU64>,
    stores: &Stores,
    repair: &Repair,
    key: &StreamKey,
    Finished { segment, data }: &Finished,
    trace: &SegmentTrace,
) -> bool {
    let Some(mut peers) = stores.peers() else {
        return false;
    };
    let leaving = repair.removal.leaving();
    peers.retain(|peer| !leaving.contains(&peer.node.0.get()));
    // The copy of this origin does not count if the origin is about to be removed.
    let own = usize::from(leaving.is_empty());
    let mut missing = (segments::copies_of(copies, peers.len() + own) - own).min(peers.len());
    peers.sort_by_cached_key(|peer| (peer.health.is_none(), preference(key, &peer.name)));
    for peer in peers {
        if missing == 0 {
            break;
        }
        let mut phase = trace.copy(&peer.name);
        match peer.store((key, segment), data, Purpose::Copy.into()).await {
            Ok(()) => missing -= 1,
            Err(why) => {
                debug!(origin = peer.name, why = why.message(), %segment, "no copy there");
                phase.set("error.type", "copy_failed");
                phase.fail(why.message().to_owned());
            }
        }
    }
    missing == 0
}
