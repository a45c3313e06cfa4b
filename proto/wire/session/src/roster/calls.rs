//! Calls between the script and its clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use amf::Value;
use bytes::Bytes;

use super::kept::Message;
use super::{ConnectionId, Event, Output, Roster, encode};
use crate::limits::ASKED_MAX;
use crate::numbered::{ANSWER, ATTACH, Attached, Cause, OFFER, Tag, whole};

/// Above the numbers that edges give to calls, and exact in a script.
const FIRST_CALL: u64 = 3 << 51;

/// Numbered calls of one client whose outcome is remembered. Our clients repeat at most 30.
const OUTCOMES_MAX: usize = 256;

/// How long a response waits for the writes of its call. An instance without a majority ends sooner.
const HOLD_MAX: Duration = Duration::from_secs(10);

/// What the script gets of a client's call.
#[derive(Clone, Debug, PartialEq)]
pub enum Incoming {
    /// A call of one of its methods.
    Call {
        /// For [`Roster::respond`]; 0 if no response is expected.
        request: u64,
        /// The arguments.
        args: Vec<Value>,
    },
    /// The response to one of its calls.
    Answer {
        /// As in [`Roster::call`].
        call: u32,
        /// Otherwise the call has failed, and the value says why.
        is_result: bool,
        /// The result.
        value: Value,
    },
}

/// A call that the script has not answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Open {
    /// Who waits for the response, and its number of the call.
    caller: (ConnectionId, u64),
    /// The number in its tag, or 0.
    number: u64,
}

impl Open {
    /// A numbered call is repeated on another connection.
    pub(super) fn outlives(&self, connection: ConnectionId) -> bool {
        self.number > 0 || self.caller.0 != connection
    }
}

/// A response that waits for the Raft log.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) until: Instant,
    write: u64,
    client: u64,
    call: u64,
    is_result: bool,
    value: Bytes,
}

#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// The script's number of the call.
    Open(u64),
    /// The number of the kept response.
    Done(u64),
}

/// The state of a client with numbered calls.
#[derive(Debug, Default)]
pub(super) struct Numbered {
    /// The last message of the instance before the script accepted the client.
    since: Option<u64>,
    /// The connection that carries the script's calls.
    route: Option<ConnectionId>,
    /// The last message that earlier routes have carried. No connection gets a message twice.
    carried: BTreeMap<ConnectionId, u64>,
    /// The last call to this client alone that is not kept any more.
    dropped: u64,
    /// Calls of the script without a response.
    asked: BTreeSet<u32>,
    /// The client's calls from `first` on.
    outcomes: BTreeMap<u64, Outcome>,
    first: u64,
    /// How many of its responses are held.
    held: usize,
}

impl Numbered {
    pub(super) const fn is_accepted(&self) -> bool {
        self.since.is_some()
    }

    pub(super) fn forget(&mut self, connection: ConnectionId) {
        self.route.take_if(|it| *it == connection);
        self.carried.remove(&connection);
    }

    fn note(&mut self, number: u64, outcome: Outcome) {
        if number >= self.first {
            self.outcomes.insert(number, outcome);
        }
        if self.outcomes.len() > OUTCOMES_MAX
            && let Some((oldest, _)) = self.outcomes.pop_first()
        {
            self.first = oldest + 1;
        }
    }
}

impl<G: Default> Roster<G> {
    /// The script has accepted a client, and its connections were told so.
    pub fn accept(&mut self, number: u64) {
        let Some(client) = self.clients.get_mut(&number) else {
            return;
        };
        let Some(numbered) = client.numbered.as_mut().filter(|it| !it.is_accepted()) else {
            return;
        };
        numbered.since = Some(self.kept.last());
        // A script may call a client and disconnect it before the client has chosen a connection.
        numbered.route = client.connections.first().copied();
        for connection in client.connections.clone() {
            self.offer(number, connection);
        }
    }

    pub(super) fn offer(&mut self, client: u64, connection: ConnectionId) {
        if let Some(numbered) = self.numbered(client).filter(|it| it.is_accepted()) {
            let is_needed = numbered.route.is_none_or(|it| it == connection);
            self.emit(vec![connection], 0, OFFER, encode(&[is_needed.into()]));
        }
    }

    /// Offers a connection again if no other one carries the script's calls.
    pub(super) fn invite(&mut self, client: u64, connection: ConnectionId) {
        if self.numbered(client).is_some_and(|it| it.route.is_none()) {
            self.offer(client, connection);
        }
    }

