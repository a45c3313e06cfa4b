//! The measured servers: one process, or the processes of a cluster.

use std::net::SocketAddr;
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::peer::{Kind, Peer, this_program};
use crate::processes;
use crate::processes::{folder, listening, serve};
use crate::usage;
use cli_exit::Failure;

/// A server to measure.
#[derive(Clone, Debug)]
pub(super) enum Server {
    /// An origin and one or two edges, with this `play.coalesce` and `publish.coalesce`, or the defaults.
    Cluster {
        has_one_edge: bool,
        coalesce: Option<String>,
        publish_coalesce: Option<String>,
    },
    /// `selvage serve`, without recordings.
    Single,
    /// A bare relay in one thread.
    Floor,
    /// Another server.
    Peer(Kind),
}

impl Server {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Cluster { .. } => "selvage",
            Self::Floor => "floor",
            Self::Single => "selvage-1",
            Self::Peer(kind) => kind.name(),
        }
    }
}

/// Running servers. They are killed on drop.
pub(super) struct Servers {
    /// Where publishers connect.
    pub(super) publish: SocketAddr,
    /// Where players connect.
    pub(super) play: SocketAddr,
    pub(super) parts: Vec<Part>,
    _folder: Option<TempDir>,
}

/// One process.
pub(super) struct Part {
    name: &'static str,
    pid: u32,
    _process: Process,
}

enum Process {
    Ours { _child: Child },
    Peer { _peer: Peer },
}

impl Part {
    pub(super) fn name(&self) -> &'static str {
        self.name
    }

    fn ours(name: &'static str, child: Child) -> Self {
        Self {
            name,
            pid: child.id().unwrap_or_default(),
            _process: Process::Ours { _child: child },
        }
    }
}

impl Servers {
    pub(super) async fn start(server: &Server, bits: u64) -> Result<Self, Failure> {
        let peer = match server {
            Server::Cluster {
                has_one_edge,
                coalesce,
                publish_coalesce,
            } => {
                return Self::cluster(
                    *has_one_edge,
                    coalesce.as_deref(),
                    publish_coalesce.as_deref(),
                )
                .await;
            }
            Server::Single => return Self::single().await,
            Server::Floor => {
                let mut command = Command::new(this_program()?);
                command.args(["bench", "streams-floor"]);
                Peer::announced(command, "rtmp").await?
            }
            Server::Peer(kind) => Peer::start(kind, bits).await?,
        };
        Ok(Self {
            publish: peer.addr,
            play: peer.addr,
            parts: vec![Part {
                name: "all",
                pid: peer.pid,
                _process: Process::Peer { _peer: peer },
            }],
            _folder: None,
        })
    }

    async fn single() -> Result<Self, Failure> {
        let folder = folder()?;
        let mut server = serve(folder.path(), false)?;
        let addr = listening(&mut server, "rtmp").await?;
        Ok(Self {
            publish: addr,
            play: addr,
            parts: vec![Part::ours("all", server)],
            _folder: Some(folder),
        })
    }

    async fn cluster(
        has_one_edge: bool,
        coalesce: Option<&str>,
        publish_coalesce: Option<&str>,
    ) -> Result<Self, Failure> {
        let folder = folder()?;
        let (origin, link) = processes::origin(folder.path(), &[]).await?;
        let play = coalesce.map(|time| ("SELVAGE_PLAY__COALESCE", time));
        let publish = publish_coalesce.map(|time| ("SELVAGE_PUBLISH__COALESCE", time));
        let variables: Vec<_> = play.into_iter().chain(publish).collect();
        let edge = async |name: &'static str| {
            let (edge, addr) = processes::edge(name, link, "rtmp", &variables).await?;
            Ok::<_, Failure>((addr, Part::ours(name, edge)))
        };
        let (publish, input) = edge("edge-in").await?;
        let (mut play, mut parts) = (publish, vec![input, Part::ours("origin", origin)]);
        if !has_one_edge {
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

    /// The CPU time of each process.
    pub(super) fn cpu(&self) -> Result<Vec<Duration>, Failure> {
        self.each(usage::cpu)
    }

    /// The resident memory of all processes.
    pub(super) fn resident(&self) -> Result<u64, Failure> {
        Ok(self.each(usage::resident)?.into_iter().sum())
    }

    fn each<T>(&self, what: fn(u32) -> Option<T>) -> Result<Vec<T>, Failure> {
        let ended = |name| Failure::Ended(format!("the server has ended ({name})"));
        let parts = self.parts.iter();
        parts
            .map(|part| what(part.pid).ok_or_else(|| ended(part.name)))
            .collect()
    }
}
