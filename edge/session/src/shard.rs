//! A shard: one thread with its own reactor, and the clients that live on it.
//!
//! The state of a client (socket, session, cursors) is used only by its shard's thread, so nothing of it
//! is locked. Other parts of the edge send events to a shard's inbox; each part defines its own.

mod inbox;
mod objects;
mod query;

use std::any::Any;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use node::moderation;
use node::shutdown::Drain;
use relay::PublicationId;
use rtmfp::endpoint::SessionId;
use tokio::sync::{Notify, mpsc};
use tokio::task::LocalSet;
use tokio::time::Instant;

pub use self::inbox::{Inbox, ShardHandle, ToShard, channel};
pub use self::query::{Query, Report};
use crate::client::{self, Client, ClientsReport, Newcomer, Visitor};
use crate::context::{self, Context};
use crate::neutral::{Host, Served};
use crate::srt::{self, Calls};
use crate::webrtc;
use edge_cluster::apps::Apps;
use edge_cluster::link::PublishEvent;
use edge_cluster::replica;
use edge_cluster::streams;
use edge_config::limits::INBOX_BATCH;
use edge_egress::viewers::{self, Viewers};
use edge_http::connection;
use edge_observe::metrics::{EdgeMetrics, Handshakes};
use edge_observe::trace::DeliverySpan;
use edge_runtime::turn;
use edge_transport::datagrams::Socket;
use edge_transport::ice;
use edge_transport::rtmfp::{self as listener, Clients, Listener, NewClient};
use edge_transport::udp::{self, Claimant, Port};
use edge_transport::{Accepted, Shared, WeakShared};
use node::clock::sleep_until;

/// How long a review of grants holds up media. Each grant may need the check of a signature.
const REVIEW_TURN: Duration = Duration::from_millis(2);

/// What all shards of an edge are given.
#[derive(Clone)]
pub struct Setup {
    /// How clients are served.
    pub clients: context::Settings,
    /// How viewers are served. The shard fills in its index.
    pub viewers: viewers::Settings,
    /// Streams.
    pub streams: streams::Handle,
    /// Shared objects.
    pub replica: replica::Handle,
    /// Applications with scripts.
    pub apps: Apps,
    /// The edge's metrics.
    pub metrics: EdgeMetrics,
    /// What the RTMFP listener is made of, if there is one.
    pub rtmfp: Option<listener::Shared>,
    /// What the SRT listener is made of, if there is one.
    pub srt: Option<srt::Shared>,
    /// What WebRTC sessions share, if they are served.
    pub webrtc: Option<webrtc::Shared>,
    /// Number of shards.
    pub count: usize,
}

/// Starts a shard's thread. After [`ToShard::Close`] it ends when all clients have disconnected, and drops
/// `alive`.
///
/// # Errors
/// The thread or its reactor cannot be made.
pub fn start(
    inbox: Inbox,
    setup: Setup,
    ports: Vec<Port>,
    alive: mpsc::Sender<()>,
) -> std::io::Result<std::thread::JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .on_thread_park(moderation::rest)
        .build()?;
    let name = format!("shard-{}", inbox.handle.index());
    std::thread::Builder::new().name(name).spawn(move || {
        let Inbox { handle, events } = inbox;
        let srt = setup.srt.clone();
        let shard = Shard::build(handle, setup);
        let local = LocalSet::new();
        local.spawn_local(node::budget::collect_heap_on_demand());
        for port in ports {
            local.spawn_local(shard.clone().serve_udp(port, srt.clone()));
        }
        local.spawn_local(shard.clone().follow_access());
        local.spawn_local(shard.clone().make_room());
        local.block_on(&runtime, async move {
            // Encoders are first, so that their frames reach the viewers in the same poll.
            tokio::select! {
                biased;
                never = client::read_paused(&shard.context.paused) => match never {},
                () = shard.clone().run(events) => {}
            }
        });
        drop(local);
        drop(alive);
    })
}

/// A shard's state.
struct Shard {
    handle: ShardHandle,
    context: Rc<Context>,
    clients: RefCell<HashMap<u64, Rc<dyn Served>>>,
    /// The RTMFP clients among them.
    by_session: RefCell<HashMap<SessionId, Rc<Client>>>,
    /// The sockets of HTTP clients, also those that have become WebSockets, and some that are closed.
    http_sockets: RefCell<Vec<WeakShared>>,
    listener: Option<Rc<Listener>>,
    webrtc: Option<webrtc::Shared>,
    webrtc_socket: webrtc::SharedSocket,
    /// Notified when a client has disconnected.
    left: Notify,
    /// Started by [`ToShard::ReleaseHttp`].
    http_leaving: Drain,
    /// Notified when the edge closes its clients.
    closed: Notify,
    /// Clients with unwritten responses about objects. They wait for them, so they are written first.
    answered: RefCell<Vec<Rc<Client>>>,
    /// Other clients with unwritten updates of objects.
    updated: RefCell<Vec<Rc<Client>>>,
    /// Spans of these updates.
    deliveries: RefCell<Vec<Arc<DeliverySpan>>>,
}

