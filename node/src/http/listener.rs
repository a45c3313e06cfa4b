//! Listeners for probes, metrics and operators.
//!
//! A listener has [`HTTP_CONNECTIONS`] slots, so that it does not use up the descriptors of clients, nor they its own;
//! see [`crate::descriptors`]. When all slots are taken, a new connection replaces an older one, so that no group of
//! clients can keep probes or the administrator out. Only connections with [`Priority`] stay for as long as they work.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use http::{Extensions, Version};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::activity::{Activity, Work};
use super::server::{INTERNAL, run};
use super::socket::{Connection, Hooks, Socket};
use crate::limits::{ACCEPT_PAUSE, HTTP_CONNECTIONS, HTTP_EVICT_IDLE, HTTP_EVICT_STALLED};
use crate::task::Boxed;

/// How often a full listener looks for a connection to close.
const EVICT_RETRY: Duration = Duration::from_millis(20);

/// No connection is closed before this age, in which a client sends its first request. A full listener therefore
/// accepts up to 640 connections a second.
const HEAD_START: Duration = Duration::from_millis(100);

/// Running requests without [`Priority`] are interrupted only if more connections than this have one.
const RUNNING_KEPT: usize = HTTP_CONNECTIONS / 4 * 3;

/// A bound HTTP listener that does not answer yet.
#[derive(Debug)]
pub struct Server {
    addr: SocketAddr,
    listener: TcpListener,
    router: Router,
}

impl Server {
    /// Binds a listener for any router.
    ///
    /// # Errors
    /// The system refuses the address.
    pub async fn bind(addr: SocketAddr, router: Router) -> io::Result<Self> {
        let listener = TcpListener::bind(addr).await?;
        Ok(Self {
            addr: listener.local_addr()?,
            listener,
            router,
        })
    }

    /// The address it got.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Serves until `stop` resolves, and then completes running requests.
    ///
    /// A draining process must still report that it is not ready, so `stop` is the end of the
    /// process and not the start of its drain.
    ///
    /// # Errors
    /// None: a failed accept is logged and retried.
    pub async fn run(self, stop: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
        let router = self.router;
        let handle = move |socket, peer, slot: Slot| slot.serve(socket, peer, router.clone());
        accept(self.listener, Box::pin(stop), Box::new(handle)).await;
        Ok(())
    }
}

/// The slot of one connection at a listener.
#[derive(Debug)]
pub struct Slot {
    activity: Arc<Activity>,
    priority: Priority,
    permit: OwnedSemaphorePermit,
    stopping: watch::Receiver<()>,
}

/// Whether a connection is the administrator's. Its requests have this as an extension.
#[derive(Clone, Debug, Default)]
pub struct Priority(Arc<AtomicBool>);

impl Priority {
    /// Gives or takes the priority of the connection that a request has come through, if that has a [`Slot`].
    pub fn set(extensions: &Extensions, has_priority: bool) {
        if let Some(Self(priority)) = extensions.get() {
            priority.store(has_priority, Ordering::Relaxed);
        }
    }
}

struct SlotHooks {
    priority: Priority,
    _permit: OwnedSemaphorePermit,
}

impl Hooks for SlotHooks {
    fn extend(&self, _: Version, extensions: &mut Extensions) {
        extensions.insert(self.priority.clone());
    }
}

impl Slot {
    /// Serves HTTP on the connection.
    pub fn serve(self, socket: TcpStream, peer: SocketAddr, router: Router) -> Boxed<'static, ()> {
        let connection = Connection {
            io: Box::new(socket),
            first: None,
            peer,
            hooks: Arc::new(SlotHooks {
                priority: self.priority,
                _permit: self.permit,
            }),
        };
        let mut stopping = self.stopping;
        let stop = Box::pin(async move {
            let _ = stopping.changed().await;
        });
        Box::pin(run(
            Socket::new(connection),
            router,
            INTERNAL,
            self.activity,
            stop,
        ))
    }

    /// Marks the connection as in use by another protocol than HTTP. It is closed only while it waits for its client.
    pub fn begin(&self) -> Work {
        self.priority.0.store(true, Ordering::Relaxed);
        self.activity.begin()
    }
}

