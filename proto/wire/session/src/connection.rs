//! An accepted connection: NetConnection's commands, and its message streams.

mod bandwidth;
mod calls;
mod offer;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Instant;

use amf::Value;
use model::prefetch::Footprint;
use model::{AppInstance, Kind};
use rtmp::{Message, MessageKind, StreamId, UserControl};

use crate::command::{Command, Transaction, is_command, whole};
use crate::early::EarlyBudget;
use crate::error::{Error, Misbehaviour};
use crate::event::{Capabilities, Event, Notice, Reply, RequestId};
use crate::limits::{PEER_ADDRESSES_MAX, STREAMS_MAX};
use crate::name::{self, Address};
use crate::offer::Offer;
use crate::outbox::Outbox;
use crate::ping::{Due, Ping};
use crate::requests::Requests;
use crate::status::{Code, Status};
use crate::stream::{End, MediaResult, SampleAccess, Stream, StreamContext};
use bandwidth::Measurement;
use calls::{call, respond, respond_always, respond_error, resume, send_error};

/// One accepted connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) at: AppInstance,
    /// The query string of the address that the client connected to.
    query: String,
    pub(crate) capabilities: Capabilities,
    sample_access: SampleAccess,
    /// See [`ServerSetup`](crate::ServerSetup).
    pub(crate) takes_reserved: bool,
    /// An application may answer [offers](Offer).
    pub(crate) has_application: bool,
    pub(crate) ping: Ping,
    /// Start of the clock of PingRequest, which counts milliseconds.
    since: Instant,
    /// Boxed, because the map reserves room for eleven values, and most connections have one.
    streams: BTreeMap<StreamId, Box<Stream>>,
    /// For the media of undecided publishes.
    pub(crate) early_budget: EarlyBudget,
    /// Calls of ours without a response.
    pub(crate) asked: BTreeSet<u32>,
    /// How fast the client gets data, while that is measured.
    measurement: Option<Measurement>,
}

impl Connection {
    pub(crate) const fn new(
        at: AppInstance,
        query: String,
        capabilities: Capabilities,
        sample_access: SampleAccess,
        ping: Ping,
        since: Instant,
    ) -> Self {
        Self {
            at,
            query,
            capabilities,
            sample_access,
            takes_reserved: false,
            has_application: false,
            ping,
            since,
            streams: BTreeMap::new(),
            early_budget: EarlyBudget::new(),
            asked: BTreeSet::new(),
            measurement: None,
        }
    }

