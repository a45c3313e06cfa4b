//! Scripts that misbehave disturb no others, no stream and no log, though one origin runs them all. The figures are printed:
//!
//! ```text
//! SELVAGE_NEIGHBOURS_SECONDS=20 \
//!   cluster-tests/run apps::neighbours:: --no-capture
//! ```
//!
//! * `SELVAGE_NEIGHBOURS_SECONDS`: for how long calls and frames are measured, without and with them (short form: for 50 calls).
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::collections::HashMap;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::live::{Live, Pace, Viewer};
use selvage_cluster_tests::lab::raw::Message;
use selvage_cluster_tests::lab::{
    Cadence, Cluster, PLAYER, Process, SOON, ports, tier, until, until_some,
};
use tempfile::TempDir;

/// The neighbour.
const CALM: &str = "
application.onAppStart = function() { trace('calm began'); }
Client.prototype.next = function(number) { return number + 1; }
";

/// Each begins by itself when its first client comes.
const WILD: [(&str, &str); 5] = [
    ("loops", "setInterval(function() { while (true); }, 1);"),
    (
        "bombs",
        "var block = new Array(100001).join('x'), all = [];
        setInterval(function() { for (;; ) all.push(block + all.length); }, 1);",
    ),
    (
        "texts",
        "var text = new Array(200001).join('a');
        setInterval(function() {
            (text + text).indexOf(text + 'b');
            (text + text).split(text + 'b');
            /(a+)+b/.test(text);
        }, 1);",
    ),
    (
        "timers",
        // If the time for an event is too short to make all timers, the next event continues.
        "var ran = 0, made = 1;
        setInterval(function() { for (; made < 10000; made++) setInterval(function() { ran++; }, 1); }, 1);",
    ),
    (
        "throws",
        "application.onConnect = function(client) { this.acceptConnection(client); no.such.thing; }
        application.onStatus = function() { no.such.thing; }
        for (var i = 0; i < 100; i++) setInterval(function() { trace('again'); no.such.thing; }, 1);",
    ),
];

struct Served {
    cluster: Cluster,
    admin: String,
    _folder: TempDir,
}

fn start() -> Served {
    let folder = tempfile::tempdir().unwrap();
    let apps = folder.path().join("apps");
    for (name, script) in WILD.into_iter().chain([("calm", CALM)]) {
        std::fs::create_dir_all(apps.join(name)).unwrap();
        std::fs::write(apps.join(name).join("main.asc"), script).unwrap();
    }
    let config = folder.path().join("origin.toml");
    // A greedy script may get only processor time that is left over, so its memory is small.
    std::fs::write(
        &config,
        format!("[apps]\nmemory = '16MiB'\nfolder = {apps:?}\n"),
    )
    .unwrap();
    let config = ["--config", config.to_str().unwrap()];
    let mut cluster = Cluster::start_configured(1, &config, 2, &["--admin", &ports::any()]);
    let edge = &mut cluster.edges[0];
    Served {
        admin: edge.listener("admin").to_string(),
        cluster,
        _folder: folder,
    }
}

impl Served {
    #[track_caller]
    fn connect(&self, edge: usize, app: &str) -> Caller {
        let url = format!("rtmp://{}/{app}", self.cluster.edges[edge].addr);
        // A script that misbehaves may also be too slow to accept its own clients.
        until_some(app, PLAYER, || {
            let caller = Caller::connect(&url, app);
            until(app, SOON, || !caller.heard().is_empty());
            caller.has("connected").then_some(caller)
        })
    }
}

/// How long something took, each time.
struct Times(Vec<Duration>);

impl Times {
    fn percentile(&self, percent: usize) -> Duration {
        let mut times = self.0.clone();
        times.sort_unstable();
        times[(times.len() - 1) * percent / 100]
    }
}

impl std::fmt::Display for Times {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let at = |percent| self.percentile(percent);
        let count = self.0.len();
        write!(
            f,
            "{count}, p50 {:?}, p99 {:?}, most {:?}",
            at(50),
            at(99),
            at(100)
        )
    }
}

