//! The calls of a `MultiConnection`: the client's end of [numbered calls](crate::numbered).
//!
//! One connection, the carrier, takes the calls in both directions. When it is lost, the next one is attached, and calls without
//! a response are repeated under their numbers. While no server offers numbered calls, they go to the primary, and are never
//! repeated. `client/web/src/calls.js` is the same machine in JavaScript.
//!
//! After every mutation, drain [`Calls::poll_output`]. Call [`Calls::handle_timeout`] at [`Calls::deadline`].

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use amf::Value;

use super::{Error, Status};
use crate::limits::{ASKED_MAX, OPEN_CALLS_MAX};
use crate::numbered::{ANSWER, ATTACH, Attached, Cause, OFFER, Tag, number};

/// The code of a call that may or may not have been carried out.
pub const UNDECIDED: &str = "NetConnection.Call.Undecided";

/// The code of the status that some calls of the script did not arrive.
pub const MISSED: &str = "NetConnection.Call.Missed";

/// The code of the status that the script has a new `Client` for this client, as after a takeover.
pub const RESTARTED: &str = "NetConnection.Connect.Restarted";

/// Calls that are under way. Two attempts of all fit into the open calls of a connection.
const WINDOW: usize = OPEN_CALLS_MAX / 2 - 2;

/// Calls without a response, including those that wait.
const CALLS_MAX: usize = 1024;

/// How long a call waits for a connection that reaches the script. A takeover needs some seconds.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The pause before a connection that did not reach the script is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Incarnations of the instance whose calls are told apart: those of an earlier one may still be under way.
const INSTANCES_MAX: usize = 4;

/// Identifies what was sent, for [`Calls::handle_response`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    way: Way,
    /// The call; 0 for [`ATTACH`].
    number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// Through the carrier, in this attempt.
    Numbered(u64),
    /// Without a number, to this server.
    Plain(usize),
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Call a method of a server, in the order of these outputs.
    Send {
        /// The server.
        server: usize,
        /// For the response.
        request: Request,
        /// The method.
        method: String,
        /// Its arguments.
        args: Vec<Value>,
    },
    /// The call with this number has ended.
    Settle(u64, Result<Value, Box<Status>>),
    /// Tell the program a status of this server.
    Status(usize, Box<Status>),
}

/// A call of a server that is to be carried out.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivered {
    /// The arguments.
    pub args: Vec<Value>,
    /// For [`Calls::answer`], if it is a numbered call that expects a response.
    pub ask: Option<u64>,
}

/// Whether a connection reaches the script, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    /// It has failed to, and is tried again then.
    Away(Instant),
    Doubtful,
    Offered,
}

#[derive(Debug)]
struct Call {
    method: String,
    args: Vec<Value>,
    /// `None` while it waits.
    way: Option<Way>,
    /// Since when it waits.
    since: Instant,
    /// How often it was sent.
    attempts: u32,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Calls {
    servers: BTreeMap<usize, Reach>,
    primary: Option<usize>,
    carrier: Option<usize>,
    is_attached: bool,
    attempt: u64,
    /// The instance, and the script's number of this client.
    identity: Option<(u64, u64)>,
    calls: BTreeMap<u64, Call>,
    last: u64,
    /// The last call that each instance has delivered, the newest instance last.
    received: VecDeque<(u64, u64)>,
    /// Calls of the script that the program has not answered.
    asks: BTreeMap<u64, Tag>,
    last_ask: u64,
    outputs: VecDeque<Output>,
}

impl Calls {
    /// The next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Calls a method of the application. Returns the number of the call.
    ///
    /// # Errors
    /// Too many calls have no response.
    pub fn call(&mut self, method: &str, args: Vec<Value>, now: Instant) -> Result<u64, Error> {
        if self.calls.len() >= CALLS_MAX {
            return Err(Error::LimitExceeded("calls"));
        }
        self.last += 1;
        let call = Call {
            method: method.to_owned(),
            args,
            way: None,
            since: now,
            attempts: 0,
        };
        self.calls.insert(self.last, call);
        self.flush();
        Ok(self.last)
    }

    /// Answers a call of the script.
    ///
    /// # Errors
    /// Too many calls have no response.
    pub fn answer(
        &mut self,
        ask: u64,
        answer: Result<Value, String>,
        now: Instant,
    ) -> Result<(), Error> {
        let Some(tag) = self.asks.remove(&ask) else {
            return Ok(());
        };
        let is_result = answer.is_ok().into();
        let value = answer.unwrap_or_else(|why| failed(&why).info);
        let args = vec![number(tag.instance), number(tag.request), is_result, value];
        self.call(ANSWER, args, now).map(drop)
    }

