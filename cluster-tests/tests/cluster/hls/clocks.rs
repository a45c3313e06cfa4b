//! HLS with edges whose wall clocks differ.

use std::net::SocketAddr;
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{
    Cadence, Cluster, PLAYER, Process, SOON, http, ports, until, until_some,
};

/// Waits for a finished segment of an epoch after `before`. Returns its epoch and number.
fn segment_after(edge: SocketAddr, before: u64) -> (u64, u64) {
    let mut reloads = Cadence::every(Duration::from_millis(200));
    until_some("a segment of the publish is listed", PLAYER, || {
        reloads.tick();
        let (_, list) = http::get(edge, "/live/a/live.m3u8").unwrap();
        let name = list.lines().next_back()?;
        let mut numbers = name.split(['-', '.']);
        let (epoch, number) = (numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?);
        (epoch > before).then_some((epoch, number))
    })
}

#[test]
fn numbers_go_on_at_an_edge_with_a_slower_clock_although_the_origin_has_forgotten_them() {
    let mut cluster = Cluster::start(1, 1);
    let (origin, first) = (&mut cluster.origins[0], &cluster.edges[0]);
    let (known, any) = (origin.addr.to_string(), ports::any());
    let behind = Launch {
        clock_offset: -120,
        ..Launch::default()
    };
    let mut command = behind.command();
    command.args(["edge", "--id", "slow", "--origins", &known]);
    command.args(["--rtmp", &any, "--http", &any]);
    let mut process = Process::spawn("slow", &command);
    let slow = process.listening("slow", "rtmp");
    let health = process.listening("slow", "http");
    let is_ready = || http::get(health, "/readyz").is_ok_and(|(code, _)| code == 200);
    until("the edges are ready", SOON, || {
        first.is_ready() && is_ready()
    });

    let mut publisher = publish(Fixture::H264, &format!("rtmp://{}/live/a", first.addr));
    let (epoch, before) = segment_after(slow, 0);
    publisher.kill();
    origin.process.kill();
    origin.start_again();
    until("the origin is back", SOON, || {
        origin.is_ready() && is_ready()
    });

    let _publisher = publish(Fixture::H264, &format!("rtmp://{slow}/live/a"));
    let (_, number) = segment_after(slow, epoch);
    assert!(number > before, "{number} follows {before}");
}
