//! The UDP port of a shard, which several protocols share.
//!
//! All shards listen at the same address, and the kernel keeps each sender at one of them. A [`Claimant`] recognizes its own
//! datagrams. What nobody claims is RTMFP, whose first bytes are scrambled.

use std::rc::Rc;
use std::time::{Duration, Instant};

use node::moderation;
use tracing::debug;

use super::datagrams::{BATCH, Path, ReceiveBuffers, Socket};
use super::rtmfp::{Clients, Listener};

/// A bound socket of one shard, and the protocols that it serves.
pub struct Port {
    pub socket: std::net::UdpSocket,
    pub has_rtmfp: bool,
    pub has_srt: bool,
    pub has_webrtc: bool,
}

/// A protocol that can tell its datagrams from those of others.
pub trait Claimant {
    /// Handles a datagram, if it is one of this protocol. Returns whether it is.
    fn claim(&self, socket: &Rc<Socket>, path: Path, datagram: &mut [u8], now: Instant) -> bool;

    /// All datagrams of one system call are handled.
    fn end_batch(&self, now: Instant);
}

/// Pause after a socket error that does not concern a single datagram.
const PAUSE: Duration = Duration::from_millis(50);

/// Serves a socket until the future is dropped.
pub async fn serve(
    socket: Rc<Socket>,
    claimants: &[&dyn Claimant],
    rtmfp: Option<&Rc<Listener>>,
    clients: &Rc<impl Clients>,
) {
    let (mut buffers, mut batch) = (ReceiveBuffers::new(), vec![0; BATCH]);
    loop {
        let due = match rtmfp {
            Some(rtmfp) => Some((rtmfp, rtmfp.drain(&socket, &mut batch, clients).await)),
            None => None,
        };
        let has_work = async {
            match due {
                Some((rtmfp, due)) => rtmfp.until_work(due).await,
                None => std::future::pending().await,
            }
        };
        let received = tokio::select! {
            () = has_work => continue,
            received = socket.receive(&mut buffers) => received,
        };
        let count = match received {
            Ok(count) => count,
            Err(error) => {
                debug!(%error, "cannot receive datagrams");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };
        let mut now = Instant::now();
        let mut has_rtmfp = false;
        for (path, datagram) in buffers.datagrams(count) {
            moderation::count_datagram();
            let is_claimed = claimants
                .iter()
                .any(|it| it.claim(&socket, path, datagram, now));
            let Some(rtmfp) = rtmfp.filter(|_| !is_claimed) else {
                continue;
            };
            has_rtmfp = true;
            if rtmfp.handle_datagram(path, datagram) {
                rtmfp.drain(&socket, &mut batch, clients).await;
                // Other tasks may have given the machines a later time meanwhile.
                now = Instant::now();
            }
        }
        for claimant in claimants {
            claimant.end_batch(now);
        }
        if has_rtmfp && rtmfp.is_some_and(|it| it.expects_more()) {
            moderation::expect_more();
        }
        // A socket that always has datagrams must not keep the thread from the clients' tasks.
        tokio::task::coop::consume_budget().await;
    }
}
