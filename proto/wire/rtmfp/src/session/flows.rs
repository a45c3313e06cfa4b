//! The flows of a session: opens, writes and closes them.

use std::time::Instant;

use super::{Event, FEW_FLOWS, Session, earliest};
use crate::flow::{
    End, MessageId, Options, Order, Payload, Priority, Receive, ReceiveId, Send, SendId, SendStats,
};
use crate::limits;

/// Why a call was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The flow does not exist, or is closed.
    #[error("no such flow is open")]
    NoFlow,
    /// The session is closed.
    #[error("the session is over")]
    Closed,
    /// The flow's queue is full. [`Event::Writable`] follows.
    #[error("the flow's queue is full")]
    Full,
    /// There are too many flows.
    #[error("too many flows in the session")]
    TooManyFlows,
    /// The message or the metadata is too long.
    #[error("{len} bytes are too many")]
    TooLong {
        /// Its length in bytes.
        len: usize,
    },
}

impl Session {
    /// Opens a flow. The far end learns of it with the first message, or when it is closed.
    ///
    /// # Errors
    /// The session is closed, the metadata is too long, or there are too many flows.
    pub fn open_flow(&mut self, metadata: &[u8], options: Options) -> Result<SendId, Refused> {
        self.check_open()?;
        if metadata.len() > limits::METADATA_MAX {
            let len = metadata.len();
            return Err(Refused::TooLong { len });
        }
        if self.sends.len() >= limits::SEND_FLOWS_MAX {
            return Err(Refused::TooManyFlows);
        }
        let id = SendId(self.next_flow);
        self.next_flow += 1;
        if self.sends.len() < FEW_FLOWS {
            self.sends.reserve_exact(1);
        }
        self.sends.push(Send::new(id, metadata, options));
        Ok(id)
    }

    /// Declares that a flow carries video. A frame with [`Priority::Delta`] depends on all
    /// frames since the last one with [`Priority::Key`] and a deadline. If one is abandoned,
    /// those that depend on it are abandoned, too; one that was partly sent gets another
    /// second.
    pub fn carry_pictures(&mut self, flow: SendId) {
        if let Some(at) = self.send_at(flow.0) {
            self.sends[at].carry_pictures();
        }
    }

    /// Whether a frame was abandoned since the flow's last key frame. Until the next key frame,
    /// frames with [`Priority::Delta`] need not be written.
    #[must_use]
    pub fn awaits_key(&self, flow: SendId) -> bool {
        self.send_at(flow.0)
            .is_some_and(|at| self.sends[at].awaits_key())
    }

    /// Queues a message. It is abandoned if it is not delivered by `deadline`.
    ///
    /// # Errors
    /// The flow is not open, the message is longer than [`limits::MESSAGE_MAX`], or the queue
    /// is full.
    pub fn write(
        &mut self,
        flow: SendId,
        payload: impl Into<Payload>,
        priority: Priority,
        deadline: Option<Instant>,
        now: Instant,
    ) -> Result<MessageId, Refused> {
        self.check_open()?;
        let payload = payload.into();
        let len = payload.len();
        if len > limits::MESSAGE_MAX {
            return Err(Refused::TooLong { len });
        }
        let at = self.send_at(flow.0).ok_or(Refused::NoFlow)?;
        let (send, events) = (&mut self.sends[at], &mut self.events);
        if !send.is_open() {
            return Err(Refused::NoFlow);
        }
        let is_full = |send: &Send| {
            let queued = send.queued_bytes();
            (queued > 0 && queued + len > self.config.queue_max)
                || send.queued_messages() >= limits::QUEUED_MESSAGES_MAX
        };
        if is_full(send) {
            send.expire(now, |message| {
                events.push_back(Event::Late { flow, message });
            });
            if is_full(send) {
                send.wanted = true;
                return Err(Refused::Full);
            }
        }
        let message = send.write(payload, priority, deadline);
        self.expire_at = earliest(self.expire_at, deadline);
        self.list(at, now);
        Ok(message)
    }

