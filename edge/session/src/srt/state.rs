//! The state of an SRT client: its call or its connection, and what it publishes or plays.

use std::rc::Rc;
use std::time::{Duration, Instant};

use srt::{Call, CallTimes, Closed, Connection, Reason, Received, Unlocked};
use tracing::info;

use super::Shared;
use super::publishing::Inflow;
use super::request::reason_of;
use crate::neutral::{self, Adapter, Outcome, Parting, Publication, Watched};
use edge_observe::metrics::Protocol;
use edge_observe::trace::{Fault, RequestTrace};
use edge_transport::datagrams::{Path, Socket};
use edge_transport::srt::Driver;

/// An SRT client.
pub(super) type Client = neutral::Client<State>;

/// See the [module](self).
pub(super) struct State {
    pub(super) shared: Shared,
    pub(super) socket: Rc<Socket>,
    pub(super) path: Path,
    /// Set until the call is answered.
    pub(super) ringing: Option<Box<Ringing>>,
    /// Set if the call was accepted.
    pub(super) driver: Option<Driver>,
    pub(super) inflow: Option<Box<Inflow>>,
    pub(super) watched: Watched<()>,
    /// The trace of the granted request.
    pub(super) trace: RequestTrace,
    /// When the client's task wakes by itself.
    pub(super) due: Option<Instant>,
    /// The client's task waits for ACKs before it reads more frames.
    pub(super) awaits_acks: bool,
    /// Datagrams have arrived in the listener's current batch.
    pub(super) is_touched: bool,
    /// The edge has ended the client on purpose.
    is_expelled: bool,
    /// Bytes that the budget charges beyond the price of the connection.
    charged: u64,
    reported: Instant,
}

/// A call that has no answer yet.
pub(super) struct Ringing {
    call: Call,
    unlocked: Unlocked,
    times: CallTimes,
}

/// How often the figures of the connection are passed to its session.
const REPORT_EVERY: Duration = Duration::from_millis(250);

impl State {
    pub(super) fn new(
        shared: Shared,
        socket: Rc<Socket>,
        path: Path,
        call: Call,
        unlocked: Unlocked,
        now: Instant,
    ) -> Self {
        let ringing = Ringing {
            call,
            unlocked,
            times: CallTimes::new(now),
        };
        Self {
            shared,
            socket,
            path,
            ringing: Some(Box::new(ringing)),
            driver: None,
            inflow: None,
            watched: Watched::default(),
            trace: RequestTrace::default(),
            due: None,
            awaits_acks: false,
            is_touched: false,
            is_expelled: false,
            charged: 0,
            reported: now,
        }
    }

    // ----- the handshake

    /// Whether a call is this client's, which still waits for its answer.
    pub(super) fn handle_repeated(&mut self, call: &Call, now: Instant) -> bool {
        let own = self
            .ringing
            .as_mut()
            .filter(|it| it.call.socket_id() == call.socket_id());
        own.map(|ringing| ringing.times.handle_repetition(now))
            .is_some()
    }

    /// `None` once the call has its answer.
    pub(super) fn call_times(&self) -> Option<CallTimes> {
        self.ringing.as_ref().map(|ringing| ringing.times)
    }

    /// Answers the call, unless it has an answer.
    pub(super) fn accept(&mut self, now: Instant) {
        if let Some(ringing) = self.ringing.take() {
            let (settings, seed) = (&self.shared.0.settings, client::random_bytes());
            let connection = ringing.call.accept(ringing.unlocked, settings, seed, now);
            self.driver = Some(Driver::new(connection, self.path));
        }
    }

    /// Refuses the call. A caller that was accepted only learns that its connection ends.
    pub(super) fn refuse(&mut self, reason: Reason) {
        self.is_expelled |= !self.is_over();
        if let Some(ringing) = self.ringing.take() {
            // The caller repeats its request if the socket is full.
            let refusal = ringing.call.refuse(reason);
            self.socket.try_send(self.path, &refusal, refusal.len());
        }
        if let Some(driver) = &mut self.driver {
            driver.close();
        }
    }

    // ----- the connection

    pub(super) fn connection(&self) -> Option<&Connection> {
        self.driver.as_ref().map(Driver::connection)
    }

    pub(super) fn owns(&self, from: Path, datagram: &[u8]) -> bool {
        self.driver
            .as_ref()
            .is_some_and(|it| it.owns(from, datagram))
    }

    /// Returns whether the datagram is the first of its batch.
    pub(super) fn handle_datagram(&mut self, datagram: &mut [u8], now: Instant) -> bool {
        if let Some(driver) = &mut self.driver {
            driver.handle_datagram(datagram, now, |received| {
                receive(&mut self.inflow, received);
            });
        }
        !std::mem::replace(&mut self.is_touched, true)
    }

