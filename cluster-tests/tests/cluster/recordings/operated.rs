//! A cluster whose recordings an operator looks after, and the files of those recordings.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::numbered::{
    SHORT, frames_below, frames_of, has_frames, has_two_copies, record,
};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{
    Cluster, Finished, Process, SOON, http, origins, ports, until, until_ok,
};
use serde_json::Value;
use tempfile::TempDir;

/// Origins, and an edge with an admin port.
pub(super) struct Operated {
    pub(super) cluster: Cluster,
    pub(super) edge: SocketAddr,
    pub(super) admin: SocketAddr,
    /// The data folder of each origin.
    pub(super) folders: Vec<PathBuf>,
    _settings: TempDir,
}

impl Operated {
    /// Three origins with their defaults.
    pub(super) fn start() -> Self {
        Self::of(&Launch::default(), &[""; 3])
    }

    /// One origin for each configuration.
    pub(super) fn of(launch: &Launch, configurations: &[&str]) -> Self {
        let (settings, addrs) = (
            tempfile::tempdir().unwrap(),
            ports::free(configurations.len()),
        );
        let origin = |(number, text): (usize, &&str)| {
            let path = settings.path().join(format!("{number}.toml"));
            std::fs::write(&path, text).unwrap();
            Node::founding_as(
                launch,
                number,
                &addrs,
                &["--config", path.to_str().unwrap()],
            )
        };
        let origins: Vec<Node> = configurations.iter().enumerate().map(origin).collect();
        let addrs: Vec<_> = origins.iter().map(|it| it.addr).collect();
        let mut edge = Node::lasting_edge_as(launch, 0, &addrs, &["--admin", &ports::any()]);
        until("all nodes are ready", SOON, || {
            origins.iter().all(Node::is_ready) && edge.links() >= origins.len()
        });
        Self {
            edge: edge.addr,
            admin: edge.process.listening("edge-0", "admin"),
            folders: origins.iter().map(Node::data).collect(),
            cluster: Cluster::of(origins, vec![edge]),
            _settings: settings,
        }
    }

    /// Runs `selvage record …`.
    #[track_caller]
    pub(super) fn command(&self, words: &[&str]) -> Finished {
        let admin = self.admin.to_string();
        let args = [&["record"], words, &["--admin", &admin]].concat();
        Process::selvage("record", args).wait(SOON)
    }

    /// Records a short session, and waits until it has two copies, or one with fewer than three origins. Returns an origin that
    /// has one.
    #[track_caller]
    pub(super) fn record(&self, name: &str, session: u32) -> usize {
        record(self.edge, name, "record", session);
        let frames = frames_of(session, SHORT);
        until_ok(SOON, || match self.folders.len() {
            3.. => has_two_copies(&self.folders, &frames),
            _ => has_frames(self.edge, name, &frames),
        });
        let has_it = |folder: &PathBuf| frames_below(folder).contains(&frames[frames.len() - 1]);
        until_ok(SOON, || {
            self.folders
                .iter()
                .position(has_it)
                .ok_or("no origin has it".to_owned())
        })
    }

    /// Runs `selvage cluster wait` at an origin.
    #[track_caller]
    pub(super) fn wait(&self, origin: usize, timeout: &str) -> Finished {
        let origin = self.cluster.origins[origin].addr;
        origins::command(origin, &["wait", "--timeout", timeout])
    }

    /// Gives an origin an empty disk, as the manual says.
    #[track_caller]
    pub(super) fn replace_disk(&mut self, origin: usize) {
        self.wait(origin, "35s").well("cluster wait");
        let node = &mut self.cluster.origins[origin];
        node.process.kill();
        node.lose_data();
        node.start_again();
    }

    /// The folder of the stream `live/NAME` at an origin.
    pub(super) fn stream(&self, origin: usize, name: &str) -> PathBuf {
        self.folders[origin]
            .join("recordings/live/_definst_")
            .join(name)
    }

    /// The cause of the problem with this code, once there is one.
    #[track_caller]
    pub(super) fn problem(&self, code: &str) -> String {
        cause_of(self.admin, code)
    }
}

/// The cause of the problem with this code at an admin port, once there is one.
#[track_caller]
pub(super) fn cause_of(admin: SocketAddr, code: &str) -> String {
    until_ok(SOON, || {
        let (_, text) = http::get_authorized(admin, "/api/v1/problems").unwrap();
        let all: Value = serde_json::from_str(&text).unwrap();
        let mut problems = all["problems"].as_array().into_iter().flatten();
        let found = problems.find(|it| it["code"] == code).ok_or(text)?;
        Ok(found["cause"].as_str().unwrap().to_owned())
    })
}

/// The files below a folder whose names end like this, in order.
pub(super) fn files_below(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries
        .flat_map(|entry| match entry.path() {
            path if path.is_dir() => files_below(&path, ending),
            path => Vec::from_iter(
                path.to_str()
                    .unwrap()
                    .ends_with(ending)
                    .then(|| path.clone()),
            ),
        })
        .collect();
    files.sort();
    files
}

/// Copies the content of a folder into another, as `cp -r` does.
pub(super) fn copy_into(from: &Path, to: &Path) {
    for file in files_below(from, "") {
        let target = to.join(file.strip_prefix(from).unwrap());
        std::fs::create_dir_all(target.parent().unwrap()).unwrap();
        std::fs::copy(file, target).unwrap();
    }
}

/// A folder with the sessions 1 and 2 of `live/main`, in format 1, as release 0.3.0 has recorded them.
pub(super) fn unsealed_recordings() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases/0.3.0/selvage-data/origin-0/recordings")
}
