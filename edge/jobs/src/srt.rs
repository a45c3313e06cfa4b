//! The SRT connection of a pull or a push, with a UDP socket of its own. A [`Driver`] runs it after the handshake.

mod socket;

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use jobs::endpoint::Endpoint;
use jobs::limits::STALL;
use jobs::srt::{Guesses, Newcomer, Options, Succession};
use jobs::wire::Failure;
use model::Class;
use srt::{
    Call, CallError, Caller, Closed, Connection, Dial, Heard, Listener, Reason, Received, Unlocked,
};
use tokio::net::lookup_host;
use tokio::time::{timeout, timeout_at};
use tracing::{debug, warn};

use self::socket::Socket;
use super::job::Job;
use super::permits::BufferPermit;
use edge_transport::datagrams::Path;
use edge_transport::srt::{Driver, Timer};

/// How often the job gets the statistics of its connection.
const STATS_EVERY: Duration = Duration::from_secs(1);

/// A listener logs a refused caller as a warning at most this often.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// An open connection. Dropping it sends a shutdown.
pub(super) struct Link<'a> {
    pub(super) job: &'a Job,
    pub(super) endpoint: &'a Endpoint,
    pub(super) options: Options,
    socket: Socket,
    driver: Driver,
    /// Answers further callers, if this end has listened.
    listener: Option<Listener>,
    guesses: Guesses,
    succession: Succession,
    timer: Timer,
    stats_at: Instant,
    permit: BufferPermit,
}

/// The result of a handshake.
struct Opened {
    socket: Socket,
    driver: Driver,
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
            driver: opened.driver,
            listener: opened.listener,
            guesses: Guesses::default(),
            succession: Succession::default(),
            timer: Timer::new(now),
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
        let Some(due) = self.driver.connection().poll_timeout() else {
            return Ok(Instant::now());
        };
        self.timer.set(due);
        let from = self.timer.wait(self.socket.receive()).await;
        let from = from.transpose().map_err(|it| broken(self.endpoint, &it))?;
        let now = Instant::now();
        if let Some(from) = from {
            self.handle(from, now, deliver);
        }
        if now >= due {
            self.driver.handle_timeout(now, deliver);
        }
        if now >= self.stats_at {
            self.stats_at = now + STATS_EVERY;
            self.job.set_link(Some(self.driver.connection().stats()));
        }
        Ok(now)
    }

    fn handle(&mut self, from: Path, now: Instant, deliver: &mut dyn FnMut(Received<'_>)) {
        let (mut answer, mut newcomer) = (None, None);
        for datagram in self.socket.datagrams() {
            if self.driver.owns(from, datagram) {
                self.driver.handle_datagram(datagram, now, &mut *deliver);
            } else if let Some(listener) = &self.listener {
                answer = match listener.handle(datagram, from.far, now) {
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

    /// Handles a further caller. Returns the refusal, if any.
    fn handle_call(
        &mut self,
        call: Call,
        from: Path,
        now: Instant,
        deliver: &mut dyn FnMut(Received<'_>),
    ) -> Option<Vec<u8>> {
        let last_heard = self.driver.connection().last_heard();
        match self
            .succession
            .handle_call(call.socket_id(), last_heard, now)
        {
            Newcomer::Waits => return None,
            Newcomer::Refused => return Some(call.refuse(Reason::CONFLICT)),
            Newcomer::TakesOver => {}
        }
        if !self.guesses.allows(from.far.ip(), now) {
            return None;
        }
        match unlock(&self.options, &call) {
            Ok(unlocked) => {
                let (settings, seed) = (&self.options.settings, client::random_bytes());
                self.driver = Driver::new(call.accept(unlocked, settings, seed, now), from);
                deliver(Received::Gap);
                None
            }
            Err(reason) => {
                self.guesses.add(from.far.ip(), now);
                Some(call.refuse(reason))
            }
        }
    }

    /// Waits until the socket has taken all output. The socket sends one datagram per system call.
    async fn flush(&mut self) {
        let (driver, socket) = (&mut self.driver, &self.socket);
        let flushed = poll_fn(|cx| {
            let try_send = |path: Path, datagram: &[u8], _: usize| {
                socket.poll_send(cx, path, datagram).is_ready()
            };
            match driver.transmit(Instant::now, 1, try_send) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        });
        flushed.await;
    }

    /// See [`Connection::send`]. The next [step](Self::step) transmits the frame.
    pub(super) fn send(&mut self, frame: &[u8], class: Class, now: Instant) -> bool {
        self.driver.send(frame, class, now)
    }

    /// Charges the budget for the packets of the connection, and for `more` bytes in the job's own buffers.
    pub(super) fn cover(&mut self, more: usize) -> Result<(), Failure> {
        self.permit.cover(self.driver.connection().held() + more)
    }

    /// How the connection has ended, if it has. `Ok` means that the peer has sent a shutdown.
    pub(super) fn ended(&self) -> Option<Result<(), Failure>> {
        self.driver.connection().closed().map(|why| match why {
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
        self.driver.abort();
        self.driver.transmit(Instant::now, 1, |path, datagram, _| {
            self.socket.send_or_lose(path, datagram);
            true
        });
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
        let path = Path {
            far: peer,
            near: None,
        };
        let mut result = Err(CallError::TimedOut);
        for dial in self.options.dials() {
            let called = self.dial(&mut socket, path, dial).await;
            result = called.map_err(|it| broken(self.endpoint, &it))?;
            if !matches!(result, Err(CallError::Refused(Reason::WRONG_PASSPHRASE))) {
                break;
            }
        }
        Ok(Opened {
            socket,
            driver: Driver::new(result.map_err(|error| self.failed(error))?, path),
            listener: None,
        })
    }

    async fn dial(
        &self,
        socket: &mut Socket,
        path: Path,
        dial: Dial,
    ) -> io::Result<Result<Connection, CallError>> {
        let (settings, seed) = (self.options.settings.clone(), client::random_bytes());
        let mut caller = Caller::new(dial, settings, path.far.ip(), seed, Instant::now());
        loop {
            let mut request = Vec::new();
            match caller.poll_transmit(Instant::now(), &mut request) {
                Ok(Some(_)) => socket.send(path, &request).await,
                Ok(None) => {}
                Err(error) => return Ok(Err(error)),
            }
            let Ok(from) = timeout_at(caller.poll_timeout().into(), socket.receive()).await else {
                continue;
            };
            if from?.far == path.far {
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
            let path = socket.receive().await;
            let path = path.map_err(|it| broken(self.endpoint, &it))?;
            let (caller, now) = (path.far, Instant::now());
            // Datagrams that arrive together are repetitions of one handshake.
            let heard = (socket.datagrams().next()).map(|it| listener.handle(it, caller, now));
            let (reason, refusal) = match heard {
                Some(Heard::Reply(reply)) => {
                    socket.send_or_lose(path, &reply);
                    continue;
                }
                Some(Heard::Unsupported { reason, reply }) => (reason, reply),
                Some(Heard::Call(call)) if guesses.allows(caller.ip(), now) => {
                    match unlock(self.options, &call) {
                        Ok(unlocked) => {
                            let (settings, seed) = (&self.options.settings, client::random_bytes());
                            let connection = call.accept(unlocked, settings, seed, Instant::now());
                            return Ok(Opened {
                                socket,
                                driver: Driver::new(connection, path),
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
            socket.send_or_lose(path, &refusal);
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
