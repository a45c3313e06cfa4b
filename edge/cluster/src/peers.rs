//! Introductions between RTMFP clients that want to connect to each other.
//!
//! ```text
//!  listener: hello for a peer ─▶ book ─▶ listener of the peer:    forwarded hello
//!                                 │  └──▶ listener of the initiator: redirect
//!                                 └─────▶ an origin's directory ─▶ the peer's edge, its book
//! ```
//!
//! One task per edge feeds messages of the listeners to the [`Book`](book::Book), which decides, and
//! carries out what it returns. [`Groups`](groups::Groups) tells members of groups of their neighbours,
//! for which they then look.

mod book;
mod directory;
mod groups;
mod wire;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use fabric::v1::{ToDirectory, to_directory};
use group::GroupId;
use node::clock::now;
use node::link::PerAddress;
use node::metrics::{Metrics, SECONDS, catch_up, level};
use node::resolve::Addresses;
use parking_lot::Mutex;
use rtmfp::address::Address;
use rtmfp::crypto::identity::Fingerprint;
use rtmfp::endpoint::SessionId;
use rtmfp::flow::ReceiveId;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tracing::debug;

use self::book::{Book, Counts, DirectoryId, Output};
pub use self::book::{Hello, PeerLocation};
use self::directory::DirectoryEvent;
pub use self::groups::{GroupCounts, Membership};
use self::groups::{GroupOutput, Groups};
use crate::link::LinkSetup;
use edge_config::limits::{DIRECTORY_BATCH, DIRECTORY_INTERVAL, INBOX_BATCH};
use edge_config::{Introductions, Rtmfp};
use edge_runtime::mailbox::Shards;
use node::clock::sleep_until;

/// Tells whether access rules decide which clients are introduced.
pub type IsRestricted = Box<dyn Fn() -> bool + Send + Sync>;

/// A message to the task.
#[derive(Debug)]
pub enum ToPeers {
    /// A client has connected to an application.
    Connected {
        /// Its shard and session.
        location: PeerLocation,
        /// Its peer ID.
        id: Fingerprint,
        /// The application instance.
        app: String,
        /// The address that its packets come from.
        observed: SocketAddr,
    },
    /// A client reports its own addresses.
    Reported {
        /// Which.
        location: PeerLocation,
        /// The addresses.
        report: Report,
    },
    /// A client's address changed.
    Moved {
        /// Which.
        location: PeerLocation,
        /// Its new address.
        to: SocketAddr,
    },
    /// A client has disconnected.
    Disconnected(PeerLocation),
    /// An initiator looks for a peer.
    Hello(Hello),
    /// A client joins a group.
    Joined {
        /// By which flow.
        at: Membership,
        /// Its peer ID.
        id: Fingerprint,
        /// The group.
        group: GroupId,
    },
    /// A client leaves a group.
    Left(Membership),
}

/// What the listener of a shard must send.
#[derive(Debug)]
pub enum Introduce {
    /// Tells an initiator the addresses of the peer.
    Redirect {
        /// The initiator's hello.
        hello: Hello,
        /// The peer's addresses.
        addresses: Vec<Address>,
    },
    /// Forwards a hello to a peer.
    Forward {
        /// The peer's session.
        session: SessionId,
        /// The peer's ID.
        target: Fingerprint,
        /// The initiator's addresses.
        from: Vec<Address>,
        /// Repeated in the response.
        tag: Vec<u8>,
    },
    /// Tells a member of a group of another.
    Neighbour {
        /// The member's session.
        session: SessionId,
        /// The flow by which it has joined.
        flow: ReceiveId,
        /// The other one.
        peer: Fingerprint,
    },
    /// Refuses a member of a group.
    RefuseMember {
        /// Its session.
        session: SessionId,
        /// The flow by which it wants to join.
        flow: ReceiveId,
    },
}

/// The addresses that a client reports. However often it does, one message about it is queued.
#[derive(Clone, Debug, Default)]
pub struct Report(Arc<Mutex<Option<Vec<SocketAddr>>>>);

