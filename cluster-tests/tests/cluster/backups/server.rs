//! Backups of `selvage serve`, with recordings and backups in MinIO.

use std::fs;
use std::path::Path;
use std::process::Command;

use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::minio::{Fault, Minio};
use selvage_cluster_tests::lab::numbered::{self, SHORT, frames_of};
use selvage_cluster_tests::lab::{
    PLAYER, Process, SOON, Server, ServerPlan, until, until_costly, until_ok,
};
use serde_json::Value;

/// The folder in which a server and its commands run.
pub(super) struct Machine(ServerPlan);

impl std::ops::Deref for Machine {
    type Target = ServerPlan;

    fn deref(&self) -> &ServerPlan {
        &self.0
    }
}

impl Machine {
    pub(super) fn new(store: Option<&Minio>) -> Self {
        let bucket = store.map_or("", |_| "record.store = 's3://recordings/media'");
        let config = format!("access.trust_loopback = true\njobs.hosts = ['*']\n{bucket}");
        let mut plan = Server::plan().config(&config);
        plan.launch.variables = store.into_iter().flat_map(Minio::variables).collect();
        Self(plan)
    }

    #[track_caller]
    pub(super) fn json(&self, words: &str) -> Value {
        let done = self.run(&format!("{words} --json")).well(words);
        serde_json::from_str(&done.stdout).unwrap()
    }

    pub(super) fn serve(&self, data: &str) -> Server {
        self.0.clone().data(data).start()
    }

    /// Starts a server with restored data, and opens it.
    pub(super) fn open(&self, data: &str) -> Server {
        let server = self.serve(data);
        assert_eq!(server.json("open --yes")["restored"], true, "{data}");
        server
    }
}

pub(super) fn record(server: &Server, name: &str, session: u32) {
    numbered::record(server.rtmp, name, "append", session);
    server.api.until(&format!("/recordings/live/{name}"), |it| {
        it["recording"] == false
    });
}

/// Waits until the server lists and plays exactly these recordings, each with one session.
#[track_caller]
pub(super) fn until_has(server: &Server, recordings: &[(&str, u32)]) {
    server.api.until("/recordings", |it| {
        len(&it["recordings"]) == recordings.len()
    });
    for (name, session) in recordings {
        until_ok(SOON, || {
            numbered::has_frames(server.rtmp, name, &frames_of(*session, SHORT))
        });
    }
}

pub(super) fn copy(from: &Path, to: &Path) {
    let mut cp = Command::new("cp");
    Process::spawn("cp", cp.arg("-a").args([from, to]))
        .wait(SOON)
        .well("cp");
}

#[test]
fn a_server_is_restored_from_a_bucket_or_a_copy_and_lists_newer_recordings() {
    let store = Minio::start();
    let machine = Machine::new(Some(&store));
    let until_uploaded = |name: &str| {
        let prefix = format!("media/live/_definst_/{name}/");
        until_costly("it is uploaded", PLAYER, || store.keys(&prefix).pop());
    };
    let mut server = machine.serve("selvage-data");
    server.api.must(r#"POST /jobs {"kind":"push","name":"out","streams":"live/x","url":"rtmp://127.0.0.1:1/a/b"}"#);
    record(&server, "a", 1);
    until_uploaded("a");
    until_has(&server, &[("a", 1)]);
    // A stopped process removes no file while `cp` runs.
    server.process.freeze();
    for name in ["copy", "marked"] {
        copy(&machine.path("selvage-data"), &machine.path(name));
    }
    server.process.thaw();
    fs::write(machine.path("marked/restore"), "").unwrap();
    let backup = format!(
        "backup s3://recordings/backups/ --admin {}",
        server.api.addr
    );
    assert_eq!(machine.json(&backup)["segments"], 1);

    store.set(Fault::HoldUploads);
    drop(store.take_requests());
    let mut killed = Process::spawn("backup", &machine.command(&backup));
    until("the upload has begun", PLAYER, || {
        store
            .take_requests()
            .iter()
            .any(|it| it.starts_with("PUT /recordings/backups/"))
    });
    killed.kill();
    store.set(Fault::None);
    assert_eq!(store.keys("backups/").len(), 1);

    // The archive needs two parts of an upload, and the file five of the API.
    let large: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(68_000);
    fs::create_dir_all(machine.path("selvage-data/origin-0/apps/notes")).unwrap();
    fs::write(
        machine.path("selvage-data/origin-0/apps/notes/large"),
        &large,
    )
    .unwrap();
    assert_eq!(machine.json(&backup)["reused_segments"], 1);
    record(&server, "b", 2);
    until_uploaded("b");
    let (token, keys) = (server.api.token.clone(), server.api.must("GET /keys"));
    drop(server);

    let restored = machine.json("restore s3://recordings/backups/ --data restored");
    assert_eq!([&restored["segments"], &restored["files"]], [1, 1]);
    assert!(fs::read(machine.path("restored/origin-0/apps/notes/large")).unwrap() == large);
    for (data, is_paused) in [("restored", true), ("marked", true), ("copy", false)] {
        let server = machine.open(data);
        until_has(&server, &[("a", 1), ("b", 2)]);
        assert_eq!(
            (&server.api.token, &server.api.must("GET /keys")),
            (&token, &keys)
        );
        assert!(
            !server.process.stderr().contains("Stream key"),
            "{data} has a new key"
        );
        assert_eq!(
            server.api.must("GET /jobs")["rules"][0]["paused"],
            is_paused,
            "{data}"
        );
    }
    // The pause outlasts a restart, which is no reason to search the bucket again.
    let server = machine.serve("restored");
    assert_eq!(server.api.must("GET /jobs")["rules"][0]["paused"], true);
    assert!(!server.process.stderr().contains("founds a new cluster"));
}

#[test]
fn uploads_of_the_recorder_and_of_a_backup_outlast_the_errors_that_s3_calls_temporary() {
    let store = Minio::start();
    let machine = Machine::new(Some(&store));
    let server = machine.serve("selvage-data");
    let attempts = |part: &str| {
        let all = store.take_requests().into_iter();
        all.filter(|it| it.starts_with("PUT") && it.contains(part))
            .count()
    };
    store.set(Fault::FailUploads);
    record(&server, "a", 1);
    until_costly("it is uploaded", PLAYER, || store.keys("media/live/").pop());
    assert_eq!(attempts(".flv"), 5);
    assert!(!server.process.stderr().contains("cannot upload"));

    store.set(Fault::FailUploads);
    machine.json(&format!(
        "backup s3://recordings/backups/ --admin {}",
        server.api.addr
    ));
    assert_eq!(attempts("partNumber"), 5);
    assert_eq!(
        machine.json("restore s3://recordings/backups/ --check")["segments"],
        1
    );
}

#[test]
fn a_server_plays_what_is_restored_to_the_folder_recordings_of_its_data_folder() {
    let machine = Machine::new(None);
    let server = machine.serve("selvage-data");
    record(&server, "a", 1);
    machine.json(&format!("backup a.tar --admin {}", server.api.addr));
    fs::create_dir_all(machine.path("mounted/recordings")).unwrap();
    for (data, flags) in [("mounted", ""), ("named", " --recordings named/recordings")] {
        machine.json(&format!("restore a.tar --data {data}{flags}"));
        assert!(machine.path(data).join("recordings/live").is_dir());
        until_has(&machine.open(data), &[("a", 1)]);
    }
    for folder in ["both/recordings", "both/origin-0/recordings"] {
        fs::create_dir_all(machine.path(folder)).unwrap();
    }
    machine.refuses(
        "restore a.tar --data both",
        "the server reads both/origin-0/recordings",
    );
}
