//! A cluster of real processes.

mod plan;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use tempfile::TempDir;

pub use self::plan::Plan;
use super::http;
use super::ports;
use super::process::{Launch, Process};
use super::settings::Settings;
use super::until::{SOON, until};

/// Origins and edges, each in its own process.
#[derive(Debug)]
pub struct Cluster {
    /// The origins, `origin-0` first.
    pub origins: Vec<Node>,
    /// The edges, `edge-0` first. Every edge has the addresses of all origins.
    pub edges: Vec<Node>,
    /// A temporary folder. A [`Plan`] puts `origin.toml`, `edge.toml`, `token` and `apps` there.
    pub folder: TempDir,
}

/// A process with one role.
#[derive(Debug)]
pub struct Node {
    /// Its name, such as `edge-0`.
    pub id: String,
    /// The process.
    pub process: Process,
    /// Its RTMP address (edge) or gRPC address (origin).
    pub addr: SocketAddr,
    /// Its HTTP address, for health checks and metrics.
    pub http: SocketAddr,
    /// How to restart it.
    again: Option<Again>,
}

#[derive(Clone, Debug)]
struct Again {
    launch: Launch,
    args: Vec<String>,
    /// An origin's data. Removed with the last reference.
    folder: Option<Arc<TempDir>>,
}

impl Cluster {
    /// Starts origins and edges, and waits until all of them listen.
    ///
    /// # Panics
    /// One does not start.
    #[track_caller]
    pub fn start(origins: usize, edges: usize) -> Self {
        Self::start_with(origins, edges, &[])
    }

    /// Like [`Self::start`], with additional arguments for every edge.
    ///
    /// # Panics
    /// One does not start.
    #[track_caller]
    pub fn start_with(origins: usize, edges: usize, edge_args: &[&str]) -> Self {
        Self::start_configured(origins, &[], edges, edge_args)
    }

    /// Like [`Self::start`], with additional arguments for every origin and every edge.
    ///
    /// # Panics
    /// One does not start.
    #[track_caller]
    pub fn start_configured(
        origins: usize,
        origin_args: &[&str],
        edges: usize,
        edge_args: &[&str],
    ) -> Self {
        let addrs = ports::free(origins);
        let origins: Vec<Node> = (0..origins)
            .map(|number| Node::founding(number, &addrs, origin_args))
            .collect();
        let known: Vec<SocketAddr> = origins.iter().map(|origin| origin.addr).collect();
        let edges: Vec<Node> = (0..edges)
            .map(|number| Node::edge(number, &known, edge_args))
            .collect();
        for origin in &origins {
            until("every origin knows a leader", SOON, || {
                http::get(origin.http, "/readyz").is_ok_and(|(status, _)| status == 200)
            });
        }
        for edge in &edges {
            until("every edge has a link to every origin", SOON, || {
                edge.links() >= known.len()
            });
        }
        Self::of(origins, edges)
    }

    /// The cluster of nodes that already run.
    pub fn of(origins: Vec<Node>, edges: Vec<Node>) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        Self {
            origins,
            edges,
            folder,
        }
    }

    /// Like [`Self::start`], with the texts of `origin.toml` and `edge.toml`.
    #[track_caller]
    pub fn with_config(
        origins: usize,
        origin_config: &str,
        edges: usize,
        edge_config: &str,
    ) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        Self::start_in(folder, origins, origin_config, edges, edge_config)
    }

    /// Like [`Self::with_config`], in a folder that has further files. The cluster keeps the folder.
    #[track_caller]
    pub fn start_in(
        folder: TempDir,
        origins: usize,
        origin_config: &str,
        edges: usize,
        edge_config: &str,
    ) -> Self {
        let [origin, edge] =
            [("origin.toml", origin_config), ("edge.toml", edge_config)].map(|(name, text)| {
                let path = folder.path().join(name);
                std::fs::write(&path, text).expect("room for a file");
                path.display().to_string()
            });
        let cluster =
            Self::start_configured(origins, &["--config", &origin], edges, &["--config", &edge]);
        Self { folder, ..cluster }
    }

    /// Like [`Self::start`], with edges that have [`Settings::LOSSLESS`].
    ///
    /// # Panics
    /// One does not start.
    #[track_caller]
    pub fn start_lossless(origins: usize, edges: usize) -> Self {
        Self::start_with(origins, edges, &Settings::LOSSLESS)
    }

    /// The SRT address of an edge.
    ///
    /// # Panics
    /// The edge does not serve SRT.
    #[track_caller]
    pub fn srt(&self, edge: usize) -> SocketAddr {
        self.edges[edge].listener("srt")
    }

    /// The RTMFP address of an edge.
    ///
    /// # Panics
    /// The edge has none.
    #[track_caller]
    pub fn rtmfp(&self, edge: usize) -> SocketAddr {
        self.edges[edge].listener("rtmfp")
    }

    /// The URL of a stream at an edge, such as `rtmp://…/live/a`.
    pub fn url(&self, edge: usize, app: &str, name: &str) -> String {
        format!("rtmp://{}/{app}/{name}", self.edges[edge].addr)
    }
}

