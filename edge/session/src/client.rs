//! An RTMP client: its transport, its session, and what it publishes, plays and shares.
//!
//! The client's task sleeps until its socket has input or, after it was full, room, or until a deadline.
//! The shard writes media ([`Viewer::flush`]) and reads paused encoders ([`read_paused`]) without waking the task.

mod access;
mod adapter;
mod admission;
mod application;
mod charging;
mod figures;
mod footprint;
mod objects;
mod pace;
mod pauses;
mod publishing;
mod reading;
mod recorded;
mod requests;
mod spans;
mod state;
mod waiting;

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{self, Poll};
use std::time::{Duration, Instant};

use ::access::Peer;
use ledger::replica::SubscriberId;
use relay::earliest;
use session::Notice;
use session::timeouts::{CLOSE_TIMEOUT, Expiry, HANDSHAKE_TIMEOUT};
use tracing::debug;

pub use self::figures::ClientsReport;
pub use self::objects::EncodedUpdate;
pub use self::pauses::{Paused, read_paused};
use self::state::{Ending, Role, State};
use crate::context::Context;
use crate::neutral::{self, Arrived};
use edge_cluster::replica::Request;
use edge_config::limits::WRITE_STALL;
use edge_egress::viewers::{SourceChange, Viewer, WatchedStream};
use edge_observe::metrics::Protocol;
use edge_observe::tally::Traffic;
use edge_observe::trace::{Arrival, Fault};
use edge_transport::rtmfp::{FlowEvent, Flows, NewClient};
use edge_transport::{Accepted, Admitted, HttpSocket, Opened, Spoken, Transport};

/// An RTMP client.
pub type Client = neutral::Client<State>;

/// Who has connected.
pub enum Newcomer {
    /// A client that speaks RTMP.
    Client(Rc<Client>),
    /// A client that speaks HTTP.
    Visitor(Visitor),
    /// An ICE-TCP connection of a WebRTC client, and the client's address.
    Ice(tokio::net::TcpStream, SocketAddr, Admitted),
}

/// A client that speaks HTTP, and counts as a connection.
pub struct Visitor {
    pub socket: HttpSocket,
    pub(crate) peer: SocketAddr,
    pub(crate) admitted: Admitted,
}

/// How often a client without deadlines is looked after.
const IDLE: Duration = Duration::from_secs(3600);

/// Reads after which other clients of the shard get a turn.
const READS_IN_A_ROW: u32 = 4;

/// Serves a client until it has disconnected, and cleans up.
pub async fn run(client: &Rc<Client>) {
    client.watch_slot();
    let mut serving = std::pin::pin!(serve(client));
    std::future::poll_fn(|cx| {
        model::prefetch::value(&*serving);
        client.prefetch_state();
        serving.as_mut().poll(cx)
    })
    .await;
    client.clean_up();
    client.end_transport().await;
}

async fn serve(client: &Rc<Client>) {
    let mut turns = 0_u32;
    loop {
        client.pump(None);
        if client.is_over() {
            break;
        }
        client.set_timer();
        tokio::select! {
            biased;
            () = client.wake.notified() => {}
            () = async {
                if client.state.borrow().awaits_turn {
                    return client.read_in_turn().await;
                }
                std::future::poll_fn(|cx| {
                    let polled = client.poll_socket(cx, false);
                    turns = if polled.is_ready() { turns.wrapping_add(1) } else { 0 };
                    polled
                }).await;
            } => {
                // A client that always has input must not keep the thread from the others.
                if turns.is_multiple_of(READS_IN_A_ROW) {
                    tokio::task::yield_now().await;
                }
            }
            () = std::future::poll_fn(|cx| client.state.borrow_mut().timer.as_mut().poll(cx)) => {
                client.handle_timeout();
                client.state.borrow_mut().timer.as_mut().reset(tokio::time::Instant::now() + IDLE);
            }
        }
    }
}

