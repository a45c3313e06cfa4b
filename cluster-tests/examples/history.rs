//! What a camera's history costs `selvage serve`: `SELVAGE_PROGRAM=PATH cargo run --example history -- 9 90`, in days.
//!
//! The segments are hard links, and the manifest says that they were verified, as after so many days of recording. The program
//! builds the index itself. The server and its commands run with `ulimit -d` of 512 MiB. A backup of 90 days takes 5 GB.
//! With `KEEP=1`, the folders stay.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a measurement says what it found, or why it cannot"
)]

use std::fs;
use std::io::{BufWriter, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use model::MediaTime;
use recording::manifest::Change;
use recording::{Segment, seal};
use selvage_cluster_tests::lab::http::{Request, Response};
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::numbered::{Encoder, Manual};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{PLAYER, Process, ports, until};
use serde_json::Value;

const RECORDING: &str = "/recordings/live/camera";

/// File systems limit the links to one file.
const LINKS: u64 = 50_000;

/// Each request is measured so often, and the median counts.
const TIMES: u64 = 7;

/// Longer than an edge keeps a listing.
const PAUSE: Duration = Duration::from_millis(1_200);

const CONFIGURATION: &str = "access.trust_loopback = true\nrecord.keep_free = '1MiB'\n";

/// How long a scrub or a backup may take.
const LONG_TIMEOUT: Duration = Duration::from_secs(4 * 3_600);

fn spawn_limited(folder: &Path, words: &str) -> Process {
    let script = format!("ulimit -d 524288; exec \"$0\" {words}");
    let mut command = Command::new("sh");
    command.args(["-c", &script]).arg(selvage().get_program());
    command.env_remove("SELVAGE_PROGRAM");
    Process::spawn(words, command.current_dir(folder))
}

struct Serve {
    process: Process,
    edge: SocketAddr,
    admin: SocketAddr,
    token: String,
}

impl Serve {
    fn start(folder: &Path) -> Self {
        let any = ports::any();
        let words = format!("serve --rtmp {any} --http {any} --admin {any}");
        let mut process = spawn_limited(folder, &words);
        let [edge, admin] = ["rtmp", "admin"].map(|it| process.listening("edge-0", it));
        let token = fs::read_to_string(folder.join("selvage-data/admin.token")).unwrap();
        Self {
            process,
            edge,
            admin,
            token: token.trim().to_owned(),
        }
    }

    fn stop(mut self) {
        self.process.terminate();
        self.process.wait(PLAYER).well("serve");
    }

    fn get(&self, path: &str) -> Response {
        let request = Request::new("GET", path).headers(&["Accept: text/html, */*"]);
        request.send(self.edge).unwrap()
    }

    fn api(&self, path: &str) -> Value {
        let request = Request::new("GET", &format!("/api/v1{path}"));
        let request = request.headers(&[format!("Authorization: Bearer {}", self.token)]);
        serde_json::from_slice(&request.send(self.admin).unwrap().body).unwrap()
    }

    /// The ID and the seconds of the first session, once the list lacks nothing.
    fn session(&self) -> Option<(u64, u64)> {
        let listed = self.get(&format!("{RECORDING}/sessions.json")).body;
        let listed: Value = serde_json::from_slice(&listed).ok()?;
        let first = &listed["sessions"][0];
        let found = first["id"].as_u64().zip(first["seconds"].as_u64());
        found.filter(|_| listed["omitted"].is_null())
    }

    /// What the viewers' page requests to play from a position. Returns the bytes of the playlists.
    fn play(&self, id: u64, seconds: u64) -> usize {
        let playlist =
            |query: &str| self.get(&format!("{RECORDING}/index.m3u8?publish={id}&{query}"));
        let found = playlist(&format!("from={}&to={}", seconds - 120, seconds - 119));
        let part = playlist(&format!(
            "first={}&to=1800",
            found.header("selvage-first").unwrap()
        ));
        let text = part.text();
        let segment = text.lines().find(|it| !it.starts_with('#')).unwrap();
        assert_eq!(self.get(&format!("{RECORDING}/{segment}")).status, 200);
        found.body.len() + part.body.len()
    }

    /// The bytes that the server has read from files and sockets.
    fn bytes_read(&self) -> u64 {
        let io = fs::read_to_string(format!("/proc/{}/io", self.process.id())).unwrap();
        io.split_whitespace().nth(1).unwrap().parse().unwrap()
    }

    /// The median CPU time of the server for a request.
    fn cpu(&self, mut request: impl FnMut(u64)) -> Duration {
        let used = || -> u64 {
            let tasks = fs::read_dir(format!("/proc/{}/task", self.process.id())).unwrap();
            let times = tasks
                .flatten()
                .flat_map(|it| fs::read_to_string(it.path().join("schedstat")));
            times
                .filter_map(|it| it.split(' ').next()?.parse::<u64>().ok())
                .sum()
        };
        let mut all = Vec::from_iter((0..TIMES).map(|number| {
            std::thread::sleep(PAUSE);
            let before = used();
            request(number);
            used().saturating_sub(before)
        }));
        all.sort_unstable();
        Duration::from_nanos(all[all.len() / 2])
    }

    /// The longest time between two frames of a live stream with one every 100 ms, while `work` runs.
    fn longest_gap(&self, work: impl FnOnce()) -> Duration {
        let (edge, is_over) = (self.edge, AtomicBool::new(false));
        let mut viewer = NetStream::connect(edge);
        viewer.say("play", &[Amf::text("other"), Amf::Number(-1_000.0)]);
        viewer.picture();
        std::thread::scope(|scope| {
            let watching = scope.spawn(|| {
                let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
                while !is_over.load(Ordering::Relaxed) {
                    viewer.picture();
                    longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
                }
                longest
            });
            work();
            is_over.store(true, Ordering::Relaxed);
            watching.join().unwrap()
        })
    }
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let mut all = Vec::from_iter(fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()));
    all.sort();
    all
}

