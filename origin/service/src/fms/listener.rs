//! The port of the administration API. Tools speak HTTP or RTMP at the same one; the first byte tells which.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use node::http::Slot;
use tokio::net::{TcpListener, TcpStream};
use tracing::debug;

use super::methods::Methods;
use super::users::{Logins, Users};
use super::{http, rtmp};

/// How long a client may take to send its first byte.
const SILENCE: Duration = Duration::from_secs(10);

/// What a connection uses.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) users: Logins,
    pub(super) methods: Methods,
}

/// Serves until it is dropped.
pub(super) async fn serve(listener: TcpListener, users: Users, methods: Methods) {
    let handle = move |socket, peer: SocketAddr, slot| {
        let service = users.admit(peer.ip()).map(|users| Service {
            users,
            methods: methods.clone(),
        });
        node::task::boxed(async move {
            let Some(service) = service else {
                return debug!(%peer, "an address has too many connections to the administration API");
            };
            if let Err(error) = answer(socket, peer, slot, service).await {
                debug!(%peer, %error, "a client of the administration API was interrupted");
            }
        })
    };
    node::http::accept(listener, Box::pin(std::future::pending()), Box::new(handle)).await;
}

async fn answer(
    socket: TcpStream,
    peer: SocketAddr,
    slot: Slot,
    service: Service,
) -> io::Result<()> {
    let mut first = [0];
    let read = tokio::time::timeout(SILENCE, socket.peek(&mut first)).await;
    match read.map_err(|_| io::ErrorKind::TimedOut)?? {
        0 => Ok(()),
        // RTMP begins with the number of its version, and HTTP with a letter.
        _ if first[0].is_ascii_alphabetic() => {
            slot.serve(socket, peer, http::router(service)).await;
            Ok(())
        }
        _ => rtmp::serve(socket, peer, service, slot.begin()).await,
    }
}
