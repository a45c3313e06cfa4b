//! Publishing through a facade: one stream, through the current primary.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use amf::Value;
use bytes::Bytes;
use model::Class;
use rtmp::{Message, MessageKind, StreamId};
use session::PublishMode;
use session::client::Status;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::driver::Primary;
use super::source::{self, Source, SourceMessage};
use super::{MultiEvent, limits};
use crate::Error;
use crate::handover::publish::Configs;
use crate::net::{NetConnection, NetStream, StreamEvent};
use crate::outlet::Outlet;

/// Messages waiting to be published. Above this the sources wait.
const PIECES_MAX: usize = 32;

/// Data messages waiting to be published.
const DATA_CALLS_MAX: usize = 64;

type DataCall = (String, Vec<Value>);

/// The attached sources, and the publish if there is one.
#[derive(Debug)]
pub(super) struct Publishing {
    pub(super) audio: Option<Source>,
    pub(super) video: Option<Source>,
    primary: watch::Receiver<Primary>,
    events: Outlet<MultiEvent>,
    active: Option<ActivePublish>,
    time: Arc<AtomicU32>,
}

#[derive(Debug)]
struct ActivePublish {
    task: JoinHandle<()>,
    readers: Vec<JoinHandle<()>>,
    calls: mpsc::Sender<DataCall>,
}

impl Publishing {
    pub(super) fn new(primary: watch::Receiver<Primary>, events: Outlet<MultiEvent>) -> Self {
        Self {
            audio: None,
            video: None,
            primary,
            events,
            active: None,
            time: Arc::default(),
        }
    }

    /// Publishes the attached sources, after ending the last publish.
    pub(super) fn publish(&mut self, name: String, mode: PublishMode) {
        self.close();
        let (messages, waiting) = mpsc::channel(PIECES_MAX);
        let (calls, waiting_calls) = mpsc::channel(DATA_CALLS_MAX);
        let began = Instant::now();
        let sources = [
            (self.audio.take(), MessageKind::Audio),
            (self.video.take(), MessageKind::Video),
        ];
        let mut readers = Vec::new();
        for (source, kind) in sources {
            let Some(source) = source else { continue };
            let messages = messages.clone();
            let events = self.events.clone();
            readers.push(tokio::spawn(async move {
                if let Err(why) = source::read_source(source, kind, began, messages).await {
                    let status = Status {
                        code: "NetStream.Publish.SourceFailed".to_owned(),
                        level: "error".to_owned(),
                        description: why,
                        info: Value::Undefined,
                    };
                    let status = Box::new(status);
                    // The receiver may be dropped.
                    events
                        .send(MultiEvent::NsStatus { server: 0, status })
                        .await;
                }
            }));
        }
        let publish_task = PublishTask {
            name,
            mode,
            primary: self.primary.clone(),
            events: self.events.clone(),
            time: Arc::clone(&self.time),
            messages: waiting,
            calls: waiting_calls,
            configs: Configs::default(),
        };
        self.active = Some(ActivePublish {
            task: tokio::spawn(publish_task.run()),
            readers,
            calls,
        });
    }

    pub(super) fn calls(&self) -> Result<mpsc::Sender<DataCall>, Error> {
        let active = self.active.as_ref().ok_or(Error::NotPublishing)?;
        Ok(active.calls.clone())
    }

    pub(super) fn time(&mut self) -> f64 {
        f64::from(self.time.load(Ordering::Relaxed)) / 1000.0
    }

    /// Ends the publish: dropping its task deletes the stream.
    pub(super) fn close(&mut self) {
        if let Some(active) = self.active.take() {
            active.task.abort();
            for reader in active.readers {
                reader.abort();
            }
        }
    }
}

impl Drop for Publishing {
    fn drop(&mut self) {
        self.close();
    }
}

struct PublishTask {
    name: String,
    mode: PublishMode,
    primary: watch::Receiver<Primary>,
    events: Outlet<MultiEvent>,
    time: Arc<AtomicU32>,
    messages: mpsc::Receiver<SourceMessage>,
    calls: mpsc::Receiver<DataCall>,
    configs: Configs,
}