impl Node {
    /// Starts a single origin.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn origin(number: usize) -> Self {
        Self::founding(number, &ports::free(1), &[])
    }

    /// Starts one of the origins that bootstrap a cluster at these addresses.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn origin_of(number: usize, addrs: &[SocketAddr]) -> Self {
        Self::founding(number, addrs, &[])
    }

    /// Like [`Self::origin_of`], with additional arguments.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn founding(number: usize, addrs: &[SocketAddr], args: &[&str]) -> Self {
        Self::founding_as(&Launch::default(), number, addrs, args)
    }

    /// Like [`Self::founding`], with another program or clock.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn founding_as(
        launch: &Launch,
        number: usize,
        addrs: &[SocketAddr],
        args: &[&str],
    ) -> Self {
        let args = args.iter().map(|arg| (*arg).to_owned());
        if addrs.len() == 1 {
            let addr = ports::free(1)[0].to_string();
            return Self::origin_at(launch, number, &addr, &args.collect::<Vec<_>>());
        }
        let peers: Vec<_> = addrs
            .iter()
            .zip(1..)
            .map(|(addr, node)| format!("{node}={addr}"))
            .collect();
        let mut more = vec!["--peers".to_owned(), peers.join(",")];
        more.extend(args);
        Self::origin_at(launch, number, &addrs[number].to_string(), &more)
    }

    /// Starts an origin that joins the cluster at these addresses, with additional arguments.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn joining(number: usize, addrs: &[SocketAddr], args: &[&str]) -> Self {
        let known: Vec<_> = addrs.iter().map(SocketAddr::to_string).collect();
        let mut more = vec!["--join".to_owned(), known.join(",")];
        more.extend(args.iter().map(|arg| (*arg).to_owned()));
        Self::origin_at(
            &Launch::default(),
            number,
            &ports::free(1)[0].to_string(),
            &more,
        )
    }

    /// Starts one of the origins at these addresses, all with the same configuration: the first
    /// `founders` bootstrap the cluster, and the others join it.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn alike(number: usize, founders: usize, addrs: &[SocketAddr], args: &[&str]) -> Self {
        let peers = addrs.iter().zip(1..).take(founders);
        let peers: Vec<_> = peers.map(|(addr, node)| format!("{node}={addr}")).collect();
        let join: Vec<_> = addrs.iter().map(SocketAddr::to_string).collect();
        let mut more = vec!["--peers".to_owned(), peers.join(",")];
        more.extend(["--join".to_owned(), join.join(",")]);
        more.extend(args.iter().map(|arg| (*arg).to_owned()));
        Self::origin_at(
            &Launch::default(),
            number,
            &addrs[number].to_string(),
            &more,
        )
    }

    /// Starts a single origin at this address, with additional arguments.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn listening(number: usize, addr: SocketAddr, args: &[String]) -> Self {
        Self::origin_at(&Launch::default(), number, &addr.to_string(), args)
    }

    #[track_caller]
    fn origin_at(launch: &Launch, number: usize, listen: &str, more: &[String]) -> Self {
        let id = format!("origin-{number}");
        let folder = tempfile::tempdir().expect("a temporary folder");
        let data = folder.path().join("data").display().to_string();
        let mut args: Vec<String> = ["origin", "--id", &id, "--data", &data]
            .into_iter()
            .chain(["--http", &ports::any()])
            .map(str::to_owned)
            .collect();
        args.extend_from_slice(more);
        let mut first = args.clone();
        first.extend(["--listen".to_owned(), listen.to_owned()]);
        let mut node = Self::start(launch, &id, "grpc", &words(&first));
        args.extend(["--listen".to_owned(), node.addr.to_string()]);
        node.again = Some(Again {
            launch: launch.clone(),
            args,
            folder: Some(Arc::new(folder)),
        });
        node
    }

    /// Kills an origin and restarts it with its data and address.
    ///
    /// # Panics
    /// It does not start, or is not an origin.
    #[track_caller]
    pub fn restart(&mut self) {
        self.process.kill();
        self.start_again();
    }

    /// Restarts a node that has ended: an origin with its data and address, or an edge of
    /// [`Self::lasting_edge`].
    ///
    /// # Panics
    /// It does not start, or is another edge.
    #[track_caller]
    pub fn start_again(&mut self) {
        let again = self.again.clone().expect("one that can be started again");
        let what = if again.folder.is_some() {
            "grpc"
        } else {
            "rtmp"
        };
        *self = Self {
            again: Some(again.clone()),
            ..Self::start(&again.launch, &self.id.clone(), what, &words(&again.args))
        };
    }

    /// Like [`Self::start_again`], with another program or clock from now on.
    ///
    /// # Panics
    /// It does not start, or cannot be started again.
    #[track_caller]
    pub fn start_again_as(&mut self, launch: &Launch) {
        let again = self.again.as_mut().expect("one that can be started again");
        again.launch = launch.clone();
        self.start_again();
    }

    /// Runs another program with the arguments and the data of a node that has ended. The program may refuse to start.
    ///
    /// # Panics
    /// The node cannot be started again.
    #[must_use]
    #[track_caller]
    pub fn try_again_as(&self, launch: &Launch) -> Process {
        let again = self.again.as_ref().expect("one that can be started again");
        Process::spawn(&self.id, launch.command().args(&again.args))
    }

    /// The address of a listener, such as `rtmps` or `admin`.
    #[track_caller]
    pub fn listener(&self, what: &str) -> SocketAddr {
        self.process.listener(&self.id, what)
    }

    /// The data folder of an origin.
    ///
    /// # Panics
    /// It is not an origin.
    #[must_use]
    #[track_caller]
    pub fn data(&self) -> PathBuf {
        let folder = self.again.as_ref().and_then(|again| again.folder.as_ref());
        folder.expect("an origin").path().join("data")
    }

    /// Whether it reports that it is ready.
    pub fn is_ready(&self) -> bool {
        self.readiness().is_ok()
    }

    /// Deletes the data of an origin that has ended, like a replaced disk.
    ///
    /// # Panics
    /// It is not an origin, or there is no data.
    #[track_caller]
    pub fn lose_data(&self) {
        std::fs::remove_dir_all(self.data()).expect("the data");
    }

    /// The recordings of an origin: the names of all pieces.
    ///
    /// # Panics
    /// It is not an origin.
    #[track_caller]
    pub fn recorded(&self) -> Vec<String> {
        let root = self.data().join("recordings");
        let (mut folders, mut names) = (vec![root], Vec::new());
        while let Some(folder) = folders.pop() {
            // There is none before the first recording.
            for entry in std::fs::read_dir(folder).into_iter().flatten() {
                let path = entry.expect("a file").path();
                match path.extension().and_then(std::ffi::OsStr::to_str) {
                    Some("flv") => names.push(path.display().to_string()),
                    _ if path.is_dir() => folders.push(path),
                    _ => {}
                }
            }
        }
        let name = |path: &String| path.rsplit('/').next().unwrap_or_default().to_owned();
        names.iter().map(name).collect()
    }

    /// A file in an origin's data folder; empty if there is none.
    ///
    /// # Panics
    /// It is not an origin.
    #[must_use]
    #[track_caller]
    pub fn data_file(&self, name: &str) -> String {
        std::fs::read_to_string(self.data().join(name)).unwrap_or_default()
    }

    /// The names of an origin's data files.
    ///
    /// # Panics
    /// It is not an origin, or there are none.
    #[track_caller]
    pub fn data_files(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.data()).expect("the data");
        let names = files.map(|file| file.expect("a file").file_name());
        names
            .map(|name| name.to_string_lossy().into_owned())
            .collect()
    }

    /// Requests the node's readiness. The error contains the reason.
    pub fn readiness(&self) -> Result<(), String> {
        match http::get(self.http, "/readyz") {
            Ok((200, _)) => Ok(()),
            Ok((_, why)) => Err(why),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Starts an edge with these origins, on any free port.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn edge(number: usize, origins: &[SocketAddr], more: &[&str]) -> Self {
        let id = format!("edge-{number}");
        let known = origins
            .iter()
            .map(SocketAddr::to_string)
            .collect::<Vec<_>>()
            .join(",");
        let mut args = vec!["edge", "--id", &id, "--origins", &known];
        let any = ports::any();
        args.extend(["--rtmp", &any, "--http", &any]);
        args.extend(more);
        Self::start(&Launch::default(), &id, "rtmp", &args)
    }

    /// Like [`Self::edge`], with addresses that it keeps after a restart.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn lasting_edge(number: usize, origins: &[SocketAddr], more: &[&str]) -> Self {
        Self::lasting_edge_as(&Launch::default(), number, origins, more)
    }

    /// Like [`Self::lasting_edge`], with another program or clock.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn lasting_edge_as(
        launch: &Launch,
        number: usize,
        origins: &[SocketAddr],
        more: &[&str],
    ) -> Self {
        let id = format!("edge-{number}");
        let known: Vec<_> = origins.iter().map(SocketAddr::to_string).collect();
        let addrs = ports::free(2);
        let mut args: Vec<String> = ["edge", "--id", &id, "--origins", &known.join(",")]
            .into_iter()
            .map(str::to_owned)
            .collect();
        for (flag, addr) in ["--rtmp", "--http"].into_iter().zip(addrs) {
            args.extend([flag.to_owned(), addr.to_string()]);
        }
        args.extend(more.iter().map(|arg| (*arg).to_owned()));
        let mut node = Self::start(launch, &id, "rtmp", &words(&args));
        node.again = Some(Again {
            launch: launch.clone(),
            args,
            folder: None,
        });
        node
    }

    /// The number of links to origins that an edge has opened, according to its log.
    pub fn links(&self) -> usize {
        self.process
            .stderr()
            .matches("link to origin is up")
            .count()
    }

    #[track_caller]
    fn start(launch: &Launch, id: &str, what: &str, args: &[&str]) -> Self {
        let mut process = Process::spawn(id, launch.command().args(args));
        let addr = process.listening(id, what);
        let http = process.listening(id, "http");
        Self {
            id: id.to_owned(),
            process,
            addr,
            http,
            again: None,
        }
    }
}

