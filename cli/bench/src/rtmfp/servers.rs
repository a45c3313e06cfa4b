//! The measured servers: one process, or an edge that only serves the players.

use std::net::SocketAddr;

use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::here;
use crate::peer::{Peer, this_program};
use crate::processes::{listening, spawn};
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
        let folder = TempDir::new().map_err(|source| here("cannot make a folder", source))?;
        let mut command = Command::new(this_program()?);
        command.args(["origin", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        command.arg("--data").arg(folder.path());
        let mut origin = spawn(command)?;
        let origins = listening(&mut origin, "grpc").await?.to_string();
        let edge = async |name: &str| {
            let mut command = Command::new(this_program()?);
            command.args(["edge", "--id", name, "--origins", &origins]);
            command.args(["--rtmp", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
            command.env("SELVAGE_SHARDS", shards.to_string());
            let mut edge = spawn(command)?;
            let addr = listening(&mut edge, "rtmfp").await?;
            Ok::<_, Failure>((addr, edge))
        };
        let (publish, input) = edge("edge-in").await?;
        let (play, output) = edge("edge-out").await?;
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
