//! The state of a client: its transport and session, and what its message streams do.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Instant;

use node::telemetry::frames::wall_micros;
use rtmp::StreamId;
use session::timeouts::Timeouts;
use session::{CloseReason, Event, Notice, Output, Refusal, Reply, RequestId, ServerSession};
use tokio::time::{Sleep, sleep};
use tracing::info;

use super::Client;
use super::access::Grants;
use super::application::Application;
use super::figures::Figures;
use super::objects::Objects;
use super::pace::Pace;
use super::publishing::Publish;
use super::reading::Pauses;
use super::spans::Spans;
use super::waiting::Waiting;
use crate::context::Context;
use edge_config::limits::{CLIENT_QUESTIONS_MAX, OUTBOX_HIGH_WATER, OUTBOX_MAX};
use edge_egress::viewers::{Next, Play, Recorded};
use edge_observe::trace::{Fault, Watch};
use edge_transport::Transport;

/// See the [module](self).
pub struct State {
    pub(super) transport: Transport,
    pub(super) pauses: Pauses,
    /// Wakes the client's task at its next deadline.
    pub(super) timer: Pin<Box<Sleep>>,
    /// The client has more input than it may send without a turn.
    pub(super) awaits_turn: bool,
    pub(super) session: ServerSession,
    pub(super) streams: BTreeMap<StreamId, Role>,
    pub(super) objects: Objects,
    /// Updates of objects are queued, and the shard will flush them.
    pub(super) is_updated: bool,
    /// What the client has to do with the script of its application.
    pub(super) application: Application,
    /// How much media the script lets it have.
    pub(super) pace: Pace,
    /// The tracks that the client gets of the streams that it plays.
    pub(super) tracks: flv::Tracks,
    /// What operators learn of the client.
    pub(super) figures: Figures,
    /// What the gate has granted.
    pub(super) grants: Grants,
    /// Bytes that it has sent since its oldest request that waits at the gate.
    pub(super) early: usize,
    /// Bytes that count against the shard's budget for clients who may not publish.
    pub(super) held: usize,
    /// Bytes that the budget charges beyond the price of the connection.
    pub(super) charged: u64,
    /// Bytes that its socket has taken.
    pub(super) taken: u64,
    /// Requests for recordings that are being looked for.
    pub(super) searching: BTreeMap<RequestId, StreamId>,
    /// Spans of the client's requests.
    pub(super) spans: Spans,
    /// Traced plays without media yet.
    pub(super) waiting: Waiting,
    /// Traced frames that the client is watched for.
    pub(super) watch: Watch,
    /// The client publishes frames that may be traced: the time of each read is recorded.
    pub(super) records_reads: bool,
    /// How often the log says that the client reached a limit.
    pub(super) limits_logged: u32,
    pub(super) timeouts: Timeouts,
    pub(super) ending: Option<Ending>,
}

/// What a message stream does.
pub(super) enum Role {
    Publishing(Box<Publish>),
    Playing(Box<Play>),
    /// A recording.
    Recorded(Box<Recorded>),
}

/// Why a connection ends.
#[derive(Debug)]
pub(super) enum Ending {
    /// The session is over. Queued bytes are still written.
    Session(CloseReason),
    /// The connection cannot be used any more.
    Broken(String),
}

impl State {
    pub(super) fn new(transport: Transport, context: &Context, seed: u64, now: Instant) -> Self {
        let mut setup = context.settings.session.clone();
        setup.seed = seed;
        Self {
            transport,
            pauses: Pauses::default(),
            timer: Box::pin(sleep(super::IDLE)),
            awaits_turn: false,
            session: ServerSession::new(setup, now),
            streams: BTreeMap::new(),
            objects: Objects::new(context.draw_session()),
            is_updated: false,
            application: Application::default(),
            pace: Pace::default(),
            tracks: flv::Tracks::First,
            figures: Figures::default(),
            grants: Grants::default(),
            early: 0,
            held: 0,
            charged: 0,
            taken: 0,
            searching: BTreeMap::new(),
            spans: Spans::new(context.settings.trace_clients),
            waiting: Waiting::default(),
            watch: Watch::default(),
            records_reads: false,
            limits_logged: 0,
            timeouts: Timeouts::new(now),
            ending: None,
        }
    }

    // ----- input

