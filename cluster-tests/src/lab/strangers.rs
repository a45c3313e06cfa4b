//! Senders of datagrams without a session: single startup packets from any loopback address,
//! and a network that duplicates or alters datagrams.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use rtmfp::chunk::{Chunk, InitiatorHello, InitiatorKeying, ResponderHello};
use rtmfp::crypto::identity::{Certificate, Discriminator, Identity};
use rtmfp::crypto::keying::{Initiation, Policy};
use rtmfp::crypto::{FlashSuite, Group, Suite};
use rtmfp::packet::{Packet, open_multiplex};
use rtmfp::startup::write_datagram;

use super::ports;
use super::until::SOON;

/// Encodes a startup packet with one chunk.
///
/// # Panics
/// It exceeds the maximum length of a startup packet.
pub fn startup(chunk: &Chunk<'_>) -> Vec<u8> {
    let mut buffer = [0; 4096];
    let suite = &mut FlashSuite::startup();
    let len = write_datagram(suite, &mut buffer, 0, 1, chunk);
    buffer[..len.unwrap_or_else(|error| panic!("{error}"))].to_vec()
}

/// A hello for the server.
pub fn hello() -> Vec<u8> {
    startup(&Chunk::InitiatorHello(InitiatorHello {
        discriminator: &Discriminator::server(b"rtmfp://edge/live"),
        tag: &[7; 16],
    }))
}

/// A client that can start a handshake, but never uses the session.
#[derive(Debug)]
pub struct Stranger {
    socket: UdpSocket,
    edge: SocketAddr,
}

impl Stranger {
    /// Creates a client at the loopback address 127.0.0.`host`.
    ///
    /// # Errors
    /// The address cannot be used.
    pub fn new(host: u8, edge: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind((Ipv4Addr::new(127, 0, 0, host), 0))?;
        socket.set_read_timeout(Some(SOON))?;
        Ok(Self { socket, edge })
    }

    /// Its address.
    ///
    /// # Panics
    /// The system does not return it.
    pub fn address(&self) -> SocketAddr {
        self.socket.local_addr().expect("a bound socket")
    }

    /// Sends a datagram.
    ///
    /// # Errors
    /// Those of the socket.
    pub fn send(&self, datagram: &[u8]) -> io::Result<()> {
        self.socket.send_to(datagram, self.edge).map(drop)
    }

    /// Reads all received datagrams without waiting. Returns the numbers of datagrams and
    /// bytes.
    pub fn heard(&self) -> (usize, usize) {
        let mut buffer = [0; 4096];
        let (mut count, mut bytes) = (0, 0);
        // A blocking socket would only wait here.
        if self.socket.set_nonblocking(true).is_ok() {
            while let Ok((len, _)) = self.socket.recv_from(&mut buffer) {
                count += 1;
                bytes += len;
            }
        }
        (count, bytes)
    }

    /// Requests a cookie and agrees on keys, but does not use the session. Returns whether the
    /// edge accepted it.
    ///
    /// # Errors
    /// The edge does not send a cookie.
    pub fn half_open(&self, wish: &Wish, session: u32) -> io::Result<bool> {
        self.send(&hello())?;
        let mut buffer = [0; 4096];
        let (len, _) = self.socket.recv_from(&mut buffer)?;
        let keying = with_hello(&mut buffer[..len], |answer| {
            wish.keying(answer.cookie, session)
        });
        self.send(&keying.ok_or(io::ErrorKind::InvalidData)?)?;
        Ok(self.socket.recv_from(&mut buffer).is_ok())
    }

    /// Returns the edge's certificate.
    ///
    /// # Errors
    /// It does not respond.
    pub fn certificate(&self) -> io::Result<Vec<u8>> {
        self.send(&hello())?;
        let mut buffer = [0; 4096];
        let (len, _) = self.socket.recv_from(&mut buffer)?;
        with_hello(&mut buffer[..len], |answer| answer.certificate.to_vec())
            .ok_or_else(|| io::ErrorKind::InvalidData.into())
    }
}

