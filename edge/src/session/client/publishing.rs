//! The publishes of a client: passes its frames to an [`Ingest`] for each, and tells it their events.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use jobs::via::Via;
use model::{Frame, RecordMode};
use node::moderation;
use problems::End;
use relay::Recording as Recorded;
use relay::publisher::{Cause, Input};
use relay::{PublicationId, Reason};
use rtmp::{Message, MessageKind, StreamId, UserControl};
use session::{CloseReason, Notice, Recording, Refusal, Reply, RequestId};
use tracing::{debug, info};

use super::Client;
use super::requests::FULL;
use super::state::{Ending, Role, State};
use crate::access::{self, Grant};
use crate::cluster::link::PublishEvent;
use crate::ingest::{self, Event, Ingest, Options};
use crate::observe::trace::{Fault, Request};
use crate::transport::Transport;

/// A publish of a message stream.
pub(super) struct Publish {
    pub(super) ingest: Ingest,
    request: RequestId,
    /// The query and the mode, which the script of the application learns when the publish begins.
    about: (String, Option<RecordMode>),
    /// The name that the script knows.
    told: Option<String>,
    /// Kept for the pushes of this stream, if the client is a push itself.
    _via: Option<Arc<Via>>,
}

impl Client {
    /// Handles an event of one of the client's publishes.
    pub(crate) fn handle_publish(self: &Rc<Self>, publication: PublicationId, event: PublishEvent) {
        let now = Instant::now();
        let mut state = self.state.borrow_mut();
        let could_read = state.wants_input();
        let mut publishes = state.publishes();
        let Some((stream, publish)) = publishes.find(|(_, it)| it.ingest.id() == publication)
        else {
            return event.reject();
        };
        let is_credit = matches!(event, PublishEvent::Credit { .. });
        publish.ingest.handle(event, now);
        drop(publishes);
        state.drive_publish(self, stream, now);
        // Credit comes often, and matters to the client's task only if it was held.
        if !is_credit || !could_read && state.wants_input() {
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Traces the next key frames of a stream, if the client publishes it. Returns whether it does.
    pub(crate) fn trace(&self, stream: &str, request: &Request) -> bool {
        let mut state = self.state.borrow_mut();
        let accepted = state
            .publishes()
            .any(|(_, it)| it.ingest.trace(stream, request));
        state.records_reads |= accepted;
        accepted
    }
}

impl State {
    /// The client may publish.
    pub(super) fn publish(
        &mut self,
        own: &Rc<Client>,
        (request, stream): (RequestId, StreamId),
        (grant, via): (Grant<access::Publish>, Option<Arc<Via>>),
        (query, record): (String, Option<RecordMode>),
        now: Instant,
    ) {
        self.note_stream(stream, grant.stream());
        let Some(id) = own.context.begin_publish(own.number) else {
            grant.trace().close(Fault::new("limit", FULL));
            info!(
                client = own.number,
                peer = %own.peer,
                stream = %grant.stream(),
                "publish refused: limits.streams is reached"
            );
            let description = FULL.to_owned();
            return self.reply(request, Reply::Refuse(Refusal::Failed { description }), now);
        };
        if let Transport::Flows(flows) = &self.transport {
            flows.expect_media();
        }
        let token = self.objects.token(publisher_token(&query));
        let options = Options {
            token,
            record,
            ..Options::default()
        };
        own.admitted.charge.set_publisher();
        let publish = Publish {
            ingest: Ingest::open(&own.context.settings.ingest, id, grant, options, now),
            request,
            about: (query, record),
            told: None,
            _via: via,
        };
        if let Some(old) = self
            .streams
            .insert(stream, Role::Publishing(Box::new(publish)))
        {
            self.drop_role(own, old);
        }
    }

    /// The client sent a frame of a publish.
    ///
    /// # Errors
    /// It may not go on: it sends more than it may.
    pub(super) fn push_frame(
        &mut self,
        own: &Client,
        stream: StreamId,
        frame: Frame,
    ) -> Result<(), String> {
        let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) else {
            return Ok(());
        };
        own.context.metrics.frames.inc();
        moderation::count(1);
        publish.ingest.push(frame, || match self.records_reads {
            true => self.transport.polled_stamp(),
            false => 0,
        })?;
        if self.records_reads && !publish.ingest.is_traced() {
            self.records_reads = false;
            self.transport.stamp(0);
        }
        Ok(())
    }

    /// Sends the frames that were read.
    pub(super) fn pump_publishes(&mut self, own: &Rc<Client>, now: Instant) {
        self.each_publish(own, now, |ingest| ingest.send(now));
    }

    /// Something was read from the client: its publishers are alive.
    pub(super) fn confirm_publishes(&mut self, own: &Rc<Client>, now: Instant) {
        self.each_publish(own, now, |ingest| ingest.handle_traffic(now));
    }

    pub(super) fn handle_publish_timeouts(&mut self, own: &Rc<Client>, now: Instant) {
        // A client that is not read cannot prove that it is alive.
        let input = if self.ending.is_none() && !self.wants_input() {
            Input::Paused
        } else {
            Input::Read
        };
        self.each_publish(own, now, |ingest| ingest.handle_timeout(input, now));
    }

    fn each_publish(&mut self, own: &Rc<Client>, now: Instant, act: impl Fn(&mut Ingest)) {
        let mut next = self.streams.keys().next().copied();
        while let Some(stream) = next {
            if let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) {
                act(&mut publish.ingest);
                self.drive_publish(own, stream, now);
            }
            let mut later = self.streams.range(StreamId(stream.0.saturating_add(1))..);
            next = later
                .next()
                .map(|(stream, _)| *stream)
                .filter(|it| *it > stream);
        }
    }

