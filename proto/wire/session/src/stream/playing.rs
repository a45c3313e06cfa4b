//! A message stream that plays (RTMP 1.0 §7.2.2).

use rtmp::{StreamId, UserControl};

use amf::Value;

use super::{End, Flow, Next, Play, Queued, Source, State, Stream, StreamContext};
use crate::arguments::{PlayArguments, Switch};
use crate::command::Command;
use crate::event::{Event, PlayWindow, Playback, RequestId};
use crate::limits::PLAYLIST_MAX;
use crate::name::{self, Address};
use crate::requests::Pending;
use crate::status::{Code, Status};

/// A player's options. They may be set before `play`, and apply to later plays of the same
/// message stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Preferences {
    pub(super) audio: bool,
    pub(super) video: bool,
    pub(super) buffer_ms: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Track {
    Audio,
    Video,
}

impl Stream {
    pub(super) fn play(&mut self, command: &Command, cx: &mut StreamContext<'_>) {
        match command.arg(0) {
            Some(Value::Boolean(false)) => self.stop_playing(cx),
            Some(Value::String(_)) => match PlayArguments::of_play(command) {
                Some(request) => self.start_playing(request, cx),
                None => self.invalid("play", cx),
            },
            Some(_) | None => self.invalid("play", cx),
        }
    }

    pub(super) fn play2(&mut self, command: &Command, cx: &mut StreamContext<'_>) {
        match PlayArguments::of_play2(command) {
            Some(request) if request.switch == Switch::Stop => self.stop_playing(cx),
            Some(request) => self.start_playing(request, cx),
            None => {
                let status = Status::stream(Code::PlayFailed, "")
                    .describe("play2 needs a stream name and a known transition.");
                cx.out.status(self.id, status);
            }
        }
    }

    fn start_playing(&mut self, play: PlayArguments<'_>, cx: &mut StreamContext<'_>) {
        let name = name::shown(play.text);
        if self.is_publisher() {
            let status = Status::stream(Code::PlayFailed, name)
                .describe("This stream publishes; play on another one.");
            return cx.out.status(self.id, status);
        }
        let Ok(address) = Address::resolve(cx.at, cx.query, play.text) else {
            return cx
                .out
                .status(self.id, Status::stream(Code::PlayStreamNotFound, name));
        };
        if let State::Playing {
            is_recorded: true,
            queue,
            ..
        } = &mut self.state
            && play.switch.appends()
        {
            if queue.len() >= PLAYLIST_MAX {
                let status = Status::stream(Code::PlayFailed, name)
                    .describe(format!("A playlist has at most {PLAYLIST_MAX} recordings."));
                return cx.out.status(self.id, status);
            }
            let request = cx.requests.open(Pending::Play(self.id));
            queue.push_back(Queued {
                request: Some(request),
                name: name.to_owned(),
            });
            return cx.out.event(Event::Play {
                request,
                stream: self.id,
                key: address.key,
                query: address.query,
                window: play.window,
                reset: false,
            });
        }
        let requested = Play {
            name: name.to_owned(),
            switch: play.switch,
            source: Source {
                key: address.key.clone(),
                query: address.query.clone(),
                window: play.window,
            },
            is_replay: false,
        };
        if play.switch.is_smooth()
            && let State::Playing { transition, .. } = &mut self.state
        {
            if transition.as_ref().is_some_and(|it| it.request.is_some()) {
                let status = Status::stream(Code::PlayFailed, name)
                    .describe("The last transition is not decided yet.");
                return cx.out.status(self.id, status);
            }
            let request = cx.requests.open(Pending::Play(self.id));
            *transition = Some(Next {
                request: Some(request),
                play: requested,
                is_recorded: false,
            });
            return cx.out.event(Event::Play {
                request,
                stream: self.id,
                key: address.key,
                query: address.query,
                window: PlayWindow {
                    is_transition: true,
                    ..play.window
                },
                reset: false,
            });
        }
        // A live stream has no end to wait for, so an appended play replaces the current one,
        // too.
        self.end(End::Replace, cx);
        let request = cx.requests.open(Pending::Play(self.id));
        cx.out.event(Event::Play {
            request,
            stream: self.id,
            key: address.key,
            query: address.query,
            window: play.window,
            reset: play.switch.resets(),
        });
        self.state = State::AwaitingPlay {
            request,
            play: requested,
        };
    }

    fn stop_playing(&mut self, cx: &mut StreamContext<'_>) {
        if !self.is_publisher() {
            self.end(End::Stop, cx);
        }
    }

    /// There is no live stream, and the player gets the recording.
    pub(super) fn turn_to_recording(&mut self, cx: &mut StreamContext<'_>) {
        if let State::Playing {
            is_recorded, flow, ..
        } = &mut self.state
            && !std::mem::replace(is_recorded, true)
        {
            let is_paused = *flow == Flow::Paused;
            cx.out.control(UserControl::StreamIsRecorded(self.id));
            self.report_preferences(cx);
            if is_paused {
                self.report(
                    Playback::Paused {
                        is_paused,
                        at_ms: 0,
                    },
                    cx,
                );
            }
            self.end_search(cx);
        }
    }

    /// The next recording of the playlist begins.
    pub(super) fn switch(&mut self, cx: &mut StreamContext<'_>) {
        let State::Playing { name, queue, .. } = &mut self.state else {
            return;
        };
        let next = queue.iter().position(|queued| queued.request.is_none());
        let Some(next) = next.and_then(|next| queue.remove(next)) else {
            return;
        };
        *name = next.name;
        let switched = Status::stream(Code::PlaySwitch, name).info(cx.out.client_id());
        cx.out.data(self.id, &["onPlayStatus".into(), switched]);
        cx.out
            .status(self.id, Status::stream(Code::PlayStart, name));
    }

