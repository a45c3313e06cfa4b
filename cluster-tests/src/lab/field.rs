//! A cluster in which every process is a host of a [`Netlab`], with its own disk.
//!
//! ```text
//!   origin-0   origin-1   origin-2        edge-0   edge-1   edge-2     here: clients
//!   memory     machine    memory                                       and the test
//!      └──────────┴──────────┴──────── the switch ─┴────────┴─────────────┘
//! ```
//!
//! Each host has its own ports, so fixed ones can be used.
//!
//! [`Field::start`] starts a cluster with the default configuration. For another configuration, program or clock, call
//! [`Field::prepare`], change the nodes, and then call [`Field::launch`].

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use netlab::{Host, Netlab};

use super::cadence::Cadence;
use super::disk::Disk;
use super::http;
use super::process::{Finished, Launch, Process, selvage};
use super::settings::Settings;
use super::until::{SOON, until_some};

/// The port for gRPC.
const GRPC: u16 = 9350;

/// The port for RTMP.
const RTMP: u16 = 1935;

/// The port for health checks.
const HTTP: u16 = 8080;

/// The admin port. It is on the loopback of each host, where it needs no token.
const ADMIN: &str = "127.0.0.1:9000";

/// The polling interval.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Log entries between two snapshots, if they are frequent: then logs are truncated, and
/// origins that were away receive snapshots.
const SAVED_OFTEN: u32 = 1_000;

/// Log entries between two snapshots otherwise: more than any test adds.
const SAVED_NEVER: u32 = 10_000_000;

/// How long the edges of a field let a write wait.
pub const WRITE_WAIT: Duration = Duration::from_secs(2);

/// Origins and edges on hosts.
#[derive(Debug)]
pub struct Field {
    /// The origins, `origin-0` first.
    pub origins: Vec<Post>,
    /// The edges, `edge-0` first. Every edge has the addresses of all origins.
    pub edges: Vec<Post>,
    /// The network.
    pub lab: Netlab,
    /// The host of the clients.
    pub here: Host,
}

/// A host and its process.
#[derive(Debug)]
pub struct Post {
    /// The name of the node and of the host, such as `edge-0`.
    pub id: String,
    /// The host.
    pub host: Host,
    /// Its RTMP address (edge) or gRPC address (origin).
    pub addr: SocketAddr,
    /// Its HTTP address, for health checks and metrics.
    pub http: SocketAddr,
    process: Option<Process>,
    /// The disk with an origin's data.
    pub disk: Option<Disk>,
    /// The program of its next start; the server under test if there is none.
    pub program: Option<PathBuf>,
    /// Seconds that are added to its wall clock from its next start on.
    pub clock_offset: i64,
    args: Vec<String>,
    variables: BTreeMap<String, String>,
    settings: Option<Settings>,
    frozen: bool,
    /// The output of earlier processes.
    past: String,
}

/// An origin's report of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Word {
    /// Its number.
    pub node: u64,
    /// The number of the leader; 0 if unknown.
    pub leader: u64,
    /// The Raft term.
    pub term: u64,
    /// The last applied log index.
    pub applied: u64,
    /// The checksum of its ledger.
    pub digest: String,
}

/// A network without hosts. `seed` determines the random behaviour of its links.
///
/// # Panics
/// Something for a netlab is missing, or the test's tier does not allow root.
#[must_use]
#[track_caller]
pub fn network(seed: u64) -> Netlab {
    super::tier::needs_system("root, for network namespaces");
    Netlab::new(seed).unwrap_or_else(|error| {
        panic!(
            "no network for this test: {error}; run it as root or with \
             cluster-tests/netlab/rootless"
        )
    })
}

impl Field {
    /// Starts origins and edges, and waits until they are connected. `seed` determines the
    /// random behaviour of links.
    ///
    /// # Panics
    /// Something for a netlab is missing, or a process does not start.
    #[track_caller]
    pub fn start(origins: usize, edges: usize, seed: u64, saved_often: bool) -> Self {
        let mut field = Self::prepare(origins, edges, seed);
        let entries = if saved_often {
            SAVED_OFTEN
        } else {
            SAVED_NEVER
        };
        for origin in &mut field.origins {
            origin.set("cluster.snapshot_entries", &entries.to_string());
        }
        field.launch();
        field
    }