/// Records one segment, and repeats it backwards in time.
fn age(folder: &Path, days: u64) {
    fs::write(folder.join("selvage.toml"), CONFIGURATION).unwrap();
    let serve = Serve::start(folder);
    let mut encoder = Manual::publish(serve.edge, "camera");
    encoder.send(1, 0..200);
    encoder.finish();
    until("the recording is stored", PLAYER, || {
        serve.session().is_some_and(|it| it.1 == 20)
    });
    serve.stop();

    let root = folder.join("selvage-data/origin-0/recordings");
    let stream = root.join("live/_definst_/camera");
    let recorded = files_in(&stream);
    let named = |it: &PathBuf| it.file_name()?.to_str()?.parse::<Segment>().ok();
    let model = recorded
        .iter()
        .filter_map(named)
        .max_by_key(|it| it.duration_ms)
        .unwrap();
    assert_eq!(model.duration_ms, 6_000);
    let data = fs::read(stream.join(model.to_string())).unwrap();
    let checksum = seal::verify(&model, &data, || None).unwrap();
    recorded.iter().for_each(|it| fs::remove_file(it).unwrap());
    let manifest = fs::File::create(&files_in(&root.join(".selvage/manifests"))[0]);
    let (mut manifest, count) = (
        BufWriter::new(manifest.unwrap()),
        days * 86_400_000 / model.duration_ms,
    );
    let frames = model.next - model.first;
    let segment = |number: u64| Segment {
        wall_ms: model.wall_ms - (count - number) * model.duration_ms,
        first: 1 + number * frames,
        next: 1 + (number + 1) * frames,
        time: MediaTime(number * model.duration_ms),
        ..model
    };
    for first in (0..count).step_by(LINKS.try_into().unwrap()) {
        let (source, some) = (
            folder.join(format!("source-{first}")),
            first..count.min(first + LINKS),
        );
        fs::write(&source, &data).unwrap();
        for number in some.clone() {
            fs::hard_link(&source, stream.join(segment(number).to_string())).unwrap();
        }
        let about = fs::metadata(&source).unwrap();
        let stamp = (about.ctime() * 1_000_000_000 + about.ctime_nsec()).cast_unsigned();
        for number in some {
            let line = Change::Verified { checksum, stamp }.line(&segment(number));
            manifest.write_all(line.as_bytes()).unwrap();
        }
    }
    manifest.flush().unwrap();
}

