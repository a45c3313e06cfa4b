//! The SRT connection of a pull or a push, with a UDP socket of its own. The protocol is in the crate `srt`.

mod socket;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use jobs::endpoint::Endpoint;
use jobs::limits::STALL;
use jobs::srt::{Guesses, Options};
use jobs::wire::Failure;
use model::Class;
use srt::{
    Call, CallError, Caller, Closed, Connection, Dial, Heard, Listener, Reason, Received, Unlocked,
};
use tokio::net::lookup_host;
use tokio::time::{Sleep, sleep_until, timeout, timeout_at};
use tracing::{debug, warn};

use self::socket::{Route, Socket};
use super::job::Job;
use super::permits::BufferPermit;

/// How often the job gets the statistics of its connection.
const STATS_EVERY: Duration = Duration::from_secs(1);

/// A listener logs a refused caller as a warning at most this often.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// A caller sends a keep-alive each second. One that is silent for this long loses its place to the next.
const SILENT: Duration = Duration::from_millis(1_500);

/// An open connection. Dropping it sends a shutdown.
pub(super) struct Link<'a> {
    pub(super) job: &'a Job,
    pub(super) endpoint: &'a Endpoint,
    pub(super) options: Options,
    socket: Socket,
    route: Route,
    connection: Connection,
    /// Answers further callers, if this end has listened.
    listener: Option<Listener>,
    guesses: Guesses,
    /// The socket ID of the last further caller, and the time of its first request.
    called: Option<(u32, Instant)>,
    /// The datagram that waits for room in the socket.
    out: Vec<u8>,
    timer: Pin<Box<Sleep>>,
    stats_at: Instant,
    permit: BufferPermit,
}

/// The result of a handshake.
struct Opened {
    socket: Socket,
    route: Route,
    connection: Connection,
    listener: Option<Listener>,
}

/// One job's handshakes with its endpoint.
struct Opening<'a> {
    job: &'a Job,
    endpoint: &'a Endpoint,
    options: &'a Options,
}

impl<'a> Link<'a> {
    /// Calls the endpoint, or listens until an encoder has called. The host is resolved each time.
    pub(super) async fn open(job: &'a Job, endpoint: &'a Endpoint) -> Result<Self, Failure> {
        let options = endpoint.srt(&job.stream).map_err(|expected| {
            let why = format!("{endpoint} is not opened: expected {expected}");
            Failure::new("refused", &why)
        })?;
        let opening = Opening {
            job,
            endpoint,
            options: &options,
        };
        let (opened, now) = (opening.open().await?, Instant::now());
        Ok(Self {
            job,
            endpoint,
            options,
            socket: opened.socket,
            route: opened.route,
            connection: opened.connection,
            listener: opened.listener,
            guesses: Guesses::default(),
            called: None,
            out: Vec::new(),
            timer: Box::pin(sleep_until(now.into())),
            stats_at: now,
            permit: job.buffer_permit(),
        })
    }