impl Shard {
    fn build(handle: ShardHandle, setup: Setup) -> Rc<Self> {
        let index = handle.index();
        let metrics = Rc::new(setup.metrics.for_shard());
        let mut settings = setup.viewers;
        settings.shard = index;
        let mailbox = Arc::new(handle.clone());
        let viewers = Viewers::new(settings, setup.streams, mailbox, metrics.clone());
        let listener = |shared| Rc::new(Listener::new(shared, index, setup.count, metrics.clone()));
        let listener = setup.rtmfp.map(listener);
        let context = Context::new(
            index,
            setup.clients,
            (setup.replica, setup.apps),
            viewers,
            metrics,
            setup.metrics,
        );
        let shard = Self {
            handle,
            context: Rc::new(context),
            clients: RefCell::default(),
            by_session: RefCell::default(),
            http_sockets: RefCell::default(),
            listener,
            webrtc: setup.webrtc,
            webrtc_socket: Rc::default(),
            left: Notify::new(),
            http_leaving: Drain::new(),
            closed: Notify::new(),
            answered: RefCell::default(),
            updated: RefCell::default(),
            deliveries: RefCell::default(),
        };
        Rc::new(shard)
    }

    async fn serve_udp(self: Rc<Self>, port: Port, srt: Option<srt::Shared>) {
        let calls = |shared| Calls::new(shared, self.context.clone(), Rc::new(self.clone()));
        let calls = srt.filter(|_| port.has_srt).map(calls);
        let mut claimants: Vec<_> = calls.iter().map(|it| it as &dyn Claimant).collect();
        let socket = match Socket::new(port.socket) {
            Ok(socket) => Rc::new(socket),
            Err(error) => return tracing::warn!(%error, "cannot serve UDP in one shard"),
        };
        if let Some(shared) = self.webrtc.as_ref().filter(|_| port.has_webrtc) {
            claimants.push(shared.ice());
            self.webrtc_socket.get_or_init(|| socket.clone());
        }
        let rtmfp = self.listener.as_ref().filter(|_| port.has_rtmfp);
        udp::serve(socket, &claimants, rtmfp, &self).await;
    }

    async fn run(self: Rc<Self>, mut events: mpsc::UnboundedReceiver<ToShard>) {
        let mut ready = Vec::with_capacity(INBOX_BATCH);
        let viewers = &self.context.viewers;
        loop {
            tokio::select! {
                biased;
                count = events.recv_many(&mut ready, INBOX_BATCH) => if count == 0 { return },
                () = sleep_until(viewers.flush_at()) => {}
                () = self.until_empty(), if self.context.is_closing.get() => return,
            }
            let began = Instant::now();
            for event in &ready {
                if let ToShard::Stream(event) = event {
                    viewers.prefetch(event);
                }
            }
            for event in ready.drain(..) {
                self.handle(event);
            }
            self.flush_updated();
            viewers.flush();
            turn::pass(began.elapsed()).await;
        }
    }

    /// Reviews the grants of all clients whenever rules, keys or bans have changed.
    async fn follow_access(self: Rc<Self>) {
        let mut reviews = self.context.settings.gate.reviews();
        while reviews.next().await {
            let mut began = Instant::now();
            for client in self.all() {
                client.review_grants();
                if began.elapsed() >= REVIEW_TURN {
                    tokio::task::yield_now().await;
                    began = Instant::now();
                }
            }
            // HTTP responses review their grants in tasks of their own, which the same change has woken.
            tokio::task::yield_now().await;
        }
    }

    /// Closes the clients that do not read, whenever memory is short.
    async fn make_room(self: Rc<Self>) {
        loop {
            self.context.settings.gate.budget().until_short().await;
            for client in self.all() {
                client.make_room();
            }
            self.http_sockets.borrow_mut().retain(|socket| {
                let Some(socket) = socket.upgrade() else {
                    return false;
                };
                let why = socket.make_room();
                why.inspect(|why| tracing::debug!(why, "closing an HTTP connection"))
                    .is_none()
            });
            tokio::time::sleep(node::budget::CHECK_EVERY).await;
        }
    }

