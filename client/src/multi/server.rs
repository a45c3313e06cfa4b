//! The task of one server of a facade, controlled by the machine.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use amf::Value;
use model::SessionId;
use model::object::{ObjectAsk, ObjectUpdate};
use model::{ObjectKind, ObjectName, SlotOp, Version};
use session::RequestId;
use session::client::Status;
use session::client::calls::Request;
use session::object::{ObjectMessage, Position, Progress, WireEvent, from_message};
use session::room;
use tokio::sync::{mpsc, oneshot};

use super::token::TokenSource;
use crate::limits::EVENTS_MAX;
use crate::net::{NetConnection, NetEvent, NetEvents, Response};
use crate::{Blame, Connection, Error, Options, Target};

/// A command for a server's task. The machine limits its requests, and thereby this queue.
#[derive(Debug)]
pub(super) enum ServerCommand {
    Ping,
    Resume {
        next: u64,
    },
    Ask {
        object: ObjectName,
        kind: ObjectKind,
        version: Version,
        ask: ObjectAsk,
    },
    /// Subscribes, with the messages after a position.
    Follow {
        object: ObjectName,
        kind: ObjectKind,
        version: Version,
        after: Option<Position>,
    },
    Call {
        caller: Caller,
        method: String,
        args: Vec<Value>,
    },
}

/// The recipient of a call's response.
#[derive(Debug)]
pub(super) enum Caller {
    /// The machine for calls of the application's script.
    Script(Request),
    /// The operation with this number.
    Operation(u64),
    /// The program itself.
    Program(oneshot::Sender<Result<Value, Error>>),
}

/// A report of a server's task.
#[derive(Debug)]
pub(super) struct ServerReport {
    pub(super) server: usize,
    /// The connection it is about. Reports of earlier connections are ignored.
    pub(super) attempt: u64,
    pub(super) at: Instant,
    pub(super) event: ServerEvent,
}

/// An event of a server.
#[derive(Debug)]
pub(super) enum ServerEvent {
    Up(NetConnection),
    Down(String),
    Pong,
    Resumed(Result<(), String>),
    Update(Box<ObjectUpdate>, Vec<Position>),
    Progress(ObjectName, Progress),
    Status(Box<Status>),
    Response(Caller, Result<Value, Box<Status>>),
    Call {
        request: Option<RequestId>,
        name: String,
        args: Vec<Value>,
    },
}

/// Sends the reports of one server's task.
#[derive(Clone, Debug)]
pub(super) struct Reporter {
    pub(super) server: usize,
    pub(super) attempt: u64,
    pub(super) to: mpsc::Sender<ServerReport>,
}

impl Reporter {
    /// A call without a response is settled by the end of its connection.
    async fn respond(&self, request: Caller, response: Option<Result<Value, Error>>) {
        let response = match response {
            Some(Ok(value)) => Ok(value),
            Some(Err(Error::CallFailed(status))) => Err(status),
            Some(Err(error)) if error.blame() == Blame::Caller => Err(Box::new(Status {
                code: "NetConnection.Call.Failed".to_owned(),
                level: "error".to_owned(),
                description: chain(&error),
                info: Value::Undefined,
            })),
            Some(Err(_)) | None => return,
        };
        self.say(ServerEvent::Response(request, response)).await;
    }

    async fn update(&self, message: &ObjectMessage) {
        let Some(update) = from_message(message) else {
            return;
        };
        let event = match Progress::of(message) {
            Some(progress) => ServerEvent::Progress(update.name, progress),
            None => ServerEvent::Update(Box::new(update), Position::all_in(message).collect()),
        };
        self.say(event).await;
    }

    async fn say(&self, event: ServerEvent) {
        let report = ServerReport {
            server: self.server,
            attempt: self.attempt,
            at: Instant::now(),
            event,
        };
        // The facade may have ended.
        let _ = self.to.send(report).await;
    }
}

/// Connects to the server and drives the connection until it ends. Dropping the future closes the
/// connection.
pub(super) async fn serve(
    mut target: Target,
    options: Options,
    token: Option<TokenSource>,
    session: SessionId,
    inbox: mpsc::UnboundedReceiver<ServerCommand>,
    reporter: Reporter,
) {
    let lifetime = match token {
        Some(token) => token.refresh(&mut target, options.patience).await,
        None => Ok(None),
    };
    let expired = match lifetime {
        Ok(lifetime) => tokio::time::sleep(lifetime.unwrap_or(Duration::MAX)),
        Err(why) => return reporter.say(ServerEvent::Down(why)).await,
    };
    let connection = match Connection::open(&target, &options).await {
        Ok(connection) => connection,
        Err(Error::Rejected(rejection)) if rejection.status.is_dismissal() => {
            let status = Box::new(rejection.status);
            return reporter.say(ServerEvent::Status(status)).await;
        }
        Err(error) => return reporter.say(ServerEvent::Down(chain(&error))).await,
    };
    let (tap, updates) = mpsc::channel(EVENTS_MAX);
    let (nc, events) = NetConnection::tapped(connection, tap);
    reporter.say(ServerEvent::Up(nc.clone())).await;
    let why = tokio::select! {
        error = drive(&nc, session, inbox, updates, events, &reporter) => chain(&error),
        () = expired => "its token expires".to_owned(),
    };
    reporter.say(ServerEvent::Down(why)).await;
}

