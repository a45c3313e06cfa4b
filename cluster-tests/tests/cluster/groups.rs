//! RTMFP groups.

mod jobs;
mod members;
pub(crate) mod multicast;
mod streams;

use client::{Error, Fallback, NetConnection, Options, PeerKeys, Target};
use selvage_cluster_tests::lab::SOON;

/// Connects by RTMFP. The client allows a handshake only 1.8 s, and a busy machine needs longer for the keys of many members.
async fn connect(url: &str, keys: PeerKeys) -> NetConnection {
    let target = Target::connection(url).unwrap();
    let options = Options::player().with_fallback(Fallback::Never);
    let began = std::time::Instant::now();
    loop {
        match NetConnection::connect_with(&target, &options, keys).await {
            Err(Error::Timeout { step, .. })
                if step == "the RTMFP handshake" && began.elapsed() < SOON => {}
            result => return result.unwrap().0,
        }
    }
}