/// Serves one connection. A full listener may drop the future.
type Handle = Box<dyn Fn(TcpStream, SocketAddr, Slot) -> Boxed<'static, ()> + Send + Sync>;

/// Accepts connections until `stop` resolves, and then waits for them to end. Dropping the future closes them.
pub fn accept(
    listener: TcpListener,
    stop: Boxed<'static, ()>,
    handle: Handle,
) -> Boxed<'static, ()> {
    Box::pin(async move {
        let mut table = Table {
            free: Arc::new(Semaphore::new(HTTP_CONNECTIONS)),
            tasks: JoinSet::new(),
            connections: Vec::new(),
        };
        let (running, stopping) = watch::channel(());
        tokio::select! {
            () = table.fill(&listener, &handle, stopping) => {}
            () = stop => {}
        }
        drop((listener, running));
        while table.tasks.join_next().await.is_some() {}
    })
}

/// The connections of a listener.
struct Table {
    free: Arc<Semaphore>,
    tasks: JoinSet<()>,
    /// From the oldest to the newest.
    connections: Vec<Entry>,
}

struct Entry {
    accepted: Instant,
    activity: Arc<Activity>,
    priority: Priority,
    task: AbortHandle,
}

/// What a connection does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    /// It has no request.
    Idle,
    /// Its request waits for the client.
    Stalled,
    /// The server works on its request, or sends an endless response.
    Running,
    /// The connection has priority, and has waited too long for its client.
    Abandoned,
    /// It has priority.
    Protected,
}

impl Entry {
    fn used(&self, now: Instant) -> Use {
        let state = *self.activity.state();
        let is_transfer = state.open > 0 || state.is_blocked;
        let is_waiting = state.is_blocked || state.waiting == state.open;
        let grace = match is_transfer {
            true => HTTP_EVICT_STALLED,
            false => HTTP_EVICT_IDLE,
        };
        match self.priority.0.load(Ordering::Relaxed) {
            true if is_waiting && state.since + grace <= now => Use::Abandoned,
            true => Use::Protected,
            false if !is_transfer => Use::Idle,
            false if is_waiting => Use::Stalled,
            false => Use::Running,
        }
    }
}

impl Table {
    async fn fill(&mut self, from: &TcpListener, handle: &Handle, stopping: watch::Receiver<()>) {
        loop {
            let (socket, peer) = match from.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            // Without it, responses are a little slower.
            let _ = socket.set_nodelay(true);
            let permit = self.free_slot().await;
            let (activity, priority) = (Activity::new(), Priority::default());
            let slot = Slot {
                activity: activity.clone(),
                priority: priority.clone(),
                permit,
                stopping: stopping.clone(),
            };
            let task = self.tasks.spawn(handle(socket, peer, slot));
            self.connections.push(Entry {
                accepted: Instant::now(),
                activity,
                priority,
                task,
            });
        }
    }

    /// Meanwhile, further connections wait in the kernel.
    async fn free_slot(&mut self) -> OwnedSemaphorePermit {
        loop {
            while self.tasks.try_join_next().is_some() {}
            self.connections.retain(|it| !it.task.is_finished());
            if self.free.available_permits() == 0 {
                self.evict();
            }
            if let Ok(Ok(permit)) = timeout(EVICT_RETRY, self.free.clone().acquire_owned()).await {
                return permit;
            }
        }
    }

    /// Closes the oldest connection that waits for its client, or else the newest with a running request. Age counts
    /// and not the time of the last request, which a client could renew at will.
    fn evict(&mut self) {
        let now = Instant::now();
        let uses: Vec<_> = self.connections.iter().map(|it| it.used(now)).collect();
        let running = uses.iter().filter(|it| **it == Use::Running).count();
        let old = self
            .connections
            .partition_point(|it| it.accepted + HEAD_START <= now);
        let oldest = |wanted| uses[..old].iter().position(|it| *it == wanted);
        let newest_running = uses[..old].iter().rposition(|it| *it == Use::Running);
        let chosen = oldest(Use::Idle)
            .or_else(|| oldest(Use::Stalled))
            .or(newest_running.filter(|_| running > RUNNING_KEPT))
            .or_else(|| oldest(Use::Abandoned));
        if let Some(index) = chosen {
            self.connections.remove(index).task.abort();
        }
    }
}
