//! Applications with scripts: takes what clients do to the origin where their instance runs, and brings back what the
//! script wants.
//!
//! [`table`] decides which origin that is. One task per edge drives it, with a link to each origin.

mod dismissal;
mod link;
mod pipe;
mod table;
mod visitors;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric::v1::{IngestRequest, to_app};
use model::AppInstance;
use node::clock::now;
use node::resolve::Addresses;
use tokio::io::DuplexStream;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::time::Instant;

pub use self::dismissal::Dismissal;
use self::link::{FromLink, Links};
pub use self::pipe::Client;
use self::table::{Output, Table};
use self::visitors::Visitors;
pub use self::visitors::{Announced, Verdict, Visitor};
use crate::link::LinkSetup;
use edge_config::limits::INBOX_BATCH;
use edge_runtime::mailbox::Shards;
use node::clock::sleep_until;

/// Opens the connection of a script to this edge; `None` if there is no room for it.
pub type Connector = Arc<dyn Fn() -> Option<DuplexStream> + Send + Sync>;

/// Publishes the stream of a script that an origin asks for, until it is over.
pub type Publisher =
    Arc<dyn Fn(Client, IngestRequest) -> node::task::Boxed<'static, ()> + Send + Sync>;

/// The parts of the edge that origins use through their links.
pub struct Hooks {
    pub connector: Connector,
    pub publisher: Publisher,
}

/// Is told the applications that have a script, whenever an origin reports them.
pub type OnScripts = Box<dyn Fn(BTreeSet<String>) + Send>;

/// What a client does.
pub enum Request {
    /// It connects to an instance. Answered by [`Wish::Accept`] or [`Wish::Reject`].
    Enter(Box<Entering>),
    /// Anything else.
    Event(to_app::Event),
}

/// A client that connects.
pub struct Entering {
    /// Where it connects to.
    pub at: AppInstance,
    /// Its properties, as an AMF0 object.
    pub about: Bytes,
    /// The arguments of `connect`, AMF0.
    pub args: Bytes,
}

/// What the script wants of a client.
#[derive(Clone, Debug, PartialEq)]
pub enum Wish {
    /// Accepts the client, which may use these folders of shared objects.
    Accept(Folders),
    /// Comes before that if the script calls `onBWDone` itself.
    OmitBandwidthDone,
    /// Changes these folders.
    Grant(Folders),
    /// Rejects the client.
    Reject {
        dismissal: Dismissal,
        /// An AMF0 value for the client, or empty.
        application: Bytes,
        /// The address to connect to instead, or empty.
        redirect: String,
    },
    /// Media that it is sent at most, in bytes a second.
    Limit(u64),
    /// Closes its connection.
    Close(Dismissal),
    /// Calls a method of the client. The response has this number, if it is not 0.
    Call {
        request: u64,
        method: String,
        args: Bytes,
    },
    /// The response to a call of the client.
    Answer {
        request: u64,
        is_result: bool,
        value: Bytes,
    },
    /// Adds data to a stream that the client publishes.
    Insert { name: String, data: Bytes },
    /// Ends the client's publish of the stream with this name.
    Evict(String),
    /// The names of the instance that have a persistent and a temporary shared object.
    SecondObjects(std::sync::Arc<session::object::second::Seconds>),
    /// The instance goes on elsewhere, and knows nothing of the calls that it has made before.
    Forget,
}

/// Folders of shared objects, as in `Client.readAccess`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folders {
    pub read: String,
    pub write: String,
    /// The folders apply only to streams.
    pub forbids_objects: bool,
}

/// What a client learns from its application.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientEvent {
    pub client: u64,
    pub wish: Wish,
    /// Slows the link to the origin down until this event is handled.
    pub held: Held,
}

/// Room for actions of scripts at this edge. It is free again when all clones are dropped.
#[derive(Clone, Debug, Default)]
pub struct Held {
    _room: Option<Arc<OwnedSemaphorePermit>>,
}