impl Client {
    /// Takes over an accepted socket. For RTMPS this includes the TLS handshake. A browser is no client, but a visitor.
    ///
    /// # Errors
    /// The socket cannot be registered, or the TLS handshake fails or takes too long.
    pub async fn open(
        context: &Rc<Context>,
        accepted: Accepted,
        ice: bool,
    ) -> io::Result<Newcomer> {
        let Accepted {
            socket,
            peer,
            tls,
            admitted,
            is_ours,
            seed,
        } = accepted;
        let spoken = Spoken {
            http: context.settings.http.is_some(),
            rtmpe: context.settings.rtmpe,
            ice,
        };
        let opened = Transport::open(
            socket,
            tls,
            seed,
            HANDSHAKE_TIMEOUT,
            spoken,
            &admitted.charge,
        )
        .await?;
        Ok(match opened {
            Opened::Rtmp(transport) => {
                let arrived = Arrived {
                    peer,
                    protocol: transport.protocol(),
                    is_ours,
                    admitted,
                };
                let state = State::new(transport, context, seed, Instant::now());
                Newcomer::Client(Self::with_state(context, arrived, state))
            }
            Opened::Ice(socket) => Newcomer::Ice(socket, peer.address, admitted),
            Opened::Http(socket) => Newcomer::Visitor(Visitor {
                socket,
                peer: peer.address,
                admitted,
            }),
        })
    }

    /// Takes over an RTMFP session.
    pub(crate) fn with_flows(context: &Rc<Context>, new: NewClient) -> Rc<Self> {
        let transport = Transport::Flows(Box::new(new.flows));
        let arrived = Arrived {
            peer: Peer::direct(new.peer),
            protocol: transport.protocol(),
            is_ours: false,
            admitted: new.admitted,
        };
        let state = State::new(transport, context, new.seed, Instant::now());
        Self::with_state(context, arrived, state)
    }

    // ----- the client's task

    /// Waits for the shard's turn, and reads what has arrived.
    async fn read_in_turn(self: &Rc<Self>) {
        let _turn = self.context.strangers.turn().await;
        self.state.borrow_mut().awaits_turn = false;
        let _ = self.poll_socket(&mut task::Context::from_waker(task::Waker::noop()), true);
    }

    /// Reads while the session may take more, and writes when a full socket has room again. Ready when
    /// something was done.
    fn poll_socket(self: &Rc<Self>, cx: &mut task::Context<'_>, has_turn: bool) -> Poll<()> {
        if self.is_blocked.get() {
            self.pump(Some(cx));
            if !self.is_blocked.get() || self.is_over() {
                return Poll::Ready(());
            }
        }
        self.poll_input(Some(cx), has_turn)
    }

    /// Reads once, if the session may take more, and acts on the input. See [`State::poll_read`] for the arguments.
    fn poll_input(self: &Rc<Self>, cx: Option<&mut task::Context<'_>>, has_turn: bool) -> Poll<()> {
        if !self.state.borrow().wants_input() {
            return Poll::Pending;
        }
        let mut buffer = self.context.read_buffer.borrow_mut();
        let mut state = self.state.borrow_mut();
        let outcome = task::ready!(state.poll_read(self, cx, &mut buffer, has_turn));
        let (read, now) = (*outcome.as_ref().unwrap_or(&0), Instant::now());
        match outcome {
            Ok(0) => state.end(Ending::Broken("closed by the client".into())),
            Ok(read) => {
                self.context.metrics.received(self.protocol, read);
                self.meter.add(Traffic {
                    bytes_in: read as u64,
                    reads: 1,
                    ..Traffic::default()
                });
                state.handle_traffic(self, now);
                state.stamp();
                if let Err(error) = state.transport.parse(&mut buffer) {
                    state.expel_for(self, error.to_string(), now);
                }
            }
            Err(error) => state.end(Ending::Broken(error.to_string())),
        }
        drop(buffer);
        drop(state);
        self.handle_messages(now);
        let mut state = self.state.borrow_mut();
        if let Err(why) = state.count_held(&self.context.strangers, read) {
            state.expel(self, Fault::new("limit", why), Instant::now());
            self.context
                .strangers
                .hold(std::mem::take(&mut state.held), 0);
        }
        Poll::Ready(())
    }

    /// Passes the client's messages to its session, and acts on the results.
    fn handle_messages(self: &Rc<Self>, now: Instant) {
        let mut state = self.state.borrow_mut();
        while state.ending.is_none() {
            let Some(message) = state.transport.poll_message() else {
                break;
            };
            // Packets of RTMFP are read elsewhere.
            let is_rtmfp = self.protocol == Protocol::Rtmfp;
            let bytes_in = if is_rtmfp { message.payload.len() } else { 0 };
            self.meter.add(Traffic {
                bytes_in: bytes_in as u64,
                messages_in: 1,
                ..Traffic::default()
            });
            if let Err(error) = state.session.handle_message(message, now) {
                state.expel_for(self, error.to_string(), now);
            }
            state.settle(self, now);
        }
        state.pump_publishes(self, now);
        state.charge(self);
    }

