//! Tells an HTTP server when recordings begin and are complete (`record.notify_url`).

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::{Epoch, StreamKey};
use node::config::Secret;
use node::failure::Failure;
use node::http::ClientSettings;
use recording::Timeline;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use serde_json::json;
use tokio::sync::{Semaphore, mpsc};
use tracing::warn;

use crate::ClusterReader;

/// Notices that wait to be taken. Others are dropped.
const NOTICES_MAX: usize = 10_000;

/// Notices that are sent at a time.
const SENT_AT_ONCE: usize = 16;

/// How long the server may take.
const TIMEOUT: Duration = Duration::from_secs(3);

/// What happens to the recording of a publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// This origin records it from now on.
    Begin,
    /// Everything is stored.
    Done,
    /// This file of it is complete.
    File(Arc<Path>),
}

/// The queue of notices.
#[derive(Clone)]
pub(crate) struct Notices(Option<mpsc::Sender<(StreamKey, Epoch, Event)>>);

/// Sends notices until the queue is dropped.
pub(crate) struct Sending(Option<tokio::task::JoinHandle<()>>);

/// The server.
struct Server {
    address: Secret,
    client: reqwest::Client,
    recordings: ClusterReader,
}

impl Notices {
    /// Must be called in a tokio runtime. Without an address there are no notices.
    pub(crate) fn start(
        address: Option<Secret>,
        recordings: ClusterReader,
    ) -> Result<(Self, Sending), Failure> {
        let Some(address) = address else {
            return Ok((Self(None), Sending(None)));
        };
        let client = node::http::client(ClientSettings {
            trust: Some(node::tls::Trust::public_and_system()?),
            timeout: Some(TIMEOUT),
            redirects: Some(Policy::default()),
            uses_proxy: true,
            keeps_connections: true,
            ..ClientSettings::default()
        })?;
        let server = Server {
            address,
            client,
            recordings,
        };
        let (notices, queue) = mpsc::channel(NOTICES_MAX);
        let task = node::task::spawn(run(Arc::new(server), queue));
        Ok((Self(Some(notices)), Sending(Some(task))))
    }

    pub(crate) fn push(&self, key: &StreamKey, epoch: Epoch, event: Event) {
        if let Some(notices) = &self.0
            && notices.try_send((key.clone(), epoch, event)).is_err()
        {
            warn!(stream = %key, "record.notify_url takes no notices: one is dropped");
        }
    }
}

impl Sending {
    /// Resolves when all notices are taken. All handles of the queue must be dropped.
    pub(crate) async fn finish(self) {
        if let Some(task) = self.0 {
            let _ = task.await;
        }
    }
}

async fn run(server: Arc<Server>, mut queue: mpsc::Receiver<(StreamKey, Epoch, Event)>) {
    let places = Arc::new(Semaphore::new(SENT_AT_ONCE));
    while let Some((key, epoch, event)) = queue.recv().await {
        let Ok(place) = places.clone().acquire_owned().await else {
            break;
        };
        let server = server.clone();
        node::task::spawn(async move {
            server.tell(&key, epoch, &event).await;
            drop(place);
        });
    }
    let all = u32::try_from(SENT_AT_ONCE).unwrap_or(u32::MAX);
    let _ = places.acquire_many(all).await;
}

/// The length of a file, or 0. Its disk may hang, so the runtime does not ask it.
async fn length(path: Arc<Path>) -> u64 {
    let length = move || std::fs::metadata(path).map_or(0, |file| file.len());
    node::task::spawn_blocking(length).await.unwrap_or(0)
}

impl Server {
    async fn tell(&self, key: &StreamKey, epoch: Epoch, event: &Event) {
        let recorded = match event {
            // This check must not wait for the Raft log, or it would find the first segment of this origin.
            Event::Begin => {
                let segments = self.recordings.segments(key).await;
                Timeline::new(
                    segments
                        .into_iter()
                        .filter(|segment| segment.epoch == epoch),
                )
            }
            Event::Done => self.recordings.outline_of_publish(key, epoch).await,
            Event::File(_) => Timeline::default(),
        };
        let stream = key.path();
        let notice = match event {
            // Another origin has begun it.
            Event::Begin if !recorded.entries().is_empty() => return,
            Event::Begin => json!({ "event": "begin", "stream": stream, "publish": epoch.0 }),
            Event::File(path) => {
                let bytes = length(Arc::clone(path)).await;
                json!({
                    "event": "file",
                    "stream": stream,
                    "publish": epoch.0,
                    "file": path.display().to_string(),
                    "bytes": bytes,
                })
            }
            Event::Done => json!({
                "event": "done",
                "stream": stream,
                "publish": epoch.0,
                "file": format!("/recordings/{stream}.flv"),
                "began": recorded.entries().first().map(|first| first.segment.wall_ms / 1_000),
                "milliseconds": recorded.duration_ms(),
                "bytes": recorded.bytes(),
            }),
        };
        let mut pauses = node::limits::NOTICE_RETRIES.iter();
        loop {
            let request = self.client.post(self.address.expose());
            let request = request.header(CONTENT_TYPE, "application/json");
            let sent = request.body(notice.to_string()).send().await;
            let failure = match sent {
                Ok(answer) if answer.status().as_u16() < 500 => return,
                Ok(answer) => answer.status().to_string(),
                // The address may have a password.
                Err(error) => node::failure::chain(&error.without_url()),
            };
            let Some(pause) = pauses.next() else {
                warn!(stream = %key, %failure, "record.notify_url was not told about a recording");
                return;
            };
            tokio::time::sleep(*pause).await;
        }
    }
}
