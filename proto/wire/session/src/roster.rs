//! The clients of an instance with a script. The connections of a `MultiConnection` are one client.
//!
//! After every mutation, drain [`Roster::poll_output`] to the connections and [`Roster::poll_event`] to the script. Call
//! [`Roster::handle_timeout`] at [`Roster::deadline`].

mod calls;
mod dismissed;
mod kept;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use amf::Value;
use bytes::Bytes;

pub use self::calls::Incoming;
use self::calls::{Held, Numbered, Open};
use self::dismissed::Dismissed;
use self::kept::Kept;
use crate::numbered::EXACT;

/// How long a client with numbered calls stays after the edge of its last connection was lost. It dials five times meanwhile.
pub const GRACE: Duration = Duration::from_secs(10);

/// A connection: the number of its edge's link, and its number there.
pub type ConnectionId = (u64, u64);

/// The session of a `MultiConnection`.
#[derive(Clone, Debug)]
pub struct Session {
    /// The encoded arguments of `connect`. Connections with equal ones are one client.
    pub key: Bytes,
    /// The client knows [numbered calls](crate::numbered).
    pub is_numbered: bool,
}

/// Why a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// Its edge has reported it.
    Left,
    /// Its edge was lost, or has stopped.
    Lost,
}

/// A message for connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A call.
    Call {
        /// Its recipients.
        to: Vec<ConnectionId>,
        /// Identifies the response that the edge returns; 0 if none is expected.
        request: u32,
        /// The method.
        method: String,
        /// AMF0 values.
        args: Bytes,
    },
    /// The response to a call.
    Response {
        /// The caller.
        to: ConnectionId,
        /// Its edge's number of the call.
        request: u64,
        /// Otherwise the call has failed, and the value says why.
        is_result: bool,
        /// One AMF0 value.
        value: Bytes,
    },
}

/// An event for the script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A client has disconnected.
    Gone {
        /// Its number.
        client: u64,
        /// Only its edge was lost, which may present the client again.
        may_return: bool,
    },
    /// This call of the script was not sent, because its client leaves too many without a response.
    Refused(u32),
}

/// What the script knows as one `Client`.
#[derive(Debug, Default)]
pub struct Client<G> {
    /// Its place among the clients of all incarnations of the instance.
    pub order: u64,
    /// What the script has granted it, for its later connections.
    pub granted: G,
    connections: Vec<ConnectionId>,
    session: Option<Bytes>,
    /// Calls without a response, if it has a session: connections number their calls independently.
    open: BTreeMap<u64, Open>,
    numbered: Option<Box<Numbered>>,
    /// When it is given up, while it has no connection.
    until: Option<Instant>,
}

impl<G> Client<G> {
    /// Its connections, oldest first.
    #[must_use]
    pub fn connections(&self) -> &[ConnectionId] {
        &self.connections
    }
}

/// Clients by the numbers that the script knows.
#[derive(Debug)]
pub struct Roster<G> {
    instance: u64,
    clients: BTreeMap<u64, Client<G>>,
    numbers: BTreeMap<ConnectionId, u64>,
    sessions: BTreeMap<Bytes, u64>,
    /// Clients without a connection.
    absent: BTreeSet<(Instant, u64)>,
    dismissed: Dismissed,
    kept: Kept,
    held: VecDeque<Held>,
    /// The script's last write to a shared object before the current event, and the last one that the Raft log has answered.
    writes: (u64, u64),
    last_client: u64,
    last_call: u64,
    last_order: u64,
    outputs: VecDeque<Output>,
    events: VecDeque<Event>,
}

impl<G: Default> Roster<G> {
    /// `seed` is random: it tells this incarnation of the instance from others.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            instance: seed % (EXACT - 1) + 1,
            clients: BTreeMap::new(),
            numbers: BTreeMap::new(),
            sessions: BTreeMap::new(),
            absent: BTreeSet::new(),
            dismissed: Dismissed::default(),
            kept: Kept::default(),
            held: VecDeque::new(),
            writes: (0, 0),
            last_client: 0,
            last_call: 0,
            last_order: 0,
            outputs: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// The next message for connections.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The next event for the script.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Whether [`Self::poll_event`] has one.
    #[must_use]
    pub fn has_event(&self) -> bool {
        !self.events.is_empty()
    }

    /// The number of clients.
    #[must_use]
    pub fn len(&self) -> usize {
        self.clients.len()
    }

