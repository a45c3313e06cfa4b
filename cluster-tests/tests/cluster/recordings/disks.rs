//! Many recordings on a disk that is too slow, then full, and then as before. The log is on the same disk.
//!
//! The full size is `SELVAGE_RECORDED_STREAMS=100 cluster-tests/run --tier all recordings::disks:: --no-capture`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use selvage_cluster_tests::lab::disk::Disk;
use selvage_cluster_tests::lab::netstream::is_picture;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::weight::Streams;
use selvage_cluster_tests::lab::{Cadence, PLAYER, Process, SOON, Viewer, ports, tier, until};

/// Bits per second of each stream.
const BITS: u64 = 2_500_000;

/// A client that has the log decide something again and again: who publishes a name.
struct Log {
    over: Arc<AtomicBool>,
    /// How long each decision took.
    decisions: Arc<Mutex<Vec<Duration>>>,
    thread: JoinHandle<()>,
}

impl Log {
    fn ask(edge: SocketAddr) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let decisions = Arc::new(Mutex::new(Vec::new()));
        let (ends, decided) = (over.clone(), decisions.clone());
        let thread = std::thread::spawn(move || {
            let mut raw = Raw::connect(edge, "log").unwrap();
            let mut requests = Cadence::every(Duration::from_millis(100));
            while !ends.load(Ordering::Relaxed) {
                requests.tick();
                let stream = raw.create_stream().unwrap();
                let began = Instant::now();
                let code = raw.publish(stream, &format!("entry-{stream}")).unwrap();
                assert_eq!(code, "NetStream.Publish.Start");
                decided.lock().push(began.elapsed());
                let args = [Amf::Null, Amf::Number(stream.into())];
                raw.command(0, "deleteStream", 0.0, &args).unwrap();
            }
        });
        Self {
            over,
            decisions,
            thread,
        }
    }

    /// The durations of the decisions since the last call.
    fn take(&self) -> Vec<Duration> {
        std::mem::take(&mut *self.decisions.lock())
    }

    fn end(self) {
        self.over.store(true, Ordering::Relaxed);
        self.thread.join().expect("the log has decided everything");
    }
}

/// When a viewer got each picture. None is missing.
fn arrivals(viewer: &Viewer) -> Vec<Instant> {
    viewer.look(|seen| {
        assert_eq!(seen.ended, None);
        let pictures: Vec<_> = seen.media.iter().filter(|(_, it)| is_picture(it)).collect();
        for pair in pictures.windows(2) {
            let step = pair[1].1.time - pair[0].1.time;
            assert!((33..=34).contains(&step), "pictures are missing: {step} ms");
        }
        pictures.iter().map(|(at, _)| *at).collect()
    })
}

/// The files of all recordings: stream and name, and the length that the name says. None is only a part.
fn files(folder: &Path) -> BTreeMap<String, u64> {
    let mut files = BTreeMap::new();
    for stream in std::fs::read_dir(folder).into_iter().flatten() {
        for file in std::fs::read_dir(stream.unwrap().path()).unwrap() {
            let file = file.unwrap();
            let name = file.file_name().into_string().unwrap();
            let Some(fields) = name.strip_suffix("r.flv") else {
                assert!(name.ends_with(".part"), "{name}");
                continue;
            };
            let bytes = fields.rsplit('-').next().unwrap().parse().unwrap();
            assert_eq!(file.metadata().unwrap().len(), bytes, "{name}");
            files.insert(name, bytes);
        }
    }
    files
}

/// Recorded streams with viewers, at an origin with a disk of its own.
struct Studio {
    streams: Streams,
    count: usize,
    /// How many seconds of each stream were sent.
    seconds: usize,
    viewers: Vec<Viewer>,
    log: Log,
    origin: Process,
    edge: Process,
    recordings: PathBuf,
    disk: Disk,
}

impl Studio {
    fn open() -> Self {
        let count = std::env::var("SELVAGE_RECORDED_STREAMS");
        let count: usize = count.map_or(20, |count| count.parse().unwrap());
        // It has room for three minutes.
        let disk = Disk::image(200 + ((180 * count as u64 * BITS / 8) >> 20));
        let config = disk.path().join("origin.toml");
        // Backlogs keep what the disk has not taken, up to their size.
        let settings = "record.keep_free = '64MiB'\nlimits.backlog_bytes = '2MiB'\n";
        std::fs::write(&config, settings).unwrap();
        let data = disk.path().join("data");
        let any = ports::any();
        let mut command = selvage();
        command.args(["origin", "--id", "origin-0", "--listen", &any]);
        command.args(["--http", &any, "--config"]);
        command.arg(&config).arg("--data").arg(&data);
        let mut origin = Process::spawn("origin-0", &command);
        disk.serve(origin.id());
        let grpc = origin.listening("origin-0", "grpc").to_string();
        let mut edge = selvage();
        edge.args(["edge", "--id", "edge-0", "--origins", &grpc]);
        edge.args(["--rtmp", &any, "--http", &any]);
        let mut edge = Process::spawn("edge-0", &edge);
        let addr = edge.listening("edge-0", "rtmp");
        let viewer = |number| Viewer::play(addr, "live", &format!("weight-{number}"));
        Self {
            viewers: (0..count.min(5)).map(viewer).collect(),
            streams: Streams::publish_as("record", addr, count, BITS).unwrap(),
            count,
            seconds: 0,
            log: Log::ask(addr),
            origin,
            edge,
            recordings: data.join("recordings/live/_definst_"),
            disk,
        }
    }

