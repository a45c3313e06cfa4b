//! Shared objects for scripts: this origin has a replica of the log like an edge, attached to itself.
//!
//! It begins with the first application. Clusters without applications have none.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ledger::Replica;
use ledger::lease::Fence;
use ledger::replica::{
    Access, CallId, CallResult, Output, Recipients, Setup, Subscriber, SubscriberId,
};
use ledger::wire::ToEdge;
use model::object::{ObjectAsk, ObjectUpdate};
use model::{EdgeId, ObjectKey, ObjectKind, Policy, SessionId, Version};
use node_lease::Lease;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{debug, warn};

use node::clock::now;
use origin_config::limits::{ATTACHMENT_BYTES, ATTACHMENT_MESSAGES};
use origin_raft::{Input, Queue, QueueEnd, RaftHandle};

/// The Raft log lists the replica of an origin's scripts among the edges, under a name with this prefix.
pub const REPLICA_PREFIX: &str = "apps@";

/// How the sessions of scripts begin. The log keeps the session of the last write with each slot.
pub(super) const SCRIPTS: u32 = u32::from_be_bytes(*b".asc");

/// What a subscriber learns.
pub(super) enum News {
    /// An object has changed, or a request is answered.
    Update {
        key: ObjectKey,
        update: Arc<ObjectUpdate>,
        /// It answers a request of this subscriber.
        is_answer: bool,
    },
    /// A lock or unlock is answered.
    Called(CallId, CallResult),
    /// Too many requests wait.
    Dismissed,
}

type Sink = Box<dyn Fn(News) + Send>;

enum Request {
    Join(SubscriberId, Sink),
    /// The subscriber acts under this lease from now on.
    Fence(SubscriberId, Fence, Arc<Lease>),
    Ask {
        by: SubscriberId,
        key: ObjectKey,
        kind: ObjectKind,
        version: Version,
        policy: Policy,
        asks: Vec<ObjectAsk>,
    },
    Lock(SubscriberId, ObjectKey, CallId, u32),
    Unlock(SubscriberId, ObjectKey, CallId),
    Leave(SubscriberId),
}

/// The shared objects. Clones are the same.
#[derive(Clone)]
pub(super) struct Objects(Arc<Inner>);

struct Inner {
    raft: RaftHandle,
    last: AtomicU64,
    /// The task, once it was needed.
    inbox: Mutex<Option<mpsc::UnboundedSender<Request>>>,
    runtime: tokio::runtime::Handle,
}

/// Uses objects until it is dropped.
pub(super) struct Member {
    id: SubscriberId,
    objects: Objects,
}

impl Objects {
    /// Must be called in a tokio runtime.
    pub(super) fn new(raft: RaftHandle) -> Self {
        Self(Arc::new(Inner {
            raft,
            last: AtomicU64::new(1),
            inbox: Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
        }))
    }

    /// Somebody who uses objects. `sink` must not block.
    pub(super) fn join(&self, sink: impl Fn(News) + Send + 'static) -> Member {
        let id = SubscriberId(self.0.last.fetch_add(1, Ordering::Relaxed));
        self.send(Request::Join(id, Box::new(sink)));
        Member {
            id,
            objects: self.clone(),
        }
    }

    fn send(&self, request: Request) {
        let mut inbox = self.0.inbox.lock();
        let inbox = inbox.get_or_insert_with(|| {
            let (inbox, requests) = mpsc::unbounded_channel();
            let raft = self.0.raft.clone();
            self.0
                .runtime
                .spawn(node::task::boxed(Task::run(raft, requests)));
            inbox
        });
        let _ = inbox.send(request);
    }
}

impl Member {
    /// The log refuses further requests once this lease has ended. The lease is kept until all requests are answered.
    /// Returns false if it is not granted yet.
    pub(super) fn fence(&self, lease: &Arc<Lease>) -> bool {
        let request = lease
            .fence()
            .map(|it| Request::Fence(self.id, it, lease.clone()));
        request.map(|it| self.objects.send(it)).is_some()
    }

    /// Asks something of an object.
    pub(super) fn ask(
        &self,
        key: ObjectKey,
        kind: ObjectKind,
        (version, policy): (Version, Policy),
        asks: Vec<ObjectAsk>,
    ) {
        self.objects.send(Request::Ask {
            by: self.id,
            key,
            kind,
            version,
            policy,
            asks,
        });
    }

    pub(super) fn lock(&self, key: ObjectKey, call: CallId, lease: Duration) {
        let lease = u32::try_from(lease.as_millis()).unwrap_or(u32::MAX);
        self.objects.send(Request::Lock(self.id, key, call, lease));
    }

    pub(super) fn unlock(&self, key: ObjectKey, call: CallId) {
        self.objects.send(Request::Unlock(self.id, key, call));
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.objects.send(Request::Leave(self.id));
    }
}

/// Pause before this origin attaches again, when it does not take part in the cluster.
const PAUSE: Duration = Duration::from_millis(200);

/// Requests that are handled together.
const BATCH: usize = 256;

struct Task {
    replica: Replica,
    sinks: HashMap<SubscriberId, Sink>,
    ready: Vec<Bytes>,
    leases: HashMap<SubscriberId, (Fence, Arc<Lease>)>,
    /// Leases of subscribers that have left, and whose last requests are under way.
    draining: Vec<(Fence, Arc<Lease>)>,
}

