//! One message stream: a publisher, a player, or neither.
//!
//! ```text
//!            publish            Accept
//!   Idle ───────────▶ AwaitingPublish ──▶ Publishing
//!    ▲  ◀── Refuse ───┘                      │
//!    ├◀── closeStream, publish(false), Superseded, Lost
//!    │        play              Accept
//!    ├───────────────▶ AwaitingPlay ─────▶ Playing
//!    ├◀── Refuse ──────┘                     │
//!    └◀── closeStream, play(false), Complete
//! ```
//!
//! Media that arrive before a publish is decided are buffered ([`EarlyMedia`]).

mod playing;
mod position;
mod publishing;

use std::collections::VecDeque;
use std::time::Instant;

use model::{AppInstance, Unwrapper};
use rtmp::{StreamId, UserControl};

use crate::arguments::Switch;
use crate::command::Command;
use crate::early::{EarlyBudget, EarlyMedia};
use crate::event::{Event, Notice, PublishMode, Recording, Refusal, RequestId};
use crate::outbox::Outbox;
use crate::refusal;
use crate::requests::Requests;
use crate::status::{Code, Status};
use playing::{Preferences, Track};
use position::{Deferred, Source};
pub(crate) use publishing::MediaResult;

/// The parts of the session that a stream uses.
pub(crate) struct StreamContext<'a> {
    pub(crate) out: &'a mut Outbox,
    pub(crate) requests: &'a mut Requests,
    pub(crate) early_budget: &'a mut EarlyBudget,
    pub(crate) at: &'a AppInstance,
    /// The query string of the address that the client connected to.
    pub(crate) query: &'a str,
    pub(crate) sample_access: SampleAccess,
}

/// Whether players may access the samples of what they play (`audioSampleAccess` and
/// `videoSampleAccess` of Flash Media Server).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SampleAccess {
    /// `SoundMixer.computeSpectrum()`.
    pub audio: bool,
    /// `BitmapData.draw()`.
    pub video: bool,
}

/// One message stream of a connection.
#[derive(Debug)]
pub(crate) struct Stream {
    id: StreamId,
    preferences: Preferences,
    state: State,
    /// When a status told the peer that its publish was refused or ended, unless it has begun
    /// another.
    refused: Option<Instant>,
    deferred: Deferred,
    /// What is played. A recording stays here when it is complete, for a later `seek`.
    last: Option<Play>,
}

#[derive(Debug)]
enum State {
    Idle,
    AwaitingPublish {
        request: RequestId,
        publish: Publish,
        early: EarlyMedia,
    },
    Publishing {
        publish: Publish,
        clock: Unwrapper,
    },
    AwaitingPlay {
        request: RequestId,
        play: Play,
    },
    Playing {
        name: String,
        flow: Flow,
        /// It is a recording: the player may seek, and others may follow.
        is_recorded: bool,
        queue: VecDeque<Queued>,
        /// What follows at a key frame (`play2`).
        transition: Option<Next>,
    },
}

/// What a player has asked for with `play2`, until it begins.
#[derive(Debug)]
struct Next {
    /// Until it is accepted.
    request: Option<RequestId>,
    play: Play,
    is_recorded: bool,
}

/// A recording that a player has appended to the one that it plays.
#[derive(Debug)]
struct Queued {
    /// Until it is accepted.
    request: Option<RequestId>,
    name: String,
}

#[derive(Debug)]
struct Publish {
    /// The name as the client wrote it, without the query string.
    name: String,
    mode: PublishMode,
    /// The state of the recording that the client was last sent.
    recording: Option<Recording>,
}

#[derive(Debug)]
struct Play {
    source: Source,
    /// The player has sought in a recording that was complete.
    is_replay: bool,
    /// The name as the client wrote it, without the query string.
    name: String,
    switch: Switch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    Running,
    Paused,
}

/// How a client ended its publish or play.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The message stream remains: `closeStream`, `publish(false)`, `play(false)`,
    /// `FCUnpublish`.
    Stop,
    /// `deleteStream`. A player gets no status, because it has no stream left to receive it on.
    Delete,
    /// Another play follows.
    Replace,
}

impl Stream {
    pub(crate) const fn new(id: StreamId) -> Self {
        Self {
            id,
            preferences: Preferences {
                audio: true,
                video: true,
                buffer_ms: None,
            },
            state: State::Idle,
            refused: None,
            deferred: Deferred::NONE,
            last: None,
        }
    }

    pub(crate) const fn id(&self) -> StreamId {
        self.id
    }

