//! The measured servers: one process, or the processes of a cluster.

use std::any::Any;
use std::net::SocketAddr;

use tempfile::TempDir;
use tokio::process::Child;

use crate::peer::Peer;
use crate::processes::{self, folder, listening, serve};
use cli_exit::Failure;

/// Running servers. They are killed on drop.
pub(super) struct Servers {
    /// Where publishers connect.
    pub(super) publish: SocketAddr,
    /// Where players connect.
    pub(super) play: SocketAddr,
    /// In the order in which the media passes them.
    pub(super) parts: Vec<Part>,
    _folder: Option<TempDir>,
}

/// One process.
pub(super) struct Part {
    pub(super) name: &'static str,
    pub(super) pid: u32,
    _process: Box<dyn Any>,
}

/// The settings of a cluster with one origin.
#[derive(Clone, Copy)]
pub(super) struct Cluster<'a> {
    /// Otherwise the publishers and the players have an edge each.
    pub(super) has_one_edge: bool,
    /// The listener that clients use, such as `rtmp`.
    pub(super) protocol: &'a str,
    pub(super) origin_variables: &'a [(&'a str, &'a str)],
    pub(super) edge_variables: &'a [(&'a str, &'a str)],
}

impl Part {
    fn ours(name: &'static str, child: Child) -> Self {
        Self {
            name,
            pid: child.id().unwrap_or_default(),
            _process: Box::new(child),
        }
    }
}

impl Servers {
    /// One server for the publishers and the players.
    pub(super) fn one(peer: Peer) -> Self {
        Self {
            publish: peer.addr,
            play: peer.addr,
            parts: vec![Part {
                name: "all",
                pid: peer.pid,
                _process: Box::new(peer),
            }],
            _folder: None,
        }
    }

    /// `selvage serve`.
    pub(super) async fn single(records: bool) -> Result<Self, Failure> {
        let folder = folder()?;
        let mut server = serve(folder.path(), records)?;
        let addr = listening(&mut server, "rtmp").await?;
        Ok(Self {
            publish: addr,
            play: addr,
            parts: vec![Part::ours("all", server)],
            _folder: Some(folder),
        })
    }

    pub(super) async fn cluster(cluster: Cluster<'_>) -> Result<Self, Failure> {
        let folder = folder()?;
        let (origin, link) = processes::origin(folder.path(), cluster.origin_variables).await?;
        let edge = async |name: &'static str| {
            let (edge, addr) =
                processes::edge(name, link, cluster.protocol, cluster.edge_variables).await?;
            Ok::<_, Failure>((addr, Part::ours(name, edge)))
        };
        let (publish, input) = edge("edge-in").await?;
        let (mut play, mut parts) = (publish, vec![input, Part::ours("origin", origin)]);
        if !cluster.has_one_edge {
            let (addr, output) = edge("edge-out").await?;
            play = addr;
            parts.push(output);
        }
        Ok(Self {
            publish,
            play,
            parts,
            _folder: Some(folder),
        })
    }

    /// One figure of [`usage`](crate::usage) for each process.
    pub(super) fn each<T>(&self, figure: fn(u32) -> Option<T>) -> Result<Vec<T>, Failure> {
        let ended = |name| Failure::Ended(format!("the server has ended ({name})"));
        let parts = self.parts.iter();
        parts
            .map(|part| figure(part.pid).ok_or_else(|| ended(part.name)))
            .collect()
    }

    /// The resident memory of all processes.
    pub(super) fn resident(&self) -> Result<u64, Failure> {
        Ok(self.each(crate::usage::resident)?.into_iter().sum())
    }
}
