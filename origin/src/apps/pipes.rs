//! Connections of scripts to their own cluster. An edge takes them in like clients.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use fabric::v1::PipeData;
use fabric::v1::from_app::Action;
use futures_util::Stream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::oneshot;
use tonic::{Status, Streaming};

use super::EdgeLink;
use crate::limits::HELLO_TIMEOUT;

/// How long an edge may take.
const PATIENCE: Duration = Duration::from_secs(2);

/// Bytes that wait in each direction.
const PIPE: usize = 256 * 1024;

/// Bytes of one message.
const READ: usize = 64 * 1024;

/// The ways to edges. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct Pipes(Arc<Inner>);

#[derive(Default)]
struct Inner {
    links: Mutex<BTreeMap<u64, EdgeLink>>,
    /// Those that were asked for.
    asked: Mutex<HashMap<u64, oneshot::Sender<DuplexStream>>>,
    last: AtomicU64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pipes {
    pub(crate) fn add(&self, link: EdgeLink) {
        lock(&self.0.links).insert(link.number, link);
    }

    pub(crate) fn remove(&self, link: &EdgeLink) {
        lock(&self.0.links).remove(&link.number);
    }

    /// Connects to one of the edges; `None` if none answers.
    pub(super) async fn open(&self) -> Option<DuplexStream> {
        let links: Vec<EdgeLink> = lock(&self.0.links).values().cloned().collect();
        let first = self.0.last.fetch_add(1, Ordering::Relaxed);
        for turn in 0..links.len() {
            let place = usize::try_from(first)
                .unwrap_or_default()
                .wrapping_add(turn);
            let number = self.0.last.fetch_add(1, Ordering::Relaxed) + 1;
            let (answer, answered) = oneshot::channel();
            lock(&self.0.asked).insert(number, answer);
            links[place % links.len()].send(Vec::new(), Action::Pipe(number));
            let answered = tokio::time::timeout(PATIENCE, answered).await;
            lock(&self.0.asked).remove(&number);
            if let Ok(Ok(pipe)) = answered {
                return Some(pipe);
            }
        }
        None
    }

    /// An edge calls. Returns what the script says to it.
    pub(crate) async fn accept(
        &self,
        mut incoming: Streaming<PipeData>,
    ) -> Result<impl Stream<Item = Result<PipeData, Status>> + use<>, Status> {
        let hello = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
        let hello = hello.map_err(|_| Status::deadline_exceeded("no first message"))??;
        let number = hello.map_or(0, |hello| hello.pipe);
        let asked = lock(&self.0.asked).remove(&number);
        let (ours, theirs) = tokio::io::duplex(PIPE);
        let taken = asked.is_some_and(|asked| asked.send(theirs).is_ok());
        if !taken {
            return Err(Status::not_found("nobody waits for this connection"));
        }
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
