//! RTMP as a protocol of the neutral client.

use std::rc::Rc;
use std::time::Instant;

use rtmp::{Message, MessageKind, StreamId, UserControl};
use session::Refusal;

use super::Client;
use super::state::{Ending, Role, State};
use crate::neutral::{Adapter, Outcome, Publication, Watched};
use edge_observe::trace::Fault;
use edge_transport::Transport;

impl Adapter for State {
    type Stream = StreamId;

    fn settle(&mut self, own: &Rc<Client>, now: Instant) {
        Self::settle(self, own, now);
    }

    fn wants_input(&self) -> bool {
        Self::wants_input(self)
    }

    fn ping(&mut self) {
        if let Transport::Flows(flows) = &mut self.transport {
            flows.was_active();
        }
        self.transport.write_message(&Message {
            kind: MessageKind::UserControl,
            stream: StreamId::CONNECTION,
            time: 0,
            payload: UserControl::PingRequest(0).encode(),
        });
        self.collect();
    }

    fn expel(&mut self, own: &Rc<Client>, fault: Fault, now: Instant) {
        Self::expel(self, own, fault, now);
    }

    fn close_traces(&self, fault: &Fault) {
        Self::close_traces(self, fault);
    }

    fn watched(&mut self) -> &mut Watched<StreamId> {
        &mut self.grants.watched
    }

    fn handle_review(&mut self, own: &Rc<Client>, now: Instant) {
        self.apply_connection_grant(own, now);
    }

    fn publications(&mut self) -> impl Iterator<Item = (StreamId, &mut Publication)> {
        self.publishes()
            .map(|(stream, it)| (stream, &mut it.publication))
    }

    fn publication(&mut self, stream: StreamId) -> Option<&mut Publication> {
        match self.streams.get_mut(&stream)? {
            Role::Publishing(publish) => Some(&mut publish.publication),
            Role::Playing(_) | Role::Recorded(_) => None,
        }
    }

    fn handle_outcome(
        &mut self,
        own: &Rc<Client>,
        stream: StreamId,
        outcome: Outcome,
        now: Instant,
    ) {
        match outcome {
            Outcome::Accepted => self.accept_publish(own, stream, now),
            Outcome::Refused(denial) => self.refuse_publish(own, stream, denial, now),
            Outcome::Ended(cause) => self.terminate_publish(own, stream, cause, now),
            Outcome::Recording(recorded) => self.report_recording(own, stream, recorded, now),
        }
    }

    fn handle_traced(&mut self) {
        self.records_reads = true;
    }

    fn request_reconnect(&mut self, now: Instant) {
        self.session.request_reconnect(None, now);
    }

    fn close(&mut self, now: Instant) {
        if !self.transport.is_open() {
            self.end(Ending::Broken("the server is shutting down".into()));
        }
        self.session.close(Refusal::AppShutdown, now);
    }

    fn make_room(&mut self, own: &Rc<Client>) {
        self.close_if_unaffordable(own);
    }
}
