//! A TCP relay that a test can close, block and throttle.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::net::sockopt::set_socket_recv_buffer_size;

use super::cadence::Cadence;
use super::ports;
use super::raw::is_timeout;

/// How often a connection that passes nothing looks at the flow.
const TICK: Duration = Duration::from_millis(50);

/// Bytes of one read. It is also the size of the receive buffers, so that a sender soon notices a blocked relay.
const BUFFER: usize = 32 << 10;

/// What a [`Valve`] lets through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Everything.
    Open,
    /// It ends all connections, also new ones.
    Closed,
    /// It keeps all connections, and reads nothing.
    Blocked,
    /// So many kilobytes per second in each direction.
    Slow(usize),
}

/// Passes connections on to a server, until the test's process ends.
#[derive(Debug)]
pub struct Valve {
    /// Where it listens.
    pub addr: SocketAddr,
    flow: Arc<Mutex<Flow>>,
    passed: Arc<AtomicUsize>,
    connections: Arc<AtomicUsize>,
}

impl Valve {
    /// An open one.
    ///
    /// # Panics
    /// There is no free port.
    #[must_use]
    pub fn before(server: SocketAddr) -> Self {
        Self::at(ports::host(), server)
    }

    /// An open one that listens at this address.
    ///
    /// # Panics
    /// There is no free port.
    #[must_use]
    pub fn at(host: Ipv4Addr, server: SocketAddr) -> Self {
        let listener = TcpListener::bind((host, 0)).expect("a free port");
        set_socket_recv_buffer_size(&listener, BUFFER).expect("a socket");
        let valve = Self {
            addr: listener.local_addr().expect("a bound listener"),
            flow: Arc::new(Mutex::new(Flow::Open)),
            passed: Arc::default(),
            connections: Arc::default(),
        };
        let (flow, passed) = (valve.flow.clone(), valve.passed.clone());
        let connections = valve.connections.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                connections.fetch_add(1, Ordering::Relaxed);
                let Ok(server) = TcpStream::connect(server) else {
                    continue;
                };
                let (client, server) = (Arc::new(client), Arc::new(server));
                for (from, to) in [(client.clone(), server.clone()), (server, client)] {
                    let (flow, passed) = (flow.clone(), passed.clone());
                    std::thread::spawn(move || {
                        let _ended = pass(&from, &to, &flow, &passed);
                        let _closed = to.shutdown(Shutdown::Both);
                    });
                }
            }
        });
        valve
    }

    /// The bytes that it has passed on, in both directions.
    #[must_use]
    pub fn passed(&self) -> usize {
        self.passed.load(Ordering::Relaxed)
    }

    /// How many connections it has accepted.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    /// Applies to all connections, within 50 ms.
    pub fn set(&self, flow: Flow) {
        *self.flow.lock() = flow;
    }
}

fn pass(
    mut from: &TcpStream,
    mut to: &TcpStream,
    setting: &Mutex<Flow>,
    passed: &AtomicUsize,
) -> io::Result<()> {
    from.set_read_timeout(Some(TICK))?;
    let (mut buffer, mut cadence) = (vec![0; BUFFER], None);
    loop {
        let flow = *setting.lock();
        let length = match flow {
            Flow::Closed => return Ok(()),
            Flow::Open => BUFFER,
            Flow::Blocked => 0,
            Flow::Slow(kilobytes) => (kilobytes * 50).min(BUFFER),
        };
        match flow == Flow::Open {
            true => cadence = None,
            false => cadence.get_or_insert_with(|| Cadence::every(TICK)).tick(),
        }
        if length == 0 {
            continue;
        }
        match from.read(&mut buffer[..length]) {
            Ok(0) => return Ok(()),
            Ok(read) => {
                // The flow may have changed during the read.
                while *setting.lock() == Flow::Blocked {
                    cadence.get_or_insert_with(|| Cadence::every(TICK)).tick();
                }
                if *setting.lock() == Flow::Closed {
                    return Ok(());
                }
                passed.fetch_add(read, Ordering::Relaxed);
                to.write_all(&buffer[..read])?;
            }
            Err(error) if is_timeout(&error) => {}
            Err(error) => return Err(error),
        }
    }
}