impl Report {
    /// Replaces the addresses. Returns whether the task must be notified.
    pub fn replace(&self, addresses: Vec<SocketAddr>) -> bool {
        let mut reported = self.0.lock();
        reported.replace(addresses).is_none()
    }

    fn take(&self) -> Vec<SocketAddr> {
        let mut reported = self.0.lock();
        reported.take().unwrap_or_default()
    }
}

/// Sends messages to the task.
#[derive(Clone, Debug)]
pub struct Handle {
    inbox: mpsc::UnboundedSender<ToPeers>,
    groups: Arc<GroupCounts>,
}

impl Handle {
    /// Queues a message. Each endpoint limits the rate of hellos, and the number of clients bounds the
    /// other messages.
    pub fn send(&self, message: ToPeers) {
        let _ = self.inbox.send(message);
    }

    /// The counts of groups.
    pub fn groups(&self) -> &Arc<GroupCounts> {
        &self.groups
    }
}

/// A handle, and the receiver for [`Peers::new`].
pub fn channel() -> (Handle, Inbox) {
    let (inbox, receiver) = mpsc::unbounded_channel();
    let groups = Arc::<GroupCounts>::default();
    let counted = groups.clone();
    (Handle { inbox, groups }, Inbox(receiver, counted))
}

/// What handles have sent, and the counts that they read.
#[derive(Debug)]
pub struct Inbox(mpsc::UnboundedReceiver<ToPeers>, Arc<GroupCounts>);

/// Queued events of all directories.
const EVENTS_QUEUE: usize = 1024;

/// A connected directory of an origin.
struct Directory {
    out: mpsc::Sender<ToDirectory>,
    /// When the next update may be sent.
    update_at: Instant,
}

/// The task.
pub struct Peers {
    book: Book,
    groups: Groups,
    settings: Rtmfp,
    is_restricted: IsRestricted,
    inbox: mpsc::UnboundedReceiver<ToPeers>,
    listeners: Shards<Introduce>,
    counts: Arc<Counts>,
    group_counts: Arc<GroupCounts>,
    setup: LinkSetup,
    connections: PerAddress,
    directory_ids: Arc<AtomicU64>,
    directories: BTreeMap<DirectoryId, Directory>,
    events: (mpsc::Sender<DirectoryEvent>, mpsc::Receiver<DirectoryEvent>),
}

impl Peers {
    /// A task that connects to the origins at `addresses`.
    pub fn new(
        (settings, is_restricted): (Rtmfp, IsRestricted),
        Inbox(inbox, group_counts): Inbox,
        listeners: Shards<Introduce>,
        setup: LinkSetup,
        addresses: watch::Receiver<Addresses>,
    ) -> Self {
        let counts = Arc::new(Counts::default());
        Self {
            book: Book::new(settings.peers, counts.clone()),
            groups: Groups::new(setup.incarnation, group_counts.clone()),
            settings,
            is_restricted,
            inbox,
            listeners,
            counts,
            group_counts,
            setup,
            connections: PerAddress::new(addresses),
            directory_ids: Arc::default(),
            directories: BTreeMap::new(),
            events: mpsc::channel(EVENTS_QUEUE),
        }
    }

