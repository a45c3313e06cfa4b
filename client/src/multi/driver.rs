//! The task of a facade: it connects the machine to its servers and the clock.

mod calls;
mod operations;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::timer::sleep_until;
use amf::Value;
use model::{ObjectName, SessionId, SlotName, SlotValue, Version};
use session::client::calls::Calls;
use session::client::operations::Outcome;
use session::numbered::{CLUSTER, SESSION_LOST};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use super::history::{Dirty, Expected};
use super::machine::{
    Greeting, Machine, Notice, Output, ServerState, Settled, Step, StepCode, Ticket,
};
use super::server::{self, Caller, Reporter, ServerCommand, ServerEvent, ServerReport};
use super::token::TokenSource;
use super::{MultiEvent, MultiOptions, SetupStatus, SoOutcome};
use crate::handover;
use crate::limits::EVENTS_MAX;
use crate::net::NetConnection;
use crate::outlet::Outlet;
use crate::room::{self, Members};
use crate::sync::{self, Change, Data, SyncCode, SyncEvent};
use crate::{Error, Target};

/// The code of the warning that a server may belong to another cluster than the others.
const UNVERIFIED: &str = "NetConnection.Setup.Unverified";

/// A job that a handle gives to the task.
pub(super) type Job = Box<dyn FnOnce(&mut Driver) + Send>;

/// The primary's index and connection, for streams.
pub(super) type Primary = Option<(usize, NetConnection)>;

/// The task's state.
pub(super) struct Driver {
    options: Arc<MultiOptions>,
    session: watch::Sender<SessionId>,
    token: Option<TokenSource>,
    /// Counts the connections of all setups, so that a late report of an earlier setup is recognised.
    attempts: u64,
    machine: Option<Machine>,
    servers: Vec<Server>,
    reporter: mpsc::Sender<ServerReport>,
    reports: mpsc::Receiver<ServerReport>,
    events: Outlet<MultiEvent>,
    /// Events for which the program has no room yet.
    undelivered: VecDeque<MultiEvent>,
    tickets: BTreeMap<Ticket, oneshot::Sender<SoOutcome>>,
    operations: BTreeMap<Ticket, oneshot::Sender<Outcome>>,
    members: BTreeMap<ObjectName, Members>,
    next_ticket: Ticket,
    calls: Calls,
    responders: BTreeMap<u64, calls::Responder>,
    primary: watch::Sender<Primary>,
    /// How long requests wait for their outcome.
    outcome_wait: Option<Duration>,
}

struct Server {
    target: Target,
    attempt: u64,
    task: Option<JoinHandle<()>>,
    inbox: Option<mpsc::UnboundedSender<ServerCommand>>,
    nc: Option<NetConnection>,
    /// For the report of the setup.
    state: ServerState,
}

impl Driver {
    pub(super) fn new(
        options: Arc<MultiOptions>,
        session: watch::Sender<SessionId>,
        events: Outlet<MultiEvent>,
        primary: watch::Sender<Primary>,
    ) -> Self {
        let (reporter, reports) = mpsc::channel(EVENTS_MAX);
        Self {
            options,
            session,
            token: None,
            attempts: 0,
            machine: None,
            servers: Vec::new(),
            reporter,
            reports,
            events,
            undelivered: VecDeque::new(),
            tickets: BTreeMap::new(),
            operations: BTreeMap::new(),
            members: BTreeMap::new(),
            next_ticket: 1,
            calls: Calls::default(),
            responders: BTreeMap::new(),
            primary,
            outcome_wait: None,
        }
    }

