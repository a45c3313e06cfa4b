//! The link to an edge as an [`Output`], and the queue of its control messages.
//!
//! The link's writer empties the queue when the transport has room. Media is not queued: a
//! subscription that has something to read is marked as ready, and the writer reads from the
//! stream.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use messages::LinkError;
use messages::v1::to_edge::Body;
use parking_lot::{Mutex, MutexGuard};

use crate::signal::Signal;
use crate::stream::{Output, SharedStream};

/// See the [module](self).
pub struct Outbox {
    waiting: Mutex<Waiting>,
    filled: Signal,
    over: Signal,
    control_max: usize,
}

#[derive(Default)]
struct Waiting {
    control: VecDeque<Body>,
    /// Subscriptions that have something to read. Some may have ended.
    ready: VecDeque<u32>,
    streams: HashMap<u32, Arc<SharedStream>>,
    end: Option<LinkEnd>,
}

/// How a link ends.
#[derive(Clone, Debug)]
pub enum LinkEnd {
    /// The edge closed it.
    Closed,
    /// This origin closes it.
    Error(LinkError),
    /// The transport failed, or received an invalid message.
    Broken {
        /// The gRPC status code.
        code: i32,
        /// The message of that status.
        message: String,
    },
}

/// The writer's next step.
pub enum Next {
    /// Send this.
    Control(Body),
    /// Read from this stream for this subscription.
    Read(u32, Arc<SharedStream>),
    /// End the link: the queue is empty.
    End(LinkEnd),
    /// Wait.
    Nothing,
}

impl Outbox {
    /// An empty outbox that holds up to `control_max` messages.
    #[must_use]
    pub fn new(control_max: usize) -> Self {
        Self {
            waiting: Mutex::default(),
            filled: Signal::default(),
            over: Signal::default(),
            control_max,
        }
    }

    /// Queues a message. If the queue is full, the edge does not read, and the link ends.
    pub fn push(&self, body: Body) {
        let mut waiting = self.lock();
        if waiting.control.len() < self.control_max {
            waiting.control.push_back(body);
            drop(waiting);
            self.filled.notify();
        } else {
            drop(waiting);
            let limit = format!(
                "{} queued messages that the edge does not read",
                self.control_max
            );
            self.end(LinkEnd::Error(LinkError::LimitExceeded(limit)));
        }
    }

    /// Ends the link after the queued messages are sent. The first reason counts.
    pub fn end(&self, end: LinkEnd) {
        self.lock().end.get_or_insert(end);
        self.over.notify();
        self.filled.notify();
    }

    /// Resolves when the link has ended, and says how. Only one task may call it.
    pub async fn ended(&self) -> LinkEnd {
        loop {
            self.over.notified().await;
            if let Some(end) = self.lock().end.clone() {
                return end;
            }
        }
    }

    /// The next step. Control messages precede media: they are small, and requests wait for them.
    #[must_use]
    pub fn next(&self) -> Next {
        let mut waiting = self.lock();
        if let Some(body) = waiting.control.pop_front() {
            return Next::Control(body);
        }
        if let Some(end) = &waiting.end {
            return Next::End(end.clone());
        }
        while let Some(id) = waiting.ready.pop_front() {
            if let Some(stream) = waiting.streams.get(&id) {
                return Next::Read(id, Arc::clone(stream));
            }
        }
        Next::Nothing
    }

    /// The next subscription that has something to read.
    #[must_use]
    pub fn next_ready(&self) -> Option<(u32, Arc<SharedStream>)> {
        let mut waiting = self.lock();
        while let Some(id) = waiting.ready.pop_front() {
            if let Some(stream) = waiting.streams.get(&id) {
                return Some((id, Arc::clone(stream)));
            }
        }
        None
    }

    /// Resolves when something was queued since the last call. Only one task may call it.
    pub async fn filled(&self) {
        self.filled.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }
}

impl Output for Outbox {
    fn attached(&self, id: u32, stream: Arc<SharedStream>) {
        self.lock().streams.insert(id, stream);
    }

    fn ready(&self, id: u32) {
        self.lock().ready.push_back(id);
        self.filled.notify();
    }

    fn detached(&self, id: u32) {
        let mut waiting = self.lock();
        let Waiting { ready, streams, .. } = &mut *waiting;
        streams.remove(&id);
        // The queue must not grow while an edge subscribes and unsubscribes without reading.
        if ready.len() > 2 * streams.len() + 64 {
            ready.retain(|id| streams.contains_key(id));
        }
    }
}
