//! Data of an earlier release opens whole, and an unfinished update can be taken back.
//!
//! `cluster-tests/releases` has data folders that releases have written with [`write_data`]. [`super::rolling`] updates
//! a cluster under load.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::field::copy;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::instances::{self, APP, Call, keep_calling};
use selvage_cluster_tests::lab::numbered::{
    self, Encoder, End, FrameId, SHORT, frames_below, frames_in, frames_of, has_frames, record,
    recorded,
};
use selvage_cluster_tests::lab::origins::command;
use selvage_cluster_tests::lab::process::{Launch, selvage};
use selvage_cluster_tests::lab::{Process, SOON, Settings, ports, until, until_ok};

use crate::recordings::object_store::Store;

/// The key in the data folders. It allows playing `live/private`.
const KEY: &str = "a-key-of-an-earlier-release";

/// The imported recording has several segments.
const IMPORTED: u32 = 200;

/// The recordings in the data folders. Session 1 was replaced by session 2.
fn recordings() -> [(&'static str, Vec<FrameId>); 2] {
    [
        ("show", [frames_of(2, SHORT), frames_of(3, SHORT)].concat()),
        ("film", frames_of(4, IMPORTED)),
    ]
}

/// One origin and one edge.
struct Installation {
    launch: Launch,
    origin: Process,
    edge: Node,
    admin: String,
}

impl Installation {
    /// `origin` is the command for the origin, without arguments.
    fn start(launch: Launch, mut origin: Command, data: &Path) -> Self {
        origin.args(["origin", "--id", "origin-0", "--listen", &ports::any()]);
        origin.args(["--http", &ports::any(), "--data"]).arg(data);
        let mut origin = Process::spawn("origin-0", &origin);
        let grpc = origin.listening("origin-0", "grpc");
        let mut edge = Node::lasting_edge_as(&launch, 0, &[grpc], &["--admin", &ports::any()]);
        until("the edge is ready", SOON, || edge.is_ready());
        let admin = edge.process.listening("edge-0", "admin").to_string();
        Self {
            launch,
            origin,
            edge,
            admin,
        }
    }

    /// Runs a command against the admin port, and returns its output.
    #[track_caller]
    fn admin(&self, words: &[&str]) -> String {
        run(&self.launch, &[words, &["--admin", &self.admin]].concat())
    }

    /// Checks that [`recordings`] are listed, played and exported.
    #[track_caller]
    fn has_recordings(&self) {
        let folder = tempfile::tempdir().unwrap();
        for (name, frames) in recordings() {
            let path = format!("live/{name}");
            until_ok(SOON, || {
                let listed = self.admin(&["record", "list"]);
                listed.contains(&path).then_some(()).ok_or(listed)
            });
            has_frames(self.edge.addr, name, &frames).unwrap();
            let file = folder.path().join(format!("{name}.mp4"));
            self.admin(&["record", "export", &path, file.to_str().unwrap()]);
            assert_eq!(frames_in(&std::fs::read(file).unwrap()), frames);
        }
    }

    /// Checks that a new session follows those of the earlier release.
    #[track_caller]
    fn appends(&self) {
        let [(name, mut frames), _] = recordings();
        record(self.edge.addr, name, "append", 5);
        frames.extend(frames_of(5, SHORT));
        until_ok(SOON, || has_frames(self.edge.addr, name, &frames));
    }
}

#[track_caller]
fn run(launch: &Launch, words: &[&str]) -> String {
    let name = words.join(" ");
    let process = Process::spawn(&name, launch.command().args(words));
    process.wait(SOON).well(&name).stdout
}

#[track_caller]
fn write_object(launch: &Launch, edge: SocketAddr, value: &str) {
    let (url, slot) = (format!("rtmp://{edge}/live"), format!("slot={value}"));
    run(launch, &["so", "set", "--persistent", &url, "board", &slot]);
}

#[track_caller]
fn read_object(edge: SocketAddr) -> String {
    let url = format!("rtmp://{edge}/live");
    let value = run(&Launch::default(), &["so", "get", &url, "board", "slot"]);
    value.trim().to_owned()
}

/// Lets a program write a data folder with everything that an origin keeps.
fn write_data(launch: &Launch, data: &Path) {
    let mut site = Installation::start(launch.clone(), launch.command(), data);
    let (edge, inputs) = (site.edge.addr, tempfile::tempdir().unwrap());
    let input = |name: &str, content: &[u8]| {
        let path = inputs.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    };
    write_object(launch, edge, "42");
    let key = input("key", KEY.as_bytes());
    let scope = ["--may", "play", "--on", "live/private", "--key-file", &key];
    site.admin(&[&["key", "new", "viewer"][..], &scope].concat());
    let app = instances::write_app(inputs.path());
    site.admin(&["app", "deploy", app.to_str().unwrap()]);
    site.admin(&["record", "start", "live/always"]);
    site.admin(&["record", "stop", "live/never"]);
    let replaced = inputs.path().join("replaced");
    for (session, mode) in [(1, "record"), (2, "record"), (3, "append")] {
        record(edge, "show", mode, session);
        let last = *frames_of(session, SHORT).last().unwrap();
        until("the session is stored", SOON, || {
            frames_below(data).contains(&last)
        });
        if session == 1 {
            copy(&data.join("recordings"), &replaced).unwrap();
        }
    }
    let film = input("film.flv", &numbered::flv(4, IMPORTED));
    site.admin(&["record", "import", &film, "live/film"]);
    site.has_recordings();
    site.origin.terminate();
    site.origin.wait(SOON).well("the origin");
    // In a cluster, the origin with the second copy may still have the replaced session.
    copy(&replaced, &data.join("recordings")).unwrap();
}

/// Starts the server under test on a copy of a folder from [`write_data`].
fn opens_whole(written: &Path) {
    let data = tempfile::tempdir().unwrap();
    copy(written, data.path()).unwrap();
    // The first start migrates the folder, and the second one must find the result.
    let mut first = Installation::start(Launch::default(), selvage(), data.path());
    first.has_recordings();
    first.origin.terminate();
    first.origin.wait(SOON).well("the origin");
    drop(first.edge);

    let site = Installation::start(Launch::default(), selvage(), data.path());
    let edge = site.edge.addr;
    site.has_recordings();
    assert_eq!(read_object(edge), "42");
    let keys = site.admin(&["key", "list"]);
    assert!(
        keys.contains("viewer") && keys.contains("live/private"),
        "{keys}"
    );
    let apps = site.admin(&["app", "list"]);
    assert!(apps.starts_with(&format!("{APP}, version 1\n")), "{apps}");
    let caller = keep_calling(edge, "room");
    until("the deployed script answers", SOON, || {
        caller.look(|calls| calls.iter().any(Call::is_answered))
    });

    let never = Encoder::start(edge, "never", "record", 6);
    until("record stop still holds", SOON, || {
        never.was_told("NetStream.Record.NoAccess")
    });
    assert_eq!(never.finish(), End::Finished);
    record(edge, "always", "live", 7);
    until_ok(SOON, || has_frames(edge, "always", &frames_of(7, SHORT)));
    assert!(recorded(edge, "never").is_err());
    site.appends();
}

/// The data folder of the last release without a catalog of recordings.
fn released() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases/0.2.0")
}