type Waiting<T> = Option<Pin<Box<dyn Future<Output = T> + Send>>>;

async fn drive(
    nc: &NetConnection,
    session: SessionId,
    mut inbox: mpsc::UnboundedReceiver<ServerCommand>,
    mut updates: mpsc::Receiver<Box<ObjectMessage>>,
    mut events: NetEvents,
    reporter: &Reporter,
) -> Error {
    let mut pong: Waiting<Result<(), Error>> = None;
    let mut resumed: Waiting<Result<Value, Error>> = None;
    let mut calls: Vec<(Caller, Response)> = Vec::new();
    loop {
        tokio::select! {
            // Updates from before the end are reported before the end.
            biased;
            Some(message) = updates.recv() => reporter.update(&message).await,
            event = events.next() => match event {
                Ok(NetEvent::Status(status)) => reporter.say(ServerEvent::Status(status)).await,
                Ok(NetEvent::Call { request, name, args }) => {
                    reporter.say(ServerEvent::Call { request, name, args }).await;
                }
                // This connection has no other servers.
                Ok(NetEvent::Lost { .. } | NetEvent::Rejoined { .. }) => {}
                Err(error) => {
                    for (request, mut response) in calls {
                        reporter.respond(request, response.try_recv().ok()).await;
                    }
                    return error;
                }
            },
            (request, response) = next_response(&mut calls) => {
                // The change that an operation has made may have arrived since `updates` was polled.
                while let Ok(message) = updates.try_recv() {
                    reporter.update(&message).await;
                }
                reporter.respond(request, response).await;
            }
            answer = wait(&mut resumed) => {
                resumed = None;
                match answer {
                    Ok(_) => reporter.say(ServerEvent::Resumed(Ok(()))).await,
                    Err(Error::CallFailed(status)) => {
                        let why = format!("{} {}", status.code, status.description);
                        reporter.say(ServerEvent::Resumed(Err(why))).await;
                    }
                    // The end of the connection is reported below.
                    Err(_) => {}
                }
            }
            answer = wait(&mut pong) => {
                pong = None;
                if answer.is_ok() {
                    reporter.say(ServerEvent::Pong).await;
                }
            }
            Some(reported) = inbox.recv() => match reported {
                ServerCommand::Ping => {
                    let nc = nc.clone();
                    pong = Some(Box::pin(async move { nc.ping().await }));
                }
                ServerCommand::Resume { next } => {
                    let nc = nc.clone();
                    resumed = Some(Box::pin(async move { nc.resume(session, next).await }));
                }
                ServerCommand::Call { caller, method, args } => {
                    let begun = nc.begin_call(method, args).await;
                    calls.extend(begun.map(|response| (caller, response)));
                }
                ServerCommand::Follow { object, kind, version, after } => {
                    let mut message = message(&object, kind, version, ObjectAsk::Use);
                    let level = after.map(|it| it.to_string()).unwrap_or_default();
                    let (code, level) = (room::FOLLOW.into(), level.into());
                    message.events.insert(0, WireEvent::Status { code, level });
                    let _ = nc.send_object(message).await;
                }
                ServerCommand::Ask { object, kind, version, ask } => {
                    let message = message(&object, kind, version, ask);
                    // A broken connection is reported in the next round.
                    let _ = nc.send_object(message).await;
                }
            },
        }
    }
}

fn message(
    object: &ObjectName,
    kind: ObjectKind,
    version: Version,
    ask: ObjectAsk,
) -> ObjectMessage {
    let mut message = ObjectMessage::new(object.as_str(), kind, version.0);
    match ask {
        ObjectAsk::Use => message.events.push(WireEvent::Use),
        ObjectAsk::Release => message.events.push(WireEvent::Release),
        ObjectAsk::Send(payload) => message.events.push(WireEvent::Send(payload)),
        ObjectAsk::Write(ops) => {
            message.events.extend(ops.into_iter().map(|op| match op {
                SlotOp::Set { slot, value } => WireEvent::RequestChange { slot, value },
                SlotOp::Remove { slot } => WireEvent::RequestRemove { slot },
                SlotOp::Clear => WireEvent::RequestClear,
            }));
        }
    }
    message
}

/// The oldest call that has ended.
async fn next_response(
    calls: &mut Vec<(Caller, Response)>,
) -> (Caller, Option<Result<Value, Error>>) {
    poll_fn(|cx| {
        let mut polled = calls
            .iter_mut()
            .map(|(_, it)| Pin::new(it).poll(cx))
            .enumerate();
        match polled.find(|(_, response)| response.is_ready()) {
            Some((index, Poll::Ready(response))) => {
                Poll::Ready((calls.remove(index).0, response.ok()))
            }
            Some((_, Poll::Pending)) | None => Poll::Pending,
        }
    })
    .await
}

async fn wait<T>(waiting: &mut Waiting<T>) -> T {
    match waiting {
        Some(waiting) => waiting.await,
        None => std::future::pending().await,
    }
}

/// An error with its causes.
fn chain(error: &Error) -> String {
    let mut text = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}
