//! The publishes of a client: drives a [`Publisher`] for each.

mod ending;
mod meter;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use fabric::v1::recorded::State as Recorded;
use model::{Class, Frame, MediaTime, Position, RecordMode, StreamKey};
use node::moderation;
use node::telemetry::frames::wall_micros;
use node::telemetry::{Kind, Phase, SpanPlace};
use relay::publisher::{Action, Input, Notice, Publisher};
use relay::{PublicationId, ToPublisher};
use rtmp::{Message, MessageKind, StreamId, UserControl};
use segment::{Cut, Cutter};
use session::{Recording, Refusal, Reply, RequestId};
use tracing::{debug, info};

use self::meter::Meter;
use super::Client;
use super::requests::{FULL, describe};
use super::state::{Role, State};
use crate::cluster::link::{PublishEvent, Uplink};
use crate::observe::trace::{PublishedFrame, Request, Sampler};
use crate::transport::Transport;

/// A publish, from the client's request to its end.
pub(super) struct Publish {
    id: PublicationId,
    key: StreamKey,
    publisher: Publisher<Uplink>,
    /// The request and its span, until it is answered.
    request: Option<(RequestId, Phase)>,
    /// Whether it is recorded, if the origin says so before the request is answered.
    recorded: Option<Recorded>,
    /// Span context of the request.
    span: Option<SpanPlace>,
    /// Which frames are traced.
    sampler: Sampler,
    /// The time of the last frame.
    time: MediaTime,
    /// Where segments of HLS begin.
    cutter: Cutter,
    /// If the client may send only so much.
    meter: Option<Meter>,
    /// What the script of the application learns when it begins.
    about: (String, Option<RecordMode>),
    /// The name that the script knows.
    told: Option<String>,
}

impl Publish {
    /// Sets how many bits per second the client may send.
    pub(super) fn limit(&mut self, bitrate: Option<u64>) {
        self.meter = bitrate.map(Meter::new);
    }

    /// Whether the client has no answer yet.
    pub(super) const fn is_requested(&self) -> bool {
        self.request.is_some()
    }

    /// Whether frames may be read from the client.
    pub(super) const fn wants_frames(&self) -> bool {
        self.publisher.wants_frames()
    }

    /// See [`Publisher::pause_reading`].
    pub(super) fn pause_reading(&mut self, is_busy: bool, now: Instant) -> Option<Instant> {
        self.publisher.pause_reading(is_busy, now)
    }

    /// The time of the last frame, in milliseconds.
    pub(super) const fn media_time(&self) -> u32 {
        self.time.wire()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.publisher.deadline()
    }

    /// Begins the trace of a frame, if it is sampled.
    fn trace(&mut self, at: Position, bytes: usize, read_micros: u64) {
        if !self.sampler.sample() {
            return;
        }
        let accepted_micros = wall_micros();
        let frame = PublishedFrame {
            key: &self.key,
            at,
            bytes,
            read_micros: match read_micros {
                0 => accepted_micros,
                known => known,
            },
            accepted_micros,
        };
        if let Some(sample) = self.sampler.begin(&frame, self.span) {
            self.publisher.trace(at, Arc::new(sample));
        }
    }

    /// The span of the whole publish. `why` is a word for its end.
    fn end_span(&self, why: &'static str) {
        let totals = self.publisher.totals();
        let mut phase = Phase::child("unpublish", Kind::Server, self.span);
        phase.show("selvage.stream.key", &self.key);
        phase.count("selvage.epoch", self.publisher.position().epoch.0);
        phase.count("selvage.frames", totals.frames);
        phase.count("selvage.bytes", totals.bytes);
        phase.set("selvage.duration", totals.since.elapsed().as_secs_f64());
        phase.set("selvage.reason", why);
    }
}

impl Client {
    /// Handles an event of one of the client's publishes.
    pub(crate) fn handle_publish(self: &Rc<Self>, publication: PublicationId, event: PublishEvent) {
        let now = Instant::now();
        let mut state = self.state.borrow_mut();
        let could_read = state.wants_input();
        let Some((stream, publish)) = state.find_publish(publication) else {
            return event.reject();
        };
        let is_credit = matches!(event, PublishEvent::Credit { .. });
        match event {
            PublishEvent::Granted(uplink, grant, last_cut) => {
                publish.cutter.begin(grant.epoch, Cut::read(&last_cut));
                if !publish.is_requested() {
                    publish.sampler.change_origin();
                }
                publish.publisher.handle_grant(uplink, grant, now);
            }
            PublishEvent::Credit { link, bytes } => publish.publisher.handle_credit(link, bytes),
            PublishEvent::Recorded(recorded) => {
                if recorded == Recorded::Recording {
                    publish.publisher.handle_recording();
                }
                if publish.is_requested() {
                    publish.recorded = Some(recorded);
                } else {
                    state.notify_recorded(stream, recorded, now);
                    state.settle(self, now);
                }
            }
            PublishEvent::Placement(message) => {
                if let ToPublisher::Restart { .. } = message {
                    publish.sampler.change_origin();
                    publish.cutter.pause();
                }
                publish.publisher.handle_placement(message, now);
            }
        }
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
        let mut accepted = false;
        for role in state.streams.values_mut() {
            if let Role::Publishing(publish) = role
                && publish.key.is_called(stream)
                // Frames of a publisher that stands by are not sent.
                && publish.publisher.position().epoch.0 > 0
            {
                accepted |= publish.sampler.request(request.clone());
            }
        }
        state.records_reads |= accepted;
        accepted
    }
}

