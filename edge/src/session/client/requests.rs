//! What a client asks: events of its session.

use std::rc::Rc;
use std::time::Instant;

use amf::Value;
use model::{RecordMode, StreamKey};
use node::telemetry::Phase;
use rtmp::StreamId;
use session::{
    Connect, Event, PlayStart, PlayWindow, Playback, PublishMode, Refusal, Reply, RequestId,
};
use tracing::{debug, info};

use super::access::{Asked, Wish};
use super::spans::CONTEXT;
use super::state::{Ending, Role, State};
use super::{Client, admission};
use crate::access::{Presented, log_in};
use crate::egress::viewers::{Play, WatchedStream};
use crate::transport::Transport;

impl State {
    pub(super) fn handle_event(&mut self, own: &Rc<Client>, event: Event, now: Instant) {
        match event {
            Event::Connect { request, connect } => self.connect(own, request, connect, now),
            Event::Object(request) => self.request_object(own, request, now),
            Event::Resume {
                request,
                session,
                next,
            } => self.resume_objects(own, request, (session, next), now),
            Event::Call {
                request,
                name,
                args,
            } => self.call(own, request, &name, &args, now),
            Event::Command { name, args } => self.report_command(own, name, &args),
            Event::Answer {
                call,
                is_result,
                value,
            } => self.answer_application(own, call, is_result, value),
            Event::Length {
                request,
                key,
                query,
            } => self.tell_length(own, request, (key, &query), now),
            Event::Publish {
                request,
                stream,
                key,
                query,
                mode,
            } => {
                let record = match mode {
                    PublishMode::Live => None,
                    PublishMode::Record => Some(RecordMode::Replace),
                    PublishMode::Append => Some(RecordMode::Append),
                    PublishMode::AppendWithGap => Some(RecordMode::AppendWithGap),
                };
                let asked = Asked {
                    wish: Wish::Publish(record),
                    key,
                    query,
                    bitrate: None,
                };
                self.admit(own, (request, stream), asked, now);
            }
            Event::Play {
                request,
                stream,
                key,
                query,
                window,
                ..
            } => {
                let asked = Asked {
                    wish: Wish::Play(window),
                    key,
                    query,
                    bitrate: None,
                };
                self.admit(own, (request, stream), asked, now);
            }
            Event::Frame { stream, frame } => {
                if let Err(why) = self.push_frame(own, stream, frame) {
                    self.expel(own, why, now);
                }
            }
            Event::Playback { stream, change } => self.change_playback(own, stream, change),
            Event::Finished { stream } => {
                self.asking.remove(&stream);
                self.searching.retain(|_, of| *of != stream);
                if let Some(role) = self.streams.remove(&stream) {
                    self.drop_role(own, role);
                }
            }
            Event::BandwidthCheck => self.check_bandwidth(own, now),
            Event::Limited { why } => {
                if self.limits_logged < LIMITS_LOGGED {
                    self.limits_logged += 1;
                    info!(client = own.number, peer = %own.peer, ?why, "request refused");
                }
            }
            Event::PeerInfo { addresses } => {
                if let Transport::Flows(flows) = &self.transport {
                    flows.report(addresses);
                }
            }
            Event::Closed { reason } => self.end(Ending::Session(reason)),
        }
    }

