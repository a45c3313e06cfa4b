//! Invariants for arbitrary operations on a server session, checked by the fuzz target and the
//! replay of its corpus.
//!
//! The bytes select operations: a client's messages, the shell's replies and notices, and time.
//! A model records what the session has promised.

mod input;
mod object;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use amf::Value;
use rtmp::{Message, MessageKind, StreamId};

use self::input::{Input, command};
use crate::error::Error;
use crate::event::{Event, Notice, ObjectEncoding, Output, Reply, RequestId};
use crate::limits::{
    OBJECTS_PER_CLIENT_MAX, OPEN_CALLS_MAX, PEER_ADDRESSES_MAX, STREAMS_MAX, WAITING_MESSAGES_MAX,
};
use crate::object::{Bounds, ObjectMessage};
use crate::server::{ServerSession, ServerSetup};

/// The maximum number of outputs of one operation: an accepted `connect` with all queued
/// messages, each with a few outputs.
const OUTPUTS_MAX: usize = 16 * (WAITING_MESSAGES_MAX + 1);

pub use self::object::object;

/// Executes the operations. When a session has ended, the next one starts.
pub fn session(bytes: &[u8], start: Instant) {
    let mut input = Input(bytes);
    let mut now = start;
    while !input.0.is_empty() {
        one_session(&mut input, &mut now);
    }
}

fn one_session(input: &mut Input<'_>, now: &mut Instant) {
    let mut books = Books::default();
    let mut session = ServerSession::new(ServerSetup::new(1), *now);
    // Most sessions start with a connection and streams.
    if input.byte().is_some_and(|byte| byte % 4 != 0) {
        books.begin(&mut session, *now);
    }
    while !books.over {
        let Some(operation) = input.byte() else {
            return;
        };
        let result = operate(operation, input, &mut session, &mut books, now);
        let over = result.is_err_and(|error| !matches!(error, crate::Error::ApiMisuse(_)));
        books.drain(&mut session);
        if over {
            assert!(session.is_closed(), "a fatal error ends the session");
        }
        books.over |= session.is_closed();
    }
    // A closed session remains closed.
    let _ = operate(
        input.byte().unwrap_or(0),
        input,
        &mut session,
        &mut books,
        now,
    );
    assert_eq!(session.poll_output(), None, "a word after the end");
    assert_eq!(session.deadline(), None, "a deadline after the end");
}

fn operate(
    operation: u8,
    input: &mut Input<'_>,
    session: &mut ServerSession,
    books: &mut Books,
    now: &mut Instant,
) -> Result<(), Error> {
    match operation % 16 {
        0..=6 => session.handle_message(input.command(), *now),
        7 => session.handle_message(input.connect(), *now),
        8 | 9 => session.handle_message(input.media(), *now),
        10 => session.handle_message(input.raw(), *now),
        11 | 12 => {
            // Often a valid request, with any kind of reply.
            let (request, reply) = input.reply(&books.open(), books.next);
            books.answered(request, &reply);
            session.handle_reply(request, reply, *now)
        }
        13 => {
            let (stream, notice) = (input.stream(), input.notice());
            books.noticed(stream, notice);
            session.handle_notice(stream, notice, *now);
            Ok(())
        }
        14 => {
            *now += Duration::from_millis(100 * u64::from(input.byte().unwrap_or(1)));
            session.handle_timeout(*now);
            let due = session.deadline();
            assert!(
                due.is_none_or(|at| at > *now),
                "a deadline stays due: a busy loop"
            );
            Ok(())
        }
        _ => {
            match input.byte().unwrap_or(0) % 8 {
                0 => session.close(input.refusal(), *now),
                1 | 2 => session.handle_traffic(*now),
                3 => return session.handle_message(input.object(), *now),
                4 => session.handle_object(&input.object_update(), *now),
                5 => session.measure_bandwidth(*now),
                _ => drop(session.request_reconnect(Some("rtmp://h/a"), *now)),
            }
            Ok(())
        }
    }
}