    /// Lets the disk take a quarter of what the streams have in real time.
    fn slow_down(&self) {
        self.disk.slow_to(self.count as u64 * BITS / 8 / 4);
    }

    /// Sends a second of each stream, and waits until the viewers have every picture of it.
    fn go_on(&mut self, speed: u32) {
        self.streams.go_on(1, speed).unwrap();
        self.seconds += 1;
        until("the viewers have every picture", SOON, || {
            self.viewers
                .iter()
                .all(|viewer| arrivals(viewer).len() == self.seconds * 30)
        });
    }

    /// Publishes until every publisher was told this, and the log has decided something. Returns how many files there are.
    fn until_told(&mut self, disk: &str, code: &str) -> usize {
        let code = format!("NetStream.Record.{code}");
        let mut are_told = vec![false; self.count];
        self.log.take();
        until(
            &format!("all are told {code} with a disk that is {disk}"),
            PLAYER,
            || {
                // The origin would slow down a publisher that is faster than real time.
                self.go_on(if disk == "slow" { 1 } else { 3 });
                for (is_told, codes) in are_told.iter_mut().zip(self.streams.told().unwrap()) {
                    *is_told |= codes.contains(&code);
                }
                !are_told.contains(&false)
            },
        );
        until(
            &format!("the log decides with a disk that is {disk}"),
            SOON,
            || !self.log.take().is_empty(),
        );
        files(&self.recordings).len()
    }
}

mod needs_system {
    use super::*;

    #[test]
    fn live_streams_and_the_log_do_not_notice_a_disk_that_is_slow_full_and_back() {
        let mut studio = Studio::open();
        studio.until_told("as usual", "Start");
        studio.slow_down();
        studio.until_told("slow", "Failed");
        studio.disk.slow_to(0);
        studio.until_told("as fast as before", "Start");
        studio.disk.fill_but(32 << 20);
        let before = studio.until_told("full", "DiskQuotaExceeded");
        studio.disk.empty();
        let now = studio.until_told("no longer full", "Start");
        assert!(now >= before + studio.count, "recordings go on");
        studio.log.end();
        drop(studio.streams);
        until("nothing is left half written", SOON, || {
            let names = std::fs::read_dir(&studio.recordings).unwrap();
            let folders = names.map(|folder| std::fs::read_dir(folder.unwrap().path()).unwrap());
            let mut names = folders.flatten().map(|file| file.unwrap().file_name());
            names.all(|name| name.to_str().unwrap().ends_with(".flv"))
        });
        let said = studio.origin.stderr();
        let warnings = said.lines().filter(|line| line.contains("WARN"));
        let (of_streams, others): (Vec<_>, Vec<_>) =
            warnings.partition(|it| it.contains("subject=\"recording "));
        assert!(others.len() < 20, "{others:#?}");
        // Both faults interrupt a recording. Only the slow disk stalls it, and its gaps are one problem.
        let mut allowed = BTreeMap::new();
        for line in &of_streams {
            let field = |name| line.split(name).nth(1).unwrap().split('"').nth(1).unwrap();
            let (code, stream) = (field(" code="), field(" subject="));
            let left = allowed.entry((code, stream)).or_insert(match code {
                "not_recorded" => 2,
                "recording_stalled" | "recording_gap" => 1,
                _ => 0,
            });
            *left -= 1;
            assert!(*left >= 0, "{stream} has {code} too often: {of_streams:#?}");
        }
        assert_eq!(studio.edge.ended(), None);
        studio.origin.terminate();
        until("the origin ends", PLAYER, || {
            studio.origin.ended().is_some()
        });
    }
}

mod timed {
    use super::*;

    /// The longest pause of a live stream, and of the log, while the disk is slow.
    const PAUSE_MAX: Duration = Duration::from_millis(1_500);

    #[test]
    fn live_streams_and_the_log_do_not_pause_while_a_disk_is_slow() {
        let mut studio = Studio::open();
        studio.slow_down();
        // The first parts are complete after six seconds. The disk needs 24 s for them.
        for speed in [2; 7].into_iter().chain([1; 2]) {
            studio.go_on(speed);
        }
        assert!(
            files(&studio.recordings).len() < studio.count,
            "the disk is not slow"
        );
        let decisions = studio.log.take().into_iter().max().unwrap();
        tier::within("a decision of the log", PAUSE_MAX, decisions);
        for viewer in &studio.viewers {
            let arrivals = arrivals(viewer);
            let pauses = arrivals.windows(2).map(|pair| pair[1] - pair[0]);
            tier::within("a pause of a live stream", PAUSE_MAX, pauses.max().unwrap());
        }
        studio.disk.slow_to(0);
        studio.log.end();
    }
}
