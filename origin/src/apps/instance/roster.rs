//! The clients of an instance. The connections of a `MultiConnection` are one client.

use std::collections::{BTreeMap, HashMap};

use amf::Value;
use bytes::Bytes;
use fabric::v1::from_app::Accepted;

use crate::apps::ClientRef;

/// A connection: the number of its edge's link, and its number there.
pub(super) type ConnectionId = (u64, u64);

pub(super) const fn id_of(connection: &ClientRef) -> ConnectionId {
    (connection.link.number, connection.number)
}

/// The key of the first argument of `connect`, by which our clients name their session.
const SESSION: &str = "selvageSession";

/// Takes the session out of the arguments of `connect`. Returns whether there was one.
pub(super) fn remove_session(args: &mut Vec<Value>) -> bool {
    let session = args.first().and_then(|first| first.get(SESSION)?.as_str());
    let has_session = session.is_some_and(|it| it.len() == 32);
    args.drain(..usize::from(has_session));
    has_session
}

/// What the script knows as one `Client`.
#[derive(Default)]
pub(super) struct Client {
    /// The script's calls take the first one.
    pub(super) connections: Vec<ClientRef>,
    /// Its encoded arguments of `connect`, if they include a session. Connections with equal ones join it.
    session: Option<Bytes>,
    /// Its place among the clients of all lives of the instance.
    pub(super) order: u64,
    /// What further connections are told, once the script has accepted it.
    pub(super) accepted: Option<Accepted>,
    pub(super) limit: Option<u64>,
    /// Calls without a response, if it has a session: connections number their calls independently.
    calls: BTreeMap<u64, (ClientRef, u64)>,
}

/// Clients by the numbers that the script knows.
#[derive(Default)]
pub(super) struct Roster {
    clients: BTreeMap<u64, Client>,
    numbers: HashMap<ConnectionId, u64>,
    sessions: HashMap<Bytes, u64>,
    last_client: u64,
    last_call: u64,
    last_order: u64,
}

impl Roster {
    pub(super) fn len(&self) -> usize {
        self.clients.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub(super) fn clients(&self) -> impl Iterator<Item = &Client> {
        self.clients.values()
    }

    pub(super) fn connections(&self) -> impl Iterator<Item = &ClientRef> {
        self.clients().flat_map(|client| &client.connections)
    }

    pub(super) fn get(&mut self, number: u64) -> Option<&mut Client> {
        self.clients.get_mut(&number)
    }

    pub(super) fn number(&self, connection: ConnectionId) -> Option<u64> {
        self.numbers.get(&connection).copied()
    }

    /// Adds a connection to the client that has its session, if there is one.
    pub(super) fn join(&mut self, connection: &ClientRef, session: &Bytes) -> Option<&Client> {
        let number = *self.sessions.get(session)?;
        let client = self.clients.get_mut(&number)?;
        client.connections.push(connection.clone());
        self.numbers.insert(id_of(connection), number);
        Some(client)
    }

    /// Adds a client, and returns its number. `order` is its place from an earlier life of the instance, or 0.
    pub(super) fn add(&mut self, connection: ClientRef, session: Option<Bytes>, order: u64) -> u64 {
        self.last_client += 1;
        let order = if order > 0 {
            order
        } else {
            self.last_order + 1
        };
        self.last_order = self.last_order.max(order);
        let number = self.last_client;
        self.numbers.insert(id_of(&connection), number);
        self.sessions.extend(session.clone().map(|it| (it, number)));
        let client = Client {
            connections: vec![connection],
            session,
            order,
            ..Client::default()
        };
        self.clients.insert(number, client);
        number
    }

    /// The client is rejected or disconnected. If it connects again, it is a new one.
    pub(super) fn end_session(&mut self, number: u64) {
        if let Some(session) = self.get(number).and_then(|it| it.session.take()) {
            self.sessions.remove(&session);
        }
    }

    /// Removes a connection. Returns whether it was the last one of its client.
    pub(super) fn remove(&mut self, connection: ConnectionId) -> bool {
        let number = self.numbers.remove(&connection).unwrap_or_default();
        let Some(client) = self.get(number) else {
            return false;
        };
        client.connections.retain(|it| id_of(it) != connection);
        client.calls.retain(|_, (it, _)| id_of(it) != connection);
        let is_last = client.connections.is_empty();
        if is_last {
            self.end_session(number);
            self.clients.remove(&number);
        }
        is_last
    }

    /// A connection calls the script. Returns the number of the call for the script; 0 stays 0.
    pub(super) fn begin_call(&mut self, connection: &ClientRef, request: u64) -> u64 {
        let number = self.number(id_of(connection)).unwrap_or_default();
        let client = self.clients.get_mut(&number);
        let Some(client) = client.filter(|it| it.session.is_some() && request > 0) else {
            return request;
        };
        self.last_call += 1;
        let call = FIRST_CALL + self.last_call;
        client.calls.insert(call, (connection.clone(), request));
        call
    }

    /// The connection that waits for the response to a call, and its own number of that call.
    pub(super) fn end_call(&mut self, number: u64, call: u64) -> Option<(ClientRef, u64)> {
        let client = self.get(number)?;
        match call > FIRST_CALL {
            true => client.calls.remove(&call),
            false => Some((client.connections.first()?.clone(), call)),
        }
    }
}

/// Above the numbers of edges, and exact in a script.
const FIRST_CALL: u64 = 3 << 51;
