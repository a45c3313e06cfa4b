//! Sends messages: the queues before the flows.

use std::collections::{BTreeSet, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use rtmp::{Message, StreamId};

use super::{Flows, Lane, Role};
use crate::flow::{Options, Order, Payload, Priority, ReceiveId, SendId};
use crate::session::{Refused, Session};
use crate::tc::{self, Metadata};

#[derive(Debug)]
struct QueuedMessage {
    payload: Payload,
    priority: Priority,
    deadline: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Sending {
    pub(super) flow: Option<SendId>,
    /// The far end rejected the flow. It is not opened again for this stream.
    refused: bool,
    /// Video frames were abandoned since the last key frame.
    skips: bool,
    waiting: VecDeque<QueuedMessage>,
}

impl Flows {
    /// Sends a message without a deadline.
    pub fn write(&mut self, session: &mut Session, message: &Message, now: Instant) {
        self.write_media(session, message, true, None, now);
    }

    /// Sends a message that is abandoned at `deadline`. `is_key`: whether it can be decoded
    /// without earlier ones.
    pub fn write_media(
        &mut self,
        session: &mut Session,
        message: &Message,
        is_key: bool,
        deadline: Option<Instant>,
        now: Instant,
    ) {
        let queued = QueuedMessage {
            payload: tc::encode(message),
            priority: tc::priority(message.kind, is_key),
            deadline,
        };
        let lane = (message.stream, Lane::of(message.kind, message.stream));
        let sending = self.sending.entry(lane).or_default();
        if sending.refused {
            return;
        }
        self.waiting += queued.payload.len();
        sending.waiting.push_back(queued);
        if sending.waiting.len() == 1 {
            self.flush(session, lane, now);
        }
    }

    /// Whether media of the stream that is written now can be sent.
    #[must_use]
    pub fn has_room_for_media(&self, stream: StreamId) -> bool {
        let lanes = (stream, Lane::Data)..=(stream, Lane::Video);
        self.sending
            .range(lanes)
            .all(|(_, sending)| sending.waiting.is_empty())
    }

    /// Whether late video frames of the stream were abandoned. Returns true once, until video
    /// has continued with a key frame and frames are abandoned again.
    pub fn take_skipped(&mut self, stream: StreamId) -> bool {
        !self.skipped.is_empty() && self.skipped.remove(&stream)
    }

    /// Bytes that are written and not yet acknowledged.
    #[must_use]
    pub fn unsent(&self, session: &Session) -> usize {
        let flows = self.sending.values().filter_map(|sending| sending.flow);
        let queued = flows
            .chain(self.finishing.iter().copied())
            .filter_map(|flow| session.flow_stats(flow))
            .map(|stats| stats.queued_bytes);
        self.waiting + queued.sum::<usize>()
    }

    /// Bytes that wait because their flows are full.
    #[must_use]
    pub const fn waiting(&self) -> usize {
        self.waiting
    }

    /// Handles an abandoned message.
    pub(super) fn late(&mut self, flow: SendId) {
        if let Some(lane @ (stream, Lane::Video)) = self.lane_of(flow)
            && let Some(sending) = self.sending.get_mut(&lane)
            && !std::mem::replace(&mut sending.skips, true)
        {
            self.skipped.insert(stream);
        }
    }

    /// Closes all flows. Queued messages are still sent.
    pub fn finish(&mut self, session: &mut Session, now: Instant) {
        let streams: BTreeSet<_> = self.sending.keys().map(|(stream, _)| *stream).collect();
        for stream in streams {
            self.finish_stream(session, stream, now);
        }
    }

    /// Whether everything was acknowledged, after [`Self::finish`].
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.finishing.is_empty()
    }

    pub(super) fn refuse(&mut self, lane: (StreamId, Lane)) {
        if let Some(sending) = self.sending.get_mut(&lane) {
            sending.refused = true;
            sending.flow = None;
            let dropped = sending.waiting.drain(..);
            self.waiting -= dropped.map(|queued| queued.payload.len()).sum::<usize>();
        }
    }

    pub(super) fn finish_stream(&mut self, session: &mut Session, stream: StreamId, now: Instant) {
        for lane in Lane::ALL {
            self.finish_lane(session, (stream, lane), now);
        }
    }

    /// Closes the flow of a lane after its queued messages.
    fn finish_lane(&mut self, session: &mut Session, lane: (StreamId, Lane), now: Instant) {
        self.flush(session, lane, now);
        let Some(sending) = self.sending.remove(&lane) else {
            return;
        };
        self.skipped.remove(&lane.0);
        let dropped = sending.waiting.iter();
        self.waiting -= dropped.map(|queued| queued.payload.len()).sum::<usize>();
        if let Some(flow) = sending.flow {
            session.finish(flow, now);
            self.finishing.insert(flow);
        }
    }

    pub(super) fn lane_of(&self, flow: SendId) -> Option<(StreamId, Lane)> {
        self.sending
            .iter()
            .find(|(_, sending)| sending.flow == Some(flow))
            .map(|(lane, _)| *lane)
    }

    pub(super) fn near_control(&self) -> Option<SendId> {
        self.sending.get(&CONTROL)?.flow
    }

    /// The flow that a new flow responds to.
    fn association(&self, lane: (StreamId, Lane)) -> Option<ReceiveId> {
        match self.role {
            Role::Client if lane == CONTROL => None,
            Role::Client | Role::Server => self.control,
        }
    }

    /// Moves waiting messages into their flow, as far as they fit.
    pub(super) fn flush(&mut self, session: &mut Session, lane: (StreamId, Lane), now: Instant) {
        let association = self.association(lane);
        let Some(sending) = self.sending.get_mut(&lane) else {
            return;
        };
        while let Some(queued) = sending.waiting.front() {
            let flow = match sending.flow {
                Some(flow) => Ok(flow),
                None => open(session, lane, association),
            };
            let written = flow.and_then(|flow| {
                sending.flow = Some(flow);
                if queued.priority == Priority::Delta && session.awaits_key(flow) {
                    // It could not be decoded.
                    return Ok(());
                }
                // Cloning a payload shares its bytes.
                let payload = queued.payload.clone();
                session
                    .write(flow, payload, queued.priority, queued.deadline, now)
                    .map(|_| ())
            });
            match written {
                Err(Refused::Full) => return,
                Err(Refused::NoFlow | Refused::Closed | Refused::TooManyFlows) => {
                    self.refuse(lane);
                    return;
                }
                // A message that is too long can never be sent.
                Ok(()) | Err(Refused::TooLong { .. }) => {
                    // Video continues with a key frame. A configuration has no deadline.
                    sending.skips &= queued.priority != Priority::Key || queued.deadline.is_none();
                    self.waiting -= queued.payload.len();
                    sending.waiting.pop_front();
                }
            }
        }
        // Frees memory: most connections are idle, and there are many.
        sending.waiting = VecDeque::new();
    }
}

/// The lane of the connection's commands.
const CONTROL: (StreamId, Lane) = (StreamId::CONNECTION, Lane::Data);

fn open(
    session: &mut Session,
    (stream, kind): (StreamId, Lane),
    association: Option<ReceiveId>,
) -> Result<SendId, Refused> {
    let options = Options {
        association,
        time_critical: kind != Lane::Data,
    };
    let flow = session.open_flow(&metadata(stream), options)?;
    if kind == Lane::Video {
        session.carry_pictures(flow);
    }
    Ok(flow)
}

pub(super) fn metadata(stream: StreamId) -> Bytes {
    Metadata {
        stream,
        order: Order::Original,
    }
    .encode()
}