    /// The script calls a client. `call` identifies the response, or is 0.
    pub fn call(&mut self, number: u64, call: u32, method: &str, args: Bytes, now: Instant) {
        let Some(client) = self.clients.get_mut(&number) else {
            return;
        };
        let Some(numbered) = &mut client.numbered else {
            let to = client.connections.first().copied();
            return self.emit(Vec::from_iter(to), call, method, args);
        };
        if call > 0 {
            if numbered.asked.len() >= ASKED_MAX {
                return self.events.push_back(Event::Refused(call));
            }
            numbered.asked.insert(call);
        }
        let to = Vec::from_iter(numbered.route);
        let args = self.keep_call(Some(number), call, method, &args, now);
        self.emit(to, 0, method, args);
    }

    /// The script calls all clients.
    pub fn broadcast(&mut self, method: &str, args: Bytes, now: Instant) {
        let (mut plain, mut routes, mut is_kept) = (Vec::new(), Vec::new(), false);
        for client in self.clients.values() {
            match &client.numbered {
                Some(numbered) => {
                    routes.extend(numbered.route);
                    is_kept = true;
                }
                None => plain.extend(client.connections.first()),
            }
        }
        if is_kept {
            let tagged = self.keep_call(None, 0, method, &args, now);
            self.emit(routes, 0, method, tagged);
        }
        self.emit(plain, 0, method, args);
    }

    /// A connection calls the script. `request` is its edge's number of the call, or 0.
    pub fn handle_call(
        &mut self,
        connection: ConnectionId,
        request: u64,
        method: &str,
        mut args: Vec<Value>,
    ) -> Option<Incoming> {
        let caller = (connection, request);
        let Some(number) = self.number(connection) else {
            self.fail(caller, Cause::UnknownClient);
            return None;
        };
        let is_numbered = self.numbered(number).is_some();
        if is_numbered && method == ATTACH {
            self.attach(number, caller, &args);
            return None;
        }
        let tag = is_numbered.then(|| Tag::take(&mut args)).flatten();
        if is_numbered && method == ANSWER {
            self.reply(caller, true, encode(&[Value::Null]));
            return self.take_answer(number, &args);
        }
        if tag.is_some_and(|tag| !self.is_new(number, caller, tag)) {
            return None;
        }
        let client = self.clients.get_mut(&number)?;
        if tag.is_none() && (request == 0 || client.session.is_none()) {
            return Some(Incoming::Call { request, args });
        }
        self.last_call += 1;
        let call = FIRST_CALL + self.last_call;
        let open = Open {
            caller,
            number: tag.map_or(0, |tag| tag.number),
        };
        client.open.insert(call, open);
        if let Some(numbered) = client.numbered.as_mut().filter(|_| tag.is_some()) {
            numbered.note(open.number, Outcome::Open(call));
        }
        Some(Incoming::Call {
            request: call,
            args,
        })
    }

    /// A response counts once, and only from the client that was asked.
    fn take_answer(&mut self, client: u64, args: &[Value]) -> Option<Incoming> {
        let call = u32::try_from(whole(args.get(1))).ok()?;
        let is_ours = whole(args.first()) == self.instance;
        (is_ours && self.numbered(client)?.asked.remove(&call)).then(|| Incoming::Answer {
            call,
            is_result: args.get(2).and_then(Value::as_bool) == Some(true),
            value: args.get(3).cloned().unwrap_or_default(),
        })
    }

    /// Whether a numbered call is to be carried out. Otherwise its caller gets the response of the first attempt.
    fn is_new(&mut self, number: u64, caller: (ConnectionId, u64), tag: Tag) -> bool {
        let is_ours = (tag.instance, tag.client) == (self.instance, number);
        let Some(numbered) = self.numbered(number).filter(|_| is_ours) else {
            self.fail(caller, Cause::Lost);
            return false;
        };
        numbered.first = numbered.first.max(tag.first);
        numbered.outcomes = numbered.outcomes.split_off(&numbered.first);
        match numbered.outcomes.get(&tag.number).copied() {
            None if tag.number >= numbered.first => return true,
            None => self.fail(caller, Cause::Undecided),
            Some(Outcome::Open(call)) => {
                let open = self.get(number).and_then(|it| it.open.get_mut(&call));
                // The edge of the earlier attempt counts it as open until it has a response.
                if let Some(before) = open.map(|it| std::mem::replace(&mut it.caller, caller)) {
                    self.fail(before, Cause::Lost);
                }
            }
            Some(Outcome::Done(kept)) => match self.kept.get(kept).cloned() {
                Some(Message::Response { is_result, value }) => {
                    self.reply(caller, is_result, value);
                }
                Some(Message::Call { .. }) | None => self.fail(caller, Cause::Undecided),
            },
        }
        false
    }