impl State {
    /// The client asks to publish.
    pub(super) fn publish(
        &mut self,
        own: &Rc<Client>,
        (request, stream): (RequestId, StreamId),
        (key, record): (StreamKey, Option<RecordMode>),
        query: &str,
        now: Instant,
    ) {
        let mut phase = self.spans.begin("publish");
        describe(own, &mut phase, &key);
        let context = &own.context;
        let Some(id) = context.begin_publish(own.number) else {
            phase.fail(FULL);
            info!(
                client = own.number,
                peer = %own.peer,
                stream = %key,
                "publish refused: limits.streams is reached"
            );
            let description = FULL.to_owned();
            self.reply(request, Reply::Refuse(Refusal::Failed { description }), now);
            return;
        };
        let token = self.objects.token(publisher_token(query));
        let (client, span) = (own.peer.ip(), phase.place());
        context
            .streams
            .publish(id, key.clone(), token, (client, record), span);
        let publish = Publish {
            id,
            key,
            publisher: Publisher::new(context.settings.publish, now),
            request: Some((request, phase)),
            recorded: None,
            span,
            sampler: context.sampler(id),
            time: MediaTime::default(),
            cutter: Cutter::default(),
            meter: None,
            about: (query.to_owned(), record),
            told: None,
        };
        let role = Role::Publishing(Box::new(publish));
        if let Some(old) = self.streams.insert(stream, role) {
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
        let (class, bytes) = (frame.class, frame.payload.len());
        publish.time = frame.time;
        let read_at = wall_micros();
        if let Some(meter) = &mut publish.meter {
            meter.count(bytes, read_at)?;
        }
        if let Some(cut) = publish.cutter.note(&frame, read_at / 1000) {
            publish.publisher.push(cut.frame(frame.time), read_at);
        }
        let at = publish.publisher.push(frame, read_at);
        if let Some(at) = at
            && class == Class::Key
        {
            let read_micros = if self.records_reads {
                self.transport.polled_stamp()
            } else {
                0
            };
            publish.trace(at, bytes, read_micros);
        }
        if !self.is_hinted {
            self.is_hinted = hint(publish);
        }
        if self.records_reads && !publish.sampler.is_active() {
            self.records_reads = false;
            self.transport.stamp(0);
        }
        Ok(())
    }

    /// Sends the frames that were read.
    pub(super) fn pump_publishes(&mut self, own: &Rc<Client>, now: Instant) {
        self.each_publish(own, now, |publisher| publisher.send(now));
    }

    /// Something was read from the client: its publishers are alive.
    pub(super) fn confirm_publishes(&mut self, own: &Rc<Client>, now: Instant) {
        self.each_publish(own, now, |publisher| publisher.handle_traffic(now));
    }

    pub(super) fn handle_publish_timeouts(&mut self, own: &Rc<Client>, now: Instant) {
        // A client that is not read cannot prove that it is alive.
        let input = if self.ending.is_none() && !self.wants_input() {
            Input::Paused
        } else {
            Input::Read
        };
        self.each_publish(own, now, |publisher| publisher.handle_timeout(input, now));
    }

    fn each_publish(
        &mut self,
        own: &Rc<Client>,
        now: Instant,
        act: impl Fn(&mut Publisher<Uplink>),
    ) {
        let mut next = self.streams.keys().next().copied();
        while let Some(stream) = next {
            if let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) {
                act(&mut publish.publisher);
                self.drive_publish(own, stream, now);
            }
            let mut behind = self.streams.range(StreamId(stream.0.saturating_add(1))..);
            next = behind
                .next()
                .map(|(stream, _)| *stream)
                .filter(|it| *it > stream);
        }
    }

    /// Whether the client publishes this stream.
    pub(super) fn publishes(&self, stream: &str) -> bool {
        self.streams.values().any(|role| match role {
            Role::Publishing(publish) => publish.key.is_called(stream),
            Role::Playing(_) | Role::Recorded(_) => false,
        })
    }