/// Makes at least 50 calls, one after the other.
#[track_caller]
fn call(calm: &Caller, first: u32, until_when: Instant) -> Times {
    let mut times = Vec::new();
    let mut cadence = Cadence::every(Duration::from_millis(10));
    for number in first.. {
        if times.len() >= 50 && Instant::now() > until_when {
            break;
        }
        cadence.tick();
        let began = Instant::now();
        calm.call("next", [f64::from(number).into()]);
        calm.until_last(&format!("next = {}", number + 1));
        times.push(began.elapsed());
    }
    Times(times)
}

/// How long the frames of a time have taken to the viewer.
fn delays(live: &Live, viewer: &Viewer, from: Instant, to: Instant) -> Times {
    let got: HashMap<Vec<u8>, Instant> = viewer.look(|seen| {
        let media = seen.media.iter();
        media
            .map(|(at, message): &(Instant, Message)| (message.body.clone(), *at))
            .collect()
    });
    let sent = live.sent_when().into_iter();
    let sent = sent.filter(|(at, _)| (from..to).contains(at));
    let delays = sent.map(|(at, message)| got[&message.body].saturating_duration_since(at));
    Times(delays.collect())
}

fn duration() -> Duration {
    let set = std::env::var("SELVAGE_NEIGHBOURS_SECONDS").ok();
    Duration::from_secs(set.map_or(0, |text| text.parse().expect("seconds")))
}

#[test]
fn scripts_that_misbehave_disturb_no_others() {
    beside_wild_scripts();
}

/// Returns how long calls and frames took while the five scripts misbehaved.
fn beside_wild_scripts() -> (Times, Times) {
    let served = start();
    let calm = served.connect(0, "calm");
    let live = Live::publish(served.cluster.edges[0].addr, "live", "a", Pace::real());
    let viewer = Viewer::play(served.cluster.edges[1].addr, "live", "a");
    // The viewer must join first, or it may start after the message that the test waits for.
    until("the viewer has joined", SOON, || viewer.count() > 0);
    viewer.until_got(&live.newest());

    let mut first = 0;
    let mut measure = |when: &str| {
        let from = Instant::now();
        let calls = call(&calm, first, from + duration());
        first += u32::try_from(calls.0.len()).unwrap();
        live.go_on(1);
        let to = Instant::now();
        live.go_on(1);
        viewer.until_got(&live.newest());
        let frames = delays(&live, &viewer, from, to);
        println!("{when}: calls {calls}; frames {frames}");
        (calls, frames)
    };
    measure("alone");
    let lines = |wanted: &str| {
        let log = served.cluster.origins[0].process.stderr();
        log.lines().filter(|line| line.contains(wanted)).count()
    };
    let written = || -> usize {
        let of = |(app, _): &(&str, &str)| lines(&format!("instance={app}/"));
        WILD.iter().map(of).sum()
    };
    let starts = |app: &str| lines(&format!("application started instance={app}/"));
    let wild: Vec<Caller> = WILD.iter().map(|(app, _)| served.connect(1, app)).collect();
    let (before, began) = (written(), Instant::now());
    let times = measure("with five that misbehave");
    let seconds = began.elapsed().as_secs_f64();
    let more = written() - before;
    println!("they have written {more} lines to the log in {seconds:.1} s");
    assert!((more as f64) < 2000.0 + 200.0 * seconds, "{more} lines");
    // It gets only processor time that is left over, so a busy machine may not have filled its memory yet.
    until("a new start when its memory is full", PLAYER, || {
        starts("bombs") > 1
    });
    let (bombs, seconds) = (starts("bombs"), began.elapsed().as_secs_f64());
    assert!((bombs as f64) < 3.0 + seconds, "{bombs} times");
    drop(wild);

    viewer.judge(&live.leave());
    let log = Process::selvage("app", ["app", "log", "calm", "--admin", &served.admin]);
    let log = log.wait(PLAYER).well("log");
    assert!(log.stdout.contains("calm began"), "{}", log.stdout);
    assert_eq!(starts("calm"), 1);
    times
}

mod timed {
    use super::*;

    #[test]
    fn scripts_that_misbehave_delay_no_others() {
        let (calls, frames) = beside_wild_scripts();
        // Waiting for an endless loop would take `apps.event_time`, a second.
        let limit = Duration::from_millis(250);
        tier::within("half of the calls", limit, calls.percentile(50));
        tier::within("half of the frames", limit, frames.percentile(50));
    }
}
