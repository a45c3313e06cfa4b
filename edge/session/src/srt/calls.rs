//! The SRT listener of a shard: answers handshakes, and passes datagrams to their clients.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use access::{Peer, Rates};
use node::budget::Payer;
use node::http::subscriber;
use parking_lot::{Mutex, MutexGuard};
use srt::{Action, Call, Heard, Listener, Passphrase, Reason, Unlocked};
use tracing::{info, warn};

use super::request::Wanted;
use super::state::{Client, State};
use super::{Shared, client};
use crate::context::Context;
use crate::neutral::{Arrived, Host};
use edge_access::Refusal;
use edge_config::prices;
use edge_observe::metrics::{Protocol, Refused};
use edge_observe::trace::{Fault, RequestTrace};
use edge_transport::Admitted;
use edge_transport::datagrams::{Path, SOCKET_BUFFER, Socket};
use edge_transport::udp::Claimant;

/// See the [module](self).
pub struct Calls {
    shared: Shared,
    context: Rc<Context>,
    host: Rc<dyn Host>,
    listener: Listener,
    /// One UDP socket of a caller can carry several calls.
    by_address: Rc<RefCell<HashMap<SocketAddr, Vec<Rc<Client>>>>>,
    /// The clients that have got datagrams in this batch.
    touched: RefCell<Vec<Rc<Client>>>,
    /// Limits the time that the shard spends on passphrases.
    derivations: RefCell<Rates<()>>,
}

/// Limits the wrong passphrases of each address, at all shards.
pub(super) struct Guesses {
    /// `None` if guesses are not limited.
    rates: Option<Mutex<Rates<IpAddr, Duration>>>,
    began: Instant,
}

/// Why a call is refused before the gate learns of it.
struct Rejection(Reason, Fault);

/// Calls from one UDP socket. Each datagram from there is compared with all of them.
const CALLS_PER_SOCKET: usize = 64;

/// SRT passphrases that a shard checks in a second. Each takes a millisecond; a call beyond them is repeated by its caller.
const DERIVATIONS_PER_SECOND: u32 = 100;

/// An address may guess this long in advance, as it may with keys.
const GUESS_BURST: Duration = Duration::from_secs(5);

/// Addresses whose guesses are counted at a time.
const ADDRESSES_MAX: usize = 100_000;

impl Calls {
    pub fn new(shared: Shared, context: Rc<Context>, host: Rc<dyn Host>) -> Self {
        Self {
            shared,
            context,
            host,
            listener: Listener::new(::client::random_bytes(), Instant::now()),
            by_address: Rc::default(),
            touched: RefCell::default(),
            derivations: RefCell::new(Rates::new(DERIVATIONS_PER_SECOND, 1)),
        }
    }

    fn handle_handshake(&self, socket: &Rc<Socket>, path: Path, datagram: &[u8], now: Instant) {
        let reply = match self.listener.handle(datagram, path.far, now) {
            Heard::Nothing => return,
            Heard::Reply(reply) => reply,
            Heard::Unsupported { reason, reply } => {
                let why =
                    format!("The caller asks for something that this server lacks: {reason}.");
                report(
                    path.far,
                    Rejection(reason, Fault::new("protocol_error", why)),
                );
                reply
            }
            Heard::Call(call) => match self.handle_call(socket, path, &call, now) {
                Ok(()) => return,
                Err(rejection) => {
                    let reply = call.refuse(rejection.0);
                    report(path.far, rejection);
                    reply
                }
            },
        };
        self.context.metrics.sent(Protocol::Srt, reply.len());
        // The caller repeats its request if the socket is full.
        socket.try_send(path, &reply, reply.len());
    }

    fn handle_call(
        &self,
        socket: &Rc<Socket>,
        path: Path,
        call: &Call,
        now: Instant,
    ) -> Result<(), Rejection> {
        let (peer, mut others) = (Peer::direct(path.far), 0);
        for client in self
            .by_address
            .borrow()
            .get(&path.far)
            .into_iter()
            .flatten()
        {
            if client.state.borrow_mut().handle_repeated(call, now) {
                return Ok(());
            }
            others += 1;
        }
        if !self.context.is_accepting() {
            return Err(Rejection(
                Reason::UNAVAILABLE,
                Fault::new("drained", "The edge is shutting down."),
            ));
        }
        if self.context.settings.gate.refuses(peer.ip()) {
            return Err(Rejection(
                Reason::FORBIDDEN,
                Fault::from(&Refusal::banned()),
            ));
        }
        let gate = &self.context.settings.gate;
        let (stream_id, passphrase) = match gate.decrypt_srt(call.stream_id().expose()) {
            Some(own) => match Passphrase::new(own.passphrase) {
                Ok(passphrase) => (own.stream_id, Some(passphrase)),
                Err(_) => unreachable!("the passphrase of a key has 32 characters"),
            },
            None => (call.stream_id().clone(), self.shared.0.passphrase.clone()),
        };
        let wanted = Wanted::parse(&stream_id);
        let is_encoder = wanted
            .as_ref()
            .is_ok_and(|it| it.id.action == Action::Publish);
        let admitted = self.admit(peer.ip(), others, is_encoder).map_err(|limit| {
            self.context.edge_metrics.refused(limit);
            Rejection(Reason::OVERLOAD, limit.into())
        })?;
        let Some(unlocked) = self.unlock(call, passphrase.as_ref(), peer.ip(), now)? else {
            return Ok(());
        };
        let wanted =
            wanted.map_err(|(reason, why)| Rejection(reason, Fault::new("bad_request", why)))?;
        self.check_buffer(socket);

        let arrived = Arrived {
            peer,
            protocol: Protocol::Srt,
            is_ours: false,
            admitted,
        };
        let state = State::new(
            self.shared.clone(),
            socket.clone(),
            path,
            call.clone(),
            unlocked,
            now,
        );
        let client = Client::with_state(&self.context, arrived, state);
        self.by_address
            .borrow_mut()
            .entry(path.far)
            .or_default()
            .push(client.clone());
        let (by_address, served) = (self.by_address.clone(), client.clone());
        let task = async move {
            client::run(&client, wanted).await;
            let mut all = by_address.borrow_mut();
            let calls = all.entry(path.far).or_default();
            calls.retain(|it| !Rc::ptr_eq(it, &client));
            if calls.is_empty() {
                all.remove(&path.far);
            }
        };
        self.host.serve(served, Box::pin(task));
        Ok(())
    }

