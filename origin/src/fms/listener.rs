//! The port of the administration API. Tools speak HTTP or RTMP at the same one; the first byte tells which.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use node::http::Slot;
use tokio::net::{TcpListener, TcpStream};
use tracing::debug;

use super::methods::Methods;
use super::users::Users;
use super::{http, rtmp};

/// How long a client may take to send its first byte.
const SILENCE: Duration = Duration::from_secs(10);

/// What connections share.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) users: Users,
    pub(super) methods: Methods,
}

/// Serves until it is dropped.
pub(super) async fn serve(listener: TcpListener, service: Service) {
    let router = http::router(service.clone());
    let handle = move |socket, peer, slot| {
        let answering = answer(socket, peer, slot, router.clone(), service.clone());
        node::task::boxed(async move {
            if let Err(error) = answering.await {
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
    router: Router,
    service: Service,
) -> io::Result<()> {
    let mut first = [0];
    let read = tokio::time::timeout(SILENCE, socket.peek(&mut first)).await;
    match read.map_err(|_| io::ErrorKind::TimedOut)?? {
        0 => Ok(()),
        // RTMP begins with the number of its version, and HTTP with a letter.
        _ if first[0].is_ascii_alphabetic() => {
            slot.serve(socket, peer, router).await;
            Ok(())
        }
        _ => rtmp::serve(socket, peer, service, slot.begin()).await,
    }
}
