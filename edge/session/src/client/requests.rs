//! What a client asks: events of its session.

use std::rc::Rc;
use std::time::Instant;

use amf::Value;
use flv::Tracks;
use model::RecordMode;
use rtmp::StreamId;
use session::lookup::Activity;
use session::{
    Connect, Event, PlayStart, PlayWindow, Playback, PublishMode, Refusal, Reply, RequestId,
};
use tracing::{debug, info};

use super::Client;
use super::access::StreamRequest;
use super::spans::CONTEXT;
use super::state::{Ending, Role, State};
use edge_access::{self as access, Grant};
use edge_egress::Full;
use edge_egress::viewers::{Play, WatchedStream};
use edge_transport::Transport;

impl State {
    pub(super) fn handle_event(&mut self, own: &Rc<Client>, event: Event, now: Instant) {
        if matches!(
            event,
            Event::Play { .. } | Event::Object(_) | Event::Resume { .. }
        ) && let Err(full) = own.admitted.charge.admit_viewer(own.peer)
        {
            return self.expel(own, full.into(), now);
        }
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
            Event::Command(offer) => self.offer_command(own, *offer, now),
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
                let about = StreamRequest {
                    request,
                    stream,
                    query,
                };
                self.admit_publish(own, about, key, record, now);
            }
            Event::Play {
                request,
                stream,
                key,
                query,
                window,
                ..
            } => {
                self.note_tracks(&query);
                let about = StreamRequest {
                    request,
                    stream,
                    query,
                };
                self.admit_play(own, about, key, window, now);
            }
            Event::Frame { stream, frame } => self.take_frame(own, stream, frame, now),
            Event::Playback { stream, change } => self.change_playback(own, stream, change),
            Event::Finished { stream } => {
                self.grants.withdraw(stream);
                self.searching.retain(|_, of| *of != stream);
                if let Some(role) = self.streams.remove(&stream) {
                    self.drop_role(own, role);
                }
            }
            Event::BandwidthCheck => self.check_bandwidth(own, now),
            Event::Limited { why } => {
                if self.limits_logged < LIMITS_LOGGED {
                    self.limits_logged += 1;
                    info!(client = own.number, peer = %own.peer, why, "request refused");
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
        if connect.capabilities.multitrack() {
            self.tracks = Tracks::All;
        }
        self.note_tracks(&connect.query);
        self.admit_connection(own, request, connect, now);
    }

    /// FFmpeg reads multitrack messages, but does not announce it. So a URL can announce it, for the rest of the connection.
    fn note_tracks(&mut self, query: &str) {
        if Tracks::of_query(query) == Tracks::All {
            self.tracks = Tracks::All;
        }
    }

    /// The client may connect.
    pub(super) fn accept(
        &mut self,
        own: &Rc<Client>,
        request: RequestId,
        connect: &Connect,
        grant: &Grant<access::Connect>,
        now: Instant,
    ) {
        let settings = &own.context.settings;
        self.transport
            .begin(settings.chunk_size, &connect.flash_ver);
        self.begin_objects(connect, &settings.objects);
        self.limit_objects(own, grant);
        let log = settings.log.load(std::sync::atomic::Ordering::Relaxed);
        if connect.session.is_some() && log != 0 {
            self.session.name_log(log);
        }
        self.reply(request, Reply::Accept, now);
        self.count_in(own);
        if let Transport::Flows(flows) = &self.transport {
            match grant.may_peer() {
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
            || self.call_operation(own, request, name, args, now)
            || self.call_application(own, (request, name, args), now)
        {
            return;
        }
        self.spans.unknown_call(name, now);
        if let Some(request) = request {
            let why = format!("Method not found ({name}).");
            let cause = session::numbered::Cause::Application;
            self.reply(request, Reply::FailedBy(cause, why), now);
        }
    }

    pub(super) fn play(
        &mut self,
        own: &Rc<Client>,
        (request, id): (RequestId, StreamId),
        grant: Grant<access::Play>,
        window: PlayWindow,
        now: Instant,
    ) {
        if window.is_transition {
            return self.play_next(own, (request, id), grant, window, now);
        }
        if !window.start.begins_live(self.activity(id)) {
            return self.play_recorded(own, (request, id), grant, window);
        }
        let (path, live_only) = (grant.stream().path(), &own.context.settings.live_only);
        let may_be_recorded = window.start == PlayStart::LiveOrRecorded
            && !live_only.iter().any(|it| it.has(&path))
            && own.context.settings.gate.channel(grant.stream()) == ::access::gate::Channel::Absent
            && !grant.stream().is_rendition()
            && !own
                .context
                .settings
                .ingest
                .streams
                .jobs()
                .catalog()
                .is_on_demand(&path);
        if may_be_recorded {
            self.session
                .handle_notice(id, session::Notice::Searching, now);
        }
        self.play_live(own, (request, id), grant.clone(), window, now);
        if may_be_recorded {
            self.fall_back(own, id, grant, window, now);
        }
    }

    /// What a message stream does now.
    pub(super) fn activity(&self, id: StreamId) -> Activity {
        match self.streams.get(&id) {
            None => Activity::Idle,
            Some(Role::Recorded(_)) => Activity::Recording,
            Some(Role::Playing(_) | Role::Publishing(_)) => Activity::Live,
        }
    }

    /// Plays a stream from the live point on.
    pub(super) fn play_live(
        &mut self,
        own: &Rc<Client>,
        (request, id): (RequestId, StreamId),
        grant: Grant<access::Play>,
        window: PlayWindow,
        now: Instant,
    ) {
        if let Some(old) = self.streams.remove(&id) {
            self.drop_role(own, old);
        }
        let key = grant.stream();
        let stream = match own.context.viewers.open(&grant, grant.trace().place()) {
            Ok(stream) => stream,
            Err(full) => return self.refuse_play(own, request, &grant, full, now),
        };
        debug!(client = own.number, stream = %key, "playing");
        self.reply(request, Reply::Accept, now);
        if !self.is_playing(&stream) {
            stream.add(own.clone());
        }
        let join_age = own.context.settings.join_age;
        let play = Play::new(id, (stream, grant), (window, self.tracks), join_age);
        self.waiting.add(&play, now);
        self.streams.insert(id, Role::Playing(Box::new(play)));
    }

    /// The client may play, but there is no room for it.
    pub(super) fn refuse_play(
        &mut self,
        own: &Client,
        request: RequestId,
        grant: &Grant<access::Play>,
        full: Full,
        now: Instant,
    ) {
        grant.trace().close(full.into());
        if self.limits_logged < LIMITS_LOGGED && full == Full::Streams {
            self.limits_logged += 1;
            info!(client = own.number, peer = %own.peer, stream = %grant.stream(), "play refused: limits.streams is reached");
        }
        let description = full.to_string();
        self.reply(request, Reply::Refuse(Refusal::Failed { description }), now);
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

/// How often the log says that one client reached a limit. A client can do so at will.
pub(super) const LIMITS_LOGGED: u32 = 8;
