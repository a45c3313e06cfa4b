//! What happens to an instance, and how much of it may wait for the script.

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, mpsc};

use fabric::v1::to_app;
use model::object::{ObjectEvent, ObjectUpdate};
use script::Event;
use session::numbered::Cause;

use super::edges::{ClientRef, write};
use super::load::Load;
use super::room::{Account, Held, Pending, Permit, Room, SharedRoom};
use origin_config::limits::{APP_ARRIVING, APP_RESPONSES, APP_WAITING, APPS_MESSAGE};

/// What happens to an instance.
pub enum ToInstance {
    /// A client connects.
    Enter {
        client: ClientRef,
        entered: to_app::Entered,
        _room: Permit,
    },
    /// A client does something. Without a permit it is small, and follows from an event or action that had a limit.
    Client(ClientRef, to_app::Event, Option<Permit>),
    /// A shared object has changed.
    Object {
        object: u32,
        update: Arc<ObjectUpdate>,
        is_answer: bool,
        _account: Account,
    },
    /// Updates of a shared object had no room: the script needs its current slots.
    Missed(u32),
    /// Something has happened outside.
    Event(Event, Account),
    /// Something has failed outside, and the log of the instance says why.
    Warn(String, Held),
    /// An edge is gone, with its clients.
    EdgeLost(u64),
    /// Another origin has taken the instance over.
    Lost(String),
    /// The application is to begin again. The instance drops the sender when it has saved its state.
    Again(std::sync::mpsc::Sender<()>),
    /// There are too many instances without clients, and this one is to end.
    Evict,
    /// An operator ends the instance, with its clients.
    Unload,
    /// This origin stops. The instance drops the receiver when it has saved its state.
    Stop(tokio::sync::watch::Receiver<()>),
    /// The runtime of this origin has ended, so nothing can be saved.
    End,
}

/// Where an instance takes events. Clones are the same.
#[derive(Clone)]
pub struct Inbox {
    events: mpsc::Sender<ToInstance>,
    pub(super) rooms: Arc<Rooms>,
    pub(super) clients: Arc<AtomicU32>,
    pub(super) load: Arc<Load>,
}

/// They are separate, so that a flood of calls keeps nobody from connecting and fails no request of the script.
pub(super) struct Rooms {
    /// Calls and responses of clients, and updates of shared objects.
    calls: Room,
    /// Clients that connect or publish.
    pub(super) arrivals: Room,
    /// What other servers send.
    pub(super) responses: Room,
    pub(super) pending: Pending,
}

impl Inbox {
    pub(super) fn new(shared: &SharedRoom) -> (Self, mpsc::Receiver<ToInstance>) {
        let (events, receiver) = mpsc::channel();
        let rooms = Rooms {
            calls: Room::new(APP_WAITING, shared),
            arrivals: Room::new(APP_ARRIVING, shared),
            responses: Room::new(APP_RESPONSES, shared),
            pending: Pending::default(),
        };
        let inbox = Self {
            events,
            rooms: Arc::new(rooms),
            clients: Arc::default(),
            load: Arc::default(),
        };
        (inbox, receiver)
    }

    /// Returns false if the instance has ended.
    pub fn send(&self, event: ToInstance) -> bool {
        self.load.queue();
        self.events.send(event).is_ok()
    }

    /// Presents a client, or rejects it while the script does not keep up. Returns false if the instance has ended.
    pub(super) fn send_entered(&self, client: &ClientRef, entered: &to_app::Entered) -> bool {
        let bytes = prost::Message::encoded_len(entered);
        let Some(_room) = self.rooms.arrivals.try_take(bytes) else {
            self.load.refuse();
            client.reject_for(Cause::Overloaded, Cause::Overloaded.description());
            return true;
        };
        let (client, entered) = (client.clone(), entered.clone());
        self.send(ToInstance::Enter {
            client,
            entered,
            _room,
        })
    }

    /// Passes on what a client does, or refuses it while the script does not keep up. Returns false if the instance has ended.
    pub fn send_client(&self, client: ClientRef, mut event: to_app::Event) -> bool {
        let (room, bytes) = match &event {
            to_app::Event::Call(call) => (&self.rooms.calls, call.method.len() + call.args.len()),
            to_app::Event::Answer(answer) => (&self.rooms.calls, answer.value.len()),
            to_app::Event::Published(it) => (&self.rooms.arrivals, it.name.len() + it.query.len()),
            to_app::Event::Unpublished(it) => (&self.rooms.arrivals, it.name.len()),
            to_app::Event::Left(_) | to_app::Event::Entered(_) => {
                return self.send(ToInstance::Client(client, event, None));
            }
        };
        let permit = room.try_take(bytes);
        if permit.is_none() {
            self.load.refuse();
            if let to_app::Event::Answer(answer) = &mut event {
                // The responder of the script must learn that its call is over.
                let why = Cause::Overloaded.description();
                (answer.result, answer.value) = (false, write(&[why.into()]));
            } else if let to_app::Event::Call(call) = &event {
                client.fail(call, Cause::Overloaded);
                return true;
            } else {
                // The script must not miss a publisher.
                client.close_for(Cause::Overloaded, Cause::Overloaded.description());
                return true;
            }
        }
        self.send(ToInstance::Client(client, event, permit))
    }

    /// Passes on an update of a shared object. Returns false if it has no room; answers to the script always have.
    pub(super) fn send_update(
        &self,
        object: u32,
        update: &Arc<ObjectUpdate>,
        is_answer: bool,
    ) -> bool {
        let bytes = update.events.iter().map(size).sum();
        let _account = if is_answer {
            self.rooms.pending.hold(APPS_MESSAGE + bytes).into()
        } else if let Some(permit) = self.rooms.calls.try_take(bytes) {
            permit.into()
        } else {
            self.load.refuse();
            return false;
        };
        self.send(ToInstance::Object {
            object,
            update: update.clone(),
            is_answer,
            _account,
        });
        true
    }
}

fn size(event: &ObjectEvent) -> usize {
    size_of::<ObjectEvent>() + event.content_bytes()
}