    /// The server that takes the writes and the publish. Calls prefer it, so that they keep their order with those.
    pub fn set_primary(&mut self, primary: Option<usize>, now: Instant) {
        if std::mem::replace(&mut self.primary, primary) == primary {
            return;
        }
        if let Some(primary) = primary.filter(|_| self.identity.is_some()) {
            // Its offer is under way, or its origin is of a release without numbered calls.
            self.servers.entry(primary).or_insert(Reach::Doubtful);
        }
        self.choose(None, now);
    }

    /// The connection to a server has ended.
    pub fn handle_down(&mut self, server: usize, now: Instant) {
        self.servers.remove(&server);
        self.primary.take_if(|it| *it == server);
        self.give_up(|call| call.way == Some(Way::Plain(server)));
        self.choose(None, now);
    }

    /// A server calls a method. Returns `None` for a repetition, and for calls that belong to this protocol.
    pub fn handle_call(
        &mut self,
        server: usize,
        method: &str,
        mut args: Vec<Value>,
        now: Instant,
    ) -> Option<Delivered> {
        let Some(tag) = Tag::take(&mut args) else {
            if method != OFFER {
                return Some(Delivered { args, ask: None });
            }
            if args.first().and_then(Value::as_bool) == Some(true) {
                for reach in self.servers.values_mut() {
                    *reach = Reach::Doubtful.min(*reach);
                }
            }
            self.servers.insert(server, Reach::Offered);
            self.choose(Some(server), now);
            return None;
        };
        let mut known = self.received.iter_mut();
        match known.find(|(instance, _)| *instance == tag.instance) {
            Some((_, last)) if *last >= tag.number => return None,
            Some((_, last)) => *last = tag.number,
            None => self.received.push_back((tag.instance, tag.number)),
        }
        if self.received.len() > INSTANCES_MAX {
            self.received.pop_front();
        }
        let ask = (tag.request > 0).then(|| {
            self.last_ask += 1;
            self.asks.insert(self.last_ask, tag);
            if self.asks.len() > ASKED_MAX {
                // One instance has no more open, so this one is of an earlier instance.
                self.asks.pop_first();
            }
            self.last_ask
        });
        Some(Delivered { args, ask })
    }

    /// A server has answered.
    pub fn handle_response(
        &mut self,
        request: Request,
        response: Result<Value, Box<Status>>,
        now: Instant,
    ) {
        let carrier = self
            .carrier
            .filter(|_| request.way == Way::Numbered(self.attempt));
        if request.number == 0 {
            // Also if a later attempt is under way: the origin does not report the same gap again.
            let attached = response.as_ref().ok().and_then(Attached::of);
            if attached.is_some_and(|it| it.has_missed) {
                let server = self.carrier.or(self.primary).unwrap_or_default();
                let why = "Some calls of the application did not arrive.";
                self.tell(server, status(MISSED, "warning", why));
            }
            if let Some(carrier) = carrier {
                self.attached(carrier, response, now);
            }
            return;
        }
        let call = self.calls.get(&request.number);
        let Some(call) = call.filter(|it| it.way == Some(request.way)) else {
            return;
        };
        let cause = response.as_ref().err().and_then(|it| Cause::of(&it.info));
        let response = match (cause, carrier) {
            (Some(Cause::Unreachable | Cause::Lost | Cause::UnknownClient), Some(carrier)) => {
                return self.set_aside(carrier, now);
            }
            (Some(Cause::Lost | Cause::Undecided), _) => Err(undecided()),
            // This says nothing about the earlier attempts.
            (Some(Cause::Overloaded), _) if call.attempts > 1 => Err(undecided()),
            _ => response,
        };
        self.calls.remove(&request.number);
        self.outputs
            .push_back(Output::Settle(request.number, response));
        self.flush();
    }

    /// Ends all calls. Their numbers are not used again.
    pub fn close(&mut self) {
        (self.identity, self.carrier, self.is_attached) = (None, None, false);
        self.servers.clear();
        self.give_up(|_| true);
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let waiting = self.calls.values().filter(|it| it.way.is_none());
        let waiting = waiting.filter(|_| !self.is_attached);
        let retries = self.servers.values().filter_map(|reach| match reach {
            Reach::Away(until) => Some(*until),
            Reach::Doubtful | Reach::Offered => None,
        });
        waiting.map(|it| it.since + WAIT_MAX).chain(retries).min()
    }

