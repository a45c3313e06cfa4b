//! What a script does outside of its instance: streams, connections to other servers, requests over HTTP.
//!
//! Each of them is a task, which reports to the script by events and ends with the instance.

mod address;
mod calls;
mod ends;
mod groups;
mod objects;
mod relay;
mod socket;
mod web;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use amf::Value;
use model::AppInstance;
use script::{Action, Event};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

pub(super) use self::address::is_allowed;
use self::calls::Order;
use self::ends::End;
pub(super) use self::groups::Members;
use self::relay::{Piece, Place};
use self::web::{Gateway, Web};
use super::pipes::Pipes;
use super::{Inbox, ToInstance};
use crate::limits::APPS_MESSAGE;

/// What a script does outside.
pub(super) struct Outside {
    runtime: Handle,
    at: AppInstance,
    inbox: Inbox,
    pipes: Pipes,
    web: Web,
    allowed: Vec<String>,
    connections: HashMap<u32, Connection>,
    streams: HashMap<u32, Running<relay::Order>>,
    sockets: HashMap<u32, Running<String>>,
    groups: HashMap<u32, Running<()>>,
    members: Members,
    times: Times,
}

/// `XMLSocket`s of an instance. Further ones do not open.
const SOCKETS_MAX: usize = 64;

/// How far streams have got, in milliseconds. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Times(Arc<Mutex<HashMap<u32, Arc<AtomicU32>>>>);

impl Times {
    fn begin(&self, stream: u32) -> Arc<AtomicU32> {
        let time = Arc::<AtomicU32>::default();
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.insert(stream, time.clone());
        time
    }

    /// Seconds.
    pub(super) fn of(&self, stream: u32) -> f64 {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let time = all.get(&stream).map(|time| time.load(Ordering::Relaxed));
        f64::from(time.unwrap_or_default()) / 1000.0
    }
}

/// A connection to a server.
enum Connection {
    Rtmp {
        place: Place,
        running: Running<Order>,
    },
    /// Flash Remoting.
    Http(Gateway),
}

/// A task that takes orders. It ends with this.
struct Running<T> {
    orders: mpsc::UnboundedSender<T>,
    /// None if it ends by itself.
    task: Option<AbortHandle>,
}

impl<T> Drop for Running<T> {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// Tells the script what happens.
#[derive(Clone)]
struct Reporter(Inbox);

impl Reporter {
    fn say(&self, event: Event) {
        let _ = self.0.send(ToInstance::Event(event, None));
    }

    /// Leaves an event of this length out if the script does not keep up.
    fn say_or_drop(&self, bytes: usize, event: Event) {
        let size = u32::try_from(APPS_MESSAGE + bytes).unwrap_or(u32::MAX);
        if let Ok(room) = self.0.room.clone().try_acquire_many_owned(size) {
            let _ = self.0.send(ToInstance::Event(event, Some(room)));
        }
    }

    /// Waits until the script has room for an event of this length.
    async fn say_in_turn(&self, bytes: usize, event: Event) {
        let size = u32::try_from(APPS_MESSAGE + bytes).unwrap_or(u32::MAX);
        let room = self.0.room.clone().acquire_many_owned(size).await.ok();
        let _ = self.0.send(ToInstance::Event(event, room));
    }
}

/// A status for `onStatus`.
fn status(code: &str, level: &str, description: &str) -> Value {
    Value::object([
        ("code", Value::from(code)),
        ("level", level.into()),
        ("description", description.into()),
    ])
}

impl Outside {
    pub(super) fn new(
        runtime: Handle,
        at: AppInstance,
        inbox: Inbox,
        pipes: Pipes,
        allowed: &[String],
    ) -> Self {
        Self {
            runtime,
            at,
            inbox,
            pipes,
            web: Web::new(allowed.to_vec()),
            allowed: allowed.to_vec(),
            connections: HashMap::new(),
            streams: HashMap::new(),
            sockets: HashMap::new(),
            groups: HashMap::new(),
            members: Members::default(),
            times: Times::default(),
        }
    }

