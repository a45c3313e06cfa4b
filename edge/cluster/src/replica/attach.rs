//! The attachment to the replicated log: one stream to one origin at a time.
//!
//! All origins apply the same log, so any will do. An edge stays attached to one; when the stream breaks,
//! it connects to the next address. Each edge has its own order, so that edges spread over the origins.

use std::time::Duration;

use bytes::Bytes;
use fabric::limits::{LEDGER_BATCH_BYTES, LEDGER_MESSAGES_MAX};
use fabric::v1::{self, shared_client::SharedClient};
use node::failure::Failure;
use node::link::{Address, Backoff, Reconnect, Settings};
use node::origins::OriginList;
use node::resolve::Addresses;
use node::task::Owned;
use relay::route::preference;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;
use tracing::{Instrument as _, Level, info, info_span};

use crate::link::LinkSetup;

/// Ping interval and timeout. An edge must leave a hung origin before the leader counts the edge as lost
/// (after 5 s by default), so it pings more often than on a media link.
const PING: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(1));

/// An origin must accept the stream within this time.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(2);

const RECONNECT: Reconnect = Reconnect {
    link: "log",
    level: Level::DEBUG,
    backoff: Backoff {
        first: Duration::from_millis(50),
        longest: Duration::from_millis(800),
    },
    timeout: Duration::from_secs(2 * ACCEPT_TIMEOUT.as_secs()),
};

/// gRPC messages queued in front of HTTP/2. What waits behind a short queue can still be batched.
const OUT_QUEUE: usize = 4;

/// Events that were not handled yet.
const EVENT_QUEUE: usize = 4;

// A message of the ledger leaves alone, or in a batch.
const _: () = assert!(
    ledger::limits::MESSAGE_BYTES_MAX + 1024 <= fabric::GRPC_MESSAGE_MAX
        && LEDGER_BATCH_BYTES + LEDGER_MESSAGES_MAX * 16 <= fabric::GRPC_MESSAGE_MAX
);

/// What happens to the attachment.
#[derive(Debug)]
pub(super) enum AttachEvent {
    /// The edge is attached: it must introduce itself.
    Open,
    /// Messages of the origin.
    Received(v1::ToReplica),
    /// The stream is over.
    Broken,
}

/// Keeps the edge attached to one of the origins.
pub(super) struct Attach {
    addresses: watch::Receiver<Addresses>,
    events: mpsc::Receiver<Event>,
    current: Option<Attachment>,
    _task: Owned<()>,
}

/// An event of the connection. Those of a former one come before [`Event::Open`].
enum Event {
    Open(Attachment),
    Received(v1::ToReplica),
    Broken,
}

struct Attachment {
    out: mpsc::Sender<v1::ToLedger>,
    /// The stream ends when this is dropped.
    _open: oneshot::Sender<()>,
}

/// A stream that an origin has accepted.
struct Stream {
    /// Resolves if the origin turns out to have another Raft log.
    foreign: node::task::Boxed<'static, Failure>,
    out: mpsc::Sender<v1::ToLedger>,
    incoming: tonic::Streaming<v1::ToReplica>,
}

impl Attach {
    /// Attaches to one of the addresses. Must be called within a tokio runtime.
    pub(super) fn new(setup: LinkSetup, addresses: watch::Receiver<Addresses>) -> Self {
        let (sender, events) = mpsc::channel(EVENT_QUEUE);
        let task = node::task::spawn(keep(setup, addresses.clone(), sender));
        Self {
            addresses,
            events,
            current: None,
            _task: Owned::new(task),
        }
    }

    /// Whether there is more than one origin.
    pub(super) fn has_choice(&self) -> bool {
        self.addresses.borrow().len() > 1
    }

    /// Detaches. The next origin is tried at once.
    pub(super) fn leave(&mut self) {
        self.current = None;
    }