impl PartialEq for Held {
    /// It is no part of an event's meaning.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The applications, as clients see them. Clones are the same.
#[derive(Clone, Debug)]
pub struct Apps {
    inbox: mpsc::UnboundedSender<(u64, Request)>,
    visitors: Visitors,
    /// Whether an origin has said which applications there are.
    is_known: watch::Receiver<bool>,
}

/// The receiving end, for [`Task::new`].
pub struct Inbox {
    requests: mpsc::UnboundedReceiver<(u64, Request)>,
    visitors: Visitors,
    is_known: watch::Sender<bool>,
}

pub fn channel() -> (Apps, Inbox) {
    let (inbox, requests) = mpsc::unbounded_channel();
    let (sender, is_known) = watch::channel(false);
    let apps = Apps {
        inbox,
        visitors: Visitors::default(),
        is_known,
    };
    let inbox = Inbox {
        requests,
        visitors: apps.visitors.clone(),
        is_known: sender,
    };
    (apps, inbox)
}

impl Apps {
    /// Queues what a client does. The session limits its calls, and the socket is not read while too much waits.
    pub fn send(&self, client: u64, request: Request) {
        let _ = self.inbox.send((client, request));
    }

    /// Resolves when an origin has said which applications there are.
    pub async fn until_known(&self) {
        let mut is_known = self.is_known.clone();
        let _ = is_known.wait_for(|is_known| *is_known).await;
    }
}

/// How long clients wait for an origin that runs their application.
const PATIENCE: Duration = Duration::from_secs(10);

/// The task of the edge's applications.
pub struct Task {
    table: Table,
    inbox: Inbox,
    links: Links,
    clients: Shards<ClientEvent>,
    on_scripts: OnScripts,
}

impl Task {
    pub fn new(
        inbox: Inbox,
        setup: LinkSetup,
        addresses: watch::Receiver<Addresses>,
        clients: Shards<ClientEvent>,
        hooks: Hooks,
        on_scripts: OnScripts,
    ) -> Self {
        Self {
            table: Table::new(PATIENCE),
            links: Links::new(setup, addresses, hooks),
            inbox,
            clients,
            on_scripts,
        }
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        let mut batch = Vec::with_capacity(INBOX_BATCH);
        loop {
            let deadline = self.table.deadline().map(Instant::from_std);
            tokio::select! {
                count = self.inbox.requests.recv_many(&mut batch, INBOX_BATCH) => {
                    if count == 0 {
                        return;
                    }
                    for (client, request) in batch.drain(..) {
                        self.table.handle_request(client, request, now());
                    }
                }
                event = self.links.next() => self.handle_link(event),
                () = sleep_until(deadline) => self.table.handle_timeout(now()),
            }
            self.carry_out(&Held::default());
        }
    }

    fn handle_link(&mut self, event: FromLink) {
        match event {
            FromLink::Apps(link, apps) => {
                self.table.handle_apps(link, apps, now());
                (self.on_scripts)(self.table.names());
                self.inbox.is_known.send_replace(true);
            }
            FromLink::Actions(link, actions, held) => {
                for action in actions {
                    self.table.handle_action(link, action, now());
                }
                self.carry_out(&held);
            }
            FromLink::Lost(link) => self.table.handle_lost(link, now()),
        }
    }

    fn carry_out(&mut self, held: &Held) {
        while let Some(output) = self.table.poll_output() {
            match output {
                Output::ToOrigin(link, event) => {
                    if let Err((client, request)) = self.links.push(link, event) {
                        self.table.handle_overload(client, request);
                    }
                }
                Output::ToClient(event) if Visitors::is_visitor(event.client) => {
                    let client = event.client;
                    if let Some(answer) = self.inbox.visitors.handle(event) {
                        self.table.handle_request(client, answer, now());
                    }
                }
                Output::ToClient(mut event) => {
                    event.held = held.clone();
                    self.clients.send_to(event.client, event);
                }
            }
        }
        self.links.flush();
    }
}