    /// Creates the hosts and their disks, and starts no process.
    ///
    /// # Panics
    /// Something for a netlab is missing.
    #[must_use]
    #[track_caller]
    pub fn prepare(origins: usize, edges: usize, seed: u64) -> Self {
        let lab = network(seed);
        let named = |what: &str, count: usize| -> Vec<Host> {
            let hosts = (0..count).map(|number| lab.host(&format!("{what}-{number}")));
            hosts
                .map(|host| host.unwrap_or_else(|error| panic!("no host: {error}")))
                .collect()
        };
        let (origin_hosts, edge_hosts) = (named("origin", origins), named("edge", edges));
        let here = lab
            .here()
            .unwrap_or_else(|error| panic!("no way in: {error}"));
        let at = |host: &Host, port: u16| SocketAddr::from((host.addr(), port));
        let known: Vec<String> = origin_hosts
            .iter()
            .map(|host| at(host, GRPC).to_string())
            .collect();
        let peers: Vec<String> = (1..)
            .zip(&known)
            .map(|(node, addr)| format!("{node}={addr}"))
            .collect();

        let mut field = Self {
            origins: Vec::new(),
            edges: Vec::new(),
            lab,
            here,
        };
        for (number, host) in origin_hosts.into_iter().enumerate() {
            let disk = if number % 2 == 0 {
                Disk::memory()
            } else {
                Disk::machine()
            };
            let data = disk.path().join("data");
            let more = [
                ("--data", text(&data)),
                ("--listen", at(&host, GRPC).to_string()),
                ("--peers", peers.join(",")),
            ];
            let mut post = Post::new("origin", host, GRPC, &more);
            // The default is more than a disk in memory has.
            post.set("record.keep_free", "1MiB");
            post.disk = Some(disk);
            field.origins.push(post);
        }
        for host in edge_hosts {
            let more = [
                ("--rtmp", at(&host, RTMP).to_string()),
                ("--origins", known.join(",")),
            ];
            let mut post = Post::new("edge", host, RTMP, &more);
            // Clients connect from other hosts.
            post.set("access.open", "true");
            let write_wait = format!("{}ms", WRITE_WAIT.as_millis());
            post.set("objects.write_wait", &write_wait);
            field.edges.push(post);
        }
        field
    }

    /// Starts all nodes of a prepared field, and waits until they are ready.
    ///
    /// # Panics
    /// A process does not start.
    #[track_caller]
    pub fn launch(&mut self) {
        for post in self.posts() {
            post.start();
        }
        if let Err(who) = self.until_ready() {
            panic!("no cluster: {who}");
        }
    }

    /// Cuts the named nodes off from all other nodes, in both directions. Clients still reach every node.
    pub fn partition(&self, side: &[&str]) {
        let (named, others) = self.hosts(side);
        for one in &named {
            for other in &others {
                self.lab.cut_between(one, other);
            }
        }
    }

    /// Drops all packets that the nodes in `from` send to the nodes in `to`. The other direction still works.
    pub fn cut_one_way(&self, from: &[&str], to: &[&str]) {
        for sender in &self.hosts(from).0 {
            for receiver in &self.hosts(to).0 {
                self.lab.cut(sender, receiver);
            }
        }
    }

    /// Cuts the link between two nodes, in both directions.
    pub fn cut_link(&self, one: &str, other: &str) {
        self.cut_one_way(&[one], &[other]);
        self.cut_one_way(&[other], &[one]);
    }

    /// Restores all links.
    pub fn heal(&self) {
        self.lab.heal();
    }

    /// The hosts of the named nodes, and those of all other nodes.
    ///
    /// # Panics
    /// A name is unknown.
    #[must_use]
    #[track_caller]
    pub fn hosts(&self, ids: &[impl AsRef<str>]) -> (Vec<Host>, Vec<Host>) {
        let posts = || self.origins.iter().chain(&self.edges);
        for id in ids.iter().map(AsRef::as_ref) {
            assert!(posts().any(|post| post.id == id), "there is no node {id}");
        }
        let hosts = posts().map(|post| post.host.clone());
        hosts.partition(|host| ids.iter().any(|id| id.as_ref() == host.name()))
    }

