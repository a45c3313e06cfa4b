//! `NetConnection`: calls to another server, and from it.

use std::collections::BTreeMap;

use amf::Value;
use client::{CallId, Closed, Connection, Error, Event as FromServer, RequestId};
use script::Event;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::proxies::{self, Proxies};
use super::relay::{PATIENCE, Place};
use super::reporter::{Reporter, status};
use crate::pipes::Pipes;
use crate::room::Held;

/// What a script wants of a connection.
pub(super) enum Order {
    Call {
        call: u32,
        method: String,
        args: Vec<Value>,
    },
    Answer {
        request: u32,
        answer: Result<Value, String>,
    },
    Object(u32, proxies::Request),
}

/// Calls of the other server that the script has not answered. More are refused.
const REQUESTS_MAX: usize = 1024;

/// Unsent bytes at which further calls wait, and stay pending.
const UNSENT_MAX: usize = 64 << 10;

/// Connects, and stays connected until the other server closes, or this is dropped.
pub(super) async fn run(
    connection: u32,
    place: Place,
    pipes: Pipes,
    mut orders: mpsc::UnboundedReceiver<(Order, Held)>,
    reporter: Reporter,
) {
    let say = |info| reporter.say(Event::Connection { connection, info });
    let mut open = match place.connect(&pipes, place.options()).await {
        Ok(open) => open,
        Err(error) => return say(refused(&error)),
    };
    let info = open.welcome().map(|welcome| welcome.info.clone());
    say(info.unwrap_or_else(|| status("NetConnection.Connect.Success", "status", "")));
    let mut calls: BTreeMap<CallId, u32> = BTreeMap::new();
    let mut requests: BTreeMap<u32, RequestId> = BTreeMap::new();
    let mut last = 0_u32;
    let mut proxies = Proxies::default();
    loop {
        for event in proxies.drain(open.session()) {
            reporter.say_in_turn(event).await;
        }
        let event = tokio::select! {
            event = open.next_event() => event,
            order = orders.recv() => {
                let Some((order, _held)) = order else {
                    return;
                };
                follow(&mut open, order, (&mut calls, &mut requests), &mut proxies, &reporter);
                // If the connection fails, the next event says why.
                if open.unsent() > UNSENT_MAX && timeout(PATIENCE, open.flush()).await.is_err() {
                    let why = "The server does not read what is sent to it.";
                    return say(status("NetConnection.Connect.Closed", "status", why));
                }
                continue;
            }
        };
        match event {
            Ok((FromServer::Result { call, value }, _)) => {
                if let Some(call) = calls.remove(&call) {
                    reporter
                        .say_in_turn(Event::Answer {
                            call,
                            is_result: true,
                            value,
                        })
                        .await;
                }
            }
            Ok((FromServer::Failed { call, status }, _)) => {
                if let Some(call) = calls.remove(&call) {
                    reporter
                        .say_in_turn(Event::Answer {
                            call,
                            is_result: false,
                            value: status.info,
                        })
                        .await;
                }
            }
            Ok((
                FromServer::Call {
                    request,
                    name: method,
                    args,
                },
                _,
            )) => {
                let request = request
                    .filter(|_| requests.len() < REQUESTS_MAX)
                    .map_or(0, |it| {
                        last = last.wrapping_add(1).max(1);
                        requests.insert(last, it);
                        last
                    });
                reporter
                    .say_in_turn(Event::CalledByServer {
                        connection,
                        request,
                        method,
                        args,
                    })
                    .await;
            }
            Ok((FromServer::Status { stream, status }, _)) if stream.0 == 0 => {
                let info = status.info;
                reporter
                    .say_in_turn(Event::Connection { connection, info })
                    .await;
            }
            Ok((FromServer::Object(message), _)) => proxies.handle_message(&message),
            Ok(_) => {}
            Err(error) => {
                let closed = "NetConnection.Connect.Closed";
                return say(status(closed, "status", &error.to_string()));
            }
        }
    }
}

fn follow(
    open: &mut Connection,
    order: Order,
    (calls, requests): (&mut BTreeMap<CallId, u32>, &mut BTreeMap<u32, RequestId>),
    proxies: &mut Proxies,
    reporter: &Reporter,
) {
    match order {
        Order::Call {
            call: 0,
            method,
            args,
        } => {
            let _ = open.session().notify(&method, args);
        }
        Order::Call { call, method, args } => match open.session().call(&method, args) {
            Ok(id) => {
                calls.insert(id, call);
            }
            Err(error) => reporter.say(Event::Answer {
                call,
                is_result: false,
                value: status("NetConnection.Call.Failed", "error", &error.to_string()),
            }),
        },
        Order::Object(object, request) => {
            let is_closed = matches!(request, proxies::Request::Close);
            proxies.handle_request(object, request);
            proxies
                .drain(open.session())
                .into_iter()
                .for_each(|it| reporter.say(it));
            if is_closed {
                proxies.forget(object);
            }
        }
        Order::Answer { request, answer } => {
            if let Some(request) = requests.remove(&request) {
                let _ = open.session().answer(request, answer);
            }
        }
    }
}

/// The status for a connection that was refused.
fn refused(error: &Error) -> Value {
    if let Error::Rejected(rejection) = error {
        return rejection.status.info.clone();
    }
    let is_rejected = matches!(error, Error::Closed(Closed::Rejected));
    let code = match is_rejected {
        true => "NetConnection.Connect.Rejected",
        false => "NetConnection.Connect.Failed",
    };
    status(code, "error", &error.to_string())
}
