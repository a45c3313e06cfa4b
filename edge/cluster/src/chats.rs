//! The chats that this edge's viewers use. [`chat::Room`] decides.
//!
//! Each chat is one more subscriber of the edge's replica, however many viewers it has. It stays subscribed while viewers ask.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use access::gate::Now;
use bytes::Bytes;
use chat::{ChatId, Command, Part, Refusal, Room, Writer};
use ledger::replica::{CallId, Operated, Subscriber, SubscriberId};
use ledger::room::{Action, Operation};
use model::object::{ObjectEvent, ObjectUpdate};
use model::{ObjectKind, Policy, SessionId};
use node::budget::{Budget, Need, Payer, Permit};
use parking_lot::Mutex;
use session::object::ObjectRequest;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::replica::{ClientEvent, Request, WeakHandle};
use edge_config::prices;
use edge_runtime::ids::Numbers;
use edge_runtime::mailbox::Mailbox;

/// A chat is closed at this edge after this time without a request. Pages ask every second.
const IDLE: Duration = Duration::from_secs(20);

/// How long a request waits for a chat to open. The subscription goes on afterwards.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// All chats of an edge. Clones are the same.
#[derive(Clone)]
pub struct Chats(Arc<Inner>);

struct Inner {
    replica: OnceLock<WeakHandle>,
    budget: Budget,
    /// Uptime 0 of the rooms.
    began: Instant,
    open: Mutex<Open>,
}

struct Open {
    numbers: Numbers,
    by_id: HashMap<ChatId, Arc<Chat>>,
    by_subscriber: HashMap<SubscriberId, Arc<Chat>>,
}

/// One chat whose objects this edge subscribes to.
pub struct Chat {
    id: ChatId,
    subscriber: Subscriber,
    /// How many objects have yet to arrive. `None` once the subscription has ended.
    missing: watch::Sender<Option<usize>>,
    state: Mutex<State>,
}

struct State {
    room: Room,
    /// The document since the last update, with the value of `invited_only` that it was made for.
    document: Option<(bool, Document)>,
    calls: HashMap<u64, oneshot::Sender<Operated>>,
    last_call: u64,
    asked: Instant,
    permit: Permit,
}

/// A chat's JSON for readers.
#[derive(Clone)]
pub struct Document {
    pub json: Bytes,
    /// A hash of the JSON, so equal documents of two edges have equal tags.
    pub tag: u64,
}

impl Chats {
    pub fn new(budget: Budget) -> Self {
        Self(Arc::new(Inner {
            replica: OnceLock::new(),
            budget,
            began: Instant::now(),
            open: Mutex::new(Open {
                numbers: Numbers::new(0),
                by_id: HashMap::new(),
                by_subscriber: HashMap::new(),
            }),
        }))
    }

    /// The replica must deliver the events for the index `mailbox` to these chats.
    pub fn connect(&self, replica: WeakHandle, mailbox: usize) {
        self.0.open.lock().numbers = Numbers::new(mailbox);
        let _ = self.0.replica.set(replica);
    }

    /// Returns a chat once this edge has its content.
    ///
    /// # Errors
    /// No origin has delivered the chat in time, or memory is short.
    pub async fn open(&self, id: &ChatId) -> Result<Arc<Chat>, Refusal> {
        let chat = self.find_or_subscribe(id)?;
        chat.state.lock().asked = Instant::now();
        let mut missing = chat.missing.subscribe();
        let settled = missing.wait_for(|it| it.is_none_or(|count| count == 0));
        let _ = tokio::time::timeout(OPEN_TIMEOUT, settled).await;
        let is_complete = *chat.missing.borrow() == Some(0);
        is_complete.then_some(chat).ok_or(Refusal::Unavailable)
    }

    /// Carries out a command, and returns when the Raft log has committed it. The result is false for a repeated vote.
    ///
    /// # Errors
    /// The room or the ledger has refused the command, or its outcome is unknown.
    pub async fn command(
        &self,
        chat: &Chat,
        writer: &Writer,
        command: &Command,
        invited_only: bool,
    ) -> Result<bool, Refusal> {
        let now = Now {
            uptime: self.0.began.elapsed(),
            unix: node::clock::since_1970(),
        };
        let results = {
            let mut state = chat.state.lock();
            let plan = state.room.decide(writer, command, invited_only, now)?;
            let propose = |(part, action)| self.propose(chat, &mut state, part, action);
            Vec::from_iter(plan.into_iter().map(propose))
        };
        let mut is_new = true;
        for result in results {
            match result.await.unwrap_or(Operated::Unavailable) {
                Operated::Done => {}
                Operated::Number(added) => is_new = f64::from(added) > 0.0,
                Operated::WrongType => return Err(Refusal::PollClosed),
                Operated::Full(why) => return Err(Refusal::Full(why)),
                Operated::NotSubscribed | Operated::Unavailable | Operated::Undecided => {
                    return Err(Refusal::Unavailable);
                }
            }
        }
        Ok(is_new)
    }

