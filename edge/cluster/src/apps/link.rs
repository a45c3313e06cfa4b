//! The links to the origins that run applications.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fabric::v1::apps_client::AppsClient;
use fabric::v1::{AppList, FromApp, FromApps, ToApp, ToApps, from_app::Action, to_app};
use node::failure::Failure;
use node::link::{Address, Backoff, PerAddress, Reconnect};
use node::resolve::Addresses;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tracing::{Level, warn};

use super::pipe::{self, Client};
use super::table::{Known, LinkId};
use super::{Connector, Held, Hooks, Publisher};
use crate::link::LinkSetup;

/// Messages in front of HTTP/2. What waits behind a short queue leaves together.
const OUT_QUEUE: usize = 4;

/// Bytes of the events of one message, which its last event may exceed.
const MESSAGE_BYTES: usize = 256 << 10;

/// What an event or action counts besides its content.
const EVENT_COST: usize = 128;

/// Bytes that wait for an origin at which further calls of clients fail.
const CALLS_BYTES_MAX: usize = 16 << 20;

/// Bytes that wait for an origin at which it is as good as lost. All clients may be presented at once, with their arguments.
const WAITING_BYTES_MAX: usize = 128 << 20;

/// Bytes of one origin's actions that are on their way to clients, counted for each recipient. Beyond, the link is not read,
/// and scripts wait.
const ACTION_BYTES_MAX: usize = 16 << 20;

const RECONNECT: Reconnect = Reconnect {
    link: "applications",
    level: Level::DEBUG,
    backoff: Backoff {
        first: Duration::from_millis(50),
        longest: Duration::from_secs(1),
    },
    timeout: Duration::from_secs(5),
};

/// What happens at a link.
pub(super) enum FromLink {
    /// The applications that the origin has; none if it does not know of any.
    Apps(LinkId, Known),
    /// What scripts want.
    Actions(LinkId, Vec<FromApp>, Held),
    /// The link is over.
    Lost(LinkId),
}

/// A message of the task of a link.
enum Event {
    Open(LinkId, mpsc::Sender<ToApps>),
    Said(FromLink),
}

struct Link {
    out: mpsc::Sender<ToApps>,
    waiting: VecDeque<ToApp>,
    /// Of `waiting`.
    bytes: usize,
}

/// All links.
pub(super) struct Links {
    addresses: PerAddress,
    setup: Shared,
    events: mpsc::Receiver<Event>,
    open: BTreeMap<LinkId, Link>,
}

#[derive(Clone)]
struct Shared {
    setup: LinkSetup,
    numbers: Arc<AtomicU64>,
    events: mpsc::Sender<Event>,
    connector: Connector,
    publisher: Publisher,
}

impl Links {
    pub(super) fn new(
        setup: LinkSetup,
        addresses: watch::Receiver<Addresses>,
        hooks: Hooks,
    ) -> Self {
        let (sender, events) = mpsc::channel(64);
        let setup = Shared {
            setup,
            numbers: Arc::default(),
            events: sender,
            connector: hooks.connector,
            publisher: hooks.publisher,
        };
        let mut links = Self {
            addresses: PerAddress::new(addresses),
            setup,
            events,
            open: BTreeMap::new(),
        };
        links.update();
        links
    }

    fn update(&mut self) {
        let setup = self.setup.clone();
        self.addresses
            .update(|address, listed| keep(setup.clone(), address, listed));
    }

    /// Waits for the next event, and sends what there is room for meanwhile. Cancel safe.
    pub(super) async fn next(&mut self) -> FromLink {
        loop {
            let full = self.open.values().find(|link| !link.waiting.is_empty());
            let room = full.map(|link| link.out.clone());
            tokio::select! {
                Some(event) = self.events.recv() => match event {
                    Event::Open(id, out) => {
                        let (waiting, bytes) = (VecDeque::new(), 0);
                        self.open.insert(id, Link { out, waiting, bytes });
                    }
                    Event::Said(said) => {
                        if let FromLink::Lost(id) = said {
                            self.open.remove(&id);
                        }
                        return said;
                    }
                },
                () = self.addresses.changed() => self.update(),
                () = has_room(room) => self.flush(),
            }
        }
    }

    /// Queues an event. One for a link that is lost is dropped: the clients are presented elsewhere.
    ///
    /// # Errors
    /// It is a call, and too much waits. Returns the numbers of its client and request.
    pub(super) fn push(&mut self, link: LinkId, event: ToApp) -> Result<(), (u64, u64)> {
        let Some(open) = self.open.get_mut(&link) else {
            return Ok(());
        };
        if let Some(to_app::Event::Call(call)) = &event.event
            && open.bytes > CALLS_BYTES_MAX
        {
            return Err((event.client, call.request));
        }
        open.bytes += event_size(&event);
        open.waiting.push_back(event);
        if open.bytes > WAITING_BYTES_MAX {
            warn!("an origin does not take what clients of applications do: leaving it");
            // Its task sees that, and reports the loss.
            self.open.remove(&link);
        }
        Ok(())
    }

    /// Sends what there is room for.
    pub(super) fn flush(&mut self) {
        for link in self.open.values_mut() {
            while !link.waiting.is_empty()
                && let Ok(room) = link.out.try_reserve()
            {
                let (mut events, mut bytes) = (Vec::new(), 0);
                while bytes < MESSAGE_BYTES
                    && let Some(event) = link.waiting.pop_front()
                {
                    bytes += event_size(&event);
                    events.push(event);
                }
                link.bytes -= bytes;
                room.send(ToApps {
                    // The first message had it.
                    edge: String::new(),
                    events,
                });
            }
        }
    }
}