fn words(args: &[String]) -> Vec<&str> {
    args.iter().map(String::as_str).collect()
}

/// `selvage dev`: a cluster in one process.
#[derive(Debug)]
pub struct Dev {
    /// The process.
    pub process: Process,
    edges: usize,
}

impl Dev {
    /// Starts it on any free ports of the test's address.
    ///
    /// # Panics
    /// It does not start.
    #[track_caller]
    pub fn start(origins: usize, edges: usize) -> Self {
        let counts = [origins.to_string(), edges.to_string()];
        let args = ["dev", "--origins", &counts[0], "--edges", &counts[1]];
        let ports = ["--rtmp-port", "0", "--rtmps-port", "0", "--http-port", "0"];
        let host = ports::host().to_string();
        let place = ["--bind", &host, "--admin-port", "0"];
        let mut process = Process::selvage("dev", args.iter().chain(&ports).chain(&place));
        for edge in 0..edges {
            process.listening(&format!("edge-{edge}"), "rtmp");
        }
        Self { process, edges }
    }

    /// The number of edges.
    pub fn edges(&self) -> usize {
        self.edges
    }

    /// The RTMP address of an edge.
    ///
    /// # Panics
    /// There is no such edge.
    #[track_caller]
    pub fn rtmp(&mut self, edge: usize) -> SocketAddr {
        self.process.listening(&format!("edge-{edge}"), "rtmp")
    }

    /// The URL of a stream at an edge, such as `rtmp://…/live/a`.
    ///
    /// # Panics
    /// There is no such edge.
    #[track_caller]
    pub fn url(&mut self, edge: usize, app: &str, name: &str) -> String {
        format!("rtmp://{}/{app}/{name}", self.rtmp(edge))
    }

    /// The URL of a stream over TLS, such as `rtmps://…/live/a`.
    ///
    /// # Panics
    /// There is no such edge.
    #[track_caller]
    pub fn tls_url(&mut self, edge: usize, app: &str, name: &str) -> String {
        let addr = self.process.listening(&format!("edge-{edge}"), "rtmps");
        format!("rtmps://{addr}/{app}/{name}")
    }
}
