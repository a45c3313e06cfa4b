//! Charges what a client's session holds, and closes the client if the process cannot afford it.

use std::rc::Rc;
use std::time::Instant;

use node::budget::Short;

use super::Client;
use super::state::{Ending, Role, State};
use edge_config::limits::OUTBOX_HIGH_WATER;
use edge_config::prices;
use edge_egress::viewers::WatchedStream;
use edge_observe::metrics::Refused;
use edge_observe::trace::Fault;
use edge_transport::Transport;

/// Charges change in steps of this many bytes, so an ordinary client never takes the budget's lock.
const STEP: u64 = 16 << 10;

impl State {
    /// Brings the charge up to date.
    pub(super) fn charge(&mut self, own: &Client) {
        let entries = (self.streams.len() + self.objects.count()) as u64 * prices::ENTRY;
        let bytes = (entries + self.unread()) / STEP * STEP;
        if std::mem::replace(&mut self.charged, bytes) != bytes
            && let Err(short) = own.admitted.charge.hold(bytes)
        {
            self.shed(short.into());
        }
    }

    /// Bytes that only this client holds because it does not read. Live media is shared with other viewers.
    fn unread(&self) -> u64 {
        if !self.is_blocked() {
            return 0;
        }
        let is_recorded = |role| matches!(role, &Role::Recorded(_));
        let queued = match self.streams.values().any(is_recorded) {
            true => self.transport.queued(),
            false => self.transport.queued_responses(),
        };
        queued as u64 + u64::from(self.transport.has_pipe()) * prices::FULL_PIPE
    }

    fn is_blocked(&self) -> bool {
        match &self.transport {
            Transport::Bytes(_) => self.timeouts.stalled_since().is_some(),
            Transport::Flows(flows) => flows.queued() >= OUTBOX_HIGH_WATER,
        }
    }

    /// Closes the connection at once. A status would only wait behind what the client does not read.
    fn shed(&mut self, fault: Fault) {
        self.close_traces(&fault);
        self.transport.discard_unsent();
        self.end(Ending::Broken(fault.text.into_owned()));
    }

    /// Closes the client if it [must make room](edge_transport::Charge::must_close).
    pub(super) fn close_if_unaffordable(&mut self, own: &Rc<Client>) {
        self.charge(own);
        let taken = match &self.transport {
            Transport::Bytes(_) => self.taken,
            Transport::Flows(flows) => flows.sent().saturating_sub(flows.queued() as u64),
        };
        if let Some(why) = own.admitted.charge.must_close(taken, self.is_blocked()) {
            match self.is_blocked() {
                true => self.shed(Fault::new("limit", why)),
                false => self.expel(own, Fault::new("limit", why), Instant::now()),
            }
        }
        if self.ending.is_some() {
            own.wake.notify_one();
        }
    }
}

impl Client {
    /// Closes a client that has arrived at a full edge, unless it publishes in time.
    pub(super) fn watch_slot(self: &Rc<Self>) {
        if !self.admitted.charge.has_slot() {
            return;
        }
        let (charge, peer, client) = (self.admitted.charge.clone(), self.peer, Rc::downgrade(self));
        charge.expect_encoder();
        node::task::spawn_local(async move {
            if charge.is_dismissed(peer).await
                && let Some(client) = client.upgrade()
            {
                client.state.borrow_mut().shed(Refused::Total.into());
                client.wake.notify_one();
            }
        });
    }

    /// Ends the client's plays of a stream whose media the process cannot afford.
    pub(super) fn give_up_stream(self: &Rc<Self>, stream: &WatchedStream, short: Short) {
        self.update(|state, now| {
            let plays = state.streams.iter().filter_map(|(id, role)| match role {
                Role::Playing(play) if play.reads(stream) => {
                    play.trace().close(short.into());
                    Some(*id)
                }
                Role::Playing(_) | Role::Recorded(_) | Role::Publishing(_) => None,
            });
            for id in plays.collect::<Vec<_>>() {
                state.give_up(self, id, &short.to_string(), now);
            }
        });
    }
}