fn event_size(event: &ToApp) -> usize {
    let content = match &event.event {
        Some(to_app::Event::Entered(entered)) => {
            let granted = entered
                .granted
                .as_ref()
                .map_or(0, |it| it.read.len() + it.write.len());
            entered.about.len() + entered.args.len() + granted
        }
        Some(to_app::Event::Call(call)) => call.method.len() + call.args.len(),
        Some(to_app::Event::Answer(answer)) => answer.value.len(),
        Some(to_app::Event::Published(it)) => it.name.len() + it.query.len(),
        Some(to_app::Event::Unpublished(it)) => it.name.len(),
        Some(to_app::Event::Left(_)) | None => 0,
    };
    EVENT_COST + content
}

/// Bytes of an action for all its recipients.
fn action_size(action: &FromApp) -> usize {
    let content = match &action.action {
        Some(Action::Call(call)) => call.method.len() + call.args.len(),
        Some(Action::Answer(answer)) => answer.value.len(),
        Some(Action::Inserted(inserted)) => inserted.name.len() + inserted.data.len(),
        Some(Action::Accepted(it) | Action::Access(it)) => it.read.len() + it.write.len(),
        Some(Action::Rejected(it)) => {
            it.description.len() + it.application.len() + it.redirect.len()
        }
        Some(Action::Closed(closed)) => closed.description.len(),
        Some(Action::Evict(name)) => name.len(),
        // Its recipients share one copy.
        Some(Action::SecondObjects(it)) => {
            let names = it.persistent.iter().chain(&it.temporary);
            names.map(String::len).sum::<usize>() / action.clients.len().max(1)
        }
        Some(Action::Moved(_) | Action::Pipe(_) | Action::Publish(_) | Action::Limit(_)) | None => {
            0
        }
    };
    (EVENT_COST + content).saturating_mul(action.clients.len())
}

/// Passes actions on, some at a time: those of one message may be for many clients each.
async fn pass_on(
    shared: &Shared,
    id: LinkId,
    room: &Arc<Semaphore>,
    actions: Vec<FromApp>,
) -> Result<(), Failure> {
    let mut actions = actions.into_iter().peekable();
    while actions.peek().is_some() {
        let (mut batch, mut bytes) = (Vec::new(), 0_usize);
        while bytes < MESSAGE_BYTES
            && let Some(action) = actions.next()
        {
            bytes = bytes.saturating_add(action_size(&action));
            batch.push(action);
        }
        let count = u32::try_from(bytes.min(ACTION_BYTES_MAX))?;
        let _room = Some(Arc::new(room.clone().acquire_many_owned(count).await?));
        let said = FromLink::Actions(id, batch, Held { _room });
        shared.events.send(Event::Said(said)).await?;
    }
    Ok(())
}

/// Resolves when one more message can be sent.
async fn has_room(out: Option<mpsc::Sender<ToApps>>) {
    match out {
        Some(out) if out.reserve().await.is_ok() => {}
        // An event reports that the link is over.
        Some(_) | None => std::future::pending().await,
    }
}

/// Stays connected to an origin while it is listed.
async fn keep(shared: Shared, address: Address, listed: watch::Receiver<Addresses>) {
    let candidates = || listed.borrow().contains(&address).then(|| address.clone());
    RECONNECT
        .run(
            candidates,
            |address| connect(&shared, address),
            |link| serve(&shared, &address, link),
        )
        .await;
}

struct Connected {
    id: LinkId,
    out: mpsc::Sender<ToApps>,
    incoming: Streaming<FromApps>,
    client: Client,
}

async fn connect(shared: &Shared, address: Address) -> Result<Connected, Failure> {
    let setup = &shared.setup;
    let channel = setup.client.dial(&address).await?;
    let mut client = AppsClient::new(channel)
        .max_decoding_message_size(fabric::GRPC_MESSAGE_MAX)
        .max_encoding_message_size(fabric::GRPC_MESSAGE_MAX);
    let id = LinkId(shared.numbers.fetch_add(1, Ordering::Relaxed));
    let (out, outgoing) = mpsc::channel(OUT_QUEUE);
    let hello = ToApps {
        edge: setup.edge.to_string(),
        events: Vec::new(),
    };
    out.send(hello).await?;
    let response = client.serve(ReceiverStream::new(outgoing)).await?;
    Ok(Connected {
        id,
        out,
        incoming: response.into_inner(),
        client,
    })
}

async fn serve(shared: &Shared, address: &Address, connected: Connected) -> Result<(), Failure> {
    let Connected {
        id,
        out,
        mut incoming,
        client,
    } = connected;
    let closed = out.downgrade();
    shared.events.send(Event::Open(id, out)).await?;
    let room = Arc::new(Semaphore::new(ACTION_BYTES_MAX));
    let served = async {
        while let Some(FromApps { apps, actions }) = incoming.message().await? {
            if let Some(apps) = apps {
                let AppList {
                    origin,
                    names,
                    ending,
                } = apps;
                let known = Known {
                    origin,
                    names: BTreeSet::from_iter(names),
                    is_ending: ending,
                };
                let said = FromLink::Apps(id, known);
                shared.events.send(Event::Said(said)).await?;
            }
            for action in &actions {
                if let Some(Action::Pipe(number)) = action.action {
                    node::task::spawn(pipe::open(client.clone(), shared.connector.clone(), number));
                } else if let Some(Action::Publish(request)) = &action.action {
                    node::task::spawn((shared.publisher)(client.clone(), request.clone()));
                }
            }
            pass_on(shared, id, &room, actions).await?;
            if closed.upgrade().is_none() {
                return Err("the edge has left".into());
            }
        }
        Ok(())
    };
    let served = tokio::select! {
        served = served => served,
        why = shared.setup.origins.following().until_foreign(address) => Err(why),
    };
    shared.events.send(Event::Said(FromLink::Lost(id))).await?;
    served
}