fn measure(folder: &Path, days: u64) {
    let (began, seconds) = (Instant::now(), days * 86_400);
    let serve = Serve::start(folder);
    until("the catalog has the recording", 10 * PLAYER, || {
        serve.api("/recordings")["recordings"][0]["seconds"] == seconds
    });
    let peak = serve.process.peak_resident() >> 20;
    println!(
        "{days} days\n  first start, until indexed: {:.1?}, peak {peak} MiB",
        began.elapsed()
    );
    serve.stop();

    let began = Instant::now();
    let serve = Serve::start(folder);
    let encoder = Encoder::start(serve.edge, "other", "live", 2);
    until("the recording is listed", PLAYER, || {
        serve.session().is_some()
    });
    println!("  start, until on air and listed: {:.2?}", began.elapsed());
    encoder.finish();
    let (id, listed) = serve.session().unwrap();
    assert_eq!(listed, seconds);
    let page = serve
        .cpu(|_| assert!(serve.get("/live/camera").status == 200 && serve.session().is_some()));
    let mut bytes = 0;
    let rewind = serve.cpu(|_| bytes = serve.play(id, seconds - 30));
    let seek = serve.cpu(|number| _ = serve.play(id, seconds * (number + 1) / (TIMES + 2)));
    let list = serve.cpu(|_| assert_eq!(serve.api("/broadcasts?stream=live/camera")["total"], 1));
    println!(
        "  CPU: page load {page:.1?}, rewind {rewind:.1?}, seek {seek:.1?}, broadcasts {list:.1?}"
    );
    println!("  playlists of a rewind: {bytes} bytes");
    println!("  peak memory: {} MiB", serve.process.peak_resident() >> 20);

    let _encoder = Encoder::start(serve.edge, "other", "live", 3);
    let idle = serve.longest_gap(|| std::thread::sleep(5 * PAUSE));
    let mut statuses = [0; 2];
    let busy = serve.longest_gap(|| {
        let whole =
            ["/index.m3u8", ".flv"].map(|it| Request::new("HEAD", &format!("{RECORDING}{it}")));
        statuses = whole.map(|it| it.send(serve.edge).unwrap().status);
        (1..9).for_each(|it| _ = serve.play(id, seconds * it / 11));
    });
    println!(
        "  whole playlist and file: status {statuses:?}, peak {} MiB",
        serve.process.peak_resident() >> 20
    );
    println!("  longest gap of a live viewer: {busy:.0?} meanwhile, {idle:.0?} before");
    serve.stop();
}

/// One server scrubs all segments, and is backed up, while it records another stream.
fn maintain(folder: &Path, days: u64) {
    let config = format!("{CONFIGURATION}record.scrub_rate = '100GiB'");
    fs::write(folder.join("selvage.toml"), config).unwrap();
    let (began, serve) = (Instant::now(), Serve::start(folder));
    let _encoder = Encoder::start(serve.edge, "other", "live", 4);
    let report = |what: &str, began: Instant| {
        let peak = serve.process.peak_resident() >> 20;
        println!("  {what}: {:.1?}, peak {peak} MiB", began.elapsed());
    };
    let listed = &serve.api("/recordings")["recordings"][0];
    let (bytes, mut read) = (listed["bytes"].as_u64().unwrap(), 0);
    until("the scrub has read all, and rests", LONG_TIMEOUT, || {
        std::thread::sleep(5 * PAUSE);
        let before = std::mem::replace(&mut read, serve.bytes_read());
        before > bytes && read - before < 1 << 20
    });
    report("scrub, which begins after a minute", began);

    let run = |words: &str| {
        let (began, process) = (Instant::now(), spawn_limited(folder, words));
        let answer = process.wait(LONG_TIMEOUT).well(words).stdout;
        report(words.split(" --admin").next().unwrap(), began);
        serde_json::from_str::<Value>(&answer).unwrap()
    };
    let admin = format!("--admin {} --json", serve.admin);
    // The first backup is the base of the second.
    for _ in 0..2 {
        assert_eq!(run(&format!("backup backups/ {admin}"))["complete"], true);
    }
    let checked = run("restore backups/ --check --json");
    assert!(checked["segments"].as_u64() >= Some(days * 14_400));
    let (from, to) = (days * 43_200, days * 43_200 + 60);
    let words = format!("record export live/camera a.flv --from {from} --to {to} {admin}");
    assert_eq!(run(&words)["seconds"], 60);
    let began = Instant::now();
    let all = serve.api("/segments?stream=live/camera");
    let count = all["segments"].as_array().map(Vec::len);
    report(&format!("names of all segments ({count:?})"), began);
    serve.stop();
}

fn main() {
    for days in std::env::args().skip(1) {
        let mut folder = tempfile::tempdir().unwrap();
        let days = days.parse().unwrap();
        if std::env::var_os("KEEP").is_some() {
            folder.disable_cleanup(true);
            println!("{}", folder.path().display());
        }
        age(folder.path(), days);
        measure(folder.path(), days);
        maintain(folder.path(), days);
    }
}
