//! One cluster for many cases. They run side by side, and lose the origin of their instances at the same moment.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, Sender};

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Cluster, Process, SOON, until};

use crate::apps::APPS;

/// The origin that runs all instances at first.
const HOME: &str = "origin-0";

/// The instances that cases may use.
const INSTANCES: [&str; 3] = ["_definst_", "lobby", "room"];

/// The folder of a case, text that is appended to its `main.asc`, and what its clients do.
pub(super) type Case = (&'static str, &'static str, fn(&App));

pub(super) fn folder_of(case: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("asc").join(case)
}

/// A case in a cluster of three origins and two edges.
pub(super) struct App {
    pub(super) name: String,
    pub(super) folder: PathBuf,
    pub(super) edges: [SocketAddr; 2],
    /// Dropped when the case is ready for the loss, or has failed.
    ready: std::cell::Cell<Option<Sender<()>>>,
    /// Closed when the origin is dead.
    killed: Receiver<()>,
}

/// A name for an application whose instances edges send to [`HOME`].
pub(super) fn name_at_home(case: &str) -> String {
    let is_at_home = |instance: String| {
        let rank = |origin: &&str| relay::route::preference(&instance, origin);
        [HOME, "origin-1", "origin-2"].into_iter().max_by_key(rank) == Some(HOME)
    };
    let mut names = (0..10_000).map(|number| format!("{case}-{number}"));
    let found = names.find(|name| {
        INSTANCES
            .iter()
            .all(|it| is_at_home(format!("{name}/{it}")))
    });
    found.unwrap()
}

/// Copies a case to `folder`. Links that lead nowhere must not disturb it.
pub(super) fn install(case: &str, more: &str, folder: &Path) {
    let mut scripts = ["main.asc", "scripts/main.asc"].into_iter();
    let script = scripts
        .find(|it| folder_of(case).join(it).exists())
        .unwrap();
    let text = std::fs::read_to_string(folder_of(case).join(script)).unwrap();
    std::fs::create_dir_all(folder.join(script).parent().unwrap()).unwrap();
    std::fs::write(folder.join(script), text + more).unwrap();
    for (link, target) in [("dangling", "nowhere"), ("loop", "loop")] {
        std::os::unix::fs::symlink(target, folder.join(link)).unwrap();
    }
}

/// Runs the cases.
pub(super) fn run(cases: &[Case]) {
    let folder = tempfile::tempdir().unwrap();
    let names: Vec<String> = cases.iter().map(|(case, ..)| name_at_home(case)).collect();
    for ((case, more, _), name) in cases.iter().zip(&names) {
        install(case, more, &folder.path().join(name));
    }
    let settings = format!("{APPS}folder = {:?}", folder.path());
    let mut cluster = Cluster::with_config(3, &settings, 2, "");
    let edges = [0, 1].map(|edge| cluster.edges[edge].addr);
    std::thread::scope(|scope| {
        let (ready, all_ready) = mpsc::channel();
        let mut alive = Vec::new();
        for ((case, _, drive), name) in cases.iter().zip(&names) {
            let (sender, killed) = mpsc::channel();
            alive.push(sender);
            let app = App {
                name: name.clone(),
                folder: folder.path().join(name),
                edges,
                ready: Some(ready.clone()).into(),
                killed,
            };
            let thread = std::thread::Builder::new().name((*case).to_owned());
            let drive = move || {
                drive(&app);
                assert!(app.ready.take().is_none(), "the case loses no origin");
            };
            thread.spawn_scoped(scope, drive).unwrap();
        }
        drop(ready);
        let _all_dropped = all_ready.recv();
        let log = cluster.origins[0].process.stderr();
        cluster.origins[0].process.kill();
        drop(alive);
        for name in &names {
            let is_start = |line: &str| line.contains("application started") && line.contains(name);
            assert!(log.lines().any(is_start), "{name} did not run at {HOME}");
        }
    });
}

impl App {
    pub(super) fn url(&self, edge: usize, instance: &str) -> String {
        format!("rtmp://{}/{}/{instance}", self.edges[edge], self.name)
    }

    #[track_caller]
    pub(super) fn connect(&self, edge: usize, instance: &str, name: &str) -> Caller {
        let caller = Caller::connect(&self.url(edge, instance), name);
        until("it is connected", SOON, || caller.has("connected"));
        caller
    }

    /// `selvage so` at the second edge.
    pub(super) fn so(&self, verb: &str, instance: &str, words: &[&str]) -> String {
        let mut command = selvage();
        command
            .args(["so", verb, &self.url(1, instance)])
            .args(words);
        Process::spawn("so", &command).wait(SOON).well("so").stdout
    }

    /// Returns when the origin of the instances has been killed.
    pub(super) fn lose_origin(&self) {
        drop(self.ready.take());
        let _closed = self.killed.recv();
    }

    /// Checks something before the loss of the origin, and again when the default instance runs at another one.
    pub(super) fn before_and_after(&self, check: impl Fn()) {
        let witness = self.connect(0, "", "witness");
        check();
        self.lose_origin();
        until("the instance answers again", SOON, || {
            crate::apps::served::ask(&witness, "absent", &[]).contains("Method not found")
        });
        check();
    }
}
