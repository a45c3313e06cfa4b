//! The measured servers: one process, or an edge that only serves the players.

use std::net::SocketAddr;

use tempfile::TempDir;
use tokio::process::Child;

use crate::peer::Peer;
use crate::processes;
use cli_exit::Failure;

/// Running servers. They are killed on drop.
pub(super) struct Servers {
    /// Where the publisher connects.
    pub(super) publish: SocketAddr,
    /// Where players connect.
    pub(super) play: SocketAddr,
    /// The process that is measured.
    pub(super) pid: u32,
    /// What ends on drop.
    _peer: Option<Peer>,
    _parts: Vec<Child>,
    _folder: Option<TempDir>,
}

impl Servers {
    /// One server for the publisher and the players.
    pub(super) fn one(peer: Peer) -> Self {
        Self {
            publish: peer.addr,
            play: peer.addr,
            pid: peer.pid,
            _peer: Some(peer),
            _parts: Vec::new(),
            _folder: None,
        }
    }

    /// An origin, an edge for the publisher, and an edge for the players, which is measured.
    pub(super) async fn cluster(shards: u16) -> Result<Self, Failure> {
        let folder = processes::folder()?;
        let (origin, link) = processes::origin(folder.path(), &[]).await?;
        let variables = [("SELVAGE_SHARDS", &*shards.to_string())];
        let (input, publish) = processes::edge("edge-in", link, "rtmfp", &variables).await?;
        let (output, play) = processes::edge("edge-out", link, "rtmfp", &variables).await?;
        Ok(Self {
            publish,
            play,
            pid: output.id().unwrap_or_default(),
            _peer: None,
            _parts: vec![input, origin, output],
            _folder: Some(folder),
        })
    }
}
