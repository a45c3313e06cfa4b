//! The port of the administration API. Tools speak HTTP or RTMP at the same one; the first byte tells which.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tracing::{debug, warn};

use super::methods::Methods;
use super::users::Users;
use super::{http, rtmp};

/// Connections at a time. Tools need one or two each.
const CONNECTIONS: usize = 64;

/// How long a client may take to send its first byte.
const SILENCE: Duration = Duration::from_secs(10);

/// Pause after a failed accept: without it, a process that has run out of file descriptors spins.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What connections share.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) users: Users,
    pub(super) methods: Methods,
}

/// Serves until it is dropped.
pub(super) async fn serve(listener: TcpListener, service: Service) {
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    let mut clients = JoinSet::new();
    loop {
        // It is never closed. Further clients wait in the kernel.
        let place = places.clone().acquire_owned().await;
        match listener.accept().await {
            Ok((socket, peer)) => {
                let service = service.clone();
                clients.spawn(node::task::boxed(async move {
                    let _place = place;
                    if let Err(error) = answer(socket, peer, service).await {
                        debug!(%peer, %error, "a client of the administration API was interrupted");
                    }
                }));
            }
            Err(error) => {
                warn!(%error, "cannot accept a client of the administration API");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
        while clients.try_join_next().is_some() {}
    }
}

async fn answer(socket: TcpStream, peer: SocketAddr, service: Service) -> io::Result<()> {
    let _ = socket.set_nodelay(true);
    let mut first = [0];
    let read = tokio::time::timeout(SILENCE, socket.peek(&mut first)).await;
    match read.map_err(|_| io::ErrorKind::TimedOut)?? {
        0 => Ok(()),
        // RTMP begins with the number of its version, and HTTP with a letter.
        _ if first[0].is_ascii_alphabetic() => http::serve(socket, peer, service).await,
        _ => rtmp::serve(socket, peer, service).await,
    }
}
