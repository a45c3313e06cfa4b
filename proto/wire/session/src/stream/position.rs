//! `pause` and `seek` (RTMP 1.0 §7.2.2.7, §7.2.2.8): before a play has begun, while it lasts, and after its end.

use amf::Value;
use model::StreamKey;
use rtmp::UserControl;

use super::{Flow, Play, State, Stream, StreamContext};
use crate::command::Command;
use crate::event::{Event, PlayStart, PlayWindow, Playback};
use crate::requests::Pending;
use crate::status::{Code, Status};

/// What a play has asked the shell for.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) key: StreamKey,
    pub(super) query: String,
    pub(super) window: PlayWindow,
}

/// Commands that wait for a play to begin. Players send `play`, `pause` and `seek` without waiting for statuses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deferred {
    flow: Flow,
    seek: Option<u64>,
    /// The shell does not know yet whether the play is of a recording.
    pub(super) is_searching: bool,
}

impl Deferred {
    pub(super) const NONE: Self = Self {
        flow: Flow::Running,
        seek: None,
        is_searching: false,
    };
}

impl Stream {
    pub(super) fn pause(&mut self, command: &Command, cx: &mut StreamContext<'_>) {
        if !self.has_position() {
            return;
        }
        let next = match command.arg(0) {
            Some(Value::Boolean(true)) => Flow::Paused,
            Some(Value::Boolean(false)) => Flow::Running,
            Some(_) | None => return self.invalid("pause", cx),
        };
        // The statuses of a new play come first.
        let name = match (&self.state, &self.last) {
            (State::Playing { name, .. }, _) => Some(name),
            (State::AwaitingPlay { play, .. }, _) => play.is_replay.then_some(&play.name),
            (_, last) => last.as_ref().map(|play| &play.name),
        };
        if let Some(name) = name {
            self.send_flow(name, next, cx);
        }
        self.set_flow(
            next,
            command.number(1).and_then(millis).unwrap_or_default(),
            cx,
        );
    }

    /// Live streams cannot seek.
    pub(super) fn seek(&mut self, command: &Command, cx: &mut StreamContext<'_>) {
        if let Some(to) = command.number(0).and_then(millis) {
            return self.seek_to(to, cx);
        }
        let name = match (&self.state, &self.last) {
            (State::Playing { name, .. }, _) => name,
            (State::AwaitingPlay { play, .. }, _) | (State::Idle, Some(play)) => &play.name,
            (_, _) => return,
        };
        cx.out
            .status(self.id, Status::stream(Code::SeekInvalidTime, name));
    }

    /// A play was accepted: what the player has said meanwhile takes effect.
    pub(super) fn begin_at_position(&mut self, play: Play, cx: &mut StreamContext<'_>) {
        if std::mem::replace(&mut self.deferred.flow, Flow::Running) == Flow::Paused {
            if !play.is_replay {
                self.send_flow(&play.name, Flow::Paused, cx);
            }
            self.set_flow(Flow::Paused, 0, cx);
        }
        self.last = Some(play);
        if let Some(to) = self.deferred.seek.take() {
            self.seek_to(to, cx);
        }
    }

    /// It is known whether the play is of a recording.
    pub(super) fn end_search(&mut self, cx: &mut StreamContext<'_>) {
        self.deferred.is_searching = false;
        if let Some(to) = self.deferred.seek.take() {
            self.seek_to(to, cx);
        }
    }

    const fn has_position(&self) -> bool {
        match self.state {
            State::AwaitingPlay { .. } | State::Playing { .. } => true,
            State::Idle => self.last.is_some(),
            State::AwaitingPublish { .. } | State::Publishing { .. } => false,
        }
    }

    fn send_flow(&self, name: &str, flow: Flow, cx: &mut StreamContext<'_>) {
        match flow {
            Flow::Paused => {
                cx.out
                    .status(self.id, Status::stream(Code::PauseNotify, name));
                cx.out.control(UserControl::StreamEof(self.id));
            }
            Flow::Running => {
                // Nothing begins in a recording that is complete.
                if !matches!(self.state, State::Idle) {
                    cx.out.control(UserControl::StreamBegin(self.id));
                }
                cx.out
                    .status(self.id, Status::stream(Code::UnpauseNotify, name));
            }
        }
    }

    fn set_flow(&mut self, next: Flow, at_ms: u64, cx: &mut StreamContext<'_>) {
        let State::Playing { flow, .. } = &mut self.state else {
            self.deferred.flow = next;
            return;
        };
        if std::mem::replace(flow, next) != next {
            let is_paused = next == Flow::Paused;
            self.report(Playback::Paused { is_paused, at_ms }, cx);
        }
    }

    fn seek_to(&mut self, to: u64, cx: &mut StreamContext<'_>) {
        match &self.state {
            State::Playing {
                name,
                is_recorded: true,
                ..
            } => {
                let seeking = format!("Seeking {to} (stream ID: {}).", self.id.0);
                cx.out.control(UserControl::StreamEof(self.id));
                cx.out.control(UserControl::StreamIsRecorded(self.id));
                cx.out.control(UserControl::StreamBegin(self.id));
                let status = Status::stream(Code::SeekNotify, name).describe(seeking);
                cx.out.status(self.id, status);
                cx.out
                    .status(self.id, Status::stream(Code::PlayStart, name));
                self.report(Playback::Seek(to), cx);
            }
            State::Playing { name, .. } if !self.deferred.is_searching => {
                cx.out
                    .status(self.id, Status::stream(Code::SeekFailed, name));
            }
            State::Playing { .. } | State::AwaitingPlay { .. } => self.deferred.seek = Some(to),
            State::Idle => self.replay(to, cx),
            State::AwaitingPublish { .. } | State::Publishing { .. } => {}
        }
    }

    /// Asks for a complete recording again. The shell has released it, and decides about access anew.
    fn replay(&mut self, to: u64, cx: &mut StreamContext<'_>) {
        let Some(mut play) = self.last.take() else {
            return;
        };
        let Source { key, query, window } = &play.source;
        let start = match window.start {
            start @ PlayStart::Recorded(_) => start,
            PlayStart::Live | PlayStart::LiveOrRecorded => PlayStart::Recorded(0.0),
        };
        let request = cx.requests.open(Pending::Play(self.id));
        cx.out.event(Event::Play {
            request,
            stream: self.id,
            key: key.clone(),
            query: query.clone(),
            window: PlayWindow { start, ..*window },
            reset: true,
        });
        play.is_replay = true;
        self.deferred.seek = Some(to);
        self.state = State::AwaitingPlay { request, play };
    }
}

/// A time in a recording, in milliseconds.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "checked to be in range"
)]
fn millis(number: f64) -> Option<u64> {
    (0.0..1e15).contains(&number).then_some(number as u64)
}