    fn handle(self: &Rc<Self>, event: ToShard) {
        match event {
            ToShard::Accepted(accepted) => self.accept_socket(*accepted),
            ToShard::Offer(arrival) => {
                if let Some(shared) = &self.webrtc {
                    webrtc::accept(shared, &self.context, &self.webrtc_socket, self, *arrival);
                }
            }
            ToShard::Stream(event) => self.context.viewers.handle(event),
            ToShard::Publish(publication, event) => self.handle_publish(publication, event),
            ToShard::Object(event) => self.handle_object(event),
            ToShard::Application(event) => {
                if let Some(client) = self.client(event.client) {
                    client.handle_wish(event.wish);
                }
            }
            ToShard::Introduce(introduction) => {
                if let Some(listener) = &self.listener {
                    listener.introduce(introduction);
                }
            }
            ToShard::Datagram(datagram) => {
                if let Some(listener) = &self.listener {
                    listener.handle_forwarded(datagram);
                }
            }
            ToShard::Query(query) => self.answer(query),
            ToShard::Drain(spread) => {
                self.context.is_draining.set(true);
                self.request_reconnects(spread);
            }
            ToShard::ReleaseHttp => self.http_leaving.start(),
            ToShard::CloseViewers => {
                for client in self.all().into_iter().filter(|it| !it.is_publisher()) {
                    client.close();
                }
            }
            ToShard::Close => {
                self.context.is_closing.set(true);
                self.closed.notify_waiters();
                for client in self.all() {
                    client.close();
                }
            }
        }
    }

    fn all(&self) -> Vec<Rc<dyn Served>> {
        self.clients.borrow().values().cloned().collect()
    }

    fn served(&self, number: u64) -> Option<Rc<dyn Served>> {
        self.clients.borrow().get(&number).cloned()
    }

    /// An RTMP client. Only those use objects and applications.
    fn client(&self, number: u64) -> Option<Rc<Client>> {
        as_rtmp(self.served(number)?)
    }

    fn handle_publish(&self, publication: PublicationId, event: PublishEvent) {
        let publisher = self.context.publisher(publication);
        if let Some(client) = publisher.and_then(|number| self.served(number)) {
            return client.handle_publish(publication, event);
        }
        event.reject();
    }

    fn answer(&self, query: Query) {
        match query {
            Query::Report(reply) => {
                self.context.metrics.flush();
                let listener = self.listener.as_ref();
                let _ = reply.send(Report {
                    published: self.context.publications(),
                    backlog: self.context.viewers.backlog_bytes(),
                    handshakes: listener.map_or_else(Handshakes::default, |it| it.handshakes()),
                    audience: self.context.viewers.audience(),
                });
            }
            Query::Clients { question, reply } => {
                let mut report = ClientsReport::default();
                for client in self.all().into_iter().filter_map(as_rtmp) {
                    client.report(&question, &mut report);
                }
                let _ = reply.send(report);
            }
            Query::Kick { target, reply } => {
                let meant = self
                    .all()
                    .into_iter()
                    .filter(|client| client.clone().kick(&target));
                let _ = reply.send(meant.map(|client| client.address()).collect());
            }
            Query::Trace {
                stream,
                request,
                reply,
            } => {
                let clients = self.clients.borrow();
                let accepted = clients
                    .values()
                    .filter(|client| client.trace(&stream, &request))
                    .count();
                let _ = reply.send(accepted > 0);
            }
        }
    }

    // ----- clients

    fn accept_socket(self: &Rc<Self>, accepted: Accepted) {
        let (shard, context, has_ice) = (self.clone(), self.context.clone(), self.webrtc.is_some());
        // Without the box, the task would keep the memory of a TLS handshake for the connection's whole life.
        let opening = Box::pin(async move {
            let (charge, peer) = (accepted.admitted.charge.clone(), accepted.peer);
            tokio::select! {
                biased;
                opened = Client::open(&context, accepted, has_ice) => opened,
                true = charge.is_dismissed(peer) => Err(std::io::ErrorKind::QuotaExceeded.into()),
            }
        });
        node::task::spawn_local(async move {
            match opening.await {
                Ok(Newcomer::Ice(socket, peer, admitted)) => {
                    if let Some(shared) = &shard.webrtc
                        && let Err(error) =
                            ice::tcp::serve(shared.ice(), socket, peer, &admitted.charge).await
                    {
                        tracing::debug!(%peer, %error, "a connection of ICE-TCP has ended");
                    }
                }
                Ok(Newcomer::Visitor(visitor)) => shard.serve_http(visitor).await,
                Ok(Newcomer::Client(client)) => {
                    shard.add(client.clone());
                    // The edge may have closed its clients during the TLS handshake.
                    if shard.context.is_closing.get() {
                        client.clone().close();
                    }
                    client::run(&client).await;
                    shard.remove(&*client);
                }
                Err(error) => tracing::debug!(%error, "cannot open a connection"),
            }
            shard.count_left();
        });
    }

