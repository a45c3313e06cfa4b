//! Many recordings on a disk that is too slow, then full, and then as before. The log is on the same disk.
//!
//! `SELVAGE_RECORDED_STREAMS=100` is the full size, for release builds.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::disk::Disk;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::weight::Streams;
use selvage_cluster_tests::lab::{PLAYER, Process, SOON, Viewer, pace, until};

/// Bits per second of each stream.
const BITS: u64 = 2_500_000;

/// The longest pause of a live stream, and of the log, while the disk fails.
const PAUSE_MAX: Duration = Duration::from_millis(1_500);

/// A client that has the log decide something again and again: who publishes a name.
struct Log {
    over: Arc<AtomicBool>,
    slowest: Arc<Mutex<Duration>>,
    thread: Option<JoinHandle<()>>,
}

impl Log {
    fn ask(edge: SocketAddr) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let slowest = Arc::new(Mutex::new(Duration::ZERO));
        let (ends, longest) = (over.clone(), slowest.clone());
        let thread = std::thread::spawn(move || {
            let mut raw = Raw::connect(edge, "log").unwrap();
            while !ends.load(Ordering::Relaxed) {
                let stream = raw.create_stream().unwrap();
                let began = Instant::now();
                let code = raw.publish(stream, &format!("entry-{stream}")).unwrap();
                assert_eq!(code, "NetStream.Publish.Start");
                let mut longest = longest.lock().unwrap();
                *longest = longest.max(began.elapsed());
                drop(longest);
                let args = [Amf::Null, Amf::Number(stream.into())];
                raw.command(0, "deleteStream", 0.0, &args).unwrap();
                pace(Duration::from_millis(50));
            }
        });
        Self {
            over,
            slowest,
            thread: Some(thread),
        }
    }

    /// The longest decision since the last call.
    fn slowest(&self) -> Duration {
        std::mem::take(&mut *self.slowest.lock().unwrap())
    }

    fn end(mut self) {
        self.over.store(true, Ordering::Relaxed);
        let thread = self.thread.take().unwrap();
        thread.join().expect("the log has decided everything");
    }
}

/// The longest pause between two pictures of a viewer since `from`. None is missing.
fn pause(viewer: &Viewer, from: Instant) -> Duration {
    viewer.look(|seen| {
        assert_eq!(seen.ended, None);
        let pictures = seen.media.iter().filter(|(at, message)| {
            message.kind == kind::VIDEO && message.body.get(1) == Some(&1) && *at >= from
        });
        let pictures: Vec<_> = pictures.collect();
        assert!(pictures.len() > 30, "{} pictures", pictures.len());
        let pairs = pictures.windows(2);
        let steps = pairs.map(|pair| {
            let step = pair[1].1.time - pair[0].1.time;
            assert!((33..=34).contains(&step), "pictures are missing: {step} ms");
            pair[1].0 - pair[0].0
        });
        steps.max().unwrap()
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

#[test]
fn live_streams_and_the_log_do_not_notice_a_disk_that_is_slow_full_and_back() {
    let count = std::env::var("SELVAGE_RECORDED_STREAMS");
    let count: usize = count.map_or(20, |count| count.parse().unwrap());
    let rate = count as u64 * BITS / 8;
    // It has room for two minutes, and can be slowed down only where there are loop devices.
    let disk = Disk::image(200 + ((120 * rate) >> 20)).unwrap_or_else(Disk::memory);
    let config = disk.path().join("origin.toml");
    std::fs::write(&config, "[record]\nkeep_free = '64MiB'\n").unwrap();
    let data = disk.path().join("data");
    let mut command = selvage();
    command.args(["origin", "--id", "origin-0", "--listen", "127.0.0.1:0"]);
    command.args(["--http", "127.0.0.1:0", "--config"]);
    command.arg(&config).arg("--data").arg(&data);
    let mut origin = Process::spawn("origin-0", &command);
    disk.serve(origin.id());
    let grpc = origin.listening("origin-0", "grpc").to_string();
    let mut edge = selvage();
    edge.args(["edge", "--id", "edge-0", "--origins", &grpc]);
    edge.args(["--rtmp", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    let mut edge = Process::spawn("edge-0", &edge);
    let addr = edge.listening("edge-0", "rtmp");
    let recordings = data.join("recordings/live/_definst_");

    let mut streams = Streams::publish_as("record", addr, count, BITS).unwrap();
    let viewers: Vec<Viewer> = (0..count.min(5))
        .map(|number| Viewer::play(addr, "live", &format!("weight-{number}")))
        .collect();
    let log = Log::ask(addr);
    streams.go_on(3, 1).unwrap();
    // Publishes until every publisher was told this. Returns how many files there are.
    let mut until_told = |name: &str, code: &str| {
        let (began, mut told) = (Instant::now(), BTreeMap::<String, usize>::new());
        log.slowest();
        let code = format!("NetStream.Record.{code}");
        while told.get(&code).is_none_or(|told| *told < count) {
            streams.go_on(3, 1).unwrap();
            for code in streams.told().unwrap().into_iter().flatten() {
                *told.entry(code).or_default() += 1;
            }
            assert!(began.elapsed() < 2 * PLAYER, "{name}: {told:?}");
        }
        let pause = viewers.iter().map(|viewer| pause(viewer, began)).max();
        let (pause, slowest) = (pause.unwrap(), log.slowest());
        let files = files(&recordings).len();
        let said = format!(
            "{name}, {:?}: {files} files, live paused for {pause:?}, the log for {slowest:?}, {told:?}",
            began.elapsed()
        );
        println!("{said}");
        assert!(pause < PAUSE_MAX && slowest < PAUSE_MAX, "{said}");
        files
    };
    until_told("as usual", "Start");
    if disk.can_be_slow() {
        disk.slow_to(rate / 4);
        until_told("slow", "Failed");
        disk.slow_to(0);
        until_told("as fast as before", "Start");
    }
    disk.fill_but(32 << 20);
    let before = until_told("full", "DiskQuotaExceeded");
    disk.empty();
    let now = until_told("with room again", "Start");
    assert!(now >= before + count, "recordings go on");
    log.end();
    drop(streams);
    until("nothing is left half written", SOON, || {
        let names = std::fs::read_dir(&recordings).unwrap();
        let folders = names.map(|folder| std::fs::read_dir(folder.unwrap().path()).unwrap());
        let mut names = folders.flatten().map(|file| file.unwrap().file_name());
        names.all(|name| name.to_str().unwrap().ends_with(".flv"))
    });
    let said = origin.stderr();
    let warnings = said.lines().filter(|line| line.contains("WARN")).count();
    assert!(warnings < 20, "{said}");
    origin.terminate();
    until("the origin ends", PLAYER, || origin.ended().is_some());
}
