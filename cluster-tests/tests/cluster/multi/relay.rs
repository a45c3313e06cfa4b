//! A server that is slow or silent: a port that passes connections on to an edge, and can hold back the edge's bytes.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use selvage_cluster_tests::lab::ports;

pub(super) struct Relay {
    pub(super) addr: SocketAddr,
    gate: Arc<Gate>,
}

#[derive(Default)]
struct Gate {
    is_held: Mutex<bool>,
    changed: Condvar,
}

impl Relay {
    /// Its threads end with the test's process.
    pub(super) fn open(edge: SocketAddr) -> Self {
        let listener = TcpListener::bind(ports::any()).unwrap();
        let (addr, gate) = (listener.local_addr().unwrap(), Arc::<Gate>::default());
        let shared = gate.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let gate = shared.clone();
                std::thread::spawn(move || serve(&client, edge, &gate));
            }
        });
        Self { addr, gate }
    }

    pub(super) fn held(edge: SocketAddr) -> Self {
        let relay = Self::open(edge);
        relay.hold(true);
        relay
    }

    /// The bytes of clients still reach the edge.
    pub(super) fn hold(&self, is_held: bool) {
        *self.gate.is_held.lock() = is_held;
        self.gate.changed.notify_all();
    }
}

fn serve(client: &TcpStream, edge: SocketAddr, gate: &Gate) -> io::Result<()> {
    let edge = TcpStream::connect(edge)?;
    client.set_nodelay(true)?;
    edge.set_nodelay(true)?;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let _ended = io::copy(&mut &*client, &mut &edge);
            edge.shutdown(Shutdown::Both)
        });
        let mut buffer = [0; 4096];
        while let Ok(read @ 1..) = (&edge).read(&mut buffer) {
            (gate.changed).wait_while(&mut gate.is_held.lock(), |is_held| *is_held);
            if (&*client).write_all(&buffer[..read]).is_err() {
                break;
            }
        }
        client.shutdown(Shutdown::Both)
    })
}
