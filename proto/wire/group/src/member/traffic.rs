//! What posts, routing and object replication cost a member.

use std::time::Instant;

use crate::limits::TRAFFIC_WINDOW;
use crate::wire::own::Talk;

/// Bytes per second to and from all neighbours during the last five to ten seconds (`NetGroupInfo`).
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct GroupTraffic {
    /// `postingSendDataBytesPerSecond`.
    pub posting_send_data: f64,
    /// `postingSendControlBytesPerSecond`: offers and requests.
    pub posting_send_control: f64,
    /// `postingReceiveDataBytesPerSecond`.
    pub posting_receive_data: f64,
    /// `postingReceiveControlBytesPerSecond`.
    pub posting_receive_control: f64,
    /// `routingSendBytesPerSecond`.
    pub routing_send: f64,
    /// `routingReceiveBytesPerSecond`.
    pub routing_receive: f64,
    /// `objectReplicationSendBytesPerSecond`.
    pub object_replication_send: f64,
    /// `objectReplicationReceiveBytesPerSecond`.
    pub object_replication_receive: f64,
}

/// What a message is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    PostingData,
    PostingControl,
    Routing,
    Objects,
}

impl Purpose {
    pub(super) const fn of(talk: &Talk) -> Self {
        match talk {
            Talk::Post { .. } => Self::PostingData,
            Talk::Have(_) | Talk::Want(_) => Self::PostingControl,
            Talk::Direct { .. } => Self::Routing,
        }
    }
}

/// Counts bytes in the current window, and keeps the one before.
#[derive(Debug)]
pub(super) struct Traffic {
    current: Window,
    before: Window,
}

/// Bytes by [`Purpose`].
#[derive(Clone, Copy, Debug)]
struct Window {
    since: Instant,
    sent: [u64; 4],
    received: [u64; 4],
}

impl Window {
    const fn new(since: Instant) -> Self {
        Self {
            since,
            sent: [0; 4],
            received: [0; 4],
        }
    }
}

impl Traffic {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            current: Window::new(now),
            before: Window::new(now),
        }
    }

    pub(super) const fn sent(&mut self, purpose: Purpose, bytes: usize) {
        self.current.sent[purpose as usize] += bytes as u64;
    }

    pub(super) const fn received(&mut self, purpose: Purpose, bytes: usize) {
        self.current.received[purpose as usize] += bytes as u64;
    }

    pub(super) fn deadline(&self) -> Instant {
        self.current.since + TRAFFIC_WINDOW
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.deadline() <= now {
            self.before = std::mem::replace(&mut self.current, Window::new(now));
        }
    }

    pub(super) fn rates(&self, now: Instant) -> GroupTraffic {
        let Self { current, before } = self;
        let time = now
            .saturating_duration_since(before.since)
            .max(TRAFFIC_WINDOW);
        let rate = |bytes: u64| bytes as f64 / time.as_secs_f64();
        let sent = |it: Purpose| rate(current.sent[it as usize] + before.sent[it as usize]);
        let received =
            |it: Purpose| rate(current.received[it as usize] + before.received[it as usize]);
        GroupTraffic {
            posting_send_data: sent(Purpose::PostingData),
            posting_send_control: sent(Purpose::PostingControl),
            posting_receive_data: received(Purpose::PostingData),
            posting_receive_control: received(Purpose::PostingControl),
            routing_send: sent(Purpose::Routing),
            routing_receive: received(Purpose::Routing),
            object_replication_send: sent(Purpose::Objects),
            object_replication_receive: received(Purpose::Objects),
        }
    }
}
