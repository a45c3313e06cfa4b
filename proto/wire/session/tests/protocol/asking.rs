//! Calls of a server that a client does not answer.
#![allow(
    clippy::disallowed_methods,
    reason = "tests fail by panicking, and start their own clock"
)]

use std::time::Instant;

use amf::Value;
use rtmp::{Message, MessageKind, StreamId};
use selvage_session::limits::ASKED_MAX;
use selvage_session::{Event, Output, Reply, ServerSession, ServerSetup};

#[test]
fn the_calls_that_wait_for_a_client_are_limited() {
    let now = Instant::now();
    let mut session = ServerSession::new(ServerSetup::new(7), now);
    let app = Value::object([("app", Value::from("live"))]);
    let connect = Message {
        kind: MessageKind::CommandAmf0,
        stream: StreamId(0),
        time: 0,
        payload: amf::amf0::write_all(&["connect".into(), 1.0.into(), app]).unwrap(),
    };
    session.handle_message(connect, now).unwrap();
    while let Some(output) = session.poll_output() {
        if let Output::Event(Event::Connect { request, .. }) = output {
            session.handle_reply(request, Reply::Accept, now).unwrap();
        }
    }
    let most = u32::try_from(ASKED_MAX).unwrap();
    let mut refused = Vec::new();
    for call in 1..=most + 1 {
        session.ask(call, "hello", [], now).unwrap();
        refused.extend(
            std::iter::from_fn(|| session.poll_output()).filter_map(|output| {
                if let Output::Event(Event::Answer {
                    call, is_result, ..
                }) = output
                {
                    Some((call, is_result))
                } else {
                    None
                }
            }),
        );
    }
    assert_eq!(refused, [(most + 1, false)]);
}