/// Parses a Responder Hello.
fn with_hello<T>(datagram: &mut [u8], then: impl FnOnce(ResponderHello<'_>) -> T) -> Option<T> {
    let (_, sealed) = open_multiplex(datagram).ok()?;
    let mut suite = FlashSuite::startup();
    let packet = Packet::parse(suite.open(sealed).ok()?).ok()?;
    match packet.chunks().next() {
        Some(Chunk::ResponderHello(answer)) => Some(then(answer)),
        Some(_) | None => None,
    }
}

/// A prepared request for a session. It can be used any number of times, so that the edge does
/// more work than the client.
#[derive(Debug)]
pub struct Wish {
    certificate: Vec<u8>,
    component: Vec<u8>,
}

impl Wish {
    /// Prepares requests for an edge with this certificate.
    ///
    /// # Panics
    /// There is no common group.
    pub fn new(edge: &[u8]) -> Self {
        let mut state = 1_u8;
        let mut chance = move |out: &mut [u8]| {
            for byte in out {
                state = state.wrapping_mul(181).wrapping_add(97);
                *byte = state;
            }
        };
        let group = Group::Modp1024;
        let made = Identity::ephemeral(&[group], false, None, &mut chance).and_then(|near| {
            let far = Certificate::parse(edge)?;
            let begun = Initiation::new(&near, &far, group, Policy::ALWAYS, &mut chance)?;
            Ok(Self {
                certificate: near.as_bytes().to_vec(),
                component: begun.component().to_vec(),
            })
        });
        made.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Encodes the keying.
    pub fn keying(&self, cookie: &[u8], session: u32) -> Vec<u8> {
        startup(&Chunk::InitiatorKeying(InitiatorKeying {
            session,
            cookie,
            certificate: &self.certificate,
            component: &self.component,
            signature: b"X",
        }))
    }
}

/// A network between one client and an edge. It forwards every datagram, and whatever `more`
/// makes of it, in both directions.
#[derive(Debug)]
pub struct Mangler {
    /// The address for the client.
    pub addr: SocketAddr,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Mangler {
    /// Starts to forward.
    ///
    /// # Errors
    /// There are no sockets.
    pub fn new(
        edge: SocketAddr,
        more: impl Fn(&[u8]) -> Vec<Vec<u8>> + Send + Clone + 'static,
    ) -> io::Result<Self> {
        let near = UdpSocket::bind(ports::any())?;
        let far = UdpSocket::bind(ports::any())?;
        far.connect(edge)?;
        let addr = near.local_addr()?;
        // The client's address is that of the first datagram.
        let mut buffer = vec![0; 4096];
        let stop = Arc::new(AtomicBool::new(false));
        for socket in [&near, &far] {
            socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        }
        let (near_in, far_out) = (near.try_clone()?, far.try_clone()?);
        let client = Arc::new(parking_lot::Mutex::new(None));
        let (known, stopped, change) = (client.clone(), stop.clone(), more.clone());
        let up = std::thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                if let Ok((len, from)) = near_in.recv_from(&mut buffer) {
                    *known.lock() = Some(from);
                    for datagram in change(&buffer[..len]) {
                        let _lost = far_out.send(&datagram);
                    }
                    let _lost = far_out.send(&buffer[..len]);
                }
            }
        });
        let stopped = stop.clone();
        let mut buffer = vec![0; 4096];
        let down = std::thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                if let Ok(len) = far.recv(&mut buffer)
                    && let Some(to) = { *client.lock() }
                {
                    for datagram in more(&buffer[..len]) {
                        let _lost = near.send_to(&datagram, to);
                    }
                    let _lost = near.send_to(&buffer[..len], to);
                }
            }
        });
        Ok(Self {
            addr,
            stop,
            threads: vec![up, down],
        })
    }
}

impl Drop for Mangler {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _panicked = thread.join();
        }
    }
}
