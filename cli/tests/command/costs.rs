//! What a picture costs, counted in units that do not depend on the machine: allocations, allocated
//! bytes, reading and writing system calls, and wake-ups; and the memory of a stream.
//!
//! An edge and an origin run in this process, publishers and players in others. Each cost has a limit
//! 10 % above what it was when it was last lowered: raise a limit only for a reason that is worth it.
//!
//! The allocations include the count of the audience, which takes about 300 and 25 for each stream every 2 s.
#![allow(
    clippy::print_stdout,
    clippy::cast_precision_loss,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::alloc::System;
use std::fs;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use cluster_tests::lab::peer::program;
use cluster_tests::lab::process::{Process, selvage};
use cluster_tests::lab::{Cadence, SOON, ports, stays, until};
use edge::{Edge, Origins};
use node::link::{Listener, duplex};
use node::shutdown::Drain;
use origin::Origin;
use rustix::process::{PTracer, Signal, set_ptracer};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Costs of one picture, with the sound that belongs to it, for one player.
#[derive(Clone, Copy, Debug)]
struct Costs {
    allocations: f64,
    /// Allocated bytes for each byte of payload. Each copy into memory of its own adds 1.
    allocated: f64,
    /// Reads of sockets, also those that find nothing.
    reads: f64,
    /// Writes to sockets and to wake other threads. The system does not count datagrams.
    writes: f64,
    /// Times that a thread slept and was woken.
    wake_ups: f64,
}

/// Bits per second of each stream.
const BITS: u64 = 1_000_000;

/// Bytes on the heap for a stream with its publisher and one player. With 20 streams, the backlogs share only the current
/// segment, which has up to 250 kB.
const MEMORY: f64 = 300e3;

const PICTURES_PER_SECOND: f64 = 30.0;

/// What other processes on a busy machine may add: some wake-ups. One for each player would be 1.
const NOISE: f64 = 0.05;

/// A window in which costs are counted. The least of several counts: a busy machine adds wake-ups.
const WINDOW: Duration = Duration::from_secs(2);
const WINDOWS: usize = 2;

/// How long the backlogs of a stream take to fill.
const FULL: Duration = Duration::from_secs(9);

impl Costs {
    #[track_caller]
    fn check(self, what: &str, before: Self) {
        for (name, now, before) in [
            ("allocations", self.allocations, before.allocations),
            ("allocated bytes", self.allocated, before.allocated),
            ("reads", self.reads, before.reads),
            ("writes", self.writes, before.writes),
            ("wake-ups", self.wake_ups, before.wake_ups),
        ] {
            assert!(now > 0.0, "{what}: no {name} were counted");
            assert!(
                now <= before * 1.1 + NOISE,
                "{what} costs {now:.2} {name} for each picture, and {before:.2} before"
            );
        }
    }
}

/// Publishes and plays. Returns the least costs of several windows, and the bytes of a stream after them, which
/// count only for several streams.
fn measure(edge: SocketAddr, idle: &Count, streams: usize, players: usize) -> (Costs, f64) {
    let before = heap();
    let mut publishers = Process::spawn(
        "publishers",
        selvage()
            .args(["bench", "publishers", "--addr", &edge.to_string()])
            .args(["--streams", &streams.to_string()])
            .args(["--bits", &BITS.to_string()]),
    );
    let all = streams * players;
    until("all streams are published", SOON, || {
        publishers.stdout().starts_with("publishing")
    });
    let began = Instant::now();
    let crowd = Process::converse(
        "players",
        selvage()
            .args(["bench", "players", "--addr", &edge.to_string()])
            .args(["--players", &all.to_string()])
            .args(["--streams", &streams.to_string()])
            .args(["--closely", "1", "--ramp", "1000"]),
    );
    until("all players have joined", SOON, || {
        crowd.stdout().contains(&format!("joined {all}"))
    });
    let costs = least(edge, idle, all);
    assert!(
        costs.writes > 0.5,
        "writes to players are not counted: {costs:?}"
    );
    if streams > 1 {
        let filling = FULL.saturating_sub(began.elapsed());
        stays("the publishers go on", filling, || {
            publishers.ended().is_none()
        });
    }
    (costs, (heap() - before) / streams as f64)
}

fn heap() -> f64 {
    let stats = ALLOCATOR.stats();
    stats.bytes_allocated as f64 - stats.bytes_deallocated as f64
}