    fn connect(
        &mut self,
        own: &Rc<Client>,
        request: RequestId,
        connect: Box<Connect>,
        now: Instant,
    ) {
        debug!(client = own.number, at = %connect.at, flash = connect.flash_ver, "connect");
        self.figures.connect(&connect);
        let settings = &own.context.settings;
        if let Transport::Flows(_) = self.transport
            && admission::has_key(&connect, &settings.pass)
        {
            own.is_own_member.set(true);
            return self.accept(own, request, &connect, now);
        }
        if let (Transport::Flows(_), Some(key)) = (&self.transport, &settings.developer_key)
            && !admission::has_key(&connect, key)
        {
            let refusal = admission::refusal();
            return self.reply(request, Reply::Refuse(refusal), now);
        }
        if own.is_ours {
            return self.connect_ours(own, request, connect, now);
        }
        let policy = settings.access.now();
        let address = own.peer.ip();
        if policy.refuses(address) || settings.access.keeps_out(address, now) {
            info!(client = own.number, peer = %own.peer, "refused by access.refuse or an operator");
            let refusal = Refusal::Rejected {
                description: "Clients from this address are refused.".to_owned(),
                application: Value::Undefined,
            };
            return self.reply(request, Reply::Refuse(refusal), now);
        }
        let user = match log_in(&policy, &connect, own.peer.ip()) {
            Ok(user) => user,
            Err((description, is_wrong)) => {
                let refusal = Refusal::Rejected {
                    description,
                    application: Value::Undefined,
                };
                if is_wrong {
                    info!(client = own.number, peer = %own.peer, "access refused: wrong user or password");
                    return self.refuse_slowly(own, request, refusal, now);
                }
                return self.reply(request, Reply::Refuse(refusal), now);
            }
        };
        self.presented = Presented::of(&connect, user);
        if own.context.apps.has(&connect.at.app) {
            return self.enter_application(own, request, connect);
        }
        self.accept(own, request, &connect, now);
    }

    /// The client may connect.
    pub(super) fn accept(
        &mut self,
        own: &Rc<Client>,
        request: RequestId,
        connect: &Connect,
        now: Instant,
    ) {
        let settings = &own.context.settings;
        let (policy, address) = (settings.access.now(), own.peer.ip());
        self.transport.begin(settings.chunk_size);
        self.begin_objects(connect, &settings.objects);
        self.limit_objects(own, &policy, &connect.at);
        self.reply(request, Reply::Accept, now);
        self.count_in(own);
        if let Transport::Flows(flows) = &self.transport {
            match self.presented.may_peer(&policy, address, &connect.at) {
                _ if own.is_own_member.get() => flows.list(&connect.at),
                Ok(()) => flows.list(&connect.at),
                Err(why) => {
                    info!(client = own.number, peer = %own.peer, %why, "not introduced to others");
                }
            }
        }
        // When the others were asked, it had not said yet whether it can reconnect.
        if own.context.is_draining.get() {
            self.session.request_reconnect(None, now);
        }
    }

    fn call(
        &mut self,
        own: &Rc<Client>,
        request: Option<RequestId>,
        name: &str,
        args: &[Value],
        now: Instant,
    ) {
        if name == CONTEXT && request.is_none() {
            return self.spans.set_context(args);
        }
        if name == fabric::GROUPS_DOOR && own.is_ours && self.figures.agent() == fabric::RELAY {
            return self.tell_door(own, request, now);
        }
        if self.call_object(own, (request, name, args), now)
            || self.call_application(own, (request, name, args), now)
        {
            return;
        }
        self.spans.unknown_call(name, now);
        if let Some(request) = request {
            let why = format!("Method not found ({name}).");
            self.reply(request, Reply::Failed(why), now);
        }
    }

    pub(super) fn play(
        &mut self,
        own: &Rc<Client>,
        (request, id): (RequestId, StreamId),
        key: &StreamKey,
        window: PlayWindow,
        now: Instant,
    ) {
        if window.is_transition {
            return self.play_next(own, (request, id), key, window, now);
        }
        let is_queued = matches!(self.streams.get(&id), Some(Role::Recorded(_)));
        match window.start {
            // A playlist continues with recordings.
            PlayStart::Live | PlayStart::LiveOrRecorded if !is_queued => {
                self.play_live(own, (request, id), key, window, now);
                if window.start == PlayStart::LiveOrRecorded {
                    self.fall_back(own, id, key, window);
                }
            }
            PlayStart::Live | PlayStart::LiveOrRecorded | PlayStart::Recorded(_) => {
                self.play_recorded(own, (request, id), key, window);
            }
        }
    }

