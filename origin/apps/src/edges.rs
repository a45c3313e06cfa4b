//! What applications want of the clients of one edge.

use std::sync::Arc;

use amf::Value;
use bytes::Bytes;
use fabric::v1::from_app::{Action, Closed, Moved, Rejected};
use fabric::v1::{Answer, Call, FromApp};
use session::numbered::Cause;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use origin_config::limits::{APPS_MESSAGE, APPS_QUEUE, APPS_SENDING, APPS_SENDING_TIMEOUT};

/// The link to an edge. Clones are the same.
#[derive(Clone)]
pub struct EdgeLink {
    pub number: u64,
    out: mpsc::UnboundedSender<Queued>,
    /// For actions of scripts, which wait for it.
    sending: Arc<Semaphore>,
    /// For short actions of the origin itself, which cannot wait.
    room: Arc<Semaphore>,
    overrun: CancellationToken,
}

/// An action, and the room that it takes.
pub(crate) type Queued = (FromApp, OwnedSemaphorePermit);

impl EdgeLink {
    /// A link, and what is to be sent on it.
    pub fn new(number: u64) -> (Self, mpsc::UnboundedReceiver<Queued>) {
        let (out, queue) = mpsc::unbounded_channel();
        let link = Self {
            number,
            out,
            sending: Arc::new(Semaphore::new(APPS_SENDING)),
            room: Arc::new(Semaphore::new(APPS_QUEUE - APPS_SENDING)),
            overrun: CancellationToken::new(),
        };
        (link, queue)
    }

    /// Queues an action. An edge that does not read is left: it presents its clients again.
    pub fn send(&self, clients: Vec<u64>, action: Action) {
        let room = self
            .room
            .clone()
            .try_acquire_many_owned(cost(&clients, &action));
        self.queue(clients, action, room.ok());
    }

    /// Queues an action of a script, and blocks its thread while the queue is full. Returns whether it had to wait.
    pub(super) fn send_paced(&self, clients: Vec<u64>, action: Action, runtime: &Handle) -> bool {
        let cost = cost(&clients, &action);
        let room = self.sending.clone().try_acquire_many_owned(cost).ok();
        let must_wait = room.is_none();
        let room = room.or_else(|| {
            let room = self.sending.clone().acquire_many_owned(cost);
            let waiting = async { tokio::time::timeout(APPS_SENDING_TIMEOUT, room).await };
            runtime.block_on(waiting).ok()?.ok()
        });
        self.queue(clients, action, room);
        must_wait
    }

    fn queue(&self, clients: Vec<u64>, action: Action, room: Option<OwnedSemaphorePermit>) {
        if let Some(room) = room {
            let action = Some(action);
            let _ = self.out.send((FromApp { clients, action }, room));
        } else if !self.overrun.is_cancelled() {
            warn!("an edge does not take what applications tell its clients: leaving it");
            self.room.close();
            self.sending.close();
            self.overrun.cancel();
        }
    }

    /// Resolves when too much was queued.
    pub async fn overrun(&self) {
        self.overrun.cancelled().await;
    }
}

fn cost(clients: &[u64], action: &Action) -> u32 {
    let size = APPS_MESSAGE + size_of_val(clients) + size(action);
    u32::try_from(size).unwrap_or(u32::MAX)
}

/// Bytes of what peers and scripts have chosen.
fn size(action: &Action) -> usize {
    match action {
        Action::Call(call) => call.method.len() + call.args.len(),
        Action::Answer(answer) => answer.value.len(),
        Action::Rejected(rejected) => {
            rejected.description.len() + rejected.application.len() + rejected.redirect.len()
        }
        Action::Accepted(folders) | Action::Access(folders) => {
            folders.read.len() + folders.write.len()
        }
        Action::Inserted(inserted) => inserted.name.len() + inserted.data.len(),
        Action::Evict(name) => name.len(),
        Action::SecondObjects(names) => prost::Message::encoded_len(names),
        Action::Publish(request) => prost::Message::encoded_len(request),
        Action::Closed(_) | Action::Moved(_) | Action::Pipe(_) | Action::Limit(_) => 0,
    }
}

/// A client of an edge.
#[derive(Clone)]
pub struct ClientRef {
    pub link: EdgeLink,
    pub number: u64,
}

impl ClientRef {
    pub fn send(&self, action: Action) {
        self.link.send(vec![self.number], action);
    }

    pub fn reject(&self, description: &str) {
        self.reject_for(Cause::Application, description);
    }

    pub(crate) fn reject_for(&self, cause: Cause, description: &str) {
        self.send(Action::Rejected(Rejected {
            description: description.to_owned(),
            cause: cause.code().to_owned(),
            ..Rejected::default()
        }));
    }

    pub fn close(&self, description: &str) {
        self.close_for(Cause::Application, description);
    }

    pub(crate) fn close_for(&self, cause: Cause, description: &str) {
        self.send(Action::Closed(Closed {
            description: description.to_owned(),
            cause: cause.code().to_owned(),
        }));
    }

    /// The instance runs at another origin.
    pub fn moved(&self, origin: &str) {
        let origin = origin.to_owned();
        self.send(Action::Moved(Moved { origin }));
    }

    pub fn answer(&self, request: u64, result: bool, value: Bytes) {
        self.send(Action::Answer(Answer {
            request,
            result,
            value,
        }));
    }

    /// Answers a call that nobody carries out.
    pub fn fail(&self, call: &Call, cause: Cause) {
        if call.request > 0 {
            self.answer(call.request, false, cause.failure());
        }
    }
}

/// AMF0 values for a client.
pub(super) fn write(values: &[Value]) -> Bytes {
    amf::amf0::write_all(values).unwrap_or_default()
}