    /// Sends what is due, and then handles the next datagrams or the next timeout, which comes within a second. Returns
    /// the time of that. Cancel safe.
    pub(super) async fn step(
        &mut self,
        deliver: &mut (dyn FnMut(Received<'_>) + Send),
    ) -> Result<Instant, Failure> {
        self.flush().await;
        let Some(due) = self.connection.poll_timeout() else {
            return Ok(Instant::now());
        };
        // A timer that fires early costs less than one that is moved for each datagram.
        if self.timer.is_elapsed() || self.timer.deadline() > due.into() {
            self.timer.as_mut().reset(due.into());
        }
        let from = tokio::select! {
            biased;
            from = self.socket.receive() => Some(from.map_err(|it| broken(self.endpoint, &it))?),
            () = &mut self.timer => None,
        };
        let now = Instant::now();
        if let Some(from) = from {
            self.handle(from, now, deliver);
        }
        if now >= due {
            self.connection.handle_timeout(now, deliver);
        }
        if now >= self.stats_at {
            self.stats_at = now + STATS_EVERY;
            self.job.set_link(Some(self.connection.stats()));
        }
        Ok(now)
    }

    fn handle(&mut self, from: Route, now: Instant, deliver: &mut dyn FnMut(Received<'_>)) {
        let (mut answer, mut newcomer) = (None, None);
        for datagram in self.socket.datagrams() {
            if from.peer == self.route.peer && self.connection.owns(datagram) {
                self.connection.handle(datagram, now, &mut *deliver);
            } else if let Some(listener) = &self.listener {
                answer = match listener.handle(datagram, from.peer, now) {
                    Heard::Nothing => None,
                    Heard::Reply(reply) | Heard::Unsupported { reply, .. } => Some(reply),
                    Heard::Call(call) => {
                        newcomer = Some(call);
                        None
                    }
                };
            }
        }
        let refusal = newcomer.and_then(|call| self.handle_call(call, from, now, deliver));
        if let Some(answer) = refusal.or(answer) {
            self.socket.send_or_lose(from, &answer);
        }
    }

    /// A caller takes the place of one that has fallen silent, as a restarted encoder does. Returns the refusal, if any.
    fn handle_call(
        &mut self,
        call: Call,
        from: Route,
        now: Instant,
        deliver: &mut dyn FnMut(Received<'_>),
    ) -> Option<Vec<u8>> {
        let silence = now.saturating_duration_since(self.connection.last_heard());
        if silence < SILENT {
            // Only a packet after the first request shows that the present caller is alive.
            let called = self.called.filter(|(id, _)| *id == call.socket_id());
            let (_, since) = *self
                .called
                .insert(called.unwrap_or((call.socket_id(), now)));
            return (self.connection.last_heard() > since).then(|| call.refuse(Reason::CONFLICT));
        }
        if !self.guesses.allows(from.peer.ip(), now) {
            return None;
        }
        match unlock(&self.options, &call) {
            Ok(unlocked) => {
                let (settings, seed) = (&self.options.settings, client::random_bytes());
                (self.connection, self.route) = (call.accept(unlocked, settings, seed, now), from);
                self.out.clear();
                deliver(Received::Gap);
                None
            }
            Err(reason) => {
                self.guesses.add(from.peer.ip(), now);
                Some(call.refuse(reason))
            }
        }
    }

    async fn flush(&mut self) {
        while !self.out.is_empty()
            || (self.connection.poll_transmit(Instant::now(), &mut self.out)).is_some()
        {
            self.socket.send(self.route, &self.out).await;
            self.out.clear();
        }
    }

    /// See [`Connection::send`]. The next [step](Self::step) transmits the frame.
    pub(super) fn send(&mut self, frame: &[u8], class: Class, now: Instant) -> bool {
        self.connection.send(frame, class, now)
    }

    /// Charges the budget for the packets of the connection, and for `more` bytes in the job's own buffers.
    pub(super) fn cover(&mut self, more: usize) -> Result<(), Failure> {
        self.permit.cover(self.connection.held() + more)
    }

    /// How the connection has ended, if it has. `Ok` means that the peer has sent a shutdown.
    pub(super) fn ended(&self) -> Option<Result<(), Failure>> {
        self.connection.closed().map(|why| match why {
            Closed::ByPeer | Closed::Locally => Ok(()),
            Closed::TimedOut => {
                let (endpoint, seconds) = (self.endpoint, self.options.settings.timeout.as_secs());
                let why = format!("{endpoint}: the other end has sent no packet for {seconds} s");
                Err(Failure::new("broken", &why))
            }
        })
    }
}

impl Drop for Link<'_> {
    fn drop(&mut self) {
        self.connection.close();
        let mut out = Vec::new();
        while (self.connection.poll_transmit(Instant::now(), &mut out)).is_some() {
            self.socket.send_or_lose(self.route, &out);
            out.clear();
        }
        self.job.set_link(None);
    }
}

impl Opening<'_> {
    /// Tries each address of the host until one can be reached.
    async fn open(&self) -> Result<Opened, Failure> {
        let host = &self.endpoint.host;
        let found = timeout(STALL, lookup_host((host.name.as_str(), host.port))).await;
        let found = found.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let found = found.map_err(|it| self.unreachable(&format!("cannot resolve it: {it}")))?;
        let mut failure = self.unreachable("the host has no address");
        for address in found {
            let opened = match self.endpoint.is_listener() {
                true => self.listen(address).await,
                false => self.call(address).await,
            };
            match opened {
                Err(it) if it.code == failure.code => failure = it,
                Ok(_) | Err(_) => return opened,
            }
        }
        Err(failure)
    }

    async fn call(&self, peer: SocketAddr) -> Result<Opened, Failure> {
        let socket = Socket::for_calls(peer, self.options);
        let mut socket = socket.map_err(|it| self.unreachable(&it.to_string()))?;
        let (route, mut result) = (Route { peer, own: None }, Err(CallError::TimedOut));
        for dial in self.options.dials() {
            let called = self.dial(&mut socket, route, dial).await;
            result = called.map_err(|it| broken(self.endpoint, &it))?;
            if !matches!(result, Err(CallError::Refused(Reason::WRONG_PASSPHRASE))) {
                break;
            }
        }
        Ok(Opened {
            socket,
            route,
            connection: result.map_err(|error| self.failed(error))?,
            listener: None,
        })
    }

    async fn dial(
        &self,
        socket: &mut Socket,
        route: Route,
        dial: Dial,
    ) -> io::Result<Result<Connection, CallError>> {
        let (settings, seed) = (self.options.settings.clone(), client::random_bytes());
        let mut caller = Caller::new(dial, settings, route.peer.ip(), seed, Instant::now());
        loop {
            let mut request = Vec::new();
            match caller.poll_transmit(Instant::now(), &mut request) {
                Ok(Some(_)) => socket.send(route, &request).await,
                Ok(None) => {}
                Err(error) => return Ok(Err(error)),
            }
            let Ok(from) = timeout_at(caller.poll_timeout().into(), socket.receive()).await else {
                continue;
            };
            if from?.peer == route.peer {
                let handle = |it: &mut [u8]| caller.handle(it, Instant::now()).transpose();
                if let Some(result) = socket.datagrams().find_map(handle) {
                    return Ok(result);
                }
            }
        }
    }

    fn failed(&self, error: CallError) -> Failure {
        let (CallError::Refused(reason) | CallError::Unacceptable(reason)) = error else {
            return self.unreachable("no SRT listener answers at this UDP port");
        };
        self.count(reason);
        // MediaMTX gives this reason for every refusal.
        let advice = match reason {
            Reason::PEER => "; check the stream ID and the passphrase",
            _ => "",
        };
        Failure::new("refused", &format!("{}: {error}{advice}", self.endpoint))
    }

    async fn listen(&self, address: SocketAddr) -> Result<Opened, Failure> {
        let socket = Socket::listening(address, self.options);
        let mut socket = socket.map_err(|it| self.unreachable(&format!("cannot listen: {it}")))?;
        let listener = Listener::new(client::random_bytes(), Instant::now())
            .suggesting(self.options.key_length);
        let (mut guesses, mut warn_at) = (Guesses::default(), Instant::now());
        loop {
            let route = socket.receive().await;
            let route = route.map_err(|it| broken(self.endpoint, &it))?;
            let (caller, now) = (route.peer, Instant::now());
            // Datagrams that arrive together are repetitions of one handshake.
            let heard = (socket.datagrams().next()).map(|it| listener.handle(it, caller, now));
            let (reason, refusal) = match heard {
                Some(Heard::Reply(reply)) => {
                    socket.send_or_lose(route, &reply);
                    continue;
                }
                Some(Heard::Unsupported { reason, reply }) => (reason, reply),
                Some(Heard::Call(call)) if guesses.allows(caller.ip(), now) => {
                    match unlock(self.options, &call) {
                        Ok(unlocked) => {
                            let (settings, seed) = (&self.options.settings, client::random_bytes());
                            return Ok(Opened {
                                socket,
                                route,
                                connection: call.accept(unlocked, settings, seed, Instant::now()),
                                listener: Some(listener),
                            });
                        }
                        Err(reason) => {
                            guesses.add(caller.ip(), now);
                            (reason, call.refuse(reason))
                        }
                    }
                }
                Some(Heard::Nothing | Heard::Call(_)) | None => continue,
            };
            self.count(reason);
            socket.send_or_lose(route, &refusal);
            let name = &self.job.rule.about.name;
            if now >= warn_at {
                warn_at = now + WARN_EVERY;
                warn!(name, %caller, %reason, "a job has refused an SRT caller");
            } else {
                debug!(name, %caller, %reason, "a job has refused an SRT caller again");
            }
        }
    }

    /// Counts a refusal, of either end, for the problem `wrong_passphrase`.
    fn count(&self, reason: Reason) {
        let count = u64::from(reason.is_about_passphrase());
        (self.job.wrong_passphrases).fetch_add(count, Ordering::Relaxed);
    }

    fn unreachable(&self, why: &str) -> Failure {
        Failure::new("unreachable", &format!("{}: {why}", self.endpoint))
    }
}

fn unlock(options: &Options, call: &Call) -> Result<Unlocked, Reason> {
    let mut passphrases = options.passphrases.iter();
    let first = call.unlock(passphrases.next());
    passphrases.fold(first, |result, it| {
        result.or_else(|_| call.unlock(Some(it)))
    })
}

fn broken(endpoint: &Endpoint, error: &io::Error) -> Failure {
    Failure::new("broken", &format!("{endpoint}: {error}"))
}