    fn propose(
        &self,
        chat: &Chat,
        state: &mut State,
        part: Part,
        action: Action,
    ) -> oneshot::Receiver<Operated> {
        let (sender, result) = oneshot::channel();
        if chat.missing.borrow().is_none() {
            return result;
        }
        state.last_call += 1;
        state.calls.insert(state.last_call, sender);
        self.request(Request::Operation {
            by: chat.subscriber,
            call: CallId(state.last_call),
            operation: Box::new(Operation {
                key: chat.id.key(part),
                client: chat.subscriber.session,
                number: state.last_call,
                first: None,
                session: None,
                action,
            }),
        });
        result
    }

    fn request(&self, request: Request) {
        if let Some(replica) = self.0.replica.get() {
            replica.send(request);
        }
    }

    fn find_or_subscribe(&self, id: &ChatId) -> Result<Arc<Chat>, Refusal> {
        let mut open = self.0.open.lock();
        if let Some(chat) = open.by_id.get(id) {
            return Ok(chat.clone());
        }
        let account = self.0.budget.account(Payer::Viewers);
        let permit = account.take(prices::CHAT, Need::New);
        let state = State {
            permit: permit.map_err(|_| Refusal::Unavailable)?,
            room: Room::default(),
            document: None,
            calls: HashMap::new(),
            last_call: 0,
            asked: Instant::now(),
        };
        let chat = Arc::new(Chat {
            id: id.clone(),
            subscriber: Subscriber {
                id: SubscriberId(open.numbers.draw()),
                session: SessionId(0),
                durable: false,
            },
            missing: watch::Sender::new(Some(Part::ALL.len())),
            state: Mutex::new(state),
        });
        open.by_id.insert(id.clone(), chat.clone());
        open.by_subscriber.insert(chat.subscriber.id, chat.clone());
        for part in Part::ALL {
            self.request(chat.subscription(part));
        }
        node::task::spawn(self.clone().close_when_idle(chat.clone()));
        Ok(chat)
    }

    async fn close_when_idle(self, chat: Arc<Chat>) {
        loop {
            let ends = chat.state.lock().asked + IDLE;
            if ends <= Instant::now() {
                return self.close(&chat);
            }
            tokio::time::sleep_until(ends).await;
        }
    }

    /// The next request subscribes again.
    fn close(&self, chat: &Chat) {
        let mut open = self.0.open.lock();
        if open.by_subscriber.remove(&chat.subscriber.id).is_some() {
            open.by_id.remove(&chat.id);
            let mut state = chat.state.lock();
            chat.missing.send_replace(None);
            state.calls.clear();
            self.request(Request::Left(chat.subscriber.id));
        }
    }

    fn subscribed(&self, subscriber: SubscriberId) -> Option<Arc<Chat>> {
        self.0.open.lock().by_subscriber.get(&subscriber).cloned()
    }
}

impl Mailbox<ClientEvent> for Chats {
    fn send(&self, event: ClientEvent) {
        match event {
            ClientEvent::Updated { to, update, .. } => {
                for chat in to.iter().filter_map(|it| self.subscribed(it)) {
                    if !chat.handle_update(&update) {
                        self.close(&chat);
                    }
                }
            }
            ClientEvent::Operated {
                client,
                call,
                result,
            } => {
                let chat = self.subscribed(client);
                if let Some(caller) = chat.and_then(|it| it.state.lock().calls.remove(&call.0)) {
                    let _ = caller.send(result);
                }
            }
            ClientEvent::Dismiss(client) | ClientEvent::SessionLost(client) => {
                self.subscribed(client).inspect(|it| self.close(it));
            }
            ClientEvent::Marked { .. }
            | ClientEvent::Limited { .. }
            | ClientEvent::Called { .. } => {}
        }
    }
}

impl Chat {
    /// The document for readers. All requests between two updates share it.
    pub fn document(&self, invited_only: bool) -> Document {
        let mut state = self.state.lock();
        if let Some((_, document)) = state.document.as_ref().filter(|it| it.0 == invited_only) {
            return document.clone();
        }
        let json = serde_json::to_string(&state.room.document(invited_only)).unwrap_or_default();
        let hash = access::issued::hash(&json);
        let document = Document {
            tag: hash.first_chunk().copied().map_or(0, u64::from_be_bytes),
            json: json.into(),
        };
        state.document = Some((invited_only, document.clone()));
        document
    }

    /// Reads the room.
    pub fn look<T>(&self, read: impl FnOnce(&Room) -> T) -> T {
        read(&self.state.lock().room)
    }

    fn subscription(&self, part: Part) -> Request {
        let key = self.id.key(part);
        let request = ObjectRequest::to_read(key.name.clone(), ObjectKind::Persistent);
        Request::Object {
            by: self.subscriber,
            key,
            request: Box::new(request),
            may_operate: true,
            policy: Policy::LastWriterWins,
            trace: Bytes::new(),
        }
    }

    /// Returns false if the subscription has failed.
    fn handle_update(&self, update: &ObjectUpdate) -> bool {
        let mut state = self.state.lock();
        state.room.handle_update(update);
        state.document = None;
        // The update has arrived already, and the limits of the objects bound it.
        let bytes = prices::CHAT + state.room.bytes() as u64;
        state.permit.force(bytes);
        if update.events.contains(&ObjectEvent::UseSuccess) {
            (self.missing).send_modify(|it| *it = it.map(|count| count.saturating_sub(1)));
        }
        !(update.events.iter()).any(|it| matches!(it, ObjectEvent::Status(_)))
    }
}