    /// Something was read from the client.
    pub(super) fn handle_traffic(&mut self, own: &Rc<Client>, now: Instant) {
        self.session.handle_traffic(now);
        self.confirm_publishes(own, now);
        own.note_traffic();
    }

    /// Records when bytes were read, if a frame among them may be traced.
    pub(super) fn stamp(&mut self) {
        if self.records_reads {
            self.transport.stamp(wall_micros());
        }
    }

    /// Whether the client may be read: it receives our responses, its publishes get on, and it is not being
    /// closed.
    pub(super) fn wants_input(&self) -> bool {
        self.ending.is_none()
            && self.transport.queued_responses() < OUTBOX_HIGH_WATER
            && !self.objects.requests.is_full()
            && !self.application.is_releasing()
            && (!self.grants.is_asking() || !self.session.is_full())
            && self.grants.undecided() < CLIENT_QUESTIONS_MAX
            && self.streams.values().all(|role| match role {
                Role::Publishing(publish) if publish.publication.ingest.is_requested() => {
                    !self.session.is_full()
                }
                Role::Publishing(publish) => publish.publication.ingest.wants_frames(),
                Role::Playing(_) | Role::Recorded(_) => true,
            })
    }

    /// Stops RTMFP flows while the client may not be read.
    pub(super) fn hold_flows(&mut self) {
        // This runs for each viewer and write, and the answer takes a look at all parts of the client.
        if !matches!(self.transport, Transport::Flows(_)) {
            return;
        }
        let is_held = !self.wants_input() && self.ending.is_none();
        if let Transport::Flows(flows) = &mut self.transport {
            flows.hold(is_held);
        }
    }

    // ----- output