    fn publishes(&mut self) -> impl Iterator<Item = (StreamId, &mut Publish)> {
        self.streams
            .iter_mut()
            .filter_map(|(stream, role)| match role {
                Role::Publishing(publish) => Some((*stream, &mut **publish)),
                Role::Playing(_) | Role::Recorded(_) => None,
            })
    }

    /// Whether the client publishes this stream.
    pub(super) fn is_publisher_of(&mut self, stream: &str) -> bool {
        self.publishes()
            .any(|(_, it)| it.ingest.stream().is_called(stream))
    }

    /// The message stream on which the client publishes what the script knows by this name.
    pub(super) fn find_told(&mut self, name: &str) -> Option<StreamId> {
        let found = self
            .publishes()
            .find(|(_, it)| it.told.as_deref() == Some(name));
        found.map(|(stream, _)| stream)
    }

    /// Acts on the events of the ingest of a message stream.
    fn drive_publish(&mut self, own: &Rc<Client>, stream: StreamId, now: Instant) {
        while let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream)
            && let Some(event) = publish.ingest.poll_event()
        {
            match event {
                Event::Accepted => self.accept_publish(own, stream, now),
                Event::Refused(cause) => self.refuse_publish(own, stream, cause, now),
                Event::Ended(cause) => self.terminate_publish(own, stream, cause, now),
                Event::Challenged => {
                    debug!(client = own.number, stream = %publish.ingest.stream(), "is the publisher alive?");
                    self.ping();
                }
                Event::Recording(recorded) => {
                    let recording = match recorded {
                        Recorded::On => Recording::Started,
                        Recorded::Off => Recording::Off,
                        Recorded::Full => Recording::Full,
                        Recorded::Failed => Recording::Failed,
                    };
                    self.session
                        .handle_notice(stream, Notice::Recording(recording), now);
                    self.settle(own, now);
                }
            }
        }
    }

    fn accept_publish(&mut self, own: &Rc<Client>, stream: StreamId, now: Instant) {
        let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) else {
            return;
        };
        let key = publish.ingest.stream().clone();
        if publish.ingest.is_standing_by() {
            info!(client = own.number, stream = %key, "standing by for another publisher");
        }
        self.records_reads |= publish.ingest.is_traced();
        let (request, about) = (publish.request, std::mem::take(&mut publish.about));
        self.reply(request, Reply::Accept, now);
        let told = self.report_publish(own, &key, about);
        if let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) {
            publish.told = told;
        }
        // Frames that the client sent early follow the reply.
        self.settle(own, now);
        if let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) {
            publish.ingest.flush();
        }
    }

    fn refuse_publish(&mut self, own: &Rc<Client>, stream: StreamId, cause: Cause, now: Instant) {
        let Some(Role::Publishing(publish)) = self.streams.remove(&stream) else {
            return;
        };
        own.context.end_publish(publish.ingest.id());
        let why = ingest::why_refused(cause);
        let failed = |description: String| Refusal::Failed { description };
        let refusal = match cause {
            Cause::Decided(Reason::InUse | Reason::Superseded) => Refusal::BadName,
            Cause::Decided(Reason::Limit) => failed(FULL.to_owned()),
            Cause::Decided(Reason::Unspecified | Reason::Invalid | Reason::Draining) => {
                failed("The server cannot take the stream.".to_owned())
            }
            Cause::NoOrigin | Cause::Silent => {
                failed(format!("The publish was not decided in time: {why}."))
            }
        };
        info!(client = own.number, peer = %own.peer, stream = %publish.ingest.stream(), why, "publish refused");
        self.reply(publish.request, Reply::Refuse(refusal), now);
        self.settle(own, now);
    }

    /// A publish is over, and not by its client.
    fn terminate_publish(
        &mut self,
        own: &Rc<Client>,
        stream: StreamId,
        cause: Cause,
        now: Instant,
    ) {
        let Some(Role::Publishing(mut publish)) = self.streams.remove(&stream) else {
            return;
        };
        own.context.end_publish(publish.ingest.id());
        self.report_unpublish(own, publish.told.take());
        let why = ingest::why_ended(cause);
        info!(client = own.number, stream = %publish.ingest.stream(), why, "publish ended");
        let notice = match cause {
            Cause::Decided(Reason::InUse | Reason::Superseded) | Cause::Silent => {
                Notice::Superseded
            }
            Cause::Decided(
                Reason::Unspecified | Reason::Limit | Reason::Invalid | Reason::Draining,
            )
            | Cause::NoOrigin => Notice::Lost,
        };
        self.session.handle_notice(stream, notice, now);
        match cause {
            Cause::Decided(_) => {
                self.dismiss_publisher(format!("The publish has ended: {why}."), now);
            }
            Cause::NoOrigin => {
                let keep =
                    node::config::format_duration(own.context.settings.ingest.publisher.keep);
                self.dismiss_publisher(format!("No origin has taken the stream for {keep}."), now);
            }
            Cause::Silent => {
                // Its connection is dead.
                let description = "Another publisher has taken the name.".to_owned();
                self.session.close(Refusal::Failed { description }, now);
            }
        }
        self.settle(own, now);
    }

    /// Disconnects a client whose publish was ended, if it does nothing else here: encoders do not read while they
    /// stream, and would not notice. RTMFP clients do read, and may need their session for their peers.
    fn dismiss_publisher(&mut self, description: String, now: Instant) {
        let is_idle = self.streams.is_empty() && !self.objects.are_used();
        if is_idle && matches!(self.transport, Transport::Bytes(_)) {
            self.session.close(Refusal::Failed { description }, now);
        }
    }

    /// The client ends a publish, or is gone.
    pub(super) fn end_publish(&self, own: &Rc<Client>, publish: Publish) {
        let Publish { ingest, told, .. } = publish;
        own.context.end_publish(ingest.id());
        self.report_unpublish(own, told);
        let (how, word, why) = match &self.ending {
            None => (End::Unpublished, "unpublished", "the client ended it"),
            Some(_) if own.context.is_closing.get() => {
                (End::Drained, "drained", "the edge has shut down")
            }
            Some(Ending::Broken(why)) => (End::Lost, "disconnected", why.as_str()),
            Some(Ending::Session(CloseReason::PingTimeout)) => {
                (End::Lost, "session", "the client does not answer")
            }
            Some(Ending::Session(
                CloseReason::Refused | CloseReason::Closed | CloseReason::ConnectTimeout,
            )) => (End::Closed, "session", "the connection was closed"),
        };
        if !ingest.is_requested() {
            info!(client = own.number, stream = %ingest.stream(), why, "publish ended");
        }
        ingest.end(how, word);
    }

    /// Asks the client for a sign of life. Packets from before do not count.
    pub(super) fn ping(&mut self) {
        if let Transport::Flows(flows) = &mut self.transport {
            flows.was_active();
        }
        self.transport.write_message(&Message {
            kind: MessageKind::UserControl,
            stream: StreamId::CONNECTION,
            time: 0,
            payload: UserControl::PingRequest(0).encode(),
        });
        self.collect();
    }
}

/// Identifies a publisher: `publisher` in the query of its stream's name. Another with the same token stands by instead
/// of being refused. A token of more than [`TOKEN_BYTES_MAX`](ledger::limits::TOKEN_BYTES_MAX) bytes is ignored.
fn publisher_token(query: &str) -> Bytes {
    let value = model::url::values(query, "publisher")
        .next()
        .unwrap_or_default();
    // A truncated token could be another publisher's.
    let is_usable = value.len() <= ledger::limits::TOKEN_BYTES_MAX;
    Bytes::copy_from_slice(if is_usable { value.as_bytes() } else { &[] })
}