    /// The message stream on which the client publishes what the script knows by this name.
    pub(super) fn find_told(&self, name: &str) -> Option<StreamId> {
        let mut streams = self.streams.iter();
        let found = streams.find(|(_, role)| match role {
            Role::Publishing(publish) => publish.told.as_deref() == Some(name),
            Role::Playing(_) | Role::Recorded(_) => false,
        });
        found.map(|(stream, _)| *stream)
    }

    fn find_publish(&mut self, id: PublicationId) -> Option<(StreamId, &mut Publish)> {
        self.streams
            .iter_mut()
            .find_map(|(stream, role)| match role {
                Role::Publishing(publish) if publish.id == id => Some((*stream, &mut **publish)),
                Role::Publishing(_) | Role::Playing(_) | Role::Recorded(_) => None,
            })
    }

    /// Carries out what the publisher on a message stream decides.
    fn drive_publish(&mut self, own: &Rc<Client>, stream: StreamId, now: Instant) {
        while let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream)
            && let Some(action) = publish.publisher.poll_output()
        {
            match action {
                Action::Accept => self.accept_publish(own, stream, now),
                Action::Refuse(cause) => self.refuse_publish(own, stream, cause, now),
                Action::End(cause) => self.terminate_publish(own, stream, cause, now),
                Action::Ping => {
                    debug!(client = own.number, stream = %publish.key, "is the publisher alive?");
                    self.ping();
                }
                Action::ToPlacement(message) => own.context.streams.tell(publish.id, message),
                Action::Notice(Notice::Resumed { pause }) => {
                    let pause_ms = pause.as_millis();
                    info!(stream = %publish.key, pause_ms, "publish resumed at an origin");
                }
                Action::Notice(Notice::Skipped { frames }) => {
                    debug!(stream = %publish.key, frames, "the replay did not reach back far enough");
                }
            }
        }
    }

    fn accept_publish(&mut self, own: &Rc<Client>, stream: StreamId, now: Instant) {
        let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) else {
            return;
        };
        let Some((request, mut phase)) = publish.request.take() else {
            return;
        };
        let epoch = publish.publisher.position().epoch;
        if epoch.0 == 0 {
            phase.set("selvage.standby", true);
            info!(client = own.number, stream = %publish.key, "standing by for another publisher");
        } else {
            phase.count("selvage.epoch", epoch.0);
            info!(client = own.number, stream = %publish.key, %epoch, "publishing");
        }
        self.records_reads |= publish.sampler.is_active();
        drop(phase);
        let recorded = publish.recorded.take();
        let (key, about) = (publish.key.clone(), std::mem::take(&mut publish.about));
        self.reply(request, Reply::Accept, now);
        let told = self.report_publish(own, &key, about);
        if let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) {
            publish.told = told;
        }
        if let Some(recorded) = recorded {
            self.notify_recorded(stream, recorded, now);
        }
        // Frames that the client sent early follow the reply.
        self.settle(own, now);
        if let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) {
            publish.publisher.pump();
        }
    }

    /// The origin says whether it records a publish.
    fn notify_recorded(&mut self, stream: StreamId, state: Recorded, now: Instant) {
        if state == Recorded::Recording
            && let Some(allowed) = self.allowed.get_mut(&stream)
        {
            allowed.note_recording();
        }
        let recording = match state {
            Recorded::Recording => Recording::Started,
            Recorded::Off => Recording::Off,
            Recorded::Full => Recording::Full,
            Recorded::Failed => Recording::Failed,
            Recorded::Unspecified => return,
        };
        let notice = session::Notice::Recording(recording);
        self.session.handle_notice(stream, notice, now);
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

/// Identifies a publisher: `publisher` in the query of its stream's name. Another with the same token
/// stands by instead of being refused. A token of more than
/// [`TOKEN_BYTES_MAX`](ledger::limits::TOKEN_BYTES_MAX) bytes is ignored.
fn publisher_token(query: &str) -> Bytes {
    let value = query
        .split('&')
        .find_map(|pair| pair.strip_prefix("publisher="))
        .unwrap_or_default();
    // A truncated token could be another publisher's.
    let is_usable = value.len() <= ledger::limits::TOKEN_BYTES_MAX;
    Bytes::copy_from_slice(if is_usable { value.as_bytes() } else { &[] })
}

/// Logs that a stream's key frames are so far apart that new viewers wait for their first picture.
/// Returns whether it did.
fn hint(publish: &Publish) -> bool {
    let apart = publish.publisher.key_frames_apart().unwrap_or_default();
    let is_far = apart > KEY_FRAMES_APART_MS;
    if is_far {
        info!(
            stream = %publish.key,
            "key frames are more than {} s apart: viewers who join wait for their first picture; \
             set the encoder's keyframe interval to 2 s",
            KEY_FRAMES_APART_MS / 1000
        );
    }
    is_far
}

/// The longest interval between key frames without a hint, milliseconds.
const KEY_FRAMES_APART_MS: u64 = 5_000;
