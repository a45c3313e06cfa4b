//! How fast applications answer, and what idle ones take. The figures are printed:
//!
//! ```text
//! SELVAGE_APP_SECONDS=10 SELVAGE_APP_INSTANCES=1000 \
//!   cluster-tests/run apps::speed:: --no-capture
//! ```
//!
//! * `SELVAGE_APP_SECONDS`: for how long calls and connects are made (short form: a fixed number of them).
//! * `SELVAGE_APP_INSTANCES`: how many idle instances there are (short form: 50).
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use client::{Connection, Event, Options, Target, Value};
use selvage_cluster_tests::lab::{Cluster, SOON, http, until};

use super::with_scripts;

const SCRIPT: &str = "
var connected = 0, calls = 0;
application.onConnect = function(client, name) {
    client.name = name;
    connected++;
    return true;
}
Client.prototype.next = function(number) { return number + 1; }
Client.prototype.nextDurable = function(number) { application.durable.calls = ++calls; return number + 1; }
Client.prototype.fill = function() { for (var i = 0; i < 2000; i++) application.durable['user' + i] = 'twelve bytes'; }
Client.prototype.count = function() { return connected; }
";

/// Connections for each edge, and calls that each of them has open.
const CLIENTS: usize = 4;
const OPEN: usize = 32;

/// The least numbers of calls of each connection, and of connects.
const CALLS: usize = 500;
const CONNECTS: usize = 50;

fn start(edges: usize) -> Cluster {
    with_scripts(1, edges, &[("chat", SCRIPT)], "", "")
}

async fn connect(cluster: &Cluster, edge: usize, app: &str) -> Connection {
    let url = format!("rtmp://{}/{app}", cluster.edges[edge].addr);
    let target = Target::connection(&url).unwrap();
    let options = Options::player().with_args([Value::from("amy")]);
    Connection::open(&target, &options).await.unwrap()
}

fn setting(name: &str, otherwise: u64) -> u64 {
    let set = std::env::var(name).ok();
    set.map_or(otherwise, |text| text.parse().expect("a number"))
}

fn duration() -> Duration {
    Duration::from_secs(setting("SELVAGE_APP_SECONDS", 0))
}

fn run<T>(test: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().unwrap().block_on(test)
}

fn median(times: &mut [Duration]) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

async fn answer(connection: &mut Connection) -> Value {
    loop {
        if let (Event::Result { value, .. }, _) = connection.next_event().await.unwrap() {
            return value;
        }
    }
}

/// Has some calls open all the time, and checks their results. Returns how long each took.
async fn call(
    mut connection: Connection,
    method: &str,
    at_once: usize,
    until: Instant,
) -> Vec<Duration> {
    let (mut times, mut open) = (Vec::new(), VecDeque::new());
    let mut last = 0_u32;
    loop {
        while open.len() < at_once && (times.len() + open.len() < CALLS || Instant::now() < until) {
            let session = connection.session();
            session.call(method, [f64::from(last).into()]).unwrap();
            open.push_back((last, Instant::now()));
            last += 1;
        }
        let Some((number, began)) = open.pop_front() else {
            return times;
        };
        let answer = answer(&mut connection).await;
        assert_eq!(answer.as_f64(), Some(f64::from(number + 1)));
        times.push(began.elapsed());
    }
}

/// Calls a method from all connections, each with `at_once` calls open, and prints the figures.
async fn measure(
    cluster: &Cluster,
    what: &str,
    method: &'static str,
    clients: usize,
    at_once: usize,
) {
    let mut connections = Vec::new();
    for client in 0..clients {
        connections.push(connect(cluster, client % 2, "chat").await);
    }
    let (began, mut all) = (Instant::now(), tokio::task::JoinSet::new());
    for connection in connections {
        all.spawn(call(connection, method, at_once, began + duration()));
    }
    let mut times = all.join_all().await.concat();
    let (rate, half) = (
        times.len() as f64 / began.elapsed().as_secs_f64(),
        median(&mut times),
    );
    println!(
        "{what}, {} open: {rate:.0} calls/s, p50 {half:?}",
        clients * at_once
    );
    assert!(times.len() >= clients * CALLS);
}

#[test]
fn calls_from_two_edges_are_answered_in_order() {
    run(measure(
        &start(2),
        "one instance",
        "next",
        2 * CLIENTS,
        OPEN,
    ));
}

#[test]
fn calls_that_change_durable_state_are_answered_in_order() {
    let cluster = start(2);
    run(async {
        for (what, method) in [("plain", "next"), ("durable", "nextDurable")] {
            measure(&cluster, what, method, 1, 1).await;
            measure(&cluster, what, method, 2 * CLIENTS, OPEN).await;
        }
        let mut connection = connect(&cluster, 0, "chat").await;
        connection.session().call("fill", []).unwrap();
        answer(&mut connection).await;
        measure(&cluster, "durable of 50 kB", "nextDurable", 1, 1).await;
    });
}

#[test]
fn a_script_decides_about_every_client() {
    let cluster = start(1);
    let until = Instant::now() + 2 * duration();
    let (mut asked, mut plain, counted) = run(async {
        // The instance stays.
        let mut first = connect(&cluster, 0, "chat").await;
        let (mut asked, mut plain) = (Vec::new(), Vec::new());
        while asked.len() < CONNECTS || Instant::now() < until {
            for (app, times) in [("chat", &mut asked), ("live", &mut plain)] {
                let began = Instant::now();
                let connection = connect(&cluster, 0, app).await;
                times.push(began.elapsed());
                connection.close().await.unwrap();
            }
        }
        first.session().call("count", []).unwrap();
        let counted = answer(&mut first).await.as_f64();
        (asked, plain, counted)
    });
    assert_eq!(counted, Some(asked.len() as f64 + 1.0));
    let (with, without) = (median(&mut asked), median(&mut plain));
    let more = with.saturating_sub(without);
    println!("connect: {with:?} with onConnect, {without:?} without: {more:?} more at p50");
}

#[test]
fn idle_instances_are_small() {
    let cluster = start(1);
    let origin = &cluster.origins[0];
    let count = setting("SELVAGE_APP_INSTANCES", 50);
    run(async { drop(connect(&cluster, 0, "chat/first").await) });
    let before = origin.process.resident();
    run(async {
        for instance in 0..count {
            let connection = connect(&cluster, 0, &format!("chat/{instance}")).await;
            connection.close().await.unwrap();
        }
    });
    let running = format!("selvage_app_instances {}", count + 1);
    until(&running, SOON, || {
        let metrics = http::get(origin.http, "/metrics").unwrap().1;
        metrics.lines().any(|line| line == running)
    });
    let each = (origin.process.resident().saturating_sub(before)) / count;
    println!("{count} idle instances: {} kB each", each / 1000);
    assert!(each < 700_000, "{each}");
}