    /// When to call [`Self::handle_timeout`].
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let measurement = self.measurement.as_ref();
        let measured = measurement.and_then(Measurement::deadline);
        self.ping.deadline().into_iter().chain(measured).min()
    }

    /// Measures how fast the client gets data, and tells it the figures, unless that is being done.
    pub(crate) fn measure_bandwidth(&mut self, out: &mut Outbox, now: Instant) {
        if self.measurement.is_none() {
            self.measurement = Some(Measurement::begin(out, now));
        }
    }

    /// Returns whether the peer is lost.
    pub(crate) fn handle_timeout(&mut self, out: &mut Outbox, now: Instant) -> bool {
        let measured = self.measurement.as_ref().and_then(Measurement::deadline);
        if measured.is_some_and(|until| until <= now) {
            self.measurement = None;
            bandwidth::give_up(out);
        }
        match self.ping.handle_timeout(now) {
            Due::Nothing => false,
            Due::Ping => {
                let millis = now.saturating_duration_since(self.since).as_millis();
                let wire = u32::try_from(millis & u128::from(u32::MAX)).unwrap_or_default();
                out.control(UserControl::PingRequest(wire));
                false
            }
            Due::Lost => true,
        }
    }

    /// Handles one message. Returns false if it was dropped.
    pub(crate) fn handle_message(
        &mut self,
        message: Message,
        out: &mut Outbox,
        requests: &mut Requests,
        now: Instant,
    ) -> Result<bool, Error> {
        self.ping.record_activity(now);
        if is_command(message.kind) {
            let command = Command::read(&message)?;
            return self
                .handle_command(message.stream, &command, out, requests, now)
                .map(|()| true);
        }
        Ok(match message.kind {
            MessageKind::UserControl => self.handle_control(&message, out, requests),
            MessageKind::Audio => self.handle_media(Kind::Audio, message, out, requests, now)?,
            MessageKind::Video => self.handle_media(Kind::Video, message, out, requests, now)?,
            MessageKind::DataAmf0 | MessageKind::DataAmf3 => {
                self.handle_media(Kind::Data, message, out, requests, now)?
            }
            MessageKind::CommandAmf0
            | MessageKind::CommandAmf3
            | MessageKind::SharedObjectAmf0
            | MessageKind::SharedObjectAmf3 => false,
        })
    }

    /// The shell's reply to a publish or a play.
    pub(crate) fn handle_reply(
        &mut self,
        stream: StreamId,
        request: RequestId,
        reply: Reply,
        out: &mut Outbox,
        requests: &mut Requests,
        now: Instant,
    ) {
        self.with_stream(stream, out, requests, |stream, cx| match reply {
            Reply::Accept => stream.accept(request, false, cx),
            Reply::AcceptRecorded => stream.accept(request, true, cx),
            Reply::Refuse(refusal) => stream.refuse(request, refusal, now, cx),
            Reply::Result(_) | Reply::Failed(_) | Reply::FailedBy(..) => {}
        });
    }

    pub(crate) fn handle_notice(
        &mut self,
        stream: StreamId,
        notice: Notice,
        out: &mut Outbox,
        requests: &mut Requests,
        now: Instant,
    ) {
        self.with_stream(stream, out, requests, |s, cx| {
            s.handle_notice(notice, now, cx);
        });
    }

    pub(crate) fn fail_play(
        &mut self,
        stream: StreamId,
        why: String,
        out: &mut Outbox,
        requests: &mut Requests,
    ) {
        self.with_stream(stream, out, requests, |s, cx| s.fail_play(why, cx));
    }

    fn handle_control(
        &mut self,
        message: &Message,
        out: &mut Outbox,
        requests: &mut Requests,
    ) -> bool {
        match UserControl::decode(&message.payload) {
            Ok(UserControl::SetBufferLength(stream, millis)) => self
                .with_stream(stream, out, requests, |s, cx| s.set_buffer(millis, cx))
                .is_some(),
            Ok(UserControl::PingRequest(time)) => {
                out.control(UserControl::PingResponse(time));
                true
            }
            // A PingResponse needs no more than the activity recorded above; the others are
            // sent by servers.
            Ok(
                UserControl::PingResponse(_)
                | UserControl::StreamBegin(_)
                | UserControl::StreamEof(_)
                | UserControl::StreamDry(_)
                | UserControl::StreamIsRecorded(_)
                | UserControl::BufferEmpty(_)
                | UserControl::BufferReady(_)
                | UserControl::Other(_),
            ) => true,
            Err(_) => false,
        }
    }

    fn handle_media(
        &mut self,
        kind: Kind,
        message: Message,
        out: &mut Outbox,
        requests: &mut Requests,
        now: Instant,
    ) -> Result<bool, Error> {
        let result = self.with_stream(message.stream, out, requests, |stream, cx| {
            stream.handle_media(kind, message.time, message.payload, now, cx)
        });
        match result {
            Some(MediaResult::Accepted) => Ok(true),
            Some(MediaResult::Dropped) | None => Ok(false),
            Some(MediaResult::Stray) => Err(Error::PeerMisbehaved(Misbehaviour::DoesNotListen)),
        }
    }

    pub(crate) fn footprint(&self, into: &mut Footprint) {
        into.add(self);
        into.add_first(&self.streams);
        if let Some(first) = self.streams.values().next() {
            into.add(&**first);
        }
    }

    /// NetConnection's commands are accepted on any message stream, because clients differ in
    /// where they send them. Other commands belong to their message stream.
    fn handle_command(
        &mut self,
        stream: StreamId,
        command: &Command,
        out: &mut Outbox,
        requests: &mut Requests,
        now: Instant,
    ) -> Result<(), Error> {
        match command.name.as_str() {
            "connect" => return Err(Error::PeerMisbehaved(Misbehaviour::SecondConnect)),
            "createStream" => self.create_stream(stream, command, out),
            // GStreamer sends the published name, where others send the id.
            "closeStream" | "deleteStream" if command.text(0).is_some() => {
                self.unpublish(command, out, requests);
            }
            "deleteStream" => self.delete_stream(stream, command, out, requests),
            "_result" | "_error" => self.handle_answer(command, out, now),
            // Without meaning over RTMP.
            "initStream" | "close" | "onStatus" => {}
            "setPeerInfo" => out.event(Event::PeerInfo {
                addresses: peer_addresses(command),
            }),
            name if offer::is_offered(name) => {
                let offer = Offer {
                    stream,
                    transaction: command.transaction.map(Transaction::number),
                    name: command.name.clone(),
                    args: command.args.clone(),
                };
                match self.has_application {
                    true => out.event(Event::Command(Box::new(offer))),
                    false => self.settle_offer(&offer, None, out, requests),
                }
                if name == "FCUnpublish" {
                    self.unpublish(command, out, requests);
                }
            }
            "_checkbw" => respond(stream, command, out, Value::Null),
            "checkBandwidth" => {
                respond(stream, command, out, Value::Null);
                out.event(Event::BandwidthCheck);
            }
            "selvage.resume" if stream == StreamId::CONNECTION => {
                resume(stream, command, out, requests);
            }
            name if is_stream_command(name) => {
                self.handle_stream_command(stream, command, out, requests, now);
            }
            name if stream == StreamId::CONNECTION
                && (self.takes_reserved || !is_reserved(name)) =>
            {
                call(stream, command, out, requests);
            }
            name => {
                let text = Code::CallFailed.description(name);
                respond_error(stream, command, out, text);
            }
        }
        Ok(())
    }

    /// Passes on the response to a call of ours. Others are ignored.
    fn handle_answer(&mut self, command: &Command, out: &mut Outbox, now: Instant) {
        let call = command.transaction.and_then(|it| whole(it.number()));
        if let Some(measurement) = &mut self.measurement
            && call.is_some_and(|call| measurement.expects(call))
        {
            if !measurement.handle_answer(command.name == "_result", out, now) {
                self.measurement = None;
            }
            return;
        }
        if let Some(call) = call.filter(|call| self.asked.remove(call)) {
            out.event(Event::Answer {
                call,
                is_result: command.name == "_result",
                value: command.arg(0).cloned().unwrap_or_default(),
            });
        }
    }

    /// FFmpeg asks for the length before it plays.
    fn ask_length(
        &self,
        stream: StreamId,
        command: &Command,
        out: &mut Outbox,
        requests: &mut Requests,
    ) {
        let address = command
            .text(0)
            .map(|text| Address::resolve(&self.at, &self.query, text));
        let Some(Ok(address)) = address else {
            return respond_always(stream, command, out, Value::Number(0.0));
        };
        match requests.open_call(stream, command.transaction_or_zero()) {
            Some(request) => out.event(Event::Length {
                request,
                key: address.key,
                query: address.query,
            }),
            None => respond_always(stream, command, out, Value::Number(0.0)),
        }
    }

    /// Assigns the lowest free id: some clients assume small ids.
    fn create_stream(&mut self, on: StreamId, command: &Command, out: &mut Outbox) {
        if self.streams.len() >= STREAMS_MAX {
            let why = format!("A connection has at most {STREAMS_MAX} streams.");
            out.limited(&why);
            return send_error(on, Some(command.transaction_or_zero()), out, why);
        }
        let mut id = StreamId(1);
        for taken in self.streams.keys() {
            if *taken != id {
                break;
            }
            id.0 += 1;
        }
        self.streams.insert(id, Box::new(Stream::new(id)));
        respond_always(on, command, out, Value::Number(f64::from(id.0)));
    }

    /// RTMP 1.0 §7.2.2.3: sent on stream 0 with the id as argument (errata), or on the stream
    /// itself.
    fn delete_stream(
        &mut self,
        on: StreamId,
        command: &Command,
        out: &mut Outbox,
        requests: &mut Requests,
    ) {
        let named = command.number(0).map(|n| whole(n).map(StreamId));
        let Some(id) = named.unwrap_or(Some(on)) else {
            return;
        };
        self.with_stream(id, out, requests, |stream, cx| {
            stream.end(End::Delete, cx);
        });
        self.streams.remove(&id);
    }

    /// Ends the publishes of a name. An encoder that sends nothing else before it closes its
    /// connection, like GStreamer, would otherwise count as lost, and viewers would wait for its
    /// return.
    fn unpublish(&mut self, command: &Command, out: &mut Outbox, requests: &mut Requests) {
        let Some(name) = command.text(0).map(name::shown) else {
            return;
        };
        let publishing = self.streams.values().filter(|s| s.publishes(name));
        let ended: Vec<StreamId> = publishing.map(|it| it.id()).collect();
        for id in ended {
            self.with_stream(id, out, requests, |stream, cx| stream.end(End::Stop, cx));
        }
    }

    fn handle_stream_command(
        &mut self,
        id: StreamId,
        command: &Command,
        out: &mut Outbox,
        requests: &mut Requests,
        now: Instant,
    ) {
        let known = self.with_stream(id, out, requests, |stream, cx| {
            stream.handle_command(command, now, cx)
        });
        // closeStream of an unknown stream is no error: it may cross a deleteStream.
        if known.is_none() && command.name != "closeStream" {
            let text = format!("{}: there is no stream {}.", command.name, id.0);
            out.status(id, Status::connection(Code::Failed).describe(text));
        }
    }

    fn with_stream<T>(
        &mut self,
        id: StreamId,
        out: &mut Outbox,
        requests: &mut Requests,
        act: impl FnOnce(&mut Stream, &mut StreamContext<'_>) -> T,
    ) -> Option<T> {
        let stream = self.streams.get_mut(&id)?;
        let mut cx = StreamContext {
            out,
            requests,
            early_budget: &mut self.early_budget,
            at: &self.at,
            query: &self.query,
            sample_access: self.sample_access,
        };
        Some(act(stream, &mut cx))
    }
}

/// NetStream's commands.
fn is_stream_command(name: &str) -> bool {
    matches!(
        name,
        "publish"
            | "play"
            | "play2"
            | "pause"
            | "pauseRaw"
            | "seek"
            | "receiveAudio"
            | "receiveVideo"
            | "closeStream"
    )
}

/// Method names that Flash Media Server reserves.
fn is_reserved(name: &str) -> bool {
    matches!(
        name,
        "getBandwidthLimit" | "setBandwidthLimit" | "getStats" | "ping"
    )
}

/// Parses `ip:port` and `[ip]:port`. Anything else is skipped: peers may report host names of
/// their own network.
fn peer_addresses(command: &Command) -> Vec<SocketAddr> {
    let texts = command.args.iter().filter_map(Value::as_str);
    let addresses = texts.filter_map(|text| text.parse().ok());
    addresses.take(PEER_ADDRESSES_MAX).collect()
}