    /// Registers the metrics of introductions.
    pub fn watch(&self, metrics: &Metrics) {
        let shown = metrics.counters(
            "selvage_rtmfp_introductions_total",
            "Requests for RTMFP peers. `lookup`: all requests; `here`, `elsewhere`, `miss`: the \
             peer is at this edge, at another edge, or unknown; `forwarded`: sent to a peer of \
             this edge; `refused`: forbidden by `rtmfp.peers`; `limited`: dropped by a rate \
             limit.",
            &["what"],
        );
        self.counts.answers.0.get_or_init(|| {
            metrics.histogram(
                "selvage_rtmfp_lookup_seconds",
                "Time to look up an RTMFP peer at an origin, including timeouts.",
                SECONDS,
            )
        });
        let groups = metrics.gauges(
            "selvage_rtmfp_groups",
            "RTMFP `groups` that have members at this edge, and these `members`.",
            &["what"],
        );
        let members = metrics.counters(
            "selvage_rtmfp_group_members_total",
            "Events of members of RTMFP groups. `joined`, `refused`: a client asked to join; \
             `told`: a member was told of a new neighbour; `limited`: a member was not told, \
             because there were too many at once.",
            &["what"],
        );
        let group_counts = self.group_counts.clone();
        let counts = self.counts.clone();
        metrics.on_scrape(move || {
            let read = |figure: &AtomicU64| figure.load(std::sync::atomic::Ordering::Relaxed);
            let it = &group_counts;
            for (what, figure) in [("groups", &it.groups), ("members", &it.members)] {
                groups.with_label_values(&[what]).set(level(read(figure)));
            }
            for (what, figure) in [
                ("joined", &it.joined),
                ("refused", &it.refused),
                ("told", &it.told),
                ("limited", &it.limited),
            ] {
                catch_up(&members.with_label_values(&[what]), read(figure));
            }
            for (what, counted) in [
                ("lookup", &counts.lookups),
                ("here", &counts.here),
                ("elsewhere", &counts.elsewhere),
                ("miss", &counts.misses),
                ("forwarded", &counts.forwarded),
                ("refused", &counts.refused),
                ("limited", &counts.limited),
            ] {
                catch_up(&shown.with_label_values(&[what]), read(counted));
            }
            std::future::ready(())
        });
    }

    /// Runs until all handles are dropped.
    pub async fn run(mut self) {
        self.connect();
        let mut batch = Vec::with_capacity(INBOX_BATCH);
        loop {
            let only_listed = (self.is_restricted)();
            self.book.set_only_listed(only_listed);
            self.carry_out();
            let update_at = self.send_updates();
            let deadline = self.book.deadline().map(Instant::from);
            let deadline = deadline.into_iter().chain(update_at).min();
            tokio::select! {
                count = self.inbox.recv_many(&mut batch, INBOX_BATCH) => {
                    if count == 0 {
                        break;
                    }
                    for message in batch.drain(..) {
                        self.handle(message);
                    }
                }
                Some(event) = self.events.1.recv() => self.handle_directory(event),
                () = self.connections.changed() => self.connect(),
                () = sleep_until(deadline) => self.book.handle_timeout(now()),
            }
        }
        debug!(introductions = ?self.counts, "introductions ended");
    }

    /// Keeps a connection to the directory of each listed origin.
    fn connect(&mut self) {
        let (setup, ids, events) = (&self.setup, &self.directory_ids, &self.events.0);
        self.connections.update(|address, listed| {
            directory::keep(setup.clone(), address, listed, ids.clone(), events.clone())
        });
    }

    fn handle(&mut self, message: ToPeers) {
        let now = now();
        match message {
            ToPeers::Connected {
                location,
                id,
                app,
                observed,
            } => self.book.add_peer(location, id, app, observed, now),
            ToPeers::Reported { location, report } => {
                self.book.set_reported(location, report.take());
            }
            ToPeers::Moved { location, to } => self.book.move_peer(location, to),
            ToPeers::Disconnected(location) => {
                self.book.remove_peer(location);
                self.groups.leave_all(location, now);
            }
            ToPeers::Hello(hello) => self.book.handle_hello(hello, now),
            ToPeers::Joined { at, id, group } => match self.scope(at, group) {
                Some(group) => self.groups.join(at, group, id, now),
                None => self.groups.refuse(at),
            },
            ToPeers::Left(at) => self.groups.leave(at, now),
        }
    }

    /// The group, as far as its members are introduced to each other. `None` if they are not.
    fn scope(&self, at: Membership, group: GroupId) -> Option<GroupId> {
        let app = self.book.app_of(at.location)?;
        match self.settings.peers {
            _ if !self.settings.groups => None,
            Introductions::All => Some(group),
            Introductions::SameApp => Some(group.within(app)),
            Introductions::None => None,
        }
    }