    pub(super) fn times(&self) -> Times {
        self.times.clone()
    }

    pub(super) fn members(&self) -> Members {
        self.members.clone()
    }

    pub(super) fn runtime(&self) -> Handle {
        self.runtime.clone()
    }

    fn reporter(&self) -> Reporter {
        Reporter(self.inbox.clone())
    }

    fn run<T, F>(&self, task: impl FnOnce(mpsc::UnboundedReceiver<T>) -> F) -> Running<T>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (orders, receiver) = mpsc::unbounded_channel();
        let task = self
            .runtime
            .spawn(node::task::boxed(task(receiver)))
            .abort_handle();
        Running {
            orders,
            task: Some(task),
        }
    }

    /// Carries out what concerns others. Actions for clients and objects come back.
    pub(super) fn act(&mut self, action: Action) -> Option<Action> {
        match action {
            Action::Connect {
                connection,
                address,
                args,
            } => self.connect(connection, address, args),
            Action::CallServer {
                connection,
                call,
                method,
                args,
            } => match self.connections.get(&connection) {
                Some(Connection::Rtmp { running, .. }) => {
                    let _ = running.orders.send(Order::Call { call, method, args });
                }
                Some(Connection::Http(gateway)) => {
                    let call = gateway.call(self.web.clone(), self.reporter(), call, method, args);
                    self.runtime.spawn(node::task::boxed(call));
                }
                None => {}
            },
            Action::AnswerServer {
                connection,
                request,
                is_result,
                value,
            } => {
                if let Some(Connection::Rtmp { running, .. }) = self.connections.get(&connection) {
                    let answer = match is_result {
                        true => Ok(value),
                        false => Err(value.as_str().unwrap_or_default().to_owned()),
                    };
                    let _ = running.orders.send(Order::Answer { request, answer });
                }
            }
            Action::Header {
                connection,
                name,
                is_required,
                value,
            } => {
                if let Some(Connection::Http(gateway)) = self.connections.get_mut(&connection) {
                    gateway.set_header(name, is_required, value);
                }
            }
            Action::CloseConnection { connection } => {
                self.connections.remove(&connection);
            }
            Action::Http {
                request,
                method,
                address,
                headers,
                body,
            } => {
                let reporter = self.reporter();
                let sent = self.web.clone().send(method, address, headers, body);
                self.runtime.spawn(node::task::boxed(async move {
                    let (status, body) = sent.await;
                    reporter.say(Event::Http {
                        request,
                        status,
                        body,
                    });
                }));
            }
            Action::OpenSocket {
                socket,
                host,
                port,
                is_stream,
            } => {
                self.sockets.retain(|_, open| !open.orders.is_closed());
                let reporter = self.reporter();
                if self.sockets.len() >= SOCKETS_MAX {
                    let is_open = false;
                    reporter.say(Event::SocketOpened { socket, is_open });
                    return None;
                }
                let place = (host, port, is_stream);
                let running = self.run(|texts| socket::run(socket, place, texts, reporter));
                self.sockets.insert(socket, running);
            }
            Action::SendSocket { socket, text } => {
                if let Some(running) = self.sockets.get(&socket) {
                    let _ = running.orders.send(text);
                }
            }
            Action::CloseSocket { socket } => {
                if let Some(mut running) = self.sockets.remove(&socket) {
                    // It sends what is queued, and then ends.
                    running.task = None;
                }
            }
            Action::Play {
                stream,
                name,
                source,
                start,
                length,
                reset,
                from,
                to,
                mode,
            } => {
                let piece = Piece {
                    from: self.end(from),
                    name: source,
                    start,
                    length,
                    is_first: reset,
                };
                self.order(stream, &name, to, &mode, relay::Order::Play(piece));
            }
            Action::Stop { stream } => {
                if let Some(mut running) = self.streams.remove(&stream) {
                    // It unpublishes in order, and then ends.
                    let _ = running.orders.send(relay::Order::Stop);
                    running.task = None;
                }
            }
            Action::SendData {
                stream,
                name,
                method,
                args,
                to,
            } => {
                let order = relay::Order::Data { method, args };
                self.order(stream, &name, to, "live", order);
            }
            Action::Join {
                group,
                through,
                spec,
            } => self.join(group, through, &spec),
            Action::Leave { group } => {
                self.groups.remove(&group);
                self.members.remove(group);
            }
            action @ (Action::Trace(_)
            | Action::Warn(_)
            | Action::Failed(_)
            | Action::Accept { .. }
            | Action::Reject { .. }
            | Action::Redirect { .. }
            | Action::Access { .. }
            | Action::Limit { .. }
            | Action::Disconnect { .. }
            | Action::Call { .. }
            | Action::Broadcast { .. }
            | Action::Result { .. }
            | Action::Fail { .. }
            | Action::Write { .. }
            | Action::Send { .. }
            | Action::Unlock { .. }
            | Action::CloseObject { .. }
            | Action::Record { .. }
            | Action::Shutdown) => return Some(action),
        }
        None
    }