#[test]
fn the_data_folder_of_a_release_opens_whole() {
    opens_whole(&released());
}

#[test]
fn a_data_folder_that_the_earlier_program_writes_opens_whole() {
    let data = tempfile::tempdir().unwrap();
    write_data(&Launch::earlier(), data.path());
    opens_whole(data.path());
}

#[test]
fn a_new_cluster_lists_and_plays_the_bucket_of_a_release() {
    let store = Store::start();
    // That release uploads its segment files under their paths in the folder of recordings.
    let streams = released().join("recordings/live/_definst_");
    for (name, _) in recordings() {
        for file in std::fs::read_dir(streams.join(name)).unwrap() {
            let file = file.unwrap();
            let key = format!("test/live/_definst_/{name}/{}", file.file_name().display());
            let put = Request::new("PUT", &format!("/recordings/{key}"));
            let put = put.body(&std::fs::read(file.path()).unwrap());
            put.send(store.addr).unwrap().into_success().unwrap();
        }
    }
    let settings = Settings::new("[record]\nstore = 's3://recordings/test'\n");
    let mut origin = selvage();
    origin.env("AWS_ENDPOINT_URL", format!("http://{}", store.addr));
    origin.env("AWS_ACCESS_KEY_ID", "test");
    origin.env("AWS_SECRET_ACCESS_KEY", "test");
    origin.env("AWS_REGION", "us-east-1");
    origin.env("SELVAGE_CONFIG", settings.args()[1]);
    let data = tempfile::tempdir().unwrap();
    let site = Installation::start(Launch::default(), origin, data.path());
    site.has_recordings();
    site.appends();
}

/// Stops an origin in an orderly way, and starts another program on its data.
#[track_caller]
fn replace(origin: &mut Node, launch: &Launch) {
    stop(origin);
    origin.start_again_as(launch);
    until_ok(SOON, || origin.readiness());
}

#[track_caller]
fn stop(origin: &mut Node) {
    origin.process.terminate();
    until("the origin ends", SOON, || origin.process.ended().is_some());
}

#[test]
fn origins_can_return_to_the_previous_release_until_the_last_one_is_updated() {
    let (earlier, current) = (Launch::earlier(), Launch::default());
    let addrs = ports::free(3);
    let mut origins = [0, 1, 2].map(|number| Node::founding_as(&earlier, number, &addrs, &[]));
    let edge = Node::lasting_edge_as(&earlier, 0, &addrs, &[]);
    for node in origins.iter().chain([&edge]) {
        until_ok(SOON, || node.readiness());
    }
    for origin in &mut origins[..2] {
        replace(origin, &current);
    }
    // The updated origins write to their folders, and one of them is the leader.
    until_ok(SOON, || {
        let said = command(addrs[0], &["transfer", "origin-0"]);
        said.status.success().then_some(()).ok_or(said.stderr)
    });
    write_object(&current, edge.addr, "1");
    record(edge.addr, "show", "record", 1);
    let has_data = || {
        assert_eq!(read_object(edge.addr), "1");
        until_ok(SOON, || has_frames(edge.addr, "show", &frames_of(1, SHORT)));
    };
    has_data();
    for origin in &mut origins[..2] {
        replace(origin, &earlier);
    }
    has_data();

    for origin in &mut origins {
        replace(origin, &current);
    }
    has_data();
}