/// The same for one stream over RTMFP. Its publisher and its players are in one process.
fn measure_rtmfp(edge: SocketAddr, idle: &Count, players: usize) -> Costs {
    let clients = Process::spawn(
        "clients",
        selvage()
            .args(["bench", "rtmfp-clients", "--addr", &edge.to_string()])
            .args(["--players", &players.to_string()])
            .args(["--bits", &BITS.to_string()]),
    );
    until("all players have joined", SOON, || {
        clients.stdout().contains(&format!("joined {players}"))
    });
    yield_to(&clients);
    least(edge, idle, players)
}

/// Puts this process and the clients on one core, where the clients always run first. This lasts until the process ends.
///
/// On separate cores, the speed of each side decides how many acknowledgements the edge finds at a time. The same program then
/// takes anything from 0.2 to 1.4 wake-ups for each video frame.
fn yield_to(clients: &Process) {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let cores = status.split_once("Cpus_allowed_list:").unwrap().1;
    let core = cores.trim_start().split([',', '-', '\n']).next().unwrap();
    for (name, setting, id) in [
        ("taskset", ["--cpu-list", core], clients.id()),
        ("taskset", ["--cpu-list", core], std::process::id()),
        ("chrt", ["--idle", "0"], std::process::id()),
    ] {
        let mut command = program(name, "util-linux");
        command.args(["--all-tasks", "--pid"]).args(setting);
        command.arg(id.to_string());
        // The command fails if a thread ends while it runs.
        until(&format!("{command:?} succeeds"), SOON, || {
            command.output().unwrap().status.success()
        });
    }
}

/// The least costs of several windows, with this many players.
fn least(edge: SocketAddr, idle: &Count, all: usize) -> Costs {
    let pictures = PICTURES_PER_SECOND * WINDOW.as_secs_f64() * all as f64;
    let payload = BITS as f64 / 8.0 * WINDOW.as_secs_f64() * all as f64;
    let counts: Vec<_> = (0..WINDOWS).map(|_| Count::over(WINDOW, edge)).collect();
    let reads = reads_over(WINDOW / 2) * 2.0 / pictures;
    let costs = counts.into_iter().map(|count| Costs {
        allocations: (count.allocations - idle.allocations) / pictures,
        allocated: (count.allocated - idle.allocated) / payload,
        reads,
        writes: (count.writes - idle.writes) / pictures,
        wake_ups: (count.wake_ups - idle.wake_ups) / pictures,
    });
    let least = costs.reduce(|one, other| Costs {
        allocations: one.allocations.min(other.allocations),
        allocated: one.allocated.min(other.allocated),
        reads,
        writes: one.writes.min(other.writes),
        wake_ups: one.wake_ups.min(other.wake_ups),
    });
    least.unwrap()
}

/// What this process did in some time.
#[derive(Clone, Copy, Debug)]
struct Count {
    allocations: f64,
    allocated: f64,
    writes: f64,
    wake_ups: f64,
}

impl Count {
    fn over(time: Duration, edge: SocketAddr) -> Self {
        let sent = segments(edge);
        let began = Instant::now();
        let mut samples = Cadence::every(time);
        let [before, after] = [(); 2].map(|()| {
            samples.tick();
            Self::now()
        });
        // On a busy machine the second sample is late.
        let share = time.as_secs_f64() / began.elapsed().as_secs_f64();
        let sent = segments(edge) - sent;
        Self {
            allocations: (after.allocations - before.allocations) * share,
            allocated: (after.allocated - before.allocated) * share,
            writes: (after.writes - before.writes + sent.max(0.0)) * share,
            wake_ups: (after.wake_ups - before.wake_ups) * share,
        }
    }

    fn now() -> Self {
        let stats = ALLOCATOR.stats();
        let threads = fs::read_dir("/proc/self/task").unwrap();
        let switches = threads.filter_map(|thread| {
            // A thread may have ended since.
            let status = fs::read_to_string(thread.ok()?.path().join("status")).ok()?;
            Some(number(&status, "voluntary_ctxt_switches:"))
        });
        let io = fs::read_to_string("/proc/self/io").unwrap();
        Self {
            allocations: (stats.allocations + stats.reallocations) as f64,
            allocated: stats.bytes_allocated as f64,
            writes: number(&io, "syscw:"),
            wake_ups: switches.sum(),
        }
    }
}

