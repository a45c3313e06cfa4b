//! `selvage serve` on a disk that fails, is full or hangs. Its standard error is a file on the same disk.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::live::is_picture;
use selvage_cluster_tests::lab::numbered::{Encoder, describe, watched};
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::playlists::segments;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Server, Viewer, stays, until, until_some,
};
use serde_json::Value;
use tempfile::TempDir;

/// The distance of the video frames of all streams here.
const FRAME_MS: u32 = 100;

/// How long a fault lasts after the server has reported it. `SELVAGE_DISK_SECONDS` replaces the default.
fn length(seconds: u64) -> Duration {
    let set = std::env::var("SELVAGE_DISK_SECONDS").ok();
    Duration::from_secs(set.map_or(seconds, |it| it.parse().unwrap()))
}

struct LoggingServer {
    server: Server,
    /// Numbers the keys of [`Self::until_refusing`].
    keys: Cell<u32>,
}

impl LoggingServer {
    fn start(folder: &Path, config: &Path) -> Self {
        let plan = Server::in_folder(folder).flags(&format!("--config {}", config.display()));
        Self {
            server: plan.start_after("exec 2>>serve.log"),
            keys: Cell::new(0),
        }
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.plan.path("serve.log")).unwrap_or_default()
    }

    /// Issues a key that publishes `live/NAME`.
    fn key(&self, name: &str) -> String {
        let request = format!(r#"POST /keys {{"name":"{name}","as":"live/{name}"}}"#);
        self.api.must(&request)["key"].as_str().unwrap().to_owned()
    }

    fn has_key(&self, name: &str) -> bool {
        let keys = self.api.must("GET /keys");
        let mut keys = keys["keys"].as_array().unwrap().iter();
        keys.any(|it| it["name"] == name)
    }

    fn until_problem(&self, code: &str, cause: &str) {
        let is_it = |it: &Value| it["code"] == code && it["cause"].to_string().contains(cause);
        self.api.until("/problems", |it| {
            it["problems"].as_array().unwrap().iter().any(is_it)
        });
    }

    /// Issues keys until one is refused. Then checks that the server reports the fault, and refuses what needs the log.
    fn until_refusing(&self, key: &str, cause: &str) {
        until("a change is refused", SOON, || {
            let number = self.keys.replace(self.keys.get() + 1);
            let request = format!(r#"POST /keys {{"name":"{}-{number}"}}"#, self.process.id());
            self.api.ask(&request).0 == 503
        });
        self.until_problem("log_unwritable", cause);
        for change in [
            r#"POST /keys {"name":"refused"}"#,
            r#"POST /recordings/live/other {"record":true}"#,
        ] {
            let (status, refusal) = self.api.ask(change);
            let text = refusal.to_string();
            assert_eq!(status, 503, "{change}: {text}");
            assert!(text.contains(cause), "{change}: {text}");
            assert!(
                !text.contains("majority") && !text.contains("may still"),
                "{text}"
            );
        }
        self.refuses_publish(key);
    }

    fn refuses_publish(&self, key: &str) {
        let mut raw = Raw::connect(self.rtmp, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        let args = [Amf::Null, Amf::text(key), Amf::text("live")];
        raw.command(stream, "publish", 0.0, &args).unwrap();
        let mut messages = std::iter::repeat_with(|| raw.read().unwrap());
        let refusal = messages.find(|it| it.status().is_some()).unwrap();
        let refusal = format!("{:?}", refusal.command());
        assert!(refusal.contains("cannot write to its disk"), "{refusal}");
    }

    fn until_recovered(&self) {
        self.api
            .until("/problems", |it| !it.to_string().contains("log_unwritable"));
        assert!(!self.has_key("refused"));
    }

    /// Begins a broadcast with the key of `live/later`, and ends it.
    fn broadcasts(&self, key: &str) {
        let encoder = Encoder::start(self.rtmp, key, "live", 9);
        encoder.go_on(1);
        let viewer = Viewer::play(self.rtmp, "live", "later");
        until("the new broadcast plays", SOON, || {
            !watched(&viewer).is_empty()
        });
        encoder.finish();
    }
}

impl std::ops::Deref for LoggingServer {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl Drop for LoggingServer {
    #[allow(clippy::print_stdout, reason = "a failed test shows the log")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.log());
        }
    }
}

/// A server with a publish, a push, a pull and a rendition, each with a viewer.
struct Show {
    server: LoggingServer,
    /// The key of `live/later`, which is not published.
    key: String,
    viewers: Vec<(&'static str, Viewer)>,
    config: TempDir,
    _sources: ([Encoder; 2], Process),
    /// The destination of the push, and the source of the pull.
    _outside: Cluster,
}

impl Show {
    fn start(folder: &Path) -> Self {
        let outside = Cluster::start(1, 1);
        let far = outside.edges[0].addr;
        let config = tempfile::tempdir().unwrap();
        let text = format!(
            "record.keep_free = '1MiB'\nproblems.stall = '2s'\n{}\
             [[push]]\nname = 'push'\nstreams = 'live/a'\nurl = 'rtmp://{far}/live/pushed'\n\
             [[pull]]\nname = 'pull'\nstreams = 'live/pulled'\nurl = 'rtmp://{far}/live/source'\n\
             [[renditions]]\nname = 'ladder'\nstreams = 'live/film'\n\
             transcode = [{{ name = 'tiny', height = 48, bitrate = '40k' }}]\n",
            with_ffmpeg()
        );
        std::fs::write(config.path().join("selvage.toml"), text).unwrap();
        let server = LoggingServer::start(folder, &config.path().join("selvage.toml"));
        let near = server.rtmp;
        let encoders = [
            Encoder::start(near, &server.key("a"), "live", 1),
            Encoder::start(far, "source", "live", 2),
        ];
        let film = format!(
            "-re -f lavfi -i testsrc=s=96x96:r=10 -c:v libx264 -preset ultrafast -tune zerolatency -g 10 \
             -pix_fmt yuv420p -f flv rtmp://{near}/live/{}",
            server.key("film")
        );
        let film = encoder(Ffmpeg::Legacy, &film);
        server.api.until("/streams/live/film", |_| true);
        let viewers = vec![
            ("the publish", Viewer::play(near, "live", "a")),
            ("the push", Viewer::play(far, "live", "pushed")),
            ("the pull", Viewer::play(near, "live", "pulled")),
            (
                "the rendition",
                Viewer::play(near, "live", "film?rendition=tiny"),
            ),
        ];
        let show = Self {
            key: server.key("later"),
            server,
            viewers,
            config,
            _sources: (encoders, film),
            _outside: outside,
        };
        show.goes_on();
        show
    }

    /// Checks that every viewer gets a second of further frames, and has missed none.
    fn goes_on(&self) {
        let times = |viewer: &Viewer| -> Vec<u32> {
            viewer.look(|seen| {
                let frames = seen.media.iter().filter(|(_, it)| is_picture(it));
                frames.map(|(_, it)| it.time).collect()
            })
        };
        let before: Vec<_> = self.viewers.iter().map(|it| times(&it.1).len()).collect();
        for ((name, viewer), before) in self.viewers.iter().zip(before) {
            until(&format!("{name} goes on"), PLAYER, || {
                assert_eq!(viewer.ended(), None, "{name}");
                times(viewer).len() >= before + 10
            });
            let times = times(viewer);
            let is_even = times.windows(2).all(|it| it[0] + FRAME_MS == it[1]);
            assert!(is_even, "{name} has frames at {times:?}");
            let frames = describe(&watched(viewer));
            assert!(!frames.contains(','), "{name} has {frames}");
        }
    }

    /// Lets the fault last. New viewers, HLS and the reads of the admin API must work meanwhile.
    fn outlasts(&mut self, length: Duration) {
        let process = &mut self.server.server.process;
        stays("the server runs", length, || process.ended().is_none());
        let edge = self.server.rtmp;
        self.viewers
            .push(("a new viewer", Viewer::play(edge, "live", "a")));
        for folder in ["/live/a/", "/live/film/@tiny/"] {
            let newest = || segments(edge, folder).pop_last().map(|(number, _)| number);
            let first = until_some("HLS has a segment", PLAYER, newest);
            until("HLS has another segment", PLAYER, || newest() > Some(first));
        }
        let reads = "overview nodes streams streams/live/a clients bans keys recordings apps jobs objects event-log";
        for read in reads.split(' ') {
            self.server.api.must(&format!("GET /{read}"));
        }
        self.goes_on();
    }

    /// Checks that the server takes changes and broadcasts again.
    fn recovers(&self, new_key: &str) {
        self.server.until_recovered();
        self.server.key(new_key);
        self.server.broadcasts(&self.key);
        self.goes_on();
    }

    /// Kills the server, and starts another one without streams.
    fn restart(&mut self) {
        self.server.server.process.kill();
        self.server = LoggingServer::start(
            &self.server.plan.folder,
            &self.config.path().join("selvage.toml"),
        );
    }
}

#[test]
fn streams_and_jobs_outlast_failing_writes_and_a_kill_meanwhile_loses_no_key() {
    let folder = tempfile::tempdir().unwrap();
    let mut show = Show::start(folder.path());
    show.server.process.fail_writes(true);
    show.server.until_refusing(&show.key, "File too large");
    show.outlasts(length(1));
    show.server.process.fail_writes(false);
    show.recovers("acknowledged");
    let log = show.server.log();
    assert!(log.contains("has not taken some log lines"), "{log}");

    show.server.process.fail_writes(true);
    show.server.until_refusing(&show.key, "File too large");
    show.restart();
    assert!(show.server.has_key("acknowledged") && !show.server.has_key("refused"));

    show.server.process.fail_writes(true);
    show.server.until_refusing(&show.key, "File too large");
    show.server.server.process.terminate();
    let status = until_some("the server ends", SOON, || {
        show.server.server.process.ended()
    });
    assert!(status.success(), "{status}");
}

mod needs_system {
    use selvage_cluster_tests::lab::valve::{Flow, Valve};
    use std::fs::File;
    use std::io::Write as _;

    use selvage_cluster_tests::lab::disk::Disk;

    use super::*;

    /// Takes the reserve away from the Raft log, as a long time on a full disk would, and fills the disk again.
    fn use_up_reserve(server: &mut LoggingServer) -> PathBuf {
        let files = std::fs::read_dir(server.plan.folder.join("selvage-data/origin-0")).unwrap();
        let files = files.map(|it| it.unwrap().path());
        let segments = files.filter(|it| it.extension() == Some("log".as_ref()));
        let segment = segments.max().unwrap();
        let segment = File::options().write(true).open(segment).unwrap();
        let path = server.plan.folder.join("more-ballast");
        let mut ballast = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .unwrap();
        server.server.process.freeze();
        until("the server is stopped", SOON, || {
            let threads = std::fs::read_dir(format!("/proc/{}/task", server.process.id()));
            let mut threads = threads.unwrap().flatten();
            threads.all(|it| {
                std::fs::read_to_string(it.path().join("status"))
                    .is_ok_and(|it| it.contains("(stopped)"))
            })
        });
        segment.set_len(segment.metadata().unwrap().len()).unwrap();
        while ballast.write_all(&[0; 4096]).is_ok() {}
        server.server.process.thaw();
        path
    }

    #[test]
    fn streams_and_jobs_outlast_a_full_disk_and_a_known_key_begins_a_broadcast() {
        let disk = Disk::memory();
        let mut show = Show::start(disk.path());
        disk.fill();
        show.server.until_problem("disk_full", "0 KiB are free");
        // More than the last block of the segment has room for.
        for number in 0..50 {
            show.server.key(&format!("full-{number}"));
        }
        show.server.broadcasts(&show.key);

        let ballast = use_up_reserve(&mut show.server);
        show.server.until_refusing(&show.key, "the disk is full");
        show.outlasts(length(1));
        std::fs::remove_file(ballast).unwrap();
        show.recovers("acknowledged");
    }

    #[test]
    fn the_server_starts_on_a_full_disk_with_and_without_its_reserve() {
        let disk = Disk::memory();
        let config = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&config, "problems.stall = '2s'").unwrap();
        let restart = |mut server: LoggingServer| {
            server.server.process.kill();
            LoggingServer::start(disk.path(), config.path())
        };
        let server = LoggingServer::start(disk.path(), config.path());
        let key = server.key("later");
        disk.fill();
        let mut server = restart(server);
        for number in 0..50 {
            server.key(&format!("full-{number}"));
        }
        server.broadcasts(&key);

        let ballast = use_up_reserve(&mut server);
        server.until_refusing(&key, "the disk is full");
        let server = restart(server);
        server.until_problem("log_unwritable", "the disk is full");
        assert!(server.has_key("later"));
        std::fs::remove_file(ballast).unwrap();
        server.until_recovered();
        assert!(server.has_key("full-49"));
        server.broadcasts(&key);
    }

    #[test]
    fn a_push_reconnects_while_the_disk_hangs() {
        let (disk, outside) = (Disk::image(64), Cluster::start(1, 1));
        let valve = Valve::before(outside.edges[0].addr);
        let config = tempfile::NamedTempFile::new().unwrap();
        let rule = format!(
            "record.keep_free = '1MiB'\nproblems.stall = '2s'\n\
             [[push]]\nstreams = 'live/a'\nurl = 'rtmp://{}/live/a'\n",
            valve.addr
        );
        std::fs::write(&config, rule).unwrap();
        let server = LoggingServer::start(disk.path(), config.path());
        let (key, later) = (server.key("a"), server.key("later"));
        let source = Encoder::start(server.rtmp, &key, "live", 1);
        let viewer = Viewer::play(outside.edges[0].addr, "live", "a");
        let delivers = || {
            let sent = source.count();
            until("the push delivers new frames", SOON, || {
                watched(&viewer).last().is_some_and(|it| it.number > sent)
            });
        };
        delivers();
        let _frozen = disk.freeze();
        // Nothing needs the Raft log yet.
        server.until_problem("disk_stalled", "does not answer");
        server.refuses_publish(&later);
        valve.set(Flow::Closed);
        until("the push connects again", SOON, || valve.connections() > 1);
        valve.set(Flow::Open);
        delivers();
    }

    #[test]
    fn streams_and_jobs_outlast_a_hanging_disk() {
        let disk = Disk::image(64);
        let mut show = Show::start(disk.path());
        let frozen = disk.freeze();
        // This publish waits, because the server does not know yet that its disk hangs.
        show.server.refuses_publish(&show.key);
        show.server
            .until_refusing(&show.key, "the disk does not answer");
        // Together with the time until the problem, that is longer than `cluster.disk_patience`.
        show.outlasts(length(4));
        drop(frozen);
        show.recovers("acknowledged");
    }
}
