//! Configuration of a node, invalid configurations, and shutdown.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use selvage_cluster_tests::lab::raw::{Raw, dial, until_closed};
use selvage_cluster_tests::lab::{Cluster, Live, Pace, SOON, Viewer, http, until};

#[test]
fn a_node_is_ready_when_it_can_serve() {
    let mut cluster = Cluster::start(1, 1);
    let [edge, origin] = [cluster.edges[0].http, cluster.origins[0].http];
    for http in [edge, origin] {
        until("the node is ready", SOON, || {
            status(http, "/readyz") == Some(200)
        });
        assert_eq!(status(http, "/livez"), Some(200));
        assert_eq!(status(http, "/startupz"), Some(200));
    }
    // An edge without an origin is alive, but not ready.
    cluster.origins[0].process.kill();
    until("the edge is not ready", SOON, || {
        status(edge, "/readyz") == Some(503)
    });
    assert_eq!(status(edge, "/livez"), Some(200));
}

#[test]
fn a_draining_edge_refuses_clients_and_ends_with_its_last_one() {
    let mut cluster = Cluster::with_config(1, "", 1, "drain_grace = '1h'\n");
    let (rtmp, health) = (cluster.edges[0].addr, cluster.edges[0].http);
    let live = Live::publish(rtmp, "live", "a", Pace::default());
    let viewer = Viewer::play(rtmp, "live", "a");
    live.go_on(100);
    cluster.edges[0].process.terminate();
    until("the edge is not ready", SOON, || {
        status(health, "/readyz") == Some(503)
    });
    until("the edge takes nobody", SOON, || {
        Raw::connect(rtmp, "live").is_err()
    });
    // Existing clients continue.
    live.go_on(100);
    assert_eq!(viewer.ended(), None);
    let sent = live.leave();
    viewer.until_got(sent.last().unwrap());
    viewer.judge(&sent);
    drop(viewer);
    until("the edge has ended", SOON, || {
        cluster.edges[0].process.ended().is_some()
    });
    assert_eq!(cluster.edges[0].process.ended().unwrap().code(), Some(0));
}

#[test]
fn when_the_grace_time_is_over_connections_are_closed_with_a_status() {
    let mut cluster = Cluster::with_config(1, "", 1, "drain_grace = '1s'\n");
    let rtmp = cluster.edges[0].addr;
    let mut idle = Raw::connect(rtmp, "live").unwrap();
    cluster.edges[0].process.terminate();
    let told = idle.next_status().expect("a status before the end");
    assert!(told.starts_with("NetConnection.Connect."), "{told}");
    until_closed(idle.socket(), SOON);
    until("the edge has ended", SOON, || {
        cluster.edges[0].process.ended().is_some()
    });
    assert_eq!(cluster.edges[0].process.ended().unwrap().code(), Some(0));
}

#[test]
fn dev_stops_all_processes_on_a_signal() {
    let mut dev = selvage_cluster_tests::lab::Dev::start(2, 2);
    let addr = dev.rtmp(0);
    dev.process.terminate();
    until("dev has ended", SOON, || dev.process.ended().is_some());
    assert_eq!(dev.process.ended().unwrap().code(), Some(0));
    assert!(dial(addr).is_err());
}

#[test]
fn dev_prints_commands_to_try() {
    let mut dev = selvage_cluster_tests::lab::Dev::start(1, 2);
    let (first, second) = (dev.url(0, "live", ""), dev.url(1, "live", ""));
    until("dev says what to type into OBS and a player", SOON, || {
        let said = dev.process.stdout() + &dev.process.stderr();
        let names = |url: &str| said.contains(url.trim_end_matches('/'));
        names(&first) && names(&second) && said.contains("OBS")
    });
}

fn status(http: std::net::SocketAddr, path: &str) -> Option<u16> {
    http::get(http, path).ok().map(|(status, _)| status)
}