    fn attach(&mut self, client: u64, caller: (ConnectionId, u64), args: &[Value]) {
        let (instance, last) = (self.instance, self.kept.last());
        let dropped = self.kept.dropped_broadcast;
        let Some(numbered) = self.numbered(client).filter(|it| it.is_accepted()) else {
            return self.fail(caller, Cause::Lost);
        };
        if let Some(before) = numbered.route.replace(caller.0) {
            numbered.carried.insert(before, last);
        }
        let received = (whole(args.first()) == instance).then(|| whole(args.get(1)));
        let carried = numbered.carried.get(&caller.0).copied();
        let known = numbered.since.max(received).max(carried).unwrap_or(0);
        let attached = Attached {
            instance,
            client,
            has_missed: numbered.dropped.max(dropped) > known,
        };
        self.reply(caller, true, encode(&[attached.value()]));
        for message in self.kept.after(known) {
            if let Message::Call { to, method, args } = message
                && to.is_none_or(|to| to == client)
            {
                self.outputs.push_back(Output::Call {
                    to: vec![caller.0],
                    request: 0,
                    method: method.clone(),
                    args: args.clone(),
                });
            }
        }
    }

    /// Before the actions of each event of the script: the number of its last write to a shared object, and of the last one that
    /// the Raft log has answered.
    pub fn handle_writes(&mut self, last: u64, answered: u64, now: Instant) {
        self.writes = (last, answered);
        self.release(now);
    }

    /// The script answers a call. `write` is the number of its last write to a shared object.
    ///
    /// The response to a numbered call waits for the writes of the current event. Otherwise the loss of this origin could undo
    /// a call that has succeeded.
    pub fn respond(
        &mut self,
        (client, call): (u64, u64),
        (is_result, value): (bool, Bytes),
        write: u64,
        now: Instant,
    ) {
        let has_written = write > self.writes.0;
        let held = Held {
            until: now + HOLD_MAX,
            write: if has_written { write } else { 0 },
            client,
            call,
            is_result,
            value,
        };
        match self.numbered(client) {
            Some(numbered) if has_written || numbered.held > 0 => {
                numbered.held += 1;
                self.held.push_back(held);
            }
            Some(_) | None => self.finish(held, now),
        }
    }

    pub(super) fn release(&mut self, now: Instant) {
        let answered = self.writes.1;
        while let Some(mut held) = self
            .held
            .pop_front_if(|it| it.write <= answered || it.until <= now)
        {
            if held.write > answered {
                (held.is_result, held.value) = (false, Cause::Undecided.failure());
            }
            if let Some(numbered) = self.numbered(held.client) {
                numbered.held -= 1;
            }
            self.finish(held, now);
        }
    }

    fn finish(&mut self, response: Held, now: Instant) {
        let Held {
            call,
            is_result,
            value,
            ..
        } = response;
        let Some(client) = self.clients.get_mut(&response.client) else {
            return;
        };
        let open = match call > FIRST_CALL {
            true => client.open.remove(&call),
            false => client.connections.first().map(|it| Open {
                caller: (*it, call),
                number: 0,
            }),
        };
        let Some(open) = open else { return };
        if let Some(numbered) = client.numbered.as_mut().filter(|_| open.number > 0) {
            numbered.note(open.number, Outcome::Done(self.kept.last() + 1));
            let value = value.clone();
            self.keep(Message::Response { is_result, value }, now);
        }
        self.reply(open.caller, is_result, value);
    }

    /// Returns the arguments with their tag.
    fn keep_call(
        &mut self,
        to: Option<u64>,
        call: u32,
        method: &str,
        args: &[u8],
        now: Instant,
    ) -> Bytes {
        let tag = Tag {
            number: self.kept.last() + 1,
            instance: self.instance,
            request: call.into(),
            ..Tag::default()
        };
        let tagged = Bytes::from([args, &encode(&[tag.value()])].concat());
        let (method, args) = (method.to_owned(), tagged.clone());
        self.keep(Message::Call { to, method, args }, now);
        tagged
    }

    fn keep(&mut self, message: Message, now: Instant) {
        self.kept.push(message, now, |client, number| {
            let client = self.clients.get_mut(&client);
            if let Some(numbered) = client.and_then(|it| it.numbered.as_mut()) {
                numbered.dropped = number;
            }
        });
    }

    fn numbered(&mut self, client: u64) -> Option<&mut Numbered> {
        self.clients.get_mut(&client)?.numbered.as_deref_mut()
    }

    fn emit(&mut self, to: Vec<ConnectionId>, request: u32, method: &str, args: Bytes) {
        if !to.is_empty() {
            self.outputs.push_back(Output::Call {
                to,
                request,
                method: method.to_owned(),
                args,
            });
        }
    }

    fn fail(&mut self, caller: (ConnectionId, u64), cause: Cause) {
        self.reply(caller, false, cause.failure());
    }

    fn reply(&mut self, (to, request): (ConnectionId, u64), is_result: bool, value: Bytes) {
        if request > 0 {
            self.outputs.push_back(Output::Response {
                to,
                request,
                is_result,
                value,
            });
        }
    }
}