    fn handle_directory(&mut self, event: DirectoryEvent) {
        let now = now();
        match event {
            DirectoryEvent::Up {
                link,
                preference,
                out,
            } => {
                let update_at = Instant::now();
                self.directories.insert(link, Directory { out, update_at });
                self.book.add_directory(link, preference);
                self.groups.add_directory(link);
            }
            DirectoryEvent::Down { link } => {
                self.directories.remove(&link);
                self.book.remove_directory(link, now);
                self.groups.remove_directory(link);
            }
            DirectoryEvent::Received { link, message } => match wire::parse(message) {
                Ok(Some(wire::Received::Lookup {
                    id,
                    peer,
                    initiator,
                })) => self.book.handle_lookup((link, id), peer, initiator, now),
                Ok(Some(wire::Received::Response { id, answer })) => {
                    self.book.handle_response(link, id, answer, now);
                }
                Ok(Some(wire::Received::Groups)) => self.groups.set_serves(link),
                Ok(Some(wire::Received::Neighbours(all))) => {
                    for it in all {
                        let neighbour = (it.neighbour, it.stay);
                        self.groups
                            .handle_neighbour(it.group, it.member, neighbour, now);
                    }
                }
                // A message of a newer origin, which does not depend on it.
                Ok(None) => {}
                Err(error) => debug!(%error, "invalid message from an origin's directory"),
            },
        }
    }

    fn carry_out(&mut self) {
        while let Some(output) = self.book.poll_output() {
            match output {
                Output::Redirect { hello, addresses } => {
                    let shard = hello.shard;
                    let redirect = Introduce::Redirect { hello, addresses };
                    self.listeners.send(shard, redirect);
                }
                Output::Forward {
                    location,
                    target,
                    from,
                    tag,
                } => {
                    let session = location.session;
                    let forward = Introduce::Forward {
                        session,
                        target,
                        from,
                        tag,
                    };
                    self.listeners.send(location.shard, forward);
                }
                Output::Seek {
                    link,
                    id,
                    target,
                    initiator,
                } => {
                    if !self.send(link, wire::seek(id, &target, initiator)) {
                        self.book.handle_no_response(link, id, now());
                    }
                }
                // If the queue is full, the response is dropped.
                Output::Verdict { link, id, verdict } => {
                    self.send(link, wire::verdict(id, verdict));
                }
            }
        }
        while let Some(output) = self.groups.poll_output() {
            let (to, introduce) = match output {
                GroupOutput::Tell { to, peer } => {
                    let (session, flow) = (to.location.session, to.flow);
                    let neighbour = Introduce::Neighbour {
                        session,
                        flow,
                        peer,
                    };
                    (to, neighbour)
                }
                GroupOutput::Refuse(to) => {
                    let (session, flow) = (to.location.session, to.flow);
                    (to, Introduce::RefuseMember { session, flow })
                }
            };
            self.listeners.send(to.location.shard, introduce);
        }
    }

    /// Sends directories what has changed. Returns when there is more to send.
    fn send_updates(&mut self) -> Option<Instant> {
        let now = Instant::now();
        let (book, groups) = (&mut self.book, &mut self.groups);
        let has_update =
            |book: &Book, groups: &Groups, link| book.has_update(link) || groups.has_update(link);
        for (link, directory) in &mut self.directories {
            if directory.update_at > now || !has_update(book, groups, *link) {
                continue;
            }
            directory.update_at = now + DIRECTORY_INTERVAL;
            while has_update(book, groups, *link) {
                // A full queue is tried again later; a closed one is reported as down.
                let Ok(permit) = directory.out.try_reserve() else {
                    break;
                };
                // Peers first: a new member of a group is soon looked up.
                let body = if book.has_update(*link) {
                    wire::update(book.take_update(*link, DIRECTORY_BATCH, now.into()))
                } else {
                    wire::group_update(groups.take_update(*link, DIRECTORY_BATCH, now.into()))
                };
                permit.send(ToDirectory { body: Some(body) });
            }
        }
        let waiting = self.directories.iter();
        let waiting = waiting.filter(|(link, _)| has_update(book, groups, **link));
        waiting.map(|(_, directory)| directory.update_at).min()
    }

    fn send(&self, link: DirectoryId, body: to_directory::Body) -> bool {
        let directory = self.directories.get(&link);
        directory.is_some_and(|it| it.out.try_send(ToDirectory { body: Some(body) }).is_ok())
    }
}