    pub(super) async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        let events = self.events.clone();
        loop {
            self.act();
            // A failed setup has closed everything. Later requests get an error.
            if self.machine.as_ref().is_some_and(Machine::is_over) {
                self.close();
            }
            let deadline = self.machine.as_ref().and_then(Machine::deadline);
            let deadline = deadline.into_iter().chain(self.calls.deadline()).min();
            // While the program does not read its events, the servers are not read either, so their
            // silence means nothing.
            let readable = self.undelivered.is_empty();
            tokio::select! {
                biased;
                () = events.room(), if !readable => {
                    if let Some(event) = self.undelivered.pop_front()
                        && let Some(event) = events.try_send(event)
                    {
                        self.undelivered.push_front(event);
                    }
                }
                Some(report) = self.reports.recv(), if readable => self.handle_report(report),
                job = jobs.recv() => match job {
                    Some(job) => job(&mut self),
                    None => return drop(self.close()),
                },
                () = sleep_until(deadline), if readable => {
                    if let Some(machine) = &mut self.machine {
                        machine.handle_timeout(Instant::now());
                    }
                    self.calls.handle_timeout(Instant::now());
                }
            }
        }
    }

    /// Begins a new setup, after closing earlier connections.
    pub(super) fn connect(&mut self, targets: Vec<Target>) {
        self.close();
        if !self.servers.is_empty() {
            // Request numbers start over. In the old session the Raft log would take them for repetitions.
            self.session.send_replace(super::identity());
        }
        self.servers = targets
            .into_iter()
            .map(|target| Server {
                target,
                attempt: 0,
                task: None,
                inbox: None,
                nc: None,
                state: ServerState::Dialling,
            })
            .collect();
        let now = Instant::now();
        let mut machine = Machine::new(self.servers.len(), self.options.need, now);
        machine.await_outcomes(self.outcome_wait);
        if self.token.is_some() {
            machine.use_tokens();
        }
        self.machine = Some(machine);
    }

    pub(super) fn use_tokens(&mut self, source: TokenSource) {
        self.token = Some(source);
        if let Some(machine) = &mut self.machine {
            machine.use_tokens();
        }
    }

    /// Fails a setup that is under way, so that a program which waits for its result gets one.
    pub(super) fn abort_setup(&mut self) {
        if let Some(machine) = &mut self.machine {
            machine.abort_setup();
        }
    }

    /// Returns the task that ends the client's presence, if it has one.
    pub(super) fn close(&mut self) -> Option<JoinHandle<()>> {
        let leaving = self.leave_rooms();
        if let Some(machine) = &mut self.machine {
            machine.close();
            self.act();
        }
        self.machine = None;
        self.members.clear();
        leaving
    }

    pub(super) fn await_outcomes(&mut self, limit: Duration) {
        self.outcome_wait = Some(limit);
        if let Some(machine) = &mut self.machine {
            machine.await_outcomes(self.outcome_wait);
        }
    }

    pub(super) fn object(
        &mut self,
        name: &ObjectName,
        kind: model::ObjectKind,
    ) -> Result<(), Error> {
        let machine = self.machine.as_mut().ok_or(Error::Disconnected)?;
        if machine.objects() >= super::limits::OBJECTS_MAX && !machine.has_object(name) {
            return Err(Error::Overloaded("shared objects"));
        }
        if machine.kind(name).is_some_and(|it| it != kind) {
            return Err(Error::InUse(name.as_str().to_owned()));
        }
        machine.object(name, kind, Instant::now());
        Ok(())
    }

    pub(super) fn close_object(&mut self, name: &ObjectName) -> Result<(), Error> {
        let machine = self.machine(name)?;
        machine.close_object(name, Instant::now());
        if !machine.has_object(name) {
            self.members.remove(name);
        }
        Ok(())
    }

    pub(super) fn set(
        &mut self,
        object: &ObjectName,
        slot: SlotName,
        (value, expected): (Option<SlotValue>, Expected),
        answer: oneshot::Sender<SoOutcome>,
    ) -> Result<(), Error> {
        let ticket = self.next_ticket;
        let machine = self.machine(object)?;
        let change = Dirty {
            slot,
            value,
            expected,
            ticket,
            since: Instant::now(),
        };
        machine
            .set(object, change)
            .map_err(|_| Error::Overloaded("writes that wait"))?;
        self.tickets.insert(ticket, answer);
        self.next_ticket += 1;
        Ok(())
    }

    pub(super) fn send(
        &mut self,
        object: &ObjectName,
        payload: bytes::Bytes,
        answer: oneshot::Sender<SoOutcome>,
    ) -> Result<(), Error> {
        let ticket = self.next_ticket;
        let machine = self.machine(object)?;
        machine
            .send(object, payload, ticket, Instant::now())
            .map_err(|_| Error::Overloaded("messages that wait"))?;
        self.tickets.insert(ticket, answer);
        self.next_ticket += 1;
        Ok(())
    }

    pub(super) fn value(
        &mut self,
        object: &ObjectName,
        slot: &SlotName,
    ) -> Result<Option<SlotValue>, Error> {
        let machine = self.machine(object)?;
        Ok(machine.value(object, slot))
    }

    pub(super) fn data(&mut self, object: &ObjectName) -> Result<Data, Error> {
        let machine = self.machine(object)?;
        let reported = machine.reported(object);
        Ok(reported.map_or_else(Data::default, |(version, slots)| sync::data(version, slots)))
    }

    pub(super) fn subscribed_since(
        &mut self,
        object: &ObjectName,
    ) -> Result<Option<Instant>, Error> {
        Ok(self.machine(object)?.subscribed_since(object))
    }

    pub(super) fn cluster(&self) -> Option<String> {
        self.machine.as_ref()?.cluster().map(str::to_owned)
    }

    pub(super) fn nc(&self, server: usize) -> Result<NetConnection, Error> {
        let server = self.servers.get(server).ok_or(Error::NoServer(server))?;
        server.nc.clone().ok_or(Error::Disconnected)
    }

    fn machine(&mut self, object: &ObjectName) -> Result<&mut Machine, Error> {
        let machine = self.machine.as_mut().ok_or(Error::Disconnected)?;
        if machine.has_object(object) {
            Ok(machine)
        } else {
            Err(Error::NoObject(object.as_str().to_owned()))
        }
    }

    fn handle_report(&mut self, report: ServerReport) {
        let ServerReport {
            server,
            attempt,
            at,
            event,
        } = report;
        let Some(this) = self
            .servers
            .get_mut(server)
            .filter(|s| s.attempt == attempt)
        else {
            return;
        };
        let Some(machine) = &mut self.machine else {
            return;
        };
        let now = Instant::now();
        match event {
            ServerEvent::Up(nc) => {
                let greeting = Greeting {
                    cluster: nc.welcome().and_then(|it| it.info.get(CLUSTER)?.as_str()),
                    has_rooms: room::has_rooms(nc.welcome()),
                };
                let is_unverified = greeting.cluster.is_none() && !greeting.has_rooms;
                if machine.admits(server, greeting, now) {
                    this.nc = Some(nc);
                    machine.up(server, now);
                }
                if is_unverified && self.servers.len() > 1 {
                    let why = "this server does not name its cluster, as Selvage does from 0.4.0 on; \
                        writes go to one server only, so all must be edges of one cluster";
                    self.notify(MultiEvent::warning(server, UNVERIFIED, why));
                }
            }
            ServerEvent::Down(why) => {
                this.disconnect();
                machine.down(server, &why, now);
                self.calls.handle_down(server, now);
            }
            ServerEvent::Pong => machine.received(server, true, at),
            ServerEvent::Resumed(answer) => {
                machine.received(server, false, at);
                machine.resumed(server, answer, now);
            }
            ServerEvent::Update(update, positions) => {
                machine.received(server, false, at);
                machine.update(server, &update, &positions, now);
            }
            ServerEvent::Status(status) => {
                machine.received(server, false, at);
                if status.is_dismissal() {
                    machine.dismissed(server, &format!("{} {}", status.code, status.description));
                } else if status.code == SESSION_LOST {
                    machine.renew(now);
                } else if self.options.connect.follow && handover::is_request(&status) {
                    machine.asked_to_leave(server, now);
                }
                self.notify(MultiEvent::NetStatus { server, status });
            }
            ServerEvent::Call {
                request,
                name,
                args,
            } => {
                machine.received(server, false, at);
                self.handle_call(server, request, name, args);
            }
            ServerEvent::Progress(object, progress) => {
                machine.received(server, false, at);
                machine.progress(server, &object, progress);
            }
            ServerEvent::Response(caller, response) => {
                machine.received(server, false, at);
                match caller {
                    Caller::Script(request) => self.calls.handle_response(request, response, now),
                    Caller::Operation(number) => machine.operated(server, number, response, now),
                    Caller::Program(responder) => {
                        let _ = responder.send(response.map_err(Error::CallFailed));
                    }
                }
            }
        }
    }

    /// Carries out the machine's outputs.
    fn act(&mut self) {
        while let Some(output) = self.machine.as_mut().and_then(Machine::poll_output) {
            match output {
                Output::Dial(server) => self.dial(server),
                Output::HangUp(server) => {
                    self.calls.handle_down(server, Instant::now());
                    if let Some(server) = self.servers.get_mut(server) {
                        server.attempt = 0;
                        server.disconnect();
                    }
                }
                Output::Renew => {
                    self.session.send_replace(super::identity());
                }
                Output::Ping(server) => self.ask(server, ServerCommand::Ping),
                Output::Resume { server, next } => self.ask(server, ServerCommand::Resume { next }),
                Output::Ask {
                    server,
                    object,
                    kind,
                    version,
                    ask,
                } => {
                    let ask = ServerCommand::Ask {
                        object,
                        kind,
                        version,
                        ask,
                    };
                    self.ask(server, ask);
                }
                Output::Follow {
                    server,
                    object,
                    kind,
                    version,
                    after,
                } => {
                    let follow = ServerCommand::Follow {
                        object,
                        kind,
                        version,
                        after,
                    };
                    self.ask(server, follow);
                }
                Output::Operate { server, call } => {
                    let call = ServerCommand::Call {
                        caller: Caller::Operation(call.number),
                        method: call.method.to_owned(),
                        args: call.args,
                    };
                    self.ask(server, call);
                }
                Output::Operated(ticket, outcome) => {
                    if let Some(answer) = self.operations.remove(&ticket) {
                        let _ = answer.send(outcome);
                    }
                }
                Output::Notify(reported) => self.translate(reported),
                Output::Settle(ticket, settled) => {
                    if let Some(answer) = self.tickets.remove(&ticket) {
                        let _ = answer.send(outcome(settled));
                    }
                }
            }
        }
        self.act_on_calls();
        let primary = self.machine.as_ref().and_then(Machine::primary);
        self.primary.send_if_modified(|known| {
            let now = primary.and_then(|p| Some((p, self.servers.get(p)?.nc.clone()?)));
            let changed = match (&*known, &now) {
                (Some((a, x)), Some((b, y))) => a != b || !x.is_same(y),
                (None, None) => false,
                (Some(_), None) | (None, Some(_)) => true,
            };
            if changed {
                *known = now;
            }
            changed
        });
    }

    fn dial(&mut self, index: usize) {
        let Some(server) = self.servers.get_mut(index) else {
            return;
        };
        self.attempts += 1;
        server.attempt = self.attempts;
        let session = *self.session.borrow();
        let (inbox, orders) = mpsc::unbounded_channel();
        let reporter = Reporter {
            server: index,
            attempt: server.attempt,
            to: self.reporter.clone(),
        };
        let mut options = self.options.connect.clone();
        options
            .setup
            .args
            .insert(0, session::numbered::announcement(session));
        let serve = server::serve(
            server.target.clone(),
            options,
            self.token.clone(),
            session,
            orders,
            reporter,
        );
        server.inbox = Some(inbox);
        server.task = Some(tokio::spawn(serve));
    }

    fn ask(&self, server: usize, ask: ServerCommand) {
        if let Some(inbox) = self.servers.get(server).and_then(|s| s.inbox.as_ref()) {
            // A task that has ended reports it itself.
            let _ = inbox.send(ask);
        }
    }

    fn translate(&mut self, reported: Notice) {
        match reported {
            Notice::Setup { complete } => {
                let servers = self
                    .servers
                    .iter()
                    .map(|s| (s.target.to_string(), s.state.clone()));
                let status = SetupStatus {
                    complete,
                    servers: servers.collect(),
                };
                self.notify(MultiEvent::OnStatus(status));
            }
            Notice::Server { server, state } => {
                if let Some(this) = self.servers.get_mut(server) {
                    this.state = state.clone();
                }
                self.notify(MultiEvent::Server { server, state });
            }
            Notice::Sync {
                object,
                version,
                steps,
            } => {
                let mut event = sync_event(version, steps);
                let name = object.as_str().to_owned();
                let members = self.members.entry(object).or_default();
                let has_rooms = !self.machine.as_ref().is_some_and(Machine::lacks_rooms);
                if members.absorb(&mut event, has_rooms) {
                    self.notify(MultiEvent::Sync { name, event });
                }
            }
            Notice::Missed { object, server } => self.notify(MultiEvent::SoStatus {
                name: object.as_str().to_owned(),
                server,
                code: session::room::MISSED.to_owned(),
            }),
            Notice::Stalled {
                object,
                server,
                is_stalled,
            } => self.notify(MultiEvent::stall(server, &object, is_stalled)),
            Notice::Send { object, payload } => {
                let Ok(values) = amf::amf0::read_all(&payload) else {
                    return;
                };
                let mut values = values.into_iter();
                if let Some(handler) = values.next().as_ref().and_then(Value::as_str) {
                    self.notify(MultiEvent::Message {
                        name: object.as_str().to_owned(),
                        handler: handler.to_owned(),
                        args: values.collect(),
                    });
                }
            }
            Notice::Status {
                object,
                server,
                status,
            } => self.notify(MultiEvent::SoStatus {
                name: object.as_str().to_owned(),
                server,
                code: session::object::status::code(status).to_owned(),
            }),
        }
    }

    pub(super) fn notify(&mut self, event: MultiEvent) {
        let waiting = match self.undelivered.is_empty() {
            true => self.events.try_send(event),
            false => Some(event),
        };
        self.undelivered.extend(waiting);
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        for server in &mut self.servers {
            server.disconnect();
        }
    }
}