impl Task {
    async fn run(raft: RaftHandle, mut requests: mpsc::UnboundedReceiver<Request>) {
        let node = loop {
            match raft.running() {
                Ok((node, _)) => break node,
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        };
        let Ok(name) = EdgeId::new(&format!("{REPLICA_PREFIX}{node}")) else {
            return;
        };
        let mut setup = Setup::new(name, node::random::nonzero());
        setup.session_prefix = Some(SCRIPTS);
        setup.born = u32::try_from(node::clock::since_1970().as_secs()).unwrap_or(u32::MAX);
        let mut task = Self {
            replica: Replica::new(setup, now()),
            sinks: HashMap::new(),
            ready: Vec::new(),
            leases: HashMap::new(),
            draining: Vec::new(),
        };
        while task.attach(&raft, &mut requests).await {
            task.ready.clear();
            task.replica.handle_detached(now());
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Attaches to this origin until that ends. Returns false when nobody needs objects any more.
    async fn attach(
        &mut self,
        raft: &RaftHandle,
        requests: &mut mpsc::UnboundedReceiver<Request>,
    ) -> bool {
        let attach = raft.attach_id();
        let queue = Queue::new(ATTACHMENT_BYTES, ATTACHMENT_MESSAGES);
        let input = Input::Attach {
            attach,
            queue: queue.clone(),
        };
        if raft.send(input).await.is_err() {
            return true;
        }
        self.replica.handle_attached_link(now());
        let mut batch = Vec::with_capacity(BATCH);
        let is_needed = loop {
            self.carry_out();
            if !self.ready.is_empty() {
                let messages = std::mem::take(&mut self.ready);
                if raft.send(Input::Edge { attach, messages }).await.is_err() {
                    break true;
                }
            }
            let deadline = self.replica.deadline().map(Instant::from_std);
            tokio::select! {
                count = requests.recv_many(&mut batch, BATCH) => {
                    if count == 0 {
                        break false;
                    }
                    self.replica.set_shortage(*raft.shortage().borrow());
                    batch.drain(..).for_each(|request| self.handle(request));
                }
                messages = queue.next() => {
                    let Some(Ok(messages)) = messages else {
                        break true;
                    };
                    if let Err(error) = self.handle_messages(messages) {
                        warn!(error, "the objects of applications are opened again");
                        break true;
                    }
                }
                () = node::clock::sleep_until(deadline) => self.replica.handle_timeout(now()),
            }
        };
        queue.end(QueueEnd::Finished);
        let _ = raft.send(Input::Detach { attach }).await;
        is_needed
    }

    fn handle_messages(&mut self, messages: Vec<Bytes>) -> Result<(), String> {
        for message in messages {
            let message = ToEdge::decode(message).map_err(|error| error.to_string())?;
            let handled = self.replica.handle_message(message, now());
            handled.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn handle(&mut self, request: Request) {
        let now = now();
        let subscriber = |id| Subscriber {
            id,
            session: SessionId(0),
            durable: false,
        };
        match request {
            Request::Join(id, sink) => {
                self.sinks.insert(id, sink);
            }
            Request::Fence(id, fence, lease) => {
                self.replica.set_fence(id, Some(fence.clone()));
                self.leases.insert(id, (fence, lease));
            }
            Request::Ask {
                by,
                key,
                kind,
                version,
                policy,
                asks,
            } => self.replica.handle_ask(
                subscriber(by),
                key,
                kind,
                version,
                Access::FULL,
                policy,
                asks,
                Bytes::new(),
                now,
            ),
            Request::Lock(by, key, call, lease) => self.replica.handle_lock(
                subscriber(by),
                key,
                Access::FULL,
                lease,
                call,
                Bytes::new(),
                now,
            ),
            Request::Unlock(by, key, call) => {
                self.replica
                    .handle_unlock(subscriber(by), key, call, Bytes::new(), now);
            }
            Request::Leave(id) => {
                self.sinks.remove(&id);
                self.replica.handle_left(id, now);
                self.replica.set_fence(id, None);
                self.draining.extend(self.leases.remove(&id));
            }
        }
    }

    fn carry_out(&mut self) {
        let replica = &self.replica;
        self.draining
            .retain(|(fence, _)| replica.has_requests_under(fence));
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::ToOrigin(message) => self.ready.push(message.encode()),
                Output::Update {
                    to, key, update, ..
                } => {
                    let is_answer = matches!(to, Recipients::One(_));
                    for id in to.iter() {
                        let (key, update) = (key.clone(), update.clone());
                        self.tell(
                            id,
                            News::Update {
                                key,
                                update,
                                is_answer,
                            },
                        );
                    }
                }
                Output::Limited { key, why, .. } => {
                    warn!(object = %key, why, "an application reaches a limit");
                }
                Output::CallAnswer {
                    subscriber,
                    call,
                    result,
                } => self.tell(subscriber, News::Called(call, result)),
                Output::Dismiss(id) => self.tell(id, News::Dismissed),
                // Scripts claim no streams, follow nothing and make no operations, and there is no other origin to attach to.
                Output::Claim { .. }
                | Output::Mark { .. }
                | Output::SessionLost(_)
                | Output::Operated { .. }
                | Output::Challenged { .. }
                | Output::Stream { .. }
                | Output::Reattach => debug!("ignored"),
            }
        }
    }

    fn tell(&self, id: SubscriberId, news: News) {
        if let Some(sink) = self.sinks.get(&id) {
            sink(news);
        }
    }
}