    /// The permit of a new connection. `others` come from the same UDP socket.
    fn admit(&self, address: IpAddr, others: usize, is_encoder: bool) -> Result<Admitted, Refused> {
        if others >= CALLS_PER_SOCKET {
            return Err(Refused::Address);
        }
        let account = self
            .context
            .settings
            .gate
            .budget()
            .account(Payer::viewer(address));
        let permit = match is_encoder {
            true => self.shared.0.permits.take_for_encoder(address),
            false => self.shared.0.permits.take(address),
        };
        Admitted::new(permit?, account, prices::SRT_CONNECTION)
    }

    /// Checks the passphrase; `None` if the shard has no time for that now.
    fn unlock(
        &self,
        call: &Call,
        passphrase: Option<&Passphrase>,
        address: IpAddr,
        now: Instant,
    ) -> Result<Option<Unlocked>, Rejection> {
        let guesses = &self.shared.0.guesses;
        if passphrase.is_some() && call.is_encrypted() {
            if guesses.is_limited(address) {
                let why =
                    "This address has tried too many wrong passphrases: try again in some seconds.";
                return Err(Rejection(Reason::OVERLOAD, Fault::new("rate_limited", why)));
            }
            if !self.derivations.borrow_mut().take((), now) {
                return Ok(None);
            }
        }
        let rejection = |reason| {
            let why = match (passphrase.is_some(), call.is_encrypted()) {
                (false, _) => {
                    "The caller has a passphrase, but no known SRT key, and srt.passphrase_file is not set.".to_owned()
                }
                (true, false) => {
                    "The caller has no passphrase, but its SRT key or srt.passphrase_file needs one.".to_owned()
                }
                (true, true) => {
                    guesses.note_wrong(address);
                    format!("The caller's keys cannot be opened: {reason}.")
                }
            };
            Rejection(reason, Fault::new("wrong_passphrase", why))
        };
        call.unlock(passphrase).map(Some).map_err(rejection)
    }

    /// Warns at the edge's first call, so that an edge without SRT clients stays quiet.
    fn check_buffer(&self, socket: &Socket) {
        if !self.shared.0.has_had_call.swap(true, Ordering::Relaxed)
            && socket.receive_buffer() < SOCKET_BUFFER
        {
            warn!(
                bytes = socket.receive_buffer(),
                "the receive buffer for UDP is small, so large SRT frames may need repairs: sysctl -w net.core.rmem_max={SOCKET_BUFFER}"
            );
        }
    }
}

impl Claimant for Calls {
    fn claim(&self, socket: &Rc<Socket>, path: Path, datagram: &mut [u8], now: Instant) -> bool {
        let all = self.by_address.borrow();
        let mut calls = all.get(&path.far).into_iter().flatten();
        if let Some(client) = calls.find(|it| it.state.borrow().owns(path, datagram)) {
            if client.state.borrow_mut().handle_datagram(datagram, now) {
                self.touched.borrow_mut().push(client.clone());
            }
        } else if srt::is_handshake(datagram) {
            drop(all);
            self.handle_handshake(socket, path, datagram, now);
        } else {
            return false;
        }
        self.context.metrics.received(Protocol::Srt, datagram.len());
        true
    }

    fn end_batch(&self, now: Instant) {
        for client in self.touched.borrow_mut().drain(..) {
            client::handle_batch(&client, now);
        }
    }
}

impl Guesses {
    /// So many per second; 0 is any number.
    pub(super) fn new(per_second: u32) -> Self {
        let rates = || Mutex::new(Rates::with_burst(per_second, GUESS_BURST, ADDRESSES_MAX));
        Self {
            rates: (per_second > 0).then(rates),
            began: Instant::now(),
        }
    }

    fn is_limited(&self, address: IpAddr) -> bool {
        let waits = |mut rates: MutexGuard<'_, Rates<_, _>>| {
            !rates
                .wait(&subscriber(address), self.began.elapsed())
                .is_zero()
        };
        self.rates().is_some_and(waits)
    }

    fn note_wrong(&self, address: IpAddr) {
        if let Some(mut rates) = self.rates() {
            rates.take(subscriber(address), self.began.elapsed());
        }
    }

    fn rates(&self) -> Option<MutexGuard<'_, Rates<IpAddr, Duration>>> {
        Some(self.rates.as_ref()?.lock())
    }
}

fn report(from: SocketAddr, Rejection(reason, fault): Rejection) {
    let peer = Peer::direct(from);
    info!(%peer, reason = reason.0, why = %fault.text, "SRT call refused");
    RequestTrace::turn_away(peer, Protocol::Srt.name(), fault);
}
