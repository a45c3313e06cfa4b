//! The directory of one origin: a gRPC stream on which this edge reports its peers, looks up others, and
//! answers lookups.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fabric::limits::PEERS_ALIVE;
use fabric::v1::{self, FromDirectory, ToDirectory, peers_client::PeersClient, to_directory};
use node::failure::Failure;
use node::link::{Address, Backoff, Reconnect, Settings};
use node::resolve::Addresses;
use relay::route::preference;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tracing::{Instrument as _, Level, debug, info_span};

use super::book::DirectoryId;
use crate::link::LinkSetup;

/// Ping interval and timeout. Peers must soon be looked up elsewhere if an origin hangs.
const PING: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(1));

/// An origin must accept the stream within this time.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(2);

const RECONNECT: Reconnect = Reconnect {
    link: "peers",
    level: Level::DEBUG,
    // Short pauses, because a directory knows only the peers of connected edges.
    backoff: Backoff {
        first: Duration::from_millis(50),
        longest: Duration::from_millis(500),
    },
    timeout: Duration::from_secs(2 * ACCEPT_TIMEOUT.as_secs()),
};

/// gRPC messages queued in front of HTTP/2: enough for a burst of lookups. Updates leave in batches.
const OUT_QUEUE: usize = 256;

/// What happens to a directory.
#[derive(Debug)]
pub(super) enum DirectoryEvent {
    /// It is connected.
    Up {
        link: DirectoryId,
        /// Its rank for this edge.
        preference: u64,
        out: mpsc::Sender<ToDirectory>,
    },
    /// It sent a message.
    Received {
        link: DirectoryId,
        message: FromDirectory,
    },
    /// It is disconnected.
    Down { link: DirectoryId },
}

/// Keeps a connection to one address until the future is dropped, or until it is disconnected and the
/// address is no longer listed.
pub(super) async fn keep(
    setup: LinkSetup,
    address: Address,
    listed: watch::Receiver<Addresses>,
    ids: Arc<AtomicU64>,
    events: mpsc::Sender<DirectoryEvent>,
) {
    let rank = preference(setup.edge.as_str(), &address.to_string());
    let candidates = || {
        let listed = listed.borrow().get(&address).cloned();
        listed.filter(|_| !events.is_closed())
    };
    RECONNECT
        .run(
            candidates,
            |address| connect(&setup, address),
            |connection| async {
                let link = DirectoryId(ids.fetch_add(1, Ordering::Relaxed));
                let result = serve(connection, link, rank, &events).await;
                let _ = events.send(DirectoryEvent::Down { link }).await;
                result
            },
        )
        .await;
}

/// A stream that an origin has accepted.
struct Connection {
    out: mpsc::Sender<ToDirectory>,
    incoming: tonic::Streaming<FromDirectory>,
}

const fn message(body: to_directory::Body) -> ToDirectory {
    ToDirectory { body: Some(body) }
}

async fn connect(setup: &LinkSetup, address: Address) -> Result<Connection, Failure> {
    let settings = Settings {
        ping_interval: PING.0,
        ping_timeout: PING.1,
        connect_timeout: ACCEPT_TIMEOUT,
        ..setup.client.settings().clone()
    };
    let channel = setup.client.dial_with(&address, &settings).await?;
    let mut client = PeersClient::new(channel)
        .max_decoding_message_size(fabric::GRPC_MESSAGE_MAX)
        .max_encoding_message_size(fabric::GRPC_MESSAGE_MAX);
    let (out, outgoing) = mpsc::channel(OUT_QUEUE);
    let greeting = v1::Greeting {
        edge: setup.edge.to_string(),
        incarnation: setup.incarnation,
    };
    out.send(message(to_directory::Body::Greeting(greeting)))
        .await?;
    let mut request = tonic::Request::new(ReceiverStream::new(outgoing));
    let span = info_span!("fabric.peers", otel.kind = "client", edge = %setup.edge, %address);
    span.in_scope(|| node::telemetry::inject(request.metadata_mut()));
    let response = client.keep(request).instrument(span).await?;
    debug!(%address, "directory is up");
    let incoming = response.into_inner();
    Ok(Connection { out, incoming })
}

/// Passes on messages until the stream is over.
async fn serve(
    connection: Connection,
    link: DirectoryId,
    preference: u64,
    events: &mpsc::Sender<DirectoryEvent>,
) -> Result<(), Failure> {
    let Connection { out, mut incoming } = connection;
    let up = DirectoryEvent::Up {
        link,
        preference,
        out: out.clone(),
    };
    events.send(up).await?;
    let mut alive = tokio::time::interval(PEERS_ALIVE);
    alive.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            received = incoming.message() => {
                let Some(message) = received? else {
                    return Ok(());
                };
                events.send(DirectoryEvent::Received { link, message }).await?;
            }
            // A full queue proves as much.
            _ = alive.tick() => {
                let _ = out.try_send(message(to_directory::Body::Alive(v1::Alive {})));
            }
        }
    }
}