    /// Waits for the next event, and sends `ready` meanwhile as there is room. Cancel safe.
    pub(super) async fn next_event(&mut self, ready: &mut Vec<Bytes>) -> AttachEvent {
        loop {
            self.send(ready);
            let out = self.current.as_ref().map(|current| &current.out);
            tokio::select! {
                Some(event) = self.events.recv() => match event {
                    Event::Open(attachment) => {
                        self.current = Some(attachment);
                        return AttachEvent::Open;
                    }
                    // The edge has left this origin.
                    _ if self.current.is_none() => {}
                    Event::Received(batch) => return AttachEvent::Received(batch),
                    Event::Broken => return AttachEvent::Broken,
                },
                () = room(out), if !ready.is_empty() => {}
            }
        }
    }

    /// Sends as much as there is room for.
    fn send(&self, ready: &mut Vec<Bytes>) {
        let Some(current) = &self.current else {
            return;
        };
        while !ready.is_empty() {
            let Ok(room) = current.out.try_reserve() else {
                return;
            };
            let mut bytes = 0;
            let count = ready
                .iter()
                .take(LEDGER_MESSAGES_MAX)
                .take_while(|message| {
                    let before = bytes;
                    bytes += message.len();
                    before == 0 || bytes <= LEDGER_BATCH_BYTES
                })
                .count();
            let messages = ready.drain(..count).collect();
            room.send(v1::ToLedger { messages });
        }
    }
}

/// Resolves when one more message can be sent.
async fn room(out: Option<&mpsc::Sender<v1::ToLedger>>) {
    match out {
        Some(out) => match out.reserve().await {
            Ok(_permit) => {}
            // An event reports that the stream is over.
            Err(_) => std::future::pending().await,
        },
        None => std::future::pending().await,
    }
}

async fn keep(
    setup: LinkSetup,
    addresses: watch::Receiver<Addresses>,
    events: mpsc::Sender<Event>,
) {
    OriginList::new(setup.client.clone(), addresses)
        .follow_one(
            RECONNECT,
            |address| preference(setup.edge.as_str(), &address.to_string()),
            |address| connect(&setup, address),
            |stream| serve(stream, &events),
        )
        .await;
}

async fn connect(setup: &LinkSetup, address: Address) -> Result<Stream, Failure> {
    let settings = Settings {
        ping_interval: PING.0,
        ping_timeout: PING.1,
        connect_timeout: ACCEPT_TIMEOUT,
        // Any origin will do, and one that could carry a detour is reachable itself.
        detour: None,
        ..setup.client.settings().clone()
    };
    let foreign = Box::pin(setup.origins.following().until_foreign(&address));
    let channel = setup.client.dial_with(&address, &settings).await?;
    let mut client = SharedClient::new(channel)
        .max_decoding_message_size(fabric::GRPC_MESSAGE_MAX)
        .max_encoding_message_size(fabric::GRPC_MESSAGE_MAX);
    let (out, outgoing) = mpsc::channel(OUT_QUEUE);
    let mut request = tonic::Request::new(ReceiverStream::new(outgoing));
    // The span covers the request, not the life of the attachment.
    let span = info_span!("fabric.attach", otel.kind = "client", edge = %setup.edge, %address);
    span.in_scope(|| node::telemetry::inject(request.metadata_mut()));
    let response = client.attach(request).instrument(span).await?;
    info!(%address, "attached to the log");
    let incoming = response.into_inner();
    // An edge in the origin's process cannot fail alone.
    if !matches!(address, Address::Duplex(_)) {
        node::task::spawn(send_heartbeats(out.downgrade()));
    }
    Ok(Stream {
        foreign,
        out,
        incoming,
    })
}

/// Renews the edge's lease until the attachment is dropped.
async fn send_heartbeats(out: mpsc::WeakSender<v1::ToLedger>) {
    while let Some(out) = out.upgrade() {
        // The messages in a full queue renew the lease, too.
        let _ = out.try_send(v1::ToLedger::default());
        drop(out);
        tokio::time::sleep(ledger::expiry::HEARTBEAT_EVERY).await;
    }
}