    pub(super) fn handle_connection_timeout(&mut self, now: Instant) {
        if let Some(driver) = &mut self.driver {
            driver.handle_timeout(now, |received| receive(&mut self.inflow, received));
        }
    }

    /// Sends datagrams until none is left, or until the socket is full.
    pub(super) fn transmit(&mut self, own: &Client, now: Instant) {
        let Some(driver) = &mut self.driver else {
            return;
        };
        let try_send = |path: Path, datagrams: &[u8], segment: usize| {
            let is_taken = self.socket.try_send(path, datagrams, segment);
            if is_taken {
                own.context.metrics.sent(Protocol::Srt, datagrams.len());
            }
            is_taken
        };
        let is_sent = driver.transmit(|| now, self.socket.batch_max(), try_send);
        own.is_blocked.set(!is_sent);
    }

    /// Brings the charge up to date, and ends a client that the process cannot afford.
    fn charge(&mut self, own: &Rc<Client>, now: Instant) {
        let held = self.driver.as_ref().map_or(0, Driver::held);
        let held = held + self.inflow.as_ref().map_or(0, |it| it.held());
        if let Err(short) = own.admitted.charge.hold_about(held, &mut self.charged) {
            self.expel(own, short.into(), now);
        }
    }

    fn report(&mut self, now: Instant) {
        if let Some((session, connection)) = self.trace.session().zip(self.connection()) {
            let dropped = self.inflow.as_ref().map_or(0, |it| it.dropped());
            session.set_damaged(dropped);
            session.set_link(&connection.stats(), connection.is_encrypted(), dropped);
            self.reported = now + REPORT_EVERY;
        }
    }

    // ----- the end

    pub(super) fn is_over(&self) -> bool {
        self.ringing.is_none() && self.connection().is_none_or(|it| it.closed().is_some())
    }

    /// How a publish ends, once the client [is over](Self::is_over).
    pub(super) fn parting(&self) -> Parting<'static> {
        match self.connection().and_then(Connection::closed) {
            _ if self.is_expelled => Parting::Closed,
            Some(Closed::ByPeer) => Parting::Unpublished,
            Some(Closed::TimedOut) => Parting::Silent,
            Some(Closed::Locally) => Parting::Closed,
            None => Parting::Broken("the caller has given up"),
        }
    }
}

/// What a player sends is ignored.
fn receive(inflow: &mut Option<Box<Inflow>>, received: Received<'_>) {
    if let Some(inflow) = inflow {
        inflow.receive(received);
    }
}

impl Adapter for State {
    type Stream = ();

    fn settle(&mut self, own: &Rc<Client>, now: Instant) {
        self.pass_frames(own, now);
        self.charge(own, now);
        self.transmit(own, now);
        if now >= self.reported {
            self.report(now);
        }
    }

    /// SRT has no back pressure, so this is about the frames that wait.
    fn wants_input(&self) -> bool {
        self.inflow
            .as_ref()
            .is_none_or(|it| it.publication.ingest.wants_frames())
    }

    /// A caller sends a keep-alive each second by itself.
    fn ping(&mut self) {}

    fn expel(&mut self, own: &Rc<Client>, fault: Fault, _: Instant) {
        if !self.is_over() {
            self.close_traces(&fault);
            info!(client = own.number, peer = %own.peer, why = %fault.text, "closing a client's connection");
            self.refuse(if fault.kind == "limit" {
                Reason::OVERLOAD
            } else {
                Reason::FORBIDDEN
            });
        }
    }

    fn close_traces(&self, fault: &Fault) {
        self.trace.close(fault.clone());
    }

    fn watched(&mut self) -> &mut Watched<()> {
        &mut self.watched
    }

    fn publications(&mut self) -> impl Iterator<Item = ((), &mut Publication)> {
        self.inflow.iter_mut().map(|it| ((), &mut it.publication))
    }

    fn publication(&mut self, (): ()) -> Option<&mut Publication> {
        Some(&mut self.inflow.as_mut()?.publication)
    }

    fn handle_outcome(&mut self, _: &Rc<Client>, (): (), outcome: Outcome, now: Instant) {
        let reason = match outcome {
            Outcome::Accepted => return self.accept(now),
            // SRT has no message for it. The API and the problems show it.
            Outcome::Recording(_) => return,
            Outcome::Refused(denial) => reason_of(denial),
            Outcome::Ended(cause) => reason_of(cause.into()),
        };
        self.inflow = None;
        self.refuse(reason);
    }

    fn close(&mut self, _: Instant) {
        self.refuse(Reason::UNAVAILABLE);
    }

    fn make_room(&mut self, own: &Rc<Client>) {
        let taken = self
            .connection()
            .map_or(0, |it| it.stats().bytes.saturating_sub(it.held() as u64));
        if let Some(why) = own.admitted.charge.must_close(taken, self.awaits_acks) {
            self.expel(own, Fault::new("limit", why), Instant::now());
            own.wake.notify_one();
        }
    }
}