    /// What a player asked for with `play2` will follow. Returns whether this was the request.
    pub(super) fn accept_transition(
        &mut self,
        request: RequestId,
        is_recorded: bool,
        cx: &mut StreamContext<'_>,
    ) -> bool {
        let State::Playing {
            transition: Some(next),
            ..
        } = &mut self.state
        else {
            return false;
        };
        if next.request != Some(request) {
            return false;
        }
        next.request = None;
        next.is_recorded = is_recorded;
        send_transition(self.id, &next.play, cx);
        true
    }

    /// What this request asked for does not follow.
    pub(super) fn take_refused(&mut self, request: RequestId) -> Option<Next> {
        let State::Playing { transition, .. } = &mut self.state else {
            return None;
        };
        transition.take_if(|next| next.request == Some(request))
    }

    /// What the player asked for with `play2` begins.
    pub(super) fn end_transition(&mut self, cx: &mut StreamContext<'_>) {
        let State::Playing {
            name,
            is_recorded,
            transition,
            ..
        } = &mut self.state
        else {
            return;
        };
        let Some(next) = transition.take_if(|next| next.request.is_none()) else {
            return;
        };
        name.clone_from(&next.play.name);
        self.last = Some(next.play);
        let was_recorded = std::mem::replace(is_recorded, next.is_recorded);
        if next.is_recorded && !was_recorded {
            cx.out.control(UserControl::StreamIsRecorded(self.id));
        }
        let done = Status::stream(Code::PlayTransitionComplete, name).info(cx.out.client_id());
        cx.out.data(self.id, &["onPlayStatus".into(), done]);
        self.report_preferences(cx);
    }

    /// The waiting recording that was asked for by this request.
    pub(super) fn queued(&mut self, request: RequestId) -> Option<&mut Queued> {
        let State::Playing { queue, .. } = &mut self.state else {
            return None;
        };
        let mut queue = queue.iter_mut();
        queue.find(|queued| queued.request == Some(request))
    }

    pub(super) fn drop_queued(&mut self, request: RequestId) {
        if let State::Playing { queue, .. } = &mut self.state {
            queue.retain(|queued| queued.request != Some(request));
        }
    }

    /// RTMP 1.0 §7.2.2.4 and §7.2.2.5: enabling gets a response, disabling does not.
    pub(super) fn receive(&mut self, command: &Command, cx: &mut StreamContext<'_>, track: Track) {
        let on = match command.arg(0) {
            Some(Value::Boolean(on)) => *on,
            // receiveVideo(fps): any rate but 0 means full rate.
            Some(value) => match value.as_f64() {
                Some(rate) if !rate.is_nan() => rate > 0.0,
                Some(_) | None => return self.invalid(&command.name, cx),
            },
            None => return self.invalid(&command.name, cx),
        };
        let change = match track {
            Track::Audio => {
                self.preferences.audio = on;
                Playback::Audio(on)
            }
            Track::Video => {
                self.preferences.video = on;
                Playback::Video(on)
            }
        };
        if let State::Playing { name, .. } = &self.state {
            if on {
                cx.out
                    .status(self.id, Status::stream(Code::SeekNotify, name));
                cx.out
                    .status(self.id, Status::stream(Code::PlayStart, name));
            }
            self.report(change, cx);
        }
    }

    /// Handles SetBufferLength.
    pub(crate) fn set_buffer(&mut self, millis: u32, cx: &mut StreamContext<'_>) {
        self.preferences.buffer_ms = Some(millis);
        self.report(Playback::Buffer(millis), cx);
    }

    /// Reports a playback option to the shell, if the stream is playing.
    pub(super) fn report(&self, change: Playback, cx: &mut StreamContext<'_>) {
        if let State::Playing { .. } = self.state {
            cx.out.event(Event::Playback {
                stream: self.id,
                change,
            });
        }
    }

    /// Reports the options that the player set before `play`.
    pub(super) fn report_preferences(&self, cx: &mut StreamContext<'_>) {
        if let Some(millis) = self.preferences.buffer_ms {
            self.report(Playback::Buffer(millis), cx);
        }
        if !self.preferences.audio {
            self.report(Playback::Audio(false), cx);
        }
        if !self.preferences.video {
            self.report(Playback::Video(false), cx);
        }
    }

    /// In the order of Flash Media Server for a live stream.
    pub(super) fn send_playing(&self, play: &Play, cx: &mut StreamContext<'_>) {
        let id = self.id;
        cx.out.control(UserControl::StreamBegin(id));
        send_transition(id, play, cx);
        if play.switch.resets() {
            cx.out
                .status(id, Status::stream(Code::PlayReset, &play.name));
        }
        cx.out
            .status(id, Status::stream(Code::PlayStart, &play.name));
        let access = cx.sample_access;
        cx.out.data(
            id,
            &[
                "|RtmpSampleAccess".into(),
                access.audio.into(),
                access.video.into(),
            ],
        );
        if let Switch::Transition(_) = play.switch {
            let done =
                Status::stream(Code::PlayTransitionComplete, &play.name).info(cx.out.client_id());
            cx.out.data(id, &["onPlayStatus".into(), done]);
        }
    }

    pub(super) fn send_stopped(&self, name: &str, cx: &mut StreamContext<'_>) {
        cx.out.control(UserControl::StreamEof(self.id));
        cx.out.status(self.id, Status::stream(Code::PlayStop, name));
    }
}

/// `play2` is accepted.
fn send_transition(id: StreamId, play: &Play, cx: &mut StreamContext<'_>) {
    if let Switch::Transition(transition) = play.switch {
        let status = Status::stream(Code::PlayTransition, &play.name);
        cx.out.status(id, status.with("reason", transition.name()));
    }
}
