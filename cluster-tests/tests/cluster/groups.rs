//! RTMFP groups.

mod jobs;
mod members;
pub(crate) mod multicast;
mod streams;

use client::{Fallback, NetConnection, Options, PeerKeys, Target};
use selvage_cluster_tests::lab::SOON;

/// Connects by RTMFP. A busy machine needs seconds for the keys of many members.
async fn connect(url: &str, keys: PeerKeys) -> NetConnection {
    let target = Target::connection(url).unwrap();
    let options = Options::player()
        .with_fallback(Fallback::Never)
        .with_patience(SOON);
    NetConnection::connect_with(&target, &options, keys)
        .await
        .unwrap()
        .0
}
