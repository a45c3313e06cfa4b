//! A load balancer like a Kubernetes Service: it forwards each new connection to a ready edge,
//! until either end closes it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};

use super::cadence::Cadence;
use super::{http, ports};

/// The interval of readiness checks.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// One address for several edges. It works as long as the runtime on which it was started.
#[derive(Clone, Debug)]
pub struct Front {
    /// The address for clients.
    pub addr: SocketAddr,
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    edges: Vec<Edge>,
    /// The next edge in turn.
    turn: AtomicUsize,
    /// The edge of each client, by the client's address.
    at: Mutex<BTreeMap<SocketAddr, usize>>,
    taken: AtomicUsize,
}

#[derive(Debug)]
struct Edge {
    rtmp: SocketAddr,
    http: SocketAddr,
    ready: AtomicBool,
}

impl Front {
    /// Starts in front of edges with these addresses for RTMP and for readiness checks.
    ///
    /// # Panics
    /// There is no free port.
    pub async fn start(edges: impl IntoIterator<Item = (SocketAddr, SocketAddr)>) -> Self {
        let listener = TcpListener::bind(ports::any()).await.expect("a port");
        let addr = listener.local_addr().expect("it is bound");
        let edges = edges.into_iter().map(|(rtmp, http)| Edge {
            rtmp,
            http,
            ready: AtomicBool::new(is_ready(http)),
        });
        let inner = Arc::new(Inner {
            edges: edges.collect(),
            turn: AtomicUsize::new(0),
            at: Mutex::default(),
            taken: AtomicUsize::new(0),
        });
        let looked_at = Arc::downgrade(&inner);
        std::thread::spawn(move || {
            let mut checks = Cadence::every(LOOK_EVERY);
            while let Some(inner) = looked_at.upgrade() {
                for edge in &inner.edges {
                    edge.ready.store(is_ready(edge.http), Ordering::Relaxed);
                }
                drop(inner);
                checks.tick();
            }
        });
        let front = Self { addr, inner };
        let this = front.clone();
        tokio::spawn(async move {
            while let Ok((client, from)) = listener.accept().await {
                tokio::spawn(this.clone().carry(client, from));
            }
        });
        front
    }

    /// The current or last edge of a client with this address.
    pub fn edge_of(&self, client: SocketAddr) -> Option<usize> {
        self.at().get(&client).copied()
    }

    /// The number of forwarded connections so far.
    pub fn taken(&self) -> usize {
        self.inner.taken.load(Ordering::Relaxed)
    }

    /// Forwards data in both directions until the end. Closes a client that no edge accepts.
    async fn carry(self, mut client: TcpStream, from: SocketAddr) {
        let Some((edge, mut server)) = self.server().await else {
            return;
        };
        self.at().insert(from, edge);
        self.inner.taken.fetch_add(1, Ordering::Relaxed);
        let _only_slower = client.set_nodelay(true).and(server.set_nodelay(true));
        let (mut from_client, mut to_client) = client.split();
        let (mut from_server, mut to_server) = server.split();
        // Any error ends this direction.
        let up = async {
            let _ended = copy(&mut from_client, &mut to_server).await;
            let _gone = to_server.shutdown().await;
        };
        let down = async {
            let _ended = copy(&mut from_server, &mut to_client).await;
            let _gone = to_client.shutdown().await;
        };
        tokio::join!(up, down);
    }

    async fn server(&self) -> Option<(usize, TcpStream)> {
        let edges = &self.inner.edges;
        let turn = self.inner.turn.fetch_add(1, Ordering::Relaxed);
        for place in 0..edges.len() {
            let number = (turn + place) % edges.len();
            let edge = edges.get(number)?;
            if !edge.ready.load(Ordering::Relaxed) {
                continue;
            }
            // It may have ended since the last check.
            if let Ok(server) = TcpStream::connect(edge.rtmp).await {
                return Some((number, server));
            }
        }
        None
    }

    fn at(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, usize>> {
        self.inner.at.lock()
    }
}

fn is_ready(http: SocketAddr) -> bool {
    http::get(http, "/readyz").is_ok_and(|(status, _)| status == 200)
}