    /// Answers a browser until it leaves, or the edge closes its clients.
    async fn serve_http(&self, visitor: Visitor) {
        let Some(routes) = self.context.settings.http.clone() else {
            return;
        };
        let Visitor {
            socket,
            peer,
            admitted,
        } = visitor;
        self.add_http(&socket.tcp);
        if admitted.charge.has_slot() {
            // The task also ends a socket that has become a WebSocket.
            let (charge, socket) = (admitted.charge.clone(), socket.tcp.downgrade());
            node::task::spawn_local(async move {
                if charge.is_dismissed(access::Peer::direct(peer)).await {
                    socket.upgrade().inspect(Shared::abort);
                }
            });
        }
        let metrics = &self.context.edge_metrics;
        let protocol = socket.protocol();
        let held = (admitted, metrics.connected(protocol));
        let closed = self.closed.notified();
        if self.context.is_closing.get() {
            return;
        }
        let owner = connection::Owner {
            sent: metrics.sent_by(protocol),
            leaving: self.http_leaving.clone(),
            _held: Box::new(held),
        };
        tokio::select! {
            () = connection::serve(socket, peer, routes, owner) => {}
            () = closed => {}
        }
    }

    fn add_http(&self, socket: &Shared) {
        let mut sockets = self.http_sockets.borrow_mut();
        // Closed sockets are removed only before the list grows, so that many new connections do not take quadratic time.
        if sockets.len() == sockets.capacity() {
            sockets.retain(|it| it.upgrade().is_some());
            let room = sockets.len();
            sockets.reserve(room);
        }
        sockets.push(socket.downgrade());
    }

    fn add(&self, client: Rc<dyn Served>) {
        self.clients.borrow_mut().insert(client.number(), client);
    }

    fn remove(&self, client: &dyn Served) {
        self.clients.borrow_mut().remove(&client.number());
    }

    fn count_left(&self) {
        self.handle.remove_client();
        self.left.notify_one();
    }

    /// Asks all clients that can to connect elsewhere, spread over some time so that other edges can
    /// take them.
    fn request_reconnects(self: &Rc<Self>, spread: Duration) {
        let mut numbers: Vec<u64> = self.clients.borrow().keys().copied().collect();
        numbers.sort_by_key(|number| self.context.shuffle(*number));
        let shard = self.clone();
        node::task::spawn_local(async move {
            let begin = Instant::now();
            let pause = spread / u32::try_from(numbers.len()).unwrap_or(u32::MAX).max(1);
            for (index, number) in (0_u32..).zip(numbers) {
                tokio::time::sleep_until(begin + pause * index).await;
                if let Some(client) = shard.served(number) {
                    client.request_reconnect();
                }
            }
        });
    }

    /// Resolves when all clients have disconnected.
    async fn until_empty(&self) {
        while self.handle.clients() > 0 {
            self.left.notified().await;
        }
    }
}

fn as_rtmp(client: Rc<dyn Served>) -> Option<Rc<Client>> {
    (client as Rc<dyn Any>).downcast().ok()
}

impl Host for Rc<Shard> {
    fn serve(&self, client: Rc<dyn Served>, task: LocalBoxFuture<'static, ()>) {
        self.handle.add_client();
        self.add(client.clone());
        let shard = self.clone();
        node::task::spawn_local(async move {
            task.await;
            shard.remove(&*client);
            drop(client);
            shard.count_left();
        });
    }
}

impl Clients for Shard {
    fn is_accepting(&self) -> bool {
        self.context.is_accepting()
    }

    fn accept(self: &Rc<Self>, new: NewClient) {
        self.handle.add_client();
        let session = new.flows.session();
        let client = Client::with_flows(&self.context, new);
        self.add(client.clone());
        self.by_session.borrow_mut().insert(session, client.clone());
        let shard = self.clone();
        node::task::spawn_local(async move {
            client::run(&client).await;
            shard.remove(&*client);
            shard.by_session.borrow_mut().remove(&session);
            // The listener sends the end of the session before the shard may end.
            if let Some(listener) = &shard.listener {
                listener.flush();
            }
            tokio::task::yield_now().await;
            shard.count_left();
        });
    }

    fn handle_event(&self, session: SessionId, event: rtmfp::session::Event) {
        let client = self.by_session.borrow().get(&session).cloned();
        if let Some(client) = client {
            client.handle_flow(event);
        }
    }
}