impl Server {
    /// Drops the connection, which closes with its last handle.
    fn disconnect(&mut self) {
        self.nc = None;
        self.inbox = None;
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}

fn sync_event(version: Version, steps: Vec<Step>) -> SyncEvent {
    let list = steps.into_iter().map(|step| Change {
        code: match step.code {
            StepCode::Clear => SyncCode::Clear,
            StepCode::Success => SyncCode::Success,
            StepCode::Reject => SyncCode::Reject,
            StepCode::Change => SyncCode::Change,
            StepCode::Delete => SyncCode::Delete,
        },
        name: step
            .slot
            .map_or_else(String::new, |slot| slot.as_str().to_owned()),
        value: step.value.as_ref().map(sync::read),
        old_value: step.old.as_ref().map(sync::read),
    });
    SyncEvent {
        list: list.collect(),
        version: version.0,
    }
}

fn outcome(settled: Settled) -> SoOutcome {
    match settled {
        Settled::Success(version) => SoOutcome::Success { version: version.0 },
        Settled::Reject(now) => SoOutcome::Reject {
            value: now.as_ref().map(sync::read),
        },
        Settled::Refused(status) => SoOutcome::Refused {
            code: session::object::status::code(status).to_owned(),
        },
        Settled::Undecided => SoOutcome::Undecided,
        Settled::Unreachable => SoOutcome::Unreachable,
        Settled::Replaced => SoOutcome::Replaced,
    }
}
