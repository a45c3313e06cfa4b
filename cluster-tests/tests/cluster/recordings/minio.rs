//! Recordings in MinIO: long ones, many, and a store that refuses or stalls.
//!
//! `SELVAGE_STORED_DAYS=30` and `SELVAGE_STORED_RECORDINGS=10000` set the length and the number of the recordings.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::encoded;
use selvage_cluster_tests::lab::feed::{Feed, video_frames};
use selvage_cluster_tests::lab::minio::{Fault, Minio};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::{PLAYER, Process, http, ports, tier, until, until_costly};
use tempfile::TempDir;

pub(super) const FOLDER: &str = "test/live/_definst_";

/// Origins that record `live/*` into the store, and an edge.
pub(super) struct BucketCluster {
    origins: Vec<Process>,
    addrs: Vec<SocketAddr>,
    folder: TempDir,
}

pub(super) struct Edge {
    _process: Process,
    pub(super) rtmp: SocketAddr,
    pub(super) admin: SocketAddr,
}

impl BucketCluster {
    pub(super) fn start(store: &Minio, origins: usize) -> Self {
        let mut site = Self {
            origins: Vec::new(),
            addrs: ports::free(origins),
            folder: tempfile::tempdir().unwrap(),
        };
        let config = "[record]\nstreams = ['live/*']\nstore = 's3://recordings/test'\n";
        std::fs::write(site.folder.path().join("origin.toml"), config).unwrap();
        site.origins = (0..origins)
            .map(|number| site.origin(store, number))
            .collect();
        site
    }

    fn origin(&self, store: &Minio, number: usize) -> Process {
        let (id, folder) = (format!("origin-{number}"), self.folder.path());
        let peers = self
            .addrs
            .iter()
            .zip(1..)
            .map(|(addr, node)| format!("{node}={addr}"));
        let mut command = selvage();
        command.envs(store.variables());
        command.args([
            "origin",
            "--id",
            &id,
            "--listen",
            &self.addrs[number].to_string(),
        ]);
        command.args(["--peers", &peers.collect::<Vec<_>>().join(",")]);
        command.args(["--http", &ports::any(), "--config"]);
        command
            .arg(folder.join("origin.toml"))
            .arg("--data")
            .arg(folder.join(&id));
        let mut origin = Process::spawn(&id, &command);
        origin.listening(&id, "grpc");
        origin
    }

    pub(super) fn edge(&self, id: &str) -> Edge {
        let origins: Vec<_> = self.addrs.iter().map(SocketAddr::to_string).collect();
        let mut command = selvage();
        command.args(["edge", "--id", id, "--origins", &origins.join(",")]);
        command.args([
            "--rtmp",
            &ports::any(),
            "--http",
            &ports::any(),
            "--admin",
            &ports::any(),
        ]);
        let mut process = Process::spawn(id, &command);
        let probes = process.listening(id, "http");
        until("the edge is ready", PLAYER, || {
            http::get(probes, "/readyz").is_ok_and(|(status, _)| status == 200)
        });
        Edge {
            rtmp: process.listening(id, "rtmp"),
            admin: process.listening(id, "admin"),
            _process: process,
        }
    }

    pub(super) fn has_logged(&self, text: &str) -> bool {
        self.origins
            .iter()
            .any(|origin| origin.stderr().contains(text))
    }

    #[track_caller]
    pub(super) fn until_scanned(&self, timeout: Duration) {
        until_costly("the store is in the catalog", timeout, || {
            self.has_logged("the catalog has all recordings of the object store")
                .then_some(())
        });
    }
}

impl Edge {
    #[track_caller]
    pub(super) fn record(&self, words: &[&str]) -> String {
        let mut command = selvage();
        command
            .arg("record")
            .args(words)
            .args(["--admin", &self.admin.to_string()]);
        Process::spawn("record", &command)
            .wait(PLAYER)
            .well("record")
            .stdout
    }

    pub(super) fn status(&self, path: &str) -> u16 {
        http::get(self.rtmp, &format!("/recordings/live/{path}"))
            .unwrap()
            .0
    }

    pub(super) fn frames(&self, path: &str) -> usize {
        let file = http::get_bytes(self.rtmp, &format!("/recordings/live/{path}.flv"));
        file.map_or(0, |file| video_frames(&file).len())
    }
}

