//! One origin with a folder of applications, and one edge.

use std::path::PathBuf;

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::{Cluster, SOON, Settings, ports, until, until_some};
use tempfile::TempDir;

use super::APPS;

pub(super) struct Served {
    pub(super) cluster: Cluster,
    folder: TempDir,
    _settings: Settings,
}

impl Served {
    /// `files` have paths such as `chat/main.asc`. `settings` continue the table `apps`.
    pub(super) fn start(files: &[(&str, &[u8])], settings: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (path, bytes) in files {
            let path = folder.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
        }
        let settings = Settings::new(&format!("{APPS}folder = {:?}\n{settings}", folder.path()));
        Self {
            cluster: Cluster::start_configured(1, &settings.args(), 1, &["--admin", &ports::any()]),
            folder,
            _settings: settings,
        }
    }

    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.folder.path().join(path)
    }

    /// Returns the client, and the answer to its `connect`.
    #[track_caller]
    pub(super) fn try_connect(&self, app: &str, name: &str) -> (Caller, String) {
        let caller = Caller::connect(
            &format!("rtmp://{}/{app}", self.cluster.edges[0].addr),
            name,
        );
        let answer = until_some(app, SOON, || caller.heard().into_iter().next());
        (caller, answer)
    }

    #[track_caller]
    pub(super) fn connect(&self, app: &str) -> Caller {
        let (caller, answer) = self.try_connect(app, "amy");
        assert_eq!(answer, "connected", "{app}");
        caller
    }

    /// Waits for a line in the origin's log that contains all these texts.
    #[track_caller]
    pub(super) fn until_logged(&self, texts: &[&str]) {
        until(&format!("a log line with {texts:?}"), SOON, || {
            let log = self.cluster.origins[0].process.stderr();
            log.lines()
                .any(|line| texts.iter().all(|text| line.contains(text)))
        });
    }
}

/// Calls a method, and returns its result or failure as the caller shows it.
#[track_caller]
pub(super) fn ask(caller: &Caller, method: &str, args: &[&str]) -> String {
    let before = caller.heard().len();
    caller.call(method, args.iter().map(|arg| (*arg).into()));
    until_some(method, SOON, || {
        let mut new = caller.heard().into_iter().skip(before);
        new.find(|line| line.starts_with(method) || line.starts_with("closed"))
    })
}
