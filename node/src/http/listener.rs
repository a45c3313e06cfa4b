//! Listeners for probes, metrics and operators.
//!
//! A listener has [`HTTP_CONNECTIONS`] slots, so that it does not use up the descriptors of clients, nor they its own;
//! see [`crate::descriptors`]. When all slots are taken, a new connection replaces one that waits for its client.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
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
const EVICT_RETRY: Duration = Duration::from_millis(50);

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
    permit: OwnedSemaphorePermit,
    stopping: watch::Receiver<()>,
}

impl Hooks for OwnedSemaphorePermit {}

impl Slot {
    /// Serves HTTP on the connection.
    pub fn serve(self, socket: TcpStream, peer: SocketAddr, router: Router) -> Boxed<'static, ()> {
        let connection = Connection {
            io: Box::new(socket),
            first: None,
            peer,
            hooks: Arc::new(self.permit),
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

    /// Marks the connection as in use by another protocol than HTTP.
    pub fn begin(&self) -> Work {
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
    connections: Vec<(Arc<Activity>, AbortHandle)>,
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
            let activity = Activity::new();
            let slot = Slot {
                activity: activity.clone(),
                permit,
                stopping: stopping.clone(),
            };
            let task = self.tasks.spawn(handle(socket, peer, slot));
            self.connections.push((activity, task));
        }
    }

    /// Meanwhile, further connections wait in the kernel.
    async fn free_slot(&mut self) -> OwnedSemaphorePermit {
        loop {
            while self.tasks.try_join_next().is_some() {}
            self.connections.retain(|(_, task)| !task.is_finished());
            if self.free.available_permits() == 0 {
                self.evict();
            }
            if let Ok(Ok(permit)) = timeout(EVICT_RETRY, self.free.clone().acquire_owned()).await {
                return permit;
            }
        }
    }

    /// Closes the connection that has waited longest for its client; an idle one rather than a stalled transfer.
    fn evict(&mut self) {
        let now = Instant::now();
        let rank = |(index, (activity, _)): (usize, &(Arc<Activity>, AbortHandle))| {
            let state = *activity.state();
            let is_transfer = state.open > 0 || state.is_blocked;
            let grace = match is_transfer {
                true => HTTP_EVICT_STALLED,
                false => HTTP_EVICT_IDLE,
            };
            let is_waiting = state.is_blocked || state.waiting == state.open;
            (is_waiting && state.since + grace <= now).then_some((is_transfer, state.since, index))
        };
        if let Some((.., index)) = self.connections.iter().enumerate().filter_map(rank).min() {
            self.connections.swap_remove(index).1.abort();
        }
    }
}