    fn handle_timeout(self: &Rc<Self>) {
        let now = Instant::now();
        let mut state = self.state.borrow_mut();
        // RTMFP packets without a message are a sign of life too.
        if let Transport::Flows(flows) = &mut state.transport
            && flows.was_active()
        {
            state.handle_traffic(self, now);
        }
        let is_open = state.transport.is_open();
        for expiry in state.timeouts.expired(is_open, WRITE_STALL, now) {
            if expiry == Expiry::Stall {
                state.close_traces(&Fault::STALLED);
                state.transport.discard_unsent();
            }
            state.end(Ending::Broken(expiry.to_string()));
        }
        if state.grants.watched.review_at().is_some_and(|at| at <= now) {
            self.review(&mut state, now);
        }
        state.handle_publish_timeouts(self, now);
        let write_wait = self.context.settings.objects.write_wait;
        state.objects.requests.expire(now, write_wait);
        state.spans.handle_timeout(now);
        state.report_waiting(self, now);
        state.session.handle_timeout(now);
        state.settle(self, now);
    }

    /// Moves the timer of the client's task to the next deadline. The task need not run for this.
    fn set_timer(&self) {
        if let Some(deadline) = self.deadline().map(tokio::time::Instant::from) {
            let timer = &mut self.state.borrow_mut().timer;
            if deadline != timer.deadline() {
                timer.as_mut().reset(deadline);
            }
        }
    }

    /// When [`Self::handle_timeout`] is due.
    fn deadline(&self) -> Option<Instant> {
        let state = self.state.borrow();
        let publishes = state.streams.values().filter_map(|role| match role {
            Role::Publishing(publish) => publish.publication.ingest.deadline(),
            Role::Recorded(play) if state.pace.deadline().is_none() => play.deadline(),
            Role::Playing(_) | Role::Recorded(_) => None,
        });
        let write_wait = self.context.settings.objects.write_wait;
        let own = earliest([
            state
                .timeouts
                .deadline(state.transport.is_open(), WRITE_STALL),
            state.objects.requests.deadline(write_wait),
            state.spans.deadline(),
            state.waiting.deadline(),
            state.session.deadline(),
            state.pace.deadline(),
            state.grants.watched.review_at(),
        ]);
        publishes.fold(own, |first, at| earliest([first, Some(at)]))
    }

    fn is_over(&self) -> bool {
        let state = self.state.borrow();
        match &state.ending {
            None => false,
            Some(Ending::Session(_)) => state.transport.queued() == 0,
            Some(Ending::Broken(_)) => true,
        }
    }

    /// Releases everything that the client held.
    fn clean_up(self: &Rc<Self>) {
        let mut state = self.state.borrow_mut();
        for role in std::mem::take(&mut state.streams).into_values() {
            state.drop_role(self, role);
        }
        self.context
            .strangers
            .hold(std::mem::take(&mut state.held), 0);
        state.leave_application(self);
        self.count_out(&state);
        if let Transport::Flows(flows) = &state.transport {
            flows.unlist();
        }
        if state.objects.is_known() {
            let left = Request::Left(SubscriberId(self.number));
            self.context.replica.send(left);
        }
        match &state.ending {
            Some(Ending::Broken(reason)) => {
                debug!(client = self.number, peer = %self.peer, %reason, "disconnected");
            }
            Some(Ending::Session(reason)) => {
                debug!(client = self.number, peer = %self.peer, ?reason, "session ended");
            }
            None => {}
        }
    }