/// Passes on messages until the stream is over or the edge leaves the origin.
async fn serve(stream: Stream, events: &mpsc::Sender<Event>) -> Result<(), Failure> {
    let Stream {
        mut foreign,
        out,
        mut incoming,
    } = stream;
    let (open, mut left) = oneshot::channel();
    let attachment = Attachment { out, _open: open };
    events.send(Event::Open(attachment)).await?;
    let result = loop {
        let message = tokio::select! {
            biased;
            why = &mut foreign => break Err(why),
            _ = &mut left => return Ok(()),
            message = incoming.message() => message,
        };
        match message {
            Ok(Some(batch)) => events.send(Event::Received(batch)).await?,
            Ok(None) => break Ok(()),
            Err(status) => break Err(status.into()),
        }
    };
    events.send(Event::Broken).await?;
    result
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::pin::Pin;
    use std::sync::Arc;

    use fabric::v1::shared_server::{Shared, SharedServer};
    use node::failure::chain;
    use node::link::{ClientTls, Incoming, Listener, Mutual, Tls, duplex};
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    use tokio_stream::Stream;
    use tonic::{Request, Response, Status, Streaming};

    use super::*;

    /// Sends its name, then echoes messages, and ends the stream at `leave`.
    struct Echo(&'static str);

    #[tonic::async_trait]
    impl Shared for Echo {
        type AttachStream = Pin<Box<dyn Stream<Item = Result<v1::ToReplica, Status>> + Send>>;

        async fn attach(
            &self,
            request: Request<Streaming<v1::ToLedger>>,
        ) -> Result<Response<Self::AttachStream>, Status> {
            if self.0 == "refusing" {
                return Err(Status::unavailable("not now"));
            }
            let (out, outgoing) = mpsc::channel(8);
            let name = self.0;
            let mut incoming = request.into_inner();
            tokio::spawn(async move {
                let say = |text: Bytes| {
                    Ok(v1::ToReplica {
                        shortage: 0,
                        messages: vec![text],
                    })
                };
                let _ = out.send(say(Bytes::from_static(name.as_bytes()))).await;
                while let Ok(Some(heard)) = incoming.message().await {
                    for message in heard.messages {
                        if &message[..] == b"leave" {
                            return;
                        }
                        let _ = out.send(say(message)).await;
                    }
                }
            });
            Ok(Response::new(Box::pin(ReceiverStream::new(outgoing))))
        }
    }

    fn serve(name: &'static str) -> Address {
        let (address, listener) = duplex(name);
        let incoming: Incoming = Listener::duplex(listener).incoming();
        let server = node::link::server(&Settings::default())
            .add_service(SharedServer::new(Echo(name)))
            .serve_with_incoming(incoming);
        tokio::spawn(server);
        address
    }

    fn setup(tls: Option<ClientTls>) -> LinkSetup {
        let calls = node::metrics::Calls::made(&node::metrics::Metrics::new("edge", "edge-0"));
        LinkSetup {
            edge: model::EdgeId::new("edge-0").unwrap(),
            incarnation: 1,
            client: node::origins::Client::new(Settings::default(), tls, calls),
            origins: crate::origins::Origins::default(),
        }
    }

    fn attach(addresses: &[Address]) -> (Attach, watch::Sender<Addresses>) {
        let addresses: BTreeSet<_> = addresses.iter().cloned().collect();
        let (sender, receiver) = watch::channel(Arc::new(addresses));
        (Attach::new(setup(None), receiver), sender)
    }

    async fn heard(attach: &mut Attach, ready: &mut Vec<Bytes>) -> String {
        loop {
            match attach.next_event(ready).await {
                AttachEvent::Open => {}
                AttachEvent::Broken => attach.leave(),
                AttachEvent::Received(batch) => {
                    return String::from_utf8_lossy(&batch.messages.concat()).into_owned();
                }
            }
        }
    }

    #[tokio::test]
    async fn the_edge_stays_attached_to_one_origin_until_that_leaves() {
        let (mut attach, _addresses) = attach(&[serve("a"), serve("b"), serve("refusing")]);
        let mut ready = Vec::new();
        let first = heard(&mut attach, &mut ready).await;
        ready.push(Bytes::from_static(b"one"));
        assert_eq!(heard(&mut attach, &mut ready).await, "one");
        ready.push(Bytes::from_static(b"leave"));
        let second = heard(&mut attach, &mut ready).await;
        assert_ne!(first, second);
        assert!(["a", "b"].contains(&second.as_str()), "{second}");
        ready.push(Bytes::from_static(b"leave"));
        assert_eq!(heard(&mut attach, &mut ready).await, first);
    }

    /// A node's certificate, signed by `authority`, and the `roots` that it trusts.
    fn certified(
        authority: &CertifiedIssuer<'static, KeyPair>,
        roots: &CertifiedIssuer<'static, KeyPair>,
    ) -> Mutual {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| {
            std::fs::write(dir.path().join(name), text).unwrap();
            Some(dir.path().join(name))
        };
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        let files = Tls {
            cert: write("tls.crt", params.signed_by(&key, authority).unwrap().pem()),
            key: write("tls.key", key.serialize_pem()),
            ca: write("ca.crt", roots.pem()),
            name: None,
        };
        files.load().unwrap().unwrap()
    }

    fn authority() -> CertifiedIssuer<'static, KeyPair> {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    #[tokio::test]
    async fn an_origin_accepts_only_edges_with_a_certificate_that_it_trusts() {
        let (ours, theirs) = (authority(), authority());
        let listener = Listener::tcp(([127, 0, 0, 1], 0).into())
            .await
            .unwrap()
            .unguarded();
        let address: Address = listener.local_addr().unwrap().to_string().parse().unwrap();
        let incoming = listener.with_tls(certified(&ours, &ours).server).incoming();
        let server = node::link::server(&Settings::default())
            .add_service(SharedServer::new(Echo("a")))
            .serve_with_incoming(incoming);
        tokio::spawn(server);
        for (tls, why) in [
            (Some(certified(&theirs, &ours).client), ""),
            (
                Some(certified(&ours, &theirs).client),
                "invalid peer certificate",
            ),
            (None, ""),
        ] {
            let connected = connect(&setup(tls), address.clone()).await;
            let error = chain(&*connected.err().unwrap());
            assert!(error.contains(why), "{error}");
        }
        let addresses: BTreeSet<_> = [address].into();
        let (_addresses, receiver) = watch::channel(Arc::new(addresses));
        let right = setup(Some(certified(&ours, &ours).client));
        let mut attach = Attach::new(right, receiver);
        assert_eq!(heard(&mut attach, &mut Vec::new()).await, "a");
    }

    #[tokio::test]
    async fn ready_messages_leave_in_batches_and_in_order() {
        let (mut attach, _addresses) = attach(&[serve("a")]);
        let mut ready = Vec::new();
        assert_eq!(heard(&mut attach, &mut ready).await, "a");
        let mut expected = String::new();
        for number in 0..10_000 {
            let text = format!("{number} ");
            expected.push_str(&text);
            ready.push(text.into());
        }
        let mut all = String::new();
        while all.len() < expected.len() {
            all.push_str(&heard(&mut attach, &mut ready).await);
        }
        assert_eq!(all, expected);
    }

    #[test]
    fn edges_spread_over_the_origins() {
        let origins = ["origin-0:1", "origin-1:1", "origin-2:1"];
        let mut counts = [0; 3];
        for edge in 0..300 {
            let edge = format!("edge-{edge}");
            let first = (0..3)
                .min_by_key(|n| preference(&edge, origins[*n]))
                .unwrap();
            counts[first] += 1;
        }
        assert!(counts.iter().all(|n| (70..130).contains(n)), "{counts:?}");
    }
}