    fn connect(&mut self, connection: u32, address: String, args: Vec<Value>) {
        if address::is_web(&address) {
            let gateway = Gateway::new(address);
            self.connections
                .insert(connection, Connection::Http(gateway));
            return;
        }
        let reporter = self.reporter();
        let place = match Place::parse(&address, args) {
            Ok(place) => place,
            Err(why) => {
                let info = status("NetConnection.Connect.Failed", "error", &why);
                return reporter.say(Event::Connection { connection, info });
            }
        };
        let (to, pipes) = (place.clone(), self.pipes.clone());
        let running = self.run(|orders| calls::run(connection, to, pipes, orders, reporter));
        let opened = Connection::Rtmp { place, running };
        self.connections.insert(connection, opened);
    }

    /// Where a connection leads; this instance without one.
    fn place(&self, connection: u32) -> Place {
        match self.connections.get(&connection) {
            Some(Connection::Rtmp { place, .. }) => place.clone(),
            Some(Connection::Http(_)) | None => Place::own(&self.at),
        }
    }

    /// A server, or a group.
    fn end(&self, number: u32) -> End {
        match self.members.find(number) {
            Some(member) => End::Group(member),
            None => End::Server(self.place(number)),
        }
    }

    /// Scripts leave groups that they could not join, too.
    fn join(&mut self, group: u32, through: u32, spec: &str) {
        let spec = match groups::check(spec, &self.allowed, self.groups.len()) {
            Ok(spec) => spec,
            Err(why) => {
                let info = status("NetGroup.Connect.Failed", "error", &why);
                return self.reporter().say(Event::Group { group, info });
            }
        };
        let (place, pipes, reporter) = (self.place(through), self.pipes.clone(), self.reporter());
        let joined = self.members.add(group);
        let member = (group, place, spec);
        let running = self.run(|_| groups::run(member, pipes, joined, reporter));
        self.groups.insert(group, running);
    }

    /// Gives an order to the task that publishes a stream.
    fn order(&mut self, stream: u32, name: &str, to: u32, mode: &str, order: relay::Order) {
        let is_running = |running: &Running<relay::Order>| !running.orders.is_closed();
        if !self.streams.get(&stream).is_some_and(is_running) {
            let target = relay::Target {
                to: self.end(to),
                name: name.to_owned(),
                mode: mode.to_owned(),
            };
            let (pipes, reporter) = (self.pipes.clone(), self.reporter());
            let played = (stream, self.times.begin(stream));
            let running = self.run(|orders| relay::run(played, target, pipes, orders, reporter));
            self.streams.insert(stream, running);
        }
        if let Some(running) = self.streams.get(&stream) {
            let _ = running.orders.send(order);
        }
    }
}