    /// Waits until every origin has a leader and every edge an origin.
    ///
    /// # Errors
    /// The nodes that do not.
    pub fn until_ready(&mut self) -> Result<(), String> {
        let (started, mut looks) = (Instant::now(), Cadence::every(LOOK_EVERY));
        for post in self.origins.iter_mut().chain(&mut self.edges) {
            while !http::get(post.http, "/readyz").is_ok_and(|(status, _)| status == 200) {
                if let Some(how) = post.ended_by_itself() {
                    return Err(how);
                }
                if started.elapsed() > SOON {
                    return Err(format!("{} is not ready after {SOON:?}", post.id));
                }
                looks.tick();
            }
        }
        Ok(())
    }

    /// All nodes, origins first.
    pub fn posts(&mut self) -> impl Iterator<Item = &mut Post> {
        self.origins.iter_mut().chain(&mut self.edges)
    }

    /// The node with this name.
    ///
    /// # Panics
    /// There is none.
    #[track_caller]
    pub fn post(&mut self, id: &str) -> &mut Post {
        let mut posts = self.posts();
        posts.find(|post| post.id == id).expect("a post")
    }

    /// The index of the origin that reports itself as leader.
    pub fn leader(&self) -> Option<usize> {
        let words: Vec<Option<Word>> = self.origins.iter().map(Post::word).collect();
        // A partitioned leader may still consider itself the leader.
        let leads = |word: &Word| word.node != 0 && word.node == word.leader;
        let of = |place: &usize| words[*place].as_ref().filter(|word| leads(word));
        let places = (0..words.len()).filter(|place| of(place).is_some());
        places.max_by_key(|place| of(place).map(|word| word.term))
    }

    /// Stores the output of all processes, and the data of those that ended unexpectedly.
    pub fn keep(&self, folder: &Path) {
        let kept = std::fs::create_dir_all(folder).and_then(|()| {
            self.origins.iter().chain(&self.edges).try_for_each(|post| {
                let path = folder.join(format!("{}.log", post.id));
                std::fs::write(path, post.said())?;
                match &post.disk {
                    Some(disk) if post.process.is_none() => copy(
                        &disk.path().join("data"),
                        &folder.join(format!("{}.data", post.id)),
                    ),
                    _ => Ok(()),
                }
            })
        });
        if let Err(error) = kept {
            eprintln!("not everything is kept in {}: {error}", folder.display());
        }
    }
}

impl Post {
    fn new(role: &str, host: Host, port: u16, more: &[(&str, String)]) -> Self {
        let id = host.name().to_owned();
        let addr = SocketAddr::from((host.addr(), port));
        let http = SocketAddr::from((host.addr(), HTTP));
        let mut args = vec![role.to_owned()];
        let pairs = [
            ("--id", id.clone()),
            ("--http", http.to_string()),
            ("--admin", ADMIN.to_owned()),
        ];
        for (flag, value) in pairs.iter().chain(more) {
            args.extend([(*flag).to_owned(), value.clone()]);
        }
        Self {
            id,
            host,
            addr,
            http,
            process: None,
            disk: None,
            program: None,
            clock_offset: 0,
            args,
            variables: BTreeMap::new(),
            settings: None,
            frozen: false,
            past: String::new(),
        }
    }

    /// Sets a configuration key, such as `cluster.edge_lease`, from its next start on.
    pub fn set(&mut self, key: &str, value: &str) {
        let name = super::supplied::variable_of(key);
        self.variables.insert(name, value.to_owned());
    }

    /// Gives it a configuration file from its next start on. Keys of [`Self::set`] take precedence.
    ///
    /// # Panics
    /// The temporary folder is full.
    #[track_caller]
    pub fn configure(&mut self, toml: &str) {
        self.settings = Some(Settings::new(toml));
    }

    /// Runs a command such as `record list` against its admin port. The command runs on the node's own host, so
    /// network faults have no effect.
    ///
    /// # Panics
    /// The command does not end in time.
    #[must_use]
    #[track_caller]
    pub fn admin(&self, words: &[&str]) -> Finished {
        let mut command = selvage();
        command.args(words).args(["--admin", ADMIN]);
        Process::spawn(&words.join(" "), &self.host.place(&command)).wait(SOON)
    }

    /// The data folder of an origin.
    ///
    /// # Panics
    /// It is an edge.
    #[must_use]
    #[track_caller]
    pub fn data(&self) -> PathBuf {
        self.disk.as_ref().expect("an origin").path().join("data")
    }