    /// Whether there is no client.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// The connections of all clients.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionId> {
        self.numbers.keys().copied()
    }

    /// The client with this number.
    pub fn get(&mut self, number: u64) -> Option<&mut Client<G>> {
        self.clients.get_mut(&number)
    }

    /// The number of a connection's client.
    #[must_use]
    pub fn number(&self, connection: ConnectionId) -> Option<u64> {
        self.numbers.get(&connection).copied()
    }

    /// Adds a connection to the client that has its session, if there is one.
    pub fn join(&mut self, connection: ConnectionId, session: &Session) -> Option<&Client<G>> {
        let number = *self.sessions.get(&session.key)?;
        let client = self.clients.get_mut(&number)?;
        client.connections.push(connection);
        if let Some(until) = client.until.take() {
            self.absent.remove(&(until, number));
        }
        self.numbers.insert(connection, number);
        self.offer(number, connection);
        self.clients.get(&number)
    }

    /// Adds a client, and returns its number. `order` is its place from an earlier incarnation of the instance, or 0.
    pub fn add(&mut self, connection: ConnectionId, session: Option<Session>, order: u64) -> u64 {
        self.last_client += 1;
        let order = if order > 0 {
            order
        } else {
            self.last_order + 1
        };
        self.last_order = self.last_order.max(order);
        let number = self.last_client;
        self.numbers.insert(connection, number);
        let is_numbered = session.as_ref().is_some_and(|it| it.is_numbered);
        let session = session.map(|it| it.key);
        self.sessions.extend(session.clone().map(|it| (it, number)));
        let client = Client {
            connections: vec![connection],
            session,
            order,
            numbered: is_numbered.then(Box::default),
            ..Client::default()
        };
        self.clients.insert(number, client);
        number
    }

    /// The script disconnects a client. Its session is [refused](Self::refuses) for a while, because a `MultiConnection` may be dialling
    /// another edge, or may have missed the disconnection.
    pub fn dismiss(&mut self, number: u64, now: Instant) {
        let client = self.clients.get(&number).filter(|it| it.numbered.is_some());
        if let Some(session) = client.and_then(|it| it.session.as_ref()) {
            self.dismissed.insert(session, now);
        }
        self.end_session(number);
    }

    /// Whether a new connection belongs to a client that the script has disconnected.
    pub fn refuses(&mut self, session: &Session, now: Instant) -> bool {
        self.dismissed.renew(&session.key, now)
    }

    /// The script rejects a client, or the client has left. If it connects again, it is a new one.
    pub fn end_session(&mut self, number: u64) {
        self.end(number, false);
    }

    fn end(&mut self, number: u64, may_return: bool) {
        let Some(client) = self.clients.get_mut(&number) else {
            return;
        };
        if let Some(session) = client.session.take() {
            self.sessions.remove(&session);
        }
        if let Some(until) = client.until {
            self.absent.remove(&(until, number));
        }
        if client.connections.is_empty() {
            self.clients.remove(&number);
            self.events.push_back(Event::Gone {
                client: number,
                may_return,
            });
        }
        if self.clients.is_empty() {
            self.kept.clear();
        }
    }

    /// Removes a connection.
    pub fn remove(&mut self, connection: ConnectionId, departure: Departure, now: Instant) {
        let number = self.numbers.remove(&connection).unwrap_or_default();
        let Some(client) = self.clients.get_mut(&number) else {
            return;
        };
        client.connections.retain(|it| *it != connection);
        client.open.retain(|_, it| it.outlives(connection));
        let mut may_return = false;
        if let Some(numbered) = &mut client.numbered {
            numbered.forget(connection);
            may_return = numbered.is_accepted() && client.session.is_some();
        }
        if let Some(&next) = client.connections.first() {
            self.invite(number, next);
        } else if may_return && departure == Departure::Lost {
            client.until = Some(now + GRACE);
            self.absent.insert((now + GRACE, number));
        } else {
            self.end(number, departure == Departure::Lost);
        }
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let absent = self.absent.first().map(|(until, _)| *until);
        let held = self.held.front().map(|held| held.until);
        absent.into_iter().chain(held).min()
    }

    /// Handles everything that is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        while let Some(&(until, number)) = self.absent.first()
            && until <= now
        {
            self.absent.pop_first();
            self.end(number, true);
        }
        self.release(now);
    }
}

fn encode(values: &[Value]) -> Bytes {
    amf::amf0::write_all(values).unwrap_or_default()
}