    /// Acts on everything that the session puts out.
    pub(super) fn settle(&mut self, own: &Rc<Client>, now: Instant) {
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Message(message) => self.transport.write_message(&message),
                // Most events are frames, and a call of the large `handle_event` is costly.
                Output::Event(Event::Frame { stream, frame }) => {
                    self.take_frame(own, stream, frame, now);
                }
                Output::Event(event) => self.handle_event(own, event, now),
            }
        }
        self.collect();
    }

    /// Writes the session's messages after an update of an object, which causes no events.
    pub(super) fn write_messages(&mut self) {
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Message(message) => self.transport.write_message(&message),
                Output::Event(Event::Closed { reason }) => self.end(Ending::Session(reason)),
                Output::Event(event) => {
                    tracing::error!(?event, "an update of a shared object has caused an event");
                }
            }
        }
        self.collect();
    }

    /// Queues encoded messages, and ends a client that requests more than it receives.
    pub(super) fn collect(&mut self) {
        self.transport.collect();
        if self.transport.queued() > OUTBOX_MAX {
            let why = "the client sends requests and does not receive the responses";
            self.end(Ending::Broken(why.into()));
        }
    }

    /// Queues media for the client's plays, as much as one write can take.
    pub(super) fn fill(&mut self, own: &Rc<Client>) {
        self.collect();
        self.pace.begin();
        // After the end of a session the client gets its status, and no more media.
        if self.ending.is_some() {
            return;
        }
        self.flush_objects();
        let streams: Vec<StreamId>;
        // Nearly every client has one stream, and needs no list.
        let only = self.streams.first_key_value().map(|(stream, _)| *stream);
        let turns: &[StreamId] = match &only {
            Some(stream) if self.streams.len() == 1 => std::slice::from_ref(stream),
            Some(_) => {
                streams = self.streams.keys().copied().collect();
                &streams
            }
            None => &[],
        };
        for stream in turns {
            while !self.release_if_caught_up(*stream) && self.write_in_pace(own, *stream) {}
        }
    }

    /// A quick check for the usual case in which [`Self::write_in_pace`] would find nothing.
    fn release_if_caught_up(&mut self, stream: StreamId) -> bool {
        match (self.streams.get_mut(&stream), &self.transport) {
            (Some(Role::Playing(play)), Transport::Bytes(_)) => play.release_if_caught_up(),
            _ => false,
        }
    }

    /// As [`Self::write_next`], unless the client has what the script of its application lets it have.
    fn write_in_pace(&mut self, own: &Rc<Client>, stream: StreamId) -> bool {
        if !self.pace.is_set() {
            return self.write_next(own, stream);
        }
        let now = Instant::now();
        if !self.pace.admit(now) {
            return false;
        }
        let before = self.transport.offered();
        let goes_on = self.write_next(own, stream);
        let more = self.transport.offered().saturating_sub(before);
        self.pace.spend(more, now);
        goes_on
    }

    /// Queues the next media of a play. Returns whether more may follow.
    fn write_next(&mut self, own: &Rc<Client>, stream: StreamId) -> bool {
        match self.streams.get_mut(&stream) {
            Some(Role::Playing(play)) => {
                match play.write_next(&mut self.transport, &mut self.watch) {
                    Next::Written => self.waiting.handle_media(play),
                    Next::Notice(notice) => {
                        if notice == Notice::InsufficientBandwidth {
                            play.trace().fail(Fault::SKIPPED);
                        }
                        self.notify_play(own, stream, notice);
                    }
                    Next::Transitioned(old) => self.end_transition(own, stream, *old),
                    Next::Recording => self.leave_live(own, stream),
                    Next::Nothing => return false,
                }
                true
            }
            Some(Role::Recorded(play)) => {
                let step = play.write_next(&mut self.transport);
                self.handle_step(own, stream, step)
            }
            Some(Role::Publishing(_)) | None => false,
        }
    }

    /// Sends a notice that precedes the next media of a play.
    fn notify_play(&mut self, own: &Rc<Client>, stream: StreamId, notice: Notice) {
        let now = Instant::now();
        if notice == Notice::InsufficientBandwidth {
            own.context.metrics.skips.inc();
        }
        if matches!(notice, Notice::Complete { .. })
            && let Some(role) = self.streams.remove(&stream)
        {
            self.drop_role(own, role);
        }
        self.session.handle_notice(stream, notice, now);
        self.settle(own, now);
    }

    // ----- end

    pub(super) fn end(&mut self, ending: Ending) {
        self.transport.drop_input();
        if !matches!(self.ending, Some(Ending::Broken(_))) {
            self.ending = Some(ending);
            self.timeouts.handle_end(Instant::now());
        }
    }

    /// The client violated the protocol or a limit: closes its connection, with a status if it was
    /// connected to an application.
    pub(super) fn expel(&mut self, own: &Rc<Client>, fault: Fault, now: Instant) {
        self.close_traces(&fault);
        let why = fault.text.into_owned();
        if !self.transport.is_open() || !self.objects.is_connected() {
            return self.end(Ending::Broken(why));
        }
        info!(client = own.number, peer = %own.peer, why, "closing a client's connection");
        // A session that found the violation itself has sent a status, and ignores this.
        let reason = Refusal::Failed { description: why };
        self.session.close(reason, now);
        self.settle(own, now);
        self.end(Ending::Session(CloseReason::Closed));
    }

    /// The connection ends for this reason, and with it everything that the client publishes and plays.
    pub(super) fn close_traces(&self, fault: &Fault) {
        for trace in self.grants.traces() {
            trace.close(fault.clone());
        }
    }

    /// The client has violated the protocol. The error may quote its messages, so traces do not have it.
    pub(super) fn expel_for(&mut self, own: &Rc<Client>, error: String, now: Instant) {
        let why = "The client has violated the protocol. The log has details.";
        self.close_traces(&Fault::new("protocol_error", why));
        self.expel(own, Fault::new("protocol_error", error), now);
    }

    pub(super) fn reply(&mut self, request: RequestId, reply: Reply, now: Instant) {
        if let Err(error) = self.session.handle_reply(request, reply, now) {
            // A bug of ours, which concerns only this client.
            self.end(Ending::Broken(error.to_string()));
        }
    }

    /// A message stream does something else, or the client is gone.
    pub(super) fn drop_role(&mut self, own: &Rc<Client>, role: Role) {
        self.count_plays(own, None);
        match role {
            Role::Publishing(publish) => self.end_publish(own, *publish),
            Role::Recorded(play) => {
                if let Some(live) = play.live() {
                    self.leave_stream(own, live);
                }
            }
            Role::Playing(mut play) => {
                self.end_waiting(own, &play);
                self.watch.end_play(play.id());
                let before = play.take_before();
                for play in [Some(play), before].into_iter().flatten() {
                    self.leave_stream(own, play.stream());
                }
            }
        }
    }
}
