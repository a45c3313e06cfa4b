//! A cluster whose nodes have admin ports and tokens, and the commands that an operator runs against it.

use std::net::SocketAddr;

use super::{Cluster, Node};
use crate::lab::api::{Api, READ_TOKEN, TOKEN, len};
use crate::lab::browser::Libraries;
use crate::lab::ports;
use crate::lab::process::{Finished, Process};
use crate::lab::until::SOON;

/// The script of the application `chat`.
const CHAT: &str =
    "application.onConnect = function (client) { trace('<b>hello</b>'); return true; };";

/// How to start a [`Cluster`] with admin ports. [`Cluster::plan`] creates a plan.
#[derive(Debug, Default)]
pub struct Plan {
    origins: usize,
    edges: usize,
    origin_keys: String,
    edge_keys: String,
    /// Appended to the configuration of the edges, whose last table is `admin`.
    pub tables: String,
}

impl Plan {
    /// Adds lines with dotted keys to the configuration of the origins.
    pub fn origin_keys(mut self, lines: &str) -> Self {
        self.origin_keys
            .extend(lines.lines().flat_map(|line| [line, "\n"]));
        self
    }

    /// Adds lines with dotted keys to the configuration of the edges.
    pub fn edge_keys(mut self, lines: &str) -> Self {
        self.edge_keys
            .extend(lines.lines().flat_map(|line| [line, "\n"]));
        self
    }

    /// Adds to [`Self::tables`].
    pub fn with(mut self, tables: &str) -> Self {
        self.tables += tables;
        self
    }

    /// Like [`Self::with`] and [`Self::start`].
    #[track_caller]
    pub fn start_with(self, tables: &str) -> Cluster {
        self.with(tables).start()
    }

    /// Starts the nodes, and waits until every origin knows all edges and lists recordings.
    #[track_caller]
    pub fn start(self) -> Cluster {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("room for a folder");
            std::fs::write(&path, text).expect("room for a file");
            path.display().to_string()
        };
        write("apps/chat/main.asc", CHAT);
        let (token, read_token) = (write("token", TOKEN), write("read", READ_TOKEN));
        let admin = format!(
            "[admin]\nlisten = '{}'\ntoken_file = '{token}'\nread_token_file = '{read_token}'\n",
            ports::any()
        );
        let (apps, libraries) = (folder.path().join("apps"), Libraries::Installed.setting());
        let origin = format!(
            "{}record.streams = ['live/rec*']\napps.folder = {apps:?}\n{admin}",
            self.origin_keys
        );
        // Only tests with a browser need the libraries, and an edge refuses a folder that lacks them.
        let libraries = if libraries.is_dir() {
            libraries
        } else {
            Libraries::Absent.setting()
        };
        let edge = format!(
            "{}http.player_libraries = {libraries:?}\nlimits.connections_per_address = 16000\n{admin}public = true\n{}",
            self.edge_keys, self.tables
        );
        let cluster = Cluster::start_in(folder, self.origins, &origin, self.edges, &edge);
        for api in cluster.origins.iter().map(Node::api) {
            api.until("/overview", |overview| {
                overview["edges"] == self.edges && len(&overview["silent"]) == 0
            });
            api.until("/recordings", |_| true);
        }
        cluster
    }
}

impl Cluster {
    /// Plans a cluster in which every node has the [admin API](Node::api). The cluster records `live/rec*`, and has the
    /// application `chat`.
    pub fn plan(origins: usize, edges: usize) -> Plan {
        Plan {
            origins,
            edges,
            ..Plan::default()
        }
    }

    /// The port of an edge for clients.
    pub fn public(&self, edge: usize) -> SocketAddr {
        self.edges[edge].addr
    }

    /// The admin API of an edge.
    #[track_caller]
    pub fn api(&self, edge: usize) -> Api {
        self.edges[edge].api()
    }

    /// The admin API of an origin.
    #[track_caller]
    pub fn origin_api(&self, origin: usize) -> Api {
        self.origins[origin].api()
    }

    /// Runs an operator's command at the first edge. Spaces separate the arguments.
    #[track_caller]
    pub fn cli(&self, line: &str) -> Finished {
        self.cli_at(&self.api(0), line)
    }

    /// The output of an operator's command at this admin port. The command must succeed.
    #[track_caller]
    pub fn command(&self, at: &Api, line: &str) -> String {
        self.cli_at(at, line).well(line).stdout
    }

    #[track_caller]
    fn cli_at(&self, at: &Api, line: &str) -> Finished {
        let (admin, token) = (at.addr.to_string(), self.folder.path().join("token"));
        let own = ["--admin", &admin, "--token-file", &token.to_string_lossy()];
        Process::selvage("command", line.split(' ').chain(own)).wait(SOON)
    }
}

impl Node {
    /// The node's admin API, with [`TOKEN`]. The port changes when the node restarts.
    #[track_caller]
    pub fn api(&self) -> Api {
        Api::new(self.listener("admin"), TOKEN)
    }
}