/// Six seconds in 12 frames.
pub(super) fn clip() -> PathBuf {
    encoded(
        "six-seconds",
        "-f lavfi -i testsrc=size=64x36:rate=2 -t 6 -g 12 -c:v libx264 -preset ultrafast",
    )
}

#[test]
fn a_key_that_the_store_refuses_holds_up_no_other_stream() {
    let store = Minio::start();
    let site = BucketCluster::start(&store, 1);
    let edge = site.edge("edge-0");
    Feed::publish(edge.rtmp, ". /a", &clip()).finish();
    until("the store refuses it", PLAYER, || {
        site.has_logged("cannot upload recordings")
    });
    Feed::publish(edge.rtmp, "b", &clip()).finish();
    until_costly("the other stream is uploaded", PLAYER, || {
        store.keys(&format!("{FOLDER}/b/")).pop()
    });
    until("both are played", PLAYER, || {
        [".%20/a", "b"].map(|it| edge.frames(it)) == [12, 12]
    });
}

#[test]
fn a_store_that_throttles_is_reported_as_unavailable_and_unknown_names_cost_no_requests() {
    let store = Minio::start();
    let site = BucketCluster::start(&store, 1);
    let edge = site.edge("edge-0");
    site.until_scanned(PLAYER);
    let (began, _) = (Instant::now(), store.take_requests());
    for number in 0..50 {
        assert_eq!(edge.status(&format!("unknown-{number}.flv")), 404);
    }
    let requests = store.take_requests();
    assert!(
        requests.len() as u64 <= 1 + began.elapsed().as_secs() / 10,
        "{requests:#?}"
    );

    Feed::publish(edge.rtmp, "a", &clip()).finish();
    let folder = site.folder.path().join("origin-0/recordings/live");
    until_costly("it is uploaded", PLAYER, || {
        store
            .keys(&format!("{FOLDER}/a/"))
            .pop()
            .filter(|_| !folder.exists())
    });
    store.set(Fault::SlowDown);
    assert_eq!(edge.status("a.flv"), 503);
    store.set(Fault::None);
    until("it is played again", PLAYER, || edge.frames("a") == 12);
}

#[test]
fn a_recording_that_is_deleted_during_its_upload_stays_deleted() {
    let store = Minio::start();
    let site = BucketCluster::start(&store, 1);
    let edge = site.edge("edge-0");
    site.until_scanned(PLAYER);
    store.set(Fault::HoldUploads);
    Feed::publish(edge.rtmp, "a", &clip()).finish();
    let has_sent = |start: &str| {
        store
            .take_requests()
            .iter()
            .any(|line| line.starts_with(start))
    };
    let upload = format!("PUT /recordings/{FOLDER}/a/");
    until("the upload has begun", PLAYER, || has_sent(&upload));
    edge.record(&["delete", "live/a"]);
    store.set(Fault::None);
    until("the late upload is removed", PLAYER, || {
        has_sent("POST /recordings?delete")
    });
    until_costly("the store has no segment", PLAYER, || {
        store.keys(FOLDER).is_empty().then_some(())
    });
    assert_eq!(edge.status("a.flv"), 404);
}

#[test]
fn a_long_recording_and_a_list_need_neither_a_listing_of_the_store_nor_every_origin() {
    play_and_list(5, 20);
}

#[test]
fn requests_to_the_store_do_not_grow_with_a_recording() {
    let days = std::env::var("SELVAGE_STORED_DAYS").map(|it| it.parse::<u64>().unwrap());
    let hours = days.map_or(40, |days| 24 * days);
    let [short, long] = [(hours / 10).max(5), hours].map(count_requests);
    println!("start and page load, rewind, seek, list: {short:?} and {long:?}");
    assert!(short[0] > 0 && short[2] > 0, "{short:?}");
    for (short, long) in short.into_iter().zip(long) {
        // What an origin has listed lasts 2 s, so a slow machine may add a request.
        assert!(long <= short + 1, "{long} instead of {short}");
    }
}

