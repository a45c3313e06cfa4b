//! A message stream that publishes.

use std::time::Instant;

use amf::Value;
use bytes::Bytes;
use model::Kind;
use rtmp::UserControl;

use super::{End, Publish, State, Stream, StreamContext};
use crate::arguments::publish_mode;
use crate::command::Command;
use crate::early::EarlyMedia;
use crate::event::{Event, Recording};
use crate::limits::STRAY_MEDIA_TIME;
use crate::name::{self, Address};
use crate::requests::Pending;
use crate::status::{self, Code, Status};

/// How a media message was handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MediaResult {
    Accepted,
    /// Dropped: there is no publish, the buffer is full, or the message cannot be decoded.
    Dropped,
    /// There is no publish, and the peer got a status about it more than [`STRAY_MEDIA_TIME`]
    /// ago.
    Stray,
}

impl From<bool> for MediaResult {
    fn from(accepted: bool) -> Self {
        if accepted {
            Self::Accepted
        } else {
            Self::Dropped
        }
    }
}

impl Stream {
    pub(super) fn publish(&mut self, command: &Command, now: Instant, cx: &mut StreamContext<'_>) {
        let text = match command.arg(0) {
            Some(Value::Boolean(false)) => {
                if self.is_publisher() {
                    self.end(End::Stop, cx);
                }
                return;
            }
            Some(Value::String(text)) => text,
            Some(_) | None => return self.invalid("publish", cx),
        };
        let name = name::shown(text);
        let refuse = |why: String| Status::stream(Code::PublishBadName, name).describe(why);
        if !matches!(self.state, State::Idle) {
            let why = "This stream is in use; close it first.".to_owned();
            return cx.out.status(self.id, refuse(why));
        }
        let address = match Address::resolve(cx.at, cx.query, text) {
            Ok(address) => address,
            Err(why) => {
                cx.out
                    .limited(&format!("publish of {:?}: {why}", status::cut(name)));
                self.refused = Some(now);
                let status = refuse(format!("Bad name: {why}."));
                return cx.out.status(self.id, status);
            }
        };
        let mode = publish_mode(command.arg(1));
        let request = cx.requests.open(Pending::Publish(self.id));
        cx.out.event(Event::Publish {
            request,
            stream: self.id,
            key: address.key,
            query: address.query,
            mode,
        });
        let publish = Publish {
            name: name.to_owned(),
            mode,
            recording: None,
        };
        self.refused = None;
        self.state = State::AwaitingPublish {
            request,
            publish,
            early: EarlyMedia::default(),
        };
    }

    /// Handles audio, video or data.
    pub(crate) fn handle_media(
        &mut self,
        kind: Kind,
        time: u32,
        payload: Bytes,
        now: Instant,
        cx: &mut StreamContext<'_>,
    ) -> MediaResult {
        match &mut self.state {
            State::Publishing { clock, .. } => {
                let time = clock.unwrap(time);
                match flv::frame(kind, time, payload) {
                    Ok(Some(frame)) => cx.out.event(Event::Frame {
                        stream: self.id,
                        frame,
                    }),
                    Ok(None) => {}
                    Err(_) => return MediaResult::Dropped,
                }
                MediaResult::Accepted
            }
            State::AwaitingPublish { early, .. } => {
                early.push(cx.early_budget, kind, time, &payload).into()
            }
            State::Idle => match self.refused {
                Some(at) if now >= at + STRAY_MEDIA_TIME => MediaResult::Stray,
                Some(_) | None => MediaResult::Dropped,
            },
            State::AwaitingPlay { .. } | State::Playing { .. } => MediaResult::Dropped,
        }
    }

    pub(super) fn send_published(&self, publish: &Publish, cx: &mut StreamContext<'_>) {
        cx.out.control(UserControl::StreamBegin(self.id));
        cx.out
            .status(self.id, Status::stream(Code::PublishStart, &publish.name));
    }

    /// Tells a client that wants a recording whether there is one.
    pub(super) fn handle_recording(&mut self, recording: Recording, cx: &mut StreamContext<'_>) {
        let State::Publishing { publish, .. } = &mut self.state else {
            return;
        };
        if !publish.mode.records() {
            return;
        }
        let before = publish.recording.replace(recording);
        if before == Some(recording) {
            // An origin repeats the state whenever the publish resumes on a new link.
            return;
        }
        let code = match recording {
            Recording::Started => Code::RecordStart,
            // An operator has stopped it.
            Recording::Off if before == Some(Recording::Started) => Code::RecordStop,
            Recording::Off => Code::RecordNoAccess,
            Recording::Full => Code::RecordQuotaExceeded,
            Recording::Failed => Code::RecordFailed,
        };
        cx.out.status(self.id, Status::stream(code, &publish.name));
    }

    pub(super) fn send_unpublished(&self, publish: &Publish, cx: &mut StreamContext<'_>) {
        cx.out.status(
            self.id,
            Status::stream(Code::UnpublishSuccess, &publish.name),
        );
        if publish.recording == Some(Recording::Started) {
            let status = Status::stream(Code::RecordStop, &publish.name);
            cx.out.status(self.id, status);
        }
    }
}