    /// Plays a stream from the live point on.
    pub(super) fn play_live(
        &mut self,
        own: &Rc<Client>,
        (request, id): (RequestId, StreamId),
        key: &StreamKey,
        window: PlayWindow,
        now: Instant,
    ) {
        if let Some(old) = self.streams.remove(&id) {
            self.drop_role(own, old);
        }
        let mut phase = self.spans.begin("play");
        describe(own, &mut phase, key);
        let Some(stream) = own.context.viewers.open(key, phase.place()) else {
            phase.fail(FULL);
            info!(
                client = own.number,
                peer = %own.peer,
                stream = %key,
                "play refused: limits.streams is reached"
            );
            let description = FULL.to_owned();
            self.reply(request, Reply::Refuse(Refusal::Failed { description }), now);
            return;
        };
        debug!(client = own.number, stream = %key, "playing");
        self.spans.begin_play(id, phase, now);
        self.reply(request, Reply::Accept, now);
        if !self.is_playing(&stream) {
            stream.add(own.clone());
        }
        let play = Play::new(id, stream, window, own.context.settings.join_age);
        self.streams.insert(id, Role::Playing(Box::new(play)));
    }

    /// Whether one of the client's message streams plays `stream`, or will.
    pub(super) fn is_playing(&self, stream: &WatchedStream) -> bool {
        self.streams.values().any(|role| match role {
            Role::Playing(play) => play.reads(stream),
            Role::Recorded(play) => play.live().is_some_and(|it| std::ptr::eq(&**it, stream)),
            Role::Publishing(_) => false,
        })
    }

    /// The client no longer plays a stream, unless another of its message streams does.
    pub(super) fn leave_stream(&self, own: &Rc<Client>, stream: &WatchedStream) {
        if !self.is_playing(stream) {
            own.context.viewers.leave(stream, own);
        }
    }

    fn change_playback(&mut self, own: &Rc<Client>, stream: StreamId, change: Playback) {
        if let Playback::Seek(_) | Playback::Paused { .. } = change {
            // Only the recording has what is not live.
            self.leave_live(own, stream);
        }
        let play = match self.streams.get_mut(&stream) {
            Some(Role::Playing(play)) => play,
            Some(Role::Recorded(play)) => {
                return match change {
                    Playback::Audio(wanted) => play.receive_audio(wanted),
                    Playback::Video(wanted) => play.receive_video(wanted),
                    Playback::Paused { is_paused, at_ms } => play.pause(is_paused, at_ms),
                    Playback::Seek(to_ms) => play.seek(to_ms),
                    Playback::Buffer(ms) => play.set_buffer(ms),
                };
            }
            Some(Role::Publishing(_)) | None => return,
        };
        if let Playback::Video(_) | Playback::Paused { .. } = change {
            self.watch.forget_unread(stream);
        }
        match change {
            Playback::Audio(wanted) => play.receive_audio(wanted),
            Playback::Video(wanted) => play.receive_video(wanted),
            Playback::Paused { is_paused, .. } => play.pause(is_paused),
            // Live streams do not depend on the client's buffer, and cannot seek.
            Playback::Buffer(_) | Playback::Seek(_) => {}
        }
    }
}

/// Attributes of a client's request for a stream.
pub(super) fn describe(client: &Client, phase: &mut Phase, key: &StreamKey) {
    if phase.is_wanted() {
        phase.show("selvage.stream.key", key);
        phase.count("selvage.client", client.number);
        phase.set("network.protocol.name", client.protocol.name());
    }
}

/// How often the log says that one client reached a limit. A client can do so at will.
pub(super) const LIMITS_LOGGED: u32 = 8;

/// Status for a client when a limit on streams is reached.
pub(super) const FULL: &str = "The server holds as many streams as it may.";