    /// Kills an origin and deletes its data, like a replaced disk. It does not start the origin again.
    ///
    /// # Panics
    /// It is an edge, or has no data.
    #[track_caller]
    pub fn lose_data(&mut self) {
        self.kill();
        std::fs::remove_dir_all(self.data()).expect("the data");
    }

    /// Starts its process with the existing data.
    ///
    /// # Panics
    /// It is already running, or does not start.
    #[track_caller]
    pub fn start(&mut self) {
        assert!(self.process.is_none(), "{} runs already", self.id);
        let launch = Launch {
            program: self.program.clone(),
            clock_offset: self.clock_offset,
            ..Launch::default()
        };
        let mut command = launch.command();
        command.args(&self.args).envs(&self.variables);
        command.args(self.settings.iter().flat_map(Settings::args));
        let process = Process::spawn(&self.id, &self.host.place(&command));
        if let Some(disk) = &self.disk {
            disk.serve(process.id());
        }
        self.process = Some(process);
        self.frozen = false;
    }

    /// Kills it with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
            self.remember(&process, "killed");
        }
    }

    /// Sends SIGTERM, and waits until it has drained and ended.
    ///
    /// # Panics
    /// It does not end in time, or reports a failure.
    #[track_caller]
    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.terminate();
            let what = format!("{} has ended", self.id);
            let status = until_some(&what, SOON, || process.ended());
            assert!(status.success(), "{} ended with {status}", self.id);
            self.remember(&process, "stopped");
        }
    }

    /// Whether its process runs and is not stopped.
    pub fn runs(&mut self) -> bool {
        let process = self.process.as_mut();
        process.is_some_and(|process| process.ended().is_none()) && !self.frozen
    }

    /// Whether its process exists, stopped or not.
    pub fn is_there(&self) -> bool {
        self.process.is_some()
    }

    /// If its process has ended without being killed, returns how, and removes it.
    pub fn ended_by_itself(&mut self) -> Option<String> {
        let status = self.process.as_mut()?.ended()?;
        let process = self.process.take()?;
        self.remember(&process, &status.to_string());
        Some(format!("{} ended ({status}):\n{}", self.id, process.tail()))
    }

    /// Stops it temporarily. Its connections remain.
    pub fn freeze(&mut self) {
        if let Some(process) = &mut self.process {
            process.freeze();
            self.frozen = true;
        }
    }

    /// Continues it.
    pub fn thaw(&mut self) {
        if let Some(process) = &mut self.process {
            process.thaw();
        }
        self.frozen = false;
    }

    /// An origin's report of its cluster, requested on its own host, so that network faults
    /// have no effect.
    pub fn word(&self) -> Option<Word> {
        self.process.as_ref()?;
        if self.frozen {
            return None;
        }
        let selvage = selvage();
        let at = self.addr.to_string();
        // A stopped process would not respond.
        let mut command = Command::new("timeout");
        command.arg("10").arg(selvage.get_program());
        command.args(["cluster", "status", "--origin", &at]);
        command.args(["--secret-file", super::supplied::LINK_SECRET_FILE]);
        for (name, _) in selvage.get_envs() {
            command.env_remove(name);
        }
        let said = self.host.place(&command).output().ok()?;
        let said = String::from_utf8(said.stdout).ok()?;
        let line = said.lines().find(|line| line.starts_with("origin="))?;
        let field = |key: &str| {
            let mut words = line.split_whitespace();
            words.find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
        };
        let number = |key| field(key).and_then(|value| value.parse().ok());
        Some(Word {
            node: number("node")?,
            leader: number("leader")?,
            term: number("term")?,
            applied: number("applied")?,
            digest: field("digest")?.to_owned(),
        })
    }

    /// The output of this process and of earlier ones.
    pub fn said(&self) -> String {
        let mut said = self.past.clone();
        if let Some(process) = &self.process {
            said.push_str(&process.stderr());
        }
        said
    }

    fn remember(&mut self, process: &Process, how: &str) {
        self.past.push_str(&process.stderr());
        let _to_a_string = writeln!(self.past, "=== {how}");
    }
}

/// Copies a folder with its content.
///
/// # Errors
/// A file cannot be read or written.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let (from, to) = (from.join(entry?.file_name()), to);
        let to = to.join(from.file_name().unwrap_or_default());
        if from.is_dir() {
            copy(&from, &to)?;
        } else {
            std::fs::copy(&from, &to)?;
        }
    }
    Ok(())
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
