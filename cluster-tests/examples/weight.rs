//! What streams cost in memory: `cargo run --example weight -- STREAMS BITS_PER_SECOND`.
//!
//! An edge that takes the streams, an origin, and an edge with a viewer for each. What is kept
//! is 8 s of each stream, in each of the three.
#![allow(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a measurement says what it found, or why it cannot"
)]

use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::weight::{Audience, Streams};
use selvage_cluster_tests::lab::{Cadence, Cluster};

fn main() {
    let mut args = std::env::args().skip(1).map(|arg| arg.parse().ok());
    let mut next = |usual: u64| args.next().flatten().unwrap_or(usual);
    let (count, bits) = (next(100), next(500_000));
    let streams = usize::try_from(count).expect("it fits into memory");
    let cluster = Cluster::start(1, 2);
    let processes = [
        ("publishers' edge", &cluster.edges[0].process),
        ("origin", &cluster.origins[0].process),
        ("viewers' edge", &cluster.edges[1].process),
    ];
    let idle = processes.map(|(_, process)| process.resident());
    let mut published = Streams::publish(cluster.edges[0].addr, streams, bits).expect("publishers");
    let audience = Audience::watch(cluster.edges[1].addr, streams).expect("viewers");
    let connected = processes.map(|(_, process)| process.resident());
    let began = Instant::now();
    published.go_on(14, 1).expect("the edge takes media");
    let sent = began.elapsed();
    // What is under way arrives, and what was freed goes back to the system.
    let mut before = 0;
    let mut samples = Cadence::every(Duration::from_secs(2));
    samples.tick();
    while before != audience.received() {
        before = audience.received();
        samples.tick();
    }
    let payload = count * bits;
    println!(
        "{count} streams of {bits} bit/s; 8 s have {} MB",
        payload / 1_000_000
    );
    println!(
        "14 s were sent in {:.1} s, viewers took {} MB",
        sent.as_secs_f64(),
        before / 1_000_000
    );
    for (index, (name, process)) in processes.iter().enumerate() {
        let now = process.resident();
        let grown = now.saturating_sub(connected[index]);
        println!(
            "{name}: {} MB; idle {} MB, connected {} MB; media {:.2} of their payload; CPU {:.1} s",
            now / 1_000_000,
            idle[index] / 1_000_000,
            connected[index] / 1_000_000,
            grown as f64 / payload as f64,
            cpu(process.id())
        );
    }
}

/// Processor time of a process in seconds.
fn cpu(id: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).expect("the process lives");
    let behind_name = stat.rsplit(')').next().unwrap_or_default();
    let ticks = behind_name.split_whitespace().skip(11).take(2);
    let ticks: f64 = ticks.filter_map(|ticks| ticks.parse::<f64>().ok()).sum();
    ticks / 100.0
}