    /// Closes a flow. Queued messages are still sent; [`Event::FlowFinished`] follows. A flow
    /// that the far end does not know yet is removed at once.
    pub fn finish(&mut self, flow: SendId, now: Instant) {
        let Some(at) = self.send_at(flow.0) else {
            return;
        };
        let send = &mut self.sends[at];
        if send.is_open() && send.is_unknown() && send.queued_messages() == 0 {
            self.sends.remove(at);
            self.events.push_back(Event::FlowFinished { flow });
            return;
        }
        send.close();
        self.list(at, now);
    }

    /// Rejects a flow of the far end. `code` is the application's reason, 0 if there is none.
    pub fn reject(&mut self, flow: ReceiveId, code: u64) {
        if let Some(at) = self.receive_at(flow.0) {
            self.with_receive(at, |receive| receive.reject(code));
            self.request_ack(at);
            self.ack_now = true;
        }
    }

    /// Changes the order in which a flow's messages are delivered.
    pub fn set_order(&mut self, flow: ReceiveId, order: Order) {
        if let Some(at) = self.receive_at(flow.0) {
            self.with_receive(at, |receive| receive.set_order(order));
            self.hand_out(at);
        }
    }

    /// Suspends or resumes the delivery of a flow's messages. Its sender has to wait once the
    /// buffer is full.
    pub fn suspend(&mut self, flow: ReceiveId, suspended: bool) {
        if let Some(at) = self.receive_at(flow.0) {
            self.with_receive(at, |receive| receive.suspend(suspended));
            self.hand_out(at);
            if self.receives[at].window_opened() {
                self.request_ack(at);
                self.ack_now = true;
            }
        }
    }

    /// The counters of a sending flow.
    #[must_use]
    pub fn flow_stats(&self, flow: SendId) -> Option<SendStats> {
        self.send_at(flow.0).map(|at| self.sends[at].stats())
    }

    /// Adds a flow with data to send to the list of its priority.
    pub(super) fn list(&mut self, at: usize, now: Instant) {
        let (send, events) = (&mut self.sends[at], &mut self.events);
        let flow = send.id();
        let late = |message| events.push_back(Event::Late { flow, message });
        let Some(priority) = send.ready(now, late) else {
            self.probe_at = earliest(self.probe_at, send.probe_at());
            return;
        };
        if send.listed.is_none_or(|listed| listed < priority) {
            send.listed = Some(priority);
            send.ticket = send.ticket.wrapping_add(1);
            self.ready[priority.index()].push_back((flow.0, send.ticket));
        }
    }

    /// Records that a receiving flow needs an acknowledgement.
    pub(super) fn request_ack(&mut self, at: usize) {
        let receive = &mut self.receives[at];
        if !receive.ack_pending {
            receive.ack_pending = true;
            self.acks.push_back(receive.id().0);
        }
    }

    /// Changes a receiving flow, and updates the size of all buffers.
    pub(super) fn with_receive<T>(
        &mut self,
        at: usize,
        change: impl FnOnce(&mut Receive) -> T,
    ) -> T {
        let receive = &mut self.receives[at];
        let before = receive.buffered();
        let result = change(receive);
        self.received_bytes = self.received_bytes + receive.buffered() - before;
        result
    }

    /// Delivers the complete messages of a receiving flow.
    pub(super) fn hand_out(&mut self, at: usize) {
        let flow = self.receives[at].id();
        while let Some(message) = self.with_receive(at, Receive::poll_message) {
            self.events.push_back(Event::Message { flow, message });
        }
        while let Some(end) = self.receives[at].poll_end() {
            self.events.push_back(match end {
                End::Complete => Event::FlowComplete { flow },
                End::TooLong => Event::FlowBroken { flow },
            });
        }
    }

    pub(super) fn send_at(&self, id: u64) -> Option<usize> {
        self.sends
            .binary_search_by_key(&id, |send| send.id().0)
            .ok()
    }

    pub(super) fn receive_at(&self, id: u64) -> Option<usize> {
        self.receives
            .binary_search_by_key(&id, |receive| receive.id().0)
            .ok()
    }
}