/// The requests about a recording for a start with a page load, for a rewind, for a seek, and for the list of broadcasts.
#[allow(clippy::print_stdout, reason = "the manual quotes the figure")]
fn count_requests(hours: u64) -> [usize; 4] {
    let (store, mut site) = filled(hours, 0, 1);
    site.origins.clear();
    drop(store.take_requests());
    site.origins.push(site.origin(&store, 0));
    let edge = site.edge("edge-0");
    let count = || {
        let is_about_it = |it: &&String| it.contains("long") || it.contains("selvage-index");
        store.take_requests().iter().filter(is_about_it).count()
    };
    let get = |file: &str| http::get_bytes(edge.rtmp, &format!("/recordings/live/long/{file}"));
    until("the sessions are listed", PLAYER, || {
        get("sessions.json").is_ok()
    });
    let play = |seconds: u64| {
        let playlist = get(&format!(
            "index.m3u8?publish=1&from={seconds}&to={}",
            seconds + 1_800
        ));
        let playlist = String::from_utf8(playlist.unwrap()).unwrap();
        get(playlist.lines().find(|it| !it.starts_with('#')).unwrap()).unwrap();
        count()
    };
    let resident = site.origins[0].peak_resident() >> 20;
    println!("{hours} hours: the origin has had {resident} MiB after a start and a page load");
    let counts = [count(), play(hours * 3_600 - 30), play(hours * 1_200)];
    let listed = http::get_authorized(edge.admin, "/api/v1/broadcasts?stream=live/long");
    assert_eq!(listed.unwrap().0, 200);
    [counts[0], counts[1], counts[2], count()]
}

/// Fills a store as an earlier release would have, with one recording of so many hours and so many short ones. Returns when the
/// origins have scanned the store.
fn filled(hours: u64, recordings: usize, origins: usize) -> (Minio, BucketCluster) {
    let store = Minio::start();
    let bytes = std::fs::metadata(clip()).unwrap().len();
    let frames =
        selvage_cluster_tests::lab::feed::tags(&std::fs::read(clip()).unwrap()).len() as u64;
    let key = |stream: &str, number: u64| {
        let (time, first) = (number * 6_000, number * frames);
        let (wall, next) = (1_760_000_000_000 + time, first + frames);
        format!("{FOLDER}/{stream}/{wall}-1-{first}-{next}-{time}-6000-0-{bytes}a.flv")
    };
    let long = (0..hours * 600).map(|number| key("long", number));
    let short = (0..recordings).map(|number| key(&format!("short-{number}"), 0));
    store.fill(&clip(), long.chain(short));
    let site = BucketCluster::start(&store, origins);
    site.until_scanned(PLAYER + Duration::from_secs(hours * 2));
    (store, site)
}

/// With one origin down and all caches empty, returns how long the first frame takes, and the list.
fn play_and_list(hours: u64, recordings: usize) -> (Duration, Duration) {
    let (store, mut site) = filled(hours, recordings, 3);
    site.origins.clear();
    site.origins = (0..2).map(|number| site.origin(&store, number)).collect();
    let edge = site.edge("edge-0");
    drop(store.take_requests());

    let began = Instant::now();
    let mut player = Raw::connect(edge.rtmp, "live").unwrap();
    let stream = player.create_stream().unwrap();
    player.play(stream, "long").unwrap();
    while player.read_media().unwrap().kind != kind::VIDEO {}
    let played = began.elapsed();
    drop(player);
    let requests = store.take_requests();
    // The segments fill several pages.
    assert!(
        !requests
            .iter()
            .any(|line| line.contains("continuation-token")),
        "{requests:#?}"
    );

    let began = Instant::now();
    let (status, list) =
        http::get_authorized(edge.admin, "/api/v1/recordings?scan=true&limit=100000").unwrap();
    let listed = began.elapsed();
    assert_eq!(
        (status, list.matches("\"stream\"").count()),
        (200, recordings + 1)
    );
    assert!(list.contains(&format!("\"seconds\":{}", hours * 3_600)));
    (played, listed)
}

mod timed {
    use super::*;

    #[test]
    fn a_long_recording_plays_within_two_seconds_and_a_list_takes_less_than_one() {
        let set = |name: &str| {
            std::env::var(name)
                .ok()
                .map(|text| text.parse::<u16>().unwrap())
        };
        let days = set("SELVAGE_STORED_DAYS").map(u64::from);
        let recordings = set("SELVAGE_STORED_RECORDINGS").map_or(100, usize::from);
        let (played, listed) = play_and_list(days.map_or(5, |days| 24 * days), recordings);
        tier::within("the first frame", Duration::from_secs(2), played);
        tier::within("the list", Duration::from_secs(1), listed);
    }
}