    /// Handles everything that is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        if !self.is_attached {
            self.give_up(|call| call.way.is_none() && call.since + WAIT_MAX <= now);
        }
        for reach in self.servers.values_mut() {
            if *reach <= Reach::Away(now) {
                *reach = Reach::Doubtful;
            }
        }
        self.choose(None, now);
    }

    fn attached(&mut self, carrier: usize, response: Result<Value, Box<Status>>, now: Instant) {
        let attached = match response {
            Ok(value) => Attached::of(&value),
            Err(status) if Cause::of(&status.info) == Some(Cause::Application) => None,
            Err(_) => return self.set_aside(carrier, now),
        };
        let identity = attached.map(|it| (it.instance, it.client));
        let before = std::mem::replace(&mut self.identity, identity);
        if before.is_some() && before != identity {
            let why = "The application has a new Client for this connection.";
            self.tell(carrier, status(RESTARTED, "status", why));
            self.give_up(|call| call.attempts > 0);
        }
        if attached.is_none() {
            // The instance has moved to an origin without numbered calls.
            self.servers.remove(&carrier);
            return self.choose(None, now);
        }
        self.is_attached = true;
        self.flush();
    }

    fn set_aside(&mut self, server: usize, now: Instant) {
        self.servers.insert(server, Reach::Away(now + RETRY_PAUSE));
        self.choose(None, now);
    }

    /// Attaches the best connection, unless it is the carrier already and has not just been `offered`.
    fn choose(&mut self, offered: Option<usize>, now: Instant) {
        let usable = self
            .servers
            .iter()
            .filter(|(_, it)| **it >= Reach::Doubtful);
        let best = usable.max_by_key(|&(&server, reach)| {
            (
                *reach,
                Some(server) == self.primary,
                Some(server) == self.carrier,
            )
        });
        let best = best.map(|(server, _)| *server);
        if best != self.carrier || (best.is_some() && best == offered) {
            (self.carrier, self.is_attached) = (best, false);
            self.attempt += 1;
            for call in self.calls.values_mut() {
                if !matches!(call.way, Some(Way::Plain(_)) | None) {
                    (call.way, call.since) = (None, now);
                }
            }
            let (instance, received) = self.received.back().copied().unwrap_or_default();
            self.outputs.extend(best.map(|server| Output::Send {
                server,
                request: Request {
                    way: Way::Numbered(self.attempt),
                    number: 0,
                },
                method: ATTACH.to_owned(),
                args: vec![number(instance), number(received)],
            }));
        }
        self.flush();
    }

    /// Sends waiting calls, if there is a way.
    fn flush(&mut self) {
        let (server, way, mut room) = match (self.carrier, self.primary) {
            (Some(carrier), _) if self.is_attached => {
                let sent = self.calls.values().filter(|it| it.way.is_some()).count();
                (
                    carrier,
                    Way::Numbered(self.attempt),
                    WINDOW.saturating_sub(sent),
                )
            }
            (None, Some(primary)) if self.servers.is_empty() && self.identity.is_none() => {
                (primary, Way::Plain(primary), usize::MAX)
            }
            _ => return,
        };
        let first = self.calls.keys().next().copied().unwrap_or_default();
        for (&number, call) in self.calls.iter_mut().filter(|(_, it)| it.way.is_none()) {
            let Some(left) = room.checked_sub(1) else {
                return;
            };
            (room, call.way, call.attempts) = (left, Some(way), call.attempts + 1);
            let tag = self.identity.map(|(instance, client)| Tag {
                number,
                instance,
                client,
                first,
                request: 0,
            });
            let args = call.args.iter().cloned().chain(tag.map(Tag::value));
            self.outputs.push_back(Output::Send {
                server,
                request: Request { way, number },
                method: call.method.clone(),
                args: args.collect(),
            });
        }
    }

    fn give_up(&mut self, is_meant: impl Fn(&Call) -> bool) {
        for (number, call) in self.calls.extract_if(.., |_, call| is_meant(call)) {
            let status = match call.attempts {
                0 => failed("The call was not sent: no server has reached the application."),
                _ => undecided(),
            };
            self.outputs.push_back(Output::Settle(number, Err(status)));
        }
    }

    fn tell(&mut self, server: usize, status: Box<Status>) {
        self.outputs.push_back(Output::Status(server, status));
    }
}

fn status(code: &str, level: &str, description: &str) -> Box<Status> {
    let fields = [
        ("code", code),
        ("level", level),
        ("description", description),
    ];
    let info = Value::object(fields.map(|(key, text)| (key, Value::from(text))));
    Box::new(Status::of(info))
}

fn failed(why: &str) -> Box<Status> {
    status("NetConnection.Call.Failed", "error", why)
}

fn undecided() -> Box<Status> {
    status(UNDECIDED, "error", Cause::Undecided.description())
}