/// The shell's knowledge.
#[derive(Debug, Default)]
struct Books {
    asked: BTreeMap<RequestId, Question>,
    /// Streams whose publish or play must end with an event.
    held: BTreeMap<StreamId, Role>,
    /// Requests for recordings that follow the one that is played.
    queued: BTreeMap<RequestId, StreamId>,
    next: u64,
    over: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Question {
    Connect,
    Call,
    Publish(StreamId),
    Play(StreamId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// Requested with this id.
    Asking(RequestId),
    Publishing,
    Playing,
}

impl Books {
    /// Connects, and creates two streams.
    fn begin(&mut self, session: &mut ServerSession, now: Instant) {
        let connect = command(
            0,
            "connect",
            1.0,
            Value::object([("app", Value::from("live"))]),
            [],
        );
        let create = || command(0, "createStream", 2.0, Value::Null, []);
        for message in [connect, create(), create()] {
            let taken = session.handle_message(message, now);
            assert_eq!(taken, Ok(()), "a plain beginning");
        }
        self.drain(session);
        self.answered(RequestId(0), &Reply::Accept);
        let accepted = session.handle_reply(RequestId(0), Reply::Accept, now);
        assert_eq!(accepted, Ok(()), "the commands that waited");
        self.drain(session);
    }

    fn open(&self) -> Vec<u64> {
        self.asked.keys().map(|id| id.0).collect()
    }

    fn answered(&mut self, request: RequestId, reply: &Reply) {
        let Some(question) = self.asked.get(&request).copied() else {
            return;
        };
        let yes = match (question, reply) {
            (Question::Call, Reply::Result(_) | Reply::Failed(_) | Reply::FailedBy(..)) => false,
            (
                Question::Connect | Question::Publish(_) | Question::Play(_),
                Reply::Accept | Reply::Refuse(_),
            )
            | (Question::Play(_), Reply::AcceptRecorded) => !matches!(reply, Reply::Refuse(_)),
            // A misuse: the request remains open.
            (
                Question::Call | Question::Connect | Question::Publish(_),
                Reply::Accept | Reply::AcceptRecorded | Reply::Refuse(_),
            )
            | (
                Question::Connect | Question::Publish(_) | Question::Play(_),
                Reply::Result(_) | Reply::Failed(_) | Reply::FailedBy(..),
            ) => return,
        };
        self.asked.remove(&request);
        if self.queued.remove(&request).is_some() {
            return;
        }
        let (stream, role) = match question {
            Question::Publish(stream) => (stream, Role::Publishing),
            Question::Play(stream) => (stream, Role::Playing),
            Question::Connect | Question::Call => return,
        };
        if yes {
            self.held.insert(stream, role);
        } else {
            self.held.remove(&stream);
        }
    }

    fn noticed(&mut self, stream: StreamId, notice: Notice) {
        let ends = match notice {
            Notice::Complete { .. } => Some(Role::Playing),
            Notice::Superseded | Notice::Lost | Notice::Evicted => Some(Role::Publishing),
            Notice::Published
            | Notice::Unpublished
            | Notice::InsufficientBandwidth
            | Notice::Searching
            | Notice::Searched
            | Notice::Recorded
            | Notice::Switched
            | Notice::Transitioned
            | Notice::Recording(_) => None,
        };
        if ends.is_some() && self.held.get(&stream).copied() == ends {
            self.held.remove(&stream);
            self.drop_queue(stream);
        }
    }

    /// What has followed a play is over with it.
    fn drop_queue(&mut self, stream: StreamId) {
        let Self { queued, asked, .. } = self;
        queued.retain(|request, of| {
            if *of == stream {
                asked.remove(request);
            }
            *of != stream
        });
    }

    fn drain(&mut self, session: &mut ServerSession) {
        let mut outputs = 0;
        while let Some(output) = session.poll_output() {
            // Queued media of a publish are released at once.
            outputs += usize::from(!matches!(output, Output::Event(Event::Frame { .. })));
            assert!(!self.over, "{output:?} after the end");
            match output {
                Output::Message(message) => check_message(&message),
                Output::Event(event) => self.note(event),
            }
        }
        assert!(outputs <= OUTPUTS_MAX, "{outputs} outputs of one operation");
        assert!(self.held.len() <= STREAMS_MAX, "too many streams");
        assert!(
            session.objects_used() <= OBJECTS_PER_CLIENT_MAX,
            "too many objects"
        );
        let calls = self
            .asked
            .values()
            .filter(|q| **q == Question::Call)
            .count();
        assert!(calls <= OPEN_CALLS_MAX, "{calls} open calls");
    }

    fn ask(&mut self, request: RequestId, question: Question) {
        assert!(request.0 >= self.next, "a request's number appears twice");
        self.next = request.0 + 1;
        self.asked.insert(request, question);
    }

    fn hold(&mut self, stream: StreamId, request: RequestId) {
        let before = self.held.insert(stream, Role::Asking(request));
        assert_eq!(
            before, None,
            "stream {} is asked for twice without an end",
            stream.0
        );
    }

    fn note(&mut self, event: Event) {
        match event {
            Event::Connect { request, .. } => self.ask(request, Question::Connect),
            Event::Call {
                request: Some(request),
                ..
            } => self.ask(request, Question::Call),
            Event::Resume {
                request: Some(request),
                next,
                ..
            } => {
                assert!(next >= 1, "a number that no request has");
                self.ask(request, Question::Call);
            }
            Event::Call { request: None, .. }
            | Event::Resume { request: None, .. }
            | Event::Command { .. }
            | Event::BandwidthCheck => {}
            Event::Answer { call, .. } => assert!(call > 0, "an answer to no call"),
            Event::PeerInfo { addresses } => assert!(addresses.len() <= PEER_ADDRESSES_MAX),
            Event::Limited { why } => assert!(!why.is_empty()),
            Event::Object(asked) => {
                assert!(!asked.asks.is_empty(), "nothing is asked of an object");
            }
            Event::Publish {
                request, stream, ..
            } => {
                self.ask(request, Question::Publish(stream));
                self.hold(stream, request);
            }
            Event::Play {
                request,
                stream,
                reset,
                ..
            } => {
                self.ask(request, Question::Play(stream));
                if !reset && self.held.get(&stream) == Some(&Role::Playing) {
                    self.queued.insert(request, stream);
                } else {
                    self.hold(stream, request);
                }
            }
            Event::Length { request, .. } => self.ask(request, Question::Call),
            Event::Frame { stream, .. } => {
                let role = self.held.get(&stream).copied();
                assert_eq!(
                    role,
                    Some(Role::Publishing),
                    "a frame without an accepted publish"
                );
            }
            Event::Playback { stream, .. } => {
                let role = self.held.get(&stream).copied();
                assert_eq!(
                    role,
                    Some(Role::Playing),
                    "a change without an accepted play"
                );
            }
            Event::Finished { stream } => {
                match self.held.remove(&stream) {
                    Some(Role::Asking(request)) => {
                        self.asked.remove(&request);
                    }
                    Some(Role::Publishing | Role::Playing) => {}
                    None => unreachable!("stream {} ended twice", stream.0),
                }
                self.drop_queue(stream);
            }
            Event::Closed { .. } => self.over = true,
        }
    }
}

/// Checks that a client can parse the message.
fn check_message(message: &Message) {
    let read = match message.kind {
        MessageKind::CommandAmf0 | MessageKind::DataAmf0 => {
            amf::amf0::read_all(&message.payload).is_ok()
        }
        MessageKind::CommandAmf3 => {
            amf::amf0::read_all(message.payload.get(1..).unwrap_or_default()).is_ok()
        }
        MessageKind::UserControl => rtmp::UserControl::decode(&message.payload).is_ok(),
        MessageKind::SharedObjectAmf0 => is_object(message, ObjectEncoding::Amf0),
        MessageKind::SharedObjectAmf3 => is_object(message, ObjectEncoding::Amf3),
        MessageKind::Audio | MessageKind::Video | MessageKind::DataAmf3 => false,
    };
    assert!(read, "an unreadable message leaves: {message:?}");
}

fn is_object(message: &Message, encoding: ObjectEncoding) -> bool {
    ObjectMessage::decode(&message.payload, encoding, Bounds::UPDATES).is_ok()
}