impl PublishTask {
    async fn run(mut self) {
        loop {
            let primary = self.primary.borrow_and_update().clone();
            let Some((server, nc)) = primary else {
                if !self.idle().await {
                    return;
                }
                continue;
            };
            match self.publish(server, &nc).await {
                Ok(()) => return,
                Err(error) => {
                    let refused = error.blame() == crate::Blame::Stream;
                    self.failed(server, &error).await;
                    // Retry the same server after a pause, or the next one at once.
                    let pause = tokio::time::sleep(limits::BACKOFF_MAX / 4);
                    let wait = async {
                        if refused || nc.is_open() {
                            pause.await;
                        } else {
                            // The driver announces the next primary.
                            std::future::pending::<()>().await;
                        }
                    };
                    tokio::select! {
                        () = wait => {}
                        changed = self.primary.changed() => if changed.is_err() { return },
                    }
                }
            }
        }
    }

    /// Waits for a primary and drops media meanwhile. False at the end.
    async fn idle(&mut self) -> bool {
        loop {
            tokio::select! {
                changed = self.primary.changed() => return changed.is_ok(),
                Some(piece) = self.messages.recv() => {
                    self.configs.note(piece.kind, &piece.payload);
                }
            }
        }
    }

    /// Publishes until the sources end or it fails.
    async fn publish(&mut self, server: usize, nc: &NetConnection) -> Result<(), Error> {
        let (stream, mut events) = NetStream::open(nc).await?;
        let started = stream.publish(&self.name, self.mode);
        tokio::pin!(started);
        loop {
            tokio::select! {
                biased;
                event = events.next() => self.notify(server, event?).await,
                started = &mut started => {
                    started?;
                    break;
                }
            }
        }
        for (kind, payload) in self.configs.all() {
            self.send(&stream, kind, self.time.load(Ordering::Relaxed), payload)
                .await?;
        }
        let mut key_seen = false;
        let mut quiet = false;
        loop {
            tokio::select! {
                biased;
                event = events.next() => {
                    let event = event?;
                    let over = ended(&event);
                    self.notify(server, event).await;
                    if let Some(error) = over {
                        return Err(error);
                    }
                }
                Some((handler, args)) = self.calls.recv() => {
                    stream.send(self.time.load(Ordering::Relaxed), &handler, args).await?;
                }
                piece = self.messages.recv(), if !quiet => match piece {
                    Some(piece) => {
                        let class = self.configs.note(piece.kind, &piece.payload);
                        key_seen |= class == Some(Class::Key);
                        // Video begins with a key frame.
                        if key_seen || class != Some(Class::Delta) {
                            self.time.fetch_max(piece.time, Ordering::Relaxed);
                            self.send(&stream, piece.kind, piece.time, piece.payload).await?;
                        }
                    }
                    // Data messages may follow: the stream stays open until it is closed.
                    None => quiet = true,
                },
            }
        }
    }

    async fn send(
        &self,
        stream: &NetStream,
        kind: MessageKind,
        time: u32,
        payload: Bytes,
    ) -> Result<(), Error> {
        let message = Message {
            kind,
            stream: StreamId::CONNECTION,
            time,
            payload,
        };
        stream.send_message(message).await
    }

    async fn notify(&self, server: usize, event: StreamEvent) {
        if let StreamEvent::Status(status) = event {
            // The receiver may be dropped.
            self.events
                .send(MultiEvent::NsStatus { server, status })
                .await;
        }
    }

    async fn failed(&self, server: usize, error: &Error) {
        let status = Status {
            code: error
                .code()
                .unwrap_or("NetStream.Publish.Interrupted")
                .to_owned(),
            level: "warning".to_owned(),
            description: error.to_string(),
            info: Value::Undefined,
        };
        self.notify(server, StreamEvent::Status(Box::new(status)))
            .await;
    }
}

fn ended(event: &StreamEvent) -> Option<Error> {
    match event {
        StreamEvent::Status(status) => Error::of_publish(status),
        StreamEvent::Message(_) | StreamEvent::Progress(_) => None,
    }
}
