//! A blocking SRT caller on this project's machine, for tests that need the reason of a refusal, or many callers.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use model::Secret;
use selvage_cluster_tests::lab::PLAYER;
use srt::{CallError, Connection, Dial, Passphrase, Received, Settings};

/// A call that has no answer yet.
pub(crate) struct Ringing {
    socket: UdpSocket,
    machine: srt::Caller,
}

/// An accepted call. It sends a shutdown when it is dropped.
pub(crate) struct Caller {
    socket: UdpSocket,
    connection: Connection,
}

impl Ringing {
    pub(crate) fn new(
        from: Ipv4Addr,
        edge: SocketAddr,
        id: &str,
        passphrase: Option<&str>,
    ) -> Self {
        let socket = UdpSocket::bind((IpAddr::from(from), 0)).unwrap();
        socket.connect(edge).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_millis(50)))
            .unwrap();
        let dial = Dial {
            stream_id: Secret::new(id),
            passphrase: passphrase.map(|it| Passphrase::new(Secret::new(it)).unwrap()),
            timeout: PLAYER,
            ..Dial::default()
        };
        // Only the edge may end the connection.
        let settings = Settings {
            timeout: 2 * PLAYER,
            ..Settings::with_latency(Duration::from_secs(1))
        };
        let machine = srt::Caller::new(
            dial,
            settings,
            edge.ip(),
            client::random_bytes(),
            Instant::now(),
        );
        Self { socket, machine }
    }

    /// Sends the request that is due, and takes one answer.
    pub(crate) fn step(&mut self) -> Result<Option<Connection>, CallError> {
        let (mut request, mut answer) = (Vec::new(), [0; 1500]);
        if self
            .machine
            .poll_transmit(Instant::now(), &mut request)?
            .is_some()
        {
            self.socket.send(&request).unwrap();
        }
        match self.socket.recv(&mut answer) {
            Ok(length) => self.machine.handle(&answer[..length], Instant::now()),
            Err(_) => Ok(None),
        }
    }

    /// Goes through the handshake up to the last request, and does not wait for its answer.
    pub(crate) fn ask(mut self) -> UdpSocket {
        let _ = self.step();
        self.socket.set_nonblocking(true).unwrap();
        let _ = self.step();
        self.socket
    }

    pub(crate) fn answer(mut self) -> Result<Caller, CallError> {
        loop {
            if let Some(connection) = self.step()? {
                return Ok(Caller {
                    socket: self.socket,
                    connection,
                });
            }
        }
    }
}

impl Caller {
    pub(crate) fn call(
        edge: SocketAddr,
        id: &str,
        passphrase: Option<&str>,
    ) -> Result<Self, CallError> {
        Ringing::new(Ipv4Addr::LOCALHOST, edge, id, passphrase).answer()
    }

    /// Keeps the connection alive for a moment. Returns the bytes of the stream that have arrived, or `None` once it is closed.
    pub(crate) fn step(&mut self) -> Option<usize> {
        self.step_with(|_| {})
    }

    /// As [`Self::step`], and shows the bytes to `look`.
    pub(crate) fn step_with(&mut self, mut look: impl FnMut(&[u8])) -> Option<usize> {
        let (mut datagram, mut bytes) = ([0; 1500], 0);
        let mut count = |received: Received<'_>| {
            if let Received::Payload(payload) = received {
                bytes += payload.len();
                look(payload);
            }
        };
        if let Ok(length) = self.socket.recv(&mut datagram) {
            self.connection
                .handle(&mut datagram[..length], Instant::now(), &mut count);
        }
        self.connection.handle_timeout(Instant::now(), &mut count);
        self.transmit();
        self.connection.closed().is_none().then_some(bytes)
    }

    /// Keeps the connection alive in a thread, until the edge ends it or the result is dropped.
    pub(crate) fn keep(mut self) -> Kept {
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        let is_wanted = move || stopped.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty);
        let thread = std::thread::spawn(move || while is_wanted() && self.step().is_some() {});
        Kept {
            _stop: stop,
            thread,
        }
    }

    fn transmit(&mut self) {
        let mut datagram = Vec::new();
        while self
            .connection
            .poll_transmit(Instant::now(), &mut datagram)
            .is_some()
        {
            // The edge may be gone.
            let _ = self.socket.send(&std::mem::take(&mut datagram));
        }
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.connection.close();
        self.transmit();
    }
}

/// See [`Caller::keep`].
pub(crate) struct Kept {
    _stop: std::sync::mpsc::Sender<()>,
    thread: std::thread::JoinHandle<()>,
}

impl Kept {
    pub(crate) fn is_closed(&self) -> bool {
        self.thread.is_finished()
    }
}
