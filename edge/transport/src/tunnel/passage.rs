//! Sessions of other edges. A load balancer may give each request of a client to another edge; an origin passes it on to
//! the one that has the session.
//!
//! The name of a session begins with that of its edge, so requests reach no other processes than edges that are connected
//! to the same origins.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fabric::v1::tunnel_response::State;
use fabric::v1::{
    TunnelMessage, TunnelRequest, TunnelResponse, tunnel_message::Body,
    tunnels_client::TunnelsClient,
};
use node::failure::Failure;
use node::link::{Address, Backoff, PerAddress, Reconnect};
use node::resolve::Addresses;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tracing::Level;

use edge_cluster::link::LinkSetup;

/// The way to other edges. Clones are the same.
#[derive(Clone)]
pub struct Passage(Arc<Inner>);

struct Inner {
    /// Begins the names of this edge's sessions.
    edge: String,
    links: Mutex<Vec<(u64, mpsc::Sender<TunnelMessage>)>>,
    /// Requests without a response, by their numbers.
    asked: Mutex<HashMap<u64, oneshot::Sender<TunnelResponse>>>,
    numbers: AtomicU64,
    /// For requests of other edges.
    places: Arc<Semaphore>,
}

/// Answers a request for a session of this edge; `None` if there is no such session.
pub type Serve = Arc<
    dyn Fn(TunnelRequest) -> futures_util::future::BoxFuture<'static, Option<Bytes>> + Send + Sync,
>;

/// Characters of an edge's name here: 50 random bits, which differ from edge to edge.
pub const NAME: usize = 10;

/// How long another edge may take to answer: longer than it holds a request.
const PATIENCE: Duration = Duration::from_secs(3);

/// Requests that wait for other edges, and requests of others that wait here. There is one for each session at a time.
const REQUESTS_MAX: usize = super::post::SESSIONS_MAX;

/// Messages in front of HTTP/2.
const OUT_QUEUE: usize = 64;

const RECONNECT: Reconnect = Reconnect {
    link: "tunnels",
    level: Level::DEBUG,
    backoff: Backoff {
        first: Duration::from_millis(50),
        longest: Duration::from_secs(2),
    },
    timeout: Duration::from_secs(5),
};

impl Passage {
    pub(super) fn new() -> Self {
        // Without random numbers there are no sessions either.
        let mut edge = node::admin::new_key().unwrap_or_default();
        edge.truncate(NAME);
        Self(Arc::new(Inner {
            edge,
            links: Mutex::default(),
            asked: Mutex::default(),
            numbers: AtomicU64::new(0),
            places: Arc::new(Semaphore::new(REQUESTS_MAX)),
        }))
    }

    /// What the names of this edge's sessions begin with.
    pub fn edge(&self) -> &str {
        &self.0.edge
    }

    /// Asks the edge that has the session; `None` if there is none.
    pub async fn ask(&self, request: TunnelRequest) -> Option<Bytes> {
        let edge = request.session.get(..NAME)?.to_owned();
        if edge == self.0.edge {
            return None;
        }
        let links = self.0.links.lock().clone();
        // Each session has its way while all origins run.
        let first = request.session.bytes().map(usize::from).sum::<usize>();
        for turn in 0..links.len() {
            let (_, link) = &links[(first + turn) % links.len()];
            let id = self.0.numbers.fetch_add(1, Ordering::Relaxed);
            let (answer, answered) = oneshot::channel();
            {
                let mut asked = self.0.asked.lock();
                if asked.len() >= REQUESTS_MAX {
                    return None;
                }
                asked.insert(id, answer);
            }
            let message = TunnelMessage {
                edge: edge.clone(),
                id,
                body: Some(Body::Request(request.clone())),
            };
            let answered = async {
                link.send(message).await.ok()?;
                tokio::select! {
                    answered = answered => answered.ok(),
                    // The origin is lost. The next one repeats the request.
                    () = link.closed() => None,
                }
            };
            let response = tokio::time::timeout(PATIENCE, answered).await;
            self.0.asked.lock().remove(&id);
            let response = response.ok().flatten().unwrap_or_default();
            match response.state() {
                State::Done => return Some(response.data),
                State::Over => return None,
                State::Unreachable | State::Unspecified => {}
            }
        }
        None
    }

    /// Stays connected to all origins.
    pub(super) async fn run(
        self,
        setup: LinkSetup,
        addresses: watch::Receiver<Addresses>,
        serve: Serve,
    ) {
        let mut links = PerAddress::new(addresses);
        loop {
            links.update(|address, listed| {
                keep(self.clone(), setup.clone(), address, listed, serve.clone())
            });
            links.changed().await;
        }
    }

    async fn connect(&self, setup: &LinkSetup, address: Address) -> Result<Link, Failure> {
        let channel = setup.client.dial(&address).await?;
        let mut client = TunnelsClient::new(channel.for_any_log())
            .max_decoding_message_size(fabric::GRPC_MESSAGE_MAX)
            .max_encoding_message_size(fabric::GRPC_MESSAGE_MAX);
        let (out, outgoing) = mpsc::channel(OUT_QUEUE);
        let name = TunnelMessage {
            edge: self.0.edge.clone(),
            ..TunnelMessage::default()
        };
        out.send(name).await?;
        let incoming = client.pass(ReceiverStream::new(outgoing)).await?;
        Ok((out, incoming.into_inner()))
    }

    async fn serve(&self, (out, mut incoming): Link, serve: &Serve) -> Result<(), Failure> {
        let number = self.0.numbers.fetch_add(1, Ordering::Relaxed);
        self.0.links.lock().push((number, out.clone()));
        let served = async {
            while let Some(message) = incoming.message().await? {
                self.handle(message, &out, serve);
            }
            Ok(())
        };
        let served = served.await;
        self.0.links.lock().retain(|(it, _)| *it != number);
        served
    }

    fn handle(&self, message: TunnelMessage, out: &mpsc::Sender<TunnelMessage>, serve: &Serve) {
        let TunnelMessage { edge, id, body } = message;
        match body {
            Some(Body::Response(response)) => {
                if let Some(asked) = self.0.asked.lock().remove(&id) {
                    let _ = asked.send(response);
                }
            }
            Some(Body::Request(request)) => {
                // Without an answer the other edge gives up.
                let Ok(place) = self.0.places.clone().try_acquire_owned() else {
                    return;
                };
                let (out, response) = (out.clone(), serve(request));
                node::task::spawn(async move {
                    let _place = place;
                    let found = response.await;
                    let state = if found.is_some() {
                        State::Done
                    } else {
                        State::Over
                    };
                    let body = Some(Body::Response(TunnelResponse {
                        state: state.into(),
                        data: found.unwrap_or_default(),
                    }));
                    let _ = out.send(TunnelMessage { edge, id, body }).await;
                });
            }
            None => {}
        }
    }
}

/// A connection to an origin.
type Link = (mpsc::Sender<TunnelMessage>, Streaming<TunnelMessage>);

/// Stays connected to one origin while it is listed.
async fn keep(
    passage: Passage,
    setup: LinkSetup,
    address: Address,
    listed: watch::Receiver<Addresses>,
    serve: Serve,
) {
    RECONNECT
        .run(
            || listed.borrow().get(&address).cloned(),
            |address| passage.connect(&setup, address),
            |link| passage.serve(link, &serve),
        )
        .await;
}