    /// Whether it publishes, or has requested to publish, `name` without a query string.
    pub(crate) fn publishes(&self, name: &str) -> bool {
        match &self.state {
            State::AwaitingPublish { publish, .. } | State::Publishing { publish, .. } => {
                publish.name == name
            }
            State::Idle | State::AwaitingPlay { .. } | State::Playing { .. } => false,
        }
    }

    /// Handles a NetStream command. Returns false if it is none.
    pub(crate) fn handle_command(
        &mut self,
        command: &Command,
        now: Instant,
        cx: &mut StreamContext<'_>,
    ) -> bool {
        match command.name.as_str() {
            "publish" => self.publish(command, now, cx),
            "play" => self.play(command, cx),
            "play2" => self.play2(command, cx),
            "pause" | "pauseRaw" => self.pause(command, cx),
            "seek" => self.seek(command, cx),
            "receiveAudio" => self.receive(command, cx, Track::Audio),
            "receiveVideo" => self.receive(command, cx, Track::Video),
            "closeStream" => self.end(End::Stop, cx),
            _ => return false,
        }
        true
    }

    /// Ends the publish or play, if there is one, with one [`Event::Finished`].
    pub(crate) fn end(&mut self, how: End, cx: &mut StreamContext<'_>) {
        (self.deferred, self.last) = (Deferred::NONE, None);
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Idle => return,
            State::AwaitingPublish { request, early, .. } => {
                cx.requests.close(request);
                early.release(cx.early_budget);
            }
            State::AwaitingPlay { request, .. } => cx.requests.close(request),
            State::Publishing { publish, .. } => self.send_unpublished(&publish, cx),
            State::Playing {
                name,
                queue,
                transition,
                ..
            } => {
                close_requests(&queue, transition.as_ref(), cx);
                match how {
                    End::Stop => self.send_stopped(&name, cx),
                    End::Delete | End::Replace => {}
                }
            }
        }
        cx.out.event(Event::Finished { stream: self.id });
    }

    /// The shell has accepted the publish or play of `request`.
    pub(crate) fn accept(
        &mut self,
        request: RequestId,
        is_recorded: bool,
        cx: &mut StreamContext<'_>,
    ) {
        if let Some(queued) = self.queued(request) {
            queued.request = None;
            return;
        }
        if self.accept_transition(request, is_recorded, cx) {
            return;
        }
        match std::mem::replace(&mut self.state, State::Idle) {
            State::AwaitingPublish {
                request: open,
                publish,
                early,
            } if open == request => {
                self.send_published(&publish, cx);
                let (frames, clock) = early.release(cx.early_budget);
                for frame in frames {
                    cx.out.event(Event::Frame {
                        stream: self.id,
                        frame,
                    });
                }
                self.state = State::Publishing { publish, clock };
            }
            State::AwaitingPlay {
                request: open,
                play,
            } if open == request => {
                if !play.is_replay {
                    if is_recorded {
                        cx.out.control(UserControl::StreamIsRecorded(self.id));
                    }
                    self.send_playing(&play, cx);
                }
                self.state = State::Playing {
                    name: play.name.clone(),
                    flow: Flow::Running,
                    is_recorded,
                    queue: VecDeque::new(),
                    transition: None,
                };
                self.report_preferences(cx);
                self.begin_at_position(play, cx);
            }
            other @ (State::Idle
            | State::AwaitingPublish { .. }
            | State::Publishing { .. }
            | State::AwaitingPlay { .. }
            | State::Playing { .. }) => self.state = other,
        }
    }

    /// The shell has refused the publish or play of `request`.
    pub(crate) fn refuse(
        &mut self,
        request: RequestId,
        refusal: Refusal,
        now: Instant,
        cx: &mut StreamContext<'_>,
    ) {
        if let Some(queued) = self.queued(request) {
            let status = refusal::play(&std::mem::take(&mut queued.name), refusal);
            self.drop_queued(request);
            return cx.out.status(self.id, status);
        }
        if let Some(next) = self.take_refused(request) {
            return cx
                .out
                .status(self.id, refusal::play(&next.play.name, refusal));
        }
        match std::mem::replace(&mut self.state, State::Idle) {
            State::AwaitingPublish {
                request: open,
                publish,
                early,
            } if open == request => {
                early.release(cx.early_budget);
                self.refused = Some(now);
                let status = refusal::publish(&publish.name, refusal);
                cx.out.status(self.id, status);
            }
            State::AwaitingPlay {
                request: open,
                play,
            } if open == request => {
                let status = refusal::play(&play.name, refusal);
                cx.out.status(self.id, status);
            }
            other @ (State::Idle
            | State::AwaitingPublish { .. }
            | State::Publishing { .. }
            | State::AwaitingPlay { .. }
            | State::Playing { .. }) => self.state = other,
        }
    }

    /// Handles a notice of the shell. One that does not fit the state is ignored: a command of
    /// the peer has crossed it.
    pub(crate) fn handle_notice(
        &mut self,
        notice: Notice,
        now: Instant,
        cx: &mut StreamContext<'_>,
    ) {
        match notice {
            Notice::Recording(recording) => return self.handle_recording(recording, cx),
            Notice::Recorded => return self.turn_to_recording(cx),
            Notice::Searching => return self.deferred.is_searching = true,
            Notice::Searched => return self.end_search(cx),
            Notice::Switched => return self.switch(cx),
            Notice::Transitioned => return self.end_transition(cx),
            Notice::Published
            | Notice::Unpublished
            | Notice::InsufficientBandwidth
            | Notice::Complete { .. }
            | Notice::Superseded
            | Notice::Evicted
            | Notice::Lost => {}
        }
        match (&self.state, notice) {
            (State::Playing { name, .. }, Notice::Published) => {
                cx.out
                    .status(self.id, Status::stream(Code::PlayPublishNotify, name));
            }
            (State::Playing { name, .. }, Notice::Unpublished) => {
                cx.out
                    .status(self.id, Status::stream(Code::PlayUnpublishNotify, name));
            }
            (State::Playing { name, .. }, Notice::InsufficientBandwidth) => {
                cx.out.status(
                    self.id,
                    Status::stream(Code::PlayInsufficientBandwidth, name),
                );
            }
            (
                State::Playing {
                    name,
                    queue,
                    transition,
                    is_recorded,
                    ..
                },
                Notice::Complete { ms, bytes },
            ) => {
                self.last.take_if(|_| !is_recorded);
                close_requests(queue, transition.as_ref(), cx);
                #[allow(clippy::cast_precision_loss, reason = "doubles are all that AMF has")]
                let (seconds, bytes) = (ms as f64 / 1_000.0, bytes as f64);
                let complete = Status::stream(Code::PlayComplete, name)
                    .with("duration", seconds)
                    .with("bytes", bytes)
                    .info(cx.out.client_id());
                cx.out.data(self.id, &["onPlayStatus".into(), complete]);
                self.send_stopped(name, cx);
                self.state = State::Idle;
            }
            (State::Publishing { publish, .. }, Notice::Superseded) => {
                cx.out
                    .status(self.id, Status::stream(Code::PublishBadName, &publish.name));
                self.refused = Some(now);
                self.state = State::Idle;
            }
            (State::Publishing { publish, .. }, Notice::Evicted) => {
                self.send_unpublished(publish, cx);
                self.refused = Some(now);
                self.state = State::Idle;
            }
            (State::Publishing { publish, .. }, Notice::Lost) => {
                cx.out
                    .status(self.id, Status::stream(Code::Failed, &publish.name));
                self.send_unpublished(publish, cx);
                self.refused = Some(now);
                self.state = State::Idle;
            }
            (
                State::Idle
                | State::AwaitingPublish { .. }
                | State::Publishing { .. }
                | State::AwaitingPlay { .. }
                | State::Playing { .. },
                Notice::Published
                | Notice::Unpublished
                | Notice::InsufficientBandwidth
                | Notice::Complete { .. }
                | Notice::Searching
                | Notice::Searched
                | Notice::Recorded
                | Notice::Switched
                | Notice::Transitioned
                | Notice::Recording(_)
                | Notice::Superseded
                | Notice::Evicted
                | Notice::Lost,
            ) => {}
        }
    }

    /// What the player waits for cannot be played.
    pub(crate) fn fail_play(&mut self, why: String, cx: &mut StreamContext<'_>) {
        if let State::Playing {
            name,
            queue,
            transition,
            ..
        } = &self.state
        {
            close_requests(queue, transition.as_ref(), cx);
            let status = Status::stream(Code::PlayFailed, name).describe(why);
            cx.out.status(self.id, status);
            (self.state, self.last) = (State::Idle, None);
        }
    }

    const fn is_publisher(&self) -> bool {
        match self.state {
            State::AwaitingPublish { .. } | State::Publishing { .. } => true,
            State::Idle | State::AwaitingPlay { .. } | State::Playing { .. } => false,
        }
    }

    fn invalid(&self, command: &str, cx: &mut StreamContext<'_>) {
        let status = Status::connection(Code::InvalidArgument)
            .describe(Code::InvalidArgument.description(command));
        cx.out.status(self.id, status);
    }
}

/// The play ends before what should follow it was answered.
fn close_requests(queue: &VecDeque<Queued>, next: Option<&Next>, cx: &mut StreamContext<'_>) {
    let queued = queue.iter().filter_map(|queued| queued.request);
    for request in queued.chain(next.and_then(|next| next.request)) {
        cx.requests.close(request);
    }
}