/// How often this process reads a socket in some time. The system has no count of `recv`. `strace` slows
/// the process and wakes it, so nothing else is counted meanwhile.
fn reads_over(time: Duration) -> f64 {
    // With Yama a child needs this permission. Systems without it refuse the call.
    let _ = set_ptracer(PTracer::Any);
    let mut strace = program("strace", "strace");
    strace.args([
        "--follow-forks",
        "--summary-only",
        "--summary-columns=calls",
    ]);
    strace.args(["--trace=recvfrom,recvmsg,recvmmsg", "--attach"]);
    let mut strace = Process::spawn("strace", strace.arg(std::process::id().to_string()));
    until("strace is attached", SOON, || {
        strace.stderr().contains("attached")
    });
    let began = Instant::now();
    stays("strace is attached", time, || strace.ended().is_none());
    strace.signal(Signal::INT);
    let share = time.as_secs_f64() / began.elapsed().as_secs_f64();
    let summary = strace.wait(SOON).stderr;
    let total = summary.lines().find_map(|line| line.strip_suffix("total"));
    total.expect(&summary).trim().parse::<f64>().unwrap() * share
}

/// Segments with data that the edge has sent to its clients. `syscw` leaves out `send`, which makes one
/// segment on the loopback.
fn segments(edge: SocketAddr) -> f64 {
    let mut ss = program("ss", "iproute2");
    ss.args(["--tcp", "--info", "--numeric", "src", &edge.to_string()]);
    let sockets = String::from_utf8(ss.output().unwrap().stdout).unwrap();
    let counts = sockets
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("data_segs_out:"));
    counts.map(|count| count.parse::<f64>().unwrap()).sum()
}

/// The number in the line that begins with `key`.
fn number(text: &str, key: &str) -> f64 {
    let line = text.lines().find_map(|line| line.strip_prefix(key));
    line.unwrap().trim().parse().unwrap()
}

/// Starts an edge and an origin in this process, as a process of each would run them. Returns the
/// edge's addresses for RTMP and RTMFP.
fn serve() -> (SocketAddr, SocketAddr) {
    // The costs must not depend on how full the control group is.
    let _ = node::budget::Budget::of_process(16 << 30);
    let (tell, told) = mpsc::channel();
    std::thread::spawn(move || {
        let setup = node::process::Setup {
            service: "costs",
            node: "costs".into(),
            log: node::telemetry::Log::default(),
            trace: node::telemetry::Trace::default(),
            threads: Some(1),
        };
        node::process::run(&setup, async move {
            let (address, listener) = duplex("origin-0");
            let mut config = origin::Config::default();
            config.record.streams.clear();
            let origin = Origin::build_on(config, Listener::duplex(listener))?;
            tokio::spawn(origin.run(Drain::new()));
            let mut config = edge::Config {
                shards: 1,
                ..edge::Config::default()
            };
            config.access.trust_loopback = true;
            config.listen.rtmp = ports::any().parse()?;
            config.listen.http = ports::any().parse()?;
            let drain = Drain::new();
            let edge = Edge::build(config, Origins::Given(vec![address.into()]), &drain).await?;
            let health = edge.health();
            let addrs = (edge.rtmp_addr, edge.rtmfp_addr.unwrap());
            let running = tokio::spawn(edge.run(drain));
            health.until_ready().await;
            tell.send(addrs)?;
            running.await??;
            Ok(())
        })
    });
    told.recv_timeout(SOON).unwrap()
}

// On a busy machine the servers handle many frames at a time, which hides what a frame costs.
mod timed {
    use super::*;

    #[test]
    fn a_picture_costs_no_more_than_it_did() {
        assert!(
            std::env::var("NEXTEST_EXECUTION_MODE").is_ok_and(|mode| mode == "process-per-test"),
            "this test counts the costs of its whole process, so it needs its own: use cluster-tests/run"
        );
        let (edge, rtmfp) = serve();
        let idle = Count::over(WINDOW, edge);
        let (rooms, memory) = measure(edge, &idle, 20, 1);
        let (audience, _) = measure(edge, &idle, 1, 60);
        let datagrams = measure_rtmfp(rtmfp, &idle, 20);
        println!("{rooms:.3?}, {memory:.0} bytes\n{datagrams:.3?}\n{audience:.3?}");
        assert!(
            (MEMORY / 2.0..=MEMORY * 1.1).contains(&memory),
            "a stream takes {memory:.0} bytes, and {MEMORY} before"
        );
        rooms.check(
            "a stream with one player",
            Costs {
                allocations: 16.0,
                allocated: 2.9,
                reads: 1.2,
                writes: 2.94,
                wake_ups: 2.75,
            },
        );
        datagrams.check(
            "a player over RTMFP",
            Costs {
                allocations: 11.2,
                allocated: 0.77,
                reads: 0.15,
                writes: 0.11,
                wake_ups: 0.23,
            },
        );
        audience.check(
            "a player of a large audience",
            Costs {
                allocations: 0.40,
                allocated: 0.082,
                reads: 0.041,
                writes: 1.04,
                wake_ups: 0.069,
            },
        );
    }
}