    /// Ends the transport in order, if the session ended in order. The client may ignore that, so the time
    /// for it is limited.
    async fn end_transport(&self) {
        let in_order = matches!(self.state.borrow().ending, Some(Ending::Session(_)));
        if let Protocol::Rtmfp = self.protocol {
            return self.end_flows(in_order).await;
        }
        if in_order {
            let ended = std::future::poll_fn(|cx| {
                let mut buffer = self.context.read_buffer.borrow_mut();
                self.state.borrow_mut().transport.poll_end(cx, &mut buffer)
            });
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, ended).await;
        }
    }

    async fn end_flows(&self, in_order: bool) {
        let with_flows = |act: fn(&mut Flows)| match &mut self.state.borrow_mut().transport {
            Transport::Flows(flows) => {
                act(flows);
                flows.is_finished()
            }
            Transport::Bytes(_) => true,
        };
        if in_order {
            with_flows(|flows| flows.finish(Instant::now()));
            let finished = async {
                while !with_flows(|_| {}) {
                    self.wake.notified().await;
                }
            };
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, finished).await;
        }
        with_flows(|flows| flows.close(Instant::now()));
    }

    // ----- from the shard

    /// Handles an event of the client's RTMFP session.
    pub(crate) fn handle_flow(self: &Rc<Self>, event: rtmfp::session::Event) {
        let now = Instant::now();
        let mut state = self.state.borrow_mut();
        let Transport::Flows(flows) = &mut state.transport else {
            return;
        };
        match flows.handle_event(event, now) {
            FlowEvent::Ignored => return,
            FlowEvent::Ready => {}
            FlowEvent::Message => {
                state.handle_traffic(self, now);
                drop(state);
                self.handle_messages(now);
            }
            FlowEvent::Closed(why) => state.end(Ending::Broken(why.into())),
        }
        // The client's own task writes responses, so that a busy client does not keep the listener from the
        // others.
        self.wake.notify_one();
    }

    // ----- writing

    /// Writes until the socket is full or nothing is left.
    fn pump(self: &Rc<Self>, mut cx: Option<&mut task::Context<'_>>) {
        let mut state = self.state.borrow_mut();
        self.is_blocked.set(false);
        loop {
            state.fill(self);
            state.hold_flows();
            if matches!(state.ending, Some(Ending::Broken(_))) {
                return;
            }
            match state.transport.write(cx.as_deref_mut()) {
                Ok(None) => {
                    state.timeouts.handle_progress();
                    if state.charged > 0 {
                        state.charge(self);
                    }
                    return;
                }
                Ok(Some(0)) => return state.end(Ending::Broken("closed by the client".into())),
                Ok(Some(written)) => {
                    self.context.metrics.sent(self.protocol, written);
                    self.meter.add(Traffic {
                        bytes_out: written as u64,
                        writes: 1,
                        ..Traffic::default()
                    });
                    state.taken += written as u64;
                    if !state.watch.is_empty() {
                        state.watch.written(written);
                    }
                    state.timeouts.handle_progress();
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_blocked.set(true);
                    state.timeouts.handle_full(Instant::now);
                    state.charge(self);
                    return;
                }
                Err(error) => return state.handle_write_error(&error),
            }
        }
    }
}

impl Viewer for Client {
    fn prefetch(&self) {
        self.prefetch_state();
    }

    fn flush(self: Rc<Self>) {
        if self.is_blocked.get() {
            return;
        }
        self.pump(None);
        let state = self.state.borrow();
        if self.is_blocked.get() || state.ending.is_some() || state.pace.deadline().is_some() {
            self.wake.notify_one();
        }
    }

    fn handle_source(self: Rc<Self>, stream: &WatchedStream, change: SourceChange) {
        let notice = match change {
            SourceChange::Published => Notice::Published,
            SourceChange::Unpublished => Notice::Unpublished,
            SourceChange::Unaffordable(short) => return self.give_up_stream(stream, short),
        };
        // Frames from before the change are written before it.
        self.pump(None);
        self.update(|state, now| {
            let playing = state
                .streams
                .iter_mut()
                .filter_map(|(id, role)| match role {
                    Role::Playing(play) if play.plays(stream) => {
                        if change == SourceChange::Published {
                            play.note_source();
                        } else if play.has_source() {
                            self.report_stream_end(play);
                        }
                        play.has_source().then_some(*id)
                    }
                    Role::Playing(_) | Role::Recorded(_) | Role::Publishing(_) => None,
                });
            let playing: Vec<_> = playing.collect();
            for id in playing {
                state.session.handle_notice(id, notice, now);
            }
        });
    }

    fn watch(&self, stream: &WatchedStream, arrival: &Rc<Arrival>) {
        let mut state = self.state.borrow_mut();
        let expecting = state.streams.iter().find_map(|(id, role)| match role {
            Role::Playing(play) if play.plays(stream) => play.expects(arrival.at).then_some(*id),
            Role::Playing(_) | Role::Recorded(_) | Role::Publishing(_) => None,
        });
        if let Some(id) = expecting {
            let client = (self.number, self.protocol, self.peer.ip());
            state.watch.add(arrival.clone(), client, id);
        }
    }
}
